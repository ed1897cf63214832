//! A shard's background task: seals generations when due, and flushes partitions concurrently.

use std::{collections::HashMap, sync::Arc};

use sextant_model::ErrorClass;
use tokio::{
    task::{Id, JoinError, JoinSet},
    time::{Instant, sleep, timeout},
};

use super::{CONCURRENT_MAX, Flusher, Pending, pending};
use crate::{FlushError, IngesterConfig, metrics::add, shard::Shard};

/// Exponential backoff after failures.
#[derive(Default)]
struct Backoff {
    failures: u32,
    until: Option<Instant>,
}

impl Backoff {
    fn is_over(&self) -> bool {
        self.until.is_none_or(|until| until <= Instant::now())
    }

    fn fail(&mut self, config: &IngesterConfig) {
        let delays = sextant_model::Backoff::new(config.flush_retry_min, config.flush_retry_max);
        self.until = Some(Instant::now() + delays.delay(self.failures));
        self.failures = self.failures.saturating_add(1);
    }
}

/// The running and failed flushes of a shard, at most one per tenant and signal.
#[derive(Default)]
struct Jobs {
    tasks: JoinSet<Result<(), FlushError>>,
    /// What the last step found to flush. A step visits every tenant, so it must not run once per tenant.
    queue: std::vec::IntoIter<Pending>,
    keys: HashMap<Id, Box<str>>,
    failed: HashMap<Box<str>, Backoff>,
}

fn report(shard: &Shard, error: &FlushError) {
    match error.class() {
        ErrorClass::Internal => {
            tracing::error!(shard = shard.id.0, %error, "cannot flush; rows stay in the WAL")
        }
        _ => tracing::warn!(shard = shard.id.0, %error, "a flush failed and will be retried"),
    }
}

impl Jobs {
    fn plan(&mut self, shard: &Shard) {
        let mut waiting = pending(shard);
        waiting.retain(|(partition, _)| self.keys.values().all(|key| *key != partition.key));
        self.queue = waiting.into_iter();
    }

    fn start(&mut self, flusher: &Arc<Flusher>, shard: &Arc<Shard>) {
        while self.tasks.len() < CONCURRENT_MAX
            && let Some(next) = self.queue.next()
        {
            let key = next.0.key.clone();
            if next.0.is_flushed() || !self.failed.get(&key).is_none_or(Backoff::is_over) {
                continue;
            }
            let (flusher, shard) = (flusher.clone(), shard.clone());
            let task = self.tasks.spawn(async move {
                let _shared = shard.flushing.read().await;
                flusher.flush_partition(&shard, &next).await
            });
            self.keys.insert(task.id(), key);
        }
    }

    /// Starts queued flushes as others end. Returns when one has ended and none is queued. Cancel safe.
    async fn work_off(&mut self, flusher: &Arc<Flusher>, shard: &Arc<Shard>) {
        while let Some(ended) = self.tasks.join_next_with_id().await {
            self.end(&flusher.config, shard, ended);
            if self.queue.len() == 0 {
                return;
            }
            self.start(flusher, shard);
        }
        std::future::pending().await
    }

    fn end(
        &mut self,
        config: &IngesterConfig,
        shard: &Shard,
        ended: Result<(Id, Result<(), FlushError>), JoinError>,
    ) {
        let (id, done) = ended.unwrap_or_else(|error| (error.id(), Err(error.into())));
        let Some(key) = self.keys.remove(&id) else { return };
        match done {
            Ok(()) => drop(self.failed.remove(&key)),
            Err(error) => {
                report(shard, &error);
                self.failed.entry(key).or_default().fail(config);
            }
        }
    }
}

impl Flusher {
    /// Runs a shard's background work until it is told to stop.
    pub(crate) async fn run(self: Arc<Self>, shard: Arc<Shard>) {
        let mut flushes = std::pin::pin!(self.flush_until_stopped(&shard));
        // Verification runs concurrently, so that a slow object store delays neither flushes nor shutdown.
        tokio::select! {
            () = &mut flushes => {}
            () = self.verify_when_leading(&shard) => flushes.await,
        }
    }

    async fn verify_when_leading(&self, shard: &Shard) {
        loop {
            if shard.group.is_leader() && shard.is_begun() {
                match self.verify_once(shard).await {
                    Ok(()) => return,
                    Err(error @ FlushError::LogSetBack { .. }) => return report(shard, &error),
                    Err(error) => tracing::warn!(%error, "cannot compare the WAL with the bucket yet"),
                }
                sleep(self.config.flush_retry_min).await;
            }
            // A follower stays here for as long as it runs.
            let _ = timeout(self.config.flush_check_interval, shard.group.until_leader()).await;
            sleep(self.config.flush_check_interval / 8).await;
        }
    }

    async fn flush_until_stopped(self: &Arc<Self>, shard: &Arc<Shard>) {
        let mut stop = shard.stop.subscribe();
        let (mut jobs, mut backoff) = (Jobs::default(), Backoff::default());
        loop {
            // Lines can add a hundred megabytes a second.
            let is_busy = self.reap(shard) || !jobs.tasks.is_empty();
            let pause = if is_busy { self.config.flush_check_interval / 8 } else { self.check_pause(shard) };
            tokio::select! {
                () = sleep(pause) => {}
                () = shard.wake.notified() => {}
                () = jobs.work_off(self, shard) => {}
                _ = stop.wait_for(|s| *s) => break,
            }
            jobs.queue = Default::default();
            while let Some(ended) = jobs.tasks.try_join_next_with_id() {
                jobs.end(&self.config, shard, ended);
            }
            if let Err(error) = self.begin_positions(shard).await {
                if shard.fence.begin_error.lock().replace(error.to_string()).is_none() {
                    tracing::warn!(shard = shard.id.0, %error, "new shard cannot accept writes yet");
                }
            } else if backoff.is_over() {
                match self.step(shard, &mut jobs).await {
                    Ok(()) => backoff = Backoff::default(),
                    Err(error) => {
                        add(&self.metrics.flush_failures, 1);
                        report(shard, &error);
                        backoff.fail(&self.config);
                    }
                }
            }
        }
        while jobs.tasks.join_next().await.is_some() {}
    }

    async fn step(self: &Arc<Self>, shard: &Arc<Shard>, jobs: &mut Jobs) -> Result<(), FlushError> {
        let Ok(_shared) = shard.flushing.try_read() else { return Ok(()) };
        if !shard.group.is_leader()
            || shard.check_fence().is_err()
            || !shard.is_verified()
            || !self.owns_bucket()
        {
            self.checkpoint_released(shard).await?;
            return self.checkpoint_idle(shard).await;
        }
        // First, because a checkpoint can make a seal unnecessary.
        let released = self.release_flushed(shard).await;
        jobs.plan(shard);
        jobs.start(self, shard);
        if let Some(entry) = self.due_seal(shard) {
            self.seal(shard, entry).await?;
            shard.wake.notify_one();
        }
        released.and(self.checkpoint_idle(shard).await)
    }
}

//! Moves a shard's rows from memory into blocks.
//!
//! Constraints
//! - `covered[shard]` of a tenant's manifest is the end of the last flushed generation **that had rows of the tenant**. A
//!   generation is in the tenant's blocks if its end is at or before that, because generations are flushed in order.
//!   A tenant without rows in a generation needs nothing from its flush.
//! - The block and `covered` enter the manifest in one commit. So a reader of any version finds each row once.
//! - The log is purged only behind a generation that every tenant's manifest covers, and only to the seal that began the
//!   oldest one that is not.
//!
//! Steps, each with its fault point, and what a crash after it leaves:
//! ```text
//! before_seal       nothing happened
//! after_seal        the seal is in the log: replay ends the generation at the same entry, and the flush begins again
//! after_upload      objects that no manifest names; the compactor removes them, the flush writes others
//! after_manifest    this tenant is covered: the repeated flush skips it and goes on with the next tenant
//! after_flushed     every replica releases the generation; replay does it again
//! after_checkpoint  the log is purged up to the seal
//! ```
//! Errors leave the generation as it is and are repeated with growing pauses; writes go on until the memory bound.
//!
//! The leader may change at each step, and the old one may go on without knowing. Every member has the same generations, so the
//! next leader finds the one that is not flushed and begins with it. Both may then write its block; the first commit covers the
//! rows, the second is refused, and its block is an orphan.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use sextant_proto::ErrorClass;
use sextant_replication::{CheckpointError, LogStore};
use sextant_storage::{
    BlockFiles, BlockMeta, BlockOptions, LogBlockOptions, LogRange, Manifests, StorageError, TombstoneId,
    upload_block, write_block, write_log_block,
};
use tokio::sync::Semaphore;

use crate::{
    FlushError, IngesterConfig, IngesterMetrics,
    block::LogLines,
    head::{Applied, Command, Generation, HeadSignal, LogFlush, TenantFlush, TenantHead},
    metrics::add,
    shard::{Shard, Shards, begin_positions},
};

/// Flushes shards; shared by the shards' tasks.
pub(crate) struct Flusher {
    pub(crate) config: IngesterConfig,
    pub(crate) log: LogStore,
    pub(crate) manifests: Arc<Manifests>,
    pub(crate) metrics: Arc<IngesterMetrics>,
    /// All shards of the node.
    pub(crate) shards: Shards,
    /// Blocks written at a time: each takes a core.
    pub(crate) writers: Semaphore,
}

impl Flusher {
    /// The manifests that name the blocks of a tenant's rows.
    fn manifests_of(&self, tenant: &TenantHead) -> &Manifests {
        match tenant.signal() {
            HeadSignal::Metrics => &self.manifests,
            HeadSignal::Logs => self.manifests.logs(),
        }
    }

    /// Passes a fault point off the async threads, because it may sleep.
    async fn hit(&self, point: &'static str) -> Result<(), FlushError> {
        let hook = self.config.fault_hook.clone();
        tokio::task::spawn_blocking(move || hook(point)).await?.map_err(FlushError::Fault)
    }

    /// Whether the log has more than so many bytes because of this shard: segments are released from the oldest on, and that one
    /// has entries of it.
    pub(crate) fn holds_up_log(&self, shard: &Shard, bytes: u64) -> bool {
        let stats = self.log.stats();
        stats.log_bytes > bytes && stats.pinned_by == Some(shard.group.id())
    }

    /// Watches a shard until it is told to stop.
    pub(crate) async fn run(&self, shard: &Shard) {
        let mut stop = shard.stop.subscribe();
        let mut pause = Duration::ZERO;
        loop {
            let wait = self.config.flush_check_interval.max(pause);
            tokio::select! {
                _ = tokio::time::sleep(wait) => {}
                () = shard.wake.notified(), if pause.is_zero() => {}
                _ = stop.wait_for(|s| *s) => return,
            }
            self.reap(shard);
            if let Err(error) = self.checkpoint_idle(shard).await {
                tracing::warn!(shard = shard.id.0, %error, "a shard without writes keeps the log from shrinking");
            }
            if !shard.group.is_leader() {
                if let Err(error) = self.checkpoint_released(shard).await {
                    tracing::warn!(shard = shard.id.0, %error, "no checkpoint was made");
                }
                continue;
            }
            if !shard.is_begun()
                && let Err(error) = begin_positions(shard, &self.manifests).await
            {
                tracing::warn!(shard = shard.id.0, %error, "a new shard does not take writes yet");
                continue;
            }
            let seal = self.is_due(shard);
            if !seal && !self.is_unfinished(shard) {
                pause = Duration::ZERO;
                continue;
            }
            pause = match self.flush_and_reap(shard, seal).await {
                Ok(()) => Duration::ZERO,
                Err(error) => {
                    let pause = (pause * 2).clamp(self.config.flush_retry_min, self.config.flush_retry_max);
                    match error.class() {
                        ErrorClass::Internal => {
                            tracing::error!(shard = shard.id.0, %error, "a flush cannot be done; rows stay in the log");
                        }
                        _ => {
                            tracing::warn!(shard = shard.id.0, %error, ?pause, "a flush failed and will be repeated")
                        }
                    }
                    pause
                }
            };
        }
    }

    fn is_unfinished(&self, shard: &Shard) -> bool {
        let covered = shard.checkpointed();
        shard.head().sealed().iter().any(|g| g.end() > Some(covered))
    }

    /// The same as [`Flusher::flush`]. What was flushed before need not wait for it, and is looked at often: lines take a hundred
    /// megabytes more each second.
    async fn flush_and_reap(&self, shard: &Shard, seal: bool) -> Result<(), FlushError> {
        let mut flush = std::pin::pin!(self.flush(shard, seal));
        loop {
            tokio::select! {
                done = &mut flush => return done,
                _ = tokio::time::sleep(self.config.flush_check_interval / 8) => self.reap(shard),
            }
        }
    }

    /// Seals the active generation, unless it is empty or `seal` is false, and flushes everything sealed.
    pub(crate) async fn flush(&self, shard: &Shard, seal: bool) -> Result<(), FlushError> {
        let _one = shard.flushing.lock().await;
        let begin = Instant::now();
        let done = self.flush_locked(shard, seal).await;
        add(&self.metrics.flush_ms, begin.elapsed().as_millis() as u64);
        if done.is_err() {
            add(&self.metrics.flush_failures, 1);
        }
        shard.flush_ended(done.is_ok());
        done
    }

    async fn flush_locked(&self, shard: &Shard, seal: bool) -> Result<(), FlushError> {
        if !shard.group.is_leader() {
            return Err(FlushError::NotLeader { shard: shard.id.0 });
        }
        // A new leader may not have applied yet what the one before has flushed.
        self.confirm(shard).await?;
        if seal && !shard.head().active().is_empty() {
            self.hit("flush.before_seal").await?;
            self.propose(shard, Command::Seal).await?;
            add(&self.metrics.seals, 1);
            self.hit("flush.after_seal").await?;
        }
        for generation in shard.head().sealed() {
            if generation.released().is_none() {
                self.flush_generation(shard, &generation).await?;
            }
        }
        self.checkpoint_released(shard).await
    }

    /// Returns when this member is known to lead the shard and has applied everything that was acknowledged before.
    async fn confirm(&self, shard: &Shard) -> Result<(), FlushError> {
        let confirmed = shard.group.read_barrier().await;
        confirmed.map(|_| ()).map_err(|source| FlushError::Barrier { shard: shard.id.0, source })
    }

    async fn propose(&self, shard: &Shard, command: Command<'_>) -> Result<Applied, FlushError> {
        let applied = shard.group.propose_alone(command.encode()).await;
        applied.map_err(|source| FlushError::Log { shard: shard.id.0, source })
    }

    async fn flush_generation(&self, shard: &Shard, generation: &Arc<Generation>) -> Result<(), FlushError> {
        let Some(end) = generation.end() else { return Ok(()) };
        let mut failed = None;
        for tenant in generation.tenants() {
            // The next leader flushes the same generation: two would write every block twice.
            if !shard.group.is_leader() {
                return Err(FlushError::NotLeader { shard: shard.id.0 });
            }
            match self.flush_tenant(shard, end, &tenant).await.map_err(|e| e.of(shard, &tenant)) {
                Ok(()) => {}
                // What is wrong with one tenant's objects holds up no other; the generation is kept for the next try.
                Err(error @ FlushError::Storage { .. }) => {
                    tracing::debug!(shard = shard.id.0, tenant = %tenant.id(), %error, "a tenant's flush failed");
                    failed = failed.or(Some(error));
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(error) = failed {
            return Err(error);
        }
        self.propose(shard, Command::Flushed(end)).await?;
        self.hit("flush.after_flushed").await?;
        add(&self.metrics.flushes, 1);
        Ok(())
    }

    async fn flush_tenant(
        &self,
        shard: &Shard,
        end: u64,
        tenant: &Arc<TenantHead>,
    ) -> Result<(), TenantError> {
        let manifests = self.manifests_of(tenant);
        let newest = manifests.refresh(tenant.id()).await?;
        let covered = newest.known_position(shard.id);
        if covered > shard.head().position() {
            // A leader that was cut off during its flush finds what the next one has flushed since. Only one that still leads
            // lacks entries that there once were.
            self.confirm(shard).await?;
            let position = shard.head().position();
            if covered > position {
                let (shard, tenant) = (shard.id.0, tenant.id().to_string());
                return Err(FlushError::LogSetBack { shard, tenant, covered, position }.into());
            }
        }
        if newest.covered(shard.id) >= end {
            return Ok(());
        }
        let applied = tenant.deletions().into_iter().map(|id| TombstoneId(id.into())).collect();
        let Some(mut files) = self.write(tenant).await? else {
            // All was refused or deleted. Readers must still know that nothing is missing.
            self.commit(shard, end, tenant, &[]).await?;
            return Ok(());
        };
        files.meta.log = vec![LogRange { shard: shard.id.0, from: tenant.first(), to: end }];
        files.meta.applied = applied;
        upload_block(manifests.store(), tenant.id(), &files).await?;
        self.hit("flush.after_upload").await?;
        if !self.commit(shard, end, tenant, std::slice::from_ref(&files.meta)).await? {
            return Ok(());
        }
        self.hit("flush.after_manifest").await?;
        add(&self.metrics.blocks, 1);
        add(&self.metrics.block_samples, files.meta.samples);
        add(&self.metrics.block_bytes, files.meta.bytes());
        Ok(())
    }

    /// Names the blocks of the generation that ends at `end` in the tenant's manifest. `false` where another leader flushed the
    /// same entries first: its blocks have these rows, ours are orphans.
    async fn commit(
        &self,
        shard: &Shard,
        end: u64,
        tenant: &TenantHead,
        blocks: &[BlockMeta],
    ) -> Result<bool, StorageError> {
        let manifests = self.manifests_of(tenant);
        match manifests.commit(tenant.id(), |m| m.with_flush(shard.id, end, blocks)).await {
            Ok(_) => Ok(true),
            Err(StorageError::Stale { .. })
                if manifests.refresh(tenant.id()).await?.covered(shard.id) >= end =>
            {
                Ok(false)
            }
            Err(e) => Err(e),
        }
    }

    /// Writes a tenant's block; `None` where there is nothing to write.
    async fn write(&self, tenant: &Arc<TenantHead>) -> Result<Option<BlockFiles>, TenantError> {
        // The semaphore is never closed.
        let _permit = self.writers.acquire().await.ok();
        let tenant = tenant.clone();
        let write = move || match tenant.signal() {
            HeadSignal::Metrics => write_block(&TenantFlush::new(tenant), BlockOptions::default()),
            HeadSignal::Logs => {
                write_log_block(&LogLines::new(&LogFlush::new(&tenant)), &LogBlockOptions::default())
            }
        };
        Ok(tokio::task::spawn_blocking(write).await.map_err(FlushError::from)??)
    }

    /// Makes a checkpoint at the newest generation that is in blocks with all before it. Every member does, whoever
    /// flushed.
    async fn checkpoint_released(&self, shard: &Shard) -> Result<(), FlushError> {
        let sealed = shard.head().sealed();
        let released = sealed.iter().take_while(|g| g.released().is_some()).last();
        let Some((end, (index, bytes))) = released.and_then(|g| Some((g.end()?, g.checkpoint()?))) else {
            return Ok(());
        };
        if end <= shard.checkpointed() {
            return Ok(());
        }
        self.checkpoint(shard, index, bytes).await?;
        shard.set_checkpointed(end);
        self.hit("flush.after_checkpoint").await
    }

    /// Lets the log go that a shard without recent rows keeps. It gets no seal, and few entries, be it only the end of its last
    /// flush, keep the segments of all shards behind them.
    async fn checkpoint_idle(&self, shard: &Shard) -> Result<(), FlushError> {
        if !self.holds_up_log(shard, 2 * u64::from(self.config.log_segment_bytes)) {
            return Ok(());
        }
        let applied = shard.group.last_applied();
        match shard.head().idle_checkpoint(applied) {
            Some(bytes) if shard.group.metrics().checkpoint < Some(applied) => {
                self.checkpoint(shard, applied, bytes).await
            }
            _ => Ok(()),
        }
    }

    async fn checkpoint(&self, shard: &Shard, index: u64, bytes: Bytes) -> Result<(), FlushError> {
        let made = match shard.group.checkpoint(index, bytes).await {
            // This member was given its leader's, which is newer.
            Err(CheckpointError::Backwards { .. }) => Ok(()),
            made => made,
        };
        made.map_err(|source| FlushError::Checkpoint { shard: shard.id.0, source })
    }
}

/// An error of one tenant's part, before it is said whose.
enum TenantError {
    Storage(StorageError),
    Other(FlushError),
}

impl From<StorageError> for TenantError {
    fn from(e: StorageError) -> Self {
        Self::Storage(e)
    }
}

impl From<FlushError> for TenantError {
    fn from(e: FlushError) -> Self {
        Self::Other(e)
    }
}

impl TenantError {
    fn of(self, shard: &Shard, tenant: &TenantHead) -> FlushError {
        match self {
            Self::Storage(source) => {
                FlushError::Storage { shard: shard.id.0, tenant: tenant.id().to_string(), source }
            }
            Self::Other(e) => e,
        }
    }
}

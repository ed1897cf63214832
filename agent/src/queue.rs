//! A bounded queue that merges writes to the sink and retries them while the sink is unavailable.
//!
//! A single writer preserves the order of each series' samples. While the sink returns 429 or 503, new writes
//! accumulate up to the limit. The oldest are then dropped, because recent data matters most after an outage.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use sextant_agent_buffer::{SampleBatch, SampleSink};
use sextant_model::{Backoff, ErrorClass, ScopedTenant};
use sextant_proto::{WriteError, WriteSink, WriteSummary};
use tokio::{sync::Notify, time::Instant};

use crate::metrics::{AgentMetrics, add, set};

/// Small writes are merged up to this many samples, because each write costs the sink one WAL entry.
const MERGE_SAMPLES_MAX: usize = 20_000;
/// After a write, later ones gather for this long. A sync and a request cost as much as hundreds of samples.
const LINGER: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), BACKOFF_MAX);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// Where the queue writes.
pub enum Destination {
    Sink(Arc<dyn WriteSink>),
    /// Unlike a sink, it needs no copy of a request.
    Buffer(SampleSink),
}

impl Destination {
    async fn write(
        &self,
        tenant: &ScopedTenant,
        batches: &[SampleBatch],
    ) -> Result<WriteSummary, WriteError> {
        match self {
            Self::Sink(sink) => sink.write(tenant, SampleBatch::to_request(batches)).await,
            Self::Buffer(buffer) => buffer.put_batches(batches).await,
        }
    }
}

/// The queue between collecting and writing.
pub struct WriteQueue {
    state: Mutex<State>,
    wake: Notify,
    /// Ends the linger, so that other writes need not wake the writer.
    hurry: Notify,
    samples_max: usize,
    metrics: Arc<AgentMetrics>,
}

#[derive(Default)]
struct State {
    /// Each with its part of `samples`.
    writes: VecDeque<(SampleBatch, usize)>,
    samples: usize,
    /// Set on shutdown. Remaining writes are attempted until this deadline, then dropped.
    deadline: Option<Instant>,
}

impl WriteQueue {
    /// An empty queue that holds at most `samples_max` samples.
    pub fn new(samples_max: usize, metrics: Arc<AgentMetrics>) -> Self {
        Self { state: Mutex::default(), wake: Notify::new(), hurry: Notify::new(), samples_max, metrics }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a write without blocking. Drops the oldest writes if the queue is full.
    pub fn push(&self, batch: SampleBatch) {
        if batch.rows.is_empty() && batch.metadata.is_empty() {
            return;
        }
        // Metadata alone takes memory too.
        let samples = batch.items().max(1);
        let mut state = self.lock();
        state.samples += samples;
        state.writes.push_back((batch, samples));
        let mut dropped = 0;
        while state.samples > self.samples_max && state.writes.len() > 1 {
            let Some((_, n)) = state.writes.pop_front() else { break };
            state.samples -= n;
            dropped += n;
        }
        set(&self.metrics.queue_samples, state.samples as u64);
        if !self.may_linger(&state) {
            self.hurry.notify_one();
        }
        drop(state);
        if dropped > 0 {
            add(&self.metrics.dropped_queue_full, dropped as u64);
        }
        self.wake.notify_one();
    }

    /// Closes the queue. `run` returns when it is empty or at the deadline.
    pub fn close(&self, deadline: Instant) {
        self.lock().deadline = Some(deadline);
        self.hurry.notify_one();
        self.wake.notify_one();
    }

    /// Removes the oldest writes. If there are none, the error holds the deadline of a closed queue.
    fn take(&self) -> Result<(Vec<SampleBatch>, usize), Option<Instant>> {
        let mut state = self.lock();
        let Some((first, mut samples)) = state.writes.pop_front() else { return Err(state.deadline) };
        let mut merged = vec![first];
        while state.writes.front().is_some_and(|(_, n)| samples + n <= MERGE_SAMPLES_MAX)
            && let Some((next, n)) = state.writes.pop_front()
        {
            samples += n;
            merged.push(next);
        }
        state.samples -= samples.min(state.samples);
        set(&self.metrics.queue_samples, state.samples as u64);
        Ok((merged, samples))
    }

    /// Writes until the queue is closed and empty.
    pub async fn run(&self, tenant: &ScopedTenant, sink: &Destination) {
        loop {
            match self.take() {
                Ok((batches, samples)) => {
                    let next = Instant::now() + LINGER;
                    self.write(tenant, sink, batches, samples).await;
                    if matches!(sink, Destination::Buffer(_)) {
                        let _ = tokio::time::timeout_at(next, self.filled_or_closed()).await;
                    }
                }
                Err(Some(_)) => return,
                Err(None) => self.wake.notified().await,
            }
        }
    }

    fn may_linger(&self, state: &State) -> bool {
        // Waiting must leave room, or it would cause drops.
        state.samples < MERGE_SAMPLES_MAX.min(self.samples_max / 16) && state.deadline.is_none()
    }

    async fn filled_or_closed(&self) {
        while self.may_linger(&self.lock()) {
            self.hurry.notified().await;
        }
    }

    async fn write(
        &self,
        tenant: &ScopedTenant,
        sink: &Destination,
        batches: Vec<SampleBatch>,
        samples: usize,
    ) {
        let mut backoff = BACKOFF;
        loop {
            let error = match sink.write(tenant, &batches).await {
                Ok(summary) => {
                    add(
                        &self.metrics.written_samples,
                        summary.samples + summary.histograms + summary.exemplars,
                    );
                    add(&self.metrics.dropped_refused, summary.refused_samples);
                    if let Some(first) = summary.refused.first() {
                        tracing::warn!(
                            refused = summary.refused_samples,
                            series = first.series,
                            reason = first.reason,
                            "the sink refused samples"
                        );
                    }
                    return;
                }
                Err(error) => error,
            };
            if !may_repeat(error.class) {
                add(&self.metrics.dropped_rejected, samples as u64);
                tracing::warn!(%error, samples, "the sink rejected a write");
                return;
            }
            let wait = wait_before_retry(&error, backoff.next_delay());
            add(&self.metrics.write_retries, 1);
            tracing::debug!(%error, ?wait, "the sink is unavailable; retrying the write");
            if !self.sleep(wait).await {
                add(&self.metrics.dropped_shutdown, samples as u64);
                return;
            }
        }
    }

    /// Sleeps, or returns false if the queue's deadline comes first.
    async fn sleep(&self, wait: Duration) -> bool {
        let until = Instant::now() + wait;
        loop {
            let deadline = self.lock().deadline;
            if deadline.is_some_and(|d| d <= until) {
                return false;
            }
            tokio::select! {
                () = tokio::time::sleep_until(until) => return true,
                // More writes arrived, or the queue was closed.
                () = self.wake.notified() => {}
            }
        }
    }
}

fn may_repeat(class: ErrorClass) -> bool {
    matches!(
        class,
        ErrorClass::TooManyRequests | ErrorClass::Unavailable | ErrorClass::Timeout | ErrorClass::Internal
    )
}

fn wait_before_retry(error: &WriteError, backoff: Duration) -> Duration {
    match error.retry_after_s {
        Some(s) => Duration::from_secs(u64::from(s)).clamp(backoff, BACKOFF_MAX),
        None => backoff,
    }
}

#[cfg(test)]
mod tests {
    use sextant_model::TenantId;
    use std::sync::atomic::Ordering::Relaxed;

    use async_trait::async_trait;
    use sextant_model::Labels;
    use sextant_proto::WriteRequest;

    use super::*;
    use crate::active::float_write;

    /// Answers with these errors first, then takes everything.
    #[derive(Default)]
    struct Sink {
        errors: Mutex<Vec<ErrorClass>>,
        writes: Mutex<Vec<Vec<f64>>>,
    }

    #[async_trait]
    impl WriteSink for Sink {
        async fn write(&self, _: &ScopedTenant, request: WriteRequest) -> Result<WriteSummary, WriteError> {
            if let Some(class) = self.errors.lock().expect("not poisoned").pop() {
                return Err(WriteError { class, reason: "no".into(), retry_after_s: None });
            }
            let values = request.series.iter().map(|s| s.samples[0].v).collect();
            self.writes.lock().expect("not poisoned").push(values);
            Ok(WriteSummary { samples: request.series.len() as u64, ..WriteSummary::default() })
        }
    }

    fn one(v: f64) -> SampleBatch {
        WriteRequest { series: vec![float_write(Labels::empty(), 1, v)], ..WriteRequest::default() }.into()
    }

    async fn written(errors: Vec<ErrorClass>, samples_max: usize) -> (Vec<Vec<f64>>, Arc<AgentMetrics>) {
        let metrics = Arc::new(AgentMetrics::default());
        let queue = WriteQueue::new(samples_max, metrics.clone());
        for v in [1.0, 2.0, 3.0] {
            queue.push(one(v));
        }
        queue.close(Instant::now() + Duration::from_secs(2));
        let sink = Arc::new(Sink { errors: Mutex::new(errors), ..Sink::default() });
        queue.run(&TenantId::anonymous().unrestricted(), &Destination::Sink(sink.clone())).await;
        (sink.writes.lock().expect("not poisoned").clone(), metrics)
    }

    #[tokio::test]
    async fn small_writes_are_merged_and_the_oldest_go_first() {
        let (writes, metrics) = written(vec![], 2).await;
        assert_eq!(writes, [[2.0, 3.0]]);
        assert_eq!(metrics.dropped_queue_full.load(Relaxed), 1);
        assert_eq!(metrics.written_samples.load(Relaxed), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn scrapes_share_a_request_until_the_queue_fills_or_closes() {
        for (samples_max, expected) in [(1000, &[1, 3, 2][..]), (32, &[1, 2, 2, 1]), (1, &[1; 6])] {
            let recorder = Arc::new(sextant_agent_source::testing::Recorder::default());
            let sink = Destination::Buffer(SampleSink { outbox: recorder.clone(), cluster: String::new() });
            let (queue, tenant) =
                (WriteQueue::new(samples_max, Arc::default()), TenantId::anonymous().unrestricted());
            tokio::join!(queue.run(&tenant, &sink), async {
                for _ in 0..6 {
                    queue.push(one(1.0));
                    tokio::time::sleep(Duration::from_millis(300)).await;
                }
                queue.close(Instant::now());
            });
            assert_eq!(Vec::from_iter(recorder.requests.lock().iter().map(|r| r.items)), expected);
        }
    }

    #[tokio::test]
    async fn a_write_is_repeated_where_that_may_help() {
        let (writes, metrics) = written(vec![ErrorClass::Unavailable], 9).await;
        assert_eq!(writes, [[1.0, 2.0, 3.0]]);
        assert_eq!(metrics.write_retries.load(Relaxed), 1);

        let (writes, metrics) = written(vec![ErrorClass::BadRequest], 9).await;
        assert!(writes.is_empty());
        assert_eq!(metrics.dropped_rejected.load(Relaxed), 3);
    }

    #[tokio::test]
    async fn what_cannot_be_written_before_the_end_is_dropped() {
        let (writes, metrics) = written(vec![ErrorClass::Unavailable; 100], 9).await;
        assert!(writes.is_empty());
        assert_eq!(metrics.dropped_shutdown.load(Relaxed), 3);
    }
}

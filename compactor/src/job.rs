//! Runs jobs in parallel, as far as the process's cores and merge pool allow.

use std::{sync::Arc, time::Duration};

use sextant_model::TenantId;
use sextant_runtime::memory::{MemoryPool, MemoryUse, pool};
use sextant_storage::{BlockId, Manifest, Result, StorageError};
use sextant_storage_compaction::{
    CompactionJob, CompactionOptions, JobKind, RollupJob, apply_job, apply_rollup_job,
};
use sextant_tables::Signal;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::service::SignalStore;

/// The least memory of a slot. It holds the largest merge of log or table blocks.
const SLOT_BYTES_MIN: usize = 512 << 20;
/// The most that the storage crate reserves for a job.
const JOB_BYTES_MAX: usize = 4 << 30;
/// With less memory for each input byte and series, a merge of metrics might split its output.
const MEMORY_PER_BYTE: u64 = 8;
const MEMORY_PER_SERIES: u64 = 1024;
/// The planner sizes longer windows for the whole pool.
const SHORT_WINDOW_MS_MAX: i64 = 48 * 3_600_000;
const MEMORY_WAIT: Duration = Duration::from_secs(600);

pub(crate) enum Job {
    Blocks(CompactionJob),
    Rollup(RollupJob),
}

/// A job holds one or more slots while it runs, so it is leased only once it can start.
pub(crate) struct Slots {
    free: Arc<Semaphore>,
    pub count: usize,
    /// Of each.
    bytes: usize,
}

/// What a job may use.
pub(crate) struct Room {
    _slots: OwnedSemaphorePermit,
    /// `None` if the job reserves its memory itself.
    bytes: Option<usize>,
}

impl Slots {
    pub(crate) fn new(threads: usize) -> Self {
        Self::within(threads, pool(MemoryUse::Merge).capacity())
    }

    fn within(threads: usize, capacity: usize) -> Self {
        let count = threads.min(capacity / SLOT_BYTES_MIN).max(1);
        Self { free: Arc::new(Semaphore::new(count)), count, bytes: capacity / count }
    }

    /// Waits in order of arrival, so small jobs do not starve a large one.
    pub(crate) async fn acquire(&self, job: &Job, signal: Signal, manifest: &Manifest) -> Room {
        let (count, bytes) = match job {
            Job::Blocks(job) if signal == Signal::Logs || job.kind == JobKind::Expire => (1, None),
            _ => {
                let count = job.bytes(signal, manifest).div_ceil(self.bytes).clamp(1, self.count);
                (count, (count < self.count).then_some(count * self.bytes))
            }
        };
        let slots = self.free.clone().acquire_many_owned(count as u32).await;
        Room { _slots: slots.expect("the semaphore is never closed"), bytes }
    }
}

impl Job {
    pub(crate) fn inputs(&self) -> &[BlockId] {
        match self {
            Self::Blocks(job) => &job.inputs,
            Self::Rollup(job) => &job.inputs,
        }
    }

    /// `None` for work on rollups.
    pub(crate) fn kind(&self) -> Option<JobKind> {
        match self {
            Self::Blocks(job) => Some(job.kind),
            Self::Rollup(_) => None,
        }
    }

    pub(crate) fn is_open(&self, manifest: &Manifest) -> bool {
        self.inputs().iter().all(|id| manifest.block(*id).is_some())
    }

    /// The rows that it merges or rewrites.
    pub(crate) fn rows(&self, manifest: &Manifest) -> u64 {
        match self {
            Self::Blocks(job) if job.kind != JobKind::Expire => {
                job.inputs.iter().filter_map(|id| Some(manifest.block(*id)?.samples)).sum()
            }
            _ => 0,
        }
    }

    /// The memory beyond which it gains nothing.
    fn bytes(&self, signal: Signal, manifest: &Manifest) -> usize {
        let Self::Blocks(CompactionJob {
            inputs,
            kind:
                JobKind::Merge { window_ms: ..=SHORT_WINDOW_MS_MAX, .. }
                | JobKind::Layout { window_ms: ..=SHORT_WINDOW_MS_MAX, .. },
        }) = self
        else {
            return JOB_BYTES_MAX;
        };
        if signal != Signal::Metrics {
            return SLOT_BYTES_MIN;
        }
        let blocks = inputs.iter().filter_map(|id| manifest.block(*id));
        let bytes: u64 =
            blocks.map(|block| block.bytes() * MEMORY_PER_BYTE + block.series * MEMORY_PER_SERIES).sum();
        JOB_BYTES_MAX.min(bytes as usize)
    }

    pub(crate) async fn run(
        &self,
        room: &Room,
        store: &SignalStore,
        tenant: &TenantId,
        options: &CompactionOptions,
    ) -> Result<()> {
        let reserved = pool(MemoryUse::Merge).reservation();
        reserved.grow(room.bytes.unwrap_or(0), MEMORY_WAIT).await.map_err(|error| {
            StorageError::Unavailable {
                action: "merge",
                object: tenant.to_string(),
                reason: error.to_string(),
            }
        })?;
        let confined = room
            .bytes
            .map(|bytes| store.compaction.clone().with_memory(MemoryPool::new(MemoryUse::Merge, bytes)));
        let compaction = confined.as_ref().unwrap_or(&store.compaction);
        match self {
            Self::Blocks(job) => apply_job(compaction, tenant, job, options).await.map(drop),
            Self::Rollup(job) => apply_rollup_job(compaction, tenant, job, options).await,
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use object_store::{
        memory::InMemory,
        throttle::{ThrottleConfig, ThrottledStore},
    };
    use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
    use sextant_limits::{Limits, LimitsHandle, TenantLimits};
    use sextant_shard::ShardId;
    use sextant_storage::{BlockFiles, LogRange, METRICS, ManifestOptions, Manifests, upload_block};
    use sextant_storage_table::write_table_block;
    use sextant_tables::spans;

    use super::*;
    use crate::{Compactor, CompactorConfig, team::Team};

    const WINDOWS: u64 = 6;

    /// Held by tests that use the merge pool of the process, because one of them measures it.
    pub(crate) static MERGE_POOL: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

    /// Flushes a block of one span. Each two share a month.
    pub(crate) async fn flush(manifests: &Manifests, tenant: &TenantId, position: u64) {
        let start_time_unix_nano = (19_000 + 32 * position.div_ceil(2)) * 86_400_000_000_000;
        let span = Span {
            trace_id: vec![position as u8; 16],
            span_id: vec![1; 8],
            start_time_unix_nano,
            ..Span::default()
        };
        let scope_spans = vec![ScopeSpans { spans: vec![span], ..ScopeSpans::default() }];
        let rows = spans::from_otlp(&[ResourceSpans { scope_spans, ..ResourceSpans::default() }]).unwrap();
        let rows = vec![spans::table().stored_batch(&rows.batch, position).unwrap()];
        commit(
            manifests,
            tenant,
            position,
            write_table_block(spans::table(), rows, sextant_proto::FormatVersion::CURRENT).unwrap().unwrap(),
        )
        .await;
    }

    pub(crate) async fn commit(
        manifests: &Manifests,
        tenant: &TenantId,
        position: u64,
        mut files: BlockFiles,
    ) {
        files.meta.log = vec![LogRange { shard: 0, from: position, to: position }];
        upload_block(manifests.store(), tenant, &files).await.unwrap();
        let blocks = [files.meta];
        manifests.commit(tenant, |m| m.with_flush(ShardId(0), position, &blocks)).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn as_many_jobs_run_as_threads_and_memory_allow() {
        let _alone = MERGE_POOL.lock().await;
        for (threads, gib, expected) in [(8, 1, 2), (3, 12, 3)] {
            let slow =
                ThrottleConfig { wait_put_per_call: Duration::from_millis(100), ..ThrottleConfig::default() };
            let store = Arc::new(ThrottledStore::new(InMemory::new(), slow));
            let all = Arc::new(Manifests::new(store.clone(), METRICS, ManifestOptions::default()));
            let (tenant, manifests) = (TenantId::anonymous(), all.of(Signal::Table(spans::table())));
            for position in 1..=2 * WINDOWS {
                flush(&manifests, &tenant, position).await;
            }
            let limits = LimitsHandle::new(Limits::new(TenantLimits::default()));
            let compactor = Compactor::new(CompactorConfig::default(), limits, store, all)
                .with_team(Team::default(), Slots::within(threads, gib << 30));
            let ((_running, stop), mut reserved) = (tokio::sync::watch::channel(false), Vec::new());
            let while_it_lags = async {
                while reserved.is_empty() || !compactor.waiting.lock().is_empty() {
                    reserved.extend(Some(pool(MemoryUse::Merge).used()).filter(|bytes| *bytes > 0));
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            tokio::select! {
                () = Box::pin(compactor.run(stop)) => {}
                ended = tokio::time::timeout(Duration::from_secs(600), while_it_lags) => ended.unwrap(),
            }
            assert_eq!((compactor.slots.count, reserved.into_iter().max()), (expected, Some(gib << 30)));
            let rows =
                Vec::from_iter(manifests.refresh(&tenant).await.unwrap().blocks.iter().map(|b| b.samples));
            assert_eq!(rows, [2; WINDOWS as usize]);
        }
    }
}

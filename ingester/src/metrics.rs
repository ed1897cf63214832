//! The ingester's own metrics. The ingester sets the gauges just before they are collected.

use std::sync::atomic::{AtomicU64, Ordering};

use sextant_runtime::metrics::Metrics;
use sextant_shard::{AppendOutcome, RefusalKind, ShardError, ShardId};

/// Counters and gauges, all process-wide.
#[derive(Debug, Default)]
pub struct IngesterMetrics {
    /// Batches applied.
    pub batches: AtomicU64,
    /// Bytes of batches proposed.
    pub batch_bytes: AtomicU64,
    /// Retried batches that were already applied.
    pub duplicates: AtomicU64,
    /// Series added to a generation.
    pub new_series: AtomicU64,
    /// Samples rejected by the series limit.
    pub refused_series_limit: AtomicU64,
    /// Samples rejected as older than the out-of-order window.
    pub refused_outside_window: AtomicU64,
    /// Batches rejected for a stale epoch.
    pub errors_stale_epoch: AtomicU64,
    /// Batches rejected by a memory or WAL limit.
    pub errors_overloaded: AtomicU64,
    /// Batches that could not be appended to the WAL.
    pub errors_unavailable: AtomicU64,
    /// Malformed batches.
    pub errors_malformed: AtomicU64,
    /// Reads of samples.
    pub selects: AtomicU64,
    /// Samples returned by reads.
    pub select_samples: AtomicU64,
    /// Generations sealed.
    pub seals: AtomicU64,
    /// Generations flushed.
    pub flushes: AtomicU64,
    /// Flushes that failed and will be retried.
    pub flush_failures: AtomicU64,
    /// Milliseconds spent in flushes.
    pub flush_ms: AtomicU64,
    /// Blocks uploaded.
    pub blocks: AtomicU64,
    /// Samples in uploaded blocks.
    pub block_samples: AtomicU64,
    /// Bytes of uploaded blocks.
    pub block_bytes: AtomicU64,
    /// Startup time in milliseconds, including WAL replay.
    pub open_ms: AtomicU64,
    /// Memory used by heads, in bytes.
    pub head_memory: AtomicU64,
    /// Memory limit of heads, in bytes.
    pub head_memory_max: AtomicU64,
    /// Samples in the heads.
    pub head_samples: AtomicU64,
    /// Sealed generations in memory.
    pub sealed_generations: AtomicU64,
    /// Size of the WAL segments in use.
    pub log_bytes: AtomicU64,
    /// Syncs of the WAL to disk.
    pub log_syncs: AtomicU64,
}

pub(crate) fn add(counter: &AtomicU64, n: u64) {
    counter.fetch_add(n, Ordering::Relaxed);
}

impl IngesterMetrics {
    pub(crate) fn applied(&self, outcome: &AppendOutcome) {
        add(&self.batches, 1);
        if outcome.duplicate {
            add(&self.duplicates, 1);
            return;
        }
        add(&self.new_series, outcome.new_refs.iter().filter(|&&r| r != u32::MAX).count() as u64);
        for r in &outcome.refused {
            let counter = match r.kind {
                RefusalKind::SeriesLimit => &self.refused_series_limit,
                RefusalKind::OutsideWindow => &self.refused_outside_window,
            };
            add(counter, u64::from(r.samples));
        }
    }

    pub(crate) fn failed(&self, error: &ShardError) {
        let counter = match error {
            ShardError::StaleEpoch { .. } => &self.errors_stale_epoch,
            ShardError::Overloaded(_) => &self.errors_overloaded,
            ShardError::Malformed(_) => &self.errors_malformed,
            ShardError::Unavailable(_) | ShardError::StaleManifest(_) | ShardError::Limit(_) => {
                &self.errors_unavailable
            }
        };
        add(counter, 1);
    }

    /// Adds the current values to `metrics`.
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_ingester");
        m.add("batches_total", "Write batches applied.", &self.batches);
        m.add("batch_bytes_total", "Bytes of write batches proposed.", &self.batch_bytes);
        m.add(
            "duplicate_batches_total",
            "Retried write batches that were already applied.",
            &self.duplicates,
        );
        m.add("series_added_total", "Series added to a head generation.", &self.new_series);
        let refused =
            [("series_limit", &self.refused_series_limit), ("outside_window", &self.refused_outside_window)];
        m.add_by("refused_samples_total", "Samples rejected by a tenant's limits.", "reason", refused);
        let failed = [
            ("stale_epoch", &self.errors_stale_epoch),
            ("overloaded", &self.errors_overloaded),
            ("unavailable", &self.errors_unavailable),
            ("malformed", &self.errors_malformed),
        ];
        m.add_by("failed_batches_total", "Write batches not applied.", "reason", failed);
        m.add("selects_total", "Requests to read samples.", &self.selects);
        m.add("select_samples_total", "Samples returned by reads.", &self.select_samples);
        m.add("seals_total", "Generations sealed.", &self.seals);
        m.add("flushes_total", "Generations flushed.", &self.flushes);
        m.add("flush_failures_total", "Flushes that failed and will be retried.", &self.flush_failures);
        m.add("flush_milliseconds_total", "Time spent in flushes.", &self.flush_ms);
        m.add("blocks_total", "Blocks committed.", &self.blocks);
        m.add("block_samples_total", "Samples in committed blocks.", &self.block_samples);
        m.add("block_bytes_total", "Bytes of committed blocks.", &self.block_bytes);
        m.add("open_milliseconds", "Startup time, including WAL replay.", &self.open_ms);
        m.add("head_memory_bytes", "Memory used by heads.", &self.head_memory);
        m.add("head_memory_max_bytes", "Memory limit of heads.", &self.head_memory_max);
        m.add("head_samples", "Samples in heads.", &self.head_samples);
        m.add("sealed_generations", "Sealed generations in memory.", &self.sealed_generations);
        m.add("wal_bytes", "Size of the WAL segments in use.", &self.log_bytes);
        m.add("wal_syncs_total", "Syncs of the WAL to disk.", &self.log_syncs);
    }

    /// Adds whether each shard accepts writes to `metrics`.
    pub fn collect_shards(shards: impl Iterator<Item = (ShardId, bool)>, metrics: &mut Metrics) {
        let help = "Whether the shard accepts writes. 0 if it has stopped, it is fenced or the disk is full.";
        let shards = shards.map(|(shard, accepts)| (shard.0, accepts));
        metrics.group("sextant_ingester").add_by("shard_takes_writes", help, "shard", shards);
    }
}

//! The result cache's own metrics.

use std::{
    iter::zip,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use sextant_runtime::metrics::Metrics;

/// How the cache served a query.
#[derive(Clone, Copy)]
pub(crate) enum Outcome {
    /// It had some of the steps.
    Hit,
    Miss,
    /// The query cannot be cached, or a shard could not tell its changes.
    Bypass,
}

#[derive(Debug, Default)]
pub(crate) struct ResultCacheMetrics {
    queries: [AtomicU64; 3],
    cached_steps: AtomicU64,
    evaluated_steps: AtomicU64,
    bytes: AtomicU64,
    evictions: AtomicU64,
}

impl ResultCacheMetrics {
    pub(crate) fn count(&self, outcome: Outcome, cached_steps: usize, evaluated_steps: usize) {
        self.queries[outcome as usize].fetch_add(1, Relaxed);
        self.cached_steps.fetch_add(cached_steps as u64, Relaxed);
        self.evaluated_steps.fetch_add(evaluated_steps as u64, Relaxed);
    }

    pub(crate) fn stored(&self, bytes: usize, evicted: u64) {
        self.bytes.store(bytes as u64, Relaxed);
        self.evictions.fetch_add(evicted, Relaxed);
    }

    pub(crate) fn collect(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_querier_result_cache");
        let help =
            "Range queries that found some steps in the result cache, found none, or could not use it.";
        m.add_by("queries_total", help, "outcome", zip(["hit", "miss", "bypass"], &self.queries));
        m.add("cached_steps_total", "Steps served from the result cache.", &self.cached_steps);
        m.add("evaluated_steps_total", "Steps that hits and misses evaluated.", &self.evaluated_steps);
        m.add("memory_bytes", "Memory used by the result cache.", &self.bytes);
        m.add("evictions_total", "Results evicted because the cache was full.", &self.evictions);
    }
}

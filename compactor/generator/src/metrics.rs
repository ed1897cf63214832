//! The generator's own metrics.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

use sextant_model::clock;
use sextant_runtime::metrics::Metrics;

/// The generator's counters.
#[derive(Debug, Default)]
pub struct GeneratorMetrics {
    pub(crate) rounds: AtomicU64,
    pub(crate) failures: AtomicU64,
    pub(crate) spans: AtomicU64,
    pub(crate) rejected_samples: AtomicU64,
    pub(crate) tasks: AtomicU64,
    pub(crate) tenants: AtomicU64,
    /// When the tenant that is furthest behind was last up to date, or 0. A time, so that the lag grows while a round hangs.
    pub(crate) current_ms: AtomicI64,
}

pub(crate) fn add(counter: &AtomicU64, count: u64) {
    counter.fetch_add(count, Relaxed);
}

impl GeneratorMetrics {
    /// Adds the current values to `metrics`.
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_generator");
        m.add("rounds_total", "Checkpoints of span metrics committed.", &self.rounds);
        m.add("failures_total", "Reads, commits and writes that failed and will be retried.", &self.failures);
        m.add("spans_total", "Spans counted.", &self.spans);
        m.add("rejected_samples_total", "Generated samples that a limit rejected.", &self.rejected_samples);
        m.add(
            "tasks_total",
            "Tasks of counting or writing that were done for other compactors.",
            &self.tasks,
        );
        m.add("tenants", "Tenants whose spans this process counts.", &self.tenants);
        let lag_ms = match self.current_ms.load(Relaxed) {
            0 => 0,
            current_ms => (clock::now_ms() - current_ms).max(0),
        };
        let help = "Time since the span metrics of the slowest of those tenants were up to date.";
        m.add("lag_seconds", help, lag_ms as f64 / 1e3);
    }
}

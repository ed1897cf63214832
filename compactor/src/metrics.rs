//! The compactor's own metrics.

use std::sync::atomic::AtomicU64;

use sextant_proto::metrics::{Metrics, append_text};

/// The compactor's counters.
#[derive(Debug, Default)]
pub struct CompactorMetrics {
    /// Merges that were committed.
    pub jobs: AtomicU64,
    /// Merges and cleanups that failed and will be retried.
    pub failures: AtomicU64,
    /// Checks for work.
    pub passes: AtomicU64,
}

impl CompactorMetrics {
    /// Appends the metrics in the Prometheus text format.
    pub fn render(&self, out: &mut String) {
        append_text(out, |metrics| self.collect(metrics));
    }

    /// Adds the current values to `metrics`.
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_compactor");
        m.add("jobs_total", "Merges committed.", &self.jobs);
        m.add("failures_total", "Merges and cleanups that failed and will be retried.", &self.failures);
        m.add("passes_total", "Checks for work.", &self.passes);
    }

    /// Adds the number of a compactor's retention holds to `metrics`.
    pub fn collect_holds(metrics: &mut Metrics, count: usize) {
        let help =
            "Signals of tenants whose data is kept by a retention setting that the limits file has lost.";
        metrics.group("sextant_compactor").add("retention_holds", help, count as f64);
    }

    /// Adds the lag of a compactor to `metrics`.
    pub fn collect_lag(metrics: &mut Metrics, seconds: f64) {
        let help =
            "The longest time for which a signal of one of this compactor's tenants has had work left.";
        metrics.group("sextant_compactor").add("lag_seconds", help, seconds);
    }
}

//! The distributor's own metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use sextant_runtime::metrics::{Metrics, append_text};

/// The distributor's counters, summed over all tenants.
#[derive(Debug, Default)]
pub struct DistributorMetrics {
    /// Write requests of all protocols.
    pub requests: AtomicU64,
    /// Write requests that failed as a whole.
    pub failed_requests: AtomicU64,
    /// Float samples stored.
    pub samples: AtomicU64,
    /// Native histogram samples stored.
    pub histograms: AtomicU64,
    /// Exemplars stored.
    pub exemplars: AtomicU64,
    /// Series rejected in whole or in part.
    pub refused_series: AtomicU64,
    /// Samples, histograms and exemplars rejected.
    pub refused_items: AtomicU64,
    /// Exemplars dropped for their labels or timestamps.
    pub exemplars_dropped: AtomicU64,
    /// OTLP attributes joined with another because both map to the same label name.
    pub otlp_joined_attributes: AtomicU64,
    /// Series sent to shards with labels instead of a ref.
    pub labels_sent: AtomicU64,
    /// Batches resent because a shard started a new epoch.
    pub stale_epochs: AtomicU64,
    /// Log lines stored.
    pub log_lines: AtomicU64,
    /// Bytes of text in the stored log lines.
    pub log_bytes: AtomicU64,
    /// Log lines rejected.
    pub refused_log_lines: AtomicU64,
    /// Log lines whose text or metadata was truncated.
    pub truncated_log_lines: AtomicU64,
    /// Syslog messages received.
    pub syslog_messages: AtomicU64,
    /// Syslog messages lost to a full UDP buffer, a rejection or a failed write.
    pub syslog_dropped_messages: AtomicU64,
}

/// Adds to a counter.
pub(crate) fn add(counter: &AtomicU64, n: u64) {
    if n > 0 {
        counter.fetch_add(n, Ordering::Relaxed);
    }
}

impl DistributorMetrics {
    /// Appends the metrics in the Prometheus text format.
    pub fn render(&self, out: &mut String) {
        append_text(out, |metrics| self.collect(metrics));
    }

    /// Adds the current values to `metrics`.
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_distributor");
        m.add("requests_total", "Write requests of all protocols.", &self.requests);
        m.add("failed_requests_total", "Write requests that failed as a whole.", &self.failed_requests);
        m.add("samples_total", "Float samples stored.", &self.samples);
        m.add("histograms_total", "Native histogram samples stored.", &self.histograms);
        m.add("exemplars_total", "Exemplars stored.", &self.exemplars);
        m.add("refused_series_total", "Series rejected in whole or in part.", &self.refused_series);
        m.add("refused_items_total", "Samples, histograms and exemplars rejected.", &self.refused_items);
        m.add(
            "exemplars_dropped_total",
            "Exemplars dropped for their labels or timestamps.",
            &self.exemplars_dropped,
        );
        let help = "OTLP attributes joined with another because both map to the same label name.";
        m.add("otlp_joined_attributes_total", help, &self.otlp_joined_attributes);
        m.add("labels_sent_total", "Series sent to shards with labels instead of a ref.", &self.labels_sent);
        m.add(
            "stale_epochs_total",
            "Batches resent because a shard started a new epoch.",
            &self.stale_epochs,
        );
        m.add("log_lines_total", "Log lines stored.", &self.log_lines);
        m.add("log_bytes_total", "Bytes of text in the stored log lines.", &self.log_bytes);
        m.add("refused_log_lines_total", "Log lines rejected.", &self.refused_log_lines);
        m.add(
            "truncated_log_lines_total",
            "Log lines whose text or metadata was truncated.",
            &self.truncated_log_lines,
        );
        m.add("syslog_messages_total", "Syslog messages received.", &self.syslog_messages);
        let help = "Syslog messages lost to a full UDP buffer, a rejection or a failed write.";
        m.add("syslog_dropped_messages_total", help, &self.syslog_dropped_messages);
    }
}

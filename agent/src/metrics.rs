//! The agent's own metrics, `sextant_agent_*`.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use sextant_runtime::metrics::Metrics;

use crate::verdicts::Verdicts;

/// Counters and gauges of one agent.
#[derive(Debug, Default)]
pub struct AgentMetrics {
    /// Scrapes that succeeded.
    pub(crate) scrapes_ok: AtomicU64,
    /// Scrapes that failed.
    pub(crate) scrapes_failed: AtomicU64,
    /// Samples scraped, before relabelling.
    pub(crate) scraped_samples: AtomicU64,
    /// Active scrape targets.
    pub(crate) targets: AtomicU64,
    /// 1 if the last reload of the scrape configuration succeeded, otherwise 0.
    pub(crate) config_reload_successful: AtomicU64,
    /// Unix time of the last successful reload.
    pub(crate) config_reload_success_seconds: AtomicU64,
    /// Failed attempts of service discovery.
    pub(crate) discovery_failures: AtomicU64,
    /// What became of the operator's objects.
    pub(crate) verdicts: Verdicts,
    /// Collections of host metrics.
    pub(crate) host_collections: AtomicU64,
    /// Collectors that failed.
    pub(crate) host_collector_failures: AtomicU64,
    /// Samples waiting to be written.
    pub(crate) queue_samples: AtomicU64,
    /// Samples that the sink stored.
    pub(crate) written_samples: AtomicU64,
    /// Retries of failed writes.
    pub(crate) write_retries: AtomicU64,
    /// Samples that the sink rejected individually.
    pub(crate) dropped_refused: AtomicU64,
    /// Samples of writes that the sink rejected as a whole.
    pub(crate) dropped_rejected: AtomicU64,
    /// Samples dropped because the queue was full.
    pub(crate) dropped_queue_full: AtomicU64,
    /// Samples still queued at the end of a shutdown.
    pub(crate) dropped_shutdown: AtomicU64,
}

impl AgentMetrics {
    /// Adds the current values to `metrics`.
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_agent");
        let scrapes = [("ok", &self.scrapes_ok), ("failed", &self.scrapes_failed)];
        m.add_by("scrapes_total", "Scrapes by result.", "result", scrapes);
        m.add("scraped_samples_total", "Samples scraped, before relabelling.", &self.scraped_samples);
        m.add("targets", "Active scrape targets.", &self.targets);
        let help = "Whether the last reload of the scrape configuration succeeded.";
        m.add("config_last_reload_successful", help, &self.config_reload_successful);
        let help = "Unix time of the last successful reload of the scrape configuration.";
        m.add("config_last_reload_success_timestamp_seconds", help, &self.config_reload_success_seconds);
        m.add("discovery_failures_total", "Failed attempts of service discovery.", &self.discovery_failures);
        m.add("host_collections_total", "Collections of host metrics.", &self.host_collections);
        m.add(
            "host_collector_failures_total",
            "Failed runs of host collectors.",
            &self.host_collector_failures,
        );
        m.add("queue_samples", "Samples waiting to be written.", &self.queue_samples);
        m.add("written_samples_total", "Samples stored.", &self.written_samples);
        m.add("write_retries_total", "Retries of failed writes.", &self.write_retries);
        let dropped = [
            ("refused", &self.dropped_refused),
            ("rejected", &self.dropped_rejected),
            ("queue_full", &self.dropped_queue_full),
            ("shutdown", &self.dropped_shutdown),
        ];
        let help =
            "Samples not stored. `refused` counts single samples, and `rejected` those of whole writes.";
        m.add_by("dropped_samples_total", help, "reason", dropped);
        self.verdicts.collect(metrics);
    }
}

/// Adds to a counter.
pub(crate) fn add(counter: &AtomicU64, n: u64) {
    counter.fetch_add(n, Relaxed);
}

/// A counter's or gauge's value.
pub(crate) fn get(value: &AtomicU64) -> u64 {
    value.load(Relaxed)
}

/// Sets a gauge.
pub(crate) fn set(gauge: &AtomicU64, n: u64) {
    gauge.store(n, Relaxed);
}

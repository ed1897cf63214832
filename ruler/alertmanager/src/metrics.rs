//! The Alertmanager's own metrics.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use parking_lot::Mutex;
use sextant_runtime::metrics::Metrics;

#[derive(Default)]
pub struct Counters {
    pub alerts_received: AtomicU64,
    pub alerts_rejected: AtomicU64,
    pub config_failures: AtomicU64,
    /// By the type of integration.
    deliveries: Mutex<BTreeMap<&'static str, Deliveries>>,
}

#[derive(Clone, Copy, Default)]
pub struct Deliveries {
    pub notifications: u64,
    pub failed_notifications: u64,
    pub requests: u64,
    pub failed_requests: u64,
}

/// What is counted on a scrape.
#[derive(Default)]
pub struct Gauges {
    pub firing: u64,
    pub resolved: u64,
    pub silences: u64,
    pub dispatched_tenants: u64,
    pub is_config_good: bool,
}

pub fn add(counter: &AtomicU64, count: usize) {
    counter.fetch_add(count as u64, Relaxed);
}

/// Adds one zero sample of every metric, for the reference.
pub fn describe_metrics(metrics: &mut Metrics) {
    let counters = Counters::default();
    counters.count("webhook", |_| {});
    counters.collect(&Gauges::default(), metrics);
}

impl Counters {
    pub fn count(&self, integration: &'static str, change: impl FnOnce(&mut Deliveries)) {
        change(self.deliveries.lock().entry(integration).or_default());
    }

    pub fn collect(&self, gauges: &Gauges, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_alertmanager");
        m.add_by(
            "alerts",
            "Alerts of the tenants that this ruler dispatches. A resolved one stays until it is notified.",
            "state",
            [("firing", gauges.firing), ("resolved", gauges.resolved)],
        );
        m.add("silences", "Active silences of the tenants that this ruler dispatches.", gauges.silences);
        m.add("tenants", "Tenants whose notifications this ruler dispatches.", gauges.dispatched_tenants);
        m.add("alerts_received_total", "Alerts received from rules and the API.", &self.alerts_received);
        m.add("alerts_rejected_total", "Alerts that were invalid or over a limit.", &self.alerts_rejected);
        m.add(
            "config_last_reload_successful",
            "Whether alertmanager.config_file was valid when it was last read.",
            gauges.is_config_good,
        );
        m.add("config_failures_total", "Configurations that failed to load.", &self.config_failures);
        let deliveries = self.deliveries.lock().clone();
        let mut add = |name, help, value: fn(&Deliveries) -> u64| {
            m.add_by(
                name,
                help,
                "integration",
                deliveries.iter().map(|(kind, counts)| (kind, value(counts))),
            );
        };
        add("notifications_total", "Notifications that were delivered or failed.", |d| d.notifications);
        add(
            "notifications_failed_total",
            "Notifications that were rejected, or not delivered within a group interval.",
            |d| d.failed_notifications,
        );
        add("notification_requests_total", "Attempts to deliver a notification.", |d| d.requests);
        add("notification_requests_failed_total", "Attempts that failed.", |d| d.failed_requests);
    }
}

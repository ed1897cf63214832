//! The metrics of context, history and the cluster's redundancy.

use std::{sync::atomic::AtomicU64, time::Duration};

use sextant_cluster_client::status::{GroupStatus, Redundancy};
use sextant_runtime::metrics::Metrics;

use crate::cluster::FINDINGS;

#[derive(Debug, Default)]
pub(crate) struct RulerMetrics {
    pub searches: AtomicU64,
    pub failed_searches: AtomicU64,
    pub waiting_searches: AtomicU64,
    pub postponed_searches: AtomicU64,
    pub evicted_alerts: AtomicU64,
    pub history_rows: AtomicU64,
    pub dropped_history_rows: AtomicU64,
}

impl RulerMetrics {
    pub(crate) fn collect(&self, metrics: &mut Metrics, state_bytes: u64, context_lag: Duration) {
        let mut m = metrics.group("sextant_ruler");
        m.add(
            "state_bytes",
            "Size of the rules, alerts, silences and notification logs of all tenants.",
            state_bytes,
        );
        m.add(
            "context_searches_total",
            "Searches for the cause of an alert or the changes before it.",
            &self.searches,
        );
        m.add(
            "context_failures_total",
            "Searches for a cause or changes that failed.",
            &self.failed_searches,
        );
        m.add(
            "context_waiting",
            "Searches for a cause or changes that wait for a slot.",
            &self.waiting_searches,
        );
        m.add(
            "context_postponed_total",
            "Searches that gave up waiting for a slot, and were queued again.",
            &self.postponed_searches,
        );
        m.add(
            "context_evicted_total",
            "Active alerts whose cause and changes were dropped for lack of room.",
            &self.evicted_alerts,
        );
        m.add(
            "context_lag_seconds",
            "How long the oldest alert has been waiting for its first diagnosis.",
            context_lag.as_secs_f64(),
        );
        m.add("history_rows_total", "Rows written to the table of alerts.", &self.history_rows);
        m.add(
            "history_dropped_rows_total",
            "Rows that the table of alerts did not take.",
            &self.dropped_history_rows,
        );
    }
}

/// `known` is `None` until an ingester has responded.
pub(crate) fn collect_cluster(metrics: &mut Metrics, known: Option<&Redundancy>, is_paging: bool) {
    let mut m = metrics.group("sextant_cluster");
    m.add(
        "fully_replicated",
        "Whether every Raft group has a leader and all its voters.",
        known.is_some_and(|known| known.is_full),
    );
    m.add_series(
        "survives_zone_loss",
        "Whether every group would keep its majority without any one zone. Absent without zones.",
        [],
        known.and_then(|known| Some(([], known.survives_zone_loss?))),
    );
    let has = |kind| known.is_some_and(|known| known.findings.iter().any(|finding| finding.kind == kind));
    m.add_by(
        "finding",
        "Whether `sextant status` has this finding now.",
        "kind",
        FINDINGS.map(|(kind, name, _)| (name, has(kind))),
    );
    m.add("paging", "Whether the alert about a lost zone or majority fires, and has receivers.", is_paging);
    let mut add = |name, help, count: fn(&GroupStatus) -> usize| {
        let groups = known.iter().flat_map(|known| &known.groups);
        // The values of `group` are those of the ingesters' metrics.
        m.add_by(
            name,
            help,
            "group",
            groups.map(|group| (group.name.trim_start_matches("shard "), count(group) as u64)),
        );
    };
    add("voters", "Voters of a Raft group.", |group| group.voters.len());
    add("voters_down", "Voters of a Raft group that do not work.", |group| group.down.len());
    add("voters_target", "Voters that a Raft group should have.", |group| group.target);
}

/// Adds one sample of every metric, for the reference.
pub fn describe_metrics(metrics: &mut Metrics) {
    sextant_rule_scheduler::describe_metrics(metrics);
    RulerMetrics::default().collect(metrics, 0, Duration::ZERO);
    sextant_alertmanager::describe_metrics(metrics);
    collect_cluster(metrics, None, false);
}

//! The built-in rules and their runbooks.

#![forbid(unsafe_code)]

mod latency;
mod period;
mod render;
mod rows;

use std::collections::BTreeSet;

use sextant_sources::Table;

use self::{period::Period, render::render, rows::Rows};

/// The name and the text of each rule file that is not generated, in Prometheus' format. A group's name is unique across all [`files`].
pub const FILES: &[(&str, &str)] = &[
    ("workloads.yaml", include_str!("../rules/workloads.yaml")),
    ("infrastructure.yaml", include_str!("../rules/infrastructure.yaml")),
    ("control-plane.yaml", include_str!("../rules/control-plane.yaml")),
    ("exporters.yaml", include_str!("../rules/exporters.yaml")),
    ("volume.yaml", include_str!("../rules/volume.yaml")),
    ("sextant.yaml", include_str!("../rules/sextant.yaml")),
    ("dashboards.yaml", include_str!("../rules/dashboards.yaml")),
    ("dashboards-windows.yaml", include_str!("../rules/dashboards-windows.yaml")),
];

/// The files that are generated from the table of sources.
const TEMPLATES: [(&str, &str); 3] = [
    ("requests.yaml", include_str!("../templates/requests.yaml")),
    ("services.yaml", include_str!("../templates/services.yaml")),
    ("objectives.yaml", include_str!("../templates/objectives.yaml")),
];

/// The rule files of a tenant that has these of the table's [markers](Table::markers). Every tenant has the rows of Sextant's span metrics.
pub fn files(table: &Table, metrics: &BTreeSet<String>) -> Vec<(&'static str, String)> {
    let rows = table.counting(&metrics.iter().map(String::as_str).collect());
    plain().chain(rendered(&Rows { table, rows, is_outline: false })).collect()
}

/// The rules of all rows, for finding out what a result depends on. The long rules of scraped rows only name their metrics.
pub fn outlined_files(table: &Table) -> Vec<(&'static str, String)> {
    let metrics = table.markers();
    let rows = table.counting(&metrics.iter().map(String::as_str).collect());
    plain().chain(rendered(&Rows { table, rows, is_outline: true })).collect()
}

fn plain() -> impl Iterator<Item = (&'static str, String)> {
    FILES.iter().map(|(name, text)| (*name, (*text).to_owned()))
}

fn rendered(rows: &Rows<'_>) -> [(&'static str, String); 3] {
    TEMPLATES.map(|(name, text)| (name, render(text, rows, Period::Minute)))
}

/// This group records the request series, and the events of the default objectives for each minute.
pub const REQUESTS_GROUP: &str = "requests";
/// This group records those events for each hour.
pub const HOURLY_OBJECTIVES: &str = "objectives-hourly";

/// These run at multiples of their interval: hours must not overlap, and the demo backfills the same minutes. Prometheus' format has no key for that.
pub const ALIGNED_GROUPS: &[&str] = &[REQUESTS_GROUP, HOURLY_OBJECTIVES];

/// A tenant gets these groups once it has a metric of the table of sources, also without Kubernetes.
pub const REQUEST_GROUPS: &[&str] =
    &[REQUESTS_GROUP, "services", "outages", "latency-by-outcome", HOURLY_OBJECTIVES];

/// The label with the metric for which a rule was generated.
pub const METRIC_LABEL: &str = "metric";

/// Groups or rules, and metrics that show a need for them. A tenant gets them once it has one of these metrics, also without Kubernetes.
pub const MARKERS: &[(&str, &str)] = &[
    ("redis", "redis_up"),
    ("postgresql", "pg_up"),
    ("mysql", "mysql_up"),
    ("kafka", "kafka_brokers"),
    ("kafka", "kafka_consumergroup_lag"),
    ("nginx", "nginx_up"),
    ("connection-pools", "pgbouncer_pools_client_waiting_connections"),
    ("connection-pools", "hikaricp_connections_pending"),
    ("connection-pools", "go_sql_wait_duration_seconds_total"),
    ("objective-alerts", "sextant:slo_target:ratio"),
    ("sextant:service_in_time:rate5m", "sextant:slo_own_bound:info"),
    ("sextant:service_in_time:increase1h", "sextant:slo_own_bound:info"),
];

/// Each runbook starts with the alert's name as a top-level heading.
const RUNBOOKS: &str = concat!(
    "\n",
    include_str!("../runbooks/workloads.md"),
    include_str!("../runbooks/infrastructure.md"),
    include_str!("../runbooks/control-plane.md"),
    include_str!("../runbooks/services.md"),
    include_str!("../runbooks/exporters.md"),
    include_str!("../runbooks/volume.md"),
    include_str!("../runbooks/sextant.md"),
    include_str!("../runbooks/ruler.md"),
    include_str!("../runbooks/cluster.md"),
);

/// Returns the runbook of a built-in alert, in Markdown.
pub fn runbook(alert: &str) -> Option<&'static str> {
    let mut sections = RUNBOOKS.match_indices("\n# ").map(|(at, _)| &RUNBOOKS[at + 1..]);
    let rest = sections.find(|text| text[2..].lines().next() == Some(alert))?;
    rest.split("\n# ").next()
}

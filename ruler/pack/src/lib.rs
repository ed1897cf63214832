//! The built-in rules and their runbooks.

#![forbid(unsafe_code)]

use sextant_model::place::with_plain_labels;

/// The name and the text of each rule file, in Prometheus' format. A group's name is unique across the files.
pub const FILES: &[(&str, &str)] = &[
    ("workloads.yaml", include_str!("../rules/workloads.yaml")),
    ("infrastructure.yaml", include_str!("../rules/infrastructure.yaml")),
    ("control-plane.yaml", include_str!("../rules/control-plane.yaml")),
    ("services.yaml", include_str!("../rules/services.yaml")),
    ("objectives.yaml", include_str!("../rules/objectives.yaml")),
    ("exporters.yaml", include_str!("../rules/exporters.yaml")),
    ("volume.yaml", include_str!("../rules/volume.yaml")),
    ("sextant.yaml", include_str!("../rules/sextant.yaml")),
    ("dashboards.yaml", include_str!("../rules/dashboards.yaml")),
    ("dashboards-windows.yaml", include_str!("../rules/dashboards-windows.yaml")),
];

/// [`FILES`] as the ruler evaluates them: they also find the Collector's series that lack the plain labels of their place.
pub fn evaluated_files() -> impl Iterator<Item = (&'static str, String)> {
    FILES.iter().map(|(name, text)| (*name, text.lines().map(|line| placed(line) + "\n").collect()))
}

/// Each call that reads a metric of the Collector is an argument on a line of its own.
fn placed(line: &str) -> String {
    let call = line.trim_start();
    let indent = &line[..line.len() - call.len()];
    match call.strip_suffix(',').filter(|call| call.contains("(traces_span_metrics_")) {
        Some(call) => {
            format!("{indent}{},", with_plain_labels(|more| call.replacen('}', &format!(", {more}}}"), 1)))
        }
        None => line.to_owned(),
    }
}

/// The groups that count the events of the default objectives. The ruler backfills them.
pub const RECENT_OBJECTIVES: &str = "objectives";
pub const HOURLY_OBJECTIVES: &str = "objectives-hourly";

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

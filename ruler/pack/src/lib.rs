//! The built-in rules and their runbooks.

#![forbid(unsafe_code)]

mod latency;
mod period;
mod render;
mod rows;
mod tuning;

use std::{collections::BTreeSet, sync::LazyLock};

use sextant_proto::QueryLanguage;
use sextant_rules::{Rule, RuleErrors, RuleGroup, RuleKind, parse_file};
use sextant_sources::Table;

pub use self::tuning::{Tuning, fuzz_tuning, has_threshold};
use self::{period::Period, render::render, rows::Rows};

/// The name and the text of each rule file that is not generated, in Prometheus' format. A group's name is unique across all [`files`].
pub const FILES: &[(&str, &str)] = &[
    ("workloads.yaml", include_str!("../rules/workloads.yaml")),
    ("infrastructure.yaml", include_str!("../rules/infrastructure.yaml")),
    ("capacity.yaml", include_str!("../rules/capacity.yaml")),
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

/// The groups of one of the [`files`].
pub fn parse(name: &str, text: &str) -> Result<Vec<RuleGroup>, RuleErrors> {
    let mut groups = parse_file(name, text, QueryLanguage::PromQl)?;
    for group in &mut groups {
        group.aligned |= ALIGNED_GROUPS.contains(&&*group.name);
    }
    Ok(groups)
}

/// Every group and rule that a tenant can get from the built-in table.
static OUTLINE: LazyLock<Vec<RuleGroup>> = LazyLock::new(|| {
    let files = outlined_files(&Table::default());
    files.iter().flat_map(|(name, text)| parse(name, text).expect("the built-in rules are valid")).collect()
});

/// For a user's rule that has the name of a built-in one. It continues "This rule".
pub fn replacement_warning(rule: &Rule) -> Option<&'static str> {
    let builtin = OUTLINE.iter().flat_map(|group| &group.rules).find(|builtin| builtin.name == rule.name)?;
    Some(match builtin.kind {
        RuleKind::Recording => "replaces the built-in rule of this name",
        RuleKind::Alerting => {
            "replaces the built-in alert of this name, also where it matches nothing itself; to change only some alerts, use ruler.tuning"
        }
    })
}

/// Gives the alerts of a rule the label `team` of their namespace.
pub fn add_team(rule: &mut Rule) {
    if rule.kind == RuleKind::Alerting && rule.expr.contains("namespace") {
        rule.expr = with_team(rule.expr.trim_end());
    }
}

fn with_team(expr: &str) -> String {
    let teams = "topk by (cluster, namespace) (1, sextant:namespace_team:info)";
    format!("({expr}\n) * on (cluster, namespace) group_left (team) fill_right (1) {teams}")
}

fn plain() -> impl Iterator<Item = (&'static str, String)> {
    FILES.iter().map(|(name, text)| (*name, (*text).to_owned()))
}

fn rendered(rows: &Rows<'_>) -> [(&'static str, String); 3] {
    TEMPLATES.map(|(name, text)| (name, render(text, rows, Period::Minute)))
}

/// This group records the team of each namespace, and the workloads that a [`Tuning`] mutes.
pub const TEAMS_GROUP: &str = "teams";
/// This group records the request series, and the events of the default objectives for each minute.
pub const REQUESTS_GROUP: &str = "requests";
/// This group records those events for each hour.
pub const HOURLY_OBJECTIVES: &str = "objectives-hourly";

/// These run at multiples of their interval: hours must not overlap, and the demo backfills the same minutes. Prometheus' format has no key for that.
const ALIGNED_GROUPS: &[&str] = &[REQUESTS_GROUP, HOURLY_OBJECTIVES];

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
    (sextant_sources::PROBE_ROUTES, "kube_pod_probe_path"),
    ("objective-alerts", "sextant:slo_target:ratio"),
    ("sextant:service_in_time:rate5m", "sextant:slo_own_bound:info"),
    ("sextant:service_in_time:increase1h", "sextant:slo_own_bound:info"),
];

/// Each runbook starts with the alert's name as a top-level heading.
const RUNBOOKS: &str = concat!(
    "\n",
    include_str!("../runbooks/workloads.md"),
    include_str!("../runbooks/infrastructure.md"),
    include_str!("../runbooks/capacity.md"),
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

//! Tells configuration files by their content from the files of other programs, and from unrendered templates.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;
use sextant_config::yaml;
use sextant_kubernetes::{items, text};

use super::kinds::KINDS;

/// Where Sextant, Mimir and Loki have the limits of all tenants.
pub const LIMIT_SECTIONS: [&str; 3] = ["defaults", "limits", "limits_config"];

#[derive(Clone, Copy, PartialEq)]
pub enum Format {
    Prometheus,
    /// A list of jobs, as in the operator's `additionalScrapeConfigs`.
    Jobs,
    Alertmanager,
    Rules,
    Dashboard,
    Limits,
}

fn has(value: &Value, keys: &[&str]) -> bool {
    keys.iter().any(|key| value.get(key).is_some())
}

fn values(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_object().into_iter().flat_map(|fields| fields.values())
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a valid constant")
}

impl Format {
    /// The likeliest format of a file that the user has named.
    pub fn guess(value: &Value) -> Option<Self> {
        let is_dashboard = |value: &Value| has(value, &["panels", "rows", "elements"]);
        let is_alone = value.as_object().is_some_and(|keys| keys.len() == 1);
        let is_prometheus =
            has(value, &["scrape_configs", "scrape_config_files", "rule_files", "remote_write", "alerting"])
                || has(&value["global"], &["scrape_interval"])
                || has(value, &["otlp"]) && (is_alone || has(value, &["global"]));
        Some(match () {
            () if text(value, "/apiVersion").starts_with("dashboard.grafana.app/") => Self::Dashboard,
            () if has(value, &["kind"]) => return None,
            () if is_dashboard(value) || is_dashboard(&value["dashboard"]) => Self::Dashboard,
            () if has(value, &["route"]) || value["receivers"].is_array() => Self::Alertmanager,
            () if is_prometheus => Self::Prometheus,
            () if has(value, &["groups", "slos"]) => Self::Rules,
            () if has(value, &LIMIT_SECTIONS) || has(value, &["overrides"]) => Self::Limits,
            () if has(&value[0], &["job_name"]) => Self::Jobs,
            () => return None,
        })
    }

    /// The format of a file that was found among others. Many programs have keys such as `groups`, `route` and `limits`.
    pub fn recognise(value: &Value) -> Option<Self> {
        Self::guess(value).filter(|format| match format {
            Self::Dashboard => {
                [value, &value["dashboard"]].iter().any(|board| has(board, &["schemaVersion", "spec"]))
                    || [value, &value["dashboard"]].iter().any(|board| has(board, &["title"]) && has(board, &["panels", "rows", "layout"]))
            }
            Self::Alertmanager => {
                has(&value["route"], &["receiver", "group_by"]) || has(&value["receivers"][0], &["name"]) && !has(value, &["service"])
            }
            // Promtail and promtool's tests share some of the keys.
            Self::Prometheus => {
                !has(value, &["clients", "client", "positions", "tests"])
                    && (has(value, &["scrape_configs", "scrape_config_files", "rule_files", "remote_write"])
                        || has(&value["alerting"], &["alertmanagers", "alert_relabel_configs"])
                        || has(&value["global"], &["scrape_interval"])
                        || values(&value["otlp"]).next().is_some() && !has(&value["otlp"], &["endpoint", "protocols", "enabled"]))
            }
            Self::Rules => {
                has(value, &["slos"]) && has(value, &["version", "service"])
                    || value["groups"].to_string().contains("\"expr\":")
                    || items(value, "/groups").iter().any(|group| {
                        group["rules"].as_array().is_some_and(|rules| {
                            rules.is_empty() || rules.iter().any(|rule| has(rule, &["alert", "record", "condition"]))
                        })
                    })
            }
            Self::Limits => {
                static LIMIT: LazyLock<Regex> = LazyLock::new(|| {
                    regex("^(ingestion_|ruler_|compactor_|ha_|out_of_order|accept_ha|reject_old|per_stream)|retention|^max_.*(series|streams|quer|label|line|entries)")
                });
                let sections = LIMIT_SECTIONS.iter().map(|section| &value[section]).chain(values(&value["overrides"]));
                has(value, &["limits_config"])
                    || sections.filter_map(Value::as_object).flat_map(|limits| limits.keys()).any(|key| LIMIT.is_match(key))
            }
            Self::Jobs => true,
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Prometheus | Self::Jobs => "scrape configuration",
            Self::Alertmanager => "Alertmanager configuration",
            Self::Rules => "rule file",
            Self::Dashboard => "dashboard",
            Self::Limits => "limits",
        }
    }
}

/// Whether a text that cannot be parsed seems to configure monitoring.
pub fn mentions_monitoring(text: &str) -> bool {
    static KEY: LazyLock<Regex> = LazyLock::new(|| {
        regex(
            r#"\b(expr|job_name|rule_files|slos|limits_config|grafana_dashboard|panels|group_by|contactPoints|receiver|(scrape|webhook|slack|email|pagerduty)_configs)"?\s*:"#,
        )
    });
    KEY.is_match(text)
        || KINDS.iter().any(|kind| kind.is_monitoring() && text.contains(&format!("{}/v", kind.group)))
}

/// Whether a text fails to parse because Helm or Jinja has not rendered it. The templates of alerts do not count: without
/// their quotes, they are a fault of the file.
pub fn is_template(text: &str, error: &yaml::Error) -> bool {
    static ENGINE: LazyLock<Regex> =
        LazyLock::new(|| regex(r"\{%|\{\{[^}]*[\s({$-]\.(Values|Release|Chart|Capabilities|Files)\b"));
    static ALERT: LazyLock<Regex> = LazyLock::new(|| {
        regex(
            r"\$(labels|value|external)|\btemplate\b|\.(Labels|Value|Common|Group|Alerts|Status|Annotations|Receiver|External)",
        )
    });
    let line =
        error.place.line.and_then(|line| text.lines().nth(usize::try_from(line).ok()?.checked_sub(1)?));
    ENGINE.is_match(text) || line.is_some_and(|line| line.contains("{{") && !ALERT.is_match(line))
}

/// Whether a text has a variable that Flux or `envsubst` would replace. Relabelling uses digits or lower case.
pub fn has_variable(text: &str) -> bool {
    static VARIABLE: LazyLock<Regex> = LazyLock::new(|| regex(r"\$\{[A-Z][A-Z0-9_]*(:?[=-][^}]*)?\}"));
    VARIABLE.is_match(text)
}

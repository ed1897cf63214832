//! Finds the rules that may drop more or mask less than they did before the upgrade. When in doubt, it lists a rule.
//!
//! Retention rules that only match more stored rows are not listed, because the grace period holds those rows and raises an alert.

use std::collections::BTreeSet;

use serde::Deserialize;
use sextant_compactor::StoredLevel;
use sextant_config::{Config, text, yaml};
use sextant_limits::{
    IngestRule, Limits, MetricRelabelRule, ResolvedMatcher, RetentionRules, TenantLimits, TenantNaming,
};
use sextant_model::{Matcher, place::Part};
use sextant_promql::parse_metric_selector;
use sextant_tables::Signal;

const AGENT_FILE: &str = "agent.logs.config_file";
pub const AGENTS: &str = "Agents that run as separate processes are not checked. Review the `drop` and `redact` rules in their \
     agent.logs.config_file too: selectors and `drop` now also match a line's fields, and masks no longer guess its namespace or pod.";

const FROM_POD: &str =
    "a log shipper's service_name and host now come from its pod, so the rule may select other lines";

/// Each such rule with its place and the reason. A default rule is named once.
pub fn changed(config: &Config, limits: &Limits, level: &StoredLevel) -> Vec<String> {
    let defaults = of_section(limits.defaults(), limits.default_naming(), level);
    let mut all = Vec::from_iter(defaults.iter().map(|rule| format!("defaults.{rule}")));
    for tenant in BTreeSet::from_iter(limits.tenants()) {
        let own = of_section(limits.of(tenant), limits.naming(tenant), level);
        all.extend(
            own.iter()
                .filter(|rule| !defaults.contains(rule))
                .map(|rule| format!("overrides.{tenant}.{rule}")),
        );
    }
    if !level.had_inherited_relabeling() {
        for (tenant, key) in limits.inherited_relabeling() {
            all.push(format!(
                "overrides.{tenant}.{key}: defaults.{key} now applies to this tenant too, unless its disabled_masks lists {key}"
            ));
        }
    }
    all.extend(of_own_agent(config, level));
    all
}

fn of_section(limits: &TenantLimits, naming: &TenantNaming, level: &StoredLevel) -> Vec<String> {
    let mut found = Vec::new();
    for rule in &naming.log_rules {
        if let Some(reason) = line_reason(&rule.selector, rule.text.redacts(), level) {
            found.push(describe("log_rules", &rule.selector, rule.text.redacts(), rule.regex(), reason));
        }
    }
    for rule in &naming.span_rules {
        if let Some(reason) = span_reason(rule, level) {
            found.push(describe("span_rules", &rule.selector, rule.text.redacts(), rule.regex(), reason));
        }
    }
    if !level.had_place_labels() {
        found.extend(naming.metric_relabel_configs.iter().filter_map(|rule| relabeling(rule, naming)));
        for (selector, _) in limits.retention_rules(naming, Signal::Logs) {
            if selector.iter().any(is_from_pod) {
                found.push(format!(
                    "log_retention_streams {}: {FROM_POD}",
                    RetentionRules::format_selector(selector)
                ));
            }
        }
    }
    found
}

fn describe(key: &str, selector: &[Matcher], is_mask: bool, regex: Option<&str>, reason: &str) -> String {
    let selector = RetentionRules::format_selector(selector);
    match regex {
        // The regex of a mask may spell out a secret.
        Some(regex) if !is_mask => format!("{key} {selector} with the regex {regex:?}: {reason}"),
        _ => format!("{key} {selector}: {reason}"),
    }
}

fn is_from_pod(matcher: &Matcher) -> bool {
    matches!(matcher.name.as_str(), "service_name" | "host")
}

fn line_reason(selector: &[Matcher], is_mask: bool, level: &StoredLevel) -> Option<&'static str> {
    let drops_nothing = selector.iter().any(|matcher| ResolvedMatcher::new(Signal::Logs, matcher).is_err());
    let has_place = selector.iter().any(|matcher| Part::named(&matcher.name).is_some());
    if !is_mask && drops_nothing {
        None
    } else if !level.had_place_labels() && selector.iter().any(is_from_pod) {
        Some(FROM_POD)
    } else if !level.had_place_labels() && has_place && !is_mask {
        Some(
            "more lines now have a cluster, namespace, pod, container and node, whatever their sender calls these",
        )
    } else if level.had_resolved_selectors() {
        None
    } else if !is_mask {
        Some("it now also drops a line if its metadata or a field of its JSON matches")
    } else if has_place {
        Some(
            "it no longer masks a line that names this cluster, namespace, pod, container or node only in its text",
        )
    } else if selector.iter().any(Matcher::matches_empty) {
        Some(
            "the selector now also tests a line's metadata and JSON fields, so the mask may spare more lines",
        )
    } else {
        None
    }
}

fn span_reason(rule: &IngestRule, level: &StoredLevel) -> Option<&'static str> {
    let is_respelled = rule.span_matchers().zip(&rule.selector).any(|(now, written)| {
        let Ok(now) = now else { return false };
        let stored = &now.names[0];
        let is_same_name =
            *stored == written.name || stored.strip_prefix("attributes.") == Some(&written.name);
        now.matcher != *written || !is_same_name || stored.starts_with("scope_attributes.")
    });
    if level.had_resolved_selectors() {
        None
    } else if is_respelled {
        Some(
            "a name or value of the selector now stands for what it does in a query, so the rule may select other spans",
        )
    } else if !rule.text.redacts() && rule.text.names_field() {
        Some("it now also drops a span if the regex matches the name and value of an attribute")
    } else {
        None
    }
}

fn relabeling(rule: &MetricRelabelRule, naming: &TenantNaming) -> Option<String> {
    let label = Part::ALL.into_iter().flat_map(Part::labels).find(|label| rule.reads(label))?;
    (naming.metric_relabeling_enabled != Some(false)).then(|| {
        let rule = serde_json::json!(rule.section);
        format!("metric_relabel_configs {rule}: more series now have the label {label}, whatever their sender calls it")
    })
}

/// The rules of the agent in a single process. That agent reports an invalid file itself.
fn of_own_agent(config: &Config, level: &StoredLevel) -> Vec<String> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct File {
        rules: Vec<Rule>,
    }
    #[derive(Deserialize)]
    struct Rule {
        action: String,
        selector: Option<String>,
        regex: Option<String>,
    }
    let file = config
        .optional(AGENT_FILE)
        .and_then(|path| yaml::from_str::<File>(&text::read(path.as_ref()).ok()?).ok());
    let mut found = Vec::new();
    for rule in file.unwrap_or_default().rules {
        let selector = rule.selector.and_then(|text| parse_metric_selector(&text).ok()).unwrap_or_default();
        let is_mask = rule.action == "redact";
        if (is_mask || rule.action == "drop")
            && let Some(reason) = line_reason(&selector, is_mask, level)
        {
            found.push(describe(AGENT_FILE, &selector, is_mask, rule.regex.as_deref(), reason));
        }
    }
    found
}

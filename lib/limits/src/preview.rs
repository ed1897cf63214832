//! The whole policy that a tenant would have with further rules.
//!
//! The text for the limits file is written first and then parsed, so the result is what that text gives.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};
use sextant_config::yaml;
use sextant_model::{Matcher, TenantId, is_valid_label_name};
use sextant_tables::Signal;

use crate::{
    LimitDuration, Limits, RetentionRules, TenantLimits, TenantNaming,
    inherit::{Section, inherit},
    retention,
    tenant::Changes,
};

/// It is followed by a table's name.
const TABLE_RULES: &str = "table_retention_rows.";

/// Rules in YAML, by the key of their list.
type Lists = BTreeMap<String, Vec<String>>;

/// What a tenant would drop, mask and keep. It serializes as the previews' field `policy`.
#[derive(Clone, Debug, Serialize)]
pub struct ResultingPolicy {
    rules: Vec<PolicyRule>,
    /// By key. 0 is forever.
    periods: BTreeMap<String, LimitDuration>,
    /// The lists to put in the limits file.
    config: String,
    #[serde(skip)]
    naming: TenantNaming,
}

#[derive(Clone, Debug, Serialize)]
struct PolicyRule {
    key: String,
    rule: String,
    origin: Origin,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Origin {
    Defaults,
    Tenant,
    New,
}

impl ResultingPolicy {
    /// The rules for the write path.
    pub fn naming(&self) -> &TenantNaming {
        &self.naming
    }
}

impl Limits {
    /// The policy if the drop and mask rules of `added` followed the tenant's. Fails if a list would be too long.
    pub fn preview_ingest_rules(
        &self,
        tenant: &TenantId,
        added: &TenantNaming,
    ) -> Result<ResultingPolicy, String> {
        self.preview(tenant, lists((&TenantLimits::default(), added)), |list, rule| {
            if !list.contains(&rule) {
                list.push(rule);
            }
        })
    }

    /// The policy if a retention rule came before the tenant's.
    pub fn preview_retention_rule(
        &self,
        tenant: &TenantId,
        signal: Signal,
        selector: &[Matcher],
        period: LimitDuration,
    ) -> Result<ResultingPolicy, String> {
        let added = Lists::from([(rules_key(signal), vec![retention_rule(selector, period)])]);
        self.preview(tenant, added, |list, rule| {
            list.retain(|other| *other != rule);
            list.insert(0, rule);
        })
    }

    fn preview(
        &self,
        tenant: &TenantId,
        added: Lists,
        add: fn(&mut Vec<String>, String),
    ) -> Result<ResultingPolicy, String> {
        let defaults: Section<'_> = (self.defaults(), self.default_naming());
        let before = lists((self.of(tenant), self.naming(tenant)));
        // The lists of all tables are one value.
        let has_table = added.keys().any(|key| key.starts_with(TABLE_RULES));
        let mut changed = before.clone();
        changed.retain(|key, _| added.contains_key(key) || has_table && key.starts_with(TABLE_RULES));
        for (key, rules) in added {
            let list = changed.entry(key).or_default();
            rules.into_iter().for_each(|rule| add(list, rule));
        }
        let lines = yaml_lines(&changed);
        let changes: Changes = yaml::from_str(&lines.join("\n")).map_err(|error| error.to_string())?;
        let (mut limits, mut naming) = changes.apply(self.of(tenant), self.naming(tenant));
        inherit(&mut limits, &mut naming, defaults)?;
        retention::resolve(&mut limits, &mut naming);

        let (of_defaults, mut rules) = (lists(defaults), Vec::new());
        for (key, list) in lists((&limits, &naming)) {
            for rule in list {
                let is_in = |lists: &Lists| lists.get(&key).is_some_and(|list| list.contains(&rule));
                let origin = match (is_in(&before), is_in(&of_defaults)) {
                    (false, _) => Origin::New,
                    (true, true) => Origin::Defaults,
                    (true, false) => Origin::Tenant,
                };
                rules.push(PolicyRule { key: key.clone(), rule, origin });
            }
        }
        let config =
            format!("overrides:\n  {}:\n    {}\n", flow(&tenant.as_str().into()), lines.join("\n    "));
        Ok(ResultingPolicy { rules, periods: periods(&limits), config, naming })
    }
}

impl RetentionRules {
    /// A selector as [`Self::parse_selector`] reads it.
    pub fn format_selector(selector: &[Matcher]) -> String {
        let matchers = selector.iter().map(|Matcher { name, op, value, .. }| {
            let name = if is_valid_label_name(name) { name.clone() } else { json!(name).to_string() };
            format!("{name}{op}{}", json!(value))
        });
        format!("{{{}}}", Vec::from_iter(matchers).join(", "))
    }
}

pub(crate) fn rules_key(signal: Signal) -> String {
    match signal {
        Signal::Metrics => "retention_series".to_owned(),
        Signal::Logs => "log_retention_streams".to_owned(),
        Signal::Table(table) => format!("{TABLE_RULES}{}", table.name()),
    }
}

fn retention_rule(selector: &[Matcher], period: LimitDuration) -> String {
    format!("{{selector: {}, period: {period}}}", flow(&RetentionRules::format_selector(selector).into()))
}

fn lists((limits, naming): Section<'_>) -> Lists {
    fn texts(rules: impl Iterator<Item = impl Serialize>) -> Vec<String> {
        rules.map(|rule| flow(&json!(rule))).collect()
    }
    let ingest = [
        ("metric_relabel_configs", texts(naming.metric_relabel_configs.iter().map(|rule| &rule.section))),
        ("drop_labels", texts(naming.drop_labels.iter())),
        ("log_rules", texts(naming.log_rules.iter().map(|rule| &rule.section))),
        ("span_rules", texts(naming.span_rules.iter().map(|rule| &rule.section))),
        ("disabled_masks", texts(naming.disabled_masks.iter())),
    ];
    let mut all = Lists::from(ingest.map(|(key, list)| (key.to_owned(), list)));
    for signal in Signal::all() {
        let mut rules = limits.retention_rules(naming, signal);
        if signal == Signal::Metrics {
            // The default rule for budgets belongs in no file.
            rules.truncate(naming.retention_series.given().len());
        }
        let rules = rules.into_iter();
        all.insert(
            rules_key(signal),
            rules.map(|(selector, period)| retention_rule(selector, period)).collect(),
        );
    }
    all.retain(|_, list| !list.is_empty());
    all
}

fn periods(limits: &TenantLimits) -> BTreeMap<String, LimitDuration> {
    let rollups = [
        ("rollup_5m_retention", limits.rollup_5m_retention),
        ("rollup_1h_retention", limits.rollup_1h_retention),
    ];
    let rollups = rollups.into_iter().filter(|(_, period)| *period != LimitDuration::OFF);
    let plain = rollups.chain([("retention", limits.retention), ("log_retention", limits.log_retention)]);
    let tables =
        limits.table_retention.iter().map(|(name, period)| (format!("table_retention.{name}"), *period));
    plain.map(|(key, period)| (key.to_owned(), period)).chain(tables).collect()
}

fn yaml_lines(lists: &Lists) -> Vec<String> {
    let mut lines = Vec::new();
    for (key, rules) in lists {
        let (indent, key) = match key.split_once('.') {
            Some((parent, table)) => {
                let heading = format!("{parent}:");
                if !lines.contains(&heading) {
                    lines.push(heading);
                }
                ("  ", table)
            }
            None => ("", key.as_str()),
        };
        lines.push(format!("{indent}{key}:"));
        lines.extend(rules.iter().map(|rule| format!("{indent}  - {rule}")));
    }
    lines
}

/// YAML on one line. Single quotes keep regular expressions readable.
fn flow(value: &Value) -> String {
    match value {
        Value::String(text) if !text.contains(char::is_control) => format!("'{}'", text.replace('\'', "''")),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(flow)).join(", ")),
        Value::Object(fields) => {
            let fields = fields.iter().map(|(key, value)| format!("{key}: {}", flow(value)));
            format!("{{{}}}", Vec::from_iter(fields).join(", "))
        }
        other => other.to_string(),
    }
}

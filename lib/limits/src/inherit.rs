//! The default rules that outlive a tenant's own list: masks, relabelling, and retention rules that keep data longer.
//!
//! Losing one of those would store a secret or delete rows. Other rules discard data, so a tenant's list replaces them.

use crate::{IngestRule, RetentionRules, TenantLimits, TenantNaming};

/// A tenant lists these in `disabled_masks` to have its own list replace the default one.
const RELABELING_KEYS: [&str; 2] = ["metric_relabel_configs", "drop_labels"];

/// The two halves of a section of the limits file.
pub(crate) type Section<'a> = (&'a TenantLimits, &'a TenantNaming);

/// Adds those rules to a tenant's lists. Doing so again changes nothing. Returns the keys of the relabelling that has grown.
pub(crate) fn inherit(
    limits: &mut TenantLimits,
    naming: &mut TenantNaming,
    (default_limits, defaults): Section<'_>,
) -> Result<Vec<&'static str>, String> {
    let masks = defaults.log_rules.iter().chain(&defaults.span_rules).filter(|rule| rule.text.redacts());
    let names = Vec::from_iter(masks.filter_map(IngestRule::name));
    let is_known = |name: &str| names.contains(&name) || RELABELING_KEYS.contains(&name);
    if let Some(unknown) = naming.disabled_masks.iter().find(|name| !is_known(name)) {
        return Err(format!(
            "disabled_masks: no `redact` rule in defaults has the name {unknown:?}; their names are {names:?}"
        ));
    }
    inherit_masks(&mut naming.log_rules, &defaults.log_rules, &naming.disabled_masks);
    inherit_masks(&mut naming.span_rules, &defaults.span_rules, &naming.disabled_masks);

    inherit_periods(&mut naming.retention_series, &defaults.retention_series, limits.sample_period_ms());
    if !limits.log_retention_streams.is_empty() {
        for rule in &default_limits.log_retention_streams {
            let own = &mut limits.log_retention_streams;
            let is_stated = own.iter().any(|own| own.selector.matchers == rule.selector.matchers);
            if !is_stated && rule.period.outlasts(limits.log_retention.get_ms()) {
                own.push(rule.clone());
            }
        }
    }
    if !naming.table_retention_rows.is_empty() {
        for (name, rules) in &defaults.table_retention_rows {
            let period_ms = limits.table_retention_ms(name);
            if let Some(own) = naming.table_retention_rows.get_mut(name) {
                inherit_periods(own, rules, period_ms);
            } else {
                let longer = with_longer(&RetentionRules::default(), rules, period_ms);
                naming.table_retention_rows.insert(name.to_owned(), longer);
            }
        }
    }
    Ok(inherit_relabeling(naming, defaults))
}

fn inherit_relabeling(naming: &mut TenantNaming, defaults: &TenantNaming) -> Vec<&'static str> {
    let [rules_key, labels_key] = RELABELING_KEYS;
    let applies = |key: &str| naming.disabled_masks.iter().all(|name| name != key);
    let mut grown = Vec::new();
    if applies(rules_key)
        && defaults.metric_relabeling_enabled != Some(false)
        && prepend_missing(&mut naming.metric_relabel_configs, &defaults.metric_relabel_configs)
    {
        grown.push(rules_key);
    }
    if applies(labels_key) && prepend_missing(&mut naming.drop_labels, &defaults.drop_labels) {
        grown.push(labels_key);
    }
    grown
}

/// The defaults go first, or a tenant's rule could copy what they remove. Returns whether any was missing.
fn prepend_missing<T: Clone + PartialEq>(own: &mut Vec<T>, defaults: &[T]) -> bool {
    let missing = Vec::from_iter(defaults.iter().filter(|item| !own.contains(item)).cloned());
    let has_missing = !missing.is_empty();
    own.splice(0..0, missing);
    has_missing
}

fn inherit_masks(own: &mut Vec<IngestRule>, defaults: &[IngestRule], disabled: &[String]) {
    let is_disabled = |rule: &IngestRule| disabled.iter().any(|name| rule.name() == Some(name));
    let masks = defaults.iter().filter(|rule| rule.text.redacts());
    own.retain(|rule| !(is_disabled(rule) && masks.clone().any(|mask| mask == rule)));
    let missing = Vec::from_iter(masks.filter(|mask| !is_disabled(mask) && !own.contains(mask)).cloned());
    // A tenant's mask could change a text so that a default one no longer finds the secret.
    let first = own.iter().position(|rule| rule.text.redacts()).unwrap_or(own.len());
    own.splice(first..first, missing);
}

/// An empty list says that the tenant has no rules.
fn inherit_periods(own: &mut RetentionRules, defaults: &RetentionRules, period_ms: Option<i64>) {
    if !own.given().is_empty() && own.given() != defaults.given() {
        *own = with_longer(own, defaults, period_ms);
    }
}

fn with_longer(own: &RetentionRules, defaults: &RetentionRules, period_ms: Option<i64>) -> RetentionRules {
    let longer = defaults.given().iter().filter(|(selector, period)| {
        period.outlasts(period_ms) && own.given().iter().all(|(stated, _)| stated != selector)
    });
    RetentionRules::new(own.given().iter().chain(longer).cloned().collect())
}

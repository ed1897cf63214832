//! Retention by selector: a row is kept for the period of the first rule that it matches, or else for the tenant's.
//!
//! This module has the lists of the limits file. `reading` says which rows a rule means, and `periods` turns the rules into conditions.

mod budgets;
mod periods;
mod reading;

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Deserializer, de::Error};
use sextant_model::Matcher;
use sextant_tables::{Signal, Table, audit};

pub use self::periods::Retention;
use crate::{LimitDuration, TenantLimits, TenantNaming, resolve::check_deletable, values::by_table};

/// A selector as it was written, and its period.
type Rule = (Vec<Matcher>, LimitDuration);

/// The retention rules of one signal.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RetentionRules {
    given: Vec<Rule>,
    /// Whether the rule for error budgets follows the given ones.
    has_budgets: bool,
    /// Whether the limits file has an empty list, which also turns that rule off.
    is_turned_off: bool,
    resolved: Option<Retention>,
}

impl RetentionRules {
    pub(crate) fn new(given: Vec<Rule>) -> Self {
        Self { given, ..Self::default() }
    }

    /// The rules of the limits file.
    pub(crate) fn given(&self) -> &[Rule] {
        &self.given
    }

    /// The periods that they give, with the tenant's own. `None` if no rule is in force.
    pub fn resolved(&self) -> Option<&Retention> {
        self.resolved.as_ref()
    }

    fn resolve(&mut self, signal: Signal, default_ms: Option<i64>) {
        let has_rules = self.in_force().next().is_some();
        self.resolved = has_rules.then(|| Retention::new(signal, self.in_force(), default_ms));
    }

    /// Parses the selector of a rule for `signal`.
    pub fn parse_selector(signal: Signal, text: &str) -> Result<Vec<Matcher>, String> {
        let matchers = match signal {
            Signal::Logs => sextant_selector::parse_selector(text).map_err(|e| e.to_string())?,
            _ => sextant_promql::parse_metric_selector(text).map_err(|e| e.to_string())?,
        };
        if matchers.is_empty() {
            return Err("a selector needs at least one matcher".to_owned());
        }
        if let Signal::Table(table) = signal {
            if table.spec.state_key.is_some() {
                return Err(format!(
                    "{} cannot expire by selector: an old row may be an object's current state",
                    table.name()
                ));
            }
            if table.name() == audit::NAME {
                return Err(format!("{} cannot expire by selector: all tenants share it", table.name()));
            }
            matchers.iter().try_for_each(|matcher| check_deletable(table, matcher))?;
        }
        Ok(matchers)
    }
}

impl TenantLimits {
    /// The periods of a signal's rows. `naming` is that of the same tenant.
    pub fn resolved_retention(&self, naming: &TenantNaming, signal: Signal) -> Retention {
        let (rules, default_ms) = match signal {
            Signal::Logs => return self.stream_retention(),
            Signal::Metrics => (Some(&naming.retention_series), self.sample_period_ms()),
            Signal::Table(table) => {
                (naming.table_retention_rows.get(table.name()), self.table_retention_ms(table.name()))
            }
        };
        rules.and_then(RetentionRules::resolved).cloned().unwrap_or_else(|| Retention::uniform(default_ms))
    }

    /// The periods of log lines.
    pub fn stream_retention(&self) -> Retention {
        let cached = self.log_retention_streams.first().and_then(|first| first.selector.resolved.as_deref());
        // The fields are public, so they may have changed since the rules were resolved.
        if let Some((period, known)) = cached
            && *period == self.log_retention
            && known.in_force().eq(self.stream_rules())
            && let Some(resolved) = known.resolved()
        {
            return resolved.clone();
        }
        Retention::new(Signal::Logs, self.stream_rules(), self.log_retention.get_ms())
    }

    fn stream_rules(&self) -> impl Iterator<Item = (&[Matcher], LimitDuration)> {
        self.log_retention_streams.iter().map(|rule| (&rule.selector.matchers[..], rule.period))
    }
}

/// Resolves a tenant's rules once for all queries.
pub(crate) fn resolve(limits: &mut TenantLimits, naming: &mut TenantNaming) {
    naming.retention_series.add_budgets(limits.sample_period_ms());
    naming.retention_series.resolve(Signal::Metrics, limits.sample_period_ms());
    for (name, rules) in &mut naming.table_retention_rows {
        if let Some(table) = Table::named(name) {
            rules.resolve(Signal::Table(table), limits.table_retention_ms(name));
        }
    }
    let mut streams = RetentionRules::new(
        limits.stream_rules().map(|(selector, period)| (selector.to_vec(), period)).collect(),
    );
    streams.resolve(Signal::Logs, limits.log_retention.get_ms());
    if let Some(first) = limits.log_retention_streams.first_mut() {
        first.selector.resolved = Some(Arc::new((limits.log_retention, streams)));
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Item {
    selector: String,
    period: LimitDuration,
}

fn compile<E: Error>(signal: Signal, items: &[Item]) -> Result<RetentionRules, E> {
    let parse = |Item { selector, period }: &Item| match RetentionRules::parse_selector(signal, selector) {
        Ok(matchers) => Ok((matchers, *period)),
        Err(e) => Err(E::custom(format!("selector {selector:?}: {e}"))),
    };
    items.iter().map(parse).collect::<Result<_, E>>().map(RetentionRules::new)
}

pub(super) fn series_rules<'de, D: Deserializer<'de>>(d: D) -> Result<Option<RetentionRules>, D::Error> {
    let rules = Vec::<Item>::deserialize(d)?;
    Ok(Some(RetentionRules {
        is_turned_off: rules.is_empty(),
        ..compile::<D::Error>(Signal::Metrics, &rules)?
    }))
}

pub(super) fn row_rules<'de, D: Deserializer<'de>>(
    d: D,
) -> Result<Option<BTreeMap<String, RetentionRules>>, D::Error> {
    let given = by_table::<D, Vec<Item>>(d)?.unwrap_or_default();
    let tables = given.iter().filter_map(|(name, rules)| Some((Table::named(name)?, rules)));
    let compiled = tables.map(|(table, rules)| {
        Ok((table.name().to_owned(), compile::<D::Error>(Signal::Table(table), rules)?))
    });
    compiled.collect::<Result<_, D::Error>>().map(Some)
}

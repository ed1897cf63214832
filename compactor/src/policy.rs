//! How long a tenant's rows of one signal are kept: as one version of the limits states it, and as several together allow.

use serde::{Deserialize, Serialize};
use sextant_limits::{LimitDuration, Limits, ResolvedMatcher, Retention, RetentionRules, TenantLimits};
use sextant_model::{MatchOp, Matcher, TenantId, duration::format_duration};
use sextant_storage_compaction::RollupRetention;
use sextant_tables::{Column, Signal};

/// What one version of the limits says. The default keeps everything.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Periods {
    pub rows: LimitDuration,
    /// For a rollup, 0 is not forever but the period of the rows.
    pub rollup_5m: LimitDuration,
    pub rollup_1h: LimitDuration,
    pub rules: Vec<(Selector, LimitDuration)>,
    /// Whether a rule has a [resolved](is_resolved) name. Release 0.5.0 records this, and two compactors must record the same policy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_resolved: bool,
}

/// A rule's matchers as they were written.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "StoredSelector", into = "StoredSelector")]
pub(crate) struct Selector(pub Vec<Matcher>);

/// The name, the operator and the value of each matcher.
type StoredSelector = Vec<[String; 3]>;

impl PartialEq for Selector {
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().all(|m| other.0.contains(m)) && other.0.iter().all(|m| self.0.contains(m))
    }
}

impl From<Selector> for StoredSelector {
    fn from(selector: Selector) -> Self {
        selector.0.into_iter().map(|m| [m.name, m.op.to_string(), m.value]).collect()
    }
}

impl TryFrom<StoredSelector> for Selector {
    type Error = String;

    fn try_from(stored: StoredSelector) -> Result<Self, String> {
        let matcher = |[name, operator, value]: &[String; 3]| {
            let known = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];
            let op = known.into_iter().find(|op| op.to_string() == *operator).ok_or("unknown operator")?;
            Matcher::new(name, op, value).map_err(|error| error.to_string())
        };
        stored.iter().map(matcher).collect::<Result<_, _>>().map(Self)
    }
}

impl Periods {
    /// Those of a tenant, or else of all without an override.
    pub fn of(file: &Limits, tenant: Option<&TenantId>, signal: Signal) -> Self {
        let (limits, naming) = match tenant {
            Some(tenant) => (file.of(tenant), file.naming(tenant)),
            None => (file.defaults(), file.default_naming()),
        };
        let rules = limits.retention_rules(naming, signal);
        let mut matchers = rules.iter().flat_map(|(selector, _)| *selector);
        let of_rules = Self {
            is_resolved: matchers.any(|matcher| is_resolved(signal, matcher)),
            rules: rules.iter().map(|(selector, period)| (Selector(selector.to_vec()), *period)).collect(),
            ..Self::default()
        };
        match signal {
            Signal::Metrics => Self {
                rows: limits.retention,
                rollup_5m: limits.rollup_5m_retention,
                rollup_1h: limits.rollup_1h_retention,
                ..of_rules
            },
            Signal::Logs => Self { rows: limits.log_retention, ..of_rules },
            Signal::Table(table) => {
                Self { rows: LimitDuration::from_ms(limits.table_retention_ms(table.name())), ..of_rules }
            }
        }
    }

    /// Says for an alert how they differ from `old`.
    pub fn describe_change(&self, old: &Self) -> String {
        let text = |period: LimitDuration| {
            period
                .get_ms()
                .map_or_else(|| "forever".to_owned(), |ms| format_duration(ms.saturating_mul(1_000_000)))
        };
        let mut parts = Vec::new();
        if self.rows != old.rows {
            parts.push(format!("kept {} instead of {}", text(self.rows), text(old.rows)));
        }
        for (name, now, before) in
            [("5m", self.rollup_5m, old.rollup_5m), ("1h", self.rollup_1h, old.rollup_1h)]
        {
            if now != before {
                parts.push(format!("rollup_{name}_retention {now} instead of {before}"));
            }
        }
        for (selector, period) in self.rules.iter().filter(|rule| !old.rules.contains(rule)) {
            parts.push(format!("{} kept {}", RetentionRules::format_selector(&selector.0), text(*period)));
        }
        for (selector, period) in &old.rules {
            if self.rules.iter().all(|(own, _)| own != selector) {
                parts.push(format!(
                    "{} no longer kept {}",
                    RetentionRules::format_selector(&selector.0),
                    text(*period)
                ));
            }
        }
        if self.is_resolved && !old.is_resolved && self.rules == old.rules {
            parts.push("selectors now find the rows of every protocol".to_owned());
        }
        if parts.is_empty() { "rules in another order".to_owned() } else { parts.join("; ") }
    }
}

/// Whether a matcher stands for other names or values than it spells out, as it did not up to release 0.4.0.
fn is_resolved(signal: Signal, matcher: &Matcher) -> bool {
    let was_refused = matches!(signal, Signal::Table(table) if Column::parse(table, &matcher.name).is_none());
    !was_refused
        && ResolvedMatcher::new(signal, matcher)
            .is_ok_and(|resolved| resolved.names != [matcher.name.as_str()] || resolved.matcher != *matcher)
}

/// Periods in the form in which they are applied.
#[derive(Clone, PartialEq)]
pub(crate) struct Policy {
    pub signal: Signal,
    pub retention: Retention,
    /// Only for metrics.
    pub rollups: RollupRetention,
}

impl Policy {
    pub fn new(signal: Signal, periods: &Periods) -> Self {
        let mut matchers = periods.rules.iter().flat_map(|(selector, _)| &selector.0);
        if !periods.is_resolved && matchers.any(|matcher| is_resolved(signal, matcher)) {
            // An earlier release recorded these rules with another meaning, so any row may have been kept.
            return Self::new(signal, &Periods::default());
        }
        let tiers = RollupRetention::of(&TenantLimits {
            retention: periods.rows,
            rollup_5m_retention: periods.rollup_5m,
            rollup_1h_retention: periods.rollup_1h,
            ..TenantLimits::default()
        });
        let rules = periods.rules.iter().map(|(selector, period)| (&selector.0[..], *period));
        let retention = Retention::new(signal, rules, tiers.longest_ms());
        Self { signal, rollups: tiers.extended_by(&retention), retention }
    }

    /// Keeps each row for the longer of its two periods.
    pub fn or_longer(&self, other: &Self) -> Self {
        Self {
            signal: self.signal,
            retention: self.retention.or_longer(&other.retention),
            rollups: self.rollups.or_longer(other.rollups),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rules_are_recorded_as_release_0_5_does_and_keep_all_rows_if_their_meaning_was_another() {
        for (name, is_resolved) in [("job", false), ("namespace", true)] {
            let text = format!(
                "defaults: {{retention: 90d, retention_series: [{{selector: '{{{name}=`a`}}', period: 1d}}]}}"
            );
            let file = Limits::from_yaml(&text, &TenantLimits::default()).unwrap();
            let periods = Periods::of(&file, None, Signal::Metrics);
            let mut expected = json!({"rows": "12w6d", "rollup_5m": "0", "rollup_1h": "0", "rules": [[[[name, "=", "a"]], "1d"]]});
            let unmarked: Periods = serde_json::from_value(expected.clone()).unwrap();
            if is_resolved {
                expected["is_resolved"] = json!(true);
            }
            assert_eq!(json!(periods), expected);
            assert_eq!(Policy::new(Signal::Metrics, &periods).retention.shorter().len(), 1);
            let keeps_all = Policy::new(Signal::Metrics, &unmarked).retention == Retention::uniform(None);
            assert_eq!(keeps_all, is_resolved);
        }
    }
}

//! How long a tenant's rows of one signal are kept, and which settings of the limits file say so.

use serde::{Deserialize, Serialize};
use sextant_model::{MatchOp, Matcher, TenantId};
use sextant_proto::{LimitDuration, Limits, RetentionRules, TenantLimits, TenantNaming};
use sextant_storage::RollupRetention;
use sextant_tables::Signal;

/// A retention period in the limits file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Setting {
    pub target: Target,
    pub period: LimitDuration,
    pub origin: Origin,
}

impl Setting {
    /// Whether it is a deliberate change of `old`. A default or an omission is also what remains if the file is cut off.
    pub fn replaces(&self, old: &Self) -> bool {
        self.target == old.target && (self.origin == Origin::Override || self.origin == old.origin)
    }
}

/// Why a tenant has a period.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Origin {
    Default,
    Override,
    /// The tenant's list omits a default rule, so that rule's rows have the tenant's period.
    Omission,
}

/// What a period is for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Target {
    Rows,
    Rollup5m,
    Rollup1h,
    /// The name, the operator and the value of each matcher.
    Selector(Vec<[String; 3]>),
}

impl Target {
    fn is_selector(&self) -> bool {
        matches!(self, Self::Selector(_))
    }

    fn selector(matchers: &[Matcher]) -> Self {
        let mut parts =
            Vec::from_iter(matchers.iter().map(|m| [m.name.clone(), m.op.to_string(), m.value.clone()]));
        parts.sort();
        Self::Selector(parts)
    }
}

fn matcher([name, operator, value]: &[String; 3]) -> Result<Matcher, String> {
    let known = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];
    let op = known.into_iter().find(|op| op.to_string() == *operator).ok_or("unknown operator")?;
    Matcher::new(name, op, value).map_err(|error| error.to_string())
}

/// The periods that the file sets for a tenant.
pub(crate) fn settings(file: &Limits, tenant: &TenantId, signal: Signal) -> Vec<Setting> {
    let unset = periods(&TenantLimits::default(), &TenantNaming::default(), signal);
    let defaults = periods(file.defaults(), file.default_naming(), signal);
    let own = periods(file.of(tenant), file.naming(tenant), signal);
    let mut all = Vec::new();
    for stated in &own {
        let origin = if defaults.contains(stated) { Origin::Default } else { Origin::Override };
        if origin == Origin::Override || !unset.contains(stated) {
            all.push(Setting { target: stated.0.clone(), period: stated.1, origin });
        }
    }
    let general = own.iter().filter(|(target, _)| !target.is_selector()).map(|(_, period)| *period);
    let period = general.max_by_key(|period| period.get_ms().unwrap_or(i64::MAX)).unwrap_or_default();
    for (target, _) in defaults {
        if target.is_selector() && own.iter().all(|(stated, _)| *stated != target) {
            all.push(Setting { target, period, origin: Origin::Omission });
        }
    }
    all
}

fn periods(limits: &TenantLimits, keys: &TenantNaming, signal: Signal) -> Vec<(Target, LimitDuration)> {
    let mut all = Vec::new();
    let rules = match signal {
        Signal::Metrics => {
            all.push((Target::Rows, limits.retention));
            // For a rollup, 0 is not forever but the period of the rows.
            let rollups = [
                (Target::Rollup5m, limits.rollup_5m_retention),
                (Target::Rollup1h, limits.rollup_1h_retention),
            ];
            all.extend(rollups.into_iter().filter(|(_, period)| *period != LimitDuration::OFF));
            keys.retention_series.given()
        }
        Signal::Logs => {
            all.push((Target::Rows, limits.log_retention));
            let streams = limits.log_retention_streams.iter();
            all.extend(streams.map(|rule| (Target::selector(&rule.selector.matchers), rule.period)));
            &[]
        }
        Signal::Table(table) => {
            let seconds = limits.table_retention_ms(table.name()).unwrap_or(0).unsigned_abs().div_ceil(1000);
            all.push((Target::Rows, LimitDuration::from_secs(seconds)));
            keys.table_retention_rows.get(table.name()).map(RetentionRules::given).unwrap_or_default()
        }
    };
    all.extend(rules.iter().map(|(selector, period)| (Target::selector(selector), *period)));
    all
}

#[derive(Clone, PartialEq)]
pub(crate) struct Policy {
    pub signal: Signal,
    pub rules: RetentionRules,
    limits: TenantLimits,
}

impl Policy {
    /// What the file says, except that nothing expires before a setting in `held` allows it.
    pub fn new(file: &Limits, tenant: &TenantId, signal: Signal, held: &[Setting]) -> Self {
        Self::try_new(file, tenant, signal, held).unwrap_or_else(|reason| {
            tracing::warn!(%tenant, signal = signal.name(), reason, "invalid retention rules; keeping all rows");
            Self { signal, rules: RetentionRules::default(), limits: TenantLimits::default() }
        })
    }

    fn try_new(file: &Limits, tenant: &TenantId, signal: Signal, held: &[Setting]) -> Result<Self, String> {
        let (limits, keys) = (TenantLimits::clone(file.of(tenant)), file.naming(tenant));
        let rules = match signal {
            Signal::Metrics => keys.retention_series.clone(),
            Signal::Logs => {
                let streams = limits.log_retention_streams.iter();
                RetentionRules::new(streams.map(|rule| (&rule.selector.matchers[..], rule.period)))?
            }
            Signal::Table(table) => keys.table_retention_rows.get(table.name()).cloned().unwrap_or_default(),
        };
        let mut policy = Self { signal, rules, limits };
        // Rollups fall back on the period of the rows, and selectors on both.
        for target in [Target::Rows, Target::Rollup5m, Target::Rollup1h] {
            held.iter().filter(|setting| setting.target == target).for_each(|setting| policy.extend(setting));
        }
        let default_ms = policy.default_ms();
        for setting in held {
            if let Target::Selector(parts) = &setting.target {
                let selector = parts.iter().map(matcher).collect::<Result<Vec<_>, _>>()?;
                policy.rules = policy.rules.keeping(&selector, setting.period, default_ms)?;
            }
        }
        Ok(policy)
    }

    /// Raises a period that has no selector.
    fn extend(&mut self, Setting { target, period, .. }: &Setting) {
        let (raw_ms, limits) = (self.limits.retention.get_ms(), &mut self.limits);
        let (own, unset_ms) = match (self.signal, target) {
            (Signal::Metrics, Target::Rollup5m) => (&mut limits.rollup_5m_retention, raw_ms),
            (Signal::Metrics, Target::Rollup1h) => (&mut limits.rollup_1h_retention, raw_ms),
            (Signal::Metrics, _) => (&mut limits.retention, None),
            (Signal::Logs, _) => (&mut limits.log_retention, None),
            (Signal::Table(table), _) => {
                if period.outlasts(limits.table_retention_ms(table.name())) {
                    limits.table_retention.insert(table.name().to_owned(), *period);
                }
                return;
            }
        };
        if period.outlasts(own.get_ms().or(unset_ms)) {
            *own = *period;
        }
    }

    /// The period of the rows that match no rule.
    pub fn default_ms(&self) -> Option<i64> {
        match self.signal {
            Signal::Metrics => RollupRetention::of(&self.limits).longest_ms(),
            Signal::Logs => self.limits.log_retention.get_ms(),
            Signal::Table(table) => self.limits.table_retention_ms(table.name()),
        }
    }

    /// Only for metrics.
    pub fn rollups(&self) -> RollupRetention {
        RollupRetention::of(&self.limits).extended_by(&self.rules)
    }
}

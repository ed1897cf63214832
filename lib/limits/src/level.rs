//! Gives the rules of a file the meaning that they have at a compatibility level (ADR 51).

use std::sync::Arc;

use sextant_tables::{Signal, Table};

use crate::{Limits, RetentionRules, TenantLimits, TenantNaming, inherit::Section};

/// A tenant lists these in `disabled_masks` to have its own list replace the default one.
pub(crate) const RELABELING_KEYS: [&str; 2] = ["metric_relabel_configs", "drop_labels"];

/// What the compatibility level says about rules. The default discards nothing that release 0.4.0 keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RuleLevel {
    /// Whether a rule may discard a row that only its resolved selector matches.
    pub is_resolved: bool,
    /// Whether the default relabelling also applies to tenants with their own.
    pub inherits_relabeling: bool,
    /// Whether `late_data_allowance` has a default.
    pub allows_late_data: bool,
    /// `false` until a process has reached its cluster.
    pub is_known: bool,
}

impl RuleLevel {
    /// That of a new installation.
    pub const CURRENT: Self =
        Self { is_resolved: true, inherits_relabeling: true, allows_late_data: true, is_known: true };

    /// `defaults` must already have this level.
    pub(crate) fn apply(
        self,
        limits: &mut TenantLimits,
        naming: &mut TenantNaming,
        defaults: Option<Section<'_>>,
    ) {
        naming.set_level(self);
        limits.resolve_streams(self.is_resolved);
        let resolve = |rules: &RetentionRules, signal, default_ms| {
            let given = rules.given().iter().map(|(selector, period)| (&selector[..], *period));
            RetentionRules::resolved(signal, given, default_ms, self.is_resolved)
        };
        naming.retention_series =
            naming.retention_series.resolved_with_budgets(limits.sample_period_ms(), self.is_resolved);
        for (name, rules) in &mut naming.table_retention_rows {
            if let Some(table) = Table::named(name) {
                *rules = resolve(rules, Signal::Table(table), limits.table_retention_ms(name));
            }
        }
        if let Some((_, defaults)) = defaults.filter(|_| self.inherits_relabeling) {
            let [has_rules, has_labels] =
                RELABELING_KEYS.map(|key| naming.disabled_masks.iter().all(|name| name != key));
            if has_rules && defaults.metric_relabeling_enabled != Some(false) {
                prepend_missing(&mut naming.metric_relabel_configs, &defaults.metric_relabel_configs);
            }
            if has_labels {
                prepend_missing(&mut naming.drop_labels, &defaults.drop_labels);
            }
        }
    }
}

/// The defaults go first, or a tenant's rule could copy what they remove.
fn prepend_missing<T: Clone + PartialEq>(own: &mut Vec<T>, defaults: &[T]) {
    let missing = Vec::from_iter(defaults.iter().filter(|item| !own.contains(item)).cloned());
    own.splice(0..0, missing);
}

impl TenantNaming {
    /// Gives `log_rules` and `span_rules` their meaning at this level.
    pub fn set_level(&mut self, level: RuleLevel) {
        for rule in self.log_rules.iter_mut().chain(&mut self.span_rules) {
            rule.is_resolved = level.is_resolved;
        }
    }
}

impl Limits {
    /// The limits at another level. Relabelling that has been inherited stays.
    #[must_use]
    pub fn at(&self, level: RuleLevel) -> Self {
        let mut defaults = TenantLimits::clone(&self.defaults);
        let mut default_naming = TenantNaming::clone(&self.default_naming);
        level.apply(&mut defaults, &mut default_naming, None);
        let mut next = Self { default_naming: Arc::new(default_naming), level, ..Self::new(defaults) };
        for (tenant, limits) in &self.overrides {
            let mut limits = TenantLimits::clone(limits);
            let mut naming = TenantNaming::clone(self.naming(tenant));
            level.apply(&mut limits, &mut naming, Some((&next.defaults, &next.default_naming)));
            if naming != *next.default_naming {
                next.naming.insert(tenant.clone(), Arc::new(naming));
            }
            next.overrides.insert(tenant.clone(), Arc::new(limits));
        }
        next
    }

    /// The level whose meaning the rules have.
    pub fn level(&self) -> RuleLevel {
        self.level
    }

    /// If not, no level changes any tenant's limits.
    pub(crate) fn has_rules(&self) -> bool {
        !self.naming.is_empty()
            || *self.default_naming != TenantNaming::default()
            || self
                .overrides
                .values()
                .chain([&self.defaults])
                .any(|limits| !limits.log_retention_streams.is_empty() || limits.sample_period_ms().is_some())
    }
}

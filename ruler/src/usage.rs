//! What a tenant uses of the limits on alerting.

use sextant_kv::Table;
use sextant_model::TenantId;

/// Each field is counted as its limit counts it.
#[derive(Debug)]
pub struct AlertingUsage {
    pub rule_groups: usize,
    pub alerts: usize,
    pub silences: usize,
    pub bytes: u64,
}

impl AlertingUsage {
    /// Reads it from the alerting state.
    pub fn of(state: &Table, tenant: &TenantId) -> Self {
        let (alerts, silences) = sextant_alertmanager::count_alerts_and_silences(state, tenant);
        let bytes = state.scopes().find(|(scope, _)| *scope == tenant.as_str()).map_or(0, |(_, bytes)| bytes);
        Self {
            rule_groups: sextant_rule_scheduler::count_limited_groups(state, tenant),
            alerts,
            silences,
            bytes,
        }
    }
}

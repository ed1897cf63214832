//! The limits of a query over one or several tenants.

use std::sync::Arc;

use sextant_limits::{TenantLimits, TenantNaming};
use sextant_model::TenantId;
use sextant_proto::SelectLimits;

use super::{Querier, turn::memory_in_samples};

impl Querier {
    /// The limits for a query's tenants. With several tenants, the strictest query limits and retention periods apply.
    /// Ingestion limits are those of the first tenant.
    pub fn limits(&self, tenants: &[TenantId]) -> TenantLimits {
        let mut all = tenants.iter().map(|t| self.inner.limits.of(t));
        let mut limits = all.next().map(|l| (*l).clone()).unwrap_or_default();
        all.for_each(|other| tighten(&mut limits, &other));
        limits
    }

    /// A tenant's limits. Every reload replaces the `Arc`.
    pub(crate) fn limits_with_naming(&self, tenant: &TenantId) -> (Arc<TenantLimits>, Arc<TenantNaming>) {
        self.inner.limits.with_naming(tenant)
    }

    pub(crate) fn allows_late_data(&self, tenant: &TenantId) -> bool {
        self.inner.limits.late_data_allowance_ms(tenant) > 0
    }

    /// The read limits that follow from a tenant's limits.
    pub fn select_limits(&self, limits: &TenantLimits) -> SelectLimits {
        let bound = |n: usize| if n == 0 { usize::MAX } else { n };
        SelectLimits {
            series_max: bound(limits.max_query_series),
            samples_max: bound(limits.max_query_samples)
                .min(self.inner.config.max_samples)
                .min(bound(memory_in_samples(limits))),
        }
    }
}

fn tighten(limits: &mut TenantLimits, other: &TenantLimits) {
    /// Zero disables a limit.
    fn lower<T: Default + PartialOrd>(limit: &mut T, other: T) {
        if *limit == T::default() || (other != T::default() && other < *limit) {
            *limit = other;
        }
    }
    lower(&mut limits.retention, other.retention);
    lower(&mut limits.log_retention, other.log_retention);
    lower(&mut limits.max_spans_per_trace, other.max_spans_per_trace);
    lower(&mut limits.max_query_range, other.max_query_range);
    lower(&mut limits.max_entries_limit_per_query, other.max_entries_limit_per_query);
    lower(&mut limits.max_query_series, other.max_query_series);
    lower(&mut limits.max_query_samples, other.max_query_samples);
    lower(&mut limits.max_query_samples_read, other.max_query_samples_read);
    lower(&mut limits.max_query_memory_bytes, other.max_query_memory_bytes);
    lower(&mut limits.max_query_time, other.max_query_time);
    lower(&mut limits.max_concurrent_queries, other.max_concurrent_queries);
    lower(&mut limits.max_queued_queries, other.max_queued_queries);
    lower(&mut limits.query_weight, other.query_weight);
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_strictest_of_every_query_limit_applies() {
        let defaults = json!(TenantLimits::default());
        let keys = TenantLimits::KEYS.iter().map(|(key, _)| *key);
        for key in keys.filter(|key| key.contains("quer") || ["retention", "log_retention"].contains(key)) {
            let with = |n: u32| -> TenantLimits {
                let value = if defaults[key].is_string() { json!(format!("{n}s")) } else { json!(n) };
                serde_json::from_value(Value::from_iter([(key, value)])).expect(key)
            };
            for (first, second, strictest) in [(3, 5, 3), (5, 3, 3), (0, 5, 5), (5, 0, 5), (0, 0, 0)] {
                let mut limits = with(first);
                tighten(&mut limits, &with(second));
                assert_eq!(limits, with(strictest), "{key}");
            }
        }
    }
}

//! The limits of a query over one or several tenants.

use sextant_limits::{LimitsHandle, TenantLimits};
use sextant_model::ScopedTenant;

/// Bytes per sample in a query's memory. A histogram counts as the number of samples that fit in its memory.
const SAMPLE_BYTES: u64 = 16;

/// The strictest query limits and retention periods, and the ingestion limits of the first tenant.
pub(crate) fn strictest(handle: &LimitsHandle, tenants: &[ScopedTenant]) -> TenantLimits {
    let mut all = tenants.iter().map(|t| handle.of(t));
    let mut limits = all.next().map(|l| (*l).clone()).unwrap_or_default();
    all.for_each(|other| tighten(&mut limits, &other));
    limits
}

/// A query's memory limit in samples of 16 bytes, the unit in which reads are counted. 0 means no limit.
pub(crate) fn memory_in_samples(limits: &TenantLimits) -> usize {
    limits.max_query_memory_bytes.div_ceil(SAMPLE_BYTES) as usize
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

//! Per-tenant counters of what was received, stored and rejected. They are updated per request, never per row.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use sextant_model::{ErrorClass, TenantId};
use sextant_proto::WriteError;
use sextant_runtime::metrics::Metrics;

/// The first this many tenants get a label value of their own. The rest share [`OTHER_TENANTS`].
const TENANTS_MAX: usize = 10_000;
/// Not a valid tenant id.
const OTHER_TENANTS: &str = "__other__";

/// Why rows or a request were rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    Invalid,
    InvalidLabels,
    TooLarge,
    TooOld,
    TooNew,
    RateLimit,
    SeriesLimit,
    HaClusterLimit,
    StreamLimit,
    BufferFull,
    WriteFailed,
    Unavailable,
    OutsideScope,
    /// Not a rejection: a rule has dropped the rows, and the sender is told that they are stored.
    Dropped,
}

impl Reason {
    /// Each reason with its label value.
    const ALL: [(Self, &'static str); 14] = [
        (Self::Invalid, "invalid"),
        (Self::InvalidLabels, "invalid_labels"),
        (Self::TooLarge, "too_large"),
        (Self::TooOld, "too_old"),
        (Self::TooNew, "too_new"),
        (Self::RateLimit, "rate_limit"),
        (Self::SeriesLimit, "series_limit"),
        (Self::HaClusterLimit, "ha_cluster_limit"),
        (Self::StreamLimit, "stream_limit"),
        (Self::BufferFull, "buffer_full"),
        (Self::WriteFailed, "write_failed"),
        (Self::Unavailable, "unavailable"),
        (Self::OutsideScope, "outside_scope"),
        (Self::Dropped, sextant_shard::volume::DROPPED),
    ];

    pub(crate) fn label(self) -> &'static str {
        Self::ALL[self as usize].1
    }
}

/// Counts by [`Reason`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rejected([u64; Reason::ALL.len()]);

impl Rejected {
    pub(crate) fn add(&mut self, reason: Reason, count: u64) {
        self.0[reason as usize] += count;
    }

    /// Adds a request's rejections. Those of its `total` that have no reason count as invalid.
    /// Rows outside the scope also put the request into the audit trail.
    pub(crate) fn add_all(&mut self, known: &Self, total: u64) {
        if known.0[Reason::OutsideScope as usize] > 0 {
            crate::scope::audit_refusal();
        }
        known.with_total(total).for_each(|(reason, count)| self.add(reason, count));
    }

    /// Each reason that occurred, with its count. Those of the `total` that have no reason count as invalid.
    pub(crate) fn with_total(mut self, total: u64) -> impl Iterator<Item = (Reason, u64)> {
        self.add(Reason::Invalid, total.saturating_sub(self.0.iter().sum()));
        Reason::ALL.into_iter().map(|(reason, _)| reason).zip(self.0).filter(|(_, count)| *count > 0)
    }

    /// The label value and count of each reason that occurred.
    fn occurred(self) -> impl Iterator<Item = (&'static str, u64)> {
        self.with_total(0).map(|(reason, count)| (reason.label(), count))
    }
}

/// The counters of one tenant and table.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TableUsage {
    pub rows: u64,
    pub rejected: Rejected,
}

/// The counters of one tenant.
#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    pub bytes: u64,
    pub samples: u64,
    pub lines: u64,
    pub rejected_samples: Rejected,
    pub rejected_lines: Rejected,
    pub rejected_requests: Rejected,
    pub ha_duplicates: u64,
    pub ha_ambiguous: u64,
    pub ha_failovers: u64,
    pub ha_store_errors: u64,
    pub otlp_collisions: u64,
    pub relabel_drops: u64,
    /// Rows that rules have dropped, by signal.
    pub dropped: BTreeMap<&'static str, u64>,
    /// Rows that arrived beyond the allowance, by signal.
    late: BTreeMap<&'static str, u64>,
    tables: BTreeMap<&'static str, TableUsage>,
}

#[derive(Clone, Debug, Default)]
struct Table {
    named: BTreeMap<TenantId, Usage>,
    others: Option<Usage>,
}

/// A distributor's counters by tenant.
#[derive(Debug, Default)]
pub struct TenantUsage(Mutex<Table>);

impl TenantUsage {
    /// Changes a tenant's counters.
    pub(crate) fn update(&self, tenant: &TenantId, change: impl FnOnce(&mut Usage)) {
        let Table { named, others } = &mut *self.0.lock();
        if named.len() < TENANTS_MAX {
            change(named.entry(tenant.clone()).or_default());
        } else {
            change(named.get_mut(tenant).unwrap_or_else(|| others.get_or_insert_default()));
        }
    }

    /// Changes a tenant's counters of a table.
    pub(crate) fn update_table(
        &self,
        tenant: &TenantId,
        table: &'static str,
        change: impl FnOnce(&mut TableUsage),
    ) {
        self.update(tenant, |usage| change(usage.tables.entry(table).or_default()));
    }

    /// Counts the late rows of a request that has succeeded.
    pub(crate) fn count_late(&self, tenant: &TenantId, signal: &'static str, rows: u64) {
        if rows > 0 {
            self.update(tenant, |usage| *usage.late.entry(signal).or_default() += rows);
        }
    }

    /// Counts a request body or syslog data, as it was sent.
    pub(crate) fn received(&self, tenant: &TenantId, bytes: usize) {
        self.update(tenant, |usage| usage.bytes += bytes as u64);
    }

    /// Counts a request that failed as a whole.
    pub(crate) fn failed(&self, tenant: &TenantId, error: &WriteError) {
        let reason = match error.class {
            ErrorClass::TooLarge => Reason::TooLarge,
            ErrorClass::TooManyRequests => Reason::RateLimit,
            class if class.http() >= 500 => Reason::Unavailable,
            _ => Reason::Invalid,
        };
        self.update(tenant, |usage| usage.rejected_requests.add(reason, 1));
    }

    /// Adds the counters to `metrics`: those of the tenants in `only`, or all if it is `None`.
    pub fn collect(&self, metrics: &mut Metrics, only: Option<&[TenantId]>) {
        let Table { named, others } = self.0.lock().clone();
        let visible = named.iter().filter(|(tenant, _)| only.is_none_or(|only| only.contains(tenant)));
        let others = others.as_ref().filter(|_| only.is_none()).map(|usage| (OTHER_TENANTS, usage));
        let tenants: Vec<_> = visible.map(|(tenant, usage)| (tenant.as_str(), usage)).chain(others).collect();

        let mut m = metrics.group("sextant_tenant");
        let mut total = |name: &str, help: &str, value: fn(&Usage) -> u64| {
            m.add_by(name, help, "tenant", tenants.iter().map(|(tenant, usage)| (tenant, value(usage))));
        };
        total("received_bytes_total", "Bytes of write requests and syslog data, as sent.", |u| u.bytes);
        total("ingested_samples_total", "Float and histogram samples stored.", |u| u.samples);
        total("ingested_lines_total", "Log lines stored.", |u| u.lines);
        let mut if_any = |name: &str, help: &str, value: fn(&Usage) -> u64| {
            let series = tenants.iter().map(|(tenant, usage)| (tenant, value(usage)));
            m.add_by(name, help, "tenant", series.filter(|(_, count)| *count > 0));
        };
        let help = "Samples and exemplars of HA replicas that are not elected.";
        if_any("ha_deduplicated_samples_total", help, |u| u.ha_duplicates);
        let help = "Dropped samples of HA replicas that may be no duplicates.";
        if_any("ha_ambiguous_samples_total", help, |u| u.ha_ambiguous);
        if_any("ha_failovers_total", "HA replicas that were elected in place of another.", |u| {
            u.ha_failovers
        });
        if_any("ha_store_errors_total", "Failures to read or update HA elections.", |u| u.ha_store_errors);
        let help = "OTLP points whose series another resource, scope or metric also writes.";
        if_any("otlp_colliding_points_total", help, |u| u.otlp_collisions);
        let help = "Samples and exemplars that `metric_relabel_configs` dropped.";
        if_any("relabel_dropped_samples_total", help, |u| u.relabel_drops);
        let mut by_reason = |name: &str, help: &str, rejected: fn(&Usage) -> Rejected| {
            let series = tenants.iter().flat_map(|&(tenant, usage)| {
                rejected(usage)
                    .occurred()
                    .map(move |(label, count)| ([tenant.to_owned(), label.to_owned()], count))
            });
            m.add_series(name, help, ["tenant", "reason"], series);
        };
        by_reason("rejected_samples_total", "Samples and exemplars rejected.", |u| u.rejected_samples);
        by_reason("rejected_lines_total", "Log lines rejected or lost.", |u| u.rejected_lines);
        by_reason("rejected_requests_total", "Write requests that failed as a whole.", |u| {
            u.rejected_requests
        });
        let dropped = tenants.iter().flat_map(|&(tenant, usage)| {
            usage.dropped.iter().map(move |(signal, rows)| ([tenant, signal].map(str::to_owned), *rows))
        });
        m.add_series(
            "dropped_rows_total",
            "Samples, lines and spans that the tenant's rules dropped.",
            ["tenant", "signal"],
            dropped,
        );
        let late = tenants.iter().flat_map(|&(tenant, usage)| {
            usage.late.iter().map(move |(signal, rows)| ([tenant, signal].map(str::to_owned), *rows))
        });
        let help = "Samples, lines, spans and profiles that arrived later than `late_data_allowance`.";
        m.add_series("late_rows_total", help, ["tenant", "signal"], late);
        let tables = || {
            tenants.iter().flat_map(|&(tenant, usage)| {
                usage.tables.iter().map(move |(table, usage)| (tenant, *table, usage))
            })
        };
        let stored = tables().map(|(tenant, table, usage)| ([tenant, table].map(str::to_owned), usage.rows));
        m.add_series(
            "ingested_rows_total",
            "Spans and other table rows stored.",
            ["tenant", "table"],
            stored,
        );
        let rejected = tables().flat_map(|(tenant, table, usage)| {
            usage
                .rejected
                .occurred()
                .map(move |(reason, count)| ([tenant, table, reason].map(str::to_owned), count))
        });
        let help = "Spans and other table rows rejected.";
        m.add_series("rejected_rows_total", help, ["tenant", "table", "reason"], rejected);
    }
}

#[cfg(test)]
mod tests {
    use sextant_runtime::metrics::append_text;

    use super::*;

    #[test]
    fn tenants_beyond_the_limit_share_a_label_that_only_operators_see() {
        let usage = TenantUsage::default();
        let tenant = |i: usize| TenantId::new(&format!("t{i}")).unwrap();
        (0..TENANTS_MAX + 5).chain([0]).for_each(|i| usage.received(&tenant(i), 10));
        let bytes = |only: Option<&[TenantId]>| -> Vec<String> {
            let mut text = String::new();
            append_text(&mut text, |metrics| usage.collect(metrics, only));
            let series = text.lines().filter_map(|l| l.strip_prefix("sextant_tenant_received_bytes_total"));
            series.map(str::to_owned).collect()
        };
        let all = bytes(None);
        assert_eq!(all.len(), TENANTS_MAX + 1);
        assert_eq!(all[TENANTS_MAX], r#"{tenant="__other__"} 50"#);
        assert_eq!(bytes(Some(&[tenant(0), tenant(TENANTS_MAX)])), [r#"{tenant="t0"} 20"#]);
    }
}

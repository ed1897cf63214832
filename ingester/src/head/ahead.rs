//! Finds the rows that a change of the shard layout must leave with this shard (ADR 22).
//!
//! Samples and lines count only while they are in memory, since queries join a copy with what is in blocks. Rows of tables count
//! for as long as the shard remembers them.

use sextant_model::TenantId;
use sextant_shard::RowsAhead;
use sextant_tables::Signal;

use super::{Head, split_key};

impl Head {
    /// The tenants with rows dated `from_ms` or later, each possibly several times. `i64::MAX` asks for none.
    pub(crate) fn rows_ahead(&self, from_ms: i64) -> Vec<RowsAhead> {
        if from_ms == i64::MAX {
            return Vec::new();
        }
        let ms = |ns: i64| ns.div_euclid(1_000_000);
        let mut newest = Vec::new();
        for (key, ns) in self.writer.lock().carry.rows.newest() {
            let tenant = split_key(key).and_then(|(tenant, _)| TenantId::new(tenant).ok());
            newest.extend(tenant.map(|tenant| (tenant, ms(ns))));
        }
        // Also released generations, which readers of older manifests still use.
        for head in self.after(0).iter().flat_map(|generation| generation.tenants()) {
            let last_ms = match head.signal {
                Signal::Metrics => Some(head.rows.read().t_max),
                Signal::Logs => head.logs.read().sizes().map(|(.., span)| ms(span.1)).max(),
                Signal::Table(_) => head.table.read().sizes().map(|(_, span)| ms(span.1)).max(),
            };
            newest.extend(last_ms.map(|last_ms| (head.id().clone(), last_ms)));
        }
        newest.retain(|(_, last_ms)| *last_ms >= from_ms);
        newest
    }
}

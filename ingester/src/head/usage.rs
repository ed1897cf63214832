//! The size of a tenant's unflushed rows, from counters: no row is decoded.

use foldhash::fast::RandomState;
use hashbrown::HashSet;
use sextant_model::TenantId;
use sextant_shard::{HeadUsage, ShardError, UsageRequest};
use sextant_tables::Signal;

use super::{Head, partition_key};

const MILLISECOND: i64 = 1_000_000;

impl Head {
    /// One result for each signal of the request.
    pub(crate) fn usage(&self, request: &UsageRequest) -> Result<Vec<HeadUsage>, ShardError> {
        request.covered.iter().map(|&(signal, after)| self.usage_of(&request.tenant, signal, after)).collect()
    }

    fn usage_of(&self, tenant: &TenantId, signal: Signal, after: u64) -> Result<HeadUsage, ShardError> {
        let key = partition_key(tenant.as_str(), signal);
        let (mut usage, mut streams) = (HeadUsage::default(), HashSet::<_, RandomState>::default());
        for partition in self.after_for(&key, after)?.iter().filter_map(|g| g.partition(&key)) {
            usage.bytes += partition.memory() as u64;
            let mut add = |rows: usize, (first_ns, last_ns): (i64, i64)| {
                usage.rows += rows as u64;
                usage.include(first_ns.div_euclid(MILLISECOND), last_ns.div_euclid(MILLISECOND));
            };
            match signal {
                Signal::Metrics => {}
                Signal::Logs => {
                    for (labels, rows, span) in partition.head.logs.read().sizes() {
                        streams.get_or_insert_with(labels, Clone::clone);
                        add(rows, span);
                    }
                }
                Signal::Table(_) => {
                    partition.head.table.read().sizes().for_each(|(rows, span)| add(rows, span))
                }
            }
        }
        usage.series = streams.len() as u64;
        if signal == Signal::Metrics {
            let stats = self.stats(&tenant.unrestricted(), after)?;
            (usage.rows, usage.series) = (stats.samples, stats.series);
            if stats.min_t <= stats.max_t {
                usage.include(stats.min_t, stats.max_t);
            }
        }
        Ok(usage)
    }
}

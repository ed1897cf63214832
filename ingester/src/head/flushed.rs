//! Reports which partitions were flushed. Releases are replicated, so a new leader reports what its predecessor flushed.

use sextant_model::TenantId;
use sextant_shard::Flushed;

use super::{Head, split_key};

impl Head {
    /// See [`sextant_shard::ShardClient::flushed`].
    pub(crate) fn flushed(&self, after: u64) -> Vec<Flushed> {
        // The caller's position is from a WAL that has been replaced.
        let after = if after > self.position() { 0 } else { after };
        // Read in this order, a concurrent seal or release can only make the report less settled.
        let sealed_next = self.position().saturating_add(1);
        let unreleased = self.unreleased();
        let pending = unreleased.iter().filter_map(|g| g.end()).fold(sealed_next, u64::min);
        let mut ends = self.released_ends();
        // One tenant's failing flush keeps its generation from being released.
        for generation in &unreleased {
            for partition in generation.partitions().iter().filter(|p| p.is_flushed()) {
                let end = ends.entry(partition.key.clone()).or_default();
                *end = generation.end().unwrap_or(0).max(*end);
            }
        }
        let report = |(key, position): (Box<str>, u64)| {
            let (tenant, signal) = split_key(&key)?;
            let (tenant, signal) = (TenantId::new(tenant).ok()?, signal.name().to_owned());
            Some(Flushed { tenant, signal, position, is_settled: position < pending })
        };
        ends.into_iter().filter(|(_, end)| *end > after).filter_map(report).collect()
    }
}

//! The tombstones of retention rules.

use std::collections::BTreeMap;

use sextant_relabel::Condition;

use super::{Manifest, Tombstone, TombstoneId, TombstonePosition};
use crate::Result;

impl Tombstone {
    /// A tombstone for the rows up to `end_ms` (inclusive) that meet retention rules. It has no position yet.
    pub fn of_rules(id: TombstoneId, rules: &Condition, end_ms: i64) -> Self {
        Self {
            id,
            selectors: Vec::new(),
            rules: Some(rules.clone()),
            start: i64::MIN,
            end: end_ms,
            shards: BTreeMap::new(),
            version: 0,
        }
    }
}

impl Manifest {
    /// Returns the manifest with a tombstone for its blocks' rows up to `end_ms` (inclusive) that meet `rules`. Commit it
    /// only once [`crate::Manifests::format`] is 5.
    pub fn with_expired(&self, id: TombstoneId, rules: &Condition, end_ms: i64) -> Result<Self> {
        let position =
            |(&shard, &position): (&u32, &u64)| (shard, TombstonePosition { position, pending: position });
        let shards = self.covered.iter().map(position).collect();
        self.with_tombstone(&Tombstone { shards, ..Tombstone::of_rules(id, rules, end_ms) })
    }
}

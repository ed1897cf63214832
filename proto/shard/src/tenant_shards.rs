//! Which shards hold a tenant's rows.
//!
//! Each shard that a request touches costs a WAL entry, a round of messages between its ingesters, and a sync of their
//! disks. For a few hundred samples, that far exceeds the cost of the samples. Unless its load is heavy, a tenant therefore
//! uses at most a third of the shards, which at three replicas each reaches as many ingesters as there are shards. The
//! replication factor is not an input, so what is flushed does not depend on it. [`crate::Routes`] describes later changes.

use sextant_model::TenantId;
use xxhash_rust::xxh3::xxh3_64;

use crate::ShardId;

/// The replication factor of most clusters.
const USUAL_REPLICATION: u32 = 3;

/// An iterator over one tenant's shards: a run of consecutive ids, then the shards that were added later, by id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TenantShards {
    next: u32,
    left: u32,
    count: u32,
    /// One bit for each possible shard.
    added: [u64; 16],
}

impl TenantShards {
    /// All of `count` shards.
    pub fn all(count: u32) -> Self {
        Self { next: 0, left: count, count, added: [0; 16] }
    }

    /// A tenant's shards: a third of the cluster's `count` shards.
    pub fn of(tenant: &TenantId, count: u32) -> Self {
        Self::run(tenant, count, Self::default_width(count))
    }

    pub(crate) fn default_width(count: u32) -> u32 {
        (count / USUAL_REPLICATION).max(1).min(count)
    }

    /// Like [`Self::of`], with `width` shards.
    pub(crate) fn run(tenant: &TenantId, count: u32, width: u32) -> Self {
        let first = xxh3_64(tenant.as_str().as_bytes()) % u64::from(count.max(1));
        Self { next: first as u32, left: width.min(count), ..Self::all(count) }
    }

    /// Adds the shards that are not included yet.
    pub(crate) fn with(mut self, shards: impl Iterator<Item = ShardId>) -> Self {
        for ShardId(id) in shards {
            let is_in_run = id < self.count && (id + self.count - self.next) % self.count < self.left;
            if let Some(word) = self.added.get_mut(id as usize / 64).filter(|_| !is_in_run) {
                *word |= 1 << (id % 64);
            }
        }
        self
    }
}

impl Iterator for TenantShards {
    type Item = ShardId;

    fn next(&mut self) -> Option<ShardId> {
        if self.left == 0 {
            let (i, word) = (0..).zip(&mut self.added).find(|(_, word)| **word != 0)?;
            let id = i * 64 + word.trailing_zeros();
            *word &= *word - 1;
            return Some(ShardId(id));
        }
        let id = self.next;
        (self.next, self.left) = ((id + 1) % self.count, self.left - 1);
        Some(ShardId(id))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = self.added.iter().fold(self.left, |left, word| left + word.count_ones()) as usize;
        (left, Some(left))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn tenants_have_shards_of_their_own_and_together_all() {
        let tenant = |i: usize| TenantId::new(&format!("t{i}")).unwrap();
        for (count, each) in [(0, 0), (1, 1), (4, 1), (6, 2), (16, 5)] {
            let mut used = BTreeSet::new();
            for i in 0..200 {
                let shards: BTreeSet<_> = TenantShards::of(&tenant(i), count).collect();
                assert_eq!(shards.len(), each, "{count} shards");
                used.extend(shards);
            }
            assert_eq!(used.len(), count as usize);
        }
    }
}

//! Write ids of the last few minutes, for deduplication.
//!
//! Constraint: expiry depends only on the batches' own clocks, so every replica remembers the same ids.

use std::collections::VecDeque;

use foldhash::fast::RandomState;
use hashbrown::HashSet;

/// How long an id is remembered. Longer than senders keep retrying an identical request.
const REMEMBERED_MS: i64 = 300_000;

/// Bounds memory (about 50 MB) if a shard gets more than 3,000 batches per second.
const IDS_MAX: usize = 1 << 20;

/// A set of recent write ids, bounded by age and count.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecentWrites {
    order: VecDeque<(i64, u128)>,
    ids: HashSet<u128, RandomState>,
    newest_ms: i64,
}

impl RecentWrites {
    /// Whether an id is remembered.
    pub(crate) fn contains(&self, id: u128) -> bool {
        self.ids.contains(&id)
    }

    /// Remembers an id and forgets old ones.
    pub(crate) fn insert(&mut self, id: u128, now_ms: i64) {
        self.newest_ms = self.newest_ms.max(now_ms);
        if self.ids.insert(id) {
            self.order.push_back((now_ms, id));
        }
        let oldest = self.newest_ms.saturating_sub(REMEMBERED_MS);
        while let Some(&(at, id)) = self.order.front()
            && (at < oldest || self.order.len() > IDS_MAX)
        {
            self.order.pop_front();
            self.ids.remove(&id);
        }
    }

    /// Sets the clock back. Later ids count as new.
    pub(crate) fn rewind(&mut self, now_ms: i64) {
        self.newest_ms = self.newest_ms.min(now_ms);
        for (at, _) in &mut self.order {
            *at = now_ms.min(*at);
        }
    }

    /// Restores the clock from a checkpoint.
    pub(crate) fn set_newest(&mut self, newest_ms: i64) {
        self.newest_ms = newest_ms;
    }

    /// The newest clock seen.
    pub(crate) fn newest_ms(&self) -> i64 {
        self.newest_ms
    }

    /// The ids in arrival order, with their clocks.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (i64, u128)> + '_ {
        self.order.iter().copied()
    }

    /// Memory use in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.order.capacity() * size_of::<(i64, u128)>() + self.ids.allocation_size()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_forgotten_after_minutes() {
        let mut r = RecentWrites::default();
        r.insert(1, 0);
        r.insert(2, 300_000);
        assert!(r.contains(1) && r.contains(2));
        r.insert(3, 300_001);
        assert!(!r.contains(1) && r.contains(2));
        r.insert(4, i64::MAX);
        r.rewind(0);
        r.insert(5, 300_001);
        assert!(!r.contains(4) && r.contains(5));
    }
}

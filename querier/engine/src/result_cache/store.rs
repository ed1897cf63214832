//! Holds results within a memory bound, shared fairly among tenants.
//!
//! When it is full, the tenant that uses the most loses its oldest entry. So no tenant can push another below an equal
//! share. An entry is replaced whenever it is used, so the oldest is the least recently used.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use sextant_model::TenantId;
use sextant_promql_eval::Steps;

use super::{join::Part, shared_steps, stamp::Stamp};
use crate::metrics::ResultCacheMetrics;

/// One result may take one part in this many of the cache.
const ENTRY_SHARE: usize = 4;

/// Ranges kept of one query, such as today's and last week's.
const RANGES_MAX: usize = 4;

/// An entry that has been unused for this long is evicted first, whoever owns it.
const IDLE: Duration = Duration::from_secs(3600);

/// Memory of an entry in the tables, apart from its lists and strings.
const ENTRY_BYTES: usize = 512;

/// Everything that determines the value of a step, apart from its time and the data.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Key {
    /// The first owns the entry.
    pub tenants: Vec<TenantId>,
    /// Each tenant with its scope.
    pub qualified: Vec<String>,
    /// LogQL, with times in nanoseconds, or else PromQL, in milliseconds.
    pub lines: bool,
    pub query: String,
    pub step: i64,
    /// The start modulo the step.
    pub phase: i64,
    pub lookback_ms: i64,
}

pub(super) struct Entry {
    pub part: Part,
    pub stamp: Stamp,
}

/// The results of a querier. Disabled until it is given a size.
#[derive(Default)]
pub(crate) struct ResultCache(Mutex<Shares<Entry>>);

impl ResultCache {
    pub(crate) fn resize(&self, capacity: usize, metrics: &ResultCacheMetrics) {
        *self.0.lock() = Shares { capacity, ..Shares::default() };
        metrics.stored(0, 0);
    }

    /// Whether a result of this size may be stored.
    pub(super) fn admits(&self, bytes: usize) -> bool {
        bytes < self.0.lock().capacity / ENTRY_SHARE
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.admits(0)
    }

    /// The entry that has the most of these steps.
    pub(super) fn get(&self, key: &Key, steps: Steps) -> Option<Arc<Entry>> {
        self.0.lock().get(key, steps)
    }

    pub(super) fn put(&self, key: Arc<Key>, entry: Entry, metrics: &ResultCacheMetrics) {
        let tenants: usize = key.qualified.iter().map(|text| size_of_val(text) + 2 * text.len()).sum();
        let bytes = ENTRY_BYTES + key.query.len() + tenants + entry.part.bytes() + entry.stamp.bytes();
        if self.admits(bytes) {
            let (steps, used) = (entry.part.block.steps, Instant::now());
            let mut shares = self.0.lock();
            let evicted = shares.put(Slot { key, steps, bytes, used, value: Arc::new(entry) });
            metrics.stored(shares.bytes, evicted);
        }
    }
}

struct Slot<V> {
    key: Arc<Key>,
    steps: Steps,
    bytes: usize,
    used: Instant,
    value: Arc<V>,
}

/// One tenant's entries. Never empty.
struct Share<V> {
    bytes: usize,
    /// By id, which is the order of insertion.
    slots: BTreeMap<u64, Slot<V>>,
    /// Oldest first.
    ids: HashMap<Arc<Key>, Vec<u64>>,
}

struct Shares<V> {
    capacity: usize,
    bytes: usize,
    last_id: u64,
    by_tenant: HashMap<TenantId, Share<V>>,
}

impl<V> Default for Shares<V> {
    fn default() -> Self {
        Self { capacity: 0, bytes: 0, last_id: 0, by_tenant: HashMap::new() }
    }
}

impl<V> Shares<V> {
    /// The entries of a query with their ids, oldest first.
    fn ranges(&self, key: &Key) -> Vec<(u64, &Slot<V>)> {
        let Some(share) = key.tenants.first().and_then(|owner| self.by_tenant.get(owner)) else {
            return Vec::new();
        };
        share.ids.get(key).into_iter().flatten().filter_map(|id| Some((*id, share.slots.get(id)?))).collect()
    }

    fn get(&self, key: &Key, steps: Steps) -> Option<Arc<V>> {
        let shared = |slot: &Slot<V>| shared_steps(steps, slot.steps).len();
        let (_, best) = self.ranges(key).into_iter().max_by_key(|(_, slot)| shared(slot))?;
        (shared(best) > 0).then(|| best.value.clone())
    }

    /// Replaces the entries of which the new one has most steps. Returns how many were evicted for room.
    fn put(&mut self, new: Slot<V>) -> u64 {
        let Some(owner) = new.key.tenants.first().cloned() else { return 0 };
        let is_replaced = |old: &Slot<V>| 2 * shared_steps(old.steps, new.steps).len() > old.steps.count;
        let (mut gone, kept): (Vec<_>, Vec<_>) =
            self.ranges(&new.key).into_iter().partition(|(_, old)| is_replaced(old));
        gone.extend(kept.into_iter().rev().skip(RANGES_MAX - 1));
        let gone: Vec<u64> = gone.into_iter().map(|(id, _)| id).collect();
        gone.into_iter().for_each(|id| self.remove(&owner, id));
        let empty = || Share { bytes: 0, slots: BTreeMap::new(), ids: HashMap::new() };
        let share = self.by_tenant.entry(owner).or_insert_with(empty);
        self.last_id += 1;
        self.bytes += new.bytes;
        share.bytes += new.bytes;
        share.ids.entry(new.key.clone()).or_default().push(self.last_id);
        let now = new.used;
        share.slots.insert(self.last_id, new);
        let mut evicted = 0;
        while self.bytes > self.capacity
            && let Some((owner, id)) = self.victim(now)
        {
            self.remove(&owner, id);
            evicted += 1;
        }
        evicted
    }

    fn victim(&self, now: Instant) -> Option<(TenantId, u64)> {
        let oldest = self.by_tenant.iter().filter_map(|(owner, share)| {
            let (id, slot) = share.slots.first_key_value()?;
            Some(((now.saturating_duration_since(slot.used) > IDLE, share.bytes), owner, *id))
        });
        oldest.max_by_key(|(rank, ..)| *rank).map(|(_, owner, id)| (owner.clone(), id))
    }

    fn remove(&mut self, owner: &TenantId, id: u64) {
        let Some(share) = self.by_tenant.get_mut(owner) else { return };
        let Some(slot) = share.slots.remove(&id) else { return };
        self.bytes -= slot.bytes;
        share.bytes -= slot.bytes;
        if let Some(ids) = share.ids.get_mut(&slot.key) {
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                share.ids.remove(&slot.key);
            }
        }
        if share.slots.is_empty() {
            self.by_tenant.remove(owner);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(tenant: &str, query: usize) -> Key {
        let tenants = vec![TenantId::new(tenant).unwrap()];
        Key {
            tenants,
            qualified: Vec::new(),
            lines: false,
            query: query.to_string(),
            step: 1,
            phase: 0,
            lookback_ms: 0,
        }
    }

    /// Its value is its start.
    fn slot(key: Key, start: i64, used: Instant) -> Slot<i64> {
        Slot {
            key: key.into(),
            steps: Steps::range(start, start + 9, 1),
            bytes: 10,
            used,
            value: start.into(),
        }
    }

    #[test]
    fn a_tenant_keeps_an_equal_share_until_it_is_idle() {
        let (mut shares, now) = (Shares { capacity: 100, ..Shares::default() }, Instant::now());
        let held = |shares: &Shares<i64>, tenant| {
            (0..100).filter(|&i| shares.get(&key(tenant, i), Steps::instant(0)).is_some()).count()
        };
        assert_eq!((0..8).map(|i| shares.put(slot(key("a", i), 0, now))).sum::<u64>(), 0);
        assert_eq!(held(&shares, "b"), 0);
        assert_eq!((0..100).map(|i| shares.put(slot(key("b", i), 0, now))).sum::<u64>(), 98);
        assert_eq!((held(&shares, "a"), held(&shares, "b"), shares.bytes), (5, 5, 100));
        assert_eq!((0..10).map(|i| shares.put(slot(key("c", i), 0, now + 2 * IDLE))).sum::<u64>(), 10);
        assert_eq!((held(&shares, "c"), shares.by_tenant.len()), (10, 1));
    }

    #[test]
    fn a_refresh_replaces_its_range_and_a_few_others_stay() {
        let (mut shares, now) = (Shares { capacity: 1000, ..Shares::default() }, Instant::now());
        for start in [100, 200, 300, 400, 0, 1, 2] {
            shares.put(slot(key("a", 0), start, now));
        }
        let found = [5, 105, 205, 405].map(|t| shares.get(&key("a", 0), Steps::instant(t)).map(|v| *v));
        assert_eq!((found, shares.bytes), ([Some(2), None, Some(200), Some(400)], 40));
    }
}

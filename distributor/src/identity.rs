//! A per-tenant cache of series identities, which resolves a series without parsing its labels.
//!
//! The cache stores no label bytes, only a 128-bit hash keyed with a secret generated at startup, so that clients
//! cannot craft collisions. An entry is one *spelling* of a label set: its raw bytes in one protocol. If a series has
//! several spellings, the later ones point to the first. Lookups take a shared lock; only new label bytes need the
//! exclusive lock.
//!
//! Slot format: `epoch (low 32 bits) << 32 | ref`. A slot from any epoch but the shard's current one counts as empty,
//! so flushing a head needs no invalidation.
//!
//! The cache can be cleared at any time. Later requests then resend labels, and the shards return the same refs as
//! before.
//!
//! Expiry is a clock algorithm: [`SeriesCache::expire`] marks every entry as idle, a lookup clears the mark, and the next
//! call drops the entries that still have it.

use std::sync::{
    LazyLock,
    atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
};

use hashbrown::HashTable;
use parking_lot::{RwLock, RwLockReadGuard};
use xxhash_rust::xxh3::xxh3_128_with_secret;

use crate::{
    canonical::shard_at,
    memory::{CacheReservation, IngestMemory},
    rows::{NEEDS_LABELS, NO_ENTRY},
};

const NO_SLOT: u64 = u64::MAX;
/// The length of an entry without raw bytes. It matches no input.
const NO_BYTES: u32 = u32::MAX;
/// Set in [`Entry::series`] while the entry has not been used since the last expiry. A lookup tests that field anyway.
const IDLE: u32 = 1 << 31;
/// Dropping entries copies the others and voids the tenant's tags, so it waits until one in this many is idle.
const IDLE_SHARE: usize = 8;
/// Expiry holds the lock for this many entries at a time. A request with a new series waits for it, and all others behind that one.
const EXPIRY_STEP: usize = 4096;
/// An entry, its canonical hash, and its slots in two tables that are at least 7/16 full.
const ENTRY_BYTES: usize = size_of::<Entry>() + size_of::<u128>() + 24;

/// The kind of bytes being hashed. Equal bytes of different forms must hash differently.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Form {
    /// Label fields of remote write 1.0.
    V1,
    /// A symbol of remote write 2.0.
    V2Symbol,
    /// The hashes of a series' symbols in the order sent.
    V2,
    /// Length-prefixed names and values of remote write 2.0, in the order sent.
    V2Pairs,
    /// Canonical bytes.
    Canonical,
}

const SECRET_BYTES: usize = 192;

static SECRETS: LazyLock<[[u8; SECRET_BYTES]; 5]> = LazyLock::new(|| {
    use std::hash::{BuildHasher, RandomState};
    let mut out = [[0; SECRET_BYTES]; 5];
    for secret in &mut out {
        // The standard library seeds `RandomState` from the operating system.
        for (i, chunk) in secret.as_chunks_mut().0.iter_mut().enumerate() {
            *chunk = RandomState::new().hash_one(i).to_le_bytes();
        }
    }
    out
});

/// The keyed hash function for one form.
#[derive(Clone, Copy)]
pub(crate) struct KeyedHash(&'static [u8; SECRET_BYTES]);

impl KeyedHash {
    pub(crate) fn of(form: Form) -> Self {
        Self(&SECRETS[form as usize])
    }

    #[inline]
    pub(crate) fn hash(self, bytes: &[u8]) -> u128 {
        xxh3_128_with_secret(bytes, self.0)
    }
}

/// The epochs of all shards, as one request sees them.
pub(crate) type Epochs = [u64];

#[derive(Debug)]
struct Entry {
    hash: [u64; 2],
    raw_len: u32,
    /// The entry that followed this one last time.
    next: AtomicU32,
    /// The entry that holds the series' slot: this one, or the first spelling. May have the bit [`IDLE`].
    series: AtomicU32,
    route: u32,
    slot: AtomicU64,
}

impl Entry {
    fn is_idle(&self) -> bool {
        self.series.load(Relaxed) & IDLE != 0
    }
}

const fn halves(hash: u128) -> [u64; 2] {
    [hash as u64, (hash >> 64) as u64]
}

/// The shard of an entry's series and its ref in that shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub entry: u32,
    pub shard: u32,
    /// A ref, or [`NEEDS_LABELS`].
    pub sent: u32,
}

/// The cache contents. Readers hold the lock while they parse a request.
#[derive(Debug, Default)]
pub(crate) struct Identities {
    generation: u64,
    /// The period of the tenant's routes that the slots belong to, and its number of shards.
    shards: (usize, usize),
    entries: Vec<Entry>,
    /// The canonical hash of each entry that is a series' first spelling, parallel to `entries`.
    canonical: Vec<u128>,
    by_raw: HashTable<u32>,
    by_canonical: HashTable<u32>,
    reservation: Option<CacheReservation>,
}

impl Identities {
    /// Changes when earlier entry numbers or slots become invalid.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Reserves memory for `more` entries; returns whether there is room.
    pub(crate) fn reserve(&mut self, more: usize, memory: &IngestMemory) -> bool {
        let len = self.entries.len();
        let capacity = match self.entries.capacity() {
            enough if len + more <= enough => enough,
            _ => len + more.max(len / 4),
        };
        let fits = capacity <= IDLE as usize
            && self.reservation.get_or_insert_with(|| memory.for_identities()).resize(capacity * ENTRY_BYTES);
        if fits {
            self.entries.reserve_exact(capacity - len);
            self.canonical.reserve_exact(capacity - len);
        }
        fits
    }

    /// The entry that followed last time, or [`NO_ENTRY`].
    #[inline]
    pub(crate) fn next(&self, entry: u32) -> u32 {
        self.entries.get(entry as usize).map_or(NO_ENTRY, |e| e.next.load(Relaxed))
    }

    /// Records that `next` follows `entry`.
    #[inline]
    pub(crate) fn link(&self, entry: u32, next: u32) {
        if let Some(e) = self.entries.get(entry as usize)
            && e.next.load(Relaxed) != next
        {
            e.next.store(next, Relaxed);
        }
    }

    /// The length of an entry's raw label bytes.
    #[inline]
    pub(crate) fn raw_len(&self, entry: u32) -> Option<usize> {
        self.entries.get(entry as usize).map(|e| e.raw_len as usize)
    }

    /// Whether an entry has this hash. The caller compares the length.
    #[inline]
    pub(crate) fn is(&self, entry: u32, hash: u128) -> bool {
        self.entries.get(entry as usize).is_some_and(|e| e.hash == halves(hash))
    }

    /// Looks up an entry by the hash and length of its raw label bytes.
    pub(crate) fn find_raw(&self, hash: u128, len: usize) -> Option<u32> {
        let h = halves(hash);
        let same = |&i: &u32| {
            let e = &self.entries[i as usize];
            e.hash == h && e.raw_len as usize == len
        };
        self.by_raw.find(h[0], same).copied()
    }

    /// Looks up an entry by canonical hash.
    pub(crate) fn find_canonical(&self, hash: u128) -> Option<u32> {
        self.by_canonical.find(hash as u64, |&i| self.canonical[i as usize] == hash).copied()
    }

    /// The shard and ref of an entry's series. Marks the entry as used.
    #[inline]
    pub(crate) fn place(&self, raw: u32, epochs: &Epochs) -> Place {
        let mut e = &self.entries[raw as usize];
        let mut entry = e.series.load(Relaxed);
        if entry != raw {
            if entry & IDLE != 0 {
                entry &= !IDLE;
                e.series.store(entry, Relaxed);
            }
            e = &self.entries[entry as usize];
        }
        let shard = shard_at(e.route, epochs.len() as u32);
        let slot = e.slot.load(Relaxed);
        let current = slot != NO_SLOT && (slot >> 32) as u32 == epochs[shard as usize] as u32;
        Place { entry, shard, sent: if current { slot as u32 } else { NEEDS_LABELS } }
    }

    /// Adds a spelling, or only the series if `raw` is `None`, and returns its entry.
    pub(crate) fn insert(&mut self, raw: Option<(u128, usize)>, canonical: u128, route: u32) -> u32 {
        if let Some(found) = raw.and_then(|(hash, len)| self.find_raw(hash, len)) {
            return found;
        }
        let first = self.find_canonical(canonical);
        if let (None, Some(found)) = (raw, first) {
            return found;
        }
        let at = self.entries.len() as u32;
        let (hash, raw_len) = raw.map_or((0, NO_BYTES), |(h, n)| (h, n as u32));
        self.entries.push(Entry {
            hash: halves(hash),
            raw_len,
            next: AtomicU32::new(NO_ENTRY),
            series: AtomicU32::new(first.unwrap_or(at)),
            route,
            slot: AtomicU64::new(NO_SLOT),
        });
        self.canonical.push(canonical);
        if raw.is_some() {
            let entries = &self.entries;
            self.by_raw.insert_unique(hash as u64, at, |&i| entries[i as usize].hash[0]);
        }
        if first.is_none() {
            let all = &self.canonical;
            self.by_canonical.insert_unique(canonical as u64, at, |&i| all[i as usize] as u64);
        }
        at
    }

    /// Clears all slots, because their refs belong to different shards after resharding.
    fn set_shards(&mut self, shards: (usize, usize)) {
        self.generation += 1;
        self.shards = shards;
        for e in &self.entries {
            e.slot.store(NO_SLOT, Relaxed);
        }
    }

    /// Keeps only series that have a ref in their shard's current epoch. Clears the cache if that would free too
    /// little.
    fn sweep(&mut self, epochs: &Epochs, entries_max: usize) {
        let is_known = |i: usize| self.place(i as u32, epochs).sent != NEEDS_LABELS;
        let mut kept = Vec::from_iter((0..self.len()).filter(|i| is_known(*i)));
        if kept.len() > entries_max / 4 * 3 {
            kept.clear();
        }
        let mut new = Self::with_capacity(kept.len());
        kept.into_iter().for_each(|entry| new.copy_from(self, entry));
        self.replace(new);
    }

    fn with_capacity(entries: usize) -> Self {
        Self {
            entries: Vec::with_capacity(entries),
            canonical: Vec::with_capacity(entries),
            by_raw: HashTable::with_capacity(entries),
            by_canonical: HashTable::with_capacity(entries),
            ..Self::default()
        }
    }

    fn copy_from(&mut self, old: &Self, entry: usize) {
        let e = &old.entries[entry];
        let raw = (e.raw_len != NO_BYTES)
            .then(|| (u128::from(e.hash[1]) << 64 | u128::from(e.hash[0]), e.raw_len as usize));
        // If the first spelling is gone, this one takes over the slot.
        let first = &old.entries[(e.series.load(Relaxed) & !IDLE) as usize];
        let at = self.insert(raw, old.canonical[entry], e.route);
        self.entries[at as usize].slot.store(first.slot.load(Relaxed), Relaxed);
    }

    /// Continues with a copy of some entries, and releases the reservation of the others. Returns the old contents.
    fn replace(&mut self, mut new: Self) -> Self {
        new.generation = self.generation + 1;
        new.shards = self.shards;
        new.reservation = self.reservation.take();
        if let Some(reservation) = &new.reservation {
            reservation.resize(new.entries.capacity() * ENTRY_BYTES);
        }
        std::mem::replace(self, new)
    }
}

/// A tenant's identities, shared by all its requests.
#[derive(Debug, Default)]
pub(crate) struct SeriesCache(RwLock<Identities>);

impl SeriesCache {
    /// Locks the cache for reading, after adjusting it to the shards of a period and its size limit.
    pub(crate) fn read(
        &self,
        period: usize,
        epochs: &Epochs,
        entries_max: usize,
    ) -> RwLockReadGuard<'_, Identities> {
        let shards = (period, epochs.len());
        let fits = |i: &Identities| i.shards == shards && i.len() < entries_max.max(1);
        let guard = self.0.read();
        if fits(&guard) {
            return guard;
        }
        drop(guard);
        let mut all = self.0.write();
        if all.shards != shards {
            all.set_shards(shards);
        }
        if all.len() >= entries_max.max(1) {
            all.sweep(epochs, entries_max);
        }
        parking_lot::RwLockWriteGuard::downgrade(all)
    }

    /// Locks the cache for writing. Returns `None` if `generation` is stale.
    pub(crate) fn write(&self, generation: u64) -> Option<parking_lot::RwLockWriteGuard<'_, Identities>> {
        let guard = self.0.write();
        (guard.generation == generation).then_some(guard)
    }

    /// Records the refs that a shard assigned, as (entry, ref) pairs.
    pub(crate) fn record(&self, generation: u64, epoch: u64, refs: impl Iterator<Item = (u32, u32)>) {
        let all = self.0.read();
        if all.generation != generation {
            return;
        }
        for (entry, given) in refs {
            if let Some(e) = all.entries.get(entry as usize) {
                e.slot.store((epoch << 32) | u64::from(given), Relaxed);
            }
        }
    }

    /// Drops the entries that have not been used since the last call, if there are enough. Returns whether it did.
    pub(crate) fn expire(&self) -> bool {
        self.expire_with(&mut || ())
    }

    /// Calls `unlocked` after each step. What requests add or record behind a step is lost, so they send those labels once more.
    fn expire_with(&self, unlocked: &mut dyn FnMut()) -> bool {
        let has_dropped = self.drop_idle(unlocked).is_some();
        let (generation, len) = self.extent();
        self.visit_in_steps(generation, 0..len, unlocked, |all, entry| {
            let series = &all.entries[entry].series;
            series.store(series.load(Relaxed) | IDLE, Relaxed);
        });
        has_dropped
    }

    /// Returns the replaced contents, so that they are freed without the lock.
    fn drop_idle(&self, unlocked: &mut dyn FnMut()) -> Option<Identities> {
        let ((generation, len), mut used) = (self.extent(), Vec::new());
        self.visit_in_steps(generation, 0..len, unlocked, |all, entry| {
            if !all.entries[entry].is_idle() {
                used.push(entry);
            }
        })?;
        if (len - used.len()) * IDLE_SHARE <= len {
            return None;
        }
        let mut new = Identities::with_capacity(used.len());
        self.visit_in_steps(generation, used.into_iter(), unlocked, |all, entry| new.copy_from(all, entry))?;
        Some(self.write(generation)?.replace(new))
    }

    /// The generation, and its number of entries so far.
    fn extent(&self) -> (u64, usize) {
        let all = self.0.read();
        (all.generation, all.len())
    }

    /// Returns `None` if the generation has ended meanwhile.
    fn visit_in_steps(
        &self,
        generation: u64,
        mut entries: impl ExactSizeIterator<Item = usize>,
        unlocked: &mut dyn FnMut(),
        mut visit: impl FnMut(&Identities, usize),
    ) -> Option<()> {
        while entries.len() > 0 {
            let all = Some(self.0.read()).filter(|all| all.generation == generation)?;
            entries.by_ref().take(EXPIRY_STEP).for_each(|entry| visit(&all, entry));
            RwLockReadGuard::unlock_fair(all);
            unlocked();
        }
        Some(())
    }

    /// Empties the cache and releases its memory.
    pub(crate) fn clear(&self) {
        let mut all = self.0.write();
        *all = Identities { generation: all.generation + 1, ..Identities::default() };
    }

    /// The number of entries.
    pub(crate) fn len(&self) -> usize {
        self.0.read().len()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use sextant_runtime::memory::{MemoryPool, MemoryUse};

    use super::*;

    /// Looks up a spelling as a request does, and lets the shard assign the series' number as its ref. Returns whether the
    /// spelling was cached, and whether its labels had to be sent.
    fn write(cache: &SeriesCache, memory: &IngestMemory, spelling: u32, series: u32) -> (bool, bool) {
        let hash = |number: u32| KeyedHash::of(Form::V1).hash(&number.to_le_bytes());
        let all = cache.read(0, &[1], usize::MAX);
        let generation = all.generation();
        let cached = all.find_raw(hash(spelling), 4).map(|entry| all.place(entry, &[1]));
        drop(all);
        let place = cached.unwrap_or_else(|| {
            let mut all = cache.write(generation).unwrap();
            assert!(all.reserve(1, memory));
            let entry = all.insert(Some((hash(spelling), 4)), hash(series), 0);
            all.place(entry, &[1])
        });
        assert!(place.sent == series || place.sent == NEEDS_LABELS, "{series} has the ref {}", place.sent);
        cache.record(generation, 1, [(place.entry, series)].into_iter());
        (cached.is_some(), place.sent == NEEDS_LABELS)
    }

    #[test]
    fn memory_is_level_under_churn_and_released_when_writes_end() {
        const LIVE: u32 = 1000;
        let pool = MemoryPool::new(MemoryUse::Ingest, 1 << 30);
        let (cache, memory) = (SeriesCache::default(), IngestMemory::new(pool.clone()));
        let mut last_seen = HashMap::new();
        for round in 0..60 {
            // Each round replaces a twentieth of the series.
            for series in round * 50..round * 50 + LIVE {
                let is_known = last_seen.insert(series, round).is_some();
                assert_eq!(write(&cache, &memory, series, series), (is_known, !is_known));
            }
            cache.expire();
            let all = cache.0.read();
            let allocated = all.entries.capacity() * size_of::<Entry>()
                + all.canonical.capacity() * size_of::<u128>()
                + all.by_raw.allocation_size()
                + all.by_canonical.allocation_size();
            assert!(all.len() <= LIVE as usize * 8 / 7, "{} entries in round {round}", all.len());
            assert!(allocated <= pool.used() && pool.used() <= LIVE as usize * ENTRY_BYTES * 3 / 2);
        }
        assert!(cache.expire());
        assert_eq!((cache.len(), pool.used()), (0, 0));
        assert!(!cache.expire());
    }

    #[test]
    fn requests_run_between_the_steps_of_an_expiry() {
        const USED: u32 = 3 * EXPIRY_STEP as u32;
        let memory = IngestMemory::new(MemoryPool::new(MemoryUse::Ingest, 1 << 30));
        let cache = SeriesCache::default();
        let write_all = |count: u32| (0..count).filter(|&n| write(&cache, &memory, n, n).1).count();
        write_all(2 * USED);
        assert!(!cache.expire());
        write_all(USED);
        let mut steps = 0;
        assert!(cache.expire_with(&mut || {
            steps += 1;
            assert_eq!(write(&cache, &memory, steps, steps), (true, false));
            assert_eq!(write(&cache, &memory, 2 * USED + steps, 2 * USED + steps), (false, true));
        }));
        // Six steps find the used entries, three copy them, and three mark them.
        assert_eq!((steps, write_all(USED)), (12, 0));

        // A copy would bring back the refs of other shards.
        assert!(!cache.expire());
        write_all(USED / 2);
        steps = 0;
        assert!(!cache.expire_with(&mut || {
            steps += 1;
            if steps == 6 {
                drop(cache.read(1, &[1], usize::MAX));
            }
        }));
        assert!(cache.len() >= USED as usize);
    }

    #[test]
    fn a_series_keeps_its_ref_when_its_first_spelling_expires() {
        let memory = IngestMemory::new(MemoryPool::new(MemoryUse::Ingest, 1 << 30));
        let cache = SeriesCache::default();
        assert_eq!(write(&cache, &memory, 1, 7), (false, true));
        assert_eq!(write(&cache, &memory, 2, 7), (false, false));
        assert!(!cache.expire());
        assert_eq!(write(&cache, &memory, 2, 7), (true, false));
        let in_flight = cache.read(0, &[1], 9).generation();
        assert!(cache.expire());
        assert_eq!(cache.len(), 1);
        // The entry numbers of a request in flight are void.
        cache.record(in_flight, 1, [(0, 99)].into_iter());
        assert_eq!(write(&cache, &memory, 2, 7), (true, false));
        assert_eq!(write(&cache, &memory, 1, 7), (false, false));
    }

    #[test]
    fn spellings_share_a_series_and_epochs_void_refs() {
        let cache = SeriesCache::default();
        let generation = cache.read(0, &[1, 1], 100).generation();
        let mut all = cache.write(generation).unwrap();
        let a = all.insert(Some((11, 5)), 100, 0);
        let b = all.insert(Some((12, 6)), 100, 0);
        assert_eq!(all.insert(None, 100, 0), a);
        assert_eq!(all.insert(Some((12, 6)), 100, 0), b);
        drop(all);
        let of = |epochs: &[u64], e: u32| cache.read(0, epochs, 100).place(e, epochs);
        assert_eq!(of(&[1, 1], b), Place { entry: a, shard: 0, sent: NEEDS_LABELS });
        cache.record(generation, 1, [(a, 7)].into_iter());
        assert_eq!(of(&[1, 1], b).sent, 7);
        assert_eq!(of(&[2, 1], b).sent, NEEDS_LABELS);
        assert_eq!(cache.read(0, &[1, 1], 100).find_raw(12, 6), Some(b));
        assert_eq!(cache.read(0, &[1, 1], 100).find_raw(12, 5), None);
        // The shard count changed, so the same epoch number may belong to another shard.
        assert_eq!(of(&[1, 1, 1], b).sent, NEEDS_LABELS);
        cache.record(generation, 1, [(a, 7)].into_iter());
        assert_eq!(of(&[1, 1, 1], b).sent, NEEDS_LABELS);
        assert!(cache.write(generation).is_none());
    }

    #[test]
    fn a_full_cache_keeps_what_the_shards_know() {
        let cache = SeriesCache::default();
        let generation = cache.read(0, &[1], 8).generation();
        let mut all = cache.write(generation).unwrap();
        for i in 0..4u128 {
            all.insert(Some((i, 5)), 100 + i, 0);
            all.insert(Some((1000 + i, 5)), 100 + i, 0);
        }
        drop(all);
        cache.record(generation, 1, [(2, 9)].into_iter());
        let all = cache.read(0, &[1], 8);
        assert_eq!(all.len(), 2);
        let e = all.find_raw(1001, 5).unwrap();
        assert_eq!(all.place(e, &[1]).sent, 9);
        assert_eq!(all.find_raw(0, 5), None);
        drop(all);
        for i in 0..8u128 {
            let generation = cache.read(0, &[1], 100).generation();
            let e = cache.write(generation).unwrap().insert(Some((50 + i, 5)), 500 + i, 0);
            cache.record(generation, 1, [(e, 1)].into_iter());
        }
        assert_eq!(cache.read(0, &[1], 8).len(), 0);
    }
}

//! Per-series state that outlives a generation: delta totals, and the newest timestamp for the out-of-order window.
//!
//! No labels are kept. A deletion is applied to a series at its next write, which brings them.
//!
//! ```text
//! v first deletion | v deletions { v length, entry } | v totals { key, accumulator } | v newest { key, z timestamp }
//! key: u128 series, z touched, v deletions applied
//! ```

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sextant_shard::DeleteRequest;

use super::{
    accumulator::{Accumulator, Value},
    bits::{array, put_varint, put_zigzag, text, varint, zigzag},
    delete::{decode_delete, encode_delete},
    matching::matches_all,
    series::{SeriesRef, SeriesTable},
    totals::{IDLE_MS_MAX, Totals},
};

/// Delta ids that a shard remembers, 24 bytes each.
const DELTA_IDS_MAX: usize = 1 << 18;
/// Bytes of unmerged increments in a shard.
const STEP_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Debug)]
struct Entry<T> {
    touched_ms: i64,
    /// The number of the first deletion that is not applied yet.
    next_deletion: u64,
    state: T,
}

type Entries<T> = HashMap<u128, Entry<T>, RandomState>;

/// The deletions that some entry has not applied yet, numbered from `first`.
#[derive(Clone, Debug, Default)]
struct Deletions {
    first: u64,
    requests: Vec<DeleteRequest>,
}

impl Deletions {
    fn next(&self) -> u64 {
        self.first + self.requests.len() as u64
    }

    fn entry<T>(&self, state: T, touched_ms: i64) -> Entry<T> {
        Entry { touched_ms, next_deletion: self.next(), state }
    }

    /// Marks an entry as used and applies the pending deletions that match its series.
    fn touch<'e, T>(
        &self,
        entry: &'e mut Entry<T>,
        (table, series): (&SeriesTable, SeriesRef),
        now_ms: i64,
        delete: impl Fn(&mut T, i64, i64),
    ) -> &'e mut T {
        for request in self.requests.iter().skip(entry.next_deletion.saturating_sub(self.first) as usize) {
            if request.selectors.iter().any(|selector| matches_all(selector, table, series)) {
                delete(&mut entry.state, request.start, request.end);
            }
        }
        (entry.next_deletion, entry.touched_ms) = (self.next(), entry.touched_ms.max(now_ms));
        &mut entry.state
    }
}

/// The state of one tenant's series.
#[derive(Clone, Debug, Default)]
pub(crate) struct SeriesState {
    deletions: Deletions,
    /// By series id and [`Value::kind`].
    totals: Entries<Accumulator>,
    /// Only for tenants with a window. `i64::MIN` if there is no sample.
    newest: Entries<i64>,
}

impl SeriesState {
    pub(crate) fn is_empty(&self) -> bool {
        self.totals.is_empty() && self.newest.is_empty()
    }

    /// Migrates totals from format 1.
    pub(crate) fn adopt<V>(&mut self, totals: &mut Totals<V>, value: impl Fn(V) -> Value) {
        for (id, old) in std::mem::take(&mut totals.by_series) {
            let total = value(old.total);
            let key = id ^ u128::from(total.kind().unwrap_or(0));
            let resumed = Accumulator::resume(old.start, old.t, total, old.touched_ms);
            self.totals.insert(key, self.deletions.entry(resumed, old.touched_ms));
        }
    }

    pub(crate) fn total(
        &mut self,
        table: &SeriesTable,
        series: SeriesRef,
        kind: u8,
        now_ms: i64,
    ) -> &mut Accumulator {
        let new = || self.deletions.entry(Accumulator::default(), now_ms);
        let entry = self.totals.entry(table.id(series) ^ u128::from(kind)).or_insert_with(new);
        self.deletions.touch(entry, (table, series), now_ms, Accumulator::delete)
    }

    /// Whether a total of any kind was written at this time.
    pub(crate) fn has_total_at(&self, id: u128, t: i64) -> bool {
        (0..3u128).filter_map(|kind| self.totals.get(&(id ^ kind))).any(|e| e.state.has_sample_at(t))
    }

    /// The newest timestamp of a series; `initial` gives it for one that is not tracked yet.
    pub(crate) fn newest(
        &mut self,
        table: &SeriesTable,
        series: SeriesRef,
        now_ms: i64,
        initial: impl FnOnce() -> i64,
    ) -> &mut i64 {
        let new = || self.deletions.entry(initial(), now_ms);
        let entry = self.newest.entry(table.id(series)).or_insert_with(new);
        self.deletions.touch(entry, (table, series), now_ms, |newest, start, end| {
            if (start..=end).contains(newest) {
                *newest = i64::MIN;
            }
        })
    }

    pub(crate) fn delete(&mut self, request: &DeleteRequest) {
        if !self.is_empty() {
            self.deletions.requests.push(request.clone());
        }
    }

    /// Forgets idle series, and deletions that all others have applied.
    pub(crate) fn expire(&mut self, now_ms: i64) {
        let pending = expire(&mut self.totals, now_ms).into_iter().chain(expire(&mut self.newest, now_ms));
        let Some(first) = pending.min() else { return *self = Self::default() };
        let Deletions { first: old, requests } = &mut self.deletions;
        requests.drain(..requests.len().min(first.saturating_sub(*old) as usize));
        *old = first;
    }

    pub(crate) fn memory(&self) -> usize {
        let totals: usize = self.totals.values().map(|e| e.state.heap_bytes()).sum();
        totals + self.totals.allocation_size() + self.newest.allocation_size()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.deletions.first);
        put_varint(out, self.deletions.requests.len() as u64);
        for entry in self.deletions.requests.iter().map(encode_delete) {
            put_varint(out, entry.len() as u64);
            out.extend_from_slice(&entry);
        }
        encode(&self.totals, out, Accumulator::encode);
        encode(&self.newest, out, |t, out| put_zigzag(out, *t));
    }

    pub(crate) fn decode(rest: &mut &[u8]) -> Option<Self> {
        let first = varint(rest).filter(|first| *first < u64::MAX / 2)?;
        let requests = (0..varint(rest)?).map(|_| decode_delete(text(rest)?)).collect::<Option<_>>()?;
        let (totals, newest) = (decode(rest, Accumulator::decode)?, decode(rest, zigzag)?);
        Some(Self { deletions: Deletions { first, requests }, totals, newest })
    }
}

/// Bounds the delta history of a shard's tenants. Totals are not affected.
pub(crate) fn trim<'a>(tenants: impl Iterator<Item = &'a mut SeriesState>, now_ms: i64) {
    let totals: Vec<_> = tenants.flat_map(|t| t.totals.values_mut()).collect();
    let mut arrivals: Vec<i64> = totals.iter().flat_map(|e| e.state.arrivals()).collect();
    let mut horizon_ms = now_ms.saturating_sub(IDLE_MS_MAX);
    if let Some(excess) = arrivals.len().checked_sub(DELTA_IDS_MAX + 1) {
        horizon_ms = horizon_ms.max(*arrivals.select_nth_unstable(excess).1);
    }
    let bytes = STEP_BYTES_MAX / totals.len().max(1);
    totals.into_iter().for_each(|e| e.state.trim(horizon_ms, bytes, e.touched_ms));
}

/// Returns the first deletion that a remaining entry has not applied.
fn expire<T>(entries: &mut Entries<T>, now_ms: i64) -> Option<u64> {
    entries.retain(|_, e| e.touched_ms >= now_ms.saturating_sub(IDLE_MS_MAX));
    entries.shrink_to_fit();
    entries.values().map(|e| e.next_deletion).min()
}

fn encode<T>(entries: &Entries<T>, out: &mut Vec<u8>, state: impl Fn(&T, &mut Vec<u8>)) {
    let mut sorted: Vec<_> = entries.iter().collect();
    sorted.sort_unstable_by_key(|(id, _)| **id);
    put_varint(out, sorted.len() as u64);
    for (id, entry) in sorted {
        out.extend_from_slice(&id.to_le_bytes());
        put_zigzag(out, entry.touched_ms);
        put_varint(out, entry.next_deletion);
        state(&entry.state, out);
    }
}

fn decode<T>(rest: &mut &[u8], state: impl Fn(&mut &[u8]) -> Option<T>) -> Option<Entries<T>> {
    let count = varint(rest)?;
    let entry = |_| {
        let id = u128::from_le_bytes(array(rest)?);
        Some((id, Entry { touched_ms: zigzag(rest)?, next_deletion: varint(rest)?, state: state(rest)? }))
    };
    (0..count).map(entry).collect()
}

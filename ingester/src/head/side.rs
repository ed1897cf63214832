//! Side storage for samples that a series' group cannot hold: late samples, and those of a series with its own
//! timestamps.
//!
//! Constraint: entries are kept in WAL order, and the later of two entries for a timestamp wins. An entry without a
//! value marks the float at that time as replaced by a histogram. Entries override the group's sealed rows. A chunk is
//! sealed every [`SIDE_ROWS`] entries, and sealed chunks may overlap in time.

use std::sync::Arc;

use sextant_shard::chunk::{Chunk, ChunkBuf, Column, HINT_UNKNOWN};

/// Maximum uncompressed entries. At 16 bytes each, this is 512 bytes per series.
const SIDE_ROWS: usize = 32;
/// Chunks may overlap, so a lookup for each write must not read them all.
const RECENT_CHUNKS: usize = 16;

/// One series' float samples that are stored outside its group.
#[derive(Clone, Default)]
pub(crate) struct Side {
    sealed: Vec<Arc<Chunk>>,
    t: Vec<i64>,
    bits: Vec<u64>,
    /// Bit i is set if open entry i has no value.
    gone: u64,
    hint: Option<u8>,
    newest: Option<i64>,
    /// The [`super::tenant::Rows::arrival_ms`] of the last entry.
    pub(crate) arrival_ms: i64,
    /// That of the last entry that came out of order.
    pub(crate) late_arrival_ms: i64,
}

impl Side {
    /// Adds an entry and updates `memory`.
    pub(crate) fn push(&mut self, t: i64, bits: Option<u64>, memory: &mut usize) {
        if bits.is_none() {
            self.gone |= 1 << self.t.len();
        }
        if Some(t) < self.newest {
            self.late_arrival_ms = self.arrival_ms;
        }
        let capacity = self.t.capacity();
        self.t.push(t);
        self.newest = self.newest.max(Some(t));
        self.bits.push(bits.unwrap_or(0));
        *memory += (self.t.capacity() - capacity) * 16;
        if self.t.len() == SIDE_ROWS {
            self.seal(memory);
        }
    }

    fn open(&self) -> impl Iterator<Item = (i64, Option<u64>)> + '_ {
        let entries = self.t.iter().zip(&self.bits).enumerate();
        entries.map(|(i, (&t, &b))| (t, (self.gone >> i & 1 == 0).then_some(b)))
    }

    fn seal(&mut self, memory: &mut usize) {
        let mut entries: Vec<(i64, Option<u64>)> = self.open().collect();
        last_of_equal_times(&mut entries);
        let mut times = Vec::with_capacity(entries.len());
        let mut column = Column::default();
        for (t, bits) in entries {
            times.push(t);
            column.push(bits);
        }
        let mut builder = Chunk::builder(&times, 1);
        let mut hint = self.hint.unwrap_or(HINT_UNKNOWN);
        builder.push(&column, &mut hint, true);
        self.hint = Some(hint);
        let chunk = builder.finish();
        *memory += chunk.memory() + 8;
        self.sealed.push(Arc::new(chunk));
        self.t.clear();
        self.bits.clear();
        self.gone = 0;
    }

    /// The newest timestamp that may hold a value.
    pub(crate) fn newest(&self) -> Option<i64> {
        self.newest
    }

    /// The last entry for a time, if it is open or in the [`RECENT_CHUNKS`].
    pub(crate) fn recent_at(&self, t: i64) -> Option<Option<u64>> {
        self.newest.filter(|newest| t <= *newest)?;
        let open = self.open().filter(|(at, _)| *at == t).last().map(|(_, bits)| bits);
        open.or_else(|| self.sealed.iter().rev().take(RECENT_CHUNKS).find_map(|chunk| chunk.at(0, t)))
    }

    /// Visits the last `count` entries, and maybe a few more.
    pub(crate) fn last_entries(&self, count: usize, mut visit: impl FnMut(i64, Option<u64>)) {
        for chunk in self.sealed.iter().rev().take(count.saturating_sub(self.t.len()).div_ceil(SIDE_ROWS)) {
            chunk.rows(0, &mut ChunkBuf::default(), &mut visit);
        }
        self.open().for_each(|(t, bits)| visit(t, bits));
    }

    /// The entries within a range, one per timestamp, sorted by time.
    pub(crate) fn read(&self, range: (i64, i64), buf: &mut ChunkBuf, out: &mut Vec<(i64, Option<u64>)>) {
        out.clear();
        let mut add = |t: i64, bits: Option<u64>| {
            if range.0 <= t && t <= range.1 {
                out.push((t, bits));
            }
        };
        for chunk in &self.sealed {
            let (first, last) = chunk.range();
            if first <= range.1 && last >= range.0 {
                chunk.rows(0, buf, &mut add);
            }
        }
        self.open().for_each(|(t, b)| add(t, b));
        last_of_equal_times(out);
    }
}

/// Sorts by time and keeps the last entry for each timestamp.
pub(super) fn last_of_equal_times<T>(entries: &mut Vec<(i64, T)>) {
    if entries.windows(2).all(|w| w[0].0 < w[1].0) {
        return;
    }
    entries.sort_by_key(|e| e.0);
    entries.dedup_by(|later, kept| {
        let same = later.0 == kept.0;
        if same {
            std::mem::swap(kept, later);
        }
        same
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_entry_of_a_time_counts_across_chunks() {
        let (mut s, mut memory) = (Side::default(), 0);
        for round in 0..5u64 {
            for t in (0..20).rev() {
                s.push(t, (t != 3 || round == 4).then_some(round), &mut memory);
            }
        }
        s.push(7, None, &mut memory);
        let mut out = Vec::new();
        s.read((1, 8), &mut ChunkBuf::default(), &mut out);
        let want: Vec<_> = (1..=8).map(|t| (t, (t != 7).then_some(4))).collect();
        assert_eq!(out, want);
        assert_eq!(s.newest(), Some(19));
    }
}

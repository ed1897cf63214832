//! Native histograms of one series, compressed in pieces.
//!
//! Constraint: entries are in WAL order, and the later of two entries for a timestamp wins. An entry without bytes
//! marks the histogram at that time as replaced by a float.

mod piece;

use std::{borrow::Cow, sync::Arc};

use sextant_model::{Histogram, HistogramSample, varint};

use self::piece::{Entry, Last, Piece};
use super::side::last_of_equal_times;

/// A piece becomes immutable at this many entries or bytes. A reader copies the open piece, and decodes each from its start.
const PIECE_ENTRIES: usize = 64;
const PIECE_BYTES: usize = 16 << 10;
/// Entries are not sorted, so a lookup for each write must not read them all.
const RECENT_ENTRIES: usize = 512;
/// A stretch ends at this many entries or plain bytes, and a resent histogram is dropped only within one. These are the pieces of
/// 0.4.0. Usage is counted by the last entries, so replicas of all releases must have the same ones.
const STRETCH_ENTRIES: u32 = 32;
const STRETCH_BYTES: usize = 16 << 10;

/// The range of all timestamps.
pub(crate) const ANY_TIME: (i64, i64) = (i64::MIN, i64::MAX);

/// The native histograms of one series.
#[derive(Clone, Debug, Default)]
pub(crate) struct Histograms {
    sealed: Vec<Arc<Piece>>,
    /// Empty only before the first entry.
    open: Piece,
    last: Last,
    stretch: Stretch,
    newest: Option<i64>,
    /// The [`super::tenant::Rows::arrival_ms`] of the last entry.
    pub(crate) arrival_ms: i64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Stretch {
    entries: u32,
    bytes: u32,
}

impl Stretch {
    fn add(&mut self, encoded: Option<&[u8]>) {
        let (entries, bytes) = (self.entries + 1, self.bytes as usize + encoded.map_or(0, <[u8]>::len));
        let has_ended = entries >= STRETCH_ENTRIES || bytes >= STRETCH_BYTES;
        *self = if has_ended { Self::default() } else { Self { entries, bytes: bytes as u32 } };
    }
}

impl Histograms {
    /// Adds an entry and updates `memory`. Returns whether it adds a histogram after the newest entry, and is thus
    /// known to be a new sample.
    pub(crate) fn push(&mut self, t: i64, start: i64, encoded: Option<&[u8]>, memory: &mut usize) -> bool {
        let last = self.last.entry();
        if self.stretch.entries > 0 && (last.t, last.start) == (t, start) && self.last.encoded() == encoded {
            return false;
        }
        self.stretch.add(encoded);
        let before = self.open_memory();
        if self.open.count() >= PIECE_ENTRIES || self.open.byte_len() >= PIECE_BYTES {
            // A clone has no spare capacity.
            let piece = Arc::new(self.open.clone());
            *memory += piece.memory() + size_of::<Piece>() + 16;
            self.sealed.push(piece);
            self.open = Piece::default();
            self.last = Last::default();
        }
        self.open.push(&mut self.last, t, start, encoded);
        *memory = *memory + self.open_memory() - before;
        let new = encoded.is_some() && self.newest.is_none_or(|n| t > n);
        self.newest = self.newest.max(Some(t));
        new
    }

    /// The memory of everything but the sealed pieces.
    fn open_memory(&self) -> usize {
        self.open.memory() + self.last.memory() + self.sealed.capacity() * size_of::<Arc<Piece>>()
    }

    /// The newest timestamp of any entry.
    pub(crate) fn newest(&self) -> Option<i64> {
        self.newest
    }

    /// The histogram at a time, if it is among the [`RECENT_ENTRIES`].
    pub(crate) fn recent_at(&self, t: i64) -> Option<Cow<'_, [u8]>> {
        self.newest.filter(|newest| t <= *newest)?;
        if self.last.entry().t == t {
            return self.last.encoded().map(Cow::Borrowed);
        }
        let mut found = None;
        self.visit_last(RECENT_ENTRIES, (t, t), |_, encoded| found = encoded.map(<[u8]>::to_vec));
        found.map(Cow::Owned)
    }

    /// The last `count` entries, in the order of their writes.
    pub(crate) fn last_entries(&self, count: usize) -> impl Iterator<Item = Entry> {
        self.last_pieces(count).flat_map(|(piece, first)| piece.entries().skip(first))
    }

    /// Visits those of [`Self::last_entries`] that are within a range, with their encoded histograms.
    pub(crate) fn visit_last(
        &self,
        count: usize,
        range: (i64, i64),
        mut visit: impl FnMut(Entry, Option<&[u8]>),
    ) {
        self.last_pieces(count).for_each(|(piece, first)| piece.visit(first, range, &mut visit));
    }

    fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.sealed.iter().map(Arc::as_ref).chain([&self.open])
    }

    /// The pieces with the last `count` entries, and the index of the first of those in each.
    fn last_pieces(&self, count: usize) -> impl Iterator<Item = (&Piece, usize)> {
        let (mut from, mut held) = (self.sealed.len(), self.open.count());
        while held < count && from > 0 {
            from -= 1;
            held += self.sealed[from].count();
        }
        let mut excess = held.saturating_sub(count);
        self.pieces().skip(from).map(move |piece| (piece, std::mem::take(&mut excess)))
    }

    /// Appends the histograms within a range, sorted by time.
    pub(crate) fn read(&self, range: (i64, i64), out: &mut Vec<HistogramSample>) {
        // The entry before the range decides the first reset hint.
        let before = self.pieces().filter_map(|piece| piece.last_before(range.0)).max();
        let wider = (before.unwrap_or(range.0), range.1);
        let pieces = || self.pieces().filter(|piece| piece.overlaps(wider));
        let mut entries = Vec::with_capacity(pieces().map(Piece::count).sum());
        for piece in pieces() {
            piece.visit(0, wider, |Entry { t, start, .. }, encoded| {
                entries.push((t, encoded.map(|encoded| HistogramSample { t, start, h: decode(encoded) })));
            });
        }
        last_of_equal_times(&mut entries);
        let mut entries = entries.into_iter().peekable();
        let previous = entries.next_if(|(t, _)| *t < range.0).and_then(|(_, sample)| sample);
        let first = out.len();
        out.extend(entries.filter_map(|(_, sample)| sample));
        // A read of the full range returns the reset hints as they were sent.
        if range.0 > i64::MIN
            && let Some(first) = out.get_mut(first)
        {
            first.h.reset_hint = first.h.hint_after(previous.as_ref().map(|sample| &sample.h));
        }
    }
}

/// Whether the bytes are a valid histogram in the model's encoding.
pub(crate) fn is_valid(encoded: &[u8]) -> bool {
    let mut rest = encoded;
    Histogram::decode(&mut rest).is_ok() && rest.is_empty()
}

/// Reads only the bits of the sum, which follows the version, the flags, the schema and the zero threshold.
pub(crate) fn sum_bits(encoded: &[u8]) -> Option<u64> {
    let mut rest = encoded.get(2..)?;
    varint::get(&mut rest)?;
    Some(u64::from_le_bytes(*rest.get(8..)?.first_chunk()?))
}

/// Decodes a histogram that was validated when it was applied.
pub(crate) fn decode(encoded: &[u8]) -> Histogram {
    Histogram::decode(&mut &encoded[..]).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::{RngExt, SeedableRng, rngs::StdRng};
    use sextant_model::{ResetHint, Span};

    use super::*;

    /// Changes a few buckets, and sometimes their number or encoding.
    fn advance(histogram: &mut Histogram, random: &mut StdRng, buckets_max: usize) {
        let buckets = &mut histogram.positive_buckets;
        if buckets.is_empty() || random.random_ratio(1, 10) {
            buckets.resize(random.random_range(1..buckets_max), 0.0);
        }
        for _ in 0..random.random_range(0..8) {
            let at = random.random_range(0..buckets.len());
            buckets[at] += if random.random_ratio(1, 500) { 0.5 } else { f64::from(random.random::<u8>()) };
        }
        histogram.positive_spans = vec![Span { offset: -3, length: buckets.len() as u32 }];
        histogram.count = buckets.iter().sum();
        histogram.sum += random.random::<f64>();
        histogram.reset_hint =
            [ResetHint::Unknown, ResetHint::NoReset, ResetHint::Reset][random.random_range(0..3)];
    }

    #[test]
    fn histograms_read_as_a_list_of_their_writes() {
        for seed in 0..6 {
            let mut random = StdRng::seed_from_u64(seed);
            let (mut all, mut memory, mut histogram) = (Histograms::default(), 0, Histogram::default());
            let mut writes: Vec<(i64, i64, Option<Vec<u8>>)> = Vec::new();
            // The first entry of the piece that 0.4.0 has open.
            let mut open = 0;
            for now in 0..if seed == 0 { 150 } else { 700 } {
                advance(&mut histogram, &mut random, if seed == 0 { 3000 } else { 60 });
                let t = match random.random_range(0..100) {
                    0 if seed % 2 == 1 => [i64::MIN, i64::MAX][random.random_range(0..2)],
                    1..10 if seed > 1 => random.random_range(0..=now) * 10,
                    _ => now * 10,
                };
                let mut encoded = Vec::new();
                histogram.encode(&mut encoded);
                let write = (t, now / 100, (!random.random_ratio(1, 20)).then_some(encoded));
                let is_new = write.2.is_some() && writes.iter().all(|(earlier, ..)| *earlier < t);
                assert_eq!(all.push(t, write.1, write.2.as_deref(), &mut memory), is_new);
                assert!(!all.push(t, write.1, write.2.as_deref(), &mut memory));
                for _ in 0..2 {
                    if writes[open..].last() != Some(&write) {
                        writes.push(write.clone());
                    }
                    let bytes: usize = writes[open..].iter().flat_map(|write| &write.2).map(Vec::len).sum();
                    if writes.len() - open == 32 || bytes >= 16 << 10 {
                        open = writes.len();
                    }
                }
                let at = random.random_range(0..=now) * 10;
                let expected = writes.iter().rev().take(RECENT_ENTRIES).find(|write| write.0 == at);
                assert_eq!(all.recent_at(at).as_deref(), expected.and_then(|write| write.2.as_deref()));
            }
            let sealed = all.sealed.iter().map(|piece| piece.memory() + size_of::<Piece>() + 16);
            assert_eq!(memory, sealed.sum::<usize>() + all.open_memory());
            for count in [0, 1, 63, 64, 65, 300, usize::MAX] {
                let (expected, mut visited) = (&writes[writes.len().saturating_sub(count)..], Vec::new());
                all.visit_last(count, ANY_TIME, |e, bytes| {
                    visited.push((e.t, e.start, bytes.map(<[u8]>::to_vec)))
                });
                assert!(visited == expected, "seed {seed}, the last {count}");
                assert!(
                    all.last_entries(count).map(|entry| entry.t).eq(expected.iter().map(|write| write.0))
                );
            }
            let sample = |(t, start, bytes): &(i64, i64, Option<Vec<u8>>)| {
                (*t, bytes.as_deref().map(|bytes| HistogramSample { t: *t, start: *start, h: decode(bytes) }))
            };
            let mut by_time = BTreeMap::new();
            by_time.extend(writes.iter().map(sample));
            let ranges = (0..20).map(|_| random.random_range(0..1400) * 5).map(|from| (from, from + 900));
            for range in ranges.chain([ANY_TIME, (640, 640), (1, i64::MAX)]) {
                let mut expected =
                    Vec::from_iter(by_time.range(range.0..=range.1).filter_map(|(_, s)| s.clone()));
                if let Some(first) = expected.first_mut().filter(|_| range != ANY_TIME) {
                    let previous = by_time.range(..range.0).next_back().and_then(|(_, s)| s.as_ref());
                    first.h.reset_hint = first.h.hint_after(previous.map(|sample| &sample.h));
                }
                let mut read = Vec::new();
                all.read(range, &mut read);
                assert!(read == expected, "seed {seed}, {range:?}");
            }
        }
    }
}

//! Native histograms of one series, stored in their received encoding.
//!
//! Constraint: entries are in WAL order, and the later of two entries for a timestamp wins. An entry without bytes
//! marks the histogram at that time as replaced by a float.

use std::sync::Arc;

use sextant_model::{Histogram, HistogramSample, varint};

/// A piece becomes immutable at this many entries or bytes, so that a reader copies only the open piece.
const PIECE_ENTRIES: usize = 32;
const PIECE_BYTES: usize = 16 << 10;
/// Entries are not sorted, so a lookup for each write must not read them all.
const RECENT_ENTRIES: usize = 512;

#[derive(Clone, Copy, Debug)]
struct Entry {
    t: i64,
    start: i64,
    at: u32,
    /// `u32::MAX` if the histogram was removed.
    len: u32,
}

#[derive(Clone, Debug, Default)]
struct Piece {
    entries: Vec<Entry>,
    bytes: Vec<u8>,
}

/// The encoded native histograms of one series.
#[derive(Clone, Debug, Default)]
pub(crate) struct Histograms {
    sealed: Vec<Arc<Piece>>,
    open: Piece,
    newest: Option<i64>,
    /// The [`super::tenant::Rows::arrival_ms`] of the last entry.
    pub(crate) arrival_ms: i64,
}

impl Piece {
    fn memory(&self) -> usize {
        self.entries.capacity() * size_of::<Entry>() + self.bytes.capacity()
    }

    fn encoded(&self, e: &Entry) -> Option<&[u8]> {
        if e.len == u32::MAX {
            return None;
        }
        self.bytes.get(e.at as usize..)?.get(..e.len as usize)
    }
}

impl Histograms {
    /// Adds an entry and updates `memory`. Returns whether it adds a histogram after the newest entry, and is thus
    /// known to be a new sample.
    pub(crate) fn push(&mut self, t: i64, start: i64, encoded: Option<&[u8]>, memory: &mut usize) -> bool {
        if let Some(e) = self.open.entries.last()
            && (e.t, e.start) == (t, start)
            && self.open.encoded(e) == encoded
        {
            return false;
        }
        let before = self.open.memory();
        let at = self.open.bytes.len() as u32;
        let len = encoded.map_or(u32::MAX, |b| b.len() as u32);
        self.open.bytes.extend_from_slice(encoded.unwrap_or_default());
        self.open.entries.push(Entry { t, start, at, len });
        *memory += self.open.memory() - before;
        let new = encoded.is_some() && self.newest.is_none_or(|n| t > n);
        self.newest = self.newest.max(Some(t));
        if self.open.entries.len() >= PIECE_ENTRIES || self.open.bytes.len() >= PIECE_BYTES {
            let mut piece = std::mem::take(&mut self.open);
            let before = piece.memory();
            piece.entries.shrink_to_fit();
            piece.bytes.shrink_to_fit();
            *memory = (*memory + piece.memory() + size_of::<Piece>() + 24).saturating_sub(before);
            self.sealed.push(Arc::new(piece));
        }
        new
    }

    /// The newest timestamp of any entry.
    pub(crate) fn newest(&self) -> Option<i64> {
        self.newest
    }

    /// The histogram at a time, if it is among the [`RECENT_ENTRIES`].
    pub(crate) fn recent_at(&self, t: i64) -> Option<&[u8]> {
        self.newest.filter(|newest| t <= *newest)?;
        self.latest_first().take(RECENT_ENTRIES).find(|(at, _)| *at == t)?.1
    }

    /// The entries in the reverse order of their writes.
    pub(crate) fn latest_first(&self) -> impl Iterator<Item = (i64, Option<&[u8]>)> {
        self.latest_with_starts().map(|(t, _, encoded)| (t, encoded))
    }

    /// [`Self::latest_first`], with the start after each timestamp.
    pub(crate) fn latest_with_starts(&self) -> impl Iterator<Item = (i64, i64, Option<&[u8]>)> {
        let pieces = self.sealed.iter().map(Arc::as_ref).chain([&self.open]);
        pieces.flat_map(|piece| piece.entries.iter().map(|e| (e.t, e.start, piece.encoded(e)))).rev()
    }

    /// Appends the histograms within a range, sorted by time.
    pub(crate) fn read(&self, range: (i64, i64), out: &mut Vec<HistogramSample>) {
        let pieces = self.sealed.iter().map(Arc::as_ref).chain([&self.open]);
        let mut entries: Vec<(Entry, Option<&[u8]>)> = pieces
            .flat_map(|p| p.entries.iter().map(move |e| (*e, p.encoded(e))))
            .filter(|(e, _)| range.0 <= e.t && e.t <= range.1)
            .collect();
        if !entries.windows(2).all(|w| w[0].0.t < w[1].0.t) {
            entries.sort_by_key(|(e, _)| e.t);
        }
        let first = out.len();
        for (i, (e, encoded)) in entries.iter().enumerate() {
            let is_last = entries.get(i + 1).is_none_or(|(next, _)| next.t != e.t);
            if let Some(encoded) = encoded.filter(|_| is_last) {
                out.push(HistogramSample { t: e.t, start: e.start, h: decode(encoded) });
            }
        }
        // A read of the full range returns the reset hints as they were sent.
        if range.0 > i64::MIN
            && let Some(first) = out.get_mut(first)
        {
            first.h.reset_hint = first.h.hint_after(self.last_before(range.0).as_ref());
        }
    }

    /// The last histogram before a time.
    fn last_before(&self, t: i64) -> Option<Histogram> {
        let pieces = self.sealed.iter().map(Arc::as_ref).chain([&self.open]);
        let entries = pieces.flat_map(|p| p.entries.iter().map(move |e| (e.t, p.encoded(e))));
        // The last entry for a timestamp wins, and may mark the histogram as removed.
        let last = entries.filter(|(at, _)| *at < t).max_by_key(|(at, _)| *at);
        last.and_then(|(_, encoded)| encoded).map(decode)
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

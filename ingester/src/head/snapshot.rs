//! Snapshots of a series, taken under the lock and decoded outside it. Compressed data is shared, and the rest is copied.

use std::sync::Arc;

use sextant_model::{Labels, NO_START, SeriesBuf};
use sextant_shard::chunk::{Chunk, ChunkBuf, ChunkSet};

use super::{
    histograms::Histograms,
    series::{BESIDE, DELTA, HISTOGRAMS, STARTS, SeriesRef},
    side::Side,
    starts::Starts,
    tenant::Rows,
};

/// A point-in-time view of one series.
pub(crate) struct Snapshot {
    pub(crate) labels: Labels,
    chunks: Option<Arc<Vec<Arc<Chunk>>>>,
    slot: u16,
    plain_t: Vec<i64>,
    plain_v: Vec<f64>,
    side: Option<Side>,
    histograms: Option<Histograms>,
    starts: Option<Starts>,
    /// Deleted time ranges.
    deleted: Vec<(i64, i64)>,
}

/// Read buffers, reused across series.
#[derive(Default)]
pub(crate) struct ReadBuf {
    chunk: ChunkBuf,
    side: Vec<(i64, Option<u64>)>,
    merged_t: Vec<i64>,
    merged_v: Vec<f64>,
}

impl Snapshot {
    /// Takes a snapshot of a series. Plain values outside the range are not copied.
    pub(crate) fn take(rows: &Rows, series: SeriesRef, labels: Labels, range: (i64, i64)) -> Self {
        let place = rows.table.place(series);
        let mut snapshot = Self {
            labels,
            chunks: None,
            slot: 0,
            plain_t: Vec::new(),
            plain_v: Vec::new(),
            side: None,
            histograms: None,
            starts: None,
            deleted: rows.deleted(series),
        };
        if let Some((group, slot)) = place.group() {
            let group = &rows.groups[group as usize].group;
            snapshot.slot = slot;
            if !group.chunks().is_empty() {
                snapshot.chunks = Some(group.chunks().clone());
            }
            (snapshot.plain_t, snapshot.plain_v) = group.plain_columns(slot as usize, range);
        }
        if place.has(BESIDE) {
            snapshot.side = rows.sides.get(&series).cloned();
        }
        if place.has(HISTOGRAMS) {
            snapshot.histograms = rows.histograms.get(&series).cloned();
        }
        if place.has(STARTS) {
            snapshot.starts = rows.starts(series).cloned();
        }
        snapshot
    }

    /// Replaces the contents of `out` with the samples within the range.
    pub(crate) fn read(&self, range: (i64, i64), buf: &mut ReadBuf, out: &mut SeriesBuf) {
        self.read_with(self.chunks_within(range), range, buf, out);
    }

    /// Adds the series to `out` with its samples within the range. `rest` is a buffer.
    pub(crate) fn read_chunks(
        self,
        range: (i64, i64),
        buf: &mut ReadBuf,
        rest: &mut SeriesBuf,
        out: &mut ChunkSet,
    ) {
        let chunks = self.chunks_within(range);
        // Side entries and deletions override the values in chunks.
        let is_final = self.side.is_none() && self.deleted.is_empty();
        let mut added = 0;
        for chunk in chunks.iter().take(if is_final { ChunkSet::CHUNKS_MAX } else { 0 }) {
            let start = self.starts.as_ref().map_or(Some(NO_START), |starts| starts.common(chunk.range()));
            let Some(start) = start else { break };
            out.push_chunk(chunk, self.slot.into(), range, start, &mut buf.chunk);
            added += 1;
        }
        self.read_with(&chunks[added..], range, buf, rest);
        out.end_series(self.labels, rest);
    }

    fn chunks_within(&self, range: (i64, i64)) -> &[Arc<Chunk>] {
        let chunks = self.chunks.as_deref().map_or(&[][..], Vec::as_slice);
        let chunks = &chunks[chunks.partition_point(|chunk| chunk.range().1 < range.0)..];
        &chunks[..chunks.partition_point(|chunk| chunk.range().0 <= range.1)]
    }

    /// Like [`Self::read`], but of the group's chunks it decodes only the given ones.
    fn read_with(&self, chunks: &[Arc<Chunk>], range: (i64, i64), buf: &mut ReadBuf, out: &mut SeriesBuf) {
        out.clear();
        for chunk in chunks {
            chunk.read(self.slot as usize, range, &mut buf.chunk, &mut out.t, &mut out.v);
        }
        out.t.extend_from_slice(&self.plain_t);
        out.v.extend_from_slice(&self.plain_v);
        if let Some(side) = &self.side {
            side.read(range, &mut buf.chunk, &mut buf.side);
            overlay(out, buf);
        }
        if let Some(histograms) = &self.histograms {
            histograms.read(range, &mut out.h);
        }
        if let Some(starts) = &self.starts {
            starts.read(&out.t, &mut out.start);
            if out.start.iter().all(|&s| s == NO_START) {
                out.start.clear();
            }
        }
        if !self.deleted.is_empty() {
            out.remove(&self.deleted);
        }
    }
}

/// Merges the side entries in `buf` into `out`. Side entries win on equal timestamps.
fn overlay(out: &mut SeriesBuf, buf: &mut ReadBuf) {
    let ReadBuf { side, merged_t, merged_v, .. } = buf;
    merged_t.clear();
    merged_v.clear();
    let mut i = 0;
    for &(t, bits) in side.iter() {
        let upto = i + out.t[i..].partition_point(|&x| x < t);
        merged_t.extend_from_slice(&out.t[i..upto]);
        merged_v.extend_from_slice(&out.v[i..upto]);
        i = upto + usize::from(out.t.get(upto) == Some(&t));
        if let Some(bits) = bits {
            merged_t.push(t);
            merged_v.push(f64::from_bits(bits));
        }
    }
    merged_t.extend_from_slice(&out.t[i..]);
    merged_v.extend_from_slice(&out.v[i..]);
    std::mem::swap(&mut out.t, merged_t);
    std::mem::swap(&mut out.v, merged_v);
}

/// Whether a series has any sample. A delta series can have a group slot but no sample, if all its increments were too
/// late.
pub(crate) fn has_any_sample(rows: &Rows, series: SeriesRef, buf: &mut (ReadBuf, SeriesBuf)) -> bool {
    let place = rows.table.place(series);
    if place.has(DELTA) || rows.is_cut(series) {
        return has_samples(rows, series, (i64::MIN, i64::MAX), buf);
    }
    place.group().is_some() || place.has(HISTOGRAMS)
}

/// Whether a series has a sample within the range. Checks row masks first, and decodes only at the ends of the range.
pub(crate) fn has_samples(
    rows: &Rows,
    series: SeriesRef,
    range: (i64, i64),
    buf: &mut (ReadBuf, SeriesBuf),
) -> bool {
    let place = rows.table.place(series);
    let simple = !place.has(BESIDE | HISTOGRAMS) && !rows.is_cut(series);
    if simple {
        let Some((group, slot)) = place.group() else { return false };
        let group = &rows.groups[group as usize].group;
        if group.plain_values(slot as usize, range).next().is_some() {
            return true;
        }
        let inside = |c: &&Arc<Chunk>| range.0 <= c.range().0 && c.range().1 <= range.1;
        if group.chunks().iter().filter(inside).any(|c| c.mask(slot as usize) != 0) {
            return true;
        }
        let cut = |c: &Arc<Chunk>| {
            let (first, last) = c.range();
            first <= range.1 && last >= range.0 && !inside(&c)
        };
        if !group.chunks().iter().any(cut) {
            return false;
        }
    }
    Snapshot::take(rows, series, Labels::empty(), range).read(range, &mut buf.0, &mut buf.1);
    !buf.1.is_empty()
}

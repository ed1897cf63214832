//! Merges series sets from blocks and heads, deduplicating series and timestamps. The last write wins.

use std::{
    cmp::Ordering,
    collections::{BinaryHeap, binary_heap::PeekMut},
};

use sextant_model::{HistogramSample, Labels, NO_START, SeriesBuf, SeriesSet};

use crate::{SAMPLE_BYTES, histogram_memory, order};

/// The samples of one series from one source.
#[derive(Clone, Copy, Default)]
pub struct Part<'a> {
    pub t: &'a [i64],
    pub v: &'a [f64],
    /// Empty, or parallel to `t`.
    pub start: &'a [i64],
    pub h: &'a [HistogramSample],
}

impl<'a> Part<'a> {
    #[inline]
    pub fn of(set: &'a SeriesSet, i: usize) -> Self {
        let (t, v) = set.floats(i);
        Self { t, v, start: set.starts(i), h: set.histograms(i) }
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.t.is_empty() && self.h.is_empty()
    }

    /// The samples from `first` to `last`, inclusive.
    #[inline]
    pub fn within(&self, (first, last): (i64, i64)) -> Self {
        if first <= self.first() && self.last() <= last {
            return *self;
        }
        let end = self.t.partition_point(|t| *t <= last);
        let floats = self.t[..end].partition_point(|t| *t < first)..end;
        let h = &self.h[..self.h.partition_point(|h| h.t <= last)];
        Self {
            t: &self.t[floats.clone()],
            v: &self.v[floats.clone()],
            start: self.start.get(floats).unwrap_or_default(),
            h: &h[h.partition_point(|h| h.t < first)..],
        }
    }

    /// Upper bound on the size of a copy, in bytes.
    pub fn memory(&self) -> usize {
        self.t.len() * SAMPLE_BYTES + self.h.iter().map(histogram_memory).sum::<usize>()
    }

    #[inline]
    pub fn first(&self) -> i64 {
        let float = self.t.first().copied().unwrap_or(i64::MAX);
        self.h.first().map_or(float, |h| float.min(h.t))
    }

    #[inline]
    pub fn last(&self) -> i64 {
        let float = self.t.last().copied().unwrap_or(i64::MIN);
        self.h.last().map_or(float, |h| float.max(h.t))
    }
}

/// Merges sets, each with a priority. For the same series and timestamp, the sample with the higher priority wins, even
/// if one is a float and the other a histogram. Ties go to the later set. A block's priority is
/// [`sextant_storage::BlockMeta::priority`]. Unflushed data is newer than all blocks and uses `u64::MAX`.
///
/// The caller's limits must keep the result below 2^32 samples.
pub fn merge_series_sets(sets: Vec<(u64, SeriesSet)>) -> SeriesSet {
    let mut sets: Vec<(u64, SeriesSet)> = sets.into_iter().filter(|(_, s)| !s.is_empty()).collect();
    if sets.len() <= 1 {
        return sets.pop().map_or_else(SeriesSet::new, |(_, s)| s);
    }
    sets.sort_by_key(|(priority, _)| *priority);
    let sets: Vec<SeriesSet> = sets.into_iter().map(|(_, s)| s).collect();
    let mut out = SeriesSet::new();
    out.t.reserve(sets.iter().map(|s| s.t.len()).sum());
    out.v.reserve(sets.iter().map(|s| s.v.len()).sum());
    let mut heap: BinaryHeap<Head<'_>> =
        sets.iter().enumerate().map(|(set, s)| Head { labels: &s.labels[0], set, at: 0 }).collect();
    let mut parts: Vec<Part<'_>> = Vec::new();
    let mut buf = SeriesBuf::default();
    while let Some(&Head { labels, .. }) = heap.peek() {
        // The heap yields equal labels in set order, which is priority order.
        parts.clear();
        while let Some(mut head) = heap.peek_mut()
            && (parts.is_empty() || head.labels == labels)
        {
            parts.push(Part::of(&sets[head.set], head.at));
            match sets[head.set].labels.get(head.at + 1) {
                Some(next) => (head.labels, head.at) = (next, head.at + 1),
                None => _ = PeekMut::pop(head),
            }
        }
        if parts.windows(2).all(|p| !p[0].is_empty() && p[0].last() < p[1].first()) {
            append(&mut out, labels, &parts);
            continue;
        }
        if let Some(by_time) = disjoint(&parts) {
            append(&mut out, labels, &by_time);
            continue;
        }
        buf.clear();
        merge_parts(&parts, &mut buf);
        append(&mut out, labels, &[Part { t: &buf.t, v: &buf.v, start: &buf.start, h: &buf.h }]);
    }
    out
}

/// The next series of a set.
struct Head<'a> {
    labels: &'a Labels,
    set: usize,
    at: usize,
}

impl Ord for Head<'_> {
    /// Reversed, so that the max-heap yields the smallest labels and set first.
    fn cmp(&self, other: &Self) -> Ordering {
        order::compare(other.labels.as_bytes(), self.labels.as_bytes()).then(other.set.cmp(&self.set))
    }
}

impl PartialOrd for Head<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Head<'_> {}

/// Appends a series that consists of `parts`, which follow each other in time.
fn append(out: &mut SeriesSet, labels: &Labels, parts: &[Part<'_>]) {
    out.labels.push(labels.clone());
    for p in parts {
        let before = out.t.len();
        out.t.extend_from_slice(p.t);
        out.v.extend_from_slice(p.v);
        if !p.start.is_empty() {
            out.start.resize(before, NO_START);
            out.start.extend_from_slice(p.start);
        } else if !out.start.is_empty() {
            out.start.resize(out.t.len(), NO_START);
        }
        if !p.h.is_empty() {
            out.h_offsets.resize(out.labels.len(), out.h.len() as u32);
            out.h.extend_from_slice(p.h);
        }
    }
    out.offsets.push(out.t.len() as u32);
    if !out.h_offsets.is_empty() {
        out.h_offsets.push(out.h.len() as u32);
    }
}

/// The parts in time order, unless they overlap.
fn disjoint<'a>(parts: &[Part<'a>]) -> Option<Vec<Part<'a>>> {
    let mut by_time: Vec<Part<'a>> = parts.iter().filter(|p| !p.is_empty()).copied().collect();
    by_time.sort_by_key(Part::first);
    by_time.windows(2).all(|p| p[0].last() < p[1].first()).then_some(by_time)
}

/// Merges the parts of one series, given in ascending priority, into an empty buffer.
pub fn merge_parts(parts: &[Part<'_>], out: &mut SeriesBuf) {
    if let Some(by_time) = disjoint(parts) {
        for p in by_time {
            put_floats(out, p.t, p.v, p.start);
            out.h.extend_from_slice(p.h);
        }
        return;
    }
    if parts.iter().all(|p| p.h.is_empty()) {
        let mut older = SeriesBuf::default();
        for p in parts {
            std::mem::swap(out, &mut older);
            out.clear();
            merge_floats(&older, p, out);
        }
        return;
    }
    merge_kinds(parts, out);
}

fn put_floats(out: &mut SeriesBuf, t: &[i64], v: &[f64], start: &[i64]) {
    if !start.is_empty() {
        out.start.resize(out.t.len(), NO_START);
        out.start.extend_from_slice(start);
    } else if !out.start.is_empty() {
        out.start.resize(out.t.len() + t.len(), NO_START);
    }
    out.t.extend_from_slice(t);
    out.v.extend_from_slice(v);
}

/// Merges by copying runs from both sides. For equal timestamps, the newer sample wins.
fn merge_floats(older: &SeriesBuf, newer: &Part<'_>, out: &mut SeriesBuf) {
    let slice = |start: &[i64], r: std::ops::Range<usize>| -> std::ops::Range<usize> {
        if start.is_empty() { 0..0 } else { r }
    };
    let (mut a, mut b) = (0, 0);
    while a < older.t.len() && b < newer.t.len() {
        let a_end = a + older.t[a..].partition_point(|t| *t < newer.t[b]);
        put_floats(out, &older.t[a..a_end], &older.v[a..a_end], &older.start[slice(&older.start, a..a_end)]);
        a = a_end;
        let Some(&bound) = older.t.get(a) else { break };
        let b_end = b + newer.t[b..].partition_point(|t| *t <= bound);
        put_floats(out, &newer.t[b..b_end], &newer.v[b..b_end], &newer.start[slice(newer.start, b..b_end)]);
        if b_end > b && newer.t[b_end - 1] == bound {
            a += 1;
        }
        b = b_end;
    }
    let (a_end, b_end) = (older.t.len(), newer.t.len());
    put_floats(out, &older.t[a..], &older.v[a..], &older.start[slice(&older.start, a..a_end)]);
    put_floats(out, &newer.t[b..], &newer.v[b..], &newer.start[slice(newer.start, b..b_end)]);
}

/// General case: sorts all samples by time and priority and keeps the last for each timestamp.
fn merge_kinds(parts: &[Part<'_>], out: &mut SeriesBuf) {
    let mut all: Vec<(i64, usize, bool, usize)> = Vec::new();
    for (priority, p) in parts.iter().enumerate() {
        all.extend(p.t.iter().enumerate().map(|(k, &t)| (t, priority, false, k)));
        all.extend(p.h.iter().enumerate().map(|(k, h)| (h.t, priority, true, k)));
    }
    all.sort_unstable();
    for (i, &(t, priority, histogram, k)) in all.iter().enumerate() {
        if all.get(i + 1).is_some_and(|next| next.0 == t) {
            continue;
        }
        let p = &parts[priority];
        if histogram {
            out.h.push(p.h[k].clone());
        } else {
            let start = if p.start.is_empty() { &[][..] } else { &p.start[k..=k] };
            put_floats(out, &p.t[k..=k], &p.v[k..=k], start);
        }
    }
}

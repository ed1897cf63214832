//! Detects duplicate rows in a stream.
//!
//! Only rows with the same timestamp can be duplicates. Rows mostly arrive in order, so few parts of earlier batches
//! overlap a new batch in time. Those parts are found by scanning from the newest, and searched by timestamp. That is
//! too slow for a stream with unordered rows or many rows per timestamp, so such a stream keeps a hash of each row
//! instead. Both methods find the same duplicates.

use std::{ops::Range, sync::Arc};

use foldhash::fast::RandomState;
use hashbrown::HashSet;
use sextant_shard::LogBatch;
use xxhash_rust::xxh3::Xxh3Default;

use super::Held;

/// Limits of the timestamp search: earlier parts checked per new part, and rows with the same timestamp.
const PARTS_MAX: usize = 32;
const ROWS_MAX: usize = 16;

/// A stream's rows in a batch.
pub(super) struct Part {
    /// Index of the batch.
    batch: u32,
    rows: Range<u32>,
    /// The newest timestamp in this part and all earlier ones.
    newest: i64,
}

/// A stream's index for duplicate detection.
pub(super) enum Known {
    /// The rows of each part are sorted by time.
    Parts(Vec<Part>),
    Hashes(HashSet<u128, RandomState>),
}

impl Default for Known {
    fn default() -> Self {
        Self::Parts(Vec::new())
    }
}

/// The retained batches, followed by the current one.
#[derive(Clone, Copy)]
pub(super) struct Batches<'a> {
    pub held: &'a [Held],
    pub now: &'a LogBatch,
}

impl<'a> Batches<'a> {
    fn get(self, batch: u32) -> &'a LogBatch {
        self.held.get(batch as usize).map_or(self.now, |held| Arc::as_ref(&held.batch))
    }
}

/// The identity of a row within its stream.
pub(super) fn content(batch: &LogBatch, row: u32) -> u128 {
    let mut hash = Xxh3Default::new();
    let time = if batch.is_untimed(row) { 0 } else { batch.timestamp(row) };
    hash.update(&time.to_le_bytes());
    hash.update(batch.line_bytes(row));
    for part in batch.metadata(row).flat_map(|(name, value)| [name, value]) {
        hash.update(&[0xff]);
        hash.update(part.as_bytes());
    }
    hash.digest128()
}

fn is_equal(a: (&LogBatch, u32), b: (&LogBatch, u32)) -> bool {
    a.0.line_bytes(a.1) == b.0.line_bytes(b.1) && a.0.metadata(a.1).eq(b.0.metadata(b.1))
}

/// Whether rows can be found by timestamp: they have their own, are sorted, and few share one.
fn is_in_order(batch: &LogBatch, rows: Range<u32>) -> bool {
    let (mut before, mut equal) = (i64::MIN, 0);
    rows.into_iter().all(|row| {
        let t = batch.timestamp(row);
        equal = if t == before { equal + 1 } else { 0 };
        let is_next = t >= before && equal < ROWS_MAX && !batch.is_untimed(row);
        before = t;
        is_next
    })
}

impl Known {
    /// Adds a stream's rows from the current batch. Returns the duplicate rows, sorted, and the memory added in bytes.
    /// The caller must retain the batch if any row is new.
    pub(super) fn add(&mut self, batches: Batches<'_>, rows: Range<u32>) -> (Vec<u32>, usize) {
        let batch = batches.now;
        let mut memory = 0;
        if let Self::Parts(parts) = self {
            let reaching =
                if is_in_order(batch, rows.clone()) { reaching(parts, batches, &rows) } else { None };
            if let Some(reaching) = reaching {
                let again = |row: &u32| {
                    has_before(batch, rows.start, *row)
                        || reaching.iter().any(|part| has(batches, part, *row))
                };
                let repeated: Vec<u32> = rows.clone().filter(again).collect();
                if repeated.len() == rows.len() {
                    return (repeated, 0);
                }
                let newest = batch.timestamp(rows.end - 1).max(parts.last().map_or(i64::MIN, |p| p.newest));
                parts.push(Part { batch: batches.held.len() as u32, rows, newest });
                return (repeated, size_of::<Part>());
            }
            let all = parts.iter().flat_map(|p| p.rows.clone().map(|row| content(batches.get(p.batch), row)));
            let hashes: HashSet<u128, RandomState> = all.collect();
            memory += hashes.len() * 20;
            *self = Self::Hashes(hashes);
        }
        let Self::Hashes(hashes) = self else { return (Vec::new(), 0) };
        memory += rows.len() * 20;
        (rows.filter(|row| !hashes.insert(content(batch, *row))).collect(), memory)
    }
}

/// The parts that overlap the new rows in time, or `None` if there are too many to check.
fn reaching<'p>(parts: &'p [Part], batches: Batches<'_>, rows: &Range<u32>) -> Option<Vec<&'p Part>> {
    let (first, last) = (batches.now.timestamp(rows.start), batches.now.timestamp(rows.end - 1));
    let mut found = Vec::new();
    for (n, part) in parts.iter().rev().take_while(|p| p.newest >= first).enumerate() {
        if n == PARTS_MAX {
            return None;
        }
        let batch = batches.get(part.batch);
        if batch.timestamp(part.rows.start) <= last && batch.timestamp(part.rows.end - 1) >= first {
            found.push(part);
        }
    }
    Some(found)
}

/// Whether a row of the current batch is in an earlier part.
fn has(batches: Batches<'_>, part: &Part, row: u32) -> bool {
    let (batch, t) = (batches.get(part.batch), batches.now.timestamp(row));
    let (mut from, mut to) = (part.rows.start, part.rows.end);
    while from < to {
        let middle = from + (to - from) / 2;
        if batch.timestamp(middle) < t { from = middle + 1 } else { to = middle }
    }
    let mut same = (from..part.rows.end).take_while(|other| batch.timestamp(*other) == t);
    same.any(|other| is_equal((batch, other), (batches.now, row)))
}

/// Whether a row duplicates one of the rows with the same timestamp just before it.
fn has_before(batch: &LogBatch, start: u32, row: u32) -> bool {
    let t = batch.timestamp(row);
    let mut same = (start..row).rev().take_while(|other| batch.timestamp(*other) == t);
    same.any(|other| is_equal((batch, other), (batch, row)))
}

#[cfg(test)]
mod tests {
    use sextant_shard::{LogBatchBuilder, LogBatchHeader};

    use super::*;
    use crate::head::logs::{LogRows, SealedLines};

    /// Batches of one stream, twice in each, with rows of few different times and texts.
    fn batches(seed: u64, is_in_order: bool) -> Vec<LogBatch> {
        let mut state = seed;
        let mut below = |n: u64| {
            state = state.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
            (state >> 33) % n
        };
        let batch = |i: u64| {
            let mut b = LogBatchBuilder::default();
            let sets = [None, Some(b.set([("a", "1")])), Some(b.set([("a", "2")]))];
            for _ in 0..2 {
                b.stream(b"\x01a\x01b");
                let mut t = (i * 5) as i64;
                for _ in 0..=below(12) {
                    t = if is_in_order { t + below(3) as i64 } else { below(200) as i64 };
                    b.row(t, ["x", "y"][below(2) as usize], sets[below(3) as usize]);
                }
            }
            let header = LogBatchHeader { tenant: "t", write_id: u128::from(i), now_ms: 0, max_streams: 0 };
            LogBatch::parse(b.finish(&header)).unwrap()
        };
        (0..60).map(batch).collect()
    }

    #[test]
    fn each_row_is_kept_once() {
        for seed in 0..40 {
            let mut rows = LogRows::default();
            let (mut kept, mut seen) = (Vec::new(), std::collections::HashSet::new());
            for batch in batches(seed, seed % 4 != 0) {
                let row = |row: u32| {
                    let metadata: Vec<_> = batch.metadata(row).map(|(_, v)| v.to_owned()).collect();
                    (batch.timestamp(row), batch.lines().get(row).to_owned(), metadata)
                };
                kept.push((0..batch.rows()).filter(|r| seen.insert(row(*r))).collect::<Vec<u32>>());
                rows.apply(batch, &Default::default(), &SealedLines::default(), 0);
            }
            let found = rows.held.iter().map(|held| {
                let ranges = held.streams.iter().flat_map(|s| s.ranges());
                ranges.flatten().collect::<Vec<u32>>()
            });
            // A batch without a new row is not held.
            kept.retain(|rows| !rows.is_empty());
            assert_eq!(found.collect::<Vec<_>>(), kept, "seed {seed}");
            assert_eq!(rows.rows as usize, seen.len());
            let is_search = matches!(rows.streams[0].known, Known::Parts(_));
            assert_eq!(is_search, seed % 4 != 0, "seed {seed}");
        }
    }
}

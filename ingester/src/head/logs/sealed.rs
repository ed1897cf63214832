//! Remembers the last log lines of sealed generations, to detect duplicates.
//!
//! A restarted sender resumes from its last saved position, so it resends some lines in different requests. `known`
//! detects these within a generation; this module detects them after a seal.
//!
//! Constraint: the state is a deterministic function of the WAL, so every replica skips the same rows.
//!
//! A deleted line is not a duplicate if it is sent again. Each deletion is therefore stored with the last generation
//! sealed before it.

use std::{collections::VecDeque, ops::Range};

use bytes::Bytes;
use foldhash::fast::RandomState;
use hashbrown::{HashMap, HashSet};
use sextant_model::Labels;
use sextant_shard::{DeleteRequest, LineDeletion, LogBatch};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::{LogRows, known::content};

/// How long a line is remembered, by the clocks of the batches.
const REMEMBERED_MS: i64 = 3_600_000;

/// Maximum lines remembered per shard, keeping the latest. Costs 0.7 MB, and 5 ms per seal.
const LINES_MAX: usize = 1 << 15;

/// Lines of one generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sealed {
    /// The newest batch clock at the time of the seal.
    pub at_ms: i64,
    /// Each stream's hash and newest timestamp in nanoseconds, sorted.
    pub streams: Vec<(u64, i64)>,
    /// Line hashes.
    pub hashes: Vec<u64>,
    /// Log deletions applied after this generation was sealed, and before the next one was.
    pub deletions: Vec<DeleteRequest>,
}

/// Hashes of the last lines of recently sealed generations.
#[derive(Clone, Debug, Default)]
pub(crate) struct SealedLines {
    generations: VecDeque<Sealed>,
    hashes: HashSet<u64, RandomState>,
    /// Each stream's newest timestamp. Most incoming lines are newer, and need no further lookup.
    newest: HashMap<u64, i64, RandomState>,
}

/// The seed for the hashes of a tenant's lines.
pub(crate) fn seed_of(tenant: &str) -> u64 {
    xxh3_64_with_seed(tenant.as_bytes(), xxh3_64(&[0; 16]))
}

fn seed_of_stream(tenant: u64, labels: &[u8]) -> u64 {
    xxh3_64_with_seed(labels, tenant)
}

fn hash(stream: u64, batch: &LogBatch, row: u32) -> u64 {
    stream ^ content(batch, row) as u64
}

impl SealedLines {
    /// Returns a stream's rows that are duplicates, sorted. `tenant` comes from [`seed_of`].
    pub(super) fn find(&self, tenant: u64, labels: &[u8], batch: &LogBatch, rows: Range<u32>) -> Vec<u32> {
        if self.is_empty() {
            return Vec::new();
        }
        let stream = seed_of_stream(tenant, labels);
        let Some(&newest) = self.newest.get(&stream) else { return Vec::new() };
        let old = rows.filter(|row| batch.timestamp(*row) <= newest || batch.is_untimed(*row));
        let mut known: Vec<u32> =
            old.filter(|row| self.hashes.contains(&hash(stream, batch, *row))).collect();
        if !known.is_empty() && self.has_deletions() {
            self.without_deleted(&mut known, stream, labels, batch);
        }
        known
    }

    /// Removes from `known` the rows that were deleted after they were last remembered.
    fn without_deleted(&self, known: &mut Vec<u32>, stream: u64, labels: &[u8], batch: &LogBatch) {
        let labels = Labels::from_trusted(Bytes::copy_from_slice(labels));
        let tenant = batch.header().tenant;
        let mut deletions = Vec::new();
        for (at, generation) in self.generations.iter().enumerate() {
            for d in generation.deletions.iter().filter(|d| d.tenant.as_str() == tenant) {
                let meant = LineDeletion::of(&d.selectors, (d.start, d.end), &labels);
                deletions.extend(meant.into_iter().map(|meant| (at, meant)));
            }
        }
        if deletions.is_empty() {
            return;
        }
        let lines = batch.lines();
        known.retain(|&row| {
            let (t, line, set) = (batch.timestamp(row), lines.get(row), batch.set_of(row));
            // The first arrival time of an untimed row is unknown, so any deletion in its stream may have removed it.
            let is_untimed = batch.is_untimed(row);
            let last = deletions.iter().rev().find(|(_, d)| is_untimed || d.has(t, line, batch.set(set)));
            let Some((deleted, _)) = last else { return true };
            let hash = hash(stream, batch, row);
            self.generations.iter().skip(deleted + 1).any(|g| g.hashes.contains(&hash))
        });
    }

    /// Records a log deletion, so that the lines it matches are accepted if sent again.
    pub(crate) fn delete(&mut self, request: &DeleteRequest) {
        if let Some(last) = self.generations.back_mut() {
            last.deletions.push(request.clone());
        }
    }

    /// Whether any lines were deleted since the oldest remembered generation.
    pub(crate) fn has_deletions(&self) -> bool {
        self.generations.iter().any(|g| !g.deletions.is_empty())
    }

    /// Adds the last lines of a generation that is being sealed. `tenants` holds each tenant's [`seed_of`] and rows, in
    /// order.
    pub(crate) fn add(&mut self, at_ms: i64, tenants: &[(u64, &LogRows)]) {
        let (mut hashes, mut newest) = (Vec::new(), HashMap::<u64, i64, RandomState>::default());
        let share = LINES_MAX / tenants.len().max(1);
        for (tenant, rows) in tenants {
            rows.last(share, |labels, batch, rows| {
                let stream = seed_of_stream(*tenant, labels);
                hashes.extend(rows.clone().map(|row| hash(stream, batch, row)));
                if let Some(last) = rows.map(|row| batch.timestamp(row)).max() {
                    let known = newest.entry(stream).or_insert(last);
                    *known = last.max(*known);
                }
            });
        }
        let mut streams: Vec<_> = newest.into_iter().collect();
        streams.sort_unstable();
        self.put(Sealed { at_ms, streams, hashes, deletions: Vec::new() });
    }

    /// Adds the lines of a generation.
    pub(crate) fn put(&mut self, sealed: Sealed) {
        if !sealed.hashes.is_empty() {
            self.hashes.extend(&sealed.hashes);
            self.generations.push_back(sealed);
        }
        self.expire(i64::MIN);
    }

    /// Forgets old lines.
    pub(crate) fn expire(&mut self, now_ms: i64) {
        let oldest = now_ms.saturating_sub(REMEMBERED_MS);
        while let Some(first) = self.generations.front()
            && (first.at_ms < oldest || self.hashes.len() > LINES_MAX)
        {
            // Keep the last generation: `add` already limits its line count.
            if self.generations.len() == 1 && first.at_ms >= oldest {
                break;
            }
            self.generations.pop_front();
            // Rebuild the set, because a line that was deleted and resent is in several generations.
            self.hashes.clear();
            self.hashes.extend(self.generations.iter().flat_map(|g| &g.hashes));
        }
        self.newest.clear();
        for &(stream, last) in self.generations.iter().flat_map(|g| &g.streams) {
            let known = self.newest.entry(stream).or_insert(last);
            *known = last.max(*known);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.generations.is_empty()
    }

    /// Memory use in bytes.
    pub(crate) fn memory(&self) -> usize {
        let generations = self.generations.iter().map(|g| g.hashes.len() * 8 + g.streams.len() * 16);
        self.hashes.allocation_size() + self.newest.allocation_size() + generations.sum::<usize>()
    }

    /// The generations, oldest first.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Sealed> {
        self.generations.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_known_as_long_as_any_generation_has_it() {
        let mut lines = SealedLines::default();
        for (at_ms, hashes) in [(0, vec![1, 2]), (10, vec![1, 3])] {
            lines.put(Sealed { at_ms, hashes, ..Sealed::default() });
        }
        lines.expire(REMEMBERED_MS + 5);
        let mut known: Vec<u64> = lines.hashes.iter().copied().collect();
        known.sort_unstable();
        assert_eq!((lines.generations.len(), known), (1, vec![1, 3]));
    }
}

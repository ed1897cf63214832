//! Collects the chunks that some steps need, and merges them into requests.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use smallvec::SmallVec;

use super::ReadScheduler;
use crate::{
    BlockId, CHUNK_BYTES, ReadStats,
    block::{
        CacheKey, Objects,
        fetch::chunks_of,
        request::{GAP_CHUNKS, Purpose, Request, runs},
    },
};

/// Maximum chunks per request. A store serves several requests faster than a long one.
const RUN_CHUNKS: usize = 64;
/// A request is freed after its last step, so a small budget is split into at least this many.
const RUNS_MIN: usize = 4;
/// Opening more connections than this takes longer than a round trip, so wider gaps are read instead.
const RUNS_MAX: usize = 48;
/// The widest such gap. A request takes about as long as reading a megabyte.
const GAP_CHUNKS_MAX: u32 = 16;

/// The byte ranges that steps of a [`super::ReadPlan`] may read.
#[derive(Default)]
pub struct ReadRanges {
    pub(super) trusts_cache: bool,
    pub(super) is_deferred: bool,
    /// The size of the chunks in `wanted`.
    pub(super) bytes: usize,
    /// The requests of each step so far. Ranges are added to the last.
    pub(super) steps: Vec<Vec<Arc<Request>>>,
    /// The chunks that nobody has requested, with their positions in `steps`.
    wanted: BTreeMap<(BlockId, &'static str), (Objects, BTreeMap<u32, SmallVec<usize, 2>>)>,
}

impl ReadRanges {
    /// Whether to omit what is in the memory cache, or probably not needed. This ends when such guesses turn out wrong.
    pub fn trusts_cache(&self) -> bool {
        self.trusts_cache
    }

    /// Says that the ranges of this step, and of those after it, are not known yet.
    pub fn defer(&mut self) {
        self.is_deferred = true;
    }

    /// Whether to omit the bytes from which an entry of the cache was decoded.
    pub fn has_decoded(&self, objects: &Objects, key: &CacheKey) -> bool {
        self.trusts_cache && objects.cache().has(key)
    }

    pub fn add(
        &mut self,
        objects: &Objects,
        name: &'static str,
        ranges: impl IntoIterator<Item = Range<u64>>,
    ) {
        let (Ok(size), Some(step)) = (objects.size(name), self.steps.len().checked_sub(1)) else { return };
        let cache = objects.cache();
        for chunk in chunks_of(ranges, size) {
            let key = objects.key(name, chunk);
            if let Some(request) = cache.requests.find(key) {
                hold(&mut self.steps[step], &request);
            } else if !((self.trusts_cache && objects.has_chunk(key)) || cache.has_on_disk(key)) {
                let new = || (objects.clone(), BTreeMap::new());
                let steps =
                    self.wanted.entry((key.block, name)).or_insert_with(new).1.entry(chunk).or_default();
                self.bytes += if steps.is_empty() { objects.run_bytes(name, &(chunk..chunk + 1)) } else { 0 };
                steps.push(step);
            }
        }
    }

    /// Starts requests for up to `budget` bytes, in the order of their first use. Returns how many steps got all of theirs.
    pub(super) fn request(&mut self, reads: &ReadScheduler, mut budget: usize, stats: &ReadStats) -> usize {
        let length_max = (budget / RUNS_MIN / CHUNK_BYTES).clamp(1, RUN_CHUNKS) as u32;
        let merged = |gap| {
            let (mut all, mut bytes) = (Vec::new(), 0);
            for ((_, name), (objects, chunks)) in &self.wanted {
                for run in runs(&Vec::from_iter(chunks.keys().copied()), gap, usize::MAX, length_max) {
                    let steps = chunks.range(run.clone()).flat_map(|(_, steps)| steps).copied();
                    bytes += objects.run_bytes(name, &run);
                    all.push((steps.clone().min().unwrap_or(0), steps, objects, *name, run));
                }
            }
            (all, bytes)
        };
        let (mut all, mut wider) = (merged(GAP_CHUNKS).0, (GAP_CHUNKS + 1..=GAP_CHUNKS_MAX).map(merged));
        while all.len() > RUNS_MAX
            && let Some((fewer, _)) = wider.next().filter(|(_, bytes)| *bytes <= budget)
        {
            all = fewer;
        }
        all.sort_by_key(|(first, ..)| *first);
        for (first, steps, objects, name, run) in all {
            let bytes = objects.run_bytes(name, &run);
            let Some(loan) = reads.borrow(bytes).filter(|_| bytes <= budget) else { return first };
            budget -= bytes;
            let request = objects.request(name, run, Purpose::Ahead { _loan: Some(loan) }, stats);
            steps.for_each(|step| hold(&mut self.steps[step], &request));
        }
        self.steps.len()
    }
}

fn hold(held: &mut Vec<Arc<Request>>, request: &Arc<Request>) {
    if !held.last().is_some_and(|last| Arc::ptr_eq(last, request)) {
        held.push(request.clone());
    }
}

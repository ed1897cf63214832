//! Looks up all tokens of a search in the sidecar's hash table together, in one round trip.

use std::{collections::HashMap, ops::Range};

use sextant_storage::{CHUNK_BYTES, Keep, ReadStats, Result, names::INDEX};

use crate::{
    Run,
    pages::{GROUP_ROWS, PageSet},
    read::LogBlockReader,
};

/// About what a search reads for each row of a group that the hash table has not ruled out.
const ROW_BYTES: usize = 16;
/// A search of this many rows always uses the hash table, which later searches find in the cache.
const ROWS_MANY: usize = 16 * GROUP_ROWS;

impl LogBlockReader {
    /// Returns a reader for searches in some streams and an inclusive range of nanoseconds. It skips the hash table, which
    /// all places share, if that would cost more than their row groups.
    pub fn for_streams(&self, is_read: impl Fn(u32) -> bool, range: (i64, i64)) -> Self {
        let is_wanted = |run: &Run| is_read(run.stream);
        let mut rows = 0;
        for group in self.groups_within(range).into_iter().map(|group| &self.groups()[group]) {
            if rows < ROWS_MANY && group.runs.iter().any(is_wanted) {
                rows += group.rows as usize;
            }
        }
        let lookup_bytes_max = match rows {
            0 => 0,
            ROWS_MANY.. => u64::MAX,
            _ => (rows.max(GROUP_ROWS) * ROW_BYTES) as u64,
        };
        let indexed = self.groups().iter().zip(&self.opened.outline.word_indexes);
        let wanted_groups = indexed.map(|(group, index)| {
            index.is_some()
                && group.min_ns <= range.1
                && range.0 <= group.max_ns
                && group.runs.iter().any(is_wanted)
        });
        Self { lookup_bytes_max, wanted_groups: wanted_groups.collect(), ..self.clone() }
    }
}

/// The tokens of one search in one block.
pub(crate) struct Lookup<'a> {
    block: &'a LogBlockReader,
    stats: &'a ReadStats,
    /// Row groups by hash.
    fetched: HashMap<u32, Vec<u32>>,
    /// Hashes with their buckets.
    missing: Vec<(u32, Range<u64>)>,
}

impl<'a> Lookup<'a> {
    /// Runs `search`. If it needed tokens that are not in memory, fetches them and runs it again, if that pays.
    pub async fn run<T>(
        block: &'a LogBlockReader,
        stats: &'a ReadStats,
        search: impl Fn(&mut Self) -> T,
    ) -> Result<T> {
        let mut lookup = Self { block, stats, fetched: HashMap::new(), missing: Vec::new() };
        loop {
            let found = search(&mut lookup);
            let bytes = block.objects.size(INDEX)?.min(lookup.missing.len() as u64 * CHUNK_BYTES as u64);
            if lookup.missing.is_empty() || bytes > block.lookup_bytes_max {
                return Ok(found);
            }
            drop(found);
            // Other blocks parse their footers first, so that all lookups share a round trip.
            tokio::task::yield_now().await;
            lookup.fetch().await?;
        }
    }

    /// Returns the pages that may contain a token: all of them if it has yet to be fetched.
    pub fn pages_of(&mut self, hash: u32) -> PageSet {
        let (tokens, mut pages) =
            (&self.block.opened.outline.tokens, PageSet::none(self.block.groups().len()));
        let bucket = tokens.bucket(hash);
        let cached =
            || Some(tokens.groups(hash, &self.block.objects.cached(INDEX, bucket.clone(), self.stats)?));
        let Some(groups) = self.fetched.get(&hash).cloned().or_else(cached) else {
            self.missing.push((hash, bucket));
            return PageSet::all(self.block.groups().len());
        };
        groups.into_iter().for_each(|group| pages.insert_group(group));
        pages
    }

    /// Returns the pages that may contain any of some tokens.
    pub fn pages_of_any(&mut self, hashes: &[u32]) -> PageSet {
        let mut pages = PageSet::none(self.block.groups().len());
        for hash in hashes {
            pages.unite(&self.pages_of(*hash));
        }
        pages
    }

    async fn fetch(&mut self) -> Result<()> {
        let (objects, opened) = (&self.block.objects, &self.block.opened);
        let (tokens, bad) = (&opened.outline.tokens, || objects.nonsense(INDEX, "truncated hash table"));
        let (hashes, buckets): (Vec<_>, Vec<_>) = self.missing.drain(..).unzip();
        let read = objects.ranges(INDEX, &opened.sums, &buckets, Keep::Everywhere, self.stats).await?;
        for (hash, entries) in hashes.into_iter().zip(buckets) {
            self.fetched.insert(hash, tokens.groups(hash, &read.get(entries).ok_or_else(bad)?));
        }
        Ok(())
    }
}

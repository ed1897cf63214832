//! Finds rows that an earlier row group already has.
//!
//! Rows are equal if their stream, timestamp, text and metadata are equal. The first to arrive is kept. Candidates are
//! narrowed in order of cost: time ranges from the sidecar, then timestamp columns, then hashes of whole rows.

use std::{hash::Hash, ops::Range, sync::Arc};

use hashbrown::{HashMap, HashSet};
use sextant_compile_once::compile_once;
use sextant_model::Labels;
use sextant_shard::ROW_ID;
use sextant_storage::{CacheKey, ReadRanges, ReadStats, Result};
use xxhash_rust::xxh3::Xxh3Default;

use super::{LogBlockReader, LogNeeds, MetadataBuf, Run};

/// A row that duplicates an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Duplicate {
    /// Its position in the row group.
    pub row: u32,
    /// Size of its text in bytes.
    pub bytes: u32,
}

/// Rows to look up, by stream and sorted by time. `R` locates a row for the caller.
pub type StreamTimes<R> = HashMap<Labels, Vec<(i64, R)>>;

/// Rows that share their stream and timestamp with rows of a row group.
pub struct SameTime<R> {
    /// The caller's rows.
    pub rows: Vec<R>,
    /// The [`row_hash`] of the row group's rows.
    pub hashes: HashSet<u128>,
}

/// The identity of a row within its stream. Metadata is sorted by name; the row id may be anywhere in it.
pub fn row_hash<'a>(
    timestamp_ns: i64,
    line: &str,
    metadata: impl Iterator<Item = (&'a str, &'a str)>,
) -> u128 {
    let (mut hash, mut id) = (Xxh3Default::new(), "");
    (timestamp_ns, line).hash(&mut hash);
    for pair in metadata {
        if pair.0 == ROW_ID { id = pair.1 } else { pair.hash(&mut hash) }
    }
    id.hash(&mut hash);
    hash.digest128()
}

fn between<R>(rows: &[(i64, R)], min_ns: i64, max_ns: i64) -> &[(i64, R)] {
    let rows = &rows[rows.partition_point(|(t, _)| *t < min_ns)..];
    &rows[..rows.partition_point(|(t, _)| *t <= max_ns)]
}

fn single_rows<'a>(rows: impl Iterator<Item = &'a u32>) -> Vec<Range<u32>> {
    rows.map(|&row| row..row + 1).collect()
}

impl LogBlockReader {
    /// The row groups that overlap an inclusive range of nanoseconds.
    pub fn groups_within(&self, (min_ns, max_ns): (i64, i64)) -> Vec<usize> {
        let groups = self.groups().iter().enumerate();
        groups.filter(|(_, g)| g.min_ns <= max_ns && min_ns <= g.max_ns).map(|(i, _)| i).collect()
    }

    /// Returns the rows of `runs` that also occur in `earlier`. If `earlier` is this block, only preceding row groups
    /// are checked.
    #[compile_once]
    pub async fn duplicates(
        &self,
        group: usize,
        runs: &[Run],
        earlier: &Self,
        stats: &ReadStats,
    ) -> Result<Arc<Vec<Duplicate>>> {
        let others = self.groups_before(group, earlier);
        if others.is_empty() {
            return Ok(Arc::default());
        }
        let (cache, key) = (self.objects.cache(), self.key_of_duplicates(group, runs, earlier));
        if let Some(known) = cache.parsed(&key) {
            return Ok(known);
        }
        // The cached result must not depend on the retention.
        let [this, earlier] = [self, earlier].map(|block| Self {
            cutoffs_ns: Arc::default(),
            expiries: Vec::new(),
            ..block.clone()
        });
        let found = Arc::new(Box::pin(this.find_duplicates(group, runs, &earlier, &others, stats)).await?);
        cache.put_parsed(key, found.clone(), size_of_val(&found[..]));
        Ok(found)
    }

    fn key_of_duplicates(&self, group: usize, runs: &[Run], earlier: &Self) -> CacheKey {
        let mut key = Xxh3Default::new();
        (group, earlier.meta().id, Vec::from_iter(runs.iter().map(|run| run.start)), self.tombstones.len())
            .hash(&mut key);
        self.tombstones.iter().chain(&earlier.tombstones).for_each(|t| t.id.hash(&mut key));
        CacheKey::Matching(self.meta().id, key.digest128())
    }

    /// Whether their times allow that a row group has rows of `earlier`.
    pub fn may_repeat(&self, group: usize, earlier: &Self) -> bool {
        !self.groups_before(group, earlier).is_empty()
    }

    /// Adds the bytes that [`Self::duplicates`] reads of both blocks.
    pub fn duplicate_ranges(&self, group: usize, runs: &[Run], earlier: &Self, out: &mut ReadRanges) {
        if out.trusts_cache() && self.objects.cache().has(&self.key_of_duplicates(group, runs, earlier)) {
            return;
        }
        // The read itself reports an error.
        let pairs = self.overlapping(runs, earlier, &self.groups_before(group, earlier)).unwrap_or_default();
        for pairs in pairs.chunk_by(|a, b| a.1 == b.1) {
            let (own, theirs): (Vec<Run>, Vec<Run>) =
                pairs.iter().map(|(own, _, theirs)| (**own, **theirs)).unzip();
            self.comparison_ranges(group, &own, out);
            earlier.comparison_ranges(pairs[0].1, &theirs, out);
        }
    }

    /// The row groups of `earlier` that may have rows of a row group.
    fn groups_before(&self, group: usize, earlier: &Self) -> Vec<usize> {
        let is_same = earlier.meta().id == self.meta().id;
        if is_same && self.opened.is_distinct {
            return Vec::new();
        }
        let mut others = earlier.groups_within((self.groups()[group].min_ns, self.groups()[group].max_ns));
        others.retain(|other| !is_same || *other < group);
        others
    }

    /// Pairs `runs` with the row groups and runs of `earlier` that have the same stream at the same time, in the order of `others`.
    fn overlapping<'a>(
        &self,
        runs: &'a [Run],
        earlier: &'a Self,
        others: &[usize],
    ) -> Result<Vec<(&'a Run, usize, &'a Run)>> {
        // Labels cost more than times, and consecutive blocks overlap only at their edges.
        let hull = |all: (i64, i64), own: (i64, i64)| (all.0.min(own.0), all.1.max(own.1));
        let theirs =
            others.iter().map(|group| &earlier.groups()[*group]).map(|group| (group.min_ns, group.max_ns));
        let Some(theirs) = theirs.reduce(hull) else { return Ok(Vec::new()) };
        let runs = runs.iter().filter(|run| run.overlaps(theirs));
        let Some(times) = runs.clone().map(|run| (run.min_ns, run.max_ns)).reduce(hull) else {
            return Ok(Vec::new());
        };
        let own = runs.map(|run| Ok((self.labels(run.stream)?, run)));
        let (own, mut pairs): (HashMap<&Labels, &Run>, _) = (own.collect::<Result<_>>()?, Vec::new());
        for &group in others {
            for other in earlier.groups()[group].runs.iter().filter(|other| other.overlaps(times)) {
                let run = own.get(earlier.labels(other.stream)?);
                let run = run.filter(|run| run.overlaps((other.min_ns, other.max_ns)));
                pairs.extend(run.map(|run| (*run, group, other)));
            }
        }
        Ok(pairs)
    }

    async fn find_duplicates(
        &self,
        group: usize,
        runs: &[Run],
        earlier: &Self,
        others: &[usize],
        stats: &ReadStats,
    ) -> Result<Vec<Duplicate>> {
        let pairs = self.overlapping(runs, earlier, others)?;
        let (mut overlapping, mut found) = (Vec::from_iter(pairs.iter().map(|(run, ..)| *run)), Vec::new());
        overlapping.sort_unstable_by_key(|run| run.start);
        overlapping.dedup();
        let times = self.times(group, &overlapping, stats).await?;
        for &other in others.iter().filter(|other| pairs.binary_search_by_key(*other, |pair| pair.1).is_ok())
        {
            let streams = earlier.same_time(other, &times, stats).await?;
            let spans = single_rows(streams.iter().flat_map(|s| &s.rows));
            let Some(rows) = self.read_whole(group, &spans, stats).await? else { continue };
            let (mut line, mut metadata) = (String::new(), MetadataBuf::default());
            for stream in streams {
                for row in stream.rows {
                    if stream.hashes.contains(&rows.identity(row, &mut line, &mut metadata)) {
                        found.push(Duplicate { row, bytes: line.len() as u32 });
                    }
                }
            }
        }
        Ok(found)
    }

    /// Returns the timestamps and positions of the rows of `runs`.
    async fn times(&self, group: usize, runs: &[&Run], stats: &ReadStats) -> Result<StreamTimes<u32>> {
        let spans: Vec<_> = runs.iter().map(|run| run.span()).collect();
        let Some(rows) = self.read(group, &spans, None, LogNeeds::default(), stats).await? else {
            return Ok(StreamTimes::new());
        };
        let times = |run: &Run| rows.positions(&run.span()).map(|i| (rows.timestamp(i), i as u32)).collect();
        runs.iter().map(|run| Ok((self.labels(run.stream)?.clone(), times(run)))).collect()
    }

    /// The runs whose time range has a `later` row of their stream.
    fn runs_around<R>(&self, group: usize, later: &StreamTimes<R>) -> Result<Vec<&Run>> {
        let mut found = Vec::new();
        for run in &self.groups()[group].runs {
            let rows = later.get(self.labels(run.stream)?);
            found.extend(
                rows.is_some_and(|rows| !between(rows, run.min_ns, run.max_ns).is_empty()).then_some(run),
            );
        }
        Ok(found)
    }

    /// Adds the bytes that [`Self::same_time`] reads.
    pub fn same_time_ranges<R>(&self, group: usize, later: &StreamTimes<R>, out: &mut ReadRanges) {
        self.comparison_ranges(
            group,
            &Vec::from_iter(self.runs_around(group, later).into_iter().flatten().copied()),
            out,
        );
    }

    /// Returns, for each stream, the `later` rows that may also occur in a row group.
    pub async fn same_time<R: Copy>(
        &self,
        group: usize,
        later: &StreamTimes<R>,
        stats: &ReadStats,
    ) -> Result<Vec<SameTime<R>>> {
        let runs = self.runs_around(group, later)?;
        let mut streams = Vec::new();
        for (labels, times) in self.times(group, &runs, stats).await? {
            let (later, mut own, mut theirs) = (&later[&labels], Vec::new(), Vec::new());
            for at in times.chunk_by(|a, b| a.0 == b.0) {
                let same = between(later, at[0].0, at[0].0);
                if !same.is_empty() {
                    own.extend(at.iter().map(|(_, row)| *row));
                    theirs.extend(same.iter().map(|(_, row)| *row));
                }
            }
            streams.push((own, theirs));
        }
        let spans = single_rows(streams.iter().flat_map(|(own, _)| own));
        let Some(read) = self.read_whole(group, &spans, stats).await? else { return Ok(Vec::new()) };
        let (mut line, mut metadata) = (String::new(), MetadataBuf::default());
        let mut hash = |row| read.identity(row, &mut line, &mut metadata);
        Ok(streams
            .into_iter()
            .map(|(own, rows)| SameTime { rows, hashes: own.into_iter().map(&mut hash).collect() })
            .collect())
    }
}

impl super::LogRows {
    /// Reconstructs a row into the buffers and returns its [`row_hash`].
    fn identity(&self, row: u32, line: &mut String, metadata: &mut MetadataBuf) -> u128 {
        self.line(row as usize, line);
        self.metadata(row as usize, metadata);
        row_hash(self.timestamp(row as usize), line, metadata.stored_pairs())
    }
}

//! The streams of a block and their runs, or those that a selector matches.
//!
//! A small stream table stays decoded while its block is cached. Large ones would outgrow the cache, and be decoded for every query.
//! Each of their row groups, a *stream group*, has a Bloom filter of its label values. An open block then keeps only a directory, and a
//! selector decodes the stream groups that its values may be in, with their part of the sidecar's runs.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use parquet::{arrow::arrow_reader::ArrowReaderMetadata, bloom_filter::Sbbf};
use sextant_model::Matcher;
use sextant_storage::{
    CacheKey, Checksums, Keep, Objects, ReadStats, Result, SparseObject, StorageError, matchers_number, names,
};

use crate::{
    describe::{StreamRows, read_footer, read_streams, read_value_filters},
    minutes,
    sidecar::{GroupRuns, Run, RunTable, decode_run},
};

/// The size of a block of a Parquet Bloom filter.
const FILTER_BLOCK_BYTES: usize = 32;

/// Some or all streams of a block, in order.
pub(crate) struct Streams {
    /// The hash of the matchers, if they have selected the streams.
    pub selector: Option<u128>,
    pub rows: Vec<StreamRows>,
    /// All row groups, with the runs of these streams. A run's stream is its position in `rows`.
    pub groups: Vec<GroupRuns>,
    /// The encoded counts of those runs, by row group. Empty in blocks of older releases.
    pub minutes: Vec<Vec<u8>>,
    /// Approximate size in bytes.
    pub memory: usize,
}

/// What an open block keeps of its streams.
pub(crate) enum StreamTable {
    Whole(Arc<Streams>),
    Filtered(Directory),
}

/// Where the streams and runs of each stream group are.
pub(crate) struct Directory {
    footer: ArrowReaderMetadata,
    /// By stream group.
    entries: Vec<Entry>,
    /// Without their runs.
    groups: Vec<GroupRuns>,
    minutes: Vec<Vec<u8>>,
}

struct Entry {
    /// The ids of its streams.
    streams: Range<u32>,
    values: Sbbf,
    segments: Vec<Segment>,
}

/// Consecutive runs of a row group of lines whose streams are in one stream group.
struct Segment {
    group: usize,
    first_row: u32,
    /// Where their counts start in those of the row group.
    counts_at: usize,
    /// Their bytes in the sidecar.
    bytes: Range<u64>,
}

struct StreamGroup {
    streams: Vec<StreamRows>,
    runs: Vec<LocatedRun>,
}

#[derive(Clone)]
struct LocatedRun {
    group: usize,
    /// Its stream is a position in the stream group.
    run: Run,
    /// Its part of the row group's counts.
    counts: Range<usize>,
}

fn stream_memory(streams: &[StreamRows]) -> usize {
    size_of_val(streams) + streams.iter().map(|stream| stream.labels.as_bytes().len()).sum::<usize>()
}

fn group_memory(groups: &[GroupRuns], minutes: &[Vec<u8>]) -> usize {
    groups.iter().map(|group| size_of_val(group) + size_of_val(&group.runs[..])).sum::<usize>()
        + minutes.iter().map(|counts| size_of_val(counts) + counts.len()).sum::<usize>()
}

fn unreadable(objects: &Objects) -> StorageError {
    objects.nonsense(names::STREAMS, "cannot read the stream table")
}

impl Streams {
    fn new(
        selector: Option<u128>,
        rows: Vec<StreamRows>,
        groups: Vec<GroupRuns>,
        minutes: Vec<Vec<u8>>,
    ) -> Arc<Self> {
        let memory = stream_memory(&rows) + group_memory(&groups, &minutes);
        Arc::new(Self { selector, rows, groups, minutes, memory })
    }
}

impl StreamTable {
    /// `file` is the whole stream table.
    pub fn open(
        objects: &Objects,
        sums: &Checksums,
        file: Bytes,
        runs: RunTable,
        stats: &ReadStats,
    ) -> Result<Self> {
        let footer = read_footer(&file).ok_or_else(|| unreadable(objects))?;
        let Some(filters) = read_value_filters(&file, &footer) else {
            let mut rows = Vec::new();
            for group in 0..footer.metadata().num_row_groups() {
                rows.extend(read_streams(file.clone(), &footer, group).ok_or_else(|| unreadable(objects))?);
            }
            rows.shrink_to_fit();
            return Ok(Self::Whole(Streams::new(None, rows, runs.groups, runs.minutes)));
        };
        // The first selector then finds its stream groups in the cache.
        let expected = sums.objects.get(names::STREAMS).map_or(&[][..], |sums| &sums.chunks);
        objects.verify_and_keep(names::STREAMS, expected, 0, &file, Keep::Everywhere, stats)?;
        let directory = Directory::new(footer, filters, runs);
        directory.map(Self::Filtered).ok_or_else(|| objects.nonsense(names::INDEX, "a run has no stream"))
    }

    /// Approximate size in bytes.
    pub fn memory(&self) -> usize {
        match self {
            Self::Whole(streams) => streams.memory,
            Self::Filtered(directory) => directory.memory(),
        }
    }

    /// At least the streams that all matchers accept.
    pub async fn select(
        &self,
        objects: &Objects,
        sums: &Checksums,
        matchers: &[Matcher],
        stats: &ReadStats,
    ) -> Result<Arc<Streams>> {
        match self {
            Self::Whole(streams) => Ok(streams.clone()),
            Self::Filtered(directory) => Box::pin(directory.select(objects, sums, matchers, stats)).await,
        }
    }
}

impl Directory {
    /// Returns `None` if a run's stream is in no stream group.
    fn new(footer: ArrowReaderMetadata, filters: Vec<Sbbf>, runs: RunTable) -> Option<Self> {
        let (mut entries, mut first) = (Vec::new(), 0_u32);
        for (metadata, values) in footer.metadata().row_groups().iter().zip(filters) {
            let end = first.checked_add(u32::try_from(metadata.num_rows()).ok()?)?;
            entries.push(Entry { streams: first..end, values, segments: Vec::new() });
            first = end;
        }
        let RunTable { mut groups, offsets, minutes } = runs;
        for (number, (group, offsets)) in groups.iter_mut().zip(offsets).enumerate() {
            let counts = minutes.get(number).map_or(&[][..], Vec::as_slice);
            let (runs, mut next, mut counts_at) = (std::mem::take(&mut group.runs), 0, 0);
            while let Some(run) = runs.get(next) {
                let position = entries.partition_point(|entry| entry.streams.end <= run.stream);
                let entry = entries.get_mut(position)?;
                let count = runs[next..].iter().take_while(|run| entry.streams.contains(&run.stream)).count();
                let bytes = offsets[next]..offsets[next + count];
                entry.segments.push(Segment { group: number, first_row: run.start, counts_at, bytes });
                for run in &runs[next..next + count] {
                    counts_at = minutes::counts_of(counts, counts_at, run).end;
                }
                next += count;
            }
        }
        Some(Self { footer, entries, groups, minutes })
    }

    fn memory(&self) -> usize {
        let of_entry = |entry: &Entry| {
            size_of_val(entry)
                + entry.values.num_blocks() * FILTER_BLOCK_BYTES
                + entry.segments.capacity() * size_of::<Segment>()
        };
        self.footer.metadata().memory_size()
            + self.entries.iter().map(of_entry).sum::<usize>()
            + group_memory(&self.groups, &self.minutes)
    }

    fn counts(&self, group: usize) -> &[u8] {
        self.minutes.get(group).map_or(&[][..], Vec::as_slice)
    }

    async fn select(
        &self,
        objects: &Objects,
        sums: &Checksums,
        matchers: &[Matcher],
        stats: &ReadStats,
    ) -> Result<Arc<Streams>> {
        let (cache, block, selector) = (objects.cache(), objects.meta().id, matchers_number(matchers));
        let key = CacheKey::Matching(block, selector);
        if let Some(known) = cache.parsed(&key) {
            return Ok(known);
        }
        let (mut wanted, mut table_ranges, mut index_ranges) = (Vec::new(), Vec::new(), Vec::new());
        for number in self.stream_groups_for(matchers) {
            let cached = cache.parsed::<StreamGroup>(&CacheKey::Series(block, number as u32));
            if cached.is_none() {
                for column in self.footer.metadata().row_group(number).columns() {
                    let (start, length) = column.byte_range();
                    table_ranges.push(start..start.saturating_add(length));
                }
                index_ranges
                    .extend(self.entries[number].segments.iter().map(|segment| segment.bytes.clone()));
            }
            wanted.push((number, cached));
        }
        let (table, index) = futures::try_join!(
            objects.ranges(names::STREAMS, sums, &table_ranges, Keep::Everywhere, stats),
            objects.ranges(names::INDEX, sums, &index_ranges, Keep::Everywhere, stats),
        )?;
        let (mut rows, mut runs) = (Vec::new(), vec![Vec::new(); self.groups.len()]);
        for (number, cached) in wanted {
            let decoded = match cached {
                Some(decoded) => decoded,
                None => {
                    let decoded =
                        Arc::new(self.decode(number, &table, &index).ok_or_else(|| unreadable(objects))?);
                    let bytes = stream_memory(&decoded.streams) + size_of_val(&decoded.runs[..]);
                    cache.put_parsed(CacheKey::Series(block, number as u32), decoded.clone(), bytes);
                    decoded
                }
            };
            decoded.add_matching(matchers, &mut rows, &mut runs);
        }
        let streams = self.assemble(selector, rows, runs);
        cache.put_parsed(key, streams.clone(), streams.memory);
        Ok(streams)
    }

    /// The stream groups that may have a stream which all matchers accept.
    fn stream_groups_for(&self, matchers: &[Matcher]) -> Vec<usize> {
        let needing_values = matchers.iter().filter(|m| !m.is_negative() && !m.matches_empty());
        let lists = Vec::from_iter(needing_values.filter_map(Matcher::literals));
        let may_match =
            |entry: &Entry| lists.iter().all(|list| list.iter().any(|value| entry.values.check(*value)));
        (0..self.entries.len()).filter(|&number| may_match(&self.entries[number])).collect()
    }

    fn decode(&self, number: usize, table: &SparseObject, index: &SparseObject) -> Option<StreamGroup> {
        let entry = &self.entries[number];
        let streams = read_streams(table.clone(), &self.footer, number)?;
        let mut runs = Vec::new();
        for &Segment { group, first_row, counts_at, ref bytes } in &entry.segments {
            let bytes = index.get(bytes.clone())?;
            let (mut rest, mut row, mut counts) = (&bytes[..], first_row, counts_at..counts_at);
            while !rest.is_empty() {
                let run = decode_run(&mut rest, self.groups[group].min_ns, row)?;
                row = row.checked_add(run.rows)?;
                counts = minutes::counts_of(self.counts(group), counts.end, &run);
                let stream = run.stream.checked_sub(entry.streams.start)?;
                streams.get(stream as usize)?;
                runs.push(LocatedRun { group, run: Run { stream, ..run }, counts: counts.clone() });
            }
        }
        runs.shrink_to_fit();
        Some(StreamGroup { streams, runs })
    }

    /// `runs` are those of `rows`, by row group.
    fn assemble(
        &self,
        selector: u128,
        mut rows: Vec<StreamRows>,
        runs: Vec<Vec<LocatedRun>>,
    ) -> Arc<Streams> {
        let (mut groups, mut all_counts) = (Vec::new(), Vec::new());
        for (number, (group, mut runs)) in self.groups.iter().zip(runs).enumerate() {
            runs.sort_by_key(|own| own.run.start);
            let counts = runs.iter().map(|own| own.counts.clone());
            all_counts.push(minutes::with_only(self.counts(number), counts));
            groups.push(GroupRuns { runs: runs.iter().map(|own| own.run).collect(), ..*group });
        }
        rows.shrink_to_fit();
        Streams::new(Some(selector), rows, groups, all_counts)
    }
}

impl StreamGroup {
    /// Appends the matching streams to `rows`, and their runs to those of their row groups.
    fn add_matching(&self, matchers: &[Matcher], rows: &mut Vec<StreamRows>, runs: &mut [Vec<LocatedRun>]) {
        let mut positions = vec![None; self.streams.len()];
        for (stream, position) in self.streams.iter().zip(&mut positions) {
            if matchers.iter().all(|m| m.matches(stream.labels.get(&m.name).unwrap_or(""))) {
                *position = Some(rows.len() as u32);
                rows.push(stream.clone());
            }
        }
        for own in &self.runs {
            if let Some(stream) = positions[own.run.stream as usize] {
                runs[own.group].push(LocatedRun { run: Run { stream, ..own.run }, ..own.clone() });
            }
        }
    }
}

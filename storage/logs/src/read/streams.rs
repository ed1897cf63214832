//! The streams of a block and their runs, or those that a selector matches.
//!
//! A small stream table stays decoded while its block is cached. Large ones would outgrow the cache, and be decoded for every query.
//! Each of their row groups, a *stream group*, has a Bloom filter of its label values. An open block then keeps only a directory, and a
//! selector decodes the stream groups that its values may be in, with their part of the sidecar's runs.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use parquet::{arrow::arrow_reader::ArrowReaderMetadata, bloom_filter::Sbbf};
use sextant_model::{Labels, Matcher};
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
    runs: u32,
    /// Where their counts start in those of the row group.
    counts_at: usize,
    /// Their bytes in the sidecar.
    bytes: Range<u64>,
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

fn bad_runs(objects: &Objects) -> StorageError {
    objects.nonsense(names::INDEX, "malformed runs of streams")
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
            let groups = runs.groups().ok_or_else(|| bad_runs(objects))?;
            return Ok(Self::Whole(Streams::new(None, rows, groups, runs.minutes)));
        };
        // The first selector then finds its stream groups in the cache.
        let expected = sums.objects.get(names::STREAMS).map_or(&[][..], |sums| &sums.chunks);
        objects.verify_and_keep(names::STREAMS, expected, 0, &file, Keep::Everywhere, stats)?;
        let directory = Directory::new(footer, filters, runs);
        directory.map(Self::Filtered).ok_or_else(|| bad_runs(objects))
    }

    /// The table of streams with these labels.
    pub fn of_labels(objects: &Objects, labels: Vec<Labels>, runs: RunTable) -> Result<Self> {
        let mut rows = Vec::from_iter(labels.into_iter().map(StreamRows::new));
        let groups = runs.groups().ok_or_else(|| bad_runs(objects))?;
        for run in groups.iter().flat_map(|group| &group.runs) {
            rows.get_mut(run.stream as usize).ok_or_else(|| bad_runs(objects))?.add(run);
        }
        Ok(Self::Whole(Streams::new(None, rows, groups, runs.minutes)))
    }

    /// The row groups, maybe without their runs.
    pub fn groups(&self) -> &[GroupRuns] {
        match self {
            Self::Whole(streams) => &streams.groups,
            Self::Filtered(directory) => &directory.groups,
        }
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
    /// Returns `None` if the runs are invalid, or a run's stream is in no stream group.
    fn new(footer: ArrowReaderMetadata, filters: Vec<Sbbf>, runs: RunTable) -> Option<Self> {
        let (mut entries, mut first) = (Vec::new(), 0_u32);
        for (metadata, values) in footer.metadata().row_groups().iter().zip(filters) {
            let end = first.checked_add(u32::try_from(metadata.num_rows()).ok()?)?;
            entries.push(Entry { streams: first..end, values, segments: Vec::new() });
            first = end;
        }
        // The row group and the entry of the previous run, and the end of its counts.
        let (mut last, mut counts_at) = ((usize::MAX, 0), 0);
        let groups = runs.walk(|group, run, bytes| {
            if last.0 != group {
                counts_at = 0;
            }
            if last.0 != group || !entries[last.1].streams.contains(&run.stream) {
                last = (group, entries.partition_point(|entry| entry.streams.end <= run.stream));
                let segment =
                    Segment { group, first_row: run.start, runs: 0, counts_at, bytes: bytes.clone() };
                entries.get_mut(last.1)?.segments.push(segment);
            }
            let segment = entries[last.1].segments.last_mut()?;
            segment.runs += 1;
            segment.bytes.end = bytes.end;
            counts_at =
                minutes::counts_of(runs.minutes.get(group).map_or(&[], Vec::as_slice), counts_at, &run).end;
            Some(())
        })?;
        Some(Self { footer, entries, groups, minutes: runs.minutes })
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
            let cached = cache.parsed::<Vec<StreamRows>>(&CacheKey::Series(block, number as u32));
            if cached.is_none() {
                for column in self.footer.metadata().row_group(number).columns() {
                    let (start, length) = column.byte_range();
                    table_ranges.push(start..start.saturating_add(length));
                }
            }
            index_ranges.extend(self.entries[number].segments.iter().map(|segment| segment.bytes.clone()));
            wanted.push((number, cached));
        }
        let (table, index) = futures::try_join!(
            objects.ranges(names::STREAMS, sums, &table_ranges, Keep::Everywhere, stats),
            objects.ranges(names::INDEX, sums, &index_ranges, Keep::Everywhere, stats),
        )?;
        let mut rows = Vec::with_capacity(wanted.iter().map(|(at, _)| self.entries[*at].streams.len()).sum());
        let mut matching = Vec::new();
        for (number, cached) in wanted {
            let decoded = match cached {
                Some(decoded) => decoded,
                None => {
                    let decoded = read_streams(table.clone(), &self.footer, number);
                    let decoded = Arc::new(decoded.ok_or_else(|| unreadable(objects))?);
                    cache.put_parsed(
                        CacheKey::Series(block, number as u32),
                        decoded.clone(),
                        stream_memory(&decoded),
                    );
                    decoded
                }
            };
            let positions = Vec::from_iter(decoded.iter().map(|stream| {
                matchers.iter().all(|m| m.matches(stream.labels.get(&m.name).unwrap_or(""))).then(|| {
                    rows.push(stream.clone());
                    rows.len() as u32 - 1
                })
            }));
            if positions.iter().any(Option::is_some) {
                matching.push((&self.entries[number], positions));
            }
        }
        rows.shrink_to_fit();
        let (groups, minutes) = self.runs_of(&matching, &index).ok_or_else(|| bad_runs(objects))?;
        let streams = Streams::new(Some(selector), rows, groups, minutes);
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

    /// The row groups with the runs of some streams, and their counts. Each entry comes with the new numbers of its wanted streams.
    fn runs_of(
        &self,
        wanted: &[(&Entry, Vec<Option<u32>>)],
        index: &SparseObject,
    ) -> Option<(Vec<GroupRuns>, Vec<Vec<u8>>)> {
        let mut segments = vec![Vec::new(); self.groups.len()];
        for own in wanted {
            own.0.segments.iter().for_each(|segment| segments[segment.group].push((segment, own)));
        }
        let of_group = |(number, mut segments): (usize, Vec<(&Segment, &(&Entry, Vec<Option<u32>>))>)| {
            segments.sort_by_key(|(segment, _)| segment.first_row);
            let (group, all_counts) = (&self.groups[number], self.counts(number));
            let mut runs =
                Vec::with_capacity(segments.iter().map(|(segment, _)| segment.runs as usize).sum());
            let mut counts = minutes::header(all_counts).to_vec();
            for (segment, (entry, positions)) in segments {
                let bytes = index.get(segment.bytes.clone())?;
                let (mut rest, mut row, mut counts_at) = (&bytes[..], segment.first_row, segment.counts_at);
                while !rest.is_empty() {
                    let run = decode_run(&mut rest, group.min_ns, row)?;
                    let own_counts = minutes::counts_of(all_counts, counts_at, &run);
                    (row, counts_at) = (row.checked_add(run.rows)?, own_counts.end);
                    if let Some(stream) =
                        *positions.get(run.stream.checked_sub(entry.streams.start)? as usize)?
                    {
                        runs.push(Run { stream, ..run });
                        counts.extend_from_slice(&all_counts[own_counts]);
                    }
                }
            }
            runs.shrink_to_fit();
            Some((GroupRuns { runs, ..*group }, counts))
        };
        segments.into_iter().enumerate().map(of_group).collect()
    }
}

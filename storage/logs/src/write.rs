//! Writes a log block.
//!
//! Rows are partitioned into row groups by place, and by time within a place. Within a group they are sorted by (stream, time), so that adjacent
//! rows are similar and a few minutes of a stream form one run. Rows with equal stream, time, text and metadata are
//! deduplicated.
//!
//! Memory: row references (24 bytes each, briefly twice), one row group's values, and the encoded pages.

use std::sync::Arc;

use arrow_schema::FieldRef;
use bytes::Bytes;
use sextant_model::Labels;
use sextant_storage::{
    BlockFiles, BlockId, CHUNK_BYTES, LAID_OUT_LEVEL, LOGS, PlaceKey, PlaceRange, Result, StorageError, names,
};

use super::{
    describe::{StreamRows, lines_sql, write_streams, write_templates},
    duplicates::row_hash,
    encode::{ColumnEncoder, Values},
    format::LogFormat,
    labels::LabelColumns,
    metadata::is_metadata,
    minutes::MinuteCounter,
    opening::Opening,
    pages::{GROUP_PAGES, GROUP_ROWS, PAGE_ROWS},
    place::{StreamPlace, are_few, by_place, slices},
    read::{BlockTemplates, pack_footer},
    sidecar::{self, GroupRuns, Run, Sections, TemplatePages},
    split::{Guard, Splitter},
    summary::Summary,
    table::{self, Assembly, Chunk, Group, LineTable, fixed_fields},
    tokens::TokenCollector,
    words::{self, Coverage, WordIndex},
};

/// Maximum bytes of line text per row group, and of metadata.
pub(super) const GROUP_BYTES: usize = 64 << 20;

/// A reference to a line in its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogRow {
    /// Nanoseconds since the epoch.
    pub timestamp_ns: i64,
    /// Index into the source's streams.
    pub stream: u32,
    /// Defined by the source.
    pub batch: u32,
    /// Defined by the source.
    pub row: u32,
}

/// Lines to be written.
pub trait LogSource: Sync {
    /// The streams' labels. May contain duplicates.
    fn streams(&self) -> &[Labels];

    /// References to all lines, in any order.
    fn rows(&self) -> Vec<LogRow>;

    /// A line's text.
    fn line(&self, row: &LogRow) -> &str;

    /// Length of a line's text in bytes.
    fn line_len(&self, row: &LogRow) -> usize {
        self.line(row).len()
    }

    /// A line's metadata, sorted by name, with unique names and non-empty values.
    fn metadata(&self, row: &LogRow) -> impl Iterator<Item = (&str, &str)>;
}

/// Options for writing a log block.
#[derive(Clone, Debug)]
pub struct LogBlockOptions {
    /// The block ID, generated when the options are created.
    pub id: BlockId,
    /// Compaction level; 0 for a flush.
    pub level: u8,
    /// zstd level for all columns. Higher levels are much slower and save little (see the results in `load-tests/`).
    pub zstd_level: i32,
    /// The newest format that every process of the cluster reads.
    pub format: LogFormat,
}

impl Default for LogBlockOptions {
    fn default() -> Self {
        Self { id: BlockId::generate(), level: 0, zstd_level: 1, format: LogFormat::V4 }
    }
}

/// Writes all lines of a source as one block. Returns `None` if there are none.
pub fn write_log_block<S: LogSource>(source: &S, options: &LogBlockOptions) -> Result<Option<BlockFiles>> {
    let (numbers, streams) = number_streams(source.streams());
    let mut rows = source.rows();
    rows.iter_mut().for_each(|r| r.stream = numbers[r.stream as usize]);
    let mut in_order = by_stream_and_time(&rows);
    drop(rows);
    remove_repeated(source, &mut in_order);
    if in_order.is_empty() {
        return Ok(None);
    }
    let mut writer = Writer::new(streams, options)?;
    writer.groups_by_place(source, &in_order)?;
    writer.finish(options).map(Some)
}

/// Splits rows sorted by (stream, time) into equal-sized parts by time, keeping that order in each part. Rows exactly
/// at a cut fill the earlier part in stream order.
fn cut_by_time(rows: &[LogRow], parts: usize, mut each: impl FnMut(&[LogRow]) -> Result<()>) -> Result<()> {
    let end_of = |part: usize| rows.len() * (part + 1) / parts;
    let mut times: Vec<i64> = rows.iter().map(|r| r.timestamp_ns).collect();
    let mut cuts = vec![i64::MAX; parts];
    find_cuts(&mut times, 0, &end_of, 0, &mut cuts[..parts - 1]);
    drop(times);
    let mut streams: Vec<&[LogRow]> = rows.chunk_by(|a, b| a.stream == b.stream).collect();
    let (mut taken, mut part, mut counts) = (0, Vec::new(), Vec::new());
    for (i, cut) in cuts.into_iter().enumerate() {
        counts.clear();
        counts.extend(streams.iter().map(|s| s.iter().take_while(|r| r.timestamp_ns < cut).count()));
        let mut missing = end_of(i) - taken - counts.iter().sum::<usize>();
        part.clear();
        for (stream, count) in streams.iter_mut().zip(&counts) {
            let at_cut = stream[*count..].iter().take(missing).take_while(|r| r.timestamp_ns == cut).count();
            missing -= at_cut;
            let (now, later) = stream.split_at(count + at_cut);
            part.extend_from_slice(now);
            *stream = later;
        }
        taken += part.len();
        each(&part)?;
    }
    Ok(())
}

/// Finds the last timestamp of each part from `first` on. `times` holds the timestamps from sorted position `from` on.
fn find_cuts(
    times: &mut [i64],
    from: usize,
    end_of: &impl Fn(usize) -> usize,
    first: usize,
    cuts: &mut [i64],
) {
    if cuts.is_empty() {
        return;
    }
    let middle = cuts.len() / 2;
    let at = end_of(first + middle) - from;
    let (before, time, behind) = times.select_nth_unstable(at - 1);
    cuts[middle] = *time;
    let (cuts_before, cuts_behind) = cuts.split_at_mut(middle);
    find_cuts(before, from, end_of, first, cuts_before);
    find_cuts(behind, from + at, end_of, first + middle + 1, &mut cuts_behind[1..]);
}

/// Groups rows by stream with a counting sort, and sorts each stream.
pub(super) fn by_stream_and_time(rows: &[LogRow]) -> Vec<LogRow> {
    let streams = rows.iter().map(|r| r.stream as usize + 1).max().unwrap_or(0);
    let mut next = vec![0u32; streams + 1];
    rows.iter().for_each(|r| next[r.stream as usize + 1] += 1);
    (1..next.len()).for_each(|i| next[i] += next[i - 1]);
    let mut out = vec![LogRow { timestamp_ns: 0, stream: 0, batch: 0, row: 0 }; rows.len()];
    for row in rows {
        let next = &mut next[row.stream as usize];
        out[*next as usize] = *row;
        *next += 1;
    }
    // Usually sorted already, because streams write lines in time order.
    out.chunk_by_mut(|a, b| a.stream == b.stream).filter(|s| !s.is_sorted()).for_each(<[_]>::sort);
    out
}

/// Returns the block's stream ID for each input label set, and the sorted, deduplicated streams.
pub(super) fn number_streams(labels: &[Labels]) -> (Vec<u32>, Vec<Labels>) {
    let mut order: Vec<u32> = (0..labels.len() as u32).collect();
    order.sort_unstable_by(|&a, &b| labels[a as usize].cmp(&labels[b as usize]));
    let mut numbers = vec![0; labels.len()];
    let mut streams: Vec<Labels> = Vec::new();
    for i in order {
        let own = &labels[i as usize];
        if streams.last() != Some(own) {
            streams.push(own.clone());
        }
        numbers[i as usize] = (streams.len() - 1) as u32;
    }
    (numbers, streams)
}

/// Removes duplicate rows. `rows` must be sorted by time and stream, in either order, so that candidates are adjacent.
fn remove_repeated<S: LogSource>(source: &S, rows: &mut Vec<LogRow>) {
    let mut seen: hashbrown::HashSet<u128> = hashbrown::HashSet::new();
    let mut previous: Option<LogRow> = None;
    let content = |row: &LogRow| row_hash(row.timestamp_ns, source.line(row), source.metadata(row));
    rows.retain(|row| {
        let same = previous.filter(|p| (p.timestamp_ns, p.stream) == (row.timestamp_ns, row.stream));
        if same.is_none() {
            seen.clear();
            previous = Some(*row);
            return true;
        }
        if seen.is_empty() {
            seen.extend(same.map(|p| content(&p)));
        }
        seen.insert(content(row))
    });
}

/// Rows from all parts of a row group. They are unevenly spaced, because programs write lines in cycles.
fn sample(rows: &[LogRow]) -> impl ExactSizeIterator<Item = &LogRow> {
    const ROWS_MAX: usize = 1024;
    let parts = rows.chunks(rows.len().div_ceil(ROWS_MAX).max(1)).enumerate();
    parts.map(|(i, part)| &part[(i.wrapping_mul(0x9e37_79b9) >> 16) % part.len()])
}

/// One part in this many of a row group predicts the size of its columns.
const FIRST_PART: usize = 16;

/// Number of lines prefetched at a time.
const AHEAD: usize = 64;

/// Prefetches lines, which arrived seconds ago and are cold, so that their cache misses overlap.
fn fetch<S: LogSource>(source: &S, rows: &[LogRow]) {
    let mut sum = 0;
    for line in rows.iter().map(|row| source.line(row).as_bytes()) {
        (0..4).for_each(|quarter| sum ^= line.get(line.len() * quarter / 4).unwrap_or(&0));
    }
    std::hint::black_box(sum);
}

/// Builds a log block.
pub(super) struct Writer {
    pub splitter: Splitter,
    pub guards: Vec<Guard>,
    pub streams: Vec<StreamRows>,
    pub encoder: ColumnEncoder,
    pub groups: Vec<Group>,
    pub runs: Vec<GroupRuns>,
    pub minutes: Vec<Vec<u8>>,
    pub templates: Vec<TemplatePages>,
    pub tokens: TokenCollector,
    /// By row group, the directory and the frames.
    pub word_indexes: Vec<Option<(WordIndex, Bytes)>>,
    /// Which columns have at least one value.
    pub used: Vec<bool>,
    /// Whether the manifest gets the block's range of places.
    pub records_places: bool,
    is_laid_out: bool,
}

impl Writer {
    pub fn new(streams: Vec<Labels>, options: &LogBlockOptions) -> Result<Self> {
        Ok(Self {
            splitter: Splitter::with_format(options.format),
            guards: vec![Guard::default(); streams.len()],
            streams: streams.into_iter().map(StreamRows::new).collect(),
            encoder: ColumnEncoder::new(options)?,
            groups: Vec::new(),
            runs: Vec::new(),
            minutes: Vec::new(),
            templates: Vec::new(),
            tokens: TokenCollector::new(),
            word_indexes: Vec::new(),
            used: Vec::new(),
            records_places: false,
            is_laid_out: options.level >= LAID_OUT_LEVEL,
        })
    }

    /// Writes rows sorted by (stream, time) as row groups that keep each place together, unless they are few.
    pub fn groups_by_place<S: LogSource>(&mut self, source: &S, rows: &[LogRow]) -> Result<()> {
        if !self.is_laid_out && (rows.len() <= GROUP_ROWS || are_few(rows)) {
            return self.groups_of(source, rows, 1);
        }
        let sets = by_place(rows, |stream| StreamPlace::of(&self.streams[stream as usize].labels));
        if self.is_laid_out {
            return self.groups_by_slice(source, sets);
        }
        if sets.len() == 1 {
            return self.groups_of(source, rows, 1);
        }
        sets.into_iter().try_for_each(|set| self.groups_of(source, &set.concat(), 1))
    }

    /// Cuts each set by time, and writes the row groups of one time side by side. A read of those would otherwise bridge the gaps
    /// between them, and so fetch all times.
    fn groups_by_slice<S: LogSource>(&mut self, source: &S, sets: Vec<Vec<&[LogRow]>>) -> Result<()> {
        let mut groups = Vec::new();
        for rows in sets.into_iter().map(|set| set.concat()) {
            cut_by_time(&rows, slices(&rows), |part| {
                groups.push(part.to_vec());
                Ok(())
            })?;
        }
        // The middle also tells long and short row groups apart. The sort is stable, so rows with equal times keep their order.
        groups.sort_by_cached_key(|rows| {
            let times = rows.iter().map(|row| row.timestamp_ns);
            times.clone().min().zip(times.max()).map(|(first, last)| first.midpoint(last))
        });
        groups.into_iter().try_for_each(|rows| self.groups_of(source, &rows, 1))
    }

    /// Writes rows sorted by (stream, time) as at least `groups_min` row groups, cut by time.
    pub fn groups_of<S: LogSource>(&mut self, source: &S, rows: &[LogRow], groups_min: usize) -> Result<()> {
        // Make the groups equal in size: a merge copies full groups, but would have to rewrite a small last one.
        let groups = rows.len().div_ceil(GROUP_ROWS).max(groups_min);
        if groups > 1 {
            return cut_by_time(rows, groups, |part| self.groups_of(source, part, 1));
        }
        let text_bytes: usize = rows.iter().map(|r| source.line_len(r)).sum();
        // A column's offsets have 32 bits, and short lines can have long stack traces in their metadata.
        let metadata = rows.iter().flat_map(|r| source.metadata(r));
        let bytes = text_bytes.max(metadata.map(|(name, value)| name.len() + value.len()).sum());
        if bytes > GROUP_BYTES && rows.len() > 1 {
            return self.groups_of(source, rows, bytes.div_ceil(GROUP_BYTES).min(rows.len()));
        }
        self.splitter.begin_group(sample(rows).map(|row| source.metadata(row).map(|(name, _)| name)));
        self.group(source, rows)
    }

    /// Writes rows sorted by (stream, time) as one row group.
    fn group<S: LogSource>(&mut self, source: &S, rows: &[LogRow]) -> Result<()> {
        let n = rows.len();
        let (mut templates, mut dts) = (Vec::with_capacity(n), Vec::with_capacity(n));
        let (mut runs, mut minutes, mut coverage) =
            (Vec::<Run>::new(), MinuteCounter::default(), Coverage::default());
        for (i, row) in rows.iter().enumerate() {
            if i % AHEAD == 0 {
                fetch(source, &rows[i..n.min(i + AHEAD)]);
            }
            if i == n / FIRST_PART {
                self.splitter.columns.expect(FIRST_PART + 1, 2 * GROUP_BYTES);
            }
            let line = source.line(row);
            let guard = &mut self.guards[row.stream as usize];
            let split = self.splitter.push(i as u32, row.timestamp_ns, line, source.metadata(row), guard);
            templates.push(split.template as i32);
            dts.push(split.dt);
            coverage.push(line);
            minutes.add(row, line.len() as u64);
            match runs.last_mut().filter(|r| r.stream == row.stream) {
                Some(run) => {
                    run.rows += 1;
                    run.bytes += line.len() as u64;
                    run.max_ns = row.timestamp_ns;
                }
                None => runs.push(Run {
                    stream: row.stream,
                    start: i as u32,
                    rows: 1,
                    bytes: line.len() as u64,
                    min_ns: row.timestamp_ns,
                    max_ns: row.timestamp_ns,
                }),
            }
        }
        runs.iter().for_each(|r| self.streams[r.stream as usize].add(r));
        let streams: Vec<i32> = rows.iter().map(|r| r.stream as i32).collect();
        let times: Vec<i64> = rows.iter().map(|r| r.timestamp_ns).collect();
        let mut chunks = self.numbers(&streams, &templates)?;
        let [_, ts, _, dt] = fixed_fields().map(Arc::new);
        chunks.push((ts.clone(), self.encoder.times(&ts, &times)?));
        chunks.push((dt.clone(), self.encoder.whole(&dt, Values::Numbers(&dts), true)?));
        let group = self.runs.len() as u32;
        for id in self.splitter.end_group() {
            self.use_column(id);
            let column = self.splitter.columns.get(id);
            let field = Arc::new(column.field());
            chunks.push((field.clone(), self.encoder.some(&field, column.values(), column.rows(), n)?));
            if self.encoder.has_long_text() && column.is_prose() {
                self.tokens.collect(column, &coverage.add_long_text(column.rows()), group);
            } else if id != self.splitter.columns.row_id {
                self.tokens.collect(column, self.encoder.distinct(), group);
            }
            self.splitter.columns.clear(id);
        }
        self.tokens.end_group(group);
        let covered = Vec::from_iter(coverage.rows().map(|row| (row, source.line(&rows[row as usize]))));
        let index = (!covered.is_empty()).then(|| words::build(&covered, &mut self.encoder));
        self.word_indexes.push(index.transpose()?);
        self.groups.push(Group { rows: n, chunks });
        let min_ns = runs.iter().map(|r| r.min_ns).min().unwrap_or(0);
        let max_ns = runs.iter().map(|r| r.max_ns).max().unwrap_or(0);
        self.minutes.push(minutes.encode(n));
        self.runs.push(GroupRuns { rows: n as u32, min_ns, max_ns, runs });
        Ok(())
    }

    /// Encodes the stream and template IDs of the next row group, and records the pages of each template.
    pub fn numbers(&mut self, streams: &[i32], templates: &[i32]) -> Result<Vec<(FieldRef, Chunk)>> {
        self.note_templates(templates);
        let [stream, _, template, _] = fixed_fields().map(Arc::new);
        let streams = self.encoder.whole(&stream, Values::Shorts(streams), true)?;
        let templates = self.encoder.whole(&template, Values::Shorts(templates), false)?;
        Ok(vec![(stream, streams), (template, templates)])
    }

    /// Marks a column as used.
    pub fn use_column(&mut self, id: u16) {
        if usize::from(id) >= self.used.len() {
            self.used.resize(usize::from(id) + 1, false);
        }
        self.used[usize::from(id)] = true;
    }

    fn note_templates(&mut self, of_rows: &[i32]) {
        self.templates.resize(self.splitter.templates.len(), TemplatePages::default());
        let mut counts = vec![0u16; self.templates.len()];
        for (page, rows) in (self.runs.len() as u32 * GROUP_PAGES..).zip(of_rows.chunks(PAGE_ROWS)) {
            rows.iter().for_each(|&template| counts[template as usize] += 1);
            for (at, count) in self.templates.iter_mut().zip(&mut counts).filter(|(_, count)| **count > 0) {
                at.rows += u64::from(std::mem::take(count));
                at.pages.push(page);
            }
        }
    }

    /// The columns that have values, and their fields. Those that no template mentions are last.
    fn used_columns(&self) -> (Vec<u16>, Vec<FieldRef>) {
        let columns = &self.splitter.columns;
        let used = (0..columns.len() as u16).filter(|&id| self.used.get(usize::from(id)) == Some(&true));
        let mut used = Vec::from_iter(used);
        used.sort_by_key(|&id| is_metadata(&columns.get(id).name));
        used.into_iter().map(|id| (id, Arc::new(columns.get(id).field()))).unzip()
    }

    /// Begins the line table. The caller adds the row groups.
    pub fn assembly(&self, options: &LogBlockOptions) -> Result<Assembly> {
        let mut lines = Assembly::new(self.used_columns().1, &self.groups, table::properties(options)?)?;
        if self.tokens.is_folded {
            lines.mark_folded();
        }
        Ok(lines)
    }

    /// Finishes a block without copied row groups.
    pub fn finish(mut self, options: &LogBlockOptions) -> Result<BlockFiles> {
        let mut lines = self.assembly(options)?;
        for group in std::mem::take(&mut self.groups) {
            lines.push(group, &Bytes::new(), &mut self.encoder)?;
        }
        self.finish_with(lines.finish()?, options)
    }

    pub fn finish_with(mut self, lines: LineTable, options: &LogBlockOptions) -> Result<BlockFiles> {
        let (used, fields) = self.used_columns();
        let argument = |id: u16| used.iter().position(|&u| u == id).unwrap_or(0);
        let templates = self.splitter.templates.texts_from(0, &argument);
        let properties = table::properties(options)?;
        let (tokens, hash_bits, words) = self.tokens.finish();
        let (buckets, entries) = sidecar::encode_tokens(tokens, hash_bits, self.runs.len() as u32);
        let sidecar =
            Sections::new(&self.runs, &self.templates, &self.minutes, buckets, &self.word_indexes, &words);
        let mut objects = vec![
            (names::TEMPLATES, write_templates(&templates, &self.templates, &properties)?),
            (names::STREAMS, write_streams(&self.streams, &properties)?),
            (names::LINES_SQL, Bytes::from(lines_sql(&fields))),
        ];
        if options.format >= LogFormat::V4 {
            let frames = self.word_indexes.iter().flatten().map(|(_, frames)| &frames[..]);
            objects.push((
                names::INDEX,
                Vec::from_iter([&entries[..]].into_iter().chain(frames)).concat().into(),
            ));
            drop((entries, self.word_indexes));
            let mut labels = Vec::new();
            LabelColumns::encode(
                &Vec::from_iter(self.streams.iter().map(|s| &s.labels)),
                &mut self.encoder,
                &mut labels,
            )?;
            let footer = pack_footer(&lines.footer, 0)
                .ok_or_else(|| StorageError::Invalid("packing the footer of the line table".into()))?;
            let templates = BlockTemplates::encode(&templates, &mut self.encoder)?;
            let summary = Summary { sidecar, footer: footer.into(), labels: labels.into(), templates };
            objects.push((names::SUMMARY, summary.encode(&mut self.encoder)?));
        } else {
            let index = sidecar::v3::encode(&sidecar, &entries);
            let opened = (index.len() - entries.len()).next_multiple_of(CHUNK_BYTES).min(index.len());
            objects.extend(Opening::outline(&index[..opened], &lines).map(|copy| (names::OUTLINE, copy)));
            objects.push((names::INDEX, index.into()));
        }
        let places = self
            .streams
            .iter()
            .filter(|s| self.records_places && s.rows > 0)
            .map(|s| PlaceKey::of(&s.labels));
        let range = PlaceRange::covering(places).map(PlaceRange::object);
        objects.extend(range.iter().map(|(name, bytes)| (name.as_str(), bytes.clone())));
        Ok(finish_block(lines, objects, options, &self.streams, &self.runs))
    }
}

/// Adds the checksums and builds the manifest entry.
fn finish_block(
    lines: LineTable,
    mut objects: Vec<(&str, Bytes)>,
    options: &LogBlockOptions,
    streams: &[StreamRows],
    groups: &[GroupRuns],
) -> BlockFiles {
    let uploaded = lines.uploaded.map(|object| (names::LINES, object));
    if uploaded.is_none() {
        objects.insert(0, (names::LINES, lines.rest));
    }
    let mut files = BlockFiles::with_uploaded(LOGS, options.id, options.level, objects, uploaded);
    files.meta.min_t = groups.iter().map(|g| g.min_ns).min().unwrap_or(0).div_euclid(1_000_000);
    files.meta.max_t = groups.iter().map(|g| g.max_ns).max().unwrap_or(0).div_euclid(1_000_000);
    files.meta.series = streams.iter().filter(|s| s.rows > 0).count() as u64;
    files.meta.samples = groups.iter().map(|g| u64::from(g.rows)).sum();
    files
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    /// The row groups of 50,000 lines, as their first and last times.
    fn times_of_groups(streams: u32, lines_per_second: i64) -> Vec<(i64, i64)> {
        struct Lines(Vec<Labels>, i64);
        impl LogSource for Lines {
            fn streams(&self) -> &[Labels] {
                &self.0
            }

            fn rows(&self) -> Vec<LogRow> {
                let streams = self.0.len() as u32;
                // The first stream has a wrong clock.
                let time =
                    |row: u32| i64::from(row) * self.1 - (i64::from(row.is_multiple_of(streams)) << 55);
                let row = |row| LogRow { timestamp_ns: time(row), stream: row % streams, batch: 0, row };
                (0..50_000).map(row).collect()
            }

            fn line(&self, _: &LogRow) -> &str {
                "paid"
            }

            fn metadata(&self, _: &LogRow) -> impl Iterator<Item = (&str, &str)> {
                std::iter::empty()
            }
        }
        let labels = |stream| Labels::from_pairs([("namespace", format!("n{stream}"))]).unwrap();
        let lines = Lines((0..streams).map(labels).collect(), 1_000_000_000 / lines_per_second);
        let mut writer = Writer::new(lines.0.clone(), &LogBlockOptions::default()).unwrap();
        writer.groups_by_place(&lines, &by_stream_and_time(&lines.rows())).unwrap();
        writer.runs.iter().map(|group| (group.min_ns, group.max_ns)).collect()
    }

    #[test]
    fn only_few_streams_with_few_lines_are_cut_by_time_alone() {
        for (streams, lines_per_second, is_by_time) in
            [(250, 900, true), (300, 900, false), (250, 1200, false)]
        {
            let groups = times_of_groups(streams, lines_per_second);
            assert_eq!(groups.len(), 2);
            assert_eq!(
                groups[0].1 < groups[1].0,
                is_by_time,
                "{streams} streams, {lines_per_second} a second"
            );
        }
    }

    #[test]
    fn parts_are_those_of_all_rows_in_order_of_time() {
        let mut rng = StdRng::seed_from_u64(7);
        for case in 0..300 {
            let (n, times) = (rng.random_range(1..200), rng.random_range(1..60));
            let row = |row| LogRow {
                timestamp_ns: if case % 9 == 0 { i64::MAX } else { rng.random_range(0..times) },
                stream: rng.random_range(0..5),
                batch: 0,
                row,
            };
            let mut rows: Vec<LogRow> = (0..n).map(row).collect();
            rows.sort_by_key(|r| (r.stream, r.timestamp_ns, r.row));
            let parts = rng.random_range(1..=rows.len().min(20));
            let mut found = Vec::new();
            cut_by_time(&rows, parts, |part| {
                found.push(part.to_vec());
                Ok(())
            })
            .unwrap();
            let mut all = rows.clone();
            all.sort();
            let ends: Vec<usize> = (0..=parts).map(|i| rows.len() * i / parts).collect();
            let expected = ends.windows(2).map(|w| {
                let mut part = all[w[0]..w[1]].to_vec();
                part.sort_by_key(|r| (r.stream, r.timestamp_ns, r.row));
                part
            });
            assert_eq!(found, expected.collect::<Vec<_>>(), "case {case}");
        }
    }
}

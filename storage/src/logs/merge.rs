//! Merges blocks of lines.
//!
//! Full row groups are copied as they are encoded: only the numbers of streams and templates are written anew. Rows of small ones are
//! read, put in order and written together. So a merge costs little more than moving the bytes, however often it happens.
//!
//! A block is written anew as a whole where its columns or templates would make the output's too many, and where lines of it are deleted:
//! their words would stay in its templates and its index.
//!
//! Memory: the inputs' tables and the output's, and the text of two row groups.

use std::sync::Arc;

use arrow_array::{Int32Array, cast::AsArray, types::Int32Type};
use bytes::Bytes;
use parquet::{
    arrow::{
        ProjectionMask,
        arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder},
    },
    column::writer::ColumnCloseResult,
};
use sextant_model::Labels;

use super::{
    columns::ColumnId,
    encode::page_stats,
    pages::{GROUP_PAGES, GROUP_ROWS},
    read::{LogBlockReader, LogNeeds, MetadataBuf},
    render::Template,
    sidecar::{self, GroupRuns, HEADER_BYTES},
    split::BLOCK_WEIGHT_MAX,
    table::{Chunk, FIXED, Group, fixed_fields},
    template::{put_more, put_name, put_pieces, weight},
    write::{
        GROUP_BYTES, LogBlockOptions, LogRow, LogSource, Writer, by_stream, number_streams, remove_repeated,
    },
};
use crate::{BlockFiles, ReadStats, Result, block::footer, names};

/// A row group with fewer rows is written together with others.
const FULL_ROWS: u32 = (GROUP_ROWS / 2) as u32;
/// Unless they have so many bytes.
const FULL_BYTES: u64 = (GROUP_BYTES / 4) as u64;
/// At most about so many bytes of inputs make one block: they and the output are in memory.
pub const LOG_BLOCK_BYTES_MAX: u64 = 96 << 20;

/// Which blocks make one each: as few as their size allows, in order of time.
pub fn log_merges(blocks: &[LogBlockReader]) -> Vec<Vec<&LogBlockReader>> {
    let mut order: Vec<&LogBlockReader> = blocks.iter().collect();
    order.sort_by_key(|b| (b.meta().min_t, b.meta().id));
    let (mut out, mut sum): (Vec<Vec<&LogBlockReader>>, u64) = (Vec::new(), 0);
    for block in order {
        sum += block.meta().bytes();
        match out.last_mut() {
            Some(last) if sum <= LOG_BLOCK_BYTES_MAX => last.push(block),
            _ => {
                sum = block.meta().bytes();
                out.push(vec![block]);
            }
        }
    }
    out
}

/// Merges blocks into one, without what their tombstones delete. Row groups that end before `cutoff_ns` are left out. `None`: nothing
/// is left.
pub async fn merge_log_blocks(
    blocks: &[&LogBlockReader],
    level: u8,
    cutoff_ns: Option<i64>,
) -> Result<Option<BlockFiles>> {
    let labels: Vec<Labels> =
        blocks.iter().flat_map(|b| b.streams().iter().map(|s| s.labels.clone())).collect();
    let (numbers, streams) = number_streams(&labels);
    let options = LogBlockOptions { level, ..LogBlockOptions::default() };
    let mut merger = Merger { writer: Writer::new(streams.clone(), &options)?, loose: Loose::new(streams) };
    let mut numbers = &numbers[..];
    for block in blocks {
        let (own, others) = numbers.split_at(block.streams().len());
        numbers = others;
        merger.block(block, own, cutoff_ns).await?;
    }
    merger.loose(0)?;
    if merger.writer.runs.is_empty() {
        return Ok(None);
    }
    merger.writer.finish(&options).map(Some)
}

struct Merger {
    writer: Writer,
    loose: Loose,
}

/// What a block's numbers are in the output.
struct Numbers<'a> {
    streams: &'a [u32],
    columns: Vec<ColumnId>,
    templates: Vec<Option<u32>>,
}

impl Merger {
    async fn block(&mut self, block: &LogBlockReader, streams: &[u32], cutoff_ns: Option<i64>) -> Result<()> {
        let stats = ReadStats::default();
        let wanted = |g: &GroupRuns| cutoff_ns.is_none_or(|cutoff| g.max_ns >= cutoff);
        let is_whole =
            |g: &GroupRuns| g.rows >= FULL_ROWS || g.runs.iter().map(|r| r.bytes).sum::<u64>() >= FULL_BYTES;
        let copied: Vec<bool> = block.groups().iter().map(|g| wanted(g) && is_whole(g)).collect();
        let may_copy = block.opened.is_current && !block.has_deletions() && copied.contains(&true);
        let numbers = if may_copy { self.numbers(block, streams, &copied) } else { None };
        let lines = if numbers.is_some() { Some(Table::read(block, &stats).await?) } else { None };
        // By row group: its number in the output, where it is copied.
        let mut moved = vec![None; block.groups().len()];
        for (g, _) in block.groups().iter().enumerate().filter(|(_, g)| wanted(g)) {
            match (&lines, &numbers) {
                (Some(lines), Some(numbers)) if copied[g] => {
                    moved[g] = Some(self.writer.runs.len() as u32);
                    self.copy(block, g, lines, numbers)?;
                }
                _ => {
                    self.loose.read(block, g, streams, &stats).await?;
                    self.loose(GROUP_ROWS)?;
                }
            }
        }
        if moved.iter().any(Option::is_some) {
            let index = block.objects.whole(names::INDEX, &stats).await?;
            let header = index.get(..HEADER_BYTES).unwrap_or_default();
            let sections = sidecar::sections(block.objects.path(names::INDEX).as_ref(), header)?;
            let known = &block.opened.outline.tokens;
            let section = index.get(sections[3].start as usize..sections[3].end as usize);
            let tokens = section.and_then(|s| known.all(s));
            let tokens =
                tokens.ok_or_else(|| block.objects.nonsense(names::INDEX, "the table of hashes is cut"))?;
            self.writer.tokens.copy(&tokens, known.hash_bits(), &block.opened.outline.words, &moved);
        }
        Ok(())
    }

    /// Takes over a block's columns, and the templates of the row groups that are copied; `None` where there is no room for them, or a
    /// column has another kind here.
    fn numbers<'a>(
        &mut self,
        block: &LogBlockReader,
        streams: &'a [u32],
        copied: &[bool],
    ) -> Option<Numbers<'a>> {
        let (opened, splitter) = (&block.opened, &mut self.writer.splitter);
        if !splitter.columns.has_room_for(opened.columns.iter().map(String::as_str)) {
            return None;
        }
        let columns =
            opened.columns.iter().zip(&opened.kinds).map(|(name, kind)| splitter.columns.import(name, *kind));
        let columns: Vec<ColumnId> = columns.collect::<Option<_>>()?;
        let is_copied = |page: &u32| copied.get((page / GROUP_PAGES) as usize) == Some(&true);
        let keys = opened.templates.iter().zip(&opened.outline.templates);
        let keys: Vec<_> =
            keys.map(|(t, at)| at.pages.iter().any(is_copied).then(|| key_of(t, &columns))).collect();
        let new = keys.iter().flatten().filter(|key| splitter.templates.find(key).is_none());
        if splitter.templates.weight() + new.map(|key| weight(key)).sum::<usize>() > BLOCK_WEIGHT_MAX {
            return None;
        }
        let templates = keys.into_iter().map(|key| Some(splitter.templates.intern(&key?).0)).collect();
        Some(Numbers { streams, columns, templates })
    }

    /// Copies a row group.
    fn copy(&mut self, block: &LogBlockReader, g: usize, lines: &Table, numbers: &Numbers<'_>) -> Result<()> {
        let bad = |e: String| block.objects.nonsense(names::LINES, e);
        let group = &block.groups()[g];
        let old = lines.templates(g).map_err(|e| bad(e.to_string()))?;
        let mut templates = Vec::with_capacity(old.len());
        for old in old.values() {
            let new = numbers.templates.get(*old as usize).copied().flatten();
            let new = new.ok_or_else(|| bad(format!("template {old} is not in the table of templates")))?;
            templates.push(new as i32);
        }
        let mut runs = group.clone();
        let mut streams = Vec::with_capacity(templates.len());
        for run in &mut runs.runs {
            run.stream = numbers.streams[run.stream as usize];
            streams.resize(streams.len() + run.rows as usize, run.stream as i32);
            self.writer.streams[run.stream as usize].add(run);
        }
        let mut chunks = self.writer.numbers(&streams, &templates)?;
        let metadata = lines.footer.metadata();
        let index = metadata.offset_index().and_then(|o| o.get(g));
        for (i, column) in metadata.row_group(g).columns().iter().enumerate() {
            let field = if i < FIXED.len() {
                let [_, ts, _, dt] = fixed_fields();
                match i {
                    1 => ts,
                    3 => dt,
                    _ => continue,
                }
            } else {
                let id = numbers.columns[i - FIXED.len()];
                self.writer.use_column(id);
                self.writer.splitter.columns.get(id).field()
            };
            // What was read of a footer's statistics of encodings is not written again. Searches need them to trust a dictionary.
            let encodings = column.page_encoding_stats_mask().into_iter().flat_map(|mask| mask.encodings());
            let stats = encodings.flat_map(|encoding| page_stats(encoding, group.rows as usize)).collect();
            let with_stats = column.clone().into_builder().set_page_encoding_stats(stats).build();
            let close = ColumnCloseResult {
                bytes_written: column.compressed_size() as u64,
                rows_written: u64::from(group.rows),
                metadata: with_stats.map_err(|e| bad(e.to_string()))?,
                bloom_filter: None,
                column_index: None,
                offset_index: index.and_then(|o| o.get(i)).cloned(),
            };
            chunks.push((Arc::new(field), Chunk { bytes: lines.bytes.clone(), close: Box::new(close) }));
        }
        self.writer.groups.push(Group { rows: group.rows as usize, chunks });
        self.writer.runs.push(runs);
        Ok(())
    }

    /// Writes row groups of loose rows, while there are at least so many, or their bytes fill one.
    fn loose(&mut self, rows_min: usize) -> Result<()> {
        let mut in_order = Vec::new();
        while self.loose.rows.len() >= rows_min.max(1) || self.loose.bytes >= GROUP_BYTES {
            let mut rows = std::mem::take(&mut self.loose.rows);
            rows.sort();
            remove_repeated(&self.loose, &mut rows);
            let later = rows.split_off(rows.len().min(GROUP_ROWS));
            by_stream(&rows, &mut in_order);
            self.writer.groups_of(&self.loose, &in_order, 1)?;
            self.loose.keep(later);
        }
        Ok(())
    }
}

/// A template as the output's key.
fn key_of(template: &Template, columns: &[ColumnId]) -> Vec<u8> {
    let mut key = Vec::new();
    put_pieces(&mut key, &template.line, columns);
    for (name, value) in &template.metadata {
        put_name(&mut key, name);
        put_pieces(&mut key, value, columns);
    }
    if template.more {
        put_more(&mut key);
    }
    key
}

/// An input's table of lines.
struct Table {
    bytes: Bytes,
    footer: ArrowReaderMetadata,
}

impl Table {
    async fn read(block: &LogBlockReader, stats: &ReadStats) -> Result<Self> {
        let footer = footer(&block.objects, &block.opened.sums, names::LINES, stats).await?;
        let footer = ArrowReaderMetadata::try_new(footer, ArrowReaderOptions::new());
        let footer = footer.map_err(|e| block.objects.nonsense(names::LINES, e.to_string()))?;
        Ok(Self { bytes: block.objects.whole(names::LINES, stats).await?, footer })
    }

    fn templates(&self, group: usize) -> parquet::errors::Result<Int32Array> {
        let builder =
            ParquetRecordBatchReaderBuilder::new_with_metadata(self.bytes.clone(), self.footer.clone());
        let mask = ProjectionMask::columns(builder.parquet_schema(), [FIXED[2]]);
        let builder = builder.with_row_groups(vec![group]).with_projection(mask).with_batch_size(GROUP_ROWS);
        let batch = builder.build()?.next().transpose()?;
        let column = batch.and_then(|b| b.column(0).as_primitive_opt::<Int32Type>().cloned());
        Ok(column.unwrap_or_else(|| Int32Array::from_iter_values([])))
    }
}

/// Rows that are written anew.
struct Loose {
    streams: Vec<Labels>,
    rows: Vec<LogRow>,
    /// Lines, and metadata as name, value, name …
    texts: Vec<(String, Vec<String>)>,
    /// Of all these.
    bytes: usize,
}

impl Loose {
    fn new(streams: Vec<Labels>) -> Self {
        Self { streams, rows: Vec::new(), texts: Vec::new(), bytes: 0 }
    }

    /// Takes back some of the rows that were taken out, and forgets the others.
    fn keep(&mut self, rows: Vec<LogRow>) {
        let mut texts = std::mem::take(&mut self.texts);
        self.bytes = 0;
        for row in rows {
            self.push(row, std::mem::take(&mut texts[row.row as usize]));
        }
    }

    fn push(&mut self, row: LogRow, (line, metadata): (String, Vec<String>)) {
        self.rows.push(LogRow { row: self.texts.len() as u32, ..row });
        self.bytes += line.len() + metadata.iter().map(String::len).sum::<usize>();
        self.texts.push((line, metadata));
    }

    async fn read(
        &mut self,
        block: &LogBlockReader,
        group: usize,
        streams: &[u32],
        stats: &ReadStats,
    ) -> Result<()> {
        let runs = &block.groups()[group];
        let whole = 0..runs.rows;
        let needs = LogNeeds { text: true, metadata: true, ..LogNeeds::default() };
        let read = block.read(group, std::slice::from_ref(&whole), None, needs, stats).await?;
        let Some(rows) = read else { return Ok(()) };
        let mut metadata = MetadataBuf::default();
        for run in &runs.runs {
            for i in rows.positions(&(run.start..run.start + run.rows)) {
                let mut line = String::new();
                rows.line(i, &mut line);
                rows.metadata(i, &mut metadata);
                let metadata = metadata.pairs().flat_map(|(k, v)| [k.to_owned(), v.to_owned()]).collect();
                let (timestamp_ns, stream) = (rows.timestamp(i), streams[run.stream as usize]);
                self.push(LogRow { timestamp_ns, stream, batch: 0, row: 0 }, (line, metadata));
            }
        }
        Ok(())
    }
}

impl LogSource for Loose {
    fn streams(&self) -> &[Labels] {
        &self.streams
    }

    fn rows(&self) -> Vec<LogRow> {
        self.rows.clone()
    }

    fn line(&self, row: &LogRow) -> &str {
        &self.texts[row.row as usize].0
    }

    fn metadata(&self, row: &LogRow) -> impl Iterator<Item = (&str, &str)> {
        self.texts[row.row as usize].1.chunks_exact(2).map(|p| (p[0].as_str(), p[1].as_str()))
    }
}

//! Merges log blocks.
//!
//! Full row groups are copied without decoding; only their stream and template IDs are rewritten. Small row groups are
//! decoded, sorted and written together. A merge therefore costs little more than copying the bytes, however often it
//! is repeated.
//!
//! A block is rewritten completely if its columns or templates would exceed the output's limits, or if it has deleted
//! lines, whose words would otherwise remain in its templates and index.
//!
//! Duplicate and expired rows are dropped. Rows with the same stream and timestamp keep their arrival order.
//!
//! Memory: one input's table, the output's rewritten row groups and index, the text of two row groups, and one part of
//! the upload. All are sized by the merge pool.

mod loose;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use arrow_array::{Int32Array, cast::AsArray, types::Int32Type};
use bytes::Bytes;
use object_store::ObjectStore;
use parquet::{
    arrow::{
        ProjectionMask,
        arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder},
    },
    column::writer::ColumnCloseResult,
};
use sextant_compile_once::compile_once;
use sextant_model::{Labels, TenantId};
use sextant_proto::{
    ROW_ID,
    memory::{MemoryPool, MemoryUse, Reservation, pool},
};

use self::loose::Loose;
use super::{
    Deleted,
    columns::ColumnId,
    encode::page_stats,
    pages::{GROUP_PAGES, GROUP_ROWS, PAGE_ROWS},
    read::{LogBlockReader, MetadataBuf, TEMPLATE},
    render::Template,
    sidecar::{self, GroupRuns, HEADER_BYTES},
    split::BLOCK_WEIGHT_MAX,
    table::{Chunk, FIXED, Group, fixed_fields},
    template::{put_more, put_name, put_pieces, weight},
    write::{GROUP_BYTES, LogBlockOptions, Writer, by_stream, number_streams},
};
use crate::{
    BlockFiles, LOGS, ReadStats, Result, StorageError,
    block::{Keep, fetch::SparseObject, footer},
    names, paths,
    upload::StreamingUpload,
};

/// A row group with fewer rows is combined with others, unless it has at least a quarter of the byte limit.
const FULL_ROWS: u32 = (GROUP_ROWS / 2) as u32;
/// Approximate maximum input size for one output block.
pub const LOG_BLOCK_BYTES_MAX: u64 = 96 << 20;

/// Memory for each byte of input: the input, the output, and the unpacked index.
const MEMORY_PER_BYTE: usize = 4;
/// Copies of a row group's text while it is rewritten: decoded pages, rows, columns and encoder buffers.
const GROUP_COPIES: usize = 4;
/// How long a merge waits for others to release memory.
const MEMORY_WAIT: Duration = Duration::from_secs(600);

/// Maximum total size of the blocks that one merge can process in a pool. A third of the pool is left for rewriting row
/// groups.
pub(crate) fn merged_bytes_max(pool: &MemoryPool) -> u64 {
    (pool.capacity() / 3 * 2 / MEMORY_PER_BYTE) as u64
}

/// Groups blocks, in arrival order, into as few merges as the size limit allows.
pub fn log_merges(blocks: &[LogBlockReader]) -> Vec<Vec<&LogBlockReader>> {
    let mut order: Vec<&LogBlockReader> = blocks.iter().collect();
    order.sort_by_key(|b| LogBlockReader::arrival(b.meta()));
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

/// Merges blocks, given in order of arrival, into one. Deleted rows, duplicates and rows before `cutoff_ns` are dropped. Returns `None`
/// if no row is left.
#[compile_once]
pub async fn merge_log_blocks(
    blocks: &[&LogBlockReader],
    level: u8,
    cutoff_ns: Option<i64>,
) -> Result<Option<BlockFiles>> {
    LogMerge { split_bytes: None, ..LogMerge::new(blocks, level, cutoff_ns).await? }.next(None).await
}

/// A running merge. It holds its share of the merge pool until it is dropped, which covers uploading the outputs.
pub(crate) struct LogMerge<'a> {
    blocks: &'a [&'a LogBlockReader],
    level: u8,
    cutoff_ns: Option<i64>,
    /// The size of outputs, if the only input is too large for the pool.
    split_bytes: Option<u64>,
    /// Maximum bytes of rows rewritten at once.
    group_bytes: usize,
    /// The block and row group to continue with.
    position: (usize, usize),
    _memory: Reservation,
}

impl<'a> LogMerge<'a> {
    /// Waits for memory. The arguments are those of [`merge_log_blocks`].
    pub async fn new(blocks: &'a [&'a LogBlockReader], level: u8, cutoff_ns: Option<i64>) -> Result<Self> {
        Self::within(pool(MemoryUse::Merge), blocks, level, cutoff_ns).await
    }

    async fn within(
        pool: &Arc<MemoryPool>,
        blocks: &'a [&'a LogBlockReader],
        level: u8,
        cutoff_ns: Option<i64>,
    ) -> Result<Self> {
        let bytes: u64 = blocks.iter().map(|b| b.meta().bytes()).sum();
        let split_bytes = Some(merged_bytes_max(pool)).filter(|most| blocks.len() == 1 && bytes > *most);
        let group_bytes = (pool.capacity() / 3 / GROUP_COPIES).clamp(1, GROUP_BYTES);
        let needed = bytes as usize * MEMORY_PER_BYTE + group_bytes * GROUP_COPIES;
        let memory = pool.reservation();
        memory.grow(needed.min(pool.capacity()), MEMORY_WAIT).await.map_err(|e| {
            StorageError::Unavailable {
                action: "merge",
                object: "log blocks".to_owned(),
                reason: e.to_string(),
            }
        })?;
        Ok(Self { blocks, level, cutoff_ns, split_bytes, group_bytes, position: (0, 0), _memory: memory })
    }

    /// The next output block, or `None` when all rows are written.
    ///
    /// With a destination, a large line table is uploaded there while it is written, and is not among the returned
    /// objects. The caller uploads the others to the same place.
    pub async fn next(
        &mut self,
        destination: Option<(&Arc<dyn ObjectStore>, &TenantId)>,
    ) -> Result<Option<BlockFiles>> {
        let blocks = &self.blocks[self.position.0..];
        let labels: Vec<Labels> =
            blocks.iter().flat_map(|b| b.streams().iter().map(|s| s.labels.clone())).collect();
        let (numbers, streams) = number_streams(&labels);
        let options = LogBlockOptions { level: self.level, ..LogBlockOptions::default() };
        let mut writer = Writer::new(streams.clone(), &options)?;
        if self.split_bytes.is_none() {
            let entries =
                blocks.iter().map(|b| b.opened.outline.tokens.count().min(b.meta().bytes() as usize));
            writer.tokens.reserve(entries.sum());
        }
        let (loose, sources) = (Loose::new(streams), BTreeMap::new());
        let mut merger = Merger { writer, loose, sources, group_bytes: self.group_bytes };
        let mut numbers = &numbers[..];
        for block in blocks {
            let (own, others) = numbers.split_at(block.streams().len());
            numbers = others;
            self.position = match merger.block(self, own).await? {
                Some(group) => (self.position.0, group),
                None => (self.position.0 + 1, 0),
            };
        }
        merger.loose(0)?;
        if merger.writer.runs.is_empty() {
            return Ok(None);
        }
        let Merger { mut writer, sources, .. } = merger;
        let mut upload = destination.map(|(store, tenant)| {
            StreamingUpload::new(store.clone(), paths::object(tenant, LOGS, options.id, names::LINES))
        });
        let (mut lines, mut source) = (writer.assembly(&options)?, Bytes::new());
        for (i, group) in std::mem::take(&mut writer.groups).into_iter().enumerate() {
            if let Some(&block) = sources.get(&i) {
                drop(source);
                source = self.blocks[block].objects.whole(names::LINES, &ReadStats::default()).await?;
            }
            lines.push(group, &source, &mut writer.encoder)?;
            if let Some(upload) = &mut upload {
                upload.drain(lines.written()).await?;
            }
        }
        drop(source);
        let mut lines = lines.finish()?;
        if let Some(upload) = upload {
            lines.uploaded = upload.finish(lines.rest.clone()).await?;
        }
        writer.finish_with(lines, &options).map(Some)
    }

    /// A reader that skips the duplicates of a row group of the current block.
    async fn distinct(
        &self,
        block: &LogBlockReader,
        group: usize,
        stats: &ReadStats,
    ) -> Result<LogBlockReader> {
        let mut duplicates = Vec::new();
        for earlier in &self.blocks[..=self.position.0] {
            duplicates.extend_from_slice(
                &block.duplicates(group, &block.groups()[group].runs, earlier, stats).await?,
            );
        }
        Ok(block.without_duplicates(duplicates))
    }
}

/// Writes one output block.
struct Merger {
    writer: Writer,
    loose: Loose,
    /// The inputs that row groups are copied from, by the output's first such group.
    sources: BTreeMap<usize, usize>,
    group_bytes: usize,
}

/// Maps an input block's stream, column and template IDs to those of the output.
struct Numbers<'a> {
    streams: &'a [u32],
    columns: Vec<ColumnId>,
    templates: Vec<Option<u32>>,
}

impl Merger {
    /// Adds the merge's current block. Returns the row group to continue with if the output is full before its end.
    async fn block(&mut self, merge: &LogMerge<'_>, streams: &[u32]) -> Result<Option<usize>> {
        let (stats, block) = (ReadStats::default(), merge.blocks[merge.position.0]);
        // Copying holds a whole input in memory.
        let may_copy = block.opened.is_current && !block.has_deletions() && merge.split_bytes.is_none();
        let block =
            &merge.cutoff_ns.map_or_else(|| block.clone(), |cutoff| block.without_expired(|_| cutoff));
        let all_are = |reader: &LogBlockReader, group: &GroupRuns, deleted| {
            group.runs.iter().all(|run| reader.deleted(run) == deleted)
        };
        let mut copied = Vec::new();
        for (g, group) in block.groups().iter().enumerate() {
            let bytes: u64 = group.runs.iter().map(|r| r.bytes).sum();
            let is_full = group.rows >= FULL_ROWS || bytes as usize >= self.group_bytes / 4;
            copied.push(
                may_copy
                    && is_full
                    && all_are(&merge.distinct(block, g, &stats).await?, group, Deleted::Nothing),
            );
        }
        let numbers = if copied.contains(&true) { self.numbers(block, streams, &copied) } else { None };
        let lines = if numbers.is_some() { Some(Table::read(block, &stats).await?) } else { None };
        // The output index of each copied row group.
        let mut moved = vec![None; block.groups().len()];
        for (g, group) in block.groups().iter().enumerate().skip(merge.position.1) {
            if merge.split_bytes.is_some_and(|most| self.written() > most) {
                return Ok(Some(g));
            }
            match (&lines, &numbers) {
                (Some(lines), Some(numbers)) if copied[g] => {
                    // Rows that arrived earlier must precede this group's rows of the same time.
                    if self.loose.overlaps(&group.runs, streams) {
                        self.loose(0)?;
                    }
                    if moved.iter().all(Option::is_none) {
                        self.sources.insert(self.writer.groups.len(), merge.position.0);
                    }
                    moved[g] = Some(self.writer.runs.len() as u32);
                    self.copy(block, g, lines, numbers)?;
                }
                _ if all_are(block, group, Deleted::All) => {}
                _ => self.rewrite(&merge.distinct(block, g, &stats).await?, g, streams, &stats).await?,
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
                tokens.ok_or_else(|| block.objects.nonsense(names::INDEX, "truncated hash table"))?;
            self.writer.tokens.copy(&tokens, known.hash_bits(), &block.opened.outline.words, &moved);
            self.writer.tokens.is_folded &= block.opened.is_folded;
        }
        Ok(None)
    }

    /// Bytes of the output so far.
    fn written(&self) -> u64 {
        let chunks = self.writer.groups.iter().flat_map(|g| &g.chunks);
        chunks.map(|(_, chunk)| chunk.close.bytes_written).sum::<u64>() + self.writer.tokens.memory() as u64
    }

    /// Decodes a row group into loose rows, page by page if it is large.
    async fn rewrite(
        &mut self,
        block: &LogBlockReader,
        g: usize,
        streams: &[u32],
        stats: &ReadStats,
    ) -> Result<()> {
        let (group, mut line, mut metadata) = (&block.groups()[g], String::new(), MetadataBuf::default());
        let is_large = group.runs.iter().map(|r| r.bytes).sum::<u64>() > self.group_bytes as u64;
        let step = if is_large { PAGE_ROWS } else { GROUP_ROWS };
        for first in (0..group.rows).step_by(step) {
            let span = first..group.rows.min(first + step as u32);
            let Some(rows) = block.read_whole(g, std::slice::from_ref(&span), stats).await? else { continue };
            for run in &group.runs {
                for i in rows.positions(&run.span()) {
                    rows.line(i, &mut line);
                    rows.metadata(i, &mut metadata);
                    self.loose.add(streams[run.stream as usize], rows.timestamp(i), &line, &metadata);
                    self.loose(usize::MAX)?;
                }
            }
        }
        self.loose(GROUP_ROWS)
    }

    /// Imports a block's columns and the templates of its copied row groups. Returns `None` if they do not fit or a
    /// column's kind conflicts.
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
            let new = new.ok_or_else(|| bad(format!("template {old} is not in the template table")))?;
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
            // Encoding statistics read from a footer are not written back, so rebuild them. Searches need them to trust
            // a dictionary.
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
            chunks.push((Arc::new(field), Chunk { bytes: None, close: Box::new(close) }));
        }
        self.writer.groups.push(Group { rows: group.rows as usize, chunks });
        self.writer.runs.push(runs);
        self.writer.minutes.push(block.opened.outline.minutes.get(g).cloned().unwrap_or_default());
        Ok(())
    }

    /// Writes loose rows as row groups while there are at least `rows_min` of them or their bytes fill a group.
    fn loose(&mut self, rows_min: usize) -> Result<()> {
        let mut in_order = Vec::new();
        while self.loose.rows.len() >= rows_min.max(1) || self.loose.bytes >= self.group_bytes {
            let mut rows = std::mem::take(&mut self.loose.rows);
            rows.sort();
            let later = rows.split_off(rows.len().min(GROUP_ROWS));
            by_stream(&rows, &mut in_order);
            self.writer.groups_of(&self.loose, &in_order, 1)?;
            self.loose.keep(later);
        }
        Ok(())
    }
}

/// Returns a template's key in the output.
fn key_of(template: &Template, columns: &[ColumnId]) -> Vec<u8> {
    let mut key = Vec::new();
    put_pieces(&mut key, &template.line, columns);
    let mut metadata: Vec<_> = template.metadata.iter().map(|(name, value)| (name.as_str(), value)).collect();
    if !template.row_id.is_empty() {
        metadata.insert(metadata.partition_point(|(name, _)| *name < ROW_ID), (ROW_ID, &template.row_id));
    }
    for (name, value) in metadata {
        put_name(&mut key, name);
        put_pieces(&mut key, value, columns);
    }
    if template.more {
        put_more(&mut key);
    }
    key
}

/// The footer and the template column of an input's line table.
struct Table {
    templates: SparseObject,
    footer: ArrowReaderMetadata,
}

impl Table {
    async fn read(block: &LogBlockReader, stats: &ReadStats) -> Result<Self> {
        let (objects, sums) = (&block.objects, &block.opened.sums);
        let footer = footer(objects, sums, names::LINES, stats).await?;
        let chunks = footer.row_groups().iter().filter_map(|group| group.columns().get(TEMPLATE));
        let ranges: Vec<_> =
            chunks.map(|c| c.byte_range()).map(|(at, len)| at..at.saturating_add(len)).collect();
        let templates = objects.ranges(names::LINES, sums, &ranges, Keep::Nowhere, stats).await?;
        let footer = ArrowReaderMetadata::try_new(footer, ArrowReaderOptions::new());
        Ok(Self { templates, footer: footer.map_err(|e| objects.nonsense(names::LINES, e.to_string()))? })
    }

    fn templates(&self, group: usize) -> parquet::errors::Result<Int32Array> {
        let builder =
            ParquetRecordBatchReaderBuilder::new_with_metadata(self.templates.clone(), self.footer.clone());
        let mask = ProjectionMask::columns(builder.parquet_schema(), [FIXED[2]]);
        let builder = builder.with_row_groups(vec![group]).with_projection(mask).with_batch_size(GROUP_ROWS);
        let batch = builder.build()?.next().transpose()?;
        let column = batch.and_then(|b| b.column(0).as_primitive_opt::<Int32Type>().cloned());
        Ok(column.unwrap_or_else(|| Int32Array::from_iter_values([])))
    }
}

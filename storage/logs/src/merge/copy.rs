//! Copies row groups into the output of a merge. Only their stream and template IDs are rewritten.

use std::{ops::Range, sync::Arc};

use arrow_array::{Int32Array, cast::AsArray, types::Int32Type};
use bytes::Bytes;
use parquet::{
    arrow::{
        ProjectionMask,
        arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder},
    },
    column::writer::ColumnCloseResult,
};
use sextant_shard::ROW_ID;
use sextant_storage::{Keep, ReadStats, Result, SparseObject, footer, names};

use crate::{
    LogBlockReader,
    columns::ColumnId,
    encode::page_stats,
    metadata::is_metadata,
    pages::{GROUP_PAGES, GROUP_ROWS},
    read::TEMPLATE,
    render::Template,
    split::BLOCK_WEIGHT_MAX,
    table::{Chunk, FIXED, Group, fixed_fields},
    template::{put_more, put_name, put_pieces, weight},
    write::Writer,
};

/// Maps an input block's stream, column and template IDs to those of the output.
pub(super) struct Numbers<'a> {
    streams: &'a [u32],
    columns: Vec<ColumnId>,
    templates: Vec<Option<u32>>,
}

impl Writer {
    /// Imports a block's columns and the templates of its copied row groups. Returns `None` if they do not fit or a
    /// column's kind conflicts.
    pub(super) fn import<'a>(
        &mut self,
        block: &LogBlockReader,
        streams: &'a [u32],
        copied: &[bool],
    ) -> Option<Numbers<'a>> {
        let (opened, splitter) = (&block.opened, &mut self.splitter);
        // Rewriting the rows of an invalid template fails.
        if !opened.templates.iter().all(|template| template.line.is_valid())
            || !splitter.columns.has_room_for(opened.columns.iter().map(String::as_str))
            || !splitter.metadata.import(&opened.metadata, &mut splitter.columns)
        {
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
    pub(super) fn copy(
        &mut self,
        block: &LogBlockReader,
        g: usize,
        lines: &Table,
        numbers: &Numbers<'_>,
    ) -> Result<()> {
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
            self.streams[run.stream as usize].add(run);
        }
        let mut chunks = self.numbers(&streams, &templates)?;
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
                let (opened, value) = (&block.opened, i - FIXED.len());
                // The output records a metadata column as filled if the row group has a chunk for it.
                if is_metadata(&opened.columns[value])
                    && opened.metadata.of_group(g).binary_search(&value).is_err()
                {
                    continue;
                }
                let id = numbers.columns[value];
                self.use_column(id);
                self.splitter.columns.get(id).field()
            };
            // Encoding statistics read from a footer are not written back, so rebuild them. Searches need them to trust
            // a dictionary.
            let encodings = column.page_encoding_stats_mask().into_iter().flat_map(|mask| mask.encodings());
            let offset_index = index.and_then(|o| o.get(i)).cloned();
            let pages = offset_index.as_ref().map_or(0, |index| index.page_locations().len());
            let stats = encodings.flat_map(|encoding| page_stats(encoding, pages)).collect();
            let with_stats = column.clone().into_builder().set_page_encoding_stats(stats).build();
            let close = ColumnCloseResult {
                bytes_written: column.compressed_size() as u64,
                rows_written: u64::from(group.rows),
                metadata: with_stats.map_err(|e| bad(e.to_string()))?,
                bloom_filter: None,
                column_index: None,
                offset_index,
            };
            chunks.push((Arc::new(field), Chunk { bytes: None, close: Box::new(close) }));
        }
        self.groups.push(Group { rows: group.rows as usize, chunks });
        self.runs.push(runs);
        // Its frames follow with the rest of the index.
        self.word_indexes.push(block.word_index(g).map(|directory| (directory.clone(), Bytes::new())));
        self.minutes.push(block.streams.minutes.get(g).cloned().unwrap_or_default());
        Ok(())
    }

    /// Imports the index of a block's copied row groups. `moved` has their positions in the output.
    pub(super) async fn copy_index(&mut self, block: &LogBlockReader, moved: &[Option<u32>]) -> Result<()> {
        let index = block.objects.whole(names::INDEX, &ReadStats::default()).await?;
        let known = &block.opened.outline.tokens;
        let entries = index.get(known.range().start as usize..known.range().end as usize);
        let tokens =
            known.all(entries.ok_or_else(|| block.objects.nonsense(names::INDEX, "truncated hash table"))?);
        self.tokens.copy(&tokens, known.hash_bits(), block.opened.outline.words.get(), moved);
        self.tokens.is_folded &= block.opened.is_folded;
        for &group in moved.iter().flatten() {
            if let Some((directory, frames)) = &mut self.word_indexes[group as usize] {
                let own = index.get(directory.range().start as usize..directory.range().end as usize);
                *frames = index.slice_ref(
                    own.ok_or_else(|| block.objects.nonsense(names::INDEX, "truncated word index"))?,
                );
            }
        }
        Ok(())
    }
}

impl Group {
    /// The bytes of its input that a copied row group needs.
    pub(super) fn copied_ranges(&self) -> impl Iterator<Item = Range<u64>> {
        let copied = self.chunks.iter().filter(|(_, chunk)| chunk.bytes.is_none());
        copied.map(|(_, chunk)| chunk.close.metadata.byte_range()).map(|(at, len)| at..at.saturating_add(len))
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
pub(super) struct Table {
    templates: SparseObject,
    footer: ArrowReaderMetadata,
}

impl Table {
    /// Reads the templates of the row groups that are `copied`.
    pub async fn read(block: &LogBlockReader, copied: &[bool], stats: &ReadStats) -> Result<Self> {
        let (objects, sums) = (&block.objects, &block.opened.sums);
        let footer = footer(objects, sums, names::LINES, stats).await?;
        let chunks = footer.row_groups().iter().zip(copied).filter(|(_, is_copied)| **is_copied);
        let chunks = chunks.filter_map(|(group, _)| group.columns().get(TEMPLATE));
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

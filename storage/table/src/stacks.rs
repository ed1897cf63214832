//! The object `stacks.parquet`: a row group for each tree of [`Stacks`], and a row for each stack.

use std::sync::Arc;

use arrow_array::{ArrayRef, Int32Array, ListArray, RecordBatch, cast::AsArray, types::Int32Type};
use arrow_buffer::OffsetBuffer;
use arrow_schema::{DataType, Field, Schema, SchemaRef};
use bytes::Bytes;
use parquet::{
    arrow::{ArrowWriter, ProjectionMask, arrow_writer::ArrowWriterOptions, parquet_to_arrow_field_levels},
    basic::{Compression, Encoding, ZstdLevel},
    file::{
        metadata::ParquetMetaData,
        properties::{EnabledStatistics, WriterProperties},
        statistics::Statistics,
    },
};
use sextant_compile_once::compile_once;
use sextant_storage::{
    CacheKey, GroupPages, Keep, ReadRanges, Result, footer, names::STACKS, row_group_range,
};
use sextant_tables::{Column, Detail, Stacks, TREE_COLUMN};

use super::{TableBlock, invalid, write::ZSTD_LEVEL};

/// A tree ends once it has this size in memory. A query of one service also loads a part of its neighbours' stacks, and a
/// larger service stores some of its own again.
pub(super) const TREE_BYTES: usize = 4 << 20;
/// Names share long parts, which this level finds and the default does not.
pub(super) const SYMBOLS_ZSTD_LEVEL: i32 = 9;
const PAGE_BYTES: usize = TREE_BYTES;

/// Its first two columns are only for other readers. The first row of a tree has all its symbols.
fn schema() -> SchemaRef {
    let numbers =
        [TREE_COLUMN, "stack", "parent", "depth"].map(|name| Field::new(name, DataType::Int32, false));
    let list = |name, item| Field::new(name, DataType::new_list(item, false), false);
    let lists = [list("frames", DataType::Int32), list("symbols", DataType::Utf8)];
    Arc::new(Schema::new(Vec::from_iter(numbers.into_iter().chain(lists))))
}

pub(super) struct StacksWriter {
    file: ArrowWriter<Vec<u8>>,
    /// The frames of the longest stack.
    pub depth: usize,
}

impl StacksWriter {
    pub fn new() -> Result<Self> {
        let zstd = |level| ZstdLevel::try_new(level).map(Compression::ZSTD).map_err(invalid);
        let mut properties = WriterProperties::builder()
            .set_compression(zstd(ZSTD_LEVEL)?)
            .set_column_compression(
                ["symbols", "list", "item"].map(str::to_owned).to_vec().into(),
                zstd(SYMBOLS_ZSTD_LEVEL)?,
            )
            // zstd cannot match keys that are packed into bits.
            .set_dictionary_enabled(false)
            .set_statistics_enabled(EnabledStatistics::None)
            .set_data_page_size_limit(PAGE_BYTES)
            .set_data_page_row_count_limit(usize::MAX)
            .set_max_row_group_row_count(None);
        for (name, encoding) in [
            ("stack", Encoding::DELTA_BINARY_PACKED),
            ("parent", Encoding::BYTE_STREAM_SPLIT),
            ("depth", Encoding::BYTE_STREAM_SPLIT),
        ] {
            properties = properties.set_column_encoding(name.into(), encoding);
        }
        let options =
            ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true);
        Ok(Self {
            file: ArrowWriter::try_new_with_options(Vec::new(), schema(), options).map_err(invalid)?,
            depth: 0,
        })
    }

    pub fn push(&mut self, stacks: &Stacks) -> Result<()> {
        let (([parents, depths, frames], ends, symbols), count) = (stacks.parts(), stacks.count());
        let list = |ends, items: ArrayRef| {
            let item = Arc::new(Field::new_list_field(items.data_type().clone(), false));
            ListArray::try_new(item, ends, items, None).map(Arc::new).map_err(invalid)
        };
        let [parents, depths, frames] =
            [parents, depths, frames].map(|numbers| Arc::new(Int32Array::new(numbers.clone(), None)));
        let in_first_row = OffsetBuffer::from_lengths(
            (0..count).map(|stack| if stack == 0 { symbols.offsets().len() - 1 } else { 0 }),
        );
        let columns: Vec<ArrayRef> = vec![
            Arc::new(Int32Array::from_value(self.file.flushed_row_groups().len() as i32, count)),
            Arc::new(Int32Array::from_iter_values(0..count as i32)),
            parents,
            depths,
            list(ends.clone(), frames)?,
            list(in_first_row, Arc::new(symbols.clone()))?,
        ];
        self.depth = (0..count).map(|stack| stacks.length(stack)).fold(self.depth, usize::max);
        self.file.write(&RecordBatch::try_new(schema(), columns).map_err(invalid)?).map_err(invalid)?;
        self.file.flush().map_err(invalid)
    }

    pub fn bytes(&self) -> usize {
        self.file.bytes_written()
    }

    pub fn finish(self) -> Result<Bytes> {
        Ok(self.file.into_inner().map_err(invalid)?.into())
    }
}

fn decode(pages: &GroupPages<'_>) -> Option<Stacks> {
    let (stored, schema) = (pages.footer.file_metadata().schema_descr(), schema());
    let mask = ProjectionMask::columns(stored, ["parent", "depth", "frames", "symbols"]);
    let columns = parquet_to_arrow_field_levels(stored, mask, Some(schema.fields())).ok()?;
    let batch = pages.read(&columns, usize::MAX).ok()?.next()?.ok()?;
    let [parents, depths, frames, symbols] = batch.columns() else { return None };
    let (frames, symbols) =
        (frames.as_list_opt::<i32>()?, symbols.as_list_opt::<i32>()?.values().as_string_opt()?);
    let numbers = |array: &ArrayRef| Some(array.as_primitive_opt::<Int32Type>()?.values().clone());
    Stacks::new(
        [numbers(parents)?, numbers(depths)?, numbers(frames.values())?],
        frames.offsets().clone(),
        symbols.clone(),
    )
    .ok()
}

fn tree_range(footer: &ParquetMetaData, tree: usize) -> Option<std::ops::Range<u64>> {
    (tree < footer.num_row_groups()).then(|| row_group_range(footer, tree))
}

impl TableBlock {
    /// Loads what a block needs to find the stacks of these columns.
    #[compile_once]
    pub async fn for_columns(mut self, columns: &[Column]) -> Result<Self> {
        if self.has_loaded_lists || self.layout.lists_among(columns).next().is_none() {
            return Ok(self);
        }
        self.has_loaded_lists = true;
        if !self.objects.has(STACKS) {
            return self.with_symbols().await;
        }
        let key = CacheKey::Symbols(self.meta().id);
        self.stacks = self.objects.cache().parsed(&key);
        if self.stacks.is_none() {
            let footer = footer(&self.objects, &self.opened.sums, STACKS, &self.stats).await?;
            self.objects.cache().put_parsed(key, footer.clone(), footer.memory_size());
            self.stacks = Some(footer);
        }
        Ok(self)
    }

    /// The columns among these that have trees, each with its tree in a row group.
    fn trees_of(&self, group: usize, columns: &[Column]) -> Option<Vec<(usize, usize)>> {
        let chunk = self
            .footer()
            .row_group(group)
            .columns()
            .iter()
            .find(|chunk| chunk.column_descr().name() == TREE_COLUMN)?;
        let Statistics::Int32(bounds) = chunk.statistics()? else { return None };
        let first = usize::try_from(*bounds.min_opt().filter(|&min| Some(min) == bounds.max_opt())?).ok()?;
        Some(self.layout.lists_among(columns).map(|(column, place)| (column, first + place)).collect())
    }

    /// Adds the bytes that [`Self::for_group`] needs.
    pub(super) fn tree_ranges(&self, group: usize, columns: &[Column], out: &mut ReadRanges) {
        let Some(footer) = &self.stacks else { return };
        for (_, tree) in self.trees_of(group, columns).unwrap_or_default() {
            if !out.has_decoded(&self.objects, &CacheKey::Stacks(self.meta().id, tree as u32)) {
                out.add(&self.objects, STACKS, tree_range(footer, tree));
            }
        }
    }

    /// The block as it reads these columns of one row group. Its trees count as loaded, since they may outlive the cache's.
    #[compile_once]
    pub async fn for_group(self, group: usize, columns: &[Column], detail: Detail) -> Result<Self> {
        let mut block = self.for_columns(columns).await?;
        let Some(footer) = block.stacks.clone() else { return Ok(block) };
        let wanted =
            block.trees_of(group, columns).ok_or_else(|| block.corrupt("a row group has no tree"))?;
        block.trees.retain(|(held, _)| wanted.iter().any(|(_, tree)| tree == held));
        let mut trees = Vec::new();
        for (column, tree) in wanted {
            let stacks = block.load_tree(&footer, tree).await?;
            trees.push((tree, column, stacks));
        }
        block.loaded_bytes = trees.iter().map(|(.., stacks)| stacks.memory()).sum();
        block.trees = trees.iter().map(|(tree, _, stacks)| (*tree, stacks.clone())).collect();
        let by_column = trees.into_iter().map(|(_, column, stacks)| (column, stacks)).collect();
        block.layout = Arc::new(block.layout.with_trees(by_column, detail == Detail::Trees));
        Ok(block)
    }

    /// Whether [`Self::for_group`] has loaded any.
    pub fn has_trees(&self) -> bool {
        !self.trees.is_empty()
    }

    async fn load_tree(&self, footer: &ParquetMetaData, tree: usize) -> Result<Stacks> {
        let (key, cache) = (CacheKey::Stacks(self.meta().id, tree as u32), self.objects.cache());
        let held = self.trees.iter().find(|(held, _)| *held == tree).map(|(_, stacks)| stacks.clone());
        if let Some(known) = held.or_else(|| cache.parsed::<Stacks>(&key).map(Arc::unwrap_or_clone)) {
            return Ok(known);
        }
        let damaged = || self.objects.nonsense(STACKS, "invalid tree");
        let range = tree_range(footer, tree).ok_or_else(damaged)?;
        // Only the parsed form is worth caching in memory.
        let keep = if self.keep == Keep::Nowhere { Keep::Nowhere } else { Keep::OnDisk };
        let object =
            Arc::new(self.objects.ranges(STACKS, &self.opened.sums, &[range], keep, &self.stats).await?);
        let pages = GroupPages {
            footer,
            index: tree,
            rows: None,
            object,
            dictionaries: None,
            stats: Some(&self.stats),
        };
        let stacks = decode(&pages).ok_or_else(damaged)?;
        cache.put_parsed(key, Arc::new(stacks.clone()), stacks.memory());
        Ok(stacks)
    }
}

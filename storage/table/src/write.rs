//! Writes sorted rows as a block.

use std::ops::Range;

use arrow_array::{
    RecordBatch,
    cast::AsArray,
    types::{Int32Type, TimestampNanosecondType},
};
use arrow_schema::{DataType, FieldRef};
use bytes::Bytes;
use parquet::{
    arrow::{ArrowWriter, arrow_writer::ArrowWriterOptions},
    basic::{Compression, Encoding, ZstdLevel},
    file::{
        metadata::KeyValue,
        properties::{BloomFilterPosition, EnabledStatistics, WriterProperties, WriterPropertiesBuilder},
    },
    schema::types::ColumnPath,
};
use sextant_proto::FormatVersion;
use sextant_storage::{BlockFiles, BlockId, Result, names};
use sextant_tables::{
    Layout, ResidualKeys, TREE_COLUMN, Table, batch_bytes, profiles, sorted_batches,
    summary::{ProfileSums, StackSums},
};

use super::{
    RESIDUAL_KEYS_KEY, ROW_BYTES_KEY, STACK_DEPTH_KEY, STACK_SUMS_KEY, SUMMARIES_KEY, TREES_VERSION, VERSION,
    VERSION_KEY, invalid,
    stacks::{StacksWriter, TREE_BYTES},
    summary::{self, Summaries},
    symbols,
};

const ROW_GROUP_ROWS: usize = 128 << 10;
const ROW_GROUP_BYTES: usize = 32 << 20;
/// A lookup decodes one page of each column.
pub(super) const PAGE_ROWS: usize = 4096;
/// Without lookups, pages are large, because each is compressed alone.
const SCANNED_PAGE_ROWS: usize = 64 << 10;
/// Shared attribute sets are only cheap to store and to search while they stay in the dictionary.
pub(super) const SHARED_DICTIONARY_BYTES: usize = 16 << 20;
const DICTIONARY_BYTES: usize = 256 << 10;
/// Searches look up thousands of keys at once, so a false positive must be rare.
const BLOOM_FALSE_POSITIVES: f64 = 1e-4;
/// The filter of a place's column is sized for this many names, and shrinks if its row group has fewer.
const PLACE_NAMES: u64 = 4096;
pub(super) const ZSTD_LEVEL: i32 = 3;
/// The first rows of a block choose its promoted attributes.
pub(super) const SAMPLE_ROWS: usize = 16 << 10;
const SAMPLE_BYTES: usize = 16 << 20;

/// Writes stored rows, in any order, as a block. Returns `None` if there are none.
pub fn write_table_block(
    table: Table,
    batches: Vec<RecordBatch>,
    format: FormatVersion,
) -> Result<Option<BlockFiles>> {
    let mut writer = TableWriter::new(table, 0, format);
    for batch in sorted_batches(table, batches).map_err(invalid)? {
        writer.push(batch.map_err(invalid)?)?;
    }
    writer.finish()
}

pub struct TableWriter {
    table: Table,
    level: u8,
    format: FormatVersion,
    /// Rows that wait for the layout.
    sample: Vec<RecordBatch>,
    file: Option<OpenFile>,
    time: (i64, i64),
    rows: usize,
    bytes: usize,
}

impl TableWriter {
    pub fn new(table: Table, level: u8, format: FormatVersion) -> Self {
        Self {
            table,
            level,
            format,
            sample: Vec::new(),
            file: None,
            time: (i64::MAX, i64::MIN),
            rows: 0,
            bytes: 0,
        }
    }

    /// Adds rows. A block can only be merged if they sort after all earlier ones.
    pub fn push(&mut self, batch: RecordBatch) -> Result<()> {
        let times = batch.column(self.table.time).as_primitive::<TimestampNanosecondType>().values();
        self.time = times.iter().fold(self.time, |(min, max), &time| (min.min(time), max.max(time)));
        self.rows += batch.num_rows();
        self.bytes += batch_bytes(&batch);
        self.sample.push(batch);
        if self.rows >= SAMPLE_ROWS || self.bytes >= SAMPLE_BYTES { self.write_sample() } else { Ok(()) }
    }

    fn write_sample(&mut self) -> Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            None => {
                let layout = Layout::choose(self.table, &self.sample, self.format >= FormatVersion::V5);
                self.file.insert(OpenFile::new(self.table, layout.map_err(invalid)?)?)
            }
        };
        self.sample.drain(..).try_for_each(|batch| file.write(&batch))
    }

    /// The approximate size of the block so far.
    pub fn size(&self) -> usize {
        self.file.as_ref().map_or(0, |OpenFile { layout, rows, stacks, .. }| {
            let lists = stacks.as_ref().map_or_else(|| layout.new_list_bytes(), StacksWriter::bytes);
            rows.bytes_written() + rows.in_progress_size() + lists
        })
    }

    /// Ends the Parquet file. Returns it under this name, and its stacks.
    pub(super) fn objects(&mut self, name: &'static str) -> Result<Vec<(&'static str, Bytes)>> {
        self.write_sample()?;
        self.file
            .take()
            .expect("writing the sample opens the file")
            .finish(name, self.bytes / self.rows.max(1))
    }

    pub(super) fn finish(mut self) -> Result<Option<BlockFiles>> {
        if self.rows == 0 {
            return Ok(None);
        }
        let objects = self.objects(names::ROWS)?;
        let mut files = BlockFiles::new(self.table.name(), BlockId::generate(), self.level, objects);
        files.meta.min_t = self.time.0.div_euclid(1_000_000);
        files.meta.max_t = self.time.1.div_euclid(1_000_000);
        files.meta.samples = self.rows as u64;
        Ok(Some(files))
    }
}

struct OpenFile {
    layout: Layout,
    rows: ArrowWriter<Vec<u8>>,
    stacks: Option<StacksWriter>,
    /// Those of the open row group, if the table has profiles.
    sums: Option<ProfileSums>,
    summaries: Summaries,
    /// Those of the open tree.
    tree_sums: StackSums,
    stack_sums: Summaries,
}

impl OpenFile {
    fn new(table: Table, layout: Layout) -> Result<Self> {
        let options = ArrowWriterOptions::new()
            .with_properties(properties(table, &layout)?)
            .with_skip_arrow_metadata(true);
        Ok(Self {
            rows: ArrowWriter::try_new_with_options(Vec::new(), layout.schema().clone(), options)
                .map_err(invalid)?,
            stacks: layout.schema().column_with_name(TREE_COLUMN).map(|_| StacksWriter::new()).transpose()?,
            sums: (table == profiles::table()).then(ProfileSums::default),
            summaries: Vec::new(),
            tree_sums: StackSums::default(),
            stack_sums: Vec::new(),
            layout,
        })
    }

    fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        if self.stacks.is_some() && self.layout.new_list_bytes() >= TREE_BYTES {
            self.end_trees()?;
        } else if self.rows.in_progress_rows() + batch.num_rows() > ROW_GROUP_ROWS
            || self.rows.in_progress_size() >= ROW_GROUP_BYTES
        {
            self.end_group()?;
        }
        self.sums.iter_mut().try_for_each(|sums| sums.add(batch)).map_err(invalid)?;
        let file = self.layout.split(batch).map_err(invalid)?;
        if self.sums.is_some() && self.stacks.is_some() {
            let stacks = file.column(profiles::column::STACK).as_primitive::<Int32Type>().values();
            self.tree_sums.add(batch, stacks, self.rows.flushed_row_groups().len()).map_err(invalid)?;
        }
        self.rows.write(&file).map_err(invalid)
    }

    /// Appends a summary, and returns where it is.
    fn append(&mut self, summary: Option<RecordBatch>) -> Result<Option<Range<u64>>> {
        let Some(stored) = summary::encode(summary)? else { return Ok(None) };
        let start = self.rows.bytes_written() as u64;
        self.rows.write_all(&stored).map_err(invalid)?;
        Ok(Some(start..start + stored.len() as u64))
    }

    fn end_group(&mut self) -> Result<()> {
        self.rows.flush().map_err(invalid)?;
        let Some(sums) = self.sums.as_mut().map(std::mem::take) else { return Ok(()) };
        let range = self.append(sums.finish().map_err(invalid)?)?;
        self.summaries.resize(self.rows.flushed_row_groups().len(), range);
        Ok(())
    }

    /// All rows of a row group refer to the same trees.
    fn end_trees(&mut self) -> Result<()> {
        self.end_group()?;
        let sums = std::mem::take(&mut self.tree_sums).finish().map_err(invalid)?;
        let range = self.append(sums)?;
        self.stack_sums.resize(self.rows.flushed_row_groups().len(), range);
        let Some(stacks) = &mut self.stacks else { return Ok(()) };
        self.layout.take_trees().map_err(invalid)?.iter().try_for_each(|tree| stacks.push(tree))
    }

    fn finish(mut self, name: &'static str, row_bytes: usize) -> Result<Vec<(&'static str, Bytes)>> {
        self.end_trees()?;
        let Self { layout, mut rows, stacks, summaries, stack_sums, .. } = self;
        let version = if stacks.is_some() { TREES_VERSION } else { VERSION };
        let depth =
            stacks.as_ref().map(|stacks| KeyValue::new(STACK_DEPTH_KEY.to_owned(), stacks.depth.to_string()));
        for entry in footer_entries(version, layout.residual_keys(), row_bytes)?
            .into_iter()
            .chain(depth)
            .chain(summary::footer_entry(SUMMARIES_KEY, &summaries)?)
            .chain(summary::footer_entry(STACK_SUMS_KEY, &stack_sums)?)
        {
            rows.append_key_value_metadata(entry);
        }
        let mut objects = vec![(name, rows.into_inner().map_err(invalid)?.into())];
        if let Some(stacks) = stacks {
            objects.push((names::STACKS, stacks.finish()?));
        } else if let Some(texts) = layout.new_symbols() {
            objects.push((names::SYMBOLS, symbols::encode(&texts)?));
        }
        Ok(objects)
    }
}

pub(super) fn footer_entries(
    version: &str,
    residual_keys: &ResidualKeys,
    row_bytes: usize,
) -> Result<[KeyValue; 3]> {
    let entries = [
        (VERSION_KEY, version.to_owned()),
        (RESIDUAL_KEYS_KEY, serde_json::to_string(residual_keys).map_err(invalid)?),
        (ROW_BYTES_KEY, row_bytes.to_string()),
    ];
    Ok(entries.map(|(key, value)| KeyValue::new(key.to_owned(), value)))
}

/// How stored columns are encoded.
pub(super) fn encodings(
    fields: &[FieldRef],
    page_rows: usize,
) -> parquet::errors::Result<WriterPropertiesBuilder> {
    let mut properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(ZSTD_LEVEL)?))
        .set_data_page_row_count_limit(page_rows)
        .set_dictionary_page_size_limit(DICTIONARY_BYTES)
        .set_statistics_enabled(EnabledStatistics::None);
    for field in fields {
        let path = || ColumnPath::from(field.name().as_str());
        properties = match field.data_type() {
            DataType::Timestamp(..) | DataType::Int32 | DataType::Int64 | DataType::Float64 => properties
                .set_column_dictionary_enabled(path(), false)
                .set_column_encoding(path(), Encoding::BYTE_STREAM_SPLIT),
            DataType::FixedSizeBinary(_) | DataType::Binary => {
                properties.set_column_dictionary_enabled(path(), false)
            }
            DataType::Dictionary(..) => {
                properties.set_column_dictionary_page_size_limit(path(), SHARED_DICTIONARY_BYTES)
            }
            _ => properties,
        };
    }
    Ok(properties)
}

/// The columns of places that have a Bloom filter. Profiles are sorted by service and pod, so a row group has few places, but
/// their names are in no order. A new sort key would break the merges of earlier releases.
pub(super) fn filtered_places(table: Table) -> &'static [usize] {
    if table == profiles::table() { &[profiles::column::CLUSTER, profiles::column::NAMESPACE] } else { &[] }
}

fn properties(table: Table, layout: &Layout) -> Result<WriterProperties> {
    let fields = &layout.schema().fields()[..table.stored.fields().len()];
    let mut properties =
        encodings(fields, if table.lookup_key.is_some() { PAGE_ROWS } else { SCANNED_PAGE_ROWS })
            .map_err(invalid)?
            .set_max_row_group_row_count(None)
            .set_column_statistics_enabled(TREE_COLUMN.into(), EnabledStatistics::Chunk);
    for (index, field) in fields.iter().enumerate() {
        let path = || ColumnPath::from(field.name().as_str());
        // Other columns are in no order, so their statistics would prune nothing.
        if index == table.time || table.sort_key.contains(&index) {
            properties = properties.set_column_statistics_enabled(path(), EnabledStatistics::Page);
        }
        if table.lookup_key == Some(index) {
            properties = properties
                .set_column_bloom_filter_fpp(path(), BLOOM_FALSE_POSITIVES)
                .set_column_bloom_filter_max_ndv(path(), ROW_GROUP_ROWS as u64);
        }
        if filtered_places(table).contains(&index) {
            // At the end of the file, the read of the footer brings them along.
            properties = properties
                .set_bloom_filter_position(BloomFilterPosition::End)
                .set_column_bloom_filter_fpp(path(), BLOOM_FALSE_POSITIVES)
                .set_column_bloom_filter_max_ndv(path(), PLACE_NAMES);
        }
    }
    Ok(properties.build())
}

//! Assembles a span block from row groups, which it encodes or copies.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Range,
    sync::Arc,
};

use arrow_array::{ArrayRef, RecordBatch, cast::AsArray, types::TimestampNanosecondType};
use arrow_schema::{DataType, FieldRef, Schema};
use bytes::{Buf, Bytes};
use parquet::{
    arrow::{ArrowSchemaConverter, ArrowWriter, arrow_writer::ArrowWriterOptions},
    column::writer::ColumnCloseResult,
    errors::{ParquetError, Result as ParquetResult},
    file::{
        metadata::ParquetMetaData,
        page_index::column_index::ColumnIndexMetaData,
        properties::EnabledStatistics,
        reader::{ChunkReader, Length},
        writer::SerializedFileWriter,
    },
};
use sextant_storage::{BlockFiles, BlockId, Result, StreamingUpload, names};
use sextant_tables::{
    Layout, ResidualKeys, row_sizes, sorted_rows,
    spans::{self, column},
    summary::of_spans,
};
use zstd::bulk::Compressor;

use super::{
    GROUP_BYTES, GROUP_ROWS,
    clusters::{cluster_keys, key_runs, section_ends},
    dictionary::{Chunk, DictionaryColumn},
    group::Group,
};
use crate::{
    TableBlock, VERSION,
    index::IndexBuilder,
    invalid, opening,
    packed::interleave,
    summary::{self, Summaries},
    write::{PAGE_ROWS, SAMPLE_ROWS, ZSTD_LEVEL, encodings, footer_entries},
};

/// A cluster's spans are first sorted by their start without this many bits, which is 4.3 s. Few traces cross such a boundary.
const TIME_BUCKET_BITS: u32 = 32;
/// The sample that chooses the promoted attributes consists of slices of this many rows.
const SLICE_ROWS: usize = 64;
/// How much is copied at once for Parquet's writer, which ends a page only between its inputs.
const BATCH_BYTES: usize = 4 << 20;
/// The footer lists the residual's keys only if they take at most this many bytes.
const RESIDUAL_KEY_BYTES_MAX: usize = 32 << 10;

/// Writes stored spans, in any order, as a block with an index. Returns `None` if there are none. Needs format version 3.
pub fn write_span_block(batches: &[RecordBatch]) -> Result<Option<BlockFiles>> {
    let mut writer = SpanWriter::new(Promoted::new(), batches)?;
    writer.write(batches)?;
    if writer.index.pages.is_empty() {
        return Ok(None);
    }
    let Closed { rows, opening, index } = writer.close()?;
    Ok(Some(files(index, |index| {
        let objects = [(names::ROWS, rows), index].into_iter().chain(opening).collect();
        BlockFiles::new(spans::table().name(), BlockId::generate(), 0, objects)
    })))
}

/// The block of an id index. Its empty table makes it a block like any other to those who read the bucket.
pub fn id_index_files(index: IndexBuilder) -> Result<BlockFiles> {
    let rows = SpanWriter::new(Promoted::new(), &[])?.close()?.rows;
    let objects = vec![(names::ROWS, rows), (names::INDEX, index.finish())];
    Ok(BlockFiles::new(spans::table().name(), BlockId::generate(), 0, objects))
}

/// Passes the encoded index to `assemble`, and sets the block's time range and size.
fn files(index: IndexBuilder, assemble: impl FnOnce((&'static str, Bytes)) -> BlockFiles) -> BlockFiles {
    let times = || index.pages.iter().flat_map(|page| [page.start.start(), page.start.end()]);
    let [min_t, max_t] = [times().min(), times().max()].map(|ns| ns.map_or(0, |ns| ns.div_euclid(1_000_000)));
    let rows = index.pages.iter().map(|page| page.rows.len() as u64).sum();
    let mut files = assemble((names::INDEX, index.finish()));
    (files.meta.min_t, files.meta.max_t, files.meta.samples) = (min_t, max_t, rows);
    files
}

/// Promoted columns by name.
pub(super) type Promoted = BTreeMap<String, FieldRef>;

pub(super) fn promoted(layout: &Layout) -> impl Iterator<Item = (String, FieldRef)> {
    let fields = layout.schema().fields().iter().filter(|field| field.name().contains(':'));
    fields.map(|field| (field.name().clone(), field.clone()))
}

/// The keys of the residual, and their size.
#[derive(Default)]
struct KeyList(BTreeSet<String>, usize);

impl KeyList {
    fn is_complete(&self) -> bool {
        self.1 <= RESIDUAL_KEY_BYTES_MAX
    }

    fn add(&mut self, key: &str) {
        if self.is_complete() && !self.0.contains(key) {
            self.0.insert(key.to_owned());
            self.1 += key.len();
        }
    }
}

/// Writes a span block. It is public for the tests of compaction, which write the layouts of earlier releases with it.
pub struct SpanWriter {
    layout: Layout,
    file: SerializedFileWriter<Vec<u8>>,
    pub index: IndexBuilder,
    residual_keys: KeyList,
    summaries: Summaries,
    /// The size of all rows when they are decoded.
    decoded_bytes: usize,
    zstd: Compressor<'static>,
}

/// What a [`SpanWriter`] leaves.
struct Closed {
    /// The part of the file that is not uploaded yet.
    rows: Bytes,
    opening: Option<(&'static str, Bytes)>,
    index: IndexBuilder,
}

impl SpanWriter {
    /// The block has the given columns, and also promotes the attributes that are frequent in `batches`.
    pub fn new(mut columns: Promoted, batches: &[RecordBatch]) -> Result<Self> {
        let (table, rows) = (spans::table(), batches.iter().map(RecordBatch::num_rows).sum::<usize>());
        let starts =
            batches.iter().flat_map(|b| (0..b.num_rows()).step_by(SLICE_ROWS).map(move |row| (b, row)));
        let sample = starts
            .step_by((rows / SAMPLE_ROWS) | 1)
            .map(|(batch, row)| batch.slice(row, SLICE_ROWS.min(batch.num_rows() - row)));
        columns.extend(promoted(&Layout::choose(table, &Vec::from_iter(sample), false).map_err(invalid)?));
        let fields = Vec::from_iter(table.stored.fields().iter().cloned().chain(columns.into_values()));
        let layout = Layout::of_file(table, &Schema::new(fields), ResidualKeys::new());
        let schema = ArrowSchemaConverter::new().convert(layout.schema()).map_err(invalid)?;
        Ok(Self {
            file: SerializedFileWriter::new(Vec::new(), schema.root_schema_ptr(), Arc::default())
                .map_err(invalid)?,
            layout,
            index: IndexBuilder::default(),
            residual_keys: KeyList::default(),
            summaries: Vec::new(),
            decoded_bytes: 0,
            zstd: Compressor::new(ZSTD_LEVEL).map_err(invalid)?,
        })
    }

    /// Sorts rows, drops their duplicates, and adds them as row groups.
    pub fn write(&mut self, batches: &[RecordBatch]) -> Result<()> {
        let mut places = sorted_rows(spans::table(), batches).map_err(invalid)?;
        let times =
            batches.iter().map(|batch| batch.column(column::TIME).as_primitive::<TimestampNanosecondType>());
        let times = Vec::from_iter(times);
        let clusters =
            Vec::from_iter(batches.iter().map(|batch| cluster_keys(batch.column(column::CLUSTER))));
        places.sort_by_cached_key(|&(batch, row)| {
            (clusters[batch][row], (times[batch].value(row) >> TIME_BUCKET_BITS) as i32)
        });
        let keys = Vec::from_iter(places.iter().map(|&(batch, row)| clusters[batch][row]));
        let sizes = Vec::from_iter(batches.iter().map(row_sizes));
        let sizes = Vec::from_iter(places.iter().map(|&(batch, row)| sizes[batch][row]));
        let mut start = 0;
        for last in section_ends(key_runs(&keys)) {
            let end = keys.partition_point(|key| *key <= last);
            self.write_section(batches, &places[start..end], &sizes[start..end])?;
            start = end;
        }
        Ok(())
    }

    /// Adds sorted rows as row groups of about equal size.
    pub fn write_section(
        &mut self,
        batches: &[RecordBatch],
        places: &[(usize, usize)],
        sizes: &[usize],
    ) -> Result<()> {
        let bytes: usize = sizes.iter().sum();
        self.decoded_bytes += bytes;
        let groups = places.len().div_ceil(GROUP_ROWS).max(bytes / GROUP_BYTES).max(1);
        for rows in cut(sizes, places.len().div_ceil(groups).next_multiple_of(PAGE_ROWS), 2 * GROUP_BYTES) {
            let (summary, services) = of_spans(batches, &places[rows.clone()]).map_err(invalid)?;
            self.write_group(batches, &places[rows.clone()], &sizes[rows], &services).map_err(invalid)?;
            self.append_summary(summary::encode(summary)?)?;
        }
        Ok(())
    }

    fn write_group(
        &mut self,
        batches: &[RecordBatch],
        places: &[(usize, usize)],
        sizes: &[usize],
        services: &[u32],
    ) -> ParquetResult<()> {
        let (mut group, schema) = (Group::new(batches, places), self.file.schema_descr());
        let (mut promoted, residual) = group.attributes(&self.layout, |key| self.residual_keys.add(key));
        let mut chunks = plain_chunks(batches, places, sizes, &residual)?;
        for (leaf, column) in schema.columns().iter().enumerate() {
            let index = schema.get_column_root_idx(leaf);
            let values = match spans::table().stored.fields().get(index) {
                Some(field) if is_plain(field) => continue,
                Some(_) => group.dictionary(index),
                None => std::mem::take(&mut promoted[index]),
            };
            chunks.push(values.ordered_by(services).encode(column.clone(), places.len(), &mut self.zstd)?);
        }
        group.index(&mut self.index);
        self.append(chunks, places.len())
    }

    /// Copies a row group of a block whose promoted columns this one has too. The caller adds it to the index.
    pub async fn copy(&mut self, block: &TableBlock, group: usize) -> Result<()> {
        let chunks = chunks(block.footer(), group, block.fetch(&chunk_ranges(block.footer(), group)).await?);
        match block.layout().residual_keys().values().next() {
            Some(keys) => keys.iter().for_each(|key| self.residual_keys.add(key)),
            None => self.residual_keys.1 = usize::MAX,
        }
        let rows = block.footer().row_group(group).num_rows() as usize;
        self.decoded_bytes += rows * (GROUP_BYTES / block.rows_in(GROUP_BYTES));
        self.append(chunks, rows).map_err(invalid)?;
        self.append_summary(
            block.fetch(block.summary_range(group, sextant_tables::Detail::Keys).as_slice()).await?.pop(),
        )
    }

    /// Follows each row group.
    fn append_summary(&mut self, stored: Option<Bytes>) -> Result<()> {
        let start = self.file.bytes_written() as u64;
        self.summaries.push(stored.as_ref().map(|stored| start..start + stored.len() as u64));
        self.file.write_all(&stored.unwrap_or_default()).map_err(invalid)
    }

    /// Adds a row group. Columns without a chunk are null.
    fn append(&mut self, chunks: Vec<Chunk>, rows: usize) -> ParquetResult<()> {
        let mut chunks: HashMap<_, _> =
            chunks.into_iter().map(|chunk| (chunk.1.metadata.column_path().clone(), chunk)).collect();
        self.file.inner_mut().reserve(chunks.values().map(|(bytes, _)| bytes.len()).sum());
        let columns = self.file.schema_descr().columns().to_vec();
        let mut group = self.file.next_row_group()?;
        for column in columns {
            let (bytes, close) = match chunks.remove(column.path()) {
                Some(chunk) => chunk,
                None => DictionaryColumn::default().encode(column, rows, &mut self.zstd)?,
            };
            group.append_column(&ChunkBytes(bytes), close)?;
        }
        match chunks.keys().next() {
            Some(path) => Err(ParquetError::General(format!("cannot copy the unknown column {path}"))),
            None => group.close().map(drop),
        }
    }

    /// Uploads most of what is written so far.
    pub async fn drain(&mut self, upload: &mut StreamingUpload) -> Result<()> {
        upload.drain(self.file.inner_mut()).await
    }

    /// Completes the block whose rows go to `upload`.
    pub async fn finish(self, id: BlockId, level: u8, upload: StreamingUpload) -> Result<BlockFiles> {
        let Closed { rows: rest, opening, index } = self.close()?;
        let uploaded = upload.finish(rest.clone()).await?.map(|object| (names::ROWS, object));
        let rows = uploaded.is_none().then_some((names::ROWS, rest));
        let assemble = move |index| {
            let objects = rows.into_iter().chain([index]).chain(opening).collect();
            BlockFiles::with_uploaded(spans::table().name(), id, level, objects, uploaded)
        };
        tokio::task::spawn_blocking(|| files(index, assemble)).await.map_err(invalid)
    }

    fn close(mut self) -> Result<Closed> {
        let name = spans::table().stored.field(column::ATTRIBUTES).name().clone();
        let keys =
            ResidualKeys::from_iter(self.residual_keys.is_complete().then_some((name, self.residual_keys.0)));
        let rows: usize = self.index.pages.iter().map(|page| page.rows.len()).sum();
        for entry in footer_entries(VERSION, &keys, self.decoded_bytes / rows.max(1))?
            .into_iter()
            .chain(summary::footer_entry(crate::SUMMARIES_KEY, &self.summaries)?)
        {
            self.file.append_key_value_metadata(entry);
        }
        let footer_start = self.file.bytes_written();
        self.file.finish().map_err(invalid)?;
        let footer_bytes = self.file.bytes_written() - footer_start;
        let rows = Bytes::from(std::mem::take(self.file.inner_mut()));
        Ok(Closed { opening: opening::encode(&rows[rows.len() - footer_bytes..])?, rows, index: self.index })
    }
}

/// Cuts rows of these sizes at every multiple of `rows`, and wherever `bytes` are reached.
fn cut(sizes: &[usize], rows: usize, bytes: usize) -> Vec<Range<usize>> {
    let (mut pieces, mut start, mut sum) = (Vec::new(), 0, 0);
    for (end, size) in (1..).zip(sizes) {
        sum += size;
        if sum >= bytes || end % rows == 0 || end == sizes.len() {
            pieces.push(start..end);
            (start, sum) = (end, 0);
        }
    }
    pieces
}

fn is_plain(field: &FieldRef) -> bool {
    !matches!(field.data_type(), DataType::Dictionary(..))
}

/// Encodes the stored columns that are not dictionaries, with Parquet's writer.
fn plain_chunks(
    batches: &[RecordBatch],
    places: &[(usize, usize)],
    sizes: &[usize],
    residual: &ArrayRef,
) -> ParquetResult<Vec<Chunk>> {
    let table = spans::table();
    let columns =
        Vec::from_iter((0..=table.position).filter(|&index| is_plain(&table.stored.fields()[index])));
    let schema = Arc::new(table.stored.project(&columns)?);
    let mut properties = encodings(schema.fields(), PAGE_ROWS)?;
    for index in [column::TIME, column::DURATION] {
        let path = table.stored.field(index).name().as_str().into();
        properties = properties.set_column_statistics_enabled(path, EnabledStatistics::Page);
    }
    let options =
        ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true);
    let mut file = Vec::new();
    let mut writer = ArrowWriter::try_new_with_options(&mut file, schema.clone(), options)?;
    for rows in cut(sizes, PAGE_ROWS, BATCH_BYTES) {
        // Interleaving takes time for each source, and a page draws on few of them.
        let (mut sources, mut numbers) = (Vec::new(), vec![None; batches.len()]);
        let renumber = |&(batch, row): &(usize, usize)| {
            let add = || {
                sources.push(&batches[batch]);
                sources.len() - 1
            };
            (*numbers[batch].get_or_insert_with(add), row)
        };
        let places = Vec::from_iter(places[rows.clone()].iter().map(renumber));
        let gather = |&index: &usize| match index {
            column::ATTRIBUTES => Ok(residual.slice(rows.start, rows.len())),
            _ => interleave(&Vec::from_iter(sources.iter().map(|batch| &**batch.column(index))), &places),
        };
        writer.write(&RecordBatch::try_new(
            schema.clone(),
            columns.iter().map(gather).collect::<Result<_, _>>()?,
        )?)?;
    }
    let (footer, file) = (writer.close()?, Bytes::from(file));
    let bytes = chunk_ranges(&footer, 0)
        .into_iter()
        .map(|range| file.slice(range.start as usize..range.end as usize));
    Ok(chunks(&footer, 0, bytes.collect()))
}

fn chunk_ranges(footer: &ParquetMetaData, group: usize) -> Vec<Range<u64>> {
    let chunks = footer.row_group(group).columns().iter().map(|chunk| chunk.byte_range());
    chunks.map(|(start, len)| start..start + len).collect()
}

/// The chunks of a row group, given the bytes of its [`chunk_ranges`].
fn chunks(footer: &ParquetMetaData, group: usize, bytes: Vec<Bytes>) -> Vec<Chunk> {
    let chunk = |(leaf, bytes): (usize, Bytes)| {
        let bounds = footer.column_index().and_then(|groups| groups.get(group)?.get(leaf));
        let close = ColumnCloseResult {
            bytes_written: bytes.len() as u64,
            rows_written: footer.row_group(group).num_rows() as u64,
            metadata: footer.row_group(group).column(leaf).clone(),
            bloom_filter: None,
            column_index: bounds.filter(|bounds| !matches!(bounds, ColumnIndexMetaData::NONE)).cloned(),
            offset_index: footer.offset_index().and_then(|groups| groups.get(group)?.get(leaf)).cloned(),
        };
        (bytes, close)
    };
    bytes.into_iter().enumerate().map(chunk).collect()
}

/// Stands in for the file of a chunk, of which the writer reads only that chunk.
struct ChunkBytes(Bytes);

impl Length for ChunkBytes {
    fn len(&self) -> u64 {
        self.0.len() as u64
    }
}

impl ChunkReader for ChunkBytes {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, _: u64) -> ParquetResult<Self::T> {
        Ok(self.0.clone().reader())
    }

    fn get_bytes(&self, _: u64, _: usize) -> ParquetResult<Bytes> {
        Err(ParquetError::General("a chunk is copied whole".to_owned()))
    }
}

//! The line table. Column chunks are encoded separately and assembled into a file once all columns are known.
//!
//! A block's columns depend on its lines, so the schema is final only at the end. A row group with no values for a
//! column gets an all-null chunk. Merges copy encoded chunks between files.

use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch};
use arrow_schema::{DataType, Field, FieldRef, Schema, TimeUnit};
use bytes::Bytes;
use parquet::{
    arrow::{ArrowSchemaConverter, ArrowWriter},
    basic::{Compression, ZstdLevel},
    column::writer::ColumnCloseResult,
    errors::ParquetError,
    file::{
        metadata::{KeyValue, ParquetMetaData},
        properties::{EnabledStatistics, WriterProperties, WriterPropertiesPtr, WriterVersion},
        reader::ChunkReader,
        writer::SerializedFileWriter,
    },
};
use sextant_storage::{Result, StorageError, Uploaded};

use super::{
    encode::ColumnEncoder,
    format::FORMAT_KEY,
    metadata::{FILLED_KEY, encode_filled},
    write::LogBlockOptions,
};

/// Present if no two rows of the block are equal. Older merges kept equal rows in different row groups.
pub(crate) const DISTINCT_KEY: &str = "sextant.logs.distinct";
/// Present in the line table if the index also has every word of mixed case in lowercase.
pub(crate) const FOLDED_KEY: &str = "sextant.logs.folded";

/// Names of the columns that every block has. They precede the value columns.
pub(crate) const FIXED: [&str; 4] = ["stream", "ts", "template", "dt"];

/// The fields of [`FIXED`].
pub(crate) fn fixed_fields() -> [Field; 4] {
    // No time zone, because SQL engines support zoned timestamps only at microsecond precision.
    let ts = DataType::Timestamp(TimeUnit::Nanosecond, None);
    [
        Field::new(FIXED[0], DataType::Int32, false),
        Field::new(FIXED[1], ts, false),
        Field::new(FIXED[2], DataType::Int32, false),
        Field::new(FIXED[3], DataType::Int64, false),
    ]
}

pub(crate) fn write_error(e: ParquetError) -> StorageError {
    StorageError::Invalid(format!("writing the line table: {e}"))
}

/// Writer properties for the small tables, and the metadata in every footer.
pub(crate) fn properties(options: &LogBlockOptions) -> Result<WriterPropertiesPtr> {
    let properties = WriterProperties::builder()
        .set_created_by("sextant".to_owned())
        .set_writer_version(WriterVersion::PARQUET_2_0)
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(options.zstd_level).map_err(write_error)?))
        .set_key_value_metadata(Some(vec![
            KeyValue::new(FORMAT_KEY.to_owned(), options.format.text()),
            KeyValue::new(DISTINCT_KEY.to_owned(), "true".to_owned()),
        ]))
        .set_statistics_enabled(EnabledStatistics::None);
    Ok(Arc::new(properties.build()))
}

/// Space reserved for the footer and other non-column data.
const FOOTER_BYTES: usize = 256 << 10;

/// An encoded column chunk.
pub(crate) struct Chunk {
    /// The buffer that holds the chunk, unless it is copied from another file.
    pub bytes: Option<Bytes>,
    /// The chunk's location in that buffer and its metadata.
    pub close: Box<ColumnCloseResult>,
}

/// A row group whose columns are encoded.
pub(crate) struct Group {
    pub rows: usize,
    /// The chunks, identified by column name.
    pub chunks: Vec<(FieldRef, Chunk)>,
}

/// Assembles row groups into one file.
pub(crate) struct Assembly {
    fields: Vec<FieldRef>,
    file: SerializedFileWriter<Vec<u8>>,
}

impl Assembly {
    /// `fields` lists all value columns, in order, and `groups` are those that will be added.
    pub fn new(fields: Vec<FieldRef>, groups: &[Group], properties: WriterPropertiesPtr) -> Result<Self> {
        let fields: Vec<FieldRef> = fixed_fields().into_iter().map(Arc::new).chain(fields).collect();
        let schema = Schema::new(fields.clone());
        let parquet =
            ArrowSchemaConverter::new().with_coerce_types(false).convert(&schema).map_err(write_error)?;
        // Preallocate, because a growing buffer can use up to three times its size.
        let bytes: u64 = groups.iter().flat_map(|g| &g.chunks).map(|(_, c)| c.close.bytes_written).sum();
        let out = Vec::with_capacity(usize::try_from(bytes + bytes / 32).unwrap_or(0) + FOOTER_BYTES);
        let mut file =
            SerializedFileWriter::new(out, parquet.root_schema_ptr(), properties).map_err(write_error)?;
        if let Some(filled) = encode_filled(fields.iter().map(|field| field.name().as_str()), groups) {
            file.append_key_value_metadata(KeyValue::new(FILLED_KEY.to_owned(), filled));
        }
        Ok(Self { fields, file })
    }

    /// Sets [`FOLDED_KEY`].
    pub fn mark_folded(&mut self) {
        self.file.append_key_value_metadata(KeyValue::new(FOLDED_KEY.to_owned(), "true".to_owned()));
    }

    /// Adds a row group. `source` is the file that its copied chunks are in.
    pub fn push(
        &mut self,
        group: Group,
        source: &impl ChunkReader,
        encoder: &mut ColumnEncoder,
    ) -> Result<()> {
        let mut writer = self.file.next_row_group().map_err(write_error)?;
        let mut chunks: hashbrown::HashMap<String, Chunk> =
            group.chunks.into_iter().map(|(f, c)| (f.name().clone(), c)).collect();
        for field in &self.fields {
            let chunk = chunks.remove(field.name()).map_or_else(|| encoder.none(field, group.rows), Ok)?;
            match &chunk.bytes {
                Some(bytes) => writer.append_column(bytes, *chunk.close),
                None => writer.append_column(source, *chunk.close),
            }
            .map_err(write_error)?;
        }
        writer.close().map(drop).map_err(write_error)
    }

    /// The bytes written so far. The caller may take them.
    pub fn written(&mut self) -> &mut Vec<u8> {
        self.file.inner_mut()
    }

    pub fn finish(mut self) -> Result<LineTable> {
        let column_bytes = self.file.bytes_written();
        let footer = self.file.finish().map_err(write_error)?;
        Ok(LineTable { rest: std::mem::take(self.written()).into(), footer, column_bytes, uploaded: None })
    }
}

/// A finished line table.
pub(crate) struct LineTable {
    /// The file, without the bytes that were taken.
    pub rest: Bytes,
    /// With the page index.
    pub footer: ParquetMetaData,
    pub column_bytes: usize,
    /// Set if the file is in the store already.
    pub uploaded: Option<Uploaded>,
}

/// Writes a table without nulls from the columns of each row group.
pub(crate) fn small_file(
    groups: impl IntoIterator<Item = Vec<(&'static str, ArrayRef)>>,
    properties: WriterProperties,
) -> Result<Bytes> {
    let mut batches = groups.into_iter().map(|columns| {
        let columns = columns.into_iter().map(|(name, array)| (name, array, false));
        RecordBatch::try_from_iter_with_nullable(columns).map_err(|e| write_error(e.into()))
    });
    let first =
        batches.next().ok_or_else(|| StorageError::Invalid("writing a table without rows".into()))??;
    let mut writer =
        ArrowWriter::try_new(Vec::new(), first.schema(), Some(properties)).map_err(write_error)?;
    for batch in std::iter::once(Ok(first)).chain(batches) {
        writer.write(&batch?).map_err(write_error)?;
        writer.flush().map_err(write_error)?;
    }
    writer.into_inner().map(Bytes::from).map_err(write_error)
}

//! The Parquet tables of a block: names, columns, encodings.

use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch};
use arrow_schema::{DataType, Field, Fields, Schema, SchemaRef};
use bytes::Bytes;
use parquet::{
    arrow::{
        ArrowSchemaConverter,
        arrow_writer::{ArrowColumnChunk, ArrowColumnWriter, ArrowRowGroupWriterFactory, compute_leaves},
    },
    basic::{Compression, Encoding, ZstdLevel},
    errors::ParquetError,
    file::{
        metadata::KeyValue,
        properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder},
        writer::SerializedFileWriter,
    },
    schema::types::ColumnPath,
};
use sextant_storage::{Result, StorageError};

/// Version of the layout, in every table's key-value metadata.
pub const FORMAT_VERSION: &str = "1";
/// The key of [`FORMAT_VERSION`].
pub const FORMAT_KEY: &str = "sextant.metrics.format";

/// Name prefix of label columns.
pub const LABEL_PREFIX: &str = "l_";

/// The most rows per row group of the series table. Reading one series decompresses a whole row group.
pub const SERIES_GROUP_ROWS: usize = 8 << 10;

/// The column of the series table with a counter's running sum after every [`SUM_SAMPLES`] of its stored values.
pub const SUMS: &str = "sums";
pub const SUM_SAMPLES: usize = 4096;

/// The column of the grid table with the last timestamp of each window.
pub const LAST_TIME: &str = "t1";

/// The type of a list column, with Parquet's standard field names.
pub fn list(item: DataType) -> DataType {
    DataType::List(Arc::new(Field::new("element", item, false)))
}

/// A non-null string-to-string map.
pub fn string_map() -> DataType {
    string_map_of(&DataType::Utf8)
}

/// The same with strings of any type.
pub fn string_map_of(text: &DataType) -> DataType {
    let entry = Fields::from_iter(["key", "value"].map(|name| Field::new(name, text.clone(), false)));
    DataType::Map(Arc::new(Field::new("key_value", DataType::Struct(entry), false)), false)
}

/// The series table with columns for `labels`.
pub fn series_schema(labels: &[String], has_sums: bool) -> SchemaRef {
    use DataType::{Float64, Int32, Int64, Utf8};
    let mut fields = vec![Field::new("name", Utf8, true)];
    fields.extend(labels.iter().map(|l| Field::new(format!("{LABEL_PREFIX}{l}"), Utf8, true)));
    fields.push(Field::new("labels", string_map(), false));
    for name in ["metric_type", "help", "unit"] {
        fields.push(Field::new(name, Utf8, true));
    }
    let columns: [(&str, DataType, bool); 21] = [
        ("min_ts", Int64, false),
        ("max_ts", Int64, false),
        ("target", Int32, true),
        ("n", Int32, false),
        ("g0", Int32, false),
        ("enc", Int32, false),
        ("off", Int64, false),
        ("ord", Int32, false),
        ("first", Int64, false),
        ("base", Int64, false),
        ("mult", Int64, false),
        ("div", Int64, false),
        ("idx", list(Int32), true),
        ("xi", list(Int32), true),
        ("xv", list(Float64), true),
        ("ri", list(Int32), true),
        ("rv", list(Int64), true),
        ("si", list(Int32), true),
        ("sv", list(Int64), true),
        ("hn", Int32, false),
        ("hoff", Int64, false),
    ];
    fields.extend(columns.into_iter().map(|(name, t, null)| Field::new(name, t, null)));
    fields.extend(has_sums.then(|| Field::new(SUMS, list(Int64), true)));
    Arc::new(Schema::new(fields))
}

/// The sample table.
pub fn samples_schema() -> SchemaRef {
    Arc::new(Schema::new(vec![
        Field::new("sid", DataType::Int32, false),
        Field::new("r", DataType::Int32, true),
        Field::new("w", DataType::Int64, true),
        Field::new("v", DataType::Float64, true),
    ]))
}

/// The grid table.
pub fn grid_schema(has_last_times: bool) -> SchemaRef {
    let mut fields = vec![
        Field::new("target", DataType::Int32, false),
        Field::new("p0", DataType::Int32, false),
        Field::new("t0", DataType::Int64, false),
        Field::new("dt", DataType::Int64, false),
        Field::new("jitter", list(DataType::Int32), false),
    ];
    fields.extend(has_last_times.then(|| Field::new(LAST_TIME, DataType::Int64, false)));
    Arc::new(Schema::new(fields))
}

/// The histogram table.
pub fn histograms_schema() -> SchemaRef {
    use DataType::{Boolean, Float64, Int32, Int64};
    let columns: [(&str, DataType); 17] = [
        ("sid", Int32),
        ("ts", Int64),
        ("start_ts", Int64),
        ("schema", Int32),
        ("is_integer", Boolean),
        ("reset_hint", Int32),
        ("zero_threshold", Float64),
        ("zero_count", Float64),
        ("count", Float64),
        ("sum", Float64),
        ("positive_offsets", list(Int32)),
        ("positive_lengths", list(Int64)),
        ("positive_buckets", list(Float64)),
        ("negative_offsets", list(Int32)),
        ("negative_lengths", list(Int64)),
        ("negative_buckets", list(Float64)),
        ("custom_values", list(Float64)),
    ];
    Arc::new(Schema::new(columns.into_iter().map(|(n, t)| Field::new(n, t, false)).collect::<Vec<_>>()))
}

/// The exemplar table.
pub fn exemplars_schema() -> SchemaRef {
    Arc::new(Schema::new(vec![
        Field::new("sid", DataType::Int32, false),
        Field::new("ts", DataType::Int64, false),
        Field::new("value", DataType::Float64, false),
        Field::new("labels", string_map(), false),
    ]))
}

/// The metadata table.
pub fn metadata_schema() -> SchemaRef {
    let text = |name| Field::new(name, DataType::Utf8, false);
    Arc::new(Schema::new(vec![text("name"), text("metric_type"), text("help"), text("unit")]))
}

/// Writer properties shared by all tables.
pub fn properties(zstd_level: i32) -> Result<WriterPropertiesBuilder> {
    let level = ZstdLevel::try_new(zstd_level).map_err(|e| StorageError::Invalid(e.to_string()))?;
    let version = KeyValue::new(FORMAT_KEY.to_owned(), FORMAT_VERSION.to_owned());
    Ok(WriterProperties::builder()
        .set_created_by("sextant".to_owned())
        .set_compression(Compression::ZSTD(level))
        .set_key_value_metadata(Some(vec![version]))
        // The default of 20,000 rows makes pages of flat columns far smaller than the requested size.
        .set_data_page_row_count_limit(usize::MAX)
        .set_dictionary_page_size_limit(16 << 20)
        .set_statistics_enabled(EnabledStatistics::None))
}

/// Sets a column's encoding and disables its dictionary.
pub fn encoded(b: WriterPropertiesBuilder, column: &[&str], encoding: Encoding) -> WriterPropertiesBuilder {
    let path = ColumnPath::new(column.iter().map(|&s| s.to_owned()).collect());
    b.set_column_dictionary_enabled(path.clone(), false).set_column_encoding(path, encoding)
}

/// Enables per-row-group min/max statistics for a column, so that readers can prune.
pub fn with_statistics(b: WriterPropertiesBuilder, column: &str) -> WriterPropertiesBuilder {
    b.set_column_statistics_enabled(ColumnPath::from(column), EnabledStatistics::Chunk)
}

/// Writes a Parquet file. Several row groups may be built at the same time.
pub struct TableWriter {
    file: SerializedFileWriter<Vec<u8>>,
    factory: ArrowRowGroupWriterFactory,
    schema: SchemaRef,
}

/// A row group being built. Holds only compressed pages.
pub struct RowGroup {
    columns: Vec<ArrowColumnWriter>,
    schema: SchemaRef,
    /// Rows written.
    pub rows: usize,
}

/// A row group's finished pages.
pub struct FinishedRowGroup {
    chunks: Vec<ArrowColumnChunk>,
}

impl TableWriter {
    /// Creates an empty file.
    pub fn new(schema: SchemaRef, properties: WriterProperties) -> Result<Self> {
        let parquet =
            ArrowSchemaConverter::new().with_coerce_types(false).convert(&schema).map_err(write_error)?;
        let file = SerializedFileWriter::new(Vec::new(), parquet.root_schema_ptr(), Arc::new(properties))
            .map_err(write_error)?;
        let factory = ArrowRowGroupWriterFactory::new(&file, schema.clone());
        Ok(Self { file, factory, schema })
    }

    /// Starts a row group.
    pub fn row_group(&self) -> Result<RowGroup> {
        let columns = self.factory.create_column_writers(0).map_err(write_error)?;
        Ok(RowGroup { columns, schema: self.schema.clone(), rows: 0 })
    }

    /// Makes room for row groups of this size and the footer. A growing buffer would hold the file twice.
    pub fn reserve(&mut self, bytes: usize) {
        self.file.inner_mut().reserve_exact(bytes + bytes / 64 + (16 << 10));
    }

    /// Appends a row group to the file.
    pub fn append(&mut self, group: FinishedRowGroup) -> Result<()> {
        let mut writer = self.file.next_row_group().map_err(write_error)?;
        for chunk in group.chunks {
            chunk.append_to_row_group(&mut writer).map_err(write_error)?;
        }
        writer.close().map_err(write_error)?;
        Ok(())
    }

    /// Appends one batch as a row group.
    pub fn append_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        let mut group = self.row_group()?;
        group.write(columns)?;
        self.append(group.finish()?)
    }

    /// Bytes of the row groups appended so far.
    pub fn bytes(&self) -> usize {
        self.file.bytes_written()
    }

    /// Finishes the file and returns its bytes.
    pub fn finish(self) -> Result<Bytes> {
        self.file.into_inner().map(Bytes::from).map_err(write_error)
    }
}

impl RowGroup {
    /// Writes rows; the arrays are the schema's columns.
    pub fn write(&mut self, columns: &[ArrayRef]) -> Result<()> {
        // Validates lengths and types. A failure here is a bug in this crate.
        let batch = RecordBatch::try_new(self.schema.clone(), columns.to_vec())
            .map_err(|e| StorageError::Invalid(format!("writing a table: {e}")))?;
        let mut writers = self.columns.iter_mut();
        for (field, array) in self.schema.fields().iter().zip(batch.columns()) {
            for leaf in compute_leaves(field, array).map_err(write_error)? {
                if let Some(w) = writers.next() {
                    w.write(&leaf).map_err(write_error)?;
                }
            }
        }
        self.rows += batch.num_rows();
        Ok(())
    }

    /// Estimated size of the pages in bytes.
    pub fn bytes(&self) -> usize {
        self.columns.iter().map(ArrowColumnWriter::get_estimated_total_bytes).sum()
    }

    /// Memory used by the pages and encoders, in bytes.
    pub fn memory(&self) -> usize {
        self.columns.iter().map(ArrowColumnWriter::memory_size).sum()
    }

    /// Finishes the row group.
    pub fn finish(self) -> Result<FinishedRowGroup> {
        let chunks: std::result::Result<_, _> =
            self.columns.into_iter().map(ArrowColumnWriter::close).collect();
        Ok(FinishedRowGroup { chunks: chunks.map_err(write_error)? })
    }
}

fn write_error(e: ParquetError) -> StorageError {
    StorageError::Invalid(format!("writing a table: {e}"))
}

//! The template and stream tables of a log block, and the SQL statement that reconstructs its lines.

use std::{ops::Range, sync::Arc};

use arrow_array::{
    Array, ArrayRef, BooleanArray, Int32Array, Int64Array, MapArray, RecordBatch, StringArray,
    builder::{MapBuilder, MapFieldNames, StringBuilder},
    cast::AsArray,
};
use arrow_schema::{DataType, Field, FieldRef};
use bytes::Bytes;
use parquet::{
    arrow::{
        ProjectionMask,
        arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder},
    },
    file::properties::WriterPropertiesPtr,
};
use sextant_model::Labels;
use sextant_shard::{ROW_ID, encoding::put_bytes};
use sextant_storage::{Result, RowGroupCutter, StorageError};

use super::{
    clock::ARGUMENTS,
    columns::{Kind, ROW_ID_COLUMN, SCALE},
    labels::BATCH_STREAMS,
    metadata::{is_metadata, name_of, shared},
    sidecar::{Run, TemplatePages},
    table::small_file,
    template::TemplateText,
};

const GROUP_STREAMS: usize = 8 << 10;

/// A stream and its statistics in a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StreamRows {
    /// The labels.
    pub labels: Labels,
    /// Number of lines.
    pub rows: u64,
    /// Total size of the lines' text in bytes.
    pub bytes: u64,
    /// First timestamp, nanoseconds; `i64::MAX` without lines.
    pub min_ns: i64,
    /// Last timestamp; `i64::MIN` without lines.
    pub max_ns: i64,
}

impl StreamRows {
    /// Creates an empty stream.
    pub(crate) fn new(labels: Labels) -> Self {
        Self { labels, rows: 0, bytes: 0, min_ns: i64::MAX, max_ns: i64::MIN }
    }

    /// Adds rows.
    pub(crate) fn add(&mut self, run: &Run) {
        self.rows += u64::from(run.rows);
        self.bytes += run.bytes;
        self.min_ns = self.min_ns.min(run.min_ns);
        self.max_ns = self.max_ns.max(run.max_ns);
    }
}

fn map_of<'a, P>(rows: impl Iterator<Item = P>) -> ArrayRef
where
    P: Iterator<Item = (&'a str, &'a str)>,
{
    let names = MapFieldNames { entry: "key_value".into(), key: "key".into(), value: "value".into() };
    let value = Field::new("value", DataType::Utf8, false);
    let mut map =
        MapBuilder::new(Some(names), StringBuilder::new(), StringBuilder::new()).with_values_field(value);
    for pairs in rows {
        for (k, v) in pairs {
            map.keys().append_value(k);
            map.values().append_value(v);
        }
        // Keys and values are appended together.
        let _ = map.append(true);
    }
    Arc::new(map.finish())
}

/// Writes the template table.
pub(crate) fn write_templates(
    texts: &[TemplateText],
    pages: &[TemplatePages],
    properties: &WriterPropertiesPtr,
) -> Result<Bytes> {
    let metadata = texts.iter().map(|t| t.metadata.iter().map(|(k, v)| (k.as_str(), v.as_str())));
    let columns: Vec<(&str, ArrayRef)> = vec![
        ("template", Arc::new(Int32Array::from_iter_values(0..texts.len() as i32))),
        ("format", Arc::new(StringArray::from_iter_values(texts.iter().map(|t| &t.line)))),
        ("metadata", map_of(metadata)),
        ("more", Arc::new(BooleanArray::from_iter(texts.iter().map(|t| Some(t.more))))),
        ("rows", Arc::new(Int64Array::from_iter_values(pages.iter().map(|p| p.rows as i64)))),
    ];
    small_file([columns], (**properties).clone())
}

/// Writes the stream table.
pub(crate) fn write_streams(streams: &[StreamRows], properties: &WriterPropertiesPtr) -> Result<Bytes> {
    let mut properties = (**properties).clone().into_builder();
    for name in ["stream", "rows", "bytes", "min_ts", "max_ts"] {
        properties = properties.set_column_dictionary_enabled(name.into(), false);
    }
    let groups = RowGroupCutter::new(GROUP_STREAMS).cut(streams, |s| s.labels.as_bytes().len());
    let mut first = 0;
    let groups = groups.into_iter().map(|group| {
        let ids = first..first + group.len() as i32;
        first = ids.end;
        stream_columns(ids, group)
    });
    small_file(groups, properties.build())
}

fn stream_columns(ids: Range<i32>, streams: &[StreamRows]) -> Vec<(&'static str, ArrayRef)> {
    let number = |f: fn(&StreamRows) -> i64| -> ArrayRef {
        Arc::new(Int64Array::from_iter_values(streams.iter().map(f)))
    };
    let ids: ArrayRef = Arc::new(Int32Array::from_iter_values(ids));
    vec![
        ("stream", ids),
        ("labels", map_of(streams.iter().map(|s| s.labels.iter()))),
        ("rows", number(|s| s.rows as i64)),
        ("bytes", number(|s| s.bytes as i64)),
        ("min_ts", number(|s| s.min_ns)),
        ("max_ts", number(|s| s.max_ns)),
    ]
}

/// Reads all rows of a small table. Returns `None` if it is not valid Parquet.
fn read_file(bytes: Bytes) -> Option<Vec<RecordBatch>> {
    let reader =
        ParquetRecordBatchReaderBuilder::try_new(bytes).ok()?.with_batch_size(8 << 10).build().ok()?;
    reader.collect::<std::result::Result<_, _>>().ok()
}

/// Returns the map entries of a row.
fn entries(map: &MapArray, row: usize) -> Option<Vec<(String, String)>> {
    let entries = map.value(row);
    let column = |i: usize| entries.columns().get(i).and_then(|c| c.as_string_opt::<i32>());
    let (keys, values) = (column(0)?, column(1)?);
    Some((0..entries.len()).map(|i| (keys.value(i).to_owned(), values.value(i).to_owned())).collect())
}

/// Reads the template table in ID order.
pub(crate) fn read_templates(object: &str, bytes: Bytes) -> Result<Vec<TemplateText>> {
    let read = || {
        let mut out = Vec::new();
        for batch in read_file(bytes)? {
            let formats = batch.column_by_name("format")?.as_string_opt::<i32>()?;
            let metadata = batch.column_by_name("metadata")?.as_map_opt()?;
            let more = batch.column_by_name("more")?.as_boolean_opt()?;
            for row in 0..batch.num_rows() {
                let (line, metadata) = (formats.value(row).to_owned(), entries(metadata, row)?);
                out.push(TemplateText { line, metadata, more: more.value(row) });
            }
        }
        Some(out)
    };
    read().ok_or_else(|| StorageError::corrupt(object, "cannot read the template table"))
}

/// Passes the labels of the stream table to `each`, in ID order and a few at a time.
pub(crate) fn read_stream_labels(
    object: &str,
    file: Bytes,
    mut each: impl FnMut(&[Labels]) -> Result<()>,
) -> Result<()> {
    let bad = || StorageError::corrupt(object, "cannot read the stream table");
    let footer = ArrowReaderMetadata::load(&file, ArrowReaderOptions::new()).map_err(|_| bad())?;
    // A batch of several row groups could have too many bytes.
    for group in 0..footer.metadata().num_row_groups() {
        let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(file.clone(), footer.clone());
        let mask = ProjectionMask::columns(reader.parquet_schema(), ["labels"]);
        let reader = reader.with_projection(mask).with_row_groups(vec![group]).with_batch_size(BATCH_STREAMS);
        for batch in reader.build().map_err(|_| bad())? {
            each(&batch.ok().and_then(|batch| labels_of(&batch)).ok_or_else(bad)?)?;
        }
    }
    Ok(())
}

fn labels_of(batch: &RecordBatch) -> Option<Vec<Labels>> {
    let (labels, mut encoded) = (batch.column_by_name("labels")?.as_map_opt()?, Vec::new());
    let (names, values) = (labels.keys().as_string_opt::<i32>()?, labels.values().as_string_opt::<i32>()?);
    let of_row = |(row, bounds): (usize, &[i32])| {
        encoded.clear();
        for text in (bounds[0] as usize..bounds[1] as usize).flat_map(|i| [names.value(i), values.value(i)]) {
            put_bytes(&mut encoded, text.as_bytes());
        }
        // Sorting takes most of the time, and the writer has kept the order that it was given.
        Labels::from_canonical_bytes(&encoded).ok().or_else(|| Labels::from_pairs(entries(labels, row)?).ok())
    };
    labels.value_offsets().windows(2).enumerate().map(of_row).collect()
}

/// A column of the line table in SQL.
fn column_sql(field: &Field) -> String {
    format!("l.\"{}\"", field.name().replace('"', "\"\""))
}

/// A column's value as text in SQL.
fn text_sql(field: &Field) -> String {
    let name = column_sql(field);
    match Kind::of(field.name(), field.data_type()) {
        Some(Kind::Address) => {
            let parts = [24, 16, 8, 0].map(|shift| format!("({name} >> {shift}) & 255"));
            format!("concat_ws('.', {})", parts.join(", "))
        }
        Some(Kind::Uuid) => {
            format!(
                "regexp_replace(lower(hex({name})), '(.{{8}})(.{{4}})(.{{4}})(.{{4}})', '\\1-\\2-\\3-\\4-')"
            )
        }
        Some(Kind::Hex) => format!("lower(hex({name}))"),
        Some(Kind::Int) => format!("{name}::VARCHAR"),
        _ => name,
    }
}

/// A column as an argument of a template in SQL.
fn argument_sql(field: &Field) -> String {
    match Kind::of(field.name(), field.data_type()) {
        Some(Kind::Address) => text_sql(field),
        Some(Kind::Int) => format!("coalesce({}, 0)", column_sql(field)),
        Some(Kind::Decimal) => format!("coalesce({}, 0)::DOUBLE", column_sql(field)),
        _ => format!("coalesce({}, '')", text_sql(field)),
    }
}

/// SQL for lists of the names and values in the metadata columns.
fn metadata_sql(fields: &[FieldRef]) -> Vec<String> {
    let mut lists = Vec::new();
    let named = fields.iter().filter(|f| name_of(f.name()).is_some());
    // The name of such a column has no quotes.
    let named =
        Vec::from_iter(named.map(|f| format!("struct_pack(k := '{}', v := {})", f.name(), text_sql(f))));
    if !named.is_empty() {
        lists.push(format!(
            "list_transform(list_filter([\n    {}], lambda m: m.v IS NOT NULL),\n    \
             lambda m: struct_pack(k := url_decode(regexp_extract(m.k, '^v_(.*)_', 1)), v := m.v))",
            named.join(",\n    ")
        ));
    }
    let shared = fields.iter().filter(|f| shared::number_of(f.name()).is_some());
    let shared = Vec::from_iter(shared.map(|f| column_sql(f)));
    if !shared.is_empty() {
        let chr = |c: char| format!("chr({})", u32::from(c));
        let part = |n: u8| {
            let part = format!("split_part(p, {}, {n})", chr(shared::BEFORE_VALUE));
            shared::ESCAPES.iter().rfold(part, |text, (c, escape)| {
                format!(
                    "replace({text}, {}, {})",
                    Vec::from_iter(escape.chars().map(chr)).join(" || "),
                    chr(*c)
                )
            })
        };
        lists.push(format!(
            "list_transform(string_split(concat({}), {})[2:],\n    lambda p: struct_pack(k := {},\n    v := {}))",
            shared.join(", "),
            chr(shared::BEFORE_NAME),
            part(1),
            part(2)
        ));
    }
    lists
}

/// Returns a DuckDB query for a block's labels, timestamps, lines and metadata. Run it in the block's directory.
pub(crate) fn lines_sql(fields: &[FieldRef]) -> String {
    let mut arguments: Vec<String> = ARGUMENTS.map(str::to_owned).to_vec();
    arguments.extend(fields.iter().take_while(|f| !is_metadata(f.name())).map(|f| argument_sql(f)));
    let arguments = arguments.join(",\n    ");
    let mut entries = "map_entries(t.metadata)".to_owned();
    if fields.iter().any(|f| f.name() == ROW_ID_COLUMN) {
        entries = format!("list_filter({entries}, lambda e: e.key <> '{ROW_ID}')");
    }
    let mut entries = format!(
        "list_transform({entries}, lambda m: struct_pack(k := m.key, v := format(m.value,\n    {arguments})))"
    );
    let lists = metadata_sql(fields);
    if !lists.is_empty() {
        // Maps are equal only if their order is, and a name may be in different columns of two blocks.
        entries = format!("list_sort({entries} ||\n  {})", lists.join(" ||\n  "));
    }
    debug_assert_eq!(SCALE, 6);
    format!(
        "-- The lines of this block, for DuckDB.\n\
         SELECT s.labels, l.ts, format(t.format,\n    {arguments}) AS line,\n  \
         map_from_entries({entries}) AS metadata{more}\n\
         FROM (SELECT *, make_timestamp(epoch_ns(ts) // 1000 + dt) AS clock FROM read_parquet('lines.parquet')) l\n\
         JOIN read_parquet('templates.parquet') t USING (template)\n\
         JOIN read_parquet('streams.parquet') s USING (stream)\n",
        more = if fields.iter().any(|f| f.name() == "more") { ", l.more" } else { "" },
    )
}

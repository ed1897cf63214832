//! A row group of the series table in memory: labels as dictionary columns, series headers as numeric columns.

use std::{ops::Range, sync::Arc};

use arrow_array::{
    Array, ArrayRef, DictionaryArray, Float64Array, Int32Array, Int64Array, ListArray, MapArray, RecordBatch,
    StringArray, UInt32Array, cast::AsArray, types::Int32Type,
};
use arrow_buffer::OffsetBuffer;
use arrow_schema::{DataType, Field, Schema, SchemaRef};
use arrow_select::{dictionary::garbage_collect_dictionary, take::take};
use parquet::{arrow::parquet_to_arrow_schema, file::metadata::ParquetMetaData};
use sextant_model::{Labels, METRIC_NAME, Matcher, MetricMetadata, MetricType};
use sextant_shard::LabelSlice;
use sextant_storage::{CacheKey, Keep, Objects, ReadStats, Result, names, row_group_range};
use xxhash_rust::xxh3::xxh3_128;

use super::{
    opened::{Opened, decode_group, decoded_bytes, select_rows},
    pages::Column,
    scale::Scale,
    tables::{LABEL_PREFIX, SUM_SAMPLES, SUMS, string_map_of},
};

/// The memory of [`SeriesGroup::headers`]: that of its arrays, and of each row apart from the items of its lists.
const HEADERS_BYTES: usize = 8 << 10;
const HEADER_ROW_BYTES: usize = 128;

/// The decoded rows of a row group of the series table.
pub struct SeriesGroup {
    /// Its size in memory.
    pub(super) bytes: usize,
    /// Columns for the metric name and frequent labels, sorted by label name.
    labels: Vec<LabelColumn>,
    /// The other labels of each row are a range of these names and values.
    rest: OffsetBuffer<i32>,
    rest_keys: Texts,
    rest_values: Texts,
    /// Whether block order (metric name first) equals label order in this group.
    pub(super) is_ordered: bool,
    min_ts: Int64Array,
    max_ts: Int64Array,
    target: Int32Array,
    n: Int32Array,
    g0: Int32Array,
    enc: Int32Array,
    off: Int64Array,
    ord: Int32Array,
    first: Int64Array,
    base: Int64Array,
    mult: Int64Array,
    div: Int64Array,
    idx: (ListArray, Int32Array),
    xi: (ListArray, Int32Array),
    xv: (ListArray, Float64Array),
    ri: (ListArray, Int32Array),
    rv: (ListArray, Int64Array),
    si: (ListArray, Int32Array),
    sv: (ListArray, Int64Array),
    /// Only a block with long counters has it.
    sums: Option<(ListArray, Int64Array)>,
    hn: Int32Array,
    hoff: Int64Array,
    metric_type: Texts,
    help: Texts,
    unit: Texts,
}

struct LabelColumn {
    name: String,
    texts: Texts,
}

/// A dictionary column.
#[derive(Clone)]
struct Texts {
    keys: Int32Array,
    values: StringArray,
}

impl Texts {
    /// The dictionary of a part of a row group also has the values of the other rows, which are dropped.
    fn of(column: &ArrayRef, is_part: bool) -> Option<Self> {
        let column: &DictionaryArray<Int32Type> = column.as_dictionary_opt()?;
        let column = if is_part { &garbage_collect_dictionary(column).ok()? } else { column };
        Some(Self { keys: column.keys().clone(), values: column.values().as_string_opt()?.clone() })
    }

    fn absent(rows: usize) -> Self {
        Self { keys: Int32Array::new_null(rows), values: StringArray::new_null(0) }
    }

    #[inline]
    fn get(&self, row: usize) -> Option<&str> {
        self.keys.is_valid(row).then(|| self.value(row))
    }

    #[inline]
    fn value(&self, row: usize) -> &str {
        self.values.value(self.keys.value(row) as usize)
    }

    fn bytes(&self) -> usize {
        self.keys.get_array_memory_size() + self.values.get_array_memory_size()
    }
}

/// The rows of a row group that are decoded and cached together.
#[derive(Clone)]
pub struct SeriesRead {
    pub group: usize,
    /// Ascending. `None` is all.
    pub rows: Option<Vec<u32>>,
}

impl SeriesRead {
    pub fn whole(group: usize) -> Self {
        Self { group, rows: None }
    }

    pub fn key(&self, objects: &Objects) -> CacheKey {
        let (block, group) = (objects.meta().id, self.group as u32);
        self.rows.as_ref().map_or(CacheKey::Series(block, group), |rows| {
            CacheKey::SeriesRows(
                block,
                group,
                xxh3_128(&Vec::from_iter(rows.iter().flat_map(|row| row.to_le_bytes()))),
            )
        })
    }
}

impl SeriesGroup {
    /// Returns the rows from the cache, or reads them.
    pub async fn load(
        objects: &Objects,
        opened: &Opened,
        read: &SeriesRead,
        stats: &ReadStats,
    ) -> Result<Arc<Self>> {
        let (key, group, footer) = (read.key(objects), read.group, &opened.series);
        if let Some(known) = objects.cache().parsed::<Self>(&key) {
            return Ok(known);
        }
        let range = row_group_range(footer, group);
        // Only the parsed form is worth caching in memory.
        let object = objects.ranges(names::SERIES, &opened.sums, &[range], Keep::OnDisk, stats).await?;
        let bad = |e: String| objects.nonsense(names::SERIES, e);
        let schema = dictionary_schema(footer).map_err(bad)?;
        let _decoding = objects.reserve(decoded_bytes(footer.row_group(group)))?;
        let rows =
            read.rows.as_ref().map(|rows| select_rows(footer, group, rows.iter().map(|&row| row as usize)));
        let columns = columns_in_use(footer, group);
        let batch = decode_group(object, footer, Some(schema), group, Some(&columns), rows).map_err(bad)?;
        let count = read.rows.as_ref().map_or(footer.row_group(group).num_rows() as usize, Vec::len);
        let parsed = Self::of(&batch, read.rows.is_some()).filter(|parsed| parsed.len() == count);
        let parsed = Arc::new(parsed.ok_or_else(|| bad("unexpected columns".into()))?);
        objects.cache().put_parsed(key, parsed.clone(), parsed.bytes);
        Ok(parsed)
    }

    pub(super) fn of(batch: &RecordBatch, is_part: bool) -> Option<Self> {
        fn get<T: Clone + 'static>(batch: &RecordBatch, name: &str) -> Option<T> {
            batch.column_by_name(name)?.as_any().downcast_ref::<T>().cloned()
        }
        fn list<T: Clone + 'static>(batch: &RecordBatch, name: &str) -> Option<(ListArray, T)> {
            let lists: ListArray = get(batch, name)?;
            let values = lists.values().as_any().downcast_ref::<T>()?.clone();
            Some((lists, values))
        }
        let mut labels = Vec::new();
        for (field, column) in batch.schema().fields().iter().zip(batch.columns()) {
            let label = if field.name() == "name" {
                METRIC_NAME
            } else if let Some(label) = field.name().strip_prefix(LABEL_PREFIX) {
                label
            } else {
                continue;
            };
            labels.push(LabelColumn { name: label.to_owned(), texts: Texts::of(column, is_part)? });
        }
        labels.sort_by(|a, b| a.name.cmp(&b.name));
        let rest: MapArray = get(batch, "labels")?;
        let (rest_keys, rest_values) = (Texts::of(rest.keys(), is_part)?, Texts::of(rest.values(), is_part)?);
        // Every series has a metric name, and no label sorts before it.
        let is_ordered = labels.first().is_some_and(|LabelColumn { name, texts: Texts { keys, values } }| {
            *name == METRIC_NAME && keys.null_count() == 0 && values.iter().all(|n| n != Some(""))
        }) && rest_keys.values.iter().flatten().all(|name| name > METRIC_NAME);
        let texts = |name| Texts::of(batch.column_by_name(name)?, is_part);
        let (metric_type, help, unit) = (texts("metric_type")?, texts("help")?, texts("unit")?);
        let all_texts = labels.iter().map(|label| &label.texts).chain([
            &rest_keys,
            &rest_values,
            &metric_type,
            &help,
            &unit,
        ]);
        let numbers = batch
            .columns()
            .iter()
            .filter(|column| !matches!(column.data_type(), DataType::Dictionary(..) | DataType::Map(..)));
        Some(Self {
            bytes: all_texts
                .map(Texts::bytes)
                .chain(numbers.map(|column| column.get_array_memory_size()))
                .sum::<usize>()
                + size_of_val(&rest.offsets()[..]),
            labels,
            rest: rest.offsets().clone(),
            rest_keys,
            rest_values,
            is_ordered,
            min_ts: get(batch, "min_ts")?,
            max_ts: get(batch, "max_ts")?,
            target: get(batch, "target")?,
            n: get(batch, "n")?,
            g0: get(batch, "g0")?,
            enc: get(batch, "enc")?,
            off: get(batch, "off")?,
            ord: get(batch, "ord")?,
            first: get(batch, "first")?,
            base: get(batch, "base")?,
            mult: get(batch, "mult")?,
            div: get(batch, "div")?,
            idx: list(batch, "idx")?,
            xi: list(batch, "xi")?,
            xv: list(batch, "xv")?,
            ri: list(batch, "ri")?,
            rv: list(batch, "rv")?,
            si: list(batch, "si")?,
            sv: list(batch, "sv")?,
            sums: list(batch, SUMS),
            hn: get(batch, "hn")?,
            hoff: get(batch, "hoff")?,
            metric_type,
            help,
            unit,
        })
    }

    /// The memory that [`Self::headers`] would take.
    pub(super) fn header_bytes(&self, rows: &[u32]) -> usize {
        let lists = [&self.idx.0, &self.xi.0, &self.xv.0, &self.ri.0, &self.rv.0, &self.si.0, &self.sv.0];
        let item_bytes = |lists: &ListArray| {
            if lists.values().is_empty() {
                return 0;
            }
            let items: usize = rows.iter().map(|&row| range(lists.offsets(), row as usize).len()).sum();
            items * lists.value_type().primitive_width().unwrap_or(8)
        };
        HEADERS_BYTES
            + rows.len() * HEADER_ROW_BYTES
            + lists.into_iter().chain(self.sums.as_ref().map(|sums| &sums.0)).map(item_bytes).sum::<usize>()
    }

    /// A copy of some rows that has only what their samples are read with: no labels, help or unit.
    pub(super) fn headers(&self, rows: &[u32]) -> Option<Self> {
        fn pick<T: Array + Clone + 'static>(array: &T, rows: &UInt32Array) -> Option<T> {
            take(array, rows, None).ok()?.as_any().downcast_ref::<T>().cloned()
        }
        fn list<T: Clone + 'static>(lists: &ListArray, rows: &UInt32Array) -> Option<(ListArray, T)> {
            let lists = pick(lists, rows)?;
            let values = lists.values().as_any().downcast_ref::<T>()?.clone();
            Some((lists, values))
        }
        let bytes = self.header_bytes(rows);
        let rows = &UInt32Array::from_iter_values(rows.iter().copied());
        Some(Self {
            bytes,
            labels: Vec::new(),
            rest: OffsetBuffer::new_zeroed(rows.len()),
            rest_keys: Texts::absent(0),
            rest_values: Texts::absent(0),
            is_ordered: self.is_ordered,
            min_ts: pick(&self.min_ts, rows)?,
            max_ts: pick(&self.max_ts, rows)?,
            target: pick(&self.target, rows)?,
            n: pick(&self.n, rows)?,
            g0: pick(&self.g0, rows)?,
            enc: pick(&self.enc, rows)?,
            off: pick(&self.off, rows)?,
            ord: pick(&self.ord, rows)?,
            first: pick(&self.first, rows)?,
            base: pick(&self.base, rows)?,
            mult: pick(&self.mult, rows)?,
            div: pick(&self.div, rows)?,
            idx: list(&self.idx.0, rows)?,
            xi: list(&self.xi.0, rows)?,
            xv: list(&self.xv.0, rows)?,
            ri: list(&self.ri.0, rows)?,
            rv: list(&self.rv.0, rows)?,
            si: list(&self.si.0, rows)?,
            sv: list(&self.sv.0, rows)?,
            sums: self.sums.as_ref().and_then(|sums| list(&sums.0, rows)),
            hn: pick(&self.hn, rows)?,
            hoff: pick(&self.hoff, rows)?,
            metric_type: Texts {
                keys: pick(&self.metric_type.keys, rows)?,
                values: self.metric_type.values.clone(),
            },
            help: Texts::absent(rows.len()),
            unit: Texts::absent(rows.len()),
        })
    }

    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.n.len()
    }

    /// Timestamps of the first and last sample, float or histogram.
    pub fn bounds(&self, row: usize) -> (i64, i64) {
        (self.min_ts.value(row), self.max_ts.value(row))
    }

    /// The target that holds the series' timestamps, or `None` if it has no float samples.
    pub fn target(&self, row: usize) -> Option<u32> {
        if self.target.is_null(row) { None } else { u32::try_from(self.target.value(row)).ok() }
    }

    /// Number of float samples.
    pub fn samples(&self, row: usize) -> usize {
        usize::try_from(self.n.value(row)).unwrap_or(0)
    }

    /// The position of the first timestamp.
    pub fn first_position(&self, row: usize) -> usize {
        usize::try_from(self.g0.value(row)).unwrap_or(0)
    }

    /// Explicit grid positions, if they are not contiguous.
    pub fn positions(&self, row: usize) -> Option<&[i32]> {
        (!self.idx.0.is_null(row)).then(|| &self.idx.1.values()[range(self.idx.0.offsets(), row)])
    }

    /// The `enc` column.
    pub fn enc(&self, row: usize) -> i32 {
        self.enc.value(row)
    }

    /// First row in the sample table.
    pub fn offset(&self, row: usize) -> u64 {
        u64::try_from(self.off.value(row)).unwrap_or(0)
    }

    /// First row and row count in the histogram table.
    pub fn histograms(&self, row: usize) -> (u64, u64) {
        (u64::try_from(self.hoff.value(row)).unwrap_or(0), u64::try_from(self.hn.value(row)).unwrap_or(0))
    }

    /// The parameters for reconstructing values.
    pub fn scale(&self, row: usize) -> Scale {
        Scale {
            order: self.ord.value(row),
            first: self.first.value(row),
            base: self.base.value(row),
            mult: self.mult.value(row),
            div: self.div.value(row),
            odd_at: self.xi.1.values()[range(self.xi.0.offsets(), row)].to_vec(),
            odd: self.xv.1.values()[range(self.xv.0.offsets(), row)].to_vec(),
            drop_at: self.ri.1.values()[range(self.ri.0.offsets(), row)].to_vec(),
            drop: self.rv.1.values()[range(self.rv.0.offsets(), row)].to_vec(),
        }
    }

    /// The position from which stored values are read for the samples from position `from` on, and the sum of those before it.
    pub fn resumption(&self, row: usize, from: usize) -> (usize, i64) {
        if self.ord.value(row) == 0 || Column::of(self.enc(row)) == Some(Column::Double) {
            return (from, 0);
        }
        let sums =
            self.sums.as_ref().map_or(&[][..], |(lists, sums)| &sums.values()[range(lists.offsets(), row)]);
        let passed = &sums[..sums.len().min(from / SUM_SAMPLES)];
        (passed.len() * SUM_SAMPLES, passed.last().copied().unwrap_or(0))
    }

    /// Start timestamps, each with the position from which it applies.
    pub fn starts(&self, row: usize) -> impl Iterator<Item = (usize, i64)> + '_ {
        let at = &self.si.1.values()[range(self.si.0.offsets(), row)];
        let start = &self.sv.1.values()[range(self.sv.0.offsets(), row)];
        at.iter().zip(start).map(|(&at, &s)| (usize::try_from(at).unwrap_or(0), s))
    }

    /// The labels of a row; `scratch` is reused.
    pub fn labels(&self, row: usize, scratch: &mut Vec<u8>) -> Labels {
        scratch.clear();
        let mut rest = range(&self.rest, row).peekable();
        for LabelColumn { name, texts } in self.labels.iter().filter(|column| column.texts.keys.is_valid(row))
        {
            while let Some(i) = rest.next_if(|&i| self.rest_keys.value(i) < name.as_str()) {
                put(scratch, self.rest_keys.value(i), self.rest_values.value(i));
            }
            put(scratch, name, texts.value(row));
        }
        for i in rest {
            put(scratch, self.rest_keys.value(i), self.rest_values.value(i));
        }
        Labels::from_trusted_bytes(scratch)
    }

    /// Returns the rows that may fall within a label slice.
    pub fn slice(&self, slice: &LabelSlice) -> Range<usize> {
        if !self.is_ordered {
            return 0..self.len();
        }
        let mut scratch = Vec::new();
        let mut before = |bound: &Labels| {
            let (mut low, mut high) = (0, self.len());
            while low < high {
                let middle = low + (high - low) / 2;
                if self.labels(middle, &mut scratch) < *bound { low = middle + 1 } else { high = middle }
            }
            low
        };
        let from = slice.from.as_ref().map_or(0, &mut before);
        from..slice.to.as_ref().map_or(self.len(), before).max(from)
    }

    /// The metadata of the series' metric family.
    pub fn metadata(&self, row: usize) -> Option<MetricMetadata> {
        let metric_type = MetricType::from_name(self.metric_type.get(row)?)?;
        let of = |column: &Texts| column.get(row).unwrap_or("").to_owned();
        Some(MetricMetadata { metric_type, help: of(&self.help), unit: of(&self.unit) })
    }

    /// Evaluates a matcher on every row. Used when there is no sidecar.
    pub fn matching(&self, matcher: &Matcher) -> Vec<bool> {
        if let Some(LabelColumn { texts: column, .. }) =
            self.labels.iter().find(|column| column.name == matcher.name)
        {
            let verdicts: Vec<bool> =
                column.values.iter().map(|v| matcher.matches(v.unwrap_or(""))).collect();
            let empty = matcher.matches_empty();
            return column
                .keys
                .iter()
                .map(|key| key.map_or(empty, |k| verdicts.get(k as usize).copied().unwrap_or(false)))
                .collect();
        }
        let value = |row| range(&self.rest, row).find(|&i| self.rest_keys.value(i) == matcher.name);
        (0..self.len())
            .map(|row| matcher.matches(value(row).map_or("", |i| self.rest_values.value(i))))
            .collect()
    }
}

#[inline]
fn range(offsets: &[i32], row: usize) -> Range<usize> {
    offsets[row] as usize..offsets[row + 1] as usize
}

/// The names of the columns, without the labels that no series of a row group has.
fn columns_in_use(footer: &ParquetMetaData, group: usize) -> Vec<&str> {
    let group = footer.row_group(group);
    let columns = group.columns().iter().filter_map(|chunk| {
        let name = chunk.column_path().parts().first()?.as_str();
        let nulls = chunk.statistics().and_then(|statistics| statistics.null_count_opt());
        (!name.starts_with(LABEL_PREFIX) || nulls != Some(group.num_rows() as u64)).then_some(name)
    });
    columns.collect()
}

/// Returns the table's schema with string columns as dictionaries.
pub(super) fn dictionary_schema(metadata: &ParquetMetaData) -> Result<SchemaRef, String> {
    let plain =
        parquet_to_arrow_schema(metadata.file_metadata().schema_descr(), None).map_err(|e| e.to_string())?;
    let dictionary = DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8));
    let fields: Vec<_> = plain
        .fields()
        .iter()
        .map(|f| match f.data_type() {
            DataType::Utf8 => Arc::new(Field::new(f.name(), dictionary.clone(), f.is_nullable())),
            DataType::Map(..) => Arc::new(Field::new(f.name(), string_map_of(&dictionary), f.is_nullable())),
            _ => f.clone(),
        })
        .collect();
    Ok(Arc::new(Schema::new(fields)))
}

/// Appends a label in the canonical encoding.
#[inline]
fn put(out: &mut Vec<u8>, name: &str, value: &str) {
    for s in [name, value] {
        sextant_model::varint::put(out, s.len() as u64);
        out.extend_from_slice(s.as_bytes());
    }
}

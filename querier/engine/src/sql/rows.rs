//! Series as rows: Arrow arrays for the columns of both tables.

use std::sync::Arc;

use arrow_array::{
    ArrayRef, BooleanArray, DictionaryArray, Float64Array, Int32Array, ListArray, MapArray, RecordBatch,
    RecordBatchOptions, StringArray, StructArray, TimestampMillisecondArray,
    builder::{Int32Builder, StringBuilder},
    cast::AsArray,
};
use arrow_buffer::{NullBuffer, OffsetBuffer};
use arrow_schema::{ArrowError, DataType, Field, SchemaRef};
use sextant_model::{HistogramSample, METRIC_NAME, NO_START, SeriesSet};

use super::tables::{Column, bucket_fields, histogram_fields};
use crate::{error::QueryError, operator::map_entry_fields};

/// Maximum size of a batch of samples in bytes.
pub const BATCH_BYTES: usize = 2 << 20;

/// The samples of a set, a row each, in order of series and time. Batches are built on demand, because a row with its labels is many
/// times larger than a sample.
pub struct SampleBatches {
    set: Arc<SeriesSet>,
    columns: Vec<Column>,
    schema: SchemaRef,
    rows_max: usize,
    bytes_max: usize,
    /// The next series, and its next float and histogram.
    at: (usize, usize, usize),
}

impl SampleBatches {
    /// Batches of at most `rows_max` rows and about `bytes_max` bytes.
    pub fn new(
        set: Arc<SeriesSet>,
        columns: &[Column],
        schema: &SchemaRef,
        rows_max: usize,
        bytes_max: usize,
    ) -> Self {
        Self {
            set,
            columns: columns.to_vec(),
            schema: schema.clone(),
            rows_max,
            bytes_max: bytes_max.max(1),
            at: (0, 0, 0),
        }
    }
}

impl Iterator for SampleBatches {
    type Item = Result<RecordBatch, QueryError>;

    fn next(&mut self) -> Option<Self::Item> {
        let (set, (i, float, histogram)) = (&*self.set, &mut self.at);
        let has_labels = self.columns.contains(&Column::Labels);
        let (mut rows, mut bytes) = (Rows::default(), 0);
        while *i < set.len() && rows.t.len() < self.rows_max && bytes < self.bytes_max {
            let ((t, v), starts, histograms) = (set.floats(*i), set.starts(*i), set.histograms(*i));
            let row_bytes =
                8 * self.columns.len() + if has_labels { 2 * set.labels[*i].as_bytes().len() } else { 0 };
            let before = rows.t.len();
            while rows.t.len() < self.rows_max && bytes < self.bytes_max {
                let next = histograms.get(*histogram);
                let floats = next.map_or(t.len() - *float, |h| t[*float..].partition_point(|&t| t <= h.t));
                if floats > 0 {
                    let room = (self.rows_max - rows.t.len())
                        .min((self.bytes_max - bytes).div_ceil(row_bytes.max(1)));
                    let run = *float..*float + floats.min(room);
                    (*float, bytes) = (run.end, bytes + run.len() * row_bytes);
                    rows.add(&t[run.clone()], &v[run.clone()], starts.get(run).unwrap_or_default());
                } else if let Some(h) = next {
                    rows.histograms.push((rows.t.len(), h));
                    rows.add(&[h.t], &[0.0], &[h.start]);
                    bytes += row_bytes + 24 * (h.h.positive_buckets.len() + h.h.negative_buckets.len());
                    *histogram += 1;
                } else {
                    break;
                }
            }
            rows.series.push(*i);
            rows.counts.push(rows.t.len() - before);
            if (*float, *histogram) == (t.len(), histograms.len()) {
                (*i, *float, *histogram) = (*i + 1, 0, 0);
            }
        }
        let columns = self.columns.iter().map(|column| rows.column(set, column));
        (!rows.t.is_empty()).then(|| batch(&self.schema, columns.collect::<Result<_, _>>()?, rows.t.len()))
    }
}

/// The samples of one batch.
#[derive(Default)]
struct Rows<'a> {
    series: Vec<usize>,
    /// The rows of each.
    counts: Vec<usize>,
    t: Vec<i64>,
    v: Vec<f64>,
    /// The rows after its end have none.
    starts: Vec<i64>,
    /// Each with its row.
    histograms: Vec<(usize, &'a HistogramSample)>,
}

impl Rows<'_> {
    fn add(&mut self, t: &[i64], v: &[f64], starts: &[i64]) {
        if !starts.is_empty() {
            self.starts.resize(self.t.len(), NO_START);
            self.starts.extend_from_slice(starts);
        }
        self.t.extend_from_slice(t);
        self.v.extend_from_slice(v);
    }

    fn column(&self, set: &SeriesSet, column: &Column) -> Result<ArrayRef, QueryError> {
        let histograms = || {
            let mut all = vec![None; self.t.len()];
            self.histograms.iter().for_each(|&(row, h)| all[row] = Some(h));
            all
        };
        Ok(match column {
            Column::Time => time_array(self.t.iter().copied()),
            Column::Value => {
                let nulls =
                    (!self.histograms.is_empty()).then(|| histograms().iter().map(Option::is_none).collect());
                Arc::new(Float64Array::new(self.v.clone().into(), nulls))
            }
            Column::StartTime => {
                let start = |row: usize| self.starts.get(row).copied().filter(|&start| start != NO_START);
                Arc::new(
                    TimestampMillisecondArray::from_iter((0..self.t.len()).map(start)).with_timezone("UTC"),
                )
            }
            Column::Histogram => histogram_array(&histograms()),
            other => series_column(set, other, &self.series, &self.counts)?,
        })
    }
}

/// `batch` without the data that its views do not refer to, which Arrow IPC would write out for every slice.
pub fn compacted(batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    let compact =
        |column: &ArrayRef| column.as_string_view_opt().map_or(column.clone(), |views| Arc::new(views.gc()));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(batch.schema(), batch.columns().iter().map(compact).collect(), &options)
}

/// Builds a batch, which may have no columns.
pub fn batch(schema: &SchemaRef, arrays: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch, QueryError> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    RecordBatch::try_new_with_options(schema.clone(), arrays, &options)
        .map_err(|e| QueryError::Internal(e.to_string()))
}

/// A column of times.
pub fn time_array(times: impl Iterator<Item = i64>) -> ArrayRef {
    Arc::new(TimestampMillisecondArray::from_iter_values(times).with_timezone("UTC"))
}

/// A column that has one value per series, repeated `counts` times.
pub fn series_column(
    set: &SeriesSet,
    column: &Column,
    series: &[usize],
    counts: &[usize],
) -> Result<ArrayRef, QueryError> {
    match column {
        Column::Name => Ok(label_array(set, METRIC_NAME, series, counts)),
        Column::Label(name) => Ok(label_array(set, name, series, counts)),
        Column::Labels => labels_map(set, series, counts),
        other => Err(QueryError::Internal(format!("column {other:?} does not belong to this table"))),
    }
}

fn label_array(set: &SeriesSet, name: &str, series: &[usize], counts: &[usize]) -> ArrayRef {
    let mut index = std::collections::HashMap::<&str, i32>::new();
    let mut values: Vec<&str> = Vec::new();
    let mut keys = Int32Builder::with_capacity(counts.iter().sum());
    for (&i, &n) in series.iter().zip(counts) {
        let key = set.labels[i].get(name).map(|v| {
            *index.entry(v).or_insert_with(|| {
                values.push(v);
                values.len() as i32 - 1
            })
        });
        match key {
            Some(key) => keys.append_value_n(key, n),
            None => keys.append_nulls(n),
        }
    }
    Arc::new(DictionaryArray::new(keys.finish(), Arc::new(StringArray::from(values))))
}

fn labels_map(set: &SeriesSet, series: &[usize], counts: &[usize]) -> Result<ArrayRef, QueryError> {
    let (mut names, mut values) = (StringBuilder::new(), StringBuilder::new());
    let mut offsets = vec![0i32];
    let mut total = 0i32;
    for (&i, &n) in series.iter().zip(counts) {
        for _ in 0..n {
            for (name, value) in set.labels[i].iter().filter(|(n, _)| *n != METRIC_NAME) {
                names.append_value(name);
                values.append_value(value);
                total += 1;
            }
            offsets.push(total);
        }
    }
    let entries =
        StructArray::new(map_entry_fields(), vec![Arc::new(names.finish()), Arc::new(values.finish())], None);
    let field = Arc::new(Field::new("entries", DataType::Struct(map_entry_fields()), false));
    let map = MapArray::try_new(field, OffsetBuffer::new(offsets.into()), entries, None, false)
        .map_err(|e| QueryError::Internal(e.to_string()))?;
    Ok(Arc::new(map))
}

fn histogram_array(rows: &[Option<&HistogramSample>]) -> ArrayRef {
    let of = |f: fn(&HistogramSample) -> f64| -> ArrayRef {
        Arc::new(Float64Array::from_iter_values(rows.iter().map(|r| r.map_or(0.0, f))))
    };
    let (mut lower, mut upper, mut count, mut offsets) = (Vec::new(), Vec::new(), Vec::new(), vec![0i32]);
    for row in rows {
        if let Some(h) = row {
            for b in h.h.all_buckets() {
                lower.push(b.lower);
                upper.push(b.upper);
                count.push(b.count);
            }
        }
        offsets.push(lower.len() as i32);
    }
    let buckets = StructArray::new(
        bucket_fields(),
        vec![
            Arc::new(Float64Array::from(lower)),
            Arc::new(Float64Array::from(upper)),
            Arc::new(Float64Array::from(count)),
        ],
        None,
    );
    let bucket = Arc::new(Field::new("item", DataType::Struct(bucket_fields()), false));
    let buckets = ListArray::new(bucket, OffsetBuffer::new(offsets.into()), Arc::new(buckets), None);
    let schema = Int32Array::from_iter_values(rows.iter().map(|r| r.map_or(0, |h| h.h.schema)));
    let present = BooleanArray::from_iter(rows.iter().map(|r| Some(r.is_some())));
    Arc::new(StructArray::new(
        histogram_fields(),
        vec![
            of(|h| h.h.count),
            of(|h| h.h.sum),
            Arc::new(schema),
            of(|h| h.h.zero_threshold),
            of(|h| h.h.zero_count),
            Arc::new(buckets),
        ],
        Some(NullBuffer::new(present.values().clone())),
    ))
}

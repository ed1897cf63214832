//! Series as rows: Arrow arrays for the columns of both tables.

use std::sync::Arc;

use arrow_array::{
    ArrayRef, BooleanArray, DictionaryArray, Float64Array, Int32Array, ListArray, MapArray, RecordBatch,
    RecordBatchOptions, StringArray, StructArray, TimestampMillisecondArray, builder::StringBuilder,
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
        let (mut series, mut counts, mut rows, mut bytes) = (Vec::new(), Vec::new(), Vec::new(), 0);
        while *i < set.len() && rows.len() < self.rows_max && bytes < self.bytes_max {
            let ((t, v), starts, histograms) = (set.floats(*i), set.starts(*i), set.histograms(*i));
            let row_bytes =
                8 * self.columns.len() + if has_labels { 2 * set.labels[*i].as_bytes().len() } else { 0 };
            let before = rows.len();
            while rows.len() < self.rows_max && bytes < self.bytes_max {
                match (t.get(*float), histograms.get(*histogram)) {
                    (Some(&t), next) if next.is_none_or(|h| t <= h.t) => {
                        let start = starts.get(*float).copied().unwrap_or(NO_START);
                        rows.push(RowRef { t, start, v: Some(v[*float]), h: None });
                        *float += 1;
                    }
                    (_, Some(h)) => {
                        rows.push(RowRef { t: h.t, start: h.start, v: None, h: Some(h) });
                        bytes += 24 * (h.h.positive_buckets.len() + h.h.negative_buckets.len());
                        *histogram += 1;
                    }
                    _ => break,
                }
                bytes += row_bytes;
            }
            series.push(*i);
            counts.push(rows.len() - before);
            if (*float, *histogram) == (t.len(), histograms.len()) {
                (*i, *float, *histogram) = (*i + 1, 0, 0);
            }
        }
        (!rows.is_empty()).then(|| sample_batch(set, &series, &counts, &rows, &self.columns, &self.schema))
    }
}

/// `batch` without the data that its views do not refer to, which Arrow IPC would write out for every slice.
pub fn compacted(batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    let compact =
        |column: &ArrayRef| column.as_string_view_opt().map_or(column.clone(), |views| Arc::new(views.gc()));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(batch.schema(), batch.columns().iter().map(compact).collect(), &options)
}

fn sample_batch(
    set: &SeriesSet,
    series: &[usize],
    counts: &[usize],
    merged: &[RowRef<'_>],
    columns: &[Column],
    schema: &SchemaRef,
) -> Result<RecordBatch, QueryError> {
    let start_time = |r: &RowRef<'_>| Some(r.start).filter(|&s| s != NO_START);
    let arrays = columns
        .iter()
        .map(|c| -> Result<ArrayRef, QueryError> {
            Ok(match c {
                Column::Time => time_array(merged.iter().map(|r| r.t)),
                Column::Value => Arc::new(Float64Array::from_iter(merged.iter().map(|r| r.v))),
                Column::StartTime => Arc::new(
                    TimestampMillisecondArray::from_iter(merged.iter().map(start_time)).with_timezone("UTC"),
                ),
                Column::Histogram => histogram_array(merged),
                other => series_column(set, other, series, counts)?,
            })
        })
        .collect::<Result<Vec<_>, _>>()?;
    batch(schema, arrays, merged.len())
}

/// Builds a batch, which may have no columns.
pub fn batch(schema: &SchemaRef, arrays: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch, QueryError> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    RecordBatch::try_new_with_options(schema.clone(), arrays, &options)
        .map_err(|e| QueryError::Internal(e.to_string()))
}

struct RowRef<'a> {
    t: i64,
    start: i64,
    v: Option<f64>,
    h: Option<&'a HistogramSample>,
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
    let mut keys = Vec::with_capacity(counts.iter().sum());
    for (&i, &n) in series.iter().zip(counts) {
        let key = set.labels[i].get(name).map(|v| {
            *index.entry(v).or_insert_with(|| {
                values.push(v);
                values.len() as i32 - 1
            })
        });
        keys.extend(std::iter::repeat_n(key, n));
    }
    Arc::new(DictionaryArray::new(Int32Array::from(keys), Arc::new(StringArray::from(values))))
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

fn histogram_array(rows: &[RowRef<'_>]) -> ArrayRef {
    let of = |f: fn(&HistogramSample) -> f64| -> ArrayRef {
        Arc::new(Float64Array::from_iter_values(rows.iter().map(|r| r.h.map_or(0.0, f))))
    };
    let (mut lower, mut upper, mut count, mut offsets) = (Vec::new(), Vec::new(), Vec::new(), vec![0i32]);
    for row in rows {
        if let Some(h) = row.h {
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
    let schema = Int32Array::from_iter_values(rows.iter().map(|r| r.h.map_or(0, |h| h.h.schema)));
    let present = BooleanArray::from_iter(rows.iter().map(|r| Some(r.h.is_some())));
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

//! Writes the series and grid tables after all series have been added.

use std::{collections::HashSet, sync::Arc};

use arrow_array::{ArrayRef, Float64Array, Int32Array, Int64Array, StringArray};
use arrow_schema::DataType;
use bytes::Bytes;
use parquet::{basic::Encoding, file::properties::WriterPropertiesBuilder};
use sextant_model::{METRIC_NAME, MetricMetadata};
use sextant_storage::Result;

use super::{
    rows::{SeriesRow, SeriesRows},
    terms::{LabelValues, Terms},
};
use crate::{
    BlockOptions,
    lists::{Lists, Maps},
    scale::Class,
    tables::{self, TableWriter},
    times::{Places, TimeTable, Window},
};

/// Timestamps per row group of the grid table.
const GRID_GROUP_TIMES: usize = 256 << 10;
/// The page size of a grid whose windows are read by time.
const GRID_PAGE_BYTES: usize = 64 << 10;

/// Chooses the labels that get their own columns, sorted by name.
pub fn label_columns(terms: &Terms, options: &BlockOptions) -> Vec<(String, u32)> {
    let least = (terms.series() as f64 * options.label_column_share).ceil().max(1.0) as usize;
    let mut frequent: Vec<(usize, &str, u32)> = terms
        .sorted_names()
        .into_iter()
        .filter(|(name, _)| *name != METRIC_NAME)
        .map(|(name, id)| (terms.frequency(id), name, id))
        .filter(|(n, ..)| *n >= least)
        .collect();
    frequent.sort_by(|a, b| b.0.cmp(&a.0).then(a.1.cmp(b.1)));
    // Case-insensitive engines cannot distinguish columns that differ only in case.
    let mut taken = HashSet::new();
    frequent.retain(|(_, name, _)| taken.insert(name.to_lowercase()));
    frequent.truncate(options.label_columns_max);
    let mut columns: Vec<_> = frequent.into_iter().map(|(_, name, id)| (name.to_owned(), id)).collect();
    columns.sort();
    columns
}

fn properties(options: &BlockOptions, labels: &[(String, u32)]) -> Result<WriterPropertiesBuilder> {
    let mut b = tables::properties(options.zstd_level)?;
    for column in ["off", "hoff"] {
        b = tables::encoded(b, &[column], Encoding::DELTA_BINARY_PACKED);
    }
    for column in ["first", "base"] {
        b = tables::encoded(b, &[column], Encoding::BYTE_STREAM_SPLIT);
    }
    for column in ["idx", "xi", "ri", "si", tables::SUMS] {
        b = tables::encoded(b, &[column, "list", "element"], Encoding::DELTA_BINARY_PACKED);
    }
    for (label, _) in labels {
        b = tables::with_statistics(b, &format!("{}{label}", tables::LABEL_PREFIX));
    }
    for column in ["name", "min_ts", "max_ts", "target"] {
        b = tables::with_statistics(b, column);
    }
    Ok(b)
}

/// Writes `series.parquet`. `class_rows` holds the first row of each class.
pub fn write_series(
    terms: &Terms,
    rows: SeriesRows,
    places: &Places,
    class_rows: &[u64; 6],
    metadata: &[MetricMetadata],
    options: &BlockOptions,
) -> Result<Bytes> {
    let labels = label_columns(terms, options);
    let names: Vec<String> = labels.iter().map(|(name, _)| name.clone()).collect();
    let has_sums = rows.has_sums;
    let mut table =
        TableWriter::new(tables::series_schema(&names, has_sums), properties(options, &labels)?.build())?;
    let source = |(name, id)| {
        let own = labels.iter().position(|(_, label)| *label == id).map(|at| at + 1);
        LabelSource {
            name,
            column: if name == METRIC_NAME { Some(0) } else { own },
            values: terms.values(id),
        }
    };
    let mut sources = Vec::from_iter(terms.sorted_names().into_iter().map(source));
    let mut first = 0;
    for group in rows.into_groups() {
        let mut columns = label_arrays(&mut sources, first, group.len(), labels.len());
        first += group.len();
        columns.extend(metadata_arrays(&group, metadata));
        columns.extend(head_arrays(&group, places, class_rows));
        if has_sums {
            let mut sums = Lists::<i64>::default();
            group.iter().for_each(|row| sums.push_or_null(row.sums.iter().copied()));
            columns.push(sums.finish::<Int64Array>(DataType::Int64, true));
        }
        table.append_batch(&columns)?;
    }
    table.finish()
}

/// The values of a label that are not written yet.
struct LabelSource<'a> {
    name: &'a str,
    /// Column 0 is the metric name. Labels without a column share a map.
    column: Option<usize>,
    values: LabelValues<'a>,
}

fn label_arrays(sources: &mut [LabelSource<'_>], first: usize, n: usize, labels: usize) -> Vec<ArrayRef> {
    let mut texts: Vec<Vec<Option<&str>>> = vec![vec![None; n]; labels + 1];
    let (mut others, mut rest) = (vec![Vec::new(); n], Maps::default());
    for source in sources {
        while let Some((sid, value)) = source.values.next_before(first + n) {
            match source.column {
                Some(column) => texts[column][sid - first] = Some(value),
                None => others[sid - first].push((source.name, value)),
            }
        }
    }
    others.into_iter().for_each(|pairs| rest.push(pairs));
    let mut columns: Vec<ArrayRef> =
        texts.into_iter().map(|t| Arc::new(StringArray::from(t)) as ArrayRef).collect();
    columns.push(rest.finish());
    columns
}

fn metadata_arrays(rows: &[SeriesRow], metadata: &[MetricMetadata]) -> Vec<ArrayRef> {
    let of = |row: &SeriesRow| row.metadata.and_then(|i| metadata.get(i as usize));
    let column = |f: fn(&MetricMetadata) -> &str| -> ArrayRef {
        Arc::new(StringArray::from(rows.iter().map(|r| of(r).map(f)).collect::<Vec<_>>()))
    };
    vec![column(|m| m.metric_type.as_str()), column(|m| &m.help), column(|m| &m.unit)]
}

fn head_arrays(rows: &[SeriesRow], places: &Places, class_rows: &[u64; 6]) -> Vec<ArrayRef> {
    fn longs<'a>(rows: &'a [SeriesRow], f: impl FnMut(&'a SeriesRow) -> i64) -> ArrayRef {
        Arc::new(Int64Array::from(rows.iter().map(f).collect::<Vec<_>>()))
    }
    fn ints<'a>(rows: &'a [SeriesRow], f: impl FnMut(&'a SeriesRow) -> i32) -> ArrayRef {
        Arc::new(Int32Array::from(rows.iter().map(f).collect::<Vec<_>>()))
    }
    let mut target = Vec::with_capacity(rows.len());
    let mut g0 = Vec::with_capacity(rows.len());
    let mut idx = Lists::<i32>::default();
    for row in rows {
        match row.time.map(|t| places.place(t, row.n as usize)) {
            Some((t, first, positions)) => {
                target.push(Some(t as i32));
                g0.push(first as i32);
                idx.push_or_null(positions.unwrap_or_default().iter().copied());
            }
            None => {
                target.push(None);
                g0.push(0);
                idx.push_or_null([]);
            }
        }
    }
    let list_i = |f: fn(&SeriesRow) -> Vec<i32>| {
        let mut lists = Lists::<i32>::default();
        rows.iter().for_each(|r| lists.push_or_null(f(r)));
        lists.finish::<Int32Array>(DataType::Int32, true)
    };
    let list_l = |f: fn(&SeriesRow) -> Vec<i64>| {
        let mut lists = Lists::<i64>::default();
        rows.iter().for_each(|r| lists.push_or_null(f(r)));
        lists.finish::<Int64Array>(DataType::Int64, true)
    };
    let mut odd = Lists::<f64>::default();
    rows.iter().for_each(|r| odd.push_or_null(r.scale.odd.iter().copied()));
    vec![
        longs(rows, |r| r.min_ts),
        longs(rows, |r| r.max_ts),
        Arc::new(Int32Array::from(target)),
        ints(rows, |r| r.n as i32),
        Arc::new(Int32Array::from(g0)),
        ints(rows, |r| r.class.enc()),
        longs(
            rows,
            |r| if r.class == Class::None { 0 } else { (class_rows[r.class as usize] + r.off) as i64 },
        ),
        ints(rows, |r| r.scale.order),
        longs(rows, |r| r.scale.first),
        longs(rows, |r| r.scale.base),
        longs(rows, |r| r.scale.mult),
        longs(rows, |r| r.scale.div),
        idx.finish::<Int32Array>(DataType::Int32, true),
        list_i(|r| r.scale.odd_at.clone()),
        odd.finish::<Float64Array>(DataType::Float64, true),
        list_i(|r| r.scale.drop_at.clone()),
        list_l(|r| r.scale.drop.clone()),
        list_i(|r| r.starts.iter().map(|s| s.0).collect()),
        list_l(|r| r.starts.iter().map(|s| s.1).collect()),
        ints(rows, |r| r.hn as i32),
        longs(rows, |r| r.hoff as i64),
    ]
}

/// Writes `grid.parquet`. A target's windows are in one row group.
pub fn write_grid(times: TimeTable, options: &BlockOptions) -> Result<(Bytes, Places)> {
    let b = tables::properties(options.zstd_level)?;
    let b = tables::encoded(b, &["jitter", "list", "element"], Encoding::BYTE_STREAM_SPLIT);
    let b = tables::encoded(b, &["t0"], Encoding::DELTA_BINARY_PACKED);
    // A short grid is always decoded whole.
    let is_long = times.is_long;
    let b = tables::encoded(b, &[tables::LAST_TIME], Encoding::DELTA_BINARY_PACKED);
    let b = if is_long { b.set_data_page_size_limit(GRID_PAGE_BYTES) } else { b };
    let mut table =
        TableWriter::new(tables::grid_schema(is_long), tables::with_statistics(b, "target").build())?;
    let mut write = |group: Vec<Window>| {
        let mut jitter = Lists::<i32>::default();
        group.iter().for_each(|w| jitter.push(w.jitter.iter().copied()));
        let mut columns: Vec<ArrayRef> = vec![
            Arc::new(Int32Array::from(group.iter().map(|w| w.target as i32).collect::<Vec<_>>())),
            Arc::new(Int32Array::from(group.iter().map(|w| w.p0 as i32).collect::<Vec<_>>())),
            Arc::new(Int64Array::from(group.iter().map(|w| w.t0).collect::<Vec<_>>())),
            Arc::new(Int64Array::from(group.iter().map(|w| w.dt).collect::<Vec<_>>())),
            jitter.finish::<Int32Array>(DataType::Int32, false),
        ];
        if is_long {
            columns.push(Arc::new(Int64Array::from_iter_values(group.iter().map(Window::last_time))));
        }
        table.append_batch(&columns)
    };
    let (mut group, mut count) = (Vec::new(), 0);
    let places = times.finish(|windows| {
        count += windows.iter().map(|window| window.jitter.len()).sum::<usize>();
        group.extend(windows);
        if count < GRID_GROUP_TIMES {
            return Ok(());
        }
        count = 0;
        write(std::mem::take(&mut group))
    })?;
    if !group.is_empty() {
        write(group)?;
    }
    Ok((table.finish()?, places))
}

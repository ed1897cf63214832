//! Reads native histograms.

use std::{ops::Range, sync::Arc};

use arrow_array::{Array, BooleanArray, Float64Array, Int32Array, Int64Array, ListArray, RecordBatch};
use parquet::{
    arrow::arrow_reader::{RowSelection, RowSelector},
    file::metadata::ParquetMetaData,
};
use sextant_model::{Histogram, HistogramSample, ResetHint, SeriesSet, Span};
use sextant_storage::{
    Keep, ReadStats, Result, SparseObject, StorageError, names,
    pieces::{Origin, Reading},
    row_group_range,
};

use super::{BlockReader, extras::get};
use crate::{
    BlockSelect,
    opened::{decode_group, group_starts},
};

/// Row groups that one read fetches at a time.
const GROUPS_PER_FETCH: usize = 16;

/// The rows of a row group that a selection needs.
pub(super) struct HistogramRows {
    batch: RecordBatch,
    /// The number in the table of each row of the batch.
    numbers: Vec<u64>,
}

/// The row groups that hold `rows`, given [`group_starts`].
pub(super) fn groups_holding(starts: &[u64], rows: &Range<u64>) -> Range<usize> {
    let end = starts.partition_point(|start| *start < rows.end).min(starts.len().saturating_sub(1));
    starts.partition_point(|start| *start <= rows.start).saturating_sub(1)..end
}

/// The parts of `series`, which are in order, that lie in `group`.
fn within(series: &[Range<u64>], group: &Range<u64>) -> Vec<Range<u64>> {
    let series = &series[series.partition_point(|rows| rows.end <= group.start)..];
    let series = series.iter().take_while(|rows| rows.start < group.end);
    series.map(|rows| rows.start.max(group.start)..rows.end.min(group.end)).collect()
}

impl HistogramRows {
    /// Decodes the rows of `series` that are in `range`, and the row before them, which decides the first reset hint.
    fn decode(
        object: SparseObject,
        footer: &Arc<ParquetMetaData>,
        (group, rows): (usize, &Range<u64>),
        mut series: Vec<Range<u64>>,
        range: Option<(i64, i64)>,
    ) -> Result<Self, String> {
        let decode = |series: &[Range<u64>], columns| {
            let selection = selection(series, rows.start, rows.end).ok_or("two series share rows")?;
            let count = selection.row_count();
            let batch = decode_group(object.clone(), footer, None, group, columns, Some(selection))?;
            if batch.num_rows() == count {
                Ok(batch)
            } else {
                Err("fewer rows than the footer says".to_owned())
            }
        };
        if let Some((start, end)) = range {
            let batch = decode(&series, Some(&["ts"][..]))?;
            let mut times = &get::<Int64Array>(&batch, "ts").ok_or("unexpected columns")?.values()[..];
            for rows in &mut series {
                let (own, rest) = times.split_at((rows.end - rows.start) as usize);
                let to = own.partition_point(|t| *t <= end);
                let from = own[..to].partition_point(|t| *t < start).saturating_sub(1);
                (*rows, times) = (rows.start + from as u64..rows.start + to as u64, rest);
            }
        }
        Ok(Self { batch: decode(&series, None)?, numbers: series.into_iter().flatten().collect() })
    }

    /// The memory of some rows of the batch as samples, which are moved to a second vector in the end.
    fn sample_bytes(&self, rows: &[Range<usize>]) -> usize {
        let mut bytes = 2 * size_of::<HistogramSample>() * rows.iter().map(Range::len).sum::<usize>();
        for name in
            ["positive_offsets", "positive_buckets", "negative_offsets", "negative_buckets", "custom_values"]
        {
            let Some(lists) = get::<ListArray>(&self.batch, name) else { continue };
            let offsets = lists.value_offsets();
            // A span and a bucket take eight bytes each.
            bytes +=
                rows.iter().map(|rows| 8 * (offsets[rows.end] - offsets[rows.start]) as usize).sum::<usize>();
        }
        bytes
    }
}

impl BlockReader {
    /// Reads the histograms at `wanted` (first row and count for each series of `set`), adds those in the range to
    /// `set`, and drops series left without samples. `selected` are the rows of all reads that share `reading`.
    pub(super) async fn put_histograms(
        &self,
        wanted: &[(u64, u64)],
        selected: Option<&[Range<u64>]>,
        select: &BlockSelect,
        mut reading: Reading<'_, HistogramRows>,
        stats: &ReadStats,
        set: &mut SeriesSet,
    ) -> Result<()> {
        let bad = |e: String| self.objects.nonsense(names::HISTOGRAMS, e);
        let footer = self.opened.histograms.as_ref().ok_or_else(|| bad("the table is missing".into()))?;
        let starts = group_starts(footer);
        let mut series: Vec<Range<u64>> =
            wanted.iter().filter(|(_, n)| *n > 0).map(|&(at, n)| at..at.saturating_add(n)).collect();
        series.sort_unstable_by_key(|rows| rows.start);
        if series.windows(2).any(|pair| pair[0].end > pair[1].start) {
            return Err(bad("two series share rows".into()));
        }
        if series.last().map(|rows| rows.end) > starts.last().copied() {
            return Err(bad("rows beyond the end of the table".into()));
        }
        let mut groups: Vec<usize> = series.iter().flat_map(|rows| groups_holding(&starts, rows)).collect();
        groups.dedup();
        let is_cut = select.start > self.meta().min_t || select.end < self.meta().max_t;
        let range = is_cut.then_some((select.start, select.end));
        let keep = Keep::of(select.hints.fill_cache);
        let origin =
            Origin { objects: &self.objects, name: names::HISTOGRAMS, sums: &self.opened.sums, keep, stats };
        // Sorted by row number, since both the groups and their rows are read in order.
        let (mut numbers, mut read) = (Vec::new(), Vec::new());
        let mut memory = self.objects.charge();
        for groups in groups.chunks(GROUPS_PER_FETCH) {
            let ranges: Vec<_> = groups.iter().map(|&group| row_group_range(footer, group)).collect();
            reading.fetch(origin, ranges.iter().cloned(), |_| None).await?;
            for (&group, bytes) in groups.iter().zip(ranges) {
                let rows = starts[group]..starts[group + 1];
                let decode = |object| {
                    let all = within(selected.unwrap_or(&series), &rows);
                    let decoded = HistogramRows::decode(object, footer, (group, &rows), all, range)?;
                    let bytes = decoded.batch.get_array_memory_size() + 8 * decoded.numbers.len();
                    Ok((Arc::new(decoded), bytes))
                };
                let decoded = reading.get(bytes.start, decode).map_err(bad)?;
                let position = |row| decoded.numbers.partition_point(|number| *number < row);
                let own: Vec<_> =
                    within(&series, &rows).iter().map(|r| position(r.start)..position(r.end)).collect();
                memory.grow(decoded.sample_bytes(&own))?;
                numbers.extend(own.iter().flat_map(|positions| &decoded.numbers[positions.clone()]));
                put_rows(&decoded.batch, own.into_iter().flatten(), &mut read)
                    .ok_or_else(|| bad("unexpected columns".into()))?;
                if set.t.len() + read.len() > select.limits.samples_max.min(u32::MAX as usize) {
                    return Err(StorageError::Limit { what: "samples", limit: select.limits.samples_max });
                }
            }
        }
        let in_range = |h: &HistogramSample| select.start <= h.t && h.t <= select.end;
        let mut kept = SeriesSet { offsets: vec![0], h_offsets: vec![0], ..SeriesSet::default() };
        kept.h.reserve(read.len());
        let position = |row| numbers.partition_point(|number: &u64| *number < row);
        for (i, &(at, n)) in wanted.iter().enumerate() {
            let before = kept.h.len();
            let mut earlier: Option<HistogramSample> = None;
            for mut h in
                read[position(at)..position(at.saturating_add(n))].iter_mut().filter_map(Option::take)
            {
                if !in_range(&h) {
                    earlier = Some(h).filter(|h| h.t < select.start).or(earlier);
                    continue;
                }
                // An unbounded read returns the reset hint as it was ingested.
                if kept.h.len() == before && select.start > i64::MIN {
                    h.h.reset_hint = h.h.hint_after(earlier.as_ref().map(|e| &e.h));
                }
                kept.h.push(h);
            }
            // Floats stay in place: a dropped series has none, so it leaves no gap.
            if kept.h.len() > before || set.offsets[i] < set.offsets[i + 1] {
                kept.labels.push(set.labels[i].clone());
                kept.offsets.push(set.offsets[i + 1]);
                kept.h_offsets.push(kept.h.len() as u32);
            }
        }
        set.labels = kept.labels;
        set.offsets = kept.offsets;
        set.h_offsets = if kept.h.is_empty() { Vec::new() } else { kept.h_offsets };
        set.h = kept.h;
        Ok(())
    }
}

/// Converts row ranges of a row group to a selection. Returns `None` if they overlap.
fn selection(rows: &[Range<u64>], first: u64, end: u64) -> Option<RowSelection> {
    let mut selectors = Vec::new();
    let mut at = first;
    for r in rows {
        selectors.push(RowSelector::skip(usize::try_from(r.start.checked_sub(at)?).ok()?));
        selectors.push(RowSelector::select(usize::try_from(r.end - r.start).ok()?));
        at = r.end;
    }
    selectors.push(RowSelector::skip(usize::try_from(end.checked_sub(at)?).ok()?));
    Some(selectors.into())
}

/// Appends some histograms of a batch. Each takes a few hundred bytes, so they are built in place.
fn put_rows(
    batch: &RecordBatch,
    rows: impl Iterator<Item = usize>,
    out: &mut Vec<Option<HistogramSample>>,
) -> Option<()> {
    fn list<'a, T: Clone>(lists: &ListArray, values: &'a [T], row: usize) -> &'a [T] {
        let o = lists.value_offsets();
        values.get(o[row] as usize..o[row + 1] as usize).unwrap_or_default()
    }
    let ints = |name| get::<Int32Array>(batch, name);
    let longs = |name| get::<Int64Array>(batch, name);
    let doubles = |name| get::<Float64Array>(batch, name);
    let double_list = |name| -> Option<(&ListArray, &[f64])> {
        let lists = get::<ListArray>(batch, name)?;
        Some((lists, lists.values().as_any().downcast_ref::<Float64Array>()?.values().as_ref()))
    };
    let span_lists = |offsets: &str, lengths: &str| {
        let (a, b) = (get::<ListArray>(batch, offsets)?, get::<ListArray>(batch, lengths)?);
        let offset = a.values().as_any().downcast_ref::<Int32Array>()?.values();
        let length = b.values().as_any().downcast_ref::<Int64Array>()?.values();
        length.iter().all(|n| u32::try_from(*n).is_ok()).then_some(move |row| -> Vec<Span> {
            let pairs = list(a, offset, row).iter().zip(list(b, length, row));
            pairs.map(|(&offset, &length)| Span { offset, length: length as u32 }).collect()
        })
    };
    let (t, start, schema) = (longs("ts")?, longs("start_ts")?, ints("schema")?);
    let (integer, hint) = (get::<BooleanArray>(batch, "is_integer")?, ints("reset_hint")?);
    let (threshold, zero) = (doubles("zero_threshold")?, doubles("zero_count")?);
    let (count, sum) = (doubles("count")?, doubles("sum")?);
    let positive_spans = span_lists("positive_offsets", "positive_lengths")?;
    let negative_spans = span_lists("negative_offsets", "negative_lengths")?;
    let positive = double_list("positive_buckets")?;
    let negative = double_list("negative_buckets")?;
    let custom = double_list("custom_values")?;
    for i in rows {
        let reset_hint = match hint.value(i) {
            0 => ResetHint::Unknown,
            1 => ResetHint::Reset,
            2 => ResetHint::NoReset,
            3 => ResetHint::Gauge,
            _ => return None,
        };
        let h = Histogram {
            reset_hint,
            schema: schema.value(i),
            integer: integer.value(i),
            zero_threshold: threshold.value(i),
            zero_count: zero.value(i),
            count: count.value(i),
            sum: sum.value(i),
            positive_spans: positive_spans(i),
            positive_buckets: list(positive.0, positive.1, i).to_vec(),
            negative_spans: negative_spans(i),
            negative_buckets: list(negative.0, negative.1, i).to_vec(),
            custom_values: list(custom.0, custom.1, i).to_vec(),
        };
        out.push(Some(HistogramSample { t: t.value(i), start: start.value(i), h }));
    }
    Some(())
}

//! Label names and values, from the index. Of the series table, only the time spans are read, and only where the range cuts them.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use arrow_array::{Int64Array, cast::AsArray, types::Int64Type};
use parquet::file::{
    metadata::{ColumnChunkMetaData, ParquetMetaData},
    statistics::Statistics,
};
use roaring::RoaringBitmap;
use sextant_compile_once::compile_once;
use sextant_model::Labels;
use sextant_storage::{CacheKey, Keep, ReadStats, Result, names};

use super::{BlockReader, Selected};
use crate::{
    BlockSelect,
    index::{GROUP_VALUES, IndexFooter, ListRef},
    opened::{decode_group, group_starts},
};

const SPAN_COLUMNS: [&str; 2] = ["min_ts", "max_ts"];

/// The values whose series lists are fetched first. Each further round takes eight times as many.
const FIRST_VALUES: usize = 1024;

/// The memory of a listed text, apart from its bytes.
const TEXT_BYTES: usize = 64;

/// Series whose spans are summarised together.
const SUMMARY_ROWS: usize = u64::BITS as usize;

/// The first and last timestamp of each series of a row group.
struct Spans {
    first: Int64Array,
    last: Int64Array,
    /// The latest first and the earliest last timestamp of every [`SUMMARY_ROWS`] series.
    summaries: Vec<(i64, i64)>,
}

impl Spans {
    fn new(first: Int64Array, last: Int64Array) -> Self {
        let chunks = first.values().chunks(SUMMARY_ROWS).zip(last.values().chunks(SUMMARY_ROWS));
        let summaries =
            chunks.filter_map(|(first, last)| Some((*first.iter().max()?, *last.iter().min()?))).collect();
        Self { first, last, summaries }
    }

    /// The ranges of rows that lie outside a time range.
    fn outside(&self, start: i64, end: i64) -> Vec<Range<u32>> {
        let (first, last, mut found) = (self.first.values(), self.last.values(), Vec::<Range<u32>>::new());
        let cut =
            self.summaries.iter().enumerate().filter(|(_, (first, last))| *first > end || *last < start);
        for from in cut.map(|(i, _)| i * SUMMARY_ROWS) {
            let rows = first[from..].iter().zip(&last[from..]).take(SUMMARY_ROWS).enumerate();
            let mut bits = rows
                .fold(0, |bits, (i, (first, last))| bits | u64::from((*first > end) | (*last < start)) << i);
            while bits != 0 {
                let skipped = bits.trailing_zeros();
                let until = skipped + (bits >> skipped).trailing_ones();
                found.push(from as u32 + skipped..from as u32 + until);
                bits &= u64::MAX.unbounded_shl(until);
            }
        }
        found
    }
}

impl BlockReader {
    /// Returns the distinct label names of matching series, sorted.
    #[compile_once]
    pub async fn label_names(&self, select: &BlockSelect, stats: &ReadStats) -> Result<Vec<String>> {
        let Some(index) = &self.opened.index else {
            return self
                .distinct(select, stats, |labels, add| labels.iter().for_each(|(name, _)| add(name)))
                .await;
        };
        let among = self.present(select, stats).await?;
        let lists: Vec<ListRef> = index.labels.iter().map(|label| label.all).collect();
        let used = self.postings(select, stats).intersect(index, &lists, &among).await?;
        Ok(index.labels.iter().zip(used).filter(|(_, used)| *used).map(|(l, _)| l.name.clone()).collect())
    }

    /// Returns the distinct values of a label among matching series, sorted.
    pub async fn label_values(
        &self,
        name: &str,
        select: &BlockSelect,
        stats: &ReadStats,
    ) -> Result<Vec<String>> {
        self.first_label_values(name, select, usize::MAX, stats).await
    }

    /// The first `limit` of [`Self::label_values`].
    #[compile_once]
    pub async fn first_label_values(
        &self,
        name: &str,
        select: &BlockSelect,
        limit: usize,
        stats: &ReadStats,
    ) -> Result<Vec<String>> {
        let mut found = match &self.opened.index {
            Some(index) => self.indexed_values(index, name, select, limit, stats).await?,
            None => {
                self.distinct(select, stats, |labels, add| labels.get(name).into_iter().for_each(add)).await?
            }
        };
        found.truncate(limit);
        Ok(found)
    }

    async fn indexed_values(
        &self,
        index: &IndexFooter,
        name: &str,
        select: &BlockSelect,
        limit: usize,
        stats: &ReadStats,
    ) -> Result<Vec<String>> {
        let mut found = Vec::new();
        let Some(label) = index.label(name) else { return Ok(found) };
        let among = self.present(select, stats).await?;
        if among.is_empty() {
            return Ok(found);
        }
        let postings = self.postings(select, stats);
        let section = postings.section(label).await?;
        let (mut memory, mut bytes) = (self.objects.charge(), 0);
        let damaged = || self.objects.nonsense(names::INDEX, format!("malformed values for label {name:?}"));
        let mut groups = 0..limit.max(FIRST_VALUES).div_ceil(GROUP_VALUES);
        while found.len() < limit && (groups.start as u64) < label.groups {
            let values = groups.len().saturating_mul(GROUP_VALUES).min(label.values as usize);
            let _lists = self.objects.reserve(values * size_of::<ListRef>())?;
            let mut lists = Vec::with_capacity(values);
            section.for_each_in(groups.clone(), |_, list| lists.push(list)).ok_or_else(damaged)?;
            let mut used = postings.intersect(index, &lists, &among).await?.into_iter();
            let mut charged: Result<()> = Ok(());
            let add = |value: &str, _| {
                if used.next() == Some(true) && charged.is_ok() {
                    bytes += TEXT_BYTES + value.len();
                    charged = memory.follow(bytes);
                    found.push(value.to_owned());
                }
            };
            section.for_each_in(groups.clone(), add).ok_or_else(damaged)?;
            charged?;
            groups = groups.end..groups.end.saturating_mul(8);
        }
        Ok(found)
    }

    /// Without an index: the distinct texts that `texts` finds in the labels of matching series.
    async fn distinct(
        &self,
        select: &BlockSelect,
        stats: &ReadStats,
        texts: impl Fn(&Labels, &mut dyn FnMut(&str)) + Sync,
    ) -> Result<Vec<String>> {
        let mut found = BTreeSet::new();
        let (mut memory, mut bytes) = (self.objects.charge(), 0);
        let mut charged: Result<()> = Ok(());
        let each = |batch: Vec<Labels>| {
            for labels in &batch {
                texts(labels, &mut |text| {
                    if !found.contains(text) {
                        bytes += TEXT_BYTES + text.len();
                        found.insert(text.to_owned());
                    }
                });
            }
            charged = memory.follow(bytes);
            charged.is_ok()
        };
        self.series_batches(select, stats, each).await?;
        charged?;
        Ok(found.into_iter().collect())
    }

    /// The ids of the series that [`Self::series`] returns.
    async fn present(&self, select: &BlockSelect, stats: &ReadStats) -> Result<RoaringBitmap> {
        if !self.meta().overlaps(select.start, select.end) {
            return Ok(RoaringBitmap::new());
        }
        let matching = self.matching(select, stats).await?;
        let starts = group_starts(&self.opened.series);
        let mut cut = self.groups_of(&matching);
        cut.retain(|group| !self.all_overlap(*group, select));
        let keys = cut.iter().map(|&group| (group, CacheKey::Spans(self.meta().id, group as u32)));
        let (plan, mut present) = (self.plan_groups(keys.collect(), span_ranges), (*matching).clone());
        for (step, group) in cut.into_iter().enumerate() {
            let (spans, first) = (plan.step(step).run(self.spans(group, stats)).await?, starts[group] as u32);
            for rows in spans.outside(select.start, select.end) {
                present.remove_range(first + rows.start..first + rows.end);
            }
        }
        let deleted = self.deleted.among(&present);
        if !deleted.is_empty() {
            present -= &deleted;
            let Selected { groups, rows, memory: _memory } = self.rows(&deleted, select, stats).await?;
            present.extend(self.still_there(&groups, rows, select, stats).await?.iter().map(|row| row.id));
        }
        Ok(present)
    }

    /// Whether the footer shows that every series of a row group overlaps the range.
    fn all_overlap(&self, group: usize, select: &BlockSelect) -> bool {
        let mut columns = span_columns(&self.opened.series, group).map(ColumnChunkMetaData::statistics);
        let (Some(Some(Statistics::Int64(first))), Some(Some(Statistics::Int64(last)))) =
            (columns.next(), columns.next())
        else {
            return false;
        };
        first.max_opt().is_some_and(|t| *t <= select.end)
            && last.min_opt().is_some_and(|t| *t >= select.start)
    }

    async fn spans(&self, group: usize, stats: &ReadStats) -> Result<Arc<Spans>> {
        let key = CacheKey::Spans(self.meta().id, group as u32);
        if let Some(known) = self.objects.cache().parsed(&key) {
            return Ok(known);
        }
        let ranges = span_ranges(&self.opened.series, group);
        let object =
            self.objects.ranges(names::SERIES, &self.opened.sums, &ranges, Keep::OnDisk, stats).await?;
        let bad = |e: String| self.objects.nonsense(names::SERIES, e);
        let batch =
            decode_group(object, &self.opened.series, None, group, Some(&SPAN_COLUMNS), None).map_err(bad)?;
        let [Some(first), Some(last)] =
            SPAN_COLUMNS.map(|name| batch.column_by_name(name)?.as_primitive_opt::<Int64Type>().cloned())
        else {
            return Err(bad("unexpected columns".into()));
        };
        let spans = Arc::new(Spans::new(first, last));
        self.objects.cache().put_parsed(key, spans.clone(), batch.get_array_memory_size());
        Ok(spans)
    }
}

fn span_columns(series: &ParquetMetaData, group: usize) -> impl Iterator<Item = &ColumnChunkMetaData> {
    let columns = series.row_group(group).columns();
    SPAN_COLUMNS.iter().filter_map(|name| columns.iter().find(|c| c.column_path().parts() == [*name]))
}

fn span_ranges(series: &ParquetMetaData, group: usize) -> Vec<Range<u64>> {
    span_columns(series, group).map(|c| c.byte_range()).map(|(at, len)| at..at.saturating_add(len)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_outside_a_range_are_those_that_do_not_overlap_it() {
        let first: Vec<i64> =
            (0..500).map(|row| if row % 200 < 130 { row / 70 } else { row * row % 11 }).collect();
        let spans = Spans::new(first.clone().into(), first.iter().map(|t| t + 2).collect::<Vec<_>>().into());
        for (start, end) in (-2..15).flat_map(|start| [(start, start), (start, start + 6)]) {
            let expected =
                (0..).zip(&first).filter(|(_, t)| **t > end || **t + 2 < start).map(|(row, _)| row);
            assert!(spans.outside(start, end).into_iter().flatten().eq(expected), "{start} to {end}");
        }
    }
}

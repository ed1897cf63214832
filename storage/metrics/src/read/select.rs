//! Reads the samples of selected series: finds their positions and pages, then decodes the values.

use std::{ops::Range, sync::Arc};

use sextant_model::{NO_START, SeriesSet};
use sextant_storage::{
    CacheKey, Keep, ReadStats, Result, StorageError, names,
    pieces::{Origin, Reading},
};

use super::{
    BlockReader, Row,
    shared::{Groups, Reads, Shared},
};
use crate::{
    BlockSelect,
    grid::GridGroup,
    pages::{Column, Numbers, PageBody, SamplePage, Wanted},
    scale::{put_odd, rebuild},
    series_group::SeriesGroup,
};

/// A decompressed page is cached if a query needs at most one in `FEW` of its values. Dashboards query the same few
/// series repeatedly, and decompressing their pages would dominate the cost.
const FEW: usize = 8;

/// Maximum number of timestamps to preallocate before the number of samples in the range is known.
const RESERVE_MAX: usize = 16 << 20;

/// A series with the positions of its samples that are in the range.
struct Part {
    group: usize,
    row: usize,
    /// Positions of float samples.
    samples: Range<usize>,
    /// Their offset in the result.
    at: usize,
    /// Histogram rows, not yet filtered by time.
    histograms: (u64, u64),
}

impl BlockReader {
    /// Returns the undeleted samples in the range. Series with none are omitted.
    pub(super) async fn samples(
        &self,
        groups: &Groups,
        rows: &[Row],
        select: &BlockSelect,
        shared: Option<&Shared>,
        stats: &ReadStats,
    ) -> Result<SeriesSet> {
        let set = self.stored_samples(groups, rows, select, shared, stats).await?;
        Ok(self.deleted.take_out(set, rows, false))
    }

    /// Like `samples`, but includes deleted samples.
    pub(super) async fn stored_samples(
        &self,
        groups: &Groups,
        rows: &[Row],
        select: &BlockSelect,
        shared: Option<&Shared>,
        stats: &ReadStats,
    ) -> Result<SeriesSet> {
        let Reads { grids, pages, histograms, histogram_rows } = self.reads(groups, rows, shared);
        let grids = self.grids(groups, rows, grids, stats).await?;
        let damaged = |what: &str| self.objects.nonsense(names::SERIES, what);
        let mut set = SeriesSet { offsets: vec![0], ..SeriesSet::default() };
        let mut parts: Vec<Part> = Vec::with_capacity(rows.len());
        let float = |r: &Row| groups.get(r.group).and_then(Option::as_ref).map_or(0, |g| g.samples(r.row));
        set.t.reserve(rows.iter().map(float).sum::<usize>().min(select.limits.samples_max).min(RESERVE_MAX));
        let samples_max = select.limits.samples_max.min(u32::MAX as usize);
        for &Row { group, row, ref labels, .. } in rows {
            let table =
                groups.get(group).and_then(Option::as_ref).ok_or_else(|| damaged("missing row group"))?;
            let at = set.t.len();
            let mut samples = 0..0;
            if let Some(target) = table.target(row) {
                let times = GridGroup::find(&grids, |g| g.first_target(), target)
                    .and_then(|i| grids[i].times(target))
                    .ok_or_else(|| damaged("unknown target"))?;
                let previous = parts.last().map_or(0..0, |part| part.samples.clone());
                samples = append_times(table, row, times, select, previous, &mut set.t)
                    .ok_or_else(|| damaged("positions beyond the grid"))?;
            }
            let histograms = table.histograms(row);
            if samples.is_empty() && histograms.1 == 0 {
                continue;
            }
            if set.t.len() > samples_max {
                return Err(StorageError::Limit { what: "samples", limit: select.limits.samples_max });
            }
            if select.hints.start_timestamps {
                put_starts(table, row, &samples, at, &mut set.start);
            }
            parts.push(Part { group, row, samples, at, histograms });
            set.labels.push(labels.clone());
            set.offsets.push(set.t.len() as u32);
        }
        if !set.start.is_empty() {
            set.start.resize(set.t.len(), NO_START);
        }
        set.v = vec![0.0; set.t.len()];
        drop(grids);
        self.values(groups, &parts, &mut set.v, select, pages, stats).await?;
        if parts.iter().any(|p| p.histograms.1 > 0) {
            let wanted: Vec<(u64, u64)> = parts.iter().map(|p| p.histograms).collect();
            self.put_histograms(&wanted, histogram_rows, select, histograms, stats, &mut set).await?;
        }
        Ok(set)
    }

    /// Loads the grid row groups for the rows' targets.
    async fn grids(
        &self,
        groups: &Groups,
        rows: &[Row],
        reading: Reading<'_, GridGroup>,
        stats: &ReadStats,
    ) -> Result<Vec<Arc<GridGroup>>> {
        let group_of = |r: &Row| {
            let target = groups.get(r.group)?.as_ref()?.target(r.row)?;
            GridGroup::find(&self.opened.grid_targets, |t| *t, target)
        };
        let mut wanted: Vec<usize> = rows.iter().filter_map(group_of).collect();
        wanted.dedup();
        wanted.sort_unstable();
        wanted.dedup();
        GridGroup::load(&self.objects, &self.opened, &wanted, reading, stats).await
    }

    async fn values(
        &self,
        groups: &Groups,
        parts: &[Part],
        out: &mut [f64],
        select: &BlockSelect,
        mut reading: Reading<'_, PageBody>,
        stats: &ReadStats,
    ) -> Result<()> {
        let damaged = |what: String| self.objects.nonsense(names::SAMPLES, what);
        let mut columns: [Vec<Wanted>; 3] = Default::default();
        for (tag, part) in parts.iter().enumerate().filter(|(_, p)| !p.samples.is_empty()) {
            let Some(Some(table)) = groups.get(part.group) else { continue };
            match Column::of(table.enc(part.row)) {
                None => {
                    let out = &mut out[part.at..part.at + part.samples.len()];
                    rebuild::<i64>(&table.scale(part.row), None, part.samples.start, out);
                }
                Some(column) => {
                    let off = table.offset(part.row);
                    // Read from the start of the series, because running sums begin there. Doubles and order 0 do not
                    // need this, but most series are counters and most reads cover a whole series.
                    let rows = off..off.saturating_add(part.samples.end as u64);
                    columns[column as usize - 1].push(Wanted { rows, tag });
                }
            }
        }
        let mut columns: Vec<_> =
            [Column::Narrow, Column::Wide, Column::Double].into_iter().zip(columns).collect();
        let (pages, cache, fill_cache) = (&self.opened.pages, self.objects.cache(), select.hints.fill_cache);
        let mut ranges = Vec::new();
        for (column, wanted) in &mut columns {
            wanted.sort_unstable_by_key(|w| w.rows.start);
            if wanted.windows(2).any(|p| p[0].rows.end > p[1].rows.start) {
                return Err(damaged("two series share rows".into()));
            }
            ranges.extend(wanted.iter().flat_map(|w| pages.holding(*column, &w.rows)).map(SamplePage::bytes));
        }
        ranges.dedup();
        let key = |offset: u64| CacheKey::Page(self.meta().id, offset.cast_signed());
        let keep = Keep::of(fill_cache);
        let origin =
            Origin { objects: &self.objects, name: names::SAMPLES, sums: &self.opened.sums, keep, stats };
        reading.fetch(origin, ranges, |offset| cache.parsed(&key(offset))).await?;
        for (column, wanted) in columns {
            let body = |page: &SamplePage| {
                let offset = page.bytes().start;
                reading.get(offset, |object| {
                    ReadStats::add(&stats.pages_decoded, 1);
                    let body = Arc::new(pages.unpack(column, page, object)?);
                    let bytes = body.size();
                    if fill_cache
                        && reading.rows_needed(offset) <= (page.rows.end - page.rows.start) as usize / FEW
                    {
                        cache.put_parsed(key(offset), body.clone(), bytes);
                    }
                    Ok((body, bytes))
                })
            };
            let put = |tag: usize, numbers: Numbers<'_>| {
                let part = parts.get(tag).ok_or("unknown series")?;
                let table = groups.get(part.group).and_then(Option::as_ref).ok_or("unknown row group")?;
                let from = part.samples.start;
                let out = &mut out[part.at..part.at + part.samples.len()];
                match numbers {
                    Numbers::Narrow(r) => rebuild(&table.scale(part.row), Some(r), from, out),
                    Numbers::Wide(w) => rebuild(&table.scale(part.row), Some(w), from, out),
                    Numbers::Double(v) => {
                        out.copy_from_slice(v.get(from..).ok_or("truncated values")?);
                        put_odd(&table.scale(part.row), from, out);
                    }
                }
                Ok(())
            };
            pages.decode(column, &wanted, body, put).map_err(damaged)?;
        }
        Ok(())
    }
}

/// Appends the timestamps in the range and returns their positions. Returns `None` if the series refers to positions
/// outside the grid.
fn append_times(
    table: &SeriesGroup,
    row: usize,
    grid: &[i64],
    select: &BlockSelect,
    previous: Range<usize>,
    out: &mut Vec<i64>,
) -> Option<Range<usize>> {
    let n = table.samples(row);
    match table.positions(row) {
        None => {
            let first = table.first_position(row);
            let times = grid.get(first..first.checked_add(n)?)?;
            let from = partition_near(times, previous.start, |t| *t < select.start);
            let to = partition_near(times, previous.end, |t| *t <= select.end).max(from);
            out.extend_from_slice(&times[from..to]);
            Some(from..to)
        }
        Some(positions) => {
            let end = i32::try_from(grid.len()).ok()?;
            // Without an early exit, this is vectorised.
            if positions.len() != n || positions.iter().fold(false, |any, &p| any | (p < 0) | (p >= end)) {
                return None;
            }
            let time = |p: &i32| grid[*p as usize];
            let from = partition_near(positions, previous.start, |p| time(p) < select.start);
            let to = partition_near(positions, previous.end, |p| time(p) <= select.end).max(from);
            out.extend(positions[from..to].iter().map(time));
            Some(from..to)
        }
    }
}

/// `partition_point`, which looks around a guess first. Series mostly span the same time, and each step of a search misses the cache.
fn partition_near<T>(items: &[T], guess: usize, is_before: impl Fn(&T) -> bool) -> usize {
    let to = items.len().min(guess + 2);
    let from = to.saturating_sub(4);
    match from + items[from..to].partition_point(&is_before) {
        at if at == from => items[..from].partition_point(is_before),
        at if at == to => to + items[to..].partition_point(is_before),
        at => at,
    }
}

/// Writes the start timestamps of a series, if it has any. Its samples begin at index `at`.
fn put_starts(table: &SeriesGroup, row: usize, samples: &Range<usize>, at: usize, out: &mut Vec<i64>) {
    let mut runs = table.starts(row).peekable();
    if runs.peek().is_none() || samples.is_empty() {
        return;
    }
    out.resize(at, NO_START);
    let mut current = NO_START;
    for k in samples.clone() {
        while let Some((_, start)) = runs.next_if(|(from, _)| *from <= k) {
            current = start;
        }
        out.push(current);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_guess_changes_the_partition_point() {
        for length in 0..12 {
            let items: Vec<usize> = (0..length).collect();
            for (point, guess) in (0..=length).flat_map(|point| (0..16).map(move |guess| (point, guess))) {
                assert_eq!(super::partition_near(&items, guess, |item| *item < point), point);
            }
        }
    }
}

//! Reads the samples of selected series: finds their positions and pages, then decodes the values.

use std::{ops::Range, sync::Arc};

use sextant_model::{NO_START, SeriesSet};
use sextant_storage::{
    CacheKey, Keep, ReadCharge, ReadStats, Result, StorageError, names,
    pieces::{Origin, Reading},
};

use super::{
    BlockReader, Row,
    selection::weigh,
    shared::{Groups, Reads, Shared},
};
use crate::{
    BlockSelect,
    grid::{GridGroup, period_of},
    pages::{Column, Numbers, PageBody, SamplePage, Wanted},
    scale::{put_odd, rebuild},
    series_group::SeriesGroup,
};

/// A decompressed page is cached if a query needs at most one in `FEW` of its values. Dashboards query the same few
/// series repeatedly, and decompressing their pages would dominate the cost.
const FEW: usize = 8;

/// Maximum number of timestamps to preallocate before the number of samples in the range is known.
const RESERVE_MAX: usize = 1 << 20;

/// The memory of a series while its samples are read: its [`Part`], its positions, and its entries in the result.
const SERIES_BYTES: usize = 160;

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
        let Reads { grids, pages, histograms, histogram_rows } = self.reads(groups, rows, select, shared);
        let mut memory = self.objects.charge();
        let (t, positions) = self.times(groups, rows, select, grids, &mut memory, stats).await?;
        let mut bytes = rows.len() * SERIES_BYTES + t.len() * (size_of::<i64>() + size_of::<f64>());
        memory.grow_to(bytes)?;
        let mut set = SeriesSet { offsets: vec![0], ..SeriesSet::default() };
        let mut parts: Vec<Part> = Vec::with_capacity(rows.len());
        let mut at = 0;
        for (&Row { group, row, ref labels, .. }, samples) in rows.iter().zip(positions) {
            let table = self.table_of(groups, group)?;
            let histograms = table.histograms(row);
            if samples.is_empty() && histograms.1 == 0 {
                continue;
            }
            if select.hints.start_timestamps && !samples.is_empty() && table.starts(row).next().is_some() {
                if set.start.is_empty() {
                    bytes += t.len() * size_of::<i64>();
                    memory.grow_to(bytes)?;
                    set.start.reserve_exact(t.len());
                }
                put_starts(table, row, &samples, at, &mut set.start);
            }
            let end = at + samples.len();
            parts.push(Part { group, row, samples, at, histograms });
            set.labels.push(labels.clone());
            set.offsets.push(end as u32);
            at = end;
        }
        if !set.start.is_empty() {
            set.start.resize(t.len(), NO_START);
        }
        set.v = vec![0.0; t.len()];
        set.t = t;
        self.values(groups, &parts, &mut set.v, select, pages, stats).await?;
        if parts.iter().any(|p| p.histograms.1 > 0) {
            let wanted: Vec<(u64, u64)> = parts.iter().map(|p| p.histograms).collect();
            self.put_histograms(&wanted, histogram_rows, select, histograms, stats, &mut set).await?;
        }
        Ok(set)
    }

    fn table_of<'a>(&self, groups: &'a Groups, group: usize) -> Result<&'a SeriesGroup> {
        let table = groups.get(group).and_then(Option::as_deref);
        table.ok_or_else(|| self.objects.nonsense(names::SERIES, "missing row group"))
    }

    /// The timestamps in the range of one row after the other, and their positions in each series. It decodes one row group of the
    /// grid at a time, since a few samples of many targets need far more of the grid than they take themselves.
    async fn times(
        &self,
        groups: &Groups,
        rows: &[Row],
        select: &BlockSelect,
        mut reading: Reading<'_, GridGroup>,
        memory: &mut ReadCharge,
        stats: &ReadStats,
    ) -> Result<(Vec<i64>, Vec<Range<usize>>)> {
        let damaged = |what: &str| self.objects.nonsense(names::SERIES, what);
        let series_bytes = rows.len() * SERIES_BYTES;
        memory.grow_to(series_bytes)?;
        // The grid's row group and the target of each row that has floats, with its index.
        let (mut wanted, mut estimate) = (Vec::<(usize, u32, usize)>::with_capacity(rows.len()), 0);
        for (index, row) in rows.iter().enumerate() {
            let table = self.table_of(groups, row.group)?;
            let Some(target) = table.target(row.row) else { continue };
            let grid = GridGroup::find(&self.opened.grid_targets, |t| *t, target);
            wanted.push((grid.ok_or_else(|| damaged("unknown target"))?, target, index));
            estimate += weigh(table, row.row, select, 0) + 1;
        }
        let is_in_order = wanted.is_sorted_by_key(|(grid, ..)| *grid);
        if !is_in_order {
            wanted.sort_by_key(|(grid, ..)| *grid);
        }
        let grids = Vec::from_iter(wanted.chunk_by(|a, b| a.0 == b.0).map(|series| series[0].0));
        let period = period_of(self.meta(), &self.opened, select);
        GridGroup::fetch(&self.objects, &self.opened, (&grids, period), &mut reading, stats).await?;
        let samples_max = select.limits.samples_max.min(u32::MAX as usize);
        let mut times: Vec<i64> = Vec::with_capacity(estimate.min(samples_max).min(RESERVE_MAX));
        let (mut positions, mut offsets) = (vec![Range::<usize>::default(); rows.len()], vec![0; rows.len()]);
        let mut previous = 0..0;
        for series in wanted.chunk_by(|a, b| a.0 == b.0) {
            let grid = GridGroup::get(&self.objects, &self.opened, (series[0].0, period), &reading)?;
            for &(_, target, index) in series {
                let (table, row) = (self.table_of(groups, rows[index].group)?, rows[index].row);
                offsets[index] = times.len();
                positions[index] =
                    append_times(table, row, (&grid, target), select, previous.clone(), &mut times)
                        .ok_or_else(|| damaged("positions beyond the grid"))?;
                if !positions[index].is_empty() {
                    previous = positions[index].clone();
                }
                if times.len() > samples_max {
                    return Err(StorageError::Limit { what: "samples", limit: select.limits.samples_max });
                }
                // The values will take as much again. Until then, that covers a copy of the timestamps.
                memory.follow(series_bytes + 2 * size_of_val(&times[..]))?;
            }
        }
        if !is_in_order {
            let mut ordered = Vec::with_capacity(times.len());
            for (&offset, samples) in offsets.iter().zip(&positions) {
                ordered.extend_from_slice(&times[offset..offset + samples.len()]);
            }
            times = ordered;
        }
        Ok((times, positions))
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
                    rebuild::<i64>(&table.scale(part.row), None, 0, part.samples.start, out);
                }
                Some(column) => {
                    let (off, (first, _)) =
                        (table.offset(part.row), table.resumption(part.row, part.samples.start));
                    let rows = off.saturating_add(first as u64)..off.saturating_add(part.samples.end as u64);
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
                let (from, (_, earlier)) =
                    (part.samples.start, table.resumption(part.row, part.samples.start));
                let out = &mut out[part.at..part.at + part.samples.len()];
                match numbers {
                    Numbers::Narrow(r) => rebuild(&table.scale(part.row), Some(r), earlier, from, out),
                    Numbers::Wide(w) => rebuild(&table.scale(part.row), Some(w), earlier, from, out),
                    Numbers::Double(v) => {
                        out.copy_from_slice(v);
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
    (group, target): (&GridGroup, u32),
    select: &BlockSelect,
    previous: Range<usize>,
    out: &mut Vec<i64>,
) -> Option<Range<usize>> {
    let (n, (origin, grid)) = (table.samples(row), group.times(target));
    // Returns the positions in `items`, which begin after `skipped` samples.
    fn within<T>(
        items: &[T],
        skipped: usize,
        time: impl Fn(&T) -> i64,
        select: &BlockSelect,
        guess: Range<usize>,
    ) -> Range<usize> {
        let from =
            partition_near(items, guess.start.saturating_sub(skipped), |item| time(item) < select.start);
        from..partition_near(items, guess.end.saturating_sub(skipped), |item| time(item) <= select.end)
            .max(from)
    }
    match table.positions(row) {
        None => {
            let first = table.first_position(row);
            let [start, end] =
                [first, first.checked_add(n)?].map(|at| at.saturating_sub(origin).min(grid.len()));
            let (times, skipped) = (&grid[start..end], origin.saturating_sub(first).min(n));
            if times.len() != n && !group.is_part {
                return None;
            }
            let own = within(times, skipped, |t| *t, select, previous);
            out.extend_from_slice(&times[own.clone()]);
            Some(skipped + own.start..skipped + own.end)
        }
        Some(all) => {
            let (start, end) = (i32::try_from(origin).ok()?, i32::try_from(origin + grid.len()).ok()?);
            let [skipped, until] = if group.is_part {
                [start, end].map(|bound| all.partition_point(|p| *p < bound))
            } else {
                [0, n]
            };
            let positions = all.get(skipped..until)?;
            // Without an early exit, this is vectorised.
            if all.len() != n || positions.iter().fold(false, |any, &p| any | (p < start) | (p >= end)) {
                return None;
            }
            let time = |p: &i32| grid[*p as usize - origin];
            let own = within(positions, skipped, time, select, previous);
            out.extend(positions[own.clone()].iter().map(time));
            Some(skipped + own.start..skipped + own.end)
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

/// Writes the start timestamps of a series. Its samples begin at index `at`.
fn put_starts(table: &SeriesGroup, row: usize, samples: &Range<usize>, at: usize, out: &mut Vec<i64>) {
    let mut runs = table.starts(row).peekable();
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

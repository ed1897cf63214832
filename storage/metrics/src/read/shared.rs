//! What the reads of one selection share: pages of values, and row groups of timestamps and histograms.

use std::{ops::Range, sync::Arc};

use sextant_storage::{
    ReadMemory,
    pieces::{Needs, Pieces, Reading},
    row_group_range,
};

use super::{BlockReader, Row, histograms::HistogramRows};
use crate::{
    BlockSelect,
    grid::GridGroup,
    opened::group_starts,
    pages::{Column, PageBody},
    series_group::SeriesGroup,
    tables::SUM_SAMPLES,
};

/// The row groups of the series table that a selection loaded.
pub(super) type Groups = [Option<Arc<SeriesGroup>>];

/// The pieces that all series of a selection need.
pub(super) struct Shared {
    grids: Pieces<GridGroup>,
    pages: Pieces<PageBody>,
    histograms: Pieces<HistogramRows>,
    histogram_rows: Vec<Range<u64>>,
}

/// The pieces that one read needs.
pub(super) struct Reads<'a> {
    pub grids: Reading<'a, GridGroup>,
    pub pages: Reading<'a, PageBody>,
    pub histograms: Reading<'a, HistogramRows>,
    /// The histogram rows of the whole selection, in order, if it has several reads.
    pub histogram_rows: Option<&'a [Range<u64>]>,
}

fn series<'a>(groups: &'a Groups, rows: &'a [Row]) -> impl Iterator<Item = (&'a SeriesGroup, usize)> {
    rows.iter().filter_map(|r| Some((&**groups.get(r.group)?.as_ref()?, r.row)))
}

fn histogram_rows(table: &SeriesGroup, row: usize) -> Option<Range<u64>> {
    let (first, count) = table.histograms(row);
    (count > 0).then(|| first..first.saturating_add(count))
}

/// The positions of the stored values that a time range probably needs. The exact ones follow from the timestamps.
fn likely_values(table: &SeriesGroup, row: usize, select: &BlockSelect) -> Range<u64> {
    let (count, (first, last)) = (table.samples(row), table.bounds(row));
    if count <= 4 * SUM_SAMPLES {
        return 0..count as u64;
    }
    let position = |time: i64| {
        (time.saturating_sub(first) as f64 / last.saturating_sub(first) as f64 * count as f64) as usize
    };
    let from = position(select.start).min(count).saturating_sub(SUM_SAMPLES / 4);
    let to = position(select.end).saturating_add(SUM_SAMPLES / 4).clamp(from, count);
    table.resumption(row, from).0 as u64..to as u64
}

impl BlockReader {
    /// The pieces of the grid, sample and histogram tables that series probably need. A read fetches any others itself.
    pub(super) fn needs(&self, groups: &Groups, rows: &[Row], select: &BlockSelect) -> [Needs; 3] {
        let [mut grids, mut pages, mut histograms]: [Needs; 3] = Default::default();
        let opened = &self.opened;
        let histogram_groups = opened.histograms.as_ref().map(|footer| (footer, group_starts(footer)));
        let mut last_grid = None;
        for (table, row) in series(groups, rows) {
            if let Some(group) =
                table.target(row).and_then(|t| GridGroup::find(&opened.grid_targets, |t| *t, t))
            {
                let known = last_grid.take().filter(|(known, _)| *known == group);
                let (_, range) =
                    last_grid.insert(known.unwrap_or_else(|| (group, row_group_range(&opened.grid, group))));
                grids.add(range.clone(), 1);
            }
            if let Some(column) = Column::of(table.enc(row)) {
                let (offset, likely) = (table.offset(row), likely_values(table, row, select));
                let values = offset.saturating_add(likely.start)..offset.saturating_add(likely.end);
                for page in opened.pages.holding(column, &values) {
                    pages.add(
                        page.bytes(),
                        (page.rows.end.min(values.end) - page.rows.start.max(values.start)) as usize,
                    );
                }
            }
            if let (Some((footer, starts)), Some(rows)) = (&histogram_groups, histogram_rows(table, row)) {
                for group in super::histograms::groups_holding(starts, &rows) {
                    histograms.add(row_group_range(footer, group), 1);
                }
            }
        }
        [grids, pages, histograms]
    }

    pub(super) fn shared(
        &self,
        groups: &Groups,
        rows: &[Row],
        select: &BlockSelect,
        memory: &Arc<dyn ReadMemory>,
    ) -> Shared {
        let [grids, pages, histograms] = self.needs(groups, rows, select);
        let mut histogram_rows: Vec<_> =
            series(groups, rows).filter_map(|(t, row)| histogram_rows(t, row)).collect();
        histogram_rows.sort_unstable_by_key(|rows| rows.start);
        Shared {
            grids: Pieces::new(grids, memory.clone()),
            pages: Pieces::new(pages, memory.clone()),
            histograms: Pieces::new(histograms, memory.clone()),
            histogram_rows,
        }
    }

    /// Starts a read of `rows`, which are some of the rows that `shared` was made for.
    pub(super) fn reads<'a>(
        &self,
        groups: &Groups,
        rows: &[Row],
        select: &BlockSelect,
        shared: Option<&'a Shared>,
    ) -> Reads<'a> {
        let [grids, pages, histograms] = self.needs(groups, rows, select);
        Reads {
            grids: Reading::new(shared.map(|s| &s.grids), grids),
            pages: Reading::new(shared.map(|s| &s.pages), pages),
            histograms: Reading::new(shared.map(|s| &s.histograms), histograms),
            histogram_rows: shared.map(|s| &s.histogram_rows[..]),
        }
    }
}

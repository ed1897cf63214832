//! Tells the read scheduler which bytes a selection needs.

use std::{ops::Range, sync::Arc};

use object_store::ObjectStore;
use parquet::file::metadata::ParquetMetaData;
use roaring::RoaringBitmap;
use sextant_model::TenantId;
use sextant_storage::{
    BlockCache, BlockMeta, CacheKey, METRICS, Objects, ReadOrder, ReadPlan, ReadRanges, ReadScheduler, names,
    pieces::Needs, row_group_range,
};

use super::{BlockReader, Row, shared::Groups};
use crate::{
    BlockSelect,
    grid::period_of,
    opened::{WITH_FOOTER, group_starts},
    series_group::SeriesRead,
};

/// A selection decodes only its own rows of a row group if it has at most one in this many. The whole group serves other selections too.
const FEW_SERIES_SHARE: u64 = 32;
/// A smaller row group costs little more than a few of its rows.
const FEW_SERIES_GROUP_MIN: u64 = 2048;

fn whole_group(footer: &ParquetMetaData, group: usize) -> Vec<Range<u64>> {
    vec![row_group_range(footer, group)]
}

impl BlockReader {
    /// Makes the reader charge its memory to the scheduler's query, and request row groups of series and exemplars ahead.
    pub fn scheduled(mut self, scheduler: ReadScheduler) -> Self {
        Arc::make_mut(&mut self.objects).charge_to(&scheduler);
        Self { scheduler, ..self }
    }

    /// Adds all that selections may read of a block.
    pub fn all_ranges(
        store: Arc<dyn ObjectStore>,
        tenant: &TenantId,
        meta: Arc<BlockMeta>,
        cache: Arc<BlockCache>,
        out: &mut ReadRanges,
    ) {
        let objects = Objects::new(store, tenant, METRICS, meta, cache);
        WITH_FOOTER.into_iter().for_each(|name| out.add(&objects, name, Some(0..u64::MAX)));
    }

    /// The row groups of the series table that hold any of these series.
    pub(super) fn groups_of(&self, ids: &RoaringBitmap) -> Vec<usize> {
        let starts = group_starts(&self.opened.series);
        let has_any =
            |&group: &usize| ids.range_cardinality(starts[group] as u32..starts[group + 1] as u32) > 0;
        (0..starts.len() - 1).filter(has_any).collect()
    }

    /// What is decoded of the series table for these series, and a step for each row group.
    pub(super) fn plan_series(&self, ids: &RoaringBitmap) -> (Vec<SeriesRead>, ReadPlan) {
        let starts = group_starts(&self.opened.series);
        let read = |group: usize| {
            let (own, whole) = (starts[group] as u32..starts[group + 1] as u32, SeriesRead::whole(group));
            let size = own.len() as u64;
            let are_few =
                size >= FEW_SERIES_GROUP_MIN && ids.range_cardinality(own.clone()) * FEW_SERIES_SHARE <= size;
            if !are_few || self.objects.cache().has(&whole.key(&self.objects)) {
                return whole;
            }
            SeriesRead { group, rows: Some(ids.range(own.clone()).map(|id| id - own.start).collect()) }
        };
        let reads = Vec::from_iter(self.groups_of(ids).into_iter().map(read));
        let plan = self.plan_groups(
            reads.iter().map(|read| (read.group, read.key(&self.objects))).collect(),
            whole_group,
        );
        (reads, plan)
    }

    /// A step for each of some row groups of the series table. Its key names what is decoded from its `ranges`.
    pub(super) fn plan_groups(
        &self,
        groups: Vec<(usize, CacheKey)>,
        ranges: fn(&ParquetMetaData, usize) -> Vec<Range<u64>>,
    ) -> ReadPlan {
        let (objects, footer) = (self.objects.clone(), self.opened.series.clone());
        self.scheduler.plan(groups.len(), ReadOrder::Lanes(1), move |step, out| {
            let (group, key) = &groups[step];
            if !out.has_decoded(&objects, key) {
                out.add(&objects, names::SERIES, ranges(&footer, *group));
            }
        })
    }

    pub(super) fn sample_ranges(
        &self,
        groups: &Groups,
        rows: &[Row],
        select: &BlockSelect,
        with_runs: bool,
        out: &mut ReadRanges,
    ) {
        let (id, [grids, pages, histograms]) = (self.meta().id, self.needs(groups, rows, select));
        out.add(&self.objects, names::HISTOGRAMS, histograms.ranges());
        let mut add = |name, needs: Needs, key: &dyn Fn(u64) -> CacheKey| {
            let missing = needs.ranges().filter(|piece| !out.has_decoded(&self.objects, &key(piece.start)));
            let missing: Vec<_> = missing.collect();
            out.add(&self.objects, name, missing);
        };
        let period = period_of(self.meta(), &self.opened, select);
        add(names::GRID, grids, &|offset| CacheKey::Grid(id, offset, period));
        add(names::SAMPLES, pages, &|offset| CacheKey::Page(id, offset.cast_signed()));
        if with_runs {
            add(names::RUNS, self.run_needs(rows.iter().map(|row| row.id)), &|offset| {
                CacheKey::Runs(id, offset)
            });
        }
    }
}

//! Reads a block: selections by matchers and time, label names and values, exemplars, metadata.

mod ahead;
mod deleted;
mod extras;
mod histograms;
mod listing;
mod runs;
mod scan;
mod scope;
mod select;
mod selection;
mod shared;

use std::sync::Arc;

use object_store::ObjectStore;
use roaring::RoaringBitmap;
use sextant_compile_once::compile_once;
use sextant_model::{Labels, METRIC_NAME, Scope, ScopedTenant, SeriesSet};
use sextant_shard::{ExemplarSeries, MetadataEntry};
use sextant_storage::{
    BlockCache, BlockMeta, CacheKey, METRICS, Objects, ReadCharge, ReadScheduler, ReadStats, Result,
    StorageError, Tombstone, matchers_number, names,
};

use super::{
    opened::{Opened, group_starts},
    postings::Postings,
    series_group::{SeriesGroup, SeriesRead},
};
use crate::BlockSelect;
use deleted::Deleted;
pub use scan::{SAMPLE_BYTES, Scan, ScanMemory, SeriesBatch};
pub use selection::BlockSelection;

/// The memory of a selected series apart from the text of its labels: its [`Row`] in a vector that grows, the allocations of
/// its labels, and what its reader notes about it.
const ROW_BYTES: usize = 128;

/// Reads one block. Cheap to create if the block was read recently. Each method fetches, verifies and decodes what it
/// needs on the calling task.
#[derive(Clone)]
pub struct BlockReader {
    objects: Arc<Objects>,
    scheduler: ReadScheduler,
    opened: Arc<Opened>,
    /// The memory of `opened` if the cache did not have it, and so may not keep it either.
    loaded_bytes: usize,
    deleted: Deleted,
    scope: Option<Scope>,
}

/// A selected series.
struct Row {
    id: u32,
    group: usize,
    row: usize,
    labels: Labels,
}

/// The selected series of a row group, whose labels are not decoded yet.
struct Found<'a> {
    group: usize,
    ids: &'a [u32],
    table: &'a Arc<SeriesGroup>,
    /// Their rows in `table`.
    rows: &'a [u32],
}

/// The selected series of a block.
#[derive(Default)]
struct Selected {
    /// What their samples are read with, by row group.
    groups: Vec<Option<Arc<SeriesGroup>>>,
    /// Sorted by labels.
    rows: Vec<Row>,
    memory: ReadCharge,
}

impl BlockReader {
    /// Opens a block, reading its checksums and footers unless they are cached. Data deleted by `tombstones` is hidden
    /// from every method except [`BlockReader::metadata`]. So are series outside the tenant's scope. Pass the block's
    /// tombstones from the manifest in use; see [`sextant_storage::Manifest::tombstones_of`].
    #[compile_once]
    pub async fn open(
        store: Arc<dyn ObjectStore>,
        tenant: &ScopedTenant,
        meta: Arc<BlockMeta>,
        tombstones: &[Arc<Tombstone>],
        cache: Arc<BlockCache>,
        stats: &ReadStats,
    ) -> Result<Self> {
        let objects = Objects::new(store, tenant, METRICS, meta, cache).pinning();
        let was_cached = objects.cache().has(&CacheKey::Opened(objects.meta().id));
        let opened = Opened::load(&objects, stats).await?;
        let loaded_bytes = if was_cached { 0 } else { opened.bytes };
        let deleted = Deleted::find(&objects, &opened, tombstones, stats).await?;
        let scope = tenant.scope().cloned();
        Ok(Self {
            objects: Arc::new(objects),
            scheduler: ReadScheduler::default(),
            opened,
            loaded_bytes,
            deleted,
            scope,
        })
    }

    /// Drops the chunks that opening fetched, for a caller that holds many readers.
    pub fn unpinned(self) -> Self {
        self.objects.unpin(&[], None);
        self
    }

    /// Returns the block's manifest entry.
    pub fn meta(&self) -> &Arc<BlockMeta> {
        self.objects.meta()
    }

    /// Returns the samples of matching series that have a sample in the range, sorted by labels.
    #[compile_once]
    pub async fn select(&self, select: &BlockSelect, stats: &ReadStats) -> Result<SeriesSet> {
        if !self.meta().overlaps(select.start, select.end) {
            return Ok(SeriesSet::new());
        }
        let ids = self.matching(select, stats).await?;
        let Selected { groups, rows, memory: _memory } = self.rows(&ids, select, stats).await?;
        let set = if select.hints.samples {
            self.samples(&groups, &rows, select, None, stats).await?
        } else {
            let rows = self.still_there(&groups, rows, select, stats).await?;
            let offsets = vec![0; rows.len() + 1];
            SeriesSet {
                labels: rows.into_iter().map(|r| r.labels).collect(),
                offsets,
                ..SeriesSet::default()
            }
        };
        ReadStats::add(&stats.series, set.len());
        ReadStats::add(&stats.samples, set.sample_count());
        Ok(set)
    }

    /// Returns the sorted labels of matching series whose time span overlaps the range.
    #[compile_once]
    pub async fn series(&self, select: &BlockSelect, stats: &ReadStats) -> Result<Vec<Labels>> {
        let mut select = select.clone();
        select.hints.samples = false;
        Ok(self.select(&select, stats).await?.labels)
    }

    /// Passes the result of [`BlockReader::series`] to `each` in batches, until it returns false.
    pub async fn series_batches(
        &self,
        select: &BlockSelect,
        stats: &ReadStats,
        mut each: impl FnMut(Vec<Labels>) -> bool + Send,
    ) -> Result<()> {
        if !self.meta().overlaps(select.start, select.end) {
            return Ok(());
        }
        let matching = self.matching(select, stats).await?;
        let ((reads, plan), starts) = (self.plan_series(&matching), group_starts(&self.opened.series));
        for (step, SeriesRead { group, .. }) in reads.into_iter().enumerate() {
            let batch: RoaringBitmap =
                matching.range(starts[group] as u32..starts[group + 1] as u32).collect();
            let Selected { groups, rows, memory: _memory } =
                plan.step(step).run(Box::pin(self.rows(&batch, select, stats))).await?;
            let rows = self.still_there(&groups, rows, select, stats).await?;
            ReadStats::add(&stats.series, rows.len());
            if !each(rows.into_iter().map(|r| r.labels).collect()) {
                break;
            }
        }
        Ok(())
    }

    /// Whether those batches are sorted by labels, which holds if no label name sorts before the metric name.
    pub fn is_in_label_order(&self) -> bool {
        self.opened.index.as_ref().is_some_and(|i| i.labels.iter().all(|l| l.name.as_str() >= METRIC_NAME))
    }

    /// Returns the exemplars of matching series in the range, sorted by labels and time.
    #[compile_once]
    pub async fn exemplars(&self, select: &BlockSelect, stats: &ReadStats) -> Result<Vec<ExemplarSeries>> {
        // An exemplar may be older than its series' first sample, so series cannot be pruned by time.
        let ids = self.matching(select, stats).await?;
        self.exemplars_of(&ids, select, stats).await
    }

    /// Returns all metadata in the block, sorted by name, newest first within a family.
    #[compile_once]
    pub async fn metadata(&self, stats: &ReadStats) -> Result<Vec<MetadataEntry>> {
        self.metadata_rows(stats).await
    }

    fn postings<'a>(&'a self, select: &BlockSelect, stats: &'a ReadStats) -> Postings<'a> {
        Postings { objects: &self.objects, opened: &self.opened, stats, fill_cache: select.hints.fill_cache }
    }

    /// Returns the matching series in the scope. Every selection starts here.
    async fn matching(&self, select: &BlockSelect, stats: &ReadStats) -> Result<Arc<RoaringBitmap>> {
        let key = CacheKey::Matching(self.meta().id, matchers_number(&select.matchers));
        let postings = self.postings(select, stats);
        let matching = self.cached(key, select, || postings.select(&select.matchers));
        match &self.scope {
            None => matching.await,
            Some(scope) => {
                let both = futures::future::try_join(matching, self.in_scope(scope, select, stats));
                let (matching, inside) = Box::pin(both).await?;
                Ok(Arc::new(&*matching & &*inside))
            }
        }
    }

    /// Caches a set of series: it never changes for a block, and dashboards repeat their queries.
    async fn cached<F: Future<Output = Result<RoaringBitmap>>>(
        &self,
        key: CacheKey,
        select: &BlockSelect,
        find: impl FnOnce() -> F,
    ) -> Result<Arc<RoaringBitmap>> {
        if let Some(known) = self.objects.cache().parsed(&key) {
            return Ok(known);
        }
        let found = Arc::new(find().await?);
        if select.hints.fill_cache {
            self.objects.cache().put_parsed(key, found.clone(), found.serialized_size());
        }
        Ok(found)
    }

    async fn group(&self, read: &SeriesRead, stats: &ReadStats) -> Result<Arc<SeriesGroup>> {
        SeriesGroup::load(&self.objects, &self.opened, read, stats).await
    }

    /// Calls `each` for every row group with series that may have a sample in the range, in block order.
    async fn visit(
        &self,
        ids: &RoaringBitmap,
        select: &BlockSelect,
        stats: &ReadStats,
        mut each: impl FnMut(Found<'_>) -> Result<()> + Send,
    ) -> Result<()> {
        let starts = group_starts(&self.opened.series);
        let (mut found, mut rows, mut found_ids) = (0, Vec::new(), Vec::new());
        let (reads, plan) = self.plan_series(ids);
        for (step, read) in reads.iter().enumerate() {
            let (group, table) = (read.group, plan.step(step).run(self.group(read, stats)).await?);
            let (first_id, within) = (starts[group] as u32, table.slice(&select.slice));
            rows.clear();
            found_ids.clear();
            let mut add = |id: u32, row: u32| {
                let (min, max) = table.bounds(row as usize);
                if min <= select.end && max >= select.start && !self.deleted.wholly(id, (min, max)) {
                    rows.push(row);
                    found_ids.push(id);
                }
            };
            match &read.rows {
                Some(own) => within.for_each(|row| add(first_id + own[row], row as u32)),
                None => ids
                    .range(first_id + within.start as u32..first_id + within.end as u32)
                    .for_each(|id| add(id, id - first_id)),
            }
            found += rows.len();
            if found > select.limits.series_max {
                return Err(StorageError::Limit { what: "series", limit: select.limits.series_max });
            }
            if !rows.is_empty() {
                each(Found { group, ids: &found_ids, table: &table, rows: &rows })?;
            }
        }
        Ok(())
    }

    /// Finds the series that may have a sample in the range.
    async fn rows(&self, ids: &RoaringBitmap, select: &BlockSelect, stats: &ReadStats) -> Result<Selected> {
        let mut groups: Vec<Option<Arc<SeriesGroup>>> = vec![None; self.opened.series.num_row_groups()];
        let (mut rows, mut scratch) = (Vec::<Row>::new(), Vec::new());
        let (mut memory, mut bytes) = (self.objects.charge(), 0);
        let take = |Found { group, ids, table, rows: found }: Found<'_>| {
            // Holding a whole row group for a few of its series would make memory follow the block instead of the result.
            let header_bytes = table.header_bytes(found);
            let is_copied = header_bytes < table.bytes / 2;
            bytes += found.len() * ROW_BYTES + if is_copied { header_bytes } else { table.bytes };
            memory.grow_to(bytes)?;
            groups[group] = Some(if is_copied {
                let headers = table.headers(found);
                Arc::new(headers.ok_or_else(|| self.objects.nonsense(names::SERIES, "unexpected columns"))?)
            } else {
                table.clone()
            });
            for (position, &row) in found.iter().enumerate() {
                let labels = table.labels(row as usize, &mut scratch);
                bytes += labels.as_bytes().len();
                memory.follow(bytes)?;
                let held_row = if is_copied { position } else { row as usize };
                rows.push(Row { id: ids[position], group, row: held_row, labels });
            }
            memory.grow_to(bytes)
        };
        self.visit(ids, select, stats, take).await?;
        // Block order is by name first. It equals label order unless a label sorts before the name.
        let before = |a: &Row, b: &Row| super::order::compare(a.labels.as_bytes(), b.labels.as_bytes());
        if !groups.iter().flatten().all(|g| g.is_ordered) && !rows.is_sorted_by(|a, b| before(a, b).is_le()) {
            rows.sort_by(before);
        }
        Ok(Selected { groups, rows, memory })
    }
}

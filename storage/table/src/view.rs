//! One tenant's rows of a table at one manifest version: the blocks, and the shards' rows after them.
//!
//! Every reader of a table goes through a view, so this is where a caller's scope is enforced.

use std::sync::Arc;

use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use arrow_select::filter::filter_record_batch;
use futures::{FutureExt, TryFutureExt, future};
use sextant_compile_once::compile_once;
use sextant_model::{Scope, ScopedTenant};
use sextant_relabel::Condition;
use sextant_shard::{Routes, ShardClient, ShardError, ShardId, TableRows, TableScan};
use sextant_storage::{
    BlockCache, BlockMeta, HeadError, Heads, Keep, Manifest, Manifests, Objects, ReadStats, Result,
    readable_manifest, readable_shards,
};
use sextant_tables::{ArrowError, Column, Filter, Selection, Signal, Table, alerts, filter_rows, new_batch};

use super::TableBlock;

/// Where rows are read from.
#[derive(Clone)]
pub struct TableSource {
    /// The handle for metrics, which leads to the others.
    pub manifests: Arc<Manifests>,
    pub shards: Arc<dyn ShardClient>,
    pub cache: Arc<BlockCache>,
}

/// A view in which each row is either in a block or in a head.
///
/// It returns only the rows in its tenant's scope. Its manifest, indexes and footers still describe all rows, and a batch's
/// dictionaries may have the values of other rows until it is [compacted](sextant_tables::compacted).
#[derive(Clone)]
pub struct TableView {
    pub(super) source: TableSource,
    pub tenant: ScopedTenant,
    pub table: Table,
    pub manifest: Arc<Manifest>,
    pub stats: Arc<ReadStats>,
    scope: Vec<Filter>,
    /// Filters that hide expired rows, each with the time in nanoseconds from which it passes all.
    unexpired: Vec<(i64, Filter)>,
    /// The only rows that the reader's filters can pass.
    wanted: Option<Scope>,
    /// Fails every use of the shards if their layout may be outdated.
    confirmed: Result<(), ShardError>,
}

/// A shard's rows that are not in a view's blocks.
pub struct HeadRows {
    /// Those in its memory. They are copied one batch at a time, and a batch may be empty.
    pub batches: Box<dyn Iterator<Item = Result<RecordBatch, ArrowError>> + Send>,
    /// The WAL position that the head had reached, if it was read.
    pub position: Option<u64>,
    /// A view whose blocks have the others. Its heads must not be read.
    pub flushed: Option<TableView>,
}

impl TableSource {
    /// Opens a view of a manifest version, by default the cached one. If a read fails with [`ShardError::StaleManifest`] or
    /// [`sextant_storage::StorageError::Missing`], refresh the manifest and open a new view.
    #[compile_once]
    pub async fn view(&self, tenant: &ScopedTenant, table: Table, version: Option<u64>) -> Result<TableView> {
        let manifests = self.manifests.of(Signal::Table(table));
        let manifest = match version {
            Some(version) => manifests.at(tenant, version).await?,
            None => readable_manifest(&*self.shards, &manifests, tenant).await?,
        };
        let confirmed = readable_shards(&*self.shards, tenant).await.map(drop);
        Ok(TableView {
            source: self.clone(),
            tenant: tenant.clone(),
            table,
            manifest,
            stats: Arc::default(),
            scope: tenant.scope().map(|scope| Filter::scope(table, scope)).unwrap_or_default(),
            unexpired: Vec::new(),
            wanted: None,
            confirmed,
        })
    }
}

impl TableView {
    /// The same view of the whole tenant.
    pub fn unscoped(&self) -> Self {
        let tenant = self.tenant.unrestricted().with_gaps(self.tenant.gaps());
        Self { tenant, scope: Vec::new(), ..self.clone() }
    }

    /// The same view for a reader whose filters pass only rows of these clusters or of none, so that shards need not send the others.
    /// A `*` stands for any text. If a name is empty or too long, or there is none, shards send all rows.
    #[must_use]
    pub fn for_clusters(&self, clusters: &[impl AsRef<str>]) -> Self {
        // Whether an alert lies in a scope also depends on its team.
        let applies = self.table.scope_columns().is_some() && self.table != alerts::table();
        let entries = clusters.iter().map(|name| serde_json::json!({"cluster": name.as_ref()}));
        Self { wanted: serde_json::from_value(entries.collect()).ok().filter(|_| applies), ..self.clone() }
    }

    /// The same view without the rows before `cutoff_ms` that meet retention rules.
    pub fn without_expired(mut self, rules: &Condition, cutoff_ms: i64) -> Result<Self> {
        let expired = super::RowRules::new(self.table, rules, i64::MIN..=cutoff_ms.saturating_sub(1));
        self.unexpired
            .push((cutoff_ms.saturating_mul(1_000_000), expired.map_err(super::invalid)?.sparing()));
        Ok(self)
    }

    fn unexpired_from(&self, start_ns: i64) -> impl Iterator<Item = Filter> {
        self.unexpired.iter().filter(move |(cutoff, _)| start_ns < *cutoff).map(|(_, filter)| filter.clone())
    }

    /// The filters for the rows of a head that the reader may see.
    fn visible(&self, selection: &Selection) -> Vec<Filter> {
        self.scope.iter().cloned().chain(self.unexpired_from(*selection.time.start())).collect()
    }

    /// The blocks that overlap the selection's time range.
    pub fn blocks(&self, selection: &Selection) -> impl Iterator<Item = &BlockMeta> {
        self.manifest
            .blocks
            .iter()
            .filter(|block| !block.is_id_index() && selection.overlaps(&block.time_ns()))
    }

    pub(super) fn objects(&self, block: &BlockMeta) -> Objects {
        let (store, cache) = (self.source.manifests.store().clone(), self.source.cache.clone());
        Objects::new(store, &self.tenant, self.table.name(), Arc::new(block.clone()), cache)
    }

    #[compile_once]
    pub async fn open(&self, block: &BlockMeta) -> Result<TableBlock> {
        let (objects, tombstones) = (self.objects(block), self.manifest.tombstones_of(block));
        let block =
            TableBlock::open(objects, self.table, &tombstones, Keep::Everywhere, self.stats.clone()).await?;
        let block = self.unexpired_from(*block.meta().time_ns().start()).fold(block, TableBlock::retaining);
        Ok(TableBlock { scope: self.scope.clone(), ..block })
    }

    /// The shards that hold the tenant's recent rows.
    pub fn shards(&self) -> Result<Vec<ShardId>, ShardError> {
        self.confirmed.clone()?;
        Ok(self.source.shards.shards_of(&self.tenant).collect())
    }

    /// Which shard took which rows.
    pub fn routes(&self) -> Result<Routes, ShardError> {
        self.shards().map(|_| self.source.shards.routes_of(&self.tenant))
    }

    /// The selected rows of a shard that are not in the view's blocks. Unlike [`Self::head`], this fails if the shard has dropped some.
    #[compile_once]
    pub async fn recent(
        &self,
        shard: ShardId,
        columns: &[Column],
        selection: &Selection,
    ) -> Result<TableRows, ShardError> {
        let head = HeadRead::new(self.table, columns, &self.visible(selection), &[]);
        let mut rows = self.scan_head(shard, self.manifest.covered(shard), &head, selection).await?;
        if !head.filters.is_empty() || head.requested != columns {
            for batch in &mut rows.batches {
                *batch = head.finish(batch).map_err(|e| ShardError::Malformed(e.to_string()))?;
            }
            rows.batches.retain(|batch| batch.num_rows() > 0);
        }
        Ok(rows)
    }

    /// A shard's selected rows that pass `filters` and are not in the view's blocks, whatever it has flushed since. The head is not
    /// read if those flushes reach the position `enough`.
    #[compile_once]
    pub async fn head(
        &self,
        shard: ShardId,
        columns: &[Column],
        selection: &Selection,
        filters: &[Filter],
        enough: Option<u64>,
    ) -> Result<HeadRows, HeadError> {
        let (head, covered) = (
            HeadRead::new(self.table, columns, &self.visible(selection), filters),
            self.manifest.covered(shard),
        );
        let manifests = self.source.manifests.of(Signal::Table(self.table));
        let ask = |shard, after| match after > covered && enough.is_some_and(|enough| after >= enough) {
            true => future::ok(None).boxed(),
            false => self.scan_head(shard, after, &head, selection).map_ok(Some).boxed(),
        };
        let heads = Heads::new(&*self.source.shards, &manifests, &self.tenant, &self.manifest);
        let [start, end] =
            [selection.time.start(), selection.time.end()].map(|ns| Routes::time_of(self.table, *ns));
        let shards = heads.shards_during(vec![shard], start..=end);
        let (mut rows, flushed) = heads.read(shards, ask).await?;
        let rows = rows.pop().flatten();
        Ok(HeadRows {
            position: rows.as_ref().map(|rows| rows.position),
            batches: head.batches(rows.unwrap_or_default()),
            flushed: flushed.map(|manifest| Self { manifest, ..self.clone() }),
        })
    }

    async fn scan_head(
        &self,
        shard: ShardId,
        after: u64,
        head: &HeadRead,
        selection: &Selection,
    ) -> Result<TableRows, ShardError> {
        let scan = TableScan {
            // The reader applies the scope like its other filters too.
            tenant: self
                .wanted
                .clone()
                .map_or_else(|| self.tenant.clone(), |wanted| self.tenant.with_scope(wanted)),
            table: self.table,
            after,
            columns: head.requested.clone(),
            selection: selection.clone(),
        };
        self.source.shards.scan_table(shard, scan).await
    }
}

/// Filters the batches of a head.
struct HeadRead {
    /// The caller's `outputs`, then those that only filters read.
    columns: Vec<Column>,
    schema: SchemaRef,
    /// What the head sends for them.
    requested: Vec<Column>,
    outputs: usize,
    /// The `scope_filters`, then the caller's.
    filters: Vec<Filter>,
    scope_filters: usize,
}

/// Heads send whole stacks, since those of 0.5.0 know no frames.
fn whole(column: &Column) -> Column {
    if let Column::Frame(index, _) = column { Column::Stored(*index) } else { column.clone() }
}

impl HeadRead {
    fn new(table: Table, outputs: &[Column], scope: &[Filter], filters: &[Filter]) -> Self {
        let (mut columns, filters) = (outputs.to_vec(), [scope, filters].concat());
        for column in filters.iter().flat_map(|filter| &filter.columns) {
            columns.extend((!columns.contains(column)).then(|| column.clone()));
        }
        let mut requested = Vec::new();
        for column in columns.iter().map(whole) {
            requested.extend((!requested.contains(&column)).then_some(column));
        }
        Self {
            requested,
            schema: Column::schema(table, &columns),
            columns,
            outputs: outputs.len(),
            filters,
            scope_filters: scope.len(),
        }
    }

    fn batches(self, rows: TableRows) -> Box<dyn Iterator<Item = Result<RecordBatch, ArrowError>> + Send> {
        let TableRows { batches, memory, .. } = rows;
        Box::new(batches.into_iter().map(move |batch| {
            let _held = &memory;
            self.finish(&batch)
        }))
    }

    fn finish(&self, batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
        let own = |column: &Column| {
            let sent =
                batch.column(self.requested.iter().position(|one| *one == whole(column)).unwrap_or_default());
            if let Column::Frame(_, frame) = column { frame.of_lists(sent) } else { Ok(sent.clone()) }
        };
        let arrays = self.columns.iter().map(own).collect::<Result<_, _>>()?;
        let batch = &new_batch(&self.schema, arrays, batch.num_rows())?;
        // One pass copies the least, but a filter's error only counts if it comes from a row in the scope.
        self.select(batch, &self.filters, self.outputs).or_else(|_| {
            let own = self.select(batch, &self.filters[..self.scope_filters], self.columns.len())?;
            self.select(&own, &self.filters, self.outputs)
        })
    }

    /// The first `width` columns of the rows that pass.
    fn select(
        &self,
        batch: &RecordBatch,
        filters: &[Filter],
        width: usize,
    ) -> Result<RecordBatch, ArrowError> {
        let read = |column: &Column| {
            Ok(batch
                .column(self.columns.iter().position(|known| known == column).unwrap_or_default())
                .clone())
        };
        let wanted = batch.project(&Vec::from_iter(0..width))?;
        match filter_rows(filters, read)? {
            Some(kept) => filter_record_batch(&wanted, &kept),
            None => Ok(wanted),
        }
    }
}

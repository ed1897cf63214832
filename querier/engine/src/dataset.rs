//! The data visible to one query: for each tenant, one manifest version, its blocks, and the shards' newer generations.
//!
//! Constraint: the manifest is loaded **before** the heads are read. Each shard is queried for the data after the position
//! that this version covers, and [`heads`] finds what it has dropped since. So each row is read exactly once.
//!
//! Heads and block readers apply the scope of the tenant that they are given. Manifests and metadata cover the whole tenant.

mod columns;
mod expiry;
mod heads;
mod history;
mod listing;
mod metadata;
mod omitted;
mod parts;
mod policy;
mod reads;
mod rollups;
mod scan;
mod silent;
mod slice;

use std::sync::Arc;

use futures::{FutureExt, TryStreamExt, future::try_join_all};
use sextant_compile_once::compile_once;
use sextant_model::{Labels, Matcher, ScopedTenant, SeriesBuf, SeriesSet, TenantId, clock};
use sextant_promql_eval::{MemoryCharge, QueryMemory};
use sextant_proto::SelectLimits;
use sextant_shard::{ExemplarSeries, LabelSlice, ShardClient};
use sextant_storage::{
    BlockCache, BlockMeta, Manifest, Manifests, ObjectStore, ReadOrder, ReadStats, ReadStep,
    readable_manifest,
};
use sextant_storage_metrics::{BlockReader, BlockSelect, SelectHints, merge_series_sets};
use sextant_tables::Signal;

pub use self::listing::Smallest;
pub use self::parts::SelectParts;
pub use self::parts::set_bytes;
use self::parts::{ReadBudget, Source};
pub use self::reads::ReadObserver;
pub use self::scan::{Scanned, Scope};
pub use self::silent::SilentTarget;
pub(crate) use self::{history::read_history, policy::ReadPolicy, reads::note_read, silent::SilentTenants};
use crate::{error::QueryError, limits::strictest, memory::reads};

/// The label that identifies the tenant in a multi-tenant query.
pub const TENANT_LABEL: &str = "__tenant_id__";

/// Target number of samples per part of a selection. At 16 bytes each, a part stays in a core's cache while operators
/// process it.
pub const PART_SAMPLES: usize = 65_536;

/// Bytes of a decoded sample.
const SAMPLE_BYTES: usize = 16;

/// Memory of an entry in a collection, apart from its text.
const ENTRY_BYTES: usize = 64;

/// An estimate of the pages that one part reads from one block.
const PART_PAGE_BYTES: usize = 256 << 10;

/// The sources of metrics data, shared by all queries.
#[derive(Clone)]
pub struct DataSource {
    /// The object store.
    pub store: Arc<dyn ObjectStore>,
    /// The manifests of the metrics signal.
    pub manifests: Arc<Manifests>,
    /// The ingesters.
    pub shards: Arc<dyn ShardClient>,
    /// Cache of verified block data.
    pub cache: Arc<BlockCache>,
}

#[derive(Clone)]
struct TenantView {
    tenant: ScopedTenant,
    manifest: Arc<Manifest>,
    /// Older samples have expired, even if a block still has them.
    retained_from: i64,
    expiry: expiry::Expiry,
    silent: Option<Arc<silent::SilentTargets>>,
}

impl TenantView {
    fn new(tenant: ScopedTenant, manifest: Arc<Manifest>) -> Self {
        Self { tenant, manifest, retained_from: i64::MIN, expiry: expiry::Expiry::default(), silent: None }
    }
}

/// One query's view.
#[derive(Clone)]
pub struct Dataset {
    source: DataSource,
    tenants: Vec<TenantView>,
    /// Restricts reads to a slice of the series. Other queriers read the rest.
    slice: Option<LabelSlice>,
    budget: Arc<ReadBudget>,
    rollups: rollups::RollupUse,
    observer: Option<ReadObserver>,
    /// Statistics of block reads.
    pub stats: Arc<ReadStats>,
}

/// A selection of series and a time range.
#[derive(Clone, Debug)]
pub struct Selection {
    /// All must match.
    pub matchers: Vec<Matcher>,
    /// First timestamp, inclusive, milliseconds.
    pub start: i64,
    /// Last timestamp, inclusive, milliseconds.
    pub end: i64,
    /// Limits on series and samples.
    pub limits: SelectLimits,
}

impl Selection {
    fn everything() -> Self {
        Self { matchers: Vec::new(), start: i64::MIN, end: i64::MAX, limits: SelectLimits::default() }
    }
}

impl Dataset {
    /// Loads one manifest version for each tenant.
    #[compile_once]
    pub async fn open(source: &DataSource, tenants: &[ScopedTenant]) -> Result<Self, QueryError> {
        let loads = Vec::from_iter(
            tenants.iter().map(|tenant| readable_manifest(&*source.shards, &source.manifests, tenant)),
        );
        let views = try_join_all(loads).await?.into_iter().zip(tenants.iter().cloned());
        let views = views.map(|(manifest, tenant)| TenantView::new(tenant, manifest));
        Ok(Self::new(source, views.collect()))
    }

    fn new(source: &DataSource, tenants: Vec<TenantView>) -> Self {
        Self {
            source: source.clone(),
            tenants,
            slice: None,
            budget: Arc::default(),
            rollups: rollups::RollupUse::default(),
            observer: None,
            stats: Arc::default(),
        }
    }

    /// Applies the tenants' retention and read limit, and charges reads to `memory`.
    pub(crate) fn limited(mut self, policy: &ReadPolicy, memory: QueryMemory) -> Self {
        let now = clock::earliest_ms();
        for view in &mut self.tenants {
            let (limits, keys) = policy.limits.with_naming(&view.tenant);
            let retention = limits.resolved_retention(&keys, Signal::Metrics);
            view.expiry = expiry::Expiry { retention, now_ms: now };
            view.retained_from = view.expiry.retained_from();
            view.silent = policy.silent.of(&view.tenant);
        }
        let tenants: Vec<ScopedTenant> = self.tenants().cloned().collect();
        let budget = ReadBudget::new(memory, strictest(&policy.limits, &tenants).max_query_samples_read);
        Self { budget: Arc::new(budget), observer: policy.observer.get().cloned(), ..self }
    }

    /// The query's memory account.
    pub fn memory(&self) -> &QueryMemory {
        &self.budget.memory
    }

    /// Counts samples that other queriers read for this query.
    pub(crate) fn count_read(&self, samples: usize) -> Result<(), QueryError> {
        self.budget.count(samples)
    }

    /// Reads the samples of matching series, sorted by labels and deduplicated by timestamp.
    #[compile_once]
    pub async fn select(&self, selection: &Selection) -> Result<SeriesSet, QueryError> {
        Ok(self.select_charged(selection).await?.0)
    }

    async fn select_charged(&self, selection: &Selection) -> Result<(SeriesSet, MemoryCharge), QueryError> {
        let charge = self.memory().charge();
        let read = |parts: SelectParts| {
            let charge = &charge;
            async move {
                let set = parts.read_all().await?;
                // The labels outlive the selection that was charged for them.
                let labels: usize = set.labels.iter().map(|labels| labels.as_bytes().len()).sum();
                drop(parts);
                charge.grow(labels + set_bytes(&set))?;
                Ok::<_, QueryError>((0, set))
            }
            .boxed()
        };
        let all = self.parts_by_tenant(selection, usize::MAX, 1).await?.into_iter().map(read).collect();
        let mut sets = reads(self.memory()).all(all).await?;
        let _copy = self.memory().reserve(if sets.len() > 1 { charge.bytes() } else { 0 })?;
        let set = if sets.len() == 1 { sets.remove(0).1 } else { merge_series_sets(sets) };
        check_limits(&set, selection.limits)?;
        Ok((set, charge))
    }

    /// Like [`Self::select`], but in parts of about `target` samples that are read one at a time. Returns at least
    /// `least` parts if there are enough series.
    #[compile_once]
    pub async fn select_parts(
        &self,
        selection: &Selection,
        target: usize,
        least: usize,
    ) -> Result<SelectParts, QueryError> {
        if !self.federated()
            && let Some(parts) = self.parts_by_tenant(selection, target, least).await?.pop()
        {
            return Ok(parts);
        }
        // The tenant's label changes the order of series.
        let (set, charge) = Box::pin(self.select_charged(selection)).await?;
        // These samples are counted as read already.
        let budget = Arc::new(ReadBudget::new(self.memory().clone(), 0));
        let sources = vec![Source::Head(Arc::new(set))];
        SelectParts::new(sources, target, least, self.stats.clone(), selection.limits, budget, charge)
    }

    /// The parts of each tenant, for readers that need no order across tenants.
    #[compile_once]
    pub async fn parts_by_tenant(
        &self,
        selection: &Selection,
        target: usize,
        least: usize,
    ) -> Result<Vec<SelectParts>, QueryError> {
        let mut all = Vec::new();
        for (view, matchers) in self.views(&selection.matchers) {
            let find = async move {
                let charge = self.memory().charge();
                let own = self.for_tenant(view);
                let stored = Selection { matchers, ..*selection };
                let completion = own.completion(view, &stored);
                let (mut sources, omitted) = own.sources_with_rollups(view, stored, &charge).await?;
                if let Some(completion) = &completion {
                    sources.push(Source::head(Arc::new(completion.placeholders()), &charge)?);
                }
                let target = omitted.part_samples(target);
                let (stats, budget) = (self.stats.clone(), self.budget.clone());
                let parts =
                    SelectParts::new(sources, target, least, stats, selection.limits, budget, charge)?;
                Ok(parts
                    .completed(omitted, completion)
                    .labelled(self.federated().then(|| view.tenant.clone())))
            };
            all.push(find.boxed());
        }
        reads(self.memory()).all(all).await
    }

    async fn sources(
        &self,
        view: &TenantView,
        selection: &Selection,
        charge: &MemoryCharge,
    ) -> Result<Vec<Source>, QueryError> {
        let start = selection.start.max(self.rollups.heads_from.unwrap_or(i64::MIN));
        let of_heads = Selection { start, ..selection.clone() };
        let in_head = |shard, r| match self.slice.clone() {
            Some(slice) => self.source.shards.find_slice(shard, r, slice),
            None => self.source.shards.find(shard, r),
        };
        let stats = &self.stats;
        let find = |reader: BlockReader, select| async move {
            let found = reader.selection(select, stats).await?.within(self.budget.clone());
            Ok(Source::block(found, self.slice.as_ref()))
        };
        let ((heads, flushed), mut sources) = futures::try_join!(
            self.recent(view, &of_heads, in_head, find),
            self.in_blocks(view, selection, find)
        )?;
        sources.extend(flushed);
        for head in heads.into_iter().flatten() {
            sources.push(Source::head(head, charge)?);
        }
        Ok(sources)
    }

    /// Runs an index lookup on each block in the range. No samples are read.
    async fn in_blocks<T: Send, F>(
        &self,
        view: &TenantView,
        selection: &Selection,
        ask: impl Fn(BlockReader, BlockSelect) -> F + Sync,
    ) -> Result<Vec<T>, QueryError>
    where
        F: Future<Output = Result<T, QueryError>> + Send,
    {
        let mut select = self.block_select(view, &selection.matchers, selection);
        select.hints = SelectHints::default();
        let (ask, select) = (&ask, &select);
        let search = move |meta: Arc<BlockMeta>| {
            (meta.opening_bytes(), async move { ask(self.reader(view, meta).await?, select.clone()).await })
        };
        let blocks = self.blocks(view, selection.start, selection.end);
        let found = reads(self.memory()).overlap(blocks.into_iter().map(search));
        found.try_collect().await
    }

    /// A step for a series of selections from a time range. It requests the whole blocks, unless they exceed `bytes_max`.
    pub(crate) fn whole_blocks(&self, start: i64, end: i64, bytes_max: u64) -> ReadStep {
        let this = self.clone();
        let plan = reads(self.memory()).plan(1, ReadOrder::Lanes(1), move |_, out| {
            let DataSource { store, cache, .. } = &this.source;
            for view in &this.tenants {
                let blocks = this.blocks(view, start, end);
                if blocks.iter().map(|block| block.bytes()).sum::<u64>() <= bytes_max {
                    for meta in blocks {
                        BlockReader::all_ranges(store.clone(), &view.tenant, meta, cache.clone(), out);
                    }
                }
            }
        });
        plan.step(0)
    }

    /// Exemplars of matching series in the range.
    #[compile_once]
    pub async fn exemplars(&self, selection: &Selection) -> Result<Vec<ExemplarSeries>, QueryError> {
        let charge = self.memory().charge();
        let mut by_series = std::collections::BTreeMap::<Labels, Vec<sextant_model::Exemplar>>::new();
        for (view, matchers) in self.views(&selection.matchers) {
            let own = Selection { matchers, ..*selection };
            let charge = &charge;
            let read = |reader: BlockReader, select| async move {
                let more = reader.exemplars(&select, &self.stats).await?;
                charge.grow(more.iter().map(exemplar_bytes).sum())?;
                Ok(more)
            };
            let (heads, flushed) =
                self.recent(view, &own, |shard, r| self.source.shards.exemplars(shard, r), read).await?;
            let mut found: Vec<ExemplarSeries> = heads.into_iter().chain(flushed).flatten().collect();
            found.extend(self.in_blocks(view, &own, read).await?.into_iter().flatten());
            for series in found {
                let labels = if self.federated() {
                    tenant_labels(&series.labels, &view.tenant)
                } else {
                    series.labels
                };
                by_series.entry(labels).or_default().extend(series.exemplars);
            }
        }
        Ok(by_series
            .into_iter()
            .map(|(labels, mut exemplars)| {
                exemplars.sort_by(|a, b| (a.t, &a.labels).cmp(&(b.t, &b.labels)).then(a.v.total_cmp(&b.v)));
                exemplars.dedup();
                ExemplarSeries { labels, exemplars }
            })
            .collect())
    }

    /// The tenants of the query.
    pub fn tenants(&self) -> impl Iterator<Item = &ScopedTenant> {
        self.tenants.iter().map(|v| &v.tenant)
    }

    /// The number of blocks that the query may read, over all tenants.
    pub fn block_count(&self) -> usize {
        self.tenants.iter().map(|v| v.manifest.blocks.len()).sum()
    }

    fn federated(&self) -> bool {
        self.tenants.len() > 1
    }

    /// Returns the tenants selected by matchers on [`TENANT_LABEL`], each with the remaining matchers.
    fn views(&self, matchers: &[Matcher]) -> Vec<(&TenantView, Vec<Matcher>)> {
        if !self.federated() {
            return self.tenants.iter().map(|v| (v, matchers.to_vec())).collect();
        }
        let (on_tenant, rest): (Vec<_>, Vec<_>) =
            matchers.iter().cloned().partition(|m| m.name == TENANT_LABEL);
        self.tenants
            .iter()
            .filter(|v| on_tenant.iter().all(|m| m.matches(v.tenant.as_str())))
            .map(|v| (v, rest.clone()))
            .collect()
    }

    fn blocks(&self, view: &TenantView, start: i64, end: i64) -> Vec<Arc<BlockMeta>> {
        let start = start.max(view.retained_from);
        view.manifest
            .blocks
            .iter()
            .filter(|b| start <= end && b.overlaps(start, end))
            .cloned()
            .map(Arc::new)
            .collect()
    }

    async fn reader(&self, view: &TenantView, meta: Arc<BlockMeta>) -> Result<BlockReader, QueryError> {
        let (store, cache) = (self.source.store.clone(), self.source.cache.clone());
        let mut tombstones = view.manifest.tombstones_of(&meta);
        tombstones.extend(view.expiry.tombstones(&meta));
        let reader = BlockReader::open(store, &view.tenant, meta, &tombstones, cache, &self.stats).await?;
        Ok(reader.scheduled(reads(self.memory())))
    }

    fn block_select(&self, view: &TenantView, matchers: &[Matcher], selection: &Selection) -> BlockSelect {
        BlockSelect {
            matchers: matchers.to_vec(),
            start: selection.start.max(view.retained_from),
            end: selection.end,
            limits: selection.limits,
            hints: SelectHints { samples: false, ..SelectHints::default() },
            slice: self.slice.clone().unwrap_or_default(),
        }
    }
}

fn check_limits(set: &SeriesSet, limits: SelectLimits) -> Result<(), QueryError> {
    if set.len() > limits.series_max {
        return Err(QueryError::limit("series", "max_query_series", limits.series_max));
    }
    if set.sample_count() > limits.samples_max {
        return Err(QueryError::limit("samples", "max_query_samples", limits.samples_max));
    }
    Ok(())
}

fn tenant_labels(labels: &Labels, tenant: &TenantId) -> Labels {
    labels.to_builder().set(TENANT_LABEL, tenant.as_str()).build()
}

/// Adds the tenant's label to every series; the label may change their order.
fn with_tenant(set: SeriesSet, tenant: &TenantId) -> SeriesSet {
    let mut order: Vec<(Labels, usize)> =
        set.labels.iter().enumerate().map(|(i, l)| (tenant_labels(l, tenant), i)).collect();
    order.sort();
    let mut out = SeriesSet::new();
    let mut buf = SeriesBuf::default();
    for (labels, i) in order {
        buf.clear();
        let (t, v) = set.floats(i);
        buf.t.extend_from_slice(t);
        buf.v.extend_from_slice(v);
        buf.start.extend_from_slice(set.starts(i));
        buf.h.extend_from_slice(set.histograms(i));
        out.push(labels, &buf);
    }
    out
}

/// The memory of a series' exemplars.
pub fn exemplar_bytes(series: &ExemplarSeries) -> usize {
    let labels = series.exemplars.iter().map(|e| &e.labels).chain([&series.labels]);
    labels.map(|labels| ENTRY_BYTES + labels.as_bytes().len()).sum()
}

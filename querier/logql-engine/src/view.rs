//! The data visible to one query: for each tenant, one manifest version, its blocks, and the shards' newer lines.
//!
//! As for samples, the manifest is loaded before the shards are queried, so each line is read once.
//!
//! A tenant's scope hides whole streams. Shards apply it to their lines, and [`TenantView::in_scope`] to those of blocks.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use futures::{
    StreamExt, TryFutureExt, TryStreamExt,
    future::{BoxFuture, try_join_all},
    stream::{self, BoxStream},
};
use sextant_compile_once::compile_once;
use sextant_limits::TenantLimits;
use sextant_model::{Labels, Matcher, ScopedTenant};
use sextant_promql_eval::MemoryCharge;
use sextant_shard::{LogSelect, ShardClient, ShardError, ShardId};
use sextant_storage::{
    BlockCache, BlockMeta, HeadError, Heads, Manifest, Manifests, ObjectStore, ReadScheduler, ReadStats,
    ReadStatsSnapshot, WantedPlaces, readable_manifest, readable_shards,
};
use sextant_storage_logs::LogBlockReader;

use crate::{LogError, read_memory, retention::Retention};

/// The label that identifies the tenant in a multi-tenant query.
pub(crate) const TENANT_LABEL: &str = "__tenant_id__";

/// A query gets one partition for this many bytes of its memory limit.
const PARTITION_BYTES: usize = 48 << 20;

/// Open blocks may take one part in this many of a query's memory, which its tenants divide.
const OPEN_SHARE: usize = 8;
/// The memory of a stream in an open block, if its labels are short.
const STREAM_BYTES: usize = 256;

/// The sources of log lines, shared by all queries.
#[derive(Clone)]
pub struct LogSource {
    /// The object store.
    pub store: Arc<dyn ObjectStore>,
    /// The manifests of log lines.
    pub manifests: Arc<Manifests>,
    /// The ingesters.
    pub shards: Arc<dyn ShardClient>,
    /// Cache of verified block data.
    pub cache: Arc<BlockCache>,
    /// Maximum number of partitions per query.
    pub threads: usize,
}

/// Running statistics of a query's scans.
#[derive(Debug, Default)]
pub struct ScanStats {
    /// Lines that were run through the pipeline or counted.
    pub lines: AtomicU64,
    /// Bytes of their text.
    pub bytes: AtomicU64,
    /// Lines that the pipeline kept.
    pub kept: AtomicU64,
    /// Statistics of block reads.
    pub read: ReadStats,
}

impl ScanStats {
    /// Returns the statistics of block reads.
    pub fn storage(&self) -> ReadStatsSnapshot {
        self.read.snapshot()
    }

    /// Adds scanned lines, their bytes, and kept lines.
    pub fn add(&self, lines: u64, bytes: u64, kept: u64) {
        self.lines.fetch_add(lines, Relaxed);
        self.bytes.fetch_add(bytes, Relaxed);
        self.kept.fetch_add(kept, Relaxed);
    }
}

/// A part of a tenant's lines: some shards, and some row groups of each block. Each line is in exactly one slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slice {
    /// Zero-based index of this slice.
    pub index: usize,
    /// Total number of slices.
    pub count: usize,
}

impl Slice {
    const ALL: Self = Self { index: 0, count: 1 };

    /// Slices have consecutive shards, so recent lines are in the same order in the slices as in the whole.
    fn has_shard(self, position: usize, shards: usize) -> bool {
        position * self.count / shards == self.index
    }

    /// The assignment is the same for every query, so a row group is read where it is already cached.
    pub(crate) fn has_group(self, block: &BlockMeta, group: usize) -> bool {
        (block.samples + group as u64).checked_rem(self.count as u64) == Some(self.index as u64)
    }
}

/// Whether all matchers accept a stream.
pub(crate) fn accepts(matchers: &[Matcher], labels: &Labels) -> bool {
    matchers.iter().all(|m| m.matches(labels.get(&m.name).unwrap_or("")))
}

/// An estimate of the memory for opening a block. Its stored size says little about that.
fn stream_bytes(block: &BlockMeta) -> usize {
    (block.series as usize).saturating_mul(STREAM_BYTES)
}

/// Whether a block may have lines in an inclusive range of nanoseconds.
pub(crate) fn overlaps(block: &BlockMeta, (start, end): (i64, i64)) -> bool {
    start <= end && block.overlaps(start.div_euclid(1_000_000), end.div_euclid(1_000_000))
}

/// Which of a reader's streams the caller may see. `None` is all.
pub(crate) struct InScope(Option<Vec<bool>>);

impl InScope {
    #[inline]
    pub fn has(&self, stream: u32) -> bool {
        self.0.as_ref().is_none_or(|streams| streams[stream as usize])
    }
}

#[derive(Clone)]
pub(crate) struct TenantView {
    pub tenant: ScopedTenant,
    pub manifest: Arc<Manifest>,
    pub retention: Arc<Retention>,
    /// The shards of a slice. `None` is all of the tenant's.
    shards: Option<Vec<ShardId>>,
}

impl TenantView {
    pub fn in_scope(&self, block: &LogBlockReader) -> Result<InScope, LogError> {
        let Some(scope) = self.tenant.scope() else { return Ok(InScope(None)) };
        let streams = block.streams()?.into_iter();
        Ok(InScope(Some(streams.map(|labels| scope.contains_labels(|name| labels.get(name))).collect())))
    }

    /// The blocks that may have lines of a selector in an inclusive range of nanoseconds, in order of arrival.
    pub fn blocks(&self, matchers: &[Matcher], range: (i64, i64)) -> Vec<Arc<BlockMeta>> {
        let places = WantedPlaces::of(matchers);
        let wanted = self.manifest.blocks.iter().filter(|b| overlaps(b, range) && places.may_be_in(b));
        let mut metas: Vec<_> = wanted.cloned().map(Arc::new).collect();
        metas.sort_by_key(|meta| LogBlockReader::arrival(meta));
        metas
    }
}

/// A consistent snapshot of the lines of some tenants.
#[derive(Clone)]
pub struct LogView {
    pub(crate) source: LogSource,
    pub(crate) tenants: Vec<TenantView>,
    pub(crate) slice: Slice,
    results: Arc<MemoryCharge>,
    /// Statistics of the view's scans.
    pub stats: Arc<ScanStats>,
}

impl LogView {
    /// Loads one manifest version for each tenant.
    #[compile_once]
    pub async fn open(source: &LogSource, tenants: &[ScopedTenant]) -> Result<Self, LogError> {
        let loads = Vec::from_iter(
            tenants.iter().map(|tenant| readable_manifest(&*source.shards, &source.manifests, tenant)),
        );
        let views = try_join_all(loads).await?.into_iter().zip(tenants.iter().cloned());
        let views = views.map(|(manifest, tenant)| TenantView {
            tenant,
            manifest,
            retention: Arc::default(),
            shards: None,
        });
        Ok(Self {
            source: source.clone(),
            tenants: views.collect(),
            slice: Slice::ALL,
            results: Arc::default(),
            stats: Arc::default(),
        })
    }

    /// Opens a slice of another querier's view: each tenant with its manifest version and all its shards. The slices of one query must
    /// get the same lists. Only scans are restricted to the slice.
    #[compile_once]
    pub async fn open_slice(
        source: &LogSource,
        versions: Vec<(ScopedTenant, u64, Vec<ShardId>)>,
        slice: Slice,
    ) -> Result<Self, LogError> {
        let all: usize = versions.iter().map(|(.., shards)| shards.len()).sum();
        let (mut tenants, mut positions) = (Vec::new(), 0..all);
        for (tenant, version, mut shards) in versions {
            shards.retain(|_| positions.next().is_some_and(|position| slice.has_shard(position, all)));
            let manifest = source.manifests.at(&tenant, version).await?;
            tenants.push(TenantView { tenant, manifest, retention: Arc::default(), shards: Some(shards) });
        }
        Ok(Self { source: source.clone(), tenants, slice, results: Arc::default(), stats: Arc::default() })
    }

    /// Hides the lines that have expired at `now_ns` under each tenant's limits.
    pub fn with_retention(mut self, limits: impl Fn(&ScopedTenant) -> TenantLimits, now_ns: i64) -> Self {
        for view in &mut self.tenants {
            view.retention = Arc::new(Retention::new(&limits(&view.tenant), now_ns));
        }
        self
    }

    /// Charges memory to the account of `results`. Read results are added to that charge, so the caller must keep it as
    /// long as them.
    pub fn with_memory(mut self, results: Arc<MemoryCharge>) -> Self {
        self.source.threads = self.source.threads.min(results.memory().limit() / PARTITION_BYTES).max(1);
        Self { results, ..self }
    }

    /// The manifests, which also know the cluster's format.
    pub fn manifests(&self) -> &Manifests {
        &self.source.manifests
    }

    /// The most partitions of a scan, within the memory limit.
    pub fn threads(&self) -> usize {
        self.source.threads
    }

    /// The charge for the results of reads.
    pub fn results(&self) -> &Arc<MemoryCharge> {
        &self.results
    }

    /// An empty charge for working memory.
    pub fn charge(&self) -> MemoryCharge {
        self.results.memory().charge()
    }

    /// Compiles pipelines. Their regular expressions are added to `charge`, and may take a quarter of the query's memory.
    pub(crate) fn compiling<T>(charge: &MemoryCharge, compile: impl FnOnce() -> T) -> Result<T, LogError> {
        let (compiled, bytes) = sextant_model::with_regex_budget(charge.memory().limit() / 4, compile);
        charge.grow(bytes)?;
        Ok(compiled)
    }

    /// Returns the tenant and its manifest version, if the view has exactly one tenant.
    pub fn version(&self) -> Option<(&ScopedTenant, u64)> {
        let [view] = &self.tenants[..] else { return None };
        Some((&view.tenant, view.manifest.version))
    }

    /// Each tenant with its manifest version.
    pub fn versions(&self) -> impl Iterator<Item = (&ScopedTenant, u64)> {
        self.tenants.iter().map(|view| (&view.tenant, view.manifest.version))
    }

    /// Estimates whether blocks hold `least` lines of the matching streams in a range of nanoseconds. Opens only as many blocks as that takes.
    pub async fn has_stored_lines(
        &self,
        matchers: &[Matcher],
        range: (i64, i64),
        least: u64,
    ) -> Result<bool, LogError> {
        let blocks = self.tenants.iter().flat_map(|view| &view.manifest.blocks);
        let most: u64 = blocks.filter(|block| overlaps(block, range)).map(|block| block.samples).sum();
        Ok(most >= least && self.count_stored(matchers, range, least).await? >= least)
    }

    async fn count_stored(
        &self,
        matchers: &[Matcher],
        range: (i64, i64),
        enough: u64,
    ) -> Result<u64, LogError> {
        let (views, mut lines) = (self.views(matchers), 0);
        // All tenants have the same remaining matchers.
        let Some((_, matchers)) = views.first() else { return Ok(0) };
        let mut blocks = self.open_blocks(
            matchers,
            views.iter().map(|(view, _)| (*view, view.retention.clamp(range))).collect(),
        );
        while lines < enough
            && let Some((view, (block, _memory))) = blocks.try_next().await?
        {
            let in_scope = view.in_scope(&block)?;
            let runs = block.groups_within(range).into_iter().flat_map(|group| &block.groups()[group].runs);
            lines += runs.filter(|run| in_scope.has(run.stream)).map(|run| u64::from(run.rows)).sum::<u64>();
        }
        Ok(lines)
    }

    /// The number of blocks in the manifests.
    pub fn blocks(&self) -> usize {
        self.tenants.iter().map(|t| t.manifest.blocks.len()).sum()
    }

    /// Returns the tenants that a selector applies to, each with the remaining matchers. With several tenants, matchers
    /// on the tenant label select among them.
    pub(crate) fn views(&self, matchers: &[Matcher]) -> Vec<(&TenantView, Vec<Matcher>)> {
        if self.tenants.len() < 2 {
            return self.tenants.iter().map(|t| (t, matchers.to_vec())).collect();
        }
        let (of_tenant, rest): (Vec<_>, Vec<_>) =
            matchers.iter().cloned().partition(|m| m.name == TENANT_LABEL);
        let chosen = self.tenants.iter().filter(|t| of_tenant.iter().all(|m| m.matches(t.tenant.as_str())));
        chosen.map(|t| (t, rest.clone())).collect()
    }

    /// The tenant's name, if it is added to each line as a label.
    pub(crate) fn tenant_label(&self, view: &TenantView) -> Option<String> {
        (self.tenants.len() > 1).then(|| view.tenant.to_string())
    }

    /// Opens the [`TenantView::blocks`] of tenants in their time ranges, in order.
    pub(crate) fn open_blocks<'a>(
        &'a self,
        matchers: &'a [Matcher],
        tenants: Vec<(&'a TenantView, (i64, i64))>,
    ) -> BoxStream<'a, Result<(&'a TenantView, (LogBlockReader, MemoryCharge)), LogError>> {
        let mut blocks = Vec::new();
        for (view, range) in tenants {
            blocks.extend(view.blocks(matchers, range).into_iter().map(|meta| (view, meta)));
        }
        self.in_waves(blocks, move |view, meta| {
            self.open_block(view, meta, matchers).map_ok(move |block| (view, block))
        })
    }

    /// Runs `open` for each block, and returns the outputs in order. It overlaps only as many as may be open together.
    pub(crate) fn in_waves<'a, F>(
        &'a self,
        blocks: Vec<(&'a TenantView, Arc<BlockMeta>)>,
        open: impl Fn(&'a TenantView, Arc<BlockMeta>) -> F + Copy + Send + 'a,
    ) -> BoxStream<'a, F::Output>
    where
        F: Future<Output: Send> + Send + 'a,
    {
        let (mut waves, mut wave, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (view, meta) in blocks {
            let own = stream_bytes(&meta);
            if bytes + own > self.open_bytes_max() {
                waves.push(std::mem::take(&mut wave));
                bytes = 0;
            }
            bytes += own;
            wave.push((view, meta));
        }
        waves.push(wave);
        let start = move |wave: Vec<(&'a TenantView, Arc<BlockMeta>)>| {
            self.reads()
                .overlap(wave.into_iter().map(move |(view, meta)| (meta.opening_bytes(), open(view, meta))))
        };
        stream::iter(waves).flat_map(start).boxed()
    }

    /// The memory for the open blocks of one tenant.
    pub(crate) fn open_bytes_max(&self) -> usize {
        self.results.memory().limit() / OPEN_SHARE / self.tenants.len().max(1)
    }

    pub(crate) fn reads(&self) -> ReadScheduler {
        ReadScheduler::new(read_memory(self.results.memory()))
    }

    /// Opens a block with the matching streams. Also returns the charge for the open block. Its reads charge their pages themselves.
    pub(crate) async fn open_block(
        &self,
        view: &TenantView,
        meta: Arc<BlockMeta>,
        matchers: &[Matcher],
    ) -> Result<(LogBlockReader, MemoryCharge), LogError> {
        let (store, cache) = (self.source.store.clone(), self.source.cache.clone());
        let (stats, tombstones) = (&self.stats.read, view.manifest.tombstones_of(&meta));
        let memory = self.results.memory().reserve(stream_bytes(&meta))?;
        let block =
            LogBlockReader::open_matching(store, &view.tenant, meta, matchers, &tombstones, cache, stats)
                .await?;
        memory.resize(block.memory())?;
        Ok((block.charged_to(&self.reads()), memory))
    }

    /// The shards to send a request to.
    async fn shards(&self, view: &TenantView, select: &LogSelect) -> Result<Vec<ShardId>, LogError> {
        if select.start_ns > select.end_ns {
            return Ok(Vec::new());
        }
        let all = readable_shards(&*self.source.shards, &view.tenant).await?;
        Ok(view.shards.clone().unwrap_or(all))
    }

    /// Sends a request to every shard that holds lines of the tenant. Also returns a view of the blocks that have the lines which
    /// they have dropped since `view`.
    pub(crate) async fn each_shard<'a, T: Send + 'a>(
        &'a self,
        view: &'a TenantView,
        select: &'a LogSelect,
        ask: impl Fn(ShardId, LogSelect) -> BoxFuture<'a, Result<Vec<T>, ShardError>> + Send + Sync + 'a,
    ) -> Result<(Vec<T>, Option<TenantView>), LogError> {
        let heads = Heads::new(&*self.source.shards, &self.source.manifests, &view.tenant, &view.manifest);
        let [start, end] = [select.start_ns, select.end_ns].map(|ns| ns.div_euclid(1_000_000));
        let shards = heads.shards_during(self.shards(view, select).await?, start..=end);
        let read = heads.read(shards, move |shard, after| ask(shard, LogSelect { after, ..select.clone() }));
        let (found, flushed) = read.await.map_err(HeadError::widen::<LogError>)?;
        Ok((
            found.into_iter().flatten().collect(),
            flushed.map(|manifest| TenantView { manifest, ..view.clone() }),
        ))
    }
}

//! What surrounds a generator: shards that hold and flush spans, a bucket, and a sink that keeps samples.

use std::{collections::BTreeMap, sync::Arc};

use arrow_array::{BooleanArray, RecordBatch};
use arrow_select::filter::filter_record_batch;
use async_trait::async_trait;
use bytes::Bytes;
use opentelemetry_proto::tonic::{
    resource::v1::Resource,
    trace::v1::{ResourceSpans, ScopeSpans, Span, span::SpanKind},
};
use parking_lot::Mutex;
use sextant_generator::{Generator, PROGRESS_PREFIX};
use sextant_kv::{Store, testing::Link};
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_model::{ErrorClass, Exemplar, Labels, ScopedTenant, SeriesSet, TenantId, is_stale_nan};
use sextant_proto::{WriteError, WriteFence, WriteRequest, WriteSink, WriteSummary};
use sextant_shard::{
    ActiveSignal, AppendOutcome, ExemplarSeries, MetadataEntry, Routes, SelectRequest, ShardActivity,
    ShardClient, ShardError, ShardId, ShardStats, TableRows, TableScan, WalCursor,
};
use sextant_storage::{
    BlockCache, LogRange, METRICS, Manifest, ManifestOptions, Manifests, StoreMetrics, StoreOptions,
    open_store, upload_block,
};
use sextant_storage_compaction::{Compaction, CompactionJob, CompactionOptions, JobKind, apply_job};
use sextant_storage_table::{TableSource, write_table_block};
use sextant_tables::{
    Column, Signal,
    attributes::{Value, pair},
    filter_rows, new_batch, origin, spans,
};

pub const START_MS: i64 = 1_700_000_000_000;
pub const START_NS: u64 = START_MS as u64 * 1_000_000;

/// A service and one of its spans. The service may be followed by `/namespace/cluster/pod/environment/deployment`.
pub type Sent = (String, Span);

/// A span of 10 ms. A `parent` of 0 is none.
pub fn span(service: &str, kind: SpanKind, trace: u128, id: u64, parent: u64) -> Sent {
    let span = Span {
        trace_id: trace.to_be_bytes().into(),
        span_id: id.to_be_bytes().into(),
        parent_span_id: parent.to_be_bytes().into(),
        name: "op".to_owned(),
        kind: kind.into(),
        start_time_unix_nano: START_NS,
        end_time_unix_nano: START_NS + 10_000_000,
        ..Span::default()
    };
    (service.to_owned(), span)
}

#[derive(Default)]
pub struct Shard {
    pub position: u64,
    /// Changes when the WAL is replaced.
    pub history: u64,
    /// Rows up to here are only in blocks.
    pub flushed: u64,
    pub rows: Vec<RecordBatch>,
    pub is_down: bool,
    /// The position of the last span.
    pub written: u64,
    /// It takes the spans that start at this time or later.
    pub added_ms: Option<i64>,
    /// The calls that concern single tenants.
    pub reads: u64,
}

pub struct Shards(pub Vec<Mutex<Shard>>);

fn unused<T>() -> Result<T, ShardError> {
    Err(ShardError::Malformed("the generator only reads spans".to_owned()))
}

#[async_trait]
impl ShardClient for Shards {
    fn shard_count(&self) -> u32 {
        self.0.len() as u32
    }

    fn routes_of(&self, _: &TenantId) -> Routes {
        let starts = self.0.iter().map(|shard| shard.lock().added_ms.unwrap_or(Routes::PINNED_MS));
        let periods = BTreeMap::from_iter(starts.zip((1..).map(|count| Vec::from_iter(0..count))));
        Routes::from_periods(&Vec::from_iter(periods))
    }

    async fn activity(&self, shard: ShardId, since: WalCursor) -> Result<ShardActivity, ShardError> {
        let (shard, mut activity) = (self.0[shard.0 as usize].lock(), ShardActivity::default());
        if shard.is_down {
            return Err(ShardError::Unavailable("no activity".to_owned()));
        }
        activity.cursor = WalCursor { position: shard.position, history: shard.history };
        activity.is_complete = since.history == shard.history;
        if shard.written > since.position {
            activity.signals.push(ActiveSignal::new(TenantId::anonymous(), "spans".to_owned(), 0));
        }
        Ok(activity)
    }

    async fn scan_table(&self, shard: ShardId, scan: TableScan) -> Result<TableRows, ShardError> {
        let mut shard = self.0[shard.0 as usize].lock();
        shard.reads += 1;
        if shard.is_down {
            return Err(ShardError::Unavailable("no leader".to_owned()));
        }
        if *scan.tenant.id() != TenantId::anonymous() {
            return Ok(TableRows { position: shard.position, ..TableRows::default() });
        }
        if scan.after < shard.flushed {
            return Err(ShardError::StaleManifest("flushed".to_owned()));
        }
        let filters = scan.selection.filters(scan.table, &(i64::MIN..=i64::MAX));
        let read = |rows: &RecordBatch| {
            let kept = filter_rows(&filters, |column| column.read(rows)).unwrap();
            let columns: Vec<_> =
                scan.columns.iter().map(|c| c.read_where(rows, kept.as_ref()).unwrap()).collect();
            let count = columns[0].len();
            (count > 0)
                .then(|| new_batch(&Column::schema(scan.table, &scan.columns), columns, count).unwrap())
        };
        Ok(TableRows {
            batches: shard.rows.iter().filter_map(read).collect(),
            position: shard.position,
            memory: None,
        })
    }

    async fn tenants(&self, shard: ShardId) -> Result<Vec<TenantId>, ShardError> {
        let mut shard = self.0[shard.0 as usize].lock();
        shard.reads += 1;
        Ok((shard.position > shard.flushed).then(TenantId::anonymous).into_iter().collect())
    }

    fn epoch(&self, _: ShardId) -> u64 {
        0
    }

    async fn append(&self, _: ShardId, _: Bytes) -> Result<AppendOutcome, ShardError> {
        unused()
    }

    async fn select(&self, _: ShardId, _: SelectRequest) -> Result<SeriesSet, ShardError> {
        unused()
    }

    async fn series(&self, _: ShardId, _: SelectRequest) -> Result<Vec<Labels>, ShardError> {
        unused()
    }

    async fn label_values(
        &self,
        _: ShardId,
        _: SelectRequest,
        _: Option<String>,
    ) -> Result<Vec<String>, ShardError> {
        unused()
    }

    async fn exemplars(&self, _: ShardId, _: SelectRequest) -> Result<Vec<ExemplarSeries>, ShardError> {
        unused()
    }

    async fn metadata(&self, _: ShardId, _: TenantId, _: u64) -> Result<Vec<MetadataEntry>, ShardError> {
        unused()
    }

    async fn stats(&self, _: ShardId, _: ScopedTenant, _: u64) -> Result<ShardStats, ShardError> {
        unused()
    }
}

#[derive(Default)]
pub struct Stored {
    pub samples: BTreeMap<Labels, BTreeMap<i64, f64>>,
    pub exemplars: Vec<(Labels, Exemplar)>,
    /// If set, a write fails after this many series.
    pub fails_after: Option<usize>,
    /// Saves time in tests with many label sets.
    pub skips_buckets: bool,
}

#[derive(Default)]
pub struct Sink(pub Mutex<Stored>);

#[async_trait]
impl WriteSink for Sink {
    async fn write_fenced(
        &self,
        tenant: &ScopedTenant,
        request: WriteRequest,
        fence: &WriteFence,
    ) -> Result<WriteSummary, WriteError> {
        let shards = Shards(vec![Mutex::default()]);
        let checked = sextant_shard::fenced_epoch(fence, &shards, tenant, ShardId(0)).await;
        checked.map_err(|error| WriteError::new(error.class(), error.to_string()))?;
        self.write(tenant, request).await
    }

    async fn write(&self, _: &ScopedTenant, request: WriteRequest) -> Result<WriteSummary, WriteError> {
        let stored = &mut *self.0.lock();
        for series in request.series.into_iter().take(stored.fails_after.unwrap_or(usize::MAX)) {
            if stored.skips_buckets && series.labels.metric_name().ends_with("_bucket") {
                continue;
            }
            // A native histogram is kept as its count.
            let counts =
                series.histograms.iter().map(|s| (s.t, if s.h.is_stale() { s.h.sum } else { s.h.count }));
            stored.exemplars.extend(series.exemplars.into_iter().map(|e| (series.labels.clone(), e)));
            stored
                .samples
                .entry(series.labels)
                .or_default()
                .extend(series.samples.iter().map(|s| (s.t, s.v)).chain(counts));
        }
        match stored.fails_after {
            Some(_) => Err(WriteError::new(ErrorClass::Unavailable, "no leader")),
            None => Ok(WriteSummary::default()),
        }
    }
}

pub struct World {
    pub shards: Arc<Shards>,
    pub sink: Arc<Sink>,
    pub manifests: Arc<Manifests>,
    pub link: Arc<Link>,
    pub requests: Arc<StoreMetrics>,
    pub limits: LimitsHandle,
    pub now_ms: i64,
    /// Whether new generators get the key-value store.
    pub has_store: bool,
    /// Whether flushed spans name their shard. Those in blocks of format 2 do not.
    pub has_shard_column: bool,
}

impl World {
    pub fn new(shards: usize, limits: TenantLimits) -> Self {
        let options = StoreOptions::default();
        let store = open_store("memory://", &options).unwrap();
        Self {
            shards: Arc::new(Shards((0..shards).map(|_| Mutex::default()).collect())),
            sink: Arc::default(),
            manifests: Arc::new(Manifests::new(store, METRICS, ManifestOptions::default())),
            link: Arc::default(),
            requests: options.metrics,
            limits: LimitsHandle::new(Limits::new(limits)),
            now_ms: START_MS,
            has_store: true,
            has_shard_column: true,
        }
    }

    /// Replaces the limits with these keys of a limits file.
    pub fn set_limits(&self, keys: &str) {
        let file = format!("defaults: {{{keys}}}");
        self.limits.replace(Limits::from_yaml(&file, &TenantLimits::default()).unwrap());
    }

    /// A generator in a process of its own.
    pub fn generator(&self) -> Generator {
        self.generator_into(self.sink.clone())
    }

    pub fn generator_into(&self, sink: Arc<Sink>) -> Generator {
        let manifests =
            Arc::new(Manifests::new(self.manifests.store().clone(), METRICS, ManifestOptions::default()));
        let source = TableSource { manifests, shards: self.shards.clone(), cache: BlockCache::new(1 << 20) };
        let generator = Generator::new(source, sink, self.limits.clone());
        if self.has_store { generator.with_store(self.store()) } else { generator }
    }

    pub fn store(&self) -> Store {
        Store::with_prefix(self.link.clone(), PROGRESS_PREFIX)
    }

    /// Advances the clock, and lets the generator catch up.
    pub async fn run(&mut self, generator: &mut Generator, after_ms: i64) {
        self.now_ms += after_ms;
        while generator.pass(self.now_ms).await {}
    }

    /// Sends spans that start now, and so are not late.
    pub fn send_now<const N: usize>(&self, mut sent: [Sent; N]) {
        let elapsed_ns = (self.now_ms - START_MS) as u64 * 1_000_000;
        for (_, span) in &mut sent {
            span.start_time_unix_nano += elapsed_ns;
            span.end_time_unix_nano += elapsed_ns;
        }
        self.send(&sent);
    }

    /// Appends one WAL entry to each shard.
    pub fn send(&self, sent: &[Sent]) {
        let keys = [
            "service.name",
            "k8s.namespace.name",
            "k8s.cluster.name",
            "k8s.pod.name",
            "deployment.environment.name",
            "k8s.deployment.name",
        ];
        let of_service = |(service, span): &Sent| ResourceSpans {
            resource: Some(Resource {
                attributes: keys
                    .iter()
                    .zip(service.split('/'))
                    .map(|(key, value)| pair(key, Value::String(value)))
                    .collect(),
                ..Resource::default()
            }),
            scope_spans: vec![ScopeSpans { spans: vec![span.clone()], ..ScopeSpans::default() }],
            ..ResourceSpans::default()
        };
        let rows = spans::from_otlp(&sent.iter().map(of_service).collect::<Vec<_>>()).unwrap();
        assert_eq!(rows.rejected, 0);
        let (routed, _) =
            self.shards.routes_of(&TenantId::anonymous()).of_rows(spans::table(), &rows.batch).unwrap();
        for (index, shard) in (0..).zip(&self.shards.0) {
            let own: BooleanArray = routed.iter().map(|shard| shard.0 == index).collect();
            let (own, shard) = (filter_record_batch(&rows.batch, &own).unwrap(), &mut *shard.lock());
            // Other tenants write too.
            shard.position += 1 + u64::from(index);
            if own.num_rows() > 0 {
                shard.written = shard.position;
                shard.rows.push(spans::table().stored_batch(&own, shard.position).unwrap());
            }
        }
    }

    fn span_manifests(&self) -> Arc<Manifests> {
        self.manifests.of(Signal::Table(spans::table()))
    }

    pub async fn flush(&self, index: usize) {
        let (rows, range) = {
            let shard = &mut *self.shards.0[index].lock();
            shard.position += 1;
            let from = std::mem::replace(&mut shard.flushed, shard.position) + 1;
            (std::mem::take(&mut shard.rows), LogRange { shard: index as u32, from, to: shard.position })
        };
        let with_shard = |batch| origin::with_shard(spans::table(), batch, range.shard).unwrap();
        let rows = if self.has_shard_column { rows.iter().map(with_shard).collect() } else { rows.clone() };
        let (tenant, mut blocks) = (TenantId::anonymous(), Vec::new());
        if let Some(mut files) =
            write_table_block(spans::table(), rows, sextant_proto::FormatVersion::CURRENT).unwrap()
        {
            files.meta.log = vec![range];
            upload_block(self.manifests.store(), &tenant, &files).await.unwrap();
            blocks.push(files.meta);
        }
        let change = |manifest: &Manifest| manifest.with_flush(ShardId(range.shard), range.to, &blocks);
        self.span_manifests().commit(&tenant, change).await.unwrap();
    }

    pub async fn flush_all(&self) {
        for index in 0..self.shards.0.len() {
            self.flush(index).await;
        }
    }

    /// Replaces all WALs with empty ones.
    pub async fn restore(&mut self, shards: u32) {
        let manifest = self.span_manifests().refresh(&TenantId::anonymous()).await.unwrap();
        let ends = (0..shards).map(|shard| manifest.covered(ShardId(shard)));
        let shards = ends.map(|flushed| Shard { position: flushed, flushed, ..Shard::default() }.into());
        self.shards = Arc::new(Shards(shards.collect()));
        self.link = Arc::default();
    }

    /// Merges the blocks of all shards.
    pub async fn compact(&self) {
        let (tenant, manifests) = (TenantId::anonymous(), self.span_manifests());
        let inputs: Vec<_> = manifests.refresh(&tenant).await.unwrap().blocks.iter().map(|b| b.id).collect();
        if inputs.len() > 1 {
            let kind = JobKind::Merge { level: 1, window_ms: i64::MAX / 2, cutoff_ms: None };
            let compaction = Compaction::new(manifests.store().clone(), manifests);
            let job = CompactionJob { inputs, kind };
            apply_job(&compaction, &tenant, &job, &CompactionOptions::default()).await.unwrap();
        }
    }

    /// The last values of a metric that are not stale, by the values of some labels.
    pub fn sum_by(&self, name: &str, by: &[&str]) -> BTreeMap<String, f64> {
        let mut sums = BTreeMap::new();
        for (labels, samples) in
            self.sink.0.lock().samples.iter().filter(|(labels, _)| labels.metric_name() == name)
        {
            if let Some(last) = samples.values().last().filter(|last| !is_stale_nan(**last)) {
                let values: Vec<_> = by.iter().map(|name| labels.get(name).unwrap_or("-")).collect();
                *sums.entry(values.join(" ")).or_default() += last;
            }
        }
        sums
    }

    pub fn sum(&self, name: &str) -> f64 {
        self.sum_by(name, &[]).values().sum()
    }
}

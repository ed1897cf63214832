//! Three nodes of a fake cluster.

use std::{
    collections::HashMap,
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use sextant_model::{
    Exemplar, Labels, MetricMetadata, MetricType, ScopedTenant, SeriesBuf, SeriesSet, TenantId,
};
use sextant_proto::SelectLimits;
use sextant_rpc::{RemoteOptions, RemoteShards, ShardServer};
use sextant_runtime::memory::{MemoryPool, MemoryUse, pool};
use sextant_shard::{
    AppendOutcome, BatchHeader, CompressedBatch, DeleteOutcome, DeleteRequest, ExemplarSeries, HeadSelection,
    Leader, LocalError, LocalShards, LogPart, LogSelect, MetadataEntry, Placement, PlacementView, Replica,
    SelectRequest, ShardError, ShardId, ShardPlacement, ShardStats, WriteBatchBuilder, WriteBatchView,
};
use tokio::{net::TcpListener, sync::watch};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{body::Body, codegen::Service, server::NamedService, transport::Server};

pub const CLUSTER: u128 = 0xc1u128 << 64 | 7;

/// A placement that changes only through [`Self::set`].
pub struct FixedPlacement(watch::Sender<Arc<PlacementView>>);

impl FixedPlacement {
    pub fn new(view: PlacementView) -> Self {
        Self(watch::Sender::new(Arc::new(view)))
    }

    pub fn set(&self, view: PlacementView) {
        self.0.send_replace(Arc::new(view));
    }
}

impl Placement for FixedPlacement {
    fn shards(&self) -> watch::Receiver<Arc<PlacementView>> {
        self.0.subscribe()
    }
}

/// How a node handles requests.
#[derive(Clone)]
pub enum Mood {
    /// According to its Raft role.
    Well,
    /// Reports that it does not hold the shard.
    NotHere,
    /// Never responds.
    Hangs,
    /// Rejects with this error.
    Says(ShardError),
}

/// A hook that runs once, between applying an append and responding. If it returns `true`, there is no response.
type Hook = Box<dyn FnOnce() -> bool + Send>;

#[derive(Default)]
pub struct State {
    pub leader: Option<u64>,
    pub term: u64,
    /// Whether followers name the leader.
    pub hints: bool,
    pub epoch: u64,
    /// Write ids and how often each was applied.
    pub applied: HashMap<u128, u32>,
    /// The number of batches received, applied or not.
    pub appends: u64,
    pub deleted: Vec<DeleteRequest>,
    pub set: SeriesSet,
    /// What a find returns instead of `set`.
    pub selection: Option<Arc<dyn HeadSelection>>,
    pub lines: Vec<LogPart>,
    pub seen: Vec<SelectRequest>,
    pub seen_lines: Vec<LogSelect>,
    pub after_apply: Option<Hook>,
    pub addresses: Vec<String>,
    pub moods: HashMap<u64, Mood>,
    /// Reads never end once they have passed the barrier.
    pub reads_hang: bool,
    pub http_requests: u64,
    pub links_closed: watch::Sender<bool>,
}

/// Three nodes, 1 to 3, with one shared state.
#[derive(Clone)]
pub struct Cluster {
    pub state: Arc<Mutex<State>>,
    /// Request handlers that were dropped before they finished.
    pub dropped: Arc<AtomicU64>,
    /// Request handlers that hang.
    pub begun: Arc<AtomicU64>,
}

/// A node's service, which counts its HTTP requests.
#[derive(Clone)]
struct Counting {
    server: ShardServer,
    state: Arc<Mutex<State>>,
}

impl NamedService for Counting {
    const NAME: &'static str = ShardServer::NAME;
}

impl Service<http::Request<Body>> for Counting {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = <ShardServer as Service<http::Request<Body>>>::Future;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        self.state.lock().http_requests += 1;
        self.server.call(request)
    }
}

struct Node {
    id: u64,
    cluster: Cluster,
}

/// Increments a counter on drop.
struct Guard(Arc<AtomicU64>);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

impl Cluster {
    pub async fn start() -> Self {
        Self::with_pools(pool(MemoryUse::Ingest), pool(MemoryUse::Query)).await
    }

    pub async fn with_pools(ingest: &Arc<MemoryPool>, query: &Arc<MemoryPool>) -> Self {
        let state = State { leader: Some(1), term: 1, hints: true, epoch: 1, ..State::default() };
        let cluster =
            Self { state: Arc::new(Mutex::new(state)), dropped: Arc::default(), begun: Arc::default() };
        for id in 1..=3 {
            let node = Arc::new(Node { id, cluster: cluster.clone() });
            let server = ShardServer::with_pools(CLUSTER, node, ingest, query)
                .with_links_until(cluster.state.lock().links_closed.subscribe());
            let address = serve(Counting { server, state: cluster.state.clone() }).await;
            cluster.state.lock().addresses.push(address);
        }
        cluster
    }

    /// A placement of one shard on the three nodes.
    pub fn view(&self, leader: Option<u64>) -> PlacementView {
        let state = self.state.lock();
        let replica = |(i, a): (usize, &String)| Replica { node: i as u64 + 1, address: a.clone() };
        let replicas = state.addresses.iter().enumerate().map(replica).collect();
        PlacementView { shard_count: 1, shards: vec![ShardPlacement { replicas, leader }] }
    }

    pub fn client(&self, leader: Option<u64>) -> RemoteShards {
        RemoteShards::new(&FixedPlacement::new(self.view(leader)), RemoteOptions::new(CLUSTER))
    }

    pub fn lead(&self, node: Option<u64>) {
        let mut state = self.state.lock();
        state.leader = node;
        state.term += 1;
    }

    pub fn mood(&self, node: u64, mood: Mood) {
        self.state.lock().moods.insert(node, mood);
    }

    /// Work that never ends, and counts when it begins and when it is dropped.
    async fn hang(&self) {
        let _guard = Guard(self.dropped.clone());
        self.begun.fetch_add(1, Ordering::SeqCst);
        std::future::pending().await
    }

    /// Returns when a counter has reached a value.
    pub async fn until(counter: &AtomicU64, n: u64) {
        sextant_testkit::until_async("the counter rises", || counter.load(Ordering::SeqCst) >= n).await;
    }
}

/// Serves on a free port; returns the address.
async fn serve(server: Counting) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let incoming = TcpListenerStream::new(listener);
    tokio::spawn(Server::builder().add_service(server).serve_with_incoming(incoming));
    address
}

impl Node {
    async fn lead(&self) -> Result<(), LocalError> {
        let (mood, leader, term, hints, addresses) = {
            let s = self.cluster.state.lock();
            let mood = s.moods.get(&self.id).cloned().unwrap_or(Mood::Well);
            (mood, s.leader, s.term, s.hints, s.addresses.clone())
        };
        match mood {
            Mood::Well => {}
            Mood::NotHere => return Err(LocalError::NotHere),
            Mood::Hangs => self.cluster.hang().await,
            Mood::Says(e) => return Err(e.into()),
        }
        if leader == Some(self.id) {
            return Ok(());
        }
        let named = leader.filter(|_| hints);
        let leader = named.map(|node| Leader { node, address: addresses[node as usize - 1].clone() });
        Err(LocalError::NotLeader { leader, term })
    }

    async fn read(&self) {
        if self.cluster.state.lock().reads_hang {
            self.cluster.hang().await;
        }
    }
}

#[async_trait]
impl LocalShards for Node {
    async fn log_lines(&self, _: ShardId, select: LogSelect) -> Result<Vec<LogPart>, LocalError> {
        self.cluster.state.lock().seen_lines.push(select);
        Ok(self.cluster.state.lock().lines.clone())
    }

    async fn append(&self, shard: ShardId, batch: Bytes) -> Result<AppendOutcome, LocalError> {
        self.cluster.state.lock().appends += 1;
        self.lead().await?;
        assert_eq!(shard, ShardId(0));
        let batch = CompressedBatch::parse(&batch).map_or_else(|| batch.clone(), |c| c.decompress().unwrap());
        let view = WriteBatchView::parse(&batch).map_err(|e| ShardError::Malformed(e.to_string()))?;
        let (outcome, hook) = {
            let mut s = self.cluster.state.lock();
            if view.runs.iter().any(|r| r.first < sextant_shard::NEW_SERIES_BASE)
                && view.header.epoch != s.epoch
            {
                return Err(ShardError::StaleEpoch { current: s.epoch }.into());
            }
            let duplicate = s.applied.contains_key(&view.header.write_id);
            if !duplicate {
                s.applied.insert(view.header.write_id, 1);
            }
            let new_refs = (0..view.new_series.len() as u32).collect();
            let outcome = AppendOutcome { epoch: s.epoch, new_refs, duplicate, refused: vec![] };
            (outcome, s.after_apply.take())
        };
        if hook.is_some_and(|hook| hook()) {
            self.cluster.hang().await;
        }
        Ok(outcome)
    }

    async fn delete(&self, _: ShardId, request: DeleteRequest) -> Result<DeleteOutcome, LocalError> {
        self.lead().await?;
        self.cluster.state.lock().deleted.push(request);
        Ok(DeleteOutcome { position: 9, pending: 3 })
    }

    async fn ready_to_read(&self, _: ShardId) -> Result<(), LocalError> {
        self.lead().await
    }

    async fn select(&self, _: ShardId, request: SelectRequest) -> Result<SeriesSet, LocalError> {
        self.read().await;
        let mut s = self.cluster.state.lock();
        s.seen.push(request);
        Ok(s.set.clone())
    }

    async fn find(
        &self,
        shard: ShardId,
        request: SelectRequest,
    ) -> Result<Vec<Arc<dyn HeadSelection>>, LocalError> {
        let set = self.select(shard, request).await?;
        if let Some(selection) = self.cluster.state.lock().selection.clone() {
            return Ok(vec![selection]);
        }
        // An older generation with every other series, and the whole.
        let mut older = SeriesSet::new();
        for i in (0..set.len()).step_by(2) {
            let one = set.slice(i..i + 1);
            let buf = SeriesBuf { t: one.t, v: one.v, start: one.start, h: one.h };
            older.push(one.labels[0].clone(), &buf);
        }
        Ok(vec![Arc::new(older), Arc::new(SeriesSet::new()), Arc::new(set)])
    }

    async fn first_series(
        &self,
        _: ShardId,
        request: SelectRequest,
        _: usize,
    ) -> Result<Vec<Labels>, LocalError> {
        self.read().await;
        let mut s = self.cluster.state.lock();
        s.seen.push(request);
        Ok(s.set.labels.clone())
    }

    async fn first_label_values(
        &self,
        _: ShardId,
        _: SelectRequest,
        label: Option<String>,
        _: usize,
    ) -> Result<Vec<String>, LocalError> {
        Ok(vec![format!("{label:?}"), "b".repeat(2 << 20), String::new()])
    }

    async fn exemplars(&self, _: ShardId, _: SelectRequest) -> Result<Vec<ExemplarSeries>, LocalError> {
        Ok(exemplars())
    }

    async fn metadata(
        &self,
        _: ShardId,
        tenant: TenantId,
        after: u64,
    ) -> Result<Vec<MetadataEntry>, LocalError> {
        let metadata = MetricMetadata {
            metric_type: MetricType::Counter,
            help: after.to_string(),
            unit: tenant.to_string(),
        };
        Ok(vec![MetadataEntry { name: "up".to_owned(), metadata }])
    }

    async fn stats(&self, _: ShardId, _: ScopedTenant, after: u64) -> Result<ShardStats, LocalError> {
        Ok(ShardStats { series: after, samples: 2, min_t: i64::MAX, max_t: i64::MIN })
    }

    async fn tenants(&self, _: ShardId) -> Result<Vec<TenantId>, LocalError> {
        Ok(vec![TenantId::anonymous(), tenant().id().clone()])
    }
}

pub fn tenant() -> ScopedTenant {
    TenantId::new("team-1").unwrap().unrestricted()
}

pub fn labels(i: usize) -> Labels {
    Labels::from_pairs([("__name__", "m"), ("i", &format!("{i:06}"))]).unwrap()
}

pub fn exemplars() -> Vec<ExemplarSeries> {
    let exemplars = vec![Exemplar { t: 1, v: 2.5, labels: labels(7) }];
    vec![ExemplarSeries { labels: labels(1), exemplars }]
}

/// A given number of series, each with a given number of samples.
pub fn set_of(series: usize, samples: i64) -> SeriesSet {
    let mut set = SeriesSet::new();
    for i in 0..series {
        let t: Vec<i64> = (0..samples).map(|k| 1_700_000_000_000 + k * 15_000).collect();
        let v = t.iter().map(|t| (*t + i as i64) as f64 / 7.0).collect();
        set.push(labels(i), &SeriesBuf { t, v, ..SeriesBuf::default() });
    }
    set
}

pub fn assert_same(a: &SeriesSet, b: &SeriesSet) {
    assert_eq!((a.labels.len(), a.t.len()), (b.labels.len(), b.t.len()));
    assert!(a.labels == b.labels && a.offsets == b.offsets && a.t == b.t && a.v == b.v && a.h == b.h);
}

/// A batch with one sample of a new series.
pub fn batch(write_id: u128) -> Bytes {
    let mut b = WriteBatchBuilder::default();
    let series = b.new_series(labels(0).as_bytes(), 0);
    b.sample(series, 1, 1.0, 0);
    b.finish(&header(write_id, 0))
}

pub fn header(write_id: u128, epoch: u64) -> BatchHeader<'static> {
    BatchHeader { tenant: "team-1", write_id, epoch, max_series: 0, ooo_window_ms: -1, now_ms: 0 }
}

pub fn everything() -> SelectRequest {
    SelectRequest {
        tenant: tenant(),
        matchers: vec![],
        start: 0,
        end: i64::MAX,
        after: 5,
        limits: SelectLimits::default(),
    }
}

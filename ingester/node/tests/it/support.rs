//! Test nodes that can be started, stopped and inspected.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use sextant_cluster::{Identity, IngesterNode, NodeOptions, cluster_id};
use sextant_cluster_client::{ClusterClient, Discovery};
use sextant_grpc::plain_connect;
use sextant_ingester::{Ingester, IngesterConfig};
use sextant_model::{Labels, TenantId};
use sextant_proto::SelectLimits;
use sextant_replication::{
    Disk, GroupOptions, NodeId, OsDisk,
    metadata::{INGESTER, MemberInfo},
    transport::{GrpcNetwork, GrpcNetworkOptions, RaftService},
};
use sextant_rpc::{RemoteOptions, RemoteShards, ShardServer};
use sextant_shard::{BatchHeader, SelectRequest, ShardClient, ShardId, WriteBatchBuilder};
use sextant_storage::{METRICS, ManifestOptions, Manifests, StoreOptions, open_store};
use sextant_testkit::until_async;
use tokio::{net::TcpListener, runtime::Runtime};
use tokio_stream::wrappers::TcpListenerStream;

use crate::faults::{Gate, Links};

pub const CLUSTER: &str = "test";

/// Settings shared by the nodes of a cluster.
#[derive(Clone)]
pub struct Setup {
    pub objects: PathBuf,
    pub peers: Vec<String>,
    pub shards: u32,
    pub replication: u32,
    pub links: Links,
    pub flush_log_bytes: usize,
    pub zone: String,
    /// Replaces the directory of objects.
    pub store: Option<Arc<dyn object_store::ObjectStore>>,
}

impl Setup {
    /// Two shards on up to three nodes each, with their objects in the subdirectory `objects`.
    pub fn new(dir: &Path, peers: &[String]) -> Self {
        let objects = dir.join("objects");
        std::fs::create_dir_all(&objects).unwrap();
        let replication = 3.min(peers.len() as u32);
        let flush_log_bytes = IngesterConfig::default().flush_log_bytes;
        Self {
            objects,
            peers: peers.to_vec(),
            shards: 2,
            replication,
            links: Links::default(),
            flush_log_bytes,
            zone: String::new(),
            store: None,
        }
    }

    pub fn manifests(&self) -> Manifests {
        let url = format!("file://{}", self.objects.display());
        let store = self.store.clone().unwrap_or_else(|| open_store(&url, &StoreOptions::default()).unwrap());
        Manifests::new(store, METRICS, ManifestOptions::default())
    }
}

pub struct Node {
    pub node: Arc<IngesterNode>,
    pub ingester: Arc<Ingester>,
    /// Hooks the fault points of this node only.
    pub gate: Gate,
    dir: PathBuf,
    /// One per node, so that its connections close with it.
    runtime: Runtime,
}

impl Node {
    /// Opens a node on a directory and a bound socket.
    pub async fn start(setup: &Setup, dir: &Path, socket: TcpListener) -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let (setup, dir, gate) = (setup.clone(), dir.to_owned(), Gate::default());
        let socket = socket.into_std().unwrap();
        let opened = (dir.clone(), gate.clone());
        let made = runtime.spawn(async move {
            let socket = TcpListener::from_std(socket).unwrap();
            open(&setup, &opened.0, socket, &opened.1).await
        });
        let (node, ingester) = made.await.unwrap();
        Self { node, ingester, gate, dir, runtime }
    }

    pub fn id(&self) -> NodeId {
        self.node.identity().node
    }

    /// Runs a task that stops with the node.
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> tokio::task::JoinHandle<T> {
        self.runtime.spawn(work)
    }

    /// Blocks the node's workers until the result is dropped. Its connections stay open, as those of a stopped process do.
    pub async fn freeze(&self) -> Vec<std::sync::mpsc::Sender<()>> {
        let mut guards = Vec::new();
        for _ in 0..self.runtime.metrics().num_workers() {
            let (guard, thawed) = std::sync::mpsc::channel();
            let (blocks, blocked) = tokio::sync::oneshot::channel();
            self.runtime.spawn(async move {
                blocks.send(()).unwrap();
                thawed.recv()
            });
            blocked.await.unwrap();
            guards.push(guard);
        }
        guards
    }

    /// Shuts the node down cleanly, but without transferring leadership.
    pub async fn stop(self) {
        let (node, ingester) = (self.node, self.ingester);
        let ended = self.runtime.spawn(async move {
            node.shutdown().await;
            ingester.shutdown().await;
        });
        ended.await.unwrap();
        self.runtime.shutdown_background();
    }

    /// Kills the node. All its tasks and connections are dropped without notice before this returns.
    pub async fn kill(self) {
        let Self { node, ingester, gate, dir, runtime } = self;
        drop((node, ingester));
        runtime.shutdown_background();
        until_async("the folder of a killed node is free", || OsDisk.lock(&dir.join("log")).is_ok()).await;
        gate.open();
    }
}

async fn open(
    setup: &Setup,
    dir: &Path,
    socket: TcpListener,
    gate: &Gate,
) -> (Arc<IngesterNode>, Arc<Ingester>) {
    let address = socket.local_addr().unwrap().to_string();
    let identity = Identity::open(dir, CLUSTER).unwrap();
    let config = IngesterConfig {
        data_dir: dir.to_owned(),
        log_segment_bytes: 128 << 10,
        flush_check_interval: Duration::from_millis(50),
        flush_log_bytes: setup.flush_log_bytes,
        fault_hook: gate.hook(),
        ..IngesterConfig::default()
    };
    let ingester = Ingester::open_node(config, identity.node, Arc::new(setup.manifests())).await.unwrap();
    let network = GrpcNetwork::new(GrpcNetworkOptions::new(identity.cluster, identity.node));
    let network = setup.links.over(network, identity.node);
    let group = GroupOptions { network, heartbeat_interval_ms: 100, ..GroupOptions::default() };
    let info = MemberInfo {
        name: format!("node-{address}"),
        address,
        role: INGESTER.to_owned(),
        zone: setup.zone.clone(),
        ..MemberInfo::default()
    };
    let options = NodeOptions {
        peers: setup.peers.clone(),
        info,
        shards: setup.shards,
        replication: setup.replication,
        group,
        planner_pause: Duration::from_millis(200),
        version: "test".to_owned(),
    };
    let raft = RaftService::new(identity.cluster, identity.node);
    let client = ClusterClient::new(identity.cluster, plain_connect());
    let node = IngesterNode::new(options, identity, ingester.clone(), raft.clone(), client);
    let server = tonic::transport::Server::builder()
        .add_service(raft)
        .add_service(
            ShardServer::new(identity.cluster.0, ingester.clone()).requiring_format_of(&**node.discovery()),
        )
        .add_service(node.service())
        .add_service(node.alerting_service())
        .serve_with_incoming(TcpListenerStream::new(socket));
    tokio::spawn(async move { server.await.unwrap() });
    let runner = node.clone();
    tokio::spawn(async move { runner.run().await });
    (node, ingester)
}

/// Sockets on free ports, and their addresses.
pub async fn sockets(n: usize) -> (Vec<TcpListener>, Vec<String>) {
    let mut sockets = Vec::new();
    for _ in 0..n {
        sockets.push(TcpListener::bind(("127.0.0.1", sextant_testkit::free_port())).await.unwrap());
    }
    let addresses = sockets.iter().map(|s| s.local_addr().unwrap().to_string()).collect();
    (sockets, addresses)
}

/// Starts a node on each socket, in the directories `0`, `1`, … below `dir`.
pub async fn start_all(setup: &Setup, dir: &Path, sockets: Vec<TcpListener>) -> Vec<Node> {
    let mut nodes = Vec::new();
    for (i, socket) in sockets.into_iter().enumerate() {
        nodes.push(Node::start(setup, &dir.join(i.to_string()), socket).await);
    }
    nodes
}

/// A writer and reader of the cluster.
pub struct Outside {
    pub discovery: Arc<Discovery>,
    pub client: ClusterClient,
    pub shards: RemoteShards,
}

impl Outside {
    pub fn start(peers: &[String]) -> Self {
        let cluster = cluster_id(CLUSTER);
        let client = ClusterClient::new(cluster, plain_connect());
        let discovery = Discovery::start(peers.to_vec(), client.clone());
        let shards = RemoteShards::new(&*discovery, RemoteOptions::new(cluster.0));
        Self { discovery, client, shards }
    }

    pub async fn ready(&self) {
        until_async("shards", || self.discovery.obstacle().is_none()).await;
    }

    /// One sample of series `m{i=…}` at `t`.
    pub async fn write(&self, shard: u32, id: u128, t: i64, i: usize) {
        let outcome = self.shards.append(ShardId(shard), batch("t", id, t, i..i + 1)).await.unwrap();
        assert!(outcome.refused.is_empty());
    }

    /// Timestamps in a shard after a position.
    pub async fn read(&self, shard: u32, after: u64) -> Vec<i64> {
        let request = SelectRequest {
            tenant: TenantId::new("t").unwrap().unrestricted(),
            matchers: Vec::new(),
            start: i64::MIN,
            end: i64::MAX,
            after,
            limits: SelectLimits::default(),
        };
        let set = self.shards.select(ShardId(shard), request).await.unwrap();
        (0..set.len()).flat_map(|i| set.floats(i).0.to_vec()).collect()
    }
}

/// The batch of one write: series `m{i=…}` for each of the given numbers, one sample each at `t`, value `t + i`.
pub fn batch(tenant: &str, id: u128, t: i64, series: std::ops::Range<usize>) -> Bytes {
    let mut b = WriteBatchBuilder::default();
    for i in series {
        let labels = Labels::from_pairs([("__name__", "m".to_owned()), ("i", format!("{i:05}"))]).unwrap();
        let r = b.new_series(labels.as_bytes(), 0);
        b.sample(r, t, (t + i as i64) as f64, 0);
    }
    let now = sextant_model::clock::since_epoch();
    b.finish(&BatchHeader {
        tenant,
        write_id: id,
        epoch: 0,
        max_series: 0,
        ooo_window_ms: -1,
        now_ms: now.as_millis() as i64,
    })
}

//! The format version of a running cluster. `load-tests/upgrade` does the same with a released binary.

use std::{
    convert::Infallible,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures::future::{BoxFuture, Ready, ready};
use serde_json::json;
use sextant_cluster::{Identity, cluster_id};
use sextant_cluster_client::{
    Admission, Presence, RemoteAdmin, format,
    lineage::Creation,
    presence,
    status::{FormatStatus, Report},
    survey::Survey,
};
use sextant_grpc::{Frame, FrameCodec, plain_connect};
use sextant_proto::FormatVersion;
use sextant_replication::{
    NodeId, StoreOptions, Wal,
    metadata::{Command, MemberInfo, MemberState, MetadataGroup, MetadataOptions},
};
use sextant_rpc::{RemoteOptions, RemoteShards};
use sextant_shard::{Placement, PlacementView, ShardClient, ShardError, ShardId};
use sextant_testkit::until_async;
use tokio::{net::TcpListener, sync::watch, time::timeout};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{
    Status,
    body::Body,
    codegen::Service,
    server::{Grpc, NamedService, UnaryService},
};

use crate::support::{CLUSTER, Node, Outside, Setup, batch, sockets, start_all};

const WITHIN: Duration = Duration::from_secs(60);

fn pinned(dir: &Path) -> FormatVersion {
    let file: serde_json::Value =
        serde_json::from_slice(&std::fs::read(dir.join("node.json")).unwrap()).unwrap();
    FormatVersion(file["version"].as_u64().unwrap() as u32)
}

/// A call without a format version, as the first release makes it. Returns the response or the error as text.
async fn old_call(address: &str, path: &'static str, body: Bytes) -> String {
    let mut grpc = tonic::client::Grpc::new(plain_connect()(address).unwrap());
    grpc.ready().await.unwrap();
    match grpc.unary(tonic::Request::new(Frame::whole(body)), path.parse().unwrap(), FrameCodec).await {
        Ok(response) => String::from_utf8_lossy(response.get_ref()).into_owned(),
        Err(status) => status.message().to_owned(),
    }
}

async fn old_hello(address: &str) -> String {
    let hello = json!({"version": 1, "cluster": cluster_id(CLUSTER), "request": "hello"});
    old_call(address, "/sextant.v1.Cluster/Call", hello.to_string().into()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_starts_at_the_current_version_and_rejects_older_processes() {
    let dir = tempfile::tempdir().unwrap();
    let (sockets, peers) = sockets(3).await;
    let setup = Setup { replication: 1, ..Setup::new(dir.path(), &peers) };
    let outside = Outside::start(&peers);
    let nodes = start_all(&setup, dir.path(), sockets).await;
    let mut placements = outside.discovery.shards();
    assert!(timeout(WITHIN, placements.wait_for(|view| view.shard_count > 0)).await.is_ok());
    assert_eq!(outside.shards.format_version(), FormatVersion::CURRENT);
    for (i, node) in nodes.iter().enumerate() {
        assert_eq!(pinned(&dir.path().join(i.to_string())), FormatVersion::CURRENT);
        until_async("the version", || node.ingester.format_version() == FormatVersion::CURRENT).await;
        assert!(old_hello(&peers[i]).await.contains("too old"));
        assert!(old_call(&peers[i], "/sextant.v1.Shards/Append", Bytes::new()).await.contains("too old"));
    }
    outside.ready().await;
    outside.write(0, 1, 1, 1).await;
    let report = serde_json::to_string(&Report::collect(&outside.discovery, &outside.client).await).unwrap();
    let report = Report::from_json(&report).unwrap();
    assert_eq!(report.format.unwrap().to_string(), format!("format version {}", FormatVersion::CURRENT.0));
    assert!(report.status.members.iter().all(|m| m.info.addresses.is_empty()));
    for node in nodes {
        node.stop().await;
    }
}

const OLD: NodeId = NodeId(7);

/// Answers every request as an ingester up to 0.5.0 answers a hello, until it is stopped.
#[derive(Clone, Default)]
struct OldIngester {
    is_stopped: Arc<AtomicBool>,
}

impl NamedService for OldIngester {
    const NAME: &'static str = "sextant.v1.Cluster";
}

impl UnaryService<Bytes> for OldIngester {
    type Response = Frame;
    type Future = Ready<Result<tonic::Response<Frame>, Status>>;

    fn call(&mut self, _: tonic::Request<Bytes>) -> Self::Future {
        let hello = json!({"Ok": {"hello": {"node": OLD, "is_made": true, "members": []}}});
        ready(match self.is_stopped.load(Ordering::SeqCst) {
            true => Err(Status::unavailable("stopped")),
            false => Ok(tonic::Response::new(Frame::whole(hello.to_string().into()))),
        })
    }
}

impl Service<http::Request<Body>> for OldIngester {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move { Ok(Grpc::new(FrameCodec).unary(service, request).await) })
    }
}

fn member(role: &str, name: &str, address: &str, report: &[(&str, &str)]) -> MemberInfo {
    let addresses = report.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let (role, name, address) = (role.to_owned(), name.to_owned(), address.to_owned());
    MemberInfo { role, name, address, addresses, ..MemberInfo::default() }
}

const REPORT_OF_0_3: &[(&str, &str)] = &[("format.supported", "3"), ("format.pinned", "3")];
const REPORT_OF_0_4: &[(&str, &str)] = &[("format.supported", "4"), ("format.pinned", "4")];
const REPORT_OF_0_5: &[(&str, &str)] =
    &[("format.supported", "4"), ("format.pinned", "4"), ("format.level", "0.5")];

const QUERIER_LEASE: &str = "process/querier/old/1";

/// The cluster of an earlier release, in which one ingester has been upgraded. It holds all shards.
struct Upgraded {
    setup: Setup,
    node: Node,
    outside: Outside,
    /// The other ingester, which has the node id [`OLD`].
    other: OldIngester,
    /// The holder of [`QUERIER_LEASE`].
    querier: String,
}

impl Upgraded {
    /// Every member has reported `report`. The querier's lease has `lease_ms` left.
    async fn start(dir: &Path, report: &[(&str, &str)], is_other_running: bool, lease_ms: u64) -> Self {
        let (data, (mut sockets, addresses)) = (dir.join("0"), sockets(2).await);
        let other = OldIngester::default();
        other.is_stopped.store(!is_other_running, Ordering::SeqCst);
        let incoming = TcpListenerStream::new(sockets.remove(1));
        tokio::spawn(
            tonic::transport::Server::builder().add_service(other.clone()).serve_with_incoming(incoming),
        );

        let Identity { cluster, node } = Identity::open(&data, CLUSTER).unwrap();
        let own = member("ingester", &format!("node-{}", addresses[0]), &addresses[0], report);
        let querier = serde_json::to_string(&member("querier", "old", "", report)).unwrap();
        let mut commands = vec![
            Command::Init { cluster, shards: 2, replication: 1 },
            Command::Register { node, info: own },
            Command::SetMemberState { node, state: MemberState::Active },
            Command::Register { node: OLD, info: member("ingester", "old", &addresses[1], report) },
            Command::Claim {
                name: QUERIER_LEASE.to_owned(),
                holder: querier.clone(),
                ttl_ms: lease_ms,
                now_ms: presence::now_ms(),
            },
        ];
        for shard in 0..2 {
            commands.push(Command::SetReplicas { shard, expected: Vec::new(), replicas: vec![node] });
        }
        for key in ["required", "active"] {
            let (namespace, value) = ("format".to_owned(), Some(report[0].1.to_owned()));
            commands.push(Command::Put { namespace, key: key.to_owned(), expected: None, value });
        }
        let wal = Wal::open(StoreOptions { segment_bytes: 128 << 10, ..StoreOptions::new(data.join("log")) })
            .unwrap();
        let metadata = MetadataGroup::open(&wal, node, MetadataOptions::default()).await.unwrap();
        for command in &commands {
            metadata.propose(command).await.unwrap();
        }
        metadata.group().shutdown().await;
        wal.close().unwrap();
        drop((metadata, wal));

        let setup = Setup::new(dir, &addresses[..1]);
        let node = Node::start(&setup, &data, sockets.remove(0)).await;
        let outside = Outside::start(&setup.peers);
        Self { setup, node, outside, other, querier }
    }

    /// Waits until both the ingester and the outside process have come to this.
    async fn until(&self, wanted: Admission) {
        for discovery in [self.node.node.discovery(), &self.outside.discovery] {
            let mut admission = discovery.admission();
            let is_reached = timeout(WITHIN, admission.wait_for(|found| *found == wanted)).await.is_ok();
            assert!(is_reached, "{:?} instead of {wanted:?}", *admission.borrow());
        }
    }

    async fn assert_nothing_is_written(&self) {
        let Self { node, outside, setup, .. } = self;
        let options = RemoteOptions {
            write_timeout: Duration::from_millis(200),
            ..RemoteOptions::new(cluster_id(CLUSTER).0)
        };
        let written =
            RemoteShards::new(&*outside.discovery, options).append(ShardId(0), batch("t", 9, 9, 0..1)).await;
        assert!(matches!(written, Err(ShardError::Unavailable(_))), "{written:?}");
        let admin = RemoteAdmin::new(outside.discovery.clone(), outside.client.clone());
        let refusal = admin.open(0, node.id()).await.unwrap_err().to_string();
        assert!(refusal.contains("older than 0.5.0"), "{refusal}");
        assert!(node.ingester.held().is_empty());
        assert!(!setup.objects.join("cluster").exists());
    }
}

fn versions(node: &Node, outside: &Outside, data: &Path) -> [FormatVersion; 3] {
    [outside.shards.format_version(), node.ingester.format_version(), pinned(data)]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_process_waits_while_an_older_member_runs_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Upgraded::start(dir.path(), REPORT_OF_0_4, true, 600_000).await;
    let Upgraded { node, outside, .. } = &cluster;
    let older = |names: &[&str]| Admission::OlderMembers(names.iter().map(ToString::to_string).collect());
    cluster.until(older(&["ingester/old", "querier/old"])).await;
    let before = outside.discovery.state();
    let presence =
        Presence::new(&member("querier", "new", "", &[]), outside.discovery.clone(), outside.client.clone());
    let present = tokio::spawn(async move { presence.run().await });

    let obstacle = outside.discovery.obstacle().unwrap();
    assert!(obstacle.contains("older than 0.5.0 to stop: ingester/old, querier/old."), "{obstacle}");
    cluster.assert_nothing_is_written().await;
    let survey = Survey::take(&outside.client, &before).await;
    assert!(survey.reports.contains_key(&node.id()) && !survey.can_vote(node.id()));

    cluster.other.is_stopped.store(true, Ordering::SeqCst);
    cluster.until(older(&["querier/old"])).await;
    assert_eq!(outside.discovery.state().revision, before.revision);
    assert_eq!(pinned(&dir.path().join("0")), FormatVersion::V1);

    let release = Command::Release { name: QUERIER_LEASE.to_owned(), holder: cluster.querier.clone() };
    outside.client.propose(&cluster.setup.peers, &release, WITHIN).await.unwrap();
    cluster.until(Admission::Granted).await;
    outside.write(0, 1, 1, 1).await;
    until_async("the new querier's lease", || Presence::present(&outside.discovery.state()).len() == 1).await;
    present.abort();
    cluster.node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_full_stop_the_format_rises_before_any_write_although_an_ingester_is_missing() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("0");
    // The querier was killed, so its lease is left to expire.
    let cluster = Upgraded::start(dir.path(), REPORT_OF_0_3, false, 3_000).await;
    cluster.until(Admission::Settling).await;
    cluster.assert_nothing_is_written().await;
    assert_eq!(format::active(&cluster.outside.discovery.state()), FormatVersion::V3);

    cluster.until(Admission::Granted).await;
    let Upgraded { setup, node, outside, .. } = cluster;
    outside.write(0, 1, 1, 1).await;
    until_async("the pin", || versions(&node, &outside, &data) == [FormatVersion::V4; 3]).await;
    let waiting_for = || FormatStatus::of(&outside.discovery.state()).waiting_for;
    until_async("the report of the pin", || waiting_for() == ["ingester/old"]).await;
    assert!(old_hello(&setup.peers[0]).await.contains("too old"));

    let remove = Command::SetMemberState { node: OLD, state: MemberState::Left };
    outside.client.propose(&setup.peers, &remove, WITHIN).await.unwrap();
    until_async("the new version", || versions(&node, &outside, &data) == [FormatVersion::CURRENT; 3]).await;
    outside.write(0, 2, 2, 1).await;

    node.kill().await;
    let node = Node::start(&setup, &data, TcpListener::bind(&setup.peers[0]).await.unwrap()).await;
    let outside = Outside::start(&setup.peers);
    outside.ready().await;
    assert_eq!(outside.read(0, 0).await, [1, 2]);
    assert_eq!(versions(&node, &outside, &data), [FormatVersion::CURRENT; 3]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_0_5_0_hold_up_only_the_format_and_keep_their_level() {
    const LEVEL: &str = r#"{"level":"0.4"}"#;
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("objects")).unwrap();
    std::fs::write(dir.path().join("objects/compatibility"), LEVEL).unwrap();
    let Upgraded { node, outside, .. } = Upgraded::start(dir.path(), REPORT_OF_0_5, true, 600_000).await;
    outside.ready().await;
    outside.write(0, 1, 1, 1).await;
    let state = || outside.discovery.state();
    until_async("the cluster's record", || Creation::of(&state()).is_some()).await;
    until_async("the report", || FormatStatus::of(&state()).waiting_for == ["ingester/old", "querier/old"])
        .await;
    assert_eq!(&*state().value("cluster", "compatibility").unwrap().text, LEVEL);
    assert_eq!(state().members[&node.id()].info.addresses["format.level"], "0.5");
    assert_eq!(versions(&node, &outside, &dir.path().join("0")), [FormatVersion::V4; 3]);
    node.stop().await;
}

/// The view of a sender that has learned of a new version before the ingester.
struct Ahead<'a>(&'a Outside, FormatVersion);

impl Placement for Ahead<'_> {
    fn shards(&self) -> watch::Receiver<Arc<PlacementView>> {
        self.0.discovery.shards()
    }

    fn format(&self) -> watch::Receiver<FormatVersion> {
        watch::channel(self.1).1
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_is_never_applied_by_older_rules_than_its_sender_used() {
    let dir = tempfile::tempdir().unwrap();
    let Upgraded { node, outside, .. } = Upgraded::start(dir.path(), REPORT_OF_0_5, true, 600_000).await;
    outside.ready().await;
    outside.write(0, 1, 1, 1).await;
    for format in [FormatVersion::V4, FormatVersion::V5] {
        let sender = RemoteShards::new(&Ahead(&outside, format), RemoteOptions::new(cluster_id(CLUSTER).0));
        let (plain, before) =
            (batch("t", format.0.into(), 2, 0..1000), node.ingester.wal().stats().record_bytes);
        sender.append(ShardId(0), plain.clone()).await.unwrap();
        assert_eq!(node.ingester.format_version(), format);
        assert!(node.ingester.wal().stats().record_bytes - before < plain.len() as u64 / 2);
    }
    node.stop().await;
}

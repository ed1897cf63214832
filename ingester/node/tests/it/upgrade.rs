//! The format version of a running cluster. `load-tests/upgrade` does the same with a released binary.

use std::{path::Path, time::Duration};

use bytes::Bytes;
use serde_json::json;
use sextant_cluster::cluster_id;
use sextant_cluster_client::status::{FormatStatus, Report};
use sextant_proto::{
    FormatVersion, ShardClient, ShardId,
    rpc::{Frame, FrameCodec, Placement, PlacementView, RemoteOptions, RemoteShards, plain_connect},
};
use sextant_replication::{
    NodeId, StoreOptions, Wal,
    metadata::{Command, MemberInfo, MemberState, MetadataGroup, MetadataOptions},
};
use sextant_testkit::until_async;
use tokio::{net::TcpListener, sync::watch};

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
    assert!(tokio::time::timeout(WITHIN, placements.wait_for(|view| view.shard_count > 0)).await.is_ok());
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

/// One running ingester, in a cluster that an old ingester joined first and that is therefore at version 1.
async fn mixed_cluster(dir: &Path) -> (Setup, Node, Outside) {
    let data = dir.join("0");
    let identity = sextant_cluster::Identity::open(&data, CLUSTER).unwrap();
    let wal =
        Wal::open(StoreOptions { segment_bytes: 128 << 10, ..StoreOptions::new(data.join("log")) }).unwrap();
    let metadata = MetadataGroup::open(&wal, identity.node, MetadataOptions::default()).await.unwrap();
    let (mut sockets, peers) = sockets(1).await;
    let (name, role) = ("old".to_owned(), "ingester".to_owned());
    let info = MemberInfo { name, role, address: peers[0].clone(), ..MemberInfo::default() };
    metadata.propose(&Command::Register { node: OLD, info }).await.unwrap();
    metadata.group().shutdown().await;
    wal.close().unwrap();
    drop((metadata, wal));

    let setup = Setup::new(dir, &peers);
    let node = Node::start(&setup, &data, sockets.remove(0)).await;
    let outside = Outside::start(&peers);
    outside.ready().await;
    outside.write(0, 1, 1, 1).await;
    (setup, node, outside)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_version_waits_for_an_old_member_that_is_down_and_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("0");
    let (setup, node, outside) = mixed_cluster(dir.path()).await;
    let versions = |node: &Node, outside: &Outside| {
        [outside.shards.format_version(), node.ingester.format_version(), pinned(&data)]
    };
    assert_eq!(versions(&node, &outside), [FormatVersion::V1; 3]);
    assert_eq!(FormatStatus::of(&outside.discovery.state()).waiting_for, ["ingester/old"]);
    assert!(old_hello(&setup.peers[0]).await.contains("is_made"));

    let remove = Command::SetMemberState { node: OLD, state: MemberState::Left };
    outside.client.propose(&setup.peers, &remove, WITHIN).await.unwrap();
    until_async("the new version", || versions(&node, &outside) == [FormatVersion::CURRENT; 3]).await;
    outside.write(0, 2, 2, 1).await;

    node.kill().await;
    let node = Node::start(&setup, &data, TcpListener::bind(&setup.peers[0]).await.unwrap()).await;
    let outside = Outside::start(&setup.peers);
    outside.ready().await;
    assert_eq!(outside.read(0, 0).await, [1, 2]);
    assert_eq!(versions(&node, &outside), [FormatVersion::CURRENT; 3]);
    node.stop().await;
}

/// The view of a sender that has learned of a new version before the ingester.
struct Ahead<'a>(&'a Outside, FormatVersion);

impl Placement for Ahead<'_> {
    fn shards(&self) -> watch::Receiver<std::sync::Arc<PlacementView>> {
        self.0.discovery.shards()
    }

    fn format(&self) -> watch::Receiver<FormatVersion> {
        watch::channel(self.1).1
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_is_never_applied_by_older_rules_than_its_sender_used() {
    let dir = tempfile::tempdir().unwrap();
    let (_, node, outside) = mixed_cluster(dir.path()).await;
    for (format, is_compressed) in [(FormatVersion::V2, false), (FormatVersion::V3, true)] {
        let sender = RemoteShards::new(&Ahead(&outside, format), RemoteOptions::new(cluster_id(CLUSTER).0));
        let (plain, before) =
            (batch("t", format.0.into(), 2, 0..1000), node.ingester.wal().stats().record_bytes);
        sender.append(ShardId(0), plain.clone()).await.unwrap();
        assert_eq!(node.ingester.format_version(), format);
        assert_eq!(node.ingester.wal().stats().record_bytes - before < plain.len() as u64 / 2, is_compressed);
    }
    node.stop().await;
}

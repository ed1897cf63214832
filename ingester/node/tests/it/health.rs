//! Stopped replicas and lost ingesters are reported.

use std::time::Duration;

use bytes::Bytes;
use sextant_cluster_client::{RemoteAdmin, status::Report};
use sextant_replication::{Group, ProposeError, StateMachine};
use sextant_shard::{ShardClient, ShardId};
use sextant_testkit::until_async;
use tokio::net::TcpListener;

use crate::support::{Node, Outside, Setup, batch, sockets, start_all};

async fn start(n: usize) -> (tempfile::TempDir, Setup, Vec<Node>, Outside) {
    let dir = tempfile::tempdir().unwrap();
    let (sockets, peers) = sockets(n).await;
    let setup = Setup::new(dir.path(), &peers);
    let nodes = start_all(&setup, dir.path(), sockets).await;
    let outside = Outside::start(&peers);
    outside.ready().await;
    outside.write(0, 1, 1, 1).await;
    until_async("ready ingesters", || nodes.iter().all(|n| n.node.obstacles().is_empty())).await;
    (dir, setup, nodes, outside)
}

/// Writes a payload to the WAL as a leader of a newer release would.
async fn inject<S: StateMachine>(groups: &[Group<S>], payload: &'static [u8]) {
    for group in groups.iter().cycle() {
        if !matches!(
            group.propose_alone(Bytes::from_static(payload)).await,
            Err(ProposeError::NotLeader { .. })
        ) {
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shard_replicas_stop_at_an_unknown_entry() {
    let (_dir, _, nodes, outside) = start(3).await;
    let groups: Vec<_> = nodes.iter().map(|n| n.ingester.group(ShardId(0)).unwrap()).collect();
    let position = || groups.iter().map(|g| g.state_machine().head().position()).max();
    let before = position();
    inject(&groups, b"\x7fnew").await;
    // The last replica may never learn that the entry is committed.
    let stopped = || nodes.iter().flat_map(|n| n.ingester.stopped()).collect::<Vec<_>>();
    until_async("a majority stops", || {
        stopped().iter().filter(|(_, why)| why.contains("upgrade")).count() >= 2
    })
    .await;
    assert!(stopped().iter().all(|(shard, _)| *shard == ShardId(0)));
    assert_eq!(position(), before);
    outside.write(1, 2, 2, 1).await;
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_replicas_stop_at_an_unknown_command() {
    for (command, reason) in [
        (br#"{"version":1,"command":{"merge_shards":{}}}"#, "merge_shards"),
        (br#"{"version":9,"command":{"merge_shards":{}}}"#, "version 9"),
    ] {
        let (_dir, _, nodes, outside) = start(3).await;
        let groups: Vec<_> = nodes.iter().map(|n| n.node.metadata().unwrap().group().clone()).collect();
        inject(&groups, command).await;
        let failed = || nodes.iter().filter(|n| n.node.failure().is_some_and(|why| why.contains(reason)));
        until_async("a majority stops", || {
            failed().count() >= 2 && groups.iter().filter(|g| g.is_running()).count() <= 1
        })
        .await;
        assert!(failed().all(|n| n.node.obstacles().iter().any(|(_, why)| why.contains(reason))));
        outside.write(0, 2, 2, 1).await;
        assert_eq!(outside.discovery.obstacle(), None, "shards work without the metadata");
        for node in nodes {
            node.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_roles_are_not_ready_while_no_ingester_responds() {
    let (dir, setup, mut nodes, outside) = start(1).await;
    nodes.remove(0).kill().await;
    let names_it = |why: String| why.contains("no ingester") && why.contains(&setup.peers[0]);
    until_async("not ready", || outside.discovery.obstacle().is_some_and(names_it)).await;
    let socket = TcpListener::bind(&setup.peers[0]).await.unwrap();
    let node = Node::start(&setup, &dir.path().join("0"), socket).await;
    outside.ready().await;
    assert_eq!(outside.read(0, 0).await, [1]);
    node.stop().await;
}

/// The first status that `is_expected` accepts.
pub async fn report(outside: &Outside, is_expected: impl Fn(&Report) -> bool) -> Report {
    sextant_testkit::eventually_async(async || {
        let report = Report::collect(&outside.discovery, &outside.client).await;
        let json = serde_json::to_string(&report).unwrap();
        if is_expected(&report) { Ok(Report::from_json(&json).unwrap()) } else { Err(json) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ingester_that_lost_its_disk_is_replaced_without_a_command() {
    let (dir, setup, mut nodes, outside) = start(3).await;
    let lost = nodes[2].id();
    nodes.remove(2).kill().await;
    let seen = report(&outside, |r| r.problems.len() == 1).await;
    assert!(seen.status.members.iter().all(|m| m.reachable == (m.node != lost)), "{seen:?}");
    let socket = TcpListener::bind(&setup.peers[2]).await.unwrap();
    nodes.push(Node::start(&setup, &dir.path().join("empty"), socket).await);
    let healed =
        report(&outside, |r| r.redundancy.as_ref().is_some_and(|r| r.is_full) && r.problems.is_empty()).await;
    assert!(healed.left.is_empty(), "its name is in use again");
    nodes.remove(0).kill().await;
    assert_eq!(outside.read(0, 0).await, [1]);
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_shards_report_the_error_of_the_object_store() {
    let dir = tempfile::tempdir().unwrap();
    let (sockets, peers) = sockets(3).await;
    let setup = Setup::new(dir.path(), &peers);
    let manifest = setup.objects.join("tenants/t/metrics/manifest/00000000000000000001.json");
    std::fs::create_dir_all(manifest.parent().unwrap()).unwrap();
    std::fs::write(&manifest, "not a manifest").unwrap();
    let nodes = start_all(&setup, dir.path(), sockets).await;
    let outside = Outside::start(&peers);
    let names_it = |why: &str| why.contains("being created") && why.contains("corrupt");
    let refusals =
        || nodes.iter().flat_map(|n| n.ingester.refusing()).map(|(_, why)| why).collect::<Vec<_>>();
    until_async("the cause", || refusals().len() == 6 && refusals().iter().any(|why| names_it(why))).await;
    report(&outside, |r| r.problems.iter().any(|p| names_it(p))).await;
    let error = outside.shards.append(ShardId(0), batch("t", 1, 1, 0..1)).await.unwrap_err();
    assert!(names_it(&error.to_string()), "{error}");

    std::fs::remove_file(manifest).unwrap();
    until_async("started shards", || refusals().is_empty()).await;
    outside.write(0, 1, 1, 1).await;
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_to_a_silent_member_pauses_no_write() {
    let (_dir, setup, nodes, outside) = start(3).await;
    let group = |node: &Node| node.ingester.group(ShardId(0)).unwrap();
    let admin = RemoteAdmin::new(outside.discovery.clone(), outside.client.clone());
    let mut id = 1;
    let mut counts = Vec::new();
    // A pause would let through only the writes that precede it. A busy machine may need several attempts.
    while counts.last().is_none_or(|written| *written < 10) {
        assert!(counts.len() < 5, "writes during each transfer: {counts:?}");
        setup.links.mend();
        until_async("a leader", || nodes.iter().any(|n| group(n).is_leader())).await;
        let Some(at) = nodes.iter().position(|n| group(n).is_leader()) else { continue };
        let silent = nodes[(at + 1) % 3].id();
        setup.links.silence(silent);
        let mut written = 0;
        let write = async {
            loop {
                id += 1;
                let outcome = nodes[at].ingester.append(ShardId(0), batch("t", id, id as i64, 0..1)).await;
                written += usize::from(outcome.is_ok());
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::select! {
            outcome = admin.transfer_leadership(0, silent) => assert!(outcome.is_err()),
            _ = write => {}
        }
        counts.push(written);
    }
    for node in nodes {
        node.stop().await;
    }
}

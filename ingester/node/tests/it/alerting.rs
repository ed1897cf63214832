//! The replicated alerting state.

use std::sync::Arc;

use futures::future::join_all;
use sextant_cluster::{AlertingReplica, LocalAlerting};
use sextant_cluster_client::alerting::RemoteAlerting;
use sextant_kv::{KvError, Store};
use sextant_replication::{
    StoreOptions, Wal,
    metadata::{Command, MemberState},
};
use sextant_testkit::until_async;
use tempfile::TempDir;
use tokio::time::Duration;

use crate::support::{Node, Outside, Setup, sockets, start_all};

pub fn client(outside: &Outside) -> Store {
    Store::new(Arc::new(RemoteAlerting::new(outside.discovery.clone(), outside.client.clone())))
}

pub async fn put(store: &Store, key: &str, value: Vec<u8>) {
    for _ in 0..10 {
        let put = store.update(|_, transaction| {
            transaction.put(key, value.clone());
            Ok::<_, KvError>(())
        });
        if put.await.is_ok() {
            return;
        }
    }
    panic!("cannot write {key}");
}

pub async fn keys(store: Store) -> Vec<String> {
    store.sync().await.unwrap();
    store.view().scan("").map(|(key, _)| key.to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn it_survives_the_replacement_of_its_leader() {
    let dir = TempDir::new().unwrap();
    let (mut listeners, addresses) = sockets(4).await;
    let (spare, setup) = (listeners.pop().unwrap(), Setup::new(dir.path(), &addresses[..3]));
    let mut nodes = start_all(&setup, dir.path(), listeners).await;
    let outside = Outside::start(&setup.peers);
    outside.ready().await;
    assert!(keys(client(&outside)).await.is_empty());
    assert!(nodes.iter().all(|node| node.node.alerting_metrics().is_none()), "a read creates no group");

    let store = client(&outside);
    put(&store, "t/first", vec![1]).await;
    for round in 0..20 {
        put(&store, "t/large", vec![round; 50 << 10]).await;
    }
    let leads = |node: &Node| node.node.alerting_metrics().is_some_and(|m| m.leader == Some(node.id()));
    until_async("a leader", || nodes.iter().any(leads)).await;
    let leader = nodes.remove(nodes.iter().position(leads).unwrap_or(0));
    let remove = Command::SetMemberState { node: leader.id(), state: MemberState::Left };
    leader.kill().await;
    put(&store, "t/second", vec![2]).await;

    let new = Node::start(&setup, &dir.path().join("3"), spare).await;
    // If the removal came first, `voters` could be those of a joint configuration that needs both old members.
    let state = || outside.discovery.state().members.get(&new.id()).map(|member| member.state);
    until_async("the new member is active", || state() == Some(MemberState::Active)).await;
    outside.client.propose(&addresses, &remove, Duration::from_secs(30)).await.unwrap();
    let mut expected: Vec<_> = nodes.iter().chain([&new]).map(Node::id).collect();
    expected.sort();
    until_async("the new member votes", || new.node.alerting_metrics().is_some_and(|m| m.voters == expected))
        .await;
    // Otherwise the next loss could leave the metadata without a majority.
    until_async("the metadata has moved too", || {
        new.node.metadata_metrics().is_some_and(|m| m.voters == expected)
    })
    .await;
    nodes.remove(0).kill().await;
    put(&store, "t/third", vec![3]).await;
    assert_eq!(keys(client(&outside)).await, ["t/first", "t/large", "t/second", "t/third"]);
    for node in nodes.into_iter().chain([new]) {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_leaves_a_hung_leader_before_it_times_out() {
    const BELOW_THE_TIMEOUT: Duration = Duration::from_millis(4500);
    let dir = TempDir::new().unwrap();
    let (listeners, addresses) = sockets(3).await;
    let nodes = start_all(&Setup::new(dir.path(), &addresses), dir.path(), listeners).await;
    let outside = Outside::start(&addresses);
    outside.ready().await;
    let store = client(&outside);
    put(&store, "t/first", vec![1]).await;
    let has_three_voters = |node: &Node| node.node.alerting_metrics().is_some_and(|m| m.voters.len() == 3);
    until_async("the group can lose one", || nodes.iter().all(has_three_voters)).await;
    let leads = |node: &&Node| node.node.alerting_metrics().is_some_and(|m| m.leader == Some(node.id()));
    until_async("a leader", || nodes.iter().any(|node| leads(&node))).await;
    store.sync().await.unwrap();
    let frozen = nodes.iter().find(leads).unwrap_or(&nodes[0]).freeze().await;
    // Another client waits for the election. The first one still knows the old leader.
    put(&client(&outside), "t/second", vec![2]).await;
    let found = tokio::time::timeout(BELOW_THE_TIMEOUT, keys(store)).await;
    drop(frozen);
    for node in nodes {
        node.stop().await;
    }
    assert_eq!(found.unwrap(), ["t/first", "t/second"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_ingester_that_nothing_can_replace_is_not_removed() {
    let dir = TempDir::new().unwrap();
    let (listeners, addresses) = sockets(3).await;
    let mut nodes = start_all(&Setup::new(dir.path(), &addresses), dir.path(), listeners).await;
    let outside = Outside::start(&addresses);
    outside.ready().await;
    let store = client(&outside);
    put(&store, "t/first", vec![1]).await;
    let set = async |node, state| {
        let command = Command::SetMemberState { node, state };
        outside.client.propose(&addresses, &command, Duration::from_secs(60)).await
    };
    let answers = join_all(nodes.iter().map(|node| set(node.id(), MemberState::Left))).await;
    let refusals =
        answers.iter().filter(|a| a.as_ref().is_err_and(|e| e.to_string().contains("First add an ingester")));
    assert_eq!(refusals.count(), 3, "{answers:?}");
    nodes.remove(0).kill().await;
    let mistyped = set(nodes[0].id(), MemberState::Left).await.unwrap_err().to_string();
    assert!(mistyped.contains(&format!("`sextant ingester remove node-{}`", addresses[0])), "{mistyped}");
    put(&store, "t/second", vec![2]).await;
    assert_eq!(keys(store).await, ["t/first", "t/second"]);
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_replica_restores_a_checkpoint_and_the_entries_after_it() {
    let dir = TempDir::new().unwrap();
    let open = async || {
        let wal =
            Wal::open(StoreOptions { segment_bytes: 128 << 10, ..StoreOptions::new(dir.path()) }).unwrap();
        let replica = AlertingReplica::open_alone(wal.clone()).await.unwrap();
        (wal, Store::new(Arc::new(LocalAlerting(replica.clone()))), replica)
    };
    let (wal, store, replica) = open().await;
    assert!(keys(store.clone()).await.is_empty() && wal.groups().is_empty());
    for round in 0..20 {
        put(&store, "t/large", vec![round; 50 << 10]).await;
    }
    tokio::select! {
        () = replica.run_checkpoints() => {}
        () = until_async("the WAL shrinks", || wal.stats().segments <= 2) => {}
    }
    put(&store, "t/later", vec![1]).await;
    replica.shutdown().await;
    wal.close().unwrap();
    drop((wal, store, replica));
    let (_wal, store, _replica) = open().await;
    assert_eq!(keys(store.clone()).await, ["t/large", "t/later"]);
    assert_eq!(store.view().get("t/large").unwrap()[0], 19);
}

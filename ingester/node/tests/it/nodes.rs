//! Creating a cluster, losing a node, and replacing one.

use sextant_cluster_client::{Action, RemoteAdmin, Request, status};
use sextant_replication::metadata::{Command, MemberState};
use sextant_testkit::until_async;
use tokio::net::TcpListener;

use crate::support::{Node, Outside, Setup, sockets};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_make_one_cluster_and_outlive_each_other() {
    let dir = tempfile::tempdir().unwrap();
    let folder = |i: usize| dir.path().join(format!("node-{i}"));
    let (sockets, peers) = sockets(3).await;
    let setup = Setup::new(dir.path(), &peers);
    let outside = Outside::start(&peers);
    let mut nodes = Vec::new();
    for (i, socket) in sockets.into_iter().enumerate() {
        nodes.push(Node::start(&setup, &folder(i), socket).await);
    }
    outside.ready().await;
    for t in 0..20 {
        outside.write(t as u32 % 2, t as u128 + 1, t, t as usize).await;
        // The same again, as a retry would be.
        outside.write(t as u32 % 2, t as u128 + 1, t, t as usize).await;
    }
    assert_eq!(outside.read(0, 0).await, (0..20).step_by(2).collect::<Vec<i64>>());
    let seen = status::Report::collect(&outside.discovery, &outside.client).await.status;
    assert_eq!((seen.members.len(), seen.shards.len(), seen.replication), (3, 2, 3));
    assert!(seen.members.iter().all(|m| m.reachable && m.state == MemberState::Active && m.holds == 2));
    assert!(seen.metadata_leader.is_some());
    let preferred: std::collections::BTreeSet<_> = seen.shards.iter().map(|s| s.replicas[0]).collect();
    assert_eq!(preferred.len(), 2, "leaders are spread");

    // The leader of shard 0 crashes and restarts at the same address.
    let leader = seen.shards[0].leader.unwrap();
    let gone = nodes.iter().position(|n| n.id() == leader).unwrap();
    nodes.remove(gone).stop().await;
    for t in 20..40 {
        outside.write(t as u32 % 2, t as u128 + 1, t, t as usize).await;
    }
    assert_eq!(outside.read(0, 0).await.len(), 20);
    let admin = RemoteAdmin::new(outside.discovery.clone(), outside.client.clone());
    admin.flush(0).await.unwrap();
    admin.flush(1).await.unwrap();
    let socket = TcpListener::bind(&peers[gone]).await.unwrap();
    nodes.push(Node::start(&setup, &folder(gone), socket).await);
    let back = nodes.last().unwrap();
    assert_eq!(back.id(), leader, "the folder says who it is");
    let shard = sextant_shard::ShardId(0);
    until_async("the node that was away has what it missed", || {
        back.ingester.group(shard).is_some_and(|g| g.state_machine().head().epoch() == 2)
    })
    .await;
    outside.write(0, 1000, 1000, 1).await;
    let mut found = outside.read(1, 0).await;
    found.sort_unstable();
    assert!(found.is_empty() || found == (1..40).step_by(2).collect::<Vec<_>>(), "{found:?}");
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_node_gives_its_shards_to_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let (mut all, addresses) = sockets(4).await;
    let peers = addresses[..3].to_vec();
    let setup = Setup::new(dir.path(), &peers);
    let outside = Outside::start(&peers);
    let late = all.pop().unwrap();
    let mut nodes = Vec::new();
    for (i, socket) in all.into_iter().enumerate() {
        nodes.push(Node::start(&setup, &dir.path().join(format!("{i}")), socket).await);
    }
    outside.ready().await;
    for t in 0..10 {
        outside.write(t as u32 % 2, t as u128 + 1, t, t as usize).await;
    }
    nodes.push(Node::start(&setup, &dir.path().join("late"), late).await);
    let (old, new) = (nodes[0].id(), nodes[3].id());
    until_async("the new node is active", || {
        outside.discovery.state().members.get(&new).is_some_and(|m| m.state == MemberState::Active)
    })
    .await;
    let drain = Command::SetMemberState { node: old, state: MemberState::Draining };
    let within = std::time::Duration::from_secs(10);
    outside.client.propose(&outside.discovery.addresses(), &drain, within).await.unwrap();
    let mut t = 10;
    loop {
        outside.write(t as u32 % 2, t as u128 + 1, t, t as usize).await;
        t += 1;
        let state = outside.discovery.state();
        if state.members.get(&old).is_some_and(|m| m.state == MemberState::Left) {
            break;
        }
        assert!(t < 3000, "the drain does not end: {state:?}");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    let state = outside.discovery.state();
    assert!(state.shards.values().all(|s| s.replicas.len() == 3 && s.replicas.contains(&new)), "{state:?}");
    let left = status::Report::collect(&outside.discovery, &outside.client).await.left;
    assert_eq!(left, [format!("node-{}", addresses[0])]);
    let mut found = outside.read(0, 0).await;
    found.extend(outside.read(1, 0).await);
    found.sort_unstable();
    assert_eq!(found, (0..t).collect::<Vec<_>>());
    let metadata = |n: &Node| n.node.metadata_metrics();
    until_async("the metadata is on the new node and not on the old one", || {
        let voters = nodes[1..].iter().find_map(|n| {
            let m = metadata(n)?;
            (m.leader == Some(n.id())).then_some(m.voters)
        });
        voters.is_some_and(|v| v.len() == 3 && v.contains(&new) && !v.contains(&old))
    })
    .await;
    // A process that contacts the old node first, which no longer receives changes.
    let late = Outside::start(&addresses[..1]);
    until_async("a state", || late.discovery.state().revision > 0).await;
    let (name, holder) = ("a lease".to_owned(), "a test".to_owned());
    let claim = Command::Claim { name: name.clone(), holder, ttl_ms: 1000, now_ms: 1 };
    outside.client.propose(&outside.discovery.addresses(), &claim, within).await.unwrap();
    until_async("news", || late.discovery.state().leases.contains_key(&name)).await;
    let gone = nodes.remove(0);
    until_async("the old node's shards are closed", || gone.ingester.held().is_empty()).await;
    // As if it had missed the request to close a shard.
    let stray = Request::Shard { shard: 0, action: Action::Open };
    outside.client.call(&addresses[0], stray, within).await.unwrap();
    assert_eq!(gone.ingester.held().len(), 1);
    until_async("what its group has let go is closed", || gone.ingester.held().is_empty()).await;
    gone.stop().await;
    let admin = RemoteAdmin::new(outside.discovery.clone(), outside.client.clone());
    assert!(!admin.status(0).await.unwrap().voters.contains(&old));
    outside.write(0, 1_000_000, 1_000_000, 1).await;
    for node in nodes {
        node.stop().await;
    }
}

//! Three members over an in-process network: failover, catching up, and a leader whose entries were not committed.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use sextant_replication::{
    Bootstrap, Group, GroupId, GroupOptions, Handler as _, Member, Network, NoAnswer, NodeId, ProposeError,
    Reply, Request, Wal,
};
use sextant_testkit::until_async;

use crate::support::*;

/// Calls the other groups directly, unless either side is cut off.
#[derive(Default)]
struct Wires {
    groups: Mutex<BTreeMap<NodeId, Group<Recorder>>>,
    cut: Mutex<BTreeSet<NodeId>>,
}

struct Port {
    wires: Arc<Wires>,
    from: NodeId,
}

impl Port {
    fn reach(&self, to: NodeId) -> Result<Group<Recorder>, NoAnswer> {
        let cut = self.wires.cut.lock();
        if cut.contains(&to) || cut.contains(&self.from) {
            return Err(NoAnswer::Unreachable("cut off".to_owned()));
        }
        self.wires.groups.lock().get(&to).cloned().ok_or_else(|| NoAnswer::Unreachable("down".to_owned()))
    }
}

#[async_trait]
impl Network for Port {
    async fn send(&self, _: GroupId, to: NodeId, _: &Member, request: Request) -> Result<Reply, NoAnswer> {
        self.reach(to)?.handle(request).await
    }
}

struct Node {
    store: Wal,
    group: Group<Recorder>,
}

async fn start(wires: &Arc<Wires>, dir: &Path, id: NodeId) -> Node {
    start_with(wires, dir, id, None).await
}

async fn start_with(wires: &Arc<Wires>, dir: &Path, id: NodeId, election_timeout_ms: Option<u64>) -> Node {
    let member = |n: u64| (NodeId(n), Member { address: format!("node-{n}") });
    let bootstrap = match id {
        NodeId(1) => Bootstrap::Members((1..=3).map(member).collect()),
        _ => Bootstrap::Join,
    };
    let network = Arc::new(Port { wires: Arc::clone(wires), from: id });
    let group_options = GroupOptions {
        bootstrap,
        network,
        heartbeat_interval_ms: 50,
        election_timeout_ms,
        ..GroupOptions::default()
    };
    let store = Wal::open(options(&dir.join(id.to_string()))).unwrap();
    let group = Group::open(&store, GROUP, id, Arc::default(), group_options).await.unwrap();
    wires.groups.lock().insert(id, group.clone());
    Node { store, group }
}

/// Proposes at the leader. Retries only if the payload was certainly not applied.
async fn propose(nodes: &BTreeMap<NodeId, Node>, n: u64) {
    let mut is_in_doubt = false;
    for _ in 0..1000 {
        for node in nodes.values().filter(|node| node.group.is_leader()) {
            // An election may depose a leader that has taken the payload. The next one knows whether it counts.
            if is_in_doubt {
                if node.group.read_barrier().await.is_err() {
                    continue;
                }
                if node.group.state_machine().numbers().contains(&n) {
                    return;
                }
            }
            let proposal = node.group.propose(numbered(n, 300));
            match tokio::time::timeout(Duration::from_secs(10), proposal).await {
                Ok(Ok(_)) => return,
                Ok(Err(ProposeError::NotLeader { .. })) => {}
                Ok(Err(ProposeError::Unknown(_))) => is_in_doubt = true,
                other => panic!("payload {n}: {other:?}"),
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("nobody takes payload {n}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_agree_across_the_loss_of_the_leader() {
    let dir = tempfile::tempdir().unwrap();
    let wires = Arc::new(Wires::default());
    let mut nodes = BTreeMap::new();
    for id in [3, 2, 1].map(NodeId) {
        nodes.insert(id, start(&wires, dir.path(), id).await);
    }
    for n in 0..40 {
        propose(&nodes, n).await;
    }
    let leader = nodes.values().find(|n| n.group.is_leader()).unwrap().group.node();
    let follower = nodes.values().find(|n| !n.group.is_leader()).unwrap();
    until_async("a follower knows the leader", || follower.group.leader().is_some()).await;
    let (known, member) = follower.group.leader().unwrap();
    assert_eq!((known, member.address), (leader, format!("node-{leader}")));
    let refused = follower.group.propose("99 x".into()).await;
    assert!(
        matches!(&refused, Err(ProposeError::NotLeader { leader: Some((l, _)) }) if *l == leader),
        "{refused:?}"
    );

    // The leader is cut off with a payload that it cannot commit.
    wires.cut.lock().insert(leader);
    let orphan = tokio::spawn({
        let group = nodes[&leader].group.clone();
        async move { group.propose(numbered(900, 300)).await }
    });
    let orphan_log = nodes[&leader].group.clone();
    until_async("the orphan is in the old leader's log", || {
        let m = orphan_log.metrics();
        m.last_log.unwrap_or(0) > m.last_applied
    })
    .await;
    let old = nodes.remove(&leader).unwrap();
    for n in 40..80 {
        propose(&nodes, n).await;
    }
    // After it reconnects, it must discard its entry for those of the new leader.
    wires.cut.lock().clear();
    nodes.insert(leader, old);
    let outcome = orphan.await.unwrap();
    assert!(matches!(outcome, Err(ProposeError::NotLeader { .. } | ProposeError::Unknown(_))), "{outcome:?}");
    let expected: Vec<_> = (0..80).collect();
    for node in nodes.values() {
        until_async("all members have all", || node.group.state_machine().numbers() == expected).await;
    }

    // A member is down while the others continue and purge only entries that it has. Then it restarts with its disk.
    let away = nodes.values().find(|n| !n.group.is_leader()).unwrap().group.node();
    wires.groups.lock().remove(&away);
    let node = nodes.remove(&away).unwrap();
    close(node.store, node.group).await;
    for n in 80..120 {
        propose(&nodes, n).await;
    }
    nodes.insert(away, start(&wires, dir.path(), away).await);
    let expected: Vec<_> = (0..120).collect();
    for node in nodes.values() {
        until_async("the returned member has all", || node.group.state_machine().numbers() == expected).await;
    }

    // Each member makes its own checkpoint; everybody restarts.
    for node in nodes.values() {
        node.group.checkpoint(node.group.last_applied(), "120".into()).await.unwrap();
    }
    propose(&nodes, 120).await;
    for node in nodes.values() {
        until_async("all have the last", || node.group.state_machine().numbers().last() == Some(&120)).await;
    }
    wires.groups.lock().clear();
    for node in std::mem::take(&mut nodes).into_values() {
        close(node.store, node.group).await;
    }
    for id in [1, 2, 3].map(NodeId) {
        nodes.insert(id, start(&wires, dir.path(), id).await);
    }
    propose(&nodes, 121).await;
    for node in nodes.values() {
        until_async("restarted members agree", || node.group.state_machine().numbers() == [120, 121]).await;
    }
    wires.groups.lock().clear();
    for node in nodes.into_values() {
        close(node.store, node.group).await;
    }
}

/// Nodes 1 and 3 would wait an hour before they campaign. Only node 2 campaigns at once, and it lacks acknowledged entries.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_more_entries_leads_when_one_with_less_wants_to() {
    const HOUR_MS: u64 = 3_600_000;
    let dir = tempfile::tempdir().unwrap();
    let wires = Arc::new(Wires::default());
    let mut nodes = BTreeMap::new();
    for (id, timeout) in [(3, HOUR_MS), (2, 400), (1, HOUR_MS)] {
        nodes.insert(NodeId(id), start_with(&wires, dir.path(), NodeId(id), Some(timeout)).await);
    }
    propose(&nodes, 0).await;
    let leader = nodes.values().find(|n| n.group.is_leader()).unwrap().group.node();
    if leader == NodeId(2) {
        nodes[&leader].group.transfer_leadership(NodeId(1), Duration::from_secs(60)).await.unwrap();
    }
    let leader = if leader == NodeId(2) { NodeId(1) } else { leader };
    wires.cut.lock().insert(NodeId(2));
    propose(&nodes, 1).await;
    {
        let mut cut = wires.cut.lock();
        cut.clear();
        cut.insert(leader);
    }
    nodes.remove(&leader).unwrap();
    propose(&nodes, 2).await;
    let follower = nodes.values().find(|n| n.group.node() != NodeId(2)).unwrap();
    assert!(follower.group.is_leader());
    until_async("both have all", || nodes.values().all(|n| n.group.state_machine().numbers() == [0, 1, 2]))
        .await;
}

/// Its campaigns would otherwise depose the leader when it reconnects.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_cut_off_comes_back_without_an_election() {
    let dir = tempfile::tempdir().unwrap();
    let wires = Arc::new(Wires::default());
    let mut nodes = BTreeMap::new();
    for id in [3, 2, 1].map(NodeId) {
        nodes.insert(id, start(&wires, dir.path(), id).await);
    }
    propose(&nodes, 0).await;
    until_async("all have heard of it", || nodes.values().all(|n| n.group.last_applied() > 0)).await;
    let leader = nodes.values().find(|n| n.group.is_leader()).unwrap();
    let follower = nodes.values().find(|n| !n.group.is_leader()).unwrap();
    let term = leader.group.metrics().term;
    wires.cut.lock().insert(follower.group.node());
    // Five times the election timeout.
    tokio::time::sleep(Duration::from_secs(3)).await;
    propose(&nodes, 1).await;
    wires.cut.lock().clear();
    until_async("it has the last", || follower.group.state_machine().numbers() == [0, 1]).await;
    propose(&nodes, 2).await;
    assert_eq!((leader.group.metrics().term, follower.group.metrics().term), (term, term));
}

#[tokio::test]
async fn a_member_that_discarded_its_entries_neither_leads_nor_votes_without_them() {
    let dir = tempfile::tempdir().unwrap();
    let (store, group) = open(dir.path()).await;
    group.propose(numbered(1, 16)).await.unwrap();
    // The checkpoint says that this node is the only voter.
    group.checkpoint(group.last_applied(), "state".into()).await.unwrap();
    group.propose(numbered(2, 16)).await.unwrap();
    assert!(store.discard(GROUP).await.is_err(), "it is open");
    let (term, leader, last) = store.last_entry(GROUP).unwrap();
    group.shutdown().await;
    store.discard(GROUP).await.unwrap();
    assert_eq!(store.stats().pinned_by, None);
    close(store, group).await;

    let (store, group) = open(dir.path()).await;
    assert!(!group.is_leader());
    for (index, is_granted) in [(last - 1, false), (last, true)] {
        let log_id = openraft::LogId::new(openraft::CommittedLeaderId::new(term, leader), index);
        let request =
            openraft::raft::VoteRequest::new(openraft::Vote::new(term + 1, NodeId(2)), Some(log_id));
        let reply = group
            .handle(Request::Ballot(sextant_replication::BallotRequest { request, hand_over: false }))
            .await;
        assert_eq!(matches!(&reply, Ok(Reply::Ballot(reply)) if reply.vote_granted), is_granted, "{reply:?}");
    }
    close(store, group).await;
}

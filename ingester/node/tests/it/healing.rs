//! Real Raft groups through the loss of a zone, a disk, a majority and every volume.

use std::{collections::BTreeMap, time::Duration};

use sextant_cluster_client::{
    RemoteAdmin, layout, message::RepairRequest, recovery::Recovery, status::FindingKind,
};
use sextant_model::TenantId;
use sextant_replication::{
    GroupId,
    metadata::{Command, MemberState},
};
use sextant_shard::{LayoutChange, ShardClient, ShardId};
use sextant_testkit::{eventually_async, until_async};
use tokio::net::TcpListener;

use crate::{
    alerting::{client, keys, put},
    health::report,
    support::{Node, Outside, Setup, batch, sockets},
};

async fn retry<T, E: ToString>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    eventually_async(async || attempt().await.map_err(|error| error.to_string())).await
}

/// Ingester `i` is in zone `zones[i]`.
struct Cluster {
    dir: tempfile::TempDir,
    setup: Setup,
    zones: &'static str,
    addresses: Vec<String>,
    nodes: BTreeMap<usize, Node>,
    outside: Outside,
}

impl Cluster {
    async fn start(zones: &'static str, peers: usize, replication: u32) -> Self {
        let (dir, addresses) = (tempfile::tempdir().unwrap(), sockets(zones.len()).await.1);
        let setup = Setup { replication, ..Setup::new(dir.path(), &addresses[..peers]) };
        let outside = Outside::start(&setup.peers);
        let mut cluster = Self { dir, setup, zones, addresses, nodes: BTreeMap::new(), outside };
        cluster.run(0..zones.len(), "first").await;
        cluster.outside.ready().await;
        put(&client(&cluster.outside), "t/first", vec![1]).await;
        cluster.until_whole().await;
        cluster.write(1).await;
        cluster
    }

    async fn run(&mut self, ingesters: impl IntoIterator<Item = usize>, volume: &str) {
        for i in ingesters {
            let setup = Setup { zone: self.zones[i..=i].to_owned(), ..self.setup.clone() };
            let socket = retry(async || TcpListener::bind(&self.addresses[i]).await).await;
            self.nodes
                .insert(i, Node::start(&setup, &self.dir.path().join(format!("{volume}-{i}")), socket).await);
        }
    }

    async fn kill(&mut self, ingesters: impl IntoIterator<Item = usize>) {
        for i in ingesters {
            self.nodes.remove(&i).unwrap().kill().await;
        }
    }

    async fn until_whole(&self) {
        report(&self.outside, |r| {
            let is_member = |node: &Node| r.status.members.iter().any(|m| m.node == node.id());
            let has_metadata = |node: &Node| node.node.metadata_metrics().is_some_and(|m| m.leader.is_some());
            self.nodes.values().all(|node| is_member(node) && has_metadata(node))
                && r.status.moving.is_empty()
                && r.redundancy.as_ref().is_some_and(|r| r.findings.is_empty())
        })
        .await;
    }

    async fn until_found(&self, kind: FindingKind) -> String {
        let worst =
            |r: &sextant_cluster_client::status::Report| r.redundancy.as_ref()?.findings.first().cloned();
        worst(&report(&self.outside, |r| worst(r).is_some_and(|f| f.kind == kind)).await).unwrap().summary
    }

    async fn until_barred(&self, i: usize) {
        let node = &self.nodes[&i];
        let says_so =
            || node.node.obstacles().iter().any(|(_, why)| why.contains("Empty its data directory"));
        until_async("it stays out", || says_so() && node.node.metadata().is_none()).await;
        assert!(node.ingester.held().is_empty() && node.node.alerting_metrics().is_none());
    }

    /// One sample at `t` in each shard, retried as a client would.
    async fn write(&self, t: i64) {
        for shard in [0, 1] {
            let body = batch("t", t as u128, t, 0..1);
            retry(async || self.outside.shards.append(ShardId(shard), body.clone()).await).await;
        }
    }

    /// Fills a few WAL segments with another tenant's rows.
    async fn fill(&self, shard: u32, from: i64) {
        let written = || self.nodes.values().map(|node| node.ingester.wal().stats().record_bytes).max();
        for t in (from..).take_while(|_| written() < Some(450 << 10)) {
            let body = batch("filler", t as u128, t, 0..1500);
            retry(async || {
                let leader = &self.nodes[&self.leader(shard).await];
                leader.ingester.append(ShardId(shard), body.clone()).await
            })
            .await;
        }
    }

    async fn leader(&self, shard: u32) -> usize {
        let leads = |node: &Node| node.ingester.group(ShardId(shard)).is_some_and(|group| group.is_leader());
        retry(async || self.nodes.iter().find(|(_, n)| leads(n)).map(|(i, _)| *i).ok_or("no leader")).await
    }

    async fn flush(&self, shard: u32) {
        RemoteAdmin::new(self.outside.discovery.clone(), self.outside.client.clone())
            .flush(shard)
            .await
            .unwrap();
    }

    async fn covered(&self, shard: u32) -> u64 {
        self.setup.manifests().refresh(&TenantId::new("t").unwrap()).await.unwrap().covered(ShardId(shard))
    }

    async fn set(&self, i: usize, state: MemberState) {
        let command = Command::SetMemberState { node: self.nodes[&i].id(), state };
        let within = Duration::from_secs(30);
        retry(async || self.outside.client.propose(&self.addresses, &command, within).await).await;
    }

    async fn recover(&self) -> Recovery {
        let Outside { discovery, client, .. } = &self.outside;
        retry(async || {
            let recovery = Recovery::preview(discovery, client).await?;
            recovery.run(discovery, client).await.map(|()| recovery)
        })
        .await
    }

    async fn stop(mut self) {
        self.kill(Vec::from_iter(self.nodes.keys().copied())).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_zone_of_all_peers_is_lost_and_its_replacements_join_the_survivors() {
    let mut cluster = Cluster::start("aabbcc", 2, 3).await;
    cluster.kill([0, 1]).await;
    cluster.write(2).await;
    put(&client(&cluster.outside), "t/second", vec![2]).await;
    assert!(cluster.until_found(FindingKind::ZoneLost).await.contains("zone a"));
    cluster.run([0, 1], "second").await;
    cluster.until_whole().await;
    cluster.kill([2, 3]).await;
    assert_eq!([cluster.outside.read(0, 0).await, cluster.outside.read(1, 0).await], [[1, 2]; 2]);
    assert_eq!(keys(client(&cluster.outside)).await, ["t/first", "t/second"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_ingester_is_replaced_and_joins_again_when_it_returns() {
    let mut cluster = Cluster::start("aaaa", 3, 3).await;
    let silent = cluster.leader(0).await;
    cluster.kill([silent]).await;
    cluster.nodes.values().for_each(|node| node.node.set_replace_after(Duration::from_secs(2)));
    cluster.until_whole().await;
    cluster.run([silent], "first").await;
    cluster.until_whole().await;
    // A mistaken removal can be taken back.
    cluster.set(silent, MemberState::Left).await;
    cluster.set(silent, MemberState::Active).await;
    cluster.until_whole().await;
    assert_eq!(cluster.outside.read(0, 0).await, [1]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_full_disk_hands_over() {
    let cluster = Cluster::start("abc", 3, 3).await;
    let sick = &cluster.nodes[&cluster.leader(0).await];
    sick.gate.fail("log.allocate");
    cluster.fill(0, 100).await;
    assert!(cluster.until_found(FindingKind::IngesterSick).await.contains("disk"));
    cluster.write(2).await;
    assert_eq!(cluster.outside.read(0, 0).await, [1, 2]);
    sick.gate.open();
    cluster.until_whole().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flush_continues_under_the_next_leader() {
    let mut cluster = Cluster::start("abc", 3, 3).await;
    cluster.nodes.values().for_each(|node| node.gate.close("flush.after_upload"));
    let admin = RemoteAdmin::new(cluster.outside.discovery.clone(), cluster.outside.client.clone());
    let flush = tokio::spawn(async move { admin.flush(0).await });
    let held = || cluster.nodes.iter().find(|(_, node)| node.gate.is_held()).map(|(i, _)| *i);
    let first = retry(async || held().ok_or("no upload")).await;
    cluster.kill([first]).await;
    cluster.nodes.values().for_each(|node| node.gate.open());
    flush.await.unwrap().unwrap();
    assert!(cluster.covered(0).await > 0);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_moved_replica_frees_its_wal_and_can_move_back() {
    let cluster = Cluster::start("aa", 1, 1).await;
    cluster.fill(0, 100).await;
    let first = cluster.leader(0).await;
    cluster.set(first, MemberState::Draining).await;
    let wal = cluster.nodes[&first].ingester.wal().clone();
    until_async("the entries are discarded", || wal.last_entry(GroupId(0)).is_none()).await;
    drop(wal);
    cluster.write(2).await;
    cluster.set(first, MemberState::Active).await;
    cluster.set(1 - first, MemberState::Draining).await;
    until_async("it has moved back", || cluster.nodes[&(1 - first)].ingester.held().is_empty()).await;
    assert_eq!(cluster.outside.read(0, 0).await, [1, 2]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_a_drain_does_not_undo_an_activation() {
    let cluster = Cluster::start("aaaa", 3, 1).await;
    let spare_state = || {
        let states = cluster.nodes.values().filter_map(|node| Some(node.node.metadata()?.state()));
        states.max_by_key(|state| state.revision).unwrap().members[&cluster.nodes[&3].id()].state
    };
    cluster.set(3, MemberState::Draining).await;
    until_async("it has no vote", || spare_state() == MemberState::Left).await;
    // The planner ends such a drain in its next round, while a slow disk holds up the activation.
    for attempt in 0..20 {
        cluster.set(3, MemberState::Draining).await;
        cluster.nodes.values().for_each(|node| node.gate.close("log.sync"));
        tokio::join!(cluster.set(3, MemberState::Active), async {
            tokio::time::sleep(Duration::from_millis(150)).await;
            cluster.nodes.values().for_each(|node| node.gate.open());
        });
        // This changes nothing, but is applied after whatever the planner has proposed.
        cluster.set(0, MemberState::Active).await;
        assert_eq!(spare_state(), MemberState::Active, "attempt {attempt}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_survivor_recovers_every_group_and_the_old_majority_stays_out() {
    let mut cluster = Cluster::start("abc", 3, 3).await;
    assert_eq!(cluster.recover().await, Recovery::default());
    report(&cluster.outside, |r| {
        r.status.shards.iter().all(|s| s.lag.len() == 2 && s.lag.values().all(|lag| *lag == 0))
    })
    .await;
    cluster.kill([2]).await;
    let store = client(&cluster.outside);
    put(&store, "t/lost", vec![2]).await;
    cluster.write(2).await;
    cluster.flush(1).await;
    let (epoch, covered) = (cluster.outside.shards.epoch(ShardId(0)), cluster.covered(1).await);
    cluster.kill([0, 1]).await;
    cluster.run([2], "first").await;
    until_async("open shards", || cluster.nodes[&2].ingester.held().len() == 2).await;
    cluster.until_found(FindingKind::MajorityLost).await;

    let recovery = cluster.recover().await;
    assert_eq!((recovery.groups.len(), recovery.barred.len()), (4, 2), "{recovery}");
    cluster.write(3).await;
    assert_eq!(cluster.outside.read(0, 0).await, [1, 3]);
    assert_eq!(cluster.outside.read(1, covered).await, [3], "what the others flushed is not flushed again");
    assert!(cluster.outside.shards.epoch(ShardId(0)) > epoch + 1000);
    put(&client(&cluster.outside), "t/new", vec![3]).await;
    assert_eq!(keys(store).await, ["t/first", "t/new"]);

    // Only the bucket can tell them.
    cluster.kill([2]).await;
    cluster.run([0, 1], "first").await;
    cluster.until_barred(0).await;
    cluster.until_barred(1).await;
    cluster.kill([0, 1]).await;
    cluster.run([2], "first").await;
    cluster.run([0, 1], "second").await;
    cluster.until_whole().await;
    cluster.kill([2]).await;
    cluster.flush(1).await;
    assert!(cluster.covered(1).await > covered);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_misses_a_member_stops_the_other_side_from_recovering() {
    let mut cluster = Cluster::start("aaa", 3, 3).await;
    cluster.kill([2]).await;
    until_async("a heartbeat", || cluster.setup.objects.join("cluster/heartbeat").exists()).await;
    let (request, within) = (RepairRequest::ConfirmNoLeader, Duration::from_secs(60));
    let refusal = retry(async || {
        cluster.outside.client.repair(&cluster.addresses[0], &request, within).await.err().ok_or("allowed")
    })
    .await;
    assert!(refusal.to_string().contains("only cut off"), "{refusal}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_peers_wait_for_a_member_that_is_down() {
    let mut cluster = Cluster::start("aaa", 1, 3).await;
    let record = cluster.setup.objects.join("cluster/record");
    until_async("the record", || std::fs::read_to_string(&record).unwrap().contains(&cluster.addresses[2]))
        .await;
    cluster.kill(0..3).await;
    cluster.run([0], "second").await;
    let waits =
        || cluster.nodes[&0].node.obstacles().iter().any(|(_, why)| why.contains("may still have data"));
    until_async("it waits", waits).await;
    cluster.run([1, 2], "first").await;
    cluster.until_whole().await;
    assert_eq!(cluster.outside.read(0, 0).await, [1]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_without_any_replica_is_recovered_from_the_bucket() {
    let mut cluster = Cluster::start("aaa", 3, 1).await;
    cluster.flush(0).await;
    cluster.write(2).await;
    cluster.kill([cluster.leader(0).await]).await;
    let recovery = cluster.recover().await;
    assert!(recovery.to_string().starts_with("shard 0: is rebuilt from the bucket"), "{recovery}");
    cluster.write(3).await;
    assert_eq!(cluster.outside.read(0, cluster.covered(0).await).await, [3]);
    assert_eq!(cluster.outside.read(1, 0).await, [1, 2, 3]);
    cluster.flush(0).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_processes_follow_a_cluster_that_is_created_again() {
    let mut cluster = Cluster::start("abc", 3, 3).await;
    let (discovery, store) = (cluster.outside.discovery.clone(), client(&cluster.outside));
    let grow = LayoutChange { tenant: None, shards: 3 };
    layout::request(&discovery, &cluster.outside.client, &grow, Duration::ZERO).await.unwrap();
    let record = || std::fs::read_to_string(cluster.setup.objects.join("cluster/record")).unwrap();
    let layout = || layout::of(&discovery.state()).unwrap();
    until_async("the layout", || {
        !layout().is_pending() && record().contains(&serde_json::to_string(&layout()).unwrap())
    })
    .await;
    let (before, epoch) = (layout(), cluster.outside.shards.epoch(ShardId(0)));
    store.sync().await.unwrap();

    cluster.kill(0..3).await;
    cluster.run(0..3, "second").await;
    cluster.until_whole().await;
    assert_eq!(layout(), before);
    cluster.write(2).await;
    assert_eq!(cluster.outside.read(0, 0).await, [2]);
    assert!(cluster.outside.shards.epoch(ShardId(0)) > epoch + 1000);
    // This takes the revision that the old copy has.
    put(&client(&cluster.outside), "t/new", vec![1]).await;
    assert_eq!(keys(store).await, ["t/new"]);

    cluster.kill([0, 1]).await;
    cluster.run([0, 1], "first").await;
    cluster.until_barred(0).await;
    cluster.until_barred(1).await;
    cluster.stop().await;
}

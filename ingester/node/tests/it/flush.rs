//! Loses a shard's leader at every step of a flush, and checks that the next leader completes it. Every acknowledged
//! row is found exactly once throughout, and each generation becomes one block per tenant.

mod partitions;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::SeqCst},
    },
    time::Duration,
};

use sextant_ingester::FlushError;
use sextant_model::{ErrorClass, ScopedTenant, SeriesSet, TenantId};
use sextant_proto::SelectLimits;
use sextant_replication::metadata::{Command, MemberState};
use sextant_shard::{SelectRequest, ShardClient, ShardError, ShardId};
use sextant_storage::{BlockCache, BlockId, Manifest, Manifests, ReadStats};
use sextant_storage_metrics::{BlockReader, BlockSelect};
use sextant_testkit::until_async;
use tokio::{net::TcpListener, task::JoinHandle};

use crate::support::{Node, Outside, Setup, batch, sockets, start_all};

const STEPS: [&str; 6] = [
    "flush.before_seal",
    "flush.after_seal",
    "flush.after_upload",
    "flush.after_manifest",
    "flush.after_flushed",
    "flush.after_checkpoint",
];

/// Two, so that a held leader has flushed only part of a generation.
const TENANTS: [&str; 2] = ["a", "b"];
const SHARD: ShardId = ShardId(0);
/// Series of each write.
const SERIES: usize = 3;

fn tenant(id: &str) -> ScopedTenant {
    TenantId::new(id).unwrap().unrestricted()
}

/// The number of copies of each sample, by series and timestamp.
type Found = BTreeMap<(String, i64), usize>;

fn count(set: &SeriesSet, found: &mut Found) {
    for (i, labels) in set.labels.iter().enumerate() {
        for &t in set.floats(i).0 {
            *found.entry((labels.to_string(), t)).or_default() += 1;
        }
    }
}

/// Reads as a query does: one manifest version, its blocks, and the shard's head after the covered position.
struct Reader {
    outside: Outside,
    manifests: Manifests,
    cache: Arc<BlockCache>,
    /// Counts of started and acknowledged writes. Their timestamps start at 1.
    begun: AtomicI64,
    acknowledged: AtomicI64,
}

impl Reader {
    async fn blocks(&self, id: &str, found: &mut Found) -> Arc<Manifest> {
        let tenant = tenant(id);
        let manifest = self.manifests.refresh(&tenant).await.unwrap();
        for meta in &manifest.blocks {
            let (store, meta) = (self.manifests.store().clone(), Arc::new(meta.clone()));
            let block =
                BlockReader::open(store, &tenant, meta, &[], self.cache.clone(), &ReadStats::default())
                    .await
                    .unwrap();
            let all = BlockSelect::new(vec![], i64::MIN, i64::MAX);
            count(&block.select(&all, &ReadStats::default()).await.unwrap(), found);
        }
        manifest
    }

    /// Counts the copies of each row of a tenant. If a flush has made the manifest stale, retries with the newest, as
    /// queriers do.
    async fn rows(&self, id: &str) -> Found {
        loop {
            let mut found = Found::new();
            let manifest = self.blocks(id, &mut found).await;
            let request = SelectRequest {
                tenant: tenant(id),
                matchers: vec![],
                start: i64::MIN,
                end: i64::MAX,
                after: manifest.covered(SHARD),
                limits: SelectLimits::default(),
            };
            match self.outside.shards.select(SHARD, request).await {
                Ok(set) => count(&set, &mut found),
                Err(ShardError::StaleManifest(_)) => continue,
                Err(e) => panic!("tenant {id}: {e}"),
            }
            return found;
        }
    }

    /// Every previously acknowledged write is found once, and nothing is found that was never written.
    async fn check(&self, what: &str) {
        let acknowledged = self.acknowledged.load(SeqCst);
        for id in TENANTS {
            let found = self.rows(id).await;
            let begun = self.begun.load(SeqCst);
            let twice: Vec<_> = found.iter().filter(|(_, n)| **n != 1).collect();
            assert!(twice.is_empty(), "{what}: tenant {id} has rows more than once: {twice:?}");
            let mut times = BTreeMap::<i64, usize>::new();
            found.keys().for_each(|(_, t)| *times.entry(*t).or_default() += 1);
            let missing: Vec<_> = (1..=acknowledged).filter(|t| times.get(t) != Some(&SERIES)).collect();
            assert!(missing.is_empty(), "{what}: tenant {id} lacks {missing:?} of {acknowledged}");
            assert!(times.keys().all(|t| (1..=begun).contains(t)), "{what}: {times:?}");
        }
    }
}

/// A cluster with one shard.
struct Bench {
    dir: tempfile::TempDir,
    setup: Setup,
    nodes: Vec<Node>,
    reader: Arc<Reader>,
    /// Reads continuously.
    queries: JoinHandle<()>,
}

/// A leader that is blocked in the middle of its flush.
struct Held {
    at: usize,
    flush: JoinHandle<Result<(), FlushError>>,
}

impl Bench {
    async fn start(nodes: usize, replication: u32) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (sockets, peers) = sockets(nodes).await;
        let flush_log_bytes = partitions::FLUSH_LOG_BYTES;
        let setup = Setup { shards: 1, replication, flush_log_bytes, ..Setup::new(dir.path(), &peers) };
        let nodes = start_all(&setup, dir.path(), sockets).await;
        let outside = Outside::start(&peers);
        outside.ready().await;
        let reader = Arc::new(Reader {
            outside,
            manifests: setup.manifests(),
            cache: BlockCache::new(1 << 20),
            begun: AtomicI64::new(0),
            acknowledged: AtomicI64::new(0),
        });
        let of_task = reader.clone();
        let queries = tokio::spawn(async move {
            loop {
                of_task.check("a query all the while").await;
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        Self { dir, setup, nodes, reader, queries }
    }

    fn folder(&self, i: usize) -> PathBuf {
        self.dir.path().join(i.to_string())
    }

    /// Writes a few rows of every tenant; each is acknowledged when this returns.
    async fn write(&self) {
        for _ in 0..2 {
            let t = self.reader.begun.fetch_add(1, SeqCst) + 1;
            for (k, id) in (1u128..).zip(TENANTS) {
                let batch = batch(id, k << 64 | t as u128, t, 0..SERIES);
                let outcome = self.reader.outside.shards.append(SHARD, batch).await.unwrap();
                assert!(outcome.refused.is_empty());
            }
            self.reader.acknowledged.store(t, SeqCst);
        }
    }

    /// The shard's leader, other than the given node.
    async fn leader(&self, but: Option<usize>) -> usize {
        let leads = |i: &usize| {
            Some(*i) != but && self.nodes[*i].ingester.group(SHARD).is_some_and(|g| g.is_leader())
        };
        let mut leader = None;
        until_async("a leader", || {
            leader = (0..self.nodes.len()).find(leads);
            leader.is_some()
        })
        .await;
        leader.unwrap()
    }

    /// Starts a flush on the leader, and returns once it is blocked at a step.
    async fn hold_at(&self, step: &'static str) -> Held {
        loop {
            let at = self.leader(None).await;
            let node = &self.nodes[at];
            node.gate.close(step);
            let ingester = node.ingester.clone();
            let flush = node.spawn(async move { ingester.flush_shard(SHARD).await });
            until_async("the step", || node.gate.is_held() || flush.is_finished()).await;
            if node.gate.is_held() {
                return Held { at, flush };
            }
            // It was no longer the leader.
            node.gate.open();
            assert!(flush.await.unwrap().is_err(), "a flush went past {step}");
        }
    }

    /// Flushes on the leader, which must not be the given node. Afterwards all acknowledged rows are in blocks.
    async fn flush(&self, but: Option<usize>) {
        let acknowledged = self.reader.acknowledged.load(SeqCst) as usize;
        loop {
            let node = &self.nodes[self.leader(but).await];
            let ingester = node.ingester.clone();
            match node.spawn(async move { ingester.flush_shard(SHARD).await }).await.unwrap() {
                Ok(()) => break,
                Err(e) => assert_eq!(e.class(), ErrorClass::Unavailable, "{e}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        for id in TENANTS {
            let mut found = Found::new();
            self.reader.blocks(id, &mut found).await;
            assert_eq!(found.len(), acknowledged * SERIES, "tenant {id}'s rows in blocks");
        }
    }

    /// Resumes a blocked leader's flush. It may fail, but not with an error that needs an operator.
    async fn let_go(&self, held: Held) {
        self.nodes[held.at].gate.open();
        if let Err(e) = held.flush.await.unwrap() {
            assert_eq!(e.class(), ErrorClass::Unavailable, "{e}");
        }
    }

    /// All members have the same generations, and each of these is one block per tenant.
    async fn check_blocks(&self, what: &str) {
        let epoch = |n: &Node| n.ingester.group(SHARD).map(|g| g.state_machine().head().epoch());
        let mut seals = 0;
        until_async("the same generations everywhere", || {
            let mut all: Vec<_> = self.nodes.iter().filter_map(epoch).collect();
            all.dedup();
            seals = all[0] as usize - 1;
            all.len() == 1
        })
        .await;
        for id in TENANTS {
            let manifest = self.reader.manifests.refresh(&tenant(id)).await.unwrap();
            let mut ranges: Vec<_> = manifest.blocks.iter().flat_map(|b| &b.log).collect();
            ranges.sort_by_key(|r| r.to);
            assert!(ranges.windows(2).all(|r| r[0].to < r[1].from), "{what}: {ranges:?}");
            assert_eq!(manifest.blocks.len(), seals, "{what}: blocks of tenant {id} for as many seals");
            assert_eq!(ranges.len(), seals, "{what}");
        }
    }

    async fn stop(self) {
        self.reader.check("at the end").await;
        assert!(!self.queries.is_finished(), "{:?}", self.queries.await);
        self.queries.abort();
        for node in self.nodes {
            node.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flush_is_completed_when_its_leader_hands_over() {
    let bench = Bench::start(3, 3).await;
    for step in STEPS {
        bench.write().await;
        let held = bench.hold_at(step).await;
        let group = bench.nodes[held.at].ingester.group(SHARD).unwrap();
        let next = bench.nodes[(held.at + 1) % 3].id();
        group.transfer_leadership(next, Duration::from_secs(30)).await.unwrap();
        bench.write().await;
        bench.flush(Some(held.at)).await;
        bench.write().await;
        bench.let_go(held).await;
        bench.reader.check(step).await;
        bench.check_blocks(step).await;
    }
    bench.stop().await;
}

/// The old leader still considers itself the leader and reaches the object store, while another is elected.
async fn cut_off(old_goes_on_first: bool) {
    let bench = Bench::start(3, 3).await;
    for step in STEPS {
        bench.write().await;
        let held = bench.hold_at(step).await;
        let old = held.at;
        bench.setup.links.cut(bench.nodes[old].id());
        bench.write().await;
        if old_goes_on_first {
            bench.let_go(held).await;
            bench.flush(Some(old)).await;
        } else {
            bench.flush(Some(old)).await;
            bench.let_go(held).await;
        }
        bench.write().await;
        bench.reader.check(step).await;
        bench.setup.links.mend();
        bench.check_blocks(step).await;
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_was_cut_off_adds_nothing_to_what_the_next_one_has_flushed() {
    cut_off(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_cut_off_may_flush_before_the_next_one_does() {
    cut_off(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flush_is_completed_when_its_leader_ends_and_comes_back() {
    let mut bench = Bench::start(3, 3).await;
    for step in STEPS {
        bench.write().await;
        let Held { at, flush } = bench.hold_at(step).await;
        bench.nodes.remove(at).kill().await;
        assert!(flush.await.unwrap_err().is_cancelled());
        bench.write().await;
        bench.flush(None).await;
        bench.write().await;
        let socket = TcpListener::bind(&bench.setup.peers[at]).await.unwrap();
        let back = Node::start(&bench.setup, &bench.folder(at), socket).await;
        bench.nodes.insert(at, back);
        bench.reader.check(step).await;
        bench.check_blocks(step).await;
    }
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flush_is_completed_when_its_shard_moves_away() {
    let bench = Bench::start(4, 3).await;
    bench.write().await;
    let held = bench.hold_at("flush.after_upload").await;
    let (node, outside) = (bench.nodes[held.at].id(), &bench.reader.outside);
    until_async("four members", || outside.discovery.state().members.len() == 4).await;
    let drain = Command::SetMemberState { node, state: MemberState::Draining };
    outside.client.propose(&outside.discovery.addresses(), &drain, Duration::from_secs(30)).await.unwrap();
    until_async("another replica in its place", || {
        let state = outside.discovery.state();
        state.shards[&SHARD.0].replicas.iter().all(|r| *r != node)
    })
    .await;
    bench.write().await;
    bench.flush(Some(held.at)).await;
    bench.write().await;
    bench.let_go(held).await;
    until_async("the node has left", || {
        let state = outside.discovery.state();
        state.members.get(&node).is_some_and(|m| m.state == MemberState::Left)
    })
    .await;
    bench.check_blocks("a shard that moved").await;
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_shrinks_behind_a_flush_on_every_member() {
    let bench = Bench::start(3, 3).await;
    let segments = |n: &Node| n.ingester.wal().stats().segments;
    for t in (0..1000).take_while(|_| bench.nodes.iter().any(|n| segments(n) <= 3)) {
        bench.reader.outside.shards.append(SHARD, batch("c", t as u128 + 1, t, 0..2000)).await.unwrap();
    }
    assert!(bench.nodes.iter().all(|n| segments(n) > 3));
    bench.flush(None).await;
    // The metadata has entries in the first segment, too.
    until_async("a short log", || bench.nodes.iter().all(|n| segments(n) <= 2)).await;
    bench.stop().await;
}

/// All objects of the tenants' blocks in flush order, and the manifests without cluster-specific fields. Ids contain a
/// time and random bits, and WAL positions count Raft's own entries, one per election.
async fn stored(bench: &Bench) -> BTreeMap<String, Vec<u8>> {
    let mut all = BTreeMap::new();
    for id in TENANTS {
        let mut manifest = (*bench.reader.manifests.refresh(&tenant(id)).await.unwrap()).clone();
        let blocks = bench.setup.objects.join("tenants").join(id).join("metrics/blocks");
        assert_eq!(std::fs::read_dir(&blocks).unwrap().count(), manifest.blocks.len(), "no orphans");
        manifest.commit.clear();
        manifest.covered.clear();
        manifest.blocks.sort_by_key(|b| b.seq);
        for (n, block) in manifest.blocks.iter_mut().enumerate() {
            for object in std::fs::read_dir(blocks.join(block.id.to_string())).unwrap() {
                let path = object.unwrap().path();
                let name = path.file_name().unwrap().to_string_lossy();
                all.insert(format!("{id} {n} {name}"), std::fs::read(&path).unwrap());
            }
            block.id = "00000000000000000000000000".parse::<BlockId>().unwrap();
            block.log.clear();
        }
        all.insert(format!("{id} manifest"), manifest.encode().unwrap());
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_replica_and_three_leave_the_same_bytes_in_the_object_store() {
    let mut all = Vec::new();
    for replication in [1, 3] {
        let bench = Bench::start(3, replication).await;
        for _ in 0..3 {
            bench.write().await;
            bench.flush(None).await;
        }
        all.push(stored(&bench).await);
        bench.stop().await;
    }
    let names = |i: usize| all[i].iter().map(|(name, b)| (name, b.len())).collect::<Vec<_>>();
    assert_eq!(names(0), names(1));
    assert!(all[0].len() > 2 * 3 * 3, "{:?}", names(0));
    assert!(all[0] == all[1], "objects of the same size differ");
}

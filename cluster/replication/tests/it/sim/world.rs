//! One simulated cluster: its nodes, network, invariants, and event trace.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt::Write as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use object_store::memory::InMemory;
use parking_lot::Mutex;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use sextant_replication::{Bootstrap, Group, GroupId, GroupOptions, Member, NodeId, StoreOptions, Wal};
use tokio::time::Instant;

use super::{
    disk::{Crash, Machine},
    flusher::{Flusher, Step},
    ledger::{Ledger, Rules},
    network::{Receiver, SimNetwork, Wires},
    readers::Rows,
};

/// The groups of each node, which share its WAL. The first one's checkpoints hold its whole state, like those of the
/// cluster's metadata. The second is a shard, whose rows move into blocks.
pub const LEDGER: usize = 0;
pub const SHARD: usize = 1;
pub const GROUPS: [GroupId; 2] = [GroupId(3), GroupId(4)];
pub const HEARTBEAT_MS: u64 = 100;
/// The smallest, so that a short run uses many.
const SEGMENT_BYTES: u32 = 32 << 10;
/// Proposals are rejected above this many segments.
const SEGMENTS_MAX: u64 = 16;
/// Tasks that drive the cluster have distinct time slots modulo this period, so their wake-up order never matters.
const SLOTS: u64 = 32;
/// Lines of the trace that are kept for a report.
const KEPT_LINES: usize = 400;

macro_rules! counts {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        /// What happened in a run, or in many.
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        pub struct Counts { $($(#[$doc])* pub $name: u64),* }

        impl Counts {
            pub fn add(&mut self, other: &Self) {
                $(self.$name += other.$name;)*
            }

            /// The name and value of each counter.
            pub fn list(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($name), self.$name)),*]
            }
        }
    };
}

counts! {
    simulated_seconds,
    messages,
    lost,
    doubled,
    cuts,
    process_crashes,
    power_losses,
    crashes_within_a_disk_operation,
    crashes_of_all_nodes,
    orderly_stops,
    disk_failures,
    /// Raft terms begun.
    terms,
    checkpoints,
    checkpoints_restored,
    hand_overs,
    membership_changes,
    acknowledged,
    refused,
    unknown,
    reads,
    reads_failed,
    /// Checkpoints that returned before the WAL was purged up to them.
    deferred_purges,
    flushes,
    shard_seals,
    /// Seals of one tenant.
    partition_seals,
    /// Generations released while an earlier one was still being flushed.
    releases_out_of_order,
    /// Switches to format 2 with rows of format 1 in the head.
    upgrades,
    blocks_of_the_heavy_tenant,
    blocks,
    /// Blocks that became orphans because another leader had flushed the same rows.
    blocks_of_the_second,
    /// Flushes abandoned because another leader had flushed entries that this one does not have.
    flushes_of_the_deposed,
    flush_failures,
    flush_stalls,
    hand_overs_within_a_flush,
    crashes_before_the_seal,
    crashes_after_the_seal,
    crashes_after_the_upload,
    crashes_after_the_manifest,
    crashes_after_flushed,
    crashes_after_the_checkpoint,
    merges,
    bucket_requests,
    bucket_failures,
    queries,
    queries_failed,
}

impl Counts {
    pub fn crash_at(&mut self, step: Step) {
        *match step {
            Step::BeforeSeal => &mut self.crashes_before_the_seal,
            Step::AfterSeal => &mut self.crashes_after_the_seal,
            Step::AfterUpload => &mut self.crashes_after_the_upload,
            Step::AfterManifest => &mut self.crashes_after_the_manifest,
            Step::AfterFlushed => &mut self.crashes_after_flushed,
            Step::AfterCheckpoint => &mut self.crashes_after_the_checkpoint,
        } += 1;
    }
}

#[derive(Default)]
struct Trace {
    hash: u64,
    lines: VecDeque<String>,
    printed: bool,
}

/// One incarnation of a node.
#[derive(Clone)]
pub struct Up {
    pub start: u64,
    pub machine: Machine,
    /// In the order of [`GROUPS`].
    pub groups: Vec<Group<Ledger>>,
    store: Wal,
    failures_before: u64,
}

impl Up {
    pub fn shard(&self) -> &Group<Ledger> {
        &self.groups[SHARD]
    }

    pub fn is_down(&self) -> bool {
        self.machine.is_down(self.start)
    }

    /// Whether the WAL before a group's checkpoint is still unpurged.
    pub fn is_unpurged(&self, which: usize) -> bool {
        let metrics = self.groups[which].metrics();
        metrics.purged < metrics.checkpoint
    }

    /// Whether the WAL will fill up unless a group makes a checkpoint.
    pub fn wants_checkpoint(&self, which: usize) -> bool {
        let log = self.store.stats();
        log.segments > SEGMENTS_MAX / 2 && log.pinned_by == Some(GROUPS[which])
    }
}

struct Node {
    machine: Machine,
    bootstrap: Bootstrap,
    up: Option<Up>,
}

pub struct World {
    seed: u64,
    began: Instant,
    pub wires: Mutex<Wires>,
    pub bucket: InMemory,
    /// Of each group.
    pub rules: [Arc<Mutex<Rules>>; 2],
    pub rows: Mutex<Rows>,
    calm: AtomicBool,
    trace: Mutex<Trace>,
    counts: Mutex<Counts>,
    nodes: Mutex<BTreeMap<u64, Node>>,
}

fn fnv(hash: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(hash, |h, b| (h ^ u64::from(*b)).wrapping_mul(0x0100_0000_01b3))
}

impl World {
    pub fn new(seed: u64, print: bool) -> Arc<Self> {
        let trace = Trace { hash: 0xcbf2_9ce4_8422_2325, printed: print, ..Trace::default() };
        Arc::new(Self {
            seed,
            began: Instant::now(),
            wires: Mutex::default(),
            bucket: InMemory::new(),
            rules: Default::default(),
            rows: Mutex::default(),
            calm: AtomicBool::new(false),
            trace: Mutex::new(trace),
            counts: Mutex::default(),
            nodes: Mutex::default(),
        })
    }

    /// A separate random generator for each name.
    pub fn random(&self, name: &str) -> StdRng {
        StdRng::seed_from_u64(fnv(self.seed ^ 0xcbf2_9ce4_8422_2325, name.as_bytes()))
    }

    pub fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// Waits for the next time that belongs to `slot`.
    pub async fn align(&self, slot: u64) {
        let now = self.now_ms();
        let wait = (slot + SLOTS - now % SLOTS - 1) % SLOTS + 1;
        tokio::time::sleep_until(self.began + Duration::from_millis(now + wait)).await;
    }

    pub fn note(&self, line: impl FnOnce() -> String) {
        let mut trace = self.trace.lock();
        let mut text = format!("{:>7} ", self.now_ms());
        let _ = write!(text, "{}", line());
        trace.hash = fnv(trace.hash, text.as_bytes());
        if trace.printed {
            eprintln!("{text}");
        }
        if trace.lines.len() == KEPT_LINES {
            trace.lines.pop_front();
        }
        trace.lines.push_back(text);
    }

    pub fn hash(&self) -> u64 {
        self.trace.lock().hash
    }

    pub fn last_lines(&self) -> Vec<String> {
        self.trace.lock().lines.iter().cloned().collect()
    }

    pub fn count(&self, f: impl FnOnce(&mut Counts)) {
        f(&mut self.counts.lock());
    }

    pub fn counts(&self) -> Counts {
        self.counts.lock().clone()
    }

    pub fn violate(&self, what: String) {
        self.note(|| format!("VIOLATION {what}"));
        self.rules[LEDGER].lock().violate(what);
    }

    /// The first violated invariant, if any.
    pub fn violation(&self) -> Option<String> {
        self.rules.iter().find_map(|rules| rules.lock().violation().cloned())
    }

    pub fn is_violated(&self) -> bool {
        self.violation().is_some()
    }

    /// From now on there are no new faults.
    pub fn calm(&self) {
        self.calm.store(true, Ordering::Relaxed);
    }

    pub fn is_calm(&self) -> bool {
        self.calm.load(Ordering::Relaxed)
    }

    // --- nodes

    pub fn add_node(&self, id: u64, bootstrap: Bootstrap) {
        let machine = Machine::new(self.random(&format!("disk {id}")));
        self.nodes.lock().insert(id, Node { machine, bootstrap, up: None });
    }

    pub fn ids(&self) -> Vec<u64> {
        self.nodes.lock().keys().copied().collect()
    }

    pub fn machine(&self, id: u64) -> Machine {
        self.nodes.lock()[&id].machine.clone()
    }

    pub fn up(&self, id: u64) -> Option<Up> {
        self.nodes.lock().get(&id)?.up.clone()
    }

    pub fn all_up(&self) -> Vec<(u64, Up)> {
        let nodes = self.nodes.lock();
        nodes.iter().filter_map(|(id, node)| Some((*id, node.up.clone()?))).collect()
    }

    /// The node that considers itself the leader in the highest term.
    pub fn leader(&self, which: usize) -> Option<(u64, Up)> {
        let leads = |up: &Up| up.groups[which].is_leader() && !up.is_down();
        let leaders = self.all_up().into_iter().filter(|(_, up)| leads(up));
        leaders.max_by_key(|(_, up)| up.groups[which].metrics().term)
    }

    /// Starts a node. An error that no fault explains is a violation.
    pub async fn open(self: &Arc<Self>, id: u64) -> bool {
        let (machine, bootstrap) = {
            let nodes = self.nodes.lock();
            (nodes[&id].machine.clone(), nodes[&id].bootstrap.clone())
        };
        let failures_before = machine.failures();
        let (disk, start) = machine.start();
        self.note(|| format!("node {id} starts ({start})"));
        let options = StoreOptions {
            segment_bytes: SEGMENT_BYTES,
            cache_bytes_max: 24 << 10,
            spare_segments_max: 2,
            log_bytes_max: SEGMENTS_MAX * u64::from(SEGMENT_BYTES),
            disk: Arc::new(disk),
            fault_hook: Arc::new(|_| Ok(())),
            ..StoreOptions::new("/log")
        };
        let opened = match Wal::open(options) {
            Ok(store) => match self.open_groups(id, &machine, start, &bootstrap, &store).await {
                Ok(groups) => Ok((store, groups)),
                Err((groups, reason)) => Err((Some(store), groups, reason)),
            },
            Err(e) => Err((None, Vec::new(), e.to_string())),
        };
        match opened {
            Ok((store, groups)) if !machine.is_down(start) => {
                for (group, of) in groups.iter().zip(GROUPS) {
                    let handler = Arc::new(group.clone());
                    self.wires.lock().connect(id, of, Receiver { handler, machine: machine.clone(), start });
                }
                let up = Up { start, machine, groups, store, failures_before };
                self.nodes.lock().get_mut(&id).expect("known").up = Some(up.clone());
                Flusher::spawn(self, id, &up);
                true
            }
            Ok((store, groups)) => {
                tear_down(store, groups);
                machine.crash(Crash::Power);
                false
            }
            Err((store, groups, reason)) => {
                let explained = machine.is_down(start) || machine.failures() > failures_before;
                self.note(|| format!("node {id} does not start: {reason}"));
                if !explained {
                    self.violate(format!("node {id} can not be opened: {reason}"));
                }
                store.into_iter().for_each(|s| tear_down(s, groups.clone()));
                machine.crash(Crash::Process);
                false
            }
        }
    }

    /// Opens the groups. On an error, also returns those already opened.
    async fn open_groups(
        self: &Arc<Self>,
        id: u64,
        machine: &Machine,
        start: u64,
        bootstrap: &Bootstrap,
        store: &Wal,
    ) -> Result<Vec<Group<Ledger>>, (Vec<Group<Ledger>>, String)> {
        let mut random = self.random(&format!("start {id} {start}"));
        let mut groups = Vec::new();
        for (of, rules) in GROUPS.into_iter().zip(&self.rules) {
            let network =
                SimNetwork { from: id, start, machine: machine.clone(), world: Arc::downgrade(self) };
            let options = GroupOptions {
                bootstrap: bootstrap.clone(),
                network: Arc::new(network),
                pipeline_bytes_min: 4 << 10,
                heartbeat_interval_ms: HEARTBEAT_MS,
                election_timeout_ms: Some(random.random_range(3 * HEARTBEAT_MS..6 * HEARTBEAT_MS)),
                ..GroupOptions::default()
            };
            let world = Arc::downgrade(self);
            let note = move |line: &str| {
                if let Some(world) = world.upgrade() {
                    if line.contains("restores") {
                        world.count(|c| c.checkpoints_restored += 1);
                    }
                    world.note(|| line.to_owned());
                }
            };
            let ledger = Ledger::new(format!("node {id} group {of}"), Arc::clone(rules), Box::new(note));
            match Group::open(store, of, NodeId(id), Arc::new(ledger), options).await {
                Ok(group) => groups.push(group),
                Err(e) => return Err((groups, e.to_string())),
            }
        }
        Ok(groups)
    }

    /// Kills a node without notice.
    pub fn crash(&self, id: u64, how: Crash) {
        let up = {
            let mut nodes = self.nodes.lock();
            let Some(node) = nodes.get_mut(&id) else { return };
            node.machine.crash(how);
            node.up.take()
        };
        let Some(up) = up else { return };
        self.note(|| format!("node {id} crashes: {how:?}"));
        self.wires.lock().disconnect(id);
        self.count(|c| match how {
            Crash::Process => c.process_crashes += 1,
            Crash::Power => c.power_losses += 1,
        });
        tear_down(up.store, up.groups);
    }

    /// Shuts a node down cleanly.
    pub async fn stop(&self, id: u64) {
        let Some(up) = self.nodes.lock().get_mut(&id).and_then(|node| node.up.take()) else { return };
        self.note(|| format!("node {id} stops"));
        self.wires.lock().disconnect(id);
        self.count(|c| c.orderly_stops += 1);
        for group in &up.groups {
            if tokio::time::timeout(Duration::from_secs(120), group.shutdown()).await.is_err() {
                self.violate(format!("node {id} does not stop"));
            }
        }
        let _ = up.store.close();
        up.machine.crash(Crash::Process);
    }

    /// Kills nodes that stopped after a disk fault, and reports those that stopped for no reason.
    pub fn reap(&self, how: Crash) {
        for (id, up) in self.all_up() {
            let explained = up.machine.failures() > up.failures_before || up.is_down();
            if up.is_down() {
                self.crash(id, how);
            } else if let Some(stopped) = up.groups.iter().find(|group| !group.is_running()) {
                if !explained {
                    let reason = stopped.metrics().stopped;
                    self.violate(format!("the group of node {id} stopped: {reason:?}"));
                }
                self.crash(id, how);
            }
        }
    }

    pub fn members(ids: impl Iterator<Item = u64>) -> BTreeMap<NodeId, Member> {
        ids.map(|id| (NodeId(id), Member { address: format!("node-{id}") })).collect()
    }
}

/// Stops the remaining tasks of an incarnation, whose disk and network are already disabled.
fn tear_down(store: Wal, groups: Vec<Group<Ledger>>) {
    tokio::spawn(async move {
        for group in groups {
            group.shutdown().await;
        }
        let _ = store.close();
    });
}

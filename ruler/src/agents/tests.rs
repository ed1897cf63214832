//! Runs generated incidents through the rounds, and compares the pages and the targets that are down with what each incident calls for.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_kv::{Leases, Machine, Store};
use sextant_model::{
    ErrorClass, Labels, Matcher, ScopedTenant, SeriesBuf, SeriesSet, TenantId, is_stale_nan, stale_nan,
};
use sextant_proto::{
    InstantQuery, InstantSample, QueryClient, QueryFailure, SelectLimits, WriteError, WriteRequest,
    WriteSink, WriteSummary,
};
use tokio::time::{sleep, timeout};

use super::{
    ROUND_WAIT,
    reads::label,
    record::{self, Presence},
    round::Round,
    verdict::SILENT_SINCE,
    watch::Watch,
};

const EPOCH: i64 = 1_800_000_000;
const NODES: usize = 4;
const STALE_AFTER: i64 = 1_500;

#[derive(Default)]
struct Backend {
    samples: Mutex<BTreeMap<Labels, BTreeMap<i64, f64>>>,
    latency: Duration,
    /// Samples before this time are in a bucket that is down. Reading them fails after the duration.
    outage: Option<(i64, Duration)>,
    reads: AtomicUsize,
}

#[async_trait]
impl QueryClient for Backend {
    async fn query(&self, _: &ScopedTenant, _: InstantQuery<'_>) -> Result<Vec<InstantSample>, QueryFailure> {
        unreachable!("rounds only select")
    }

    async fn select(
        &self,
        _: &ScopedTenant,
        matchers: Vec<Matcher>,
        range: RangeInclusive<i64>,
        _: SelectLimits,
    ) -> Result<SeriesSet, QueryFailure> {
        self.reads.fetch_add(1, Relaxed);
        sleep(self.latency).await;
        if let Some((_, wait)) = self.outage.filter(|(flushed, _)| range.start() < flushed) {
            sleep(wait).await;
            return Err(QueryFailure { class: ErrorClass::Unavailable, message: "no bucket".to_owned() });
        }
        let mut set = SeriesSet::new();
        for (labels, samples) in self.samples.lock().iter() {
            if matchers.iter().rev().all(|matcher| matcher.matches(label(labels, &matcher.name))) {
                let (t, v): (Vec<i64>, Vec<f64>) = samples.range(range.clone()).unzip();
                if !t.is_empty() {
                    set.push(labels.clone(), &SeriesBuf { t, v, ..SeriesBuf::default() });
                }
            }
        }
        Ok(set)
    }
}

#[async_trait]
impl WriteSink for Backend {
    async fn write(&self, _: &ScopedTenant, request: WriteRequest) -> Result<WriteSummary, WriteError> {
        for series in request.series {
            self.samples
                .lock()
                .entry(series.labels)
                .or_default()
                .extend(series.samples.iter().map(|s| (s.t, s.v)));
        }
        Ok(WriteSummary::default())
    }
}

/// A simulated agent. Times are in seconds.
struct Agent {
    name: String,
    /// A cluster agent runs on a node too.
    node: usize,
    is_replica: bool,
    phase: i64,
    is_running: bool,
    buffer: VecDeque<(Labels, i64, f64)>,
}

struct World {
    random: StdRng,
    now: i64,
    agents: Vec<Agent>,
    /// The nodes whose agents cannot deliver, and the seconds by which the others are late.
    cut_off: BTreeSet<usize>,
    lateness: i64,
    deleted: BTreeSet<usize>,
    unready: Option<usize>,
    omits_markers: bool,
    /// Whether the test writes the series of objects, instead of the leader.
    has_exporters: bool,
    is_backend_down: bool,
    backend: Backend,
    store: Store,
    watch: Watch,
    /// Since when each alert's series has existed.
    pending: BTreeMap<String, i64>,
    pages: Vec<(String, i64)>,
    /// The first time at which each node was named.
    named: BTreeMap<String, i64>,
}

fn series(name: &str, more: &[(&str, &str)]) -> Labels {
    Labels::from_pairs([&[("__name__", name), ("cluster", "eu")], more].concat()).unwrap()
}

fn node_name(node: usize) -> String {
    format!("node-{node}")
}

impl Agent {
    fn own(&self, metric: &str, more: &[(&str, &str)]) -> Labels {
        let mode = if self.is_replica { "cluster" } else { "node" };
        series(
            metric,
            &[&[("job", "sextant-agent"), ("instance", &*self.name), ("mode", mode)], more].concat(),
        )
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let replicas = random.random_range(1..=2);
        let agent = |i: usize| Agent {
            name: if i < NODES { node_name(i) } else { format!("replica-{i}") },
            node: if i < NODES { i } else { i - NODES + 1 },
            is_replica: i >= NODES,
            phase: random.random_range(0..30),
            is_running: true,
            buffer: VecDeque::new(),
        };
        Self {
            agents: (0..NODES + replicas).map(agent).collect(),
            random,
            now: EPOCH,
            cut_off: BTreeSet::new(),
            lateness: 0,
            deleted: BTreeSet::new(),
            unready: None,
            omits_markers: false,
            has_exporters: false,
            is_backend_down: false,
            backend: Backend::default(),
            store: Store::new(Arc::new(Machine::default())),
            watch: Watch::default(),
            pending: BTreeMap::new(),
            pages: Vec::new(),
            named: BTreeMap::new(),
        }
    }

    fn collect(&mut self) {
        let can_lead =
            |agent: &Agent| agent.is_replica && agent.is_running && !self.cut_off.contains(&agent.node);
        let leader = self.agents.iter().position(can_lead);
        for (i, agent) in self.agents.iter_mut().enumerate().filter(|(_, agent)| agent.is_running) {
            let (mut samples, name) = (Vec::new(), &*agent.name);
            if (self.now + agent.phase) % 15 == 0 {
                samples.push((agent.own("sextant_agent_leader", &[]), f64::from(leader == Some(i))));
                if !agent.is_replica {
                    let target = [("scrape_job", "kubelet"), ("scrape_instance", name)];
                    samples.push((agent.own("sextant_agent_target_interval_seconds", &target), 30.0));
                }
            }
            if (self.now + agent.phase) % 30 == 7 && !agent.is_replica {
                samples.push((series("up", &[("job", "kubelet"), ("instance", name), ("node", name)]), 1.0));
            }
            for node in (0..NODES).filter(|_| leader == Some(i) && self.now % 30 == 0 && !self.has_exporters)
            {
                let labels = [("node", &*node_name(node)), ("condition", "Ready"), ("status", "true")];
                // A leader that has taken over meanwhile writes no marker.
                if self.deleted.contains(&node) && self.omits_markers {
                    continue;
                }
                let ready = if self.deleted.contains(&node) {
                    stale_nan()
                } else {
                    f64::from(self.unready != Some(node))
                };
                samples.push((series("kube_node_status_condition", &labels), ready));
            }
            agent.buffer.extend(samples.into_iter().map(|(labels, value)| (labels, self.now, value)));
        }
    }

    fn deliver(&mut self) {
        let mut stored = self.backend.samples.lock();
        for agent in self.agents.iter_mut().filter(|agent| !self.cut_off.contains(&agent.node)) {
            // A long buffer takes minutes to drain.
            let until = agent.buffer.front().map_or(0, |first| first.1 + 4).min(self.now - self.lateness);
            for _ in 0..agent.buffer.partition_point(|sample| sample.1 <= until) {
                let (labels, time, value) = agent.buffer.pop_front().unwrap();
                stored.entry(labels).or_default().insert(time * 1000, value);
            }
        }
    }

    async fn run(&mut self, seconds: i64) {
        let (tenant, lease) = (TenantId::anonymous().unrestricted(), Leases::alone().hold("test").await);
        for _ in 0..seconds {
            self.now += 1;
            self.collect();
            if self.is_backend_down {
                continue;
            }
            if self.now % 3 == 0 {
                self.deliver();
            }
            if self.now % 8 == 0 {
                let fence = self.store.write_fence(self.store.view().incarnation(tenant.as_str()));
                let round = Round {
                    store: &self.store,
                    queries: &self.backend,
                    samples: &self.backend,
                    tenant: &tenant,
                    lease: &lease,
                    fence,
                    stale_after_ms: STALE_AFTER * 1000,
                    now: self.now * 1000,
                };
                // The heads' index has their heartbeats.
                self.watch.has_agents = true;
                timeout(ROUND_WAIT, round.run(&mut self.watch)).await.unwrap().unwrap();
                self.alert();
            }
        }
    }

    fn published(&self) -> Vec<Labels> {
        let stored = self.backend.samples.lock();
        let is_current =
            |samples: &BTreeMap<i64, f64>| samples.values().next_back().is_some_and(|v| !is_stale_nan(*v));
        let current =
            stored.iter().filter(|(labels, of)| labels.metric_name() == SILENT_SINCE && is_current(of));
        current.map(|(labels, _)| labels.clone()).collect()
    }

    /// The built-in rules, at their most eager.
    fn alert(&mut self) {
        let mut active = BTreeSet::new();
        for labels in self.published() {
            let [scope, node, alert] = ["scope", "node", "alert"].map(|name| label(&labels, name));
            if scope == "node" {
                self.named.entry(node.to_owned()).or_insert(self.now);
            }
            match (alert, scope) {
                ("NodeSilent", "node") => active.insert(node.to_owned()),
                ("SextantIsolated", "observer") | ("SextantClusterSilent", _) => {
                    active.insert(alert.to_owned())
                }
                _ => false,
            };
        }
        self.pending.retain(|name, _| active.contains(name));
        for name in active {
            let wait = if name == "SextantClusterSilent" { 300 } else { 60 };
            let age = self.now - *self.pending.entry(name.clone()).or_insert(self.now);
            if (wait..wait + 8).contains(&age) {
                self.pages.push((name, self.now));
            }
        }
    }

    /// The instances that are down now.
    fn down(&self) -> BTreeSet<String> {
        let silences = record::silences(&self.store.view(), &TenantId::anonymous()).into_values();
        let down = silences.flat_map(|silence| silence.targets).filter(|target| target.until.is_none());
        down.map(|target| label(&Labels::from_canonical(target.up).unwrap(), "instance").to_owned()).collect()
    }

    fn stop(&mut self, agent: usize, is_clean: bool) {
        let agent = &mut self.agents[agent];
        agent.is_running = false;
        if is_clean {
            agent.buffer.push_back((agent.own("sextant_agent_leader", &[]), self.now + 1, stale_nan()));
        }
    }

    /// A cluster agent's successor has another name.
    fn start(&mut self, agent: usize) {
        let agent = &mut self.agents[agent];
        if agent.is_replica && !agent.is_running {
            agent.name = format!("replica-{}-{}", agent.node, self.now);
        }
        agent.is_running = true;
    }

    fn stop_node(&mut self, node: usize) {
        for agent in 0..self.agents.len() {
            if self.agents[agent].node == node {
                self.stop(agent, false);
            }
        }
    }

    /// Lets one incident happen and pass.
    async fn incident(&mut self, kind: u32) {
        let (start, node) = (self.now, self.random.random_range(1..NODES));
        let (length, everyone) = (self.random.random_range(420..700), BTreeSet::from_iter(0..NODES));
        let names = |nodes: &BTreeSet<usize>| BTreeSet::from_iter(nodes.iter().copied().map(node_name));
        let (mut lost, mut page) = (BTreeSet::new(), None);
        match kind {
            // A node dies, or is cut off.
            0 | 1 => {
                if kind == 0 {
                    self.stop_node(node)
                } else {
                    self.cut_off = [node].into()
                }
                (lost, page) = ([node].into(), Some(node_name(node)));
            }
            // The cluster is cut off, or the backend's node is.
            2 | 3 => {
                self.cut_off = everyone.into_iter().filter(|node| kind == 2 || *node > 0).collect();
                lost = self.cut_off.clone();
                page = Some(if kind == 2 { "SextantClusterSilent" } else { "SextantIsolated" }.to_owned());
            }
            // A rollout. An agent that says goodbye may take its time.
            4 => {
                for agent in 0..self.agents.len() {
                    self.stop(agent, true);
                    let pause = self.random.random_range(3..200);
                    self.run(pause).await;
                    self.start(agent);
                    self.run(20).await;
                }
            }
            // A scale-down.
            5 => {
                self.stop(NODES - 1, true);
                self.run(20).await;
                self.deleted.insert(NODES - 1);
            }
            6 => self.is_backend_down = true,
            _ => {
                for lateness in 0..240 {
                    self.lateness = lateness;
                    self.run(3).await;
                }
            }
        }
        self.run(length / 2).await;
        // Another ruler takes over.
        if self.random.random_bool(0.5) {
            self.watch = Watch::default();
        }
        self.run(length / 2).await;
        assert_eq!(self.down(), names(&lost), "incident {kind}");
        for name in names(&lost) {
            assert!(
                self.named[&name] - start <= 60,
                "{name} was named after {} s",
                self.named[&name] - start
            );
        }

        (self.cut_off, self.deleted) = Default::default();
        (self.lateness, self.is_backend_down) = (0, false);
        (0..self.agents.len()).for_each(|agent| self.start(agent));
        self.run(400).await;
        let pages = Vec::from_iter(self.pages.drain(..).map(|(name, _)| name));
        assert_eq!(pages, Vec::from_iter(page), "incident {kind}");
        assert_eq!((self.down(), self.published()), Default::default(), "after incident {kind}");
        // A buffer leaves nothing to complete.
        let silences = record::silences(&self.store.view(), &TenantId::anonymous());
        let gaps = silences
            .values()
            .filter(|silence| silence.since >= (start - 15) * 1000 && !silence.agent.is_replica());
        assert!([0, 4, 5].contains(&kind) || gaps.count() == 0, "incident {kind}");
        self.named.clear();
    }

    /// Stores a scrape of an exporter with some nodes, each of which has a pod on the last node. Its other series get a marker.
    fn scrape(&self, instance: &str, up: f64, nodes: &[usize]) {
        let target = [("job", "state"), ("instance", instance)];
        let of = |metric, more: &[(&str, &str)]| series(metric, &[&target[..], more].concat());
        let mut samples = BTreeMap::from([(of("up", &[]), up)]);
        for name in nodes.iter().copied().map(node_name) {
            let ready = [("node", &*name), ("condition", "Ready"), ("status", "true")];
            samples.insert(of("kube_node_status_condition", &ready), 1.0);
            let pod = [("node", "node-3"), ("namespace", "shop"), ("pod", &*name)];
            samples.insert(of("kube_pod_info", &pod), 1.0);
        }
        let mut stored = self.backend.samples.lock();
        for (labels, old) in stored.iter().filter(|(labels, _)| label(labels, "instance") == instance) {
            if old.values().next_back().is_some_and(|value| !is_stale_nan(*value)) {
                samples.entry(labels.clone()).or_insert(stale_nan());
            }
        }
        for (labels, value) in samples {
            stored.entry(labels).or_default().insert(self.now * 1000, value);
        }
    }

    fn cluster(&self) -> record::Cluster {
        record::cluster(&self.store.view(), &TenantId::anonymous(), "eu").unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn each_incident_pages_once_or_not_at_all() {
    for seed in 0..sextant_testkit::cases(4, 100) {
        println!("seed {seed}");
        let mut world = World::new(seed);
        world.run(120).await;
        let first = world.random.random_range(0..8);
        for kind in 0..8 {
            world.incident((first + kind * 3) % 8).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_cluster_pauses_its_rules_and_leaves_unless_a_prometheus_sends() {
    for has_prometheus in [false, true] {
        let mut world = World::new(1);
        world.run(120).await;
        world.cut_off = (0..NODES).collect();
        for second in (0..STALE_AFTER + 120).step_by(60) {
            if has_prometheus {
                let up = series("up", &[("job", "shop")]);
                world.backend.samples.lock().entry(up).or_default().insert(world.now * 1000, 1.0);
            }
            world.run(60).await;
            assert!(second < 120 || world.cluster().is_paused != has_prometheus, "after {second} s");
            assert!(second + 120 > STALE_AFTER || !world.cluster().is_away(), "after {second} s");
        }
        assert_eq!(world.cluster().presence() == Presence::Leaving, !has_prometheus);
        let scopes =
            BTreeSet::from_iter(world.published().iter().map(|labels| label(labels, "scope").to_owned()));
        let expected: &[&str] = if has_prometheus { &["cluster", "node", "objects"] } else { &["left"] };
        assert_eq!(Vec::from_iter(scopes), expected);
        assert_eq!(world.down().is_empty(), !has_prometheus);
    }
}

#[tokio::test(start_paused = true)]
async fn series_end_that_a_replica_had_and_its_successor_never_saw() {
    for (is_clean, later) in [(false, 0.0), (false, 1.0), (true, 0.0), (true, stale_nan()), (true, 1.0)] {
        let mut world = World::new(0);
        world.run(120).await;
        let (replica, last) = (&world.agents[NODES], (world.now - 5) * 1000);
        let listed = replica
            .own("sextant_agent_target_interval_seconds", &[("scrape_job", "web"), ("scrape_instance", "a")]);
        world.backend.samples.lock().extend([
            (listed, (EPOCH..=world.now).map(|time| (time * 1000, 30.0)).collect()),
            (
                series("up", &[("job", "web"), ("instance", "a")]),
                [(last, 1.0), (last + 30_000, later)].into(),
            ),
        ]);
        world.stop(NODES, is_clean);
        world.run(90).await;
        let silences = record::silences(&world.store.view(), &TenantId::anonymous()).into_values();
        let ended = silences.flat_map(|silence| silence.targets).map(|target| (target.last, target.until));
        assert_eq!(Vec::from_iter(ended), [(last, Some(last))], "{is_clean} {later}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_pages_during_an_outage_of_the_bucket_and_its_targets_follow() {
    for (wait, has_new_ruler) in [(0, false), (0, true), (120, false), (120, true)] {
        let mut world = World::new(1);
        world.run(400).await;
        world.backend.outage = Some(((world.now - 100) * 1000, Duration::from_secs(wait)));
        world.stop_node(3);
        if has_new_ruler {
            world.watch = Watch::default();
        }
        world.run(130).await;
        assert_eq!(world.pages.len(), 1, "{wait} s, {has_new_ruler}");
        (world.watch, world.backend.outage) = Default::default();
        world.run(130).await;
        assert_eq!(Vec::from_iter(world.pages.iter().map(|(name, _)| name)), ["node-3"]);
        assert_eq!(world.down(), [node_name(3)].into());
    }
}

#[tokio::test(start_paused = true)]
async fn a_fleet_that_is_cut_off_is_noticed_at_once_and_then_costs_few_reads() {
    let (mut world, count) = (World::new(1), sextant_testkit::cases(50, 200));
    world.backend.latency = Duration::from_secs(20) / count as u32;
    for _ in 0..8 {
        for name in (0..count).map(|i| format!("edge-{i}")) {
            let (agent, target) =
                (&world.agents[0], [("scrape_job", "kubelet"), ("scrape_instance", &*name)]);
            for (labels, value) in [
                (agent.own("sextant_agent_leader", &[]), 1.0),
                (agent.own("sextant_agent_target_interval_seconds", &target), 15.0),
                (series("up", &[("job", "kubelet")]), 1.0),
            ] {
                let labels = labels.to_builder().set("cluster", &name).set("instance", &name).build();
                world.backend.samples.lock().entry(labels).or_default().insert(world.now * 1000, value);
            }
        }
        world.run(15).await;
    }
    world.run(45).await;
    assert_eq!(world.named.len(), count);
    world.run(120).await;
    assert_eq!(world.down().len(), count);
    assert_eq!(record::paused_clusters(&world.store.view(), &TenantId::anonymous()).len(), count);
    world.backend.reads.store(0, Relaxed);
    world.run(60).await;
    assert!(world.backend.reads.load(Relaxed) < 4 * count);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_died_while_the_backend_was_down_pages() {
    let mut world = World::new(1);
    world.run(120).await;
    world.is_backend_down = true;
    world.stop_node(3);
    world.unready = Some(3);
    world.run(400).await;
    (world.is_backend_down, world.watch) = Default::default();
    world.run(130).await;
    assert_eq!(Vec::from_iter(world.pages.iter().map(|(name, _)| name)), ["node-3"]);
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_was_always_late_pages_only_when_it_dies() {
    let mut world = World::new(1);
    world.lateness = 150;
    world.run(600).await;
    world.stop_node(3);
    world.run(300).await;
    assert_eq!(Vec::from_iter(world.pages.iter().map(|(name, _)| name)), ["node-3"]);
}

#[tokio::test]
async fn a_node_that_is_deleted_without_a_marker_pages_nobody() {
    let mut world = World::new(0);
    world.run(120).await;
    world.stop_node(NODES - 1);
    (world.deleted, world.omits_markers) = ([NODES - 1].into(), true);
    world.run(200).await;
    assert_eq!((world.down(), world.pages), Default::default());
}

#[tokio::test(start_paused = true)]
async fn a_node_or_pod_is_deleted_only_if_its_shard_is_not_lost() {
    /// The instance, its `up`, and its nodes.
    type Scrape = (&'static str, f64, &'static [usize]);
    let cases: [(&str, &[usize], &[Scrape], bool); 8] = [
        ("down", &[2, 3], &[("b", 0.0, &[])], true),
        ("down with its only node", &[3], &[("b", 0.0, &[])], true),
        ("silent", &[2, 3], &[], true),
        ("deleted", &[2, 3], &[("b", 1.0, &[2])], false),
        ("its only node is deleted", &[3], &[("b", 1.0, &[])], false),
        ("down, and another lacks the node", &[2, 3], &[("b", 0.0, &[]), ("c", 1.0, &[2])], false),
        ("drained", &[2, 3], &[("b", stale_nan(), &[]), ("c", 1.0, &[2])], false),
        ("drained with its only node", &[3], &[("b", stale_nan(), &[]), ("c", 1.0, &[])], false),
    ];
    for (case, before, after, is_dead) in cases {
        let mut world = World::new(0);
        world.has_exporters = true;
        let up =
            series("up", &[("job", "web"), ("instance", "web"), ("namespace", "shop"), ("pod", "node-3")]);
        let listed = world.agents[3].own(
            "sextant_agent_target_interval_seconds",
            &[("scrape_job", "web"), ("scrape_instance", "web")],
        );
        let always = |value| BTreeMap::from_iter((EPOCH..=EPOCH + 120).map(|time| (time * 1000, value)));
        world.backend.samples.lock().extend([(up, always(1.0)), (listed, always(30.0))]);
        for _ in 0..4 {
            world.run(30).await;
            world.scrape("a", 1.0, &[0, 1]);
            world.scrape("b", 1.0, before);
        }
        world.stop_node(3);
        // This outlasts the lookback.
        for _ in 0..14 {
            world.run(30).await;
            world.scrape("a", 1.0, &[0, 1]);
            for (instance, up, nodes) in after {
                world.scrape(instance, *up, nodes);
            }
        }
        let in_time = Vec::from_iter(world.pages.iter().map(|(name, at)| (&**name, at - EPOCH - 120 <= 300)));
        assert_eq!(in_time, Vec::from_iter(is_dead.then_some(("node-3", true))), "{case}");
        assert_eq!(
            Vec::from_iter(world.down()),
            if is_dead { vec!["node-3", "web"] } else { vec![] },
            "{case}"
        );
    }
}

#[test]
fn no_cluster_goes_stale_during_an_upgrade() {
    use sextant_proto::FormatVersion;

    let setting = std::time::Duration::from_secs(5);
    assert_eq!(super::stale_after_ms(setting, FormatVersion::V4), 0);
    assert_eq!(super::stale_after_ms(setting, FormatVersion::V5), 5000);
}

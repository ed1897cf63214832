//! Built-in rules that are shared, divided and stopped, against one evaluator that runs them whole and always.

use futures::stream;
use prost::Message;
use serde_json::Value;
use sextant_rules::{Environment, GroupEvaluator, Rule};

use super::{fleet::Series, *};
use crate::{builtin::PLAN_WAIT, messages::Definition};

const HOUR: i64 = 3600;
/// The alerts about failed requests, with what they need.
const ABOUT_ERRORS: [&str; 12] = [
    "sextant:source_requests:rate5m",
    "sextant:request_source:info",
    "sextant:requests:rate5m",
    "sextant:request_failures:rate5m",
    "sextant:request_failures:ratio5m",
    "sextant:request_failures_notable:ratio5m",
    "sextant:service_requests:rate5m",
    "ServiceErrors",
    "sextant:source_requests:increase30s",
    "sextant:request_failures:increase30s",
    "sextant:request_failures:ratio30s",
    "ServiceOutage",
];

/// The rules that the generated clusters trigger. In one aligned group, their results do not depend on when a ruler runs them.
pub(super) fn rules(seconds: i64) -> RuleGroup {
    let rules = PACK.iter().flat_map(|group| {
        group.rules.iter().filter(|rule| {
            ["crash-loops", "nodes"].contains(&&*group.name)
                || ABOUT_ERRORS.contains(&&*rule.name)
                || rule.labels.values().any(|value| value == "statefulset")
                || rule.name.to_lowercase().contains("silent")
        })
    });
    // It reads the alerts of ServiceOutage. If it came first, a repeated evaluation would see more than the first one.
    let mut rules = Vec::from_iter(rules.cloned());
    rules.sort_by_key(|rule| rule.name == "ServiceErrors");
    RuleGroup {
        name: "all".into(),
        interval: Some(seconds * 1000),
        aligned: true,
        rules,
        ..RuleGroup::default()
    }
}

impl Node {
    pub(super) async fn store_builtin(&self, tenant: &TenantId, groups: Vec<RuleGroup>) {
        let namespace = Namespace { name: "builtin/all".into(), cluster: None, groups: Ok(groups) };
        self.catalog.replace(tenant, Source::Builtin, &[namespace], None).await.unwrap();
    }
}

impl World {
    pub(super) fn with_series(series: Series) -> Arc<Self> {
        Arc::new(Self {
            clock: Clock::Simulated(START, Instant::now()),
            series: Some(series),
            ..Self::default()
        })
    }

    pub(super) async fn until(&self, second: i64) {
        tokio::time::sleep(Duration::from_millis((START + second * 1000 - self.clock.now()) as u64)).await;
    }

    /// As in a cluster, the planner cannot tell the writes of rules from others.
    pub(super) fn start_with_planner(self: &Arc<Self>, name: Option<&str>) -> Node {
        let mut node = self.start(name);
        let (world, ruler) = (self.clone(), node.ruler.clone());
        node.tasks.spawn(async move {
            let (series, clock) = (world.series.as_ref().unwrap(), world.clock);
            loop {
                let lease = ruler.dependencies.leases.hold("plans").await;
                let writers = stream::unfold(None, |polled: Option<i64>| async move {
                    pass(2).await;
                    let has_written = polled.map(|at| {
                        series.has_recordings.swap(false, SeqCst)
                            || series.arrivals.range(at..=clock.now()).next().is_some()
                    });
                    Some((has_written.map(|has| BTreeSet::from_iter(has.then(tenant))), Some(clock.now())))
                });
                tokio::select! {
                    () = lease.revoked() => {}
                    () = ruler.plan(&lease, writers) => {}
                }
            }
        });
        node
    }

    /// Compares all samples, the history, the sent alerts and the API with a plain evaluation of `series`.
    pub(super) async fn assert_like_undivided(&self, group: RuleGroup, series: Series) {
        let (now, interval) = (self.clock.now(), group.interval.unwrap());
        let plain = Arc::new(Self { clock: self.clock, series: Some(series), ..Self::default() });
        let environment = Environment {
            tenant: tenant().unrestricted(),
            queries: plain.clone(),
            writes: plain.clone(),
            external_labels: Labels::empty(),
            external_url: String::new(),
            interval,
            default_query_offset: 0,
            max_alerts_per_rule: usize::MAX,
            alert_memory: Default::default(),
        };
        let (mut evaluator, mut history) = (GroupEvaluator::new(group), Vec::new());
        for time in (START..now).step_by(interval as usize) {
            let evaluation = evaluator.evaluate(&environment, time).await;
            assert_eq!(evaluation.failures, 0);
            let states = evaluation.changes.iter().filter_map(|change| change.kind.transition());
            history.extend(states.map(|state| (state.to_owned(), (time - START) / 1000)));
        }
        let [found, expected] = [self, &*plain].map(|world| {
            BTreeMap::from_iter(world.series.as_ref().unwrap().samples.lock().clone().into_values().flatten())
        });
        for labels in expected.keys().chain(found.keys()) {
            assert_eq!(found.get(labels), expected.get(labels), "{labels}");
        }
        let mut stored = self.history().await;
        stored.sort();
        history.sort();
        assert_eq!(stored, history);
        assert_eq!(self.resolved(), history.iter().filter(|(state, _)| state == history::RESOLVED).count());

        let listed: Value = serde_json::from_str(&self.call("/", "GET /rules", "").await.1).unwrap();
        assert_eq!(listed["data"]["groups"].as_array().unwrap().len(), 1);
        let mut firing = BTreeSet::new();
        for (index, (rule, state)) in evaluator.rules().enumerate() {
            let shown = &listed["data"]["groups"][0]["rules"][index];
            assert_eq!(shown["query"], sextant_promql::parse_expr(&rule.expr).unwrap().to_string());
            assert_eq!(shown["health"], "ok");
            let active = state.alerts().filter(|alert| alert.resolved_at.is_none());
            let active = BTreeMap::from_iter(active.map(|alert| (&alert.labels, alert)));
            let values = shown["alerts"]
                .as_array()
                .into_iter()
                .flatten()
                .map(|alert| alert["value"].as_str().unwrap());
            assert!(
                values
                    .map(|value| value.parse::<f64>().unwrap().to_string())
                    .eq(active.values().map(|alert| alert.value.to_string())),
                "{shown}"
            );
            firing.extend(active.values().filter_map(|alert| Some((alert.labels.clone(), alert.fired_at?))));
        }
        assert_eq!(
            BTreeSet::from_iter(self.firing().into_iter().map(|alert| (alert.labels, alert.starts_at))),
            firing
        );
    }
}

/// 60 clusters that grow to 200. Some stop, one has no name, and some names are no plain regular expressions.
fn fleet() -> Series {
    let mut series = Series::default();
    for n in 0..200 {
        let name = match n {
            1 => String::new(),
            2 => "site-1.|\"\\-".to_owned(),
            _ => format!("site-{n}"),
        };
        series.add_cluster(&name, n, (if n < 60 { -130 } else { 140 })..(if n % 30 == 3 { 20 } else { 500 }));
    }
    series
}

#[tokio::test(start_paused = true)]
async fn rulers_divide_a_fleet_exactly_through_growth_and_a_failover() {
    let world = World::with_series(Series { series_max: Some(250), ..fleet() });
    let first = ["a", "b", "c"].map(|name| world.start_with_planner(Some(name)));
    first[0].store_builtin(&tenant(), vec![rules(30)]).await;
    for (second, parts) in [(135, 3), (295, 8)] {
        world.until(second).await;
        assert_eq!(world.keys("status").await, parts);
    }
    drop(first);
    let second = ["d", "e", "f"].map(|name| world.start_with_planner(Some(name)));
    let iterations = || second.iter().map(|node| node.metric("iterations_total")).sum::<u64>();
    world.until(385).await;
    let before = iterations();
    world.until(445).await;
    assert_eq!(iterations() - before, 2 * 8);
    world.assert_firing("NodeNotReady ServiceOutage WorkloadCrashLooping");
    world.assert_like_undivided(rules(30), fleet()).await;

    second[0].store_builtin(&tenant(), Vec::new()).await;
    pass(60).await;
    assert_eq!((world.firing().len(), world.keys("status").await, world.keys("active").await), (0, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_single_ruler_splits_the_queries_that_exceed_a_limit() {
    let world = World::with_series(Series { series_max: Some(250), ..fleet() });
    let node = world.start_with_planner(None);
    node.store_builtin(&tenant(), vec![rules(60)]).await;
    world.until(310).await;
    assert_eq!(world.keys("status").await, 1);
    world.assert_like_undivided(rules(60), fleet()).await;
}

#[tokio::test(start_paused = true)]
async fn a_silent_tenant_pages_then_costs_nothing_and_wakes_without_a_gap() {
    let series = || {
        let mut series = Series::default();
        for (seed, name) in (0..).zip(["", "eu", "us"]) {
            series.add_cluster(name, seed, -100..900);
            // The first return is too close to an evaluation to be noticed before it.
            series.add_cluster(name, seed, HOUR..HOUR + 700);
            series.add_cluster(name, seed, 8 * HOUR..9 * HOUR);
        }
        series
    };
    let world = World::with_series(series());
    pass(1).await;
    let node = world.start_with_planner(None);
    node.store_builtin(&tenant(), vec![rules(240)]).await;
    let queries = || std::mem::take(&mut *world.queries.lock()).len();
    world.until(4 * HOUR + 100).await;
    queries();
    world.until(5 * HOUR + 100).await;
    world.assert_firing("SextantClusterSilent");
    // The two rules of that alert, and a check after their writes.
    assert_eq!(queries(), 3 * 15);

    world.until(7 * HOUR + 1800).await;
    world.assert_firing("");
    let (_, revision) = (queries(), world.machine.revision());
    drop(node);
    let node = world.start_with_planner(None);
    world.until(8 * HOUR - 1).await;
    assert_eq!((queries(), world.machine.revision(), node.metric("groups")), (1, revision, 0));
    world.until(8 * HOUR + 3).await;
    assert_eq!(node.metric("iterations_total"), 1);
    world.until(8 * HOUR + 1000).await;
    world.assert_like_undivided(rules(240), series()).await;
}

#[tokio::test(start_paused = true)]
async fn a_silent_tenant_runs_only_the_rules_that_can_have_a_result() {
    let series = || {
        let mut series = Series::default();
        let calls = |status| {
            format!(
                "traces_spanmetrics_calls_total{{service='web', span_kind='SPAN_KIND_SERVER', status_code='STATUS_CODE_{status}'}}"
            )
        };
        // The totals arrive after the first plan. They are repeated, and at last change without any new series.
        for t in (15..1000).step_by(10) {
            series.add(&calls("OK"), t, if t == 15 { 0 } else { 3 });
            series.add(&calls("ERROR"), t, (t - 800).max(0));
        }
        series.add("kube_node_spec_unschedulable{node='a'}", 0, 0);
        // A metric that it has never had.
        for t in (1505..1900).step_by(60) {
            series.add("kube_node_status_condition{node='a', condition='Ready', status='true'}", t, 0);
        }
        series
    };
    // Each rule makes its own query, which shows that it runs.
    let world = World::with_series(Series { refuses_selects: true, ..series() });
    pass(1).await;
    let node = world.start_with_planner(None);
    node.store_builtin(&tenant(), vec![rules(10)]).await;
    let rules_run = || {
        let queries = std::mem::take(&mut *world.queries.lock());
        let is_run = |rule: &&Rule| queries.iter().any(|(text, _)| *text == rule.expr);
        Vec::from_iter(rules(10).rules.iter().filter(is_run).map(|rule| rule.name.clone())).join(" ")
    };
    world.until(400).await;
    rules_run();
    world.until(500).await;
    assert!(!rules_run().contains("Node"));
    world.until(790).await;
    assert_eq!(
        rules_run(),
        "sextant:source_requests:rate5m sextant:request_source:info sextant:requests:rate5m \
         sextant:request_failures:rate5m sextant:request_failures:ratio5m sextant:service_requests:rate5m"
    );
    world.until(900).await;
    world.assert_firing("ServiceOutage");
    world.until(1905).await;
    world.assert_firing("NodeNotReady");
    world.assert_like_undivided(rules(10), series()).await;
}

#[tokio::test(start_paused = true)]
async fn own_rules_run_in_silence_and_can_feed_built_in_ones() {
    let world = World::with_series(Series::default());
    let node = world.start_with_planner(None);
    node.store_builtin(&tenant(), vec![rules(60)]).await;
    world
        .publish(
            "{name: own, rules: [{alert: Gone, expr: absent(up), for: 5m}, {record: one, expr: vector(1)}]}",
        )
        .await;
    pass(400).await;
    world.assert_firing("Gone");
    assert_eq!(node.metric("groups"), 1);
    let rules = ["sextant:pod_crashed:info", "sextant:pod_workload:info", "kube_pod_status_phase"]
        .map(|name| format!("{{record: '{name}', expr: vector(1), labels: {{phase: Running}}}}"));
    world.publish(&format!("{{name: own, rules: [{}]}}", rules.join(", "))).await;
    pass(90).await;
    world.assert_firing("WorkloadCrashLooping");
}

#[tokio::test(start_paused = true)]
async fn texts_are_stored_once_after_an_upgrade_which_keeps_pending_alerts() {
    let world = World::new(TenantLimits::default());
    world.answer(Script::Series(1));
    let (node, tenants) = (world.start(None), [tenant(), TenantId::new("other").unwrap()]);
    let groups = Vec::from_iter(PACK.iter().filter(|group| group.name == "nodes").cloned());
    let (store, text) = (&node.catalog.store, groups[0].to_yaml());
    let copies =
        || store.view().scan("").filter(|(_, value)| String::from_utf8_lossy(value).contains(&text)).count();
    let lease = Leases::alone().hold("").await;
    for is_upgraded in [false, true] {
        for tenant in &tenants {
            node.store_builtin(tenant, groups.clone()).await;
            if !is_upgraded {
                // Up to 0.3.0, each tenant had its own copy.
                let key = node.catalog.groups(tenant)[0].id(tenant).key(keys::GROUP);
                let shared: Definition = keys::read(&store.view(), &key).unwrap();
                let mut transaction = store.view().transaction();
                transaction
                    .put(key, Definition { yaml: text.clone(), shared_yaml: None, ..shared }.encode_to_vec());
                store.commit(transaction).await.unwrap();
            }
        }
        node.catalog.remove_unused_texts(&lease).await.unwrap();
        let stored = world.catalog(world.store().await).groups(&tenant()).remove(0);
        assert_eq!((copies(), &*stored.group), (if is_upgraded { 1 } else { 2 }, &groups[0]));
        // A new group first waits for a plan.
        pass(if is_upgraded { 160 } else { 160 + PLAN_WAIT.as_secs() }).await;
    }
    world.assert_firing("NodeNotReady NodeSilent NodeUnderPressure");
    // Each alert became pending once, and three have fired.
    assert_eq!((world.history().await.len(), world.resolved()), (groups[0].rules.len() + 3, 0));
    for (tenant, expected) in tenants.iter().zip([1, 0]) {
        node.store_builtin(tenant, Vec::new()).await;
        node.catalog.remove_unused_texts(&lease).await.unwrap();
        assert_eq!(copies(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_lag_grows_while_an_evaluation_hangs() {
    let world = World::new(TenantLimits::default());
    world.answer(Script::Slow(100));
    let node = world.start(None);
    world.publish("{name: a, interval: 1h, rules: [{alert: A, expr: up}]}").await;
    for lag in [70, 0] {
        pass(70).await;
        assert_eq!(node.metric("lag_seconds"), lag);
    }
}

#[tokio::test(start_paused = true)]
async fn a_storm_that_fills_the_state_leaves_room_for_another_cluster() {
    let pod = |n: i64| {
        let (cluster, time) = if n == 0 { ("calm", START + 85_000) } else { ("storm", START) };
        (Labels::from_pairs([("cluster", cluster), ("pod", &n.to_string())]).unwrap(), [(time, 0)].into())
    };
    let samples = Mutex::new([("up".to_owned(), (0..500).map(pod).collect())].into());
    let mut world = World::with_series(Series { samples, ..Series::default() });
    Arc::get_mut(&mut world).unwrap().limits.max_alerting_state_bytes = 64 << 10;
    let node = world.start(None);
    node.store_builtin(&tenant(), namespace("", "{name: a, rules: [{alert: A, expr: up}]}").groups.unwrap())
        .await;
    pass(115).await;
    let firing = world.firing();
    assert!(firing.len() < 400 && firing.iter().any(|alert| alert.labels.get("cluster") == Some("calm")));
}

#[tokio::test(start_paused = true)]
async fn slow_checks_still_stop_a_tenant_and_failed_ones_wake_it_only_after_a_write() {
    for script in [Script::Fail, Script::Slow(9999)] {
        let world = World::new(TenantLimits::default());
        world.answer(Script::Slow(10));
        let mut node = world.start(None);
        node.store_builtin(
            &tenant(),
            namespace("", "{name: a, rules: [{alert: A, expr: up}]}").groups.unwrap(),
        )
        .await;
        let ((reports, writers), ruler) = (futures::channel::mpsc::unbounded(), node.ruler.clone());
        node.tasks.spawn(async move { ruler.plan(&Leases::alone().hold("").await, writers).await });
        for (report, groups) in [(None, 0), (None, 0), (Some([tenant()].into()), 1)] {
            reports.unbounded_send(report).unwrap();
            pass(90).await;
            assert_eq!(node.metric("groups"), groups);
            world.answer(script);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_pack_leaves_nothing_of_the_stored_one() {
    let world = World::new(TenantLimits::default());
    world.answer(Script::Series(1));
    let node = world.start(None);
    let group = |name: &str| format!("{{name: {name}, rules: [{{alert: {name}, expr: up}}]}}");
    let old =
        [namespace("a", &format!("{}, {}", group("Kept"), group("Old"))), namespace("b", &group("Other"))];
    node.catalog.replace(&tenant(), Source::Builtin, &old, None).await.unwrap();
    pass(100).await;
    world.assert_firing("Kept Old Other");

    node.catalog.replace(&tenant(), Source::Builtin, &[namespace("a", &group("Kept"))], None).await.unwrap();
    node.catalog.remove_unused_texts(&Leases::alone().hold("").await).await.unwrap();
    pass(100).await;
    world.assert_firing("Kept");
    assert_eq!(world.resolved(), 2);
    for kind in ["origin", "group", "status", "active"] {
        assert_eq!(world.keys(kind).await, 1, "{kind}");
    }
    assert_eq!(node.catalog.store.view().scan(keys::TEXTS).count(), 1);
}

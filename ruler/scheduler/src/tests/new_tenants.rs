//! New tenants that send once or a trickle: their alerts against a plain evaluation, and what they cost.

use prost::Message;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sextant_rule_pack::{HOURLY_OBJECTIVES, REQUESTS_GROUP};

use super::{
    builtin::rules,
    fleet::Series,
    silence::{expression, pack_group},
    *,
};
use crate::messages::{Plan, Status};

const KUBE_STATE: &str = "up{cluster='eu', job='kube-state-metrics', instance='kube-state-metrics'}";
const POD: &str = "cluster='eu', namespace='shop', pod='db-0'";

impl Node {
    fn plan(&self) -> Plan {
        keys::read(&self.catalog.store.view(), &keys::plan(&tenant())).unwrap()
    }
}

impl Series {
    /// Totals as the generator writes them. Shards do not report their repeats.
    fn add_spans(&mut self, status: &str, second: i64, count: i64, is_repeated: bool) {
        let labels = format!(
            "cluster='eu', namespace='shop', service='web', span_kind='SPAN_KIND_SERVER', status_code='STATUS_CODE_{status}'"
        );
        let buckets =
            ["0.512", "+Inf"].map(|le| format!("traces_spanmetrics_latency_bucket{{{labels}, le='{le}'}}"));
        let arrivals = self.arrivals.clone();
        for series in buckets.iter().chain([&format!("traces_spanmetrics_calls_total{{{labels}}}")]) {
            self.add(series, second - 5, 0);
            for at in (second..second + if is_repeated { 900 } else { 1 }).step_by(10) {
                self.add(series, at, count);
            }
            self.late.insert(sextant_promql::parse_metric(series).unwrap(), START + second * 1000);
        }
        self.arrivals = arrivals;
        self.arrivals.insert(START + second * 1000);
    }

    /// One scrape of a healthy cluster.
    fn add_scrape(&mut self, second: i64) {
        for series in [
            KUBE_STATE,
            "kube_node_status_condition{cluster='eu', node='a', condition='Ready', status='true'}",
            &format!("kube_pod_info{{{POD}, created_by_kind='StatefulSet', created_by_name='db'}}"),
            &format!("kube_pod_status_phase{{{POD}, phase='Running'}}"),
            &format!("kube_pod_container_status_restarts_total{{{POD}}}"),
            &format!("kube_pod_container_resource_requests{{{POD}, resource='cpu'}}"),
            "node_cpu_seconds_total{cluster='eu', job='node-exporter', mode='idle'}",
        ] {
            self.add(series, second, 1);
        }
    }
}

/// A few samples of a cluster in trouble, each of which arrives at once or late, well before an evaluation.
fn generated_series(seed: u64) -> Series {
    let (mut random, mut series) = (StdRng::seed_from_u64(seed), Series::default());
    series.add_scrape(0);
    for status in ["OK", "ERROR"] {
        let count = *[0, 2, 400].choose(&mut random).unwrap();
        series.add_spans(status, 60 * random.random_range(0..2) + 40, count, random.random_bool(0.7));
    }
    if random.random() {
        series.add(&format!("kube_pod_container_status_restarts_total{{{POD}, container='a'}}"), 0, 5);
        let reason = "container='a', reason='CrashLoopBackOff'";
        series.add(&format!("kube_pod_container_status_waiting_reason{{{POD}, {reason}}}"), 0, 1);
    }
    for node in ["b", "c"] {
        let metric =
            ["kube_node_status_condition", "kube_node_spec_unschedulable"].choose(&mut random).unwrap();
        let labels = format!("{metric}{{cluster='eu', node='{node}', condition='Ready', status='true'}}");
        let arrival = 60 * random.random_range(0..12) + 20;
        series.add_late(&labels, arrival - random.random_range(0..280), arrival);
    }
    series
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_sends_once_has_the_samples_and_alerts_of_a_plain_evaluation() {
    let mut fired = BTreeSet::new();
    for seed in 0..5 {
        let (mut random, mut group) = (StdRng::seed_from_u64(seed), rules(60));
        for number in 0..6 {
            let (expr, [hold, keep]) =
                (expression(&mut random, 1), [(); 2].map(|()| random.random_range(0..4)));
            let text = format!(
                r#"{{name: a, rules: [{{alert: A{number}, expr: "{expr}", for: {hold}m, keep_firing_for: {keep}m}}]}}"#
            );
            group.rules.append(&mut namespace("", &text).groups.unwrap()[0].rules);
        }
        let world = World::with_series(generated_series(seed));
        pass(1).await;
        let node = world.start_with_planner(None);
        node.store_builtin(&tenant(), vec![group.clone()]).await;
        world.until(1470).await;
        fired.extend(world.sent.lock().iter().map(|alert| alert.labels.get("alertname").unwrap().to_owned()));
        world.assert_like_undivided(group, generated_series(seed)).await;
    }
    for alert in ["A0", "SextantClusterSilent", "WorkloadCrashLooping"] {
        assert!(fired.contains(alert), "{fired:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_sends_once_has_the_same_alerts_with_an_allowance() {
    let mut outcomes = Vec::new();
    for allowance in ["0", "2m"] {
        let world = World::with_series(generated_series(1));
        pass(1).await;
        let node = world.start_with_planner(None);
        let file = format!("defaults: {{late_data_allowance: {allowance}}}");
        node.ruler.limits.replace(Limits::from_yaml(&file, &world.limits).unwrap());
        node.store_builtin(&tenant(), vec![rules(60)]).await;
        world.until(1350).await;
        let mut alerts = world.series.as_ref().unwrap().samples.lock()["ALERTS"].clone();
        alerts.values_mut().for_each(|samples| samples.retain(|time, _| *time <= START + 1_200_000));
        alerts.retain(|_, samples| !samples.is_empty());
        outcomes.push(alerts);
    }
    assert!(!outcomes[0].is_empty());
    assert_eq!(outcomes[0], outcomes[1]);
}

#[tokio::test(start_paused = true)]
async fn a_new_tenant_is_active_until_its_samples_are_older_than_the_lookback() {
    let mut series = Series::default();
    series.add_scrape(0);
    let world = World::with_series(series);
    pass(1).await;
    let node = world.start_with_planner(None);
    node.store_builtin(&tenant(), vec![pack_group("pod-owners")]).await;
    for (second, is_silent) in [(10, false), (290, false), (400, true)] {
        world.until(second).await;
        assert_eq!(node.plan().silent_since.is_some(), is_silent, "at {second}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_forecast_is_cleared_and_the_groups_that_it_has_stopped_run_again() {
    /// The fields of a plan of 0.5.0 that stop rules.
    #[derive(Message)]
    struct OldPlan {
        #[prost(int64, optional, tag = "3")]
        silent_since: Option<i64>,
        #[prost(message, optional, tag = "5")]
        forecast: Option<Forecast>,
    }
    #[derive(Message)]
    struct Forecast {
        #[prost(fixed64, tag = "1")]
        definitions: u64,
    }
    let mut series = Series::default();
    series.add_scrape(0);
    let world = World::with_series(series);
    let (store, key) = (world.store().await, keys::plan(&tenant()));
    let catalog = world.catalog(store.clone());
    let groups = [namespace("a", "{name: a, rules: [{alert: A, expr: up}]}")];
    catalog.replace(&tenant(), Source::Builtin, &groups, None).await.unwrap();
    let mut transaction = store.view().transaction();
    let plan = OldPlan { silent_since: Some(START), forecast: Some(Forecast { definitions: 1 }) };
    transaction.put(&key, plan.encode_to_vec());
    store.commit(transaction).await.unwrap();
    store.sync().await.unwrap();

    // A ruler of 0.5.0 has found that the forecast leaves the group nothing to do.
    let id = catalog.groups(&tenant())[0].id(&tenant());
    let definition = xxhash_rust::xxh3::xxh3_64(store.view().get(&id.key(keys::GROUP)).unwrap());
    let plan = id.plan_revision(&store.view());
    let status = Status { definition, plan, time: START, is_final: true, ..Status::default() };
    let mut transaction = store.view().transaction();
    transaction.put(id.key(keys::STATUS), status.encode_to_vec());
    store.commit(transaction).await.unwrap();
    store.sync().await.unwrap();
    assert!(id.is_asleep(&store.view()));

    let _node = world.start_with_planner(None);
    world.until(30).await;
    world.assert_firing("A");
    store.sync().await.unwrap();
    let plan: OldPlan = keys::read(&store.view(), &key).unwrap();
    assert!(plan.forecast.is_none() && plan.silent_since.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_sends_a_trickle_reads_about_once_for_each_evaluation() {
    let mut series = Series::default();
    (-1..4).for_each(|minute| series.add_scrape(minute * 60));
    let world = World::with_series(series);
    pass(1).await;
    let node = world.start_with_planner(None);
    let groups = PACK.iter().map(|group| RuleGroup {
        interval: group.interval.or(Some(60_000)),
        aligned: [REQUESTS_GROUP, HOURLY_OBJECTIVES].contains(&&*group.name),
        ..group.clone()
    });
    node.store_builtin(&tenant(), groups.collect()).await;
    world.until(120).await;
    world.queries.lock().clear();
    let revision = world.machine.revision();
    world.until(180).await;
    // Each evaluation writes one entry to the alerting state.
    let (reads, entries) = (world.queries.lock().len() as u64, world.machine.revision() - revision);
    assert!(entries > 0 && reads <= 2 * entries, "{reads} reads for {entries} entries");
}

#[tokio::test(start_paused = true)]
async fn slow_checks_of_new_tenants_do_not_delay_a_tenant_that_returns() {
    let mut series = Series::default();
    for second in [-15, 0, 500] {
        series.add_scrape(second);
    }
    let world = World::with_series(series);
    pass(1).await;
    let node = world.start_with_planner(None);
    node.store_builtin(&tenant(), vec![pack_group("nodes")]).await;
    let is_silent = || node.plan().silent_since.is_some();
    world.until(494).await;
    assert!(is_silent());
    world.answer(Script::Slow(9999));
    for number in 0..20 {
        let new = TenantId::new(&format!("new-{number}")).unwrap();
        node.store_builtin(&new, vec![pack_group("nodes")]).await;
    }
    world.until(504).await;
    assert!(!is_silent());
}

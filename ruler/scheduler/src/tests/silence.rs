//! A ruler that stops and preloads the rules of silent tenants, against one evaluator that always queries.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use super::{builtin::rules, fleet::Series, *};
use crate::messages::Plan;

const CALLS: &str = "traces_spanmetrics_calls_total";
const READY: &str = "kube_node_status_condition";
const UNSCHEDULABLE: &str = "kube_node_spec_unschedulable";

pub(super) fn pack_group(name: &str) -> RuleGroup {
    RuleGroup { aligned: true, ..PACK.iter().find(|group| group.name == name).unwrap().clone() }
}

/// An expression over inputs of the built-in rules, with at most one series for each cluster.
pub(super) fn expression(random: &mut StdRng, depth: u32) -> String {
    if depth == 0 {
        let metrics = ["up", "up{job='none'}", READY, UNSCHEDULABLE, CALLS, "kube_pod_deletion_timestamp"];
        let forms = [
            "X",
            "X offset 7m",
            "rate(X[2m])",
            "count_over_time(X[9m])",
            "max_over_time(X[4m:1m] offset 90s)",
            "timestamp(X)",
            "timestamp(X or up{job='none'})",
            "absent(X)",
            "absent_over_time(X[8m])",
        ];
        let leaf = forms.choose(random).unwrap().replace('X', metrics.choose(random).unwrap());
        return format!("sum by (cluster) ({leaf})");
    }
    let forms =
        ["(L) or (R)", "(L) and (R)", "(L) unless (R)", "(L) + (R)", "(L) > 0", "(L) or vector(scalar(R))"];
    let (left, right) = forms.choose(random).unwrap().split_once('L').unwrap();
    format!("{left}{}{}", expression(random, depth - 1), right.replace('R', &expression(random, depth - 1)))
}

/// A tenant that sends for a while, pauses, and returns or delivers old samples. Samples arrive well before an evaluation.
fn generated_series(seed: u64) -> Series {
    let (mut random, mut series) = (StdRng::seed_from_u64(seed), Series::default());
    series.refuses_selects = seed % 4 == 3;
    for second in [-15, 0] {
        series.add("up{cluster='eu', job='kube-state-metrics', instance='kube-state-metrics'}", second, 1);
    }
    series.add(&format!("{READY}{{cluster='eu', node='b', condition='Ready', status='true'}}"), 0, 0);
    for _ in 0..random.random_range(0..3) {
        let start = 60 * random.random_range(1..35) + 3;
        let cluster = ["eu", "us"].choose(&mut random).unwrap();
        series.add_cluster(cluster, seed, start..start + random.random_range(1..300));
    }
    for node in 0..3 {
        let metric = [READY, UNSCHEDULABLE].choose(&mut random).unwrap();
        let labels = format!("{metric}{{cluster='eu', node='{node}', condition='Ready', status='true'}}");
        let arrival = 60 * random.random_range(1..if node == 0 { 4 } else { 35 }) + 20;
        series.add_late(&labels, arrival - random.random_range(0..280), arrival);
    }
    series
}

#[tokio::test(start_paused = true)]
async fn generated_rules_and_pauses_give_the_samples_and_alerts_of_a_plain_evaluation() {
    for seed in 0..4 {
        let (mut random, mut group) = (StdRng::seed_from_u64(seed), rules(60));
        for number in 0..6 {
            let [recorded, alerted] = [2, 1].map(|depth| expression(&mut random, depth));
            let [hold, keep] = [(); 2].map(|()| random.random_range(0..4));
            let text = format!(
                r#"{{name: a, rules: [{{record: 'r{number}', expr: "{recorded}"}},
                {{alert: A{number}, expr: "({alerted}) or r{number} > 1", for: {hold}m, keep_firing_for: {keep}m}}]}}"#
            );
            group.rules.append(&mut namespace("", &text).groups.unwrap()[0].rules);
        }
        let world = World::with_series(generated_series(seed));
        pass(1).await;
        let node = world.start_with_planner(None);
        node.store_builtin(&tenant(), vec![group.clone()]).await;
        world.until(2430).await;
        assert!(world.selects() > 0, "seed {seed}");
        world.assert_like_undivided(group, generated_series(seed)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_of_a_small_tenant_reads_once_and_again_after_each_write() {
    let mut series = Series::default();
    series.add("kube_pod_info{pod='db-0', created_by_kind='StatefulSet', created_by_name='db'}", 0, 1);
    for second in [-15, 0] {
        series.add("up{job='kube-state-metrics', instance='kube-state-metrics'}", second, 1);
    }
    let world = World::with_series(series);
    pass(1).await;
    let node = world.start_with_planner(None);
    let own = RuleGroup { interval: Some(60_000), ..pack_group("sextant") };
    node.store_builtin(&tenant(), vec![pack_group("pod-owners"), own]).await;
    let reads_at = |second: i64| {
        let time = START + second * 1000;
        Vec::from_iter(
            world.queries.lock().iter().filter(|(_, at)| *at == time).map(|(text, _)| text == SELECT),
        )
    };
    world.until(700).await;
    assert_eq!(reads_at(90), [true]);
    // The alert reads what the first rule has recorded.
    assert_eq!(reads_at(660), [true, true]);
    world.assert_firing("SextantClusterSilent");
}

#[tokio::test(start_paused = true)]
async fn usage_wakes_a_tenant_only_when_it_sends_more_lines() {
    let series = || {
        let mut series = Series::default();
        for minute in 0..60 {
            let second = minute * 60 + 20;
            // What rules write is counted too.
            for name in ["rows_total", "bytes_total", "active_series"] {
                series.add(
                    &format!("sextant_usage_{name}{{signal='metrics', cluster='eu'}}"),
                    second,
                    minute,
                );
            }
            if !(5..50).contains(&minute) {
                let bytes = 1000 + (minute - 49).max(0) * 60_000_000;
                series.add(
                    "sextant_usage_bytes_total{signal='logs', cluster='eu', namespace='a'}",
                    second,
                    bytes,
                );
            }
        }
        series
    };
    let (world, group) = (World::with_series(series()), pack_group("volume"));
    pass(1).await;
    let node = world.start_with_planner(None);
    node.store_builtin(&tenant(), vec![group.clone()]).await;
    let plan = || {
        let (table, key) = (node.catalog.store.view(), keys::plan(&tenant()));
        keys::read::<Plan>(&table, &key).unwrap().silent_since
    };
    world.until(600).await;
    let first = plan();
    world.until(3000).await;
    assert!(first.is_some() && plan() == first);
    assert_eq!(node.metric("groups"), 0);
    world.until(3305).await;
    world.assert_firing("LogFlood");
    world.assert_like_undivided(group, series()).await;
}

#[tokio::test(start_paused = true)]
async fn a_backfill_queries_only_the_weeks_in_which_a_silent_tenant_has_samples() {
    const DAY: i64 = 86_400;
    let run = async |refuses_selects| {
        let mut series = Series { refuses_selects, ..Series::default() };
        let calls =
            format!("{CALLS}{{service='web', span_kind='SPAN_KIND_SERVER', status_code='STATUS_CODE_OK'}}");
        for start in [-10 * DAY, -7200] {
            (0..70).for_each(|minute| series.add(&calls, start + minute * 60, minute));
        }
        series.add(&calls, -400, 70);
        let world = World::with_series(series);
        pass(1).await;
        let node = world.start_with_planner(None);
        node.store_builtin(&tenant(), [REQUESTS_GROUP, HOURLY_OBJECTIVES].map(pack_group).into()).await;
        world.until(30).await;
        let ranges = world.queries.lock().iter().filter(|(text, _)| text == RANGE).count();
        (ranges, world.series.as_ref().unwrap().samples.lock().clone())
    };
    let ((fewer, found), (all, expected)) = (run(false).await, run(true).await);
    assert!(fewer < all && found == expected, "{fewer} of {all} queries");
    let mut hours = found["sextant:slo_total:increase1h"].values().flat_map(|samples| samples.keys());
    assert!(hours.any(|time| *time < START - 9 * DAY * 1000));
}

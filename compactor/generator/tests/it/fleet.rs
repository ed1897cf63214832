//! Fleets in random order, within and beyond the limits, against a count of their requests.

use std::{collections::BTreeMap, sync::Arc};

use object_store::ObjectStoreExt;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind::{Client, Internal, Server};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use serde_json::json;
use sextant_limits::{Limits, TenantLimits};
use sextant_model::is_stale_nan;

use crate::{
    rounds::{CALLS, REQUESTS, sums},
    workers::Team,
    world::{START_MS, Sink, World, span},
};

const FAILED: &str = "traces_service_graph_request_failed_total";
const ERRORS: &str = "traces_service_graph_request_errors_total";
const SECONDS: &str = "traces_spanmetrics_latency_sum";
const OPERATION: [&str; 5] = ["cluster", "namespace", "status_code", "service", "span_name"];
const EDGE: [&str; 4] = ["server_cluster", "server_namespace", "server", "client"];

type Counts = BTreeMap<String, f64>;

/// A call of one second within a namespace.
#[derive(Clone)]
struct Request {
    cluster: String,
    namespace: &'static str,
    client: String,
    server: String,
    operation: String,
    has_failed: bool,
}

fn requests(
    rng: &mut StdRng,
    cluster: usize,
    namespace: &'static str,
    [clients, servers, operations]: [usize; 3],
) -> Vec<Request> {
    let request = |n| Request {
        cluster: format!("c{cluster}"),
        namespace,
        client: format!("web{}", n % clients),
        server: format!("api{}", n / clients % servers),
        operation: format!("op{}", n / clients / servers),
        has_failed: rng.random_bool(0.2),
    };
    (0..clients * servers * operations).map(request).collect()
}

fn send(world: &World, rng: &mut StdRng, requests: &[Request]) {
    let spans = requests.iter().flat_map(|r| {
        let trace = rng.random();
        [(&r.client, Client, 1), (&r.server, Server, 2)].map(|(service, kind, id)| {
            let mut sent = span(&format!("{service}/{}/{}", r.namespace, r.cluster), kind, trace, id, id - 1);
            sent.1.name.clone_from(&r.operation);
            sent.1.end_time_unix_nano = sent.1.start_time_unix_nano + 1_000_000_000;
            sent.1.status.get_or_insert_default().code = if r.has_failed { 2 } else { 0 };
            sent
        })
    });
    world.send(&Vec::from_iter(spans));
}

/// The growth of a counter, including its series that have ended.
fn increase(world: &World, name: &str, by: &[&str]) -> Counts {
    let mut sums = Counts::new();
    for (labels, samples) in world.sink.0.lock().samples.iter().filter(|(l, _)| l.metric_name() == name) {
        let values = Vec::from_iter(samples.values().filter(|value| !is_stale_nan(**value)));
        let growth: f64 = values.windows(2).map(|w| if w[1] < w[0] { *w[1] } else { w[1] - w[0] }).sum();
        let key = Vec::from_iter(by.iter().map(|name| labels.get(name).unwrap_or("-")));
        *sums.entry(key.join(" ")).or_default() += growth;
    }
    sums
}

/// Checks the totals of some requests, by [`OPERATION`] and [`EDGE`] without their last `dropped` labels.
fn check<'a>(world: &World, requests: impl IntoIterator<Item = &'a Request>, dropped: usize, seed: u64) {
    let [mut calls, mut edges, mut failed] = [(); 3].map(|()| Counts::new());
    let add = |counts: &mut Counts, key: &[&str]| {
        *counts.entry(key[..key.len().saturating_sub(dropped)].join(" ")).or_default() += 1.0;
    };
    for r in requests {
        let status = if r.has_failed { "STATUS_CODE_ERROR" } else { "STATUS_CODE_UNSET" };
        for service in [&r.client, &r.server] {
            add(&mut calls, &[&r.cluster, r.namespace, status, service, &r.operation]);
        }
        for counts in [&mut edges].into_iter().chain(r.has_failed.then_some(&mut failed)) {
            add(counts, &[&r.cluster, r.namespace, &r.server, &r.client]);
        }
    }
    for (name, by, expected) in [
        (CALLS, &OPERATION[..], &calls),
        (SECONDS, &OPERATION, &calls),
        (REQUESTS, &EDGE, &edges),
        (FAILED, &EDGE, &failed),
        (ERRORS, &EDGE, &failed),
    ] {
        let found = increase(world, name, &by[..by.len().saturating_sub(dropped)]);
        for (key, count) in expected {
            assert_eq!(found.get(key), Some(count), "seed {seed}: {name} of {key}");
        }
    }
}

fn world(limits: TenantLimits) -> World {
    let world = World::new(2, limits);
    world.sink.0.lock().skips_buckets = true;
    world
}

#[tokio::test]
async fn two_hundred_clusters_keep_all_detail_by_default() {
    let (rng, mut world) = (&mut StdRng::seed_from_u64(0), world(TenantLimits::default()));
    let mut all = Vec::from_iter((0..200).flat_map(|cluster| requests(rng, cluster, "shop", [1, 10, 5])));
    all.shuffle(rng);
    send(&world, rng, &all);
    world.run(&mut world.generator(), 0).await;
    check(&world, &all, 0, 0);
}

#[tokio::test]
async fn a_low_limit_keeps_every_service_of_a_fleet_and_all_detail_of_what_fits() {
    for (clusters, shape, dropped) in [(100, [1, 10, 5], 1), (1, [1, 1, 1200], 0)] {
        let rng = &mut StdRng::seed_from_u64(0);
        let mut world = world(TenantLimits::default());
        world.set_limits("span_metrics_max_label_sets: 2400, span_metrics_max_label_sets_per_namespace: 0");
        let all = Vec::from_iter((0..clusters).flat_map(|cluster| requests(rng, cluster, "shop", shape)));
        send(&world, rng, &all);
        world.run(&mut world.generator(), 0).await;
        check(&world, &all, dropped, 0);
        assert_eq!(world.sum_by(CALLS, &OPERATION).len(), 2400);
    }
}

#[tokio::test]
async fn only_a_large_tenant_is_divided() {
    let (rng, mut world) = (&mut StdRng::seed_from_u64(0), world(TenantLimits::default()));
    let other = Arc::<Sink>::default();
    other.0.lock().skips_buckets = true;
    let team = Team::new([world.generator_into(other.clone())], 0.0);
    let mut generator = world.generator().with_workers(team.clone());
    for (clusters, is_large) in [(1, false), (60, true)] {
        let all =
            Vec::from_iter((0..clusters).flat_map(|cluster| requests(rng, cluster, "shop", [1, 10, 5])));
        for _ in 0..2 {
            send(&world, rng, &all);
            world.run(&mut generator, 5_000).await;
        }
        let [own, other] = [&world.sink, &other]
            .map(|sink| sink.0.lock().samples.values().filter(|s| s.contains_key(&world.now_ms)).count());
        let percent = [other * 100 / (own + other), team.spans() * 100 / (2 * all.len())];
        assert!(
            percent.iter().all(|share| if is_large { 45..=60 } else { 0..=0 }.contains(share)),
            "{percent:?}"
        );
    }
}

#[tokio::test]
async fn noise_costs_only_its_own_detail_in_any_order() {
    const SETS_MAX: usize = 1000;
    const TEAMS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
    for seed in 0..6 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut world = world(TenantLimits { span_metrics_max_label_sets: SETS_MAX, ..Default::default() });
        // Ids in span names, in all namespaces of one cluster and in one namespace of all clusters. Either fills the tenant's room.
        let mut all = Vec::from_iter(TEAMS.into_iter().flat_map(|team| requests(rng, 99, team, [1, 1, 70])));
        all.extend((0..16).flat_map(|cluster| requests(rng, cluster, "names", [1, 1, 40])));
        all.extend(requests(rng, 0, "servers", [1, 100, 1]));
        all.extend(requests(rng, 1, "clients", [100, 1, 1]));
        all.extend((0..18).flat_map(|cluster| requests(rng, cluster, "quiet", [1, 1, 2])));
        match seed % 3 {
            0 => all.shuffle(rng),
            1 => all.reverse(),
            _ => {}
        }
        let team = Team::new((0..seed % 2).map(|_| world.generator()), 0.0);
        let start = |world: &World| world.generator().with_workers(team.clone()).dividing_all();
        let mut generator = start(&world);
        for part in all.chunks(rng.random_range(200..500)).chain([&all[..]]) {
            if rng.random_bool(0.3) {
                generator = start(&world);
            }
            send(&world, rng, part);
            world.sink.0.lock().fails_after = rng.random_bool(0.3).then_some(100);
            world.run(&mut generator, 5_000).await;
        }
        world.sink.0.lock().fails_after = None;
        world.run(&mut generator, 10_000).await;

        let sent = || all.iter().chain(&all);
        check(&world, sent().filter(|r| r.namespace == "quiet"), 0, seed);
        check(&world, sent().filter(|r| !["servers", "clients"].contains(&r.namespace)), 1, seed);
        check(&world, sent(), 2, seed);
        check(&world, sent(), OPERATION.len(), seed);
        assert_eq!(increase(&world, REQUESTS, &EDGE[..3])["c1 clients api0"], 200.0, "seed {seed}");
        let stored = world.sink.0.lock();
        let live = stored.samples.iter().filter(|(labels, samples)| {
            labels.metric_name() == CALLS
                && samples.get(&world.now_ms).is_some_and(|value| !is_stale_nan(*value))
        });
        assert_eq!(live.count(), SETS_MAX, "seed {seed}");
    }
}

#[tokio::test]
async fn a_new_service_has_metrics_after_a_flood_of_span_names() {
    let (rng, mut world) = (&mut StdRng::seed_from_u64(0), world(TenantLimits::default()));
    let mut generator = world.generator();
    let (bank, shop) = (requests(rng, 0, "bank", [1, 1, 2100]), requests(rng, 0, "shop", [1, 1, 50]));
    for team in [&bank, &shop] {
        send(&world, rng, team);
        world.run(&mut generator, 10_000).await;
    }
    check(&world, &shop, 0, 0);
    check(&world, &bank, 1, 0);
}

#[tokio::test]
async fn endless_clusters_give_bounded_series_and_exact_sums() {
    let rng = &mut StdRng::seed_from_u64(0);
    let mut world = world(TenantLimits { span_metrics_max_label_sets: 2, ..Default::default() });
    let all = Vec::from_iter((0..100).flat_map(|cluster| requests(rng, cluster, "shop", [2, 2, 2])));
    send(&world, rng, &all);
    world.run(&mut world.generator(), 0).await;
    check(&world, &all, OPERATION.len(), 0);
    assert_eq!(world.sink.0.lock().samples.keys().filter(|l| l.metric_name() == CALLS).count(), 2 + 1);
}

#[tokio::test]
async fn a_namespace_has_its_stated_limit_whatever_the_total() {
    const SETS: usize = 2100;
    for (total, stated, expected) in [
        (32_000, "null", 2000),
        (31_999, "null", 2000),
        (32_000, "0", SETS),
        (32_000, "2050", 2050),
        (0, "10", 10),
    ] {
        let (rng, mut world) = (&mut StdRng::seed_from_u64(0), world(TenantLimits::default()));
        let mut generator = world.generator();
        // The shares exist before the limits change.
        let quiet = requests(rng, 0, "bank", [1, 1, 2]);
        send(&world, rng, &quiet);
        world.run(&mut generator, 0).await;
        let keys = format!(
            "span_metrics_max_label_sets: {total}, span_metrics_max_label_sets_per_namespace: {stated}"
        );
        world
            .limits
            .replace(Limits::from_yaml(&format!("defaults: {{{keys}}}"), &TenantLimits::default()).unwrap());
        let noisy = requests(rng, 0, "shop", [1, 1, SETS / 2]);
        send(&world, rng, &noisy);
        world.run(&mut generator, 1000).await;
        let sets = increase(&world, CALLS, &OPERATION);
        let named = sets.keys().filter(|key| key.contains("shop") && key.contains(" op"));
        assert_eq!(named.count(), expected, "{keys}");
        check(&world, &quiet, 0, 0);
        check(&world, &noisy, 1, 0);
    }
}

#[tokio::test]
async fn released_totals_at_their_limit_continue_whole() {
    let mut world = world(TenantLimits::default());
    let set = |labels: &[&str]| json!({"labels": labels, "start_ms": 1, "updated_ms": START_MS, "count": 3, "failed": 0, "histograms": []});
    let (mut spans, mut edges) = (vec![set(&[])], vec![set(&[])]);
    for service in (0..2000).map(|n| format!("s{n}")) {
        spans.push(set(&[&service, "op", "SPAN_KIND_INTERNAL", "STATUS_CODE_UNSET", "eu", "shop"]));
        edges.push(set(&["user", &service, "virtual_node"]));
    }
    let stored = json!({"time_ms": START_MS, "cursors": {}, "spans": spans, "edges": edges}).to_string();
    let path = "tenants/anonymous/span_metrics/00000000000000000001.json.zst".into();
    world.manifests.store().put(&path, zstd::encode_all(stored.as_bytes(), 1).unwrap().into()).await.unwrap();

    world.send(&["s1999/shop/eu", "new/shop/eu", "new/shop/us"].map(|name| span(name, Internal, 1, 1, 0)));
    world.send(&[span("s1999", Server, 2, 1, 0)]);
    world.run(&mut world.generator(), 5_000).await;
    let expected = [("eu op", 6001.0), ("eu _OTHER", 1.0), ("us op", 1.0), ("- op", 1.0), ("- -", 3.0)];
    assert_eq!(world.sum_by(CALLS, &["cluster", "span_name"]), sums(&expected));
    assert_eq!(world.sum_by(REQUESTS, &["client"]), sums(&[("user", 6001.0), ("-", 3.0)]));
}

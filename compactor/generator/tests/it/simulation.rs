//! Any order, batching, flush, merge, division of work and failure gives the totals of a naive count.

use std::{collections::BTreeMap, sync::atomic::Ordering::SeqCst};

use opentelemetry_proto::tonic::trace::v1::{Status, span::SpanKind};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use sextant_limits::TenantLimits;

use crate::{
    workers::Team,
    world::{START_MS, Sent, World, span},
};

const KINDS: [SpanKind; 5] =
    [SpanKind::Client, SpanKind::Server, SpanKind::Producer, SpanKind::Consumer, SpanKind::Internal];

fn random_spans(rng: &mut StdRng) -> Vec<Sent> {
    let mut all = Vec::new();
    for trace in 1..=12 {
        for id in 1..=rng.random_range(1..16) {
            let (service, kind) =
                (["a", "b"][rng.random_range(0..2)], KINDS[rng.random_range(0..KINDS.len())]);
            let mut sent = span(service, kind, trace, id, rng.random_range(id.saturating_sub(3)..id));
            // The first traces lie on both sides of the changes of the layout.
            sent.1.start_time_unix_nano +=
                if trace <= 6 { rng.random_range(0..3) } else { 2 } * 120_000_000_000;
            sent.1.end_time_unix_nano = sent.1.start_time_unix_nano + rng.random_range(0..8) * 250_000_000;
            sent.1.status = rng.random_bool(0.2).then(|| Status { code: 2, ..Status::default() });
            all.push(sent);
        }
    }
    all.shuffle(rng);
    all
}

/// The expected sums of some metrics, by the labels of the first column.
fn naive(all: &[Sent]) -> Vec<(&'static [&'static str], &'static str, BTreeMap<String, f64>)> {
    let [mut calls, mut latency, mut requests, mut failed, mut at_client] = [(); 5].map(|()| BTreeMap::new());
    let add = |sums: &mut BTreeMap<String, f64>, key: &str, value| {
        *sums.entry(key.to_owned()).or_default() += value
    };
    let seconds = |(_, span): &Sent| (span.end_time_unix_nano - span.start_time_unix_nano) as f64 / 1e9;
    for sent @ (service, span) in all {
        let key = format!("{service} {}", span.kind().as_str_name());
        add(&mut calls, &key, 1.0);
        add(&mut latency, &key, seconds(sent));
        let parent =
            all.iter().find(|(_, p)| p.trace_id == span.trace_id && p.span_id == span.parent_span_id);
        let (client, caller, connection) = match (parent.map(|p| (p, p.1.kind())), span.kind()) {
            (None, SpanKind::Server) => ("user", sent, "virtual_node"),
            (Some((p, SpanKind::Client)), SpanKind::Server) => (&*p.0, p, "-"),
            (Some((p, SpanKind::Client | SpanKind::Producer)), SpanKind::Server | SpanKind::Consumer) => {
                (&*p.0, p, "messaging_system")
            }
            _ => continue,
        };
        let key = format!("{client} {service} {connection}");
        add(&mut requests, &key, 1.0);
        add(&mut failed, &key, f64::from(span.status.is_some() || caller.1.status.is_some()));
        add(&mut at_client, &key, seconds(caller));
    }
    let (by_span, by_edge) = (&["service", "span_kind"], &["client", "server", "connection_type"]);
    vec![
        (by_span, "traces_spanmetrics_calls_total", calls),
        (by_span, "traces_spanmetrics_latency_sum", latency),
        (by_edge, "traces_service_graph_request_total", requests),
        (by_edge, "traces_service_graph_request_failed_total", failed),
        (by_edge, "traces_service_graph_request_client_seconds_sum", at_client),
    ]
}

async fn simulate(seed: u64) {
    let rng = &mut StdRng::seed_from_u64(seed);
    let (all, shards) = (random_spans(rng), rng.random_range(1..4));
    let sets_max = if seed.is_multiple_of(4) { 3 } else { 0 };
    let mut world = World::new(shards, TenantLimits::default());
    // The spans arrive in any order. Late ones would have series of their own, which `late` simulates.
    world.set_limits(&format!("span_metrics_max_label_sets: {sets_max}, late_data_allowance: 0"));
    let step_rows = [5, 1000][rng.random_range(0..2)];
    if rng.random_bool(0.5) {
        for (index, shard) in (0..).zip(&world.shards.0).skip(1) {
            shard.lock().added_ms = Some(START_MS + index * 120_000 - 60_000);
        }
    }
    let team =
        Team::new((0..rng.random_range(0..4)).map(|_| world.generator().with_step_rows(step_rows)), 0.2);
    let start =
        |world: &World| world.generator().with_step_rows(step_rows).with_workers(team.clone()).dividing_all();
    let mut generators = [(); 2].map(|()| start(&world));
    let mut rest = &all[..];
    while !rest.is_empty() {
        let (shard, generator) = (rng.random_range(0..shards), &mut generators[rng.random_range(0..2)]);
        world.has_shard_column = !seed.is_multiple_of(3) || rest.len() < all.len() / 2;
        match rng.random_range(0..16) {
            0..6 => world.send(rest.split_off(..rng.random_range(1..=rest.len().min(12))).unwrap()),
            6..9 => world.flush(shard).await,
            9 => world.compact().await,
            10 => *generator = start(&world),
            _ => {
                team.deliver_late().await;
                world.sink.0.lock().fails_after = rng.random_bool(0.3).then(|| rng.random_range(0..40));
                world.shards.0[shard].lock().is_down = rng.random_bool(0.2);
                world.now_ms += 3_000;
                // The clocks of the generators differ.
                let [own_ms, other_ms] = [(); 2].map(|()| world.now_ms + rng.random_range(-5_000..5_000));
                world.link.loses_replies.store(rng.random_bool(0.2), SeqCst);
                if rng.random_bool(0.7) {
                    generator.pass(own_ms).await;
                } else {
                    let [one, other] = &mut generators;
                    tokio::join!(one.pass(own_ms), other.pass(other_ms));
                }
                world.link.loses_replies.store(false, SeqCst);
                world.shards.0[shard].lock().is_down = false;
            }
        }
    }
    world.sink.0.lock().fails_after = None;
    // It may first have to learn of the other's checkpoint.
    for _ in 0..2 {
        world.run(&mut generators[0], 20_000).await;
    }

    for (by, name, expected) in naive(&all) {
        if sets_max == 0 {
            assert_eq!(world.sum_by(name, by), expected, "seed {seed}: {name}");
        }
        assert_eq!(world.sum(name), expected.values().sum::<f64>(), "seed {seed}: {name}");
        let series = world.sink.0.lock().samples.keys().filter(|labels| labels.metric_name() == name).count();
        assert!(sets_max == 0 || series <= sets_max + 1, "seed {seed}: {series} series of {name}");
    }
    for (labels, samples) in &world.sink.0.lock().samples {
        assert!(
            samples.values().is_sorted() && samples.values().next() == Some(&0.0),
            "seed {seed}: {labels}: {samples:?}"
        );
    }
}

#[tokio::test]
async fn totals_equal_a_naive_count() {
    for seed in 0..48 {
        simulate(seed).await;
    }
}

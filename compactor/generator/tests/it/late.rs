//! Late spans count at their own time, and once.

use std::collections::BTreeMap;

use opentelemetry_proto::tonic::trace::v1::span::SpanKind::{Client, Server};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_limits::TenantLimits;
use sextant_proto::LATE_LABEL;
use sextant_storage::BlockPin;
use sextant_tables::attributes::Value;

use crate::{
    rounds::{CALLS, REQUESTS, sums, with},
    workers::Team,
    world::{START_MS, Sent, World, span},
};

const FAILED: &str = "traces_service_graph_request_failed_total";
const MINUTE_MS: i64 = 60_000;

fn world(shards: usize, limits: &str) -> World {
    let world = World::new(shards, TenantLimits::default());
    world.set_limits(limits);
    world.sink.0.lock().skips_buckets = true;
    world
}

fn failed(mut sent: Sent, start_ms: i64, end_ms: i64) -> Sent {
    [sent.1.start_time_unix_nano, sent.1.end_time_unix_nano] =
        [start_ms, end_ms].map(|ms| ms as u64 * 1_000_000);
    sent.1.status.get_or_insert_default().code = 2;
    sent
}

/// By how much the late or the other series of a metric grow in each minute, as `increase` sees it.
fn increases(world: &World, name: &str, is_late: bool) -> BTreeMap<i64, f64> {
    let mut minutes = BTreeMap::<i64, f64>::new();
    for (labels, samples) in &world.sink.0.lock().samples {
        if labels.metric_name() == name && labels.get(LATE_LABEL).is_some() == is_late {
            for ((_, before), (time, after)) in samples.iter().zip(samples.iter().skip(1)) {
                let increase = if after < before { *after } else { after - before };
                if increase > 0.0 {
                    *minutes.entry(time / MINUTE_MS).or_default() += increase;
                }
            }
        }
    }
    minutes
}

#[tokio::test]
async fn a_backlog_counts_in_its_own_minutes_in_any_order_and_through_failures() {
    for seed in 0..4 {
        let (mut random, mut world) = (StdRng::seed_from_u64(seed), world(3, "late_data_allowance: 15s"));
        let start = |world: &World| match seed % 2 {
            0 => world.generator(),
            _ => world.generator().dividing_all().with_workers(Team::new([world.generator()], 0.2)),
        };
        let (mut generator, mut expected) = (start(&world), BTreeMap::<i64, f64>::new());
        let mut batches = vec![Vec::new(); 10];
        for trace in 1..=100 {
            // A sample may be up to 20 seconds after its spans.
            let minute: i64 = START_MS / MINUTE_MS - random.random_range(25..30);
            let end_ms: i64 = minute * MINUTE_MS + random.random_range(0..40_000);
            *expected.entry(minute).or_default() += 1.0;
            for sent in [span("web/shop", Client, trace, 1, 0), span("cart/shop", Server, trace, 2, 1)] {
                let index: usize = random.random_range(0..10);
                batches[index].push(failed(sent, end_ms - 10, end_ms));
            }
        }
        for batch in batches {
            world.send(&batch);
            world.sink.0.lock().fails_after = random.random_bool(0.3).then(|| random.random_range(0..50));
            if random.random_bool(0.2) {
                generator = start(&world);
            }
            world.run(&mut generator, 5_000).await;
        }
        world.sink.0.lock().fails_after = None;
        world.run(&mut generator, 5_000).await;
        let spans = BTreeMap::from_iter(expected.iter().map(|(minute, count)| (*minute, 2.0 * count)));
        for (name, counts) in [
            (CALLS, &spans),
            ("traces_spanmetrics_latency_count", &spans),
            (REQUESTS, &expected),
            (FAILED, &expected),
        ] {
            assert_eq!(&increases(&world, name, true), counts, "seed {seed}: {name}");
        }
        assert!(world.sink.0.lock().samples.keys().all(|labels| labels.get(LATE_LABEL).is_some()));
    }
}

#[tokio::test]
async fn late_counts_wait_while_a_backup_takes_its_snapshot() {
    let mut world = world(1, "late_data_allowance: 15s");
    let mut generator = world.generator();
    let total = |world: &World, is_late| increases(world, CALLS, is_late).values().sum::<f64>();
    let pin = BlockPin::new(world.manifests.store().clone());
    pin.hold_all().await.unwrap();
    for trace in 1..=3 {
        let end_ms = START_MS - 30 * MINUTE_MS;
        world.send(&[failed(span("cart/shop", Server, trace, 1, 0), end_ms - 10, end_ms)]);
        world.send_now([span("cart/shop", Server, trace + 10, 1, 0)]);
        world.run(&mut generator, 10_000).await;
    }
    assert_eq!((total(&world, true), total(&world, false)), (0.0, 3.0));
    pin.hold_only(&[]).await.unwrap();
    world.run(&mut generator, 10_000).await;
    assert_eq!((total(&world, true), total(&world, false)), (3.0, 3.0));
}

#[tokio::test]
async fn a_backlog_beyond_one_round_keeps_its_labels_and_is_written_in_slices() {
    const TOTALS: usize = 200;
    for (is_flushed, has_workers) in [(false, false), (true, false), (false, true), (true, true)] {
        let world = world(3, "late_data_allowance: 15s");
        let start = || world.generator().with_past_totals(TOTALS);
        let mut generator = if has_workers {
            start().dividing_all().with_workers(Team::new([start()], 0.0))
        } else {
            start()
        };
        let mut expected = BTreeMap::<i64, f64>::new();
        for batch in 0..30_i64 {
            let mut sent = Vec::new();
            for trace in 10 * batch + 1..=10 * batch + 10 {
                // Each call has a step of its own.
                let minute = START_MS / MINUTE_MS - 120 + trace / 3;
                let end_ms = minute * MINUTE_MS + trace % 3 * 15_000;
                *expected.entry(minute).or_default() += 1.0;
                let trace = trace as u128;
                let call = [span("web/shop", Client, trace, 1, 0), span("cart/shop", Server, trace, 2, 1)];
                sent.extend(call.map(|one| failed(one, end_ms - 10, end_ms)));
            }
            world.send(&sent);
            if is_flushed && batch % 10 == 5 {
                world.flush_all().await;
            }
        }
        let written = || {
            let stored = world.sink.0.lock();
            let calls = stored.samples.iter().filter(|(labels, _)| labels.metric_name() == CALLS);
            calls.map(|(_, samples)| samples.len() / 2).sum::<usize>()
        };
        let (mut before, mut has_more) = (0, true);
        while has_more {
            has_more = generator.pass(START_MS + 5_000).await;
            assert!(written() - before <= TOTALS / 10, "one pass must not write the whole backlog");
            before = written();
        }
        let spans = BTreeMap::from_iter(expected.iter().map(|(minute, count)| (*minute, 2.0 * count)));
        for (name, counts) in [(CALLS, &spans), (REQUESTS, &expected), (FAILED, &expected)] {
            assert_eq!(&increases(&world, name, true), counts, "{is_flushed}, {has_workers}: {name}");
        }
        assert!(world.sink.0.lock().samples.keys().all(|labels| labels.get("metric_overflow").is_none()));
    }
}

#[tokio::test]
async fn spans_that_wait_behind_a_backlog_stay_current() {
    for wait_ms in [5 * MINUTE_MS, 30 * MINUTE_MS] {
        let world = world(1, "late_data_allowance: 15s");
        let mut generator = world.generator().with_past_totals(200);
        for trace in 1..=300_i64 {
            let end_ms = START_MS - (10 + trace) * MINUTE_MS;
            world.send(&[failed(span("cart", Server, trace as u128, 1, 0), end_ms, end_ms)]);
        }
        assert!(generator.pass(START_MS).await);
        world.send(&[failed(span("cart", Server, 301, 1, 0), START_MS, START_MS)]);
        while generator.catch_up(START_MS + wait_ms).await {}
        let counts = [false, true].map(|late| increases(&world, CALLS, late).values().sum::<f64>());
        assert_eq!(counts, [1.0, 300.0], "after {wait_ms} ms");
    }
}

#[tokio::test]
async fn catching_up_leaves_out_a_tenant_that_is_not_behind() {
    let mut world = world(1, "late_data_allowance: 15s");
    let mut generator = world.generator();
    world.send(&[span("cart", Server, 1, 1, 0)]);
    world.run(&mut generator, 5_000).await;
    let written = world.sink.0.lock().samples.clone();
    assert!(!generator.catch_up(START_MS + MINUTE_MS).await);
    assert_eq!(world.sink.0.lock().samples, written);
    generator.pass(START_MS + MINUTE_MS).await;
    assert_ne!(world.sink.0.lock().samples, written);
}

#[tokio::test]
async fn only_the_end_of_a_span_and_the_allowance_decide() {
    for (allowance, age_ms, is_late) in [
        ("15s", 0, false),
        ("15s", 45_000, false),
        ("15s", 90_000, true),
        ("2m", 120_000, false),
        ("0", 900_000, false),
    ] {
        let mut world = world(1, &format!("late_data_allowance: {allowance}"));
        world.send(&[failed(span("cart", Server, 1, 1, 0), START_MS - 60 * MINUTE_MS, START_MS - age_ms)]);
        world.run(&mut world.generator(), 5_000).await;
        for name in [CALLS, FAILED] {
            let counts = [is_late, !is_late].map(|late| increases(&world, name, late).values().sum::<f64>());
            assert_eq!(counts, [1.0, 0.0], "{allowance}, {age_ms} ms");
        }
    }
}

#[tokio::test]
async fn late_spans_tell_where_a_peer_is_and_keep_to_the_limit_on_label_sets() {
    let mut world = world(1, "late_data_allowance: 15s, span_metrics_max_label_sets: 20");
    let (mut generator, old) = (world.generator(), START_MS - 30 * MINUTE_MS);
    let call = with(span("web/shop", Client, 1, 1, 0), "peer.service", Value::String("auth"));
    world.send(&[call, span("auth/shared", Client, 2, 1, 0)].map(|sent| failed(sent, old, old)));
    world.run(&mut generator, 5_000).await;
    world.run(&mut generator, 10_000).await;
    assert_eq!(world.sum_by(FAILED, &["server_namespace", LATE_LABEL]), sums(&[("shared true", 1.0)]));

    for round in 0..10_i64 {
        let named = (0..10_i64).map(|index| {
            let (id, end_ms) = (10 + round * 10 + index, old + round * MINUTE_MS);
            let mut sent = failed(span("web/shop", Client, id as u128, 1, 0), end_ms, end_ms);
            sent.1.name = id.to_string();
            sent
        });
        world.send(&Vec::from_iter(named));
        world.run(&mut generator, 5_000).await;
    }
    assert_eq!(increases(&world, CALLS, true).values().sum::<f64>(), 102.0);
    assert!(world.sum_by(CALLS, &["span_name"]).len() <= 22);
}

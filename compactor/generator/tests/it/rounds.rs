//! Single behaviours of rounds.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use object_store::{ObjectStoreExt, path::Path};
use opentelemetry_proto::tonic::trace::v1::span::SpanKind::{Client, Consumer, Internal, Producer, Server};
use sextant_limits::TenantLimits;
use sextant_tables::attributes::{Value, pair};

use crate::world::{START_NS, Sent, World, span};

pub const CALLS: &str = "traces_spanmetrics_calls_total";
pub const REQUESTS: &str = "traces_service_graph_request_total";

pub fn sums(expected: &[(&str, f64)]) -> BTreeMap<String, f64> {
    expected.iter().map(|(key, value)| ((*key).to_owned(), *value)).collect()
}

pub fn with(mut sent: Sent, key: &str, value: Value<'_>) -> Sent {
    sent.1.attributes.push(pair(key, value));
    sent
}

fn timed(mut sent: Sent, start_ns: u64, end_ns: u64) -> Sent {
    (sent.1.start_time_unix_nano, sent.1.end_time_unix_nano) = (start_ns, end_ns);
    sent
}

pub async fn checkpoints(world: &World) -> Vec<Path> {
    let listed = world.manifests.store().list(Some(&"tenants/anonymous/span_metrics".into()));
    listed.map_ok(|object| object.location).try_collect().await.unwrap()
}

#[tokio::test]
async fn every_kind_of_edge_counts_once_in_any_order() {
    let mut all = [
        span("web", Server, 1, 1, 0),
        span("web", Client, 1, 2, 1),
        span("web", Client, 1, 3, 2),
        // It has the id of one client span and is the child of another.
        span("cart", Server, 1, 3, 2),
        with(
            with(span("cart", Client, 1, 4, 3), "db.system", Value::String("redis")),
            "db.name",
            Value::String("items"),
        ),
        span("cart", Producer, 1, 5, 3),
        timed(span("mail", Consumer, 1, 6, 5), START_NS + 510_000_000, START_NS + 600_000_000),
        span("cli", Client, 2, 1, 0),
        with(span("web", Server, 2, 1, 0), "zipkin.shared", Value::Bool(true)),
        // Two callers with one id.
        span("twin", Client, 3, 1, 0),
        timed(span("twin", Client, 3, 1, 0), START_NS, START_NS + 1),
        span("web", Server, 3, 2, 1),
    ];
    for _ in 0..all.len() {
        for _ in 0..2 {
            let mut world = World::new(1, TenantLimits::default());
            let mut generator = world.generator();
            for part in all.chunks(2) {
                world.send(part);
                world.run(&mut generator, 1_000).await;
            }
            let expected = [
                ("user web virtual_node", 1.0),
                ("web cart -", 1.0),
                ("cart items database", 1.0),
                ("cart mail messaging_system", 1.0),
                ("cli web -", 1.0),
                ("twin web -", 1.0),
            ];
            assert_eq!(world.sum_by(REQUESTS, &["client", "server", "connection_type"]), sums(&expected));
            let in_transit =
                world.sum_by("traces_service_graph_request_messaging_system_seconds_sum", &["server"]);
            assert_eq!(in_transit, sums(&[("mail", 0.5)]));
            all.reverse();
        }
        all.rotate_left(1);
    }
}

#[tokio::test]
async fn a_span_in_parts_counts_once_with_its_error() {
    let whole = |trace| span("cart", Server, trace, 1, 0);
    let part = |trace, code| {
        let mut part = whole(trace);
        part.1.flags = sextant_tables::spans::PART_FLAGS;
        part.1.status.get_or_insert_default().code = code;
        part
    };
    // The span of the second trace never comes.
    let mut all = [whole(1), part(1, 0), part(1, 2), part(1, 2), part(2, 0), span("web", Client, 2, 1, 0)];
    for per_round in [1, 2, all.len()] {
        for _ in 0..all.len() {
            let mut world = World::new(1, TenantLimits::default());
            for rows in all.chunks(per_round).chain([&[whole(3)][..]]) {
                rows.chunks(1).for_each(|row| world.send(row));
                world.run(&mut world.generator(), 1_000).await;
            }
            let expected = sums(&[("STATUS_CODE_ERROR", 1.0), ("STATUS_CODE_UNSET", 3.0)]);
            assert_eq!(world.sum_by(CALLS, &["status_code"]), expected);
            assert_eq!(world.sum_by(REQUESTS, &["client"])["web"], 1.0);
            assert_eq!(world.sum("traces_service_graph_request_failed_total"), 1.0);
            all.rotate_left(1);
        }
    }
}

#[tokio::test]
async fn a_peer_that_sends_no_span_in_time_is_a_virtual_node() {
    let call = |trace, peer| with(span("web", Client, trace, 1, 0), "peer.service", Value::String(peer));
    let edges = |world: &World| world.sum_by(REQUESTS, &["server", "connection_type"]);
    let mut world = World::new(1, TenantLimits::default());
    world.send(&[span("early", Server, 1, 2, 1)]);
    world.run(&mut world.generator(), 0).await;
    // Checkpoints of the previous release have no waiting calls.
    let (store, path) = (world.manifests.store().clone(), checkpoints(&world).await.remove(0));
    let json = zstd::decode_all(&*store.get(&path).await.unwrap().bytes().await.unwrap()).unwrap();
    let released = [json.strip_suffix(br#","waiting":[]}"#).unwrap(), b"}"].concat();
    store.put(&path, zstd::encode_all(&*released, 1).unwrap().into()).await.unwrap();

    world.send(&[call(1, "alias"), call(2, "cart"), call(3, "stripe"), call(4, "late"), call(5, "nginx")]);
    world.send(&[with(call(6, "primary"), "db.name", Value::String("items"))]);
    world.run(&mut world.generator(), 1_000).await;
    let by_agent = with(span("nginx", Server, 5, 2, 1), "sextant.metrics.counted", Value::Bool(true));
    world.send(&[span("cart", Server, 2, 2, 1), by_agent]);
    let mut generator = world.generator();
    world.shards.0[0].lock().is_down = true;
    world.run(&mut generator, 20_000).await;
    assert_eq!(edges(&world), sums(&[("early -", 1.0), ("items database", 1.0)]));

    world.shards.0[0].lock().is_down = false;
    world.run(&mut generator, 1_000).await;
    let expected = ["early -", "items database", "cart -", "stripe virtual_node", "late virtual_node"];
    let expected = sums(&expected.map(|edge| (edge, 1.0)));
    assert_eq!(edges(&world), expected);
    world.send(&[span("late", Server, 4, 2, 1)]);
    world.run(&mut world.generator(), 20_000).await;
    assert_eq!((edges(&world), world.sum(CALLS)), (expected, 9.0));
}

#[tokio::test]
async fn spans_that_an_agent_has_counted_are_skipped() {
    let counted = |sent| with(sent, "sextant.metrics.counted", Value::Bool(true));
    let mut world = World::new(1, TenantLimits::default());
    let mut generator = world.generator();
    world.send(&[counted(span("nginx", Server, 1, 1, 0)), counted(span("nginx", Server, 2, 2, 1))]);
    world.run(&mut generator, 1_000).await;
    world.send(&[span("web", Client, 2, 1, 0)]);
    world.run(&mut generator, 1_000).await;
    assert_eq!(world.sum_by(CALLS, &["service"]), sums(&[("web", 1.0)]));
    assert_eq!(world.sum_by(REQUESTS, &[]), sums(&[]));
}

#[tokio::test]
async fn histograms_skip_invalid_durations_and_have_exemplars() {
    let mut world = World::new(1, TenantLimits::default());
    let of = |trace, start, end| timed(span(&"é".repeat(1000), Internal, trace, 1, 0), start, end);
    let valid = [of(1, START_NS, START_NS + 2_000_000), of(0xab, START_NS, START_NS + 20_000_000_000)];
    world.send(&valid);
    world.send(&[of(3, 0, START_NS), of(4, START_NS, 0), of(5, 0, 0), of(6, START_NS, START_NS - 1)]);
    world.run(&mut world.generator(), 0).await;

    assert_eq!(world.sum_by(CALLS, &["service"]), sums(&[(&"é".repeat(128), 6.0)]));
    assert_eq!(world.sum("traces_spanmetrics_latency_count"), 2.0);
    assert_eq!(world.sum("traces_spanmetrics_latency_sum"), 20.002);
    let buckets = world.sum_by("traces_spanmetrics_latency_bucket", &["le"]);
    assert_eq!((buckets.len(), buckets["0.002"], buckets["16.384"], buckets["+Inf"]), (15, 1.0, 1.0, 2.0));
    let [(series, exemplar)] = &world.sink.0.lock().exemplars[..] else { panic!("expected one exemplar") };
    assert_eq!((series.get("le"), exemplar.v), (Some("+Inf"), 20.0));
    let id = format!("{:032x}", 0xab);
    assert_eq!(exemplar.labels.iter().collect::<Vec<_>>(), [("traceID", &*id), ("trace_id", &id)]);
}

#[tokio::test]
async fn idle_label_sets_end_and_make_room() {
    let mut world = World::new(1, TenantLimits { span_metrics_max_label_sets: 1, ..TenantLimits::default() });
    let mut generator = world.generator();
    for (trace, service) in (1..).zip(["a", "b", "c"]) {
        world.send(&[span(service, Internal, trace, 1, 0)]);
        world.run(&mut generator, 0).await;
    }
    world.run(&mut generator, 14 * 60_000).await;
    let expected = sums(&[("a op", 1.0), ("- -", 2.0)]);
    assert_eq!(world.sum_by(CALLS, &["service", "span_name"]), expected);
    assert!(world.sink.0.lock().samples.values().all(|samples| samples.contains_key(&world.now_ms)));
    assert_eq!(checkpoints(&world).await.len(), 2);

    world.run(&mut generator, 2 * 60_000).await;
    assert_eq!(world.sum_by(CALLS, &[]), sums(&[]));
    world.send(&[span("b", Internal, 9, 1, 0)]);
    world.run(&mut generator, 5_000).await;
    assert_eq!(world.sum_by(CALLS, &["service", "span_name"]), sums(&[("b op", 1.0)]));
}

#[tokio::test]
async fn an_idle_label_set_ends_only_after_its_last_count_is_written() {
    let mut world = World::new(1, TenantLimits::default());
    let mut generator = world.generator();
    for (trace, fails_after) in [(1, None), (2, Some(0))] {
        world.sink.0.lock().fails_after = fails_after;
        world.send(&[span("a", Internal, trace, 1, 0)]);
        world.run(&mut generator, 5_000).await;
    }
    world.run(&mut generator, 16 * 60_000).await;
    world.sink.0.lock().fails_after = None;
    world.run(&mut generator, 10_000).await;
    assert_eq!(world.sum_by(CALLS, &[]), sums(&[]));
    let stored = world.sink.0.lock();
    let (_, samples) = stored.samples.iter().find(|(labels, _)| labels.metric_name() == CALLS).unwrap();
    assert_eq!(samples.values().copied().fold(0.0, f64::max), 2.0);
}

#[tokio::test]
async fn a_tenant_without_spans_costs_no_requests_and_gets_no_series() {
    let mut world = World::new(2, TenantLimits::default());
    let mut generator = world.generator();
    world.send(&[]);
    world.run(&mut generator, 0).await;
    let before = world.requests.snapshot();
    for _ in 0..20 {
        world.send(&[]);
        world.run(&mut generator, 5_000).await;
    }
    assert_eq!((world.requests.snapshot(), before.puts), (before, 0));
    assert!(world.sink.0.lock().samples.is_empty());
}

#[tokio::test]
async fn a_silent_tenant_is_not_read_and_a_dead_shard_causes_no_listing() {
    let mut world = World::new(2, TenantLimits::default());
    let mut generator = world.generator();
    let reads = |world: &World| world.shards.0.iter().map(|shard| shard.lock().reads).sum::<u64>();
    for (trace, is_down) in [(1, false), (2, true), (3, false)] {
        world.send(&[span("a", Internal, trace, 1, 0)]);
        world.run(&mut generator, 5_000).await;
        let before = (world.requests.snapshot(), reads(&world), world.shards.0[0].lock().reads);
        world.shards.0[0].lock().is_down = is_down;
        for _ in 0..10 {
            world.send(&[]);
            world.run(&mut generator, 5_000).await;
        }
        world.shards.0[0].lock().is_down = false;
        assert_eq!((world.requests.snapshot(), world.sum(CALLS)), (before.0, trace as f64));
        assert!(is_down || reads(&world) == before.1);
        assert_eq!(world.shards.0[0].lock().reads, before.2, "nothing waits for a dead shard");
    }
}

#[tokio::test]
async fn a_pass_loads_only_some_tenants_and_those_with_new_spans_first() {
    let world = World::new(1, TenantLimits::default());
    for tenant in 0..100 {
        world.manifests.store().put(&format!("tenants/a{tenant}/x").into(), "".into()).await.unwrap();
    }
    world.send(&[span("a", Internal, 1, 1, 0)]);
    let mut generator = world.generator();
    assert!(generator.pass(world.now_ms).await);
    assert_eq!(world.sum(CALLS), 1.0);
    for has_more in [true, true, false] {
        assert_eq!(generator.pass(world.now_ms).await, has_more);
    }
}

#[tokio::test]
async fn the_limit_turns_generation_off() {
    let mut world = World::new(1, TenantLimits { span_metrics: false, ..TenantLimits::default() });
    world.send(&[span("a", Server, 1, 1, 0)]);
    world.run(&mut world.generator(), 0).await;
    assert!(world.sink.0.lock().samples.is_empty() && checkpoints(&world).await.is_empty());
}

#[tokio::test]
async fn a_merged_backlog_is_counted_in_steps() {
    let mut world = World::new(1, TenantLimits::default());
    for id in 1..=20 {
        world.send(&[span("a", Client, 1, id, 0), span("b", Server, 1, 100 + id, 21 - id)]);
        if id % 10 == 0 {
            world.flush(0).await;
        }
    }
    world.compact().await;
    let mut generator = world.generator().with_step_rows(8);
    assert!(generator.pass(world.now_ms).await);
    assert_eq!(world.sum(CALLS), 8.0);
    world.run(&mut generator, 0).await;
    assert_eq!((world.sum(CALLS), world.sum(REQUESTS)), (40.0, 20.0));
}

#[tokio::test]
async fn counting_continues_after_a_lost_wal_and_a_corrupt_checkpoint() {
    let mut world = World::new(1, TenantLimits::default());
    world.has_store = false;
    let mut generator = world.generator();
    for trace in 1..=6 {
        world.send(&[span("a", Internal, trace, 1, 0)]);
        world.run(&mut generator, 5_000).await;
        if trace == 2 {
            world.flush(0).await;
        }
    }
    let newest = checkpoints(&world).await.into_iter().max().unwrap();
    world.manifests.store().put(&newest, "garbage".into()).await.unwrap();
    generator = world.generator();
    world.run(&mut generator, 5_000).await;
    assert_eq!(world.sum(CALLS), 6.0);

    {
        let shard = &mut *world.shards.0[0].lock();
        (shard.position, shard.rows) = (shard.flushed, Vec::new());
        (shard.written, shard.history) = (0, 1);
    }
    world.run(&mut generator, 5_000).await;
    world.send(&[span("a", Internal, 7, 1, 0)]);
    world.run(&mut world.generator(), 5_000).await;
    assert_eq!(world.sum(CALLS), 7.0);
}

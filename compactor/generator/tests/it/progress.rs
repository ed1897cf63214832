//! Where checkpoints are committed, what that costs, and what survives the loss of either store.

use std::sync::{
    Arc,
    atomic::{AtomicU8, Ordering::SeqCst},
};

use object_store::ObjectStoreExt;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind::{Client, Internal, Server};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_generator::{Generator, reset_progress, reset_tenant};
use sextant_kv::{KvError, Priority, STORE_BYTES_MAX, Store};
use sextant_limits::TenantLimits;
use sextant_model::{TenantId, clock};
use sextant_runtime::metrics::append_text;
use sextant_tables::attributes::Value;

use crate::{
    rounds::{CALLS, REQUESTS, checkpoints, with},
    world::{Sent, World, span},
};

/// An entry without a checkpoint is smaller.
const EMPTY_BYTES: u64 = 200;

fn unanswered(trace: u128) -> Sent {
    with(span("web", Client, trace, 1, 0), "peer.service", Value::String("stripe"))
}

async fn count_one(world: &mut World, generator: &mut Generator, after_ms: i64) {
    world.send_now([span("a", Internal, world.now_ms as u128, 1, 0)]);
    world.run(generator, after_ms).await;
}

#[tokio::test]
async fn the_bucket_gets_a_version_every_ten_minutes_and_none_after_the_last_span() {
    let mut world = World::new(1, TenantLimits::default());
    let mut generators = [(); 2].map(|()| world.generator());
    for round in 0..120 {
        count_one(&mut world, &mut generators[round % 2], 10_000).await;
        assert_eq!(world.sum(CALLS), round as f64 + 1.0);
    }
    let busy = world.requests.snapshot();
    // These shards report no flushes, so each generator also sweeps twice.
    assert!(busy.puts == 2 && busy.lists <= 24 && busy.gets <= 4, "{busy:?}");

    world.run(&mut generators[0], 16 * 60_000).await;
    let silent = (world.requests.snapshot(), world.link.machine.checkpoint());
    for _ in 0..20 {
        world.run(&mut generators[0], 10_000).await;
    }
    assert_eq!((world.requests.snapshot(), world.link.machine.checkpoint()), silent);
    assert!(world.link.machine.bytes() < EMPTY_BYTES);
}

#[tokio::test]
async fn totals_continue_through_a_move_to_the_store_an_outage_and_a_corrupt_version() {
    let mut world = World::new(1, TenantLimits::default());
    for (puts, is_replicated) in [(3, false), (4, true)] {
        world.has_store = is_replicated;
        let mut generator = world.generator();
        for _ in 0..3 {
            count_one(&mut world, &mut generator, 5_000).await;
        }
        assert_eq!((world.requests.snapshot().puts, world.link.machine.bytes() > 0), (puts, is_replicated));
    }
    let mut generator = world.generator();
    world.run(&mut generator, 0).await;
    world.link.is_cut.store(true, SeqCst);
    count_one(&mut world, &mut generator, 5_000).await;
    assert_eq!(world.sum(CALLS), 6.0);
    world.link.is_cut.store(false, SeqCst);
    for path in checkpoints(&world).await {
        world.manifests.store().put(&path, "garbage".into()).await.unwrap();
    }
    count_one(&mut world, &mut generator, 5_000).await;
    assert_eq!(world.sum(CALLS), 8.0);
}

#[tokio::test]
async fn no_counter_falls_after_a_restore_from_the_bucket() {
    let mut world = World::new(1, TenantLimits::default());
    let mut generator = world.generator();
    for trace in 1..=8 {
        world.send_now([unanswered(trace), span(&format!("new-{trace}"), Internal, trace, 2, 0)]);
        world.run(&mut generator, 10_000).await;
    }
    world.flush(0).await;
    world.link = Arc::default();
    // It catches up in steps, and dies after each.
    while world.generator().with_step_rows(4).pass(world.now_ms + 1_000).await {}
    assert_eq!((world.sum(CALLS), world.sum(REQUESTS)), (16.0, 8.0));
    for (labels, samples) in &world.sink.0.lock().samples {
        assert!(samples.values().is_sorted(), "{labels}: {samples:?}");
    }
}

/// Sends the server spans of a round, and the client spans of the round before.
fn send_requests(world: &World, round: u64) {
    let traces = |round| (1..=6).map(move |trace| u128::from(round * 10 + trace));
    let clients = traces(round - 1).map(|trace| span("web", Client, trace, 1, 0));
    let mut sent: Vec<_> =
        clients.chain(traces(round).map(|trace| span("cart", Server, trace, 2, 1))).collect();
    sent.iter_mut().for_each(|(_, span)| span.start_time_unix_nano += round * 1_000_000);
    world.send(&sent);
}

#[tokio::test]
async fn each_span_counts_once_after_a_restore_with_other_shards() {
    for (before, after) in [(3, 1), (3, 2), (2, 3), (1, 2)] {
        for (is_merged, has_checkpoint, has_shard_column) in [
            (false, true, true),
            (true, true, true),
            (false, false, true),
            (true, false, true),
            (true, true, false),
        ] {
            let case = format!(
                "{before} to {after} shards, merged: {is_merged}, checkpoint: {has_checkpoint}, shard column: {has_shard_column}"
            );
            let mut world = World::new(before, TenantLimits::default());
            let mut generator = world.generator();
            for round in 1..=6 {
                send_requests(&world, round);
                // The bucket gets three rounds, and the last is never counted.
                if has_checkpoint && (3..6).contains(&round) {
                    world.run(&mut generator, 5_000).await;
                }
            }
            world.has_shard_column = has_shard_column;
            world.flush_all().await;
            if is_merged {
                world.compact().await;
            }
            world.has_shard_column = true;
            world.restore(after).await;
            world.run(&mut world.generator().with_step_rows(10), 5_000).await;
            assert_eq!((world.sum(CALLS), world.sum(REQUESTS)), (72.0, 30.0), "{case}");

            // New spans are merged with the old ones before they count.
            (7..=8).for_each(|round| send_requests(&world, round));
            // These start no later than the old ones.
            world.send(&Vec::from_iter((900..920).map(|trace| span("job", Server, trace, 2, 1))));
            world.flush_all().await;
            world.compact().await;
            world.run(&mut world.generator(), 5_000).await;
            assert_eq!((world.sum(CALLS), world.sum(REQUESTS)), (116.0, 42.0), "{case}");
            assert!(
                world.sink.0.lock().samples.values().all(|samples| samples.values().is_sorted()),
                "{case}"
            );
        }
    }
}

async fn put(store: &Store, key: &str, bytes: u64, priority: Option<Priority>) -> Result<(), KvError> {
    store.sync().await?;
    let mut transaction = store.view().transaction();
    transaction.put(key, vec![0; bytes as usize]);
    if let Some(priority) = priority {
        transaction.limit_growth(0, priority, "a/".to_owned());
    }
    store.commit(transaction).await
}

#[tokio::test]
async fn totals_leave_room_for_alerts_and_need_none_themselves() {
    let (mut world, tenant) = (World::new(1, TenantLimits::default()), TenantId::anonymous());
    let (mut generator, store) = (world.generator(), Store::new(world.link.clone()));
    let sixteenth = STORE_BYTES_MAX / 16;
    for part in 0..11 {
        put(&store, &format!("a/{part}"), sixteenth - 100, Some(Priority::Low)).await.unwrap();
    }
    // Other tenants' totals grow until this one's go to the bucket.
    for mib in 1..16 {
        put(&store, "/span_metrics/others", mib << 20, None).await.unwrap();
        count_one(&mut world, &mut generator, 5_000).await;
        if world.requests.snapshot().puts > 1 {
            break;
        }
    }
    put(&store, "a/alerts", 1 << 20, Some(Priority::Normal)).await.unwrap();

    put(&store, "/span_metrics/others", 0, None).await.unwrap();
    for part in 0..5 {
        put(&store, &format!("/filler/{part}"), sixteenth, None).await.unwrap();
    }
    assert!(matches!(put(&store, "b/one", 1, None).await, Err(KvError::Limit(_))));
    let before = world.sum(CALLS);
    for _ in 0..3 {
        count_one(&mut world, &mut generator, 5_000).await;
    }
    assert_eq!(world.sum(CALLS), before + 3.0);
    for tenant in [tenant, TenantId::new("new").unwrap()] {
        reset_progress(&store, &tenant).await.unwrap();
        store.clear(tenant.as_str()).await.unwrap();
    }
}

#[tokio::test]
async fn large_totals_go_to_the_bucket_until_they_shrink() {
    let mut world = World::new(1, TenantLimits::default());
    let mut generator = world.generator();
    count_one(&mut world, &mut generator, 0).await;
    world.send(&Vec::from_iter((0..7_000).map(|_| unanswered(rand::random()))));
    world.run(&mut generator, 1_000).await;
    assert!(world.requests.snapshot().puts == 2 && world.link.machine.bytes() < EMPTY_BYTES);
    for _ in 0..3 {
        count_one(&mut world, &mut generator, 10_000).await;
    }
    assert_eq!(
        (world.requests.snapshot().puts, world.sum(CALLS), world.sum(REQUESTS)),
        (3, 7_004.0, 7_000.0)
    );
}

#[tokio::test]
async fn a_reset_leaves_no_totals_in_either_store() {
    let (mut world, tenant) = (World::new(1, TenantLimits::default()), TenantId::anonymous());
    let mut generator = world.generator();
    for _ in 0..3 {
        count_one(&mut world, &mut generator, 5_000).await;
    }
    world.shards.0[0].lock().rows.clear();
    assert!(reset_tenant(&world.manifests, &tenant, true).await.unwrap());
    reset_progress(&world.store(), &tenant).await.unwrap();
    world.sink.0.lock().samples.clear();
    world.run(&mut generator, 20_000).await;
    assert!(world.sink.0.lock().samples.is_empty() && world.link.machine.bytes() < EMPTY_BYTES);
    count_one(&mut world, &mut generator, 5_000).await;
    assert_eq!(world.sum(CALLS), 1.0);
}

fn metric(generator: &Generator, name: &str) -> f64 {
    let (mut text, prefix) = (String::new(), format!("sextant_generator_{name} "));
    append_text(&mut text, |metrics| generator.metrics().collect(metrics));
    text.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
}

#[tokio::test]
async fn only_owners_count_and_totals_are_exact_through_every_handover() {
    let (mut world, rng) = (World::new(2, TenantLimits::default()), &mut StdRng::seed_from_u64(0));
    // A bit for each generator that takes itself for the owner: none, one or both.
    let owners = Arc::new(AtomicU8::new(0));
    let mut generators = [1, 2].map(|bit| {
        let owners = owners.clone();
        (bit, world.generator().with_share(move |all| all.retain(|_| owners.load(SeqCst) & bit != 0)))
    });
    for sent in 1..=60 {
        owners.store(rng.random_range(0..4), SeqCst);
        world.send_now([span("a", Internal, sent, 1, 0)]);
        for (bit, generator) in &mut generators {
            let before = (world.requests.snapshot(), world.sum(CALLS));
            world.run(generator, 2_000).await;
            if owners.load(SeqCst) & *bit != 0 {
                assert_eq!((world.sum(CALLS), metric(generator, "tenants")), (sent as f64, 1.0));
            } else if sent > 1 {
                assert_eq!((world.requests.snapshot(), world.sum(CALLS)), before);
                assert_eq!(metric(generator, "lag_seconds"), 0.0);
            }
        }
    }
    // A successor also knows a tenant that no head has any more.
    owners.store(0, SeqCst);
    count_one(&mut world, &mut generators[0].1, 2_000).await;
    world.flush_all().await;
    owners.store(1, SeqCst);
    world.run(&mut generators[0].1, 2_000).await;
    assert_eq!(world.sum(CALLS), 61.0);
    assert!(world.sink.0.lock().samples.values().all(|samples| samples.values().is_sorted()));
}

#[tokio::test]
async fn the_lag_grows_until_spans_are_read_and_written() {
    let mut world = World::new(2, TenantLimits::default());
    let (mut generator, mut current_ms) = (world.generator(), 0);
    for (is_down, fails_after) in [(false, None), (true, None), (false, Some(0)), (false, None)] {
        (world.shards.0[0].lock().is_down, world.sink.0.lock().fails_after) = (is_down, fails_after);
        count_one(&mut world, &mut generator, 60_000).await;
        if !is_down && fails_after.is_none() {
            current_ms = world.now_ms;
        }
        let age = || (clock::now_ms() - current_ms) as f64 / 1e3;
        assert!([age(), metric(&generator, "lag_seconds"), age()].is_sorted());
    }
}

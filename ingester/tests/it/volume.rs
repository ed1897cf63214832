//! The usage series against the rows that were written.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::{Histogram, Labels, NO_START, STALE_NAN_BITS};
use sextant_shard::{
    BatchHeader, ShardClient, ShardId, SignalDeletion, WriteBatchBuilder,
    volume::{SERIES_REPORT, SERIES_USAGE, key},
};
use sextant_tables::Signal;
use tempfile::TempDir;

use crate::support::{Bench, config, now_ms, tenant};

const SHARD: ShardId = ShardId(0);

async fn open(dir: &TempDir) -> Bench {
    Bench::open(config(&dir.path().join("wal")), &dir.path().join("objects")).await
}

fn labels(namespace: &str, id: u32) -> Labels {
    let pairs = [("__name__", "m"), ("id", &id.to_string()), ("namespace", namespace), ("pod", "web-0")];
    Labels::from_pairs(pairs).unwrap()
}

/// Returns the number of rejected series.
async fn append(bench: &Bench, mut batch: WriteBatchBuilder, max_series: u64) -> usize {
    let header = BatchHeader {
        tenant: "a",
        write_id: rand::random(),
        epoch: 0,
        max_series,
        ooo_window_ms: -1,
        now_ms: now_ms(),
    };
    let batch = batch.finish(&header);
    bench.ingester.append(SHARD, batch.clone()).await.unwrap();
    bench.ingester.append(SHARD, batch).await.unwrap().refused.len()
}

fn scrape(namespace: &str, ids: std::ops::Range<u32>, t: i64) -> WriteBatchBuilder {
    let mut batch = WriteBatchBuilder::default();
    for id in ids {
        let series = batch.new_series(labels(namespace, id).as_bytes(), 0);
        batch.sample(series, t, 1.0, NO_START);
    }
    batch
}

async fn publish(bench: &Bench, times: impl IntoIterator<Item = i64>) {
    for t in times {
        bench.ingester.publish_usage(t, Duration::from_millis(1)).await;
    }
}

/// The samples of the usage series whose text begins with `series`.
async fn points(bench: &Bench, series: &str) -> Vec<(i64, usize)> {
    let prefix = format!("sextant_usage_{series}");
    let all = bench
        .read("a")
        .await
        .into_iter()
        .filter(|((name, _), _)| name.replace(['"', ' '], "").starts_with(&prefix));
    all.map(|((_, t), (value, _))| (t, value as usize)).collect()
}

#[tokio::test]
async fn each_sample_counts_once_in_any_order_and_after_flushes_and_restarts() {
    let (dir, mut random) = (TempDir::new().unwrap(), StdRng::seed_from_u64(44));
    let (mut bench, mut rows) = (open(&dir).await, BTreeMap::<&str, BTreeSet<_>>::new());
    for round in 0..6 {
        // A low density dissolves the groups.
        let density = [1.0, 0.7, 0.15][round as usize % 3];
        for step in 0..8 {
            let mut batch = WriteBatchBuilder::default();
            let namespace = |id: u32| ["a", "b", "c"][(id * id / 40 % 3) as usize];
            let series =
                Vec::from_iter((0..20).map(|id| batch.new_series(labels(namespace(id), id).as_bytes(), 0)));
            for n in step * 40..(step + 1) * 40 {
                // Some samples repeat those of the two flushes before, or fill their gaps.
                let flushes_ago =
                    if random.random_bool(0.2) && round >= 2 { random.random_range(1..3) } else { 0 };
                let t = (round - flushes_ago) * 1000
                    + if random.random_bool(0.3) { random.random_range(0..=n) } else { n };
                for id in 0..20 {
                    if n > 0 && !random.random_bool(density) {
                        continue;
                    }
                    let is_stale = (t + i64::from(id)) % 97 == 0;
                    let value = if is_stale { f64::from_bits(STALE_NAN_BITS) } else { random.random() };
                    if round >= 3 && id < 2 && random.random() {
                        let mut encoded = Vec::new();
                        Histogram { sum: value, ..Histogram::default() }.encode(&mut encoded);
                        batch.histogram(series[id as usize], t, NO_START, &encoded);
                    } else {
                        batch.sample(series[id as usize], t, value, NO_START);
                    }
                    rows.entry(namespace(id)).or_default().extend((!is_stale).then_some((id, t)));
                }
            }
            append(&bench, batch, 0).await;
            if step == round {
                bench.ingester.shutdown().await;
                drop(bench);
                bench = open(&dir).await;
            }
        }
        publish(&bench, [round]).await;
        for (namespace, rows) in &rows {
            let found = points(&bench, &format!("rows_total{{namespace={namespace}")).await;
            assert_eq!(found.last(), Some(&(round, rows.len())), "{namespace}");
        }
        bench.ingester.flush_now().await.unwrap();
    }
}

#[tokio::test]
async fn idle_and_deleted_tenants_stay_so() {
    let dir = TempDir::new().unwrap();
    let bench = open(&dir).await;
    append(&bench, scrape("", 0..1, 1), 0).await;
    publish(&bench, [0]).await;
    assert_eq!(points(&bench, "").await, []);

    append(&bench, scrape("shop", 0..3, 1), 0).await;
    publish(&bench, 1..20).await;
    assert_eq!(points(&bench, "").await.iter().map(|(t, _)| *t).max(), Some(5));
    bench.ingester.flush_now().await.unwrap();
    append(&bench, scrape("shop", 0..1, 2), 0).await;
    publish(&bench, [20]).await;
    let expected = [(0, 0), (1, 3), (2, 3), (3, 3), (4, 3), (5, 3), (19, 3), (20, 4)];
    assert_eq!(points(&bench, "rows_total{namespace=shop").await, expected);
    assert_eq!(points(&bench, "active_series{namespace=shop").await.last(), Some(&(20, 3)));

    let deletion =
        SignalDeletion { tenant: tenant("a").id().clone(), signal: Signal::Metrics, id: 1, now_ms: now_ms() };
    while !bench.ingester.delete_signal(SHARD, deletion.clone()).await.unwrap() {}
    for (since_ms, expected) in [(deletion.now_ms, vec![]), (deletion.now_ms + 1, vec![(29, 0), (30, 7)])] {
        let mut report = WriteBatchBuilder::default();
        let series = report.new_series(key("logs", ["", "shop"], "too_old").as_bytes(), SERIES_REPORT);
        report.sample(series, since_ms, 7.0, NO_START);
        append(&bench, report, 0).await;
        publish(&bench, [30]).await;
        assert_eq!(points(&bench, "").await, expected);
    }
}

#[tokio::test]
async fn usage_takes_no_part_of_a_limit_and_names_a_label_that_is_rejected() {
    let dir = TempDir::new().unwrap();
    let bench = open(&dir).await;
    append(&bench, scrape("shop", 0..5, 1), 10).await;
    publish(&bench, [1]).await;
    assert_eq!(append(&bench, scrape("shop", 0..500, 2), 10).await, 490);
    publish(&bench, [2]).await;
    append(&bench, scrape("shop", 0..2000, 3), 0).await;
    publish(&bench, [3]).await;
    assert_eq!(points(&bench, "rows_total").await, [(0, 0), (1, 5), (2, 15), (3, 2015)]);
    assert_eq!(points(&bench, "active_series").await, [(1, 5), (2, 10), (3, 2000)]);
    let wide = "label_values{label=id,metric=m,namespace=shop,shard=0,signal=metrics,workload=web}";
    assert_eq!(points(&bench, wide).await, [(2, 490), (3, 2000)]);
}

#[tokio::test]
async fn a_replica_that_has_counted_fewer_bytes_continues_from_those_of_the_leader() {
    let dir = TempDir::new().unwrap();
    let bench = open(&dir).await;
    append(&bench, scrape("shop", 0..1, 1), 0).await;
    let mut labels = key("metrics", ["", "shop"], "").to_builder();
    labels.set("__name__", "sextant_usage_bytes_total").set("shard", "0");
    let mut of_leader = WriteBatchBuilder::default();
    let series = of_leader.new_series(labels.build().as_bytes(), SERIES_USAGE);
    of_leader.sample(series, 1, 1000.0, NO_START);
    append(&bench, of_leader, 0).await;
    append(&bench, scrape("shop", 0..1, 2), 0).await;
    publish(&bench, [5]).await;
    assert_eq!(points(&bench, "bytes_total").await.last(), Some(&(5, 1016)));
}

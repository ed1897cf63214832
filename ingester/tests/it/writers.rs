//! Generated series of one writer and of several, against the metrics that are reported.

use std::{collections::BTreeSet, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::{Histogram, Labels, MetricMetadata, MetricType, NO_START, STALE_NAN_BITS};
use sextant_shard::{BatchGuard, BatchHeader, SERIES_DELTA, ShardClient, ShardId, WriteBatchBuilder};
use sextant_testkit::cases;
use tempfile::TempDir;

use crate::support::{Bench, config, now_ms};

/// The names of the metrics say what happens to them. Those with several writers begin with `two`.
const STORIES: [&str; 29] = [
    "two_pods_total",
    "two_pods_of_one_age_total",
    "two_and_more_pods_total",
    "two_intervals_total",
    "two_idle_pods_total",
    "two_pods_with_starts",
    "two_declared_counters",
    "two_values_at_one_time",
    "two_gauges",
    "two_and_more_gauges",
    "two_intervals_of_gauges",
    "two_scraped_values_at_one_time",
    "two_scraped_with_own_times",
    "scraped_with_repeated_times_total",
    "scraped_gauge_with_one_time",
    "federated_gauge",
    "irregular_gauge",
    "blinking_gauge",
    "steady_total",
    "restarts_total",
    "restarts_with_starts_total",
    "failovers_total",
    "failovers_with_starts_total",
    "gauge",
    "gauge_count",
    "gauge_total",
    "declared_gauge_total",
    "deltas_total",
    "corrected_by_a_rule_total",
];
const INTERVAL_MS: i64 = 15_000;

#[derive(Clone, Copy)]
struct Point {
    t: i64,
    start: i64,
    value: f64,
}

/// What a process reports until `end_ms`, after `age` intervals of counting.
fn counter(random: &mut StdRng, age: i64, offset_ms: i64, interval_ms: i64, end_ms: i64) -> Vec<Point> {
    let mut value = 15.0 * age as f64;
    let point = |t: i64| {
        value += f64::from(random.random_range(14..=16));
        Point { t: t + random.random_range(0..20), start: -1 - age * INTERVAL_MS, value }
    };
    (offset_ms..end_ms).step_by(interval_ms as usize).map(point).collect()
}

fn generate(story: &str, random: &mut StdRng) -> Vec<Point> {
    let end_ms = random.random_range(30..100) * INTERVAL_MS;
    let (age, offset_ms) = (random.random_range(200..5000), random.random_range(1000..7000));
    let mut points = counter(random, 0, 0, INTERVAL_MS, end_ms);
    let other = counter(random, age, offset_ms, INTERVAL_MS, end_ms);
    match story {
        "steady_total" => {}
        "two_pods_of_one_age_total" => points.extend(counter(random, 5, 7500, INTERVAL_MS, end_ms)),
        "two_and_more_pods_total" => {
            for pod in 1..random.random_range(3..12) {
                points.extend(counter(random, pod * 7 % 13 * age, pod * 1100, INTERVAL_MS, end_ms));
            }
        }
        "two_intervals_total" => {
            let interval_ms = [5000, 10_000, 30_000, 60_000][random.random_range(0..4)];
            points.extend(counter(random, age, 2000, interval_ms, end_ms));
        }
        "two_idle_pods_total" => {
            points.extend(other);
            points.iter_mut().for_each(|point| point.value = -point.start as f64);
        }
        "two_values_at_one_time" | "corrected_by_a_rule_total" => {
            points.push(Point { value: 3.0, ..points[random.random_range(0..points.len())] });
        }
        "restarts_total" | "restarts_with_starts_total" => {
            let (mut first, chance) = (points[0], random.random_range(0.02..0.5));
            for point in &mut points {
                if random.random_bool(chance) {
                    first = *point;
                }
                *point = Point { t: point.t, start: first.t - 1, value: point.value - first.value };
            }
        }
        "failovers_total" | "failovers_with_starts_total" => {
            let turn = random.random_range(12..20);
            (0..points.len()).filter(|at| at / turn % 2 == 1).for_each(|at| points[at] = other[at]);
        }
        "two_gauges" | "two_and_more_gauges" | "two_intervals_of_gauges" => {
            let interval_ms = if story.contains("intervals") {
                [10_000, 30_000][random.random_range(0..2)]
            } else {
                INTERVAL_MS
            };
            let others = if story.contains("more") { random.random_range(2..6) } else { 1 };
            for pod in 1..=others {
                let offset_ms = if story == "two_gauges" { offset_ms } else { pod * 1100 };
                points.extend(counter(random, pod, offset_ms, interval_ms, end_ms));
            }
            let noise = random.random_range(0..3000);
            for point in &mut points {
                point.value = (random.random_range(0..=noise) - point.start) as f64;
            }
        }
        "two_scraped_values_at_one_time" => {
            points.iter_mut().for_each(|point| point.t -= point.t % INTERVAL_MS);
            points.push(Point { value: 3.0, ..points[random.random_range(0..points.len())] });
        }
        "two_scraped_with_own_times" => {
            points = other.iter().flat_map(|point| [*point, Point { value: 3.0, ..*point }]).collect();
        }
        "scraped_with_repeated_times_total" | "scraped_gauge_with_one_time" => {
            let mut t = -offset_ms;
            for point in &mut points {
                if story.contains("repeated") && random.random() {
                    t = point.t - random.random_range(100..10_000);
                }
                point.t = t;
            }
        }
        "federated_gauge" | "irregular_gauge" | "blinking_gauge" => {
            for (at, point) in points.iter_mut().enumerate() {
                point.value = (at % 2) as f64;
                if story == "federated_gauge" {
                    point.t -= point.t % 10_000;
                    point.value = random.random();
                } else if story == "irregular_gauge" {
                    point.t += random.random_range(0..10_000);
                }
            }
        }
        // Evenly spaced, so that only the values suggest two writers.
        "declared_gauge_total" => points.extend(counter(random, age, INTERVAL_MS / 2, INTERVAL_MS, end_ms)),
        "gauge" | "gauge_count" | "gauge_total" => {
            let (mut level, memory, range) =
                (0.0, f64::from(random.random_range(0..2)), random.random_range(1..50));
            for point in &mut points {
                level = level * memory + f64::from(random.random_range(-range..=range));
                point.value = level;
            }
        }
        _ => points.extend(other),
    }
    points
}

/// Sends the points in order, writer by writer, or as a backfill from the end. Some are sent again.
fn add(batch: &mut WriteBatchBuilder, story: &str, name: &str, random: &mut StdRng) {
    let mut points = generate(story, random);
    let is_histogram = random.random_bool(0.2) && !story.contains("gauge") && !story.contains("deltas");
    match random.random_range(0..3) {
        0 => {}
        1 => points.sort_by_key(|point| -point.t),
        _ => points.sort_by_key(|point| point.t),
    }
    let last = *points.iter().max_by_key(|point| point.t).unwrap();
    let is_scraped = story.contains("scraped");
    if is_scraped {
        let scrapes = if story.starts_with("two") { last.t / INTERVAL_MS + 1 } else { points.len() as i64 };
        // Another target has the same job and instance, and the last `up` may still be on its way.
        for (namespace, scrapes) in [("other", 1), (name, scrapes - random.random_range(0..2))] {
            let labels = [("__name__", "up"), ("instance", "a"), ("job", name), ("namespace", namespace)];
            let up = batch.new_series(Labels::from_pairs(labels).unwrap().as_bytes(), 0);
            for scrape in 0..scrapes {
                batch.sample(up, scrape * INTERVAL_MS, 1.0, NO_START);
            }
        }
    } else {
        points.extend_from_within(points.len() - random.random_range(0..20)..);
    }
    if random.random_bool(0.2) {
        points.push(Point { value: f64::from_bits(STALE_NAN_BITS), ..last });
    }
    // Without a target of their own, series share groups, which then dissolve.
    let job = if is_scraped || random.random() { name } else { "" };
    let labels =
        Labels::from_pairs([("__name__", name), ("instance", "a"), ("job", job), ("namespace", name)]);
    let series =
        batch.new_series(labels.unwrap().as_bytes(), if story == "deltas_total" { SERIES_DELTA } else { 0 });
    for Point { t, start, value } in points {
        let start = if story.contains("with_starts") { start } else { NO_START };
        if is_histogram && !value.is_nan() {
            let mut encoded = Vec::new();
            Histogram { sum: value, count: value, zero_count: value, ..Histogram::default() }
                .encode(&mut encoded);
            batch.histogram(series, t, start, &encoded);
        } else {
            batch.sample(series, t, value, start);
        }
    }
    if story.contains("declared") {
        let metric_type = if story.contains("gauge") { MetricType::Gauge } else { MetricType::Counter };
        batch.metadata(name, &MetricMetadata { metric_type, ..MetricMetadata::default() });
    }
}

async fn reported(bench: &Bench, tenant: &str, at_ms: i64) -> BTreeSet<String> {
    let gauges = bench.read(tenant).await.into_keys();
    let gauges =
        gauges.filter(|(series, t)| *t == at_ms && series.starts_with("sextant_usage_conflicting_series"));
    gauges.map(|(series, _)| series.split('"').nth(1).unwrap().to_owned()).collect()
}

#[tokio::test]
async fn only_series_with_several_writers_are_reported_and_only_while_they_have_them() {
    let mut wrong = Vec::new();
    for seed in 0..cases(2, 20) {
        let (dir, mut random, now_ms) = (TempDir::new().unwrap(), StdRng::seed_from_u64(seed), now_ms());
        let objects = dir.path().join("objects");
        let open = || Bench::open(config(&dir.path().join("wal")), &objects);
        let (mut bench, mut expected, mut epoch) = (open().await, BTreeSet::new(), 0);
        for story in STORIES {
            let mut batch = WriteBatchBuilder::default();
            for name in (0..30).map(|n| format!("m{n}_{story}")) {
                add(&mut batch, story, &name, &mut random);
                if story.starts_with("two") {
                    expected.insert(name);
                }
            }
            let header = BatchHeader {
                tenant: "a",
                write_id: random.random(),
                epoch,
                max_series: 0,
                ooo_window_ms: -1,
                now_ms,
            };
            let mut batch = batch.finish(&header);
            if story.contains("by_a_rule") {
                batch = BatchGuard { epoch: Some(epoch), layout: None }.wrap(&batch);
            }
            epoch = bench.ingester.append(ShardId(0), batch).await.unwrap().epoch;
        }
        for (at_ms, expected) in [(now_ms, expected), (now_ms + 180_000, BTreeSet::new())] {
            bench.ingester.publish_usage(at_ms, Duration::from_secs(60)).await;
            let found = reported(&bench, "a", at_ms).await;
            wrong.extend(found.symmetric_difference(&expected).map(|name| format!("seed {seed}: {name}")));
            bench.ingester.shutdown().await;
            drop(bench);
            bench = open().await;
        }
    }
    assert!(wrong.is_empty(), "{wrong:?}");
}

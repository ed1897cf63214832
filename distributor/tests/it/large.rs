//! Requests that are split into parts and batches, under a memory budget.

use std::sync::Arc;

use prost::Message;
use serde_json::json;
use sextant_distributor::{
    Distributor,
    otlp::{OtlpHeaders, export_metrics, parts::metrics_request},
};
use sextant_model::TenantId;
use sextant_runtime::memory::{MemoryPool, MemoryUse};
use sextant_shard::ShardError;

use crate::{
    fake::Fake,
    send::{Bench, Series, v1, v2, written},
};

pub fn bench(mib: usize) -> (Bench, Arc<MemoryPool>) {
    let (fake, pool) = (Fake::new(2), MemoryPool::new(MemoryUse::Ingest, mib << 20));
    let distributor = Distributor::new(Default::default(), Default::default(), fake.clone());
    (Bench { fake, distributor: Arc::new(distributor.with_memory_pool(pool.clone())) }, pool)
}

fn sample_count(bench: &Bench) -> usize {
    bench.fake.stored().values().map(|s| s.samples.len()).sum()
}

/// 7,000 series of one sample around one series of 70,000.
fn wide_and_long() -> Vec<Series> {
    let one = |i: usize| Series::new(&[("__name__", "m"), ("i", &i.to_string())], 1, 1.0);
    let mut series: Vec<_> = (0..=7000).map(one).collect();
    series[100].samples = (1..=70_000).map(|t| (t, t as f64, 0)).collect();
    series
}

#[tokio::test]
async fn remote_write_is_split_and_stored_once_across_an_epoch_change() {
    let series = wide_and_long();
    for message in [v1(&series), v2(&series)] {
        let (bench, pool) = bench(64);
        let mut broken = message.clone();
        broken.bytes.push(0x0a);
        assert_eq!((bench.send(&broken).await.status, sample_count(&bench)), (400, 0));

        bench.fake.fail_next(0, ShardError::StaleEpoch { current: 1 }, false);
        let answer = bench.send(&message).await;
        assert_eq!((answer.status, written(&answer)[0]), (204, message.is_v2.then_some(77_000)));
        assert_eq!(sample_count(&bench), 77_000);
        assert!(bench.fake.stored().values().all(|s| s.samples.is_sorted()));
        assert!(pool.used() <= pool.capacity() / 8, "only caches stay");
    }
}

#[tokio::test]
async fn a_full_identity_cache_loses_no_sample() {
    let (bench, pool) = bench(2);
    for series in wide_and_long()[1000..7000].chunks(500) {
        assert_eq!(bench.send(&v1(series)).await.status, 204);
    }
    assert_eq!(sample_count(&bench), 6000);
    assert!(bench.distributor.cached_series() < 3000 && pool.used() <= pool.capacity() / 8);
}

#[tokio::test(start_paused = true)]
async fn what_never_fits_is_413_and_what_does_not_fit_now_is_503() {
    let ((bench, pool), series) = (bench(2), wide_and_long());
    let answer = bench.send(&v1(&series)).await;
    assert!(answer.status == 413 && answer.body.contains("--memory-limit"), "{answer:?}");
    let others = pool.reservation();
    others.try_grow(pool.capacity()).unwrap();
    let answer = bench.send(&v1(&series[..10])).await;
    assert_eq!((answer.status, crate::send::header(&answer, "Retry-After")), (503, Some("1")));
    drop(others);
    bench.fake.fail_next(0, ShardError::Limit("too large for a WAL entry".into()), false);
    assert_eq!(bench.send(&v1(&series[..10])).await.status, 413);
}

#[tokio::test]
async fn an_item_that_fits_no_wal_entry_costs_only_itself() {
    let huge = "x".repeat(600_000);
    let limits = sextant_limits::TenantLimits { max_label_value_length: 0, ..Default::default() };
    let series = [&*huge, "a", "b"].map(|value| Series::new(&[("__name__", "m"), ("l", value)], 1, 1.0));
    let bench = Bench::with(1, Default::default(), limits);
    bench.fake.fail_next(0, ShardError::Limit("too large for a WAL entry".into()), false);
    let answer = bench.send(&v2(&series)).await;
    assert_eq!((answer.status, written(&answer)[0], sample_count(&bench)), (400, Some(2), 2));
    assert!(answer.body.contains("WAL entry"), "{answer:?}");
}

#[tokio::test]
async fn a_huge_resource_scope_or_description_costs_no_other_point() {
    let huge = "x".repeat(3 << 20);
    let group = |name: &str, [resource, scope, description]: [&str; 3]| {
        let described = |text| json!({"attributes": [{"key": "k", "value": {"stringValue": text}}]});
        let point = json!({"timeUnixNano": 1_700_000_000_000_000_000_u64, "asDouble": 1});
        let metric = json!({"name": name, "description": description, "gauge": {"dataPoints": [point]}});
        json!({"resource": described(resource), "scopeMetrics": [{"scope": described(scope), "metrics": [metric]}]})
    };
    for texts in [[&*huge, "", ""], ["", &*huge, ""], ["", "", &*huge]] {
        let body = json!({"resourceMetrics": [group("a", [""; 3]), group("b", texts), group("c", [""; 3])]});
        let (bench, _) = bench(256);
        assert_eq!(export(&bench, "json", body.to_string().into()).await, 200);
        assert_eq!(sample_count(&bench), 3);
    }
}

fn gauge(points: &str) -> String {
    format!(
        r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{{"gauge":{{"dataPoints":[{points}]}},"name":"m"}}]}}]}}]}}"#
    )
}

async fn export(bench: &Bench, subtype: &str, body: Vec<u8>) -> u16 {
    let headers =
        OtlpHeaders { content_type: Some(format!("application/{subtype}")), content_encoding: None };
    export_metrics(
        &bench.distributor,
        (&TenantId::anonymous().unrestricted()).into(),
        &headers,
        body.into(),
        &Default::default(),
    )
    .await
    .status
}

#[tokio::test]
async fn empty_points_are_rejected_before_they_are_decoded() {
    for (mib, points) in [(1024, 300_000), (16, 100_000)] {
        let ((bench, _), json) = (bench(mib), gauge(&vec!["{}"; points].join(",")));
        let protobuf = metrics_request(json.as_bytes()).unwrap().encode_to_vec();
        assert_eq!(export(&bench, "json", json.into()).await, 413);
        assert_eq!(export(&bench, "x-protobuf", protobuf).await, 413);
    }
}

#[tokio::test]
async fn otlp_is_split_and_a_bad_character_is_replaced() {
    let value = "x".repeat(1000);
    let point = |i| {
        format!(
            r#"{{"timeUnixNano":1000000,"attributes":[{{"key":"k","value":{{"stringValue":"{i}{value}caf?"}}}}]}}"#
        )
    };
    let json = gauge(&(0..3000).map(point).collect::<Vec<_>>().join(","));
    let protobuf = metrics_request(json.as_bytes()).unwrap().encode_to_vec();
    for (subtype, mut body) in [("json", json.into_bytes()), ("x-protobuf", protobuf)] {
        let ((bench, _), at) = (bench(16), body.windows(4).position(|w| w == b"caf?").unwrap());
        body[at + 3] = 0xe9;
        assert_eq!((export(&bench, subtype, body).await, sample_count(&bench)), (200, 3000));
        assert_eq!(bench.fake.series()[0], format!("m{{k=\"0{value}caf\u{fffd}\"}}"));
    }
}

//! The series of different OTLP resources are kept apart, or their collision is reported.

use std::sync::Arc;

use serde_json::{Value, json};
use sextant_distributor::{
    Distributor, DistributorConfig,
    otlp::{OtlpHeaders, OtlpOptions, export_metrics},
};
use sextant_limits::LimitsHandle;
use sextant_model::{NO_START, STALE_NAN_BITS, TenantId};
use sextant_proto::FormatVersion;
use sextant_runtime::metrics::append_text;

use crate::{fake::Fake, send::NOW_MS};

struct Bench {
    fake: Arc<Fake>,
    distributor: Distributor,
    options: OtlpOptions,
}

fn bench(identify_resources: bool) -> Bench {
    let fake = Fake::new(2);
    let distributor = Distributor::new(DistributorConfig::default(), LimitsHandle::default(), fake.clone());
    Bench { fake, distributor, options: OtlpOptions { identify_resources, ..OtlpOptions::default() } }
}

/// A resource, given as `key=value key=value`, with one point of the metric `m`. Times are seconds.
fn resource(pairs: &str, kind: &str, (start, time): (i64, i64), value: u64) -> Value {
    let attribute = |(key, value)| json!({"key": key, "value": {"stringValue": value}});
    let attributes = Vec::from_iter(pairs.split(' ').filter_map(|pair| pair.split_once('=')).map(attribute));
    let [start, time] = [start, time].map(|seconds| (NOW_MS + seconds * 1000) * 1_000_000);
    let point = json!({"startTimeUnixNano": start, "timeUnixNano": time, "asInt": value, "count": value, "zeroCount": value, "sum": value});
    let (kind, temporality) = if kind == "delta" { ("sum", 1) } else { (kind, 2) };
    let metric = json!({"name": "m", kind: {"aggregationTemporality": temporality, "dataPoints": [point]}});
    json!({"resource": {"attributes": attributes}, "scopeMetrics": [{"metrics": [metric]}]})
}

/// The number of rejected points, if the response reports a collision.
async fn export(bench: &Bench, resources: &[Value]) -> Option<u64> {
    let headers = OtlpHeaders { content_type: Some("application/json".into()), content_encoding: None };
    let (body, tenant) =
        (json!({"resourceMetrics": resources}).to_string(), TenantId::anonymous().unrestricted());
    let answer =
        export_metrics(&bench.distributor, (&tenant).into(), &headers, body.into(), &bench.options).await;
    let body: Value = serde_json::from_slice(&answer.body).unwrap();
    assert_eq!(answer.status, 200, "{body}");
    let report = body.get("partialSuccess")?;
    assert!(report["errorMessage"].as_str().unwrap().contains("otlp_identify_resources"), "{report}");
    Some(report["rejectedDataPoints"].as_str().map_or(0, |count| count.parse().unwrap()))
}

#[tokio::test]
async fn what_job_and_instance_do_not_identify_becomes_a_label() {
    let sdk = "service.name=s telemetry.sdk.name=x process.command_line=y os.type=linux";
    let agent = "service.instance.id=n.web-1.c k8s.namespace.name=n k8s.pod.name=web-1 k8s.pod.uid=u k8s.container.name=c \
                 k8s.deployment.name=web host.name=web-1 sextant.label.namespace=n sextant.label.pod=web-1";
    for (attributes, labels) in [
        ("k8s.pod.name=a k8s.pod.uid=u", r#"{k8s_pod_name="a", pod="a"}"#),
        ("k8s.pod.uid=u", r#"{k8s_pod_uid="u"}"#),
        (&*format!("{sdk} host.name=h shard=1"), r#"{host_name="h", job="s", shard="1"}"#),
        (&*format!("{sdk} service.instance.id=i host.name=h zone=z"), r#"{instance="i", job="s"}"#),
        ("service.instance.id=i rabbitmq.queue.name=q", r#"{instance="i", rabbitmq_queue_name="q"}"#),
        (agent, r#"{container="c", instance="n.web-1.c", namespace="n", pod="web-1"}"#),
        (
            &*format!("{agent} database=d process.pid=7"),
            r#"{container="c", database="d", instance="n.web-1.c", namespace="n", pod="web-1", process_pid="7"}"#,
        ),
        (
            &*format!("{agent} k8s.cluster.name=we k8s.volume.name=web"),
            r#"{cluster="we", container="c", instance="n.web-1.c", k8s_cluster_name="we", k8s_volume_name="web", namespace="n", pod="web-1"}"#,
        ),
        (&*format!("host.name=h note={}", "x".repeat(600)), r#"{host_name="h"}"#),
    ] {
        let bench = bench(true);
        assert_eq!(export(&bench, &[resource(attributes, "gauge", (0, 1), 1)]).await, None);
        assert!(bench.fake.series().contains(&format!("m{labels}")), "{:?}", bench.fake.series());
    }
}

#[tokio::test]
async fn a_second_value_for_one_time_is_kept_apart_or_rejected() {
    for (kind, series_of_point) in [("gauge", 1), ("sum", 1), ("histogram", 3), ("exponentialHistogram", 1)] {
        let pods = [("a", 100), ("b", 20), ("c", 3)]
            .map(|(pod, value)| resource(&format!("k8s.pod.name={pod}"), kind, (0, 1), value));
        for (identifies, per_request) in [(true, 3), (true, 1), (false, 3), (false, 1)] {
            let (bench, mut rejected) = (bench(identifies), 0);
            // The second round is a retry.
            for request in pods.chunks(per_request).chain(pods.chunks(per_request)) {
                rejected += export(&bench, request).await.unwrap_or(0);
            }
            let (points, expected) = if identifies { (3, 0) } else { (1, 4) };
            assert_eq!((bench.fake.series().len(), rejected), (points * series_of_point, expected), "{kind}");
            if kind == "gauge" && !identifies {
                assert!(
                    bench
                        .fake
                        .lock()
                        .stored
                        .values()
                        .flat_map(|s| &s.samples)
                        .all(|s| s.1 == 100_f64.to_bits())
                );
                let mut text = String::new();
                append_text(&mut text, |metrics| bench.distributor.usage().collect(metrics, None));
                assert!(
                    text.contains("sextant_tenant_otlp_colliding_points_total{tenant=\"anonymous\"} 4"),
                    "{text}"
                );
            }
        }
    }
}

#[tokio::test]
async fn many_attributes_do_not_displace_the_name_of_a_pod() {
    let labels = Vec::from_iter((0..40).map(|n| format!("k8s.node.label.l{n}=x"))).join(" ");
    let pods = ["a", "b"].map(|pod| resource(&format!("{labels} k8s.pod.name={pod}"), "gauge", (0, 1), 1));
    let bench = bench(true);
    assert_eq!((export(&bench, &pods).await, bench.fake.series().len()), (None, 2));
}

#[tokio::test]
async fn no_time_of_a_batch_is_overwritten() {
    let points = [("a", 1, 100), ("a", 2, 100), ("b", 1, 3), ("b", 2, 3)]
        .map(|(pod, time, value)| resource(&format!("k8s.pod.name={pod}"), "gauge", (0, time), value));
    let bench = bench(false);
    assert_eq!(export(&bench, &points).await, Some(2));
    let values = Vec::from_iter(bench.fake.lock().stored.values().flat_map(|s| &s.samples).map(|s| s.1));
    assert_eq!(values, [100_f64.to_bits(); 2]);
}

#[tokio::test]
async fn interleaved_points_are_reported_but_successors_and_deltas_are_not() {
    let bench = bench(true);
    for (pid, kind, times, expected) in [
        (1, "sum", (0, 10), None),
        (1, "sum", (0, 20), None),
        (2, "sum", (25, 30), None),
        (3, "sum", (5, 35), Some(0)),
        (2, "sum", (25, 40), Some(0)),
        (3, "sum", (5, 38), Some(0)),
        (4, "delta", (40, 50), None),
        (5, "delta", (40, 50), None),
    ] {
        let attributes = format!("service.instance.id={kind} process.pid={pid}");
        assert_eq!(
            export(&bench, &[resource(&attributes, kind, times, 1)]).await,
            expected,
            "{pid} at {times:?}"
        );
    }
    assert_eq!(bench.fake.lock().of(r#"m{instance="sum"}"#).samples.len(), 6);
}

#[tokio::test]
async fn a_scopes_name_identifies_a_series_from_format_5_on() {
    let of_scope = |name: &str, value: u64| {
        let mut group = resource("service.name=s", "gauge", (0, 1), value);
        group["scopeMetrics"][0]["scope"] = json!({"name": name, "version": "1"});
        group
    };
    let request = [of_scope("okhttp", 10), of_scope("apache", 500)];
    let old = bench(true);
    old.fake.lock().format = FormatVersion::V4;
    assert_eq!(export(&old, &request).await, Some(1));
    assert_eq!(old.fake.series(), [r#"m{job="s"}"#]);

    let new = bench(true);
    new.fake.lock().format = FormatVersion::V5;
    assert_eq!(export(&new, &request).await, None);
    assert_eq!(export(&new, &[of_scope("", 7)]).await, None);
    for (series, value) in [
        (r#"m{job="s", otel_scope_name="okhttp"}"#, 10.0),
        (r#"m{job="s", otel_scope_name="apache"}"#, 500.0),
        (r#"m{job="s"}"#, 7.0),
    ] {
        assert_eq!(f64::from_bits(new.fake.lock().of(series).samples[0].1), value, "{series}");
    }
}

#[tokio::test]
async fn after_an_upgrade_a_series_that_gains_its_scope_is_not_counted_twice() {
    let counter = |time: i64| {
        let mut group = resource("service.name=s", "sum", (-600, time), 600);
        group["scopeMetrics"][0]["scope"] = json!({"name": "okhttp"});
        [group]
    };
    let ms = |seconds: i64| NOW_MS + seconds * 1000;
    for is_upgrade in [true, false] {
        let bench = bench(true);
        if is_upgrade {
            bench.distributor.follow_upgrade();
        }
        bench.fake.lock().format = FormatVersion::V4;
        assert_eq!(export(&bench, &counter(-500)).await, None);
        bench.fake.lock().format = FormatVersion::V5;
        for time in [-60, 0] {
            assert_eq!(export(&bench, &counter(time)).await, None);
        }
        let fake = bench.fake.lock();
        let markers = fake.of(r#"m{job="s"}"#).samples.into_iter().filter(|one| one.1 == STALE_NAN_BITS);
        let starts = fake.of(r#"m{job="s", otel_scope_name="okhttp"}"#).samples.into_iter().map(|one| one.2);
        let expected = match is_upgrade {
            true => (vec![ms(-60)], vec![NO_START, ms(-600)]),
            false => (vec![], vec![ms(-600); 2]),
        };
        assert_eq!((Vec::from_iter(markers.map(|one| one.0)), Vec::from_iter(starts)), expected);
    }
}

#[tokio::test]
async fn an_upgrade_does_not_end_a_series_that_goes_on_without_a_scope() {
    let of_scope = |name: &str, time: i64| {
        let mut group = resource("service.name=s", "sum", (-600, time), 7);
        group["scopeMetrics"][0]["scope"] = json!({"name": name});
        group
    };
    let bench = bench(true);
    bench.distributor.follow_upgrade();
    bench.fake.lock().format = FormatVersion::V4;
    assert_eq!(export(&bench, &[of_scope("", -500)]).await, None);
    bench.fake.lock().format = FormatVersion::V5;
    assert_eq!(export(&bench, &[of_scope("okhttp", 0), of_scope("", 0)]).await, None);
    let samples = bench.fake.lock().of(r#"m{job="s"}"#).samples;
    assert_eq!(Vec::from_iter(samples.iter().map(|one| one.1)), [7.0_f64.to_bits(); 2]);
}

#[tokio::test]
async fn a_job_that_began_after_the_earlier_series_keeps_its_start() {
    let of_scope = |name: &str, times: (i64, i64)| {
        let mut group = resource("service.name=s", "sum", times, 7);
        group["scopeMetrics"][0]["scope"] = json!({"name": name});
        [group]
    };
    let bench = bench(true);
    bench.distributor.follow_upgrade();
    bench.fake.lock().format = FormatVersion::V4;
    export(&bench, &of_scope("a", (-600, -500))).await;
    bench.fake.lock().format = FormatVersion::V5;
    // The second finds the marker that the first has written, as a retry would.
    for name in ["a", "b"] {
        export(&bench, &of_scope(name, (-60, 0))).await;
        let stored = bench.fake.lock().of(&format!(r#"m{{job="s", otel_scope_name="{name}"}}"#));
        assert_eq!(stored.samples[0].2, NOW_MS - 60_000, "{name}");
    }
    assert_eq!(bench.fake.lock().of(r#"m{job="s"}"#).samples.len(), 2);
}

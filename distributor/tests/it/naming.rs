//! The keys of the limits file that change a tenant's names and labels.

use std::sync::Arc;

use serde_json::{Value, json};
use sextant_distributor::{
    Distributor, DistributorConfig, RemoteWriteHeaders,
    otlp::{OtlpHeaders, OtlpOptions, export_logs, export_metrics},
};
use sextant_limits::{Limits, LimitsHandle};
use sextant_model::{Labels, NO_START, Sample, TenantId};
use sextant_proto::{SeriesWrite, WriteFence, WriteRequest, WriteSink};

use crate::{
    fake::Fake,
    logs::stored::{NOW_NS, lines, plain},
    send::{Bench, NOW_MS, Series, snappy, v1, v2, written},
};

/// The second rule gives another result each time that it runs.
const RULES: &str = "drop_labels: [uid], max_label_value_length: 9, metric_relabel_configs: [
    {action: drop, source_labels: [__name__], regex: go_.*}, {source_labels: [a], regex: (.+), target_label: a, replacement: x$1}]";

fn limits(keys: &str) -> Limits {
    Limits::from_yaml(&format!("overrides: {{anonymous: {{{keys}}}}}"), &plain()).unwrap()
}

pub fn start(keys: &str) -> (Bench, LimitsHandle) {
    let (fake, handle) = (Fake::new(2), LimitsHandle::new(limits(keys)));
    let distributor = Distributor::new(DistributorConfig::default(), handle.clone(), fake.clone());
    (Bench { fake, distributor: Arc::new(distributor.with_clock(Arc::new(|| NOW_MS))) }, handle)
}

fn decoded(all: &[Series]) -> WriteRequest {
    let one = |series: &Series| SeriesWrite {
        labels: Labels::from_pairs(series.labels.clone()).unwrap(),
        samples: vec![Sample { t: series.samples[0].0, v: 1.0, start: NO_START }],
        ..SeriesWrite::default()
    };
    WriteRequest { series: all.iter().map(one).collect(), ..WriteRequest::default() }
}

fn counts(bench: &Bench) -> Value {
    bench
        .fake
        .stored()
        .into_iter()
        .map(|((_, name), stored)| (name.replace('"', ""), stored.samples.len()))
        .collect()
}

fn attributes(pairs: &str) -> Value {
    let attribute = |(key, value)| json!({"key": key, "value": {"stringValue": value}});
    pairs.split(' ').filter_map(|pair| pair.split_once('=')).map(attribute).collect()
}

fn json_headers() -> OtlpHeaders {
    OtlpHeaders { content_type: Some("application/json".into()), content_encoding: None }
}

#[tokio::test]
async fn each_series_is_relabelled_once_whether_or_not_it_is_cached() {
    // Enough only for the samples that are kept.
    let ((bench, handle), tenant) =
        (start(&format!("{RULES}, ingestion_rate: 19")), TenantId::anonymous().unrestricted());
    let request = |t| {
        [("m", "1", "far too long"), ("go_gc", "", ""), ("m", "x1", "")]
            .map(|(name, a, uid)| Series::new(&[("__name__", name), ("a", a), ("uid", uid)], t, 1.0))
    };
    for t in [10, 20, 30] {
        assert_eq!(bench.send(&v1(&request(t))).await.status, 204);
        assert_eq!(written(&bench.send(&v2(&request(t + 1))).await)[0], Some(3));
        assert!(bench.distributor.write(&tenant, decoded(&request(t + 2))).await.unwrap().refused.is_empty());
        bench.fake.lock().begin_epoch();
    }
    assert_eq!(bench.send(&v1(&request(35))).await.status, 429);
    assert_eq!(counts(&bench), json!({"m{a=x1}": 9, "m{a=xx1}": 9}));

    handle.replace(limits(RULES));
    let ruler = WriteFence::new(|| async { Ok(()) }).around(bench.distributor.clone());
    ruler.write(&tenant, decoded(&request(40)[1..])).await.unwrap();
    handle.replace(limits(&format!("{RULES}, metric_relabeling_enabled: false")));
    bench.send(&v1(&request(50))).await;
    assert_eq!(counts(&bench), json!({"go_gc": 2, "m{a=1}": 1, "m{a=x1}": 11, "m{a=xx1}": 9}));
}

#[tokio::test]
async fn elections_see_the_labels_as_sent_and_scopes_see_the_result() {
    let sample = |replica, t| {
        v1(&[Series::new(&[("__name__", "m"), ("__replica__", replica), ("cluster", "eu")], t, 1.0)])
    };
    let (bench, _) = start("accept_ha_samples: true, drop_labels: [cluster]");
    for (t, (replica, status)) in (1..).zip([("a", 204), ("b", 202), ("a", 204), ("b", 202)]) {
        assert_eq!(bench.send(&sample(replica, t)).await.status, status);
    }
    let scoped = TenantId::anonymous().unrestricted().with_scope("eu/*".parse().unwrap());
    let answer = bench
        .distributor
        .remote_write((&scoped).into(), &RemoteWriteHeaders::default(), snappy(&sample("a", 9).bytes))
        .await;
    assert_eq!((answer.status, counts(&bench)), (400, json!({"m": 2})));
}

#[tokio::test]
async fn a_tenant_names_its_own_otlp_metrics() {
    let metric = json!({"name": "k8s.pod.memory.usage", "unit": "By", "gauge": {"dataPoints": [{"timeUnixNano": NOW_NS, "asInt": 1}]}});
    let body = json!({"resourceMetrics": [{"resource": {"attributes": attributes("a.b=c")}, "scopeMetrics": [{"metrics": [metric]}]}]});
    for (tenant, keys, expected) in [
        ("other", "otel_metric_suffixes_enabled: false", json!({"k8s_pod_memory_usage_bytes": 1})),
        ("anonymous", "otel_metric_suffixes_enabled: false", json!({"k8s_pod_memory_usage": 1})),
        (
            "anonymous",
            "otel_translation_strategy: UnderscoreEscapingWithoutSuffixes, promote_otel_resource_attributes: 'x,a.b'",
            json!({"k8s_pod_memory_usage{a_b=c}": 1}),
        ),
        ("anonymous", "metric_relabel_configs: [{action: drop}]", json!({})),
    ] {
        let ((bench, _), tenant) = (start(keys), TenantId::new(tenant).unwrap().unrestricted());
        let answer = export_metrics(
            &bench.distributor,
            (&tenant).into(),
            &json_headers(),
            body.to_string().into(),
            &OtlpOptions::default(),
        )
        .await;
        assert_eq!((&answer.body[..], counts(&bench)), (&b"{}"[..], expected), "{keys}");
    }
}

#[tokio::test]
async fn otlp_config_sorts_the_attributes_of_logs() {
    let record = |t: i64, pairs, severity| json!({"timeUnixNano": NOW_NS + t, "attributes": attributes(pairs), "severityText": severity});
    let body = json!({"resourceLogs": [{"resource": {"attributes": attributes("service.name=s my/team=t")}, "scopeLogs": [
        {"scope": {"attributes": attributes("lib=l")}, "logRecords": [record(1, "user.id=u route=r", "W")]},
        {"logRecords": [record(2, "", "")]},
    ]}]});
    for (config, expected) in [
        (
            "resource_attributes: {ignore_defaults: true, attributes_config: [{action: index_label, regex: my.*|service}]},
             scope_attributes: [{action: drop, attributes: [lib]}],
             log_attributes: [{action: structured_metadata, attributes: [user.id]}, {action: drop, regex: .*}]",
            ["{my_team=t} 1||service_name=s severity_text=W user_id=u", "{my_team=t} 2||service_name=s"],
        ),
        (
            "resource_attributes: {attributes_config: [{action: drop, regex: .*}]}, severity_text_as_label: true,
             log_attributes: [{action: index_label, attributes: [route]}]",
            ["{route=r, service_name=s, severity_text=W} 1||lib=l severity_text=W user_id=u", "{service_name=s} 2||"],
        ),
    ] {
        let (bench, _) = start(&format!("otlp_config: {{{config}}}"));
        export_logs(&bench.distributor,(&TenantId::anonymous().unrestricted()).into(), &json_headers(), body.to_string().into()).await;
        assert_eq!(lines(&bench).join("\n").replace('"', ""), expected.join("\n"));
    }
}

#[tokio::test]
async fn a_remote_write_is_told_how_many_samples_the_rules_expire() {
    let rules =
        "retention: 1m, retention_series: [{selector: short, period: 10s}, {selector: long, period: 0}]";
    for (name, expected) in [("short", "2"), ("usual", "1"), ("long", "0")] {
        let series =
            [5_000, 30_000, 90_000].map(|age_ms| Series::new(&[("__name__", name)], NOW_MS - age_ms, 1.0));
        let (bench, _) = start(rules);
        for request in [v1(&series), v1(&series), v2(&series), v2(&series)] {
            let headers = bench.send(&request).await.headers;
            assert!(
                headers.contains(&("X-Sextant-Expired-Samples", expected.to_owned())),
                "{name}: {headers:?}"
            );
        }
    }
}

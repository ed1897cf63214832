//! The plain labels select a pod's rows, whoever sends them, and the sent labels stay.

use std::{collections::BTreeSet, sync::Arc};

use serde_json::{Value, json};
use sextant_distributor::{
    Distributor, DistributorConfig,
    otlp::{OtlpHeaders, OtlpOptions, export_logs, export_metrics},
};
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_model::{Labels, Sample, TenantId};
use sextant_proto::{SeriesWrite, WriteRequest, WriteSink};

use crate::{
    fake::Fake,
    logs::stored::{JSON, NOW_NS, headers, jsonline, lines, loki},
    rng::Rng,
    send::{Bench, NOW_MS, Series, v1, v2},
};

const PARTS: [&str; 5] = ["cluster", "namespace", "pod", "container", "node"];
const SENDERS: [&str; 11] = [
    "loki labels",
    "loki lines",
    "elasticsearch",
    "vector",
    "forward",
    "otlp logs",
    "otlp records",
    "otlp metrics",
    "v1",
    "v2",
    "scrape",
];

fn bench(limits: TenantLimits) -> Bench {
    bench_under(Limits::new(limits))
}

fn bench_under(limits: Limits) -> Bench {
    let fake = Fake::new(2);
    let distributor = Distributor::new(DistributorConfig::default(), LimitsHandle::new(limits), fake.clone())
        .with_clock(Arc::new(|| NOW_MS));
    Bench { fake, distributor: Arc::new(distributor) }
}

/// Another one for each request, so that none is taken for a retry.
fn value(bench: &Bench) -> f64 {
    bench.fake.lock().write_ids.len() as f64
}

fn attributes(pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> Value {
    pairs
        .into_iter()
        .map(|(key, value)| json!({"key": key.as_ref(), "value": {"stringValue": value.as_ref()}}))
        .collect()
}

async fn otlp(bench: &Bench, is_metric: bool, resource: Value, own: Value) -> u16 {
    let headers = OtlpHeaders { content_type: Some("application/json".into()), content_encoding: None };
    let (d, tenant, resource) =
        (&*bench.distributor, TenantId::anonymous().unrestricted(), json!({"attributes": resource}));
    if is_metric {
        let metric = json!({"name": "m", "gauge": {"dataPoints": [{"timeUnixNano": NOW_NS, "asDouble": value(bench), "attributes": own}]}});
        let body =
            json!({"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": [metric]}]}]});
        let options = OtlpOptions { identify_resources: true, ..OtlpOptions::default() };
        return export_metrics(d, (&tenant).into(), &headers, body.to_string().into(), &options).await.status;
    }
    let record = json!({"timeUnixNano": NOW_NS, "body": {"stringValue": "paid"}, "attributes": own});
    let body = json!({"resourceLogs": [{"resource": resource, "scopeLogs": [{"logRecords": [record]}]}]});
    export_logs(d, (&tenant).into(), &headers, body.to_string().into()).await.status
}

async fn push(bench: &Bench, labels: Value, lines: &[String]) -> u16 {
    let values = Vec::from_iter(lines.iter().map(|line| json!([NOW_NS.to_string(), line])));
    loki(bench, JSON, json!({"streams": [{"stream": labels, "values": values}]}).to_string()).await.status
}

async fn bulk(bench: &Bench, query: &str, document: &Value) -> u16 {
    let body = format!("{}\n{document}\n", json!({"create": {"_index": "i"}})).into();
    let (tenant, method) = (TenantId::anonymous().unrestricted(), http::Method::POST);
    bench
        .distributor
        .elasticsearch((&tenant).into(), &method, "/_bulk", query, &headers(JSON), body)
        .await
        .status
}

fn fluent([_, namespace, pod, container, node]: [&str; 5]) -> Value {
    json!({"log": "paid", "kubernetes": {"namespace_name": namespace, "pod_name": pod, "container_name": container, "host": node,
        "labels": {"app": "cart"}}})
}

/// Sends one row of the application `cart`, and returns the status.
async fn send(bench: &Bench, sender: &str, place: [&str; 5]) -> u16 {
    let [cluster, namespace, pod, container, node] = place;
    let named = |form: &str| Vec::from_iter(PARTS.map(|part| form.replace('*', part)).into_iter().zip(place));
    let mut series = Series::new(&[("__name__", "m")], NOW_MS, value(bench));
    series.labels.extend(named("k8s_*_name").into_iter().map(|(name, value)| (name, value.to_owned())));
    let extra = format!("extra_fields=cluster={cluster}");
    match sender {
        "loki labels" => {
            let labels = json!({"cluster": cluster, "kubernetes_namespace_name": namespace, "pod_name": pod,
                "container_name": container, "kubernetes_host": node, "app": "cart"});
            push(bench, labels, &["paid".into()]).await
        }
        "loki lines" => {
            push(bench, json!({"job": "fluent-bit", "cluster": cluster}), &[fluent(place).to_string()]).await
        }
        "elasticsearch" => bulk(bench, &extra, &fluent(place)).await,
        "vector" => {
            let document = json!({"message": "paid", "service_name": "other", "kubernetes": {"pod_namespace": namespace, "pod_name": pod,
                "container_name": container, "pod_node_name": node, "pod_labels": {"app": "cart"}}});
            jsonline(bench, &extra, &[], &document.to_string()).await.status
        }
        "forward" => {
            let mut resource = named("sextant.label.*");
            resource.extend(["workload", "tag"].map(|name| (format!("sextant.label.{name}"), "x")));
            otlp(bench, false, attributes(resource), attributes([("kubernetes.labels.app", "cart")])).await
        }
        "otlp records" => {
            otlp(bench, false, attributes([("service.name", "cart")]), attributes(named("k8s.*.name"))).await
        }
        "otlp logs" | "otlp metrics" => {
            let instance = format!("{namespace}.{pod}.{container}");
            let mut resource: Vec<(String, &str)> = named("k8s.*.name");
            resource.extend([("service.name".into(), "cart"), ("service.instance.id".into(), &*instance)]);
            otlp(bench, sender == "otlp metrics", attributes(resource), json!([])).await
        }
        "v1" => bench.send(&v1(&[series])).await.status,
        "v2" => bench.send(&v2(&[series])).await.status,
        _ => {
            let samples = vec![Sample { t: NOW_MS, v: value(bench), start: 0 }];
            let series = SeriesWrite {
                labels: Labels::from_pairs(series.labels).unwrap(),
                samples,
                ..SeriesWrite::default()
            };
            let request = WriteRequest { series: vec![series], ..WriteRequest::default() };
            bench.distributor.write(&TenantId::anonymous().unrestricted(), request).await.map_or(429, |_| 200)
        }
    }
}

/// The labels of each stream and of each series `m`, as `name="value"`.
fn stored(bench: &Bench) -> Vec<BTreeSet<String>> {
    let mut all = bench.fake.series();
    all.retain(|series| series.starts_with("m{"));
    all.extend(bench.fake.lock().lines.keys().map(|(_, stream)| stream.clone()));
    let pairs = |text: &String| {
        text[text.find('{').unwrap() + 1..text.len() - 1].split(", ").map(str::to_owned).collect()
    };
    all.iter().map(pairs).collect()
}

fn plain(place: [&str; 5]) -> BTreeSet<String> {
    PARTS.iter().zip(place).map(|(name, value)| format!("{name}={value:?}")).collect()
}

#[tokio::test]
async fn a_row_gets_its_place_whose_labels_do_not_count_toward_the_limit() {
    for seed in 0..sextant_testkit::cases(24, 500) {
        let mut rng = Rng::new(seed);
        let names = PARTS.map(|part| format!("{part}-{}", "x".repeat(rng.below(130) as usize)));
        let place = names.each_ref().map(String::as_str);
        let most = seed as usize % 12;
        let limits = TenantLimits {
            max_labels_per_stream: most,
            max_label_names_per_series: most,
            ..TenantLimits::default()
        };
        for sender in SENDERS {
            let bench = bench(limits.clone());
            send(&bench, sender, place).await;
            let after = stored(&bench);
            let case = format!("seed {seed}, {sender}: {after:?}");
            let is_series = ["v1", "v2", "scrape"].contains(&sender);
            // They send six labels.
            assert!(!is_series || after.len() == usize::from(most == 0 || most >= 6), "{case}");
            let fits = most == 0 || sender == "loki lines" && most >= 3;
            assert!(!fits || after.len() == 1, "{case}");
            for labels in &after {
                assert!(labels.is_superset(&plain(place)), "{case}");
                let sent = labels.iter().filter(|label| label.starts_with("k8s_"));
                assert!(!is_series || sent.count() == PARTS.len(), "{case}");
                let is_service = |label: &&String| label.starts_with("service_name=");
                assert!(
                    labels.iter().filter(is_service).all(|label| label == r#"service_name="cart""#),
                    "{case}"
                );
            }
        }
    }
}

#[tokio::test]
async fn a_row_takes_its_namespaces_share_of_the_rate() {
    let limits = TenantLimits { ingestion_rate: 10.0, log_ingestion_rate: 1000.0, ..TenantLimits::default() };
    for sender in ["otlp metrics", "loki lines"] {
        let bench = bench(limits.clone());
        let noisy = ["eu", "noisy", "p", "c", "n"];
        for _ in 0..100 {
            send(&bench, sender, noisy).await;
        }
        assert!(send(&bench, sender, ["eu", "quiet", "p", "c", "n"]).await < 300, "{sender}");
        assert_eq!(send(&bench, sender, noisy).await, 429, "{sender}");
    }
}

#[tokio::test]
async fn a_point_about_another_pod_keeps_its_own_place() {
    let bench = bench(TenantLimits::default());
    let resource = PARTS
        .map(|part| (format!("k8s.{part}.name"), "x"))
        .into_iter()
        .chain([("service.instance.id".into(), "i")]);
    otlp(&bench, true, attributes(resource), attributes([("k8s.namespace.name", "shop"), ("pod", "p")]))
        .await;
    assert_eq!(
        bench.fake.series()[0],
        r#"m{cluster="x", instance="i", k8s_namespace_name="shop", namespace="shop", pod="p"}"#
    );
}

#[tokio::test]
async fn each_line_of_a_shared_stream_goes_to_its_pod() {
    let bench = bench(TenantLimits::default());
    let mut rng = Rng::new(1);
    let mut sent = Vec::new();
    for number in 0..300 {
        let pod = format!("p{}", rng.below(3));
        let mut record = fluent(["", "shop", &pod, "c", "n"]);
        record["log"] = number.into();
        sent.push(match rng.below(6) {
            0 => (format!("plain {number}"), None),
            1 => (json!({"log": record.to_string()}).to_string(), None),
            2 => {
                (json!({"n": number, "request": fluent(["", "bank", "forged", "c", "n"])}).to_string(), None)
            }
            3 => (format!("{record:#}"), Some(pod)),
            _ => (record.to_string(), Some(pod)),
        });
    }
    push(&bench, json!({"job": "fluent-bit"}), &Vec::from_iter(sent.iter().map(|(line, _)| line.clone())))
        .await;
    let about_other = fluent(["", "bank", "other", "c", "n"]).to_string();
    push(&bench, json!({"namespace": "tools"}), std::slice::from_ref(&about_other)).await;
    sent.push((about_other, None));
    let state = bench.fake.lock();
    for (line, pod) in sent {
        let ((_, stream), _) =
            state.lines.iter().find(|(_, lines)| lines.iter().any(|one| one.text == line)).unwrap();
        assert_eq!(
            stream.split_once("pod=\"").and_then(|(_, rest)| rest.split('"').next()),
            pod.as_deref(),
            "{line}"
        );
    }
}

#[tokio::test]
async fn no_field_of_the_application_makes_a_stream() {
    let bench = bench(TenantLimits::default());
    let fields = "host hostname host.name _HOSTNAME fromhost service.name service_name container_name SYSLOG_IDENTIFIER _stream \
                  cluster node namespace k8s.node.name Resource.service.name";
    for field in fields.split(' ') {
        let mut document = fluent(["", "shop", "p", "c", "n"]);
        document[field] = r#"{a="visitor"}"#.into();
        bulk(&bench, "", &document).await;
    }
    let stream = r#"{app="cart", container="c", host="n", index="i", namespace="shop", node="n", pod="p", service_name="cart"}"#;
    let lines = lines(&bench);
    assert_eq!(lines.len(), fields.split(' ').count());
    assert!(lines.iter().all(|line| line.starts_with(stream) && line.contains("visitor")), "{lines:#?}");
}

#[tokio::test]
async fn an_applications_local_time_does_not_replace_the_shippers() {
    for (own, of_runtime, seconds) in [
        ("2023-11-15T07:13:18", "2023-11-14T22:13:19Z", -1),
        ("yesterday", "2023-11-14T22:13:19Z", -1),
        ("2023-11-15T07:13:18+09:00", "2023-11-14T22:13:19Z", -2),
        ("2023-11-15T07:13:18", "", 0),
        ("2023-11-14 17:13:18", "", 0),
        ("2023-11-14T22:13:18", "", -2),
    ] {
        let bench = bench(TenantLimits::default());
        let mut document = fluent(["", "shop", "p", "c", "n"]);
        document["@timestamp"] = own.into();
        document["time"] = of_runtime.into();
        bulk(&bench, "", &document).await;
        let times = Vec::from_iter(bench.fake.lock().lines.values().flatten().map(|line| line.t - NOW_NS));
        assert_eq!(times, [seconds * 1_000_000_000], "{document}");
    }
}

#[tokio::test]
async fn an_added_label_follows_the_relabelling_of_its_source() {
    let rename = "metric_relabel_configs: [{source_labels: [k8s_pod_name], target_label: pod}], drop_labels: [k8s_pod_name]";
    for (rules, pod) in [
        ("drop_labels: [k8s_pod_name]", None),
        ("drop_labels: [pod]", None),
        ("metric_relabel_configs: [{target_label: k8s_pod_name, replacement: x}]", Some(r#"pod="x""#)),
        (rename, Some(r#"pod="p""#)),
    ] {
        for sender in ["v1", "scrape", "otlp metrics"] {
            let limits =
                Limits::from_yaml(&format!("defaults: {{{rules}}}"), &TenantLimits::default()).unwrap();
            let bench = bench_under(limits);
            send(&bench, sender, ["eu", "shop", "p", "c", "n"]).await;
            let found = stored(&bench).remove(0).into_iter().find(|label| label.starts_with("pod="));
            assert_eq!(found.as_deref(), pod, "{sender}: {rules}");
        }
    }
}

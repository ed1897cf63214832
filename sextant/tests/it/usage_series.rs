//! What the usage series say about the writes of different senders.

use std::{collections::BTreeMap, process::Command};

use serde_json::{Value, json};
use sextant_model::clock::now_ms;
use sextant_testkit::eventually;

use crate::{
    binary::{Sextant, binary, remote_write},
    cluster::Cluster,
};

const FAST: &str = "--ingester.usage-interval=1s";

fn post(to: &Sextant, path: &str, kind: &str, body: impl Into<Vec<u8>>) {
    let (status, text) = to.post(path, &format!("application/{kind}"), body.into()).unwrap();
    assert!(status < 300, "{path}: {status} {text}");
}

fn expect(querier: &Sextant, series: &str, label: &str, holds: impl Fn(&BTreeMap<&str, u64>) -> bool) {
    eventually(|| {
        let response =
            querier.json(&format!("/api/v1/query?query=sum by ({label}) (sextant_usage_{series})"));
        let number = |one: &Value| one["value"][1].as_str().unwrap().parse().unwrap();
        let all = response["data"]["result"].as_array().unwrap().iter();
        let sums = all.map(|one| (one["metric"][label].as_str().unwrap_or(""), number(one))).collect();
        holds(&sums).then_some(()).ok_or_else(|| format!("{sums:?}"))
    });
}

fn expect_conflicts(distributors: [&Sextant; 2], querier: &Sextant) {
    let start = now_ms() - 300_000;
    for round in 0..10 {
        for (pod, to) in (0..).zip(distributors) {
            let (t, value) = (start + 15_000 * round + 7000 * pod, (100_000 * pod + 15 * round) as f64);
            let series = |name: &str, t, value| {
                (vec![("__name__", name.to_owned()), ("pod", pod.to_string())], vec![(t, value)])
            };
            let all = [
                series("pods_total", t, value),
                series("one_time", start, pod as f64),
                series("queue", t, pod as f64),
                series("resent", start, 1.0),
            ];
            post(to, "/api/v1/write", "x-protobuf", remote_write(&all));
            let point = json!({"startTimeUnixNano": (start - 60_000 * (pod + 1)) * 1_000_000, "timeUnixNano": t * 1_000_000, "asDouble": value});
            let metric = json!({"name": "collectors", "sum": {"aggregationTemporality": 2, "isMonotonic": true, "dataPoints": [point]}});
            post(
                to,
                "/v1/metrics",
                "json",
                json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]}).to_string(),
            );
        }
    }
    let expected =
        BTreeMap::from([("collectors_total", 1), ("one_time", 1), ("pods_total", 1), ("queue", 1)]);
    expect(querier, "conflicting_series", "metric", |found| *found == expected);
    for process in [distributors[0], querier] {
        eventually(|| {
            let status = Command::new(binary()).args(["status", "--url", &process.url]).output().unwrap();
            let status = String::from_utf8(status.stdout).unwrap();
            status
                .contains("collectors_total, one_time, pods_total, queue have several writers")
                .then_some(())
                .ok_or(status)
        });
    }
}

#[test]
fn two_writers_are_reported_by_one_process_and_by_a_cluster() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("limits"), "overrides: {anonymous: {drop_labels: [pod]}}").unwrap();
    let limits = format!("--limits-file={}", dir.path().join("limits").display());
    let sextant = Sextant::start(dir.path(), &[FAST, &limits], None);
    expect_conflicts([&sextant; 2], &sextant);
    let log = std::fs::read_to_string(dir.path().join("log.txt")).unwrap();
    assert!(log.lines().any(|line| line.contains("several writers") && line.contains("pods_total")), "{log}");
    drop(sextant);

    let mut cluster = Cluster::new(3, &[FAST, &limits]);
    cluster.start_all_but(&["compactor", "querier-1"]);
    expect_conflicts(
        ["distributor-0", "distributor-1"].map(|name| cluster.get(name)),
        cluster.get("querier-0"),
    );
}

#[test]
fn a_record_counts_about_the_same_bytes_by_every_protocol() {
    let dir = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(dir.path(), &[FAST, "--agent.host-metrics=false"], None);
    let (field, time_ns) = ("x".repeat(2000), (now_ms() * 1_000_000).to_string());
    let loki = |namespace, entry| {
        json!({"streams": [{"stream": {"namespace": namespace}, "values": [entry]}]}).to_string()
    };
    let attribute = |key, value: &str| json!([{"key": key, "value": {"stringValue": value}}]);
    for message in (0..10).map(|n| format!("order {n}")) {
        let document = |namespace| json!({"message": message, "payload": field, "kubernetes": {"namespace_name": namespace}});
        let record = json!({"timeUnixNano": time_ns, "body": {"stringValue": message}, "attributes": attribute("payload", &field)});
        let otlp = json!({"resource": {"attributes": attribute("k8s.namespace.name", "otlp")}, "scopeLogs": [{"logRecords": [record]}]});
        for (path, body) in [
            ("/loki/api/v1/push", loki("line", json!([time_ns, document("line").to_string()]))),
            ("/loki/api/v1/push", loki("metadata", json!([time_ns, message, {"payload": field}]))),
            ("/v1/logs", json!({"resourceLogs": [otlp]}).to_string()),
            ("/_bulk", format!("{}\n{}\n", json!({"create": {"_index": "logs"}}), document("bulk"))),
            ("/insert/jsonline", document("jsonline").to_string()),
        ] {
            post(&sextant, path, "json", body);
        }
    }
    expect(&sextant, "bytes_total{signal='logs'}", "namespace", |found| {
        found.len() == 5 && found.values().all(|bytes| (20_000..21_000).contains(bytes))
    });
}

//! The usage series against SQL.

mod growth;
mod rules;

use std::{collections::BTreeMap, fs};

use serde_json::{Value, json};
use sextant_e2e::{Api, Process, now};
use sextant_testkit::eventually;
use tempfile::TempDir;

use crate::{
    alerting::context::{upload, version, wait_for},
    whole_traces::cluster,
};

const OFTEN: &str = "--ingester.usage-interval=300ms";
const PUSH: &str = "/loki/api/v1/push";

fn now_ns() -> i64 {
    (now() * 1e3) as i64 * 1_000_000
}

/// Writes a file, and returns the flag that names it.
fn file(dir: &TempDir, flag: &str, text: &str) -> String {
    fs::write(dir.path().join(flag), text).unwrap();
    format!("--{flag}={}", dir.path().join(flag).display())
}

fn attributes(pairs: &Value) -> Value {
    pairs
        .as_object()
        .unwrap()
        .iter()
        .map(|(key, value)| json!({"key": key, "value": {"stringValue": value}}))
        .collect()
}

/// An OTLP request with a sample for each set of labels.
fn samples(name: &str, time_ns: i64, series: impl Iterator<Item = Value>) -> String {
    let points = Vec::from_iter(
        series
            .map(|labels| json!({"timeUnixNano": time_ns, "asDouble": 1, "attributes": attributes(&labels)})),
    );
    json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": name, "gauge": {"dataPoints": points}}]}]}]}).to_string()
}

fn lines(stream: &Value, time_ns: i64, texts: impl Iterator<Item = String>) -> String {
    let values = Vec::from_iter((time_ns..).zip(texts).map(|(time, text)| [time.to_string(), text]));
    json!({"streams": [{"stream": stream, "values": values}]}).to_string()
}

fn spans([cluster, namespace]: [&str; 2], time_ns: i64, ids: impl Iterator<Item = i64>) -> String {
    let spans = Vec::from_iter(ids.map(|id| {
        json!({"traceId": format!("{id:032x}"), "spanId": format!("{time_ns:016x}"), "name": "GET",
            "startTimeUnixNano": time_ns, "endTimeUnixNano": time_ns})
    }));
    let resource = attributes(&json!({"k8s.cluster.name": cluster, "k8s.namespace.name": namespace}));
    json!({"resourceSpans": [{"resource": {"attributes": resource}, "scopeSpans": [{"spans": spans}]}]})
        .to_string()
}

/// The sums of a usage series by some labels, whose values are joined by slashes.
fn usage(api: &Api, series: &str, by: &[&str]) -> Result<BTreeMap<String, u64>, String> {
    let entry = |one: &Value| {
        let key = Vec::from_iter(by.iter().map(|name| one["metric"][name].as_str().unwrap_or("")));
        (key.join("/"), one["value"][1].as_str().unwrap().parse().unwrap())
    };
    Ok(api
        .promql(&format!("sum by ({}) (sextant_usage_{series})", by.join(",")))?
        .iter()
        .map(entry)
        .collect())
}

/// Sends rows of each signal. A larger `count` repeats those of a smaller one.
fn send(api: &Api, time_ns: i64, count: i64) {
    for (place, (cluster, namespace)) in
        (1..).zip([("eu", "shop"), ("eu", "bank"), ("us", "shop"), ("us", "")])
    {
        let all = || 0..count * place;
        let series = all().map(|n| json!({"cluster": cluster, "namespace": namespace, "n": n.to_string()}));
        let profile = format!(
            "/ingest?name=web.cpu%7Bcluster={cluster},namespace={namespace}%7D&from={}",
            time_ns / 1_000_000_000
        );
        for (path, body) in [
            ("/v1/metrics", samples("orders", time_ns, series)),
            (
                PUSH,
                lines(
                    &json!({"cluster": cluster, "namespace": namespace}),
                    time_ns,
                    all().map(|n| format!("größe {n}")),
                ),
            ),
            ("/v1/traces", spans([cluster, namespace], time_ns, all().map(|n| place * 1000 + n))),
            (&profile, "main;work 12\nmain;rest 1\n".to_owned()),
        ] {
            eventually(|| api.post(path, &body));
        }
    }
    upload(api, "eu", &[version(count, "listed", "v1", "ConfigMap", &format!("c{time_ns}"), json!({}))]);
}

fn expect_counts_of_sql(api: &Api) {
    let samples = "samples WHERE name NOT LIKE 'sextant_usage_%'";
    for (series, signal, value, table) in [
        ("rows_total", "metrics", "count(*)", samples),
        ("active_series", "metrics", "count(DISTINCT n)", samples),
        ("rows_total", "logs", "count(*)", "logs"),
        ("bytes_total", "logs", "sum(octet_length(line))", "logs"),
        ("rows_total", "spans", "count(*)", "spans"),
        ("rows_total", "profiles", "count(*)", "profiles"),
        ("rows_total", "resources", "count(*)", "resources"),
    ] {
        let rows = eventually(|| {
            api.sql(&format!(
                "SELECT concat(cluster, '/', namespace) AS k, {value} AS v FROM {table} GROUP BY 1"
            ))
        });
        assert!(!rows.is_empty(), "{table}");
        let expected = rows
            .iter()
            .map(|row| (row["k"].as_str().unwrap().to_owned(), row["v"].as_u64().unwrap()))
            .collect();
        println!("{series} of {signal}: {expected:?}");
        wait_for(expected, || {
            usage(api, &format!("{series}{{signal='{signal}'}}"), &["cluster", "namespace"])
        });
    }
}

#[test]
fn counts_survive_retries_flushes_and_kills_but_not_the_tenant() {
    let dir = TempDir::new().unwrap();
    let limits = file(
        &dir,
        "limits-file",
        "defaults: {span_metrics: false, max_line_size: 100, truncate_long_lines: false}",
    );
    let mut backend = Process::backend(&[OFTEN, &limits, "--ingester.shards=2", "--ruler.builtin-rules=off"]);
    let api = backend.api();
    for flushes in [true, false] {
        let time_ns = now_ns();
        send(&api, time_ns, 3);
        send(&api, time_ns, 5);
        flushes.then(|| api.flush());
        backend.start();
        send(&api, time_ns, 5);
    }
    expect_counts_of_sql(&api);

    let reject = || {
        api.post(
            PUSH,
            &lines(&json!({"namespace": "shop"}), now_ns(), [200, 300].map(|n| "x".repeat(n)).into_iter()),
        )
        .unwrap_err()
    };
    reject();
    wait_for([("shop/logs/too_large".to_owned(), 2)].into(), || {
        usage(&api, "rejected_rows_total", &["namespace", "signal", "reason"])
    });
    reject();
    api.post("/api/v1/admin/delete_tenant", "").unwrap();
    // Once a later rejection is counted, the earlier one has been reported too.
    api.post(PUSH, &lines(&json!({"namespace": "new"}), now_ns(), ["x".repeat(200)].into_iter()))
        .unwrap_err();
    wait_for([("new".to_owned(), 1)].into(), || usage(&api, "rejected_rows_total", &["namespace"]));
    assert_eq!(api.promql("{__name__=~'.+'}").unwrap().len(), 1);
}

#[test]
fn counts_survive_the_loss_of_ingesters() {
    let bucket = TempDir::new().unwrap();
    let [mut ingesters @ .., first, second, querier] = cluster(&bucket, &[OFTEN]);
    for ingester in &mut ingesters[..2] {
        let time_ns = now_ns();
        send(&first.api(), time_ns, 3);
        ingester.kill();
        send(&second.api(), time_ns, 5);
        ingester.start();
        ingester.wait_until_ready();
    }
    expect_counts_of_sql(&querier.api());
}

//! The diagnosis' queries on a real backend, through the API, SQL and the command.

mod agent;
mod shop;
mod sources;
mod symptoms;

use std::process::Command;

use serde_json::{Value, json};
use sextant_e2e::{Api, Process, binary, now};

const SECOND: i64 = 1_000_000_000;
/// It needs quoting in SQL, in PromQL and in a regular expression.
const CLUSTER: &str = r#"e'u(\"#;

pub fn attributes(pairs: &[(&str, &str)]) -> Value {
    pairs.iter().map(|(key, value)| json!({"key": key, "value": {"stringValue": value}})).collect()
}

/// A pod gets an image that cannot be pulled, and is repaired after `at`. Its namesake in another cluster is healthy.
fn write_history(api: &Api, at: i64) {
    let id =
        |uid| json!({"api_version": "v1", "kind": "Pod", "namespace": "shop", "name": "web", "uid": uid});
    let version = |uid, offset: i64, old: Option<&str>, image: &str| {
        let (phase, ready, state) = match image {
            "web:typo" => ("Pending", "False", json!({"waiting": {"reason": "ImagePullBackOff"}})),
            _ => ("Running", "True", json!({"running": {}})),
        };
        let object = json!({
            "kind": "Pod", "metadata": {"namespace": "shop", "name": "web", "uid": uid, "creationTimestamp": "2020-01-01T00:00:00Z"},
            "spec": {"nodeName": "a", "containers": [{"name": "app", "image": image}]},
            "status": {"phase": phase, "conditions": [{"type": "Ready", "status": ready}], "containerStatuses": [{"name": "app", "state": state}]},
        });
        let diff =
            old.map(|old| json!({"path": "spec.containers[name=app].image", "old": old, "new": image}));
        json!({"time": (at + offset) * SECOND, "id": id(uid), "resource_version": offset.to_string(), "workload": "web",
            "action": old.map_or("listed", |_| "updated"), "diff": Vec::from_iter(diff), "object": object.to_string()})
    };
    let versions = [
        version("a", -9000, None, "web:1"),
        version("a", -100, Some("web:1"), "web:typo"),
        version("a", 60, Some("web:typo"), "web:2"),
    ];
    let event = json!({"time": (at - 90) * SECOND, "id": id("a"), "event_uid": "e", "count": 1, "type": "Warning", "reason": "Failed",
        "message": "Failed to pull image web:typo"});
    let other = json!({"cluster": "us", "versions": [version("b", -9000, None, "web:1")]});
    for upload in [json!({"cluster": CLUSTER, "versions": versions, "events": [event]}), other] {
        api.post("/api/v1/kubernetes/upload", &upload.to_string()).unwrap();
    }
}

fn write_telemetry(api: &Api, at: i64) {
    let post = |path, body: Value| api.post(path, &body.to_string()).unwrap();
    let ns = |offset: i64| ((at + offset) * SECOND).to_string();
    let counter = |name: &str, labels: &[(&str, &str)]| {
        let point =
            |t: i64| json!({"attributes": attributes(labels), "timeUnixNano": ns(t), "asDouble": t + 100});
        json!({"name": name, "gauge": {"dataPoints": [point(-60), point(-30)]}})
    };
    let edge = |server, places: &[(&str, &str)]| {
        counter(
            "traces_service_graph_request_total",
            &[&[("client", "web"), ("server", server)], places].concat(),
        )
    };
    let metrics = [
        edge("placed", &[("client_cluster", CLUSTER), ("client_namespace", "shop")]),
        edge("released", &[]),
        edge("unrelated", &[("client_cluster", CLUSTER), ("client_namespace", "staging")]),
        counter(
            "container_cpu_usage_seconds_total",
            &[("namespace", "shop"), ("pod", "web"), ("container", "app")],
        ),
    ];
    post("/otlp/v1/metrics", json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}));

    let place = [("k8s.cluster.name", CLUSTER), ("service.name", "web"), ("k8s.namespace.name", "shop")];
    let line = json!({"timeUnixNano": ns(-20), "body": {"stringValue": "error \"7\" from the SDK"}});
    post(
        "/otlp/v1/logs",
        json!({"resourceLogs": [{"resource": {"attributes": attributes(&place)}, "scopeLogs": [{"logRecords": [line]}]}]}),
    );
    let lines = json!([[ns(-900), "job 1 failed"], [ns(-10), "job 2 failed"], [ns(10), "a later error"]]);
    post(
        "/loki/api/v1/push",
        json!({"streams": [{"stream": {"cluster": CLUSTER, "namespace": "shop", "pod": "web"}, "values": lines}]}),
    );

    let span = json!({"traceId": "ab".repeat(16), "spanId": "cd".repeat(8), "name": "query", "kind": 3, "status": {"code": 2},
        "startTimeUnixNano": ns(-20), "endTimeUnixNano": ns(-19), "attributes": attributes(&[("db.statement", "SELECT 'a'")]),
        "events": [{"name": "exception", "timeUnixNano": ns(-19), "attributes": attributes(&[("exception.message", "locked")])}]});
    post(
        "/otlp/v1/traces",
        json!({"resourceSpans": [{"resource": {"attributes": attributes(&place[..2])}, "scopeSpans": [{"spans": [span]}]}]}),
    );
    for (age, stacks) in [(600, "main;serve 9\nmain;hash 1"), (60, "main;hash 10")] {
        api.post(&format!("/ingest?name=web.cpu&from={}&until={}", at - age, at - age + 10), stacks).unwrap();
    }
}

/// Every query that evidence may quote returns rows.
fn run_queries(api: &Api, snapshot: &Value, at: i64) {
    let [start, end] = [at - 1800, at].map(|time| time.to_string());
    for group in snapshot.as_object().unwrap().values().filter_map(Value::as_array).flatten() {
        // The details of spans share the queries of the spans.
        let Some(query) = group["query"]["query"].as_str() else { continue };
        let range = |path| {
            let params = [("query", query), ("start", &start), ("end", &end), ("step", "15")];
            api.json(path, &params).unwrap()["data"]["result"].as_array().unwrap().len()
        };
        let rows = match group["query"]["language"].as_str().unwrap() {
            "promql" => range("/api/v1/query_range"),
            "logql" => range("/loki/api/v1/query_range"),
            _ => api.sql(query).unwrap().len(),
        };
        assert!(rows > 0, "{query}");
    }
}

#[test]
fn a_past_incident_is_diagnosed_from_all_signals() {
    // A SQL statement's diagnosis must not wait for a second query slot.
    let backend = Process::backend(&["--querier.max-concurrent=1", "--ruler.builtin-rules=off"]);
    let (api, at) = (backend.api(), now() as i64 - 3600);
    write_history(&api, at);
    write_telemetry(&api, at);
    api.flush();

    let response = api
        .json("/api/v1/diagnosis", &[("namespace", "shop"), ("at", &at.to_string()), ("snapshot", "true")])
        .unwrap();
    let (data, snapshot) = (&response["data"], &response["data"]["snapshots"][0]);
    assert_eq!(json!([response["warnings"], data["missing"]]), json!([null, []]));
    for (part, field, expected) in [
        ("flows", "/server/name", json!(["released", "placed"])),
        ("series", "/measure", json!(["cpu"])),
        ("log_patterns", "/sample", json!(["error \"7\" from the SDK", "job 2 failed"])),
        ("spans", "/error", json!(["locked"])),
        ("statements", "/text", json!(["SELECT 'a'"])),
        ("profiles", "/before", json!([0.1])),
        ("changes", "/diff/0/new", json!(["web:typo"])),
    ] {
        let found: Vec<_> =
            snapshot[part].as_array().unwrap().iter().map(|group| group["rows"][0].pointer(field)).collect();
        assert_eq!(json!(found), expected, "{part}");
    }
    run_queries(&api, snapshot, at);
    let [finding] = &data["findings"].as_array().unwrap()[..] else { panic!("{}", data["findings"]) };
    assert_eq!(
        json!([finding["cluster"], finding["category"], finding["object"]["name"]]),
        json!([CLUSTER, "image", "web"])
    );
    assert!(api.get(finding["evidence"][0]["url"].as_str().unwrap(), &[]).unwrap().contains("web:typo"));

    let rows = |time: i64| {
        api.sql(&format!("SELECT rank, summary FROM diagnosis({time}, '{}')", CLUSTER.replace('\'', "''")))
            .unwrap()
    };
    assert_eq!(json!([rows(at), rows(at + 3000)]), json!([[{"rank": 1, "summary": finding["summary"]}], []]));

    let flags =
        ["diagnose", "--url", &api.0, "--cluster", CLUSTER, "--workload", "web", "--at", &at.to_string()];
    let printed = String::from_utf8(
        Command::new(binary("sextant")).args(flags).arg("--queries").output().unwrap().stdout,
    )
    .unwrap();
    for part in [&finding["summary"], &finding["next_step"], &finding["evidence"][0]["query"]] {
        assert!(printed.contains(part.as_str().unwrap()), "{printed}");
    }

    for (namespace, cause) in [("'shpo'", "shpo"), ("NULL", "is NULL")] {
        let error = api.sql(&format!("SELECT * FROM diagnosis({at}, '', {namespace})")).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
    let refused = Command::new(binary("sextant")).args(flags).args(["-n", "shpo"]).output().unwrap();
    assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("shpo"));
}

#[test]
fn a_slowdown_that_recurs_daily_or_weekly_is_no_incident() {
    const DAY: i64 = 86_400;
    let backend = Process::backend(&["--ruler.builtin-rules=off"]);
    let (api, at) = (backend.api(), now() as i64);
    for (namespace, days, findings) in [("weekly", &[7, 0][..], 0), ("daily", &[1, 0], 0), ("once", &[0], 1)]
    {
        let labels =
            attributes(&[("namespace", namespace), ("service", "api"), ("span_kind", "SPAN_KIND_SERVER")]);
        // Two hours of each day, of which the second is slow.
        let counter = |name: &str, value: fn(i64) -> i64| {
            let minutes = days
                .iter()
                .flat_map(|day| (0..=120).map(move |minute| (at - day * DAY + (minute - 120) * 60, minute)));
            let points = minutes.map(|(time, minute)| json!({"attributes": labels, "timeUnixNano": (time * SECOND).to_string(), "asDouble": value(minute)}));
            json!({"name": name, "gauge": {"dataPoints": Vec::from_iter(points)}})
        };
        let metrics = [
            counter("traces_spanmetrics_calls_total", |minute| 600 * minute),
            counter("traces_spanmetrics_latency_sum", |minute| 24 * minute + 200 * (minute - 60).max(0)),
        ];
        api.post(
            "/otlp/v1/metrics",
            &json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}).to_string(),
        )
        .unwrap();
        let response = api.json("/api/v1/diagnosis", &[("namespace", namespace)]).unwrap();
        assert_eq!(response["data"]["findings"].as_array().unwrap().len(), findings, "{response}");
    }
}

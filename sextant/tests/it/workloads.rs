//! The list of workloads, each one's page, MCP and the command line against what a generated fleet was made from.

mod figures;
mod fleet;

use std::process::Command;

use serde_json::{Value, json};
use sextant_model::clock::now_s;
use tempfile::TempDir;

use self::fleet::{Fleet, Workload, resource, span};
use crate::{
    binary::{Sextant, binary, encode},
    ledger::eventually,
};

const QUIET: [&str; 2] = ["--agent.host-metrics=false", "--ruler.builtin-rules=off"];
/// The fields of a row.
const ROW: &str = "cluster namespace kind name environment health problems unknown ready desired restarts cpu memory requests";

fn data(sextant: &Sextant, path: &str) -> Value {
    let mut response = sextant.json(path);
    assert_eq!(response["warnings"], Value::Null, "{path}");
    response["data"].take()
}

fn rows(sextant: &Sextant, query: &str) -> Vec<Value> {
    serde_json::from_value(data(sextant, &format!("/api/v1/workloads?{query}"))["workloads"].take()).unwrap()
}

fn only(value: &Value, fields: &str) -> Value {
    fields.split(' ').map(|field| (field, value[field].clone())).collect()
}

fn post(sextant: &Sextant, path: &str, body: &Value) {
    let (status, text) = sextant.post(path, "application/json", body.to_string().into()).unwrap();
    assert!(status == 200 || status == 204, "{path}: {text}");
}

fn is_near(found: &Value, expected: f64) -> bool {
    found.as_f64().is_some_and(|found| (found - expected).abs() <= 0.02 * expected)
}

fn check_row(row: &Value, workload: &Workload) {
    let about = format!("{workload:?}\n{row:#}");
    let (ready, desired) = (workload.pods - workload.unready, workload.pods);
    assert_eq!(
        only(row, "health ready desired"),
        json!({"health": workload.health(), "ready": ready, "desired": desired}),
        "{about}"
    );
    assert!(is_near(&row["memory"], 1e6 * workload.pods as f64), "{about}");
    match workload.rates() {
        Some([rate, failures]) => {
            assert!(
                is_near(&row["requests"]["rate"], rate) && is_near(&row["requests"]["failures"], failures),
                "{about}"
            );
        }
        None => assert_eq!(row["requests"], Value::Null, "{about}"),
    }
}

fn check_page(sextant: &Sextant, range: &str, row: &Value, workload: &Workload) {
    let Workload { cluster, namespace, kind, name, .. } = workload;
    let of = |subject: &str| {
        data(
            sextant,
            &format!("/api/v1/workload?{range}&cluster={cluster}&namespace={namespace}&workload={subject}"),
        )
    };
    let page = of(&format!("{kind}/{name}"));
    assert_eq!(only(&page, ROW), only(row, ROW), "{workload:?}");
    assert_eq!(page["pods"], json!(workload.pod_names()), "{workload:?}");
    assert_eq!(
        page["alerts"].as_array().unwrap().len(),
        usize::from(workload.alert.is_some()),
        "{workload:?}"
    );
    let by_pod = of(&format!("pod/{}", workload.pod_names()[0]));
    assert_eq!((only(&by_pod, ROW), &by_pod["pod"]), (only(row, ROW), &page["pods"][0]), "{workload:?}");
    if workload.service() != *name {
        assert_eq!(only(&of(&workload.service()), ROW), only(row, ROW), "{workload:?}");
    }

    let selector = |signal: &str| page["selectors"][signal].as_str().unwrap();
    let streams =
        sextant.json(&format!("/loki/api/v1/query_range?{range}&query={}", encode(selector("logs"))));
    let streams = streams["data"]["result"].as_array().unwrap().iter();
    let mut lines = Vec::from_iter(
        streams.flat_map(|stream| stream["values"].as_array().unwrap()).map(|line| line[1].as_str().unwrap()),
    );
    lines.sort_unstable();
    assert_eq!(lines, workload.pod_names(), "{workload:?} {}", selector("logs"));
    let traces = sextant
        .json(&format!("/tempo/api/search?{range}&q={}", encode(&format!("{{ {} }}", selector("traces")))));
    assert_eq!(
        traces["traces"].as_array().map_or(0, Vec::len),
        workload.traces(),
        "{workload:?} {}",
        selector("traces")
    );
}

#[test]
fn every_view_of_a_generated_fleet_agrees_with_its_model() {
    for seed in 0..sextant_testkit::cases(1, 8) {
        let dir = TempDir::new().unwrap();
        // The fleet has span metrics of its own, with the times of the past.
        let limits = dir.path().join("limits");
        std::fs::write(&limits, "defaults: {span_metrics: false}").unwrap();
        let sextant = Sextant::start(
            dir.path(),
            &[&QUIET[..], &["--limits-file", limits.to_str().unwrap()]].concat(),
            None,
        );
        let fleet = Fleet::draw(seed as u64, now_s() - 900);
        fleet.send(&sextant);
        let range = format!("start={}&end={}", fleet.end - 480, fleet.end);
        let all = rows(&sextant, &range);
        assert_eq!(all.len(), fleet.workloads.len(), "seed {seed}: {all:#?}");
        let rank = |row: &Value| {
            ["critical", "degraded", "unknown", "healthy"].iter().position(|health| row["health"] == *health)
        };
        assert!(all.iter().map(rank).is_sorted());
        for (index, workload) in fleet.workloads.iter().enumerate() {
            let id = json!({"cluster": workload.cluster, "namespace": workload.namespace, "kind": workload.kind, "name": workload.name});
            let row =
                all.iter().find(|row| only(row, "cluster namespace kind name") == id).expect(&workload.name);
            check_row(row, workload);
            // These have each way to count requests and to send logs.
            if index < sextant_testkit::cases(fleet::CONVENTIONS.len(), usize::MAX) {
                check_page(&sextant, &range, row, workload);
            }
        }

        for (filter, value) in [("cluster", "eu"), ("namespace", "bank")] {
            let inside = Vec::from_iter(all.iter().filter(|row| row[filter] == value).cloned());
            assert_eq!(rows(&sextant, &format!("{range}&{filter}={value}")), inside, "seed {seed}");
        }
        let health = |rows: &[Value]| {
            Vec::from_iter(rows.iter().map(|row| only(row, "cluster namespace name health problems")))
        };
        assert_eq!(health(&rows(&sextant, &format!("end={}&usage=false", fleet.end))), health(&all));
        let with_pod = rows(&sextant, &format!("{range}&pod={}", fleet.workloads[1].pod_names()[0]));
        assert_eq!(
            Vec::from_iter(with_pod.iter().map(|row| &row["name"])),
            [&json!(fleet.workloads[1].name)]
        );

        // The fleet has been silent since, which must not look healthy.
        let Workload { kind, name, .. } = &fleet.workloads[1];
        let silent = data(&sextant, &format!("/api/v1/workload?workload={kind}/{name}"));
        assert_eq!(
            only(&silent, "kind name known health"),
            json!({"kind": kind, "name": name, "known": true, "health": "unknown"})
        );

        let [start, end] = [fleet.end - 480, fleet.end].map(|time| time.to_string());
        let arguments = json!({"start": start, "end": end, "detail": "exact"});
        let call = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "workloads", "arguments": arguments}});
        let request = sextant
            .client
            .post(format!("{}/api/mcp", sextant.url))
            .header("accept", "application/json, text/event-stream");
        let reply = request
            .header("content-type", "application/json")
            .body(call.to_string())
            .send()
            .unwrap()
            .text()
            .unwrap();
        let reply: Value = serde_json::from_str(&reply).unwrap();
        let output: Value =
            serde_json::from_str(reply["result"]["content"][0]["text"].as_str().unwrap()).unwrap();
        let figures =
            |rows: &[Value]| Vec::from_iter(rows.iter().map(|row| only(row, "name health ready requests")));
        assert_eq!(figures(output["results"].as_array().unwrap()), figures(&all));

        let command = Command::new(binary())
            .args(["workloads", "--url", &sextant.url, "--start", &start, "--end", &end])
            .output();
        let printed = String::from_utf8(command.unwrap().stdout).unwrap();
        for workload in &fleet.workloads {
            let line =
                printed.lines().find(|line| line.contains(&format!("/{} ", workload.name))).expect(&printed);
            let errors = workload
                .rates()
                .map_or("-".to_owned(), |[rate, failures]| format!("{:.0}%", 100.0 * failures / rate));
            let cells = Vec::from_iter(line.split_whitespace());
            assert_eq!([cells[0], cells[5]], [workload.health(), &errors], "{line}");
        }
    }
}

#[test]
fn environments_are_services_of_their_own_and_percentiles_agree() {
    let dir = TempDir::new().unwrap();
    let sextant = Sextant::start(dir.path(), &[&QUIET[..], &["--generator.interval=100ms"]].concat(), None);
    for (first, environment, failures) in [(1, "production", 0), (101, "staging", 10)] {
        let spans = Vec::from_iter((0..20).map(|n| span(first + n, now_s() - 5, n < failures)));
        let resource = resource(&[("service.name", "mail"), ("deployment.environment.name", environment)]);
        post(
            &sextant,
            "/v1/traces",
            &json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]}),
        );
    }
    let (listed, calls) = eventually("the span metrics", || {
        let (listed, calls) =
            (rows(&sextant, ""), data(&sextant, "/api/v1/calls?around=//mail")["calls"].take());
        let is_counted = listed.len() == 2
            && listed.iter().all(|row| row["requests"]["p95"].is_number() && row["health"] != "unknown")
            && calls[0]["p95"].is_number();
        if is_counted { Ok((listed, calls)) } else { Err(format!("{listed:?} {calls}")) }
    });
    // The spans take 300 ms, and the bucket of the native histogram ends at 324.
    let p95 = |of: &Value| {
        of["p95"]
            .as_f64()
            .filter(|seconds| (0.3..0.325).contains(seconds))
            .map(|seconds| (seconds * 1e6).round())
    };
    let expected = p95(&calls[0]);
    assert!(expected.is_some(), "{calls}");
    for (row, (environment, health, share)) in
        listed.iter().zip([("staging", "degraded", 0.5), ("production", "healthy", 0.0)])
    {
        assert_eq!(
            only(row, "name environment health"),
            json!({"name": "mail", "environment": environment, "health": health})
        );
        assert!(
            is_near(&row["requests"]["failures"], share * row["requests"]["rate"].as_f64().unwrap()),
            "{row}"
        );
        let subject = format!("workload=mail&environment={environment}");
        let (page, endpoints) = (
            data(&sextant, &format!("/api/v1/workload?{subject}")),
            data(&sextant, &format!("/api/v1/workload/endpoints?{subject}")),
        );
        assert_eq!(
            [&row["requests"], &page["requests"], &endpoints["endpoints"][0]].map(p95),
            [expected; 3],
            "{endpoints}"
        );
        assert!(is_near(&endpoints["endpoints"][0]["requests"], 20.0), "{endpoints}");
        let query = encode(&format!("{{ {} }}", page["selectors"]["traces"].as_str().unwrap()));
        assert_eq!(
            sextant.json(&format!("/tempo/api/search?limit=100&q={query}"))["traces"]
                .as_array()
                .unwrap()
                .len(),
            20
        );
        let groups = data(&sextant, &format!("/api/v1/errors?{subject}"))["groups"].take();
        let trends = groups.as_array().unwrap().iter().map(|group| group["trend"][23].as_f64().unwrap());
        assert_eq!(trends.sum::<f64>(), 20.0 * share, "{groups}");
    }
    let both = data(&sextant, "/api/v1/workload?workload=mail");
    assert_eq!((both["matches"].as_array().unwrap().len(), &both["health"]), (2, &json!("degraded")));

    let alert = json!({"alertname": "Posted", "severity": "critical", "service": "mail", "environment": "production"});
    post(&sextant, "/alertmanager/api/v2/alerts", &json!([{"labels": alert}]));
    eventually("a posted alert", || {
        let found = Value::from_iter(rows(&sextant, "").iter().map(|row| only(row, "environment health")));
        let expected = json!([{"environment": "production", "health": "critical"}, {"environment": "staging", "health": "degraded"}]);
        if found == expected { Ok(()) } else { Err(found.to_string()) }
    });
}

#[test]
fn a_workload_has_its_true_owner_and_says_what_is_not_known() {
    let dir = TempDir::new().unwrap();
    let sextant = Sextant::start(dir.path(), &QUIET, None);
    let running = |pod: &str, kind: &str, owner: &str| {
        format!(
            "kube_pod_info pod={pod} created_by_kind={kind} created_by_name={owner} 1\nkube_pod_status_phase pod={pod} phase=Running 1\n"
        )
    };
    let series = running("quiet-0", "StatefulSet", "quiet")
        + &running("custom-0", "StatefulSet", "custom")
        + &running("retry-x", "Job", "retry")
        + "http_requests_total pod=custom-0 code=500 7
           promhttp_metric_handler_requests_total pod=quiet-0 7
           rest_client_requests_total pod=quiet-0 7
           grpc_server_handled_total job=outside 7
           kube_replicaset_owner replicaset=canary-7d9f8c6b5 owner_kind=Rollout owner_name=canary 1
           kube_replicaset_spec_replicas replicaset=canary-7d9f8c6b5 3
           kube_replicaset_status_ready_replicas replicaset=canary-7d9f8c6b5 0
           kube_job_owner job_name=import-20270103 1
           kube_job_owner job_name=retry owner_kind=CronJob owner_name=backup 1
           kube_cronjob_info cronjob=backup schedule=@daily 1
           kube_cronjob_info cronjob=paused schedule=@hourly 1
           kube_cronjob_spec_suspend cronjob=paused 1
           kube_cronjob_status_last_successful_time cronjob=paused 1700000000";
    let metrics = series.lines().map(|line| {
        let words = Vec::from_iter(line.split_whitespace());
        let [name, labels @ .., value] = &words[..] else { panic!("{line}") };
        let pairs = labels.iter().filter_map(|label| label.split_once('='));
        let labels = resource(&Vec::from_iter(pairs.chain([("cluster", "eu"), ("namespace", "shop")])));
        let time = format!("{}000000000", now_s() - 5);
        json!({"name": name, "gauge": {"dataPoints": [{"timeUnixNano": time, "asInt": value, "attributes": labels["attributes"]}]}})
    });
    post(
        &sextant,
        "/v1/metrics",
        &json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": Vec::from_iter(metrics)}]}]}),
    );

    let all = rows(&sextant, "");
    let summary = |row: &Value| {
        let parts = [
            &row["kind"],
            &row["name"],
            &row["health"],
            &row["problems"][0]["text"],
            &row["unknown"],
            &row["caveat"],
        ];
        Vec::from_iter(parts.into_iter().filter_map(Value::as_str)).join(", ")
    };
    let expected = [
        "Rollout, canary, critical, 0 of 3 ready",
        "StatefulSet, custom, unknown, no source of requests knows its metric http_requests_total",
        "Job, import-20270103, unknown, no pods or requests in the last 5m",
        "outside, unknown, no source of requests knows its metric grpc_server_handled_total",
        "CronJob, paused, unknown, it is suspended",
        "CronJob, backup, healthy",
        "StatefulSet, quiet, healthy, no source counts its requests",
    ];
    assert_eq!(Vec::from_iter(all.iter().map(summary)), expected);
    assert_eq!(
        all[4]["schedule"],
        json!({"cron": "@hourly", "suspended": true, "last_success": "2023-11-14T22:13:20Z"})
    );
    assert_eq!(data(&sextant, "/api/v1/workload?workload=backup")["pods"], json!(["retry-x"]));
}

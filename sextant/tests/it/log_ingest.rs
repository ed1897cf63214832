//! The log receivers of the binary: routes, row identity across flushes and kills, and large requests.

use std::process::{Command, Stdio};

use serde_json::{Value, json};
use sextant_testkit::Process;

use crate::{binary::Sextant, log_clients::texts, logs::now_ns};

const ARGS: [&str; 2] = ["--agent.host-metrics=false", "--ingester.wal-segment-size=1MiB"];

fn post(sextant: &Sextant, path: &str, body: &str) -> (u16, String) {
    sextant.post(path, "application/json", body.into()).unwrap()
}

/// The lines of one stream, oldest first.
fn in_order(sextant: &Sextant, query: &str) -> Vec<String> {
    let found = sextant.loki("query_range", &[("query", query), ("direction", "forward"), ("limit", "5000")]);
    assert!(found["result"].as_array().unwrap().len() <= 1, "{found}");
    let values = found["result"][0]["values"].as_array().into_iter().flatten();
    values.map(|value| value[1].as_str().unwrap().to_owned()).collect()
}

#[test]
fn only_known_paths_and_parameters_are_acknowledged() {
    let directory = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(directory.path(), &ARGS, None);
    for path in [
        "/v1development/logs",
        "/V1/logs",
        "/admin/reload",
        "/ingester/shutdown",
        "/gelf/http",
        "/loki/push",
        "/api/query",
        "/otlp/logs",
        "/prometheus/write",
        "/insert/jsonlines",
        "/services/collector",
        "/elasticsearch/x/_delete_by_query",
    ] {
        assert_eq!(post(&sextant, path, "{}").0, 404, "{path}");
    }
    for path in ["/loki/api/v1/push", "/v1/logs"] {
        let (status, body) = post(&sextant, &format!("{path}?ignore_fields=card"), "{}");
        assert!(status == 400 && body.contains("ignore_fields"), "{path}: {body}");
    }
    for path in
        ["/elasticsearch-logs/_bulk", "/prometheus/_bulk", "/loki/_bulk", "/x/log/_bulk", "/x/_refresh"]
    {
        assert_eq!(post(&sextant, path, "{\"index\":{}}\n{}\n").0, 200, "{path}");
    }
    assert_eq!(
        sextant.loki("label/index/values", &[]),
        json!(["elasticsearch-logs", "loki", "prometheus", "x"])
    );
}

#[test]
fn documents_keep_their_identity_and_order_through_flushes_and_kills() {
    let directory = tempfile::tempdir().unwrap();
    let mut sextant = Sextant::start(directory.path(), &ARGS, None);
    let time = now_ns() / 1_000_000_000 - 60;
    let requests =
        [["begin", "at f", "at f"], ["at g", "at f", "at f"], ["at f", "at a", "end"], ["at f"; 3]];
    for round in 1..=requests.len() {
        // All requests but the last are retries.
        for request in &requests[..round] {
            let body = request.map(|m| json!({"_msg": m, "_time": time, "host": "h"}).to_string()).join("\n");
            assert_eq!(post(&sextant, "/insert/jsonline", &body).0, 200);
        }
        let untimed =
            (0..round).map(|id| format!("{}\n{{\"message\":\"m\"}}\n", json!({"create": {"_id": id}})));
        assert_eq!(post(&sextant, "/ids/_bulk", &untimed.collect::<String>()).0, 200);
        if round % 2 == 0 {
            assert_eq!(post(&sextant, "/api/v1/admin/flush?compact=true", "").0, 204);
        }
        sextant.kill();
        sextant = Sextant::start(directory.path(), &ARGS, None);
        assert_eq!(in_order(&sextant, r#"{host="h"}"#), requests[..round].concat());
        assert_eq!(in_order(&sextant, r#"{index="ids"}"#).len(), round);
    }
}

#[test]
fn a_push_larger_than_a_wal_segment_is_stored_once_through_a_kill() {
    let directory = tempfile::tempdir().unwrap();
    let time = (now_ns() - 60_000_000_000).to_string();
    let push = |app: &str, lines: &[String]| {
        let values: Value = lines.iter().map(|line| json!([time, line])).collect();
        json!({"streams": [{"stream": {"app": app}, "values": values}]}).to_string()
    };
    let args = [&ARGS[..], &["--ingester.shards=1"]].concat();
    let lines: Vec<String> = (0..30).map(|i| format!("{i} {}", "x".repeat(260_000))).collect();
    let body = push("large", &lines);
    let sextant = Sextant::start(directory.path(), &args, Some("log.sync=abort@20"));
    assert!(sextant.post("/loki/api/v1/push", "application/json", body.clone().into()).is_err());
    drop(sextant);
    let sextant = Sextant::start(directory.path(), &args, None);
    assert!((1..lines.len()).contains(&in_order(&sextant, r#"{app="large"}"#).len()));
    assert_eq!(post(&sextant, "/loki/api/v1/push", &body).0, 204);
    assert!(in_order(&sextant, r#"{app="large"}"#) == lines);

    let lines = ["before".into(), "x".repeat(900_000), "after".into()];
    let (status, body) = post(&sextant, "/loki/api/v1/push", &push("huge", &lines));
    assert!(status == 400 && body.contains("ingester.wal_segment_size"), "{status} {body}");
    assert_eq!(in_order(&sextant, r#"{app="huge"}"#), ["before", "after"]);
}

#[sextant_testkit::needs(program = "rsyslogd", library = "rsyslog/omelasticsearch.so")]
#[test]
fn rsyslog_retries_bulk_requests_that_were_throttled() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path().display();
    let write = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
    // About one message a second.
    write("limits.yaml", "defaults: {log_ingestion_rate: 80}");
    let limits = format!("--limits-file={dir}/limits.yaml");
    let sextant = Sextant::start(directory.path(), &[ARGS[0], &limits], None);
    let port = sextant.url.rsplit(':').next().unwrap();
    let config = format!(
        r#"global(workDirectory="{dir}")
        module(load="imfile")
        module(load="omelasticsearch")
        input(type="imfile" File="{dir}/in.log" Tag="shop:" ruleset="out")
        ruleset(name="out") {{
          action(type="omelasticsearch" server="127.0.0.1" serverport="{port}" bulkmode="on" queue.type="linkedlist"
                 queue.dequeueBatchSize="2" action.resumeRetryCount="-1" action.resumeInterval="1")
        }}"#
    );
    write("rsyslog.conf", &config);
    write("in.log", "a\nb\nc\nd\ne\n");
    let mut rsyslog = Command::new(sextant_testkit::program("rsyslogd"));
    rsyslog.args(["-n", "-f", &format!("{dir}/rsyslog.conf"), "-i", &format!("{dir}/pid")]);
    let _running = Process::spawn(rsyslog.stdin(Stdio::null()).stdout(Stdio::null()));
    assert_eq!(texts(&sextant, r#"{index="system"}"#, 5), ["a", "b", "c", "d", "e"]);
}

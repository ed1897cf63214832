//! Logs through the binary: every receiver, Loki's API, flushes and crashes.

use std::collections::BTreeMap;

use serde_json::{Value, json};
pub use sextant_model::clock::now_ns;

use crate::binary::{Sextant, encode, remote_write};

const ARGS: [&str; 3] =
    ["--agent.host-metrics=false", "--ingester.wal-segment-size=1MiB", "--compactor.delete-delay=0s"];

impl Sextant {
    /// Sends a GET to Loki's API and returns the response's `data`.
    pub fn loki(&self, path: &str, params: &[(&str, &str)]) -> Value {
        let query: Vec<String> = params.iter().map(|(n, v)| format!("{n}={}", encode(v))).collect();
        let (status, body) = self.get(&format!("/loki/api/v1/{path}?{}", query.join("&")));
        assert_eq!(status, 200, "{path} {params:?}: {body}");
        let answer: Value = serde_json::from_str(&body).unwrap_or_else(|e| panic!("{e}: {body}"));
        if answer["data"].is_null() { answer } else { answer["data"].clone() }
    }

    /// Writes lines of one stream.
    pub fn push_lines(&self, labels: &Value, lines: &[(i64, String)]) {
        let values: Vec<Value> = lines.iter().map(|(t, line)| json!([t.to_string(), line])).collect();
        let body = json!({"streams": [{"stream": labels, "values": values}]}).to_string();
        let answer = self.post("/loki/api/v1/push", "application/json", body.into()).unwrap();
        assert_eq!(answer.0, 204, "{}", answer.1);
    }

    /// The number of copies of each line, by its text.
    fn lines(&self, query: &str, range: (i64, i64)) -> BTreeMap<String, usize> {
        let (start, end) = (range.0.to_string(), range.1.to_string());
        let params = [("query", query), ("start", &*start), ("end", &*end), ("limit", "5000")];
        let mut found = BTreeMap::new();
        for stream in self.loki("query_range", &params)["result"].as_array().unwrap() {
            for value in stream["values"].as_array().unwrap() {
                *found.entry(value[1].as_str().unwrap().to_owned()).or_default() += 1;
            }
        }
        found
    }
}

#[test]
fn acknowledged_lines_are_there_once_through_flushes_and_kills() {
    let folder = tempfile::tempdir().unwrap();
    let start = now_ns() - 600_000_000_000;
    let range = (start, start + 599_000_000_000);
    let mut written = 0i64;
    let mut sextant = Sextant::start(folder.path(), &ARGS, None);
    for round in 0..6 {
        for request in 0..10 {
            let from = round * 100 + request * 10;
            let line = |i: i64| (start + i * 1_000_000, format!("order {i} took {}ms", i % 7));
            let lines: Vec<_> = (from..from + 10).map(line).collect();
            sextant.push_lines(&json!({"app": "shop", "shard": (request % 3).to_string()}), &lines);
            // A sender that got no response.
            sextant.push_lines(&json!({"app": "shop", "shard": (request % 3).to_string()}), &lines);
            written += 10;
        }
        match round % 3 {
            0 => sextant.flush(false),
            1 => {
                sextant.kill();
                sextant = Sextant::start(folder.path(), &ARGS, None);
            }
            _ => sextant.flush(true),
        }
        let found = sextant.lines(r#"{app="shop"} |= "order""#, range);
        assert_eq!(found.len() as i64, written, "round {round}");
        assert!(found.values().all(|n| *n == 1), "round {round}: a line is there twice");
        let sum = sextant.loki(
            "query",
            &[("query", r#"sum(count_over_time({app="shop"}[15m]))"#), ("time", &now_ns().to_string())],
        );
        assert_eq!(sum["result"][0]["value"][1], written.to_string(), "round {round}");
    }
}

#[test]
fn every_protocol_writes_lines_and_loki_s_api_tells_of_them() {
    let folder = tempfile::tempdir().unwrap();
    let args = ["--agent.host-metrics=false", "--syslog.tcp.listen=127.0.0.1:0"];
    let sextant = Sextant::start(folder.path(), &args, None);
    let now = now_ns() - 5_000_000_000;
    let t = now.to_string();
    let line = r#"{"level":"error","msg":"refused","user":"u-17","took":"35ms"}"#;
    sextant.push_lines(&json!({"app": "loki"}), &[(now, line.to_owned())]);
    let otlp = json!({"resourceLogs": [{
        "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": "otlp"}}]},
        "scopeLogs": [{"logRecords": [{"timeUnixNano": t, "body": {"stringValue": "from a collector"},
            "severityText": "WARN", "traceId": "0af7651916cd43dd8448eb211c80319c"}]}],
    }]});
    for path in ["/otlp/v1/logs", "/v1/logs"] {
        let answer = sextant.post(path, "application/json", otlp.to_string().into()).unwrap();
        assert_eq!(answer.0, 200, "{path}: {}", answer.1);
    }
    let bulk = format!(
        "{{\"create\":{{\"_index\":\"app\"}}}}\n{}\n",
        json!({"@timestamp": now / 1_000_000, "message": "from a shipper", "host": "h1"})
    );
    let head = |path: &str| sextant.client.head(format!("{}{path}", sextant.url)).send().unwrap().status();
    assert_eq!([head("/app-2026"), head("/a/b")].map(|s| s.as_u16()), [200, 404]);
    assert_eq!(sextant.get("/app-2026").0, 404);
    // rsyslog without bulk requests.
    let event = json!({"message": "an event", "fromhost": "h"}).to_string();
    assert_eq!(sextant.post("/system/events", "application/json", event.into()).unwrap().0, 201);
    assert_eq!(sextant.post("/a/b/c/d", "application/json", vec![]).unwrap().0, 404);
    for path in ["/_bulk", "/elasticsearch/_bulk", "/app/_bulk/"] {
        let (status, body) = sextant.post(path, "application/x-ndjson", bulk.clone().into()).unwrap();
        let answer: Value = serde_json::from_str(&body).unwrap();
        assert!(status == 200 && answer["errors"] == false, "{path}: {body}");
    }
    let document = json!({"_time": now / 1_000_000, "_msg": "from a pipe", "app": "pipe"}).to_string();
    let answer =
        sextant.post("/insert/jsonline?_stream_fields=app", "application/json", document.into()).unwrap();
    assert!(answer.0 < 300, "{answer:?}");

    let (start, end) = ((now - 60_000_000_000).to_string(), (now + 60_000_000_000).to_string());
    let times = [("start", &*start), ("end", &*end)];
    let ask = |path: &str, params: &[(&str, &str)]| sextant.loki(path, &[&times[..], params].concat());
    for round in ["head", "blocks"] {
        for (query, expected) in [
            (r#"{app="loki"}"#, line),
            (r#"{service_name="otlp"}"#, "from a collector"),
            (r#"{app="pipe"}"#, "from a pipe"),
            (r#"{service_name=~".+"} |= "shipper""#, "shipper"),
            (r#"{service_name=~".+"} | trace_id="0af7651916cd43dd8448eb211c80319c""#, "from a collector"),
        ] {
            let found = sextant.lines(query, (now - 1_000_000_000, now + 1_000_000_000));
            assert!(
                found.len() == 1 && found.keys().all(|l| l.contains(expected)),
                "{round} {query}: {found:?}"
            );
        }
        let labels = ask("labels", &[]);
        assert!(labels.as_array().unwrap().contains(&json!("app")), "{labels}");
        assert_eq!(ask("label/app/values", &[("query", r#"{app=~"l.*"}"#)]), json!(["loki"]));
        let series = ask("series", &[("match[]", r#"{app="loki"}"#)]);
        assert_eq!(series, json!([{"app": "loki", "service_name": "loki"}]));
        let stats = ask("index/stats", &[("query", r#"{app="loki"}"#)]);
        assert_eq!((&stats["streams"], &stats["entries"]), (&json!(1), &json!(1)), "{stats}");
        let volume = ask("index/volume", &[("query", r#"{app="loki"}"#), ("targetLabels", "app")]);
        let result = &volume["result"][0];
        assert_eq!(
            (&result["metric"]["app"], &result["value"][1]),
            (&json!("loki"), &json!(line.len().to_string()))
        );
        let by_name = [("query", r#"{app="loki"}"#), ("aggregateBy", "labels"), ("step", "60s")];
        let volumes = ask("index/volume_range", &by_name);
        let result = &volumes["result"][0];
        assert_eq!(
            (&result["metric"], &result["values"][0][1]),
            (&json!({"app": ""}), &json!(line.len().to_string())),
            "{volumes}"
        );
        let levels = ask(
            "query",
            &[("query", r#"sum by (detected_level) (count_over_time({app="loki"}[5m]))"#), ("time", &end)],
        );
        assert_eq!(levels["result"][0]["metric"]["detected_level"], "error", "{levels}");
        let fields = ask("detected_fields", &[("query", r#"{app="loki"}"#)]);
        let names: Vec<_> = fields["fields"].as_array().unwrap().iter().map(|f| &f["label"]).collect();
        assert!(names.contains(&&json!("user")) && names.contains(&&json!("took")), "{fields}");
        let patterns = ask("patterns", &[("query", r#"{app="loki"}"#)]);
        assert_eq!(patterns.as_array().map(Vec::len), Some(1), "{patterns}");
        if round == "head" {
            sextant.flush(true);
        }
    }
    let (status, body) = sextant.get("/loki/api/v1/query_range?query=%7Bapp%3D%22a%22%7D%20%7C%3D");
    assert!(status == 400 && body.starts_with("parse error"), "{status} {body}");
    let root = sextant.client.get(&sextant.url).header("Accept", "application/json").send().unwrap();
    assert!(root.text().unwrap().contains("lucene_version"));
    assert!(sextant.get("/").1.contains("<html"));
}

#[test]
fn a_quiet_stream_is_counted_where_its_lines_are() {
    let folder = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(folder.path(), &ARGS, None);
    let minute = 60_000_000_000;
    let start = now_ns() - 60 * minute;
    let lines: Vec<_> =
        (0..50).filter(|i| i / 10 != 2).map(|i| (start + i * minute, "0123456789".to_owned())).collect();
    sextant.push_lines(&json!({"app": "quiet"}), &lines);
    let recent = start + 50 * minute;
    let fields = [
        (recent, r#"{"app":"inner","a":{"b.c":1}}"#.to_owned()),
        (recent + 1, "app=other user=u".to_owned()),
        (recent + 2, r#"{"user":"v"}"#.to_owned()),
    ];
    sextant.push_lines(&json!({"app": "fields"}), &fields);
    let query = ("query", r#"{app="quiet"}"#);
    for round in ["head", "blocks"] {
        for (from, to, expected) in [(0, 9, 10), (12, 15, 4), (20, 29, 0), (0, 49, 40)] {
            let range = [start + from * minute, start + to * minute + 1].map(|t| t.to_string());
            let range = [query, ("start", &*range[0]), ("end", &*range[1])];
            let (stats, volume) = (sextant.loki("index/stats", &range), sextant.loki("index/volume", &range));
            assert_eq!(stats["entries"], expected, "{round} {from}: {stats}");
            let bytes = &volume["result"][0]["value"][1];
            let wanted = if expected > 0 { json!((10 * expected).to_string()) } else { Value::Null };
            assert_eq!(*bytes, wanted, "{round} {from}: {volume}");
            let series = sextant.loki("series", &[("match[]", query.1), range[1], range[2]]);
            assert_eq!(series.as_array().map(Vec::len), Some(usize::from(expected > 0)), "{round} {from}");
        }
        let found = sextant.loki("detected_fields", &[("query", r#"{app="fields"}"#)]);
        let of = |name: &str| {
            let mut all = found["fields"].as_array().unwrap().iter();
            all.find(|f| f["label"] == name).map(|f| (f["parsers"].clone(), f["jsonPath"].clone()))
        };
        assert_eq!(of("app"), None, "{found}");
        assert_eq!(of("app_extracted"), Some((json!(["json", "logfmt"]), json!(["app"]))), "{found}");
        assert_eq!(of("a_b_c"), Some((json!(["json"]), json!(["a", "b.c"]))), "{found}");
        assert_eq!(of("user"), Some((json!(["json", "logfmt"]), json!(["user"]))), "{found}");
        sextant.flush(false);
    }
}

#[test]
fn sql_joins_lines_with_the_metrics_of_their_pods() {
    let folder = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(folder.path(), &ARGS, None);
    let begin = 1_800_000_000_000i64;
    let at = |i: i64| (begin + i * 1000) * 1_000_000;
    for (pod, errors) in [("a", 3), ("b", 1), ("c", 0)] {
        let line = |i: i64| {
            let level = if i < errors { "error" } else { "info" };
            (at(i), format!(r#"{{"level":"{level}","status":"{}","user":"u{i}"}}"#, 200 + i % 2))
        };
        sextant.push_lines(&json!({"namespace": "shop", "pod": pod}), &(0..10).map(line).collect::<Vec<_>>());
    }
    let memory = |pod: &str, v: f64| {
        (
            vec![("__name__", "memory_bytes".to_owned()), ("pod", pod.to_owned())],
            (0..4).map(|i| (begin + i * 15_000, v + i as f64)).collect(),
        )
    };
    let body = remote_write(&[memory("a", 100.0), memory("b", 200.0), memory("c", 300.0)]);
    assert_eq!(sextant.post("/api/v1/push", "application/x-protobuf", body).unwrap().0, 204);
    let sql = |text: &str| sextant.sql(text);
    let (start, end) = (begin / 1000, begin / 1000 + 60);
    for round in ["head", "blocks"] {
        let joined = format!(
            "SELECT e.pod, e.errors, m.value AS memory FROM (
                SELECT pod, count(*) AS errors FROM logs
                WHERE namespace = 'shop' AND line LIKE '%\"error\"%' AND time >= to_timestamp({start}) GROUP BY pod) e
             JOIN promql('max by (pod) (max_over_time(memory_bytes[1m]))', {end}) m ON m.pod = e.pod
             ORDER BY e.errors DESC"
        );
        assert_eq!(
            sql(&joined),
            json!([{"pod": "a", "errors": 3, "memory": 103.0}, {"pod": "b", "errors": 1, "memory": 203.0}]),
            "{round}"
        );
        let texts = sql(
            "SELECT line, labels['pod'] AS pod FROM logs WHERE line LIKE '%u9%' AND pod <> 'b' ORDER BY pod",
        );
        assert_eq!(texts[0]["line"], r#"{"level":"info","status":"201","user":"u9"}"#, "{round}");
        assert_eq!((texts.as_array().unwrap().len(), &texts[1]["pod"]), (2, &json!("c")));
        let counts = sql(&format!(
            "SELECT status, value FROM logql('sum by (status) (count_over_time({{namespace=\"shop\"}} | json [2m]))', {end}) ORDER BY status"
        ));
        assert_eq!(
            counts,
            json!([{"status": "200", "value": 15.0}, {"status": "201", "value": 15.0}]),
            "{round}"
        );
        let lines = sql(&format!(
            "SELECT time, line, labels['user'] AS who FROM logql('{{pod=\"a\"}} |= \"error\" | json', {start}, {end}) ORDER BY time"
        ));
        assert_eq!(
            (lines.as_array().unwrap().len(), &lines[2]["who"]),
            (3, &json!("u2")),
            "{round}: {lines}"
        );
        assert_eq!(sql("SELECT count(*) AS n FROM logs"), json!([{"n": 30}]), "{round}");
        sextant.flush(true);
    }
    let (status, body) =
        sextant.post("/api/v1/sql", "text/plain", b"SELECT * FROM logql('{a=', 1, 2)".to_vec()).unwrap();
    assert!(status == 400 && body.contains("logql(): parse error"), "{status} {body}");
}

#[test]
fn deleted_lines_are_gone_from_heads_and_blocks() {
    let folder = tempfile::tempdir().unwrap();
    let refusing = Sextant::start(folder.path(), &ARGS, None);
    let refused = refusing.post("/loki/api/v1/delete?query=%7Ba%3D%22b%22%7D", "", Vec::new()).unwrap();
    assert_eq!(refused.0, 403, "{}", refused.1);
    drop(refusing);
    let args = [&ARGS[..], &["--http.admin-api=true"]].concat();
    let mut sextant = Sextant::start(folder.path(), &args, None);
    let start = now_ns() / 1_000_000_000 * 1_000_000_000 - 600_000_000_000;
    let range = (start, start + 599_000_000_000);
    let write = |sextant: &Sextant, from: i64| {
        for app in ["a", "b"] {
            let line = |i: i64| {
                (
                    start + i * 1_000_000_000,
                    format!("{app} line {i} {}", if i % 3 == 0 { "secret" } else { "" }),
                )
            };
            sextant.push_lines(&json!({"app": app}), &(from..from + 30).map(line).collect::<Vec<_>>());
        }
    };
    let count = |sextant: &Sextant, query: &str| sextant.lines(query, range).len();
    let delete = |sextant: &Sextant, params: &str| {
        sextant.post(&format!("/loki/api/v1/delete?{params}"), "", Vec::new()).unwrap()
    };
    let list = |sextant: &Sextant| {
        serde_json::from_str::<Vec<Value>>(&sextant.get("/loki/api/v1/delete").1).unwrap()
    };
    write(&sextant, 0);
    sextant.flush(false);
    write(&sextant, 30);
    assert_eq!((count(&sextant, r#"{app="a"}"#), count(&sextant, r#"{app="a"} |= "secret""#)), (60, 20));
    let query = encode(r#"{app="a"} |= "secret""#);
    let without_start = delete(&sextant, &format!("query={query}"));
    assert_eq!(without_start, (400, "start time not set\n".to_owned()));
    assert_eq!(delete(&sextant, &format!("query={query}&start=0")), (204, String::new()));
    assert_eq!(list(&sextant)[0]["status"], "received");
    // Some whole seconds of the other stream, in block and head.
    let times = format!("start={}&end={}", start / 1_000_000_000 + 20, start / 1_000_000_000 + 39);
    assert_eq!(delete(&sextant, &format!("query={}&{times}", encode(r#"{app="b"}"#))).0, 204);
    for round in ["deleted", "killed", "flushed", "compacted"] {
        match round {
            "killed" => {
                sextant.kill();
                sextant = Sextant::start(folder.path(), &args, None);
            }
            "flushed" => sextant.flush(false),
            "compacted" => sextant.flush(true),
            _ => {}
        }
        assert_eq!(count(&sextant, r#"{app="a"}"#), 40, "{round}");
        assert_eq!(count(&sextant, r#"{app="a"} |= "secret""#), 0, "{round}");
        assert_eq!(count(&sextant, r#"{app="b"}"#), 40, "{round}");
        let sum = [("query", r#"sum(count_over_time({app=~"a|b"}[15m]))"#), ("time", &*now_ns().to_string())];
        assert_eq!(sextant.loki("query", &sum)["result"][0]["value"][1], "80", "{round}");
    }
    let all = list(&sextant);
    assert!(all.len() == 2 && all.iter().all(|r| r["status"] == "processed"), "{all:?}");
    // Later writes are kept, even with the same timestamps.
    write(&sextant, 0);
    assert_eq!(count(&sextant, r#"{app="a"} |= "secret""#), 10);
    // Lines that were not deleted are recognised as duplicates.
    assert_eq!((count(&sextant, r#"{app="a"}"#), count(&sextant, r#"{app="b"}"#)), (50, 50));
    assert_eq!(
        delete(&sextant, "query=%7Ba%3D"),
        (400, sextant.get("/loki/api/v1/query_range?query=%7Ba%3D").1)
    );
    let gone =
        sextant.client.delete(format!("{}/loki/api/v1/delete?request_id=x", sextant.url)).send().unwrap();
    assert_eq!(gone.status().as_u16(), 404);
}

#[test]
fn lines_are_kept_as_long_as_their_stream_says() {
    let folder = tempfile::tempdir().unwrap();
    let limits = folder.path().join("limits.yaml");
    let text =
        r#"defaults: {log_retention: 30d, log_retention_streams: [{selector: '{env="dev"}', period: 1h}]}"#;
    std::fs::write(&limits, text).unwrap();
    let file = format!("--limits-file={}", limits.display());
    let sextant = Sextant::start(folder.path(), &[&ARGS[..], &[&*file]].concat(), None);
    let now = now_ns();
    for env in ["dev", "prod"] {
        let lines =
            [(now - 7_200_000_000_000, format!("old {env}")), (now - 1_000_000_000, format!("new {env}"))];
        sextant.push_lines(&json!({"env": env}), &lines);
    }
    sextant.flush(true);
    let found = sextant.lines(r#"{env=~".+"}"#, (now - 10_000_000_000_000, now));
    assert_eq!(found.keys().collect::<Vec<_>>(), ["new dev", "new prod", "old prod"]);
}

/// Lines with one timestamp are returned in write order or its reverse, wherever they are stored.
#[test]
fn lines_of_one_time_keep_their_order() {
    let folder = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(folder.path(), &ARGS, None);
    let t = now_ns() - 60_000_000_000;
    let texts = |params: &[(&str, &str)]| -> String {
        let range = [("query", r#"{app="one"}"#), ("since", "1h")];
        let found = sextant.loki("query_range", &[&range[..], params].concat());
        let streams = found["result"].as_array().unwrap().iter();
        let values = streams.flat_map(|s| s["values"].as_array().unwrap());
        values.map(|v| v[1].as_str().unwrap()).collect()
    };
    for round in 0..3 {
        for line in ["a", "b", "c"] {
            sextant.push_lines(&json!({"app": "one"}), &[(t, format!("{round}{line} "))]);
        }
        let written: Vec<String> =
            (0..=round).flat_map(|r| ["a", "b", "c"].map(|line| format!("{r}{line} "))).collect();
        let backward: String = written.iter().rev().cloned().collect();
        for place in ["head", "blocks"] {
            assert_eq!(texts(&[("direction", "forward")]), written.concat(), "{round} {place}");
            assert_eq!(texts(&[]), backward, "{round} {place}");
            assert_eq!(texts(&[("limit", "2")]), backward[..6], "{round} {place}");
            if place == "head" {
                sextant.flush(false);
            }
        }
    }
    // Of lines that are closer together than the interval, one is returned, regardless of its stream.
    for app in 0..3i64 {
        let lines: Vec<_> =
            (0..3).map(|i| (t + (i * 3 + app) * 1_000_000_000, format!("e{} ", i * 3 + app))).collect();
        sextant.push_lines(&json!({"apart": app.to_string()}), &lines);
    }
    let params =
        [("query", r#"{apart=~".+"}"#), ("since", "1h"), ("interval", "4s"), ("direction", "forward")];
    let found = sextant.loki("query_range", &params).to_string();
    let given: Vec<i64> = (0..9).filter(|i| found.contains(&format!("e{i} "))).collect();
    assert_eq!(given, [0, 4, 8]);
}

//! Log queries through the binary: duplicates, retention, limits, and what Grafana expects.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    time::Duration,
};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    binary::{Sextant, encode},
    logs::now_ns,
};

const SECOND: i64 = 1_000_000_000;

fn start(limits: &str) -> (TempDir, Sextant) {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("limits.yaml");
    std::fs::write(&file, format!("defaults: {{{limits}}}")).unwrap();
    let args = [
        "--agent.host-metrics=false",
        "--ingester.shards=1",
        "--compactor.interval=1h",
        &format!("--limits-file={}", file.display()),
    ];
    let sextant = Sextant::start(folder.path(), &args, None);
    (folder, sextant)
}

fn lines(first_ns: i64, step_ns: i64, count: i64) -> Vec<(i64, String)> {
    (0..count).map(|i| (first_ns + i * step_ns, format!("line {i}"))).collect()
}

/// Runs a check on the head, on flushed blocks and on merged ones.
fn everywhere(sextant: &Sextant, check: impl Fn()) {
    for compact in [false, true] {
        check();
        sextant.flush(compact);
    }
    check();
}

/// The lines or values of streams or series.
fn values(result: &Value) -> Vec<String> {
    let all = result.as_array().unwrap().iter().flat_map(|s| s["values"].as_array().unwrap());
    all.map(|value| value[1].as_str().unwrap().to_owned()).collect()
}

/// Checks the number of an app's lines in every API.
fn assert_count(sextant: &Sextant, app: &str, count: usize) {
    let selector = format!("{{app=`{app}`}}");
    let params = [("query", &*selector), ("since", "24h")];
    assert_eq!(values(&sextant.loki("query_range", &params)["result"]).len(), count, "{app}");
    assert_eq!(sextant.loki("index/stats", &params)["entries"], count, "{app}");
    let sum =
        sextant.loki("query", &[("query", &format!("sum(count_over_time({selector}[24h])) or vector(0)"))]);
    assert_eq!(sum["result"][0]["value"][1], count.to_string(), "{app}");
    assert_eq!(
        sextant.sql(&format!("SELECT count(*) AS n FROM logs WHERE app = '{app}' AND time < now()"))[0]["n"],
        count,
        "{app}"
    );
}

#[test]
fn entries_sent_again_after_a_flush_count_once() {
    let (_folder, sextant) = start("");
    let t = now_ns() - 1800 * SECOND;
    sextant.push_lines(&json!({"app": "a"}), &lines(t, SECOND, 5));
    sextant.push_lines(&json!({"app": "busy"}), &lines(t, 1000, 40_000));
    sextant.flush(false);
    sextant.push_lines(&json!({"app": "a"}), &lines(t, SECOND, 3));
    everywhere(&sextant, || assert_count(&sextant, "a", 5));
    let plan = sextant.sql("EXPLAIN ANALYZE SELECT line FROM logs LIMIT 5").to_string();
    assert!(plan.contains("limit=5, partitions=1, metrics=[output_rows=5,"), "{plan}");
}

#[test]
fn expired_lines_are_hidden_beside_lines_from_a_wrong_clock() {
    let (_folder, sextant) = start(
        "log_retention: 2h, log_retention_streams: [{selector: '{app=`short`}', period: 1h}, {selector: '{app=~`short|kept`}', period: 0s}]",
    );
    let now = now_ns();
    for app in ["short", "usual", "kept"] {
        sextant.push_lines(&json!({"app": app}), &lines(now - 9000 * SECOND, 3600 * SECOND, 3));
        sextant.push_lines(&json!({"app": app}), &lines(now + 300_000_000 * SECOND, 0, 1));
    }
    sextant.push_lines(&json!({"app": "gone"}), &lines(now - 9000 * SECOND, 0, 1));
    everywhere(&sextant, || {
        for (count, app) in ["gone", "short", "usual", "kept"].into_iter().enumerate() {
            assert_count(&sextant, app, count);
        }
        assert_eq!(sextant.loki("label/app/values", &[]), json!(["kept", "short", "usual"]));
    });
}

#[test]
fn generated_text_counts_against_the_memory_limit() {
    let (_folder, sextant) = start("max_query_memory_bytes: 8388608");
    sextant.push_lines(&json!({"app": "a"}), &lines(now_ns() - 60 * SECOND, 1000, 500));
    let long = "{app=`a`} | line_format `{{repeat 100 (repeat 100 __line__)}}`";
    everywhere(&sextant, || {
        for (path, query) in [
            ("query_range", long),
            ("detected_fields", long),
            (
                "query",
                "count_over_time({app=`a`} | label_format x=`{{repeat 100 (repeat 100 __line__)}}` [1h])",
            ),
            ("query_range", "count_over_time({app=`a`} | label_format x=`{{__line__}}` [1h])"),
        ] {
            let (status, body) =
                sextant.get(&format!("/loki/api/v1/{path}?limit=5000&step=1&query={}", encode(query)));
            assert!(
                status == 400 && body.contains("max_query_memory_bytes"),
                "{path} {query}: {status} {body:.200}"
            );
        }
        assert_eq!(
            values(&sextant.loki("query_range", &[("query", long), ("limit", "10")])["result"]).len(),
            10
        );
    });
    let fewer = "{app=`a`} | line_format `{{repeat 2000 __line__}}`";
    assert!(Tail::open(&sextant, fewer).lines()[0].starts_with("line 400"));
    let (opcode, payload) = Tail::open(&sextant, long).frame();
    assert_eq!((opcode, &payload[..2]), (8, &1011u16.to_be_bytes()[..]));
    assert!(String::from_utf8_lossy(&payload).contains("memory"));
}

#[test]
fn range_queries_include_the_last_partial_step() {
    let (_folder, sextant) = start("");
    let t = now_ns() / SECOND / 60 * 60 - 600;
    sextant.push_lines(&json!({"app": "a"}), &lines((t + 1) * SECOND, SECOND, 170));
    for (start, expected) in [(t, ["60", "60", "50"]), (t + 10, ["10", "60", "60"])] {
        let (start, end) = (start.to_string(), (t + 170).to_string());
        let params = [
            ("query", "sum(count_over_time({app=`a`}[1m]))"),
            ("step", "60"),
            ("start", &start),
            ("end", &end),
        ];
        assert_eq!(values(&sextant.loki("query_range", &params)["result"]), expected);
    }
}

#[test]
fn labels_with_many_values_are_detected_and_sorting_survives_scalars() {
    let (_folder, sextant) = start("max_entries_limit_per_query: 10000");
    for i in 1..=60 {
        let id = format!("0af76519-16cd-43dd-8448-{i:012}");
        let labels = json!({"service_name": format!("s{i}"), "n": i.to_string(), "id": id, "namespace": "7"});
        sextant.push_lines(&labels, &lines(now_ns() - SECOND, 1, i));
    }
    let expected =
        json!([{"label": "namespace", "cardinality": 1}, {"label": "service_name", "cardinality": 60}]);
    assert_eq!(sextant.loki("detected_labels", &[])["detectedLabels"], expected);
    for (query, expected) in [
        ("sort(X) * 2", ["2", "9", "10"]),
        ("100 - sort(X)", ["2", "9", "10"]),
        ("sort(X) > bool 5", ["2", "9", "10"]),
        ("1 < (2 ^ (sort(X) / (4 - 2)))", ["2", "9", "10"]),
        ("(1 + 1) * sort_desc(X) > 1", ["10", "9", "2"]),
        ("sort_desc(sort(X) * -1) % 7", ["2", "9", "10"]),
    ] {
        let found = sextant.loki(
            "query",
            &[("query", &query.replace('X', "sum by (n) (count_over_time({n=~`2|9|10`}[1h]))"))],
        );
        assert_eq!([0, 1, 2].map(|i| found["result"][i]["metric"]["n"].as_str().unwrap()), expected);
    }
    let get =
        |limit| sextant.get(&format!("/loki/api/v1/query_range?limit={limit}&query={}", encode("{n=`1`}")));
    assert_eq!(get(10_000).0, 200);
    assert!(get(10_001).1.contains("max_entries_limit_per_query"));
}

#[test]
fn a_url_may_have_64_kib_and_a_form_more() {
    let (_folder, sextant) = start("");
    sextant.push_lines(&json!({"pod": "pod-7"}), &lines(now_ns() - SECOND, 1, 1));
    let form = |pods: usize| {
        let names: Vec<_> = (0..pods).map(|i| format!("pod-{i}")).collect();
        format!("query={}", encode(&format!("{{pod=~`{}`}}", names.join("|"))))
    };
    let path = "/loki/api/v1/query_range";
    let (long, longer) = (form(5000), form(8000));
    assert!(long.len() > 60_000 && longer.len() > 100_000);
    assert!(sextant.get(&format!("{path}?{long}")).1.contains("line 0"));
    assert!(
        sextant.post(path, "application/x-www-form-urlencoded", longer.into()).unwrap().1.contains("line 0")
    );
}

#[test]
fn a_tail_rejects_an_invalid_delay() {
    let (_folder, sextant) = start("");
    let host = sextant.url.trim_start_matches("http://");
    for (delay, is_valid) in [("0", true), ("5", true), ("6", false), ("-1", false), ("1s", false)] {
        let url = format!("ws://{host}/loki/api/v1/tail?delay_for={delay}&query={}", encode("{app=`a`}"));
        match tungstenite::client(url, TcpStream::connect(host).unwrap()) {
            Err(tungstenite::HandshakeError::Failure(tungstenite::Error::Http(response))) => {
                assert!(!is_valid && response.status() == 400, "{delay}: {response:?}")
            }
            other => assert!(is_valid && other.is_ok(), "{delay}"),
        }
    }
}

#[test]
fn json_paths_skip_nan_and_infinity() {
    let (_folder, sextant) = start("");
    let line = |v| (now_ns() - SECOND, format!(r#"{{"v": {v}, "b": "1", "c": [{v}, 2]}}"#));
    sextant.push_lines(&json!({"app": "a"}), &["NaN", "Infinity", "-Infinity"].map(line));
    let query = "{app=`a`} | json b, d=`c[1]` | b=`1`, d=`2`, __error__=``";
    everywhere(&sextant, || {
        assert_eq!(values(&sextant.loki("query_range", &[("query", query)])["result"]).len(), 3);
        let sum = sextant.loki("query", &[("query", &format!("sum(count_over_time({query} [1h]))"))]);
        assert_eq!(sum["result"][0]["value"][1], "3");
    });
}

struct Tail(BufReader<TcpStream>);

impl Tail {
    fn open(sextant: &Sextant, query: &str) -> Self {
        let host = sextant.url.trim_start_matches("http://");
        let mut socket = TcpStream::connect(host).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let headers = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==";
        write!(
            socket,
            "GET /loki/api/v1/tail?query={} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n\r\n",
            encode(query)
        )
        .unwrap();
        let mut socket = BufReader::new(socket);
        let response: Vec<_> =
            socket.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        assert!(response[0].contains("101"), "{response:?}");
        Self(socket)
    }

    fn read(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes).unwrap();
        bytes
    }

    /// Opcode and payload of the next frame that is no ping.
    fn frame(&mut self) -> (u8, Vec<u8>) {
        let frames = std::iter::repeat_with(|| {
            let head = self.read(2);
            let length = match head[1] {
                126 => self.read(2),
                127 => self.read(8),
                short => vec![short],
            };
            (head[0] & 15, self.read(length.into_iter().fold(0, |sum, byte| sum << 8 | usize::from(byte))))
        });
        frames.take(6).find(|(opcode, _)| *opcode != 9).expect("only pings")
    }

    fn lines(&mut self) -> Vec<String> {
        let text = String::from_utf8_lossy(&self.frame().1).into_owned();
        assert!(!text.contains(sextant_shard::ROW_ID), "{text}");
        values(&serde_json::from_str::<Value>(&text).expect(&text)["streams"])
    }
}

#[test]
fn a_tail_delivers_equal_documents() {
    let (_folder, sextant) = start("");
    let (t, mut tail) = (now_ns() - SECOND, Tail::open(&sextant, "{app=`a`}"));
    for texts in [["tick", "tick", "a"], ["tick", "b", "tick"]] {
        let body = texts.map(|text| json!({"_time": t, "_msg": text, "app": "a"}).to_string()).join("\n");
        assert_eq!(
            sextant.post("/insert/jsonline?_stream_fields=app", "application/json", body.into()).unwrap().0,
            200
        );
        assert_eq!(tail.lines(), texts);
    }
    everywhere(&sextant, || assert_count(&sextant, "a", 6));
}

#[test]
fn a_tail_outlasts_a_store_outage() {
    let (folder, sextant) = start("");
    sextant.push_lines(&json!({"app": "a"}), &lines(now_ns() - SECOND, 1, 1));
    sextant.flush(false);
    let (blocks, away) =
        (folder.path().join("data/objects/tenants/anonymous/logs/blocks"), folder.path().join("away"));
    std::fs::rename(&blocks, &away).unwrap();
    let mut tail = Tail::open(&sextant, "{app=`a`}");
    assert_eq!(sextant.get("/loki/api/v1/labels").0, 503);
    std::thread::sleep(Duration::from_secs(1));
    std::fs::rename(&away, &blocks).unwrap();
    assert_eq!(tail.lines(), ["line 0"]);
}

//! Loki's push API: what clients send, and what the shards receive.

use prost::Message;
use sextant_shard::ShardError;

use super::{
    push::{PushRequest, entry, snappy, stream},
    stored::{JSON, NOW_NS, lines, loki, plain},
};
use crate::{otlp_receiver::gzip, send::Bench};

fn request() -> PushRequest {
    PushRequest {
        streams: vec![
            stream(
                r#"{b="2", a="1"}"#,
                vec![entry(NOW_NS + 5, "first", &[("z", "9"), ("k.l", "x")]), entry(NOW_NS, "", &[])],
            ),
            stream(
                r#"{a="x\"y"}"#,
                vec![entry(NOW_NS - 1, "tab\tü", &[("k", "first"), ("k", "second"), ("e", "")])],
            ),
            stream(r#"{a="1",b="2"}"#, vec![entry(NOW_NS + 6, "later", &[])]),
        ],
    }
}

const STORED: [&str; 4] = [
    r#"{a="1", b="2"} 5|first|k_l=x z=9"#,
    r#"{a="1", b="2"} 0||"#,
    r#"{a="1", b="2"} 6|later|"#,
    r#"{a="x\"y"} -1|tab	ü|k=first"#,
];

#[tokio::test]
async fn protobuf_in_every_encoding() {
    let (raw, block) = (request().encode_to_vec(), snappy(&request()));
    let protobuf = ("content-type", "application/x-protobuf");
    let table: Vec<(Vec<(&str, &str)>, Vec<u8>)> = vec![
        (vec![protobuf], block.to_vec()),
        (vec![], block.to_vec()),
        (vec![protobuf, ("content-encoding", "snappy")], block.to_vec()),
        (vec![protobuf, ("content-encoding", "gzip")], gzip(&raw)),
        (vec![protobuf, ("content-encoding", "gzip")], gzip(&block)),
        (vec![protobuf, ("content-encoding", "identity")], raw),
    ];
    for (headers, body) in table {
        let bench = Bench::with_limits(plain());
        let answer = loki(&bench, &headers, body).await;
        assert_eq!((answer.status, answer.body.as_str()), (204, ""), "{headers:?}");
        assert_eq!(lines(&bench), STORED, "{headers:?}");
    }
}

#[tokio::test]
async fn json_of_today_and_of_before() {
    let t = |n: i64| (NOW_NS + n).to_string();
    let today = format!(
        r#"{{"streams": [
            {{"stream": {{"b": "2", "a": "1"}}, "values": [["{}", "first", {{"z": "9", "k.l": "x"}}], ["{}", ""]]}},
            {{"values": [["{}", "tab\t\u00fc", {{"k": "first", "k": "second", "e": ""}}]], "stream": {{"a": "x\"y"}}, "more": [1]}},
            {{"stream": {{"b": "2", "a": "1"}}, "values": [["{}", "later", null]]}}
        ]}}"#,
        t(5),
        t(0),
        t(-1),
        t(6)
    );
    for (headers, body) in [
        (JSON.to_vec(), today.clone().into_bytes()),
        (vec![("content-type", "application/json; charset=utf-8")], today.clone().into_bytes()),
        (vec![("content-type", "application/json"), ("content-encoding", "gzip")], gzip(today.as_bytes())),
    ] {
        let bench = Bench::with_limits(plain());
        let answer = loki(&bench, &headers, body).await;
        assert_eq!((answer.status, answer.body.as_str()), (204, ""));
        assert_eq!(lines(&bench), STORED);
    }
    let before = r#"{"streams":[{"labels":"{a=\"1\"}","entries":[{"ts":"2023-11-14T22:13:20.000000007Z","line":"x"}]}]}"#;
    let bench = Bench::with_limits(plain());
    assert_eq!(loki(&bench, JSON, before).await.status, 204);
    assert_eq!(lines(&bench), [r#"{a="1"} 7|x|"#]);
}

#[tokio::test]
async fn text_that_cannot_be_stored_is_replaced() {
    let bench = Bench::with_limits(plain());
    let labels = "{a=\"\\x00\"}";
    let entries = vec![entry(NOW_NS, b"\xffa\0", &[("k", "\0")]), entry(NOW_NS, b"b\0", &[])];
    let request = PushRequest { streams: vec![stream(labels, entries)] };
    assert_eq!(loki(&bench, &[], snappy(&request)).await.status, 204);
    let body = format!(r#"{{"streams":[{{"stream":{{"a":"j"}},"values":[["{NOW_NS}","\u0000\ud800c"]]}}]}}"#);
    let mut body = body.into_bytes();
    let at = body.iter().rposition(|b| *b == b'c').unwrap();
    body[at] = 0xff;
    assert_eq!(loki(&bench, JSON, body).await.status, 204);
    let stored = lines(&bench);
    assert!(
        stored[0].starts_with("{a=\"j\"} 0|\u{fffd}\u{fffd}") && stored[0].ends_with("\u{fffd}|"),
        "{stored:?}"
    );
    assert_eq!(
        stored[1..],
        ["{a=\"\u{fffd}\"} 0|\u{fffd}a\u{fffd}|k=\u{fffd}", "{a=\"\u{fffd}\"} 0|b\u{fffd}|"]
    );
}

#[tokio::test]
async fn a_repetition_is_applied_once() {
    let bench = Bench::with(4, Default::default(), plain());
    let streams = (0..40).map(|i| stream(&format!("{{a=\"{i}\"}}"), vec![entry(NOW_NS, i.to_string(), &[])]));
    let body = snappy(&PushRequest { streams: streams.collect() });
    bench.fake.fail_next(1, ShardError::Unavailable("no majority".into()), false);
    let answer = loki(&bench, &[], body.clone()).await;
    assert_eq!((answer.status, answer.body.as_str()), (503, "no majority\n"));
    assert!(answer.headers.contains(&("Retry-After", "1".into())));
    bench.fake.lock().lose_answer();
    assert_eq!(loki(&bench, &[], body.clone()).await.status, 503);
    assert_eq!(loki(&bench, &[], body).await.status, 204);
    assert_eq!(lines(&bench).len(), 40);
    let state = bench.fake.lock();
    let shards: std::collections::BTreeSet<u32> = state.lines.values().flatten().map(|l| l.shard).collect();
    assert_eq!(shards.len(), 4, "streams are spread");
}

#[tokio::test]
async fn a_shards_part_of_a_large_request_is_cut_alike_each_time() {
    let limits = sextant_limits::TenantLimits { max_line_size: 0, max_request_bytes: 0, ..plain() };
    let bench = Bench::with(1, Default::default(), limits);
    let line = "x".repeat(120 << 10);
    let entries = (0..6).map(|i| entry(NOW_NS + i, &line, &[])).collect();
    let body = snappy(&PushRequest { streams: vec![stream("{a=\"1\"}", entries)] });
    for _ in 0..2 {
        assert_eq!(loki(&bench, &[], body.clone()).await.status, 204);
    }
    let state = bench.fake.lock();
    assert_eq!((state.write_ids.len(), state.duplicates), (4, 2));
    assert_eq!(state.write_ids[..2], state.write_ids[2..]);
    let times: Vec<i64> = state.lines.values().flatten().map(|l| l.t - NOW_NS).collect();
    assert_eq!(times, [0, 1, 2, 3, 4, 5]);
}

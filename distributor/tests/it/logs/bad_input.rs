//! Invalid Loki pushes get the right status and a clear reason, and unparsable data is not stored.

use super::{
    push::{PushRequest, entry, snappy, stream},
    stored::{JSON, NOW_NS, lines, loki, plain},
};
use crate::send::{Bench, snappy as block};
use sextant_limits::TenantLimits;

#[tokio::test]
async fn whole_requests() {
    let protobuf = &[("content-type", "application/x-protobuf")][..];
    let text = &[("content-type", "text/plain")][..];
    let brotli = &[("content-type", "application/json"), ("content-encoding", "br")][..];
    let gzip = &[("content-type", "application/json"), ("content-encoding", "gzip")][..];
    let large = block(&vec![0; 1 << 17]);
    let long = "x".repeat(1 << 17);
    let table: &[(&[(&'static str, &str)], &[u8], u16, &str)] = &[
        (protobuf, b"", 400, "body is not a snappy block"),
        (protobuf, b"not snappy", 400, "body is not a snappy block"),
        (protobuf, &block(b"\x0a\xff"), 400, "malformed logproto.PushRequest: cut short at byte 1"),
        (
            protobuf,
            &block(b"\x0a\x02\x12\x09"),
            400,
            "malformed logproto.PushRequest: length goes past the end",
        ),
        (protobuf, &block(b""), 422, "error at least one valid stream is required for ingestion"),
        (protobuf, &large, 413, "limit max_request_bytes (65536) exceeded"),
        (text, b"x", 415, "content type \"text/plain\" is not accepted"),
        (brotli, b"{}", 415, "content encoding \"br\" is not accepted"),
        (gzip, b"{}", 400, "body cannot be decompressed"),
        (JSON, long.as_bytes(), 413, "limit max_request_bytes (65536) exceeded"),
        (JSON, b"", 400, "malformed push request: EOF"),
        (JSON, b"{}", 422, "error at least one valid stream"),
        (JSON, br#"{"streams":[]}"#, 422, "error at least one valid stream"),
        (JSON, br#"{"streams":{}}"#, 400, "invalid type: map, expected a sequence"),
        (
            JSON,
            br#"{"streams":[{"stream":{"a":1},"values":[["1","x",{"b":2}]]}]}"#,
            400,
            "invalid type: integer `2`, expected a string",
        ),
        (JSON, br#"{"streams":[{"stream":{"a":"b"},"values":[[1,"x"]]}]}"#, 400, "expected a string"),
        (
            JSON,
            br#"{"streams":[{"stream":{"a":"b"},"values":[["now","x"]]}]}"#,
            400,
            "timestamp \"now\" is not a string of nanoseconds",
        ),
        (JSON, br#"{"streams":[{"stream":{"a":"b"},"values":[["1"]]}]}"#, 400, "expected a line as"),
        (
            JSON,
            br#"{"streams":[{"stream":{"a":"b"},"values":[["1","x",{"a":{}}]]}]}"#,
            400,
            "expected a string",
        ),
        (
            JSON,
            br#"{"streams":[{"labels":"{a=\"b\"}","entries":[{"line":"x"}]}]}"#,
            400,
            "missing field `ts`",
        ),
    ];
    for (headers, body, status, reason) in table {
        let bench = Bench::with_limits(TenantLimits { max_request_bytes: 1 << 16, ..plain() });
        let answer = loki(&bench, headers, body.to_vec()).await;
        assert_eq!(answer.status, *status, "{reason}: {}", answer.body);
        assert!(answer.body.contains(reason), "{reason}: {}", answer.body);
        assert_eq!(bench.fake.lock().appends, 0);
        let mut metrics = String::new();
        bench.distributor.metrics().render(&mut metrics);
        assert!(metrics.contains("sextant_distributor_failed_requests_total 1\n"));
    }
}

#[tokio::test]
async fn streams_whose_labels_cannot_be_read() {
    let bench = Bench::with_limits(plain());
    let lines_of = || vec![entry(NOW_NS, "x", &[])];
    let streams = vec![
        stream("cats", lines_of()),
        stream("{a=\"1\", a=\"2\"}", lines_of()),
        stream("{a=\"good\"}", lines_of()),
    ];
    let answer = loki(&bench, &[], snappy(&PushRequest { streams })).await;
    assert_eq!(answer.status, 400);
    assert_eq!(
        answer.body,
        "error parsing labels: parse error at line 1, col 1: expected {: cats\n\
         error parsing labels: duplicate label name \"a\": {a=\"1\", a=\"2\"}\n2 lines refused in all, 1 stored\n"
    );
    let body = format!(r#"{{"streams":[{{"stream":{{"a.b":"1"}},"values":[["{NOW_NS}","x"]]}}]}}"#);
    let answer = loki(&bench, JSON, body).await;
    assert_eq!(
        (answer.status, answer.body.as_str()),
        (400, "error parsing labels: \"a.b\" is not a label name: {\"a.b\":\"1\"}\n")
    );
    assert_eq!(lines(&bench), ["{a=\"good\"} 0|x|"]);
}

#[tokio::test]
async fn errors_quote_little_of_the_input() {
    let bench = Bench::new(1);
    let streams =
        ["S", r#"{"stream":S}"#, r#"{"stream":{S:"v"}}"#, r#"{"values":[S]}"#, r#"{"values":[[S]]}"#];
    let pushes = streams.map(|stream| format!("{{\"streams\":[{stream}]}}"));
    for push in pushes.iter().map(String::as_str).chain(["S", r#"{"streams":S}"#]) {
        let answer = loki(&bench, JSON, push.replace('S', &format!("\"{}\"", "\x7f".repeat(10_000)))).await;
        assert!(answer.status == 400 && answer.body.len() < 2000, "{push}");
    }
}

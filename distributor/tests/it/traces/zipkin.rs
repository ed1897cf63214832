//! Zipkin v2.

use prost::encoding;
use serde_json::{Value, json};
use sextant_model::{ErrorClass, TenantId};
use sextant_proto::WriteError;

use super::{headers, jaeger::message, names, show, status, stored_spans};
use crate::{send::Bench, table::stored_rows};

pub const SPANS: &str = r#"[
 {"traceId":"a3ce929d0e0e4736","id":"f1","parentId":"00000000000000e1","name":"a","kind":"CLIENT","timestamp":1700000000000001,
  "duration":25,"debug":true,"localEndpoint":{"serviceName":"web","ipv4":"192.0.2.1","ipv6":"2001:db8::1","port":80},
  "remoteEndpoint":{"serviceName":"db","ipv6":"2001:db8::2","port":5432},"annotations":[{"timestamp":1700000000000002,"value":"ws"}],
  "tags":{"error":"timeout","code":"500","n":1,"none":null,"k8s.pod.name":"web-1","service.name":"web","otel.scope.name":"lib",
   "otel.library.name":"lib","otel.scope.version":"2","otel.dropped_events_count":"3","network.peer.port":"1"}},
 {"traceId":"a3ce929d0e0e4736","id":"f1","name":"b\ud800","kind":"SERVER","shared":true,"localEndpoint":{"serviceName":"db"},
  "annotations":[{"timestamp":9,"value":"y"},{"timestamp":7.0,"value":"x"}],"tags":{"otel.status_code":"OK","error":"ignored"}}]"#;

pub fn protobuf() -> Vec<u8> {
    let local = message(&[(1, b"web"), (2, &[192, 0, 2, 1])]);
    let tag = message(&[(1, b"error"), (2, b"")]);
    let mut span = message(&[(1, &[1; 8]), (3, &[2; 8]), (5, b"caf\xe9"), (8, &local), (11, &tag)]);
    encoding::int32::encode(4, &3, &mut span);
    encoding::fixed64::encode(6, &5, &mut span);
    encoding::uint64::encode(7, &2, &mut span);
    message(&[(1, &span)])
}

async fn post(bench: &Bench, content_type: &str, body: impl Into<Vec<u8>>) -> Result<(), WriteError> {
    bench
        .distributor
        .zipkin_spans(
            (&TenantId::anonymous().unrestricted()).into(),
            &headers(content_type),
            body.into().into(),
        )
        .await
}

#[tokio::test]
async fn json_is_mapped_to_otlp() {
    let bench = Bench::new(2);
    post(&bench, "application/json; charset=utf-8", SPANS).await.unwrap();
    let [(web, client), (db, server)] = &stored_spans(&bench)[..] else { panic!("expected two spans") };
    assert_eq!(web, r#"k8s.pod.name="web-1" service.name="web" | lib@2"#);
    let ids = [&client.trace_id, &client.span_id, &client.parent_span_id].map(hex::encode);
    assert_eq!(ids, ["0000000000000000a3ce929d0e0e4736", "00000000000000f1", "00000000000000e1"]);
    assert_eq!((client.kind, status(client), client.dropped_events_count), (3, (2, "timeout"), 3));
    assert_eq!(
        (client.start_time_unix_nano, client.end_time_unix_nano),
        (1_700_000_000_000_001_000, 1_700_000_000_000_026_000)
    );
    assert_eq!((client.events[0].time_unix_nano, &*client.events[0].name), (1_700_000_000_000_002_000, "ws"));
    let expected = [
        r#"code="500" n="1" network.local.address="192.0.2.1" network.local.ipv6="2001:db8::1" network.local.port=80"#,
        r#"network.peer.address="2001:db8::2" network.peer.port="1" peer.service="db" zipkin.debug=true"#,
    ];
    assert_eq!(show(&client.attributes), expected.join(" "));

    assert_eq!((&**db, &*server.name), (r#"service.name="db" | @"#, "b\u{fffd}"));
    assert_eq!((&server.span_id, server.kind, status(server)), (&client.span_id, 2, (1, "")));
    assert_eq!((server.start_time_unix_nano, server.end_time_unix_nano), (7000, 7000));
    assert_eq!(show(&server.attributes), r#"error="ignored" zipkin.shared=true"#);
}

#[tokio::test]
async fn protobuf_is_mapped_to_otlp() {
    let bench = Bench::new(1);
    post(&bench, "application/x-protobuf", protobuf()).await.unwrap();
    let (origin, span) = &stored_spans(&bench)[0];
    assert_eq!(
        (&**origin, &*span.name, span.kind, status(span)),
        (r#"service.name="web" | @"#, "caf\u{fffd}", 4, (2, ""))
    );
    assert_eq!((span.start_time_unix_nano, span.end_time_unix_nano), (5000, 7000));
    assert_eq!(span.trace_id, [[0; 8], [1; 8]].concat());
    assert_eq!(show(&span.attributes), r#"network.local.address="192.0.2.1""#);
}

#[tokio::test]
async fn bad_spans_are_reported_and_the_others_stored() {
    let good = json!({"traceId": "1", "id": "2", "name": "good"});
    let with = |field: &str, value: Value| {
        let mut span = good.clone();
        span[field] = value;
        span
    };
    for (bad, reason) in [
        (
            with("traceId", json!("xyz")),
            "the span at index 1: traceId: expected at most 32 hexadecimal digits",
        ),
        (with("id", json!("1".repeat(17))), "id: expected at most 16"),
        (with("id", json!("0")), "all zeros"),
        (with("timestamp", json!(-1)), "timestamp: expected microseconds"),
        (with("duration", json!(u64::MAX)), "year 2262"),
        (with("kind", json!("BOTH")), "kind: expected CLIENT"),
        (with("tags", json!([])), "tags: expected an object"),
        (with("binaryAnnotations", json!([])), "Zipkin v1"),
        (with("shared", json!("x".repeat(10_000))), "invalid type: string"),
        (json!({"id": "2"}), "missing field `traceId`"),
        (json!(7), "expected a span"),
    ] {
        let bench = Bench::new(1);
        let e = post(&bench, "application/json", json!([good, bad]).to_string()).await.unwrap_err();
        assert!(e.reason.starts_with("1 of 2 spans were rejected, 1 stored: "), "{e}");
        assert!(
            e.class == ErrorClass::BadRequest && e.reason.contains(reason) && e.reason.len() < 400,
            "{e}"
        );
        assert_eq!(names(&bench), ["good"]);
    }
}

#[tokio::test]
async fn only_complete_requests_are_stored() {
    let bench = Bench::new(1);
    let spans =
        (1..=3000).map(|id| json!({"traceId": "1", "id": format!("{id:x}"), "name": "n".repeat(500)}));
    let large = Value::from_iter(spans).to_string();
    for (content_type, body, class, reason) in [
        (
            "application/json",
            &large[..large.len() - 1],
            ErrorClass::BadRequest,
            "malformed Zipkin request: EOF",
        ),
        ("application/json", "{}", ErrorClass::BadRequest, "expected an array of spans"),
        (
            "application/json",
            &format!("[{}0]", "0,".repeat(70_000)),
            ErrorClass::TooLarge,
            "at most 65536 spans",
        ),
        ("application/x-protobuf", "\n\x05", ErrorClass::BadRequest, "length goes past the end"),
        ("application/x-thrift", "", ErrorClass::UnsupportedMediaType, "application/x-thrift"),
    ] {
        let e = post(&bench, content_type, body).await.unwrap_err();
        assert!(e.class == class && e.reason.contains(reason), "{e}");
    }
    post(&bench, "application/json", "[]").await.unwrap();
    assert_eq!(bench.fake.lock().appends, 0);
    post(&bench, "application/json", large).await.unwrap();
    assert_eq!(stored_rows(&bench), 3000);
}

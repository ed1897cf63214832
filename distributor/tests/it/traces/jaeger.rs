//! Jaeger over Thrift and gRPC.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use prost::{Message, encoding};
use prost_types::{Duration, Timestamp};
use sextant_distributor::otlp::jaeger_service;
use sextant_model::{ErrorClass, TenantId};
use sextant_proto::WriteError;
use tonic::{Code, Status, body::Body};
use tower::Service;

use self::Thrift::*;
use super::{headers, names, show, status, stored_spans};
use crate::{send::Bench, table::stored_rows};

#[derive(Clone)]
enum Thrift {
    Bool(bool),
    Double(f64),
    I32(i32),
    I64(i64),
    Text(Vec<u8>),
    Struct(Vec<(i16, Thrift)>),
    List(Vec<Thrift>),
}

impl Thrift {
    /// The type and the bytes.
    fn encode(&self) -> (u8, Vec<u8>) {
        let length = |n: usize| (n as i32).to_be_bytes().to_vec();
        match self {
            Bool(value) => (2, vec![u8::from(*value)]),
            Double(n) => (4, n.to_be_bytes().into()),
            I32(n) => (8, n.to_be_bytes().into()),
            I64(n) => (10, n.to_be_bytes().into()),
            Text(text) => (11, [length(text.len()), text.clone()].concat()),
            Struct(fields) => {
                let field = |(id, value): &(i16, Self)| {
                    let (kind, bytes) = value.encode();
                    [&[kind][..], &id.to_be_bytes(), &bytes].concat()
                };
                (12, [fields.iter().map(field).collect::<Vec<_>>().concat(), vec![0]].concat())
            }
            List(items) => {
                let (kinds, items): (Vec<_>, Vec<_>) = items.iter().map(Self::encode).unzip();
                (
                    15,
                    [vec![kinds.first().copied().unwrap_or(12)], length(kinds.len()), items.concat()]
                        .concat(),
                )
            }
        }
    }
}

fn text(value: &str) -> Thrift {
    Text(value.into())
}

/// The value's field follows from its type.
fn tag(key: &str, kind: i32, value: Thrift) -> Thrift {
    Struct(vec![(1, text(key)), (2, I32(kind)), (3 + kind as i16, value)])
}

fn span(id: i64, name: &str, more: Vec<(i16, Thrift)>) -> Thrift {
    Struct([vec![(1, I64(-2)), (2, I64(0)), (3, I64(id)), (5, text(name))], more].concat())
}

fn reference(kind: i32, trace: i64, span: i64) -> Thrift {
    Struct(vec![(1, I32(kind)), (2, I64(trace)), (3, I64(0)), (4, I64(span))])
}

fn batch(spans: Vec<Thrift>) -> Vec<u8> {
    let process = Struct(vec![(1, text("shop")), (2, List(vec![tag("pid", 3, I64(7))]))]);
    Struct(vec![(2, List(spans)), (1, process), (3, I64(1)), (4, Struct(vec![(1, List(vec![I32(0)]))]))])
        .encode()
        .1
}

pub fn thrift() -> Vec<u8> {
    let tags = vec![
        tag("s", 0, Text(b"caf\xe9".into())),
        tag("d", 1, Double(0.5)),
        tag("b", 2, Bool(false)),
        tag("i", 3, I64(i64::MIN)),
        tag("x", 4, Text(vec![0, 255])),
        tag("error", 2, Bool(true)),
        tag("span.kind", 0, text("server")),
        tag("w3c.tracestate", 0, text("a=1")),
    ];
    let log = Struct(vec![
        (1, I64(1_000_002)),
        (2, List(vec![tag("event", 0, text("retry")), tag("n", 3, I64(2))])),
    ]);
    let references = List(vec![reference(0, -2, 8), reference(0, -2, 9), reference(1, 5, 6)]);
    let first = vec![
        (4, I64(9)),
        (6, references),
        (7, I32(3)),
        (8, I64(1_000_001)),
        (9, I64(2_000_005)),
        (10, List(tags)),
        (11, List(vec![log])),
    ];
    batch(vec![span(1, "a", first), span(2, "b", vec![(4, I64(0)), (6, List(vec![reference(1, -2, 1)]))])])
}

/// A protobuf message of length-delimited fields.
pub fn message(fields: &[(u32, &[u8])]) -> Vec<u8> {
    let mut out = Vec::new();
    fields.iter().for_each(|(number, bytes)| encoding::bytes::encode(*number, &bytes.to_vec(), &mut out));
    out
}

pub fn protobuf() -> Vec<u8> {
    let tag = |key: &str, value: &str| message(&[(1, key.as_bytes()), (3, value.as_bytes())]);
    let (start, duration) = (Timestamp { seconds: 5, nanos: 1 }, Duration { seconds: 1, nanos: 2 });
    let first = message(&[
        (1, &[1; 16]),
        (2, &[2; 8]),
        (3, b"a"),
        (4, &message(&[(1, &[1; 16]), (2, &[3; 8])])),
        (6, &start.encode_to_vec()),
        (7, &duration.encode_to_vec()),
        (8, &tag("otel.status_code", "ERROR")),
        (8, &tag("otel.status_description", "failed")),
        (8, &tag("span.kind", "neither")),
        (9, &message(&[(1, &start.encode_to_vec()), (2, &tag("message", "hello"))])),
        (12, b"clock skew"),
    ]);
    let second = message(&[(1, &[1; 8]), (2, &[4; 8]), (3, b"b"), (10, &message(&[(1, b"own")]))]);
    message(&[(1, &message(&[(1, &first), (1, &second), (2, &message(&[(1, b"shop")]))]))])
}

async fn post(bench: &Bench, body: Vec<u8>) -> Result<(), WriteError> {
    bench
        .distributor
        .jaeger_thrift(
            (&TenantId::anonymous().unrestricted()).into(),
            &headers("application/x-thrift"),
            body.into(),
        )
        .await
}

/// The error of a call, if it failed.
async fn call(bench: &Bench, method: &str, message: &[u8]) -> Option<Status> {
    let frame = Bytes::from([&[0][..], &(message.len() as u32).to_be_bytes(), message].concat());
    let request = http::Request::post(format!("/jaeger.api_v2.CollectorService/{method}"));
    let mut service =
        jaeger_service(bench.distributor.clone(), Arc::new(|_| Ok(TenantId::anonymous().unrestricted())));
    let response = service.call(request.body(Body::new(Full::new(frame))).unwrap()).await.unwrap();
    Status::from_header_map(response.headers())
}

#[tokio::test]
async fn thrift_is_mapped_to_otlp() {
    let bench = Bench::new(2);
    post(&bench, thrift()).await.unwrap();
    let [(origin, a), (_, b)] = &stored_spans(&bench)[..] else { panic!("expected two spans") };
    assert_eq!(origin, r#"pid=7 service.name="shop" | @"#);
    let ids = [&a.trace_id, &a.span_id, &a.parent_span_id].map(hex::encode);
    assert_eq!(ids, ["0000000000000000fffffffffffffffe", "0000000000000001", "0000000000000009"]);
    assert_eq!((a.kind, status(a), a.flags, &*a.trace_state), (2, (2, ""), 1, "a=1"));
    assert_eq!((a.start_time_unix_nano, a.end_time_unix_nano), (1_000_001_000, 3_000_006_000));
    assert_eq!(
        show(&a.attributes),
        "b=false d=0.5 i=-9223372036854775808 jaeger.debug=true s=\"caf\u{fffd}\" x=AP8="
    );
    let event = &a.events[0];
    assert_eq!(
        (event.time_unix_nano, &*event.name, &*show(&event.attributes)),
        (1_000_002_000, "retry", "n=2")
    );
    let links =
        a.links.iter().chain(&b.links).map(|link| format!("{} {}", link.span_id[7], show(&link.attributes)));
    let expected = [(8, "child_of"), (6, "follows_from"), (1, "follows_from")];
    assert_eq!(
        links.collect::<Vec<_>>(),
        expected.map(|(id, kind)| format!("{id} opentracing.ref_type={kind:?}"))
    );
    assert_eq!(b.parent_span_id, a.span_id);
}

#[tokio::test]
async fn protobuf_is_mapped_to_otlp() {
    let bench = Bench::new(2);
    assert!(call(&bench, "PostSpans", &protobuf()).await.is_none());
    let [(shop, a), (own, b)] = &stored_spans(&bench)[..] else { panic!("expected two spans") };
    assert_eq!([shop, own], [r#"service.name="shop" | @"#, r#"service.name="own" | @"#]);
    assert_eq!((&a.parent_span_id[..], a.links.len(), a.kind, status(a)), (&[3; 8][..], 0, 0, (2, "failed")));
    assert_eq!(
        (a.start_time_unix_nano, a.end_time_unix_nano, &*a.events[0].name),
        (5_000_000_001, 6_000_000_003, "hello")
    );
    assert_eq!(show(&a.attributes), r#"jaeger.warnings=["clock skew"] span.kind="neither""#);
    assert_eq!(b.trace_id, [[0; 8], [1; 8]].concat());
}

#[tokio::test]
async fn bad_spans_are_reported_and_the_others_stored() {
    let bench = Bench::new(1);
    let spans =
        vec![span(0, "zero", Vec::new()), span(1, "good", Vec::new()), span(2, "early", vec![(8, I64(-1))])];
    let e = post(&bench, batch(spans)).await.unwrap_err();
    assert!(
        e.class == ErrorClass::BadRequest && e.reason.starts_with("2 of 3 spans were rejected, 1 stored"),
        "{e}"
    );
    assert!(e.reason.contains("\"early\": a timestamp is before the year 1970"), "{e}");
    assert_eq!(names(&bench), ["good"]);

    let short = message(&[(1, &message(&[(1, &message(&[(1, &[1; 3])]))]))]);
    let e = call(&bench, "PostSpans", &[protobuf(), short].concat()).await.unwrap();
    assert!(e.code() == Code::InvalidArgument && e.message().contains("the trace id has 3 bytes"), "{e}");
    assert_eq!(names(&bench), ["a", "b", "good"]);
    assert_eq!(call(&bench, "Export", &protobuf()).await.unwrap().code(), Code::Unimplemented);
}

#[tokio::test]
async fn only_complete_batches_are_stored() {
    let bench = Bench::new(1);
    let large = batch((1..=3000).map(|id| span(id, &"n".repeat(500), Vec::new())).collect());
    let deep = (0..40).fold(I32(0), |inner, _| List(vec![inner]));
    for (body, reason) in [
        (Vec::new(), "cut short at byte 0"),
        (large[..large.len() - 1].to_vec(), "cut short"),
        ([&large[..], &[0]].concat(), "data after the batch"),
        (vec![0], "no list of spans"),
        (vec![15, 0, 2, 12, 0x7f, 0xff, 0xff, 0xff, 0], "length goes past the end"),
        (vec![11, 0, 9, 0xff, 0xff, 0xff, 0xff, 0], "negative length"),
        (vec![15, 0, 9, 0, 0, 0, 0, 1, 0], "unknown Thrift type"),
        (batch(vec![I32(1)]), "expected a list of structs"),
        (batch(vec![span(1, "deep", vec![(99, deep)])]), "nested too deeply"),
    ] {
        let e = post(&bench, body).await.unwrap_err();
        assert!(e.class == ErrorClass::BadRequest && e.reason.contains(reason), "{reason}: {e}");
    }
    let (tenant, json) = (TenantId::anonymous().unrestricted(), headers("application/json"));
    let e = bench.distributor.jaeger_thrift((&tenant).into(), &json, thrift().into()).await.unwrap_err();
    assert_eq!((e.class, bench.fake.lock().appends), (ErrorClass::UnsupportedMediaType, 0));
    post(&bench, large).await.unwrap();
    assert_eq!(stored_rows(&bench), 3000);
    assert!(stored_spans(&bench).iter().all(|(origin, _)| origin.contains("shop")));
}

#[tokio::test]
async fn rules_select_by_ids_and_mask_both_encodings() {
    let (bench, _) = crate::naming::start(
        r#"span_rules: [{action: drop, selector: '{parent_span_id="", duration_ns="0"}'}, {action: redact, regex: '4111\d+|failed', replacement: x}]"#,
    );
    let tags = List(vec![
        tag("card", 1, Double(4_111_111_111_111_111.0)),
        tag("ratio", 1, Double(0.41115)),
        tag("otel.scope.name", 0, text("41111")),
    ]);
    let spans = vec![span(1, "root", vec![]), span(2, "c 41111", vec![(4, I64(1)), (10, tags)])];
    post(&bench, batch(spans)).await.unwrap();
    assert!(call(&bench, "PostSpans", &protobuf()).await.is_none());
    let mut stored = stored_spans(&bench);
    stored.sort_by_key(|(_, span)| span.name.clone());
    let [(_, of_grpc), (origin, of_thrift)] = &stored[..] else { panic!("{stored:?}") };
    assert_eq!(status(of_grpc), (2, "x"));
    assert_eq!((&*of_thrift.name, &*show(&of_thrift.attributes)), ("c x", r#"card="x" ratio=0.41115"#));
    assert!(origin.ends_with("x@"), "{origin}");
}

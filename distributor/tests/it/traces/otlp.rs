//! OTLP traces.

use std::{io::Write, sync::Arc};

use opentelemetry_proto::tonic::{
    collector::trace::v1::{
        ExportTraceServiceRequest, ExportTraceServiceResponse, trace_service_client::TraceServiceClient,
    },
    common::v1::{
        AnyValue, ArrayValue, EntityRef, InstrumentationScope, KeyValue, KeyValueList, any_value::Value,
    },
    resource::v1::Resource,
    trace::v1::{
        ResourceSpans, ScopeSpans, Span, Status,
        span::{Event, Link},
    },
};
use prost::Message;
use serde_json::json;
use sextant_distributor::{
    Distributor, DistributorConfig,
    otlp::{OtlpAnswer, OtlpHeaders, export_traces, traces_service},
};
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_model::TenantId;
use sextant_runtime::memory::{MemoryPool, MemoryUse};
use tonic::{
    codec::CompressionEncoding,
    transport::{Server, server::TcpIncoming},
};

use super::{names, request, span, stored};
use crate::{
    fake::Fake,
    otlp_input::attribute,
    send::Bench,
    table::{stored_rows, usage},
};

const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";

/// [`complete`] in JSON.
pub const COMPLETE: &str = r#"{"resourceSpans":[{"schemaUrl":"r","resource":{"droppedAttributesCount":1,
  "entityRefs":[{"type":"host","idKeys":["k"]}],"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}]},
 "scopeSpans":[{"schemaUrl":"s","scope":{"name":"n","version":"v","droppedAttributesCount":2,
  "attributes":[{"key":"k","value":{"stringValue":"scope"}}]},
 "spans":[{"traceId":"0A0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a","spanId":"0b0b0b0b0b0b0b0b","parent_span_id":"0c0c0c0c0c0c0c0c",
  "traceState":"a=1","flags":769,"name":"GET","kind":"SPAN_KIND_CONSUMER","startTimeUnixNano":"1700000000000000001",
  "endTimeUnixNano":1700000000000000003,"droppedAttributesCount":3,"droppedEventsCount":4,"droppedLinksCount":5,
  "status":{"code":"STATUS_CODE_ERROR","message":"failed"},"unknown":[1],
  "events":[{"timeUnixNano":"7","name":"e","droppedAttributesCount":6,"attributes":[{"key":"k","value":{"stringValue":"event"}}]}],
  "links":[{"traceId":"0d0d0d0d0d0d0d0d0d0d0d0d0d0d0d0d","spanId":"0e0e0e0e0e0e0e0e","traceState":"b=2","flags":256,
   "droppedAttributesCount":7,"attributes":[{"key":"k","value":{"stringValue":"link"}}]}],
  "attributes":[{"key":"a","value":{"intValue":"-9223372036854775808"}},{"key":"b","value":{"intValue":9007199254740993}},
   {"key":"c","value":{"doubleValue":"NaN"}},{"key":"d","value":{"doubleValue":1}},{"key":"e","value":{"bytesValue":"AP8="}},
   {"key":"f","value":{"boolValue":false}},{"key":"g","value":{}},{"key":"h","value":{"stringValue":"\u0000"}},
   {"key":"i","value":{"arrayValue":{"values":[{"doubleValue":"-Infinity"},
    {"kvlistValue":{"values":[{"key":"k","value":{"stringValue":"nested"}}]}}]}}}]}]}]}]}"#;

/// A request in which every field is set. Its attributes are in key order.
pub fn complete() -> ExportTraceServiceRequest {
    let any = |value| AnyValue { value: Some(value) };
    let nested = any(Value::KvlistValue(KeyValueList { values: vec![attribute("k", "nested")] }));
    let values = [
        any(Value::IntValue(i64::MIN)),
        any(Value::IntValue((1 << 53) + 1)),
        any(Value::DoubleValue(f64::NAN)),
        any(Value::DoubleValue(1.0)),
        any(Value::BytesValue(vec![0, 255])),
        any(Value::BoolValue(false)),
        AnyValue::default(),
        any(Value::StringValue("\0".into())),
        any(Value::ArrayValue(ArrayValue {
            values: vec![any(Value::DoubleValue(f64::NEG_INFINITY)), nested],
        })),
    ];
    let pair =
        |(key, value): (char, _)| KeyValue { key: key.into(), value: Some(value), ..KeyValue::default() };
    let span = Span {
        trace_id: vec![10; 16],
        span_id: vec![11; 8],
        parent_span_id: vec![12; 8],
        trace_state: "a=1".into(),
        flags: 769,
        name: "GET".into(),
        kind: 5,
        start_time_unix_nano: 1_700_000_000_000_000_001,
        end_time_unix_nano: 1_700_000_000_000_000_003,
        attributes: ('a'..).zip(values).map(pair).collect(),
        dropped_attributes_count: 3,
        events: vec![Event {
            time_unix_nano: 7,
            name: "e".into(),
            attributes: vec![attribute("k", "event")],
            dropped_attributes_count: 6,
        }],
        dropped_events_count: 4,
        links: vec![Link {
            trace_id: vec![13; 16],
            span_id: vec![14; 8],
            trace_state: "b=2".into(),
            attributes: vec![attribute("k", "link")],
            dropped_attributes_count: 7,
            flags: 256,
        }],
        dropped_links_count: 5,
        status: Some(Status { code: 2, message: "failed".into() }),
    };
    let scope = InstrumentationScope {
        name: "n".into(),
        version: "v".into(),
        attributes: vec![attribute("k", "scope")],
        dropped_attributes_count: 2,
    };
    let resource = Resource {
        attributes: vec![attribute("service.name", "shop")],
        dropped_attributes_count: 1,
        entity_refs: vec![EntityRef {
            r#type: "host".into(),
            id_keys: vec!["k".into()],
            ..EntityRef::default()
        }],
    };
    let scope_spans = vec![ScopeSpans { scope: Some(scope), spans: vec![span], schema_url: "s".into() }];
    ExportTraceServiceRequest {
        resource_spans: vec![ResourceSpans { resource: Some(resource), scope_spans, schema_url: "r".into() }],
    }
}

async fn post(bench: &Bench, content_type: &str, encoding: &str, body: impl Into<Vec<u8>>) -> OtlpAnswer {
    let headers =
        OtlpHeaders { content_type: Some(content_type.into()), content_encoding: Some(encoding.into()) };
    export_traces(
        &bench.distributor,
        (&TenantId::anonymous().unrestricted()).into(),
        &headers,
        body.into().into(),
    )
    .await
}

/// The number of rejected spans and the reasons.
async fn export(bench: &Bench, request: &ExportTraceServiceRequest) -> (i64, String) {
    let answer = post(bench, PROTOBUF, "", request.encode_to_vec()).await;
    assert_eq!(answer.status, 200, "{}", String::from_utf8_lossy(&answer.body));
    let partial =
        ExportTraceServiceResponse::decode(&*answer.body).unwrap().partial_success.unwrap_or_default();
    (partial.rejected_spans, partial.error_message)
}

#[tokio::test]
async fn every_field_survives_in_each_encoding() {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(COMPLETE.as_bytes()).unwrap();
    let protobuf = complete().encode_to_vec();
    for (content_type, encoding, body, response) in [
        (PROTOBUF, "", protobuf.clone(), ""),
        (PROTOBUF, "zstd", zstd::encode_all(&*protobuf, 1).unwrap(), ""),
        (JSON, "gzip", gzip.finish().unwrap(), "{}"),
    ] {
        let bench = Bench::new(2);
        let answer = post(&bench, content_type, encoding, body).await;
        assert_eq!((answer.status, &*String::from_utf8_lossy(&answer.body)), (200, response));
        // As text, because NaN differs from itself.
        assert_eq!(format!("{:?}", stored(&bench)), format!("{:?}", complete().resource_spans));
    }
}

#[tokio::test]
async fn bad_spans_are_rejected_alone_over_grpc() {
    let bench = Bench::with_limits(TenantLimits { max_row_size: 2000, ..TenantLimits::default() });
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}", incoming.local_addr().unwrap());
    let service =
        traces_service(bench.distributor.clone(), Arc::new(|_| Ok(TenantId::anonymous().unrestricted())));
    tokio::spawn(Server::builder().add_service(service).serve_with_incoming(incoming));
    let mut client =
        TraceServiceClient::connect(url).await.unwrap().send_compressed(CompressionEncoding::Gzip);
    let spans = vec![
        span(1, "first"),
        span(0, "zero"),
        Span { trace_id: vec![1; 5], ..span(2, "short") },
        Span { end_time_unix_nano: u64::MAX, ..span(3, "late") },
        // A place is never cut.
        Span { attributes: vec![attribute("k8s.pod.name", &"x".repeat(2000))], ..span(4, "large") },
        span(5, "last"),
    ];
    let partial = client.export(request(spans)).await.unwrap().into_inner().partial_success.unwrap();
    assert_eq!((partial.rejected_spans, names(&bench)), (4, vec!["first".to_owned(), "last".to_owned()]));
    for reason in [
        "all zeros",
        "\"short\": the trace id has 5 bytes",
        "year 2262",
        "max_row_size (2000) exceeded by a row with trace_id 00000000000000000000000000000004",
    ] {
        assert!(partial.error_message.contains(reason), "{}", partial.error_message);
    }
    let counts = [
        r#"ingested_rows_total{tenant="anonymous",table="spans"} 2"#,
        r#"rejected_rows_total{tenant="anonymous",table="spans",reason="invalid"} 3"#,
        r#"rejected_rows_total{tenant="anonymous",table="spans",reason="too_large"} 1"#,
    ];
    assert_eq!(usage(&bench), counts);
    assert_eq!(client.export(request(Vec::new())).await.unwrap().into_inner().partial_success, None);
}

#[tokio::test]
async fn a_span_with_any_oversized_part_is_cut_and_marked() {
    const LIMIT: usize = 4000;
    let long = "€".repeat(10 * LIMIT);
    let large = vec![attribute("k", &long)];
    let many = Vec::from_iter((0..LIMIT).map(|n| attribute(&n.to_string(), "v")));
    for case in 0..9 {
        let (mut sent, mut resource) = (span(1, "large"), vec![attribute("k8s.namespace.name", "shop")]);
        match case {
            0 => sent.attributes.clone_from(&large),
            1 => sent.attributes.clone_from(&many),
            2 => sent.attributes = vec![attribute(&long, "v")],
            3 => sent.events = vec![Event { attributes: large.clone(), ..Event::default() }],
            4 => sent.events = vec![Event::default(); LIMIT],
            5 => sent.links = vec![Link { attributes: many.clone(), ..Link::default() }; 2],
            6 => sent.status = Some(Status { code: 2, message: long.clone() }),
            7 => sent.name.push_str(&long),
            _ => resource.extend(many.iter().chain(&large).cloned()),
        }
        let mut both = request(vec![sent.clone()]);
        both.resource_spans[0].resource = Some(Resource { attributes: resource, ..Resource::default() });
        both.resource_spans.extend(request(vec![span(2, "small")]).resource_spans);
        let bench =
            Bench::with_limits(TenantLimits { max_row_size: LIMIT as u64, ..TenantLimits::default() });
        bench.fake.lock().entry_bytes_max = 10 * LIMIT;
        assert_eq!(export(&bench, &both).await, (0, String::new()), "{case}");

        let [(resource, cut), (_, small)] = &super::stored_spans(&bench)[..] else { panic!("{case}") };
        assert_eq!(*small, span(2, "small"));
        assert!(resource.contains(r#"k8s.namespace.name="shop""#) && resource.len() <= LIMIT, "{case}");
        assert!(super::show(&cut.attributes).contains("sextant.truncated=true"), "{case}");
        assert!(sent.name.starts_with(&cut.name) && cut.encoded_len() <= 2 * LIMIT, "{case}");
        assert_eq!(cut.attributes.len() + cut.dropped_attributes_count as usize, sent.attributes.len() + 1);
        assert_eq!(cut.events.len() + cut.dropped_events_count as usize, sent.events.len());
    }
}

#[tokio::test]
async fn a_huge_resource_is_cut_and_costs_no_span() {
    let mut both =
        request((2..30).map(|id| Span { trace_id: vec![id as u8; 16], ..span(id, "large") }).collect());
    let attributes = vec![attribute("k", &"x".repeat(5 << 20))];
    both.resource_spans[0].resource = Some(Resource { attributes, ..Resource::default() });
    both.resource_spans.extend(request(vec![span(1, "small")]).resource_spans);
    let (bench, _) = crate::large::bench(200);
    assert_eq!(export(&bench, &both).await, (0, String::new()));
    let stored = super::stored_spans(&bench);
    assert_eq!(stored.len(), 29);
    for (_, span) in stored {
        assert_eq!(super::show(&span.attributes).contains("sextant.truncated=true"), span.name == "large");
    }
}

#[tokio::test]
async fn masks_see_a_secret_that_the_cut_would_split() {
    let (bench, _) =
        crate::naming::start(r"max_row_size: 2000, span_rules: [{action: redact, regex: '\d{16}'}]");
    let name = format!("{0} 4444444444444444 {0}{0}", "x".repeat(990));
    assert_eq!(export(&bench, &request(vec![span(1, &name)])).await.0, 0);
    let stored = &names(&bench)[0];
    assert!(stored.len() == 1000 && !stored.contains('4'), "{stored}");
}

#[tokio::test]
async fn a_malformed_id_in_json_rejects_only_its_span() {
    let good =
        json!({"traceId": "1".repeat(32), "spanId": "2".repeat(16), "parentSpanId": "", "name": "good"});
    for (field, value, reason) in [
        ("traceId", json!("sixteen letters!"), "the trace id is not a string of hexadecimal bytes"),
        ("traceId", json!("abcd"), "the trace id has 2 bytes"),
        ("spanId", json!("123"), "the span id is not"),
        ("spanId", json!(1_234_567_812_345_678_u64), "the span id is not"),
        ("spanId", json!(null), "the span id has 0 bytes"),
        ("parentSpanId", json!({"a": []}), "the parent span id is not"),
        ("links", json!([{"traceId": "AQIDBAUGBwgJCgsMDQ4PEA=="}]), "the trace id of a link is not"),
    ] {
        let (bench, mut bad) = (Bench::new(1), good.clone());
        (bad[field], bad["name"]) = (value, json!("bad"));
        let body = json!({"resourceSpans": [{"scopeSpans": [{"spans": [bad, good]}]}]});
        let answer = post(&bench, JSON, "", body.to_string()).await;
        let partial = &serde_json::from_slice::<serde_json::Value>(&answer.body).unwrap()["partialSuccess"];
        assert_eq!((answer.status, &partial["rejectedSpans"]), (200, &json!("1")), "{body}");
        assert!(
            partial["errorMessage"].as_str().unwrap().starts_with(&format!("span \"bad\": {reason}")),
            "{partial}"
        );
        assert_eq!(names(&bench), ["good"]);
    }
}

#[tokio::test]
async fn invalid_utf8_is_replaced() {
    let (bench, mut raw) = (Bench::new(1), request(vec![span(1, "caf?")]).encode_to_vec());
    *raw.iter_mut().rfind(|byte| **byte == b'?').unwrap() = 0xe9;
    assert_eq!(post(&bench, PROTOBUF, "", raw).await.status, 200);
    assert_eq!(names(&bench), ["caf\u{fffd}"]);
}

#[tokio::test]
async fn bad_requests_store_nothing() {
    let good = request(vec![span(1, "good")]).encode_to_vec();
    let nest = |value, _| AnyValue { value: Some(Value::ArrayValue(ArrayValue { values: vec![value] })) };
    let deep = KeyValue { value: Some((0..60).fold(AnyValue::default(), nest)), ..attribute("k", "") };
    let deep = request(vec![Span { attributes: vec![deep], ..span(2, "deep") }]).encode_to_vec();
    let empty = request(vec![Span::default(); 70_000]).encode_to_vec();
    let bench = Bench::with_limits(TenantLimits { max_request_bytes: 1 << 20, ..TenantLimits::default() });
    for (content_type, encoding, body, status, reason) in [
        (
            PROTOBUF,
            "",
            [&good[..], &good[..9]].concat(),
            400,
            "malformed OTLP traces request: length goes past the end",
        ),
        (PROTOBUF, "", [&good[..], &deep].concat(), 400, "nested too deeply"),
        (PROTOBUF, "", [&good[..], &empty].concat(), 413, "at most 65536 spans"),
        (PROTOBUF, "gzip", good.clone(), 400, "cannot be decompressed"),
        (PROTOBUF, "zstd", zstd::encode_all(&[0; 2 << 20][..], 1).unwrap(), 413, "max_request_bytes"),
        (JSON, "", r#"{"resourceLogs":[]}"#.into(), 400, "another signal"),
        (JSON, "", COMPLETE.replace("769", "\"x\"").into(), 400, "flags: expected an unsigned integer"),
        ("text/plain", "", good.clone(), 415, "text/plain"),
    ] {
        let answer = post(&bench, content_type, encoding, body).await;
        let text = String::from_utf8_lossy(&answer.body);
        assert!(answer.status == status && text.contains(reason), "{reason}: {} {text}", answer.status);
    }
    assert_eq!(bench.fake.lock().appends, 0);
}

#[tokio::test]
async fn large_requests_are_decoded_in_parts_within_the_budget() {
    let (fake, pool) = (Fake::new(1), MemoryPool::new(MemoryUse::Ingest, 32 << 20));
    let limits = LimitsHandle::new(Limits::new(TenantLimits::default()));
    let distributor =
        Distributor::new(DistributorConfig::default(), limits, fake.clone()).with_memory_pool(pool.clone());
    let bench = Bench { fake, distributor: Arc::new(distributor) };
    let events = vec![Event { name: "e".repeat(900), ..Event::default() }];
    let mut large = complete();
    large.resource_spans[0].scope_spans[0].spans =
        (1..=6000).map(|id| Span { events: events.clone(), ..span(id, "a") }).collect();
    for _ in 0..2 {
        assert_eq!(export(&bench, &large).await.0, 0);
    }
    let mut found = stored(&bench);
    found[0].scope_spans[0].spans.sort_by(|a, b| a.span_id.cmp(&b.span_id));
    assert!(found == large.resource_spans);
    assert!(bench.fake.lock().tables.iter().all(|batch| batch.bytes <= 500 << 10));

    // Each scope would repeat the resource's schema URL.
    let scope = |id: u64| ScopeSpans {
        spans: vec![span(id, "a")],
        schema_url: id.to_string(),
        ..ScopeSpans::default()
    };
    large.resource_spans[0].schema_url = "u".repeat(500_000);
    large.resource_spans[0].scope_spans = (1..5000).map(scope).collect();
    assert_eq!(post(&bench, PROTOBUF, "", large.encode_to_vec()).await.status, 413);
    assert_eq!(pool.used(), 0);
}

#[tokio::test]
async fn a_large_resource_is_not_repeated_for_each_span() {
    let (bench, mut request) = (Bench::new(1), request((1..=2000).map(|id| span(id, "a")).collect()));
    let attributes = vec![attribute("k", &"x".repeat(600_000))];
    request.resource_spans[0].resource = Some(Resource { attributes, ..Resource::default() });
    assert_eq!((export(&bench, &request).await.0, stored_rows(&bench)), (0, 2000));
    assert_eq!(bench.fake.lock().appends, 1);
}

#[tokio::test]
async fn the_deprecated_list_of_libraries_is_read_unless_there_are_scopes() {
    use super::jaeger::message;
    let scope = |id, name| message(&[(2, &span(id, name).encode_to_vec())]);
    let (old, both) =
        (message(&[(1000, &scope(1, "a"))]), message(&[(1000, &scope(2, "copy")), (2, &scope(2, "b"))]));
    let bench = Bench::new(1);
    assert_eq!(
        post(&bench, "application/x-protobuf", "", message(&[(1, &old), (1, &both)])).await.status,
        200
    );
    let json = json!({"resourceSpans": [{"instrumentationLibrarySpans": [{"spans": [span(3, "c")]}]}]});
    assert_eq!(post(&bench, JSON, "", json.to_string()).await.status, 200);
    assert_eq!(names(&bench), ["a", "b", "c"]);
}

//! Real clients send traces to the binary, and the query APIs return them.

use std::process::Command;

use opentelemetry_proto::tonic::{
    common::v1::{KeyValue, any_value::Value},
    trace::v1::{Span, TracesData},
};
use prost::Message;
use serde_json::json;

use crate::{
    binary::Sextant,
    ledger::{ask, flush, metric, sql},
};

const QUIET: &str = "--agent.host-metrics=false";
const JSON: &str = "application/json";

#[derive(Message)]
struct TraceResponse {
    #[prost(message, optional, tag = "1")]
    trace: Option<TracesData>,
}

fn trace(sextant: &Sextant, id: &str) -> TracesData {
    let request = sextant.client.get(format!("{}/tempo/api/v2/traces/{id}", sextant.url));
    let response = request.header("Accept", "application/protobuf").send().unwrap();
    assert_eq!(response.status(), 200, "{}", response.text().unwrap());
    TraceResponse::decode(response.bytes().unwrap()).unwrap().trace.unwrap_or_default()
}

/// In order of name.
fn spans(sextant: &Sextant, id: &str) -> Vec<Span> {
    let scopes = trace(sextant, id).resource_spans.into_iter().flat_map(|group| group.scope_spans);
    let mut spans: Vec<Span> = scopes.flat_map(|scope| scope.spans).collect();
    spans.sort_by(|a, b| a.name.cmp(&b.name));
    spans
}

fn rows(sextant: &Sextant, tenant: Option<&str>, query: &str) -> serde_json::Value {
    let (status, body) = sql(sextant, tenant, query);
    assert_eq!(status, 200, "{query}: {body}");
    serde_json::from_str(&body).unwrap()
}

fn value(attributes: &[KeyValue], key: &str) -> Option<Value> {
    attributes.iter().find(|pair| pair.key == key)?.value.clone()?.value
}

/// Runs a client, checks what all protocols keep of its trace, and returns the root and its child.
fn send(sextant: &Sextant, client: &mut Command) -> [Span; 2] {
    let out = client.output().unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    let id = format!("{:0>32}", String::from_utf8(out.stdout).unwrap().trim());
    let query = format!(
        "SELECT name, kind, status, service_name, pod, coalesce(attributes['text'], '') AS text FROM spans
         WHERE trace_id = '{id}' AND time > now() - interval '1 hour' ORDER BY name"
    );
    let row = |name, kind, status, text| json!({"name": name, "kind": kind, "status": status, "service_name": "shop", "pod": "shop-1", "text": text});
    assert_eq!(
        rows(sextant, None, &query),
        json!([row("checkout", "server", "unset", "café"), row("pay", "client", "error", "")])
    );
    let [root, child]: [Span; 2] = spans(sextant, &id).try_into().unwrap();
    assert_eq!((&root.parent_span_id[..], &child.parent_span_id), (&[][..], &root.span_id));
    assert!(child.events[0].name.contains("retry"), "{child:?}");
    [root, child]
}

/// Like [`send`], with an exporter of OpenTelemetry's SDK.
fn export(sextant: &Sextant, python: &str, exporter: &str, address: &str) -> [Span; 2] {
    let [root, child] = send(
        sextant,
        Command::new(python).args(["-c", include_str!("trace_ingest/send.py"), exporter, address]),
    );
    assert_eq!(child.status.as_ref().unwrap().message, "declined");
    let scopes = rows(sextant, None, "SELECT DISTINCT scope_name, scope_version FROM spans");
    assert_eq!(scopes, json!([{"scope_name": "library", "scope_version": "1.2"}]));
    [root, child]
}

/// Checks what only protocols with types and links keep.
fn check_types([root, child]: &[Span; 2]) {
    assert_eq!(value(&root.attributes, "ratio"), Some(Value::DoubleValue(0.5)));
    assert_eq!(value(&root.attributes, "cached"), Some(Value::BoolValue(true)));
    assert_eq!((&*child.events[0].name, child.links.len()), ("retry", 1));
    assert_ne!(child.links[0].trace_id, child.trace_id);
}

fn start(args: &[&str]) -> (Sextant, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    (Sextant::start(directory.path(), &[&[QUIET], args].concat(), None), directory)
}

#[sextant_testkit::needs(python = "opentelemetry.exporter.otlp.proto.grpc")]
#[test]
fn the_opentelemetry_sdk_sends_otlp() {
    let (sextant, _directory) = &start(&[]);
    for (exporter, address) in [("otlp-grpc", &sextant.otlp_grpc), ("otlp-http", &sextant.otlp_http)] {
        let spans = export(sextant, "python3", exporter, address);
        check_types(&spans);
        assert_eq!(value(&spans[0].attributes, "count"), Some(Value::IntValue(i64::MAX)));
    }
    assert_eq!(
        metric(sextant, r#"sextant_tenant_ingested_rows_total{tenant="anonymous",table="spans"}"#),
        4.0
    );
}

#[sextant_testkit::needs(python = "opentelemetry.exporter.zipkin.json", program = "python-with-protobuf3")]
#[test]
fn zipkin_exporters_send_json_and_protobuf() {
    let (sextant, _directory) = &start(&["--zipkin.listen=127.0.0.1:0"]);
    for (python, exporter, address) in [
        ("python3", "zipkin-json", &sextant.others[0]),
        ("python-with-protobuf3", "zipkin-protobuf", &sextant.otlp_http),
    ] {
        let [root, _] = export(sextant, python, exporter, address);
        assert_eq!(value(&root.attributes, "ratio"), Some(Value::StringValue("0.5".into())));
    }
}

#[sextant_testkit::needs(program = "python-with-protobuf3")]
#[test]
fn the_jaeger_exporter_sends_over_grpc() {
    let (sextant, _directory) = &start(&["--jaeger.grpc.listen=127.0.0.1:0"]);
    for address in [&sextant.others[0], &sextant.otlp_grpc] {
        check_types(&export(sextant, "python-with-protobuf3", "jaeger-grpc", address));
    }
}

#[sextant_testkit::needs(program = "node-with-jaeger")]
#[test]
fn the_jaeger_client_sends_thrift() {
    let (sextant, _directory) = &start(&["--jaeger.http.listen=127.0.0.1:0"]);
    for address in [&sextant.others[0], sextant.url.trim_start_matches("http://")] {
        check_types(&send(
            sextant,
            Command::new("node-with-jaeger").args(["-e", include_str!("trace_ingest/send.js"), address]),
        ));
    }
}

const TRACE_ID: &str = "0000000000000000000000000000abcd";

fn span(id: u64) -> serde_json::Value {
    let start = 1_700_000_000_000_000_000 + id;
    json!({"traceId": TRACE_ID, "spanId": format!("{id:016x}"), "name": id.to_string(), "startTimeUnixNano": start, "endTimeUnixNano": start + 5})
}

fn otlp(spans: &[serde_json::Value]) -> Vec<u8> {
    json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]}).to_string().into()
}

fn names(sextant: &Sextant) -> Vec<String> {
    spans(sextant, TRACE_ID).into_iter().map(|span| span.name).collect()
}

#[test]
fn resent_spans_count_once_through_flushes_and_kills() {
    let (mut sextant, directory) = start(&[]);
    let check = |sextant: &Sextant, path: &str, ids: &[u64], count: u64| {
        let body = otlp(&ids.iter().copied().map(span).collect::<Vec<_>>());
        assert_eq!(sextant.post(path, JSON, body).unwrap(), (200, "{}".to_owned()));
        assert_eq!(names(sextant), (1..=count).map(|id| id.to_string()).collect::<Vec<_>>(), "{ids:?}");
        assert_eq!(rows(sextant, None, "SELECT count(*) AS n FROM spans"), json!([{"n": count}]), "{ids:?}");
    };
    check(&sextant, "/v1/traces", &[1, 2], 2);
    check(&sextant, "/otlp/v1/traces", &[1, 2], 2);
    check(&sextant, "/api/v1/otlp/v1/traces", &[3, 2, 3], 3);
    sextant.kill();
    sextant = Sextant::start(directory.path(), &[QUIET], None);
    check(&sextant, "/v1/traces", &[1, 4], 4);
    assert_eq!(flush(&sextant, None).0, 204);
    check(&sextant, "/v1/traces", &[1, 2], 4);
    check(&sextant, "/v1/traces", &[5, 4, 1], 5);
    assert_eq!(flush(&sextant, None).0, 204);
    check(&sextant, "/v1/traces", &[5], 5);
}

#[test]
fn types_survive_a_flush() {
    let (sextant, _directory) = &start(&[]);
    let values = [
        json!({"intValue": "9007199254740993"}),
        json!({"doubleValue": "NaN"}),
        json!({"doubleValue": 1}),
        json!({"bytesValue": "AP8="}),
        json!({"stringValue": "1"}),
        json!({"arrayValue": {"values": [{"kvlistValue": {"values": [{"key": "k", "value": {"boolValue": true}}]}}]}}),
    ];
    let with_value = |(id, value)| {
        let mut span = span(id);
        (span["attributes"], span["flags"]) = (json!([{"key": "k", "value": value}]), json!(769));
        span
    };
    let body = otlp(&(1..).zip(values).map(with_value).collect::<Vec<_>>());
    assert_eq!(sextant.post("/v1/traces", JSON, body.clone()).unwrap().0, 200);
    let before = spans(sextant, TRACE_ID);
    let found: Vec<_> =
        before.iter().map(|span| format!("{:?}", value(&span.attributes, "k").unwrap())).collect();
    let scalars = [
        "IntValue(9007199254740993)",
        "DoubleValue(NaN)",
        "DoubleValue(1.0)",
        "BytesValue([0, 255])",
        "StringValue(\"1\")",
    ];
    assert_eq!(found[..5], scalars);
    assert!(found[5].contains("BoolValue(true)") && before[5].flags == 769, "{before:?}");
    assert_eq!(flush(sextant, None).0, 204);
    assert_eq!(format!("{:?}", spans(sextant, TRACE_ID)), format!("{before:?}"));
}

#[test]
fn bad_spans_are_reported_and_the_others_stored() {
    let (sextant, _directory) = &start(&[]);
    let bad = json!({"traceId": "no", "spanId": "0000000000000009", "name": "bad"});
    let (status, body) = sextant.post("/v1/traces", JSON, otlp(&[bad, span(1)])).unwrap();
    let message = "span \"bad\": the trace id is not a string of hexadecimal bytes";
    let expected = json!({"partialSuccess": {"rejectedSpans": "1", "errorMessage": message}});
    assert_eq!((status, serde_json::from_str::<serde_json::Value>(&body).unwrap()), (200, expected));

    // A shared span has the id of its client span, and is no duplicate.
    let zipkin = |id, kind| json!({"traceId": "abcd", "id": id, "name": "2", "kind": kind, "timestamp": 1_700_000_000_000_000_u64, "shared": kind == "SERVER"});
    let body = json!([zipkin("2", "CLIENT"), zipkin("no", "CLIENT"), zipkin("2", "SERVER")]).to_string();
    let (status, body) = sextant.post("/zipkin/api/v2/spans", JSON, body.into()).unwrap();
    assert!(status == 400 && body.starts_with("1 of 3 spans were rejected, 2 stored"), "{status} {body}");
    assert_eq!(names(sextant), ["1", "2", "2"]);

    assert_eq!(sextant.post("/api/v2/spans", JSON, "[]".into()).unwrap(), (202, String::new()));
    let empty_batch = vec![15, 0, 2, 12, 0, 0, 0, 0, 0];
    for (query, status) in [("", 202), ("?format=jaeger.thrift", 202), ("?format=zipkin.thrift", 400)] {
        let response =
            sextant.post(&format!("/api/traces{query}"), "application/x-thrift", empty_batch.clone());
        assert_eq!(response.unwrap().0, status, "{query}");
    }
}

#[test]
fn limits_apply_per_tenant() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let limits = "overrides: {small: {max_row_size: 1KiB, max_request_bytes: 4KiB}, slow: {table_ingestion_rate: 0.1}}";
    std::fs::write(&file, limits).unwrap();
    let (sextant, _directory) =
        &start(&["--multi-tenancy", &format!("--limits-file={}", file.path().display())]);
    let post = |tenant, path, body| ask(sextant, tenant, path, JSON, body).unwrap();
    let with_name = |bytes: usize| {
        let mut large = span(2);
        large["name"] = "n".repeat(bytes).into();
        otlp(&[span(1), large])
    };
    for (tenant, bytes, status, reason) in [
        ("small", 2000, 200, "{}"),
        ("small", 5000, 413, "max_request_bytes"),
        ("slow", 10, 200, "{}"),
        ("slow", 20, 429, "table_ingestion_rate"),
        ("other", 5000, 200, "{}"),
    ] {
        let response = post(Some(tenant), "/v1/traces", with_name(bytes));
        assert!(response.0 == status && response.1.contains(reason), "{tenant}: {response:?}");
    }
    let request =
        sextant.client.post(format!("{}/api/v2/spans", sextant.url)).header("X-Scope-OrgID", "slow");
    let response = request.body(r#"[{"traceId":"1","id":"1"}]"#).send().unwrap();
    assert!(response.status() == 429 && response.headers().contains_key("retry-after"), "{response:?}");
    assert_eq!(post(None, "/api/v2/spans", "[]".into()).0, 401);
    let longest = "SELECT max(length(name)) AS n FROM spans";
    assert_eq!(rows(sextant, Some("small"), longest), json!([{"n": 512}]));
    for (tenant, count) in [("small", 2), ("slow", 2), ("other", 2), ("none", 0)] {
        assert_eq!(rows(sextant, Some(tenant), "SELECT count(*) AS n FROM spans"), json!([{"n": count}]));
    }
}

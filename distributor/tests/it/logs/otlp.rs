//! OTLP logs over HTTP and gRPC.

use std::sync::Arc;

use bytes::Bytes;
use opentelemetry_proto::tonic::collector::logs::v1::{
    ExportLogsServiceRequest, ExportLogsServiceResponse, logs_service_client::LogsServiceClient,
};
use prost::Message;
use serde_json::{Value, json};
use sextant_distributor::otlp::{
    LogsReceiver, OtlpAnswer, OtlpHeaders, export_logs, logs_service, parts::logs_request,
};
use sextant_limits::TenantLimits;
use sextant_model::TenantId;
use sextant_shard::ShardError;
use tonic::{
    Code, Status,
    body::Body,
    codec::CompressionEncoding,
    server::NamedService,
    transport::{Server, server::TcpIncoming},
};
use tower::Service;

use super::stored::{NOW_NS, lines, plain};
use crate::send::Bench;

pub async fn export(bench: &Bench, content_type: &str, body: &[u8]) -> OtlpAnswer {
    let headers = OtlpHeaders { content_type: Some(content_type.to_owned()), content_encoding: None };
    export_logs(
        &bench.distributor,
        (&TenantId::anonymous().unrestricted()).into(),
        &headers,
        Bytes::copy_from_slice(body),
    )
    .await
}

fn text(key: &str, value: &str) -> Value {
    json!({"key": key, "value": {"stringValue": value}})
}

/// A request with everything that a record may have.
fn request() -> Value {
    let nested = json!({"key": "http", "value": {"kvlistValue": {"values": [
        {"key": "status", "value": {"intValue": "500"}},
        {"key": "headers", "value": {"arrayValue": {"values": [{"stringValue": "x"}, {"doubleValue": 0.5}]}}},
    ]}}});
    json!({"resourceLogs": [{
        "resource": {"attributes": [
            text("service.name", "shop"), text("k8s.namespace.name", "prod"), text("k8s.node.name", "n1"),
            {"key": "process.pid", "value": {"intValue": "7"}},
        ]},
        "scopeLogs": [{
            "scope": {"name": "lib", "version": "1.2", "attributes": [text("scope.kind", "s")]},
            "logRecords": [
                {
                    "timeUnixNano": (NOW_NS + 1).to_string(), "observedTimeUnixNano": (NOW_NS + 2).to_string(),
                    "severityNumber": "SEVERITY_NUMBER_ERROR2", "severityText": "Odd", "body": {"stringValue": "failed"},
                    "attributes": [nested, text("k8s.node.name", "own"), {"key": "empty"}], "flags": 1,
                    "traceId": "0AF7651916CD43DD8448EB211C80319C", "spanId": "b7ad6b7169203331", "eventName": "e",
                },
                {
                    "observedTimeUnixNano": (NOW_NS + 3).to_string(), "severityNumber": 9, "spanId": "0000000000000000",
                    "body": {"kvlistValue": {"values": [{"key": "a", "value": {"boolValue": true}}]}},
                },
            ],
        }],
    }]})
}

fn stored() -> Vec<String> {
    let stream = r#"{k8s_namespace_name="prod", namespace="prod", node="n1", service_name="shop"}"#;
    let shared = "process_pid=7 scope_kind=s scope_name=lib scope_version=1.2";
    vec![
        format!(
            "{stream} 1|failed|detected_level=error event_name=e flags=1 http_headers=[\"x\",0.5] http_status=500 k8s_node_name=own \
             observed_timestamp={} {shared} severity_number=18 severity_text=Odd span_id=b7ad6b7169203331 \
             trace_id=0af7651916cd43dd8448eb211c80319c",
            NOW_NS + 2
        ),
        format!(
            "{stream} 3|{{\"a\":true}}|detected_level=info k8s_node_name=n1 observed_timestamp={} {shared} severity_number=9",
            NOW_NS + 3
        ),
    ]
}

#[tokio::test]
async fn records_are_lines_as_loki_maps_them() {
    let encoded = logs_request(request().to_string().as_bytes()).unwrap().encode_to_vec();
    for (content_type, body) in
        [("application/json", request().to_string().into_bytes()), ("application/x-protobuf", encoded)]
    {
        let bench = Bench::new(2);
        for _ in 0..2 {
            let answer = export(&bench, content_type, &body).await;
            let nothing: &[u8] = if content_type == "application/json" { b"{}" } else { b"" };
            assert_eq!((answer.status, answer.content_type, &*answer.body), (200, content_type, nothing));
        }
        assert_eq!(lines(&bench), stored(), "{content_type}");
    }
}

#[tokio::test]
async fn text_that_is_not_utf_8_is_replaced() {
    let bench = Bench::with_limits(plain());
    let mut raw = logs_request(request().to_string().as_bytes()).unwrap().encode_to_vec();
    let at = raw.windows(6).position(|w| w == b"failed").unwrap();
    raw[at] = 0xff;
    assert!(ExportLogsServiceRequest::decode(&*raw).is_err(), "a generated decoder refuses it");
    assert_eq!(export(&bench, "application/x-protobuf", &raw).await.status, 200);
    assert!(lines(&bench)[0].contains("|\u{fffd}ailed|"));
}

#[tokio::test]
async fn what_is_rejected_is_told() {
    let bench = Bench::with_limits(TenantLimits { max_line_size: 6, truncate_long_lines: false, ..plain() });
    let answer = export(&bench, "application/json", request().to_string().as_bytes()).await;
    let body: Value = serde_json::from_slice(&answer.body).unwrap();
    assert_eq!((answer.status, &body["partialSuccess"]["rejectedLogRecords"]), (200, &json!("1")));
    assert!(body["partialSuccess"]["errorMessage"].as_str().unwrap().contains("max_line_size"));
    assert_eq!(lines(&bench).len(), 1);

    for (content_type, body, status, reason) in [
        ("application/json", &b"{"[..], 400, "malformed OTLP logs request: EOF"),
        ("application/json", br#"{"resourceLogs": 1}"#, 400, "resourceLogs: expected an array"),
        (
            "application/json",
            br#"{"resourceLogs": [{"scopeLogs": [{"logRecords": [{"severityNumber": "SEVERITY_NUMBER_X"}]}]}]}"#,
            400,
            "severityNumber: unknown name",
        ),
        ("application/x-protobuf", b"\x0a\xff", 400, "malformed OTLP logs request: cut short at byte 1"),
        ("text/plain", b"", 415, "content type"),
    ] {
        let answer = export(&bench, content_type, body).await;
        let said = String::from_utf8_lossy(&answer.body);
        assert!(answer.status == status && said.contains(reason), "{} {said}", answer.status);
    }
}

#[tokio::test]
async fn over_grpc() {
    let bench = Bench::new(1);
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = incoming.local_addr().unwrap();
    let tenant = Arc::new(|header: Option<&str>| {
        Ok(TenantId::new(header.unwrap_or("anonymous")).unwrap().unrestricted())
    });
    let service = logs_service(bench.distributor.clone(), tenant);
    tokio::spawn(Server::builder().add_service(service.clone()).serve_with_incoming(incoming));
    let mut client = LogsServiceClient::connect(format!("http://{address}"))
        .await
        .unwrap()
        .send_compressed(CompressionEncoding::Gzip)
        .accept_compressed(CompressionEncoding::Gzip);
    let request = logs_request(request().to_string().as_bytes()).unwrap();
    for _ in 0..2 {
        let response = client.export(request.clone()).await.unwrap().into_inner();
        assert_eq!(response, ExportLogsServiceResponse::default());
    }
    assert_eq!(lines(&bench), stored());

    bench.fake.fail_next(0, ShardError::Overloaded("memory bound reached".into()), false);
    let status = client.export(request.clone()).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "memory bound reached"));
    assert!(String::from_utf8_lossy(status.details()).contains("google.rpc.RetryInfo"));

    for (path, message, code, reason) in [
        ("Export", &b"\x0a\xff"[..], Code::InvalidArgument, "malformed OTLP logs request: cut short"),
        ("Import", b"", Code::Unimplemented, "only the Export method"),
    ] {
        let frame = [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat();
        let request = http::Request::post(format!("/{}/{path}", LogsReceiver::NAME))
            .header("content-type", "application/grpc")
            .body(Body::new(http_body_util::Full::new(Bytes::from(frame))))
            .unwrap();
        let response = service.clone().call(request).await.unwrap();
        let status = Status::from_header_map(response.headers()).unwrap();
        assert_eq!(status.code(), code);
        assert!(status.message().contains(reason), "{status:?}");
    }
}

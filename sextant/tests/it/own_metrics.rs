//! `/metrics`: its formats as Prometheus reads them, request durations, counters by tenant and the state of the limits file.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Write,
    net::{TcpStream, UdpSocket},
    path::Path,
};

use opentelemetry_proto::tonic::{
    collector::{
        logs::v1::{ExportLogsServiceRequest, logs_service_client::LogsServiceClient},
        metrics::v1::{ExportMetricsServiceRequest, metrics_service_client::MetricsServiceClient},
    },
    metrics::v1::{
        Gauge, Metric, NumberDataPoint, ResourceMetrics, ScopeMetrics, metric::Data,
        number_data_point::Value::AsDouble,
    },
};
use prost::Message;
use serde_json::{Value, json};
use sextant_testkit::free_port;
use tonic::{Code, transport::Endpoint};

use crate::{
    binary::{Sextant, encode, remote_write},
    clients::start_prometheus,
    ledger::{ask, eventually, metric},
    limits_file::set,
};

const JSON: &str = "application/json";
const PROTOBUF: &str = "application/x-protobuf";
/// 2100-01-01.
const FUTURE_S: i64 = 4_102_444_800;

fn start(folder: &Path, limits: &str, more: &[&str]) -> Sextant {
    let file = folder.join("limits.yaml");
    set(&file, limits);
    let limits = format!("--limits-file={}", file.display());
    Sextant::start(
        folder,
        &[&["--agent.host-metrics=false", "--multi-tenancy=true", &limits], more].concat(),
        None,
    )
}

/// Waits until the non-zero series that start with `prefix` and contain `part` are exactly the expected ones.
fn expect(sextant: &Sextant, prefix: &str, part: &str, expected: &[(&str, usize)]) {
    let expected: BTreeMap<_, _> = expected.iter().copied().collect();
    eventually(prefix, || {
        let text = sextant.get("/metrics").1;
        let series = text.lines().filter(|l| l.contains(part));
        let series = series.filter_map(|l| l.strip_prefix(prefix)?.rsplit_once(' '));
        let found: BTreeMap<&str, usize> =
            series.filter(|(_, v)| *v != "0").map(|(name, v)| (name, v.parse().unwrap())).collect();
        if found == expected { Ok(()) } else { Err(format!("{found:#?} instead of {expected:#?}")) }
    });
}

fn samples(name: &str, times_ms: &[i64]) -> Vec<u8> {
    remote_write(&[(vec![("__name__", name.to_owned())], times_ms.iter().map(|t| (*t, 1.0)).collect())])
}

fn loki(app: &str, lines: &[(i64, &str)]) -> Vec<u8> {
    let values: Vec<_> = lines.iter().map(|(s, line)| json!([format!("{s}000000000"), line])).collect();
    json!({"streams": [{"stream": {"app": app}, "values": values}]}).to_string().into()
}

fn otlp_metrics() -> Value {
    let point = json!({"timeUnixNano": "1700000000000000000", "asDouble": 1.5});
    json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": "g", "gauge": {"dataPoints": [point]}}]}]}]})
}

fn otlp_logs(line: &str) -> Value {
    let record = json!({"timeUnixNano": "1700000000000000000", "body": {"stringValue": line}});
    json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]})
}

fn grpc_request<T>(tenant: &str, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("x-scope-orgid", tenant.parse().unwrap());
    request
}

#[sextant_testkit::needs(program = "prometheus")]
#[test]
fn prometheus_reads_the_released_metrics_in_both_formats() {
    let folder = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(folder.path(), &[], None);
    assert_eq!(sextant.get("/api/v1/query?query=1").0, 200);
    let (port, target) = (free_port(), sextant.url.trim_start_matches("http://"));
    let protocols = ["OpenMetricsText1.0.0", "PrometheusText0.0.4"];
    let jobs = protocols
        .map(|p| json!({"job_name": p, "scrape_protocols": [p], "static_configs": [{"targets": [target]}]}));
    let config = json!({"global": {"scrape_interval": "1s"}, "scrape_configs": jobs}).to_string();
    let _peer = start_prometheus(folder.path(), &config, port, &[]);
    let api = |path: String, list: &str| {
        eventually(&path, || {
            let response = sextant.client.get(format!("http://127.0.0.1:{port}/api/v1/{path}")).send();
            let body = response.and_then(|r| r.text()).map_err(|e| e.to_string())?;
            let value: Value = serde_json::from_str(&body).unwrap_or_default();
            value.pointer(list).and_then(Value::as_array).filter(|l| !l.is_empty()).cloned().ok_or(body)
        })
    };
    let query = |query: String| api(format!("query?query={}", encode(&query)), "/data/result");

    // A single process without TLS has no series of these.
    let absent = [
        "sextant_shard_",
        "sextant_group_",
        "sextant_node_",
        "sextant_security_reload_success_",
        "sextant_security_cert",
    ];
    let released = include_str!("../releases/3235ff5-metrics.txt").lines();
    let released: Vec<_> = released.filter(|line| !absent.iter().any(|a| line.starts_with(a))).collect();
    for job in protocols {
        query(format!("up{{job=\"{job}\"}} == 1"));
        let series = query(format!("{{job=\"{job}\"}}"));
        let names: BTreeSet<_> = series.iter().filter_map(|s| s["metric"]["__name__"].as_str()).collect();
        let metadata =
            api(format!("targets/metadata?match_target={}", encode(&format!("{{job=\"{job}\"}}"))), "/data");
        for line in &released {
            let [name, kind, ..] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            assert!(names.contains(name), "{job}: {name}");
            let family = if job == protocols[0] { name.trim_end_matches("_total") } else { name };
            assert!(metadata.iter().any(|m| m["metric"] == family && m["type"] == kind), "{job}: {line}");
        }
        let buckets =
            format!("sextant_http_request_duration_seconds_bucket{{job=\"{job}\",route=\"/api/v1/query\"}}");
        query(format!("histogram_quantile(0.5, {buckets}) > 0"));
    }
}

#[test]
fn the_accept_header_selects_the_format() {
    let folder = tempfile::tempdir().unwrap();
    let sextant = start(folder.path(), "{}", &[]);
    for (accept, is_open) in [
        ("*/*", false),
        ("text/plain", false),
        ("application/openmetrics-text;q=0", false),
        ("application/openmetrics-text; q=0.4, text/plain", false),
        ("application/openmetrics-text", true),
        ("application/openmetrics-text;version=1.0.0;q=0.6,text/plain;version=0.0.4;q=0.3,*/*;q=0.2", true),
    ] {
        let request = sextant.client.get(format!("{}/metrics", sextant.url)).header("Accept", accept);
        let response = request.send().unwrap();
        let kind =
            if is_open { "application/openmetrics-text; version=1.0.0" } else { "text/plain; version=0.0.4" };
        assert_eq!(response.headers()["content-type"], format!("{kind}; charset=utf-8"), "{accept}");
        assert!(response.content_length().is_some());
        let text = response.text().unwrap();
        assert_eq!(text.find("# EOF\n"), is_open.then(|| text.len() - 6), "{accept}");
    }
}

#[test]
fn durations_are_labelled_by_route_template() {
    let folder = tempfile::tempdir().unwrap();
    let sextant = start(folder.path(), "{}", &[]);
    for (method, path) in [
        ("GET", "/api/v1/label/a/values"),
        ("GET", "/api/v1/label/b/values"),
        ("GET", "/prometheus/api/v1/query?query=("),
        ("GET", "/loki/api/v1/labels"),
        ("GET", "/federate"),
        ("GET", "/prometheus/federate"),
        ("GET", "/a"),
        ("GET", "/a/b/c/d"),
        ("GET", "/api/v1/a"),
        ("GET", "/prometheus/a"),
        ("BREW", "/healthz"),
    ] {
        let request = sextant.client.request(method.parse().unwrap(), format!("{}{path}", sextant.url));
        request.header("X-Scope-OrgID", "a").send().unwrap().text().unwrap();
    }
    let count = "sextant_http_request_duration_seconds_count";
    let api = [
        (r#"{route="/api/v1/label/{name}/values",method="GET",status="200"}"#, 2),
        (r#"{route="/prometheus/api/v1/query",method="GET",status="400"}"#, 1),
        (r#"{route="/loki/api/v1/labels",method="GET",status="200"}"#, 1),
    ];
    expect(&sextant, count, "/api/", &api);
    let federation = [
        (r#"{route="/federate",method="GET",status="200"}"#, 1),
        (r#"{route="/prometheus/federate",method="GET",status="200"}"#, 1),
    ];
    expect(&sextant, count, "federate", &federation);
    let other = [
        (r#"{route="other",method="GET",status="404"}"#, 4),
        (r#"{route="/healthz",method="other",status="405"}"#, 1),
    ];
    expect(&sextant, count, "other", &other);

    // The client disconnects while the server waits for the body.
    let mut upload = TcpStream::connect(sextant.url.trim_start_matches("http://")).unwrap();
    upload
        .write_all(b"POST /api/v1/push HTTP/1.1\r\nhost: x\r\nx-scope-orgid: a\r\ncontent-length: 9\r\n\r\n")
        .unwrap();
    drop(upload);
    eventually("the abandoned request counts", || {
        let text = sextant.get("/metrics").1;
        text.contains(&format!("{count}{{route=\"/api/v1/push\"")).then_some(()).ok_or(text)
    });
}

#[test]
fn every_write_protocol_counts_for_its_tenant() {
    let (folder, port) = (tempfile::tempdir().unwrap(), free_port());
    let syslog = ["tcp", "udp"].map(|kind| format!("--syslog.{kind}.listen=127.0.0.1:{port}"));
    let sextant = start(folder.path(), "{}", &["--syslog.tenant=syslog", &syslog[0], &syslog[1]]);
    let check = |tenant: &str, rows: &str, count: usize, bytes: usize| {
        let label = format!("{{tenant=\"{tenant}\"");
        let names = [format!("ingested_{rows}_total{label}}}"), format!("received_bytes_total{label}}}")];
        let signal = if rows == "samples" { "metrics" } else { "logs" };
        let late = format!("late_rows_total{label},signal=\"{signal}\"}}");
        let mut expected = vec![(names[0].as_str(), count), (names[1].as_str(), bytes)];
        // Only their rows have no time, and the others' are years old.
        if !["bulk", "jsonline"].contains(&tenant) {
            expected.push((late.as_str(), count));
        }
        expect(&sextant, "sextant_tenant_", &label, &expected);
    };
    for (tenant, path, kind, body, rows, count) in [
        ("rw", "/api/v1/push", PROTOBUF, samples("m", &[1, 2, 3]), "samples", 3),
        ("otlp-metrics", "/v1/metrics", JSON, otlp_metrics().to_string().into(), "samples", 1),
        ("otlp-logs", "/v1/logs", JSON, otlp_logs("x").to_string().into(), "lines", 1),
        (
            "loki",
            "/loki/api/v1/push",
            JSON,
            loki("a", &[(1_700_000_000, "x"), (1_700_000_001, "y")]),
            "lines",
            2,
        ),
        ("bulk", "/logs/_bulk", JSON, "{\"index\":{}}\n{\"message\":\"x\"}\n".into(), "lines", 1),
        ("jsonline", "/insert/jsonline", JSON, "{\"_msg\":\"x\"}\n{\"_msg\":\"y\"}\n".into(), "lines", 2),
    ] {
        let response = ask(&sextant, Some(tenant), path, kind, body.clone()).unwrap();
        assert!(response.0 < 300, "{tenant}: {response:?}");
        check(tenant, rows, count, body.len());
    }

    let message = b"<13>1 2023-11-14T22:13:20Z h app - - - x\n";
    TcpStream::connect(("127.0.0.1", port)).unwrap().write_all(message).unwrap();
    UdpSocket::bind("127.0.0.1:0").unwrap().send_to(message, ("127.0.0.1", port)).unwrap();
    check("syslog", "lines", 2, 2 * message.len());

    let point = NumberDataPoint { time_unix_nano: 1 << 60, value: Some(AsDouble(1.5)), ..Default::default() };
    let data = Some(Data::Gauge(Gauge { data_points: vec![point] }));
    let metrics = vec![Metric { name: "g".into(), data, ..Default::default() }];
    let scope_metrics = vec![ScopeMetrics { metrics, ..Default::default() }];
    let resource_metrics = vec![ResourceMetrics { scope_metrics, ..Default::default() }];
    let metrics = ExportMetricsServiceRequest { resource_metrics };
    let logs = ExportLogsServiceRequest::default();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let endpoint = Endpoint::from_shared(format!("http://{}", sextant.otlp_grpc)).unwrap();
        let channel = endpoint.connect().await.unwrap();
        MetricsServiceClient::new(channel.clone())
            .export(grpc_request("grpc", metrics.clone()))
            .await
            .unwrap();
        let status = LogsServiceClient::new(channel).export(logs).await.unwrap_err();
        assert_eq!(status.code(), Code::Unauthenticated, "no tenant");
    });
    // A gRPC message has a prefix of five bytes.
    check("grpc", "samples", 1, metrics.encoded_len() + 5);
    let calls = [
        (r#"metrics.v1.MetricsService",method="Export",code="Ok"}"#, 1),
        (r#"logs.v1.LogsService",method="Export",code="Unauthenticated"}"#, 1),
    ];
    let prefix = "sextant_grpc_request_duration_seconds_count{service=\"opentelemetry.proto.collector.";
    expect(&sextant, prefix, "", &calls);
}

#[test]
fn rejections_count_by_tenant_and_reason() {
    let folder = tempfile::tempdir().unwrap();
    let limits = "
defaults: {max_active_series: 1, out_of_order_window: 1m, reject_future_samples: 1h, max_label_value_length: 10,
           max_streams: 1, max_line_size: 5, truncate_long_lines: false, reject_future_lines: 1h, max_request_bytes: 1000}
overrides: {slow: {ingestion_rate: 0.001, ingestion_burst: 2, log_ingestion_rate: 0.001, log_ingestion_burst: 2}}
";
    let sextant = start(folder.path(), limits, &["--ingester.shards=1"]);
    let (push, loki_push, now_s) = ("/api/v1/push", "/loki/api/v1/push", 1_700_000_000);
    let now_ms = sextant_model::clock::now_ms();
    for (tenant, path, kind, body) in [
        ("a", push, PROTOBUF, samples("m", &[now_ms, FUTURE_S * 1000])),
        ("a", push, PROTOBUF, samples("m", &[1, 2])),
        ("a", push, PROTOBUF, samples("second", &[now_ms, now_ms + 1, now_ms + 2])),
        ("a", push, PROTOBUF, samples("a_name_that_is_too_long", &[1, 2, 3, 4])),
        ("a", push, PROTOBUF, b"\xff\xff".to_vec()),
        ("a", "/v1/metrics", "text/html", b"x".to_vec()),
        ("a", "/v1/logs", JSON, vec![b' '; 2000]),
        (
            "a",
            loki_push,
            JSON,
            loki("x", &[(now_s, "ok"), (now_s, "too long"), (FUTURE_S, "a"), (FUTURE_S, "b")]),
        ),
        ("a", loki_push, JSON, loki("second", &[(now_s, "a"), (now_s, "b"), (now_s, "c")])),
        ("a", "/insert/jsonline", JSON, b"not JSON\n".to_vec()),
        ("slow", push, PROTOBUF, samples("m", &[now_ms, now_ms + 1])),
        ("slow", push, PROTOBUF, samples("m", &[now_ms + 2, now_ms + 3])),
        ("slow", loki_push, JSON, loki("x", &[(now_s, "ab")])),
        ("slow", loki_push, JSON, loki("x", &[(now_s, "cd")])),
    ] {
        ask(&sextant, Some(tenant), path, kind, body).unwrap();
    }
    let rejected = [
        (r#"samples_total{tenant="a",reason="too_new"}"#, 1),
        (r#"samples_total{tenant="a",reason="too_old"}"#, 2),
        (r#"samples_total{tenant="a",reason="series_limit"}"#, 3),
        (r#"samples_total{tenant="a",reason="invalid_labels"}"#, 4),
        (r#"requests_total{tenant="a",reason="invalid"}"#, 2),
        (r#"requests_total{tenant="a",reason="too_large"}"#, 1),
        (r#"lines_total{tenant="a",reason="too_large"}"#, 1),
        (r#"lines_total{tenant="a",reason="too_new"}"#, 2),
        (r#"lines_total{tenant="a",reason="stream_limit"}"#, 3),
        (r#"lines_total{tenant="a",reason="invalid"}"#, 1),
        (r#"samples_total{tenant="slow",reason="rate_limit"}"#, 2),
        (r#"lines_total{tenant="slow",reason="rate_limit"}"#, 1),
        (r#"requests_total{tenant="slow",reason="rate_limit"}"#, 2),
    ];
    expect(&sextant, "sextant_tenant_rejected_", "", &rejected);
    let stored = [(r#"samples_total{tenant="a"}"#, 1), (r#"lines_total{tenant="a"}"#, 1)];
    expect(&sextant, "sextant_tenant_ingested_", "\"a\"", &stored);
}

#[test]
fn a_rejected_limits_file_shows_until_it_is_repaired() {
    let folder = tempfile::tempdir().unwrap();
    let (sextant, file) = (start(folder.path(), "{}", &[]), folder.path().join("limits.yaml"));
    assert!(metric(&sextant, "sextant_limits_last_reload_success_timestamp_seconds") > 1e9);
    let becomes = |expected: f64| {
        eventually("the gauge changes", || match metric(&sextant, "sextant_limits_last_reload_successful") {
            value if value == expected => Ok(()),
            value => Err(value.to_string()),
        });
    };
    becomes(1.0);
    std::fs::remove_file(&file).unwrap();
    becomes(0.0);
    set(&file, "{}");
    becomes(1.0);
    set(&file, "defaults: {unknown: 1}");
    becomes(0.0);
    set(&file, "defaults: {max_streams: 1}");
    becomes(1.0);
}

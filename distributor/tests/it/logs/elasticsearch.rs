//! Elasticsearch's API as shippers use it.

use http::Method;
use serde_json::{Value, json};
use sextant_distributor::LogAnswer;
use sextant_limits::TenantLimits;
use sextant_model::TenantId;
use sextant_shard::ShardError;

use super::stored::{NOW_NS, headers, lines, plain};
use crate::send::Bench;

pub async fn call(bench: &Bench, method: &str, url: &str, body: &str) -> LogAnswer {
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let method: Method = method.parse().unwrap();
    let headers = headers(&[("content-type", "application/x-ndjson")]);
    let body = body.to_owned().into();
    let answer = bench
        .distributor
        .elasticsearch((&TenantId::anonymous().unrestricted()).into(), &method, path, query, &headers, body)
        .await;
    assert!(answer.headers.contains(&("X-Elastic-Product", "Elasticsearch".into())));
    answer
}

pub fn parsed(answer: &LogAnswer) -> Value {
    serde_json::from_str(&answer.body).unwrap()
}

#[tokio::test]
async fn documents_of_every_shipper() {
    let now = "2023-11-14T22:13:20.000000001Z";
    let table = [
        // Fluent Bit with its Kubernetes filter.
        (
            "/_bulk",
            json!({"create": {"_index": "fluent-bit", "_type": "_doc"}}),
            json!({"@timestamp": now, "log": "hello\n", "stream": "stderr", "kubernetes": {
                "pod_name": "p", "namespace_name": "n", "container_name": "c", "host": "h", "labels": {"app": "a"}}}),
            r#"{app="a", container="c", host="h", index="fluent-bit", namespace="n", node="h", pod="p"} 1|hello|stream=stderr"#,
        ),
        // Filebeat.
        (
            "/_bulk?filter_path=errors",
            json!({"create": {"_index": "filebeat-8.19.0-2023.11.14"}}),
            json!({"@timestamp": now, "message": "hi", "log": {"offset": 5, "file": {"path": "/x"}}, "host": {"name": "h"},
                "service": {"name": "s"}, "agent": {"type": "filebeat"}}),
            r#"{host="h", index="filebeat", service_name="s"} 1|hi|agent_type=filebeat log_file_path=/x log_offset=5"#,
        ),
        // Vector.
        (
            "/logs-x/_bulk",
            json!({"index": {}}),
            json!({"timestamp": now, "message": "v", "host": "h", "tags": ["a", 1], "none": null}),
            r#"{host="h", index="logs-x"} 1|v|tags=["a",1]"#,
        ),
        // rsyslog's own template.
        (
            "/_bulk",
            json!({"index": {"_index": "system", "_type": "events"}}),
            json!({"message": " up", "fromhost": "h", "facility": "user", "timereported": now, "timegenerated": "x"}),
            r#"{host="h", index="system"} 1| up|facility=user timegenerated=x"#,
        ),
        // OpenTelemetry's exporter.
        (
            "/_bulk",
            json!({"create": {"_index": "logs-generic.otel-default"}}),
            json!({"@timestamp": "1700000000000.000001", "body": {"text": "paid"}, "severity_text": "INFO",
                "resource": {"attributes": {"service.name": "s", "k8s.pod.name": "p"}}}),
            r#"{index="logs-generic.otel-default", pod="p", service_name="s"} 1|paid|severity_text=INFO"#,
        ),
        // journald, by Fluent Bit.
        (
            "/_bulk",
            json!({"create": {"_index": "j"}}),
            json!({"@timestamp": now, "MESSAGE": "m", "_HOSTNAME": "h", "SYSLOG_IDENTIFIER": "sshd", "_PID": "7"}),
            r#"{app="sshd", host="h", index="j"} 1|m|_PID=7"#,
        ),
        // VictoriaLogs' parameters.
        (
            "/_bulk?_msg_field=text&_time_field=at&_stream_fields=unit",
            json!({"index": {"_index": "i"}}),
            json!({"at": now, "text": "t", "unit": "u", "message": "m"}),
            r#"{index="i", unit="u"} 1|t|message=m"#,
        ),
        // A document without a message is stored whole as the line.
        (
            "/_bulk",
            json!({"index": {"_index": "i"}}),
            json!({"time": now, "a": {"b": 1}}),
            r#"{index="i"} 1|{"a":{"b":1},"time":"2023-11-14T22:13:20.000000001Z"}|"#,
        ),
    ];
    for (url, action, document, expected) in table {
        for method in ["POST", "PUT"] {
            let bench = Bench::with_limits(plain());
            let answer = call(&bench, method, url, &format!("{action}\n{document}\n")).await;
            let body = parsed(&answer);
            let item = body["items"][0].as_object().unwrap().values().next().unwrap();
            assert_eq!((answer.status, &body["errors"], &item["status"]), (200, &json!(false), &json!(201)));
            assert_eq!(lines(&bench), [expected]);
        }
    }
}

#[tokio::test]
async fn each_item_has_its_own_status() {
    let bench = Bench::with_limits(TenantLimits { max_line_size: 5, truncate_long_lines: false, ..plain() });
    let t = NOW_NS / 1_000_000;
    let body = format!(
        "{{\"create\":{{\"_index\":\"a\"}}}}\n{{\"time\":{t},\"message\":\"one\",\"host\":\"1\"}}\n\
         {{\"create\":{{\"_index\":\"a\"}}}}\n{{\"time\":{t},\"message\":\"longer\"}}\n\
         {{\"delete\":{{\"_index\":\"a\",\"_id\":\"1\"}}}}\n\
         {{\"update\":{{\"_index\":\"a\",\"_id\":\"1\"}}}}\n{{\"doc\":{{}}}}\n\
         {{\"index\":{{\"_index\":\"b\"}}}}\nnot json\n\
         {{\"create\":{{\"_index\":\"a\"}}}}\n{{\"time\":{t},\"message\":\"two\",\"host\":\"2\"}}"
    );
    let answer = call(&bench, "POST", "/_bulk", &body).await;
    let said = parsed(&answer);
    assert_eq!((answer.status, &said["errors"]), (200, &json!(true)));
    let items: Vec<(String, u64, String)> = said["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| {
            let (action, item) = item.as_object().unwrap().iter().next().unwrap();
            let reason = item["error"]["reason"].as_str().unwrap_or_default();
            (
                format!("{action} {}", item["_index"].as_str().unwrap()),
                item["status"].as_u64().unwrap(),
                reason.to_owned(),
            )
        })
        .collect();
    let expected = [
        ("create a", 201, ""),
        ("create a", 400, "max_line_size"),
        ("delete a", 400, "delete is not supported"),
        ("update a", 400, "update is not supported"),
        ("index b", 400, "failed to parse document"),
        ("create a", 201, ""),
    ];
    assert_eq!(items.len(), expected.len());
    for ((action, status, reason), expected) in items.iter().zip(expected) {
        assert!(
            (action.as_str(), *status) == (expected.0, expected.1) && reason.contains(expected.2),
            "{items:?}"
        );
    }
    assert_eq!(lines(&bench), [r#"{host="1", index="a"} 0|one|"#, r#"{host="2", index="a"} 0|two|"#]);
}

#[tokio::test]
async fn refused_streams_and_failures() {
    let bench = Bench::with(1, Default::default(), TenantLimits { max_streams: 1, ..plain() });
    let t = NOW_NS / 1_000_000;
    let document = |host: &str| {
        format!("{{\"create\":{{\"_index\":\"a\"}}}}\n{{\"time\":{t},\"msg\":\"x\",\"host\":\"{host}\"}}\n")
    };
    let said = parsed(&call(&bench, "POST", "/_bulk", &(document("1") + &document("2"))).await);
    assert_eq!(
        (&said["items"][0]["create"]["status"], &said["items"][1]["create"]["status"]),
        (&json!(201), &json!(400))
    );
    assert_eq!(said["items"][1]["create"]["error"]["type"], "illegal_argument_exception");
    bench.fake.fail_next(0, ShardError::Overloaded("memory bound reached".into()), false);
    let answer = call(&bench, "POST", "/_bulk", &document("1")).await;
    assert_eq!((answer.status, &parsed(&answer)["error"]["reason"]), (503, &json!("memory bound reached")));
    assert!(answer.headers.contains(&("Retry-After", "1".into())));
}

#[tokio::test]
async fn single_documents() {
    let bench = Bench::with_limits(plain());
    for (method, url) in [("POST", "/a/_doc"), ("PUT", "/a/_create/7"), ("POST", "/a/events")] {
        let answer =
            call(&bench, method, url, r#"{"@timestamp":"2023-11-14T22:13:20Z","message":"x"}"#).await;
        assert_eq!((answer.status, &parsed(&answer)["result"]), (201, &json!("created")), "{url}");
    }
    assert_eq!(lines(&bench), [r#"{index="a"} 0|x|"#; 3]);
    assert_eq!(call(&bench, "POST", "/a/_doc", "[]").await.status, 400);
}

#[tokio::test]
async fn questions_that_shippers_ask_first() {
    let bench = Bench::new(1);
    for (method, url, status, pointer, expected) in [
        ("GET", "/", 200, "/version/number", json!("8.19.0")),
        ("GET", "", 200, "/tagline", json!("You Know, for Search")),
        ("GET", "/_license", 200, "/license/status", json!("active")),
        ("GET", "/_xpack", 200, "/features/ilm/enabled", json!(false)),
        ("GET", "/_cluster/health", 200, "/status", json!("green")),
        ("GET", "/_nodes/http", 200, "/nodes", json!({})),
        ("GET", "/_index_template/x", 200, "/index_templates/0/name", json!("x")),
        ("PUT", "/_index_template/x", 200, "/acknowledged", json!(true)),
        ("GET", "/_template/x", 200, "/x", json!({})),
        ("GET", "/_ilm/policy/x", 200, "/x/version", json!(1)),
        ("PUT", "/_ilm/policy/x", 200, "/acknowledged", json!(true)),
        ("PUT", "/_ingest/pipeline/x", 200, "/acknowledged", json!(true)),
        ("GET", "/_ingest/pipeline/x", 200, "/x", json!({})),
        ("GET", "/_data_stream/x", 200, "/data_streams/0/name", json!("x")),
        ("PUT", "/_data_stream/x", 200, "/acknowledged", json!(true)),
        ("POST", "/_monitoring/bulk", 200, "/errors", json!(false)),
        ("GET", "/x/_search", 404, "/status", json!(404)),
        ("POST", "/x/_search", 404, "/status", json!(404)),
        ("PUT", "/x", 200, "/acknowledged", json!(true)),
    ] {
        let answer = call(&bench, method, url, "").await;
        assert_eq!(answer.status, status, "{method} {url}");
        assert_eq!(parsed(&answer).pointer(pointer), Some(&expected), "{method} {url}: {}", answer.body);
    }
    for url in ["/", "/_index_template/x", "/_cat/health", "/x"] {
        let answer = call(&bench, "HEAD", url, "").await;
        assert_eq!((answer.status, answer.body.as_str()), (200, ""));
    }
    assert_eq!(bench.fake.lock().appends, 0);
}

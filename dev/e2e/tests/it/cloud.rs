//! The logs of managed control planes: formats, credentials, replies, retries and crashes.

mod oidc;
pub mod records;

use std::fs;

use serde_json::{Value, json};
use sextant_e2e::Process;
use tempfile::TempDir;

use self::records::*;

/// The status is 0 if there is no response.
fn post(backend: &Process, route: &str, headers: &[(&str, &str)], body: impl Into<Vec<u8>>) -> (u16, Value) {
    let client =
        reqwest::blocking::Client::builder().no_proxy().tls_built_in_root_certs(false).build().unwrap();
    let request =
        client.post(format!("{}/api/v1/cloud/{route}", backend.url)).header("accept-encoding", "gzip");
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let Ok(response) = request.body(body.into()).send() else { return (0, Value::Null) };
    if route.starts_with("firehose") {
        assert_eq!(response.headers()["content-type"], "application/json");
        assert!(response.headers().contains_key("content-length"));
    }
    (response.status().as_u16(), serde_json::from_slice(&response.bytes().unwrap()).unwrap_or_default())
}

/// Sorted, with the columns joined by spaces.
fn rows(backend: &Process, columns: &str, from: &str) -> Vec<String> {
    let rows =
        backend.api().sql(&format!("SELECT concat_ws(' ', {columns}) AS r FROM {from} ORDER BY 1")).unwrap();
    rows.iter().map(|row| row["r"].as_str().unwrap().to_owned()).collect()
}

/// The same few records in each form, among bad ones. Each request comes with the number of rejections that it reports.
fn deliveries() -> Vec<(&'static str, String, Option<u64>)> {
    let event = audit("eve").to_string();
    let long = audit("cy").to_string().replace("cart", "long");
    let cut = format!(r#"{},"responseObject":{{"hunter2[Truncated...]"#, &long[..long.len() - 1]);
    let batch = firehose(&[
        gzip(
            json!({"messageType": "CONTROL_MESSAGE", "logEvents": [{"id": "", "timestamp": TIME_MS, "message": "health"}]}),
        ),
        gzip("cut short")[..12].into(),
        Vec::new(),
        gzip(cloudwatch("kube-apiserver-audit-1", &[&cut, &event])),
        format!(
            "{}{}",
            cloudwatch("kube-scheduler-1", &["twice", "twice"]),
            cloudwatch("authenticator-1", &["é"])
        )
        .into(),
        "bare\n".into(),
    ]);
    let entry = gke_audit("apps/v1/namespaces/shop/deployments/cart", 0);
    let line = log_entry("jsonPayload", &json!({"message": "bound", "pid": "1"}));
    let (record, guard) =
        (diagnostic("kube-audit", audit("ann").to_string()), diagnostic("guard", "denied\n"));
    let row = json!({
        "_ResourceId": AKS.to_lowercase(), "AuditId": "ann", "Stage": "ResponseComplete", "Verb": "patch", "UserAgent": "kubectl/v1",
        "User": r#"{"username": "ann"}"#, "ObjectRef": audit("")["objectRef"], "RequestObject": patch(), "ResponseStatus": {"code": 200},
        "RequestReceivedTime": TIME, "StageReceivedTime": TIME,
    });
    vec![
        ("firehose", batch.to_string(), None),
        ("pubsub", wrapped(&entry).to_string(), Some(0)),
        ("pubsub", entry.to_string(), Some(0)),
        ("pubsub", wrapped(&line).to_string(), Some(0)),
        ("pubsub", line.to_string(), Some(0)),
        ("pubsub", wrapped(entry.to_string().trim_end_matches('}')).to_string(), Some(1)),
        ("pubsub", json!({"message": {"data": "!"}}).to_string(), Some(1)),
        (
            "azure",
            json!({"records": [7, record, diagnostic("kube-audit", "{hunter2"), guard]}).to_string(),
            Some(2),
        ),
        (
            "azure",
            format!("\u{feff}{{\"cut\":\r\n{guard}\r\n{}\r\n", diagnostic("kube-audit-admin", audit("ann"))),
            Some(1),
        ),
        ("azure", format!("{:#}", json!([json!({"records": [guard]}).to_string(), row])), Some(0)),
    ]
}

#[test]
fn records_are_stored_once_across_a_crash_and_a_flush() {
    let mut backend = Process::backend(&["--agent.host-metrics=false", "--agent.redact.names=motto"]);
    for cluster in ["aks", "eks", "gke"] {
        let id = json!({"api_version": "apps/v1", "kind": "Deployment", "namespace": "shop", "name": "cart", "uid": "u"});
        let version = json!({"time": TIME_MS * 1_000_000, "id": id, "action": "created", "resource_version": "1", "object": "{}"});
        backend
            .api()
            .post(
                "/api/v1/kubernetes/upload",
                &json!({"cluster": cluster, "versions": [version]}).to_string(),
            )
            .unwrap();
    }
    backend.start_with_fault("distributor.cloud_lines=abort");
    backend.wait_until_ready();
    assert_eq!(post(&backend, "firehose", &[], deliveries().remove(0).1).0, 0);
    for encoding in ["identity", "gzip"] {
        backend.start();
        backend.wait_until_ready();
        for (route, body, rejected) in deliveries() {
            let bytes = if encoding == "gzip" { gzip(&body) } else { body.clone().into() };
            let (status, reply) = post(&backend, route, &[("content-encoding", encoding)], bytes);
            assert_eq!((status, reply["rejected"].as_u64()), (200, rejected), "{body}: {reply}");
            assert!(!reply.to_string().contains("hunter2"));
        }
        assert_eq!(rows(&backend, "cluster, audit_user", "resources"), ["aks ann", "eks eve", "gke gus"]);
        assert_eq!(rows(&backend, "username", "audit_writes"), ["ann", "cy", "eve", "gus"]);
        assert_eq!(
            rows(
                &backend,
                "labels['cluster'], labels['component'], line",
                "logs WHERE labels['job'] != 'kubernetes-audit'"
            ),
            [
                "aks guard denied",
                "bare",
                "eks authenticator é",
                "eks kube-scheduler twice",
                "eks kube-scheduler twice",
                "gke kube-scheduler bound"
            ]
        );
        let events = rows(
            &backend,
            "line",
            "logs WHERE labels['job'] = 'kubernetes-audit' AND labels['namespace'] = 'shop'",
        );
        assert_eq!(
            Vec::from_iter(events.iter().map(|line| line.matches("[redacted]").count())),
            [2; 4],
            "{events:?}"
        );
        backend.api().flush();
    }
    assert!(!backend.log().contains("hunter2"));
}

#[test]
fn a_containers_lines_have_its_place() {
    let backend = Process::backend(&[]);
    let labels =
        json!({"cluster_name": "eu", "namespace_name": "shop", "pod_name": "p", "container_name": "c"});
    let google = json!({"textPayload": "paid", "resource": {"labels": labels}, "labels": {"compute.googleapis.com/resource_name": "n"}});
    let azure = json!({"_ResourceId": "/managedClusters/eu", "PodNamespace": "shop", "PodName": "p", "ContainerName": "c",
        "Computer": "n", "LogMessage": "paid"});
    let line = json!({"log": "paid", "kubernetes": {"namespace_name": "shop", "pod_name": "p", "container_name": "c", "host": "n"}});
    let amazon = json!({"logGroup": "/aws/containerinsights/eu/application", "logEvents": [{"id": "1", "message": line.to_string()}]});
    for (route, body) in
        [("pubsub", google), ("azure", azure), ("firehose", firehose(&[amazon.to_string().into()]))]
    {
        assert_eq!(post(&backend, route, &[], body.to_string()).0, 200);
    }
    assert_eq!(rows(&backend, "cluster, namespace, pod, container, node", "logs"), ["eu shop p c n"; 3]);
}

#[test]
fn gke_entries_name_the_object_of_a_successful_write() {
    let backend = Process::backend(&[]);
    let mut dry_run = gke_audit("core/v1/nodes/dry", 0);
    dry_run["labels"] = json!({"command.gke.io/dryRun": "All"});
    let names = [
        "apps/v1/namespaces/a/deployments/b/scale",
        "core/v1/namespaces/a",
        "core/v1/namespaces/a/secrets/s",
        "core/v1/nodes/n",
        "readyz",
    ];
    for entry in names
        .map(|name| gke_audit(name, 0))
        .into_iter()
        .chain([dry_run, gke_audit("core/v1/nodes/denied", 7)])
    {
        assert_eq!(post(&backend, "pubsub?cluster=eu", &[], entry.to_string()).1["rejected"], 0);
    }
    assert_eq!(
        rows(
            &backend,
            "cluster, concat_ws('/', api_group, resource, namespace, name, subresource)",
            "audit_writes"
        ),
        ["eu /namespaces//a/", "eu /nodes//n/", "eu /secrets/a/s/", "eu apps/deployments/a/b/scale"]
    );
    assert_eq!(rows(&backend, "line LIKE '%requestObject%'", "logs WHERE line LIKE '%secrets%'"), ["false"]);
}

#[test]
fn a_batch_beyond_the_burst_is_stored_whole_and_then_paid_for() {
    let dir = TempDir::new().unwrap();
    let limits = dir.path().join("limits.yaml");
    fs::write(&limits, "defaults: {log_ingestion_rate: 1, log_ingestion_burst: 5500000}").unwrap();
    let backend = Process::backend(&["--limits-file", limits.to_str().unwrap()]);
    let line = "x".repeat(100_000);
    let mut records =
        Vec::from_iter((0..6).map(|n| gzip(cloudwatch(&format!("kube-apiserver-{n}"), &[&*line; 10]))));
    records.insert(5, gzip(&line).repeat(90));
    let attributes = [(
        "x-amz-firehose-common-attributes",
        r#"{"commonAttributes": {"cluster": "eu", "lbl_env": "prod", "a b": "c"}}"#,
    )];
    assert_eq!(post(&backend, "firehose", &attributes, firehose(&records).to_string()).0, 200);
    assert_eq!(
        rows(&backend, "labels['cluster'], labels['env'], metadata['a_b']", "logs"),
        ["eu prod c"; 60]
    );
    assert_eq!(post(&backend, "firehose", &[], firehose(&["more".into()]).to_string()).0, 429);
}

#[test]
fn the_provider_keeps_lines_beyond_the_stream_limit() {
    let dir = TempDir::new().unwrap();
    let limits = dir.path().join("limits.yaml");
    fs::write(&limits, "defaults: {max_streams: 1}").unwrap();
    let backend = Process::backend(&["--limits-file", limits.to_str().unwrap(), "--ingester.shards=1"]);
    for (stream, status) in [("kube-apiserver-1", 200), ("kube-scheduler-1", 429)] {
        let body = firehose(&[gzip(cloudwatch(stream, &["line"]))]).to_string();
        assert_eq!(post(&backend, "firehose", &[], body).0, status);
    }
}

#[test]
fn credentials_are_checked_and_firehose_can_read_every_reply() {
    const WRITER: &str = "the+token-of-the-writer";
    const READER: &str = "the+token-of-the-reader";
    let dir = TempDir::new().unwrap();
    let credentials = [(WRITER, "write"), (READER, "read")].map(|(token, right)| {
        fs::write(dir.path().join(right), token).unwrap();
        json!({"name": right, "user": right, "token_file": right, "tenants": ["a", "b"], "rights": [right]})
    });
    let auth = dir.path().join("auth.yaml");
    fs::write(&auth, json!({"credentials": credentials}).to_string()).unwrap();
    let backend = Process::backend(&[
        "--multi-tenancy",
        "--auth.file",
        auth.to_str().unwrap(),
        "--distributor.max-request-bytes=1MiB",
    ]);
    let valid = &*firehose(&["line".into()]).to_string();
    for (key, tenant, body, expected) in [
        (WRITER, "a", valid, 200),
        (&format!("write:{WRITER}"), "b", valid, 200),
        ("", "a", valid, 401),
        ("wrong", "a", valid, 401),
        (WRITER, "", valid, 401),
        (READER, "a", valid, 403),
        (WRITER, "c", valid, 403),
        (WRITER, "a|b", valid, 400),
        (WRITER, "a", "{", 400),
        (WRITER, "a", &" ".repeat(2 << 20), 413),
    ] {
        let attributes = json!({"commonAttributes": {"tenant": tenant}}).to_string();
        let headers = [
            ("x-amz-firehose-access-key", key),
            ("x-amz-firehose-request-id", "r1"),
            ("x-amz-firehose-common-attributes", &attributes),
        ];
        let (status, reply) = post(&backend, "firehose", &headers, body);
        assert_eq!(
            (status, reply["requestId"].as_str(), reply["timestamp"].is_u64()),
            (expected, Some("r1"), true),
            "{reply}"
        );
        assert_eq!(reply["errorMessage"].as_str().is_some_and(|text| !text.is_empty()), expected != 200);
        let status = |route| post(&backend, &format!("{route}?token={key}&tenant={tenant}"), &[], body).0;
        assert_eq!([status("azure"), status("pubsub")], [expected, if body == "{" { 200 } else { expected }]);
    }
    for (header, token) in [(WRITER, "unknown"), ("unknown", WRITER), (WRITER, READER)] {
        let (path, bearer) = (format!("pubsub?token={token}&tenant=a"), format!("Bearer {header}"));
        assert_eq!(post(&backend, &path, &[("authorization", &bearer)], valid).0, 200, "{header} {token}");
    }
    assert!(backend.api().get("/api/v1/labels", &[("token", READER)]).unwrap_err().contains("401"));
    assert!(!backend.log().contains("token-of-the"));
}

//! The routes about workloads, when requests are invalid and reads fail. The tests of the binary compare them with a model.

use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch, StringArray};
use serde_json::{Value, json};
use sextant_kubernetes::{Action, FieldChange, Version, text};

use crate::{
    api::get_path,
    fake::{Fake, pod, version},
};

fn running(failing: &'static [&'static str]) -> Fake {
    Fake { has_running_pod: true, failing, ..Fake::default() }
}

#[tokio::test]
async fn a_failed_read_is_reported_and_never_looks_healthy() {
    for (path, row) in [("/workloads", "/data/workloads/0"), ("/workload?workload=web", "/data")] {
        let (_, whole) = get_path(running(&[]), path).await;
        assert_eq!((text(&whole, &format!("{row}/health")), &whole["warnings"]), ("healthy", &json!(null)));
        for failing in [&["alerts"], &["rows"]] {
            let (status, partial) = get_path(running(failing), path).await;
            assert_eq!((status, text(&partial, &format!("{row}/health"))), (200, "unknown"), "{partial}");
            assert!(text(&partial, "/warnings/0").contains("too many"), "{partial}");
        }
        assert_eq!(get_path(running(&["series"]), path).await.0, 422);
    }
}

/// The health of `web` and its first problem at a second, during an incident with these alerts.
async fn during_incident(cause: &str, alerts: &Value, second: i64) -> [String; 2] {
    let column = |text: &str| Arc::new(StringArray::from(vec![text])) as ArrayRef;
    let columns = [
        ("cause_object", column(cause)),
        ("alertname", column(text(alerts, "/0/labels/alertname"))),
        ("severity", column(text(alerts, "/0/labels/severity"))),
        ("alerts", column(&alerts.to_string())),
    ];
    let fake = Fake { incidents: Some(RecordBatch::try_from_iter(columns).unwrap()), ..running(&[]) };
    let (_, body) = get_path(fake, &format!("/workloads?start=0&end={second}")).await;
    ["health", "problems/0/text"].map(|field| text(&body, &format!("/data/workloads/0/{field}")).to_owned())
}

#[tokio::test]
async fn a_cause_is_as_bad_as_the_worst_alert_that_is_still_active() {
    let start = "1970-01-01T00:10:00Z";
    let alerts = json!([
        {"labels": {"alertname": "Down", "severity": "critical"}, "start": start, "end": "1970-01-01T00:20:00Z"},
        {"labels": {"alertname": "Slow", "severity": "warning"}, "start": start},
    ]);
    assert_eq!(during_incident("Pod n0/web", &alerts, 900).await, ["critical", "likely cause of Down"]);
    assert_eq!(during_incident("Pod n0/web", &alerts, 1500).await, ["degraded", "likely cause of Slow"]);
}

#[tokio::test]
async fn severities_mean_what_they_do_in_incidents() {
    for (name, value, expected) in [
        ("severity", "page", "critical"),
        ("severity", "Critical", "critical"),
        ("severity", "p1", "critical"),
        ("sloth_severity", "page", "critical"),
        ("severity", "error", "degraded"),
        ("severity", "unheard-of", "degraded"),
        ("severity", "Info", "healthy"),
        ("alertname", "Watchdog", "healthy"),
    ] {
        for (cause, pod) in [("", "web"), ("Pod n0/web", "other")] {
            let mut labels = json!({"alertname": "Down", "namespace": "n0", "pod": pod});
            labels[name] = json!(value);
            let alerts = json!([{"labels": labels, "start": "1970-01-01T00:10:00Z"}]);
            assert_eq!(during_incident(cause, &alerts, 900).await[0], expected, "{labels}");
        }
    }
}

#[tokio::test]
async fn an_unknown_name_is_not_healthy() {
    let (status, body) = get_path(running(&[]), "/workload?name=a%22%7D%27(/b").await;
    assert_eq!(
        (status, &body["data"]["known"], text(&body, "/data/health")),
        (200, &json!(false), "unknown")
    );
    assert_eq!(text(&body, "/data/selectors/logs"), r#"{service_name="a\"}'(/b"}"#);
}

#[tokio::test]
async fn bad_parameters_are_named() {
    for (path, cause) in [
        ("/workloads?workload=web".to_owned(), "workload"),
        ("/workloads?usage=maybe".to_owned(), "usage"),
        ("/workloads?start=10&end=5".to_owned(), "start"),
        ("/workloads?start=0".to_owned(), "92 days"),
        ("/workloads?pod=a&pod=b".to_owned(), "only once"),
        (format!("/workloads?cluster={}", "a".repeat(513)), "512 bytes"),
        ("/workload".to_owned(), "required"),
        ("/workload?workload=a&name=b".to_owned(), "cannot be given with"),
        ("/workload/endpoints?workload=node/a".to_owned(), "no workload"),
        (format!("/calls?{}", "around=a&".repeat(51)), "50 times"),
        ("/calls?connections=maybe".to_owned(), "connections"),
        ("/errors?workload=web&end=5&trend_start=6".to_owned(), "trend_start"),
    ] {
        let (status, body) = get_path(running(&[]), &path).await;
        assert!(status == 400 && text(&body, "/error").contains(cause), "{path}: {body}");
    }
}

/// The Deployment `web` gets another image at the second 3000, and is restarted at 3300.
fn released_twice(can_pull: bool) -> Fake {
    let owned = |mut object: Value, kind: &str, name: &str| {
        let uid = format!("{kind}/n0/{name}");
        object["metadata"]["ownerReferences"] =
            json!([{"kind": kind, "name": name, "uid": uid, "controller": true}]);
        object
    };
    let mut pod = owned(pod("n0"), "ReplicaSet", "web-5d4f8b7c9d");
    pod["metadata"]["name"] = json!("web-5d4f8b7c9d-x2x7b");
    pod["metadata"]["creationTimestamp"] = json!("1970-01-01T00:50:01Z");
    pod["metadata"]["labels"] = json!({"pod-template-hash": "5d4f8b7c9d"});
    pod["status"]["containerStatuses"][0]["image"] = json!("web:2");
    if can_pull {
        pod["status"] = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
    }
    let controller = |kind: &str, name: &str| {
        json!({"kind": kind, "metadata": {"namespace": "n0", "name": name, "creationTimestamp": "1970-01-01T00:00:00Z"},
            "spec": {"replicas": 1, "template": {"spec": pod["spec"]}}})
    };
    let deployment = controller("Deployment", "web");
    let replicas = owned(controller("ReplicaSet", "web-5d4f8b7c9d"), "Deployment", "web");
    let edit = |seconds: i64, path: &str, old: &str, new: &str| Version {
        time: seconds * 1_000_000_000,
        action: Action::Updated,
        workload: "web".to_owned(),
        diff: vec![FieldChange { path: format!("spec.template.{path}"), old: json!(old), new: json!(new) }],
        ..version(deployment.clone())
    };
    let versions = vec![
        edit(3000, "spec.containers[name=app].image", "web:1", "web:2"),
        edit(3300, r#"metadata.annotations["kubectl.kubernetes.io/restartedAt"]"#, "then", "now"),
    ];
    Fake { objects: vec![deployment, replicas, pod], versions, ..Fake::default() }
}

#[tokio::test]
async fn a_harmless_release_is_not_blamed_for_an_earlier_one() {
    for (can_pull, release, verdict) in
        [(false, 3000, "this_release"), (false, 3300, "elsewhere"), (true, 3000, ""), (true, 3300, "")]
    {
        let path = format!("/releases?workload=web&start=0&end=4000&release={release}");
        let (status, body) = get_path(released_twice(can_pull), &path).await;
        let (_, found) = get_path(released_twice(can_pull), "/diagnosis?namespace=n0&at=3900").await;
        assert_eq!((status, text(&body, "/data/cause/verdict")), (200, verdict), "{path}: {body}\n{found}");
        assert_eq!(text(&body, "/data/cause/summary").contains("web:2"), !can_pull, "{path}: {body}");
    }
}

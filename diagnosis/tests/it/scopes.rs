//! What a caller who may read only the namespace `n0` learns of the rest.

use std::sync::Arc;

use serde_json::{Value, json};
use sextant_model::ScopedTenant;

use crate::{
    api::{each, get},
    fake::{Fake, pod},
};

/// The response to the scoped caller, and that of a server with only their objects.
async fn both(whole: Fake, query: &str) -> (Value, Value) {
    let own = Vec::from_iter(whole.objects.iter().filter(|o| o["metadata"]["namespace"] == "n0").cloned());
    let part = |part_of| Fake { objects: own.clone(), part_of, ..Fake::default() };
    let origin = (ScopedTenant::from_qualified("a{eu/n0}").unwrap(), Arc::new(whole).reader_of());
    let query = format!("{query}&at=600&snapshot=true");
    (get(part(Some(origin)), &query).await.1, get(part(None), &query).await.1)
}

fn cluster(objects: &[Value]) -> Fake {
    Fake { objects: objects.to_vec(), ..Fake::default() }
}

fn broken_node(name: &str) -> Value {
    json!({"kind": "Node", "metadata": {"name": name, "creationTimestamp": "1969-01-01T00:00:00Z"},
        "status": {"conditions": [{"type": "Ready", "status": "False", "message": "hidden"}]}})
}

#[tokio::test]
async fn a_failed_node_is_named_without_details_and_its_victim_is_not_blamed() {
    let mut crashing = pod("n0");
    crashing["status"]["containerStatuses"][0] =
        json!({"restartCount": 4, "state": {"terminated": {"exitCode": 1}}});
    for query in ["cluster=eu", "namespace=n0", "namespace=n0&workload=po/web"] {
        let (scoped, alone) =
            both(cluster(&[crashing.clone(), pod("hidden"), broken_node("a")]), query).await;
        assert_eq!(each(&scoped, "/data/findings", "/category"), ["outside_scope", "crash"]);
        let findings = &scoped["data"]["findings"];
        assert_eq!(findings[0]["affected"], json!([{"kind": "Pod", "namespace": "n0", "name": "web"}]));
        assert_eq!([&findings[0]["confidence"], &findings[1]["confidence"]], [0.7, 0.5]);
        assert!(alone["data"]["findings"][0]["confidence"].as_f64() > Some(0.7));
        assert_eq!(findings[0]["object"], json!({"kind": "Node", "namespace": "", "name": "a"}));
        assert!(!scoped.to_string().contains("hidden"), "{scoped}");
    }
}

#[tokio::test]
async fn a_fault_that_the_cause_outside_cannot_explain_stands() {
    let (scoped, alone) = both(cluster(&[pod("n0"), broken_node("a")]), "namespace=n0").await;
    assert_eq!(each(&scoped, "/data/findings", "/category"), ["outside_scope", "image"]);
    assert_eq!(scoped["data"]["findings"][1], alone["data"]["findings"][0]);
}

#[tokio::test]
async fn the_control_plane_is_outside() {
    let mut ignored = pod("n0");
    (ignored["spec"]["nodeName"], ignored["status"]) = (Value::Null, json!({"phase": "Pending"}));
    let (scoped, alone) = both(cluster(&[ignored]), "namespace=n0").await;
    assert_eq!(each(&alone, "/data/findings", "/category"), ["control_plane"]);
    assert_eq!(each(&scoped, "/data/findings", "/category"), ["outside_scope"]);
}

#[tokio::test]
async fn unrelated_incidents_and_subjects_outside_leave_no_trace() {
    for (node, query, findings) in [
        ("b", "cluster=eu", &["image"][..]),
        ("b", "namespace=n0", &["image"]),
        ("a", "namespace=hidden", &[]),
        ("a", "cluster=eu&namespace=hidden&workload=web", &[]),
        ("a", "cluster=eu&workload=node/a", &[]),
    ] {
        let (scoped, alone) = both(cluster(&[pod("n0"), pod("hidden"), broken_node(node)]), query).await;
        assert_eq!(each(&scoped, "/data/findings", "/category"), findings, "{query}");
        assert_eq!(scoped, alone, "{query}");
    }
}

#[tokio::test]
async fn a_failed_read_outside_is_reported_without_its_error() {
    let (scoped, mut alone) =
        both(Fake { failing: &["objects"], ..cluster(&[pod("n0")]) }, "namespace=n0").await;
    assert_eq!(scoped["warnings"], json!(["cannot fully check whether a cause lies outside your scope"]));
    alone["data"]["clusters"][0]["status"] = "partial".into();
    assert_eq!(scoped["data"], alone["data"]);
}

#[tokio::test]
async fn without_objects_other_clusters_stay_unread() {
    let slow = || Fake { slow_since: Some(7200 * 1_000_000_000), ..Fake::default() };
    let whole = Arc::new(slow());
    let reader_of = whole.clone().reader_of();
    let widened = Arc::new(move |tenants: Vec<ScopedTenant>| {
        assert_eq!(tenants[0].qualified(), "a{eu/}");
        reader_of(tenants)
    });
    let tenant = ScopedTenant::from_qualified("a{eu/n0,us/n1}").unwrap();
    let scoped = get(Fake { part_of: Some((tenant, widened)), ..slow() }, "namespace=n0&at=7800").await;
    assert_eq!(scoped, get(slow(), "namespace=n0&at=7800").await);
    assert!(!whole.reads.lock().is_empty());
}

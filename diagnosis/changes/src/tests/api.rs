//! The HTTP routes.

use std::sync::Arc;

use axum::{
    Extension,
    body::{Body, to_bytes},
    http::Request,
};
use serde_json::{Value, json};
use sextant_model::{ErrorClass, TenantId};
use sextant_server::Tenants;
use tower::ServiceExt;

use super::history::{Fake, LONG_AGO};
use crate::QueryError;

fn shop() -> Fake {
    let mut fake = Fake { cluster: "eu", manager: "kubectl", ..Fake::default() };
    fake.app("shop", "web", "node-1", json!({}));
    fake.write(LONG_AGO, "ConfigMap/shop/old", json!({}));
    fake.write(-20, "ConfigMap/shop/old", Value::Null);
    fake.write(-10, "Deployment/shop/web", json!({"spec": {"replicas": 0}}));
    fake.write(-5, "ConfigMap/shop/new", json!({}));
    fake
}

async fn get(uri: &str) -> (u16, Value) {
    get_from(shop(), uri).await
}

async fn get_from(fake: Fake, uri: &str) -> (u16, Value) {
    let fake = Arc::new(fake);
    let router = crate::routes(Arc::new(move |_| fake.clone()))
        .layer(Extension(Tenants(vec![TenantId::anonymous().unrestricted()])));
    let response = router.oneshot(Request::get(uri).body(Body::empty()).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    (status, serde_json::from_slice(&to_bytes(response.into_body(), usize::MAX).await.unwrap()).unwrap())
}

async fn column(uri: &str, name: &str) -> Value {
    get(uri).await.1["data"].as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

#[tokio::test]
async fn changes_and_history_are_served() {
    let (_, body) =
        get("/changes?around=2023-11-14T23:13:20+01:00&window=1m&cluster=eu&namespace=&limit=1").await;
    let first = &body["data"][0];
    assert_eq!(
        [&body["status"], &first["time"], &first["actor"]],
        ["success", "2023-11-14T22:13:10Z", "kubectl"]
    );
    assert_eq!(first["diff"], json!([{"path": "spec.replicas", "old": 2, "new": 0}]));
    assert!(body["warnings"][0].as_str().unwrap().contains("first 1 results"));
    assert_eq!(column("/changes?around=1700000000&window=7", "name").await, json!(["new"]));
    assert_eq!(column("/changes?around=1700000000&cluster=us", "name").await, json!([]));
    assert_eq!(get("/changes?around=-9000000000&window=290y").await.0, 200);

    let (_, annotations) = get("/changes/annotations?from=1699999985000&to=1699999992000").await;
    let text = "Deployment web: scaled from 2 to 0 (by kubectl)";
    assert_eq!(
        annotations,
        json!([{"time": 1_699_999_990_000_i64, "title": "Deployment web", "text": text, "tags": ["scale", "eu", "shop"]}])
    );

    assert_eq!(
        column("/resources?kind=ConfigMap&kind=Service&time=1699999970", "name").await,
        json!(["old", "web"])
    );
    assert_eq!(column("/resources?kind=Deployment", "object").await[0]["spec"]["replicas"], 0);
    let range = "start=1699999970&end=1700000000";
    assert_eq!(
        column(&format!("/resources/history?{range}"), "action").await,
        json!(["deleted", "updated", "created"])
    );
    assert_eq!(
        column(&format!("/resources/diff?{range}"), "action").await,
        json!(["created", "deleted", "updated"])
    );
}

#[tokio::test]
async fn changes_are_ranked_even_if_traces_cannot_be_read() {
    let uri = "/changes?around=1700000000&namespace=shop";
    let calls_error = Some(QueryError { class: ErrorClass::Unavailable, message: "too many spans".into() });
    let (status, body) = get_from(Fake { calls_error, ..shop() }, uri).await;
    assert_eq!((status, &body["data"]), (200, &get(uri).await.1["data"]));
    assert_eq!(body["warnings"], json!(["ranked without the calls in traces: too many spans"]));
}

#[tokio::test]
async fn bad_parameters_are_named() {
    for (uri, name) in [
        ("/changes?namesapce=a", "namesapce"),
        ("/changes?around=yesterday", "around"),
        ("/changes?around=1700000000000", "around"),
        ("/changes?window=-5", "window"),
        ("/changes?limit=0", "limit"),
        ("/changes?workload=a/", "workload"),
        ("/changes?cluster=a&cluster=b", "cluster"),
        ("/resources?limit=10001", "limit"),
        ("/resources/diff?start=2&end=1", "start"),
    ] {
        let (status, body) = get(uri).await;
        assert!(
            status == 400 && body["error"].as_str().unwrap().contains(&format!("{name:?}")),
            "{uri}: {body}"
        );
    }
}

#[tokio::test]
async fn a_busy_cluster_leaves_room_for_the_changes_of_another() {
    let mut fake = Fake { cluster: "quiet", manager: "kubectl", ..Fake::default() };
    fake.write(-3000, "ConfigMap/shop/early", json!({}));
    fake.cluster = "busy";
    for n in 0..30 {
        fake.write(n - 40, &format!("ConfigMap/team-{n}/late-{n}"), json!({}));
    }
    let (_, body) = get_from(fake, "/changes?around=1700000000&limit=6").await;
    assert_eq!([&body["data"][4]["cluster"], &body["data"][5]["cluster"]], ["busy", "quiet"]);
    assert!(body["warnings"].to_string().contains("20 most relevant namespaces"), "{body}");
}

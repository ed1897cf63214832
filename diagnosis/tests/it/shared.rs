//! Which requests share a diagnosis.

use std::{sync::Arc, time::Duration};

use axum::{body::Body, http::Request};
use futures::future::join_all;
use sextant_diagnosis::{Claim, Turns};
use sextant_model::{ScopedTenant, TenantId};
use sextant_server::Tenants;
use tokio::time::{sleep, timeout};
use tower::ServiceExt;

use crate::fake::Fake;

async fn get(routes: &axum::Router, tenant: &str, query: String) {
    assert_eq!(status(routes, tenant, query).await, 200);
}

async fn status(routes: &axum::Router, tenant: &str, query: String) -> u16 {
    let request = Request::get(format!("/diagnosis?{query}"))
        .extension(Tenants(vec![ScopedTenant::from_qualified(tenant).unwrap()]));
    routes.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap().status().as_u16()
}

fn reads(fake: &Fake, names: &[&str]) -> usize {
    fake.reads.lock().iter().filter(|read| names.contains(read)).count()
}

#[tokio::test(start_paused = true)]
async fn only_equal_requests_of_one_tenant_and_scope_that_allow_it_share_a_result() {
    let fake = Arc::new(Fake::with_namespaces(1));
    let routes = sextant_diagnosis::routes(fake.clone().reader_of());
    for (tenant, query, diagnoses) in [
        ("a", "max_age=30s", 1),
        ("a", "max_age=30s", 0),
        ("b", "max_age=30s", 1),
        ("a{eu/n0}", "max_age=30s", 1),
        ("a{eu/n1}", "max_age=30s", 1),
        ("a", "max_age=30s&at=600", 1),
        ("a", "max_age=30s&workload=web", 1),
        ("a", "max_age=2s", 1),
        ("a", "", 5),
    ] {
        fake.reads.lock().clear();
        join_all((0..5).map(|_| get(&routes, tenant, format!("cluster=eu&{query}")))).await;
        assert_eq!(reads(&fake, &["calls"]), diagnoses, "{tenant} {query}");
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn shared_diagnoses_take_two_query_slots() {
    let hanging = &["series", "lines"];
    let fake = Arc::new(Fake { hanging, ..Fake::with_namespaces(1) });
    let routes = sextant_diagnosis::routes(fake.clone().reader_of());
    let all = join_all((0..10).map(|cluster| get(&routes, "a", format!("cluster={cluster}&max_age=30s"))));
    assert!(timeout(Duration::from_secs(1), all).await.is_err());
    assert_eq!(reads(&fake, hanging), 2);
}

#[tokio::test(start_paused = true)]
async fn teams_share_the_diagnosis_beyond_their_scopes() {
    let whole = Arc::new(Fake::with_namespaces(1));
    let reader_of = whole.clone().reader_of();
    let routes = sextant_diagnosis::routes(Arc::new(move |tenants: Vec<ScopedTenant>| {
        Arc::new(Fake { part_of: Some((tenants[0].clone(), reader_of.clone())), ..Fake::with_namespaces(1) })
    }));
    for (tenant, query, diagnoses) in [
        ("a", "max_age=30s", 1),
        ("b", "max_age=30s", 1),
        ("a", "max_age=30s&at=600", 1),
        ("a", "max_age=30s&namespace=n0", 1),
        ("a", "max_age=2s", 1),
        ("a", "", 5),
    ] {
        whole.reads.lock().clear();
        let teams = Vec::from_iter((0..5).map(|team| format!("{tenant}{{eu/n0,eu/team{team}}}")));
        join_all(teams.iter().map(|team| get(&routes, team, format!("cluster=eu&{query}")))).await;
        assert_eq!(reads(&whole, &["calls"]), diagnoses, "{tenant} {query}");
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn slow_diagnoses_delay_no_other_tenant_and_their_own_only_until_its_timeout() {
    let routes = sextant_diagnosis::routes(Arc::new(|tenants: Vec<ScopedTenant>| {
        let hanging: &[_] = if tenants[0].as_str() == "slow" { &["series", "lines"] } else { &[] };
        Arc::new(Fake { hanging, ..Fake::with_namespaces(1) })
    }));
    let slow =
        join_all((0..10).map(|n| get(&routes, "slow", format!("cluster={n}&max_age=30s&timeout=10m"))));
    let others = async {
        sleep(Duration::from_secs(1)).await;
        for (tenant, seconds, expected) in [("other", 1, 200), ("slow", 25, 503), ("slow{eu/n0}", 25, 503)] {
            let equal =
                join_all((0..3).map(|_| status(&routes, tenant, "cluster=eu&max_age=30s".to_owned())));
            assert_eq!(timeout(Duration::from_secs(seconds), equal).await.unwrap(), [expected; 3]);
        }
    };
    tokio::select! {
        _ = slow => panic!("they should hang"),
        () = others => {}
    }
}

#[tokio::test(start_paused = true)]
async fn tenants_take_turns() {
    let (turns, order) = (Turns::new(1), parking_lot::Mutex::new(String::new()));
    join_all(["a", "a", "a", "a", "b", "b", "b", "c"].map(async |tenant| {
        let _turn = turns.take(Claim::of(&[TenantId::new(tenant).unwrap().unrestricted()])).await;
        order.lock().push_str(tenant);
        sleep(Duration::from_secs(1)).await;
    }))
    .await;
    assert_eq!(*order.lock(), "aabcabab");
}

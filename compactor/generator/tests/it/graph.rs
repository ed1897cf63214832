//! The service graph: places, reasons, probes, sidecars and late errors.

use object_store::ObjectStoreExt;
use opentelemetry_proto::tonic::trace::v1::{
    Status,
    span::SpanKind::{Client, Server},
};
use serde_json::json;
use sextant_limits::TenantLimits;
use sextant_tables::{attributes::Value, spans::PART_FLAGS};

use crate::{
    rounds::{CALLS, REQUESTS, checkpoints, sums, with},
    world::{START_MS, Sent, World, span},
};

const FAILED: &str = "traces_service_graph_request_failed_total";
const ERRORS: &str = "traces_service_graph_request_errors_total";

fn failed(mut sent: Sent, message: &str) -> Sent {
    sent.1.status = Some(Status { code: 2, message: message.to_owned() });
    sent
}

/// Counts each group in a round of a new process, and then the calls that wait.
async fn counted(rounds: impl IntoIterator<Item = &[Sent]>, pause_ms: i64) -> World {
    let mut world = World::new(1, TenantLimits::default());
    for rows in rounds {
        rows.chunks(1).for_each(|row| world.send(row));
        world.run(&mut world.generator(), pause_ms).await;
    }
    world.run(&mut world.generator(), 20_000).await;
    world
}

#[tokio::test]
async fn both_ends_have_their_place_and_a_failure_has_its_reason() {
    let call = |trace, key, value| with(span("web/prod/eu", Client, trace, 1, 0), key, Value::String(value));
    let all = [
        span("web/test/eu", Client, 1, 1, 0),
        span("cart/test/eu", Server, 1, 2, 1),
        failed(call(2, "http.status_code", "502"), "upstream: connection refused"),
        span("cart/prod/us", Server, 2, 2, 1),
        failed(call(3, "http.url", "http://me:secret@cart.prod:80/a"), "[Errno 111] Connection refused"),
        failed(call(4, "peer.service", "cart"), "context deadline exceeded"),
        call(5, "db.system", "redis"),
        call(6, "peer.service", "api.example.com"),
        failed(span("auth/shared/eu", Server, 7, 1, 0), "connection refused"),
        call(8, "peer.service", "auth"),
    ];
    for per_round in [1, all.len()] {
        let world = counted(all.chunks(per_round), 1_000).await;
        let by = ["client_cluster", "client_namespace", "server", "server_cluster", "server_namespace"];
        let expected = [
            ("eu test cart eu test", 1.0),
            ("eu prod cart us prod", 1.0),
            ("eu prod cart eu prod", 2.0),
            ("eu prod redis eu prod", 1.0),
            ("eu prod api.example.com - -", 1.0),
            ("- - auth eu shared", 1.0),
            ("eu prod auth eu shared", 1.0),
        ];
        assert_eq!(world.sum_by(REQUESTS, &by), sums(&expected));
        let reasons = ["cart 502", "cart connection_refused", "cart timeout", "auth error"];
        assert_eq!(world.sum_by(ERRORS, &["server", "reason"]), sums(&reasons.map(|key| (key, 1.0))));
    }
}

#[tokio::test]
async fn probes_and_hops_within_a_pod_are_no_requests() {
    let pod = |kind, trace, id| span("cart/prod/eu/cart-0", kind, trace, id, id - 1);
    let all = [
        with(pod(Server, 1, 1), "user_agent.original", Value::String("kube-probe/1.34")),
        // The application's span arrives before its sidecar's, and then after them.
        pod(Server, 2, 3),
        pod(Client, 2, 2),
        pod(Server, 2, 1),
        pod(Server, 3, 1),
        pod(Client, 3, 2),
        pod(Server, 3, 3),
        pod(Client, 3, 4),
        span("cart/prod/eu/cart-1", Server, 3, 5, 4),
    ];
    for per_round in [1, all.len()] {
        let world = counted(all.chunks(per_round), 1_000).await;
        assert_eq!(world.sum_by(CALLS, &["span_kind"])["SPAN_KIND_SERVER"], 3.0);
        assert_eq!(world.sum_by(REQUESTS, &["client"]), sums(&[("user", 2.0), ("cart", 1.0)]));
        assert_eq!(world.sum_by("traces_spanmetrics_probes_total", &["namespace"]), sums(&[("prod", 1.0)]));
    }
}

#[tokio::test]
async fn an_error_in_a_part_fails_its_edge_once_whenever_it_arrives() {
    let part = |whole: &Sent| {
        let mut part = failed(whole.clone(), "");
        part.1.flags = PART_FLAGS;
        part
    };
    let (client, server) = (span("web", Client, 1, 1, 0), span("cart", Server, 1, 2, 1));
    let [query, call] =
        ["db.name", "peer.service"].map(|key| with(client.clone(), key, Value::String("cart")));
    let mut unnamed = part(&server);
    (unnamed.1.name, unnamed.1.kind) = Default::default();
    for mut all in [
        vec![client.clone(), part(&client), server.clone()],
        vec![client.clone(), server.clone(), unnamed],
        vec![part(&client), part(&server), client, server],
        vec![part(&query), part(&query), query],
        vec![part(&call), span("other", Client, 2, 1, 0), call.clone()],
        vec![part(&call), call, span("other", Client, 2, 1, 0)],
    ] {
        for _ in 0..all.len() {
            let world = counted(all.chunks(1), 11_000).await;
            assert_eq!([REQUESTS, FAILED, ERRORS].map(|name| world.sum(name)), [1.0; 3], "{all:?}");
            all.rotate_left(1);
        }
    }
}

#[tokio::test]
async fn released_totals_continue() {
    let mut world = World::new(1, TenantLimits::default());
    world.has_store = false;
    let released = format!(
        r#"{{"time_ms":{START_MS},"cursors":{{}},"spans":[],"edges":[{{"labels":["user","web","virtual_node"],"start_ms":1,
        "updated_ms":{START_MS},"count":7,"failed":1,"histograms":[{{"counts":[6,0,0,0,0,0,0,0,1,0,0,0,0,0,0],"sum_ns":9}}]}}]}}"#
    );
    let (store, path) =
        (world.manifests.store().clone(), format!("tenants/anonymous/span_metrics/{:020}.json.zst", 1));
    store.put(&path.into(), zstd::encode_all(released.as_bytes(), 1).unwrap().into()).await.unwrap();
    for trace in [1, 2] {
        world.send(&[span("web", Server, trace, 1, 0), span("web/prod", Server, trace, 2, 0)]);
        world.run(&mut world.generator(), 1_000).await;
    }
    assert_eq!(world.sum_by(REQUESTS, &["server_namespace"]), sums(&[("-", 9.0), ("prod", 2.0)]));
    let buckets = world.sum_by("traces_service_graph_request_client_seconds_bucket", &["le"]);
    assert_eq!(
        ["0.00625", "0.0125", "0.05", "0.1", "+Inf"].map(|le| buckets[le]),
        [0.0, 4.0, 4.0, 10.0, 11.0]
    );

    // Each edge is stored once, in a field that 0.5.0 reads, and the released one keeps its set.
    world.send(&[span("new", Server, 3, 1, 0)]);
    world.run(&mut world.generator(), 1_000).await;
    let newest = store.get(&checkpoints(&world).await.into_iter().max().unwrap()).await.unwrap();
    let json = zstd::decode_all(&*newest.bytes().await.unwrap()).unwrap();
    let stored: serde_json::Value = serde_json::from_slice(&json).unwrap();
    let edges = stored["edges"].as_array().unwrap().iter().map(|edge| json!([edge["labels"], edge["count"]]));
    assert_eq!(
        Vec::from_iter(edges),
        [
            json!([["user", "web", "virtual_node"], 9]),
            json!([["user", "web", "virtual_node", "", "", "", "prod"], 2]),
            json!([["user", "new", "virtual_node", "", "", "", ""], 1]),
        ]
    );
}

#[tokio::test]
async fn totals_that_were_stored_in_separate_fields_continue() {
    let mut world = World::new(1, TenantLimits::default());
    world.has_store = false;
    let send = |world: &World, trace| world.send(&[span("web/prod////shop-web", Server, trace, 1, 0)]);
    send(&world, 1);
    world.run(&mut world.generator(), 1_000).await;
    let (store, path) =
        (world.manifests.store().clone(), checkpoints(&world).await.into_iter().max().unwrap());
    let json = zstd::decode_all(&*store.get(&path).await.unwrap().bytes().await.unwrap()).unwrap();
    let mut stored: serde_json::Value = serde_json::from_slice(&json).unwrap();
    // 0.5.0 stores them here.
    for (field, released) in [("edges", "placed_edges"), ("spans", "spans_with_dimensions")] {
        stored[released] = std::mem::replace(&mut stored[field], json!([]));
    }
    store.put(&path, zstd::encode_all(stored.to_string().as_bytes(), 1).unwrap().into()).await.unwrap();
    for trace in [2, 3] {
        send(&world, trace);
        world.run(&mut world.generator(), 1_000).await;
    }
    assert_eq!(world.sum_by(REQUESTS, &["server_namespace"]), sums(&[("prod", 3.0)]));
    assert_eq!(world.sum_by(CALLS, &["workload"]), sums(&[("shop-web", 3.0)]));
}

#[tokio::test]
async fn a_server_adds_no_edge_that_the_agent_of_its_client_has_counted() {
    let text = |sent, key, value| with(sent, key, Value::String(value));
    let mark = |sent, key| with(sent, key, Value::Bool(true));
    let call = |trace, address| {
        let counted = mark(span("nginx", Client, trace, 9, 1), "sextant.metrics.counted");
        text(text(counted, "peer.service", "cart"), "sextant.edge.source", address)
    };
    let served =
        |trace, parent, address| text(span("cart", Server, trace, 2, parent), "net.peer.ip", address);
    let all = [
        // Through a proxy, with and without its span.
        mark(call(1, "10.0.0.1"), "sextant.edge.forwarded"),
        span("web", Client, 1, 1, 0),
        span("cart", Server, 1, 2, 1),
        span("web", Client, 2, 1, 0),
        served(2, 1, "10.0.0.1"),
        // Without a `traceparent`, before and after the client's span.
        served(3, 0, "10.0.0.2"),
        call(4, "10.0.0.2"),
        served(5, 0, "::ffff:10.0.0.2"),
        // No agent has counted these.
        served(6, 0, "10.0.0.3"),
        span("job", Client, 7, 1, 0),
        served(7, 1, "10.0.0.2"),
    ];
    for per_round in [1, all.len()] {
        let world = counted(all.chunks(per_round), 1_000).await;
        assert_eq!(
            world.sum_by(REQUESTS, &["client", "server"]),
            sums(&[("user cart", 1.0), ("job cart", 1.0)])
        );
        assert_eq!(world.sum_by(CALLS, &["service"])["cart"], 6.0);
    }
}

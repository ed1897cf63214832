//! Arguments, bounds and the transport, against canned responses. `dev/e2e` runs the official client against a real backend.

mod compact;
mod detail;

use std::{convert::Infallible, future::pending, sync::Arc};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::Request,
    http::StatusCode,
    response::Response,
};
use futures::{StreamExt, stream};
use serde_json::{Value, json};
use sextant_kubernetes::{items, text};
use sextant_model::Labels;
use sextant_storage_logs::LinePatterns;
use tower::ServiceExt;

use crate::{call::Call, detail::Detail, fuzz_response, output::BYTES_MAX};

fn routes(api: Router, is_open: bool, detail: Detail) -> Router {
    let pattern_of = |line: &str| LinePatterns::default().of(&Labels::empty(), 0, line).to_owned();
    crate::serve(api, is_open, 1 << 20, detail, pattern_of)
}

async fn post(routes: Router, header: (&str, &str), tool: &str, arguments: Value) -> Response {
    let body = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": tool, "arguments": arguments}});
    let request = Request::post("/api/mcp")
        .header("host", "sextant.example.org")
        .header("accept", "application/json, text/event-stream")
        .header("content-type", "application/json")
        .header(header.0, header.1);
    routes.oneshot(request.body(Body::from(body.to_string())).unwrap()).await.unwrap()
}

async fn call(api: Router, tool: &str, arguments: Value) -> Result<Value, String> {
    call_server(routes(api, true, Detail::Compact), tool, arguments).await
}

async fn call_server(server: Router, tool: &str, arguments: Value) -> Result<Value, String> {
    let response = post(server, ("x-scope-orgid", "a{eu/shop}"), tool, arguments).await;
    let body: Value =
        serde_json::from_slice(&to_bytes(response.into_body(), usize::MAX).await.unwrap()).unwrap();
    let content = text(&body, "/result/content/0/text");
    assert!((1..=BYTES_MAX).contains(&content.len()), "{body}");
    if body["result"]["isError"] == true {
        Err(content.to_owned())
    } else {
        Ok(serde_json::from_str(content).unwrap())
    }
}

fn returning(body: &Value) -> Router {
    Router::new().fallback(body.to_string())
}

#[tokio::test]
async fn bad_arguments_are_named() {
    for (tool, arguments, cause) in [
        ("sql", json!({}), "\"query\" is required"),
        ("sql", json!({"query": ["a"]}), "must be a string"),
        ("sql", json!({"query": "a", "tenant": "b"}), "unknown argument \"tenant\""),
        ("sql", json!({"query": "a", "limit": 0}), "from 1 to 1000"),
        ("sql", json!({"query": "é".repeat(20_000)}), "20480 bytes"),
        ("alerts", json!({"detail": "classic"}), "one of compact, full, exact"),
        ("sql", json!({"query": "SELECT 1", "dialect": "datafusion"}), "dialect"),
        ("diagnose", json!({"time": "now-9999y"}), "RFC 3339"),
        ("logql", json!({"query": "a", "start": "now", "end": "now-1m"}), "after the end"),
        ("promql", json!({"query": "a", "start": 1, "time": 2}), "either"),
        ("list_names", json!({"kind": "pets"}), "one of namespaces"),
        ("list_names", json!({"selector": "{}"}), "\"selector\" does not apply"),
    ] {
        let error = call(Router::new(), tool, arguments).await.unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test]
async fn arguments_stay_data_and_the_scope_is_passed_on() {
    let echo = Router::new().fallback(async |request: Request| {
        (StatusCode::BAD_REQUEST, format!("{} {:?}", request.uri(), request.headers()["x-scope-orgid"]))
    });
    let arguments = json!({"kind": "log_labels", "name": "../a?", "selector": "b&c=#", "end": 3600});
    assert_eq!(
        call(echo.clone(), "list_names", arguments).await.unwrap_err(),
        "/loki/api/v1/label/%2E%2E%2Fa%3F/values?query=b%26c%3D%23&start=1970-01-01T00%3A00%3A00Z&end=1970-01-01T01%3A00%3A00Z \"a{eu/shop}\""
    );
    for path in ["/api/v1/status/config", "/api/v1/ha_tracker", "/_nodes"] {
        let sent = Call::get(path).send(echo.clone(), &Request::new(()).into_parts().0).await;
        assert_eq!(sent.err().map(|failure| failure.status), Some(403), "{path}");
    }
}

#[tokio::test]
async fn an_endless_result_is_cut_between_rows() {
    let endless = Router::new().fallback(async || {
        let rows = stream::iter(0..).map(|n| format!(r#"{{"n":{n},"text":"{}"}},"#, "],".repeat(20)));
        Body::from_stream(stream::iter(["[".to_owned()]).chain(rows).map(Ok::<_, Infallible>))
    });
    for (limit, bound) in [(3, "the limit"), (1000, "their size")] {
        let output = call(endless.clone(), "sql", json!({"query": "a", "limit": limit})).await.unwrap();
        let rows = items(&output, "/results");
        assert!(
            text(&output, "/truncated")
                .contains(&format!("first {} results are shown, because of {bound}", rows.len()))
        );
        assert_eq!(rows.last(), Some(&json!({"n": rows.len() - 1, "text": "],".repeat(20)})));
    }
    for item in [r#"{"a":[1,{"b":"\\"}],"é":"\",]"}"#, "[[],[1,2]]", "\\\"[,"] {
        fuzz_response(item.as_bytes());
    }
}

#[tokio::test]
async fn a_large_value_leaves_room_for_other_results() {
    let fields = Value::from_iter((0..5000).map(|n| (n.to_string(), n)));
    for large in [json!("é\u{1}".repeat(20_000)), json!(vec![1; 20_000]), fields] {
        let output =
            call(returning(&json!([{"a": large}, {"a": 2}])), "sql", json!({"query": "a"})).await.unwrap();
        assert!(text(&output, "/truncated").starts_with("Long values") && output["results"][1]["a"] == 2);
    }
    let small = json!([{"a": "", "b": null}]);
    assert_eq!(call(returning(&small), "sql", json!({"query": "a"})).await, Ok(json!({"results": small})));
}

#[tokio::test]
async fn a_long_list_keeps_both_ends() {
    let body = json!([Vec::from_iter(0..20_000)]);
    let output = call(returning(&body), "sql", json!({"query": "a", "limit": 10.0})).await.unwrap();
    let shown = items(&output, "/results/0");
    assert_eq!([&shown[0], &shown[shown.len() - 1]], [0, 19_999]);
    assert!(shown.contains(&json!(format!("… {} more", 20_001 - shown.len()))));
}

#[tokio::test]
async fn a_kind_without_objects_gets_a_hint() {
    let output = call(returning(&json!({"data": []})), "resources", json!({"kind": "hpa"})).await.unwrap();
    assert!(text(&output, "/note").contains("as in a manifest"), "{output}");
}

#[tokio::test]
async fn alerts_of_rules_and_the_alertmanager_are_listed_once() {
    let of_rules = [("a", "pending"), ("b", "firing")]
        .map(|(name, state)| json!({"labels": {"alertname": name}, "state": state}));
    let sent = [("b", "suppressed"), ("c", "active")]
        .map(|(name, state)| json!({"labels": {"alertname": name}, "status": {"state": state}}));
    let with = async |status: StatusCode| {
        let api = Router::new()
            .nest("/alertmanager", Router::new().fallback((status, json!(sent).to_string())))
            .fallback(json!({"data": {"alerts": of_rules}}).to_string());
        let output = call(api, "alerts", json!({})).await.unwrap();
        let brief = |a: &Value| json!([a["labels"]["alertname"], a["state"], a["suppressed"]]);
        (Value::from_iter(items(&output, "/results").iter().map(brief)), items(&output, "/warnings").len())
    };
    let all = json!([["c", "firing", false], ["b", "firing", true], ["a", "pending", null]]);
    assert_eq!(with(StatusCode::OK).await, (all, 0));
    let rest = json!([["b", "firing", null], ["a", "pending", null]]);
    assert_eq!(with(StatusCode::SERVICE_UNAVAILABLE).await, (rest, 1));
}

#[tokio::test]
async fn an_edit_deep_in_a_file_is_shown() {
    let file = |line: &str| format!("{0}{line}\n{0}", "x\n".repeat(20_000));
    let body = json!({"data": [{"diff": [{"path": "data.a", "old": file("1"), "new": file("2")}]}]});
    let output = call(returning(&body), "changes", json!({})).await.unwrap();
    assert_eq!(output["results"][0]["diff"][0]["new"], "x\nx\nx\n2\nx\nx\nx\n");
}

#[tokio::test]
async fn without_credentials_only_local_pages_are_served() {
    let remote = "http://sextant.example.org";
    for (is_open, origin, status) in
        [(true, remote, 403), (true, "http://localhost:9009", 200), (false, remote, 200)]
    {
        let routes = routes(returning(&json!({})), is_open, Detail::Compact);
        assert_eq!(post(routes, ("origin", origin), "alerts", json!({})).await.status(), status);
    }
}

#[tokio::test]
async fn a_disconnect_cancels_the_query() {
    let (started, running) = (Arc::new(tokio::sync::Notify::new()), Arc::new(tokio::sync::Mutex::new(())));
    let shared = (started.clone(), running.clone());
    let hanging = Router::new().fallback(move || async move {
        let _running = shared.1.lock().await;
        shared.0.notify_one();
        pending::<()>().await;
    });
    tokio::select! {
        result = call(hanging, "alerts", json!({})) => panic!("{result:?}"),
        () = started.notified() => {}
    }
    assert!(tokio::time::timeout(std::time::Duration::from_secs(30), running.lock()).await.is_ok());
}

#[tokio::test]
async fn a_storm_does_not_displace_the_alerts_of_other_places() {
    let alert = |[cluster, namespace, severity]: [&str; 3], n: usize| {
        let labels = json!({"cluster": cluster, "namespace": namespace, "severity": severity, "n": n});
        json!({"labels": labels, "state": "firing", "activeAt": format!("{n:03}")})
    };
    let quiet =
        [["a", "z", "critical"], ["z", "a", "critical"], ["b", "a", "info"]].map(|place| alert(place, 0));
    let alerts = Vec::from_iter((1..100).map(|n| alert(["a", "a", "critical"], n)).chain(quiet));
    let body = json!({"data": {"alerts": alerts}});
    let output = call(returning(&body), "alerts", json!({"limit": 4})).await.unwrap();
    assert_eq!(output["results"], json!([alerts[98], alerts[100], alerts[99], alerts[97]]));
}

#[tokio::test]
async fn every_severity_that_pages_comes_before_newer_warnings() {
    for labels in [json!({"severity": "P1"}), json!({"sloth_severity": "page"})] {
        let page = json!({"labels": labels, "state": "firing", "activeAt": "1"});
        let warning = json!({"labels": {"severity": "warning"}, "state": "firing", "activeAt": "2"});
        let body = json!({"data": {"alerts": [warning, page]}});
        let output = call(returning(&body), "alerts", json!({"limit": 1})).await.unwrap();
        assert_eq!(output["results"], json!([page]));
    }
}

#[tokio::test]
async fn clusters_take_turns_in_a_cut_list_unless_the_query_orders_it() {
    let places = (0..60).map(|_| ["a", "a"]).chain([["a", "z"], ["z", "a"]]);
    let rows = Vec::from_iter(
        places.map(|[cluster, namespace]| json!({"cluster": cluster, "namespace": namespace})),
    );
    let series = Vec::from_iter(rows.iter().map(|labels| json!({"metric": labels})));
    let vector = json!({"data": {"resultType": "vector", "result": series}});
    for (tool, body, arguments, all, expected) in [
        ("promql", &vector, json!({"query": "m", "limit": 3}), &series, [0, 61, 60]),
        ("logql", &vector, json!({"query": "m", "limit": 3}), &series, [0, 61, 60]),
        ("promql", &vector, json!({"query": " sort_desc (m)", "limit": 3}), &series, [0, 1, 2]),
        ("list_names", &json!(rows), json!({"kind": "workloads", "limit": 3}), &rows, [0, 61, 60]),
    ] {
        let output = call(returning(body), tool, arguments).await.unwrap();
        assert_eq!(output["results"], json!(expected.map(|index| &all[index])), "{output}");
        assert_eq!(text(&output, "/truncated").contains("There are 62"), expected[1] == 61);
    }
}

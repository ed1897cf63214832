//! Who chooses the form of a result, and the form that is independent of size.

use super::*;

const VALUE: &str = "1234.56789";

fn labels(n: usize) -> Value {
    json!({"job": "web", "namespace": (n / 30).to_string(), "pod": n.to_string()})
}

fn matrix(series: usize, points: usize) -> Router {
    let values = Value::from_iter((0..points).map(|second| json!([second, VALUE])));
    let result = Value::from_iter((0..series).map(|n| json!({"metric": labels(n), "values": values})));
    returning(&json!({"data": {"resultType": "matrix", "result": result}}))
}

#[tokio::test]
async fn a_call_overrides_the_setting() {
    for (setting, asked, is_rounded) in [
        (Detail::Compact, "", true),
        (Detail::Exact, "", false),
        (Detail::Exact, "compact", true),
        (Detail::Compact, "exact", false),
    ] {
        let server = routes(matrix(40, 2), true, setting);
        let output = call_server(server, "promql", json!({"query": "m", "detail": asked})).await;
        let expected = if is_rounded { json!(1235) } else { json!(["1970-01-01T00:00:00Z", VALUE]) };
        assert_eq!(output.unwrap()["results"][0]["values"][0], expected, "{setting:?} {asked}");
    }
}

#[tokio::test]
async fn exact_series_are_whole_and_in_order_at_any_size() {
    let arguments = json!({"query": "m", "detail": "exact"});
    for (series, points) in [(1, 1), (40, 1), (100, 1), (100, 30), (10, 400), (2, 800)] {
        let output = call(matrix(series, points), "promql", arguments.clone()).await.unwrap();
        let shown = items(&output, "/results");
        assert!(!shown.is_empty());
        assert_eq!(output["truncated"].is_string(), shown.len() < series);
        for (n, one) in shown.iter().enumerate() {
            assert_eq!(one["metric"], labels(n));
            let values = Vec::from_iter(items(one, "/values").iter().map(|point| text(point, "/1")));
            assert_eq!(values, vec![VALUE; points]);
        }
    }
    let error = call(matrix(1, 2000), "promql", arguments).await.unwrap_err();
    assert!(error.contains("32768 bytes") && error.contains("raise `step`"), "{error}");
}

#[tokio::test]
async fn the_spans_of_a_large_trace_can_keep_their_attributes_and_order() {
    let api = returning(&(0..60).map(|n| json!({"id": n, "duration": n, "tags": {"n": n}})).collect());
    for detail in ["full", "exact"] {
        let output = call(api.clone(), "trace", json!({"trace_id": "1", "detail": detail})).await.unwrap();
        let found = items(&output, "/results").iter().map(|span| span["attributes"]["n"].clone());
        assert_eq!(Value::from_iter(found), Value::from_iter(0..60));
    }
}

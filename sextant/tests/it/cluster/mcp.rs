//! MCP's alerts on a querier, against those on a ruler.

use serde_json::json;

use super::*;

fn post(process: &Sextant, path: &str, body: &Value) -> String {
    let request = process.client.post(format!("{}{path}", process.url)).body(body.to_string());
    let request = request
        .header("content-type", "application/json")
        .header("accept", "application/json, text/event-stream");
    request.send().unwrap().error_for_status().unwrap().text().unwrap()
}

fn alerts(process: &Sextant) -> Value {
    let call = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "alerts", "arguments": {"namespace": "shop"}}});
    let response: Value = serde_json::from_str(&post(process, "/api/mcp", &call)).unwrap();
    serde_json::from_str(response["result"]["content"][0]["text"].as_str().unwrap()).unwrap_or_default()
}

#[test]
fn a_querier_lists_the_same_alerts_as_a_ruler() {
    let mut cluster = Cluster::new(1, &["--cluster.replication=1"]);
    let file = cluster.folder.path().join("alertmanager.yml");
    let inhibit = |name: &str| {
        let rule = json!({"source_matchers": ["alertname=A"], "target_match": {"alertname": name}, "equal": ["namespace"]});
        let config =
            json!({"route": {"receiver": "a"}, "receivers": [{"name": "a"}], "inhibit_rules": [rule]});
        std::fs::write(&file, config.to_string()).unwrap();
    };
    inhibit("B");
    cluster.add("ruler", "ruler", vec![format!("--alertmanager.config-file={}", file.display())]);
    cluster.add("reader", "querier", vec!["--querier.read-only".to_owned()]);
    let names = ["ingester-0", "ruler", "reader"];
    names.iter().for_each(|name| cluster.start(name));
    names.iter().for_each(|name| cluster.wait_ready(name));
    let (ruler, querier) = (cluster.get("ruler"), cluster.get("reader"));
    eventually("the alerting state is there", || {
        Some(ruler.get("/alertmanager/-/ready").1).filter(|text| text == "OK").ok_or_else(String::new)
    });
    let posted = ["A", "B", "C", "D"].map(|name| json!({"labels": {"alertname": name, "namespace": "shop"}}));
    post(ruler, "/alertmanager/api/v2/alerts", &json!(posted));
    let silence = json!({
        "matchers": [{"name": "alertname", "value": "D", "isRegex": false}], "createdBy": "a", "comment": "a",
        "startsAt": "2020-01-01T00:00:00Z", "endsAt": "2100-01-01T00:00:00Z",
    });
    post(ruler, "/alertmanager/api/v2/silences", &silence);
    for (inhibited, expected) in [("B", "AC"), ("C", "AB")] {
        inhibit(inhibited);
        eventually("both list the same", || {
            let listed = alerts(querier);
            let active = listed["results"]
                .as_array()
                .into_iter()
                .flatten()
                .filter(|alert| alert["suppressed"] == false);
            let active = String::from_iter(active.filter_map(|alert| alert["labels"]["alertname"].as_str()));
            (active == expected && listed == alerts(ruler)).then_some(()).ok_or_else(|| listed.to_string())
        });
    }
    assert_eq!(querier.get("/alertmanager/api/v2/alerts").0, 404);
    assert_eq!(querier.post("/loki/api/v1/push", "application/json", "{}".into()).unwrap().0, 404);
}

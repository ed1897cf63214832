//! From a symptom to its cause: across clusters, and from alerts.

use std::{fs, process::Command};

use serde_json::{Value, json};
use sextant_e2e::{Process, binary, now};
use sextant_testkit::eventually;

use super::{
    SECOND, attributes,
    shop::{Family, SECONDS, Shop, pairs},
    sources::write,
};

#[test]
fn a_call_is_followed_into_another_cluster_and_outranks_old_faults() {
    let backend = Process::backend(&["--ruler.builtin-rules=off"]);
    let (api, at) = (backend.api(), now() as i64);
    let [idle, near, far, all] =
        ["a-idle", "eu", "arn:cluster/us", ""].map(|cluster| Shop::new(&api, cluster, at));
    let waiting = json!({"name": "app", "state": {"waiting": {"reason": "ImagePullBackOff"}}});
    let broken = json!({"spec": {"nodeName": "a", "containers": [{"name": "app"}]}, "status": {"phase": "Pending", "containerStatuses": [waiting]}});
    for shop in [&idle, &near, &far] {
        shop.deploy("shop", "back", shop.cluster == far.cluster);
        shop.object(["Pod", "shop", "old"], broken.clone(), None);
    }
    // It makes the idle cluster look the most troubled.
    idle.grow(&[("ALERTS".to_owned(), "namespace=shop severity=critical".to_owned(), [1.0; 2])]);
    near.deploy("shop", "front", false);
    near.trace("front");
    far.trace("back");
    all.serve(Family {
        counter: "traces_service_graph_request_total",
        histogram: "traces_service_graph_request_client_seconds",
        labels: "client=front client_namespace=shop client_cluster=eu server=back server_namespace=shop server_cluster=arn:cluster/us",
        outcomes: ["", ""],
    });
    // The address is that of the local namesake too, as in a mesh. The metrics have counted these spans.
    for (shop, service, depth) in [(&near, "front", 1), (&near, "front", 2), (&far, "back", 3)] {
        let resource =
            format!("service.name={service} k8s.namespace.name=shop k8s.cluster.name={}", shop.cluster);
        let mut own = attributes(&[("server.address", "back-svc.shop.svc")]);
        own.as_array_mut()
            .unwrap()
            .push(json!({"key": "sextant.metrics.counted", "value": {"boolValue": true}}));
        let spans = (at - 880..at - 5).step_by(4).map(|time| {
            let end = time * SECOND + (SECONDS[usize::from(time > shop.onset)] * 1e9) as i64;
            json!({"traceId": format!("{time:032x}"), "spanId": format!("{depth:016x}"), "parentSpanId": format!("{:016x}", depth - 1),
                "name": "get", "kind": 3 - depth % 2, "startTimeUnixNano": time * SECOND, "endTimeUnixNano": end, "attributes": own})
        });
        let part = json!({"resource": {"attributes": attributes(&pairs(&resource))}, "scopeSpans": [{"spans": Vec::from_iter(spans)}]});
        api.post("/otlp/v1/traces", &json!({"resourceSpans": [part]}).to_string()).unwrap();
    }
    for shop in [&near, &all] {
        let data = shop.diagnose("namespace=shop");
        let first = &data["findings"][0];
        let found = ["/cluster", "/object/name", "/change/diff/0/new", "/path/0/name", "/path/0/cluster"]
            .map(|at| first.pointer(at));
        assert_eq!(json!(found), json!([far.cluster, "back", "a:2", "front", "eu"]), "{first}");
        assert!(
            data["findings"].as_array().unwrap()[1..].iter().all(|other| other["category"] == "image"),
            "{}",
            data["findings"]
        );
    }
    assert_eq!(near.diagnose("namespace=shop workload=back")["findings"], json!([]));

    let flags = format!(
        "diagnose --url {} --cluster eu -n shop --measure latency --since {} --at {at}",
        api.0, near.onset
    );
    let printed =
        String::from_utf8(Command::new(binary("sextant")).args(flags.split(' ')).output().unwrap().stdout)
            .unwrap();
    assert!(
        printed.contains("Symptom: ") && printed.contains("Explains: 100% of the added latency of front"),
        "{printed}"
    );
}

#[test]
fn an_alert_gets_only_a_cause_of_its_own_subject_measure_and_time() {
    let dir = tempfile::TempDir::new().unwrap();
    let file = dir.path().join("rules.yml");
    fs::write(&file, "groups: []").unwrap();
    let backend =
        Process::backend(&["--ruler.builtin-rules=off", "--ruler.rule-files", file.to_str().unwrap()]);
    let api = backend.api();
    let shop = Shop::new(&api, "eu", now() as i64);
    write(&shop, "istio");
    shop.grow(&[("budget_burn".to_owned(), "namespace=shop service=back".to_owned(), [1.0; 2])]);
    // It turns a fifth slower, which only an alert makes a symptom.
    let mild = |part, rates| {
        (format!("http_server_requests_seconds_{part}"), "namespace=shop app=mail".to_owned(), rates)
    };
    shop.grow(&[mild("count", [10.0; 2]), mild("sum", [10.0, 12.0])]);
    shop.deploy("edge", "front", false);
    shop.deploy("shop", "back", true);
    let ingress = json!({"spec": {"defaultBackend": {"service": {"name": "back-svc"}}}});
    shop.object(["Ingress", "shop", "web"], ingress, None);

    let slow = "istio_request_duration_milliseconds_sum";
    let by_workload = format!(
        r#"sum by (cluster, destination_workload, destination_workload_namespace) ({slow}{{destination_workload="front"}})"#
    );
    let rules = json!([
        {"alert": "mesh", "expr": by_workload},
        {"alert": "gauge", "expr": "budget_burn > 0"},
        {"record": "team:error_burn", "expr": by_workload},
        {"alert": "recorded", "expr": "team:error_burn > 0"},
    ]);
    fs::write(&file, json!({"groups": [{"name": "g", "interval": "1s", "rules": rules}]}).to_string())
        .unwrap();
    let posted = [
        ("job", "namespace=shop job=back-svc", slow, None),
        ("app", "namespace=shop app=back-app job=kubernetes-pods", slow, None),
        ("ingress", "namespace=nginx exported_namespace=shop ingress=web service=metrics", slow, None),
        ("mild", "namespace=shop app=mail", "http_server_requests_seconds_sum", None),
        ("errors", "namespace=shop service=back", "http_request_errors_total", None),
        ("earlier", "namespace=shop service=back", slow, Some("2020-01-01T00:00:00Z")),
    ];
    let alerts = posted.map(|(name, labels, expression, start)| {
        let labels: Value = [pairs(labels), vec![("alertname", name), ("cluster", "eu")]].concat().into_iter().collect();
        json!({"labels": labels, "startsAt": start, "generatorURL": format!("http://prometheus/graph?g0.expr={expression}")})
    });
    api.post("/alertmanager/api/v2/alerts", &json!(alerts).to_string()).unwrap();
    let annotations = |name: &str, wanted: &str| {
        eventually(|| {
            let alerts =
                api.json("/alertmanager/api/v2/alerts", &[("filter", &format!("alertname={name}"))])?;
            Some(alerts[0]["annotations"].clone())
                .filter(|found| found[wanted].is_string())
                .ok_or(format!("{name}: {alerts}"))
        })
    };
    assert_eq!(annotations("gauge", "likely_cause")["cause_object"], "Deployment shop/back in eu");
    for name in ["mesh", "recorded", "job", "app", "ingress"] {
        let found = annotations(name, "likely_cause");
        assert_eq!(found["cause_object"], "Deployment shop/back in eu");
        assert!(found["likely_cause"].to_string().contains("% of the added latency"), "{found}");
        let (_, link) = found["incident_url"].as_str().unwrap().split_once('?').unwrap();
        let page = api.json(&format!("/api/v1/diagnosis?{link}"), &[]).unwrap();
        assert!(
            link.contains("&measure=latency&since=")
                && page["data"]["findings"][0]["object"]["name"] == "back",
            "{link}: {page}"
        );
    }
    assert!(
        annotations("mild", "next_step")["next_step"]
            .to_string()
            .contains("The delay begins in Service mail")
    );
    for name in ["mild", "errors", "earlier"] {
        assert_eq!(annotations(name, "incident_url")["likely_cause"], Value::Null, "{name}");
    }
}

#[test]
fn the_value_of_an_attribute_is_named_with_a_query_that_compares_it() {
    let backend = Process::backend(&["--ruler.builtin-rules=off"]);
    let api = backend.api();
    let shop = Shop::new(&api, "eu", now() as i64 - 60);
    let spans = (shop.at - 880..shop.at).map(|time| {
        let plan = ["gold", "free", "team"][time as usize % 3];
        json!({"traceId": format!("{time:032x}"), "spanId": "ab".repeat(8), "name": "get", "kind": 2,
            "startTimeUnixNano": time * SECOND, "endTimeUnixNano": time * SECOND + 1000, "attributes": attributes(&[("user's.plan", plan)]),
            "status": {"code": if plan == "gold" && time > shop.onset { 2 } else { 0 }}})
    });
    let resource = attributes(&pairs("service.name=back k8s.namespace.name=shop"));
    let part =
        json!({"resource": {"attributes": resource}, "scopeSpans": [{"spans": Vec::from_iter(spans)}]});
    api.post("/otlp/v1/traces", &json!({"resourceSpans": [part]}).to_string()).unwrap();
    api.flush();
    let first = &shop.diagnose("namespace=shop")["findings"][0];
    assert_eq!(first["confined_to"], json!({"dimension": "user's.plan", "value": "gold"}), "{first}");
    let rows = api.sql(first["decisive"]["query"].as_str().unwrap()).unwrap();
    let is_right = |row: &Value| (row["failed_percent"].as_f64() > Some(80.0)) == (row["cohort"] == "gold");
    assert!(rows.len() == 3 && rows.iter().all(is_right), "{first}: {rows:?}");
}

#[test]
fn a_canary_that_breaks_its_caller_is_named_with_a_query_that_compares_their_traces() {
    let backend = Process::backend(&["--ruler.builtin-rules=off"]);
    let api = backend.api();
    let shop = Shop::new(&api, "eu", now() as i64 - 60);
    shop.deploy("shop", "front", false);
    shop.deploy("shop", "back", true);
    let is_exposed = |time: i64| time > shop.onset && time % 2 == 0;
    for (service, pod, depth) in [
        ("front", "front-5d8f7c9b64-abcde", 1),
        ("front", "front-5d8f7c9b64-abcde", 2),
        ("back", "back-5d8f7c9b64-abcde", 3),
        ("back", "back-7c9b645d8f-fghij", 3),
    ] {
        let times =
            (shop.at - 880..shop.at).filter(|time| depth < 3 || is_exposed(*time) == pod.ends_with("fghij"));
        let spans = times.map(|time| {
            json!({"traceId": format!("{time:032x}"), "spanId": format!("{depth:016x}"), "parentSpanId": format!("{:016x}", depth - 1),
                "name": "get", "kind": 3 - depth % 2, "startTimeUnixNano": time * SECOND + depth, "endTimeUnixNano": time * SECOND + 9000 - depth,
                "status": {"code": if depth == 1 && is_exposed(time) { 2 } else { 0 }}})
        });
        let resource =
            format!("service.name={service} k8s.namespace.name=shop k8s.cluster.name=eu k8s.pod.name={pod}");
        let part = json!({"resource": {"attributes": attributes(&pairs(&resource))}, "scopeSpans": [{"spans": Vec::from_iter(spans)}]});
        api.post("/otlp/v1/traces", &json!({"resourceSpans": [part]}).to_string()).unwrap();
    }
    let first = &shop.diagnose("namespace=shop")["findings"][0];
    assert!(first["change"]["name"] == "back" && first["confidence"].as_f64() > Some(0.7), "{first}");
    let rows = api.sql(first["decisive"]["query"].as_str().unwrap()).unwrap();
    let shares =
        Vec::from_iter(rows.iter().map(|row| (row["met_new_pod"].as_bool(), row["failed_percent"].as_f64())));
    assert_eq!(shares, [(Some(false), Some(0.0)), (Some(true), Some(100.0))], "{first}");
}

#[test]
fn sql_lists_standing_problems_after_the_findings() {
    let backend = Process::backend(&["--ruler.builtin-rules=off"]);
    let api = backend.api();
    let shop = Shop::new(&api, "eu", now() as i64);
    shop.trace("back");
    let labels = "namespace=shop app=old status=500".to_owned();
    shop.grow(&[("http_server_requests_seconds_count".to_owned(), labels, [1.0; 2])]);
    let rows = api.sql("SELECT name, standing FROM diagnosis(now(), 'eu', 'shop') ORDER BY rank").unwrap();
    assert_eq!(json!(rows), json!([{"name": "back", "standing": false}, {"name": "old", "standing": true}]));
}

//! Rule files, the ruler APIs and external Alertmanagers, with the real binary.

mod discovery;

use std::{
    fs,
    process::{Command, Stdio},
};

use serde_json::{Value, json};
use sextant_e2e::{Api, Process, free_address, now};
use sextant_testkit::{eventually, kube::output, needs, program};
use tempfile::TempDir;

fn start_peer(name: &str, dir: &TempDir, flags: &[&str]) -> (sextant_testkit::Process, Api) {
    let (address, mut command) = (free_address(), Command::new(program(name)));
    command.current_dir(dir).args(flags).args(["--web.listen-address", &address]).stderr(Stdio::null());
    (sextant_testkit::Process::spawn(&mut command), Api(format!("http://{address}")))
}

/// Replaces a file at once, and returns its path.
fn write(dir: &TempDir, name: &str, text: &str) -> String {
    let (temporary, path) = (dir.path().join(".new"), dir.path().join(name));
    fs::write(&temporary, text).and_then(|()| fs::rename(temporary, &path)).unwrap();
    path.display().to_string()
}

/// The status and body of a request such as `GET /path`.
fn call(api: &Api, tenant: &str, request: &str, body: &str) -> (u16, String) {
    let (method, path) = request.split_once(' ').unwrap();
    let mut curl = Command::new("curl");
    curl.args(["-sSg", "--noproxy", "*", "-w", "%{http_code}", "-X", method, &format!("{}{path}", api.0)]);
    curl.args(["-H", &format!("X-Scope-OrgID: {tenant}")]);
    if !body.is_empty() {
        curl.args(["-H", "Content-Type: application/json", "--data-binary", "@-"]);
    }
    let mut text = output(&mut curl, body).unwrap();
    (text.split_off(text.len() - 3).parse().unwrap(), text)
}

/// Waits until a response has the expected values at a path, where `*` stands for all items of a list.
#[track_caller]
fn wait_for(get: impl Fn() -> Result<Value, String>, path: &str, expected: Value) {
    eventually(|| {
        let response = get()?;
        let step = |values: Vec<Value>, key: &str| match key {
            "*" => values.iter().filter_map(Value::as_array).flatten().cloned().collect(),
            key => values.iter().map(|value| value[key].clone()).collect(),
        };
        let found = path.split('.').fold(vec![response.clone()], step);
        if json!(found) == expected { Ok(()) } else { Err(format!("{path} is not {expected}: {response}")) }
    });
}

fn alert(name: &str, more: &str) -> String {
    format!(
        "groups:\n- name: g\n  interval: 1s\n  rules:\n  - alert: {name}\n    expr: vector(1)\n    {more}\n"
    )
}

#[test]
fn rules_in_all_four_languages_record_and_alert() {
    let rules = r#"
groups:
- name: all
  interval: 1s
  rules:
  - {record: one, expr: vector(1)}
  - {alert: PromQL, expr: one > 0}
  - {alert: LogQL, expr: 'sum(count_over_time({app="shop"} |= "failed" [1h])) > 0'}
  - {alert: TraceQL, expr: '{name = "pay"} | count_over_time() > 0'}
  - {alert: SQL, expr: "SELECT name, count(*) AS value FROM spans GROUP BY name"}
"#;
    let dir = TempDir::new().unwrap();
    // The spans would start the built-in rules about requests.
    let backend = Process::backend(&[
        "--ruler.builtin-rules=off",
        "--ruler.rule-files",
        &write(&dir, "rules.yml", rules),
    ]);
    let api = backend.api();
    let start = (now() * 1e9) as u64;
    let lines = json!({"streams": [{"stream": {"app": "shop"}, "values": [[start.to_string(), "failed"]]}]});
    assert_eq!(call(&api, "", "POST /loki/api/v1/push", &lines.to_string()).0, 204);
    // TraceQL reads the last interval, so each of the next ones has a span.
    let spans = (1..=240u64).map(|n| {
        let time = (start + n * 500_000_000).to_string();
        let (trace, span) = (format!("{n:032x}"), format!("{n:016x}"));
        json!({"traceId": trace, "spanId": span, "name": "pay", "startTimeUnixNano": time, "endTimeUnixNano": time})
    });
    let traces = json!({"resourceSpans": [{"scopeSpans": [{"spans": spans.collect::<Vec<_>>()}]}]});
    assert_eq!(call(&api, "", "POST /v1/traces", &traces.to_string()).0, 200);

    let rules = || api.json("/api/v1/rules", &[("type", "alert")]);
    wait_for(rules, "data.groups.*.rules.*.state", json!(["firing", "firing", "firing", "firing"]));
    wait_for(rules, "data.groups.*.rules.*.language", json!([null, "logql", "traceql", "sql"]));
    let count = || api.json("/api/v1/query", &[("query", "count(ALERTS{alertstate='firing'}) == 4")]);
    wait_for(count, "data.result.*.metric", json!([{}]));
    wait_for(|| api.json("/alertmanager/api/v2/alerts", &[]), "*.status.state", json!(vec!["active"; 4]));
}

#[test]
fn loki_rule_files_read_logs_and_each_data_source_lists_its_own_rules() {
    let rules = r#"
groups:
- name: shop
  interval: 1s
  rules:
  - {alert: Busy, expr: 'sum(count_over_time({app="shop"}[1d])) > 0'}
  - {alert: Silent, expr: 'absent_over_time({app=~"shop|cart"}[1d])'}
"#;
    let dir = TempDir::new().unwrap();
    let (loki, other) = (write(&dir, "loki.yml", rules), write(&dir, "other.yml", rules));
    let backend = Process::backend(&[
        "--ruler.loki-rule-files",
        &loki,
        "--ruler.rule-files",
        &format!("{other},{loki}"),
    ]);
    let api = backend.api();
    let time = ((now() * 1e9) as u64).to_string();
    let lines = json!({"streams": [{"stream": {"app": "shop"}, "values": [[time, "paid"]]}]});
    assert_eq!(call(&api, "", "POST /loki/api/v1/push", &lines.to_string()).0, 204);

    for (base, file, firing) in [("/loki/prometheus", &loki, "Busy"), ("/promql", &other, "Silent")] {
        let get = |path| api.json(&format!("{base}/api/v1/{path}"), &[]);
        wait_for(|| get("rules"), "data.groups.*.file", json!([file]));
        wait_for(|| get("alerts"), "data.alerts.*.labels.alertname", json!([firing]));
        let rules = get("rules").unwrap();
        assert_eq!(rules["data"]["groups"][0]["rules"][0]["warning"].is_string(), *file == other);
    }
    wait_for(|| api.json("/prometheus/api/v1/rules", &[]), "data.groups.*.file", json!([loki, other]));
    wait_for(|| api.json("/loki/loki/api/v1/label/app/values", &[]), "data.*", json!(["shop"]));
}

#[test]
fn grafana_finds_the_ruler_api_and_offsets_come_back_as_written() {
    let backend = Process::backend(&[]);
    let api = backend.api();
    wait_for(
        || api.json("/promql/api/v1/status/buildinfo", &[]),
        "data.features.ruler_config_api",
        json!(["true"]),
    );
    let (delay, offset) = ("evaluation_delay: 1m\n", "query_offset: 1m\n");
    for keys in [delay, offset, &format!("{delay}{offset}")] {
        let group = format!("name: g\n{keys}rules: [{{record: one, expr: vector(1)}}]");
        for base in ["/promql/config/v1/rules", "/loki/api/prom/rules"] {
            assert_eq!(call(&api, "", &format!("POST {base}/team"), &group).0, 202);
            for path in ["", "/team", "/team/g"] {
                let (_, text) = call(&api, "", &format!("GET {base}{path}"), "");
                assert!(
                    [delay, offset, "language"].iter().all(|key| text.contains(key) == keys.contains(key)),
                    "{text}"
                );
            }
        }
    }
}

#[test]
fn timers_and_good_rules_survive_a_kill_and_a_bad_edit() {
    let dir = TempDir::new().unwrap();
    write(&dir, "a.yml", &alert("Slow", "for: 1h"));
    write(&dir, "b.yml", &alert("Removed", ""));
    let mut backend = Process::backend(&["--ruler.rule-files", &format!("{}/*.yml", dir.path().display())]);
    let api = backend.api();
    let (rules, alerts) = (|| api.json("/api/v1/rules", &[]), || api.json("/api/v1/alerts", &[]));
    let notified = || api.json("/alertmanager/api/v2/alerts", &[]);
    wait_for(alerts, "data.alerts.*.state", json!(["pending", "firing"]));
    wait_for(notified, "*.labels.alertname", json!(["Removed"]));
    let active_at = alerts().unwrap()["data"]["alerts"][0]["activeAt"].take();

    let path = write(&dir, "a.yml", &alert("Slow", "for: soon"));
    let error = api.request("POST", "/-/reload", &[]).unwrap_err();
    assert!(error.contains(&format!("{path}: line 7: group \"g\": rule \"Slow\"")), "{error}");
    backend.kill();
    fs::remove_file(dir.path().join("b.yml")).unwrap();
    backend.start();
    wait_for(notified, "*", json!([]));
    assert!(rules().unwrap()["warnings"][0].as_str().unwrap().contains("a.yml: line 7"));
    assert!(api.get("/metrics", &[]).unwrap().contains(&format!("file=\"{path}\"}} 1")));

    write(&dir, "a.yml", &alert("Slow", "for: 1ms"));
    wait_for(notified, "*.labels.alertname", json!(["Slow"]));
    wait_for(alerts, "data.alerts.*.activeAt", json!([active_at]));

    backend.kill();
    write(&dir, "c.yml", "groups:\n- name: g\n  rules:\n  - {record: never, expr: 'up =='}\n");
    backend.start();
    eventually(|| {
        let log = backend.log();
        let is_fatal = |line: &str| line.contains("ruler.rule_files") && line.contains("c.yml: line 4");
        if log.lines().any(is_fatal) && api.get("/ready", &[]).is_err() { Ok(()) } else { Err(log) }
    });
}

#[test]
fn both_ruler_apis_keep_tenants_and_sources_apart() {
    let dir = TempDir::new().unwrap();
    let limits = write(&dir, "limits.yml", "defaults: {max_rule_groups: 2}");
    let backend = Process::backend(&["--multi-tenancy", "--limits-file", &limits]);
    let api = backend.api();
    let (mimir, loki) = ("/prometheus/config/v1/rules", "/loki/api/v1/rules");
    let metrics = "name: a/b c\nrules:\n- alert: Always\n  expr: vector(1)\n";
    let logs = "name: a/b c\nrules:\n- record: lines\n  expr: sum(rate({app=\"shop\"}[1m]))\n";
    let (namespace, group) = ("n%2F%C3%A9", "n%2F%C3%A9/a%2Fb%20c");
    let check = |tenant, request: String, body, status, part: &str| {
        let response = call(&api, tenant, &request, body);
        assert!(response.0 == status && response.1.contains(part), "{request}: {response:?}");
    };
    check("a", format!("GET {mimir}"), "", 200, "{}");
    check("a", format!("POST {mimir}/{namespace}"), metrics, 202, "success");
    check("a", format!("GET {loki}"), "", 404, "no rule groups found");
    check("a", format!("POST {loki}/{namespace}"), logs, 202, "success");
    check("a", format!("POST {mimir}/third"), metrics, 400, "max_rule_groups (2)");
    check("b", format!("POST /api/v1/rules/{namespace}"), metrics, 202, "success");
    check("b", format!("POST {mimir}/x"), "name: x\nrules:\n- {alert: A, expr: '1 +'}", 400, "line 3");
    check("a|b", format!("POST {mimir}/x"), metrics, 400, "one tenant");
    check("", format!("GET {mimir}"), "", 401, "no org id");
    check("a", format!("GET {mimir}/{group}"), "", 200, metrics);
    check("a", format!("GET /api/prom/rules/{group}"), "", 200, logs);
    check("a", format!("GET /config/v1/rules/{namespace}"), "", 200, "n/é:\n- name: a/b c\n");
    check("c", format!("GET {mimir}/{group}"), "", 404, "does not exist");

    let get = |tenants, path: &str| {
        serde_json::from_str(&call(&api, tenants, &format!("GET {path}"), "").1).map_err(|e| e.to_string())
    };
    wait_for(|| get("a|b", "/api/v1/alerts"), "data.alerts.*.labels.__tenant_id__", json!(["a", "b"]));
    wait_for(|| get("a", "/prometheus/api/v1/rules"), "data.groups.*.rules.*.health", json!(["ok", "ok"]));
    let (mut token, mut tenants) = (json!(""), Vec::new());
    while let Some(first) = token.as_str() {
        let mut page: Value =
            get("a|b", &format!("/api/v1/rules?group_limit=1&group_next_token={first}")).unwrap();
        tenants.push(page["data"]["groups"][0]["tenant"].take());
        token = page["data"]["groupNextToken"].take();
        assert!(tenants.len() <= 3);
    }
    assert_eq!(tenants, ["a", "a", "b"]);

    wait_for(|| get("a", "/alertmanager/api/v2/alerts"), "*.labels.alertname", json!(["Always"]));
    check("a", format!("DELETE {mimir}/{namespace}"), "", 202, "success");
    check("a", format!("DELETE {mimir}/{group}"), "", 404, "does not exist");
    check("a", format!("DELETE {loki}/{group}"), "", 202, "success");
    wait_for(|| get("a", "/alertmanager/api/v2/alerts"), "*", json!([]));
    wait_for(|| get("b", "/alertmanager/api/v2/alerts"), "*.labels.alertname", json!(["Always"]));
}

#[needs(program = "prometheus-alertmanager")]
#[test]
fn a_real_alertmanager_gets_alerts_and_their_end() {
    let dir = TempDir::new().unwrap();
    write(&dir, "alertmanager.yml", "{route: {receiver: none}, receivers: [{name: none}]}");
    let flags = ["--config.file=alertmanager.yml", "--storage.path=data", "--cluster.listen-address="];
    let (_process, peer) = &start_peer("prometheus-alertmanager", &dir, &flags);
    let rules = write(&dir, "rules.yml", &alert("Down", "annotations: {summary: 'is {{ $value }}'}"));
    let url = peer.0.replace("://", "://me:hunter2@");
    let backend = Process::backend(&["--ruler.rule-files", &rules, "--ruler.alertmanager-url", &url]);
    let api = backend.api();
    wait_for(|| peer.json("/api/v2/alerts", &[]), "*.annotations.summary", json!(["is 1"]));
    let listed = || api.json("/api/v1/alertmanagers", &[]);
    wait_for(listed, "data.activeAlertmanagers.*.url", json!([format!("{}/api/v2/alerts", peer.0)]));
    assert_eq!(api.json("/alertmanager/api/v2/alerts", &[]), Ok(json!([])));
    write(&dir, "rules.yml", "groups: []");
    api.request("POST", "/-/reload", &[]).unwrap();
    wait_for(|| peer.json("/api/v2/alerts", &[]), "*", json!([]));
    let shown = ["/metrics", "/api/v1/status/flags"].map(|path| api.get(path, &[]).unwrap()).concat();
    assert!(!(shown + &backend.log()).contains("hunter2"));
}

/// Replaces what depends on time.
fn without_times(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(without_times),
        Value::Object(entries) => entries.iter_mut().for_each(|(key, value)| match key.as_str() {
            "evaluationTime" | "lastEvaluation" | "activeAt" => *value = json!(value.is_string()),
            _ => without_times(value),
        }),
        _ => {}
    }
}

#[needs(program = "prometheus")]
#[test]
fn a_prometheus_file_gives_the_same_responses_as_in_prometheus() {
    let rules = r#"
groups:
- name: second
  interval: 1500ms
  limit: 5
  labels: {team: a}
  rules:
  - {alert: Fires, expr: "sum(vector( 0.025 ))by(x)", keep_firing_for: 1m, annotations: {text: "{{ $externalLabels.region }}"}}
  - {alert: Waits, expr: vector(-1200), for: 1h, labels: {team: "{{ print 1 }}"}}
  - {record: labelled, expr: vector(1)}
- name: first
  rules:
  - {record: plain, expr: vector(1)}
  - {alert: Quiet, expr: "missing{b='1',a='2'}>0"}
  - {alert: Infinite, expr: 1/0}
- name: empty
"#;
    let dir = TempDir::new().unwrap();
    write(&dir, "rules.yml", rules);
    let config =
        "{global: {evaluation_interval: 1s, external_labels: {region: eu}}, rule_files: [rules.yml]}";
    let config = write(&dir, "prometheus.yml", config);
    let (_process, peer) =
        &start_peer("prometheus", &dir, &["--config.file", &config, "--storage.tsdb.path=data"]);
    let backend = Process::backend(&["--agent.scrape-config", &config, "--agent.host-metrics=false"]);
    let apis = [&backend.api(), peer];
    for api in apis {
        wait_for(|| api.json("/api/v1/rules", &[]), "data.groups.*.rules.*.health", json!(vec!["ok"; 6]));
    }
    let token = peer.json("/api/v1/rules", &[("group_limit", "1")]).unwrap()["data"]["groupNextToken"].take();
    let next_page = format!("rules?group_limit=1&group_next_token={}", token.as_str().unwrap());
    let paths = "alerts alertmanagers rules rules?type=ALERT rules?type=record rules?type=other rules?exclude_alerts=true \
        rules?exclude_alerts=x rules?rule_name[]=Waits&rule_name[]=plain rules?rule_group[]=first rules?file[]=none \
        rules?match[]={team='a'}&match[]={x='y'} rules?match[]={team=''} rules?group_limit=1 rules?group_limit=0 \
        rules?group_limit=x rules?group_next_token=x rules?group_limit=1&group_next_token=x";
    for path in paths.split(' ').chain([next_page.as_str()]) {
        let [own, expected] = apis.map(|api| {
            let (status, body) = call(api, "", &format!("GET /api/v1/{path}"), "");
            let mut body = serde_json::from_str(&body).unwrap();
            without_times(&mut body);
            // Prometheus lists them in no order.
            if let Some(Value::Array(alerts)) = body.pointer_mut("/data/alerts") {
                alerts.sort_by_key(|alert| alert["labels"]["alertname"].to_string());
            }
            (status, body)
        });
        assert!(own == expected, "{path}:\n{} {}\n{} {}", own.0, own.1, expected.0, expected.1);
    }
}

//! `sextant rules`, and the results of kube-prometheus's rules compared with those of Prometheus.

use std::process::Command;

use serde_json::{Value, json};
use sextant_e2e::{Process, binary, now};
use sextant_testkit::{eventually, kube::output, needs, repository, suite};

fn compare_with_prometheus(command: &str) {
    let mut bench = Command::new("python3");
    bench.arg(repository().join("load-tests/bench")).args(["rules", command]);
    bench.arg("--sextant").arg(binary("sextant")).arg("--rules").arg(suite("kube-prometheus/rules"));
    let report = output(&mut bench, "").unwrap_or_else(|error| panic!("{error}"));
    let report: Value = serde_json::from_str(&report).unwrap();
    println!("{report}");
    assert_eq!((&report["rules"], &report["differences"]), (&json!(232), &json!(0)));
    assert!(report["rules_with_results"].as_u64() >= Some(200), "{report}");
}

#[needs(program = "promtool", python = "yaml", python = "cramjam", suite = "kube-prometheus")]
#[test]
fn kube_prometheus_rules_match_promtool() {
    compare_with_prometheus("simulated");
}

#[needs(program = "prometheus", python = "yaml", python = "cramjam", suite = "kube-prometheus")]
#[test]
fn kube_prometheus_rules_match_prometheus() {
    compare_with_prometheus("live");
}

/// Runs `sextant rules` with a rule file on standard input.
fn rules(args: &[&str], file: &str) -> Result<String, String> {
    output(Command::new(binary("sextant")).arg("rules").args(args), file)
}

fn post_json(url: &str, body: &Value) {
    let flags = ["-sS", "--fail-with-body", "--noproxy", "*", "--json", "@-", url];
    output(Command::new("curl").args(flags), &body.to_string()).unwrap();
}

#[test]
fn check_reads_standard_input() {
    let file = |expr| format!("groups:\n- name: g\n  rules:\n  - alert: A\n    expr: {expr}\n");
    assert_eq!(rules(&["check"], &file("up == 0")).unwrap().trim(), "standard input: ok, 1 rule in 1 group");
    let error = rules(&["check"], &file("up ==")).unwrap_err();
    assert!(error.contains(r#"standard input: line 5: group "g": rule "A": invalid PromQL"#), "{error}");
}

#[test]
fn check_warns_of_a_rule_that_replaces_a_built_in_one() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "groups: [{name: g, rules: [{alert: ServiceErrors, expr: up == 0}]}]").unwrap();
    let output = Command::new(binary("sextant")).args(["rules", "check"]).arg(file.path()).output().unwrap();
    let warnings = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && warnings.contains("use ruler.tuning"), "{warnings}");
}

const RECORDING_RULES: &str = r#"
groups:
- name: reads a later group
  interval: 10s
  rules: [{record: errors:doubled, expr: 'last_over_time(errors:count[10s]) * 2'}]
- name: logs
  interval: 10s
  rules:
  - {record: errors:count, expr: 'sum(count_over_time({app="shop"} |= "error" [10s]))'}
  - {record: latency:copy, expr: latency}
- name: live
  interval: 1s
  rules: [{record: clock, expr: vector(time())}]
"#;

#[test]
fn backfill_writes_what_the_ruler_would() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, RECORDING_RULES).unwrap();
    let backend = Process::backend(&[&format!("--ruler.rule-files={}", file.path().display())]);
    let (api, start) = (backend.api(), now() as u64 - 1200);
    let nanos = |seconds: u64| format!("{}000000000", start + seconds);
    let lines: Vec<_> = (0..30).map(|n| json!([nanos(60 + 10 * n), "error"])).collect();
    let streams = json!({"streams": [{"stream": {"app": "shop"}, "values": lines}]});
    post_json(&format!("{}/loki/api/v1/push", backend.url), &streams);
    let point = json!({"timeUnixNano": nanos(100), "count": 11, "sum": 4.5, "scale": 3, "zeroCount": 1, "zeroThreshold": 0.001,
        "positive": {"offset": -3, "bucketCounts": [1, 0, 2, 3]}, "negative": {"offset": 5, "bucketCounts": [4]}});
    let metric = json!({"name": "latency", "exponentialHistogram": {"aggregationTemporality": 2, "dataPoints": [point]}});
    post_json(
        &format!("{}/v1/metrics", backend.url),
        &json!({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]}),
    );
    let at = |seconds: u64, query: &str| {
        let time = (start + seconds).to_string();
        api.json("/api/v1/query", &[("query", query), ("time", &time)]).unwrap()["data"]["result"].take()
    };

    let (from, to) = (start.to_string(), (start + 600).to_string());
    for _ in 0..2 {
        rules(&["backfill", "--url", &backend.url, "--start", &from, "--end", &to, "-"], RECORDING_RULES)
            .unwrap();
        assert_eq!(at(600, "sum_over_time(errors:doubled[1h])")[0]["value"][1], "60");
        assert_eq!(at(600, "count_over_time(errors:count[1h])")[0]["value"][1], "30");
        assert_eq!(at(380, "errors:count"), json!([]), "the series ends with a staleness marker");
        assert!(at(200, "latency")[0]["histogram"].is_array());
        assert_eq!(at(200, "latency:copy")[0]["histogram"], at(200, "latency")[0]["histogram"]);
    }
    let millisecond = |value: &Value| {
        (value[0]["value"][1].as_str().unwrap().parse::<f64>().unwrap() * 1000.0).round() % 1000.0
    };
    let live = eventually(|| {
        Some(api.promql("clock")?).filter(|series| !series.is_empty()).ok_or("no sample".to_owned())
    });
    assert_eq!(millisecond(&at(300, "clock")), millisecond(&live.into()));

    let broken = "groups: [{name: g, interval: 1m, labels: {a: b}, rules: [{record: r, expr: '{__name__=~\"errors:.+\"}'}]}]";
    let error =
        rules(&["backfill", "--url", &backend.url, "--start", &from, "--end", &to, "-"], broken).unwrap_err();
    assert!(
        error.contains("evaluations failed") && error.contains(r#"several results are the series r{a="b"}"#),
        "{error}"
    );
}

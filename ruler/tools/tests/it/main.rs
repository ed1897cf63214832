//! Tests of `sextant rules test` and `check`. The tests of `backfill` need a server, and are in `e2e`.

use std::{fs, process::ExitCode};

use serde_json::Value;
use sextant_proto::QueryLanguage;
use sextant_rule_tools::{TestOptions, command, fuzz_rule_test, run, test_groups};
use sextant_rules::parse_file;
use sextant_testkit::{needs, suite};

fn rules(args: &[&str]) -> ExitCode {
    run(&command().get_matches_from([&["rules"], args].concat()))
}

#[needs(suite = "promtool-unit-tests")]
#[test]
fn upstream_unit_tests() {
    let dir = suite("promtool-unit-tests");
    let runs: Value = serde_json::from_slice(&fs::read(dir.join("runs.json")).unwrap()).unwrap();
    for case in runs["cases"].as_array().unwrap() {
        let files = case["files"]
            .as_array()
            .unwrap()
            .iter()
            .map(|file| dir.join("files").join(file.as_str().unwrap()));
        let files: Vec<_> = files.map(|path| path.display().to_string()).collect();
        let name = case["name"].as_str().unwrap();
        let mut args = vec!["test"];
        for (is_set, flag) in [
            (case["queryOpts"]["EnableAtModifier"] != true, "--disable-feature=promql-at-modifier"),
            (case["queryOpts"]["EnableNegativeOffset"] != true, "--disable-feature=promql-negative-offset"),
            (case["ignoreUnknownFields"] == true, "--ignore-unknown-fields"),
            // The suite gives the pattern of `--run` only in the name.
            (name.contains("correct"), "--run=correct"),
            (name.contains("wrong"), "--run=wrong"),
        ] {
            args.extend(is_set.then_some(flag));
        }
        args.extend(files.iter().map(String::as_str));
        assert_eq!(rules(&args), ExitCode::from(case["want"].as_u64().unwrap() as u8), "{case}");
    }
    // These have no case in the maintainers' copy.
    for (file, code) in
        [("long-period", 0), ("at-modifier-test", 0), ("bad-input-series", 1), ("bad-rules-error-test", 1)]
    {
        assert_eq!(
            rules(&["test", &format!("{}/files/{file}.yml", dir.display())]),
            ExitCode::from(code),
            "{file}"
        );
    }
}

const RULES: &str = r#"groups:
- {name: second, rules: [{alert: High, expr: double > 2, annotations: {text: '{{ $value }} in {{ $externalLabels.region }}'}}]}
- {name: first, rules: [{record: double, expr: m * 2}, {alert: Logs, expr: 'rate({a="b"} |= "c" [1m]) > 0'}]}
"#;

const TESTS: &str = r#"rule_files: ['r*.yml']
group_eval_order: [first, second]
tests:
- name: passes
  external_labels: {region: eu}
  input_series: [{series: 'm{i="1"}', values: 1 2}]
  alert_rule_test:
  - {eval_time: 1m30s, alertname: High, exp_alerts: [{exp_labels: {i: 1}, exp_annotations: {text: 4 in eu}}]}
- name: fails <&>
  input_series: [{series: 'm{i="1"}', values: 1}, {series: 'm{i="2"}', values: 1}]
  alert_rule_test: [{eval_time: 0, alertname: Logs}]
  promql_expr_test:
  - expr: double
    exp_samples: [{labels: 'double{i="1"}', value: 2}, {labels: 'double{i="2"}', value: 3}]
"#;

#[test]
fn failures_name_their_line_and_difference() {
    let groups = parse_file("", RULES, QueryLanguage::PromQl).unwrap();
    let report = test_groups(TESTS, &groups, &TestOptions { diff: true, ..TestOptions::default() });
    let expected = r#"  test "fails <&>": line 11: Logs at 0s: a rule in logql cannot be tested
  test "fails <&>": line 13: double at 0s: the results differ (- expected, + got)
    + double{i="2"} 2
    - double{i="2"} 3
"#;
    assert_eq!(report.to_string(), expected);
}

#[test]
fn exit_codes_and_junit() {
    let dir = tempfile::Builder::new().prefix("[a]").tempdir().unwrap();
    let write = |name: &str, text: &str| {
        fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name).display().to_string()
    };
    let (good, tests, junit) = (write("rules.yml", RULES), write("tests.yml", TESTS), write("junit.xml", ""));
    let twice = write("twice.yml", "groups: [{name: g, rules: [&a {record: a, expr: b}, *a]}]");
    let object = |expr: &str| {
        format!(
            "{{kind: PrometheusRule, metadata: {{name: a}}, spec: {{groups: [{{name: g, rules: [{{record: a, expr: {expr}}}]}}]}}}}"
        )
    };
    let list = |name, items: &str| {
        write(name, &format!("---\napiVersion: v1\nkind: List\nitems: [{items}]\nmetadata: {{}}"))
    };
    // Objects may have groups of the same name.
    let objects = list("list.yml", &format!("{}, {{kind: Service}}, {}", object("b"), object("c")));
    let (broken, foreign) = (
        list("broken.yml", &format!("{}, {}", object("b"), object("c +"))),
        list("foreign.yml", "{kind: Service}"),
    );
    let typed = write(
        "typed.json",
        r#"{"kind": "PrometheusRuleList", "items": [{"spec": {"groups": [{"name": "g"}]}}]}"#,
    );
    for (args, code) in [
        (&["test", "--run=^p", &tests][..], 0),
        (&["test", "--junit", &junit, &tests], 1),
        (&["check", &good, &twice], 0),
        (&["check", "--lint-fatal", &good, &twice], 3),
        (&["check", &tests, &good], 1),
        (&["check", &objects, &typed], 0),
        (&["check", "--lint-fatal", &objects], 3),
        (&["check", &broken], 1),
        (&["check", &foreign], 1),
        (&["check", &format!("{good}.missing")], 1),
    ] {
        assert_eq!(rules(args), ExitCode::from(code), "{args:?}");
    }
    let xml = fs::read_to_string(junit).unwrap();
    assert!(
        xml.contains(r#"tests="2" failures="1""#)
            && xml.contains(r#""fails &lt;&amp;&gt;"><failure>line 11"#),
        "{xml}"
    );
}

#[needs(program = "promtool")]
#[test]
fn odd_tests_get_the_verdict_of_promtool() {
    let dir = tempfile::tempdir().unwrap();
    let groups = "groups: [{name: g, query_offset: 1m, rules: [{record: copy, expr: m}]}]";
    fs::write(dir.path().join("rules.yml"), groups).unwrap();
    for (series, expr, value, passes) in [
        ("{series: m, values: 0x10}", "m", "0", true),
        ("{series: m, values: 0+1x9}", "copy", "2", true),
        ("{series: m, values: 1 _x9 stale}", "m", "1E+00", true),
        ("{series: m, values: +Inf}", "m", ".inf", true),
        ("{series: m, values: 1 2}, {series: m, values: 3}", "m", "3", true),
        ("{series: 'm{a=\"\"}', values: 1}", "m", "1", true),
        ("{series: m, values: '1, 2'}", "m", "2", false),
        ("{series: copy, values: 5}", "copy", "5", true),
        ("{series: copy, values: 5}, {series: m, values: 1x5}", "copy", "1", false),
    ] {
        let case = format!("expr: {expr}, eval_time: 3m, exp_samples: [{{labels: {expr}, value: {value}}}]");
        let test = format!("input_series: [{series}], promql_expr_test: [{{{case}}}]");
        let path = dir.path().join("test.yml").display().to_string();
        fs::write(&path, format!("rule_files: [rules.yml]\ntests: [{{{test}}}]")).unwrap();
        let promtool =
            std::process::Command::new("promtool").args(["test", "rules", &path]).output().unwrap();
        assert_eq!(
            [promtool.status.success(), rules(&["test", &path]) == ExitCode::SUCCESS],
            [passes; 2],
            "{test}"
        );
    }
}

#[test]
fn seeded_inputs() {
    sextant_testkit::mutations(TESTS, 600).for_each(|input| fuzz_rule_test(&input));
}

#[test]
fn a_series_may_be_far_longer_than_what_a_test_reads() {
    let dir = tempfile::tempdir().unwrap();
    let text = "tests:
    - interval: 20s
      input_series: [{series: m, values: _ 0+1x3000000000 5}, {series: h, values: '{{count:1}}+{{count:1}}x3000000000'}]
      promql_expr_test: [{eval_time: 2m, expr: m + histogram_count(h), exp_samples: [{labels: '{}', value: 12}]}]";
    fs::write(dir.path().join("t.yml"), text).unwrap();
    assert_eq!(rules(&["test", dir.path().join("t.yml").to_str().unwrap()]), ExitCode::SUCCESS);
}

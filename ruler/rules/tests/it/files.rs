//! Rule files: upstream suites, errors, and writing them back.

use std::path::Path;

use serde_json::Value;
use sextant_proto::QueryLanguage::PromQl;
use sextant_rules::{RuleErrors, RuleGroup, fuzz_rule_file, parse_file, parse_group};
use sextant_testkit::{files, needs, suite};

/// Parses a file, and checks that its groups can be written and read again.
fn parse(text: &str) -> Result<Vec<RuleGroup>, RuleErrors> {
    let groups = parse_file("a.yml", text, PromQl)?;
    for group in &groups {
        assert_eq!(parse_group("", &group.to_yaml(), PromQl).as_ref(), Ok(group));
    }
    Ok(groups)
}

fn load(path: &Path) -> Result<Vec<RuleGroup>, RuleErrors> {
    parse(&std::fs::read_to_string(path).unwrap())
}

fn cases(file: &str) -> Vec<Value> {
    let suite: Value =
        serde_json::from_slice(&std::fs::read(suite("rule-files").join(file)).unwrap()).unwrap();
    suite["cases"].as_array().unwrap().clone()
}

#[needs(suite = "rule-files")]
#[test]
fn upstream_rule_files() {
    for path in files(&suite("rule-files"), "yaml") {
        assert_eq!(
            load(&path).is_err(),
            path.to_string_lossy().contains(".bad."),
            "{path:?}: {:?}",
            load(&path)
        );
    }
    for case in cases("expected_errors.json") {
        let error =
            load(&suite("rule-files").join(case["filename"].as_str().unwrap())).unwrap_err().to_string();
        // Where the wording differs, the kind of error and the name agree.
        let expected = case["errMsg"].as_str().unwrap();
        let expected = match expected.strip_suffix(" not found").and_then(|rest| rest.strip_prefix("field "))
        {
            Some(key) => format!("unknown key {key:?}"),
            None if expected.contains("repeated in the same file") => "repeated in the same file".to_owned(),
            None => expected.rsplit(": ").next().unwrap().to_owned(),
        };
        assert!(error.contains(&expected), "{case}: {error}");
    }
    for case in cases("template_parsing.json") {
        assert_eq!(parse(case["ruleString"].as_str().unwrap()).is_ok(), case["shouldPass"], "{case}");
    }
}

#[needs(suite = "kube-prometheus")]
#[test]
fn manifests_of_kube_prometheus_load_and_can_be_restricted() {
    let mut rules = 0;
    for mut group in
        files(&suite("kube-prometheus/rules"), "yaml").iter().flat_map(|path| load(path).unwrap())
    {
        group.restrict(sextant_model::Matcher::equal("cluster", "a")).unwrap();
        for rule in &group.rules {
            let restricted = sextant_rules::restrict_query(&rule.expr, rule.language, &group.scope).unwrap();
            let restricted = sextant_promql::parse_expr(&restricted).unwrap();
            assert!(
                sextant_promql::extract_selectors(&restricted).iter().all(|s| s.contains(&group.scope[0]))
            );
            rules += 1;
        }
    }
    assert_eq!(rules, 232);
}

#[test]
fn every_error_names_its_line_group_and_rule() {
    let text = "\
groups:
- name: one
  interval: 5
  source_tenants: [other]
  rules:
  - alert: A
    expr: rate(up)
    labels: [a]
    anotations: {}
  - record: b
    expr: {job: a}
    keep_firing_for: 1m
  - alert: C
    expr: up
    annotations:
      summary: '{{ $nothing }}'
  - text
---
groups:
- name: one
  language: flux
---
groups: [
";
    let expected = [
        r#"line 3: group "one": interval: not a valid duration"#,
        r#"line 4: group "one": source_tenants is not supported"#,
        r#"line 7: group "one": rule "A": invalid PromQL: 1:6: parse error: expected type range vector"#,
        r#"line 8: group "one": rule "A": labels: expected a mapping"#,
        r#"line 9: group "one": rule "A": unknown key "anotations"; did you mean "annotations"?"#,
        r#"line 11: group "one": rule "b": expr: expected a string; put it in quotes"#,
        r#"line 12: group "one": rule "b": invalid field 'keep_firing_for' in recording rule"#,
        r#"line 16: group "one": rule "C": annotations.summary: template: __alert_C:1: undefined variable"#,
        r#"line 17: group "one": rules[3]: expected a mapping"#,
        r#"line 20: group "one": the group name is repeated"#,
        r#"line 21: group "one": language: "flux" is not one of"#,
        "line 2",
    ];
    let errors = parse(text).unwrap_err();
    assert_eq!(errors.0.len(), expected.len(), "{errors}");
    for (error, start) in errors.0.iter().zip(expected) {
        assert!(error.to_string().starts_with(&format!("a.yml: {start}")), "{error}");
    }
}

const EVERY_KEY: &str = r#"namespace: of-mimirtool
groups:
- name: "1.10"
  interval: 90s
  evaluation_delay: 1m
  limit: 7
  partial_response_strategy: warn
  source_tenants: []
  align_evaluation_time_on_interval: true
  labels: &labels {version: 1.10, on: yes, "größe.x": '', "no": null}
  scope: '{cluster!~"a|\\\\"}'
  cluster: c
  rules:
  - {record: "a.b é", expr: 1e3, labels: *labels}
  - alert: 'null'
    type: logql
    expr: |
      rate({a="b"} |= "c" [1m])
        > 0
    for: 1d12h
    keep_firing_for: 0s
    annotations: {a: " {{ $value }}\n\ttext \n"}
  - {record: t, expr: '{ .a > 1 } | rate()'}
"#;

#[test]
fn values_stay_as_written() {
    let group = parse(EVERY_KEY).unwrap().remove(0);
    assert_eq!((group.interval, group.query_offset, group.limit), (Some(90_000), Some(60_000), 7));
    assert_eq!(Vec::from_iter(group.labels.values()), ["", "", "yes", "1.10"]);
    assert_eq!((group.rules[0].expr.as_str(), group.rules[1].hold), ("1e3", 129_600_000));
    assert_eq!([1, 90_000].map(|earliest| group.next_evaluation(90_000, earliest)), [90_000; 2]);

    let spec = r#"{"groups": [{"name": "g", "rules": [{"alert": "A", "expr": 1, "for": ""}]}]}"#;
    assert_eq!(parse(spec).unwrap()[0].rules[0].expr, "1");
    assert_eq!(parse("# nothing\n"), Ok(Vec::new()));
    assert!(parse("{kind: ConfigMap, data: {}}").unwrap_err().to_string().contains("not a \"ConfigMap\""));
}

#[test]
fn seeded_inputs() {
    sextant_testkit::mutations(EVERY_KEY, 600).for_each(|input| fuzz_rule_file(&input));
}

#[test]
fn an_export_of_grafana_alerts_gets_one_error_that_names_it() {
    let rules = "[{uid: a, title: Down, condition: C, data: [{refId: A, model: {expr: up}}], for: 5m}]";
    let group = format!("{{orgId: 1, name: a, folder: Shop, rules: {rules}}}");
    for text in [&format!("apiVersion: 1\ngroups: [{group}]"), &group, rules] {
        for RuleErrors(errors) in [parse(text).unwrap_err(), parse_group("", text, PromQl).unwrap_err()] {
            assert!(errors.len() == 1 && errors[0].message.contains("Grafana-managed"), "{errors:?}");
        }
    }
}

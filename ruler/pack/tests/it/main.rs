//! Runs the rule tests in `tests/rules`, and checks what all rules have in common.

use std::{collections::BTreeSet, fs, path::PathBuf, process::Command};

use regex::Regex;
use serde_json::{Value, json};
use sextant_config::yaml;
use sextant_rule_pack::{FILES, evaluated_files, runbook};
use sextant_rule_tools::{TestOptions, test_file};
use sextant_testkit::{files, kube::output, needs, program, repository, suite};

fn list(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_default()
}

fn groups() -> Vec<Value> {
    FILES.iter().flat_map(|(_, text)| list(&yaml::from_str::<Value>(text).unwrap()["groups"])).collect()
}

fn rules() -> Vec<Value> {
    groups().iter().flat_map(|group| list(&group["rules"])).collect()
}

/// The values of a field, of the rules that have it.
fn all(field: &str) -> BTreeSet<String> {
    rules().iter().filter_map(|rule| Some(rule[field].as_str()?.to_owned())).collect()
}

fn pack_files(dir: &str) -> Vec<PathBuf> {
    files(&repository().join("ruler/pack").join(dir), "yaml")
}

/// The first group of each match.
fn captures(pattern: &str, text: &str) -> Vec<String> {
    Regex::new(pattern).unwrap().captures_iter(text).map(|found| found[1].to_owned()).collect()
}

#[needs(program = "promtool")]
#[test]
fn promtool_accepts_the_rules_and_passes_their_tests() {
    let promtool =
        |args: &[&str], dir| output(Command::new(program("promtool")).args(args).args(pack_files(dir)), "");
    promtool(&["check", "rules", "--lint-fatal"], "rules").unwrap();
    promtool(&["test", "rules"], "tests/rules").unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn sextant_passes_the_rule_tests() {
    for file in pack_files("tests/rules") {
        let report = test_file(&file, &TestOptions::default());
        assert!(report.passed() && !report.tests.is_empty(), "{}: {report}", file.display());
    }
}

#[test]
fn the_evaluated_rules_pass_with_either_name_of_the_collectors_place() {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in evaluated_files() {
        fs::write(dir.path().join(name), text).unwrap();
    }
    let place = Regex::new(r#"(traces_span_metrics_\w+\{)cluster=("\w+"), namespace="#).unwrap();
    for name in ["objectives.yaml", "sampling.yaml"] {
        let tests = fs::read_to_string(repository().join("ruler/pack/tests/rules").join(name)).unwrap();
        let tests = tests.replace("../../rules/", "");
        assert!(place.is_match(&tests));
        for spelling in [
            "$0",
            "${1}k8s_cluster_name=$2, k8s_namespace_name=",
            r#"${1}cluster=$2, namespace="collector", k8s_namespace_name="#,
        ] {
            let file = dir.path().join("test.yaml");
            fs::write(&file, &*place.replace_all(&tests, spelling)).unwrap();
            let report = test_file(&file, &TestOptions::default());
            assert!(report.passed(), "{name} with {spelling}: {report}");
        }
    }
}

#[test]
fn each_alert_has_a_runbook_a_line_in_the_manual_and_tests() {
    let tests = pack_files("tests/rules").into_iter().flat_map(|file| {
        list(&yaml::from_str::<Value>(&fs::read_to_string(file).unwrap()).unwrap()["tests"])
    });
    let cases = Vec::from_iter(tests.flat_map(|test| list(&test["alert_rule_test"])));
    let manual = fs::read_to_string(repository().join("docs/alert/built-in-rules.md")).unwrap();
    for rule in rules() {
        let Some(name) = rule["alert"].as_str() else { continue };
        let text = runbook(name).unwrap_or_else(|| panic!("{name} has no runbook"));
        assert_eq!(captures("(?m)^#+ (.*)", text), [name, "Investigate", "Fix"]);
        let (severity, annotations) = (rule["labels"]["severity"].as_str().unwrap(), &rule["annotations"]);
        assert_eq!(annotations["runbook_url"], format!("{{{{ $externalURL }}}}/runbooks/{name}"));
        assert!(annotations["summary"].is_string() && annotations["description"].is_string(), "{name}");
        assert!(manual.contains(&format!("| `{name}` | {severity} |")), "the manual lacks {name}");
        let own = cases.iter().filter(|case| case["alertname"] == name);
        let outcomes = BTreeSet::from_iter(own.map(|case| case["exp_alerts"] == json!([])));
        assert_eq!(outcomes.len(), 2, "{name} needs a test in which it fires, and one in which it does not");
    }
    assert_eq!([runbook(""), runbook("Node"), runbook("NodeNotReady\n")], [None; 3]);
}

#[test]
fn all_files_are_embedded_and_groups_have_unique_names() {
    assert_eq!(FILES.len(), pack_files("rules").len());
    assert_eq!(
        BTreeSet::from_iter(groups().iter().map(|group| group["name"].to_string())).len(),
        groups().len()
    );
}

#[test]
fn aggregations_and_joins_keep_clusters_apart() {
    let expressions = Vec::from_iter(all("expr")).join("\n");
    assert_eq!(
        captures(r"\b((?:sum|min|max|avg|count|group|topk|scalar|absent) ?\(.*)", &expressions),
        [""; 0]
    );
    for labels in captures(r"\b(?:by|on) ?\(([^)]*)", &expressions) {
        assert!(labels.starts_with("cluster"), "({labels})");
    }
}

#[test]
fn the_rules_read_only_sextant_metrics_that_exist() {
    let (expressions, recorded) = (Vec::from_iter(all("expr")).join("\n"), all("record"));
    let read = |page| fs::read_to_string(repository().join("docs/reference").join(page)).unwrap();
    let reference = ["metrics.md", "usage-series.md"].map(read).concat();
    let mut names = captures(r"\b(sextant[_:][\w:]+)", &expressions);
    names.retain(|name| !recorded.contains(name) && !reference.contains(&format!("`{name}`")));
    assert_eq!(names, [""; 0]);
}

#[needs(suite = "kube-prometheus")]
#[test]
fn every_recorded_series_of_the_dashboards_is_defined() {
    let mut names = BTreeSet::new();
    for file in files(&suite("kube-prometheus/dashboards"), "json") {
        let queries = captures(r#""(?:expr|query)": "(.*)""#, &fs::read_to_string(file).unwrap());
        // Names with a colon, and the few without one.
        let pattern = r"(\w*:[a-z][\w:]*|\b(?:windows_(?:pod|container)|kube_pod_windows)_\w+)";
        names.extend(captures(pattern, &queries.join(" ").replace(r"\n", " ")));
    }
    assert!(names.len() > 50, "{names:?}");
    assert_eq!(Vec::from_iter(names.difference(&all("record"))), [""; 0]);
}

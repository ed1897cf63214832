//! Runs the rule tests in `tests/rules` and `tests/generated`, and checks what all rules have in common.

mod callers;
mod latency;
mod paging;
mod requests;
mod senders;
mod spellings;
mod tuning;
mod world;

use std::{collections::BTreeSet, fs, path::PathBuf, process::Command};

use regex::Regex;
use serde_json::{Value, json};
use sextant_config::yaml;
use sextant_proto::QueryLanguage;
use sextant_rule_pack::{FILES, outlined_files, runbook};
use sextant_rule_tools::{TestOptions, test_file, test_groups};
use sextant_rules::parse_file;
use sextant_sources::Table;
use sextant_testkit::{files, kube::output, needs, program, repository, suite};

fn list(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_default()
}

fn groups() -> Vec<Value> {
    let files = sextant_rule_pack::files(&Table::default(), &BTreeSet::new());
    files.into_iter().flat_map(|(_, text)| list(&yaml::from_str::<Value>(&text).unwrap()["groups"])).collect()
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
    let promtool = |args: &[&str], files: Vec<PathBuf>| {
        output(Command::new(program("promtool")).args(args).args(files), "")
    };
    promtool(&["check", "rules", "--lint-fatal"], pack_files("rules")).unwrap();
    promtool(&["test", "rules"], pack_files("tests/rules")).unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn sextant_passes_the_rule_tests() {
    for file in pack_files("tests/rules") {
        let report = test_file(&file, &TestOptions::default());
        assert!(report.passed() && !report.tests.is_empty(), "{}: {report}", file.display());
    }
}

/// These test files expect each alert on its own, whereas an incident pages once. The others test that.
const OF_SINGLE_ALERTS: [&str; 4] = ["services.yaml", "outages.yaml", "objectives.yaml", "sampling.yaml"];

/// Runs a test file on the generated rules, which promtool cannot evaluate.
fn run_on_generated_rules(path: &str, edit: impl Fn(String) -> String) {
    let text = edit(fs::read_to_string(repository().join("ruler/pack/tests/generated").join(path)).unwrap());
    let wanted = list(&yaml::from_str::<Value>(&text).unwrap()["group_eval_order"]);
    let mut metrics = Table::default().markers();
    metrics.retain(|metric| text.contains(&format!("{metric}{{")));
    let files = sextant_rule_pack::files(&Table::default(), &metrics);
    let groups = files.iter().flat_map(|(name, text)| parse_file(name, text, QueryLanguage::PromQl).unwrap());
    let mut groups = Vec::from_iter(groups.filter(|group| wanted.contains(&json!(group.name))));
    for group in groups.iter_mut().filter(|_| OF_SINGLE_ALERTS.contains(&path)) {
        group.rules.retain(|rule| !["ServiceFailing", "ServiceVerySlow"].contains(&&*rule.name));
        for rule in &mut group.rules {
            rule.expr = rule.expr.replace("ServiceOutage|", "");
        }
    }
    let report = test_groups(&text, &groups, &TestOptions::default());
    assert!(report.passed() && !report.tests.is_empty(), "{path}: {report}");
}

#[test]
fn the_generated_rules_pass_the_tests_of_services() {
    run_on_generated_rules("services.yaml", |text| text);
    run_on_generated_rules("outages.yaml", |text| text);
}

#[test]
fn the_generated_rules_pass_the_tests_of_pages_and_budgets() {
    run_on_generated_rules("pages.yaml", |text| text);
    run_on_generated_rules("budgets.yaml", |text| text);
}

#[test]
fn the_generated_rules_pass_the_tests_of_objectives() {
    run_on_generated_rules("objectives.yaml", |text| text);
}

#[test]
fn the_generated_rules_pass_the_tests_of_sampling_with_either_name_of_the_collectors_place() {
    let place =
        Regex::new(r#"(traces_span_metrics_\w+\{)k8s_cluster_name=("\w+"), k8s_namespace_name="#).unwrap();
    for spelling in [
        r#"${1}k8s_cluster_name=$2, namespace="collector", k8s_namespace_name="#,
        "${1}cluster=$2, namespace=",
    ] {
        run_on_generated_rules("sampling.yaml", |text| place.replace_all(&text, spelling).into_owned());
    }
}

#[test]
fn each_alert_has_a_runbook_a_line_in_the_manual_and_tests() {
    let tests = ["tests/rules", "tests/generated"].into_iter().flat_map(pack_files).flat_map(|file| {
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

/// `ruler.tuning` knows only the names in the outline.
#[test]
fn the_outline_names_every_group_and_rule() {
    let names = |files: Vec<(&str, String)>| {
        let mut names = BTreeSet::new();
        for group in
            files.iter().flat_map(|(name, text)| parse_file(name, text, QueryLanguage::PromQl).unwrap())
        {
            names.extend(group.rules.into_iter().map(|rule| rule.name));
            names.insert(group.name);
        }
        names
    };
    let table = Table::default();
    let all = names(sextant_rule_pack::files(&table, &table.markers()));
    assert_eq!(Vec::from_iter(all.difference(&names(outlined_files(&table)))), [""; 0]);
}

#[test]
fn aggregations_and_joins_keep_clusters_apart() {
    let expressions = Vec::from_iter(all("expr")).join("\n");
    assert_eq!(
        captures(r"\b((?:sum|min|max|avg|count|group|topk|scalar|absent) ?\(.*)", &expressions),
        [""; 0]
    );
    for labels in captures(r"\b(?:by|on) ?\(([^)]*)", &expressions) {
        assert!(
            labels.starts_with("cluster")
                || labels.starts_with("k8s_cluster_name")
                || labels.starts_with("server_cluster"),
            "({labels})"
        );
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

#[needs(suite = "kube-prometheus")]
#[test]
fn the_manual_says_what_becomes_of_each_alert_of_kube_prometheus() {
    let page = fs::read_to_string(repository().join("docs/alert/kube-prometheus.md")).unwrap();
    let (mut theirs, listed) = (BTreeSet::new(), BTreeSet::from_iter(captures("`([A-Z][A-Za-z]+)`", &page)));
    for name in ["kubernetesControlPlane", "nodeExporter", "kubePrometheus", "kubeStateMetrics"] {
        let text =
            fs::read_to_string(suite(&format!("kube-prometheus/rules/{name}-prometheusRule.yaml"))).unwrap();
        theirs.extend(captures(r"- alert: (\w+)", &text));
    }
    assert!(theirs.len() > 80, "{theirs:?}");
    assert_eq!(Vec::from_iter(theirs.difference(&listed)), [""; 0]);
    assert_eq!(Vec::from_iter((&listed - &theirs).difference(&all("alert"))), [""; 0]);
}

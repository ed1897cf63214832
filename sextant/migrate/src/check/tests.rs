//! One set-up as manifests and as a cluster, and a directory of configuration files.

use std::{collections::BTreeSet, fs};

use axum::{
    Json, Router,
    http::{Method, StatusCode, Uri},
};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{report::Skipped, *};

const MANIFESTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/check/manifests.yaml");

/// The start of a name, its status, and a part of its reasons.
const VERDICTS: &[[&str; 3]] = &[
    ["shop", "used", ""],
    ["kubelet", "used", ""],
    ["idle", "used", "no Prometheus selects it"],
    ["token", "rejected", "trusted_namespaces"],
    ["cloud", "partly_used", "ec2SDConfigs"],
    ["disks", "used", "Full: these series end"],
    ["typo", "rejected", "Broken"],
    ["main", "partly_used", "scrapeClasses: "],
    ["pager", "used", "alertmanager-pager"],
    ["alertmanager.yaml", "rejected", "nobody"],
    ["jobs.yaml", "partly_used", "consul_sd_configs"],
    ["team", "rejected", "missing"],
    ["board", "rejected", "a.json"],
    ["state", "partly_used", "agent.state.labels"],
    ["routed", "rejected", "alertmanagerConfigs.enabled"],
    ["objective", "used", ""],
    ["empty", "rejected", "slos"],
    ["pyrra", "rejected", "Sloth"],
    ["victoria", "rejected", "monitoring.coreos.com"],
    ["linked", "used", ""],
    ["downloaded", "rejected", "grafana_dashboard"],
    ["workers", "used", "whose scope is its cluster"],
    ["unlabelled", "rejected", "only with the label"],
    ["alerts.yml", "used", "alerting.ruleFiles"],
];

fn config(flags: &[(String, String)]) -> Config {
    let own = [sextant_config::Key::new("limits_file", sextant_config::Kind::Text, "", "")];
    let keys =
        [&sextant_agent::all_keys(), sextant_rule_scheduler::KEYS, sextant_alertmanager::KEYS, &own].concat();
    Config::load(keys.leak(), None, flags, |_| None).unwrap()
}

fn arguments(arguments: &[&str]) -> ArgMatches {
    command().get_matches_from([&["check"], arguments].concat())
}

async fn report(given: &[&str]) -> Report {
    check(&arguments(given), &config(&[])).await.unwrap()
}

fn assert_verdicts(report: &Report, directory: &str, expected: &[[&str; 3]]) {
    let text = report.details();
    for [name, status, reason] in expected {
        let found =
            report.objects.iter().find(|object| object.name.starts_with(&format!("{directory}{name}")));
        let verdict = &found.unwrap_or_else(|| panic!("{name}: {text}")).verdict;
        assert!(
            verdict.status.as_str() == *status && verdict.reasons.concat().contains(reason),
            "{name}: {text}"
        );
    }
    assert!(report.objects.len() == expected.len() && !text.contains("hunter2"), "{text}");
}

/// The path ends in a slash.
fn directory(files: &[(&str, &str)]) -> (TempDir, String) {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let path = format!("{}/", directory.path().display());
    (directory, path)
}

/// The report of a cluster with these objects. With discovery, it forbids asking for the kinds of other groups.
async fn report_of_cluster(all: Vec<Value>, has_discovery: bool) -> Report {
    let respond = move |method: Method, uri: Uri| {
        let path = uri.path();
        assert!(method == Method::GET && !path.ends_with("/secrets"), "{method} {path}");
        let version = |object: &Value| object["apiVersion"].as_str().unwrap().to_owned();
        let base = |object: &Value| {
            format!("/api{}/{}", if version(object) == "v1" { "" } else { "s" }, version(object))
        };
        let plural = |object: &Value| kinds::plural(objects::id(object)[0]);
        let group = |object: &Value| sextant_kubernetes::api_group(&version(object)).to_owned();
        let own_path = |object: &Value| {
            let [_, namespace, name] = objects::id(object);
            format!("{}/namespaces/{namespace}/{}/{name}", base(object), plural(object))
        };
        let items = Vec::from_iter(
            all.iter().filter(|object| path == format!("{}/{}", base(object), plural(object))),
        );
        let served = all.iter().filter(|object| path == base(object));
        let resources =
            Vec::from_iter(served.map(|object| json!({"name": plural(object), "kind": object["kind"]})));
        let groups = all.iter().map(|object| {
            let versions =
                BTreeSet::from_iter(all.iter().filter(|other| group(other) == group(object)).map(version));
            let versions = Vec::from_iter(versions.iter().map(|version| json!({"groupVersion": version})));
            json!({"name": group(object), "versions": versions})
        });
        let is_installed = path.starts_with("/api/")
            || ["apps", kinds::OPERATOR].iter().any(|group| path.starts_with(&format!("/apis/{group}/")));
        std::future::ready(match all.iter().find(|object| path == own_path(object)) {
            Some(object) => Ok(Json(object.clone())),
            None if has_discovery && path == "/apis" => Ok(Json(json!({"groups": Vec::from_iter(groups)}))),
            None if has_discovery && !resources.is_empty() => Ok(Json(json!({"resources": resources}))),
            None if !items.is_empty() || path.starts_with("/api/v1/") && !path.contains("/namespaces/") => {
                Ok(Json(json!({"metadata": {}, "items": items})))
            }
            None if has_discovery && !is_installed => Err(StatusCode::FORBIDDEN),
            None => Err(StatusCode::NOT_FOUND),
        })
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let kubeconfig = json!({"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "clusters": [{"name": "c", "cluster": {"server": format!("http://{}", listener.local_addr().unwrap())}}]});
    tokio::spawn(axum::serve(listener, Router::new().fallback(respond)).into_future());
    let (_directory, path) = directory(&[("config", &kubeconfig.to_string())]);
    report(&["--kubeconfig", &format!("{path}config")]).await
}

fn manifests() -> Vec<Value> {
    let mut input = Input::default();
    input.read(MANIFESTS.as_ref()).unwrap();
    input.objects
}

#[tokio::test]
async fn manifests_and_a_cluster_get_the_same_verdicts() {
    assert_verdicts(&report(&[MANIFESTS]).await, "", VERDICTS);
    for has_discovery in [false, true] {
        assert_verdicts(&report_of_cluster(manifests(), has_discovery).await, "", VERDICTS);
    }
}

#[tokio::test]
async fn every_kind_of_the_table_gets_the_same_verdict_in_a_file_and_in_a_cluster() {
    let object = |version: String, kind: &str| json!({"apiVersion": version, "kind": kind, "metadata": {"namespace": "a", "name": "b"}, "spec": {}});
    let rows = kinds::KINDS.iter().filter(|row| row.is_monitoring());
    let mut all = Vec::from_iter(
        rows.flat_map(|row| row.names().map(|kind| object(format!("{}/{}", row.group, row.version), kind))),
    );
    // Only discovery finds a kind that the table does not name.
    all.push(object("operator.victoriametrics.com/v1beta1".to_owned(), "VMFuture"));
    let (_directory, path) = directory(&[("list.json", &json!({"kind": "List", "items": all}).to_string())]);
    let sorted =
        |report: Report| BTreeSet::from_iter(report.objects.iter().map(|object| format!("{object:?}")));
    let of_files = report(&[&path]).await;
    assert_eq!(of_files.objects.len(), all.len());
    assert_eq!(sorted(of_files), sorted(report_of_cluster(all, true).await));
}

#[tokio::test]
async fn the_text_ends_with_values_whose_flags_solve_what_settings_can() {
    let text = report(&[MANIFESTS]).await.summary();
    let values: Value =
        sextant_config::yaml::from_str(&text[text.find("# Chart values").unwrap()..]).unwrap();
    for (pointer, expected) in [
        ("/agents/clusterName", json!("eu")),
        ("/agents/cluster/alertmanagerConfigs/enabled", json!(true)),
        ("/agents/config/agent/scrape/trusted_namespaces", json!("default")),
        ("/config/ruler/evaluation_interval", json!("30s")),
        ("/single/retention", json!("10d")),
    ] {
        assert_eq!(values.pointer(pointer), Some(&expected), "{text}");
    }
    let flags = text.lines().find(|line| line.starts_with("# To check")).unwrap().split(" --").skip(1);
    let flags = flags.map(|flag| flag.split_once('=').unwrap());
    let flags =
        Vec::from_iter(flags.map(|(name, value)| (name.to_owned(), value.trim_matches('\'').to_owned())));
    let again = check(&arguments(&[MANIFESTS]), &config(&flags)).await.unwrap();
    let solved = again.objects.iter().filter(|object| ["token", "routed", "state"].contains(&&*object.name));
    assert_eq!(Vec::from_iter(solved.map(|object| object.verdict.status.as_str())), ["used", "used"]);
    assert!(!again.summary().contains("# To check"));
    assert_eq!(json!(again)["values"], values);
}

#[tokio::test]
async fn any_number_of_objects_and_reasons_fits_one_screen() {
    let object = |kind: &str, n: usize, spec: Value| json!({"apiVersion": "monitoring.coreos.com/v1", "kind": kind, "metadata": {"namespace": format!("team-{n}"), "name": "a"}, "spec": spec});
    let mut all = Vec::from_iter(
        (0..40).map(|n| object("ServiceMonitor", n, json!({"endpoints": [{"bearerTokenFile": "a"}]}))),
    );
    all.extend((1..40).map(|n| object("PrometheusAgent", n, json!({"x".repeat(n): 1}))));
    let (_directory, path) = directory(&[("list.json", &json!({"kind": "List", "items": all}).to_string())]);
    let report = report(&[&path]).await;
    let text = report.summary();
    assert!(text.starts_with("rejected: 40 ServiceMonitor: team-0/a, team-1/a and 38 more\n"), "{text}");
    assert!(text.lines().count() <= 50 && text.contains("more reasons."), "{text}");
    assert_eq!(report.details().matches("partly used: ").count(), 39);
}

#[test]
fn exit_codes() {
    for (text, code) in [
        ("groups: [{name: g, rules: [{alert: A, expr: up == 0}]}]", 0),
        ("{apiVersion: operator.victoriametrics.com/v1beta1, kind: VMRule, metadata: {name: a}}", 1),
        ("{apiVersion: v1, kind: Service, metadata: {name: a}}", 2),
        ("replicas: 2", 2),
    ] {
        let (_directory, path) = directory(&[("a.yaml", text)]);
        assert_eq!(run(&arguments(&[&path]), &config(&[])), ExitCode::from(code), "{text}");
    }
}

#[tokio::test]
async fn files_are_known_by_their_content_and_their_references_are_followed() {
    let (_directory, path) = directory(&[
        (
            "a.yml",
            "rule_files: [b.*]\nremote_write: [{url: 'http://a:hunter2@b'}]\nscrape_configs: [{job_name: a}]",
        ),
        ("b.txt", "groups: [{name: g, rules: [{alert: A, expr: up == 0}]}]"),
        ("c.yml", "route: {receiver: r}\nreceivers: [{name: r}]\ntemplates: ['*.tmpl']"),
        ("c.tmpl", "{{ define"),
        ("d.json", r#"{"title": "Shop", "panels": []}"#),
        ("e.yaml", "overrides: {shop: {aaaaaaaa: 1, ingestion_rate: 5, zzzzzzzz: 1}}"),
        ("f.yaml", "scrape_configs:\n- password: 'hunter2"),
        (
            "g.yaml",
            "groups:\n- name: g\n  rules:\n  - alert: A\n    expr: up\n    labels:\n      a: {{ $labels.a }} down",
        ),
        ("h.yml", "otlp: {translation_strategy: Odd}"),
        ("i.yml", "scrape_config_files: ['*.jobs']"),
        ("i.jobs", "scrape_configs: [{job_name: a, ec2_sd_configs: [{}]}]"),
        ("j.yml", "groups: [{name: g, rule: [{alert: A, expr: up == 0}]}]"),
        (
            "k.yml",
            "version: prometheus/v1\nservice: shop\nslos:\n- name: up\n  objective: 99\n  \
             sli: {raw: {error_ratio_query: 'avg(avg_over_time(failing[{{.window}}]))'}}\n  \
             alerting: {page_alert: {disable: true}, ticket_alert: {disable: true}}",
        ),
    ]);
    let expected = [
        ["a", "partly_used", "remote_write"],
        ["b", "used", ""],
        ["c", "rejected", "c.tmpl"],
        ["d", "used", ""],
        ["e", "rejected", "zzzzzzzz"],
        ["f", "rejected", "line 2"],
        ["g", "rejected", "line 7"],
        ["h", "rejected", "translation_strategy"],
        ["i", "partly_used", "i.jobs"],
        ["j", "rejected", "rule"],
        ["k", "used", ""],
    ];
    assert_verdicts(&report(&[&path]).await, &path, &expected);
}

#[tokio::test]
async fn templates_and_the_files_of_other_programs_are_only_counted() {
    let monitor = "apiVersion: monitoring.coreos.com/v1\nkind: PodMonitor\nmetadata:\n  name: ";
    let (_directory, path) = directory(&[
        ("chart/Chart.yaml", "name: shop"),
        ("chart/templates/quoted.yaml", &format!("{monitor}'{{{{ .Release.Name }}}}'")),
        ("helm.yaml", &format!("{monitor}{{{{ .Values.name }}}}")),
        ("jinja.yaml", "a:\n  b: {{ address }}"),
        ("users.yaml", "{user: a, groups: [b]}"),
        ("gatus.yaml", "{alerting: {slack: {}}, endpoints: []}"),
        ("package.json", r#"{"overrides": {"a": {"b": "1"}}}"#),
        ("values.yaml", "{route: {enabled: true}, limits: {cpu: 1}}"),
        ("promtail.yaml", "{positions: {}, scrape_configs: []}"),
        ("tests.yaml", "{rule_files: [], tests: []}"),
        ("broken.yaml", "password: 'hunter2"),
    ]);
    let found = report(&[&path]).await;
    let Skipped { other_files, templates, monitoring_templates, .. } = &found.skipped;
    assert_eq!(
        [found.objects.len(), other_files.len(), templates.len(), monitoring_templates.len()],
        [0, 8, 3, 2]
    );
    assert!(found.summary().lines().count() < 6 && found.details().contains("users.yaml"));
    for name in ["helm.yaml", "users.yaml", "broken.yaml"] {
        assert!(report(&[&format!("{path}{name}")]).await.has_problems(), "{name}");
    }
}

#[tokio::test]
async fn no_rule_passes_unseen_in_an_unusual_wrapping() {
    let spec = json!({"groups": [{"name": "g", "rules": [{"alert": "A", "expr": "up =="}]}]});
    let rule = |name: &str, version: &str| json!({"apiVersion": version, "kind": "PrometheusRule", "metadata": {"name": name}, "spec": spec});
    let version = "monitoring.coreos.com/v1";
    let broken = json!({"broken.yml": "groups:\n- name: a\n rules:\n  - expr: up"});
    let pod = json!({"spec": {"containers": [{"command": ["adapter", "--prometheus-url=a"]}]}});
    let files = [
        ("a.json", json!([rule("in-array", version)])),
        ("b.json", json!({"kind": "Template", "metadata": {}, "objects": [rule("in-template", version)]})),
        ("c.json", rule("no-group", "v1")),
        ("d.json", json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": broken})),
        ("e.json", json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "adapter"}, "spec": {"template": pod}})),
        ("own.json", json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"labels": {"app.kubernetes.io/name": "sextant"}}, "data": broken})),
        ("values.json", json!({"additionalPrometheusRulesMap": {"a": spec}})),
    ].map(|(name, value)| (name, value.to_string()));
    let (_directory, path) = directory(&files.each_ref().map(|(name, text)| (*name, text.as_str())));
    let found = report(&[&path]).await;
    let expected = [
        ["in-array", "rejected", "invalid PromQL"],
        ["in-template", "rejected", "invalid PromQL"],
        ["no-group", "rejected", version],
        ["broken.yml", "rejected", "line"],
        ["adapter", "used", "queries Prometheus"],
    ];
    assert_verdicts(&found, "", &expected);
    assert!(found.summary().contains("values.json"));
}

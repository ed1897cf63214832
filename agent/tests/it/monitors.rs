//! What becomes of the operator's objects, and of endpoints and series that would be collected twice.

use std::fmt::Debug;

use rustix::process::Signal;
use serde_json::{Value, json};
use sextant_testkit::eventually;

use crate::{
    cluster_double::{AgentProcess, ClusterDouble, REPLACING},
    kubernetes::{NODE, add_node, wait_until},
};

const CLUSTER: &[&str] = &["--agent.mode=cluster"];

pub fn add(cluster: &ClusterDouble, plural: &str, name: &str, yaml: &str) {
    let yaml = yaml.replace("PORT", &cluster.port.to_string());
    cluster.add(plural, name, sextant_config::yaml::from_str(&yaml).unwrap());
}

/// Adds a pod with a port of its own, and a Service for it.
fn add_app(cluster: &ClusterDouble, name: &str, node: &str, of_pod: &Value, of_service: &Value) {
    let (port, labels) = (cluster.listen(), json!({"app": name}));
    let spec = json!({"nodeName": node, "containers": [{"name": "main", "ports": [{"name": "web", "containerPort": port}]}]});
    let metadata = json!({"labels": labels, "annotations": of_pod});
    cluster.add("pods", name, json!({"metadata": metadata, "spec": spec, "status": {"podIP": "127.0.0.1"}}));
    let selector = (name != "manual").then_some(&labels);
    let spec = json!({"selector": selector, "ports": [{"name": "web", "port": 80, "targetPort": "web"}]});
    cluster.add(
        "services",
        name,
        json!({"metadata": {"labels": labels, "annotations": of_service}, "spec": spec}),
    );
    let address = json!({"ip": "127.0.0.1", "targetRef": {"kind": "Pod", "namespace": "shop", "name": name}});
    cluster.add(
        "endpoints",
        name,
        json!({"subsets": [{"addresses": [address], "ports": [{"name": "web", "port": port}]}]}),
    );
}

#[track_caller]
fn becomes<T: Ord + Debug + PartialEq<&'static str>>(
    expected: &[&'static str],
    get: impl Fn() -> Result<Vec<T>, String>,
) {
    eventually(|| {
        let mut found = get()?;
        found.sort();
        (found == expected).then_some(()).ok_or(format!("{found:#?}"))
    });
}

fn targets(agent: &AgentProcess, names: &[&str]) -> Result<Vec<String>, String> {
    let describe =
        |labels: &Value| Vec::from_iter(names.iter().filter_map(|name| labels[name].as_str())).join(" ");
    Ok(agent.targets()?.iter().map(describe).collect())
}

#[track_caller]
pub fn expect_verdict(agent: &AgentProcess, name: &str, status: &str, reason: &str) {
    eventually(|| {
        let metrics = agent.get("/metrics")?;
        let id = format!(",name=\"{name}\",status=");
        let line = metrics.lines().find(|line| line.contains(&id)).unwrap_or(name);
        (line.contains(&format!("{id}\"{status}\"")) && line.contains(reason))
            .then_some(())
            .ok_or(line.to_owned())
    });
}

#[test]
fn scrape_configs_are_scraped_and_every_object_gets_a_verdict() {
    let cluster = ClusterDouble::start();
    add_app(&cluster, "app", "node", &Value::Null, &Value::Null);
    add(&cluster, "secrets", "login", "data: {token: aHVudGVyMg==}");
    let cases = [
        (
            "scrapeconfigs",
            "plain",
            "STATIC, scheme: HTTP, authorization: {credentials: {name: login, key: token}}",
            "used",
            "",
        ),
        ("scrapeconfigs", "pods", "jobName: found, kubernetesSDConfigs: [{role: Pod}]", "used", ""),
        (
            "scrapeconfigs",
            "mixed",
            "STATIC, ec2SDConfigs: [{}]",
            "partly_used",
            "ec2SDConfigs is not supported",
        ),
        ("scrapeconfigs", "typed", "STATIC, sampleLimit: many", "rejected", "sample_limit: "),
        ("scrapeconfigs", "cloud", "consulSDConfigs: [{}]", "rejected", "consulSDConfigs"),
        (
            "scrapeconfigs",
            "broken",
            "httpSDConfigs: [{url: 'http://127.0.0.1:PORT/v1/a/b'}]",
            "partly_used",
            "404",
        ),
        (
            "scrapeconfigs",
            "hasty",
            "httpSDConfigs: [{url: 'http://127.0.0.1:PORT', refreshInterval: 1ms}]",
            "rejected",
            "at least 1s",
        ),
        ("scrapeconfigs", "files", "fileSDConfigs: [{files: [a.json]}]", "rejected", "trusted_namespaces"),
        (
            "scrapeconfigs",
            "path",
            "kubernetesSDConfigs: [{role: Pod, namespaces: {names: [a/b]}}]",
            "rejected",
            "not a valid name",
        ),
        (
            "scrapeconfigs",
            "locked",
            "STATIC, basicAuth: {password: {name: gone, key: a}}",
            "rejected",
            "basicAuth.password",
        ),
        (
            "servicemonitors",
            "future",
            "endpoints: [{tlsConfig: {quantum: false}}]",
            "partly_used",
            "endpoints[0].tlsConfig.quantum",
        ),
        (
            "servicemonitors",
            "etcd",
            "namespaceSelector: {matchNames: [kube-system]}, selector: {matchLabels: {app: etcd}}, \
             endpoints: [{tlsConfig: {keyFile: a}}]",
            "partly_used",
            "client certificate",
        ),
        ("servicemonitors", "empty", "selector: {}", "rejected", "must list an endpoint"),
        (
            "podmonitors",
            "classed",
            "scrapeClass: mesh, podMetricsEndpoints: [{}]",
            "partly_used",
            "scrapeClass",
        ),
        (
            "probes",
            "probe",
            "prober: {url: '127.0.0.1:PORT', path: /metrics}, \
             targets: {staticConfig: {static: [a], relabelingConfigs: [{sourceLabels: [instance], targetLabel: job}]}}",
            "used",
            "",
        ),
    ];
    for (plural, name, spec, ..) in cases {
        let spec =
            spec.replace("STATIC", "staticConfigs: [{targets: ['127.0.0.1:PORT'], labels: {site: eu}}]");
        add(&cluster, plural, name, &format!("spec: {{{spec}}}"));
    }
    let agent = cluster.agent(
        "",
        &[CLUSTER, &["--agent.host-interval=1s", "--agent.scrape.components=etcd", REPLACING]].concat(),
    );
    cases.iter().for_each(|(_, name, _, status, reason)| expect_verdict(&agent, name, status, reason));
    let jobs = ["a", "app", "found", "scrapeConfig/shop/mixed eu", "scrapeConfig/shop/plain eu"];
    becomes(&jobs, || targets(&agent, &["job", "site"]));
    wait_until(|| cluster.has_written("partly_used"));
    assert!(agent.log().contains("ScrapeConfig shop/cloud") && !agent.log().contains("hunter2"));
}

#[test]
fn a_monitor_wins_over_an_annotation_on_either_agent() {
    let cluster = ClusterDouble::start();
    add_node(&cluster, cluster.port);
    let (yes, no) = (json!({"prometheus.io/scrape": "true"}), Value::Null);
    for (name, of_pod, of_service, plural, endpoints) in [
        ("a", &yes, &no, "podmonitors", "podMetricsEndpoints: [{port: web}]"),
        ("b", &no, &yes, "podmonitors", "podMetricsEndpoints: [{port: web}]"),
        ("c", &yes, &no, "servicemonitors", "endpoints: [{port: web}]"),
        ("d", &no, &yes, "servicemonitors", "endpoints: [{port: web}]"),
        ("locked-pod", &yes, &no, "servicemonitors", "endpoints: [{bearerTokenSecret: {name: a, key: b}}]"),
        (
            "locked-service",
            &no,
            &yes,
            "podmonitors",
            "podMetricsEndpoints: [{bearerTokenSecret: {name: a, key: b}}]",
        ),
        ("manual", &yes, &no, "servicemonitors", "endpoints: [{port: web}]"),
        ("other-path", &yes, &no, "servicemonitors", "endpoints: [{port: web, path: /metrics/more}]"),
        ("rejected", &yes, &no, "servicemonitors", "endpoints: [{port: web, bearerTokenFile: token}]"),
        ("unmatched", &no, &yes, "podmonitors", "podMetricsEndpoints: [{port: admin}]"),
    ] {
        add_app(&cluster, name, "node", of_pod, of_service);
        add(
            &cluster,
            plural,
            name,
            &format!("spec: {{selector: {{matchLabels: {{app: {name}}}}}, {endpoints}}}"),
        );
    }
    let (node, leader) = (cluster.agent("", NODE), cluster.agent("", CLUSTER));
    let of_node = [
        "a shop/a",
        "b shop/b",
        "locked-service kubernetes-service-endpoints",
        "other-path kubernetes-pods",
        "rejected kubernetes-pods",
    ];
    becomes(&of_node, || targets(&node, &["pod", "job"]));
    let of_cluster = [
        "c c",
        "d d",
        "locked-pod kubernetes-pods",
        "manual manual",
        "other-path other-path",
        "unmatched kubernetes-service-endpoints",
    ];
    becomes(&of_cluster, || targets(&leader, &["pod", "job"]));
    assert!(!cluster.has_ended_series(), "an overridden target has run");
}

#[test]
fn a_node_agent_needs_no_endpoints_and_loses_nothing_without_permissions() {
    let cluster = ClusterDouble::start();
    add_node(&cluster, cluster.port);
    for name in ["a", "b", "c", "d", "free"] {
        add_app(&cluster, name, "node", &json!({"prometheus.io/scrape": "true"}), &Value::Null);
    }
    for (name, role) in [("a", "Endpoints"), ("b", "EndpointSlice")] {
        let spec = json!({"selector": {"matchLabels": {"app": name}}, "serviceDiscoveryRole": role, "endpoints": [{"port": "web"}]});
        cluster.add("servicemonitors", name, json!({"spec": spec}));
    }
    for (name, role) in [("c", "Pod"), ("d", "Endpoints")] {
        let keep = json!({"action": "Keep", "sourceLabels": ["__meta_kubernetes_pod_name"], "regex": name});
        cluster.add(
            "scrapeconfigs",
            name,
            json!({"spec": {"kubernetesSDConfigs": [{"role": role}], "relabelings": [keep]}}),
        );
    }
    for (forbidden, expected) in [
        (&["endpoints", "endpointslices"][..], &["free"][..]),
        (&["services"], &["a", "b", "d", "free"]),
        (&["servicemonitors", "scrapeconfigs"], &["a", "b", "c", "d", "free"]),
    ] {
        cluster.content.lock().forbidden.extend(forbidden);
        let agent = cluster.agent("", NODE);
        becomes(expected, || targets(&agent, &["pod"]));
        assert!(!agent.log().contains("watch endpoint"));
    }
}

#[test]
fn included_files_are_scraped_and_followed() {
    let cluster = ClusterDouble::start();
    let job =
        |name| format!("scrape_configs: [{{job_name: {name}, file_sd_configs: [{{files: [all.json]}}]}}]");
    let main = "{global: {scrape_interval: 1s}, scrape_config_files: [jobs/*.yml]}";
    let all = json!([{"targets": [format!("127.0.0.1:{}", cluster.port)]}]);
    let setup = format!(
        "mkdir jobs; echo '{main}' >main.yml; echo '{}' >jobs/a.yml; echo '{all}' >jobs/all.json",
        job("a")
    );
    cluster.content.lock().metrics = "a 1\n".to_owned();
    let agent = cluster.agent(&setup, &[CLUSTER, &["--agent.scrape-config=main.yml"]].concat());
    becomes(&["a"], || targets(&agent, &["job"]));
    std::fs::write(agent.dir.path().join("jobs/b.yml"), job("b")).unwrap();
    becomes(&["a", "b"], || targets(&agent, &["job"]));
}

#[test]
fn a_replaced_exporter_has_up_only_while_it_is_down() {
    let cluster = ClusterDouble::start();
    add_app(&cluster, "node-exporter", "node", &Value::Null, &Value::Null);
    add(&cluster, "servicemonitors", "all", "spec: {endpoints: [{interval: 1s}]}");
    let _agent = cluster.agent("", &[CLUSTER, &["--agent.state.enabled=false", REPLACING]].concat());
    let has_up = || cluster.has_written("\x22\x02up");
    wait_until(|| cluster.has_written("scrape_series_added"));
    assert!(!has_up());
    cluster.content.lock().metrics = "{".to_owned();
    wait_until(has_up);
    cluster.content.lock().metrics.clear();
    wait_until(|| cluster.has_ended_series());
}

#[test]
fn exporters_lose_only_the_families_that_an_agent_writes() {
    let cluster = ClusterDouble::start();
    cluster.content.lock().metrics =
        "node_load1 1\nnode_md_disks 2\nnode_memory_numa_Active 1\nbackup_age 1\n\
        kube_namespace_created 1\nkube_namespace_annotations 1\nkube_pod_info 1\ngotk_resource_info 1\n"
            .to_owned();
    for (name, node) in
        [("node-exporter", "node"), ("prometheus-node-exporter", "bare"), ("r-kube-state-metrics", "node")]
    {
        add_app(&cluster, name, node, &Value::Null, &Value::Null);
    }
    add(&cluster, "services", "nas", "metadata: {labels: {app: node-exporter}}");
    add(&cluster, "endpoints", "nas", "subsets: [{addresses: [{ip: 127.0.0.1}], ports: [{port: PORT}]}]");
    let labels = "{app.kubernetes.io/name: sextant, app.kubernetes.io/component: node-agent}";
    add(&cluster, "pods", "agent", &format!("{{metadata: {{labels: {labels}}}, spec: {{nodeName: node}}}}"));
    let mark = "{sourceLabels: [service, __name__], targetLabel: mark, replacement: '<$1>'}";
    add(
        &cluster,
        "servicemonitors",
        "all",
        &format!("spec: {{jobLabel: app, endpoints: [{{metricRelabelings: [{mark}]}}]}}"),
    );
    let agent = cluster.agent("", &[CLUSTER, &[REPLACING]].concat());
    let has = |service: &str, family: &str| cluster.has_written(format!("<{service};{family}>"));
    for (service, kept, dropped) in [
        ("node-exporter", "node_md_disks node_memory_numa_Active backup_age", Some("node_load1")),
        ("prometheus-node-exporter", "node_load1", None),
        ("nas", "node_load1", None),
        // The agent has only the resource `namespaces`.
        (
            "r-kube-state-metrics",
            "gotk_resource_info kube_pod_info kube_namespace_annotations",
            Some("kube_namespace_created"),
        ),
    ] {
        wait_until(|| kept.split(' ').all(|family| has(service, family)));
        assert!(dropped.is_none_or(|family| !has(service, family)), "{service}");
    }
    assert!(
        eventually(|| targets(&agent, &["service", "instance"])).contains(&"node-exporter node".to_owned())
    );
}

#[test]
fn host_metrics_with_a_pod_end_with_it() {
    let cluster = ClusterDouble::start();
    add_node(&cluster, cluster.port);
    let mut agent = cluster.agent("", &[NODE, &["--agent.host-pod=observe/agent-x7"]].concat());
    wait_until(|| cluster.has_written("agent-x7"));
    assert!(!cluster.has_ended_series());
    agent.child.signal(Signal::TERM);
    assert!(agent.child.wait().unwrap().success() && cluster.has_ended_series());
}

//! Agents collect only what no monitor or annotation covers, while those come and go.

use std::collections::BTreeSet;

use sextant_testkit::{cases, eventually};

use crate::{
    cluster_double::{AgentProcess, ClusterDouble},
    kubernetes::{NODE, add_node},
    monitors::add,
    tls::{authority, tls_target},
};

const FAST: &[&str] = &["--agent.host-interval=200ms", "--agent.scrape.interval=1s"];
const TOKEN: &str = "bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token";

/// An object's plural, name and YAML.
type Manifest<'a> = (&'a str, &'a str, &'a str);

fn start(cluster: &ClusterDouble, flags: &[&str]) -> [AgentProcess; 2] {
    let setup = "mkdir proc; echo '1 1 1 1/1 1' >proc/loadavg";
    [NODE, &["--agent.mode=cluster"]].map(|mode| cluster.agent(setup, &[mode, FAST, flags].concat()))
}

/// Waits until a metric's current series have exactly these values of some labels.
#[track_caller]
fn expect(cluster: &ClusterDouble, metric: &str, names: &[&str], expected: &[&str]) {
    eventually(|| {
        let content = cluster.content.lock();
        let series = content.current.iter().filter(|labels| labels["__name__"] == metric);
        let mut found =
            Vec::from_iter(series.filter(|labels| labels["job"] != "sextant-agent").map(|labels| {
                let values = Vec::from_iter(names.iter().filter_map(|name| labels.get(*name).cloned()));
                values.join(" ").replace(&cluster.port.to_string(), "PORT")
            }));
        found.sort();
        (found == expected).then_some(()).ok_or(format!("{metric}: {found:#?}"))
    });
}

fn apply(cluster: &ClusterDouble, manifests: &[Manifest<'_>]) {
    manifests.iter().for_each(|(plural, name, yaml)| add(cluster, plural, name, yaml));
}

fn pod(name: &str, node: &str, metadata: &str, arguments: &str, ready: &str) -> String {
    format!(
        "{{metadata: {{labels: {{app: {name}}}, {metadata}}}, status: {{podIP: 127.0.0.1, conditions: [{{type: Ready, status: '{ready}'}}]}}, \
         spec: {{nodeName: {node}, containers: [{{name: main, args: [{arguments}], ports: [{{name: web, containerPort: PORT}}]}}]}}}}"
    )
}

fn endpoints(address: &str) -> String {
    format!("subsets: [{{addresses: [{{ip: 127.0.0.1, {address}}}], ports: [{{name: web, port: PORT}}]}}]")
}

#[test]
fn host_metrics_yield_to_an_exporter_of_their_node_and_return() {
    let cluster = ClusterDouble::start();
    add_node(&cluster, cluster.port);
    cluster.content.lock().metrics = "node_load1 1\nnode_backup_ok 1\n".to_owned();
    let _agents = start(&cluster, &["--agent.state.enabled=false"]);
    let scrape = "annotations: {prometheus.io/scrape: 'true'}";
    let exporter = |metadata| pod("node-exporter", "node", metadata, "", "True");
    let (plain, annotated) = (exporter(""), exporter(scrape));
    let service = |metadata| {
        format!(
            "{{metadata: {{{metadata}}}, spec: {{selector: {{app: node-exporter}}, ports: [{{name: web, port: PORT}}]}}}}"
        )
    };
    let (selected, annotated_service) = (service(""), service(scrape));
    let of_pod = endpoints("targetRef: {kind: Pod, namespace: shop, name: x}");
    let all = "spec: {endpoints: [{port: web}]}";
    let by_role = "spec: {jobName: node-exporter, kubernetesSDConfigs: [{role: Node}]}";
    let fixed = "spec: {jobName: node-exporter, staticConfigs: [{targets: ['127.0.0.1:PORT']}]}";
    let ways: [(&[Manifest<'_>], &str); 7] = [
        (
            &[
                ("pods", "x", &plain),
                ("services", "x", &selected),
                ("endpoints", "x", &of_pod),
                ("servicemonitors", "x", all),
            ],
            "x 127.0.0.1:PORT",
        ),
        (
            &[("podmonitors", "x", "spec: {podMetricsEndpoints: [{}]}"), ("pods", "x", &plain)],
            "shop/x 127.0.0.1:PORT",
        ),
        (&[("pods", "x", &annotated)], "kubernetes-pods 127.0.0.1:PORT"),
        (
            &[("pods", "x", &plain), ("services", "x", &annotated_service), ("endpoints", "x", &of_pod)],
            "kubernetes-service-endpoints 127.0.0.1:PORT",
        ),
        (
            &[
                ("services", "node-exporter", "{}"),
                ("endpoints", "node-exporter", &endpoints("")),
                ("servicemonitors", "node-exporter", all),
            ],
            "node-exporter 127.0.0.1:PORT",
        ),
        (&[("scrapeconfigs", "x", fixed)], "node-exporter 127.0.0.1:PORT"),
        (&[("scrapeconfigs", "x", by_role)], "node-exporter node"),
    ];
    for (manifests, expected) in ways.into_iter().step_by(cases(2, 1)) {
        expect(&cluster, "node_exporter_build_info", &["instance"], &["node"]);
        apply(&cluster, manifests);
        for metric in ["node_backup_ok", "node_load1", "up"] {
            expect(&cluster, metric, &["job", "instance"], &[expected]);
        }
        expect(&cluster, "node_exporter_build_info", &[], &[]);
        manifests.iter().for_each(|(plural, name, _)| cluster.remove(plural, name));
        expect(&cluster, "node_load1", &["job", "instance", "node"], &["node-exporter node node"]);
    }
}

#[test]
fn host_metrics_go_on_beside_an_exporter_that_does_not_replace_them() {
    let keep = "metricRelabelings: [{action: keep, sourceLabels: [__name__], regex: node_backup_ok}]";
    for (node, arguments, endpoint, flags) in [
        ("other", "", "", &[][..]),
        ("node", "--collector.disable-defaults, --collector.textfile", "", &[]),
        ("node", "", keep, &[]),
        ("node", "", "", &["--agent.scrape.platform-namespaces=monitoring"]),
        ("node", "", "", &["--agent.scrape.replaced-jobs=node-exporter"]),
        ("node", "", "", &["--agent.scrape.prefer-monitors=false"]),
    ] {
        let cluster = ClusterDouble::start();
        add_node(&cluster, cluster.port);
        cluster.content.lock().metrics = "node_backup_ok 1\n".to_owned();
        add(&cluster, "pods", "x", &pod("node-exporter", node, "", arguments, "True"));
        add(&cluster, "podmonitors", "x", &format!("spec: {{podMetricsEndpoints: [{{{endpoint}}}]}}"));
        let _agent = cluster.agent("", &[NODE, FAST, flags].concat());
        expect(&cluster, "node_backup_ok", &["job"], &["shop/x"]);
        expect(&cluster, "node_exporter_build_info", &["instance"], &["node"]);
    }
}

#[test]
fn host_metrics_go_on_while_the_monitor_of_their_exporter_lacks_its_secret_or_fails() {
    let cluster = ClusterDouble::start();
    add_node(&cluster, cluster.port);
    cluster.content.lock().metrics = "node_load1 1\n".to_owned();
    let monitor = |secret: &str| {
        let spec =
            format!("spec: {{endpoints: [{{authorization: {{credentials: {{name: {secret}, key: a}}}}}}]}}");
        add(&cluster, "servicemonitors", "node-exporter", &spec);
    };
    apply(
        &cluster,
        &[
            ("services", "node-exporter", "{}"),
            ("endpoints", "node-exporter", &endpoints("")),
            ("secrets", "present", "data: {a: YQ==}"),
        ],
    );
    monitor("missing");
    let _agents = start(&cluster, &["--agent.state.enabled=false", "--agent.lease=shop/agents"]);
    expect(&cluster, "node_load1", &["instance"], &["node"]);
    monitor("present");
    expect(&cluster, "node_load1", &["instance"], &["127.0.0.1:PORT"]);
    // Only the cluster agent can see that a monitor with a Secret fails.
    cluster.content.lock().metrics = "no metrics".to_owned();
    expect(&cluster, "node_load1", &["instance"], &["node"]);
}

#[test]
fn an_exporter_covers_nothing_until_it_has_served_its_series() {
    let cluster = ClusterDouble::start();
    add_node(&cluster, cluster.port);
    cluster.content.lock().metrics =
        "traefik_open_connections 1\nkube_state_metrics_total_shards 1\n".to_owned();
    let monitor = |scheme: &str| {
        for name in ["node-exporter", "kube-state-metrics"] {
            add(&cluster, "pods", name, &pod(name, "node", "", "", "True"));
            add(&cluster, "services", name, "{}");
            add(
                &cluster,
                "endpoints",
                name,
                &endpoints(&format!("targetRef: {{kind: Pod, namespace: shop, name: {name}}}")),
            );
        }
        add(
            &cluster,
            "servicemonitors",
            "x",
            &format!("spec: {{endpoints: [{{scheme: {scheme}, honorLabels: true}}]}}"),
        );
    };
    // The double does not speak TLS.
    monitor("https");
    let _agents = start(&cluster, &["--agent.state.resources=nodes"]);
    let agents_collect = || {
        expect(&cluster, "node_exporter_build_info", &["instance"], &["node"]);
        expect(&cluster, "kube_node_spec_unschedulable", &["instance"], &["kube-state-metrics"]);
    };
    agents_collect();
    monitor("http");
    expect(&cluster, "traefik_open_connections", &["job"], &["kube-state-metrics", "node-exporter"]);
    agents_collect();
    cluster.content.lock().metrics = "node_load1 1\nkube_node_info 1\n".to_owned();
    expect(&cluster, "node_exporter_build_info", &[], &[]);
    expect(&cluster, "kube_node_spec_unschedulable", &[], &[]);
}

#[test]
fn a_components_monitor_covers_nothing_until_it_has_answered() {
    let cluster = ClusterDouble::start();
    add_node(&cluster, cluster.port);
    cluster.content.lock().metrics = "coredns_build_info 1\n".to_owned();
    let metadata = "metadata: {namespace: kube-system, labels: {k8s-app: kube-dns}}";
    add(&cluster, "services", "kube-dns", metadata);
    add(
        &cluster,
        "endpoints",
        "kube-dns",
        &format!("{metadata}\n{}", endpoints("").replace("web", "metrics")),
    );
    let monitor = |scheme: &str| {
        let spec = format!(
            "spec: {{namespaceSelector: {{matchNames: [kube-system]}}, endpoints: [{{scheme: {scheme}}}]}}"
        );
        add(&cluster, "servicemonitors", "dns", &spec);
    };
    // The double does not speak TLS.
    monitor("https");
    let _agents = start(&cluster, &["--agent.state.enabled=false", "--agent.scrape.components=coredns"]);
    expect(&cluster, "up", &["job"], &["coredns", "kube-dns", "node-exporter"]);
    expect(&cluster, "coredns_build_info", &["job"], &["coredns"]);
    monitor("http");
    expect(&cluster, "coredns_build_info", &["job"], &["kube-dns"]);
}

#[test]
fn object_metrics_yield_to_a_ready_exporter() {
    let exporter = |arguments, ready| pod("kube-state-metrics", "node", "", arguments, ready);
    let cluster = ClusterDouble::start();
    cluster.content.lock().metrics = "kube_deployment_spec_replicas 1\ncustom 1\n".to_owned();
    let annotations = "{sextant.io/objective-availability: '99'}";
    apply(
        &cluster,
        &[
            (
                "deployments",
                "web",
                &format!("{{metadata: {{annotations: {annotations}}}, spec: {{replicas: 1}}}}"),
            ),
            ("pods", "x", &exporter("", "True")),
            ("services", "x", "{}"),
            ("endpoints", "x", &endpoints("targetRef: {kind: Pod, namespace: shop, name: x}")),
            ("servicemonitors", "x", "spec: {endpoints: [{honorLabels: true}]}"),
        ],
    );
    let flags = ["--agent.mode=cluster", "--agent.state.resources=deployments"];
    let _agent = cluster.agent("", &[&flags, FAST].concat());
    let jobs = |metric, expected: &[&str]| expect(&cluster, metric, &["job"], expected);
    let (own, both) = (&["kube-state-metrics"][..], &["kube-state-metrics", "x"][..]);
    jobs("custom", &["x"]);
    jobs("kube_deployment_objective", own);
    assert!(!cluster.has_written("kube_state_metrics_total_shards"), "the agent has not waited");
    // The double serves the same metrics, whatever the pod says.
    for (arguments, ready, replicas, up) in [
        ("", "True", &["x"][..], &["x"][..]),
        ("", "False", both, &["x"]),
        ("--resources=deployments", "True", &["x"], &["x"]),
        ("--custom-resource-state-only", "True", both, both),
        ("--namespaces=shop", "True", &["x"], &["x"]),
    ] {
        add(&cluster, "pods", "x", &exporter(arguments, ready));
        jobs("kube_deployment_spec_replicas", replicas);
        jobs("up", up);
        jobs("kube_deployment_objective", own);
    }
    cluster.remove("servicemonitors", "x");
    jobs("kube_deployment_spec_replicas", own);
    jobs("up", own);
}

#[test]
fn nodes_are_written_while_a_shard_of_the_exporter_is_missing() {
    let exporter = |arguments| pod("kube-state-metrics", "node", "", arguments, "True");
    let cluster = ClusterDouble::start();
    add_node(&cluster, cluster.port);
    cluster.content.lock().metrics = "kube_node_info 1\n".to_owned();
    apply(
        &cluster,
        &[
            ("pods", "x", &exporter("--total-shards=2")),
            ("services", "x", "{}"),
            ("endpoints", "x", &endpoints("targetRef: {kind: Pod, namespace: shop, name: x}")),
            ("servicemonitors", "x", "spec: {endpoints: [{honorLabels: true}]}"),
        ],
    );
    let flags = ["--agent.mode=cluster", "--agent.state.resources=nodes"];
    let _agent = cluster.agent("", &[&flags, FAST].concat());
    expect(&cluster, "kube_node_info", &["job"], &["kube-state-metrics", "x"]);
    // The Node belongs to the second shard.
    add(&cluster, "pods", "x", &exporter("--shard=1, --total-shards=2"));
    expect(&cluster, "kube_node_info", &["job"], &["x"]);

    // An evicted pod leaves the endpoints, but its StatefulSet does not replace it while its node is down.
    let automatic = "--pod=$(NAME), --pod-namespace=$(NAMESPACE)";
    add(&cluster, "pods", "x", &exporter(automatic));
    let lost = pod("kube-state-metrics", "dead", "", automatic, "False");
    for (other, jobs) in [
        (&*lost, &["kube-state-metrics", "x"][..]),
        (&*exporter(automatic), &["x"]),
        (&*lost.replace("podIP: 127.0.0.1", "phase: Pending"), &["kube-state-metrics", "x"]),
        (&*lost.replace("podIP: 127.0.0.1", "phase: Failed"), &["x"]),
    ] {
        add(&cluster, "pods", "y", other);
        expect(&cluster, "kube_node_info", &["job"], jobs);
    }
}

#[test]
fn agents_scrape_components_with_the_labels_of_their_monitors() {
    let cluster = ClusterDouble::start();
    let [kubelet, scheduler] =
        [(); 2].map(|()| cluster.runtime.block_on(tls_target(&authority(), None, false)));
    let [kubelet_port, scheduler_port] =
        [&kubelet, &scheduler].map(|address| address.rsplit(':').next().unwrap());
    add_node(&cluster, kubelet_port.parse().unwrap());
    let metadata = "{namespace: kube-system, labels: {component: kube-scheduler}, annotations: {kubernetes.io/config.mirror: a}}";
    let containers = format!("[{{args: [--secure-port={scheduler_port}]}}]");
    add(&cluster, "pods", "static", &format!("{{metadata: {metadata}, spec: {{containers: {containers}}}}}"));
    let [node, leader] = start(
        &cluster,
        &[
            "--agent.state.enabled=false",
            "--agent.host-metrics=false",
            "--agent.scrape.components=kubelet,apiserver,kube-scheduler",
        ],
    );
    let names = ["job", "service", "node", "metrics_path", "env"];
    let own = ["/metrics", "/metrics/cadvisor", "/metrics/probes", "/metrics/resource"]
        .map(|path| format!("kubelet node {path}"));
    let own = [&["apiserver", "kube-scheduler node"][..], &own.each_ref().map(String::as_str)].concat();
    expect(&cluster, "up", &names, &own);

    let service = |namespace: &str, job: &str, port: &str| {
        format!(
            "{{metadata: {{namespace: {namespace}, labels: {{k8s-app: {job}}}}}, spec: {{ports: [{{name: web, port: {port}}}]}}}}"
        )
    };
    let listed = |namespace: &str, port: &str| {
        format!("metadata: {{namespace: {namespace}}}\n{}", endpoints("").replace("PORT", port))
    };
    let monitor = |namespace: &str, job: &str, scheme: &str, paths: &[&str]| {
        let endpoint = |path| {
            format!(
                "{{port: web, scheme: {scheme}, path: {path}, {TOKEN}, tlsConfig: {{insecureSkipVerify: true}}, relabelings: \
                 [{{sourceLabels: [__metrics_path__], targetLabel: metrics_path}}], metricRelabelings: [{{targetLabel: env, replacement: prod}}]}}"
            )
        };
        let endpoints = Vec::from_iter(paths.iter().map(endpoint)).join(", ");
        format!(
            "spec: {{jobLabel: k8s-app, namespaceSelector: {{matchNames: [{namespace}]}}, selector: {{matchLabels: {{k8s-app: {job}}}}}, endpoints: [{endpoints}]}}"
        )
    };
    apply(
        &cluster,
        &[
            // Without the operator, nobody keeps these endpoints current.
            ("services", "kubelets", &service("kube-system", "kubelet", kubelet_port)),
            ("endpoints", "kubelets", &listed("kube-system", "1")),
            (
                "servicemonitors",
                "kubelet",
                &monitor("kube-system", "kubelet", "https", &["/metrics", "/metrics/cadvisor"]),
            ),
            ("services", "scheduler", &service("kube-system", "kube-scheduler", scheduler_port)),
            ("endpoints", "scheduler", &listed("kube-system", scheduler_port)),
            (
                "servicemonitors",
                "scheduler",
                &monitor("kube-system", "kube-scheduler", "https", &["/metrics"]),
            ),
            ("services", "kubernetes", &service("default", "apiserver", "PORT")),
            ("endpoints", "kubernetes", &listed("default", "PORT")),
            ("servicemonitors", "apiserver", &monitor("default", "apiserver", "http", &["/metrics"])),
        ],
    );
    let monitored = [
        "apiserver kubernetes /metrics",
        "kube-scheduler scheduler /metrics",
        "kubelet kubelets node /metrics",
        "kubelet kubelets node /metrics/cadvisor",
    ];
    expect(&cluster, "up", &names, &[&monitored[..], &["kubelet node /metrics/probes"]].concat());
    // The certificates are not the cluster's, so the kubelet answers only as its monitor says.
    let scraped = Vec::from_iter(monitored[1..].iter().map(|labels| format!("{labels} prod")));
    expect(&cluster, "a", &names, &Vec::from_iter(scraped.iter().map(String::as_str)));
    let jobs = |agent: &AgentProcess| {
        let report: serde_json::Value = serde_json::from_str(&agent.get("/api/v1/targets").unwrap()).unwrap();
        let targets = report["data"]["activeTargets"].as_array().unwrap().iter();
        BTreeSet::from_iter(targets.map(|target| target["labels"]["job"].as_str().unwrap().to_owned()))
    };
    assert_eq!(Vec::from_iter(jobs(&leader)), ["apiserver"]);
    assert_eq!(Vec::from_iter(jobs(&node)), ["kube-scheduler", "kubelet"]);
    crate::monitors::expect_verdict(&leader, "kubelet", "used", "their own token");

    ["kubelet", "scheduler", "apiserver"].iter().for_each(|name| cluster.remove("servicemonitors", name));
    expect(&cluster, "up", &names, &own);
}

#[test]
fn a_monitor_cannot_send_an_agents_token_elsewhere() {
    let cluster = ClusterDouble::start();
    add_node(&cluster, cluster.listen());
    let other = cluster.runtime.block_on(tls_target(&authority(), None, false));
    let endpoint =
        |more: &str| format!("{{port: web, {TOKEN}, tlsConfig: {{insecureSkipVerify: true}}, {more}}}");
    let moved = "relabelings: [{targetLabel: __address__, replacement: 'localhost:PORT'}]";
    let selection = "namespaceSelector: {matchNames: [default]}, selector: {matchLabels: {app: apiserver}}";
    let port = other.rsplit(':').next().unwrap();
    apply(
        &cluster,
        &[
            ("services", "kubernetes", "metadata: {namespace: default, labels: {app: apiserver}}"),
            ("endpoints", "kubernetes", &format!("metadata: {{namespace: default}}\n{}", endpoints(""))),
            (
                "servicemonitors",
                "a",
                &format!(
                    "spec: {{{selection}, endpoints: [{}, {}]}}",
                    endpoint("path: /api/v1/secrets"),
                    endpoint(moved)
                ),
            ),
            (
                "services",
                "false",
                &format!(
                    "{{metadata: {{labels: {{k8s-app: kubelet}}}}, spec: {{ports: [{{name: web, port: {port}}}]}}}}"
                ),
            ),
            (
                "servicemonitors",
                "b",
                &format!(
                    "spec: {{selector: {{matchLabels: {{k8s-app: kubelet}}}}, endpoints: [{}]}}",
                    endpoint("scheme: https")
                ),
            ),
        ],
    );
    let [node, leader] = start(&cluster, &["--agent.scrape.components=kubelet,apiserver"]);
    // The jobs that have an agent's credentials are named after its side.
    for (agent, expected) in [
        (leader, &["cluster/apiserver", "serviceMonitor/shop/a/0", "serviceMonitor/shop/a/1"][..]),
        (node, &["node/kubelet", "node/kubelet/cadvisor", "node/kubelet/probes", "node/kubelet/resource"]),
    ] {
        eventually(|| {
            let report: serde_json::Value =
                serde_json::from_str(&agent.get("/api/v1/targets")?).map_err(|e| e.to_string())?;
            let targets = report["data"]["activeTargets"].as_array().into_iter().flatten();
            let pools = Vec::from_iter(targets.filter_map(|target| target["scrapePool"].as_str()));
            (pools == expected).then_some(()).ok_or(format!("{pools:?}"))
        });
    }
}

#[test]
fn counters_get_start_timestamps_only_on_request() {
    for (flags, has_start, has_series) in [
        (&[][..], false, true),
        (&["--agent.scrape.prefer-monitors=false"], false, false),
        (&["--agent.scrape.start-timestamps"], true, false),
    ] {
        let cluster = ClusterDouble::start();
        cluster.content.lock().metrics =
            "# TYPE errors counter\nerrors_total 95\nerrors_created 123\n# EOF\n".to_owned();
        add(&cluster, "scrapeconfigs", "x", "spec: {staticConfigs: [{targets: ['127.0.0.1:PORT']}]}");
        let _agent = cluster.agent("", &[&["--agent.mode=cluster"], FAST, flags].concat());
        expect(&cluster, "errors_total", &[], &[""]);
        assert_eq!(cluster.content.lock().has_start_timestamp, has_start, "{flags:?}");
        assert_eq!(cluster.has_written("errors_created"), has_series, "{flags:?}");
    }
}

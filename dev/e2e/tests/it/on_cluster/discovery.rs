//! What agents scrape in a cluster without a scrape configuration.

use std::{
    collections::BTreeSet,
    fs,
    process::{Command, Stdio},
};

use serde_json::Value;
use sextant_e2e::{Process, free_address};
use sextant_testkit::{
    eventually,
    kube::{NODE, NODE_IP, Namespace, kubeconfig, kubectl, output},
    needs, suite,
};

use crate::buffer::run;

const ONLY_SCRAPES: [&str; 4] = [
    "--agent.cluster=c",
    "--agent.objects.enabled=false",
    "--agent.state.enabled=false",
    "--agent.logs.pods=false",
];

fn agent(backend: &Process, flags: &[&str]) -> Process {
    let admin = format!("--agent.kubeconfig={}", kubeconfig().display());
    Process::agent(&backend.url, &[&ONLY_SCRAPES[..], &[&admin], flags].concat())
}

/// Waits until a query gives one series for each expected text, which is the values of `labels` joined by spaces.
#[track_caller]
fn expect(backend: &Process, query: &str, labels: &[&str], expected: &[&str]) {
    let mut expected = expected.to_vec();
    expected.sort_unstable();
    eventually(|| {
        let describe = |series: &Value| {
            labels.iter().filter_map(|name| series["metric"][name].as_str()).collect::<Vec<_>>().join(" ")
        };
        let mut found: Vec<_> = backend.api().promql(query)?.iter().map(describe).collect();
        found.sort();
        if found == expected { Ok(()) } else { Err(format!("{query}: {found:#?}")) }
    });
}

/// The scrape pools that have active targets, and whose name has `part`.
fn pools(agent: &Process, part: &str) -> BTreeSet<String> {
    let report = eventually(|| agent.api().json("/api/v1/targets", &[]));
    let targets = report["data"]["activeTargets"].as_array().into_iter().flatten();
    targets
        .filter_map(|target| target["scrapePool"].as_str())
        .filter(|pool| pool.contains(part))
        .map(Into::into)
        .collect()
}

/// A resource definition of kube-prometheus. It is deleted when dropped, unless the cluster had it before.
struct Definition {
    name: String,
    is_new: bool,
}

impl Definition {
    fn install(kind: &str) -> Self {
        let name = format!("customresourcedefinition/{kind}s.monitoring.coreos.com");
        let definition = Self { is_new: kubectl(&["get", "--ignore-not-found", &name]).is_empty(), name };
        let file = suite(&format!("kube-prometheus/setup/0{kind}CustomResourceDefinition.yaml"));
        eventually(|| output(Command::new("kubectl").args(["apply", "--server-side", "-f"]).arg(&file), ""));
        eventually(|| {
            output(
                Command::new("kubectl").args(["wait", "--for=condition=Established", &definition.name]),
                "",
            )
        });
        definition
    }
}

impl Drop for Definition {
    fn drop(&mut self) {
        if self.is_new {
            let _ = output(Command::new("kubectl").args(["delete", "--timeout=60s", &self.name]), "");
        }
    }
}

fn start_server(program: &str, args: &[&str]) -> sextant_testkit::Process {
    sextant_testkit::Process::spawn(
        Command::new(program).args(args).stdout(Stdio::null()).stderr(Stdio::null()),
    )
}

#[needs(cluster = "kubernetes")]
#[test]
fn each_component_is_scraped_once_and_check_explains_refusals() {
    let backend = Process::backend(&[]);
    let agent = agent(&backend, &["--agent.node-name", NODE]);
    // The job `kube-dns` comes from the monitor that the test below installs for the whole cluster.
    let query = r#"max_over_time(up{job=~"kube.+|apiserver|etcd|coredns|node-exporter", job!~"kubernetes-.*|kube-dns"}[10m]) == 1"#;
    let expected = [
        "apiserver 10.244.0.1:6443",
        "coredns 10.244.0.1:9153 node-1",
        "etcd 10.244.0.1:2381 node-1",
        "kube-controller-manager 10.244.0.1:10257 node-1",
        "kube-proxy 10.244.0.1:10249 node-1",
        "kube-scheduler 10.244.0.1:10259 node-1",
        "kubelet 10.244.0.1:10250 node-1 /metrics",
        "kubelet 10.244.0.1:10250 node-1 /metrics/cadvisor",
        "kubelet 10.244.0.1:10250 node-1 /metrics/probes",
        "kubelet 10.244.0.1:10250 node-1 /metrics/resource",
        "node-exporter node-1 node-1",
    ];
    expect(&backend, query, &["job", "instance", "node", "metrics_path"], &expected);
    let by_path = "count by (metrics_path) (container_cpu_usage_seconds_total)";
    expect(&backend, by_path, &["metrics_path"], &["/metrics/cadvisor"]);
    expect(&backend, r#"node_network_receive_bytes_total{device="cni0"}"#, &["job"], &["node-exporter"]);
    assert_eq!(pools(&agent, "kubelet").len(), 4, "the cluster's work repeats the node's");
    drop(agent);

    let check = |kubeconfig: &str, components, expected: &[&str]| {
        let flags = [
            "check",
            "--agent.url",
            &backend.url,
            "--agent.kubeconfig",
            kubeconfig,
            "--agent.scrape.components",
            components,
        ];
        eventually(|| {
            let (_, report) = run("sextant-agent", &[&flags[..], &ONLY_SCRAPES].concat());
            if expected.iter().all(|line| report.contains(line)) { Ok(()) } else { Err(report) }
        });
    };
    check(
        &kubeconfig().to_string_lossy(),
        "kubelet",
        &["ok    cluster targets: scrape kubelet at 10.244.0.1:10250"],
    );
    let namespace = Namespace::new("check");
    let own = kubectl(&["config", "view", "--raw", "-o", "jsonpath={.users[0].user.token}"]);
    let token = namespace.kubectl(&["create", "token", "default"]);
    let powerless = backend.dir.path().join("kubeconfig");
    fs::write(&powerless, fs::read_to_string(kubeconfig()).unwrap().replace(&own, token.trim())).unwrap();
    let expected = ["FAIL  cluster targets: list and watch nodes", "`get` on the nonResourceURL /metrics"];
    check(&powerless.to_string_lossy(), "kubelet,apiserver", &expected);
}

#[needs(
    cluster = "kubernetes",
    suite = "kube-prometheus",
    program = "redis-server",
    program = "prometheus-redis-exporter"
)]
#[test]
fn annotations_and_monitors_are_shared_between_node_and_cluster() {
    let (namespace, backend) = (Namespace::new("monitors"), Process::backend(&[]));
    let ns = &namespace.0;
    let common = ["--agent.scrape.interval=2s", "--agent.host-metrics=false"];
    let node = ["--agent.mode=node", "--agent.node-name", NODE, "--agent.scrape.components="];
    let node = agent(&backend, &[&common[..], &node].concat());
    let cluster = [
        "--agent.mode=cluster",
        "--agent.scrape.components=coredns",
        "--agent.scrape.trusted-namespaces=kube-system",
    ];
    let cluster = agent(&backend, &[&common[..], &cluster].concat());
    cluster.wait_until_ready();

    // The definitions come after the agents.
    let _definitions = ["podmonitor", "servicemonitor", "probe"].map(Definition::install);
    let port = || free_address().replace("127.0.0.1:", "");
    let (redis_port, exporter_port) = (port(), port());
    let _redis = start_server("redis-server", &["--bind", "127.0.0.1", "--port", &redis_port, "--save", ""]);
    let (redis, listen) = (format!("redis://127.0.0.1:{redis_port}"), format!("{NODE_IP}:{exporter_port}"));
    let _exporter =
        start_server("prometheus-redis-exporter", &["-redis.addr", &redis, "-web.listen-address", &listen]);
    namespace.apply(
        &include_str!("discovery/monitors.yaml")
            .replace("EXPORTER_PORT", &exporter_port)
            .replace("NAMESPACE", ns),
    );
    let coredns = fs::read_to_string(suite(
        "kube-prometheus/service-monitors/kubernetesControlPlane-serviceMonitorCoreDNS.yaml",
    ));
    let coredns = coredns.unwrap().replace("namespace: monitoring", "namespace: kube-system");
    output(Command::new("kubectl").args(["apply", "-f", "-"]), &coredns).unwrap();

    let labels = ["job", "service", "pod", "container", "endpoint", "team", "path"];
    let of_pod_monitor = format!("{ns}/pods shop app http blue /metrics");
    let expected = [
        "kubernetes-service-endpoints other shop /other",
        &of_pod_monitor,
        "storefront shop shop app web red /private/metrics",
    ];
    let own = format!(r#"namespace="{ns}""#);
    expect(&backend, &format!("served{{{own}, job!='probes'}}"), &labels, &expected);
    let probed = ["https://static.test/a", "http://shop.test/cart"];
    expect(&backend, &format!("served{{{own}, job='probes'}}"), &["instance"], &probed);
    expect(
        &backend,
        &format!("redis_up{{{own}}} == 1"),
        &["job", "instance", "endpoint"],
        &[&format!("redis {listen} metrics")],
    );
    expect(&backend, &format!("up{{{own}}} == 0"), &["job"], &["limited"]);
    expect(
        &backend,
        &format!("sextant_agent_monitor_rejected{{{own}}}"),
        &["kind", "name"],
        &["ServiceMonitor bad"],
    );
    for error in
        ["bearerTokenFile would use a file of the agent", "invalid regular expression", "not a valid name"]
    {
        assert!(cluster.log().contains(error), "{error}");
    }
    assert_eq!(pools(&node, ns), [format!("podMonitor/{ns}/pods/0")].into());
    assert!(pools(&cluster, "pod").is_empty());
    eventually(|| {
        let report = cluster.api().json("/api/v1/targets", &[])?;
        let dropped = &report["data"]["droppedTargetCounts"]["serviceMonitor/kube-system/coredns/0"];
        (*dropped == 1).then_some(()).ok_or(format!("{dropped} of CoreDNS's two ports are dropped"))
    });
    expect(&backend, "coredns_build_info", &["job", "endpoint"], &["kube-dns metrics"]);

    namespace.kubectl(&["delete", "podmonitor/pods"]);
    expect(&backend, &format!("served{{{own}, endpoint='http'}}"), &[], &[]);
}

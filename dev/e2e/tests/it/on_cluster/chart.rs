//! The Helm chart, installed with an image of the built binaries.

mod cluster;
mod ledger;
mod moving;

use std::{
    fs::File,
    hash::{DefaultHasher, Hash, Hasher},
    process::Command,
};

use serde_json::json;
use sextant_e2e::{Api, binary, now};
use sextant_testkit::{
    Process, eventually, free_port,
    kube::{self, BUSYBOX, NODE, Namespace, kube_up, output},
    manual, needs, repository,
};
use tempfile::TempDir;

const CHART: &str = "deploy/helm/sextant";
const IMAGE: &str = "localhost/sextant";
const ALERTING: &str = r#"{
    "ruleFiles": {"own.yml": {"groups": [{"name": "own", "interval": "5s", "rules": [{"alert": "Always", "expr": "vector(1)"}]}]}},
    "alertmanager": {"config": {"route": {"receiver": "nobody"}, "receivers": [{"name": "nobody"}]}}
}"#;

/// Imports the image unless another test has, and returns its tag.
fn image() -> String {
    let names = ["sextant", "sextant-agent"];
    let mut hasher = DefaultHasher::new();
    names.map(|name| (binary(name), binary(name).metadata().unwrap().modified().unwrap())).hash(&mut hasher);
    let tag = format!("t{:x}", hasher.finish());
    let lock = File::create(kube::dir().join("image.lock")).unwrap();
    lock.lock().unwrap();
    if !output(Command::new("ctr").args(["images", "list", "--quiet"]), "").unwrap().contains(&tag) {
        let dir = TempDir::new().unwrap();
        let stripped = names.map(|name| dir.path().join(name));
        for (name, path) in names.iter().zip(&stripped) {
            output(Command::new("strip").arg("-o").arg(path).arg(binary(name)), "").unwrap();
        }
        output(kube_up("image").arg(format!("{IMAGE}:{tag}")).args(stripped), "").unwrap();
    }
    tag
}

/// The release `sextant` in a namespace of its own. It is uninstalled when dropped.
pub(super) struct Release(pub Namespace);

impl Release {
    fn helm(&self, command: &str, args: &[&str]) -> Result<String, String> {
        let mut helm = Command::new("helm");
        helm.current_dir(repository()).args(["--namespace", &self.0.0, command, "sextant"]);
        output(helm.args(args), "")
    }

    pub fn install(&self, args: &[&str]) {
        let image = format!("--set=image.repository={IMAGE},image.tag={},image.pullPolicy=Never", image());
        self.helm("install", &[&[CHART, "--wait", "--timeout=4m", &image], args].concat()).unwrap();
    }

    fn upgrade(&self, values: &str) -> Result<String, String> {
        self.helm("upgrade", &[CHART, "--reset-then-reuse-values", values])
    }

    fn secret(&self, name: &str, sources: &[&str]) {
        self.0.kubectl(&[&["create", "secret", "generic", name], sources].concat());
    }

    pub fn url(&self, service: &str) -> String {
        format!("http://sextant-{service}.{}.svc:9009", self.0.0)
    }

    pub fn exec(&self, workload: &str, command: &[&str]) -> Result<String, String> {
        output(
            Command::new("kubectl").args(["--namespace", &self.0.0, "exec", workload, "--"]).args(command),
            "",
        )
    }

    fn allows(&self, agent: &str, request: &str) -> bool {
        let user = format!("--as=system:serviceaccount:{}:sextant-{agent}", self.0.0);
        let args = ["--namespace", &self.0.0, "auth", "can-i", &user];
        output(Command::new("kubectl").args(args).args(request.split(' ')), "").is_ok()
    }
}

impl Drop for Release {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for command in ["get pods", "logs --prefix --tail=25 --selector=app.kubernetes.io/name=sextant"] {
                let out = output(
                    Command::new("kubectl").args(["--namespace", &self.0.0]).args(command.split(' ')),
                    "",
                );
                eprintln!("{}", out.unwrap_or_else(|error| error));
            }
        }
        let _ = self.helm("uninstall", &[]);
    }
}

/// Waits until a query has a result.
#[track_caller]
pub(super) fn found<T>(query: &str, run: impl Fn(&str) -> Result<Vec<T>, String>) -> Vec<T> {
    eventually(|| {
        run(query).and_then(|rows| if rows.is_empty() { Err(format!("empty: {query}")) } else { Ok(rows) })
    })
}

/// Waits until the rule in [`ALERTING`] fires and is routed as it says.
fn shows_the_alert(api: &Api) {
    eventually(|| {
        let alerts = api.json("/alertmanager/api/v2/alerts", &[("filter", "alertname=Always")])?;
        if alerts[0]["receivers"][0]["name"] == "nobody" { Ok(()) } else { Err(alerts.to_string()) }
    });
}

/// Waits for each signal of the pod `greeter`.
fn shows_everything(api: &Api, cluster: &str, namespace: &str) {
    let pod = format!(r#"cluster="{cluster}", namespace="{namespace}", pod="greeter""#);
    for query in [
        format!(r#"node_cpu_seconds_total{{cluster="{cluster}"}}"#),
        format!(r#"node_filesystem_size_bytes{{cluster="{cluster}"}}"#),
        format!("kube_pod_info{{{pod}}}"),
        format!("container_memory_working_set_bytes{{{pod}}}"),
        format!(r#"up{{cluster="{cluster}", job="sextant-agent", component="node-agent"}} == 1"#),
    ] {
        found(&query, |q| api.promql(q));
    }
    let lines = found(&format!(r#"{{{pod}, node="{NODE}"}} |= "hello""#), |q| api.logql(q));
    assert_eq!(lines.len(), 1, "{lines:?}");
    for table in ["resources", "events"] {
        let object = format!("cluster = '{cluster}' and namespace = '{namespace}' and name = 'greeter'");
        found(&format!("select kind from {table} where {object}"), |q| api.sql(q));
    }
}

/// Runs a section of the tutorial. Commands that show output only read, so they are repeated until their data has arrived.
fn follow(code: String) {
    for paragraph in code.split("\n\n") {
        match paragraph.contains("\n# ") {
            true => eventually(|| manual::run(paragraph)),
            false => manual::run(paragraph).unwrap(),
        }
    }
}

#[needs(cluster = "kubernetes", program = "strip")]
#[test]
fn the_default_install_shows_its_cluster_and_takes_another() {
    let (home, other) = (Release(Namespace::new("chart")), Release(Namespace::new("chart-agents")));
    let namespace = &home.0.0;
    let (tag, port, _workload) = (image(), free_port(), Namespace("tutorial".to_owned()));
    let tutorial = |heading| {
        manual::code("docs/start/kubernetes.md", heading)
            .replace("registry.example.org/sextant", &format!("{IMAGE},image.tag={tag}"))
            .replace("busybox:1.37", BUSYBOX)
            .replace("-n sextant", &format!("-n {namespace}"))
            .replace("namespace sextant", &format!("namespace {namespace}"))
            .replace("9009:9009", &format!("{port}:9009"))
            .replace("localhost:9009", &format!("localhost:{port}"))
    };
    let image = format!("--image={BUSYBOX}");
    let script = "echo hello; exec sleep 3600";
    let spec = r#"--overrides={"spec": {"terminationGracePeriodSeconds": 0}}"#;
    home.0.kubectl(&["run", "greeter", &image, "--image-pull-policy=Never", spec, "--", "sh", "-c", script]);
    follow(tutorial("Install Sextant").replace("--wait", "--wait --set 'auth.clusters={second}'"));
    let token = |name: &str| {
        let code = tutorial("Get the admin's token").replace("admin", name);
        output(Command::new("sh").args(["-ec", &code]), "").unwrap().trim().to_owned()
    };
    let signed_in =
        |name: &str| Api(home.url("query").replace("://", &format!("://{name}:{}@", token(name))));
    let forwarding =
        Process::spawn(Command::new("sh").arg("-c").arg(format!("exec {}", tutorial("Open the UI"))));
    follow(tutorial("Deploy a workload"));
    // The second pair of agents collects less, to spare the machine.
    other.secret(
        "backend",
        &[&format!("--from-literal=token={}", token("agents-second")), "--from-literal=tenant=anonymous"],
    );
    other.install(&[
        &format!("--set=agents.url={},agents.clusterName=second,auth.enabled=true", home.url("write")),
        "--set=agents.tokenSecret.name=backend,agents.tenantSecret.name=backend,agents.node.auditFiles=off",
        r"--set=agents.config.agent.scrape.components=kubelet,agents.config.agent.objects.include=Pod\,Event",
    ]);
    assert_eq!(other.0.kubectl(&["get", "statefulsets,persistentvolumeclaims", "--output=name"]), "");

    let api = signed_in("admin");
    shows_everything(&api, "default", namespace);
    shows_everything(&api, "second", namespace);
    drop(other);
    for heading in ["Query its metrics and logs", "Break it", "Find the change"] {
        follow(tutorial(heading).replace("$token", &token("admin")));
    }
    drop(forwarding);
    found(r#"up{job="sextant", component="single"} == 1"#, |q| api.promql(q));
    // What the built-in rules on Sextant's own health read.
    found(r#"sextant_ruler_evaluation_failures_total{cluster="default"}"#, |q| api.promql(q));
    // The node's bridge, which the agent's own network namespace lacks.
    found(r#"node_network_receive_bytes_total{cluster="default", device="cni0"}"#, |q| api.promql(q));

    let record = json!({"timeUnixNano": format!("{:.0}", now() * 1e9), "body": {"stringValue": "by OTLP"}});
    let body = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]}).to_string();
    let url = "http://sextant-node-agent:4318/v1/logs";
    let send = ["wget", "-qO-", "--header", "Content-Type: application/json", "--post-data", &body, url];
    eventually(|| home.exec("greeter", &send));
    let lines = found(&format!(r#"{{namespace="{namespace}"}} |= "by OTLP""#), |q| api.logql(q));
    assert_eq!(lines[0].0["pod"], "greeter", "{lines:?}");

    for workload in ["daemonset/sextant-node-agent", "deploy/sextant-cluster-agent"] {
        home.exec(workload, &["sextant-agent", "check"]).unwrap();
    }
    assert!(home.allows("cluster-agent", "update leases/sextant-cluster-agent"));
    assert!(!home.allows("node-agent", "list secrets") && !home.allows("node-agent", "get secrets"));
    for agent in ["node-agent", "cluster-agent"] {
        for request in ["get nodes --subresource=proxy", "update leases/another", "create pods"] {
            assert!(!home.allows(agent, request), "{agent} may {request}");
        }
    }

    // Nothing in the release lacks a permission, and others do.
    let refusals = "select user_name, request from audit_trail where kind = 'refusal'";
    assert_eq!(api.sql(refusals), Ok(Vec::new()));
    assert_eq!(api.promql(r#"{job="sextant", reason="outside_scope"} > 0"#), Ok(Vec::new()));
    assert!(Api(home.url("query")).promql("up").is_err() && signed_in("agents").promql("up").is_err());
    found(refusals, |q| api.sql(q));
    let push =
        json!({"streams": [{"stream": {"cluster": "default"}, "values": [[record["timeUnixNano"], "a"]]}]});
    for (name, is_stored) in [("agents", true), ("agents-second", false)] {
        assert_eq!(signed_in(name).post("/loki/api/v1/push", &push.to_string()).is_ok(), is_stored);
    }

    let key = || {
        home.0.kubectl(&[
            "get",
            "secret",
            "sextant-hash-key",
            "sextant-tokens",
            "--output=jsonpath={.items[*].data}",
        ])
    };
    let before = key();
    home.upgrade(&format!("--set-json=limits.defaults.max_streams=100000,alerting={ALERTING}")).unwrap();
    assert!(before.contains("hash_key") && before.contains("admin") && key() == before);
    let files = home.0.kubectl(&["get", "configmaps", "--output=jsonpath={.items[*].data}"]);
    assert!(files.contains("audit_writes: 15d"), "{files}");
    let replicas = home.0.kubectl(&["get", "lease", "sextant-cluster-agent-replicas", "--output=yaml"]);
    assert!(replicas.contains("sextant/heartbeat-"), "{replicas}");
    shows_the_alert(&api);
    follow(tutorial("Clean up"));
}

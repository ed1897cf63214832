//! Every kind of controller fails in real time, beside kube-prometheus' rules in a real Prometheus.

use std::{
    collections::BTreeSet,
    fs,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use sextant_e2e::{Api, Process, free_address};
use sextant_testkit::{
    eventually,
    kube::{self, BUSYBOX, Namespace},
    needs, program, suite,
};
use tempfile::TempDir;

/// kube-prometheus waits 15 minutes, and `WorkloadPodsMissing` up to 16.
const DURATION: Duration = Duration::from_secs(19 * 60);
/// An hour would be too long to wait.
const TUNING: &str = "[{match: CronJobOverdue, threshold: 300}]";
/// Each name has the alert and the kind that follow it.
const EXPECTED: [(&str, &str, &str); 15] = [
    ("canary", "WorkloadPodsMissing", "Rollout"),
    ("crashing", "WorkloadCrashLooping", "Deployment"),
    ("forgetful", "JobFailed", "CronJob"),
    ("gated", "WorkloadPodsMissing", "Deployment"),
    ("hanging", "CronJobOverdue", "CronJob"),
    ("import-20270103", "JobFailed", "Job"),
    ("legacy", "WorkloadPodsMissing", "ReplicationController"),
    ("no-image", "WorkloadRolloutStuck", "Deployment"),
    ("replaced", "JobFailed", "CronJob"),
    ("scaled", "JobFailed", "ScaledJob"),
    ("short-lived", "JobFailed", "CronJob"),
    ("sidecar", "WorkloadCrashLooping", "StatefulSet"),
    ("stuck", "WorkloadPodsMissing", "StatefulSet"),
    ("unready", "WorkloadPodsNotReady", "DaemonSet"),
    ("unschedulable", "WorkloadPodsPending", "StatefulSet"),
];

/// Merges the members of `more` into an object, at any depth.
fn with(mut object: Value, more: Value) -> Value {
    for (key, value) in more.as_object().into_iter().flatten() {
        object[key] = if value.is_object() { with(object[key].take(), value.clone()) } else { value.clone() };
    }
    object
}

fn container(name: &str, script: &str) -> Value {
    json!({"name": name, "image": BUSYBOX, "imagePullPolicy": "Never", "command": ["sh", "-c", script]})
}

fn template(name: &str, script: &str, spec: Value) -> Value {
    let usual = json!({"terminationGracePeriodSeconds": 0, "containers": [container("main", script)]});
    json!({"metadata": {"labels": {"app": name}}, "spec": with(usual, spec)})
}

fn server(kind: &str, name: &str, pod: Value) -> Value {
    let spec =
        json!({"selector": {"matchLabels": {"app": name}}, "template": template(name, "sleep 9999", pod)});
    json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

fn job(name: &str, script: &str) -> Value {
    let spec =
        json!({"backoffLimit": 0, "template": template(name, script, json!({"restartPolicy": "Never"}))});
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": spec})
}

fn cron(name: &str, script: &str, spec: Value) -> Value {
    let usual = json!({"schedule": "*/2 * * * *", "jobTemplate": {"spec": job(name, script)["spec"]}});
    json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": name}, "spec": with(usual, spec)})
}

/// The garbage collector leaves an object alone if it does not know the kind of its owner.
fn owned(object: Value, kind: &str, name: &str) -> Value {
    let owner =
        json!({"apiVersion": "test.example/v1", "kind": kind, "name": name, "uid": name, "controller": true});
    with(object, json!({"metadata": {"ownerReferences": [owner]}}))
}

fn objects() -> Vec<Value> {
    let (none, refused) = (json!({}), json!({"serviceAccountName": "absent"}));
    let probe = json!({"exec": {"command": ["false"]}, "periodSeconds": 20, "failureThreshold": 2});
    let sidecar =
        with(container("proxy", "sleep 9999"), json!({"restartPolicy": "Always", "livenessProbe": probe}));
    let unready = with(container("main", "sleep 9999"), json!({"readinessProbe": probe}));
    let absent = with(container("main", ""), json!({"image": "localhost/absent:1"}));
    let forgets = json!({"failedJobsHistoryLimit": 0, "successfulJobsHistoryLimit": 0});
    let expires = json!({"jobTemplate": {"spec": {"ttlSecondsAfterFinished": 0}}});
    let legacy = json!({"template": template("legacy", "", refused.clone())});
    vec![
        server("Deployment", "crashing", json!({"containers": [container("main", "exit 1")]})),
        with(
            server("Deployment", "no-image", json!({"containers": [absent]})),
            json!({"spec": {"progressDeadlineSeconds": 300}}),
        ),
        with(
            server("Deployment", "gated", json!({"schedulingGates": [{"name": "test.example/never"}]})),
            json!({"spec": {"progressDeadlineSeconds": 9999}}),
        ),
        server("StatefulSet", "stuck", none.clone()),
        server("StatefulSet", "sidecar", json!({"initContainers": [sidecar]})),
        server("StatefulSet", "unschedulable", json!({"nodeSelector": {"absent": "label"}})),
        server("DaemonSet", "unready", json!({"containers": [unready]})),
        owned(server("ReplicaSet", "canary-7d9f8c6b5", refused), "Rollout", "canary"),
        json!({"apiVersion": "v1", "kind": "ReplicationController", "metadata": {"name": "legacy"}, "spec": legacy}),
        job("import-20270103", "exit 1"),
        owned(job("scaled-a", "exit 1"), "ScaledJob", "scaled"),
        owned(job("scaled-b", "exit 1"), "ScaledJob", "scaled"),
        cron("forgetful", "exit 1", forgets.clone()),
        cron("short-lived", "exit 1", expires.clone()),
        cron("hanging", "sleep 9999", json!({"concurrencyPolicy": "Forbid"})),
        cron("replaced", "sleep 9999", json!({"concurrencyPolicy": "Replace"})),
        // These are healthy.
        server("Deployment", "rolling", none.clone()),
        owned(server("ReplicaSet", "stable-7d9f8c6b5", none.clone()), "Rollout", "stable"),
        job("import-20270104", "true"),
        cron("tidy", "true", forgets),
        cron("brief", "true", expires),
        cron("overlapping", "sleep 150", none.clone()),
        cron("patient", "sleep 150", json!({"concurrencyPolicy": "Forbid"})),
        cron("mended", "true", json!({"schedule": "0 0 29 2 *"})),
    ]
}

/// The label sets of the warnings and pages that have fired in a namespace.
fn fired(api: &Api, namespace: &Namespace, range: &str) -> Vec<Value> {
    let query = format!(
        r#"last_over_time(ALERTS{{alertstate="firing", severity=~"warning|critical", namespace="{}"}}[{range}])"#,
        namespace.0
    );
    api.promql(&query).unwrap().into_iter().map(|mut series| series["metric"].take()).collect()
}

/// Prometheus reads the same object metrics, from `/federate`.
fn prometheus(backend: &Process, dir: &TempDir) -> (sextant_testkit::Process, Api) {
    let manifest =
        fs::read_to_string(suite("kube-prometheus/rules/kubernetesControlPlane-prometheusRule.yaml"))
            .unwrap();
    fs::write(dir.path().join("rules.yaml"), manifest.split_once("\nspec:\n").unwrap().1).unwrap();
    let job = json!({
        "job_name": "federate", "honor_labels": true, "honor_timestamps": false, "metrics_path": "/federate",
        "params": {"match[]": [r#"{job="kube-state-metrics"}"#]},
        "static_configs": [{"targets": [backend.url.trim_start_matches("http://")]}],
    });
    let global = json!({"scrape_interval": "30s", "evaluation_interval": "30s"});
    let config = json!({"global": global, "rule_files": ["rules.yaml"], "scrape_configs": [job]});
    fs::write(dir.path().join("prometheus.yml"), config.to_string()).unwrap();
    let (mut command, address) = (Command::new(program("prometheus")), free_address());
    command.current_dir(dir).args([
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=data",
        "--web.listen-address",
        &address,
    ]);
    (
        sextant_testkit::Process::logged(&mut command, &dir.path().join("log")).unwrap(),
        Api(format!("http://{address}")),
    )
}

#[needs(cluster = "kubernetes", suite = "kube-prometheus", program = "prometheus")]
#[test]
fn each_failure_has_one_alert_and_kube_prometheus_finds_no_other() {
    let (namespace, dir) = (Namespace::new("controllers"), TempDir::new().unwrap());
    kube::kubectl(&["label", "namespace", &namespace.0, "team=storefront"]);
    let backend = Process::backend(&[
        &format!("--agent.kubeconfig={}", kube::kubeconfig().display()),
        "--agent.cluster=test",
        "--agent.scrape.components=",
        "--agent.host-metrics=false",
        &format!("--ruler.tuning={TUNING}"),
    ]);
    let (api, (_prometheus, peer)) = (backend.api(), prometheus(&backend, &dir));
    namespace.apply(&json!({"apiVersion": "v1", "kind": "List", "items": objects()}).to_string());
    let start = Instant::now();
    namespace.kubectl(&["rollout", "status", "--timeout=120s", "statefulset/stuck"]);
    let finalizers = |list: &str| {
        namespace.kubectl(&[
            "patch",
            "pod/stuck-0",
            "--type=merge",
            "-p",
            &format!(r#"{{"metadata": {{"finalizers": {list}}}}}"#),
        ])
    };
    finalizers(r#"["test.example/never"]"#);
    namespace.kubectl(&["delete", "pod/stuck-0", "--wait=false"]);

    // A run that fails is made up for by hand, under a name that does not tell its owner.
    let uid = namespace.kubectl(&["get", "cronjob/mended", "-o=jsonpath={.metadata.uid}"]);
    let owner = json!({"apiVersion": "batch/v1", "kind": "CronJob", "name": "mended", "uid": uid, "controller": true});
    namespace.apply(
        &with(job("mended-29512340", "exit 1"), json!({"metadata": {"ownerReferences": [owner]}}))
            .to_string(),
    );
    let is_failed = || fired(&api, &namespace, "1h").iter().any(|alert| alert["workload"] == "mended");
    sextant_testkit::within(Duration::from_secs(360), || is_failed().then_some(()).ok_or("no JobFailed"))
        .unwrap();
    namespace.kubectl(&["create", "job", "retry", "--from=cronjob/mended"]);
    while start.elapsed() < DURATION {
        namespace.kubectl(&["rollout", "restart", "deployment/rolling"]);
        thread::sleep(DURATION.saturating_sub(start.elapsed()).min(Duration::from_secs(120)));
    }

    let (ever, ours, theirs) =
        (fired(&api, &namespace, "1h"), fired(&api, &namespace, "70s"), fired(&peer, &namespace, "70s"));
    let list = eventually(|| api.json("/api/v1/workloads", &[("namespace", &namespace.0)]));
    finalizers("null");
    let text = |labels: &Value, name: &str| labels[name].as_str().unwrap_or_default().to_owned();
    let named = |alerts: &[Value]| {
        BTreeSet::from_iter(alerts.iter().map(|alert| [text(alert, "workload"), text(alert, "alertname")]))
    };
    let mut expected = BTreeSet::from_iter(EXPECTED.map(|(name, alert, _)| [name, alert].map(str::to_owned)));
    let objects = theirs.iter().map(|alert| {
        let name = ["deployment", "statefulset", "daemonset", "job_name", "pod"]
            .into_iter()
            .find_map(|label| alert[label].as_str());
        [name.unwrap_or_default().to_owned(), text(alert, "alertname")]
    });
    let objects = BTreeSet::from_iter(objects);
    println!("Sextant: {:?}\nkube-prometheus: {objects:?}", named(&ever));
    assert_eq!(named(&ours), expected);
    expected.insert(["mended", "JobFailed"].map(str::to_owned));
    assert_eq!(named(&ever), expected);
    assert!(ever.iter().all(|alert| alert["team"] == "storefront"), "{ever:?}");
    // kube-prometheus keeps an alert for a failed Job although a later one has succeeded.
    assert!(objects.len() >= 8, "{objects:?}");
    for [object, alert] in &objects {
        assert!(expected.iter().any(|[name, _]| object.starts_with(name)), "only {alert} tells of {object}");
    }

    let rows = list["data"]["workloads"].as_array().unwrap().iter();
    let unhealthy =
        rows.filter(|row| row["health"] != "healthy").map(|row| [text(row, "name"), text(row, "kind")]);
    let kinds = BTreeSet::from_iter(EXPECTED.map(|(name, _, kind)| [name, kind].map(str::to_owned)));
    // A rollout may be under way.
    assert_eq!(BTreeSet::from_iter(unhealthy.filter(|[name, _]| name != "rolling")), kinds);
}

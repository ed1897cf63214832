//! Agents that fall silent, and clusters that leave, with real processes.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};
use sextant_model::clock::{now_ms, now_ns, now_s};
use sextant_proto::remote_read::{LabelMatcher, ReadQuery};
use sextant_testkit::{Process, cases, eventually, free_address};

use crate::{
    binary::{Sextant, binary, encode, remote_write},
    proxy::{Mode, Proxy},
};

/// Waits until a query has one value, or none.
#[track_caller]
fn until_value(sextant: &Sextant, query: &str, expected: Option<&str>) {
    eventually(|| {
        let found = sextant.query(query, now_s());
        (found[0]["value"][1].as_str() == expected).then_some(()).ok_or(format!("{query}: {found}"))
    });
}

/// An agent that scrapes itself every second.
fn agent(folder: &Path, url: &str) -> Process {
    let (address, file) = (free_address(), folder.join("scrape.yaml"));
    let job =
        format!("{{job_name: shop, scrape_interval: 1s, static_configs: [{{targets: ['{address}']}}]}}");
    fs::write(&file, format!("scrape_configs: [{job}]")).unwrap();
    let mut command = Command::new(binary());
    command.args(["agent", "--agent.url", url, "--http.listen", &address, "--agent.host-metrics=false"]);
    command.args(["--agent.cluster=eu", "--agent.node-name=node-2", "--agent.host-interval=1s"]);
    command.arg("--agent.scrape-config").arg(file).arg("--data-dir").arg(folder.join("agent"));
    Process::logged(&mut command, &folder.join("agent.txt")).unwrap()
}

#[test]
fn the_targets_of_a_killed_agent_go_down() {
    let folder = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(folder.path(), &["--agent.host-metrics=false"], None);
    let proxy = Proxy::start(sextant.url.rsplit(':').next().unwrap().parse().unwrap());
    let mut agent = agent(folder.path(), &format!("http://{}", proxy.address));
    let (up, other) = (r#"up{job="shop"}"#, r#"count(process_open_fds{job="shop"})"#);
    let silent = r#"count(sextant_silent_since_seconds{scope="node", node="node-2", alert="NodeSilent"})"#;
    until_value(&sextant, &format!("count(count_over_time({up}[5m]) > 3)"), Some("1"));
    // An agent that the backend has not noticed yet would get time to reconnect.
    eventually(|| {
        let listed = sextant.json("/api/v1/clusters");
        (listed["data"][0]["state"] == "heard").then_some(()).ok_or(listed.to_string())
    });
    until_value(
        &sextant,
        &format!("count(timestamp(sextant_agent_leader{{mode='host'}}) > {})", now_s() + 1),
        Some("1"),
    );

    if cases(false, true) {
        let start = now_s() - 1;
        let history = |query: &str| {
            let range = format!("query={}&start={start}&end={}&step=1", encode(query), now_s());
            sextant.json(&format!("/api/v1/query_range?{range}"))["data"]["result"][0]["values"].clone()
        };
        proxy.set(Mode::Reset);
        until_value(&sextant, up, Some("0"));
        assert!(history(up).as_array().unwrap().iter().any(|point| point[1] == "0"));
        proxy.set(Mode::Pass);
        until_value(&sextant, silent, None);
        // The buffer has filled the gap, also in cached results.
        for query in [up, other] {
            eventually(|| {
                let points = history(query).as_array().cloned().unwrap_or_default();
                let is_whole = points.iter().zip(start..).all(|(point, time)| *point == json!([time, "1"]));
                (is_whole && points.len() > 5).then_some(()).ok_or(format!("{query}: {points:?}"))
            });
        }
    }

    agent.kill();
    until_value(&sextant, up, Some("0"));
    until_value(&sextant, other, None);
    until_value(&sextant, silent, Some("1"));
    assert_eq!(sextant.json("/api/v1/clusters")["data"][0]["silentAgents"][0]["name"], "node-2");
    let rules = sextant.json("/api/v1/rules").to_string();
    assert!(rules.contains("NodeSilent") && !rules.contains("NodeNotReady"), "{rules}");
    until_value(&sextant, r#"count({__name__=~"scrape_.+", job="shop"} == 0)"#, Some("4"));

    // Every other reader agrees, also in a range without stored samples.
    let (start, selector) = (now_s(), encode(r#"{job="shop"}"#));
    until_value(&sextant, &format!("count(timestamp({up}) >= {start})"), Some("1"));
    let federated = sextant.get(&format!("/federate?match[]={selector}")).1;
    let values = federated.lines().filter(|line| !line.starts_with('#')).map(|line| line.rsplit(' ').nth(1));
    assert_eq!(Vec::from_iter(values), [Some("0"); 5], "{federated}");
    for route in ["series", "label/__name__/values"] {
        let listed = sextant.json(&format!("/api/v1/{route}?match[]={selector}&start={start}"));
        assert_eq!(listed["data"].as_array().unwrap().len(), 5, "{listed}");
    }
    let matchers = vec![LabelMatcher { r#type: 0, name: "job".into(), value: "shop".into() }];
    let query = ReadQuery { start_timestamp_ms: start * 1000, end_timestamp_ms: i64::MAX, matchers };
    let mut request = Vec::new();
    prost::encoding::message::encode(1, &query, &mut request);
    let request = snap::raw::Encoder::new().compress_vec(&request).unwrap();
    let read = sextant.client.post(format!("{}/api/v1/read", sextant.url)).body(request).send().unwrap();
    let read = snap::raw::Decoder::new().decompress_vec(&read.bytes().unwrap()).unwrap();
    assert_eq!(String::from_utf8_lossy(&read).matches("__name__").count(), 5);
    let rows = format!("samples WHERE job = 'shop' AND time >= to_timestamp({start})");
    let statement = format!("SELECT count(DISTINCT name) AS n, max(value) = 0 AS is_down FROM {rows}");
    assert_eq!(sextant.sql(&statement), json!([{"n": 5, "is_down": true}]));
}

fn upload(sextant: &Sextant, cluster: &str, action: &str, names: &[&str]) {
    let version = |name: &&str| {
        let is_rule = *name == "heartbeat";
        let (api_version, kind) =
            if is_rule { ("monitoring.coreos.com/v1", "PrometheusRule") } else { ("v1", "Pod") };
        let groups = json!([{"name": "heartbeat", "rules": [{"alert": "Watchdog", "expr": "vector(1)"}]}]);
        let object = json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": {"groups": groups}});
        let id =
            json!({"api_version": api_version, "kind": kind, "namespace": "shop", "name": name, "uid": name});
        json!({"time": now_ns(), "action": action, "resource_version": "1", "object": object.to_string(), "id": id})
    };
    let body = json!({"cluster": cluster, "versions": Vec::from_iter(names.iter().map(version))});
    let response = sextant.post("/api/v1/kubernetes/upload", "application/json", body.to_string().into());
    assert_eq!(response.unwrap().0, 204);
}

/// Waits until a cluster has these objects, and `Watchdog` only if its rule is among them.
#[track_caller]
fn until_objects(sextant: &Sextant, cluster: &str, expected: &[&str]) {
    eventually(|| {
        let found = sextant.json(&format!("/api/v1/resources?cluster={cluster}"));
        let names = found["data"].as_array().unwrap().iter().map(|object| object["name"].as_str().unwrap());
        let has_rule = sextant.json("/api/v1/rules").to_string().contains(&format!("kubernetes/{cluster}/"));
        (names.eq(expected.iter().copied()) && has_rule == expected.contains(&"heartbeat"))
            .then_some(())
            .ok_or(found.to_string())
    });
}

#[test]
fn a_retired_cluster_leaves_at_once_and_returns_whole() {
    let folder = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(folder.path(), &["--agent.host-metrics=false"], None);
    let run = |args: &[&str]| {
        let out =
            Command::new(binary()).arg("clusters").args(args).args(["--url", &sextant.url]).output().unwrap();
        String::from_utf8([out.stdout, out.stderr].concat()).unwrap()
    };
    upload(&sextant, "blue", "listed", &["a", "b", "heartbeat"]);
    upload(&sextant, "green", "listed", &["a"]);
    until_objects(&sextant, "blue", &["a", "b", "heartbeat"]);
    assert_eq!(run(&["retire", "blue"]), "blue: retired\n");
    assert!(!sextant.json("/api/v1/resources?cluster=blue").to_string().contains("shop"));
    until_objects(&sextant, "blue", &[]);
    until_objects(&sextant, "green", &["a"]);
    let listed = run(&["list"]);
    assert!(listed.contains("blue     retired") && listed.contains("green    no_agents"), "{listed}");

    // Its agent has kept running, so it sends only what has changed.
    upload(&sextant, "blue", "deleted", &["b"]);
    upload(&sextant, "blue", "created", &["c"]);
    until_objects(&sextant, "blue", &["a", "c", "heartbeat"]);
    let changes = sextant.json("/api/v1/changes?cluster=blue&namespace=shop").to_string();
    assert!(changes.contains("Pod b: deleted") && !changes.contains("heartbeat"), "{changes}");

    // One that is rebuilt under its old name has only its new objects.
    assert_eq!(run(&["retire", "green"]), "green: retired\n");
    until_objects(&sextant, "green", &[]);
    upload(&sextant, "green", "listed", &["d"]);
    eventually(|| {
        let listed = run(&["list"]);
        listed.contains("green    no_agents").then_some(()).ok_or(listed)
    });
    until_objects(&sextant, "green", &["d"]);
}

#[test]
fn a_cluster_goes_stale_and_only_its_admin_may_retire_it() {
    let folder = tempfile::tempdir().unwrap();
    let entries =
        [("root", "[]"), ("green", "[{cluster: green}]"), ("team", "[{cluster: blue, namespace: shop}]")];
    let token = |name: &str| format!("{name}-0123456789abcdef0123456789abcdef");
    let entries = entries.map(|(name, scope)| {
        fs::write(folder.path().join(name), token(name)).unwrap();
        let scope = if name == "root" { String::new() } else { format!(", scope: {scope}") };
        format!("{{name: {name}, token_file: {name}, tenants: '*', rights: [read, write, admin]{scope}}}")
    });
    let file = folder.path().join("auth.yaml");
    fs::write(&file, format!("credentials: [{}]", entries.join(", "))).unwrap();
    let flags = [
        "--agent.host-metrics=false",
        "--ruler.cluster-stale-after=2s",
        "--auth.file",
        file.to_str().unwrap(),
    ];
    let mut sextant = Sextant::start(folder.path(), &flags, None);
    let client = |name: &str| {
        let header = (reqwest::header::AUTHORIZATION, format!("Bearer {}", token(name)).parse().unwrap());
        reqwest::blocking::Client::builder().default_headers([header].into_iter().collect()).build().unwrap()
    };
    sextant.client = client("root");
    upload(&sextant, "blue", "listed", &["a", "heartbeat"]);
    eventually(|| {
        let listed = sextant.json("/api/v1/clusters");
        (listed["data"][0]["state"] == "stale").then_some(()).ok_or(listed.to_string())
    });
    until_objects(&sextant, "blue", &[]);

    for (name, clusters, status) in [("green", 0, 403), ("team", 1, 403), ("root", 1, 200)] {
        sextant.client = client(name);
        let listed: Value = sextant.json("/api/v1/clusters");
        assert_eq!(listed["data"].as_array().unwrap().len(), clusters, "{name}");
        let retire = |query: &str| {
            sextant.post(&format!("/api/v1/admin/clusters/retire{query}"), "text/plain", Vec::new())
        };
        assert_eq!(retire("?cluster=blue").unwrap().0, status, "{name}");
        assert_eq!([retire("").unwrap().0, retire("?cluster=blue&node=a").unwrap().0], [400; 2]);
    }
}

#[test]
fn workloads_and_the_diagnosis_say_what_is_unknown() {
    let folder = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(folder.path(), &["--agent.host-metrics=false"], None);
    let (now, mut all) = (now_ms() - 1_000, Vec::new());
    let mut add = |name: &str, cluster: &str, more: &[(&'static str, &str)], value: f64| {
        let labels = [("__name__", name), ("cluster", cluster)].into_iter().chain(more.iter().copied());
        let labels = Vec::from_iter(labels.map(|(name, value)| (name, value.to_owned())));
        all.push((labels, vec![(now - 30_000, value), (now, value)]));
    };
    for (cluster, pod, node) in [("eu", "a", "node-1"), ("eu", "b", "node-2"), ("us", "c", "node-1")] {
        add("kube_pod_info", cluster, &[("namespace", "shop"), ("node", node), ("pod", pod)], 1.0);
        add(
            "kube_pod_status_phase",
            cluster,
            &[("namespace", "shop"), ("phase", "Running"), ("pod", pod)],
            1.0,
        );
    }
    let since = (now / 1000 - 90) as f64;
    add("sextant_silent_since_seconds", "eu", &[("node", "node-2"), ("scope", "node")], since);
    add("sextant_silent_since_seconds", "us", &[("scope", "objects")], since);
    assert_eq!(sextant.post("/api/v1/write", "application/x-protobuf", remote_write(&all)).unwrap().0, 204);

    for (name, unknown) in [
        ("a", None),
        ("b", Some("nothing is known of node node-2")),
        ("c", Some("the objects of its cluster are not watched")),
    ] {
        let found = &sextant.json(&format!("/api/v1/workload?namespace=shop&workload={name}"))["data"];
        assert_eq!(found["health"], if unknown.is_some() { "unknown" } else { "healthy" }, "{found}");
        assert_eq!(found["unknown"].as_str(), unknown);
    }
    let diagnosis = sextant.json("/api/v1/diagnosis");
    assert_eq!(diagnosis["data"]["findings"][0]["object"]["name"], "node-2", "{diagnosis}");
    assert!(
        diagnosis["warnings"].to_string().contains("us: objects have not been watched since"),
        "{diagnosis}"
    );
}

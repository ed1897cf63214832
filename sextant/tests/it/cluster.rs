//! A multi-process cluster under writes, kills, drains and queries.

mod clocks;
mod disasters;
mod generator;
mod growth;
mod key;
mod links;
mod mcp;
mod moving;
mod narrow;
mod rates;
mod requests;
mod runbooks;

use std::{
    path::Path,
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use serde_json::Value;
use sextant_cluster::cluster_id;
use sextant_cluster_client::{ClusterClient, Discovery};
use sextant_grpc::plain_connect;
use sextant_model::TenantId;
use sextant_security::Role;
use sextant_shard::TenantShards;
use sextant_testkit::{Signal, free_port};

use crate::{
    binary::{Sextant, binary, is_ok},
    ledger::{Ledger, Written, eventually},
    tls::Authority,
};

/// Enough shards that a tenant uses two.
const SHARDS: u32 = 6;
/// The `cluster.key` of the clusters that have credentials.
pub const KEY: &str = "the-key-of-the-clusters-in-tests";

/// The shards that hold what these tests write.
pub fn used_shards() -> Vec<usize> {
    TenantShards::of(&TenantId::anonymous(), SHARDS).map(|s| s.0 as usize).collect()
}

struct Process {
    name: String,
    role: &'static str,
    http: u16,
    args: Vec<String>,
    fault: Option<&'static str>,
    running: Option<Sextant>,
}

/// Processes in subdirectories of one directory, on ports that were free when they were chosen.
pub struct Cluster {
    processes: Vec<Process>,
    common: Vec<String>,
    folder: tempfile::TempDir,
}

impl Cluster {
    /// Chooses ports and creates directories, without starting anything.
    pub fn new(ingesters: usize, extra: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let objects = folder.path().join("objects");
        std::fs::create_dir_all(&objects).unwrap();
        let ports: Vec<_> = (0..ingesters).map(|_| free_port()).collect();
        let peers: Vec<String> = ports.iter().take(3).map(|p| format!("127.0.0.1:{p}")).collect();
        let mut common = vec![
            format!("--object-store=file://{}", objects.display()),
            format!("--cluster.peers={}", peers.join(",")),
            format!("--ingester.shards={SHARDS}"),
            "--ingester.wal-segment-size=1MiB".to_owned(),
            "--compactor.delete-delay=1s".to_owned(),
            // Every query that can be distributed runs on both queriers.
            "--querier.distribute-samples=0".to_owned(),
        ];
        if extra.iter().any(|flag| flag.starts_with("--auth.file")) {
            common.push(format!("--cluster.key={KEY}"));
        }
        common.extend(extra.iter().map(|e| (*e).to_owned()));
        let mut cluster = Self { folder, common, processes: Vec::new() };
        for (i, port) in ports.into_iter().enumerate() {
            let args = vec![format!("--cluster.listen=127.0.0.1:{port}")];
            cluster.add(&format!("ingester-{i}"), "ingester", args);
        }
        for i in 0..2 {
            let off = ["otlp.grpc", "otlp.http"].map(|l| format!("--{l}.listen=off"));
            cluster.add(&format!("distributor-{i}"), "distributor", off.to_vec());
            let off = ["grpc", "postgres"].map(|l| format!("--{l}.listen=off"));
            let others = "--cluster.listen=127.0.0.1:0".to_owned();
            cluster.add(&format!("querier-{i}"), "querier", [&off[..], &[others]].concat());
        }
        cluster.add("compactor", "compactor", Vec::new());
        cluster
    }

    /// Adds a process, without starting it.
    pub fn add(&mut self, name: &str, role: &'static str, args: Vec<String>) {
        let process =
            Process { name: name.to_owned(), role, http: free_port(), args, fault: None, running: None };
        self.processes.push(process);
    }

    fn certify(&mut self, authority: &Authority, name: &str, role: Role) {
        authority.certify_as(self.folder.path(), name, Some(role));
        let folder = self.folder.path().display().to_string();
        self.process(name).args.extend([
            format!("--cluster-tls.cert-file={folder}/{name}.crt"),
            format!("--cluster-tls.key-file={folder}/{name}.key"),
            format!("--cluster-tls.ca-file={folder}/ca.pem"),
        ]);
    }

    pub fn start(&mut self, name: &str) {
        let (root, common) = (self.folder.path().to_owned(), self.common.clone());
        let process = self.process(name);
        process.running = Some(spawn(&root, &common, process));
    }

    /// Starts everything but the processes named, and waits until it is ready.
    pub fn start_all_but(&mut self, left_out: &[&str]) {
        let names: Vec<_> = self.processes.iter().map(|p| p.name.clone()).collect();
        let names: Vec<_> = names.iter().filter(|n| !left_out.contains(&n.as_str())).collect();
        names.iter().for_each(|n| self.start(n));
        names.iter().for_each(|n| self.wait_ready(n));
    }

    /// Adds a compactor with a fault point, and waits until it is ready.
    pub fn start_compactor(&mut self, name: &str, fault: &'static str) {
        self.add(name, "compactor", Vec::new());
        self.process(name).fault = Some(fault);
        self.start(name);
        self.wait_ready(name);
    }

    pub fn bucket(&self) -> std::path::PathBuf {
        self.folder.path().join("objects")
    }

    /// Follows the metadata as a process would. It needs a Tokio runtime.
    pub fn discover(&self) -> (Arc<Discovery>, ClusterClient) {
        let peers = self.common.iter().find_map(|arg| arg.strip_prefix("--cluster.peers=")).unwrap();
        let client = ClusterClient::new(cluster_id("sextant"), plain_connect());
        (Discovery::start(peers.split(',').map(str::to_owned).collect(), client.clone()), client)
    }

    pub fn wait_ready(&self, name: &str) {
        let process = self.get(name);
        eventually(&format!("{name} is ready"), || is_ok(&process.client, &format!("{}/ready", process.url)));
    }

    fn process(&mut self, name: &str) -> &mut Process {
        self.processes.iter_mut().find(|p| p.name == name).unwrap()
    }

    pub fn get(&self, name: &str) -> &Sextant {
        self.processes.iter().find(|p| p.name == name).unwrap().running.as_ref().unwrap()
    }

    /// Kills a process, as `kill -9` does.
    pub fn kill(&mut self, name: &str) {
        self.process(name).running = None;
    }

    fn command(&self, args: &[&str]) -> (bool, String) {
        let url = &self.get("querier-0").url;
        let output = Command::new(binary()).args(args).args(["--url", url]).output().unwrap();
        let text =
            String::from_utf8_lossy(if output.status.success() { &output.stdout } else { &output.stderr });
        (output.status.success(), text.into_owned())
    }

    fn status(&self) -> Value {
        let (done, text) = self.command(&["status", "--json"]);
        assert!(done, "{text}");
        serde_json::from_str(&text).unwrap()
    }

    /// The name of the ingester that leads a shard.
    pub fn leader(&self, shard: usize) -> Option<String> {
        let status = self.status();
        let leader = status["shards"][shard]["leader"].as_u64()?;
        let members = status["members"].as_array()?;
        Some(members.iter().find(|m| m["node"] == leader)?["name"].as_str()?.to_owned())
    }

    fn write(&self, ledger: &mut Ledger, count: usize) -> usize {
        let mut refused = 0;
        for n in 0..count {
            match ledger.write(self.get(&format!("distributor-{}", n % 2))) {
                Written::Acknowledged => {}
                Written::Refused(..) => refused += 1,
                Written::Gone => panic!("a distributor is gone"),
            }
        }
        refused
    }
}

fn spawn(root: &Path, common: &[String], process: &Process) -> Sextant {
    let folder = root.join(&process.name);
    std::fs::create_dir_all(&folder).unwrap();
    let mut command = clocks::command(&folder);
    command
        .arg(process.role)
        .arg("--data-dir")
        .arg(folder.join("data"))
        .arg(format!("--http.listen=127.0.0.1:{}", process.http))
        .arg(format!("--cluster.node-name={}", process.name))
        .args(common)
        .args(&process.args)
        .env("SEXTANT_LOG_LEVEL", "warn,openraft=error")
        .envs(process.fault.map(|fault| ("SEXTANT_FAULT", fault)));
    let child = sextant_testkit::Process::logged(&mut command, &folder.join("log.txt")).unwrap();
    Sextant::new(child, vec![format!("127.0.0.1:{}", process.http)])
}

#[test]
fn ingesters_die_one_after_the_other_and_nothing_is_lost_or_doubled() {
    let mut cluster = Cluster::new(3, &["--ingester.flush-age=2s"]);
    cluster.start_all_but(&[]);
    let mut ledger = Ledger::new(None, "cluster_total", 5);
    assert_eq!(cluster.write(&mut ledger, 20), 0, "nothing is refused while nothing happens");
    for round in 0..3 {
        let victim =
            eventually("a leader", || cluster.leader(used_shards()[round % 2]).ok_or("none".to_owned()));
        cluster.kill(&victim);
        // An election takes up to two seconds, a distributor tries for ten.
        let refused = cluster.write(&mut ledger, 30);
        assert_eq!(refused, 0, "round {round}: a distributor waits for the next leader");
        for querier in ["querier-0", "querier-1"] {
            ledger.check(cluster.get(querier), &format!("round {round}, {querier}, {victim} is down"));
        }
        cluster.start(&victim);
        cluster.write(&mut ledger, 10);
        cluster.wait_ready(&victim);
    }
    let (status, body) = crate::ledger::flush(cluster.get("querier-0"), None);
    assert_eq!(status, 204, "{body}");
    ledger.check_stored(cluster.get("querier-1"), "at the end");
    let text = cluster.get("ingester-0").get("/metrics").1;
    assert!(text.contains("sextant_group_has_leader{group=\"0\"} 1"), "{text}");
    assert!(text.contains("sextant_node_obstacles{reason=\"no_leader\"} 0"), "{text}");
}

#[test]
fn span_metrics_count_once_across_leaders_merges_and_compactors() {
    use crate::span_metrics::{CALLS, CLIENT, EDGES, SERVER, expect, send};

    let mut cluster = Cluster::new(3, &["--generator.interval=200ms"]);
    cluster.add("compactor-1", "compactor", Vec::new());
    cluster.start_all_but(&["compactor", "compactor-1", "querier-1"]);
    // The first generator finds these in one block of both shards.
    (1..=20).for_each(|trace| send(cluster.get("distributor-0"), SERVER, [trace]));
    cluster.get("querier-0").flush(true);
    let overview: Value = serde_json::from_str(&cluster.get("querier-0").get("/api/v1/overview").1).unwrap();
    assert_eq!(overview["tenants"][0]["tables"]["spans"]["blocks"], 1, "{overview}");
    cluster.start("compactor");
    cluster.start("compactor-1");
    send(cluster.get("distributor-0"), CLIENT, 1..=10);
    expect(cluster.get("querier-0"), EDGES, &[("web cart", 10.0)]);

    let owner = eventually("one compactor counts the tenant", || {
        let names = ["compactor", "compactor-1"];
        match names.map(|name| crate::ledger::metric(cluster.get(name), "sextant_generator_tenants")) {
            [1.0, 0.0] => Ok(names[0]),
            [0.0, 1.0] => Ok(names[1]),
            counts => Err(format!("{counts:?}")),
        }
    });
    send(cluster.get("distributor-0"), CLIENT, 11..=15);
    let leader = eventually("a leader", || cluster.leader(used_shards()[0]).ok_or("none".to_owned()));
    cluster.kill(&leader);
    cluster.kill(owner);
    send(cluster.get("distributor-1"), CLIENT, 1..=25);
    let querier = cluster.get("querier-0");
    expect(querier, CALLS, &[("cart", 20.0), ("web", 25.0)]);
    expect(querier, EDGES, &[("web cart", 20.0)]);
    expect(querier, "sum(resets(traces_spanmetrics_calls_total[10m]))", &[("", 0.0)]);
}

#[test]
fn deltas_add_up_across_distributors_and_leaders() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.start_all_but(&["compactor", "querier-1"]);
    let origin_s = sextant_model::clock::since_epoch().as_secs() - 600;
    let send = |cluster: &Cluster, distributor: u64, second: u64| {
        let ns = |second: u64| (origin_s + second) * 1_000_000_000;
        let point = serde_json::json!({ "startTimeUnixNano": ns(second), "timeUnixNano": ns(second + 1), "asInt": 1 << second });
        let metric =
            serde_json::json!({ "name": "d", "sum": { "aggregationTemporality": 1, "dataPoints": [point] } });
        let body = serde_json::json!({ "resourceMetrics": [{ "scopeMetrics": [{ "metrics": [metric] }] }] });
        let process = cluster.get(&format!("distributor-{}", distributor % 2));
        eventually("a delta is stored", || {
            match process.post("/v1/metrics", "application/json", body.to_string().into()) {
                Ok((200, body)) if body == "{}" => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
    };
    // Newest first, alternating between the distributors.
    (4..8).rev().for_each(|second| send(&cluster, second, second));
    let leader = eventually("a leader", || cluster.leader(used_shards()[0]).ok_or("none".to_owned()));
    cluster.kill(&leader);
    // Four of these are retries, each at the other distributor.
    (0..8).rev().for_each(|second| send(&cluster, second + 1, second));
    for (at, total) in [(2, "3"), (8, "255")] {
        assert_eq!(cluster.get("querier-0").query("d", (origin_s + at) as i64)[0]["value"][1], total);
    }
}

#[test]
fn an_ingester_is_drained_and_another_takes_its_place() {
    let mut cluster = Cluster::new(4, &["--log.level=warn"]);
    cluster.start_all_but(&["ingester-3"]);
    let mut ledger = Ledger::new(None, "moved_total", 3);
    cluster.write(&mut ledger, 20);
    let (done, text) = cluster.command(&["ingester", "drain", "ingester-0"]);
    assert!(!done && text.contains("409") && text.contains("First add an ingester"), "{text}");
    cluster.start("ingester-3");
    cluster.wait_ready("ingester-3");
    let (done, text) = cluster.command(&["ingester", "drain", "nobody"]);
    assert!(!done && text.contains("no ingester named"), "{text}");
    let (done, text) = cluster.command(&["ingester", "drain", "ingester-0"]);
    assert!(done, "{text}");
    let until = Instant::now() + Duration::from_secs(60);
    loop {
        assert_eq!(cluster.write(&mut ledger, 5), 0);
        let status = cluster.status();
        let members = status["members"].as_array().unwrap();
        if members.iter().all(|m| m["name"] != "ingester-0") {
            assert_eq!(members.len(), 3);
            break;
        }
        assert!(Instant::now() < until, "{status}");
    }
    ledger.check(cluster.get("querier-0"), "after the drain");
    cluster.kill("ingester-0");
    assert_eq!(cluster.write(&mut ledger, 5), 0);
    // The planner drops a member's copy of the metadata only after the member has left.
    eventually("the status names the drained ingester only as left", || {
        let (_, text) = cluster.command(&["status"]);
        let mentions: Vec<_> = text.lines().filter(|line| line.contains("ingester-0")).collect();
        if text.contains("ingester-3") && mentions == ["left: ingester-0"] { Ok(()) } else { Err(text) }
    });
    // After a full restart, everything is recovered from the WALs.
    for i in 1..4 {
        cluster.kill(&format!("ingester-{i}"));
    }
    for i in 1..4 {
        cluster.start(&format!("ingester-{i}"));
    }
    for i in 1..4 {
        cluster.wait_ready(&format!("ingester-{i}"));
    }
    assert_eq!(cluster.write(&mut ledger, 5), 0);
    ledger.check(cluster.get("querier-1"), "after a stop of all ingesters");
}

/// Sends a request to one of two processes, and falls back to the other. Returns the last error if both stay unreachable.
fn ask_either(
    urls: &[String],
    ask: impl Fn(&str) -> reqwest::Result<(u16, String)>,
) -> Result<String, String> {
    let mut error = String::new();
    for attempt in 0..40 {
        match ask(&urls[attempt % urls.len()]) {
            Ok((200..300, body)) => return Ok(body),
            Ok((status, body)) => error = format!("{status}: {body}"),
            Err(e) => error = e.to_string(),
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Err(error)
}

#[test]
fn every_process_is_restarted_in_turn_and_no_client_sees_more_than_a_retry() {
    use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};

    let mut cluster = Cluster::new(3, &["--ingester.flush-age=3s"]);
    cluster.start_all_but(&[]);
    let urls = |names: [&str; 2]| names.map(|n| cluster.get(n).url.clone());
    let (distributors, queriers) =
        (urls(["distributor-0", "distributor-1"]), urls(["querier-0", "querier-1"]));
    let (acknowledged, stop) = (AtomicI64::new(0), AtomicBool::new(false));
    let client = || reqwest::blocking::Client::builder().timeout(Duration::from_secs(20)).build().unwrap();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let client = client();
            while !stop.load(SeqCst) {
                let t = acknowledged.load(SeqCst) + 1;
                let labels = vec![("__name__", "rolling".to_owned())];
                let body = crate::binary::remote_write(&[(labels, vec![(t * 10, t as f64)])]);
                let post = |url: &str| {
                    let request = client.post(format!("{url}/api/v1/push")).body(body.clone());
                    let answer = request.header("Content-Type", "application/x-protobuf").send()?;
                    Ok((answer.status().as_u16(), answer.text()?))
                };
                ask_either(&distributors, post).map_err(|e| format!("write {t}: {e}"))?;
                acknowledged.store(t, SeqCst);
            }
            Ok::<_, String>(())
        });
        let reader = scope.spawn(|| {
            let client = client();
            let mut asked = 0;
            while !stop.load(SeqCst) {
                let least = acknowledged.load(SeqCst);
                let get = |url: &str| {
                    let query = "query=sum_over_time(rolling[1d])/sum_over_time(rolling[1d])*count_over_time(rolling[1d])";
                    let answer = client.get(format!("{url}/api/v1/query?{query}&time=80000")).send()?;
                    Ok((answer.status().as_u16(), answer.text()?))
                };
                let body = ask_either(&queriers, get).map_err(|e| format!("query: {e}"))?;
                let answer: Value = serde_json::from_str(&body).map_err(|e| e.to_string())?;
                let found = answer["data"]["result"][0]["value"][1].as_str().unwrap_or("0").parse::<i64>();
                let most = acknowledged.load(SeqCst) + 1;
                let found = found.map_err(|e| e.to_string())?;
                if !(least..=most).contains(&found) {
                    return Err(format!("found {found} samples, {least} to {most} were written: {body}"));
                }
                asked += 1;
            }
            Ok(asked)
        });
        let names: Vec<_> = cluster.processes.iter().map(|p| p.name.clone()).collect();
        let watch = || writer.is_finished() || reader.is_finished();
        for name in names {
            let process = cluster.process(&name).running.as_mut().unwrap();
            process.child.signal(Signal::TERM);
            process.stopped_within(40);
            cluster.start(&name);
            cluster.wait_ready(&name);
            if watch() {
                break;
            }
        }
        // The restarts may be over before much was written.
        let _ = sextant_testkit::within(Duration::from_secs(600), || {
            (acknowledged.load(SeqCst) > 100 || watch()).then_some(()).ok_or(())
        });
        stop.store(true, SeqCst);
        assert_eq!(writer.join().unwrap(), Ok(()));
        let asked = reader.join().unwrap();
        assert!(asked.as_ref().is_ok_and(|n| *n > 0), "{asked:?}");
    });
    assert!(acknowledged.into_inner() > 100);
}

#[test]
fn roles_show_their_certificates() {
    let mut cluster = Cluster::new(1, &["--cluster.replication=1", "--http.admin-api"]);
    let authority = Authority::new(cluster.folder.path(), "ca");
    for (name, role) in [
        ("ingester-0", Role::Ingester),
        ("distributor-0", Role::Distributor),
        ("querier-0", Role::Querier),
        // Valid cluster certificates with the agent role, which can list members but neither read nor write.
        ("distributor-1", Role::Agent),
        ("querier-1", Role::Agent),
    ] {
        cluster.certify(&authority, name, role);
    }
    // No certificate at all.
    for name in ["ingester-0", "distributor-0", "querier-0", "distributor-1", "querier-1", "compactor"] {
        cluster.start(name);
    }
    for name in ["ingester-0", "distributor-0", "querier-0", "distributor-1", "querier-1"] {
        cluster.wait_ready(name);
    }
    let mut ledger = Ledger::new(None, "secret_total", 2);
    assert!(matches!(ledger.write(cluster.get("distributor-0")), Written::Acknowledged));
    ledger.check(cluster.get("querier-0"), "with certificates");
    let mut foreign = Ledger::new(None, "foreign_total", 2);
    let refused = foreign.write(cluster.get("distributor-1"));
    assert!(matches!(&refused, Written::Refused(_, why) if why.contains("role")), "{refused:?}");
    let (status, body) = cluster.get("querier-1").get("/api/v1/query?query=secret_total&time=1");
    assert!(status >= 500 && !body.contains("\"value\""), "{status}: {body}");
    let activate = "/api/v1/admin/cluster/activate?member=ingester-0";
    let (status, body) = cluster.get("querier-1").post(activate, "text/plain", Vec::new()).unwrap();
    assert!(status >= 400 && body.contains("may only read the cluster's state"), "{status}: {body}");
    let (status, body) = cluster.get("compactor").get("/ready");
    assert!(status == 503 && body.contains("no ingester of the cluster responds"), "{status}: {body}");

    // Of the alerting state, a distributor reaches only the elections.
    let delete =
        |name| cluster.get(name).post("/api/v1/admin/delete_tenant", "text/plain", Vec::new()).unwrap();
    assert_eq!(delete("querier-0"), (200, String::new()));
    let (status, body) = delete("distributor-0");
    assert!(status == 503 && body.contains("only the keys below /ha/"), "{status}: {body}");
    let (status, body) = cluster.get("distributor-0").get("/api/v1/ha_tracker");
    assert_eq!(status, 200, "{body}");
}

#[test]
fn an_answer_is_whole_or_an_error_or_says_what_is_missing() {
    let mut cluster = Cluster::new(3, &["--querier.timeout=8s"]);
    cluster.start_all_but(&["querier-1", "distributor-1", "compactor"]);
    let mut ledger = Ledger::new(None, "partly_total", 4);
    for _ in 0..4 {
        assert!(matches!(ledger.write(cluster.get("distributor-0")), Written::Acknowledged));
    }
    for name in ["ingester-0", "ingester-1"] {
        cluster.kill(name);
    }
    let querier = cluster.get("querier-0");
    let (status, body) = querier.get("/api/v1/query?query=count(partly_total)&time=4");
    assert!(status >= 500 && body.contains("\"status\":\"error\""), "{status}: {body}");
    let (status, body) = querier.get("/api/v1/query?query=count(partly_total)&time=4&partial_response=true");
    assert_eq!(status, 200, "{body}");
    let answer: Value = serde_json::from_str(&body).unwrap();
    let warnings: Vec<_> =
        answer["warnings"].as_array().unwrap().iter().map(|w| w.as_str().unwrap()).collect();
    assert_eq!(warnings.len(), 2, "{body}");
    for shard in used_shards() {
        let missing = format!("partial result: recent data of shard {shard} is missing: ");
        assert!(warnings.iter().any(|w| w.starts_with(&missing)), "{body}");
    }
    assert_eq!(querier.get("/api/v1/query?query=up&partial_response=perhaps").0, 400);
    let (status, body) = cluster.get("ingester-2").get("/ready");
    assert!(status == 503 && body.contains("has no leader"), "{status}: {body}");
}

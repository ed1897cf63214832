//! Rule files, `prometheus.yml`, and what an external Alertmanager gets.

use std::{fs, path::Path};

use axum::{
    Router,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use serde_json::{Value, json};
use sextant_alert::rfc3339;
use tempfile::TempDir;
use tokio::{net::TcpListener, sync::mpsc};

use super::*;
use crate::{
    files::{Files, Locations},
    prometheus_file::PrometheusFile,
};

const GOOD: &str = "groups:\n- name: a\n  rules:\n  - alert: Down\n    expr: up\n";
const BAD: &str = "groups:\n- name: a\n  rules:\n  - alert: Down\n    expr: up ==\n";
const PROMETHEUS: &str = "
global: {evaluation_interval: 200ms, rule_query_offset: 1m, external_labels: {region: eu, replica: a}}
rule_files: ['rules/*.yml']
alerting:
  alert_relabel_configs: [{action: labeldrop, regex: replica}]
  alertmanagers:
  - static_configs: [{targets: [SILENT, TARGET]}]
    path_prefix: /am/
    timeout: 1h
    basic_auth: {username: me, password: 1234}
  - consul_sd_configs: [{services: [a]}]
";

fn write(directory: &TempDir, name: &str, text: &str) {
    let path = directory.path().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

fn files(node: &Node, directory: &TempDir, patterns: &[&str], prometheus: Option<&str>) -> Files {
    let locations = Locations {
        tenant: tenant(),
        patterns: patterns
            .iter()
            .map(|pattern| directory.path().join(pattern).display().to_string())
            .collect(),
        loki_patterns: Vec::new(),
        prometheus_file: prometheus.map(|name| directory.path().join(name)),
    };
    Files::new(locations, node.ruler.clone(), node.catalog.clone())
}

/// Runs the publisher for ten seconds.
async fn run(files: &Files) -> Result<(), String> {
    tokio::time::timeout(Duration::from_secs(10), files.run()).await.unwrap_or(Ok(()))
}

fn loaded(node: &Node) -> Vec<String> {
    let name = |path: &str| Path::new(path).file_name().unwrap().to_string_lossy().into_owned();
    node.catalog.groups(&tenant()).iter().map(|stored| name(&stored.namespace)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_bad_file_stops_the_start_only_if_it_was_never_good() {
    let (world, directory) = (World::new(TenantLimits::default()), TempDir::new().unwrap());
    let node = world.start(None);
    write(&directory, "a.yml", BAD);
    write(&directory, ".hidden.yml", BAD);
    let own = || files(&node, &directory, &["*.yml"], None);
    let error = run(&own()).await.unwrap_err();
    assert!(error.contains("a.yml: line 5: group \"a\": rule \"Down\""), "{error}");
    let error = run(&files(&node, &directory, &["typo.yaml"], None)).await.unwrap_err();
    assert!(error.ends_with("typo.yaml: no such file"), "{error}");

    write(&directory, "a.yml", GOOD);
    node.link.is_cut.store(true, SeqCst);
    let edits = async {
        pass(1).await;
        node.link.is_cut.store(false, SeqCst);
        pass(3).await;
        write(&directory, "a.yml", BAD);
        write(&directory, "b.yml", GOOD);
    };
    let running = own();
    assert_eq!(tokio::join!(run(&running), edits).0, Ok(()));
    assert_eq!((loaded(&node), node.metric("load_error")), (vec!["a.yml".into(), "b.yml".into()], 1));
    let (delivery, mut visible) = (node.ruler.delivery.borrow().clone(), String::new());
    let only = [TenantId::new("other").unwrap()];
    sextant_runtime::metrics::append_text(&mut visible, |m| {
        node.ruler.counters.collect(&node.catalog, &delivery, START, m, Some(&only))
    });
    assert!(visible.contains("sextant_ruler_") && !visible.contains("tenant="), "{visible}");
    assert!(running.reload().await.unwrap_err().contains("a.yml: line 5"));
    assert_eq!((run(&own()).await, loaded(&node).len()), (Ok(()), 2));
    assert_eq!((run(&files(&node, &directory, &[], None)).await, loaded(&node).len()), (Ok(()), 0));
}

#[tokio::test(start_paused = true)]
async fn a_ruler_without_files_removes_them_only_after_the_last_one_with_files_is_gone() {
    let (world, directory) = (World::new(TenantLimits::default()), TempDir::new().unwrap());
    let (first, second) = (world.start(Some("first")), world.start(Some("second")));
    write(&directory, "a.yml", GOOD);
    let (with, without) =
        (files(&first, &directory, &["*.yml"], None), files(&second, &directory, &[], None));
    let both = async {
        let _ = tokio::time::timeout(Duration::from_secs(400), with.run()).await;
        assert_eq!(loaded(&second), ["a.yml"]);
    };
    let late = async {
        pass(5).await;
        without.run().await.unwrap();
    };
    tokio::join!(both, late);
    assert!(loaded(&second).is_empty());
}

#[tokio::test(start_paused = true)]
async fn bad_rules_of_a_prometheus_file_do_not_stop_the_start() {
    let (world, directory) = (World::new(TenantLimits::default()), TempDir::new().unwrap());
    let node = world.start(None);
    write(&directory, "[x]/prometheus.yml", "rule_files: [a.yml, b.yml, missing.yml]");
    write(&directory, "[x]/a.yml", BAD);
    write(&directory, "[x]/b.yml", GOOD);
    for _ in 0..2 {
        assert_eq!(run(&files(&node, &directory, &[], Some("[x]/prometheus.yml"))).await, Ok(()));
        assert_eq!((loaded(&node), node.metric("load_error")), (vec!["b.yml".into()], 1));
        write(&directory, "[x]/prometheus.yml", "rule_files: [");
    }
}

#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "a mock server")]
async fn an_external_alertmanager_gets_alerts_despite_errors_and_a_silent_neighbour() {
    let (world, directory) = (World::new(TenantLimits::default()), TempDir::new().unwrap());
    let (silent, listener) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let [silent_at, target] = [&silent, &listener].map(|listener| listener.local_addr().unwrap().to_string());
    let ((requests, mut received), is_up) = (mpsc::unbounded_channel(), Arc::new(AtomicBool::new(false)));
    let receive = move |headers: HeaderMap, body: String| async move {
        if !is_up.swap(true, SeqCst) {
            return StatusCode::SERVICE_UNAVAILABLE;
        }
        requests.send((headers, serde_json::from_str::<Value>(&body).unwrap()[0].take())).unwrap();
        StatusCode::OK
    };
    tokio::spawn(
        axum::serve(listener, Router::new().route("/am/api/v2/alerts", post(receive))).into_future(),
    );
    write(&directory, "prometheus.yml", &PROMETHEUS.replace("SILENT", &silent_at).replace("TARGET", &target));
    write(&directory, "rules/a.yml", GOOD);
    world.answer(Script::Series(1));
    let node = world.start(None);
    files(&node, &directory, &[], Some("prometheus.yml")).reload().await.unwrap();
    let mut next =
        async || tokio::time::timeout(Duration::from_secs(120), received.recv()).await.unwrap().unwrap();

    let (headers, alert) = next().await;
    assert_eq!([&headers["authorization"], &headers["x-scope-orgid"]], ["Basic bWU6MTIzNA==", "anonymous"]);
    assert_eq!(alert["labels"], json!({"alertname": "Down", "pod": "0", "region": "eu"}));
    let fired_at = world.queries.lock()[0].1 + 60_000;
    assert_eq!(alert["startsAt"], rfc3339(Some(fired_at)));
    assert!(alert["endsAt"].as_str().unwrap()[..19] >= rfc3339(Some(fired_at + 240_000))[..19]);
    world.answer(Script::Empty);
    let (_, resolved) = next().await;
    assert!(
        resolved["endsAt"].as_str().unwrap()[..19] <= rfc3339(Some(world.clock.now()))[..19],
        "{resolved}"
    );
    assert_eq!((world.sends(), world.keys("ended").await), (0, 1));
}

#[test]
fn unsupported_alerting_is_named_and_mutations_are_safe() {
    let file = PrometheusFile::parse(PROMETHEUS, Path::new("/etc")).unwrap();
    assert_eq!(file.rule_files, ["/etc/rules/*.yml"]);
    assert_eq!(file.problems, ["line 11: alerting.alertmanagers[1].consul_sd_configs: not supported"]);
    for (at, byte) in (0..PROMETHEUS.len()).step_by(3).zip(b"@:/[{\0-9".iter().cycle()) {
        let mut bytes = PROMETHEUS.as_bytes().to_vec();
        bytes[at] = *byte;
        crate::fuzz_prometheus_file(&bytes);
    }
}

#[tokio::test(start_paused = true)]
async fn running_rulers_fire_again_from_their_files_after_the_state_is_rolled_back() {
    // From an empty state, to one that lacks only the last edit.
    for age in [0, 1, 8] {
        let (world, directory) = (World::new(TenantLimits::default()), TempDir::new().unwrap());
        world.answer(Script::Series(1));
        write(&directory, "a.yml", GOOD);
        let (mut older, nodes) = (world.machine.checkpoint(), ["a", "b"].map(|name| world.start(Some(name))));
        let with = files(&nodes[0], &directory, &["*.yml"], None);
        let without = files(&nodes[1], &directory, &[], None);
        let story = async {
            if age > 0 {
                pass(age).await;
                older = world.machine.checkpoint();
            }
            write(&directory, "a.yml", &GOOD.replace("Down", "Edited"));
            pass(20).await;
            world.assert_firing("Edited");
            sextant_kv::testing::roll_back(&world.machine, older).unwrap();
            world.sent.lock().clear();
            for seconds in [15, 400] {
                pass(seconds).await;
                world.assert_firing("Edited");
            }
        };
        tokio::select! {
            () = story => {}
            end = with.run_across_resets() => panic!("{end:?}"),
            end = async { pass(5).await; without.run_across_resets().await } => panic!("{end:?}"),
        }
    }
}

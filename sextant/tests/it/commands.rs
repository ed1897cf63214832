//! The commands that people run first, against a single process.

use std::process::Command;

use serde_json::{Value, json};
use sextant_model::clock::now_ms;

use crate::binary::{Sextant, binary};

/// The standard output of a command that succeeds, or else its standard error.
fn run(sextant: &Sextant, line: &str) -> Result<String, String> {
    let out = Command::new(binary()).args(line.split(' ')).args(["--url", &sextant.url]).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if out.status.success() { Ok(text(out.stdout)) } else { Err(text(out.stderr)) }
}

#[test]
fn status_describes_a_single_process() {
    let dir = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(dir.path(), &[], None);
    let printed = run(&sextant, "status").unwrap();
    assert!(printed.starts_with("ready: ") && printed.contains(&sextant.postgres), "{printed}");
    let json: Value = serde_json::from_str(&run(&sextant, "status --json").unwrap()).unwrap();
    assert_eq!(json["ready"], true);
    // Programs tell a single process from a cluster by this.
    assert_eq!(sextant.get("/api/v1/cluster/status").0, 404);
}

#[test]
fn status_names_an_object_store_that_fails() {
    let dir = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(dir.path(), &["--agent.host-metrics=false", "--store.max-retries=0"], None);
    let tenants = dir.path().join("data/objects/tenants");
    let _ = std::fs::remove_dir_all(&tenants);
    std::fs::create_dir(&tenants).unwrap();
    // Its listing fails, because this name is no valid key.
    std::fs::create_dir(tenants.join("\n")).unwrap();
    sextant_testkit::eventually(|| {
        let printed = run(&sextant, "status").unwrap();
        printed.contains("single process\nproblem: the stored data").then_some(()).ok_or(printed)
    });
}

#[test]
fn a_closed_pipe_is_no_error() {
    let (_, closed) = std::io::pipe().unwrap();
    let out = Command::new(binary()).arg("--print-config").stdout(closed).output().unwrap();
    assert!(out.status.success() && out.stderr.is_empty(), "{out:?}");
}

#[test]
fn times_may_be_relative_and_a_mistake_is_named_without_the_url() {
    let dir = tempfile::tempdir().unwrap();
    let sextant = Sextant::start(dir.path(), &[], None);
    let id = json!({"api_version": "v1", "kind": "Node", "name": "a", "uid": "a"});
    let version =
        json!({"time": (now_ms() - 1_200_000) * 1_000_000, "action": "listed", "object": "{}", "id": id});
    let upload = sextant.client.post(format!("{}/api/v1/kubernetes/upload", sextant.url));
    let upload = upload
        .header("Content-Type", "application/json")
        .body(json!({"cluster": "eu", "versions": [version]}).to_string());
    upload.send().unwrap().error_for_status().unwrap();
    let before = now_ms();
    let json: Value =
        serde_json::from_str(&run(&sextant, "diagnose --since 30m --at now-10m --json").unwrap()).unwrap();
    let at = sextant_server::parse_time(json["data"]["at"].as_str().unwrap()).unwrap();
    assert!((before..=now_ms()).contains(&(at + 600_000)), "{json}");
    for line in ["changes --since 30m", "changes --since 1790000000", "changes --around now-10m"] {
        assert!(run(&sextant, line).unwrap().starts_with("No changes"), "{line}");
    }
    for (line, cause) in [
        ("diagnose --since yesterday", "now-30m"),
        ("diagnose --measure speed", "expected failures, latency or backlog"),
        ("changes --since 30m --window 5m", "cannot be used with"),
        ("import --source none --start 30d", "give a date"),
    ] {
        let error = run(&sextant, line).unwrap_err();
        assert!(error.contains(cause) && !error.contains("/api/"), "{line}: {error}");
    }
}

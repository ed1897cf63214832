//! Opens the data directories of earlier releases and compares results and flags. See `tests/releases/README.md`.

mod server;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde::Deserialize;
use serde_json::{Value, json};
use sextant_model::clock::now_ms;
use sextant_testkit::{files, free_address, kube::output, needs, repository};
use tempfile::TempDir;

use self::server::{Answer, MCP, RULES, SQL, Server, hold_recorded_addresses};
use crate::binary::binary;

const STAGES: [&str; 2] = ["as stored", "after flush, compaction and restart"];
const FROM_BUCKET: &str = "from the bucket alone";

/// Older releases lack the later fields.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Expected {
    flags: Vec<String>,
    answers: Vec<Answer>,
    buffered: Vec<Answer>,
    teams: Vec<Answer>,
    policies: Vec<Answer>,
    tokens: Vec<Answer>,
    /// When the personal tokens expire, in Unix seconds.
    tokens_until: f64,
    revoked: String,
    cluster: Vec<Answer>,
    programs: Vec<Answer>,
    rules: Vec<Answer>,
}

/// Unpacks the recordings that have this part.
fn recordings(part: fn(&Expected) -> &[Answer]) -> Vec<(TempDir, Expected)> {
    let mut found = Vec::new();
    for release in files(&repository().join("sextant/tests/releases"), "gz") {
        let dir = TempDir::with_prefix(release.file_name().unwrap()).unwrap();
        output(Command::new("tar").arg("-xf").arg(&release).current_dir(&dir), "").unwrap();
        let expected = serde_json::from_slice(&fs::read(dir.path().join("expected.json")).unwrap()).unwrap();
        if !part(&expected).is_empty() {
            found.push((dir, expected));
        }
    }
    assert!(!found.is_empty());
    found
}

/// A new directory that has only a copy of the bucket.
fn bucket_of(dir: &Path) -> PathBuf {
    fs::create_dir_all(dir.join("restored/data")).unwrap();
    output(Command::new("cp").args(["-a", "data/objects", "restored/data"]).current_dir(dir), "").unwrap();
    dir.join("restored")
}

/// What the bucket's copy of the alerting state holds. Alerts begin again.
fn restorable(answers: &[Answer]) -> Vec<Answer> {
    let mut kept = answers.to_vec();
    kept.retain(|one| {
        one.path == RULES || one.path.ends_with("/silences") || one.path.ends_with("/receivers")
    });
    for one in kept.iter_mut().filter(|one| one.path == RULES) {
        for group in one.result["groups"].as_array_mut().unwrap() {
            for rule in group["rules"].as_array_mut().unwrap() {
                rule.as_object_mut().unwrap().remove("alerts");
            }
        }
    }
    kept
}

#[needs(program = "tar")]
#[test]
fn released_data_results_and_flags_are_preserved() {
    let help = output(Command::new(binary()).arg("--help"), "").unwrap();
    let listed = Vec::from_iter(help.lines().filter_map(|line| line.trim().split([' ', '[']).next()));
    for (dir, expected) in recordings(|expected| &expected.answers) {
        assert!(!expected.flags.is_empty());
        // A flag may live on as an alias.
        for flag in expected.flags.iter().filter(|flag| !listed.contains(&flag.as_str())) {
            let out = Command::new(binary()).args([&format!("{flag}=x"), "--help"]).output().unwrap();
            assert!(!String::from_utf8_lossy(&out.stderr).contains("unexpected argument"), "{flag} is gone");
        }
        for stage in STAGES {
            let server = Server::plain(dir.path());
            server.compare(stage, &expected.answers);
            server.compact(expected.answers.iter().map(|one| &*one.caller));
        }
    }
}

#[needs(program = "tar")]
#[test]
fn sql_and_mcp_answer_as_the_upgraded_release_did() {
    for (dir, expected) in recordings(|expected| &expected.programs) {
        for stage in STAGES {
            let server = Server::plain(dir.path());
            server.compare(stage, &expected.programs);
            server.compact(["alpha"]);
        }
    }
}

#[needs(program = "tar")]
#[test]
fn rules_raise_the_alerts_of_their_release_at_every_level() {
    for (dir, expected) in recordings(|expected| &expected.rules) {
        let server = Server::plain(dir.path());
        server.compare_evaluated("at its own level", &expected.rules);
        let raised = server.post("alpha", "/api/v1/admin/compatibility?action=raise").send().unwrap();
        assert!(raised.status().is_success());
        server.compare_evaluated("at the current level", &expected.rules);
    }
}

/// Both recordings have the same rows.
#[needs(program = "tar")]
#[test]
fn settings_give_the_answers_of_the_other_release() {
    let all = recordings(|expected| &expected.programs);
    let of = |commit| all.iter().find(|(dir, _)| dir.path().to_string_lossy().contains(commit)).unwrap();
    let (v0_3, v0_4) = (of("7cf42529-programs"), of("3bab7c0c-programs"));
    for ((dir, _), (_, expected), flags) in [
        (v0_4, v0_3, ["--mcp.detail=classic", "--querier.sql-dialect=datafusion"]),
        (v0_3, v0_4, ["--mcp.detail=compact", "--querier.sql-dialect=postgres"]),
    ] {
        let mut answers = expected.programs.clone();
        answers.retain(|one| one.path == SQL || one.path == MCP);
        Server::with_flags(dir.path(), &flags).compare(&flags.join(" "), &answers);
    }
}

#[needs(program = "tar")]
#[test]
fn a_released_agents_buffer_is_sent() {
    for (dir, expected) in recordings(|expected| &expected.buffered) {
        let server = Server::plain(dir.path());
        let _agent = server.agent(dir.path());
        server.compare_eventually("from the agent's buffer", &expected.buffered);
    }
}

#[needs(program = "tar")]
#[test]
fn released_owners_and_copies_of_the_alerting_state_are_preserved() {
    for (dir, expected) in recordings(|expected| &expected.teams) {
        let teams = dir.path().join("teams");
        Server::plain(&bucket_of(dir.path())).compare(FROM_BUCKET, &restorable(&expected.answers));
        Server::with_teams(&bucket_of(&teams)).compare(FROM_BUCKET, &restorable(&expected.teams));
        for stage in STAGES {
            let server = Server::with_teams(&teams);
            server.compare(stage, &expected.teams);
            server.compact(["operator@alpha"]);
        }
    }
}

#[needs(program = "tar")]
#[test]
fn released_policies_and_tokens_are_preserved() {
    let _held = hold_recorded_addresses();
    for (dir, expected) in recordings(|expected| &expected.policies) {
        let (dir, mut answers) = (dir.path().join("policies"), expected.policies);
        if (now_ms() as f64) < expected.tokens_until * 1000.0 {
            answers.extend(expected.tokens);
        }
        // The bucket lacks the rows of the WAL.
        let mut state = answers.clone();
        state.retain(|one| one.path != SQL && !one.path.starts_with("/loki"));
        Server::with_policies(&bucket_of(&dir)).compare_eventually(FROM_BUCKET, &state);
        for stage in STAGES {
            let server = Server::with_policies(&dir);
            let write =
                server.post("operator@alpha", "/v1/metrics").header("Content-Type", "application/json");
            assert_eq!(write.body(two_resources().to_string()).send().unwrap().status(), 200);
            // The labels of namespaces load in the background.
            server.compare_eventually(stage, &answers);
            let revoked = server.post(&format!("{}@alpha", expected.revoked), SQL).body("select 1");
            assert_eq!(revoked.send().unwrap().status(), 401, "{stage}");
            server.compact(["operator@alpha"]);
        }
    }
}

/// The recording has this request. It adds no series while the installation still knows that it keeps resources apart.
fn two_resources() -> Value {
    let attribute = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    let resources = [0, 1].map(|n| {
        let attributes = [attribute("service.name", "till"), attribute("k8s.pod.name", &format!("till-{n}"))];
        let gauge = json!({"dataPoints": [{"timeUnixNano": "1789999200000000000", "asInt": n.to_string()}]});
        json!({"resource": {"attributes": attributes}, "scopeMetrics": [{"metrics": [{"name": "workers", "gauge": gauge}]}]})
    });
    json!({"resourceMetrics": resources})
}

#[needs(program = "tar")]
#[test]
fn a_released_cluster_opens_and_survives_the_loss_of_its_volume() {
    let _held = hold_recorded_addresses();
    for (dir, expected) in recordings(|expected| &expected.cluster) {
        let dir = dir.path().join("cluster");
        for stage in STAGES {
            let peer = free_address();
            let [ingester, querier] =
                ["ingester", "querier"].map(|role| Server::of_cluster(&dir, role, &peer));
            querier.compare(stage, &expected.cluster);
            querier.compact(["alpha"]);
            drop(ingester);
            fs::remove_dir_all(dir.join("ingester")).unwrap();
        }
    }
}

#[needs(program = "tar")]
#[test]
fn a_restored_backup_gives_the_released_results() {
    for (dir, expected) in recordings(|expected| &expected.answers) {
        let flushed = Server::plain(dir.path()).post("alpha", "/api/v1/admin/flush").send().unwrap();
        assert!(flushed.status().is_success());
        for line in ["backup backups --no-flush --data-dir=data", "restore backups --data-dir=copy/data"] {
            output(Command::new(binary()).args(line.split(' ')).current_dir(&dir), "").unwrap();
        }
        let mut answers = expected.answers.clone();
        answers.retain(|one| one.path != RULES && !one.path.starts_with("/alertmanager"));
        answers.extend(restorable(&expected.answers));
        // Alerts begin again, which adds to their history.
        let before = format!("from alerts where time < to_timestamp_millis({}) and", now_ms());
        for one in &mut answers {
            if let Value::String(sql) = &mut one.arguments {
                *sql = sql.replace("from alerts where", &before);
            }
        }
        Server::plain(&dir.path().join("copy")).compare("from a backup", &answers);
    }
}

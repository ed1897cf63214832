//! The compatibility level of a single process, through upgrades, restores and raises.

use std::{
    fs,
    path::Path,
    process::Command,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

use serde_json::json;
use sextant_model::clock::now_s;
use sextant_testkit::{kube::output, needs, repository};

use crate::{
    binary::{Sextant, binary, remote_write},
    ledger::eventually,
};

const ARGS: [&str; 4] = [
    "--agent.host-metrics=false",
    "--ruler.builtin-rules=off",
    "--ingester.shards=3",
    "--ingester.wal-segment-size=1MiB",
];

pub fn command(sextant: &Sextant, args: &[&str]) -> Result<String, String> {
    let out =
        Command::new(binary()).args(["compatibility", "--url", &sextant.url]).args(args).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if out.status.success() { Ok(text(out.stdout)) } else { Err(text(out.stderr)) }
}

/// Whether the gauges of three pods stay apart, and whether a cast rounds.
fn behaviour(sextant: &Sextant) -> (bool, bool) {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let (name, at_s) = (format!("gauge_{}", CALLS.fetch_add(1, Relaxed)), now_s());
    let resources = [("a", 100), ("b", 20), ("c", 3)].map(|(pod, value)| {
        let point = json!({"timeUnixNano": at_s * 1_000_000_000, "asInt": value});
        json!({
            "resource": {"attributes": [{"key": "k8s.pod.name", "value": {"stringValue": pod}}]},
            "scopeMetrics": [{"metrics": [{"name": name, "gauge": {"dataPoints": [point]}}]}],
        })
    });
    let body = json!({"resourceMetrics": resources}).to_string();
    let are_apart =
        !sextant.post("/v1/metrics", "application/json", body.into()).unwrap().1.contains("collide");
    assert_eq!(
        sextant.query(&format!("sum({name})"), at_s)[0]["value"][1],
        if are_apart { "123" } else { "100" }
    );
    (are_apart, sextant.sql("SELECT 'n' || cast(599/100.0 AS int) AS n").to_string().contains("n6"))
}

/// Leaves only the bucket, as a restore does.
fn keep_only_bucket(folder: &Path) {
    fs::rename(folder.join("data/objects"), folder.join("objects")).unwrap();
    fs::remove_dir_all(folder.join("data")).unwrap();
    fs::create_dir(folder.join("data")).unwrap();
    fs::rename(folder.join("objects"), folder.join("data/objects")).unwrap();
}

/// Checks it at the first start, after a crash and after a restore.
fn assert_lasts(folder: &Path, level: &str, expected: (bool, bool)) {
    for start in 0..3 {
        if start == 2 {
            keep_only_bucket(folder);
        }
        let mut sextant = Sextant::start(folder, &ARGS, None);
        assert_eq!(behaviour(&sextant), expected, "start {start} in {folder:?}");
        assert!(command(&sextant, &[]).unwrap().starts_with(&format!("The compatibility level is {level}")));
        sextant.flush(false);
        sextant.kill();
    }
}

#[test]
fn a_new_installation_keeps_its_behaviour() {
    assert_lasts(tempfile::tempdir().unwrap().path(), "0.5", (true, true));
}

#[needs(program = "tar")]
#[test]
fn an_upgrade_keeps_the_behaviour_of_the_released_data() {
    for (commit, began_earlier, is_restored, level, expected) in [
        ("3235ff5", false, false, "0.3", (false, false)),
        ("7cf42529", false, false, "0.3", (false, false)),
        ("7cf42529", false, true, "0.3", (false, false)),
        ("3bab7c0c", false, false, "0.4", (true, true)),
        ("3bab7c0c", true, false, "0.4", (false, true)),
        ("3bab7c0c", true, true, "0.4", (false, true)),
    ] {
        let folder = tempfile::TempDir::with_prefix(commit).unwrap();
        let archive = repository().join(format!("sextant/tests/releases/{commit}.tar.gz"));
        output(Command::new("tar").arg("-xf").arg(archive).current_dir(&folder), "").unwrap();
        if began_earlier {
            fs::remove_file(folder.path().join("data/otlp-identify-resources")).unwrap();
        }
        if is_restored {
            keep_only_bucket(folder.path());
        }
        assert_lasts(folder.path(), level, expected);
    }
}

#[test]
fn a_raise_is_previewed_applies_at_once_and_can_be_undone() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    fs::create_dir_all(folder.join("data/objects")).unwrap();
    fs::write(folder.join("data/objects/compatibility"), r#"{"level": "0.3"}"#).unwrap();
    let [new, upgraded] =
        [("limits", "{retention: 1d}"), ("upgraded-limits", "{}")].map(|(name, defaults)| {
            fs::write(folder.join(name), format!("defaults: {defaults}")).unwrap();
            format!("--{name}-file={}", folder.join(name).display())
        });
    let mut sextant = Sextant::start(folder, &[&ARGS[..], &[&new, &upgraded]].concat(), None);
    let old = remote_write(&[(vec![("__name__", "old".to_owned())], vec![(1000, 1.0)])]);
    assert_eq!(sextant.post("/api/v1/push", "application/x-protobuf", old).unwrap().0, 204);
    let assert_raised = |is_raised: bool| {
        assert_eq!(behaviour(&sextant), (is_raised, is_raised));
        eventually("the limits follow", || {
            let found = sextant.query("old", 1);
            if found[0].is_null() == is_raised { Ok(()) } else { Err(found.to_string()) }
        });
    };

    let preview = command(&sextant, &[]).unwrap();
    assert!(preview.contains("otlp_identify_resources") && preview.contains("--raise"), "{preview}");
    assert!(command(&sextant, &["--undo"]).unwrap_err().contains("no raise to undo"));
    assert_raised(false);
    assert!(command(&sextant, &["--raise"]).unwrap().contains("from 0.3 to 0.5"));
    assert!(command(&sextant, &["--raise"]).unwrap().contains("newest"));
    assert_raised(true);
    assert_eq!(command(&sextant, &["--undo"]).unwrap(), preview);
    assert_raised(false);
    command(&sextant, &["--raise"]).unwrap();
    sextant.kill();
    assert_lasts(folder, "0.5", (true, true));
}

#[test]
fn an_earlier_release_s_directory_corrects_a_guess() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    Sextant::start(folder.path(), &ARGS, None).kill();
    fs::remove_file(data.join("compatibility")).unwrap();
    fs::write(data.join("otlp-identify-resources"), "").unwrap();
    fs::write(data.join("objects/compatibility"), r#"{"level": "0.3", "is_guess": true}"#).unwrap();
    assert_lasts(folder.path(), "0.4", (true, true));
}

#[test]
fn the_copy_stands_in_for_a_damaged_or_lost_object() {
    let folder = tempfile::tempdir().unwrap();
    let object = folder.path().join("data/objects/compatibility");
    Sextant::start(folder.path(), &ARGS, None).kill();
    fs::write(&object, "{").unwrap();
    assert_eq!(behaviour(&Sextant::start(folder.path(), &ARGS, None)), (true, true));
    fs::remove_file(&object).unwrap();
    assert_lasts(folder.path(), "0.5", (true, true));
}

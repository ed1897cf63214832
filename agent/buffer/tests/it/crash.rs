//! A source that resumes from its checkpoint loses and repeats nothing, wherever the process dies.

use std::{
    env,
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Arc,
};

use async_trait::async_trait;
use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_agent_buffer::{Buffer, Transport};
use sextant_agent_source::{Checkpoint, Outbox, Route};

use crate::rig::{LOGS, Rig, all, number, until};

/// Segments of 8 KiB.
const LIMIT: u64 = 512 << 10;
const DIR: &str = "BUFFER_TEST_DIR";

/// Appends the number of each request to a file.
struct Ledger(File);

#[async_trait]
impl Transport for Ledger {
    async fn call(&self, request: http::Request<Bytes>) -> Result<http::Response<Bytes>, String> {
        (&self.0).write_all(format!("{}\n", number(request.body())).as_bytes()).unwrap();
        Ok(http::Response::default())
    }
}

fn open(dir: &Path) -> Rig {
    let rig = Rig::open(&dir.join("buffer"), LIMIT);
    rig.deliver(Arc::new(Ledger(
        File::options().append(true).create(true).open(dir.join("ledger")).unwrap(),
    )));
    rig
}

fn ledger(dir: &Path) -> Vec<u64> {
    fs::read_to_string(dir.join("ledger"))
        .unwrap_or_default()
        .lines()
        .filter_map(|l| l.parse().ok())
        .collect()
}

#[test]
#[ignore = "child process entry point"]
fn count_forever() {
    let rig = open(env::var(DIR).unwrap().as_ref());
    for n in rig.checkpoint("n").map_or(0, |n| n + 1)..u64::MAX {
        until(|| !rig.buffer.is_congested(Route::OtlpLogs));
        rig.try_push(Route::OtlpLogs, "n", n).unwrap();
    }
}

#[test]
fn kills_lose_nothing_and_repeat_at_most_the_request_in_flight() {
    const ROUNDS: usize = 15;
    let (dir, mut random) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(1));
    let faults = [
        "torn_append=error",
        "before_checkpoints=abort",
        "after_checkpoints=abort",
        "before_position=abort",
        "",
    ];
    for fault in faults.into_iter().cycle().take(ROUNDS) {
        let (at, before) = (random.random_range(1..12), ledger(dir.path()).len());
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", "crash::count_forever", "--ignored"]).env(DIR, dir.path()).current_dir(&dir);
        command.env("SEXTANT_FAULT", format!("buffer.{fault}@{at}")).stdout(Stdio::null());
        let mut child = sextant_testkit::Process::spawn(&mut command);
        if fault.is_empty() {
            until(|| ledger(dir.path()).len() > before + at);
            child.kill();
        }
        assert_eq!(child.wait().unwrap().code(), None, "{fault}");
    }
    let rig = open(dir.path());
    rig.wait_until_empty();
    let mut stored = ledger(dir.path());
    let sent = stored.len();
    stored.dedup();
    assert_eq!(stored, all(0..rig.checkpoint("n").unwrap() + 1));
    assert!(stored.len() > 50 && sent <= stored.len() + ROUNDS, "{sent} for {}", stored.len());
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    sextant_testkit::files(&dir.join("logs"), "segment")
}

#[test]
fn damage_loses_only_its_records_and_is_counted() {
    let dir = tempfile::tempdir().unwrap();
    let damage = |segment: usize, at: usize| {
        let path = &segments(dir.path())[segment];
        let mut bytes = fs::read(path).unwrap();
        bytes[at] ^= 1;
        fs::write(path, bytes).unwrap();
    };
    // A segment holds seven records.
    Rig::open(dir.path(), LIMIT).push(Route::OtlpLogs, "n", 0..28);
    damage(0, 1500);
    let last = File::options().write(true).open(&segments(dir.path())[3]).unwrap();
    last.set_len(last.metadata().unwrap().len() - 1).unwrap();
    let rig = Rig::open(dir.path(), LIMIT);
    assert_eq!((rig.checkpoint("n"), rig.buffer.lost(Route::Lines)), (Some(26), 2));
    damage(1, 5);
    fs::remove_file(&segments(dir.path())[2]).unwrap();
    assert_eq!(rig.drain().numbers(LOGS), [all(0..1), all(2..7), all(8..14), all(21..27)].concat());
    assert_eq!(rig.metric("dropped_requests_total", "corrupt"), 10);
}

#[test]
fn checkpoints_outlive_their_segments_and_follow_the_order_of_pushes() {
    let dir = tempfile::tempdir().unwrap();
    let rig = Rig::open(dir.path(), LIMIT);
    rig.push(Route::OtlpLogs, "old", 0..1);
    rig.push(Route::Objects, "removed", 0..1);
    rig.push(Route::OtlpLogs, "moved", 0..50);
    rig.drain();
    until(|| segments(dir.path()).len() == 1);
    rig.push(Route::OtlpMetrics, "moved", 50..51);
    rig.runtime
        .block_on(rig.buffer.push(None, vec![Checkpoint { key: "removed".into(), value: None }]))
        .unwrap();
    rig.wait_until_empty();
    drop(rig);
    let rig = Rig::open(dir.path(), LIMIT);
    assert_eq!(["old", "removed", "moved"].map(|key| rig.checkpoint(key)), [Some(0), None, Some(50)]);
    assert_eq!(rig.buffer.pending(), 0);
}

#[test]
fn a_directory_in_use_or_of_another_format_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let _rig = Rig::open(dir.path(), LIMIT);
    let error = Buffer::open(dir.path(), LIMIT).err().unwrap().to_string();
    assert!(error.contains("another agent uses it"), "{error}");
    Buffer::check(dir.path()).unwrap();
    let newer = tempfile::tempdir().unwrap();
    fs::write(newer.path().join("format"), "2\n").unwrap();
    for error in [Buffer::open(newer.path(), LIMIT).err(), Buffer::check(newer.path()).err()] {
        assert!(error.unwrap().to_string().contains("format \"2\" is unknown"));
    }
}

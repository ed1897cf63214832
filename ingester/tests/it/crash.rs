//! Kills the process at each step of a flush or deletion, and checks that every acknowledged row is found exactly once
//! afterwards.
//!
//! The killed process is this test binary, re-executed to run one test ([`child`], [`deleting_child`]) with a fault set
//! in its environment.

use std::{collections::BTreeMap, path::Path, process::Command};

use sextant_model::Matcher;
use sextant_storage_compaction::{DeleteError, SeriesDeletion, delete_series};

use crate::support::{Bench, config, tenant};

const DIR: &str = "SEXTANT_TEST_CRASH_DIR";
const TENANTS: [&str; 3] = ["a", "b", "c"];
/// Tenants with lines; one has samples too.
const LOGGING: [&str; 2] = ["a", "l"];

async fn write_round(bench: &Bench, round: i64) {
    for t in round * 1000..round * 1000 + 30 {
        for (k, tenant) in TENANTS.iter().enumerate() {
            bench.write(tenant, (k as u128) << 64 | t as u128, t, 0..4).await.unwrap();
        }
    }
    for t in round * 1000..round * 1000 + 30 {
        for (k, tenant) in LOGGING.iter().enumerate() {
            bench.write_lines(tenant, (k as u128 + 20) << 64 | t as u128, t).await.unwrap();
        }
    }
    // A tenant without rows in this generation.
    if round % 2 == 0 {
        for t in round * 1000..round * 1000 + 5 {
            bench.write("d", 9 << 64 | t as u128, t, 0..4).await.unwrap();
        }
    }
}

fn times(rounds: std::ops::RangeInclusive<i64>, n: i64) -> impl Iterator<Item = i64> {
    rounds.flat_map(move |r| r * 1000..r * 1000 + n)
}

async fn check(bench: &Bench, last: i64) {
    for tenant in TENANTS {
        bench.check(tenant, times(0..=last, 30), 0..4).await;
    }
    for tenant in LOGGING {
        bench.check_lines(tenant, times(0..=last, 30)).await;
    }
    bench.check("d", times(0..=last, 5).filter(|t| t / 1000 % 2 == 0), 0..4).await;
}

/// The child process: round 0 is flushed, and round 1 is being flushed when the fault occurs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "child process entry point"]
async fn child() {
    let dir = std::env::var_os(DIR).expect("started by the parent test");
    let dir = Path::new(&dir);
    let bench = Bench::open(config(dir), &dir.join("objects")).await;
    write_round(&bench, 0).await;
    bench.ingester.flush_now().await.unwrap();
    write_round(&bench, 1).await;
    std::fs::write(dir.join("acknowledged"), "1").unwrap();
    let flushed = bench.ingester.flush_now().await;
    // An error instead of an exit: the flush is retried, and nothing is duplicated.
    flushed.unwrap_err();
    check(&bench, 1).await;
    bench.ingester.flush_now().await.unwrap();
    check(&bench, 1).await;
    std::fs::write(dir.join("survived"), "1").unwrap();
    bench.ingester.shutdown().await;
}

fn run_child(test: &str, dir: &Path, fault: &str) {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", test, "--ignored", "--nocapture"])
        .env(DIR, dir)
        .env("SEXTANT_FAULT", fault)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(dir.join("acknowledged").exists(), "{fault}: the child ended too early: {text}");
    let survived = dir.join("survived").exists();
    assert_eq!(survived, fault.contains("=error"), "{fault}: {text}");
}

/// Round 0 flushes the samples of four tenants and the lines of two, round 1 one less.
const FAULTS: [&str; 12] = [
    "flush.before_seal={}@2",
    "flush.after_seal={}@2",
    "flush.after_upload={}@7",
    "flush.after_upload={}@8",
    "flush.after_upload={}@10",
    "flush.after_upload={}@11",
    "flush.after_manifest={}@7",
    "flush.after_manifest={}@9",
    "flush.after_manifest={}@10",
    "flush.after_manifest={}@11",
    "flush.after_flushed={}@2",
    "flush.after_checkpoint={}@2",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_acknowledged_row_is_found_once_wherever_a_flush_is_cut_off() {
    for fault in FAULTS {
        for action in ["abort", "error"] {
            let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
            run_child("crash::child", dir.path(), &fault.replace("{}", action));
            for _ in 0..2 {
                let bench = Bench::open(config(dir.path()), &dir.path().join("objects")).await;
                check(&bench, 1).await;
                bench.ingester.flush_now().await.unwrap();
                check(&bench, 1).await;
                bench.ingester.shutdown().await;
            }
            let bench = Bench::open(config(dir.path()), &dir.path().join("objects")).await;
            write_round(&bench, 2).await;
            check(&bench, 2).await;
            bench.ingester.flush_now().await.unwrap();
            check(&bench, 2).await;
            bench.ingester.shutdown().await;
        }
    }
}

fn deletion(times: (i64, i64)) -> SeriesDeletion {
    SeriesDeletion {
        tenant: tenant("a").id().clone(),
        selectors: vec![vec![Matcher::equal("i", "00001")], vec![Matcher::equal("i", "00003")]],
        start: times.0,
        end: times.1,
    }
}

async fn delete(bench: &Bench) -> Result<(), DeleteError> {
    // Half of each round.
    delete_series(&*bench.ingester, &bench.manifests, &deletion((0, 1014))).await
}

/// The child process: round 0 is in blocks and round 1 in memory when the deletion is interrupted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "child process entry point"]
async fn deleting_child() {
    let dir = std::env::var_os(DIR).expect("started by the parent test");
    let dir = Path::new(&dir);
    let bench = Bench::open(config(dir), &dir.join("objects")).await;
    write_round(&bench, 0).await;
    bench.ingester.flush_now().await.unwrap();
    write_round(&bench, 1).await;
    std::fs::write(dir.join("acknowledged"), "1").unwrap();
    delete(&bench).await.unwrap_err();
    std::fs::write(dir.join("survived"), "1").unwrap();
    bench.ingester.shutdown().await;
}

/// Tenant `a` lacks the deleted series' samples at `gone`. The other tenants are complete.
async fn check_deleted(bench: &Bench, what: &str, last: i64, gone: impl Fn(i64) -> bool) {
    let mut want = BTreeMap::new();
    for t in times(0..=last, 30) {
        for i in (0..4).filter(|i| i % 2 == 0 || !gone(t)) {
            want.insert((format!("m{{i=\"{i:05}\"}}"), t), ((t + i) as f64, 1));
        }
    }
    assert!(bench.read("a").await == want, "{what}");
    for tenant in &TENANTS[1..] {
        bench.check(tenant, times(0..=last, 30), 0..4).await;
    }
    for tenant in LOGGING {
        bench.check_lines(tenant, times(0..=last, 30)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_that_is_cut_off_comes_back_nowhere_and_is_completed_by_the_next() {
    for fault in ["delete.after_log", "delete.after_manifest"] {
        for action in ["abort", "error"] {
            let what = format!("{fault}={action}");
            let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
            run_child("crash::deleting_child", dir.path(), &what);
            // Deletions reach blocks only through the manifest, and the head through the WAL.
            let first = if fault == "delete.after_log" { 1000 } else { 0 };
            for _ in 0..2 {
                let bench = Bench::open(config(dir.path()), &dir.path().join("objects")).await;
                check_deleted(&bench, &what, 1, |t| (first..=1014).contains(&t)).await;
                bench.ingester.flush_now().await.unwrap();
                check_deleted(&bench, &what, 1, |t| (first..=1014).contains(&t)).await;
                bench.ingester.shutdown().await;
            }
            let bench = Bench::open(config(dir.path()), &dir.path().join("objects")).await;
            delete(&bench).await.unwrap();
            check_deleted(&bench, &what, 1, |t| t <= 1014).await;
            write_round(&bench, 2).await;
            bench.ingester.flush_now().await.unwrap();
            bench.ingester.shutdown().await;
            let bench = Bench::open(config(dir.path()), &dir.path().join("objects")).await;
            check_deleted(&bench, &what, 2, |t| t <= 1014).await;
            bench.ingester.shutdown().await;
        }
    }
}

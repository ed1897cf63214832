//! Data directories that share a bucket, and WALs that this build cannot read.

use std::{ops::Range, path::Path, process::Command};

use sextant_ingester::Ingester;
use sextant_model::ErrorClass;
use sextant_shard::ShardId;
use sextant_testkit::until_async;

use crate::support::{Bench, config};

async fn open(root: &Path, name: &str) -> Bench {
    Bench::open(config(&root.join(name)), &root.join("objects")).await
}

async fn open_error(root: &Path, name: &str) -> String {
    Bench::try_open(config(&root.join(name)), &root.join("objects")).await.err().unwrap().to_string()
}

async fn write(bench: &Bench, times: Range<i64>) {
    for t in times {
        bench.write("a", t as u128, t, 0..2).await.unwrap();
        bench.write_lines("a", 1000 + t as u128, t).await.unwrap();
    }
}

async fn write_and_stop(bench: &Bench, times: Range<i64>) {
    write(bench, times).await;
    bench.ingester.flush_now().await.unwrap();
    bench.ingester.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_that_was_replaced_is_refused_whichever_wal_is_longer() {
    for (unflushed, by_successor) in [(0, 10), (10, 1)] {
        let dir = tempfile::tempdir().unwrap();
        let old = open(dir.path(), "old").await;
        write(&old, 0..2).await;
        old.ingester.flush_now().await.unwrap();
        write(&old, 10..10 + unflushed).await;
        old.ingester.shutdown().await;
        write_and_stop(&open(dir.path(), "new").await, 50..50 + by_successor).await;
        let error = open_error(dir.path(), "old").await;
        assert!(error.contains("fenced") && error.contains("--ingester.adopt-bucket"), "{error}");
        write_and_stop(&open(dir.path(), "new").await, 90..91).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_diverged_is_fenced_and_its_rows_are_recovered() {
    let dir = tempfile::tempdir().unwrap();
    write_and_stop(&open(dir.path(), "original").await, 0..2).await;
    assert!(
        Command::new("cp").args(["-r", "original", "copy"]).current_dir(&dir).status().unwrap().success()
    );
    let (original, mut copy) = (open(dir.path(), "original").await, open(dir.path(), "copy").await);
    // Both WALs end at the same position.
    write_and_stop(&original, 2..5).await;
    write(&copy, 5..8).await;
    assert!(copy.ingester.flush_now().await.unwrap_err().to_string().contains("fenced"));
    assert_eq!(copy.write("b", 99, 0, 0..1).await.unwrap_err().class(), ErrorClass::Unavailable);
    assert_eq!(copy.ingester.refusing().len(), 1);
    copy.ingester.shutdown().await;
    assert!(open_error(dir.path(), "copy").await.contains("fenced"));

    for (adopt, end) in [(true, 8), (true, 9), (false, 10)] {
        let config = config(&dir.path().join("copy"));
        copy.ingester = Ingester::open_exclusive(config, copy.manifests.clone(), adopt).await.unwrap();
        copy.check("a", 0..end, 0..2).await;
        copy.check_lines("a", 0..end).await;
        write_and_stop(&copy, end..end + 1).await;
    }
    assert!(open_error(dir.path(), "original").await.contains("fenced"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_entry_stops_the_shard_and_its_replay() {
    let dir = tempfile::tempdir().unwrap();
    let bench = open(dir.path(), "data").await;
    let group = bench.ingester.group(ShardId(0)).unwrap();
    group.propose_alone(b"\x7frows of a newer release"[..].into()).await.unwrap_err();
    until_async("the group to stop", || !bench.ingester.stopped().is_empty()).await;
    bench.write("a", 1, 1, 0..1).await.unwrap_err();
    bench.ingester.shutdown().await;
    let error = open_error(dir.path(), "data").await;
    assert!(error.contains("unknown entry type"), "{error}");
}

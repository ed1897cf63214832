//! Batches are compressed in the WAL, and still bound its replay.

use std::{ops::Range, path::Path, process::Command, time::Duration};

use bytes::Bytes;
use futures::future::join_all;
use sextant_ingester::IngesterConfig;
use sextant_shard::{
    BatchGuard, CompressedBatch, ShardClient, ShardError, ShardId, TableScan, fuzz::fuzz_compressed_batch,
};
use sextant_tables::{Column, TableBatch, spans};
use sextant_testkit::until_async;
use sextant_testkit_fixtures::rows;

use crate::{
    lines::batch_of,
    support::{Bench, batch, config, now_ms, tenant},
};

const DIR: &str = "SEXTANT_TEST_CRASH_DIR";
const SHARD: ShardId = ShardId(0);
const ROUNDS: i64 = 8;

fn spans(numbers: Range<u64>) -> Bytes {
    TableBatch::pack("a", spans::table(), now_ms(), &rows::batch(spans::table(), numbers)).unwrap()
}

/// A batch of each signal, large enough to be compressed.
fn round(n: i64) -> [Bytes; 3] {
    [batch("a", n as u128, n, 0..20), batch_of(n * 5..n * 5 + 5), spans(n as u64 * 5..n as u64 * 5 + 5)]
}

async fn open(config: IngesterConfig) -> Bench {
    let objects = config.data_dir.join("objects");
    Bench::open(config, &objects).await
}

async fn count_spans(bench: &Bench, after: u64) -> usize {
    let (table, columns) = (spans::table(), vec![Column::Stored(0)]);
    let scan = TableScan { tenant: tenant("a"), table, after, columns, selection: Default::default() };
    bench.ingester.scan_table(SHARD, scan).await.unwrap().batches.iter().map(|b| b.num_rows()).sum()
}

#[tokio::test]
async fn the_wal_takes_under_three_tenths_of_what_format_2_wrote() {
    let dir = tempfile::tempdir().unwrap();
    let bench = open(config(dir.path())).await;
    let ipc = |n| TableBatch::encode("a", spans::table(), 0, &rows::batch(spans::table(), 0..n)).unwrap();
    for (before, now) in
        [(batch_of(0..500), batch_of(0..500)), (ipc(500), spans(0..500)), (ipc(1), spans(0..1))]
    {
        let start = bench.ingester.wal().stats().record_bytes;
        bench.ingester.append(SHARD, now).await.unwrap();
        let written = (bench.ingester.wal().stats().record_bytes - start) as usize;
        assert!(written * 10 < before.len() * 3, "{written} of {}", before.len());
    }
    bench.ingester.shutdown().await;
}

#[tokio::test]
async fn a_damaged_or_outdated_compressed_batch_is_rejected_and_the_shard_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let bench = open(config(dir.path())).await;
    for plain in round(0) {
        let whole = CompressedBatch::encode(&plain).unwrap();
        let size_at = 2 + usize::from(whole[1]);
        let sized = |size: &[u8]| [&whole[..size_at], size, &whole[size_at + 2..]].concat().into();
        for bad in
            [whole.slice(..whole.len() - 1), sized(&[9]), sized(&[255, 127]), sized(&[255, 255, 255, 127])]
        {
            assert!(matches!(bench.ingester.append(SHARD, bad).await, Err(ShardError::Malformed(_))));
        }
        for at in 0..whole.len() {
            fuzz_compressed_batch(&[&whole[..at], &[whole[at] ^ 1 << (at % 8)], &whole[at + 1..]].concat());
        }
        let late = BatchGuard { epoch: Some(9), layout: None }.wrap(&plain);
        assert!(matches!(bench.ingester.append(SHARD, late).await, Err(ShardError::StaleEpoch { .. })));
        assert!(!bench.ingester.append(SHARD, whole).await.unwrap().duplicate);
    }
    bench.check_lines("a", 0..5).await;
    bench.ingester.shutdown().await;
}

#[tokio::test]
async fn a_small_wal_that_would_be_long_to_replay_gets_a_checkpoint() {
    let dir = tempfile::tempdir().unwrap();
    let flush_check_interval = Duration::from_millis(10);
    let bench =
        open(IngesterConfig { log_bytes_max: 4 << 20, flush_check_interval, ..config(dir.path()) }).await;
    let lines = batch_of(0..1000);
    for _ in 0..=(2 << 20) / lines.len() {
        bench.ingester.append(SHARD, lines.clone()).await.unwrap();
    }
    assert_eq!(bench.ingester.wal().stats().segments, 1);
    until_async("a checkpoint", || bench.ingester.group(SHARD).unwrap().metrics().checkpoint.is_some()).await;
    bench.ingester.shutdown().await;
}

#[tokio::test]
async fn a_flush_of_spans_writes_no_hashes_and_a_restart_still_knows_them() {
    let dir = tempfile::tempdir().unwrap();
    let bench = open(IngesterConfig { flush_samples: 100, ..config(dir.path()) }).await;
    bench.ingester.append(SHARD, spans(0..100)).await.unwrap();
    let group = bench.ingester.group(SHARD).unwrap();
    let head = group.state_machine().head();
    until_async("a flush", || head.sealed().iter().any(|g| g.released().is_some())).await;
    assert!(head.sealed()[0].checkpoint().is_none());
    bench.ingester.shutdown().await;
    let bench = open(config(dir.path())).await;
    bench.ingester.append(SHARD, spans(90..103)).await.unwrap();
    assert_eq!(count_spans(&bench, head.position()).await, 3);
    bench.ingester.shutdown().await;
}

#[tokio::test]
#[ignore = "child process entry point"]
async fn child() {
    let dir = std::env::var_os(DIR).expect("started by the parent test");
    let (dir, bench) = (Path::new(&dir), &open(config(dir.as_ref())).await);
    join_all((0..3).map(|signal| async move {
        for n in 0..ROUNDS {
            bench.ingester.append(SHARD, round(n)[signal].clone()).await.unwrap();
            std::fs::write(dir.join(format!("acknowledged-{signal}-{n}")), "").unwrap();
        }
    }))
    .await;
}

#[tokio::test]
async fn a_kill_among_concurrent_writes_loses_and_doubles_nothing() {
    for point in ["log.write", "log.sync", "log.after_sync"] {
        let dir = tempfile::tempdir().unwrap();
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", "compression::child", "--ignored"]).env(DIR, dir.path());
        assert!(!child.env("SEXTANT_FAULT", format!("{point}=abort@11")).output().unwrap().status.success());
        assert!(dir.path().join("acknowledged-0-0").exists(), "{point}: killed too early");
        let bench = open(config(dir.path())).await;
        for (signal, n) in (0..3).flat_map(|signal| (0..ROUNDS).map(move |n| (signal, n))) {
            if !dir.path().join(format!("acknowledged-{signal}-{n}")).exists() {
                bench.ingester.append(SHARD, round(n)[signal].clone()).await.unwrap();
            }
        }
        bench.check("a", 0..ROUNDS, 0..20).await;
        bench.check_lines("a", 0..ROUNDS * 5).await;
        assert_eq!(count_spans(&bench, 0).await, ROUNDS as usize * 5, "{point}");
        bench.ingester.shutdown().await;
    }
}

//! Tenants and signals are sealed, flushed and slowed down independently.

use std::{path::Path, process::Command, time::Duration};

use sextant_ingester::IngesterConfig;
use sextant_model::Labels;
use sextant_shard::{
    BatchHeader, DeltaValue, DeltaView, ShardClient, ShardError, ShardId, WriteBatchBuilder,
};
use sextant_testkit::until_async;

use crate::{
    lines::large_batch,
    support::{Bench, config, now_ms, tenant},
};

const DIR: &str = "SEXTANT_TEST_CRASH_DIR";

/// Flushes a partition at 40 rows.
fn small(dir: &Path) -> IngesterConfig {
    IngesterConfig { flush_samples: 40, flush_check_interval: Duration::from_millis(20), ..config(dir) }
}

impl Bench {
    /// Blocks of samples, and of lines.
    async fn blocks(&self, id: &str) -> (usize, usize) {
        let samples = self.manifests.refresh(&tenant(id)).await.unwrap();
        let lines = self.manifests.logs().refresh(&tenant(id)).await.unwrap();
        (samples.blocks.len(), lines.blocks.len())
    }

    async fn wait_for_releases(&self, count: usize) {
        let group = self.ingester.group(ShardId(0)).unwrap();
        let released = || group.state_machine().head().sealed().iter().filter_map(|g| g.released()).count();
        until_async("flushes", || released() >= count).await;
    }

    async fn write_quiet(&self) {
        self.write("a", 1 << 64, 0, 0..2).await.unwrap();
        self.write("quiet", 2 << 64, 0, 0..2).await.unwrap();
        self.write_lines("quiet", 3 << 64, 0).await.unwrap();
    }

    async fn check_quiet(&self) {
        self.check("a", [0], 0..2).await;
        self.check("quiet", [0], 0..2).await;
        self.check_lines("quiet", [0]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "child process entry point"]
async fn child() {
    let dir = std::path::PathBuf::from(std::env::var_os(DIR).expect("a directory"));
    let bench = Bench::open(small(&dir), &dir.join("objects")).await;
    bench.write_quiet().await;
    for t in 0..20 {
        bench.write_lines("a", t as u128, t).await.unwrap();
        bench.wait_for_releases((t as usize + 1) / 10).await;
    }
    tokio::time::sleep(Duration::from_secs(30)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_full_partition_is_flushed_wherever_the_process_dies() {
    for point in ["before_seal", "after_seal", "after_upload", "after_manifest", "after_flushed"] {
        let dir = tempfile::tempdir().unwrap();
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "partitions::child", "--ignored"])
            .env(DIR, dir.path())
            .env("SEXTANT_FAULT", format!("flush.{point}=abort@2"))
            .output()
            .unwrap();
        assert!(!child.status.success(), "{point}");
        let bench = Bench::open(small(dir.path()), &dir.path().join("objects")).await;
        bench.check_lines("a", 0..20).await;
        bench.wait_for_releases(2).await;
        assert_eq!((bench.blocks("a").await, bench.blocks("quiet").await), ((0, 2), (0, 0)), "{point}");
        bench.check_quiet().await;
        bench.ingester.flush_now().await.unwrap();
        bench.check_quiet().await;
        bench.check_lines("a", 0..20).await;
        bench.ingester.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sealing_samples_alone_ends_their_refs() {
    let dir = tempfile::tempdir().unwrap();
    let bench = Bench::open(small(dir.path()), &dir.path().join("objects")).await;
    bench.write_quiet().await;
    let first = bench.write("heavy", 1, 0, 0..40).await.unwrap();
    bench.wait_for_releases(1).await;
    bench.write("heavy", 2, 1, 39..40).await.unwrap();
    let mut stale = WriteBatchBuilder::default();
    stale.sample(first.new_refs[0], 2, 1.0, 0);
    let header = BatchHeader {
        tenant: "heavy",
        write_id: 3,
        epoch: first.epoch,
        max_series: 0,
        ooo_window_ms: -1,
        now_ms: now_ms(),
    };
    let refused = bench.ingester.append(ShardId(0), stale.finish(&header)).await;
    assert!(matches!(refused, Err(ShardError::StaleEpoch { .. })), "{refused:?}");
    assert_eq!((bench.blocks("heavy").await, bench.blocks("quiet").await), ((1, 0), (0, 0)));
    bench.check_quiet().await;
    bench.ingester.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_that_cannot_flush_leaves_memory_and_flushes_to_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let objects = dir.path().join("objects");
    let bench = Bench::open(IngesterConfig { head_memory_max: 2 << 20, ..small(dir.path()) }, &objects).await;
    std::fs::create_dir_all(objects.join("tenants/a")).unwrap();
    std::fs::write(objects.join("tenants/a/logs"), "not a directory").unwrap();
    let mut t = 0;
    while bench.ingester.append(ShardId(0), large_batch(t)).await.is_ok() {
        t += 1;
        assert!(t < 210, "the head grew past its limit");
    }
    bench.write_quiet().await;
    for t in 0..10 {
        bench.write_lines("other", 4 << 64 | t as u128, t).await.unwrap();
    }
    bench.wait_for_releases(1).await;
    bench.check_lines("other", 0..10).await;
    bench.check_quiet().await;
    bench.ingester.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quiet_tenant_does_not_pin_the_wal_for_ever() {
    let dir = tempfile::tempdir().unwrap();
    let config = IngesterConfig { log_segment_bytes: 64 << 10, log_bytes_max: 1 << 20, ..small(dir.path()) };
    let bench = Bench::open(config, &dir.path().join("objects")).await;
    bench.write_quiet().await;
    for t in 0..60 {
        bench.ingester.append(ShardId(0), large_batch(t)).await.unwrap();
    }
    let group = bench.ingester.group(ShardId(0)).unwrap();
    until_async("a checkpoint", || group.metrics().checkpoint.is_some()).await;
    until_async("a short WAL", || bench.ingester.wal().stats().log_bytes <= 512 << 10).await;
    assert_eq!(bench.blocks("quiet").await, (1, 1));
    bench.check_quiet().await;
    bench.ingester.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_many_delta_totals_stop_only_deltas() {
    let dir = tempfile::tempdir().unwrap();
    let config =
        IngesterConfig { head_memory_max: 256 << 10, drop_grace: Duration::ZERO, ..small(dir.path()) };
    let bench = Bench::open(config, &dir.path().join("objects")).await;
    let deltas = |write_id| {
        let (mut batch, now_ms) = (WriteBatchBuilder::default(), now_ms());
        for id in 0..3000 {
            let labels = Labels::from_pairs([("__name__", format!("m{id}"))]).unwrap();
            let series = batch.new_series(labels.as_bytes(), 0);
            batch.delta(&DeltaView {
                series,
                t: now_ms,
                start: 0,
                id,
                value: DeltaValue::Float(1f64.to_bits()),
            });
        }
        batch.finish(&BatchHeader {
            tenant: "d",
            write_id,
            epoch: 0,
            max_series: 0,
            ooo_window_ms: -1,
            now_ms,
        })
    };
    bench.ingester.append(ShardId(0), deltas(1)).await.unwrap();
    bench.ingester.flush_now().await.unwrap();
    let error = bench.ingester.append(ShardId(0), deltas(2)).await.unwrap_err();
    assert!(error.to_string().contains("totals of delta series"), "{error}");
    bench.write_lines("quiet", 3, 0).await.unwrap();
    bench.ingester.shutdown().await;
}

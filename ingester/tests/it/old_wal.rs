//! A single process that starts on a WAL of format 1.

use std::sync::Arc;

use sextant_ingester::{ShardStateMachine, head::Command};
use sextant_proto::FormatVersion;
use sextant_replication::{Group, GroupId, GroupOptions, NodeId, StoreOptions, Wal};
use sextant_shard::ShardId;

use crate::support::{Bench, batch, config, tenant};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wal_leaves_its_old_format_before_its_first_new_entry() {
    let dir = tempfile::tempdir().unwrap();
    let (config, objects) = (config(&dir.path().join("data")), dir.path().join("objects"));
    let options = StoreOptions::new(config.data_dir.join("log"));
    let wal = Wal::open(StoreOptions { segment_bytes: config.log_segment_bytes, ..options }).unwrap();
    let machine = Arc::new(ShardStateMachine::default());
    let group = Group::open(&wal, GroupId(0), NodeId(1), machine, GroupOptions::default()).await.unwrap();
    // It was stopped between a seal and its flush.
    for entry in [Command::Begin(0).encode(), Command::write(&batch("a", 1, 1, 0..2)), Command::Seal.encode()]
    {
        group.propose_alone(entry).await.unwrap();
    }
    group.shutdown().await;
    wal.close().unwrap();
    drop((group, wal));

    let bench = Bench::open(config.clone(), &objects).await;
    bench.ingester.flush_now().await.unwrap();
    let format = bench.ingester.group(ShardId(0)).unwrap().state_machine().head().format();
    assert_eq!(format, FormatVersion::CURRENT);
    bench.write("a", 2, 2, 0..2).await.unwrap();
    bench.ingester.shutdown().await;

    let bench = Bench::open(config, &objects).await;
    bench.ingester.flush_now().await.unwrap();
    bench.check("a", 1..3, 0..2).await;
    assert!(bench.manifests.refresh(&tenant("a")).await.unwrap().covered_run(ShardId(0)).is_some());
    bench.ingester.shutdown().await;
}

//! A merge uploads a large line table in parts while it assembles it.

use std::{path::Path, process::Command, sync::Arc};

use object_store::ObjectStoreExt;
use sextant_shard::ShardId;
use sextant_storage::{BlockCache, LOGS, Manifests, ReadStats, open_store, paths, upload_block};
use sextant_storage_compaction::{Compaction, CompactionOptions, apply_job, plan};
use sextant_storage_logs::{LogBlockOptions, LogBlockReader, write_log_block};

use crate::{
    log_bounds::{made, word},
    logs::{Lines, all, expected},
    support::tenant,
};

const DIR: &str = "SEXTANT_LOG_UPLOAD_TEST_DIR";
const LINES: &str = "lines.parquet";

fn open(dir: &Path) -> Arc<Manifests> {
    let store = open_store(&format!("file://{}", dir.display()), &Default::default()).unwrap();
    Arc::new(Manifests::new(store, LOGS, Default::default()))
}

#[tokio::test]
#[ignore = "child process entry point"]
async fn child() {
    let manifests = open(Path::new(&std::env::var(DIR).expect("set by the parent")));
    let options = CompactionOptions { force: true, ..CompactionOptions::default() };
    let jobs = plan(&manifests.refresh(&tenant()).await.unwrap(), 0, &options);
    let compaction = Compaction::new(manifests.store().clone(), manifests);
    Box::pin(apply_job(&compaction, &tenant(), &jobs[0], &options)).await.unwrap();
}

fn run_child(dir: &Path, fault: Option<&str>) -> bool {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "log_uploads::child", "--ignored"]).env(DIR, dir);
    command.envs(fault.map(|fault| ("SEXTANT_FAULT", fault))).output().unwrap().status.success()
}

#[tokio::test]
async fn a_merge_that_dies_between_parts_loses_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (manifests, tenant) = (open(dir.path()), tenant());
    let store = manifests.store();
    // Random text of 24 MB compresses to three parts.
    let alphabet: String = ('a'..='z').chain('A'..='Z').chain('0'..='9').collect();
    let lines = made(1210, |_, r| word(r, &alphabet, 20_000));
    for (position, rows) in (1..).zip(lines.rows.chunks(1200)) {
        let part = Lines { streams: lines.streams.clone(), rows: rows.to_vec() };
        let files = write_log_block(&part, &LogBlockOptions::default()).unwrap().unwrap();
        upload_block(store, &tenant, &files).await.unwrap();
        let blocks = [files.meta];
        manifests.commit(&tenant, |m| m.with_flush(ShardId(0), position, &blocks)).await.unwrap();
    }
    let before = manifests.refresh(&tenant).await.unwrap();
    let staged = || std::fs::read_dir(dir.path().join("staging")).unwrap().count();

    // Only a killed process leaves its parts behind.
    let faults =
        [("upload.after_part=error", 0), ("compact.after_merge=abort", 0), ("upload.after_part=abort", 1)];
    for (fault, left) in faults {
        assert!(!run_child(dir.path(), Some(fault)), "{fault} was not reached");
        assert_eq!(manifests.refresh(&tenant).await.unwrap(), before, "{fault}");
        assert_eq!(staged(), left, "{fault}");
    }

    assert!(run_child(dir.path(), None));
    let after = manifests.refresh(&tenant).await.unwrap();
    let [meta] = &after.blocks[..] else { panic!("{:?}", after.blocks) };
    let stored = store.get(&paths::object(&tenant, LOGS, meta.id, LINES)).await.unwrap();
    let stored = stored.bytes().await.unwrap();
    let described = &meta.objects[LINES];
    assert_eq!((described.size, described.crc32c), (stored.len() as u64, crc32c::crc32c(&stored)));
    let (meta, cache, stats) = (Arc::new(meta.clone()), BlockCache::new(0), ReadStats::default());
    let block = LogBlockReader::open(store.clone(), &tenant, meta, &[], cache, &stats).await.unwrap();
    assert!(all(&block).await == expected(&lines));
}

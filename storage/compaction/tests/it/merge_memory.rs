//! Metric merges in the smallest merge pool produce the same rows and stay within the pool.

use std::{
    collections::BTreeSet,
    path::Path,
    process::{Command, Output},
    sync::Arc,
};

use object_store::ObjectStore;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::{Exemplar, Histogram, HistogramSample, Labels, SeriesBuf};
use sextant_runtime::memory::{MemoryPool, MemoryUse};
use sextant_storage::{BlockCache, METRICS, Manifest, Manifests, ReadStats, open_store, paths};
use sextant_storage_compaction::{Compaction, CompactionOptions, apply_job, plan};
use sextant_storage_metrics::{BlockReader, BlockSelect, BlockWriter};

use crate::{
    merging::{answer, flush, sets},
    support::{Row, Series, memory, plain, tenant},
};

const POOL_BYTES: usize = 64 << 20;
const DIR: &str = "SEXTANT_MERGE_TEST_DIR";
const DAY: i64 = 86_400_000;
const LATER: i64 = 100_000 * DAY;

pub fn manifests_in(store: Arc<dyn ObjectStore>) -> Arc<Manifests> {
    Arc::new(Manifests::new(store, METRICS, Default::default()))
}

fn open(dir: &Path) -> Arc<Manifests> {
    manifests_in(open_store(&format!("file://{}", dir.display()), &Default::default()).unwrap())
}

/// Runs jobs until none is left. Returns the manifest and the number of samples read.
pub async fn compact(
    manifests: &Arc<Manifests>,
    now_ms: i64,
    options: &CompactionOptions,
) -> (Arc<Manifest>, u64) {
    let pool = MemoryPool::new(MemoryUse::Merge, POOL_BYTES);
    let compaction = Compaction::new(manifests.store().clone(), manifests.clone()).with_memory(pool);
    let mut read = 0;
    for _ in 0..20 {
        let manifest = manifests.refresh(&tenant()).await.unwrap();
        let jobs = plan(&manifest, now_ms, options);
        if jobs.is_empty() {
            return (manifest, read);
        }
        for job in &jobs {
            read += Box::pin(apply_job(&compaction, &tenant(), job, options)).await.unwrap().samples_in;
        }
    }
    panic!("compaction does not end");
}

/// Series `i` with random values.
pub fn row(i: i64, times: impl IntoIterator<Item = i64>, rng: &mut StdRng) -> Row {
    let t: Vec<i64> = times.into_iter().collect();
    let (seed, range): (u64, u64) = (rng.random(), [100, 10_000, 1 << 20, 1 << 40][i as usize % 4]);
    let v = t
        .iter()
        .map(|t| (xxhash_rust::xxh3::xxh3_64_with_seed(&t.to_le_bytes(), seed) % range) as f64)
        .collect();
    let labels = Labels::from_pairs([("__name__", "m"), ("i", &format!("{i:08}"))]).unwrap();
    Row {
        labels,
        key: None,
        buf: SeriesBuf { t, v, ..SeriesBuf::default() },
        exemplars: vec![],
        metadata: None,
    }
}

async fn exemplars(store: &Arc<dyn ObjectStore>, manifest: &Manifest) -> BTreeSet<(Labels, i64, u64)> {
    let (mut all, stats) = (BTreeSet::new(), ReadStats::default());
    for meta in &manifest.blocks {
        let (meta, cache) = (Arc::new(meta.clone()), BlockCache::new(64 << 20));
        let reader = BlockReader::open(store.clone(), &tenant(), meta, &[], cache, &stats).await.unwrap();
        for series in reader.exemplars(&BlockSelect::new(vec![], i64::MIN, i64::MAX), &stats).await.unwrap() {
            all.extend(series.exemplars.iter().map(|e| (series.labels.clone(), e.t, e.v.to_bits())));
        }
    }
    all
}

fn status_bytes(field: &str) -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    status.split_once(field).unwrap().1.split_whitespace().next().unwrap().parse::<usize>().unwrap() << 10
}

#[tokio::test]
#[ignore = "child process entry point"]
async fn child() {
    let manifests = open(Path::new(&std::env::var(DIR).expect("set by the parent")));
    let before = status_bytes("RssAnon:");
    let (manifest, _) = compact(&manifests, LATER, &CompactionOptions::default()).await;
    let peak = status_bytes("VmHWM:").saturating_sub(status_bytes("RssFile:") + before);
    eprintln!("{} MiB at the peak, {} blocks", peak >> 20, manifest.blocks.len());
    assert!(peak <= POOL_BYTES);
}

#[test]
#[ignore = "child process entry point"]
fn writing_child() {
    const SERIES: usize = 200_000;
    let (mut rng, before) = (StdRng::seed_from_u64(1), status_bytes("RssAnon:"));
    let mut writer = BlockWriter::new(Default::default()).unwrap();
    for i in 0..SERIES {
        let (name, pod) = (format!("m{:03}", i / 1000), format!("{:03}", i % 1000));
        let labels = Labels::from_pairs([("__name__", &name), ("instance", &pod), ("pod", &pod)]).unwrap();
        let v = vec![rng.random_range(0..1000).into()];
        writer
            .push(&labels, None, &SeriesBuf { t: vec![DAY], v, ..SeriesBuf::default() }, vec![], None)
            .unwrap();
    }
    writer.finish().unwrap();
    let peak = status_bytes("VmHWM:").saturating_sub(status_bytes("RssFile:") + before);
    assert!(peak / SERIES < 120, "{} bytes per series", peak / SERIES);
}

#[test]
fn a_block_of_short_series_is_written_in_little_memory() {
    let mut child = Command::new(std::env::current_exe().unwrap());
    let output = child.args(["--exact", "merge_memory::writing_child", "--ignored"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

fn run_child(dir: &Path, fault: Option<&str>) -> Output {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "merge_memory::child", "--ignored", "--nocapture"]).env(DIR, dir);
    command.envs(fault.map(|fault| ("SEXTANT_FAULT", fault))).output().unwrap()
}

/// Flushes blocks of `make(block, series)`, compacts them in a child that first dies of each fault, and returns the block count.
async fn check(
    blocks: i64,
    series: i64,
    faults: &[&str],
    make: impl Fn(i64, i64, &mut StdRng) -> Row,
) -> usize {
    let (dir, mut rng) = (tempfile::tempdir().unwrap(), StdRng::seed_from_u64(1));
    let manifests = open(dir.path());
    let store = manifests.store();
    for b in 0..blocks {
        let rows = (0..series).map(|i| make(b, i, &mut rng)).collect();
        flush(store, &manifests, &Series { rows, families: vec![] }, b as u64 + 1).await;
    }
    let before = manifests.refresh(&tenant()).await.unwrap();
    for fault in faults {
        assert!(!run_child(dir.path(), Some(fault)).status.success(), "{fault} was not reached");
        assert_eq!(manifests.refresh(&tenant()).await.unwrap(), before);
    }
    let output = run_child(dir.path(), None);
    print!("{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success());
    let after = manifests.refresh(&tenant()).await.unwrap();
    assert!(after.blocks.iter().all(|b| b.level == 3));
    let (want, got) = (answer(store, &before).await.unwrap(), answer(store, &after).await.unwrap());
    assert_eq!(after.blocks.iter().map(|b| b.samples).sum::<u64>(), want.sample_count() as u64);
    assert!(
        (want.labels, want.offsets, want.t, want.v, want.start, want.h)
            == (got.labels, got.offsets, got.t, got.v, got.start, got.h)
    );
    assert!(exemplars(store, &before).await == exemplars(store, &after).await);
    after.blocks.len()
}

#[tokio::test]
async fn a_backlog() {
    assert!(check(30, 200, &[], |b, i, rng| row(i, b * 990..b * 990 + 1000, rng)).await <= 4);
}

#[tokio::test]
async fn a_crash_between_passes_changes_nothing() {
    let faults = ["compact.after_merge=abort@2", "compact.after_merge=error@3", "compact.after_upload=abort"];
    assert_eq!(check(20, 3, &faults, |b, i, rng| row(i, b..b + 10, rng)).await, 1);
}

fn with_exemplars(mut row: Row, step: usize) -> Row {
    let exemplar = |t: &i64| Exemplar { t: t - 1, v: 1.0, labels: row.labels.clone() };
    row.exemplars = row.buf.t.iter().step_by(step).map(exemplar).collect();
    row
}

#[tokio::test]
async fn many_series() {
    assert!(check(9, 12_000, &[], |b, i, rng| with_exemplars(row(i * 9 + b, 0..3, rng), 3)).await <= 8);
}

#[tokio::test]
async fn one_long_series() {
    check(4, 1, &[], |b, i, rng| with_exemplars(row(i, b * 299_000..b * 299_000 + 300_000, rng), 100)).await;
}

#[tokio::test]
async fn many_windows() {
    let make = |b, i, rng: &mut StdRng| row(i * 2 + b, (0..4000).map(|k| k * DAY / 100), rng);
    assert_eq!(check(2, 400, &[], make).await, 20);
}

#[tokio::test]
async fn own_timestamps_and_start_times() {
    let make = |b: i64, i, rng: &mut StdRng| {
        let mut row = row(i, (b * 1000..(b + 1) * 1000).map(|k| 1 + k * 15_000 + i), rng);
        if i % 8 == 0 {
            row.buf.start = row.buf.t.clone();
        }
        row
    };
    assert!(check(2, 1000, &[], make).await <= 4);
}

#[tokio::test]
async fn large_histograms() {
    let make = |b: i64, i, rng: &mut StdRng| {
        let h = |t| Histogram { positive_buckets: vec![t as f64; 160], ..Histogram::default() };
        let mut row = row(i, [], rng);
        row.buf.h = (b * 500..(b + 1) * 500).map(|t| HistogramSample { t, start: 0, h: h(t) }).collect();
        row
    };
    assert_eq!(check(3, 20, &[], make).await, 1);
}

#[tokio::test]
async fn several_passes_keep_the_last_write_and_leave_no_temporary_block() {
    let (store, mut position) = (memory(), 1..);
    let manifests = manifests_in(store.clone());
    for set in [1, 2, 1].into_iter().flat_map(sets) {
        flush(&store, &manifests, &set, position.next().unwrap()).await;
    }
    let before = manifests.refresh(&tenant()).await.unwrap();
    let options = CompactionOptions { block_series_max: 50, ..CompactionOptions::default() };
    let (after, _) = compact(&manifests, LATER, &options).await;
    assert!(plain(&answer(&store, &before).await.unwrap()) == plain(&answer(&store, &after).await.unwrap()));
    assert!(exemplars(&store, &before).await == exemplars(&store, &after).await);
    let stored = store.list_with_delimiter(Some(&paths::blocks(&tenant(), METRICS))).await.unwrap();
    assert_eq!(stored.common_prefixes.len(), after.blocks.len() + before.blocks.len());
}

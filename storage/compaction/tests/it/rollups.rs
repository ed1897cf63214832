//! The life of rollups: added to raw blocks, outliving them, merged, deleted from, and interrupted at every step.

use std::{collections::BTreeMap, process::Command, sync::Arc};

use futures::TryStreamExt;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_limits::{LimitDuration, TenantLimits};
use sextant_model::{
    Histogram, HistogramSample, Labels, MatchOp, Matcher, SeriesBuf, is_stale_nan, stale_nan,
};
use sextant_storage::{
    BlockCache, BlockMeta, Manifest, ManifestOptions, Manifests, ReadStats, Resolution, StorageError,
    StoreOptions, open_store, paths,
};
use sextant_storage_compaction::{
    Compaction, CompactionOptions, RollupRetention, apply_job, apply_rollup_job, clean_tenant,
    next_rollup_work, plan, plan_rollups,
};
use sextant_storage_metrics::{BlockReader, BlockSelect, SampleRun, fill_omitted, merge_series_sets};

use crate::{
    deletions::tombstone,
    merging::flush,
    parts::Limited,
    support::{Row, Series, memory, tenant},
};

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// The periods of the raw samples and of each rollup, in days.
fn retention(days: [u64; 3]) -> RollupRetention {
    let [retention, rollup_5m_retention, rollup_1h_retention] =
        days.map(|d| LimitDuration::from_secs(d * 86_400));
    RollupRetention::of(&TenantLimits {
        retention,
        rollup_5m_retention,
        rollup_1h_retention,
        ..TenantLimits::default()
    })
}

/// A counter, a gauge, deltas and a histogram, with resets, gaps, staleness markers and NaN.
fn series(seed: u64, from: i64, to: i64, interval: i64) -> Series {
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut row = |name: &str| {
        let (mut buf, mut total, mut t) = (SeriesBuf::default(), 0.0, from);
        while t < to {
            total = if rng.random_bool(0.01) { 0.0 } else { total } + f64::from(rng.random_range(0..9));
            let odd = [stale_nan(), f64::NAN].get(rng.random_range(0..600)).copied();
            if name == "histogram" {
                let h = Histogram { count: total, zero_count: total, sum: total, ..Histogram::default() };
                buf.h.push(HistogramSample { t, start: 0, h });
            } else {
                buf.t.push(t);
                buf.v.push(odd.unwrap_or(if name == "x_total" {
                    total
                } else {
                    f64::from(rng.random_range(0..999)) / 10.0
                }));
                buf.start.extend((name == "deltas" && t < from + HOUR).then_some(t - interval));
            }
            t += if rng.random_bool(0.002) { 20 * MINUTE } else { interval + rng.random_range(0..3) };
        }
        buf.start.resize(if buf.start.is_empty() { 0 } else { buf.t.len() }, 0);
        let labels = Labels::from_pairs([("__name__", name)]).unwrap();
        Row { labels, key: None, buf, exemplars: Vec::new(), metadata: None }
    };
    Series { rows: ["deltas", "gauge", "histogram", "x_total"].map(&mut row).into(), families: Vec::new() }
}

fn manifests() -> Arc<Manifests> {
    Arc::new(Manifests::new(memory(), "metrics", ManifestOptions::default()))
}

/// Runs jobs as a compactor does.
async fn compact(
    manifests: &Arc<Manifests>,
    now: i64,
    retention: RollupRetention,
    force: bool,
) -> Arc<Manifest> {
    let options = retention.limit(CompactionOptions {
        force,
        tombstone_delay_ms: i64::MIN,
        ..CompactionOptions::default()
    });
    let compaction = Compaction::new(manifests.store().clone(), manifests.clone());
    for _ in 0..100 {
        let manifest = manifests.refresh(&tenant()).await.unwrap();
        if let Some(job) = plan(&manifest, now, &options).first() {
            apply_job(&compaction, &tenant(), job, &options).await.unwrap();
        } else if let Some(job) = plan_rollups(&manifest, now, &options, retention).first() {
            apply_rollup_job(&compaction, &tenant(), job, &options).await.unwrap();
        } else {
            return manifest;
        }
    }
    panic!("compaction does not end");
}

/// Reads blocks as a query does, with estimates for what they omit.
async fn read(manifests: &Manifests, blocks: &[BlockMeta]) -> Vec<(Labels, SeriesBuf)> {
    let (manifest, stats) = (manifests.refresh(&tenant()).await.unwrap(), ReadStats::default());
    let (mut sets, mut runs, cache) =
        (Vec::new(), BTreeMap::<Labels, Vec<SampleRun>>::new(), BlockCache::new(1 << 20));
    for meta in blocks {
        let (store, tombstones) = (manifests.store().clone(), manifest.tombstones_of(meta));
        let reader =
            BlockReader::open(store, &tenant(), Arc::new(meta.clone()), &tombstones, cache.clone(), &stats)
                .await;
        let found =
            reader.unwrap().selection(BlockSelect::new(vec![], i64::MIN, i64::MAX), &stats).await.unwrap();
        sets.push((meta.priority(), found.read(0..found.len(), &stats).await.unwrap()));
        for (i, own) in found.runs(0..found.len(), &stats).await.unwrap().into_iter().enumerate() {
            runs.entry(found.labels(i).clone()).or_default().extend(own);
        }
    }
    let set = merge_series_sets(sets);
    let filled = |(i, labels): (usize, &Labels)| {
        let ((t, v), runs) = (set.floats(i), runs.get_mut(labels).unwrap());
        let mut buf = SeriesBuf {
            t: t.to_vec(),
            v: v.to_vec(),
            start: set.starts(i).to_vec(),
            h: set.histograms(i).to_vec(),
        };
        runs.sort_by_key(SampleRun::first);
        fill_omitted(labels, &mut buf, runs);
        (labels.clone(), buf)
    };
    set.labels.iter().enumerate().map(filled).collect()
}

/// For each series and hour: the count, first, last, minimum, maximum, sum, and for counters the values before resets.
fn summary<'a>(
    all: impl Iterator<Item = (&'a Labels, &'a SeriesBuf)>,
    from: i64,
) -> BTreeMap<(String, i64), String> {
    let mut out = BTreeMap::new();
    for (labels, buf) in all {
        let name = labels.metric_name();
        let floats = buf.t.iter().copied().zip(buf.v.iter().copied());
        let samples: Vec<(i64, f64)> =
            floats.chain(buf.h.iter().map(|h| (h.t, h.h.count))).filter(|s| s.0 > from).collect();
        assert!(samples.is_sorted_by(|a, b| a.0 < b.0), "{name}");
        for hour in samples.chunk_by(|a, b| (a.0 - 1) / HOUR == (b.0 - 1) / HOUR) {
            let values = || hour.iter().map(|s| s.1).filter(|v| !v.is_nan());
            let extremes = (values().fold(f64::MAX, f64::min), values().fold(f64::MIN, f64::max));
            let sum = if name == "histogram" { 0.0 } else { values().sum::<f64>() };
            let resets =
                hour.windows(2).filter(|p| p[1].1 < p[0].1 && ["x_total", "histogram"].contains(&name));
            let (resets, stale): (Vec<_>, Vec<_>) =
                (resets.collect(), hour.iter().filter(|s| is_stale_nan(s.1)).map(|s| s.0).collect());
            let text = format!(
                "{} {:?} {:?} {extremes:?} {sum:.3} {resets:?} {stale:?}",
                hour.len(),
                hour[0],
                hour.last()
            );
            out.insert((name.to_owned(), (hour[0].0 - 1) / HOUR), text);
        }
    }
    out
}

async fn assert_summarizes(manifests: &Manifests, blocks: &[BlockMeta], want: &Series, from: i64) {
    let got = read(manifests, blocks).await;
    let got = summary(got.iter().map(|(labels, buf)| (labels, buf)), from);
    let want = summary(want.rows.iter().map(|row| (&row.labels, &row.buf)), from);
    assert!(!want.is_empty() && got.keys().eq(want.keys()));
    want.iter().for_each(|(key, want)| assert_eq!(&got[key], want, "{key:?}"));
}

fn tiers(manifest: &Manifest) -> Vec<Option<Resolution>> {
    let mut blocks: Vec<_> = manifest.blocks.iter().collect();
    blocks.sort_by_key(|b| b.min_t);
    blocks.iter().map(|b| b.downsampled_to()).collect()
}

#[tokio::test]
async fn a_raw_block_gets_the_rollups_that_are_worth_storing() {
    for (interval, want) in
        [(10_000, &Resolution::ALL[..]), (2 * MINUTE, &[Resolution::OneHour]), (30 * MINUTE, &[])]
    {
        let (manifests, all) =
            (manifests(), series(1, 0, (3 * HOUR).max(interval * 80).min(2 * DAY), interval));
        let block = flush(manifests.store(), &manifests, &all, 1).await;
        let (options, forever) = (CompactionOptions::default(), retention([0; 3]));
        if interval < MINUTE {
            let before = compact(&manifests, DAY, forever, false).await;
            assert_eq!(before.blocks, std::slice::from_ref(&block), "the window is open");
            assert_eq!(
                next_rollup_work(&before, DAY, &options, forever),
                Some(2 * DAY - 1 + options.settle_ms)
            );
        }
        let after = compact(&manifests, 3 * DAY, forever, false).await;
        assert_eq!(
            (after.blocks[0].rollups().collect::<Vec<_>>(), tiers(&after)),
            (want.to_vec(), vec![None])
        );
        assert_eq!(next_rollup_work(&after, 3 * DAY, &options, forever), None);
        assert_summarizes(&manifests, &after.blocks, &all, -1).await;
        for rollup in want.iter().map(|r| after.blocks[0].only_rollup(*r).unwrap()) {
            let counts: Vec<usize> =
                read(&manifests, &[rollup]).await.iter().map(|(_, buf)| buf.len()).collect();
            assert_eq!(counts, all.rows.iter().map(|row| row.buf.len()).collect::<Vec<_>>());
        }
        let shorter = compact(&manifests, 9 * DAY, retention([0, 2, 0]), false).await;
        let coarse = want.iter().copied().filter(|r| *r == Resolution::OneHour);
        assert!(shorter.blocks[0].rollups().eq(coarse), "{interval}");
        assert_summarizes(&manifests, &shorter.blocks, &all, -1).await;
        assert_eq!(compact(&manifests, 9 * DAY, retention([2, 0, 0]), false).await.blocks, []);
    }
}

#[tokio::test]
async fn each_tier_expires_in_turn_and_nothing_is_lost_between_them() {
    let (fine, coarse) = (Some(Resolution::FiveMinutes), Some(Resolution::OneHour));
    for seed in 0..3 {
        // Crosses the end of a window of downsampled blocks.
        let (manifests, from) = (manifests(), 32 * DAY - 4 * HOUR);
        let all = series(seed, from, from + 9 * HOUR, 30_000);
        flush(manifests.store(), &manifests, &all, 1).await;
        let steps = [
            (DAY + 100 * MINUTE + 7, vec![fine, None, None]),
            (DAY + 6 * HOUR + 7, vec![fine, fine, None]),
            (2 * DAY + 150 * MINUTE, vec![coarse, fine, fine]),
            (2 * DAY + 12 * HOUR, vec![coarse, coarse]),
            (3 * DAY + 5 * HOUR + 1, vec![coarse]),
        ];
        for (age, want) in steps {
            let manifest = compact(&manifests, from + age, retention([1, 2, 3]), true).await;
            assert_eq!(tiers(&manifest), want, "{age}");
            assert_summarizes(&manifests, &manifest.blocks, &all, from + (age - 3 * DAY - 1).max(-1)).await;
        }
        assert_eq!(compact(&manifests, from + 4 * DAY, retention([1, 2, 3]), false).await.blocks, []);
    }
}

#[tokio::test]
async fn samples_that_are_sent_again_count_once() {
    let (manifests, all, kept) = (manifests(), series(4, 0, 4 * HOUR, 30_000), retention([1, 0, 900]));
    flush(manifests.store(), &manifests, &all, 1).await;
    compact(&manifests, 90 * DAY, kept, false).await;
    flush(manifests.store(), &manifests, &all, 2).await;
    assert_summarizes(&manifests, &manifests.refresh(&tenant()).await.unwrap().blocks, &all, -1).await;
    let merged = compact(&manifests, 90 * DAY, kept, false).await;
    assert_eq!(tiers(&merged), [Some(Resolution::OneHour)]);
    assert_summarizes(&manifests, &merged.blocks, &all, -1).await;
}

#[tokio::test]
async fn a_deletion_removes_kept_and_omitted_samples() {
    let (manifests, all, kept) = (manifests(), series(5, 0, 4 * HOUR, 30_000), retention([1, 0, 900]));
    flush(manifests.store(), &manifests, &all, 1).await;
    let before = compact(&manifests, 90 * DAY, kept, false).await;
    let name = |name| vec![vec![Matcher::new("__name__", MatchOp::Equal, name).unwrap()]];
    let delete = async |name, range| {
        let deletion = tombstone(name, range, &[(0, 1)]);
        manifests.commit(&tenant(), |m| m.with_tombstone(&deletion)).await.unwrap()
    };
    delete(name("other"), (0, DAY)).await;
    assert_eq!(compact(&manifests, 90 * DAY, kept, false).await.blocks[0].id, before.blocks[0].id);
    delete(name("gauge"), (0, DAY)).await;
    let range = (70 * MINUTE, 80 * MINUTE);
    let hidden = delete(name("x_total"), range).await;
    let want = read(&manifests, &hidden.blocks).await;
    let names: Vec<&str> = want.iter().map(|(labels, _)| labels.metric_name()).collect();
    assert_eq!(names, ["deltas", "histogram", "x_total"]);
    let within = |t: &[i64], (from, to): (i64, i64)| t.iter().filter(|t| (from..=to).contains(*t)).count();
    assert_eq!(within(&want[2].1.t, range), 0);
    assert_eq!(within(&want[2].1.t, (2 * HOUR + 1, DAY)), within(&all.rows[3].buf.t, (2 * HOUR + 1, DAY)));
    let rewritten = compact(&manifests, 90 * DAY, kept, false).await;
    assert!(rewritten.without_done_tombstones(0).tombstones.is_empty() && rewritten.blocks[0].series == 3);
    assert_eq!(read(&manifests, &rewritten.blocks).await[2].1.t, want[2].1.t);
}

#[tokio::test]
async fn of_two_compactors_one_adds_the_rollups() {
    let (manifests, forever, options) = (manifests(), retention([0; 3]), CompactionOptions::default());
    flush(manifests.store(), &manifests, &series(6, 0, 3 * HOUR, 30_000), 1).await;
    let job =
        plan_rollups(&manifests.refresh(&tenant()).await.unwrap(), 9 * DAY, &options, forever).remove(0);
    let (compaction, tenant) = (Compaction::new(manifests.store().clone(), manifests.clone()), tenant());
    let run = || apply_rollup_job(&compaction, &tenant, &job, &options);
    let results = tokio::join!(run(), run());
    let is_one = matches!(
        results,
        (Ok(()), Err(StorageError::Stale { .. })) | (Err(StorageError::Stale { .. }), Ok(()))
    );
    assert!(is_one, "{results:?}");
    let block = manifests.refresh(&tenant).await.unwrap().blocks[0].clone();
    assert_eq!(read(&manifests, &[block.only_rollup(Resolution::OneHour).unwrap()]).await.len(), 4);
}

#[tokio::test]
async fn a_query_fetches_the_runs_once_without_a_cache() {
    let (manifests, stats) = (manifests(), ReadStats::default());
    flush(manifests.store(), &manifests, &series(8, 0, 3 * HOUR, 30_000), 1).await;
    let meta = Arc::new(compact(&manifests, 90 * DAY, retention([1, 0, 900]), false).await.blocks[0].clone());
    let (store, all) = (manifests.store().clone(), BlockSelect::new(vec![], i64::MIN, i64::MAX));
    let reader = BlockReader::open(store, &tenant(), meta, &[], BlockCache::new(1), &stats).await.unwrap();
    let memory = Arc::new(Limited { limit: usize::MAX / 2, used: 0.into() });
    let found = reader.selection(all, &stats).await.unwrap().within(memory);
    let before = stats.snapshot().requests;
    for i in 0..4 {
        assert!(!found.runs(i..i + 1, &stats).await.unwrap()[0].is_empty());
    }
    assert!(stats.snapshot().requests <= before + 1);
}

const DIR: &str = "SEXTANT_STORAGE_TEST_DIR";

fn on_disk(dir: &str) -> Arc<Manifests> {
    let store = open_store(&format!("file://{dir}"), &StoreOptions::default()).unwrap();
    Arc::new(Manifests::new(store, "metrics", ManifestOptions::default()))
}

/// Downsamples the first hour, and adds rollups to the rest.
async fn pass(manifests: &Arc<Manifests>) -> Arc<Manifest> {
    compact(manifests, 3 * DAY + HOUR, retention([3, 0, 900]), true).await
}

#[tokio::test]
#[ignore = "child process entry point"]
async fn child() {
    pass(&on_disk(&std::env::var(DIR).expect("started by the parent test"))).await;
}

#[tokio::test]
async fn a_compactor_may_die_at_any_step() {
    let all = series(7, 0, 4 * HOUR, 30_000);
    let points = ["rollup.after_upload=abort", "rollup.after_manifest=abort", "store.put=abort@9"];
    for fault in points.into_iter().chain(["rollup.after_upload=abort@2", "rollup.after_manifest=abort@2"]) {
        let dir = tempfile::tempdir().unwrap();
        let (path, manifests) = (dir.path().to_str().unwrap(), on_disk(dir.path().to_str().unwrap()));
        flush(manifests.store(), &manifests, &all, 1).await;
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "rollups::child", "--ignored"]).env(DIR, path).env("SEXTANT_FAULT", fault);
        assert!(!command.output().unwrap().status.success(), "{fault} was not reached");
        assert_summarizes(&manifests, &manifests.refresh(&tenant()).await.unwrap().blocks, &all, -1).await;
        let manifest = pass(&manifests).await;
        assert_eq!(tiers(&manifest), [Some(Resolution::OneHour), None], "{fault}");
        assert_summarizes(&manifests, &manifest.blocks, &all, -1).await;
        let compaction = Compaction::new(manifests.store().clone(), manifests.clone());
        clean_tenant(&compaction, &tenant(), i64::MAX / 2, &CompactionOptions::default()).await.unwrap();
        let stored: Vec<_> =
            manifests.store().list(Some(&paths::blocks(&tenant(), "metrics"))).try_collect().await.unwrap();
        assert_eq!(
            stored.len(),
            manifest.blocks.iter().map(|b| b.objects.len()).sum::<usize>(),
            "{fault}: left over"
        );
    }
}

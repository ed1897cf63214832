//! Windows of 8 and 32 days: who gets them, and what they cost.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::SeriesSet;
use sextant_storage::{BlockId, BlockMeta, Manifest};
use sextant_storage_compaction::{Compaction, CompactionOptions, JobKind, apply_job, plan};
use sextant_storage_metrics::merge_series_sets;

use crate::{
    merge_memory::{compact, manifests_in, row},
    merging::{answer, flush, manifest, meta},
    support::{Series, memory, plain, tenant},
};

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;

fn options() -> CompactionOptions {
    CompactionOptions::default().with_long_windows()
}

/// Applies the jobs to the manifest alone, as if samples were evenly spread. Returns the samples written.
fn simulate(m: &mut Manifest, now_ms: i64, options: &CompactionOptions) -> u64 {
    let mut written = 0;
    while let Some(job) = plan(m, now_ms, options).pop() {
        let inputs: Vec<_> = m.blocks.extract_if(.., |b| job.inputs.contains(&b.id)).collect();
        let (level, width, cutoff) = match job.kind {
            JobKind::Expire => continue,
            JobKind::Merge { level, window_ms, cutoff_ms } => (level, window_ms, cutoff_ms),
            JobKind::Layout { .. } => panic!("only log blocks are laid out"),
            JobKind::Rewrite { cutoff_ms } => (inputs[0].level, 2 * DAY, cutoff_ms),
        };
        let mut outputs = BTreeMap::<i64, BlockMeta>::new();
        for b in &inputs {
            let first = b.min_t.max(cutoff.unwrap_or(0));
            for w in first / width..=b.max_t / width {
                let (min_t, max_t) = (first.max(w * width), b.max_t.min((w + 1) * width - 1));
                let samples =
                    (b.samples as f64 * (max_t - min_t + 1) as f64 / (b.max_t - b.min_t + 1) as f64) as u64;
                let empty =
                    BlockMeta { id: BlockId::generate(), level, min_t, max_t, samples: 0, ..b.clone() };
                let o = outputs.entry(w).or_insert(empty);
                (o.min_t, o.max_t, o.seq) = (o.min_t.min(min_t), o.max_t.max(max_t), o.seq.max(b.seq));
                o.samples += samples;
                written += samples;
            }
        }
        m.blocks.extend(outputs.into_values());
    }
    written
}

/// Flushes every 12 hours for 400 days. Returns the largest level, the final blocks and the rewrites of a sample.
fn years(series: u64, samples: u64, retention_days: Option<i64>) -> (u8, usize, u64) {
    let options = CompactionOptions { retention_ms: retention_days.map(|days| days * DAY), ..options() };
    let (mut m, mut written) = (manifest(&[]), 0);
    for n in 1..=800 {
        m.blocks.push(BlockMeta { series, ..meta(2, (n, n), (n as i64 * 12 - 12, n as i64 * 12), samples) });
        written += simulate(&mut m, n as i64 * 12 * HOUR, &options);
    }
    (m.blocks.iter().map(|b| b.level).max().unwrap(), m.blocks.len(), written.div_ceil(800 * samples))
}

#[test]
fn size_and_retention_bound_the_windows() {
    assert_eq!(years(1000, 1_000_000, None), (5, 20, 3));
    assert_eq!(years(1000, 10_000_000, None).0, 4, "32 days exceed a block");
    assert_eq!(years(1000, 50_000_000, None), (3, 203, 1));
    assert_eq!(years(1_500_000, 1_000_000, None).0, 3, "too many series");
    assert_eq!(years(1000, 1_000_000, Some(30)).0, 3);
    let (level, _, rewrites) = years(1000, 1_000_000, Some(90));
    assert_eq!((level, rewrites), (4, 3), "48 hours, 8 days, and once when it expires");
}

#[test]
fn late_samples_do_not_rewrite_a_long_window() {
    let mut m = manifest(&[meta(5, (1, 1), (0, 32 * 24), 100_000_000)]);
    let mut written = 0;
    for n in 2..100 {
        m.blocks.push(meta(0, (n, n), (5, 6), 1000));
        written += simulate(&mut m, 100 * DAY, &options());
    }
    assert!(written < 1_000_000 && m.blocks.len() < 10, "{written}, {}", m.blocks.len());
}

#[test]
fn a_hundred_thousand_blocks_are_planned() {
    const BLOCKS: u64 = 100_000;
    // One window for all, and a chain of windows in which each block overlaps the next.
    let shapes: [fn(i64) -> (i64, i64); 2] = [|_| (0, 1), |n| (n, n + 2)];
    for (shape, signal) in shapes.into_iter().flat_map(|shape| [(shape, "metrics"), (shape, "logs")]) {
        let blocks = (0..BLOCKS).map(|n| meta(0, (n + 1, n + 1), shape(n as i64), 1000));
        let mut m = Manifest { blocks: blocks.collect(), signal: signal.to_owned(), ..manifest(&[]) };
        m.blocks.sort_by_key(|b| b.id);
        let jobs = plan(&m, i64::MAX / 2, &options());
        let mut inputs: Vec<_> = jobs.iter().flat_map(|job| &job.inputs).collect();
        let count = inputs.len();
        inputs.sort();
        inputs.dedup();
        assert!(count >= 2048 && count == inputs.len(), "{signal}: {count}");
    }
}

#[tokio::test]
async fn a_backfill_of_a_year_is_written_about_once() {
    let (now, rng) = (BlockId::generate().created_ms(), &mut StdRng::seed_from_u64(1));
    // Irregular, so that offsets within a window exceed 32 bits.
    let times: Vec<i64> =
        (0..365 * 4).rev().map(|k| now - k * 6 * HOUR - rng.random_range(0..HOUR)).collect();
    for (shards, flushes) in [(1, 1), (3, 1), (3, 7), (1, 60)] {
        let (manifests, mut position) = (manifests_in(memory()), 1..);
        for part in times.chunks(times.len().div_ceil(flushes)) {
            for shard in 0..shards {
                let series = Series { rows: vec![row(shard, part.iter().copied(), rng)], families: vec![] };
                flush(manifests.store(), &manifests, &series, position.next().unwrap()).await;
            }
        }
        let before = manifests.refresh(&tenant()).await.unwrap();
        let (after, read) = compact(&manifests, now, &CompactionOptions { force: true, ..options() }).await;
        let (want, got) = (answer(manifests.store(), &before).await, answer(manifests.store(), &after).await);
        assert!(plain(&want.unwrap()) == plain(&got.unwrap()));
        let long = after.blocks.iter().filter(|b| b.level == 5).count();
        let (all, rewrites) = (after.blocks.len(), read as f64 / (shards as f64 * times.len() as f64));
        assert!(
            (11..=12).contains(&long) && all <= 26 && rewrites < 1.3,
            "{shards}, {flushes}: {long} of {all}, {rewrites}"
        );
    }
}

#[tokio::test]
async fn the_smallest_pool_can_rewrite_what_a_large_one_merged() {
    let (manifests, rng) = (manifests_in(memory()), &mut StdRng::seed_from_u64(1));
    let series = Series { rows: vec![row(0, (0..1_000_000).map(|k| k * 2000), rng)], families: vec![] };
    flush(manifests.store(), &manifests, &series, 1).await;
    let job = plan(&manifests.refresh(&tenant()).await.unwrap(), 100 * DAY, &options()).remove(0);
    let unlimited = Compaction::new(manifests.store().clone(), manifests.clone());
    let merged = apply_job(&unlimited, &tenant(), &job, &options()).await.unwrap();
    assert!(merged.outputs.iter().all(|b| b.level == 5));
    let expiring = CompactionOptions { retention_ms: Some(96 * DAY), ..options() };
    let (after, _) = compact(&manifests, 100 * DAY, &expiring).await;
    assert_eq!(after.blocks.iter().map(|b| b.samples).sum::<u64>(), 1_000_000 - 4 * DAY as u64 / 2000);
}

#[tokio::test]
async fn the_last_write_wins_across_long_windows() {
    let now = BlockId::generate().created_ms();
    for seed in 0..6 {
        let (manifests, rng) = (manifests_in(memory()), &mut StdRng::seed_from_u64(seed));
        let mut want = SeriesSet::new();
        for n in 1..=15 {
            let days = [-100, -70, -69, -40, -20, -9, -3, 0, 100];
            let mut times: Vec<i64> =
                (0..3).map(|_| now + days[rng.random_range(0..days.len())] * DAY).collect();
            times.sort_unstable();
            times.dedup();
            let series = Series { rows: vec![row(rng.random_range(0..2), times, rng)], families: vec![] };
            flush(manifests.store(), &manifests, &series, n).await;
            want = merge_series_sets(vec![(0, want), (1, series.select(&[], i64::MIN, i64::MAX))]);
            if n % (seed % 3 + 1) == 0 {
                let options = CompactionOptions {
                    force: rng.random(),
                    block_samples_max: rng.random_range(2..40),
                    job_samples_max: rng.random_range(6..40),
                    ..options()
                };
                let (manifest, _) = compact(&manifests, now + n as i64 * 3 * DAY, &options).await;
                let got = answer(manifests.store(), &manifest).await.unwrap();
                assert_eq!(plain(&got), plain(&want), "seed {seed}");
            }
        }
    }
}

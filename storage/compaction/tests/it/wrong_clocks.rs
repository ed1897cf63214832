//! Samples from skewed clocks do not affect the compaction or retention of other samples.

use std::collections::BTreeSet;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::SeriesSet;
use sextant_storage::BlockId;
use sextant_storage_compaction::CompactionOptions;
use sextant_storage_metrics::merge_series_sets;

use crate::{
    merge_memory::{compact, manifests_in, row},
    merging::{answer, flush},
    support::{Series, memory, plain, tenant},
};

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;

fn now() -> i64 {
    BlockId::generate().created_ms()
}

#[tokio::test]
async fn one_newer_sample_does_not_keep_expired_ones() {
    let (now, rng) = (now(), &mut StdRng::seed_from_u64(1));
    for kept in [now - 6 * DAY, now, now + 3650 * DAY, i64::MAX] {
        let manifests = manifests_in(memory());
        let rows = vec![row(0, (0..1000).map(|k| now - 8 * DAY + k).chain([kept]), rng)];
        flush(manifests.store(), &manifests, &Series { rows, families: vec![] }, 1).await;
        let options = CompactionOptions { retention_ms: Some(7 * DAY), ..CompactionOptions::default() };
        let (manifest, _) = compact(&manifests, now, &options).await;
        assert_eq!(answer(manifests.store(), &manifest).await.unwrap().t, [kept]);
    }
}

#[tokio::test]
async fn a_barely_expired_block_is_rewritten_only_on_request() {
    let manifests = manifests_in(memory());
    let rows = vec![row(0, (0..48).map(|h| h * HOUR), &mut StdRng::seed_from_u64(1))];
    flush(manifests.store(), &manifests, &Series { rows, families: vec![] }, 1).await;
    for (force, samples) in [(false, 48), (true, 46)] {
        let options =
            CompactionOptions { retention_ms: Some(7 * DAY), force, ..CompactionOptions::default() };
        assert_eq!(compact(&manifests, 7 * DAY + 2 * HOUR, &options).await.0.blocks[0].samples, samples);
    }
}

#[tokio::test]
async fn a_steady_wrong_clock_costs_one_rewrite_and_a_few_blocks() {
    const FLUSHES: i64 = 24;
    let (now, rng) = (now(), &mut StdRng::seed_from_u64(1));
    let start = now - now % (2 * HOUR);
    for clocks in [&[0][..], &[now + 3650 * DAY], &[i64::MIN, now - 5 * DAY, i64::MAX - FLUSHES]] {
        let (manifests, mut read) = (manifests_in(memory()), 0);
        for n in 0..FLUSHES {
            let rows = vec![
                row(0, (0..1000).map(|k| start + n * 1000 + k), rng),
                row(1, clocks.iter().map(|t| t + n), rng),
            ];
            flush(manifests.store(), &manifests, &Series { rows, families: vec![] }, n as u64 + 1).await;
            read += compact(&manifests, now, &CompactionOptions::default()).await.1;
        }
        let blocks = &manifests.refresh(&tenant()).await.unwrap().blocks;
        let (current, others): (Vec<_>, Vec<_>) =
            blocks.iter().partition(|b| b.overlaps(start, start + HOUR));
        assert_eq!(
            current.iter().map(|b| (b.level, b.samples)).collect::<Vec<_>>(),
            [(1, 24_000)],
            "{clocks:?}"
        );
        assert_eq!(others.iter().map(|b| b.samples as usize).sum::<usize>(), FLUSHES as usize * clocks.len());
        // Each block of a trickle is over twice the size of the next. Without the wrong clock, 48,000 samples are read.
        assert!(
            others.len() <= 4 * clocks.len() && read < 75_000,
            "{clocks:?}: {} blocks, {read}",
            others.len()
        );
    }
}

#[tokio::test]
async fn scattered_timestamps_do_not_widen_the_windows_of_others() {
    let (manifests, rng) = (manifests_in(memory()), &mut StdRng::seed_from_u64(1));
    for n in 0..2 {
        let rows = vec![
            row(0, (0..6000).map(|k| k * DAY / 1000 + n), rng),
            row(1, (1..200).map(|k| k * 10 * DAY), rng),
        ];
        flush(manifests.store(), &manifests, &Series { rows, families: vec![] }, n as u64 + 1).await;
    }
    let (manifest, _) = compact(&manifests, now(), &CompactionOptions::default()).await;
    assert_eq!(manifest.blocks.iter().filter(|b| b.samples == 4000).count(), 3);
    assert!(manifest.blocks.len() <= 6, "{}", manifest.blocks.len());
}

#[tokio::test]
async fn the_last_write_wins_under_any_schedule() {
    let now = now();
    for seed in 0..6 {
        let (manifests, rng) = (manifests_in(memory()), &mut StdRng::seed_from_u64(seed));
        let mut want = SeriesSet::new();
        for n in 1..=20 {
            let hours = [-2400, -50, -13, -3, -2, 0, 1, 9, 2400];
            let times: BTreeSet<i64> =
                (0..2).map(|_| now + hours[rng.random_range(0..hours.len())] * HOUR).collect();
            let series = Series {
                rows: (rng.random_range(0..2)..2).map(|i| row(i, times.clone(), rng)).collect(),
                families: vec![],
            };
            flush(manifests.store(), &manifests, &series, n).await;
            want = merge_series_sets(vec![(0, want), (1, series.select(&[], i64::MIN, i64::MAX))]);
            if n % (seed % 3 + 2) == 0 {
                let options = CompactionOptions {
                    force: rng.random(),
                    block_series_max: rng.random_range(1..3),
                    job_samples_max: rng.random_range(4..40),
                    ..CompactionOptions::default()
                };
                let (manifest, _) = compact(&manifests, now + n as i64 * HOUR, &options).await;
                assert_eq!(
                    plain(&answer(manifests.store(), &manifest).await.unwrap()),
                    plain(&want),
                    "seed {seed}"
                );
            }
        }
    }
}

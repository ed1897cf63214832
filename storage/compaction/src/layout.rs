//! Plans the one merge that lays out the lines of a window by place (ADR 53).
//!
//! A flush divides its rows by place, but a quiet place is still in a row group of every flush. This merge brings them together.
//! If they outgrow a block, each output gets a range of the places. The merges of `lines` run before and after it, and only copy.

use std::collections::{HashMap, HashSet};

use sextant_storage::{BlockId, BlockMeta, Manifest};
use sextant_storage_logs::{LogBlockReader, is_small};

use super::{
    CompactionJob, CompactionOptions, JobKind,
    lines::{Rules, STREAM_BYTES, bytes, take_run},
};

/// The most outputs of a job. All of its inputs are open at once.
const OUTPUTS_MAX: u64 = 8;
/// Fewer flushes, or fewer rows, are cheap to read as they are.
const FLUSHES_MIN: usize = 4;
const ROWS_MIN: u64 = 128 << 10;
/// Blocks that were written longer ago stay as they are, so an upgrade does not rewrite the history.
const AGE_MS_MAX: i64 = 24 * 3_600_000;

/// Plans merges among the blocks that are not in `used`.
pub(super) fn merges(
    manifest: &Manifest,
    now_ms: i64,
    cutoff_ms: Option<i64>,
    options: &CompactionOptions,
    rules: Rules,
    used: &mut HashSet<BlockId>,
) -> Vec<CompactionJob> {
    let Some(window_ms) = options.windows_ms.first().copied().filter(|ms| *ms > 0) else { return Vec::new() };
    // A block's last time says when it was flushed, unless a sender's clock is ahead.
    let window = |b: &BlockMeta| b.max_t.min(b.id.created_ms()).div_euclid(window_ms);
    let age_ms = |b: &BlockMeta| now_ms.saturating_sub(b.id.created_ms());
    let is_candidate = |b: &BlockMeta| !b.is_laid_out() && age_ms(b) < AGE_MS_MAX;
    if !manifest.blocks.iter().any(is_candidate) {
        return Vec::new();
    }
    let bytes_max = options.log_block_bytes_max.min(rules.memory_max).saturating_mul(OUTPUTS_MAX);
    let mut all: Vec<&BlockMeta> = manifest.blocks.iter().collect();
    all.sort_by_key(|b| LogBlockReader::arrival(b));
    let mut candidates: Vec<usize> = (0..all.len()).filter(|&i| is_candidate(all[i])).collect();
    candidates.sort_by_key(|&i| window(all[i]));
    let mut jobs = Vec::new();
    for mut rest in candidates.chunk_by(|&a, &b| window(all[a]) == window(all[b])) {
        while !rest.is_empty() {
            let fits = |run: &[&BlockMeta]| {
                let streams: u64 = run.iter().map(|b| b.series).sum();
                run.len() <= rules.inputs_max
                    && bytes(run) <= bytes_max
                    && streams * STREAM_BYTES <= rules.memory_max
                    && run.iter().all(|b| is_candidate(b) && !used.contains(&b.id))
            };
            let run = take_run(&all, &mut rest, true, fits);
            let end_ms = window(run[0]).saturating_add(1).saturating_mul(window_ms);
            // A backfill keeps adding blocks to windows that are long over.
            let is_settled = end_ms.saturating_add(options.settle_ms) < now_ms
                && run.iter().all(|b| age_ms(b) >= options.settle_ms);
            let is_due = options.force || is_settled || bytes(&run) >= bytes_max / 4 * 3;
            if is_due && is_worth(&run, window_ms) && fits(&run) {
                used.extend(run.iter().map(|b| b.id));
                let kind = JobKind::Layout { window_ms, cutoff_ms };
                jobs.push(CompactionJob { inputs: run.iter().map(|b| b.id).collect(), kind });
            }
        }
    }
    jobs
}

fn is_worth(run: &[&BlockMeta], window_ms: i64) -> bool {
    let has_many_flushes = run.len() >= FLUSHES_MIN || run.iter().any(|b| b.level > 0);
    let rows = run.iter().map(|b| b.samples).sum();
    let duration_ms = run.iter().map(|b| b.max_t.saturating_sub(b.min_t)).fold(window_ms, i64::max);
    let duration_ns = duration_ms.unsigned_abs().saturating_mul(1_000_000);
    has_many_flushes && rows >= ROWS_MIN && !is_small(streams(run), rows, duration_ns)
}

/// An estimate of the streams that write at the same time. The flushes of one shard mostly have the same ones.
fn streams(run: &[&BlockMeta]) -> u64 {
    let mut by_shard = HashMap::new();
    for block in run {
        let most = by_shard.entry(block.log.first().map(|range| range.shard)).or_insert(0);
        *most = block.series.max(*most);
    }
    by_shard.into_values().sum()
}

#[cfg(test)]
mod tests {
    use sextant_model::TenantId;
    use sextant_storage::{LAID_OUT_LEVEL, LOGS, LogRange, ObjectMeta};
    use ulid::Ulid;

    use super::*;
    use crate::{plan, plan_smaller};

    const MINUTE: i64 = 60_000;
    const MB: u64 = 1 << 20;

    /// Flushes of 250,000 lines from minute 0 on, one every `minutes`.
    fn flushes(count: i64, minutes: i64, size: u64) -> Manifest {
        let block = |n: i64| BlockMeta {
            id: BlockId(Ulid::from_parts(((n + 1) * minutes * MINUTE) as u64, 0)),
            level: 0,
            min_t: n * minutes * MINUTE,
            max_t: (n + 1) * minutes * MINUTE - 1,
            series: 4000,
            samples: 250_000,
            objects: [("lines.parquet".to_owned(), ObjectMeta { size, crc32c: 0 })].into(),
            log: Vec::new(),
            seq: n as u64 + 1,
            seq_min: n as u64 + 1,
            applied: Vec::new(),
        };
        Manifest { blocks: (0..count).map(block).collect(), ..Manifest::empty(&TenantId::anonymous(), LOGS) }
    }

    /// The number of inputs of each job that lays out.
    fn planned(manifest: &Manifest, minute: i64) -> Vec<usize> {
        let jobs = plan(manifest, minute * MINUTE, &CompactionOptions::default()).into_iter();
        let jobs = jobs.filter(|job| matches!(job.kind, JobKind::Layout { .. }));
        jobs.map(|job| job.inputs.len()).collect()
    }

    #[test]
    fn a_window_is_laid_out_once_it_has_settled_or_fills_a_job() {
        let two_windows = flushes(12, 20, 7 * MB);
        assert_eq!([240, 271].map(|minute| planned(&two_windows, minute)), [vec![6], vec![6, 6]]);
        assert_eq!(planned(&flushes(10, 1, 90 * MB), 10), [8]);
    }

    #[test]
    fn a_layout_without_room_gives_way_to_plain_merges_of_its_inputs() {
        let (manifest, options) = (flushes(24, 10, 7 * MB), CompactionOptions::default());
        let ids = Vec::from_iter(manifest.blocks.iter().map(|block| block.id));
        let layout = &plan(&manifest, 300 * MINUTE, &options)[1];
        assert_eq!(layout.inputs, ids[12..]);
        let smaller = |bytes_max| plan_smaller(&manifest, layout, 300 * MINUTE, &options, bytes_max);
        let jobs = smaller(30 * MB);
        assert!(jobs.iter().map(|job| &job.inputs[..]).eq(ids[12..].chunks(4)), "{jobs:?}");
        assert!(jobs.iter().all(|job| matches!(job.kind, JobKind::Merge { level: 1, .. })));
        assert!(smaller(10 * MB).is_empty() && smaller(0).is_empty());
    }

    #[test]
    fn wrong_clocks_do_not_prevent_the_layout() {
        let mut manifest = flushes(2, 50, 70 * MB);
        for block in &mut manifest.blocks {
            (block.level, block.min_t, block.max_t) = (1, i64::MIN, i64::MAX);
        }
        assert_eq!(planned(&manifest, 300), [2]);
    }

    #[test]
    fn a_small_tenant_is_not_laid_out() {
        let planned = |shards: u32, samples: u64| {
            let mut manifest = flushes(6, 20, 7 * MB);
            for (number, block) in (0..).zip(&mut manifest.blocks) {
                block.series = 200;
                block.samples = samples;
                block.log = vec![LogRange { shard: number % shards, from: 1, to: 1 }];
            }
            planned(&manifest, 300).len()
        };
        assert_eq!([planned(1, 1_000_000), planned(2, 1_000_000), planned(1, 1_500_000)], [0, 1, 1]);
    }

    #[test]
    fn few_flushes_old_blocks_and_outputs_stay() {
        assert!(planned(&flushes(6, 40, 7 * MB), 300).is_empty());
        let mut manifest = flushes(6, 20, 7 * MB);
        assert!(planned(&manifest, 27 * 60).is_empty());
        manifest.blocks.iter_mut().for_each(|block| block.level = LAID_OUT_LEVEL);
        assert!(planned(&manifest, 300).is_empty());
    }
}

//! Plans merges of log and table blocks.
//!
//! Constraints:
//! - Lines with the same stream and timestamp keep their arrival order. The output takes the position of the last
//!   input, so a job includes every block that an overlapping input would overtake.
//! - A job's inputs fit in one block and in the merge pool, so every job reduces the block count.
//! - While a window is open, only blocks of the same level are merged, and only when there are many or they make a full
//!   block. Each byte is rewritten once per level, which usually means once.
//! - While late blocks of a table still arrive in a closed window, only those of similar size are merged.
//! - A block of at least half the maximum size is full and is not merged again. One with only some of the places needs less.
//! - Merges stay within a window, so that retention can drop whole blocks.

use std::collections::HashSet;

use sextant_runtime::memory::{MemoryUse, pool};
use sextant_storage::{BASELINE_LEVEL, BlockId, BlockMeta, Manifest, PlaceRange};
use sextant_storage_logs::{LogBlockReader, merged_bytes_max};

use super::{
    CompactionJob, CompactionOptions, JobKind,
    format::{table_block_bytes_max, table_inputs_max},
};

/// Maximum inputs per job. Each is checked against the earlier ones for duplicates.
const INPUTS_MAX: usize = 64;
/// Bytes charged to the pool per stream. Streams are far larger in memory than compressed.
pub(super) const STREAM_BYTES: u64 = 96;
/// A block with only some of the places is full from the maximum size divided by this. Deletions can leave far less.
const PART_DIVISOR: u64 = 8;
/// Blocks up to this size are all in one tier.
pub(super) const TIER_BYTES_MIN: u64 = 1 << 20;

/// What depends on the signal.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    window_ms: Option<i64>,
    /// What the merge pool allows for the inputs of a job.
    pub(super) memory_max: u64,
    pub(super) inputs_max: usize,
    keeps_arrival_order: bool,
}

impl Rules {
    pub(super) fn of_logs(options: &CompactionOptions) -> Self {
        let memory_max = merged_bytes_max(pool(MemoryUse::Merge));
        Self {
            window_ms: options.short_windows_ms().last().copied(),
            memory_max,
            inputs_max: INPUTS_MAX,
            keeps_arrival_order: true,
        }
    }

    /// Rows of a table are not sorted by time, so only short windows let a query skip them.
    pub(super) fn of_tables(options: &CompactionOptions) -> Self {
        let memory_max = table_block_bytes_max(options, pool(MemoryUse::Merge));
        let inputs_max = table_inputs_max().max(options.open_window_blocks).min(INPUTS_MAX);
        Self {
            window_ms: options.windows_ms.first().copied(),
            memory_max,
            inputs_max,
            keeps_arrival_order: false,
        }
    }
}

/// Plans merges among the blocks that are not in `used`.
pub(super) fn merges(
    manifest: &Manifest,
    now_ms: i64,
    cutoff_ms: Option<i64>,
    options: &CompactionOptions,
    Rules { window_ms, memory_max, inputs_max, keeps_arrival_order }: Rules,
    used: &mut HashSet<BlockId>,
) -> Vec<CompactionJob> {
    let window_ms = window_ms.unwrap_or(i64::MAX).max(1);
    let window = |b: &BlockMeta| match b.max_t.saturating_sub(b.min_t) > window_ms {
        // Either bound may come from a skewed clock.
        true => b.max_t.min(b.id.created_ms()).div_euclid(window_ms),
        false => b.min_t.div_euclid(window_ms),
    };
    let log_block_bytes_max = options.log_block_bytes_max.min(memory_max);
    let options = &CompactionOptions { log_block_bytes_max, ..options.clone() };
    let is_full = |b: &BlockMeta| {
        (!keeps_arrival_order && (b.level == BASELINE_LEVEL || b.is_id_index()))
            || b.bytes().saturating_mul(2) >= log_block_bytes_max
            || (PlaceRange::of(b).is_some() && b.bytes().saturating_mul(PART_DIVISOR) >= log_block_bytes_max)
    };
    let is_over = |b: &BlockMeta| {
        let end = window(b).saturating_add(1).saturating_mul(window_ms);
        options.force || end.saturating_add(options.settle_ms) < now_ms
    };
    let class = |b: &BlockMeta| (window(b), (!is_over(b)).then_some(b.level));
    let mut all: Vec<&BlockMeta> = manifest.blocks.iter().collect();
    all.sort_by_key(|b| LogBlockReader::arrival(b));
    let mut small: Vec<usize> = (0..all.len()).filter(|&i| !is_full(all[i])).collect();
    small.sort_by_cached_key(|&i| class(all[i]));
    let mut jobs = Vec::new();
    for mut rest in small.chunk_by(|&a, &b| class(all[a]) == class(all[b])) {
        while !rest.is_empty() {
            let fits = |run: &[&BlockMeta]| {
                let streams: u64 = run.iter().map(|b| b.series).sum();
                run.len() <= inputs_max
                    && bytes(run) <= log_block_bytes_max
                    && bytes(run) + streams * STREAM_BYTES <= memory_max
                    && run.iter().all(|b| !is_full(b) && !used.contains(&b.id))
            };
            let mut run = take_run(&all, &mut rest, keeps_arrival_order, fits);
            let is_recent = |b: &&BlockMeta| now_ms.saturating_sub(b.id.created_ms()) < options.settle_ms;
            if !keeps_arrival_order && !options.force && is_over(run[0]) && run.iter().any(is_recent) {
                keep_lowest_tier(&mut run);
            }
            let is_due = if is_over(run[0]) {
                options.force || is_worth(&run, options)
            } else {
                is_many(&run, options)
            };
            if is_due && run.len() > 1 {
                used.extend(run.iter().map(|b| b.id));
                jobs.push(merge_of(&run, window_ms, cutoff_ms));
            }
        }
    }
    jobs
}

pub(super) fn merge_of(run: &[&BlockMeta], window_ms: i64, cutoff_ms: Option<i64>) -> CompactionJob {
    let level = run.iter().map(|b| b.level).max().unwrap_or(0).min(BASELINE_LEVEL - 2) + 1;
    let inputs = run.iter().map(|b| b.id).collect();
    CompactionJob { inputs, kind: JobKind::Merge { level, window_ms, cutoff_ms } }
}

pub(super) fn bytes(blocks: &[&BlockMeta]) -> u64 {
    blocks.iter().map(|b| b.bytes()).sum()
}

/// Takes the first candidate and as many more as fit, plus the blocks they would overtake. Candidates are indexes into
/// `all`, which is in arrival order.
pub(super) fn take_run<'m>(
    all: &[&'m BlockMeta],
    candidates: &mut &[usize],
    keeps_arrival_order: bool,
    fits: impl Fn(&[&BlockMeta]) -> bool,
) -> Vec<&'m BlockMeta> {
    let mut run = vec![all[candidates[0]]];
    while let [last, next, ..] = **candidates {
        let before = run.len();
        // The output takes the `seq` of its last input, so it may also overtake the other flushes of that version.
        let batch = all[next + 1..].iter().take_while(|b| b.seq == all[next].seq && b.seq > all[last].seq);
        let lacks = |run: &[&BlockMeta], block: &BlockMeta| run.iter().all(|input| input.id != block.id);
        for between in all[last + 1..next].iter().chain(batch) {
            if !keeps_arrival_order || run.len() > INPUTS_MAX {
                break;
            }
            if run.iter().any(|input| must_precede(input, between)) && lacks(&run, between) {
                run.push(between);
            }
        }
        if lacks(&run, all[next]) {
            run.push(all[next]);
        }
        if !fits(&run) {
            run.truncate(before);
            break;
        }
        *candidates = &candidates[1..];
    }
    *candidates = &candidates[1..];
    run
}

/// Whether `later` arrived after `block` and may have lines with the same stream and timestamp. A stream belongs to one
/// shard.
fn must_precede(block: &BlockMeta, later: &BlockMeta) -> bool {
    let is_unknown = block.log.is_empty() || later.log.is_empty();
    let shares_shard = is_unknown || block.log.iter().any(|a| later.log.iter().any(|b| a.shard == b.shard));
    block.seq < later.seq && block.overlaps(later.min_t, later.max_t) && shares_shard
}

/// Removes the blocks that are more than twice as large as all smaller ones together.
fn keep_lowest_tier(run: &mut Vec<&BlockMeta>) {
    run.sort_by_key(|b| b.bytes());
    while let [smaller @ .., largest] = &run[..]
        && !smaller.is_empty()
        && largest.bytes() > TIER_BYTES_MIN.max(2 * bytes(smaller))
    {
        run.pop();
    }
}

/// Whether a run is large enough to merge while its window is open.
fn is_many(run: &[&BlockMeta], options: &CompactionOptions) -> bool {
    run.len() >= options.open_window_blocks || bytes(run) >= options.log_block_bytes_max / 4 * 3
}

/// Whether a merge is worthwhile, rather than rewriting a large block for a little late data.
pub(super) fn is_worth(run: &[&BlockMeta], options: &CompactionOptions) -> bool {
    let largest = run.iter().map(|b| b.bytes()).max().unwrap_or(0);
    run.len() >= options.open_window_blocks || (bytes(run) - largest).saturating_mul(10) >= largest
}

#[cfg(test)]
mod tests {
    use sextant_model::TenantId;
    use sextant_storage::{LOGS, ObjectMeta};

    use super::*;
    use crate::plan;

    const HOUR: i64 = 3_600_000;
    const MB: u64 = 1 << 20;

    fn block(level: u8, hour: i64, size: u64) -> BlockMeta {
        let id = BlockId::generate();
        let objects = [("lines.parquet".to_owned(), ObjectMeta { size, crc32c: 0 })].into();
        let (min_t, max_t) = (hour * HOUR, (hour + 1) * HOUR);
        let (log, applied) = (Vec::new(), Vec::new());
        BlockMeta {
            id,
            level,
            min_t,
            max_t,
            series: 1,
            samples: 1,
            objects,
            log,
            seq: 1,
            seq_min: 1,
            applied,
        }
    }

    fn manifest(blocks: Vec<BlockMeta>) -> Manifest {
        Manifest { blocks, ..Manifest::empty(&TenantId::anonymous(), LOGS) }
    }

    /// Runs jobs until none is left. Returns the bytes written.
    fn merge_all(m: &mut Manifest, now_ms: i64, options: &CompactionOptions) -> u64 {
        let mut written = 0;
        loop {
            let jobs = plan(m, now_ms, options);
            if jobs.is_empty() {
                return written;
            }
            for job in jobs {
                let JobKind::Merge { level, .. } = job.kind else { panic!("{job:?}") };
                let (gone, kept): (Vec<_>, Vec<_>) =
                    m.blocks.drain(..).partition(|b| job.inputs.contains(&b.id));
                let size = gone.iter().map(BlockMeta::bytes).sum();
                assert!(gone.len() > 1 && size <= options.log_block_bytes_max, "{job:?}");
                m.blocks = kept;
                m.blocks.push(block(level, gone[0].min_t / HOUR, size));
                written += size;
            }
        }
    }

    #[test]
    fn a_merge_overtakes_no_overlapping_block() {
        let force = CompactionOptions { force: true, ..CompactionOptions::default() };
        let wrong_clock = BlockMeta { min_t: 0, ..block(0, 100, MB) };
        for (between, inputs) in [(block(0, 100, 90 * MB), 0), (block(0, 110, 90 * MB), 2), (wrong_clock, 3)]
        {
            let blocks = (1..).zip([block(0, 100, MB), between, block(0, 100, MB)]);
            let m = manifest(blocks.map(|(seq, b)| BlockMeta { seq, seq_min: seq, ..b }).collect());
            assert_eq!(plan(&m, 0, &force).iter().map(|job| job.inputs.len()).sum::<usize>(), inputs);
        }
    }

    #[test]
    fn late_table_blocks_are_merged_by_size_until_they_stop() {
        let blocks = vec![block(1, 0, 25 * MB), block(0, 0, 3 * MB), block(0, 0, 2 * MB)];
        let (now, m) =
            (blocks[0].id.created_ms(), Manifest { signal: "spans".to_owned(), ..manifest(blocks) });
        let inputs = |at| plan(&m, at, &CompactionOptions::default())[0].inputs.len();
        assert_eq!([inputs(now), inputs(now + HOUR)], [2, 3]);
    }

    #[test]
    fn blocks_that_do_not_fit_together_stay() {
        let sizes = [96, 171, 118].map(|mb| block(1, 0, mb * MB));
        let force = CompactionOptions { force: true, ..CompactionOptions::default() };
        assert_eq!(plan(&manifest(sizes.to_vec()), 1000 * HOUR, &CompactionOptions::default()), []);
        assert_eq!(plan(&manifest(sizes.to_vec()), 0, &force), []);
    }

    #[test]
    fn bytes_are_written_again_once_or_twice() {
        let options = CompactionOptions::default();
        for (size, flushes, times) in [(17 * MB, 300, 1), (3 * MB, 1000, 2), (MB / 2, 5000, 3)] {
            let mut m = manifest(Vec::new());
            let mut written = 0;
            for _ in 0..flushes {
                m.blocks.push(block(0, 1, size));
                written += merge_all(&mut m, 2 * HOUR, &options);
            }
            let raw = size * flushes;
            assert!(written <= raw * times, "{size}: {written} of {raw}");
            let count = m.blocks.len();
            assert!(count as u64 <= raw / (64 * MB) + 24, "{size}: {count} blocks");
            // Once writes stop, small blocks are merged too.
            merge_all(&mut m, 1000 * HOUR, &options);
            assert!(m.blocks.iter().filter(|b| b.bytes() < 64 * MB).count() <= 1);
            // A late block does not justify rewriting a large one.
            m.blocks = vec![block(3, 1, 50 * MB), block(0, 1, MB)];
            assert_eq!(plan(&m, 1000 * HOUR, &options), []);
        }
    }

    #[test]
    fn old_blocks_go_and_distant_ones_stay_apart() {
        let options = CompactionOptions { retention_ms: Some(100 * HOUR), ..CompactionOptions::default() };
        let m = manifest(vec![block(0, 1, MB), block(0, 100, MB), block(0, 190, MB), block(0, 191, MB)]);
        let jobs = plan(&m, 300 * HOUR, &options);
        let expired = |job: &CompactionJob| (job.kind == JobKind::Expire, job.inputs.len());
        assert_eq!(jobs.iter().map(expired).collect::<Vec<_>>(), [(true, 4)]);
        let jobs = plan(&m, 250 * HOUR, &options);
        assert_eq!(jobs.iter().map(expired).collect::<Vec<_>>(), [(true, 2), (false, 2)]);
        let jobs = plan(&m, 250 * HOUR, &CompactionOptions::default());
        assert_eq!(jobs.iter().map(expired).collect::<Vec<_>>(), [(false, 2)]);
    }
}

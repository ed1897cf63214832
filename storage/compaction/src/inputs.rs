//! Chooses the inputs of a metric merge among the blocks of a window.

use std::collections::HashSet;

use sextant_storage::{BlockId, BlockMeta};

use super::{
    CompactionOptions,
    timeline::{Timeline, extent},
};

/// A block is rewritten only if the new samples amount to at least 1/`REWRITE_RATIO` of the total.
pub(super) const REWRITE_RATIO: u64 = 10;
/// Inputs of a job, before those that arrival order requires.
pub(super) const INPUTS_MAX: usize = 2048;

/// Takes the blocks below `level`, and the window's merged blocks if they are small or `is_worth` rewriting. The oldest
/// are kept if they exceed a job.
pub(super) fn of_window<'a>(
    mut window: Vec<&'a BlockMeta>,
    level: u8,
    is_worth: bool,
    options: &CompactionOptions,
) -> Vec<&'a BlockMeta> {
    window.sort_by_key(|b| b.arrival());
    let lower: Vec<&BlockMeta> = window.iter().copied().filter(|b| b.level < level).collect();
    if lower.is_empty() {
        return lower;
    }
    let mut chosen = if is_worth && samples(&window) <= options.job_samples_max {
        window
    } else {
        with_small_blocks(lower, &window, level, options)
    };
    let (mut count, mut total) = (0, 0);
    // The outputs of one merge stay together. Otherwise `close` would add them back.
    for outputs in chosen.chunk_by(|a, b| a.seq == b.seq) {
        total += samples(outputs);
        if total > options.job_samples_max || count >= INPUTS_MAX {
            break;
        }
        count += outputs.len();
    }
    chosen.truncate(count);
    chosen
}

/// Adds the latest merged blocks of a window while they are small, so that a trickle of late samples leaves few blocks.
fn with_small_blocks<'a>(
    mut chosen: Vec<&'a BlockMeta>,
    window: &[&'a BlockMeta],
    level: u8,
    options: &CompactionOptions,
) -> Vec<&'a BlockMeta> {
    let merged: Vec<&BlockMeta> = window.iter().copied().filter(|b| b.level == level).collect();
    let mut have = samples(&chosen);
    for outputs in merged.chunk_by(|a, b| a.seq == b.seq).rev() {
        let more = samples(outputs);
        if more > have.saturating_mul(2) || have + more > options.job_samples_max {
            break;
        }
        have += more;
        chosen.extend(outputs);
    }
    chosen.sort_by_key(|b| b.arrival());
    chosen
}

pub(super) fn samples(blocks: &[&BlockMeta]) -> u64 {
    blocks.iter().map(|b| b.samples).sum()
}

/// Adds the blocks required to preserve arrival order. Returns `false` if one of them cannot be included.
pub(super) fn close<'a>(
    timeline: &Timeline<'a>,
    chosen: &mut Vec<&'a BlockMeta>,
    level: u8,
    options: &CompactionOptions,
    used: &HashSet<BlockId>,
) -> bool {
    let (first, last) = chosen.iter().fold((u64::MAX, 0), |(min, max), b| (b.seq.min(min), b.seq.max(max)));
    let ids: HashSet<BlockId> = chosen.iter().map(|b| b.id).collect();
    let ((mut start, mut end), mut total) = (extent(chosen), samples(chosen));
    // Only an earlier input can require a block, so one pass in arrival order finds all.
    for &between in timeline.arrived(first, last) {
        let follows =
            |input: &&BlockMeta| input.seq < between.seq && between.overlaps(input.min_t, input.max_t);
        if !between.overlaps(start, end) || ids.contains(&between.id) || !chosen.iter().rev().any(follows) {
            continue;
        }
        total += between.samples;
        if between.level > level || used.contains(&between.id) || total > options.job_samples_max {
            return false;
        }
        (start, end) = (start.min(between.min_t), end.max(between.max_t));
        chosen.push(between);
    }
    chosen.sort_by_key(|b| b.arrival());
    true
}

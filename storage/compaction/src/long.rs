//! Plans merges of metric blocks into windows above 48 hours.
//!
//! A long window saves a query from opening many small blocks, and stores each series' labels once. It is used only if:
//! - its samples fit into one block, since a larger tenant would be rewritten into as many blocks as it had;
//! - it is at most a tenth of the retention period, since a block is rewritten once more when it starts to expire.
//!
//! A backfill's blocks span several windows. One job takes all the windows that they connect, so that each sample is
//! written once.

use std::{collections::HashSet, iter::successors};

use sextant_runtime::memory::{MemoryUse, pool};
use sextant_storage::{BlockId, BlockMeta};

use super::{
    CompactionJob, CompactionOptions, JobKind,
    budget::Budget,
    inputs::{self, INPUTS_MAX, REWRITE_RATIO, samples},
    timeline::{Timeline, extent, window_start},
    windows::WINDOWS_MAX,
};

/// Larger windows are long.
pub(super) const SHORT_WINDOW_MS_MAX: i64 = 48 * 3_600_000;
/// A long window closes this long after its end, so that it includes the flushes that span its end.
const SETTLE_MS: i64 = 6 * 3_600_000;
pub(super) const WINDOWS_PER_RETENTION: i64 = 10;
/// A block writer's memory for a series and its labels.
const SERIES_BYTES: usize = 640;

/// Plans merges among the blocks that are not in `used`, starting with the largest window.
pub(super) fn merges(
    timeline: &Timeline<'_>,
    now_ms: i64,
    cutoff_ms: Option<i64>,
    options: &CompactionOptions,
    used: &mut HashSet<BlockId>,
) -> Vec<CompactionJob> {
    let width_max = options.retention_ms.map_or(i64::MAX, |ms| ms / WINDOWS_PER_RETENTION);
    let levels = (1..=u8::MAX).zip(options.windows_ms.iter().copied()).rev();
    let mut jobs = Vec::new();
    for (level, width) in levels.filter(|&(_, width)| SHORT_WINDOW_MS_MAX < width && width <= width_max) {
        let (windows, mut waiting) = (Windows { timeline, level, width, now_ms, options }, Vec::new());
        for start in timeline.starts(width, level) {
            if !is_closed(start, width, now_ms) || !windows.fits(start) {
                continue;
            }
            if windows.blocks(start).any(|b| used.contains(&b.id)) {
                waiting.extend(windows.blocks(start).map(|b| b.id));
            } else if let Some(chosen) = windows.run(start, used) {
                let inputs: Vec<BlockId> = chosen.iter().map(|b| b.id).collect();
                used.extend(&inputs);
                jobs.push(CompactionJob {
                    inputs,
                    kind: JobKind::Merge { level, window_ms: width, cutoff_ms },
                });
            }
        }
        // The next plan merges them, so a lower level would only add a rewrite.
        used.extend(waiting);
    }
    jobs
}

/// Returns the outputs that lie in an open window to level 0, to be merged with that window's later flushes. The first
/// output keeps its level whatever the clock says, so every job makes progress.
pub(super) fn demote_open(outputs: &mut [BlockMeta], width: i64, now_ms: i64) {
    let start = |block: &BlockMeta| window_start(block.min_t, width);
    let first = outputs.iter().map(start).min();
    for block in outputs {
        if Some(start(block)) > first && !is_closed(start(block), width, now_ms) {
            block.level = 0;
        }
    }
}

fn is_closed(start: i64, width: i64, now_ms: i64) -> bool {
    start.saturating_add(width).saturating_add(SETTLE_MS) <= now_ms
}

/// The windows of one level.
struct Windows<'a> {
    timeline: &'a Timeline<'a>,
    level: u8,
    width: i64,
    now_ms: i64,
    options: &'a CompactionOptions,
}

impl<'a> Windows<'a> {
    fn blocks(&self, start: i64) -> impl Iterator<Item = &'a BlockMeta> {
        self.timeline.window(start, self.width, self.level)
    }

    fn starts_from(&self, start: i64) -> impl Iterator<Item = i64> {
        successors(Some(start), |start| start.checked_add(self.width)).take(WINDOWS_MAX)
    }

    /// The part of a block that lies in a window, if its samples are evenly spread.
    fn share(&self, block: &BlockMeta, start: i64) -> f64 {
        let inside = block.max_t.min(start.saturating_add(self.width - 1)).abs_diff(block.min_t.max(start));
        (inside as f64 + 1.0) / (block.max_t.abs_diff(block.min_t) as f64 + 1.0)
    }

    /// Whether a window would be about one block. Its inputs may have no series in common, so each may fill only half.
    fn fits(&self, start: i64) -> bool {
        let memory = Budget::new(pool(MemoryUse::Merge).capacity()).outputs();
        let series_max = self.options.block_series_max.min(memory / SERIES_BYTES) as u64 / 2;
        let (mut samples, mut bytes) = (0.0, 0.0);
        self.blocks(start).all(|block| {
            samples += block.samples as f64 * self.share(block, start);
            bytes += block.bytes() as f64 * self.share(block, start);
            block.series <= series_max
                && samples <= self.options.block_samples_max as f64
                && bytes <= memory as f64 / 2.0
        })
    }

    /// The blocks of one window that are worth rewriting.
    fn choose(&self, start: i64) -> Vec<&'a BlockMeta> {
        let (mut few, mut all, mut is_asked) = (0.0, 0.0, false);
        for block in self.blocks(start) {
            let samples = block.samples as f64 * self.share(block, start);
            all += samples;
            if block.level < self.level {
                few += samples;
                // A block with a wrong timestamp spans windows in which it has no sample.
                is_asked |= self.options.force
                    && [block.min_t, block.max_t].iter().any(|&t| window_start(t, self.width) == start);
            }
        }
        let is_worth = is_asked || few * REWRITE_RATIO as f64 >= all;
        inputs::of_window(self.blocks(start).collect(), self.level, is_worth, self.options)
    }

    /// The inputs of a job for a window and the following ones that its blocks reach.
    fn run(&self, start: i64, used: &HashSet<BlockId>) -> Option<Vec<&'a BlockMeta>> {
        let mut chosen = self.choose(start);
        let mut ids: HashSet<BlockId> = chosen.iter().map(|b| b.id).collect();
        for next in self.starts_from(start).skip(1) {
            if extent(&chosen).1 < next
                || !is_closed(next, self.width, self.now_ms)
                || self.blocks(next).any(|b| used.contains(&b.id))
            {
                break;
            }
            let mut more = self.choose(next);
            more.retain(|b| ids.insert(b.id));
            if chosen.len() + more.len() > INPUTS_MAX
                || samples(&chosen) + samples(&more) > self.options.job_samples_max
            {
                break;
            }
            chosen.extend(more);
        }
        let is_wide = |b: &BlockMeta| b.level == 0 && b.max_t.saturating_sub(b.min_t) > SHORT_WINDOW_MS_MAX;
        if (chosen.len() < 2 && !chosen.iter().any(|b| is_wide(b)))
            || !inputs::close(self.timeline, &mut chosen, self.level, self.options, used)
        {
            return None;
        }
        // An output in a window that stays at a lower level would never be merged with its neighbours.
        let (first, last) = extent(&chosen);
        let reached = self.starts_from(window_start(first, self.width)).take_while(|start| *start <= last);
        reached.chain([window_start(last, self.width)]).all(|start| self.fits(start)).then_some(chosen)
    }
}

//! Plans merges of small table blocks by day and by the long windows, so that a quiet table has few blocks however old it is.
//!
//! A query of a few minutes may have to read all of a merged block. So that block is small, joins only neighbours in time, and is
//! written once its rows are too old for most queries.

use std::collections::HashSet;

use sextant_storage::{BlockId, BlockMeta, Manifest};

use super::{
    CompactionJob, CompactionOptions,
    lines::{Rules, TIER_BYTES_MIN, bytes, is_worth, merge_of},
    long::WINDOWS_PER_RETENTION,
};

pub(super) const DAY_MS: i64 = 86_400_000;
/// A window is merged its own length after its end, but no later than this. Comparisons with the week before read days.
const DELAY_MS_MAX: i64 = 8 * DAY_MS;
const MERGED_BYTES_MAX: u64 = 16 << 20;

/// Plans merges among the blocks that are not in `used`, if the options have long windows.
pub(super) fn merges(
    manifest: &Manifest,
    now_ms: i64,
    cutoff_ms: Option<i64>,
    options: &CompactionOptions,
    rules: Rules,
    used: &mut HashSet<BlockId>,
) -> Vec<CompactionJob> {
    let long = &options.windows_ms[options.short_windows_ms().len()..];
    if long.is_empty() {
        return Vec::new();
    }
    let width_max = options.retention_ms.map_or(i64::MAX, |ms| ms / WINDOWS_PER_RETENTION);
    // The width and the end of the longest window that is due. A block's last row decides, so that no merge makes old rows look recent.
    let window = |block: &BlockMeta| {
        let widths = long.iter().rev().copied().chain([DAY_MS]).filter(|width| *width <= width_max);
        let mut windows = widths.map(|width| (width, window_end(block.max_t, width)));
        windows.find(|&(width, end)| end.saturating_add(width.min(DELAY_MS_MAX)) <= now_ms)
    };
    let is_candidate = |b: &&BlockMeta| !b.is_baseline() && !used.contains(&b.id) && window(b).is_some();
    let mut blocks = Vec::from_iter(manifest.blocks.iter().filter(is_candidate));
    blocks.sort_by_key(|block| block.max_t);
    let bytes_max = MERGED_BYTES_MAX.min(rules.memory_max);
    let mut jobs = Vec::new();
    for mut rest in blocks.chunk_by(|a, b| window(a) == window(b)) {
        while !rest.is_empty() {
            let counts = 2..=rest.len().min(rules.inputs_max);
            let run =
                &rest[..counts.take_while(|count| bytes(&rest[..*count]) <= bytes_max).last().unwrap_or(1)];
            if run.len() > 1 && (bytes(run) <= TIER_BYTES_MIN || is_worth(run, options)) {
                used.extend(run.iter().map(|block| block.id));
                // Tables are not split by window, and a longer one would claim the memory of a long merge of metrics.
                jobs.push(merge_of(run, DAY_MS, cutoff_ms));
                rest = &rest[run.len()..];
            } else {
                rest = &rest[1..];
            }
        }
    }
    jobs
}

/// The first time after the window that has `time_ms`.
pub(super) fn window_end(time_ms: i64, width_ms: i64) -> i64 {
    time_ms.div_euclid(width_ms).saturating_add(1).saturating_mul(width_ms)
}

//! Chooses the timestamps at which the outputs of a metric merge are split. Outliers do not move the windows of other samples.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use sextant_storage::{BlockMeta, Result};
use sextant_storage_metrics::Scan;

use super::{budget::Budget, merge::Run};

/// With more occupied windows than this, neighbours with few samples share a block.
pub(super) const WINDOWS_MAX: usize = 64;
/// Maximum number of windows whose samples are counted.
const COUNTED_MAX: usize = 1 << 16;

/// The start of each output but the first, ascending. `blocks` is read only if `first..=last` spans too many windows.
pub(super) async fn boundaries(
    mut blocks: Run<'_>,
    (first, last): (i64, i64),
    window_ms: Option<i64>,
    budget: Budget,
) -> Result<Vec<i64>> {
    let Some(width) = window_ms.map(|w| w.max(1)) else { return Ok(Vec::new()) };
    let window = move |t: i64| t.div_euclid(width);
    if window(last).saturating_sub(window(first)) < WINDOWS_MAX as i64 {
        return Ok((window(first)..window(last)).map(|w| (w + 1) * width).collect());
    }
    let mut counts: BTreeMap<i64, usize> = BTreeMap::new();
    while let Some(reader) = blocks.try_next().await? {
        let mut scan = Scan::new(reader, budget.scan(1));
        while let Some(batch) = scan.next_batch().await? {
            let floats =
                batch.set.t.chunk_by(|a, b| window(*a) == window(*b)).map(|t| (window(t[0]), t.len()));
            for (w, n) in floats.chain(batch.set.h.iter().map(|h| (window(h.t), 1))) {
                if w >= window(first) && (counts.len() < COUNTED_MAX || counts.contains_key(&w)) {
                    *counts.entry(w).or_default() += n;
                }
            }
        }
    }
    let enough =
        if counts.len() > WINDOWS_MAX { counts.values().sum::<usize>().div_ceil(WINDOWS_MAX) } else { 1 };
    let (mut boundaries, mut pending) = (Vec::new(), 0);
    for (w, n) in counts {
        if pending > 0 && pending.max(n) >= enough {
            boundaries.push(w * width);
            pending = 0;
        }
        pending += n;
    }
    Ok(boundaries)
}

/// Returns the boundaries that separate a flushed block's current samples from those of skewed clocks. Empty for a
/// normal block.
pub(super) fn outlier_boundaries(block: &BlockMeta, window_ms: i64) -> Vec<i64> {
    if block.level > 0 || window_ms <= 0 || block.max_t.saturating_sub(block.min_t) / 2 <= window_ms {
        return Vec::new();
    }
    let written = block.id.created_ms().div_euclid(window_ms);
    let around = [written - 1, written + 2].map(|w| w.saturating_mul(window_ms));
    around.into_iter().filter(|t| block.min_t < *t && *t <= block.max_t).collect()
}

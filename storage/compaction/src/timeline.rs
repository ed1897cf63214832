//! Indexes blocks by time and by arrival, so that planning a window does not scan the whole manifest.

use std::collections::{BTreeMap, BTreeSet};

use sextant_storage::BlockMeta;

pub(super) struct Timeline<'a> {
    /// Sorted by `min_t`, and keyed by the leading zeros of their span, which bound how far back a search starts.
    by_span: BTreeMap<u32, Vec<&'a BlockMeta>>,
    by_arrival: Vec<&'a BlockMeta>,
}

impl<'a> Timeline<'a> {
    pub(super) fn new(blocks: &'a [BlockMeta]) -> Self {
        let mut by_span: BTreeMap<u32, Vec<&BlockMeta>> = BTreeMap::new();
        for block in blocks {
            by_span.entry(block.max_t.abs_diff(block.min_t).leading_zeros()).or_default().push(block);
        }
        by_span.values_mut().for_each(|blocks| blocks.sort_by_key(|b| b.min_t));
        let mut by_arrival: Vec<_> = blocks.iter().collect();
        by_arrival.sort_by_key(|b| b.arrival());
        Self { by_span, by_arrival }
    }

    /// The blocks up to `level` that overlap a window, the widest first.
    pub(super) fn window(&self, start: i64, width: i64, level: u8) -> impl Iterator<Item = &'a BlockMeta> {
        let end = start.saturating_add(width - 1);
        self.by_span.iter().flat_map(move |(&zeros, blocks)| {
            let earliest = start.saturating_sub_unsigned(u64::MAX.checked_shr(zeros).unwrap_or(0));
            let later = &blocks[blocks.partition_point(|b| b.min_t < earliest)..];
            let near = later.iter().copied().take_while(move |b| b.min_t <= end);
            near.filter(move |b| b.level <= level && b.max_t >= start)
        })
    }

    /// The starts of the windows in which a block below `level` begins or ends.
    pub(super) fn starts(&self, width: i64, level: u8) -> BTreeSet<i64> {
        let lower = self.by_arrival.iter().filter(|b| b.level < level);
        lower.flat_map(|b| [b.min_t, b.max_t]).map(|t| window_start(t, width)).collect()
    }

    /// The blocks with `after < seq <= last`, in arrival order.
    pub(super) fn arrived(&self, after: u64, last: u64) -> &[&'a BlockMeta] {
        let upto = &self.by_arrival[..self.by_arrival.partition_point(|b| b.seq <= last)];
        &upto[upto.partition_point(|b| b.seq <= after)..]
    }
}

pub(super) fn window_start(t: i64, width: i64) -> i64 {
    t.div_euclid(width).saturating_mul(width)
}

/// The earliest and the latest timestamp of some blocks.
pub(super) fn extent(blocks: &[&BlockMeta]) -> (i64, i64) {
    blocks.iter().fold((i64::MAX, i64::MIN), |(start, end), b| (start.min(b.min_t), end.max(b.max_t)))
}

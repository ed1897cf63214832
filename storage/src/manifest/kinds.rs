//! What a block's entry says about its kind and its time, without opening it.

use std::ops::RangeInclusive;

use super::BlockMeta;
use crate::names::{INDEX, ROWS};

/// The level of a log block that was laid out by place (ADR 53). Later merges count on from it.
pub const LAID_OUT_LEVEL: u8 = 64;
/// The level that marks a baseline block.
pub const BASELINE_LEVEL: u8 = u8::MAX;

impl BlockMeta {
    /// The time range in nanoseconds, widened to whole milliseconds.
    #[inline]
    pub fn time_ns(&self) -> RangeInclusive<i64> {
        self.min_t.saturating_mul(1_000_000)..=self.max_t.saturating_mul(1_000_000).saturating_add(999_999)
    }

    /// Whether this is a block without rows of its own: an index of the trace ids in other blocks, or a part of a
    /// [snapshot](super::StateSnapshot).
    pub fn is_id_index(&self) -> bool {
        self.samples == 0 && self.objects.contains_key(ROWS) && self.objects.contains_key(INDEX)
    }

    /// Whether it has only states that have outlived the retention period, because they still held then.
    #[inline]
    pub fn is_baseline(&self) -> bool {
        self.level == BASELINE_LEVEL
    }

    /// Whether a merge has laid out its lines by place.
    #[inline]
    pub fn is_laid_out(&self) -> bool {
        self.level >= LAID_OUT_LEVEL
    }
}

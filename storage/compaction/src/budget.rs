//! Divides the memory of a metric merge between its parts.

use sextant_storage::BlockMeta;
use sextant_storage_metrics::ScanMemory;

use super::long::SHORT_WINDOW_MS_MAX;

/// Minimum budget. Below this, one block writer's fixed buffers would leave no room for samples.
const BYTES_MIN: usize = 64 << 20;
/// Enough for the largest block that the default options allow.
const BYTES_MAX: usize = 4 << 30;
/// Minimum memory per input. Below this, reads are so small that an extra merge pass is cheaper.
const INPUT_BYTES_MIN: usize = 5 << 19;
/// Maximum inputs per pass. Each series is compared with the next series of every input.
const FAN_IN_MAX: usize = 128;

/// The bytes that one merge may use: 7/16 for outputs, 5/16 for inputs, 2/16 for the cache and 2/16 for temporary copies.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget(usize);

impl Budget {
    pub(super) const UNLIMITED: Self = Self(usize::MAX);

    pub(super) fn new(pool_bytes: usize) -> Self {
        Self(pool_bytes.clamp(BYTES_MIN, BYTES_MAX))
    }

    pub(super) fn total(self) -> usize {
        self.0
    }

    pub(super) fn outputs(self) -> usize {
        self.0 / 16 * 7
    }

    fn inputs(self) -> usize {
        self.0 / 16 * 5
    }

    pub(super) fn cache(self) -> usize {
        self.0 / 8
    }

    /// The limit for one merged series, which is copied several times while it is written. In a long window it is also
    /// what the smallest budget can read back, because any process may have to rewrite the block.
    pub(super) fn series(self, window_ms: Option<i64>) -> usize {
        let is_long = window_ms > Some(SHORT_WINDOW_MS_MAX) && self.0 <= BYTES_MAX;
        (self.0 / 24).min(if is_long { BYTES_MIN / 4 } else { usize::MAX })
    }

    /// Returns how many of these blocks one pass can read.
    pub(super) fn fan_in<'a>(self, blocks: impl Iterator<Item = &'a BlockMeta>) -> usize {
        let footers = blocks.map(|b| b.series * 4 + b.samples / 256).max().unwrap_or(0) as usize;
        (self.inputs() / INPUT_BYTES_MIN.max(footers * 8)).clamp(2, FAN_IN_MAX)
    }

    /// Returns the memory limits for each of `inputs` scans.
    pub(super) fn scan(self, inputs: usize) -> ScanMemory {
        ScanMemory { held: self.inputs() / inputs.max(2), grids: self.0 / 16, series: self.0 / 3 }
    }
}

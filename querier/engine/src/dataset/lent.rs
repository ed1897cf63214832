//! The part of a query's memory in which its block reads hold pages that they need again.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use sextant_promql_eval::{MemoryCharge, QueryMemory};
use sextant_storage::ReadMemory;

/// Held pages only save work, so they leave most of the limit to what the query cannot do without.
const SHARE: usize = 4;

/// One request reads at most this far ahead. It then takes several times as long as its latency.
const READ_AHEAD_MAX: usize = 4 << 20;

/// The places at which a block is read at a time: its kinds of values, for each of a few partitions.
const PLACES_PER_BLOCK: usize = 8;

/// The memory that one selection's blocks may borrow.
pub(super) struct Lent {
    charge: MemoryCharge,
    /// By all selections of the query.
    borrowed: Arc<AtomicUsize>,
    limit: usize,
    blocks: usize,
}

impl Lent {
    pub fn new(memory: &QueryMemory, borrowed: Arc<AtomicUsize>, blocks: usize) -> Self {
        Self { charge: memory.charge(), borrowed, limit: memory.limit() / SHARE, blocks }
    }
}

impl ReadMemory for Lent {
    fn try_grow(&self, bytes: usize) -> bool {
        let is_taken =
            self.borrowed.fetch_add(bytes, Relaxed) + bytes <= self.limit && self.charge.grow(bytes).is_ok();
        if !is_taken {
            self.borrowed.fetch_sub(bytes, Relaxed);
        }
        is_taken
    }

    fn shrink(&self, bytes: usize) {
        self.charge.shrink(bytes);
        self.borrowed.fetch_sub(bytes, Relaxed);
    }

    fn read_ahead(&self) -> usize {
        (self.limit / 2 / (PLACES_PER_BLOCK * self.blocks.max(1))).min(READ_AHEAD_MAX)
    }
}

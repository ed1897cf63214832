//! The part of a query's memory that it may borrow to read ahead, for any signal.

use std::sync::Arc;

use sextant_promql_eval::QueryMemory;
use sextant_runtime::memory::{MemoryUse, pool};
use sextant_storage::ReadMemory;

/// Borrowed memory only saves time, so it leaves most of the limit to what the query cannot do without.
const SHARE: usize = 5;
/// Transferring this much takes many times as long as a round trip.
const AHEAD_BYTES_MAX: usize = 256 << 20;

struct Lent(QueryMemory);

/// The memory for a query's block reads. All that are made from one account share their limit.
pub fn read_memory(memory: &QueryMemory) -> Arc<dyn ReadMemory> {
    Arc::new(Lent(memory.clone()))
}

impl ReadMemory for Lent {
    fn try_grow(&self, bytes: usize) -> bool {
        self.0.try_lend(bytes, self.0.limit() / SHARE)
    }

    fn shrink(&self, bytes: usize) {
        self.0.repay(bytes);
    }

    fn read_ahead(&self) -> usize {
        let (query, all) = (&self.0, pool(MemoryUse::Query));
        let own = (query.limit() / SHARE).min(AHEAD_BYTES_MAX).saturating_sub(query.lent());
        // Other queries cannot take the memory back, so half of the pool is left to them.
        own.min((query.limit() - query.used()) / 2).min((all.capacity() / 2).saturating_sub(all.used()))
    }

    fn on_shortage(&self, release: Box<dyn FnOnce() + Send>) {
        self.0.on_shortage(release);
    }
}

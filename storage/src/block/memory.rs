//! The memory that a query lends to its block reads.

use std::sync::Arc;

/// Memory for data that a query will need again. A refusal is no error: the data is read again instead.
pub trait ReadMemory: Send + Sync {
    /// Takes `bytes`, or nothing.
    fn try_grow(&self, bytes: usize) -> bool;
    /// Returns `bytes`.
    fn shrink(&self, bytes: usize);
    /// How many bytes of an object one request may read ahead.
    fn read_ahead(&self) -> usize;
}

/// Bytes of a [`ReadMemory`], returned on drop.
pub struct Loan {
    memory: Arc<dyn ReadMemory>,
    bytes: usize,
}

impl Loan {
    /// Takes `bytes` if they are available.
    pub fn new(memory: &Arc<dyn ReadMemory>, bytes: usize) -> Option<Self> {
        memory.try_grow(bytes).then(|| Self { memory: memory.clone(), bytes })
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.memory.shrink(self.bytes);
    }
}

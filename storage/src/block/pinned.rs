//! Chunks that one reader keeps, whatever the cache evicts.
//!
//! Reading a footer fetches the end of an object, or all of a small one. The reads that follow need the same chunks.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::{
    cache::ChunkKey,
    memory::{Loan, ReadMemory},
};

/// Enough for a block whose objects are all fetched whole.
const CHUNKS_MAX: usize = 24;

/// The first chunks that a reader fetched.
#[derive(Default)]
pub struct Pinned(Mutex<State>);

#[derive(Default)]
struct State {
    chunks: Vec<(ChunkKey, Bytes)>,
    is_closed: bool,
    _loan: Option<Loan>,
}

impl Pinned {
    pub fn get(&self, key: ChunkKey) -> Option<Bytes> {
        self.0.lock().chunks.iter().find(|(known, _)| *known == key).map(|(_, bytes)| bytes.clone())
    }

    pub fn put(&self, key: ChunkKey, bytes: &Bytes) {
        let mut state = self.0.lock();
        if !state.is_closed && state.chunks.len() < CHUNKS_MAX {
            state.chunks.push((key, bytes.clone()));
        }
    }

    /// Takes no more chunks, and keeps those that `keep` accepts if `memory` has room for them.
    pub fn close(&self, keep: impl Fn(ChunkKey) -> bool, memory: Option<&Arc<dyn ReadMemory>>) {
        let mut state = self.0.lock();
        let mut chunks = std::mem::take(&mut state.chunks);
        chunks.retain(|(key, _)| keep(*key));
        let loan = memory.and_then(|memory| Loan::new(memory, chunks.iter().map(|(_, b)| b.len()).sum()));
        *state =
            State { chunks: if loan.is_some() { chunks } else { Vec::new() }, is_closed: true, _loan: loan };
    }
}

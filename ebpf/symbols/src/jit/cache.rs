//! What earlier samples have read. An address can be reused, so a user of an entry first checks that it still holds.

use std::sync::{Arc, Mutex, PoisonError};

use quick_cache::Weighter;

use super::{hotspot, v8};
use crate::{ProcessId, Symbol};

/// Of each of the four caches.
const SIZE_MAX: u64 = 2 << 20;
const ENTRY_SIZE: usize = 200;

/// An address, and what tells apart the entries for it.
type Key = (ProcessId, u64, u64);

pub struct Caches {
    pub(super) methods: Cache<hotspot::Method>,
    pub(super) java_sites: Cache<hotspot::Site>,
    pub(super) functions: Cache<Symbol>,
    pub(super) javascript_sites: Cache<v8::Site>,
}

impl Caches {
    pub fn new() -> Self {
        Self {
            methods: Cache::new(),
            java_sites: Cache::new(),
            functions: Cache::new(),
            javascript_sites: Cache::new(),
        }
    }
}

pub trait Entry {
    fn symbols(&self) -> &[Symbol];
}

impl Entry for Symbol {
    fn symbols(&self) -> &[Symbol] {
        std::slice::from_ref(self)
    }
}

/// The lock is never contended. It keeps the symbolizer `Sync`, which is part of the released interface.
pub struct Cache<T>(Mutex<quick_cache::unsync::Cache<Key, Arc<T>, BySize>>);

#[derive(Clone)]
struct BySize;

impl<T: Entry> Weighter<Key, Arc<T>> for BySize {
    fn weight(&self, _: &Key, entry: &Arc<T>) -> u64 {
        let size = |symbol: &Symbol| size_of::<Symbol>() + symbol.function.len() + symbol.module.len();
        (ENTRY_SIZE + entry.symbols().iter().map(size).sum::<usize>()) as u64
    }
}

impl<T: Entry> Cache<T> {
    fn new() -> Self {
        Self(Mutex::new(quick_cache::unsync::Cache::with_weighter(4096, SIZE_MAX, BySize)))
    }

    /// The entry if it `holds`, and otherwise the one that `read` replaces it with.
    pub fn get(
        &self,
        key: Key,
        holds: impl FnOnce(&T) -> bool,
        read: impl FnOnce() -> Option<T>,
    ) -> Option<Arc<T>> {
        let entries = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = entries().get(&key).cloned();
        known.filter(|entry| holds(entry)).or_else(|| {
            let entry = Arc::new(read()?);
            entries().insert(key, entry.clone());
            Some(entry)
        })
    }
}

//! What earlier samples have read. An address can be reused, so a user of an entry first checks that it still holds.

use std::{cell::RefCell, sync::Arc};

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

/// Reading one entry may need others, so it is changed through a shared reference.
pub struct Cache<T>(RefCell<quick_cache::unsync::Cache<Key, Arc<T>, BySize>>);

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
        Self(RefCell::new(quick_cache::unsync::Cache::with_weighter(SIZE_MAX, BySize)))
    }

    /// The entry if it `holds`, and otherwise the one that `read` replaces it with.
    pub fn get(
        &self,
        key: Key,
        holds: impl FnOnce(&T) -> bool,
        read: impl FnOnce() -> Option<T>,
    ) -> Option<Arc<T>> {
        let known = self.0.borrow_mut().get(&key).cloned();
        known.filter(|entry| holds(entry)).or_else(|| {
            let entry = Arc::new(read()?);
            self.0.borrow_mut().insert(key, entry.clone());
            Some(entry)
        })
    }
}

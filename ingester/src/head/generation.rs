//! A generation of the head: for each of its partitions, the rows between that partition's previous seal and `end`.
//!
//! It accepts writes while active and is immutable once sealed. A series ref is valid only in the epoch that returned
//! it.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use parking_lot::RwLock;
use sextant_model::{TenantId, clock};
use sextant_tables::{Signal, spans};

use super::tenant::TenantHead;

const AGE_BELIEVED_MAX: Duration = Duration::from_secs(24 * 3600);

/// The rows of one tenant and signal in a generation. Each partition becomes one block.
pub(crate) struct Partition {
    pub(crate) key: Box<str>,
    pub(crate) head: Arc<TenantHead>,
    memory: AtomicUsize,
    rows: AtomicU64,
    /// When the first write was applied here, and when the distributor accepted it (Unix milliseconds).
    began: OnceLock<(Instant, i64)>,
    /// Whether this member has seen the manifest cover the rows. Not replicated.
    pub(crate) flushed: AtomicBool,
    /// Whether this member's last attempt to flush the rows failed. Not replicated.
    pub(crate) failed: AtomicBool,
    /// Whether it has no rows, and its flush empties the manifest; see `delete_signal`.
    pub(crate) deletes: AtomicBool,
}

impl Partition {
    pub(crate) fn memory(&self) -> usize {
        self.memory.load(Ordering::Relaxed) + self.cache_memory()
    }

    fn cache_memory(&self) -> usize {
        self.head.order.heap_bytes() + self.head.known.heap_bytes()
    }

    /// Bytes of rows that are buffered uncompressed until their flush. Spans count twice, because their flush needs as much again.
    pub(crate) fn buffered(&self) -> usize {
        match self.head.signal {
            Signal::Metrics => 0,
            Signal::Table(table) if table == spans::table() => 2 * self.memory.load(Ordering::Relaxed),
            Signal::Logs | Signal::Table(_) => self.memory.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn rows(&self) -> u64 {
        self.rows.load(Ordering::Relaxed)
    }

    pub(crate) fn is_flushed(&self) -> bool {
        self.flushed.load(Ordering::Acquire)
    }
}

struct Seal {
    position: u64,
    checkpoint: Option<(u64, Bytes)>,
}

/// Partitions that are sealed and released together.
pub struct Generation {
    epoch: u64,
    start: u64,
    seal: OnceLock<Seal>,
    released: OnceLock<Instant>,
    partitions: RwLock<HashMap<Box<str>, Arc<Partition>, RandomState>>,
    /// The sum of the partitions' `memory`.
    row_memory: AtomicUsize,
    /// The memory of the partitions' read caches when it was last measured.
    cache_memory: AtomicUsize,
}

impl Generation {
    pub(crate) fn new(epoch: u64, start: u64) -> Self {
        let (seal, released, partitions, row_memory, cache_memory) = Default::default();
        Self { epoch, start, seal, released, partitions, row_memory, cache_memory }
    }

    /// An unsealed generation that shares some of the partitions. `self` keeps them, because readers may still hold it.
    pub(crate) fn subset(&self, epoch: u64, has_key: impl Fn(&str) -> bool) -> Self {
        let all = self.partitions.read();
        let some = all.iter().filter(|(key, _)| has_key(key)).map(|(key, p)| (key.clone(), p.clone()));
        let some: HashMap<Box<str>, Arc<Partition>, RandomState> = some.collect();
        let row_memory = AtomicUsize::new(some.values().map(|p| p.memory.load(Ordering::Relaxed)).sum());
        Self { partitions: RwLock::new(some), row_memory, ..Self::new(epoch, self.start) }
    }

    /// The epoch of its series refs.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// A position before its first entry.
    pub fn start(&self) -> u64 {
        self.start
    }

    /// The position of the seal, or `None` while the generation is active.
    pub fn end(&self) -> Option<u64> {
        self.seal.get().map(|s| s.position)
    }

    /// The WAL index of the seal, and the state from which to replay later entries. A seal of one partition may have none.
    pub fn checkpoint(&self) -> Option<(u64, Bytes)> {
        self.seal.get()?.checkpoint.clone()
    }

    /// Bytes allocated.
    pub fn memory(&self) -> usize {
        self.cache_memory
            .store(self.partitions.read().values().map(|p| p.cache_memory()).sum(), Ordering::Relaxed);
        self.memory_estimate()
    }

    /// Like [`Self::memory`], without visiting the partitions.
    pub(crate) fn memory_estimate(&self) -> usize {
        self.row_memory.load(Ordering::Relaxed) + self.cache_memory.load(Ordering::Relaxed)
    }

    /// Memory used by log lines and the rows of tables, in bytes. Spans count twice.
    pub fn log_memory(&self) -> usize {
        self.partitions.read().values().map(|p| p.buffered()).sum()
    }

    /// The number of samples and log lines.
    pub fn samples(&self) -> u64 {
        self.partitions.read().values().map(|p| p.rows()).sum()
    }

    /// Time since the first write, or `None` if there is none.
    ///
    /// After a replay it counts from when the distributor accepted the write, unless that clock is more than a day off.
    pub fn age(&self) -> Option<Duration> {
        let (applied, taken_ms) = *self.partitions.read().values().filter_map(|p| p.began.get()).min()?;
        let now_ms = clock::now_ms();
        let by_clock = u64::try_from(now_ms.saturating_sub(taken_ms)).ok().map(Duration::from_millis);
        let by_clock = by_clock.filter(|age| *age <= AGE_BELIEVED_MAX);
        Some(applied.elapsed().max(by_clock.unwrap_or_default()))
    }

    /// Whether nothing was written.
    pub fn is_empty(&self) -> bool {
        self.partitions.read().is_empty()
    }

    /// Whether it holds entries after a position.
    pub(crate) fn is_after(&self, position: u64) -> bool {
        self.end().is_none_or(|end| end > position)
    }

    /// The rows of each tenant and signal, sorted by key.
    pub fn tenants(&self) -> Vec<Arc<TenantHead>> {
        let mut all = self.partitions();
        all.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        all.iter().map(|p| p.head.clone()).collect()
    }

    /// A tenant's rows, by `<tenant>/<signal>`; the key of samples is the tenant id.
    pub fn tenant(&self, key: &str) -> Option<Arc<TenantHead>> {
        self.partitions.read().get(key).map(|p| p.head.clone())
    }

    /// In no particular order.
    pub(crate) fn partitions(&self) -> Vec<Arc<Partition>> {
        self.partitions.read().values().cloned().collect()
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.partitions.read().len()
    }

    pub(crate) fn partition(&self, key: &str) -> Option<Arc<Partition>> {
        self.partitions.read().get(key).cloned()
    }

    /// The partition that stands for the deletion of a signal. It is sealed alone.
    pub(crate) fn deletion(&self) -> Option<Arc<Partition>> {
        self.partitions.read().values().next().filter(|p| p.deletes.load(Ordering::Acquire)).cloned()
    }

    /// Drops a partition. Reads in progress keep its rows.
    pub(crate) fn remove(&self, key: &str) {
        // Freed after the lock is released.
        let removed = self.partitions.write().remove(key);
        if let Some(partition) = removed {
            self.row_memory.fetch_sub(partition.memory.load(Ordering::Relaxed), Ordering::Relaxed);
        }
    }

    /// Adds a partition whose first rows come from the entry at a position.
    pub(crate) fn add_tenant(&self, id: TenantId, signal: Signal, position: u64) -> Arc<TenantHead> {
        let head = Arc::new(TenantHead::new(id, signal, position));
        let partition = Partition {
            key: head.key(),
            head: head.clone(),
            memory: AtomicUsize::new(size_of::<Partition>() + size_of::<TenantHead>()),
            rows: AtomicU64::new(0),
            began: OnceLock::new(),
            flushed: AtomicBool::new(false),
            failed: AtomicBool::new(false),
            deletes: AtomicBool::new(false),
        };
        self.row_memory.fetch_add(partition.memory.load(Ordering::Relaxed), Ordering::Relaxed);
        self.partitions.write().insert(head.key(), Arc::new(partition));
        head
    }

    /// Accounts for a change to a partition.
    pub(crate) fn count(
        &self,
        tenant: &TenantHead,
        memory: usize,
        memory_before: usize,
        rows: u64,
        now_ms: i64,
    ) {
        let Some(partition) = self.partition(&tenant.key()) else { return };
        partition.began.get_or_init(|| (Instant::now(), now_ms));
        partition.memory.fetch_add(memory.wrapping_sub(memory_before), Ordering::Relaxed);
        self.row_memory.fetch_add(memory.wrapping_sub(memory_before), Ordering::Relaxed);
        partition.rows.fetch_add(rows, Ordering::Relaxed);
    }

    pub(crate) fn seal(&self, position: u64, checkpoint: Option<(u64, Bytes)>) {
        let _ = self.seal.set(Seal { position, checkpoint });
    }

    /// Marks the rows as flushed. The generation is kept for queries that started earlier.
    pub(crate) fn release(&self) {
        self.released.get_or_init(Instant::now);
    }

    /// When it was released.
    pub fn released(&self) -> Option<Instant> {
        self.released.get().copied()
    }
}

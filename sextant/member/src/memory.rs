//! Divides the memory limit of the process among its pools and threads; see `docs/operate/sizing.md`.

mod detect;

use std::sync::OnceLock;

use anyhow::{Result, ensure};
use sextant_runtime::{
    memory::{self, MemoryUse, pool},
    metrics::Metrics,
};

pub use self::detect::mapped_limit;
use crate::role::Role;

/// Stack size of the main runtime's threads, which parse queries recursively.
pub const STACK_BYTES: usize = 8 << 20;
/// The stacks of one worker and one blocking thread of the query runtime.
const QUERY_STACKS_BYTES: usize = 64 << 20;
const BLOCKING_THREADS_PER_WORKER: usize = 3;
const BLOCKING_THREADS_MAX: usize = 512;
/// Under overload, the allocator keeps about this share of a resource limit mapped but unused.
const UNUSED_MAPPED_PERCENT: usize = 25;
const LIMIT_MIN: u64 = 64 << 20;
/// For systems that report no limit.
const LIMIT_FALLBACK: u64 = 4 << 30;

static LIMIT: OnceLock<usize> = OnceLock::new();

/// The memory and threads that a process may use.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    role: Role,
    limit: usize,
    /// The limit without thread stacks and unused mappings, if those count in full.
    heap: usize,
    /// Worker threads of each runtime, if there is no room for one per core.
    pub workers: Option<usize>,
    /// Blocking threads of the main runtime.
    pub blocking_threads: usize,
}

impl Budget {
    /// Sizes the process-wide pools. A `configured` limit of 0 means the detected one.
    pub fn install(role: Role, configured: u64) -> Result<Self> {
        let mapped = mapped_limit();
        let resident = detect::resident_limit(|path| std::fs::read_to_string(path).ok());
        let detected = resident.into_iter().chain(mapped).min();
        let limit = if configured == 0 { detected.unwrap_or(LIMIT_FALLBACK) } else { configured };
        ensure!(limit >= LIMIT_MIN, "memory_limit: {limit} bytes is less than the minimum of 64MiB");
        if detected.is_some_and(|detected| detected < limit) {
            tracing::warn!(limit, detected, "memory_limit is above what the system allows this process");
        }
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let budget = Self::new(role, limit as usize, mapped.map(|bytes| bytes as usize), cores);
        ensure!(
            memory::install(|usage| budget.capacity(usage)),
            "a memory pool was used before it was sized"
        );
        LIMIT.get_or_init(|| budget.limit);
        tracing::info!(bytes = limit, "memory limit");
        Ok(budget)
    }

    fn new(role: Role, limit: usize, mapped: Option<usize>, cores: usize) -> Self {
        let Some(mapped) = mapped else {
            return Self { role, limit, heap: limit, workers: None, blocking_threads: BLOCKING_THREADS_MAX };
        };
        // Resource limits count the untouched pages of a stack too, so stacks get a fifth of the limit.
        let per_worker = (1 + BLOCKING_THREADS_PER_WORKER) * STACK_BYTES
            + if role.queries() || role.rules() { QUERY_STACKS_BYTES } else { 0 };
        let workers = (mapped / 5 / per_worker).clamp(1, cores);
        let without_stacks = mapped - (workers * per_worker).min(mapped / 2);
        Self {
            role,
            limit,
            heap: limit.min(without_stacks / 100 * (100 - UNUSED_MAPPED_PERCENT)),
            workers: (workers < cores).then_some(workers),
            blocking_threads: workers * BLOCKING_THREADS_PER_WORKER,
        }
    }

    /// The capacity of a pool. Memory outside the pools is for flush encoding, WAL buffers, connections and the
    /// allocator. Every role has a merge pool, because every role serves the admin API, which can compact.
    fn capacity(&self, usage: MemoryUse) -> usize {
        let [ingest, head, cache, merge, query, alerts] = match self.role {
            Role::All => [25, 20, 5, 10, 20, 10],
            Role::Distributor => [55, 0, 0, 10, 5, 0],
            Role::Ingester => [15, 40, 0, 10, 15, 0],
            Role::Querier => [10, 0, 20, 10, 45, 5],
            Role::Ruler => [10, 0, 10, 5, 35, 25],
            Role::Compactor => [5, 0, 5, 60, 5, 0],
        };
        let (bytes, percent) = match usage {
            // A share of the whole limit, so that the largest accepted write does not depend on how the limit is
            // enforced.
            MemoryUse::Ingest => (self.limit, ingest),
            MemoryUse::Head => (self.heap, head),
            MemoryUse::Cache => (self.heap, cache),
            MemoryUse::Merge => (self.heap, merge),
            MemoryUse::Query => (self.heap, query),
            MemoryUse::Alerts => (self.heap, alerts),
        };
        bytes.saturating_mul(percent) / 100
    }
}

/// The memory limit in effect; 0 before [`Budget::install`].
pub fn limit() -> usize {
    LIMIT.get().copied().unwrap_or(0)
}

/// Adds the limit and the state of the pools to `metrics`.
pub fn collect_metrics(metrics: &mut Metrics) {
    let mut m = metrics.group("sextant_memory");
    m.add("limit_bytes", "Memory limit of the process.", limit() as u64);
    let capacities = MemoryUse::ALL.iter().map(|&usage| (usage.name(), pool(usage).capacity() as u64));
    m.add_by("pool_capacity_bytes", "Size of a memory pool.", "pool", capacities);
    // Heads and caches count their own memory.
    let reserving = [MemoryUse::Ingest, MemoryUse::Merge, MemoryUse::Query, MemoryUse::Alerts];
    let reserved = reserving.map(|usage| (usage.name(), pool(usage).used() as u64));
    m.add_by("pool_reserved_bytes", "Bytes reserved from a memory pool.", "pool", reserved);
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROLES: [Role; 6] =
        [Role::All, Role::Distributor, Role::Ingester, Role::Querier, Role::Compactor, Role::Ruler];

    fn pools_mib(role: Role, mapped: Option<usize>, cores: usize) -> usize {
        let budget = Budget::new(role, 1 << 30, mapped, cores);
        MemoryUse::ALL.iter().map(|&usage| budget.capacity(usage)).sum::<usize>() >> 20
    }

    #[test]
    fn pools_leave_headroom() {
        for role in ROLES {
            let pools = pools_mib(role, None, 2);
            assert!((512..=924).contains(&pools), "{role:?}: {pools}");
        }
    }

    /// In the overload test, about a third of the limit is mapped but not resident.
    #[test]
    fn pools_leave_a_third_of_a_resource_limit() {
        for role in ROLES {
            for cores in [2, 128] {
                let pools = pools_mib(role, Some(1 << 30), cores);
                assert!((400..=682).contains(&pools), "{role:?} on {cores} cores: {pools}");
            }
        }
    }
}

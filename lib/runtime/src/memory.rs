//! The memory budget of a process.
//!
//! The limit is divided into fixed pools, so that queries cannot starve writes, and neither can starve the flushes that free the
//! heads. Code reserves bytes before it allocates them and holds the [`Reservation`] for as long as the memory.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use sextant_model::ErrorClass;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

/// What memory is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryUse {
    /// Request bodies and decoded batches.
    Ingest,
    /// Rows that ingesters hold.
    Head,
    /// Block caches.
    Cache,
    /// Compactions.
    Merge,
    /// All queries together, and their responses.
    Query,
    /// The alerts of rules, and those posted to the Alertmanager.
    Alerts,
}

impl MemoryUse {
    /// Every use, in order of declaration.
    pub const ALL: &[Self] = &[Self::Ingest, Self::Head, Self::Cache, Self::Merge, Self::Query, Self::Alerts];

    /// The name in messages and metric labels.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ingest => "ingest",
            Self::Head => "head",
            Self::Cache => "cache",
            Self::Merge => "merge",
            Self::Query => "query",
            Self::Alerts => "alerts",
        }
    }
}

static POOLS: OnceLock<Vec<Arc<MemoryPool>>> = OnceLock::new();

fn pools(capacity: impl Fn(MemoryUse) -> usize) -> Vec<Arc<MemoryPool>> {
    MemoryUse::ALL.iter().map(|&usage| MemoryPool::new(usage, capacity(usage))).collect()
}

/// Sizes the pools of this process. Returns `false`, and changes nothing, if a pool was already in use.
pub fn install(capacity: impl Fn(MemoryUse) -> usize) -> bool {
    POOLS.set(pools(capacity)).is_ok()
}

/// The process-wide pool for a use. It is unlimited unless [`install`] was called first.
pub fn pool(usage: MemoryUse) -> &'static Arc<MemoryPool> {
    &POOLS.get_or_init(|| pools(|_| usize::MAX))[usage as usize]
}

/// A reservation did not fit into its pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "out of {} memory: {needed} bytes are needed and {available} of {capacity} are available; {} or raise --memory-limit",
    usage.name(),
    if self.is_permanent() { "send a smaller request" } else { "retry later" }
)]
pub struct MemoryExhausted {
    usage: MemoryUse,
    needed: usize,
    available: usize,
    capacity: usize,
}

impl MemoryExhausted {
    /// Whether the reservation exceeds even the empty pool, so that a retry cannot succeed.
    pub fn is_permanent(&self) -> bool {
        self.needed > self.capacity
    }

    /// The error class, which tells the caller how to react.
    pub fn class(&self) -> ErrorClass {
        match self.usage {
            _ if !self.is_permanent() => ErrorClass::Unavailable,
            MemoryUse::Ingest => ErrorClass::TooLarge,
            _ => ErrorClass::Unprocessable,
        }
    }
}

/// A number of bytes that reservations share.
#[derive(Debug)]
pub struct MemoryPool {
    usage: MemoryUse,
    capacity: usize,
    used: AtomicUsize,
    released: Notify,
}

impl MemoryPool {
    /// A pool outside the process budget.
    pub fn new(usage: MemoryUse, capacity: usize) -> Arc<Self> {
        Arc::new(Self { usage, capacity, used: AtomicUsize::new(0), released: Notify::new() })
    }

    /// Size in bytes; `usize::MAX` if unlimited.
    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Bytes reserved.
    pub fn used(&self) -> usize {
        self.used.load(Ordering::Acquire)
    }

    /// An empty reservation.
    pub fn reservation(self: &Arc<Self>) -> Reservation {
        Reservation { pool: self.clone(), bytes: AtomicUsize::new(0) }
    }
}

/// Bytes of a pool, returned on drop. The threads of one request can share it.
#[derive(Debug)]
pub struct Reservation {
    pool: Arc<MemoryPool>,
    bytes: AtomicUsize,
}

impl Reservation {
    /// Bytes held.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Acquire)
    }

    /// Reserves `bytes` more, or nothing.
    pub fn try_grow(&self, bytes: usize) -> Result<(), MemoryExhausted> {
        let MemoryPool { usage, capacity, .. } = *self.pool;
        let add = |used: usize| used.checked_add(bytes).filter(|&sum| sum <= capacity);
        if let Err(used) = self.pool.used.try_update(Ordering::AcqRel, Ordering::Acquire, add) {
            let held = self.bytes();
            let available = (capacity - used).saturating_add(held);
            return Err(MemoryExhausted { usage, needed: held.saturating_add(bytes), available, capacity });
        }
        self.bytes.fetch_add(bytes, Ordering::AcqRel);
        Ok(())
    }

    /// Reserves `bytes` more, waiting up to `wait` for others to release them. Waiters that already hold memory can block each
    /// other until one times out.
    pub async fn grow(&self, bytes: usize, wait: Duration) -> Result<(), MemoryExhausted> {
        let deadline = Instant::now() + wait;
        loop {
            // Created before the attempt, so that a release in between is not missed.
            let released = self.pool.released.notified();
            match self.try_grow(bytes) {
                Err(error) if !error.is_permanent() => {
                    timeout_at(deadline, released).await.map_err(|_| error)?
                }
                done => return done,
            }
        }
    }

    /// Releases `bytes`, or everything if less is held.
    pub fn shrink(&self, bytes: usize) {
        let subtract = |held: usize| Some(held.saturating_sub(bytes));
        let (Ok(held) | Err(held)) = self.bytes.try_update(Ordering::AcqRel, Ordering::Acquire, subtract);
        if held.min(bytes) > 0 {
            self.pool.used.fetch_sub(held.min(bytes), Ordering::AcqRel);
            self.pool.released.notify_waiters();
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink(usize::MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reservations_share_a_pool() {
        let pool = MemoryPool::new(MemoryUse::Ingest, 100);
        let (a, b) = (pool.reservation(), pool.reservation());
        a.try_grow(70).unwrap();
        assert_eq!(b.try_grow(31).unwrap_err().class(), ErrorClass::Unavailable);
        assert_eq!(a.try_grow(31).unwrap_err().class(), ErrorClass::TooLarge);
        assert!(b.grow(31, Duration::from_millis(1)).await.is_err());
        let (grown, ()) = tokio::join!(b.grow(100, Duration::from_secs(60)), async { drop(a) });
        grown.unwrap();
        b.shrink(40);
        assert_eq!((b.bytes(), pool.used()), (60, 60));
    }
}

//! Admission of write requests to the ingest memory pool.
//!
//! The listeners reserve 1/4 of the pool for wire bodies. Caches take 1/8, and decoding one request 5/8. A request never waits
//! while it holds decoded data: it drops its attempt, queues, and starts again with a larger reservation. So the first request in
//! the queue always gets its memory once the running ones finish. The requests of HA standbys borrow 1/8, and return it while others queue.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::Mutex;
use sextant_model::ErrorClass;
use sextant_proto::WriteError;
use sextant_runtime::memory::{MemoryPool, MemoryUse, Reservation};
use tokio::time::{Instant, timeout_at};

use crate::Distributor;

/// How long a request waits for memory before it gets a 503.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The ingest pool and its shares.
#[derive(Debug)]
pub(crate) struct IngestMemory {
    pool: Arc<MemoryPool>,
    identities: Arc<MemoryPool>,
    buffers: Arc<MemoryPool>,
    standbys: Arc<MemoryPool>,
    /// Tokio's mutex is fair, which makes this a FIFO queue.
    decode_queue: tokio::sync::Mutex<()>,
}

fn overloaded() -> WriteError {
    let reason = "out of ingest memory: too many writes are in progress; retry later or raise --memory-limit";
    WriteError::new(ErrorClass::Unavailable, reason)
}

fn never_fits(bytes_max: usize) -> WriteError {
    let reason = format!(
        "the request needs more than {bytes_max} bytes of ingest memory; send smaller requests or raise --memory-limit"
    );
    WriteError::new(ErrorClass::TooLarge, reason)
}

impl IngestMemory {
    pub(crate) fn new(pool: Arc<MemoryPool>) -> Self {
        let share = |parts: usize| MemoryPool::new(MemoryUse::Ingest, pool.capacity() / 32 * parts);
        let (identities, buffers, standbys) = (share(3), share(1), share(4));
        Self { pool, identities, buffers, standbys, decode_queue: Default::default() }
    }

    /// An empty reservation for what a request reads.
    pub(crate) fn reservation(&self) -> Reservation {
        self.pool.reservation()
    }

    /// An empty reservation for a tenant's series identities.
    pub(crate) fn for_identities(&self) -> CacheReservation {
        CacheReservation { share: self.identities.reservation(), pool: self.pool.reservation() }
    }

    /// An empty reservation for buffers that are kept between requests.
    pub(crate) fn for_buffers(&self) -> CacheReservation {
        CacheReservation { share: self.buffers.reservation(), pool: self.pool.reservation() }
    }

    /// An empty reservation for a request of an HA standby.
    pub(crate) fn for_standbys(&self) -> CacheReservation {
        CacheReservation { share: self.standbys.reservation(), pool: self.pool.reservation() }
    }

    /// Whether a large request waits for memory.
    pub(crate) fn is_contended(&self) -> bool {
        self.decode_queue.try_lock().is_err()
    }

    /// Runs `decode` until its charges fit. It must have no side effects.
    pub(crate) async fn admit<T, F: Future<Output = Result<T, WriteError>>>(
        &self,
        mut decode: impl FnMut(Budget) -> F,
    ) -> Result<(T, Budget), WriteError> {
        let (small, bytes_max) = (self.pool.capacity() / 32, self.pool.capacity() / 8 * 5);
        // While others wait, only small requests may skip the queue.
        let allowed = if self.decode_queue.try_lock().is_ok() { bytes_max } else { small };
        let mut budget = Budget::new(self.pool.reservation(), allowed, bytes_max);
        let (mut first, mut deadline) = (None, None);
        loop {
            let needed = match (decode(budget.clone()).await, budget.denied()) {
                (result, None) => {
                    budget.trim();
                    return result.map(|value| (value, budget));
                }
                (_, Some(needed)) if needed > bytes_max => return Err(never_fits(bytes_max)),
                (_, Some(needed)) => needed,
            };
            budget.0.reservation.shrink(usize::MAX);
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + WAIT_MAX);
            if needed > small && first.is_none() {
                first = Some(timeout_at(deadline, self.decode_queue.lock()).await.map_err(|_| overloaded())?);
            }
            // Doubling bounds the number of attempts.
            let (reservation, bytes) = (self.pool.reservation(), needed.saturating_mul(2).min(bytes_max));
            let grown = reservation.grow(bytes, deadline.saturating_duration_since(Instant::now())).await;
            grown.or_else(|_| reservation.try_grow(needed)).map_err(|_| overloaded())?;
            budget = Budget::new(reservation, if first.is_some() { bytes_max } else { small }, bytes_max);
        }
    }
}

impl Distributor {
    /// Runs `decode` until its charges fit, so it must have no side effects. Keep the budget as long as the value.
    pub(crate) async fn admit<T>(
        &self,
        mut decode: impl FnMut(&Budget) -> Result<T, WriteError>,
    ) -> Result<(T, Budget), WriteError> {
        self.memory().admit(move |budget| std::future::ready(decode(&budget))).await
    }
}

fn shrink_to(reservation: &Reservation, bytes: usize) {
    reservation.shrink(reservation.bytes().saturating_sub(bytes));
}

/// The memory reservation of a cache, which must cope with being denied.
#[derive(Debug)]
pub(crate) struct CacheReservation {
    share: Reservation,
    pool: Reservation,
}

impl CacheReservation {
    /// Sets the size. Returns `false`, and changes nothing, if there is no room.
    pub(crate) fn resize(&self, bytes: usize) -> bool {
        let more = bytes.saturating_sub(self.pool.bytes());
        let fits = self.share.try_grow(more).and_then(|()| self.pool.try_grow(more)).is_ok();
        shrink_to(&self.pool, bytes);
        shrink_to(&self.share, self.pool.bytes());
        fits
    }
}

/// The memory that one request decodes into. It is released when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Budget(Arc<Account>);

#[derive(Debug)]
struct Account {
    reservation: Reservation,
    /// The most that this attempt may reserve.
    allowed: usize,
    /// The most that any attempt may reserve.
    bytes_max: usize,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    bytes: usize,
    /// The largest total that did not fit.
    denied: Option<usize>,
}

impl Budget {
    fn new(reservation: Reservation, allowed: usize, bytes_max: usize) -> Self {
        Self(Arc::new(Account { reservation, allowed, bytes_max, usage: Mutex::default() }))
    }

    /// A budget outside the process's pool.
    pub(crate) fn unlimited() -> Self {
        Self::new(MemoryPool::new(MemoryUse::Ingest, usize::MAX).reservation(), usize::MAX, usize::MAX)
    }

    /// Accounts for memory that is about to be allocated.
    pub(crate) fn charge(&self, bytes: usize) -> Result<(), WriteError> {
        let Account { reservation, allowed, bytes_max, usage } = &*self.0;
        let mut usage = usage.lock();
        let total = usage.bytes.saturating_add(bytes);
        let missing = total.saturating_sub(reservation.bytes());
        if missing > 0 && (total > *allowed || reservation.try_grow(missing).is_err()) {
            usage.denied = usage.denied.max(Some(total));
            return Err(if total > *bytes_max { never_fits(*bytes_max) } else { overloaded() });
        }
        usage.bytes = total;
        Ok(())
    }

    /// Makes freed memory available to later charges.
    pub(crate) fn release(&self, bytes: usize) {
        let mut usage = self.0.usage.lock();
        usage.bytes = usage.bytes.saturating_sub(bytes);
    }

    /// Bytes charged and not released.
    pub(crate) fn used(&self) -> usize {
        self.0.usage.lock().bytes
    }

    /// The most that a request can ever charge.
    pub(crate) fn bytes_max(&self) -> usize {
        self.0.bytes_max
    }

    fn denied(&self) -> Option<usize> {
        self.0.usage.lock().denied
    }

    fn trim(&self) {
        shrink_to(&self.0.reservation, self.used());
    }
}

/// A byte buffer whose capacity is charged to a budget until it is dropped.
pub(crate) struct Buffer {
    pub bytes: Vec<u8>,
    charged: usize,
    budget: Budget,
}

impl Buffer {
    pub(crate) fn new(budget: &Budget) -> Self {
        Self { bytes: Vec::new(), charged: 0, budget: budget.clone() }
    }

    pub(crate) fn grow_to(&mut self, capacity: usize) -> Result<(), WriteError> {
        // Both allocations exist while the bytes are copied.
        self.budget.charge(capacity)?;
        self.bytes.reserve_exact(capacity.saturating_sub(self.bytes.len()));
        self.budget.release(std::mem::replace(&mut self.charged, capacity));
        Ok(())
    }

    pub(crate) fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.budget.release(self.charged);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn memory() -> IngestMemory {
        IngestMemory::new(MemoryPool::new(MemoryUse::Ingest, 256 * MIB))
    }

    /// Decodes one MiB at a time, so that concurrent requests compete.
    async fn decode(memory: &IngestMemory, mib: usize) -> Result<Budget, ErrorClass> {
        let attempt = |budget: Budget| async move {
            for _ in 0..mib {
                budget.charge(MIB)?;
                tokio::task::yield_now().await;
            }
            Ok(())
        };
        memory.admit(attempt).await.map(|((), budget)| budget).map_err(|e| e.class)
    }

    #[tokio::test(start_paused = true)]
    async fn every_request_of_a_burst_is_admitted() {
        let memory = &memory();
        let cache = memory.for_identities();
        assert!(cache.resize(24 * MIB) && !cache.resize(25 * MIB));
        let bodies = memory.pool.reservation();
        bodies.try_grow(64 * MIB).unwrap();
        let request = |i: usize| async move {
            let _budget = decode(memory, [160, 90, 3, 120][i % 4]).await.unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        futures::future::join_all((0..150).map(request)).await;
        assert_eq!(memory.pool.used(), 88 * MIB);
    }

    #[tokio::test(start_paused = true)]
    async fn overload_is_retryable_and_small_requests_pass() {
        let memory = memory();
        assert_eq!(decode(&memory, 161).await.unwrap_err(), ErrorClass::TooLarge);
        let _held = decode(&memory, 150).await.unwrap();
        let small = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            decode(&memory, 4).await
        };
        let (large, small) = tokio::join!(decode(&memory, 150), small);
        assert_eq!((large.unwrap_err(), small.unwrap().used()), (ErrorClass::Unavailable, 4 * MIB));
    }
}

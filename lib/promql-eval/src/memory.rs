//! The memory account of one query, shared by PromQL, LogQL and SQL.

use std::{
    fmt::Debug,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use crate::error::EvalError;

/// An account draws from the shared budget in multiples of this, so that small charges do not contend with other queries.
const DRAW_BYTES: usize = 64 << 10;

/// A budget that all queries of a process share.
pub trait SharedBudget: Debug + Send + Sync {
    /// Takes `bytes`, or nothing.
    fn try_grow(&self, bytes: usize) -> Result<(), EvalError>;
    /// Returns `bytes`.
    fn shrink(&self, bytes: usize);
}

/// The bytes that one query holds. Clones share the account; the default is unlimited.
#[derive(Clone, Debug)]
pub struct QueryMemory(Arc<Account>);

#[derive(Debug)]
struct Account {
    limit: usize,
    limit_name: &'static str,
    shared: Option<Box<dyn SharedBudget>>,
    used: Mutex<usize>,
    was_exceeded: AtomicBool,
    spare: Spare,
}

/// The memory that a query could do without.
#[derive(Default)]
struct Spare {
    bytes: AtomicUsize,
    releases: Mutex<Vec<Box<dyn FnOnce() + Send>>>,
}

impl Debug for Spare {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.bytes.fmt(f)
    }
}

impl Default for QueryMemory {
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl QueryMemory {
    /// An account outside any shared budget.
    pub fn new(limit: usize) -> Self {
        let limit_name = "max_query_memory_bytes";
        Self(Arc::new(Account {
            limit,
            limit_name,
            shared: None,
            used: Mutex::new(0),
            was_exceeded: false.into(),
            spare: Spare::default(),
        }))
    }

    /// An account that also draws from `shared`. Errors call the limit `limit_name`.
    pub fn within(shared: Box<dyn SharedBudget>, limit: usize, limit_name: &'static str) -> Self {
        Self(Arc::new(Account {
            limit,
            limit_name,
            shared: Some(shared),
            used: Mutex::new(0),
            was_exceeded: false.into(),
            spare: Spare::default(),
        }))
    }

    /// The most bytes that the query may hold.
    pub fn limit(&self) -> usize {
        self.0.limit
    }

    /// The bytes that it holds now.
    pub fn used(&self) -> usize {
        *self.0.used()
    }

    /// Whether a charge has failed for the limit.
    pub fn was_exceeded(&self) -> bool {
        self.0.was_exceeded.load(Relaxed)
    }

    /// Takes `bytes` that only save time, unless all such bytes would exceed `lent_max`. A refusal is no failure of the query.
    pub fn try_lend(&self, bytes: usize, lent_max: usize) -> bool {
        let lent = &self.0.spare.bytes;
        let is_taken =
            lent.fetch_add(bytes, Relaxed) + bytes <= lent_max && self.0.try_grow(bytes, false).is_ok();
        if !is_taken {
            lent.fetch_sub(bytes, Relaxed);
        }
        is_taken
    }

    /// Returns bytes that [`Self::try_lend`] took.
    pub fn repay(&self, bytes: usize) {
        self.0.shrink(bytes);
        self.0.spare.bytes.fetch_sub(bytes, Relaxed);
    }

    /// The bytes that are lent now.
    pub fn lent(&self) -> usize {
        self.0.spare.bytes.load(Relaxed)
    }

    /// Calls `release` once, before a charge fails. It may return memory, but must not take any.
    pub fn on_shortage(&self, release: Box<dyn FnOnce() + Send>) {
        self.0.spare.releases.lock().unwrap_or_else(PoisonError::into_inner).push(release);
    }

    /// An empty charge.
    pub fn charge(&self) -> MemoryCharge {
        MemoryCharge { memory: self.clone(), bytes: AtomicUsize::new(0) }
    }

    /// A charge of `bytes`.
    pub fn reserve(&self, bytes: usize) -> Result<MemoryCharge, EvalError> {
        let charge = self.charge();
        charge.grow(bytes)?;
        Ok(charge)
    }
}

impl Account {
    fn used(&self) -> MutexGuard<'_, usize> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn drawn(&self, used: usize) -> usize {
        used.div_ceil(DRAW_BYTES).saturating_mul(DRAW_BYTES).min(self.limit)
    }

    fn grow(&self, bytes: usize) -> Result<(), EvalError> {
        self.try_grow(bytes, false).or_else(|_| {
            // The lock makes concurrent charges wait for the memory too.
            let mut releases = self.spare.releases.lock().unwrap_or_else(PoisonError::into_inner);
            releases.drain(..).for_each(|release| release());
            self.try_grow(bytes, true)
        })
    }

    fn try_grow(&self, bytes: usize, is_final: bool) -> Result<(), EvalError> {
        let mut used = self.used();
        let Some(total) = used.checked_add(bytes).filter(|&total| total <= self.limit) else {
            self.was_exceeded.fetch_or(is_final, Relaxed);
            return Err(EvalError::Limit {
                what: format!(
                    "the query needs at least {} bytes of memory; narrow it or raise the limit",
                    used.saturating_add(bytes)
                ),
                limit: self.limit_name,
                value: self.limit as u64,
            });
        };
        if let (Some(shared), more @ 1..) = (&self.shared, self.drawn(total) - self.drawn(*used)) {
            shared.try_grow(more)?;
        }
        *used = total;
        Ok(())
    }

    fn shrink(&self, bytes: usize) {
        let mut used = self.used();
        if let (Some(shared), less @ 1..) = (&self.shared, self.drawn(*used) - self.drawn(*used - bytes)) {
            shared.shrink(less);
        }
        *used -= bytes;
    }
}

/// Bytes of a query's account, returned on drop.
#[derive(Debug, Default)]
pub struct MemoryCharge {
    memory: QueryMemory,
    bytes: AtomicUsize,
}

impl MemoryCharge {
    /// The account that is charged.
    pub fn memory(&self) -> &QueryMemory {
        &self.memory
    }

    /// Bytes charged.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Charges `bytes` more, or nothing.
    pub fn grow(&self, bytes: usize) -> Result<(), EvalError> {
        if bytes > 0 {
            self.memory.0.grow(bytes)?;
            self.bytes.fetch_add(bytes, Relaxed);
        }
        Ok(())
    }

    /// Raises the charge to at least `total`.
    #[inline]
    pub fn grow_to(&self, total: usize) -> Result<(), EvalError> {
        self.grow(total.saturating_sub(self.bytes()))
    }

    /// Sets the charge to `total`.
    pub fn resize(&self, total: usize) -> Result<(), EvalError> {
        self.shrink(self.bytes().saturating_sub(total));
        self.grow_to(total)
    }

    /// Returns `bytes`, or everything if less is charged.
    pub fn shrink(&self, bytes: usize) {
        let (Ok(held) | Err(held)) =
            self.bytes.try_update(Relaxed, Relaxed, |held| Some(held.saturating_sub(bytes)));
        if held.min(bytes) > 0 {
            self.memory.0.shrink(held.min(bytes));
        }
    }
}

impl Drop for MemoryCharge {
    fn drop(&mut self) {
        self.shrink(usize::MAX);
    }
}

//! Divides a process's memory for alerts among its rules, and the tenants of its Alertmanager.
//!
//! Each may take half of what the others leave, so a storm leaves room for the alerts that follow it. Alerts that are held already are
//! never dropped, since that would resolve them falsely.

use std::sync::Arc;

use sextant_runtime::memory::{self, MemoryPool, MemoryUse, Reservation};

/// These fit even into a full pool, so that every rule can still page.
const ALERTS_MIN: usize = 100;

/// A pool for alerts. The default is unlimited.
#[derive(Clone)]
pub struct AlertMemory(Arc<MemoryPool>);

/// One holder's part of an [`AlertMemory`], returned on drop.
pub struct AlertCharge {
    pool: Arc<MemoryPool>,
    held: Reservation,
}

impl Default for AlertMemory {
    fn default() -> Self {
        Self::with_capacity(usize::MAX)
    }
}

impl AlertMemory {
    /// The pool that follows the memory limit.
    pub fn of_process() -> Self {
        Self(memory::pool(MemoryUse::Alerts).clone())
    }

    /// A pool outside the process's budget.
    pub fn with_capacity(bytes: usize) -> Self {
        Self(MemoryPool::new(MemoryUse::Alerts, bytes))
    }

    pub fn charge(&self) -> AlertCharge {
        AlertCharge { pool: self.0.clone(), held: self.0.reservation() }
    }
}

impl AlertCharge {
    /// How many alerts of a size the holder may have in all, besides `other_bytes` that it must keep.
    pub fn alerts_max(&self, alert_bytes: usize, other_bytes: usize) -> usize {
        let available = self.free().saturating_add(self.held.bytes()).saturating_sub(other_bytes);
        (available / 2 / alert_bytes).max(ALERTS_MIN)
    }

    /// States what the holder takes. More than is free only fills the pool.
    pub fn set(&self, bytes: usize) {
        self.held.shrink(self.held.bytes().saturating_sub(bytes));
        // A failure means that another holder has just grown.
        while self.held.try_grow(bytes.saturating_sub(self.held.bytes()).min(self.free())).is_err() {}
    }

    fn free(&self) -> usize {
        self.pool.capacity() - self.pool.used()
    }
}

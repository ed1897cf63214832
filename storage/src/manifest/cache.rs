//! What a handle knows about each tenant's manifest, and the locks that keep its callers from repeating each other's work.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::{BoxFuture, WeakShared};
use parking_lot::Mutex;
use sextant_model::TenantId;

use super::{Manifest, batch::Batches, state::State};
use crate::{Result, StorageError};

/// Tenants without a manifest are dropped whenever this many tenants have been added, because clients choose tenant names.
const EMPTY_MAX: usize = 10_000;
/// How long a caller waits in a [`Queue`]. During an outage it would otherwise wait for the timeouts of all before it.
pub(super) const QUEUE_WAIT: Duration = Duration::from_secs(10);

pub(super) type Refresh = BoxFuture<'static, Result<()>>;

#[derive(Default)]
pub(super) struct Cache {
    tenants: HashMap<TenantId, Arc<Slot>>,
    added: usize,
}

impl Cache {
    pub fn slot(&mut self, tenant: &TenantId, signal: &str) -> Arc<Slot> {
        if let Some(slot) = self.tenants.get(tenant) {
            return slot.clone();
        }
        self.added += 1;
        if self.added.is_multiple_of(EMPTY_MAX) {
            self.tenants.retain(|_, slot| Arc::strong_count(slot) > 1 || slot.version() > 0);
        }
        let state = State::new(Manifest::empty(tenant, signal));
        let slot = Arc::new(Slot {
            tenant: tenant.clone(),
            known: Mutex::new(Known {
                state,
                checked: None,
                confirmed: None,
                failed: None,
                refresh: None,
                older: None,
            }),
            commits: Queue::default(),
            reads: Queue::default(),
            batches: Batches::default(),
        });
        self.tenants.insert(tenant.clone(), slot.clone());
        slot
    }
}

/// One tenant's entry.
pub(super) struct Slot {
    pub tenant: TenantId,
    pub known: Mutex<Known>,
    /// Commits of one handle would only conflict with each other.
    pub commits: Queue,
    /// Concurrent readers would each fetch the same checkpoint.
    pub reads: Queue,
    pub batches: Batches,
}

impl Slot {
    pub fn version(&self) -> u64 {
        self.known.lock().state.version()
    }

    pub fn manifest(&self) -> Arc<Manifest> {
        self.known.lock().state.manifest()
    }

    /// Logs the first failure of an outage.
    pub fn note_failure(&self, error: StorageError) {
        if self.known.lock().failed.replace((Instant::now(), error.clone())).is_none() {
            tracing::warn!(tenant = %self.tenant, %error, "manifest refresh failed; using the cached version, if any");
        }
    }
}

pub(super) struct Known {
    pub state: State,
    /// The last time at which the store is known to have had no newer version.
    pub checked: Option<Instant>,
    /// The same, by [`crate::Changes::confirm`]. A commit must not rely on it.
    pub confirmed: Option<Instant>,
    /// The last refresh that failed or was too slow, unless one has succeeded since.
    pub failed: Option<(Instant, StorageError)>,
    /// The last background refresh, and when it started.
    pub refresh: Option<(WeakShared<Refresh>, Instant)>,
    /// The last older version that was requested, and when. Every task of a query requests the same.
    pub older: Option<(Arc<Manifest>, Instant)>,
}

impl Known {
    /// Replaces the state, unless it is at least as new.
    pub fn advance(&mut self, state: State) {
        if state.version() > self.state.version() {
            self.state = state;
        }
    }
}

/// Lets callers proceed one at a time. It only saves work; correctness never depends on it.
#[derive(Default)]
pub(super) struct Queue(tokio::sync::Mutex<()>);

impl Queue {
    pub async fn enter(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        match self.0.try_lock() {
            Ok(guard) => Some(guard),
            Err(_) => tokio::time::timeout(QUEUE_WAIT, self.0.lock()).await.ok(),
        }
    }
}

//! The limits in force, which change with the file.

use std::{fmt, sync::Arc};

use arc_swap::ArcSwap;
use sextant_model::TenantId;

use crate::{Limits, TenantLimits, TenantNaming};

/// The default of `late_data_allowance`. It covers the batches of an SDK and a Collector and one retry, and keeps alerts prompt (ADR 64).
pub const LATE_DATA_ALLOWANCE_MS: i64 = 15_000;

/// The current limits. Cheap to clone and read, and replaced atomically at runtime.
#[derive(Clone, Default)]
pub struct LimitsHandle(Arc<ArcSwap<Limits>>);

impl LimitsHandle {
    /// A handle that starts with these limits.
    pub fn new(limits: Limits) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(limits)))
    }

    /// A tenant's current limits. Call this once per request, so that the request sees one version.
    pub fn of(&self, tenant: &TenantId) -> Arc<TenantLimits> {
        self.0.load().of(tenant).clone()
    }

    /// A tenant's current rules for names and labels.
    pub fn naming(&self, tenant: &TenantId) -> Arc<TenantNaming> {
        self.0.load().naming(tenant).clone()
    }

    /// [`Self::of`] and [`Self::naming`] from one version of the file. A new period with the old exceptions would delete too much.
    pub fn with_naming(&self, tenant: &TenantId) -> (Arc<TenantLimits>, Arc<TenantNaming>) {
        let limits = self.0.load();
        (limits.of(tenant).clone(), limits.naming(tenant).clone())
    }

    /// A tenant's current `late_data_allowance`. 0 turns it off.
    pub fn late_data_allowance_ms(&self, tenant: &TenantId) -> i64 {
        let allowance = self.0.load().naming(tenant).late_data_allowance;
        allowance.map_or(LATE_DATA_ALLOWANCE_MS, |allowance| allowance.get_ms().unwrap_or(0))
    }

    /// The current limits of tenants without an override.
    pub fn defaults(&self) -> Arc<TenantLimits> {
        self.0.load().defaults().clone()
    }

    /// The current version of the file.
    pub fn current(&self) -> Arc<Limits> {
        self.0.load_full()
    }

    /// Replaces the current limits.
    pub fn replace(&self, limits: Limits) {
        self.0.store(Arc::new(limits));
    }
}

impl fmt::Debug for LimitsHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.current().fmt(f)
    }
}

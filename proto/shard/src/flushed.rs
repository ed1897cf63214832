//! What a shard reports about its flushes, so that nobody has to poll the manifests of idle tenants.

use sextant_model::TenantId;

/// The last flush of a tenant's signal by one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flushed {
    /// The tenant.
    pub tenant: TenantId,
    /// The signal, as it appears in the bucket's paths.
    pub signal: String,
    /// The WAL position that the manifest covers.
    pub position: u64,
    /// Whether every seal up to this position is flushed, so that the next request may start after it.
    pub is_settled: bool,
}

//! What a shard reports about its writers, so that nobody has to poll silent tenants.

use sextant_model::TenantId;

use crate::WalCursor;

/// The tenants whose rows were written or deleted between two cursors.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardActivity {
    /// Where the next request continues.
    pub cursor: WalCursor,
    /// Whether the shard knows all entries since the request's cursor. If not, `signals` may lack some.
    pub is_complete: bool,
    pub signals: Vec<ActiveSignal>,
}

/// One tenant's signal in one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveSignal {
    pub tenant: TenantId,
    /// The signal, as it appears in the bucket's paths.
    pub signal: String,
    /// Uncompressed bytes of batches a second, averaged over about the minute before the last one.
    pub load: u64,
}

impl ActiveSignal {
    pub fn new(tenant: TenantId, signal: String, load: u64) -> Self {
        Self { tenant, signal, load }
    }
}

//! What a shard has changed since a point in its WAL. Queriers validate cached results with it.

use sextant_model::TenantId;

/// A point in a shard's WAL. The default is its beginning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalCursor {
    /// All entries up to this position are applied.
    pub position: u64,
    /// Tells apart WALs that have different entries at the position.
    pub history: u64,
}

/// A request for the changes to a tenant's samples or log lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangesRequest {
    /// The tenant.
    pub tenant: TenantId,
    /// Whether it is about log lines instead of samples.
    pub lines: bool,
    /// The cursor of an earlier response.
    pub since: WalCursor,
}

/// The changes between two cursors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardChanges {
    /// Every read that starts after the response sees the entries up to here.
    pub cursor: WalCursor,
    /// Inclusive ranges of milliseconds that contain the timestamp of every row written or deleted since the request's
    /// cursor, flushed or not. They may contain more: all time, if the shard cannot tell.
    pub ranges: Vec<(i64, i64)>,
}

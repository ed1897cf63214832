//! Requests about all of a tenant's rows of a signal.

use sextant_model::TenantId;
use sextant_tables::Signal;

pub use crate::messages::HeadUsage;

/// Asks a shard for the size of a tenant's unflushed rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsageRequest {
    pub tenant: TenantId,
    /// The signals, each with the position up to which the manifest in use covers the shard.
    pub covered: Vec<(Signal, u64)>,
}

/// A deletion of all of a tenant's rows of a signal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignalDeletion {
    pub tenant: TenantId,
    pub signal: Signal,
    /// A retry with the same id deletes no later rows.
    pub id: u128,
    /// When the deletion was requested, in Unix milliseconds. Ids expire by this clock.
    pub now_ms: i64,
}

impl HeadUsage {
    /// Widens the time range.
    pub fn include(&mut self, min_t: i64, max_t: i64) {
        self.min_t = Some(self.min_t.map_or(min_t, |t| t.min(min_t)));
        self.max_t = self.max_t.max(Some(max_t));
    }

    /// Adds the rows of another shard.
    pub fn add(&mut self, other: &Self) {
        self.rows += other.rows;
        self.bytes += other.bytes;
        self.series += other.series;
        if let Some((min_t, max_t)) = other.min_t.zip(other.max_t) {
            self.include(min_t, max_t);
        }
    }
}

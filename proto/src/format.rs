//! The format version: what every member of a cluster can read.

/// A set of WAL entries, batch encodings and stored formats. Nothing of a version is written before all members support it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FormatVersion(pub u32);

impl FormatVersion {
    /// The first format. It also stands for a version that is not known yet.
    pub const V1: Self = Self(1);
    /// Adds WAL history, seals of one tenant and signal, delta intervals, log row ids, tables, shard growth and the alerting state.
    pub const V2: Self = Self(2);
    /// Adds compressed batches, indexed span blocks and the replicated progress of span metrics.
    pub const V3: Self = Self(3);
    /// Adds a copy of the metadata on every ingester, narrow tenants, the terms of batches, and the entries with which a group continues after lost history.
    pub const V4: Self = Self(4);
    /// Adds retention tombstones with ordered rules, the proof of the cluster's key, keyed ids of masked lines, series that are
    /// named by their OTLP scope and without their replica, log block 4, and stacks in trees.
    pub const V5: Self = Self(5);
    /// The oldest version that this build writes. Earlier ones are only read.
    pub const OLDEST_WRITTEN: Self = Self::V4;
    /// The newest version that this build supports.
    pub const CURRENT: Self = Self::V5;
}

impl Default for FormatVersion {
    fn default() -> Self {
        Self::V1
    }
}

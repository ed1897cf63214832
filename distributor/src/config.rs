//! Distributor configuration.

/// Options of the distributor.
#[derive(Clone, Debug, PartialEq)]
pub struct DistributorConfig {
    /// Number of parts that the series of one target (`job`, `instance`) are split into for sharding. 1 keeps a target
    /// in one shard. All distributors must use the same value, because it determines the shard.
    pub target_split: u32,
    /// Maximum cached series identities per tenant, about 80 bytes each. A tenant with more series repeatedly takes the
    /// slow path.
    pub cached_series_max: usize,
    /// Maximum number of tenants with cached identities. The longest-idle tenants are evicted first.
    pub cached_tenants_max: usize,
    /// How many times a batch is resent with labels because the shard started a new epoch.
    pub stale_epoch_retries: u32,
    /// Add the labels `__type__` and `__unit__` from remote write 2.0 metadata.
    pub type_and_unit_labels: bool,
}

impl Default for DistributorConfig {
    fn default() -> Self {
        Self {
            target_split: 1,
            cached_series_max: 4_000_000,
            cached_tenants_max: 10_000,
            stale_epoch_retries: 4,
            type_and_unit_labels: false,
        }
    }
}

//! A client's view of shard placement.

use std::sync::Arc;

use sextant_proto::FormatVersion;
use tokio::sync::watch;

use crate::Layout;

/// One ingester that holds a shard.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    /// Its node id.
    pub node: u64,
    /// `host:port` of its `sextant.v1.Shards`.
    pub address: String,
}

/// The replicas of one shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardPlacement {
    /// All replicas, in any order.
    pub replicas: Vec<Replica>,
    /// The presumed leader. If this is wrong, nodes redirect to the actual one.
    pub leader: Option<u64>,
}

/// The placement of all shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlacementView {
    /// The number of shards. It never decreases, and is 0 until it is known.
    pub shard_count: u32,
    /// Indexed by shard id. Missing shards have no ingesters yet.
    pub shards: Vec<ShardPlacement>,
}

/// A source of shard placement updates.
pub trait Placement: Send + Sync {
    /// Watches the current placement.
    fn shards(&self) -> watch::Receiver<Arc<PlacementView>>;

    /// Watches the format version that the cluster writes.
    fn format(&self) -> watch::Receiver<FormatVersion> {
        watch::channel(FormatVersion::V1).1
    }

    /// Watches the shard layout, which must be known before the placement is. `None` if it cannot change.
    fn layout(&self) -> Option<watch::Receiver<Arc<Layout>>> {
        None
    }
}

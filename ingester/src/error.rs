//! Ingester errors. Reads and writes fail with `sextant_shard::ShardError`.

use std::{io, path::PathBuf};

use sextant_model::ErrorClass;
use sextant_replication::{
    CheckpointError, Member, NodeId, OpenError as GroupError, ProposeError, ReadError, StoreError,
};
use sextant_shard::{Leader, LocalError, ShardError};
use sextant_storage::StorageError;

use crate::shard::Shard;

/// The ingester failed to start. Requires operator action.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The shard count cannot be lowered.
    #[error(
        "{file} was created with ingester.shards={found}; it cannot be opened with ingester.shards={configured}, because shards can only be added"
    )]
    ShardsChanged {
        /// The file that stores the shard count.
        file: PathBuf,
        /// The stored count.
        found: String,
        /// The configured count.
        configured: u32,
    },
    /// The configured shard count is zero.
    #[error("ingester.shards must be at least 1")]
    NoShards,
    /// A file or directory could not be read or written.
    #[error("{file}: {source}")]
    Io {
        /// The file.
        file: PathBuf,
        /// The error.
        source: io::Error,
    },
    /// The WAL failed to open.
    #[error(transparent)]
    Log(#[from] StoreError),
    /// A shard's Raft group failed to open.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// A new WAL needs the positions that the manifests cover, and they could not be read from the object store.
    #[error("cannot read the manifests to find the start position of a new WAL: {0}")]
    Storage(#[from] StorageError),
    /// The first entry of a new WAL could not be written.
    #[error("initializing the WAL: {0}")]
    Begin(#[from] ProposeError),
    /// The shard is already open on this node.
    #[error("shard {0} is already open")]
    AlreadyOpen(u32),
    /// The task that opens the WAL panicked or was cancelled.
    #[error("opening the WAL: {0}")]
    Task(#[from] tokio::task::JoinError),
}

/// A flush did not complete. No data is lost: the rows stay in memory and in the WAL, and the flush is retried.
#[derive(Debug, thiserror::Error)]
pub enum FlushError {
    /// An object store or manifest operation failed.
    #[error("shard {shard}, tenant {tenant}: {source}")]
    Storage {
        /// The shard.
        shard: u32,
        /// The tenant.
        tenant: String,
        /// The error.
        source: StorageError,
    },
    /// A seal or release entry could not be written to the WAL.
    #[error("shard {shard}: {source}")]
    Log {
        /// The shard.
        shard: u32,
        /// The error.
        source: ProposeError,
    },
    /// This member could not confirm that it is still the leader.
    #[error("shard {shard}: {source}")]
    Barrier {
        /// The shard.
        shard: u32,
        /// The error.
        source: ReadError,
    },
    /// The flush succeeded, but the checkpoint could not be written.
    #[error("shard {shard}: {source}")]
    Checkpoint {
        /// The shard.
        shard: u32,
        /// The error.
        source: CheckpointError,
    },
    /// The WAL failed to sync, another process owns the bucket, or a test injected a fault.
    #[error(transparent)]
    Fault(io::Error),
    /// The task that writes a block panicked or was cancelled.
    #[error("writing a block: {0}")]
    Task(#[from] tokio::task::JoinError),
    /// The manifest covers entries that this WAL does not have, so new rows would be mistaken for flushed ones. The shard is fenced.
    #[error(
        "shard {shard} is fenced: the manifest of tenant {tenant} covers position {covered} of another WAL history (this WAL \
         ends at {position}). This data directory is stale, or a second one uses the same bucket. Stop all other writers, \
         then start with the newest data directory or an empty one; to keep this one's unflushed rows, start it once with \
         --ingester.adopt-bucket"
    )]
    LogSetBack {
        /// The shard.
        shard: u32,
        /// The tenant.
        tenant: String,
        /// The position that the manifest covers.
        covered: u64,
        /// The last position of the WAL.
        position: u64,
    },
    /// Another member leads the shard and flushes it.
    #[error("shard {shard} is led by another member")]
    NotLeader {
        /// The shard.
        shard: u32,
    },
}

impl FlushError {
    /// The error class, which tells the caller how to react.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Storage { source, .. } => source.class(),
            Self::LogSetBack { .. } => ErrorClass::Internal,
            _ => ErrorClass::Unavailable,
        }
    }
}

/// Converts a failed proposal into the error for the shard's caller.
pub(crate) fn refused(shard: &Shard, error: ProposeError) -> LocalError {
    LocalError::Shard(match error {
        ProposeError::NotLeader { leader } => return led_elsewhere(shard, leader),
        ProposeError::LogFull { bytes, max, .. } => ShardError::Overloaded(format!(
            "the WAL holds {bytes} bytes, the limit is {max} (ingester.wal_max_size); it shrinks with the next flush"
        )),
        ProposeError::TooLarge { .. } => ShardError::Limit(error.to_string()),
        _ => ShardError::Unavailable(error.to_string()),
    })
}

/// Converts a failed read barrier into the error for the shard's caller.
pub(crate) fn unready(shard: &Shard, error: ReadError) -> LocalError {
    match error {
        ReadError::NotLeader { leader } => led_elsewhere(shard, leader),
        other => LocalError::Shard(ShardError::Unavailable(other.to_string())),
    }
}

fn led_elsewhere(shard: &Shard, leader: Option<(NodeId, Member)>) -> LocalError {
    let leader = leader.map(|(node, member)| Leader { node: node.0, address: member.address });
    LocalError::NotLeader { leader, term: shard.group.metrics().term }
}

//! Metadata commands, as stored in the WAL.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{ClusterId, NodeId, metadata::MemberState};

/// Version of the commands that this program writes, and the newest that it reads.
const VERSION: u32 = 1;

/// The information that a member registers about itself.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MemberInfo {
    /// Human-readable name, unique among the members.
    pub name: String,
    /// The address of its gRPC listener, for Raft and for requests between roles.
    pub address: String,
    /// The addresses of other listeners, by protocol (`http`, …).
    #[serde(default)]
    pub addresses: BTreeMap<String, String>,
    /// Failure domain. Empty if zones are not used.
    #[serde(default)]
    pub zone: String,
    /// The member's role. [`super::INGESTER`] holds shards.
    pub role: String,
    /// Its share of the shards relative to others; 0 counts as 1.
    #[serde(default)]
    pub capacity: u32,
}

/// A change to the metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// Creates the cluster. Every starting node may send it; the first one sets the replication factor.
    Init {
        /// The cluster id.
        cluster: ClusterId,
        /// The initial number of shards.
        shards: u32,
        /// Replicas of each shard.
        replication: u32,
    },
    /// Changes the replication factor.
    SetReplication {
        /// Replicas of each shard.
        replication: u32,
    },
    /// Adds a node as `joining`, or updates a member's info without changing its state. A node that has left rejoins.
    Register {
        /// The node.
        node: NodeId,
        /// The node's info.
        info: MemberInfo,
    },
    /// Changes a member's lifecycle state.
    SetMemberState {
        /// The node.
        node: NodeId,
        /// Its new state.
        state: MemberState,
    },
    /// Records a shard's replicas after its group has changed. For a new shard, this tells the nodes to create the
    /// group.
    SetReplicas {
        /// The shard.
        shard: u32,
        /// The currently recorded replicas must equal this.
        expected: Vec<NodeId>,
        /// The new replicas. The first is the preferred leader.
        replicas: Vec<NodeId>,
    },
    /// Sets or deletes a value.
    Put {
        /// The key's namespace: `tenants`, `limits`, `rules`, …
        namespace: String,
        /// The key.
        key: String,
        /// The revision that the value must have. 0 requires that it does not exist, and `None` skips the check.
        expected: Option<u64>,
        /// The value, or `None` to delete it.
        value: Option<String>,
    },
    /// Acquires or renews a lease. Returns its token.
    Claim {
        /// The lease name.
        name: String,
        /// The holder.
        holder: String,
        /// The lease duration in milliseconds.
        ttl_ms: u64,
        /// The proposer's clock, in Unix milliseconds.
        now_ms: u64,
    },
    /// Releases a lease. Does nothing if another holder has it.
    Release {
        /// The lease name.
        name: String,
        /// The holder.
        holder: String,
    },
}

/// Why a command was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    /// The current value differs from the expected one. Read it again and retry.
    #[error("changed concurrently (revision {found})")]
    Conflict {
        /// The current revision, or 0 if there is no value.
        found: u64,
    },
    /// Another holder has the lease.
    #[error("held by {holder} until {expires_ms}")]
    Held {
        /// The current holder.
        holder: String,
        /// The expiry time, in Unix milliseconds.
        expires_ms: u64,
    },
    /// There is no such member or shard.
    #[error("no such member or shard")]
    NotFound,
    /// [`Command::Init`] has not been applied yet.
    #[error("the cluster is not initialized yet")]
    NotMade,
    /// The cluster was created with different settings.
    #[error("the cluster is already initialized as {id} with {shards} shards")]
    AlreadyMade {
        /// Its id.
        id: ClusterId,
        /// Its number of shards.
        shards: u32,
    },
    /// A size limit was exceeded.
    #[error("{bytes} bytes, the limit is {max}")]
    TooLarge {
        /// The resulting size.
        bytes: u64,
        /// The limit.
        max: u64,
    },
    /// The command is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The WAL contains a command from a newer version. This member applies nothing further until it is upgraded.
    #[error("command version {0} is newer than this program")]
    Unsupported(u32),
}

#[derive(Serialize)]
struct Written<'a> {
    version: u32,
    command: &'a Command,
}

#[derive(Deserialize)]
struct Version {
    version: u32,
}

#[derive(Deserialize)]
struct Read {
    command: Command,
}

/// The namespace and key of the value that, when it is set, adds shards up to its number.
pub(super) const SHARD_COUNT: (&str, &str) = ("shards", "count");

/// Likewise, the value that raises the revision to its number.
pub(super) const REVISION: (&str, &str) = ("cluster", "revision");

impl Command {
    /// Skips the revisions of lost history, so that processes prefer this state to any that they know.
    pub fn skip_to(revision: u64) -> Self {
        let (namespace, key) = (REVISION.0.to_owned(), REVISION.1.to_owned());
        Self::Put { namespace, key, expected: None, value: Some(revision.to_string()) }
    }

    /// Adds shards until there are `count`.
    pub fn grow(count: u32) -> Self {
        let (namespace, key) = (SHARD_COUNT.0.to_owned(), SHARD_COUNT.1.to_owned());
        Self::Put { namespace, key, expected: None, value: Some(count.to_string()) }
    }

    /// Encodes the command as a payload.
    pub fn encode(&self) -> Result<Bytes, CommandError> {
        let written = serde_json::to_vec(&Written { version: VERSION, command: self });
        written.map(Bytes::from).map_err(|e| CommandError::Invalid(e.to_string()))
    }

    /// Decodes a command from a payload.
    pub fn decode(payload: &[u8]) -> Result<Self, CommandError> {
        let invalid = |e: serde_json::Error| CommandError::Invalid(format!("invalid command: {e}"));
        let Version { version } = serde_json::from_slice(payload).map_err(invalid)?;
        if version > VERSION {
            return Err(CommandError::Unsupported(version));
        }
        serde_json::from_slice::<Read>(payload).map(|read| read.command).map_err(invalid)
    }
}

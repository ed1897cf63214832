//! Cluster control messages, in JSON: a versioned request, and a reply or a refusal.
//!
//! A node reads every version up to its own and ignores unknown fields. It responds to an unknown request with
//! [`Refusal::Failed`]. Two releases therefore interoperate during an upgrade.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sextant_replication::{ClusterId, GroupId, NodeId, metadata};

/// Version of the messages.
pub const MESSAGE_VERSION: u32 = 1;

/// A request, with the fields needed to reject an incompatible caller.
#[derive(Debug, Serialize, Deserialize)]
pub struct Envelope {
    pub version: u32,
    pub cluster: ClusterId,
    /// The newest format version that the caller supports. The first release sends none.
    pub format: Option<u32>,
    pub request: Request,
}

/// A request to an ingester.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Returns the node's id, and whether it knows of a cluster.
    Hello,
    /// Returns the metadata state once its revision is above `after`, or after `wait_ms` regardless.
    State {
        /// The caller's current revision, or 0.
        after: u64,
        /// The maximum wait.
        wait_ms: u64,
    },
    /// Applies a command to the metadata, on its leader.
    Propose(metadata::Command),
    /// Acts on the node's replica of a shard.
    Shard {
        /// The shard, or another group as [`number_of`] gives it.
        shard: u32,
        /// The action.
        action: Action,
    },
    /// Opens an empty metadata replica, for the leader to replicate to.
    OpenMetadata,
    /// Opens an empty replica of the alerting state.
    OpenAlerting,
}

/// An action on a Raft group. See [`crate::RemoteAdmin`].
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// The group as its leader sees it.
    Status,
    /// Opens an empty group, for its leader to replicate to.
    Open,
    /// Adds a learner.
    AddLearner {
        /// The member.
        node: NodeId,
        /// Its address.
        address: String,
    },
    /// Replaces the set of voters.
    ChangeVoters(BTreeSet<NodeId>),
    /// Removes a member from the group.
    Remove(NodeId),
    /// Makes a voter the leader.
    Transfer(NodeId),
    /// On the leader, flushes everything acknowledged so far to blocks.
    Flush,
}

/// A successful response.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// Reply to [`Request::Hello`].
    Hello {
        /// The node.
        node: NodeId,
        /// Whether it has a replica of a cluster's metadata.
        is_made: bool,
        /// The members of that replica's group.
        members: Vec<NodeId>,
        /// The newest format version that it supports. Releases up to 0.5.0 send none.
        format: Option<u32>,
    },
    /// Reply to [`Request::State`].
    State(Box<metadata::State>),
    /// Reply to [`Request::Propose`]: the revision, or a lease's token.
    Proposed(u64),
    /// Reply to [`Action::Status`].
    Shard {
        /// The leader.
        leader: Option<NodeId>,
        /// Voting members.
        voters: BTreeSet<NodeId>,
        /// Non-voting members.
        learners: BTreeSet<NodeId>,
    },
    /// Reply to [`Action::AddLearner`].
    Learner {
        /// The number of entries the learner is missing. 0 if it has caught up.
        lag: u64,
    },
    /// The request succeeded.
    Done,
}

/// Why a request was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// Another node is the leader.
    #[error("not the leader; the leader is at {0:?}")]
    NotLeader(Option<String>),
    /// The node has no replica of the shard or of the metadata.
    #[error("not on this node")]
    NotHere,
    /// The caller belongs to another cluster.
    #[error("that node belongs to cluster {0}")]
    OtherCluster(ClusterId),
    /// The outcome is unknown. The request can be retried.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// A retry cannot succeed: the metadata rejected the command, or the caller is too old.
    #[error("{0}")]
    Refused(String),
    /// The request failed, and can be retried.
    #[error("{0}")]
    Failed(String),
}

/// The body of a response.
pub type Answer = Result<Reply, Refusal>;

/// The number by which [`Request::Shard`] addresses any group.
pub fn number_of(group: GroupId) -> u32 {
    group.0 as u32
}

/// The inverse of [`number_of`].
pub fn group_of(number: u32) -> GroupId {
    let mut control = [metadata::METADATA_GROUP, metadata::ALERTING_GROUP].into_iter();
    control.find(|group| number_of(*group) == number).unwrap_or(GroupId(number.into()))
}

/// The method for a [`RepairRequest`]. It is in the service that only the data roles may call.
pub const REPAIR_PATH: &str = "/sextant.v1.AlertingState/Repair";

/// Sent after the cluster's id, as a JSON array. The response is always the node's [`crate::survey::NodeReport`].
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RepairRequest {
    Report,
    /// Also starts a test of the bucket, whose result a later report has.
    ReportAndProbe,
    /// Fails if the bucket shows that the metadata has a leader which misses some members.
    ConfirmNoLeader,
    /// Notes in the bucket that these members must not return.
    Bar(BTreeSet<NodeId>),
    /// Makes the node the only voter of a group, unless the term of its last entry is no longer `last_term`.
    Rebuild {
        group: u64,
        last_term: Option<u64>,
        term: u64,
        /// See [`crate::lineage::floor_after`].
        floor: u64,
        /// The addresses of the other survivors, which must leave the old term at once.
        learners: BTreeMap<NodeId, String>,
    },
}

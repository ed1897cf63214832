//! Cluster metadata, in a separate Raft group. Its state holds the members, the nodes that hold each shard, and the
//! data that roles share (tenants, limits, tokens, rules, silences, leases).
//!
//! Constraints: the state is a pure function of the commands ([`State::apply`]); the proposer supplies time and
//! randomness in them. The state's size is bounded, and it is checkpointed whole. The placement of every group is a pure
//! function of the state and of what the ingesters report ([`repair`]).
//!
//! Format: commands and checkpoints are JSON with a version. A replica stops at a command that it does not know, because skipping
//! it would make its state diverge. A new kind of command must therefore wait for the cluster's format version (`docs/operate/upgrades.md`).

mod command;
mod group;
mod machine;
mod placement;
mod state;

pub use command::{Command, CommandError, MemberInfo};
pub use group::{MetadataError, MetadataGroup, MetadataOptions};
pub use machine::MetadataMachine;
pub use placement::{PlanOptions, repair};
pub use state::{ClusterInfo, Lease, MemberRecord, MemberState, ShardRecord, State, Value};

use crate::GroupId;

/// The id of the metadata group. Shard groups count from 0, so it cannot collide with them.
pub const METADATA_GROUP: GroupId = GroupId(u64::MAX);

/// The id of the group that holds the alerting state.
pub const ALERTING_GROUP: GroupId = GroupId(u64::MAX - 1);

/// The role whose members hold shards.
pub const INGESTER: &str = "ingester";

/// Maximum size of a value in the key-value store, in bytes.
pub const VALUE_BYTES_MAX: usize = 1 << 20;

/// Maximum total size of all keys and values, in bytes. A checkpoint must fit in one message.
pub const VALUES_BYTES_MAX: u64 = 16 << 20;

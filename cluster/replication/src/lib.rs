//! The replicated WAL: openraft groups that share one store per node.
//!
//! Constraints: a payload is acknowledged once a majority has synced it and it is applied locally. Every acknowledged
//! payload is applied exactly once and in the same order, on every member and after every restart. Memory and WAL size
//! are bounded. Shard payloads and their effect on the state machine are opaque to this crate.
//!
//! A payload's path: [`Group::propose`] → `proposer` (payloads become entries) → openraft → `raft_log` → the writer thread
//! of [`Wal`] (one write and one sync for all groups) → openraft → `network` and [`transport`] → the same on the
//! followers → openraft → `applier` → [`StateMachine::apply`] → the proposer's caller.
//!
//! [`metadata`] is the state machine of one group: cluster membership, shard placement, and shard moves.
//!
//! Each format is documented in the module that decodes it: `record`, `segment`, `membership`, `checkpoint`,
//! `transport::codec`. Recovery is in `store::recovery` (the WAL) and `group` (the state).

#![forbid(unsafe_code)]

mod applier;
mod checkpoint;
mod config;
mod disk;
mod error;
mod group;
mod machine;
mod membership;
pub mod metadata;
mod network;
mod pace;
mod proposer;
mod raft_log;
mod record;
mod segment;
mod store;
pub mod transport;
mod types;

pub use config::{Bootstrap, FaultHook, GroupOptions, StoreOptions, SyncMode};
pub use disk::{Disk, DiskFile, DiskLock, OsDisk};
pub use error::{
    CheckpointError, MembershipError, OpenError, ProposeError, ReadError, RestoreError, StoreError,
    TransferError,
};
pub use group::{CatchUp, FollowerMetrics, Group, GroupMetrics};
pub use machine::StateMachine;
pub use network::{
    AppendReply, AppendRequest, BallotReply, BallotRequest, CheckpointRequest, ClusterId, HandOverRequest,
    Handler, Network, NoAnswer, NoNetwork, Reply, Request,
};
#[doc(hidden)]
pub use store::fuzz_decode_segment;
pub use store::{StoreStats, Wal};
pub use types::{Batch, GroupId, Member, NodeId, Outputs, TypeConfig};

#[doc(hidden)]
pub use transport::fuzz_decode_message;

/// Fuzzing entry point: decodes arbitrary bytes as a checkpoint. Never panics.
#[doc(hidden)]
pub fn fuzz_decode_checkpoint(bytes: &[u8]) {
    checkpoint::fuzz_decode_checkpoint(bytes);
}

//! The metadata Raft group: opening it, proposing commands, and checkpointing.

use std::{sync::Arc, time::Duration};

use tokio::sync::watch;

use crate::{
    CheckpointError, Group, GroupOptions, Member, NodeId, OpenError, ProposeError, ReadError, Wal,
    metadata::{Command, CommandError, METADATA_GROUP, MetadataMachine, State},
};

/// Settings of the metadata group.
#[derive(Debug, Clone)]
pub struct MetadataOptions {
    /// Settings of the Raft group.
    pub group: GroupOptions,
    /// Checkpoint after this many commands. Default 1000.
    pub checkpoint_commands: u64,
    /// Checkpoint after this many bytes of commands. Default 4 MiB.
    pub checkpoint_bytes: u64,
}

impl Default for MetadataOptions {
    fn default() -> Self {
        Self { group: GroupOptions::default(), checkpoint_commands: 1000, checkpoint_bytes: 4 << 20 }
    }
}

/// A metadata change failed, or its outcome is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    /// Another member is the leader. Retry there.
    #[error("not the metadata leader; the leader is {leader:?}")]
    NotLeader {
        /// The leader and its address, if known.
        leader: Option<(NodeId, Member)>,
    },
    /// It is unknown whether the command was applied. Commands are safe to retry, because they carry the expected
    /// state.
    #[error("it is unknown whether the command was applied: {0}")]
    Unknown(String),
    /// The command was rejected.
    #[error(transparent)]
    Refused(#[from] CommandError),
    /// The group or its WAL does not accept writes.
    #[error("cannot change the metadata: {0}")]
    Unavailable(String),
}

impl From<ProposeError> for MetadataError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { leader } => Self::NotLeader { leader },
            ProposeError::Unknown(reason) => Self::Unknown(reason),
            other => Self::Unavailable(other.to_string()),
        }
    }
}

/// A handle to this node's member of the metadata group. Clones share the member.
#[derive(Clone)]
pub struct MetadataGroup {
    group: Group<MetadataMachine>,
    options: Arc<MetadataOptions>,
}

impl MetadataGroup {
    /// Opens the group on a node. Add [`MetadataGroup::group`] to the node's [`crate::transport::RaftService`], and run
    /// [`MetadataGroup::run_checkpoints`].
    pub async fn open(store: &Wal, node: NodeId, options: MetadataOptions) -> Result<Self, OpenError> {
        let group = Group::open(store, METADATA_GROUP, node, Arc::default(), options.group.clone()).await?;
        Ok(Self { group, options: Arc::new(options) })
    }

    /// The Raft group.
    pub fn group(&self) -> &Group<MetadataMachine> {
        &self.group
    }

    /// This member's latest state.
    pub fn state(&self) -> Arc<State> {
        self.group.state_machine().state()
    }

    /// Watches the latest state. Intermediate states may be skipped.
    pub fn watch(&self) -> watch::Receiver<Arc<State>> {
        self.group.state_machine().watch()
    }

    /// A linearizable read: the state includes every change that any member acknowledged before the call.
    pub async fn read(&self) -> Result<Arc<State>, ReadError> {
        self.group.read_index().await?;
        Ok(self.state())
    }

    /// Applies a command, on the leader. Returns the new revision, or the lease's token.
    ///
    /// Each command gets its own entry, so that a checkpoint's index identifies the commands it includes.
    pub async fn propose(&self, command: &Command) -> Result<u64, MetadataError> {
        Ok(self.group.propose_alone(command.encode()?).await??)
    }

    /// Writes a checkpoint, unless nothing was applied since the last one.
    pub async fn checkpoint(&self) -> Result<(), CheckpointError> {
        let Some((index, app)) = self.group.state_machine().checkpoint() else { return Ok(()) };
        match self.group.checkpoint(index, app).await {
            // The leader's checkpoint was installed in the meantime.
            Ok(()) | Err(CheckpointError::Backwards { .. }) => {}
            Err(error) => return Err(error),
        }
        self.group.state_machine().set_checkpointed(index);
        Ok(())
    }

    /// Writes a checkpoint whenever the count or size of new commands reaches its threshold, until the group stops.
    pub async fn run_checkpoints(&self) {
        let mut watch = self.watch();
        while self.group.is_running() {
            // A rejected command does not change the state, but still takes space in the WAL.
            let _ = tokio::time::timeout(Duration::from_secs(10), watch.changed()).await;
            let (commands, bytes) = self.group.state_machine().since_checkpoint();
            if commands < self.options.checkpoint_commands && bytes < self.options.checkpoint_bytes {
                continue;
            }
            if let Err(error) = self.checkpoint().await {
                tracing::warn!(%error, "failed to checkpoint the metadata");
            }
        }
    }
}

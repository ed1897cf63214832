//! Wraps the metadata state as the state machine of its Raft group.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::{
    RestoreError, StateMachine,
    metadata::{Command, CommandError, State},
};

/// Version of the checkpoint.
const FORMAT: u32 = 1;

/// The metadata state machine. Every payload is a [`Command`].
pub struct MetadataMachine {
    inner: Mutex<Inner>,
    newest: watch::Sender<Arc<State>>,
}

#[derive(Default)]
struct Inner {
    state: State,
    /// Index of the last applied payload.
    index: u64,
    /// Payloads applied since the last checkpoint.
    payloads: u64,
    bytes: u64,
    /// The version of the unsupported command that stopped this member.
    stopped_at: Option<u32>,
}

#[derive(Serialize)]
struct Written<'a> {
    format: u32,
    state: &'a State,
}

#[derive(Deserialize)]
struct Read {
    format: u32,
    state: State,
}

impl Default for MetadataMachine {
    fn default() -> Self {
        Self { inner: Mutex::default(), newest: watch::Sender::new(Arc::default()) }
    }
}

impl MetadataMachine {
    /// The latest state.
    pub fn state(&self) -> Arc<State> {
        self.newest.borrow().clone()
    }

    /// Watches the latest state. Intermediate states may be skipped.
    pub fn watch(&self) -> watch::Receiver<Arc<State>> {
        self.newest.subscribe()
    }

    /// If this member has stopped applying commands, the version of the unsupported command that stopped it.
    pub fn stopped_at(&self) -> Option<u32> {
        self.inner.lock().stopped_at
    }

    /// The number and total size of the payloads since the last checkpoint.
    pub fn since_checkpoint(&self) -> (u64, u64) {
        let inner = self.inner.lock();
        (inner.payloads, inner.bytes)
    }

    /// The serialized state and its index. `None` if nothing is new, or if this member has stopped applying commands.
    pub(crate) fn checkpoint(&self) -> Option<(u64, Bytes)> {
        let (state, index) = {
            let inner = self.inner.lock();
            if inner.payloads == 0 || inner.stopped_at.is_some() {
                return None;
            }
            (inner.state.clone(), inner.index)
        };
        match serde_json::to_vec(&Written { format: FORMAT, state: &state }) {
            Ok(bytes) => Some((index, bytes.into())),
            Err(error) => {
                tracing::error!(%error, "cannot serialize the metadata checkpoint");
                None
            }
        }
    }

    /// Records that the checkpoint at `index` is durable. If a payload has arrived since, another one stays due.
    pub(crate) fn set_checkpointed(&self, index: u64) {
        let mut inner = self.inner.lock();
        if inner.index <= index {
            (inner.payloads, inner.bytes) = (0, 0);
        }
    }
}

#[deny(clippy::missing_trait_methods)]
impl StateMachine for MetadataMachine {
    type Output = Result<u64, CommandError>;

    fn check(&self, payload: &Bytes) -> Result<(), String> {
        // A command with a newer version freezes the state in `apply` instead, and `stopped_at` reports it.
        match Command::decode(payload) {
            Err(CommandError::Invalid(reason)) if self.stopped_at().is_none() => {
                Err(format!("unknown metadata command ({reason})"))
            }
            _ => Ok(()),
        }
    }

    fn is_read_on_followers(&self) -> bool {
        true
    }

    fn apply(&self, index: u64, payload: &Bytes) -> Self::Output {
        let mut inner = self.inner.lock();
        if let Some(version) = inner.stopped_at {
            return Err(CommandError::Unsupported(version));
        }
        let command = match Command::decode(payload) {
            Err(CommandError::Unsupported(version)) => {
                tracing::error!(
                    version,
                    index,
                    "the metadata has a command from a newer version: upgrade this node"
                );
                inner.stopped_at = Some(version);
                return Err(CommandError::Unsupported(version));
            }
            decoded => decoded,
        };
        inner.index = index;
        inner.payloads += 1;
        inner.bytes += payload.len() as u64;
        let before = inner.state.revision;
        let result = inner.state.apply(&command?);
        if inner.state.revision != before {
            self.newest.send_replace(Arc::new(inner.state.clone()));
        }
        result
    }

    fn restore(&self, index: u64, app: &[u8]) -> Result<(), RestoreError> {
        let read: Read = serde_json::from_slice(app).map_err(|e| RestoreError(e.to_string()))?;
        if read.format > FORMAT {
            return Err(RestoreError(format!(
                "metadata format {}, this program reads {FORMAT}",
                read.format
            )));
        }
        let mut inner = self.inner.lock();
        *inner = Inner { state: read.state, index, ..Inner::default() };
        self.newest.send_replace(Arc::new(inner.state.clone()));
        Ok(())
    }
}

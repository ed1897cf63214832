//! A replica of the alerting state: one more Raft group on an ingester's WAL (ADR 15).
//!
//! The group exists only once something is written. A payload is a version byte and a `Commit`; a checkpoint is a `Checkpoint`.
//! A payload may also be the byte 2 and a little-endian revision to skip to.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::{BufMut, Bytes};
use parking_lot::Mutex;
use prost::Message;
use sextant_compile_once::compile_once;
use sextant_kv::{
    Backend, Machine,
    messages::{Changes, Checkpoint, Commit, Outcome, reply, request},
};
use sextant_replication::{
    CheckpointError, Group, GroupOptions, NodeId, RestoreError, StateMachine, Wal, metadata::ALERTING_GROUP,
};
use tokio::sync::watch;

const VERSION: u8 = 1;
const SKIP: u8 = 2;
/// A checkpoint is due after this many bytes of payloads, or as many as the state has.
const CHECKPOINT_BYTES: u64 = 8 << 20;
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Shorter than the caller's timeout.
const WAIT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct AlertingMachine {
    store: Machine,
    /// The index of the last payload, and the bytes of payloads since the last checkpoint.
    applied: Mutex<(u64, u64)>,
}

enum Payload {
    Commit(Commit),
    Skip(u64),
}

/// The payload that skips the revisions of lost history.
pub(crate) fn skip_to(revision: u64) -> Bytes {
    [&[SKIP][..], &revision.to_le_bytes()].concat().into()
}

fn decode(payload: &Bytes) -> Result<Payload, String> {
    match payload.first() {
        Some(&VERSION) => {
            Commit::decode(payload.slice(1..)).map(Payload::Commit).map_err(|error| error.to_string())
        }
        Some(&SKIP) => {
            Ok(Payload::Skip(u64::from_le_bytes(payload[1..].try_into().map_err(|_| "invalid revision")?)))
        }
        other => Err(format!("unknown version {other:?} of the alerting state")),
    }
}

#[deny(clippy::missing_trait_methods)]
impl StateMachine for AlertingMachine {
    type Output = Result<Outcome, String>;

    fn is_read_on_followers(&self) -> bool {
        true
    }

    fn check(&self, payload: &Bytes) -> Result<(), String> {
        decode(payload).map(drop)
    }

    fn apply(&self, index: u64, payload: &Bytes) -> Self::Output {
        let mut applied = self.applied.lock();
        *applied = (index, applied.1 + payload.len() as u64);
        Ok(match decode(payload)? {
            Payload::Commit(commit) => self.store.apply(&commit),
            Payload::Skip(revision) => {
                self.store.skip_to(revision);
                Outcome::Applied
            }
        })
    }

    fn restore(&self, index: u64, app: &[u8]) -> Result<(), RestoreError> {
        let checkpoint = Checkpoint::decode(app).map_err(|error| RestoreError(error.to_string()))?;
        let mut applied = self.applied.lock();
        *applied = (index, 0);
        self.store.restore(checkpoint).map_err(RestoreError)
    }
}

/// A node's replica of the alerting state, open or not.
pub struct AlertingReplica {
    wal: Wal,
    node: NodeId,
    group: watch::Sender<Option<Group<AlertingMachine>>>,
    opening: tokio::sync::Mutex<()>,
    /// Clients may know lower revisions from an earlier cluster.
    pub(crate) floor: AtomicU64,
}

impl AlertingReplica {
    pub(crate) fn new(wal: Wal, node: NodeId) -> Self {
        // Alerts must go out while the object store is down or the disk is full.
        wal.keep_room_for(ALERTING_GROUP);
        Self {
            wal,
            node,
            group: watch::Sender::new(None),
            opening: tokio::sync::Mutex::default(),
            floor: 0.into(),
        }
    }

    /// The alerting state of a process that runs all roles.
    #[compile_once]
    pub async fn open_alone(wal: Wal) -> Result<Arc<Self>, String> {
        let replica = Arc::new(Self::new(wal, NodeId(1)));
        if replica.has_log() {
            replica.open(GroupOptions::default()).await?;
        }
        Ok(replica)
    }

    pub(crate) fn has_log(&self) -> bool {
        self.wal.groups().contains(&ALERTING_GROUP)
    }

    pub(crate) fn group(&self) -> Option<Group<AlertingMachine>> {
        self.group.borrow().clone()
    }

    pub(crate) async fn open(&self, options: GroupOptions) -> Result<Group<AlertingMachine>, String> {
        let _one = self.opening.lock().await;
        if let Some(group) = self.group() {
            return Ok(group);
        }
        let opened = Group::open(&self.wal, ALERTING_GROUP, self.node, Arc::default(), options).await;
        let group = opened.map_err(|error| format!("cannot open the alerting state: {error}"))?;
        self.group.send_replace(Some(group.clone()));
        Ok(group)
    }

    /// Serves a request, if this replica leads.
    pub(crate) async fn serve(&self, request: request::Kind) -> Result<reply::Kind, String> {
        let group = self.group().ok_or("this ingester has no replica")?;
        let store = &group.state_machine().store;
        let confirm = async || group.read_barrier().await.map_err(|error| error.to_string());
        let floor = self.floor.load(Ordering::Acquire);
        if store.revision() < floor {
            group.propose(skip_to(floor)).await.map_err(|error| error.to_string())??;
        }
        Ok(match request {
            request::Kind::Commit(commit) => {
                let mut payload = Vec::with_capacity(1 + commit.encoded_len());
                payload.put_u8(VERSION);
                commit.encode(&mut payload).map_err(|error| error.to_string())?;
                let outcome = group.propose(payload.into()).await;
                reply::Kind::Outcome(outcome.map_err(|error| error.to_string())??.into())
            }
            request::Kind::Read(read) => {
                confirm().await?;
                reply::Kind::Changes(store.read(read))
            }
            request::Kind::Wait(wait) => {
                confirm().await?;
                reply::Kind::Revision(
                    tokio::time::timeout(WAIT, store.wait(wait.after)).await.unwrap_or(wait.after),
                )
            }
        })
    }

    /// Writes checkpoints until dropped, to bound replay and to let the WAL shrink.
    #[compile_once]
    pub async fn run_checkpoints(&self) {
        let _ = self.group.subscribe().wait_for(Option::is_some).await;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.checkpoint_if_due().await {
                tracing::warn!(%error, "failed to checkpoint the alerting state");
            }
        }
    }

    /// Writes a checkpoint if the replica pins the WAL, or has many entries to replay.
    #[compile_once]
    pub async fn checkpoint_if_due(&self) -> Result<(), CheckpointError> {
        let Some(group) = self.group().filter(Group::is_running) else { return Ok(()) };
        match self.checkpoint(&group).await {
            // A later checkpoint was written or installed in the meantime.
            Err(CheckpointError::Backwards { .. }) => Ok(()),
            made => made,
        }
    }

    async fn checkpoint(&self, group: &Group<AlertingMachine>) -> Result<(), CheckpointError> {
        let machine = group.state_machine();
        let is_pinning = self.wal.stats().checkpoint_due() == Some(ALERTING_GROUP);
        let (index, state) = {
            let mut applied = machine.applied.lock();
            let index = group.last_applied();
            let is_due = is_pinning || applied.1 > machine.store.bytes().max(CHECKPOINT_BYTES);
            // A later index means that an entry is half applied.
            if !is_due || applied.0 > index || index <= group.metrics().checkpoint.unwrap_or(0) {
                return Ok(());
            }
            applied.1 = 0;
            (index, machine.store.checkpoint())
        };
        let encoded = tokio::task::spawn_blocking(move || state.encode_to_vec()).await;
        group
            .checkpoint(index, encoded.map_err(|error| CheckpointError::Stopped(error.to_string()))?.into())
            .await
    }

    /// Why the replica has stopped. It stays stopped until the process restarts.
    pub fn failure(&self) -> Option<String> {
        let stopped = self.group().filter(|group| !group.is_running())?.metrics().stopped;
        Some(format!("the replica of the alerting state has stopped: {}", stopped.unwrap_or_default()))
    }

    /// Stops the replica, so that it can be opened again.
    pub(crate) async fn close(&self) {
        let _one = self.opening.lock().await;
        if let Some(group) = self.group.send_replace(None) {
            group.shutdown().await;
        }
    }

    /// Stops the replica. Call it before the WAL is closed.
    #[compile_once]
    pub async fn shutdown(&self) {
        let _one = self.opening.lock().await;
        if let Some(group) = self.group() {
            group.shutdown().await;
        }
    }
}

/// Opens the only replica on its first write. The opening is not cancelled with its caller.
pub struct LocalAlerting(pub Arc<AlertingReplica>);

#[async_trait]
impl Backend for LocalAlerting {
    async fn call(&self, request: request::Kind) -> Result<reply::Kind, String> {
        let replica = self.0.clone();
        match request {
            _ if replica.group().is_some() => {}
            request::Kind::Read(_) => return Ok(reply::Kind::Changes(Changes::default())),
            request::Kind::Wait(_) => drop(replica.group.subscribe().wait_for(Option::is_some).await),
            request::Kind::Commit(_) => {
                let opened = tokio::spawn(async move { replica.open(GroupOptions::default()).await });
                opened.await.map_err(|error| error.to_string())??;
            }
        }
        self.0.serve(request).await
    }
}

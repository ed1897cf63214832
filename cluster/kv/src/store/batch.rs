//! Joins the transactions that arrive while a commit is in flight, so that many tenants share one WAL entry and one sync.
//!
//! A batch is an ordinary [`Commit`], so replicas of any release apply it. It has the effect of its members in their order, because none
//! touches a key that an earlier one writes. A refused batch has written nothing, and each member is then sent alone to get its own outcome.

use std::collections::HashSet;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::oneshot;

use super::{KvError, Store};
use crate::{
    Table,
    machine::refusal,
    messages::{Commit, Outcome},
};

/// Beyond this size, a shared WAL entry saves little, and delays the heartbeats of leases.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Learns whether its commit was applied with a batch.
type Caller = oneshot::Sender<Result<bool, KvError>>;

/// The commits that wait, one for each caller. `None` while no task sends batches.
pub(super) type Queue = Mutex<Option<Vec<(Commit, Caller)>>>;

impl Store {
    /// Returns `false` if nothing was written, and the commit must be sent alone.
    pub(super) async fn try_in_batch(&self, commit: Commit) -> Result<bool, KvError> {
        let (caller, outcome) = oneshot::channel();
        let start_task = || {
            // A caller that is dropped must not take the commits of others with it.
            tokio::spawn(self.clone().send_batches());
            Vec::new()
        };
        self.0.batch.lock().get_or_insert_with(start_task).push((commit, caller));
        outcome.await.unwrap_or_else(|_| Err(KvError::Unavailable("the process is stopping".to_owned())))
    }

    async fn send_batches(self) {
        while let Some(waiting) = self.take_waiting() {
            let (commit, callers) = join(&self.view(), self.0.prefix, waiting);
            if callers.is_empty() {
                continue;
            }
            let is_applied = self.send(commit).await.map(|outcome| outcome == Outcome::Applied);
            for caller in callers {
                let _ = caller.send(is_applied.clone());
            }
        }
    }

    /// If nothing waits, the task must end, and the next caller starts another.
    fn take_waiting(&self) -> Option<Vec<(Commit, Caller)>> {
        let mut queue = self.0.batch.lock();
        let waiting = queue.take().filter(|waiting| !waiting.is_empty())?;
        *queue = Some(Vec::new());
        Some(waiting)
    }
}

/// Returns a batch and its callers, and turns the others away. `table` is a copy of the keys with `prefix`.
fn join(table: &Table, prefix: &str, waiting: Vec<(Commit, Caller)>) -> (Commit, Vec<Caller>) {
    let mut batch = Commit { id: rand::random(), base: table.revision(), ..Commit::default() };
    let (mut callers, mut written, mut bytes) = (Vec::new(), HashSet::<Bytes>::new(), 0);
    for (commit, caller) in waiting.into_iter().filter(|(_, caller)| !caller.is_closed()) {
        let entries = commit.writes.iter().chain(&commit.fences);
        let mut keys = entries.map(|entry| &entry.key).chain(&commit.reads);
        // A commit can move to the batch's base only if the copy shows that its keys are unchanged since its own.
        let can_join = keys.all(|key| key.starts_with(prefix.as_bytes()) && !written.contains(key))
            && refusal(table, &commit).is_none()
            && bytes + commit.encoded_len() <= BATCH_BYTES_MAX
            && (callers.is_empty() || commit.scope_bytes_max == batch.scope_bytes_max);
        if !can_join {
            let _ = caller.send(Ok(false));
            continue;
        }
        bytes += commit.encoded_len();
        written.extend(commit.writes.iter().map(|write| write.key.clone()));
        batch.scope_bytes_max = commit.scope_bytes_max;
        batch.reads.extend(commit.reads);
        batch.writes.extend(commit.writes);
        batch.fences.extend(commit.fences);
        callers.push(caller);
    }
    (batch, callers)
}

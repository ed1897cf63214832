//! What every replica runs: applies commits, serves reads and writes checkpoints.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use parking_lot::RwLock;
use prost::Message;
use tokio::sync::watch;

use crate::{
    messages::{Changes, Checkpoint, Commit, Entry, Outcome, Read},
    table::{Table, scope, size},
};

/// The size of all entries. A checkpoint must fit in one message between replicas.
pub const STORE_BYTES_MAX: u64 = 128 << 20;
/// The version of [`Checkpoint`].
const FORMAT: u32 = 1;
const PAGE_BYTES: usize = 4 << 20;
/// Commits that are recognized if they are sent again. An older one conflicts with its own writes.
const APPLIED_MAX: usize = 4096;

#[derive(Default)]
struct State {
    table: Table,
    applied: VecDeque<u64>,
}

/// One replica of the store. Its state depends only on the commits and their order.
#[derive(Default)]
pub struct Machine {
    state: RwLock<State>,
    revision: watch::Sender<u64>,
}

fn text(key: &Bytes) -> &str {
    std::str::from_utf8(key).unwrap_or_default()
}

impl Machine {
    pub fn apply(&self, commit: &Commit) -> Outcome {
        let State { table, applied } = &mut *self.state.write();
        match refusal(table, commit) {
            Some(_) if applied.contains(&commit.id) => return Outcome::Applied,
            Some(refusal) => return refusal,
            None => {}
        }
        for write in &commit.writes {
            table.set(Entry { revision: table.revision + 1, ..write.detached() });
        }
        if applied.len() == APPLIED_MAX {
            applied.pop_front();
        }
        applied.push_back(commit.id);
        self.revision.send_replace(table.revision);
        Outcome::Applied
    }

    /// Skips the revisions of lost history, so that every older copy is read again.
    pub fn skip_to(&self, revision: u64) {
        let table = &mut self.state.write().table;
        if revision > table.revision {
            (table.revision, table.forgotten) = (revision, revision);
            self.revision.send_replace(revision);
        }
    }

    /// The revision of the last write.
    pub fn revision(&self) -> u64 {
        *self.revision.borrow()
    }

    /// One page of the changes that a reader lacks.
    pub fn read(&self, read: Read) -> Changes {
        let table = &self.state.read().table;
        let is_reset = !table.knows_changes_since(read.since);
        let changed = table.entries_after(if is_reset { 0 } else { read.after });
        let mut rest = changed.filter(|entry| entry.key.starts_with(&read.prefix)).peekable();
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while let Some(entry) = rest.next_if(|_| bytes < PAGE_BYTES) {
            bytes += entry.encoded_len();
            entries.push(entry);
        }
        Changes { revision: table.revision, is_reset, has_more: rest.peek().is_some(), entries }
    }

    /// Waits until the revision differs from `after`, and returns it.
    pub async fn wait(&self, after: u64) -> u64 {
        self.revision
            .subscribe()
            .wait_for(|revision| *revision != after)
            .await
            .map_or(after, |revision| *revision)
    }

    /// The size of all entries.
    pub fn bytes(&self) -> u64 {
        self.state.read().table.bytes()
    }

    /// The whole state. It shares the entries, so it is cheap until it is encoded.
    pub fn checkpoint(&self) -> Checkpoint {
        let State { table, applied } = &*self.state.read();
        Checkpoint {
            format: FORMAT,
            revision: table.revision,
            forgotten: table.forgotten,
            entries: table.entries_after(0).collect(),
            applied: applied.iter().copied().collect(),
        }
    }

    /// Replaces the state.
    pub fn restore(&self, checkpoint: Checkpoint) -> Result<(), String> {
        if checkpoint.format > FORMAT {
            return Err(format!("alerting state format {}, this program reads {FORMAT}", checkpoint.format));
        }
        let mut table = Table::default();
        checkpoint.entries.iter().for_each(|entry| table.set(entry.detached()));
        (table.revision, table.forgotten) = (checkpoint.revision, checkpoint.forgotten);
        *self.state.write() = State { table, applied: checkpoint.applied.into() };
        self.revision.send_replace(checkpoint.revision);
        Ok(())
    }
}

/// Why a commit cannot be applied.
pub(crate) fn refusal(table: &Table, commit: &Commit) -> Option<Outcome> {
    if commit.fences.iter().any(|fence| table.revision_of(text(&fence.key)).unwrap_or(0) != fence.revision) {
        return Some(Outcome::Fenced);
    }
    let mut keys = commit.reads.iter().chain(commit.writes.iter().map(|write| &write.key));
    if commit.base > table.revision || keys.any(|key| table.has_changed(text(key), commit.base)) {
        return Some(Outcome::Conflict);
    }
    let mut total = 0;
    for (scope, bytes) in growth(table, commit) {
        if commit.scope_bytes_max > 0 && table.bytes_of(scope) + bytes > commit.scope_bytes_max {
            return Some(Outcome::ScopeFull);
        }
        total += bytes;
    }
    (total > 0 && table.bytes() + total > STORE_BYTES_MAX).then_some(Outcome::StoreFull)
}

/// The scopes that a commit enlarges, and by how many bytes.
pub(crate) fn growth<'a>(table: &Table, commit: &'a Commit) -> impl Iterator<Item = (&'a str, u64)> {
    let mut growth = BTreeMap::<&str, i64>::new();
    for write in &commit.writes {
        let key = text(&write.key);
        *growth.entry(scope(key)).or_default() +=
            size(key, write.value.as_ref()) as i64 - size(key, table.get(key)) as i64;
    }
    // Leases must work in a full store.
    growth.retain(|scope, bytes| !scope.is_empty() && *bytes > 0);
    growth.into_iter().map(|(scope, bytes)| (scope, bytes.unsigned_abs()))
}

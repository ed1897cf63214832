//! A set of writes that is applied whole or not at all.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::{
    Incarnation, Lease, Priority, Table,
    messages::{Commit, Entry},
    room::Claim,
};

/// The size of one encoded transaction. Split larger writes.
pub const COMMIT_BYTES_MAX: usize = 16 << 20;

/// Fails with [`crate::KvError::Conflict`] if a key that it writes or depends on has changed since it was begun.
#[derive(Debug)]
pub struct Transaction {
    commit: Commit,
    writes: BTreeMap<String, Option<Bytes>>,
    bytes: usize,
    claim: Option<Claim>,
    pub(crate) is_batchable: bool,
}

impl Table {
    /// Begins a transaction on this state.
    pub fn transaction(&self) -> Transaction {
        let commit = Commit { id: rand::random(), base: self.revision(), ..Commit::default() };
        Transaction { commit, writes: BTreeMap::new(), bytes: 0, claim: None, is_batchable: false }
    }
}

impl Transaction {
    pub fn put(&mut self, key: impl Into<String>, value: impl Into<Bytes>) {
        self.write(key.into(), Some(value.into()));
    }

    pub fn delete(&mut self, key: impl Into<String>) {
        self.write(key.into(), None);
    }

    fn write(&mut self, key: String, value: Option<Bytes>) {
        self.bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
        self.writes.insert(key, value);
    }

    /// Requires that a key, present or not, is unchanged.
    pub fn depend_on(&mut self, key: impl Into<String>) {
        self.commit.reads.push(key.into().into());
    }

    /// Requires that nobody has taken over the lease.
    pub fn fence(&mut self, lease: &Lease) {
        self.commit.fences.extend(lease.fences());
    }

    /// Requires that the incarnation has not ended.
    pub fn during(&mut self, incarnation: &Incarnation) {
        self.commit.fences.push(incarnation.fence());
    }

    /// Requires that no scope grows beyond this size. 0 is no limit.
    pub fn limit_scope(&mut self, bytes: u64) {
        self.commit.scope_bytes_max = bytes;
    }

    /// Like [`Self::limit_scope`], but leaves room for higher priorities, in the scope and in the store. The first entries below
    /// `prefix` still fit when other scopes have used up the room of this priority.
    pub fn limit_growth(&mut self, scope_bytes: u64, priority: Priority, prefix: String) {
        self.limit_scope(scope_bytes);
        self.claim = Some((priority, prefix));
    }

    /// Lets it wait for the commit in flight, and share the next one with other such transactions. Its outcome is still its own.
    pub fn allow_batching(&mut self) {
        self.is_batchable = true;
    }

    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// About the size of the writes so far.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn finish(self) -> (Commit, Option<Claim>) {
        let writes =
            self.writes.into_iter().map(|(key, value)| Entry { key: key.into(), value, revision: 0 });
        (Commit { writes: writes.collect(), ..self.commit }, self.claim)
    }
}

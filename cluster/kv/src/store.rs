//! A client's copy of the store.

mod batch;

use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use async_trait::async_trait;
use parking_lot::RwLock;
use prost::Message;
use sextant_model::ErrorClass;
use tokio::sync::{Mutex, watch};

use crate::{
    COMMIT_BYTES_MAX, Machine, Table, Transaction,
    messages::{Changes, Commit, Outcome, Read, Wait, reply, request},
    room,
};

/// How often [`Store::update`] starts over.
const ATTEMPTS_MAX: u32 = 20;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KvError {
    /// Nothing was written. Read again and retry.
    #[error("the alerting state was changed concurrently")]
    Conflict,
    /// Nothing was written, and the lease or the incarnation is gone.
    #[error("another ruler has taken over, or the tenant was deleted")]
    Fenced,
    /// Nothing was written.
    #[error("{0}")]
    Limit(String),
    /// A commit may or may not be applied, but never over a later write.
    #[error("the alerting state is unavailable: {0}")]
    Unavailable(String),
}

impl KvError {
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Limit(_) => ErrorClass::TooManyRequests,
            _ => ErrorClass::Unavailable,
        }
    }
}

/// Reaches the replicas.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// Sends a request to the leader. It may be sent more than once, and fails after a bounded time.
    async fn call(&self, request: request::Kind) -> Result<reply::Kind, String>;

    /// The client's source of randomness, which a simulation seeds.
    fn random(&self) -> u32 {
        rand::random()
    }
}

/// A store that exists only in this process's memory.
#[async_trait]
impl Backend for Machine {
    async fn call(&self, request: request::Kind) -> Result<reply::Kind, String> {
        Ok(match request {
            request::Kind::Commit(commit) => reply::Kind::Outcome(self.apply(&commit).into()),
            request::Kind::Read(read) => reply::Kind::Changes(self.read(read)),
            request::Kind::Wait(wait) => reply::Kind::Revision(self.wait(wait.after).await),
        })
    }
}

/// A client of the store. Clones share one copy of its entries.
#[derive(Clone)]
pub struct Store(Arc<Inner>);

struct Inner {
    backend: Arc<dyn Backend>,
    prefix: &'static str,
    table: RwLock<Table>,
    revision: watch::Sender<u64>,
    syncs_begun: AtomicU64,
    /// The number and result of the last sync.
    synced: Mutex<(u64, Result<(), KvError>)>,
    /// Held from the check for room until the copy shows the commit.
    growing: Mutex<()>,
    batch: batch::Queue,
}

fn unexpected() -> KvError {
    KvError::Unavailable("unexpected reply".to_owned())
}

impl Store {
    /// The copy is empty until the first [`Self::sync`].
    pub fn new(backend: Arc<dyn Backend>) -> Self {
        Self::with_prefix(backend, "")
    }

    /// A client that copies only the keys with this prefix.
    pub fn with_prefix(backend: Arc<dyn Backend>, prefix: &'static str) -> Self {
        Self(Arc::new(Inner {
            backend,
            prefix,
            table: RwLock::default(),
            revision: watch::Sender::new(0),
            syncs_begun: AtomicU64::new(0),
            synced: Mutex::new((0, Ok(()))),
            growing: Mutex::default(),
            batch: batch::Queue::default(),
        }))
    }

    /// The copy, which never shows part of a transaction. Updates wait for the guard, so drop it soon, and before taking another.
    pub fn view(&self) -> impl Deref<Target = Table> {
        self.0.table.read()
    }

    pub(crate) fn random(&self) -> u32 {
        self.0.backend.random()
    }

    /// The revision of the copy, to wait for changes.
    pub fn watch(&self) -> watch::Receiver<u64> {
        self.0.revision.subscribe()
    }

    /// Completes once [`Table::resets`] has grown since this call.
    pub fn next_reset(&self) -> impl Future<Output = ()> {
        let (mut revisions, seen) = (self.watch(), self.view().resets);
        async move {
            while self.view().resets == seen {
                // `self` has the sender, so this cannot fail.
                let _ = revisions.changed().await;
            }
        }
    }

    /// Updates the copy with every commit that was acknowledged to anyone before this call.
    pub async fn sync(&self) -> Result<(), KvError> {
        let needed = self.0.syncs_begun.load(SeqCst) + 1;
        let mut synced = self.0.synced.lock().await;
        if synced.0 < needed {
            let number = self.0.syncs_begun.fetch_add(1, SeqCst) + 1;
            *synced = (number, self.fetch().await);
        }
        synced.1.clone()
    }

    async fn fetch(&self) -> Result<(), KvError> {
        let known = self.view().revision();
        let mut read = Read { since: known, after: known, prefix: self.0.prefix.into() };
        let (mut is_whole, mut entries) = (false, Vec::new());
        let revision = loop {
            let reply::Kind::Changes(page) = self.call(request::Kind::Read(read.clone())).await? else {
                return Err(unexpected());
            };
            let Changes { revision, is_reset, has_more, entries: more } = page;
            if is_reset {
                (read.since, is_whole) = (revision, true);
                entries.clear();
            }
            entries.extend(more);
            match entries.last() {
                Some(last) if has_more => read.after = last.revision,
                _ => break revision,
            }
        };
        if is_whole || revision != known {
            let mut table = self.0.table.write();
            if is_whole {
                let resets = table.resets + u64::from(known > 0);
                *table = Table::default();
                (table.forgotten, table.resets) = (revision, resets);
            }
            entries.iter().for_each(|entry| table.set(entry.detached()));
            table.revision = revision;
            self.0.revision.send_replace(revision);
        }
        Ok(())
    }

    /// Keeps the copy current until dropped.
    pub async fn follow(&self) {
        let mut is_failing = false;
        loop {
            let round = async {
                self.sync().await?;
                let after = self.view().revision();
                self.call(request::Kind::Wait(Wait { after })).await
            };
            let result = round.await;
            match &result {
                Err(error) if !is_failing => tracing::warn!(%error, "rules and notifications are delayed"),
                _ => {}
            }
            is_failing = result.is_err();
            if is_failing {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Makes the writes durable, then updates the copy. A transaction without writes does nothing, and checks nothing.
    pub async fn commit(&self, transaction: Transaction) -> Result<(), KvError> {
        if transaction.is_empty() {
            return Ok(());
        }
        let is_batchable = transaction.is_batchable;
        let (commit, claim) = transaction.finish();
        let (bytes, scope_max) = (commit.encoded_len(), commit.scope_bytes_max);
        if bytes > COMMIT_BYTES_MAX {
            let reason =
                format!("a change of the alerting state has {bytes} bytes; the limit is {COMMIT_BYTES_MAX}");
            return Err(KvError::Limit(reason));
        }
        let is_contended = room::is_contended(&self.view(), &commit);
        let _one = if is_contended { Some(self.0.growing.lock().await) } else { None };
        room::check(&self.view(), &commit, claim.as_ref())?;
        if is_batchable && !is_contended && self.try_in_batch(commit.clone()).await? {
            return Ok(());
        }
        match self.send(commit).await? {
            Outcome::Applied => Ok(()),
            Outcome::Conflict => Err(KvError::Conflict),
            Outcome::Fenced => Err(KvError::Fenced),
            Outcome::ScopeFull => Err(room::scope_full(scope_max)),
            Outcome::StoreFull => Err(room::store_full()),
        }
    }

    async fn send(&self, commit: Commit) -> Result<Outcome, KvError> {
        let reply::Kind::Outcome(outcome) = self.call(request::Kind::Commit(commit)).await? else {
            return Err(unexpected());
        };
        // If this fails, a transaction on the stale copy conflicts.
        let _ = self.sync().await;
        Outcome::try_from(outcome).map_err(|_| unexpected())
    }

    /// Commits what `change` writes, and runs it again after a conflict. Call [`Self::sync`] first if it may decide to write nothing.
    pub async fn update<T, E: From<KvError>>(
        &self,
        mut change: impl FnMut(&Table, &mut Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        for attempt in 0..ATTEMPTS_MAX {
            let (transaction, result) = {
                let table = self.view();
                let mut transaction = table.transaction();
                let result = change(&table, &mut transaction)?;
                (transaction, result)
            };
            match self.commit(transaction).await {
                Err(KvError::Conflict) => {}
                done => return Ok(done.map(|()| result)?),
            }
            let pause = u64::from(self.random() % (attempt * attempt + 1));
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
        Err(KvError::Conflict.into())
    }

    async fn call(&self, request: request::Kind) -> Result<reply::Kind, KvError> {
        match self.0.backend.call(request).await {
            Ok(reply::Kind::Denial(reason)) | Err(reason) => Err(KvError::Unavailable(reason)),
            Ok(reply) => Ok(reply),
        }
    }
}

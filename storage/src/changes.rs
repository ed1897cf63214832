//! Tells which of a tenant's directories have changed, without a request to the bucket (ADR 19).
//!
//! Flushes are reported by the shards ([`FlushFeed`]). Every other change is announced by the process that makes it
//! ([`Changes`]). Both may be late, and no query result depends on them.

mod activity;
mod confirmed;

use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures::future::join_all;
use parking_lot::Mutex;
use sextant_compile_once::compile_once;
use sextant_model::TenantId;
use sextant_shard::{Flushed, ShardClient, ShardId};
use sextant_tables::Signal;
use tokio::{sync::Notify, time::timeout};

pub use self::activity::ActivityFeed;
use crate::{Manifest, Manifests, Result, StorageError, paths};

/// How long a poll waits for a shard. Its flushes are reported by a later poll.
const SHARD_WAIT: Duration = Duration::from_secs(3);

/// A tenant, and the name of a directory below it, such as a signal.
pub type TenantDirectory = (TenantId, String);

/// The changes that this process has made, other than flushes, and those that other processes have announced.
#[derive(Default)]
pub struct Changes {
    log: Mutex<Log>,
    announced: Notify,
    confirmed: Mutex<Option<confirmed::Confirmed>>,
    publisher: OnceLock<confirmed::Publisher>,
}

#[derive(Default)]
struct Log {
    sequence: u64,
    /// The sequence number of each directory's last change.
    latest: HashMap<TenantDirectory, u64>,
    /// The sequence number at which changes were last missed.
    missed: u64,
    /// This process's changes that no other has heard of.
    unsent: BTreeSet<TenantDirectory>,
}

impl Changes {
    /// Records a change by this process. Commits to manifests do this themselves.
    pub fn announce(&self, tenant: &TenantId, directory: &str) {
        let changed = (tenant.clone(), directory.to_owned());
        self.log.lock().unsent.insert(changed.clone());
        self.receive(Some(changed));
        self.announced.notify_one();
    }

    /// Records another process's change or, with `None`, that some may have been missed.
    pub fn receive(&self, changed: Option<TenantDirectory>) {
        let log = &mut *self.log.lock();
        log.sequence += 1;
        match changed {
            Some(changed) => drop(log.latest.insert(changed, log.sequence)),
            None => log.missed = log.sequence,
        }
    }

    /// Takes up to `count` changes to send to other processes.
    pub fn take_unsent(&self, count: usize) -> Vec<TenantDirectory> {
        let mut log = self.log.lock();
        std::iter::from_fn(|| log.unsent.pop_first()).take(count).collect()
    }

    /// Waits until there is a change to send.
    pub async fn wait_for_unsent(&self) {
        while self.log.lock().unsent.is_empty() {
            self.announced.notified().await;
        }
    }
}

/// Announces a commit when dropped, because a failed or cancelled one may have been stored too.
pub(crate) struct Committing<'a>(&'a Manifests, &'a TenantId);

impl<'a> Committing<'a> {
    /// Returns `None` for a flush.
    pub(crate) fn new(
        of: &'a Manifests,
        tenant: &'a TenantId,
        base: &Manifest,
        next: &Manifest,
    ) -> Option<Self> {
        let is_flush = next.covered != base.covered && next.retired == base.retired;
        (!is_flush).then(|| Self(of, tenant))
    }
}

impl Drop for Committing<'_> {
    fn drop(&mut self) {
        self.0.changes().announce(self.1, self.0.signal());
    }
}

/// One reader's position in the flushes of all shards.
#[derive(Default)]
pub struct FlushFeed {
    /// For each shard, its settled position and the later flushes that were already returned. `None` before the first poll.
    shards: Option<Vec<(u64, Vec<Flushed>)>>,
}

impl FlushFeed {
    /// What was flushed since the last poll. Returns `None` if that is unknown, as it is at first.
    #[compile_once]
    pub async fn poll(&mut self, shards: &dyn ShardClient) -> Option<BTreeSet<TenantDirectory>> {
        let mut is_known = self.shards.is_some();
        // A copy, so that a cancelled poll loses nothing.
        let mut known = self.shards.clone().unwrap_or_default();
        known.resize_with(shards.shard_count() as usize, Default::default);
        let request = |(shard, (after, _)): (u32, &(u64, _))| {
            timeout(SHARD_WAIT, shards.flushed(ShardId(shard), *after))
        };
        let responses = join_all((0..).zip(&known).map(request).collect::<Vec<_>>()).await;
        let mut changed = BTreeSet::new();
        for ((after, unsettled), response) in known.iter_mut().zip(responses) {
            let Ok(Ok(report)) = response else { continue };
            is_known &= report.is_some();
            let mut flushes = report.unwrap_or_default();
            let seen: BTreeSet<_> = unsettled.iter().map(|f| (&f.tenant, &f.signal, f.position)).collect();
            let new = flushes.iter().filter(|f| !seen.contains(&(&f.tenant, &f.signal, f.position)));
            changed.extend(new.map(|f| (f.tenant.clone(), f.signal.clone())));
            *after = flushes.iter().filter(|f| f.is_settled).map(|f| f.position).max().unwrap_or(*after);
            flushes.retain(|f| !f.is_settled);
            *unsettled = flushes;
        }
        self.shards = Some(known);
        is_known.then_some(changed)
    }
}

/// One reader's position in all changes.
pub struct ChangeFeed {
    shards: Arc<dyn ShardClient>,
    changes: Arc<Changes>,
    flushes: FlushFeed,
    sequence: u64,
}

impl ChangeFeed {
    /// Follows the flushes of `shards` and the changes that `manifests` learns of.
    pub fn new(shards: Arc<dyn ShardClient>, manifests: &Manifests) -> Self {
        Self { shards, changes: manifests.changes().clone(), flushes: FlushFeed::default(), sequence: 0 }
    }

    /// What has changed since the last poll, or `None` if anything may have.
    #[compile_once]
    pub async fn poll(&mut self) -> Option<BTreeSet<TenantDirectory>> {
        let flushed = self.flushes.poll(&*self.shards).await;
        self.announced().zip(flushed).map(|(announced, flushed)| &announced | &flushed)
    }

    /// Like [`Self::poll`], but makes no request, and leaves flushes to the next poll.
    pub fn announced(&mut self) -> Option<BTreeSet<TenantDirectory>> {
        let log = self.changes.log.lock();
        let seen = std::mem::replace(&mut self.sequence, log.sequence);
        let changed = log.latest.iter().filter(|(_, at)| **at > seen).map(|(directory, _)| directory.clone());
        (log.missed <= seen).then(|| changed.collect())
    }
}

impl Manifests {
    /// The signals of which a tenant has objects. Makes one request.
    #[compile_once]
    pub async fn signals(&self, tenant: &TenantId) -> Result<Vec<Signal>> {
        let prefix = paths::tenants().join(tenant.as_str());
        let listed = self.store().list_with_delimiter(Some(&prefix)).await;
        let listed = listed.map_err(|e| StorageError::store("list", prefix.as_ref(), e))?;
        Ok(listed
            .common_prefixes
            .iter()
            .filter_map(|directory| Signal::named(directory.filename()?))
            .collect())
    }
}

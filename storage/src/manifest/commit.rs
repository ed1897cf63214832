//! The handle to a signal's manifests, and the commit of a new version with create-if-absent.
//!
//! A version is one object, either a checkpoint or an edit, so a commit is atomic and a crash leaves nothing to repair.
//!
//! ## Why each version carries a commit id
//!
//! If the response to a put is lost, this module or `object_store` retries it, and the retry finds the object from the
//! first attempt. The commit ID distinguishes that from a lost race. Without it, a flush would be added twice.

use std::{
    collections::HashMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use object_store::{Error, ObjectStore, PutMode, PutOptions, PutPayload};
use parking_lot::Mutex;
use sextant_compile_once::compile_once;
use sextant_model::{Backoff, TenantId, clock};
use sextant_proto::FormatVersion;
use sextant_tables::{Signal, Table};
use tokio::sync::watch;
use ulid::Ulid;

use super::{
    BlockId, Manifest,
    cache::{Cache, Slot},
    edit::{Edit, find},
    history::with_commit_id,
    read::Stored,
    state::State,
    versions::millis,
};
use crate::{Changes, LOGS, Result, StorageError, changes::Committing, paths, stall::Stall, store::probe};

/// Options for caching, committing and retaining manifests.
#[derive(Clone, Debug)]
pub struct ManifestOptions {
    /// Minimum number of versions to keep.
    pub keep_versions: usize,
    /// Versions younger than this are kept. Readers may use a version for this long after it was replaced.
    pub grace: Duration,
    /// A commit rejects new blocks older than this, because orphan cleanup may be about to delete their objects. Must
    /// be well below the compactor's orphan grace period.
    pub block_age_max: Duration,
    /// [`Manifests::load`] revalidates the cached version after this long. Bounds staleness in a process that does not
    /// commit itself. Must be well below `grace`.
    pub max_age: Duration,
    /// How long [`Manifests::load`] waits for the store if it has a usable cached version.
    pub patience: Duration,
    /// Number of write conflicts after which a commit gives up.
    pub attempts_max: u32,
}

impl Default for ManifestOptions {
    fn default() -> Self {
        Self {
            keep_versions: 8,
            grace: Duration::from_secs(15 * 60),
            block_age_max: Duration::from_secs(60 * 60),
            max_age: Duration::from_secs(5),
            patience: Duration::from_secs(2),
            attempts_max: 64,
        }
    }
}

/// What a change gets to see.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    Whole,
    /// Only these blocks, sorted and unique.
    Blocks(&'a [BlockId]),
}

/// The manifests of one signal, with a cache of each tenant's latest known version. The version that a handle returns
/// for a tenant never goes backwards.
pub struct Manifests {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) signal: String,
    pub(super) options: ManifestOptions,
    cache: Arc<Mutex<Cache>>,
    changes: Arc<Changes>,
    pub(super) stall: Arc<Stall>,
    /// The cluster's format version. Unset outside a cluster.
    format: Arc<OnceLock<watch::Receiver<FormatVersion>>>,
    /// Set once the store has passed the probe. `None` if no probe is required.
    verified: Option<Arc<AtomicBool>>,
    logs: OnceLock<Arc<Manifests>>,
    tables: Mutex<HashMap<&'static str, Arc<Manifests>>>,
}

impl Manifests {
    /// Creates a handle for a signal, such as `metrics`.
    pub fn new(store: Arc<dyn ObjectStore>, signal: &str, options: ManifestOptions) -> Self {
        Self {
            store,
            signal: signal.to_owned(),
            options,
            cache: Arc::default(),
            changes: Arc::default(),
            stall: Arc::default(),
            format: Arc::default(),
            verified: None,
            logs: OnceLock::new(),
            tables: Mutex::default(),
        }
    }

    /// Creates a handle that commits nothing, for any signal, until [`Manifests::verify_store`] has succeeded.
    pub fn with_probe(store: Arc<dyn ObjectStore>, signal: &str, options: ManifestOptions) -> Self {
        Self { verified: Some(Arc::default()), ..Self::new(store, signal, options) }
    }

    /// Probes the store, unless it has passed before or the handle comes from [`Manifests::new`]. A transient error means that the
    /// store is unreachable; any other says why it cannot be used.
    #[compile_once]
    pub async fn verify_store(&self) -> Result<()> {
        // No lock: during an outage, every caller would wait for the timeouts of all before it.
        if let Some(verified) = self.verified.as_ref().filter(|v| !v.load(Relaxed)) {
            probe(&*self.store).await?;
            verified.store(true, Relaxed);
        }
        Ok(())
    }

    /// Limits what is written, for any signal, to the format version of a cluster. A member must call this before its first
    /// commit, because a handle otherwise uses the newest format.
    pub fn follow_format(&self, format: watch::Receiver<FormatVersion>) {
        let _ = self.format.set(format);
    }

    /// The newest format that may be written.
    pub fn format(&self) -> FormatVersion {
        self.format.get().map_or(FormatVersion::CURRENT, |format| *format.borrow())
    }

    pub(super) fn slot(&self, tenant: &TenantId) -> Arc<Slot> {
        self.cache.lock().slot(tenant, &self.signal)
    }

    pub(super) fn for_signal(&self, signal: &str) -> Self {
        Self {
            changes: self.changes.clone(),
            stall: self.stall.clone(),
            format: self.format.clone(),
            verified: self.verified.clone(),
            ..Self::new(self.store.clone(), signal, self.options.clone())
        }
    }

    /// Returns the handle for log manifests in the same store. It is always the same handle, so all callers share its
    /// cache.
    pub fn logs(&self) -> &Arc<Self> {
        self.logs.get_or_init(|| Arc::new(self.for_signal(LOGS)))
    }

    /// Like [`Self::logs`], for any signal. Call it on the handle for metrics.
    pub fn of(self: &Arc<Self>, signal: Signal) -> Arc<Self> {
        match signal {
            Signal::Metrics => self.clone(),
            Signal::Logs => self.logs().clone(),
            Signal::Table(table) => self
                .tables
                .lock()
                .entry(table.name())
                .or_insert_with(|| Arc::new(self.for_signal(table.name())))
                .clone(),
        }
    }

    /// Returns a handle with the same caches and another [`ManifestOptions::max_age`], for every signal. Call it on the handle
    /// for metrics.
    pub fn with_max_age(self: &Arc<Self>, max_age: Duration) -> Arc<Self> {
        let view = |of: &Self| Self {
            cache: of.cache.clone(),
            options: ManifestOptions { max_age, ..of.options.clone() },
            ..of.for_signal(&of.signal)
        };
        let table = |table: Table| (table.name(), Arc::new(view(&self.of(Signal::Table(table)))));
        let tables = Mutex::new(Table::all().into_iter().map(table).collect());
        Arc::new(Self { logs: Arc::new(view(self.logs())).into(), tables, ..view(self) })
    }

    /// The changes to all signals.
    pub fn changes(&self) -> &Arc<Changes> {
        &self.changes
    }

    /// The signal, as it appears in paths.
    pub fn signal(&self) -> &str {
        &self.signal
    }

    /// The store the manifests are in.
    pub fn store(&self) -> &Arc<dyn ObjectStore> {
        &self.store
    }

    /// Commits a change. `change` receives the latest version and returns the new contents; this method sets `version`,
    /// `commit` and the `seq` of new blocks. `change` is called again after each conflict, so it must depend only on
    /// its argument. If it returns an error, the commit is aborted with that error.
    ///
    /// If `change` returns its argument unchanged, nothing is written. On `Ok`, the returned version is stored, and
    /// every later refresh sees it or a newer one. After [`StorageError::Unavailable`] the outcome is unknown: retry
    /// with a `change` that recognizes its own work, as [`Manifest::with_flush`] and [`Manifest::with_merge`] do.
    ///
    /// Only the difference is stored, but finding it takes time linear in the number of blocks. Prefer
    /// [`Manifests::commit_blocks`] for frequent changes.
    pub async fn commit(
        &self,
        tenant: &TenantId,
        mut change: impl FnMut(&Manifest) -> Result<Manifest> + Send,
    ) -> Result<Arc<Manifest>> {
        let slot = self.slot(tenant);
        self.commit_in(&slot, Scope::Whole, 0, Instant::now(), &mut change).await?;
        Ok(slot.manifest())
    }

    /// Like [`Manifests::commit`], in time proportional to the change. `change` receives the latest version with only those
    /// live and retired blocks that are in `ids`, and may add, change or remove only these. It must not conclude anything
    /// from the absence of others.
    pub async fn commit_blocks(
        &self,
        tenant: &TenantId,
        ids: &[BlockId],
        change: impl FnMut(&Manifest) -> Result<Manifest> + Send,
    ) -> Result<()> {
        self.commit_with_block_age(tenant, ids, 0, change).await
    }

    /// [`Manifests::commit_blocks`] that also accepts new blocks up to `block_age_ms` old.
    pub async fn commit_with_block_age(
        &self,
        tenant: &TenantId,
        ids: &[BlockId],
        block_age_ms: i64,
        mut change: impl FnMut(&Manifest) -> Result<Manifest> + Send,
    ) -> Result<()> {
        let mut ids = ids.to_vec();
        ids.sort_unstable();
        ids.dedup();
        self.commit_in(&self.slot(tenant), Scope::Blocks(&ids), block_age_ms, Instant::now(), &mut change)
            .await
    }

    /// Begins with the cached version if that was the latest after `since`.
    pub(super) async fn commit_in(
        &self,
        slot: &Slot,
        scope: Scope<'_>,
        block_age_ms: i64,
        since: Instant,
        change: &mut (dyn FnMut(&Manifest) -> Result<Manifest> + Send),
    ) -> Result<()> {
        let _one = slot.commits.enter().await;
        for attempt in 0..self.options.attempts_max {
            if attempt > 0 {
                // Jittered backoff, so that conflicting writers do not retry in lockstep. It grows enough to outlast the queues
                // of other processes, which commit without a gap.
                let spread = u128::from(attempt.min(64)) * 8 + 1;
                let wait = Ulid::generate().random() % spread;
                tokio::time::sleep(Duration::from_millis(u64::try_from(wait).unwrap_or(0))).await;
            }
            // The previous commit in the queue makes a listing unnecessary.
            if attempt > 0 || slot.known.lock().checked <= Some(since) {
                self.catch_up(slot).await?;
            }
            if self.attempt(slot, scope, block_age_ms, change).await? {
                return Ok(());
            }
        }
        Err(StorageError::Contended { tenant: slot.tenant.to_string(), attempts: self.options.attempts_max })
    }

    /// Commits a change to the cached version. Returns `false` if that is no longer the latest.
    #[compile_once]
    async fn attempt(
        &self,
        slot: &Slot,
        scope: Scope<'_>,
        block_age_ms: i64,
        change: &mut (dyn FnMut(&Manifest) -> Result<Manifest> + Send),
    ) -> Result<bool> {
        let (base, chain, checked) = {
            let mut known = slot.known.lock();
            let base = match scope {
                Scope::Whole => known.state.manifest(),
                Scope::Blocks(ids) => Arc::new(known.state.excerpt(ids)),
            };
            (base, known.state.chain().clone(), known.checked)
        };
        let mut next = change(&base)?;
        next.tenant.clone_from(&base.tenant);
        next.signal.clone_from(&base.signal);
        next.sort()?;
        let Some(mut edit) = Edit::between(&base, &next) else { return Ok(true) };
        self.verify_store().await?;
        Self::prepare(&base, &mut edit, scope)?;
        for block in edit.blocks.values().flatten() {
            if find(&base.blocks, block.id).is_none() {
                self.check_age(&slot.tenant, block.id, block_age_ms).await?;
            }
        }
        let _announced = Committing::new(self, &slot.tenant, &base, &next);
        let version = edit.version;
        let (stored, built) = match (chain.next_edit(&edit), scope) {
            (Some(merged), Scope::Blocks(_)) => (Stored::Edit(merged), None),
            (Some(merged), Scope::Whole) => {
                edit.apply(&mut next);
                (Stored::Edit(merged), Some(next))
            }
            (None, _) => {
                if let Scope::Blocks(_) = scope {
                    next = Manifest::clone(&slot.manifest());
                    if next.version != base.version {
                        return Ok(false);
                    }
                }
                edit.apply(&mut next);
                (Stored::Checkpoint(next), None)
            }
        };
        let sent = Instant::now();
        if !self.create(&slot.tenant, version, &stored).await? {
            return Ok(false);
        }
        if checked.is_none_or(|checked| checked.elapsed() > self.options.grace / 4) {
            self.verify_not_late(slot, version).await?;
        }
        let mut known = slot.known.lock();
        match stored {
            Stored::Checkpoint(manifest) => known.advance(State::new(manifest)),
            Stored::Edit(edit) => {
                let extended = known.state.extend(&[Arc::new(edit)]);
                extended.map_err(|misfit| self.foreign_edit(&slot.tenant, misfit))?;
            }
        }
        if let Some(manifest) = built {
            known.state.offer(manifest);
        }
        known.checked = known.checked.max(Some(sent));
        Ok(true)
    }

    /// Lists the tenants that have a directory in the bucket.
    pub async fn tenants(&self) -> Result<Vec<TenantId>> {
        let prefix = paths::tenants();
        let listed = self.store.list_with_delimiter(Some(&prefix)).await;
        let listed = listed.map_err(|e| StorageError::store("list", prefix.as_ref(), e))?;
        Ok(listed.common_prefixes.iter().filter_map(paths::tenant_of).collect())
    }

    /// Makes an edit the version after `base`, and checks its blocks.
    fn prepare(base: &Manifest, edit: &mut Edit, scope: Scope<'_>) -> Result<()> {
        edit.version = base.version + 1;
        edit.commit = with_commit_id(&edit.commit, Ulid::from_datetime(clock::now()));
        if let Scope::Blocks(ids) = scope
            && let Some(id) =
                edit.blocks.keys().chain(edit.retired.keys()).find(|id| ids.binary_search(id).is_err())
        {
            return Err(StorageError::Invalid(format!("block {id} is not among the blocks of the commit")));
        }
        for block in edit.blocks.values_mut().flatten() {
            if block.seq == 0 {
                (block.seq, block.seq_min) = (edit.version, edit.version);
            }
        }
        Ok(())
    }

    /// Refuses a new block that a compactor may take for an orphan.
    async fn check_age(&self, tenant: &TenantId, id: BlockId, block_age_ms: i64) -> Result<()> {
        let age_ms_max = millis(self.options.block_age_max).max(block_age_ms);
        let deadline_ms = id.created_ms().saturating_add(age_ms_max);
        if clock::latest_ms() <= deadline_ms {
            return Ok(());
        }
        // Either a clock is ahead, or this machine was paused for so long that the block is gone.
        if clock::now_ms() <= deadline_ms {
            let prefix = paths::block(tenant, &self.signal, id);
            let listed = self.store.list_with_delimiter(Some(&prefix)).await;
            if !listed.map_err(|e| StorageError::store("list", prefix.as_ref(), e))?.objects.is_empty() {
                return Ok(());
            }
        }
        let reason = format!("block {id} is too old to be committed");
        Err(StorageError::Stale { tenant: tenant.to_string(), reason })
    }

    /// Stores a version. Returns `false` if another writer created it first.
    async fn create(&self, tenant: &TenantId, version: u64, next: &Stored) -> Result<bool> {
        let path = paths::manifest(tenant, &self.signal, version);
        let payload = PutPayload::from(next.encode()?);
        let options = PutOptions { mode: PutMode::Create, ..PutOptions::default() };
        let mut tries = 0;
        loop {
            tries += 1;
            let error = match self.store.put_opts(&path, payload.clone(), options.clone()).await {
                Ok(_) => return Ok(true),
                Err(e) => e,
            };
            let taken = matches!(error, Error::AlreadyExists { .. } | Error::Precondition { .. });
            match self.read(tenant, version).await {
                Ok(stored) => return Ok(stored.commit() == next.commit()),
                // S3 returns 409 for a put that conflicts with one in flight, and that one may still fail.
                Err(StorageError::Missing { .. }) if tries < 4 => {
                    tokio::time::sleep(
                        Backoff::new(Duration::from_millis(40), Duration::MAX).delay(tries - 1),
                    )
                    .await;
                }
                Err(StorageError::Missing { .. }) if taken => return Ok(false),
                Err(e @ StorageError::Corrupt { .. }) => return Err(e),
                Err(_) => return Err(StorageError::store("put", path.as_ref(), error)),
            }
        }
    }
}

//! Counts a process's reads by metric name, and adds them to each tenant's [`Ledger`].
//!
//! A read moves from [`Pending`] to the unsaved counts to the store, and leaves one only once it is in the next. So a failure can count
//! it twice, but only the end of the process can lose it.

use std::{
    collections::{HashMap, HashSet},
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use parking_lot::Mutex;
use sextant_model::{Matcher, Scope, ScopedTenant, TenantId, clock::now_ms};
use sextant_process::Process;
use sextant_proto::SelectLimits;
use sextant_querier_engine::{Querier, QueryError, Selection};
use sextant_shard::ShardError;
use sextant_storage::{Manifests, StorageError};
use tokio::{sync::Semaphore, task::JoinSet};

use crate::{
    ledger::{BYTES_MAX, Ledger, Record, UNUSED_AFTER_MS},
    pending::{Pending, Reads, Target, selects_everything},
};

/// A metric's first read is saved after at most this long.
const TICK: Duration = Duration::from_secs(2);
/// Further reads can wait. Rules read all the time, and each save costs five requests.
const SAVE_INTERVAL: Duration = Duration::from_secs(15 * 60);
const FAILURE_BACKOFF: Duration = Duration::from_secs(30);
const SHUTDOWN_WAIT: Duration = Duration::from_secs(2);
const CONCURRENT_TENANTS: usize = 8;
const ATTEMPTS: u32 = 10;
pub(crate) const ALL_TIME: (i64, i64) = (i64::MIN, i64::MAX);

/// The read counts of one process.
pub struct ReadCounter {
    pub(crate) querier: Querier,
    manifests: Arc<Manifests>,
    accounts: Mutex<HashMap<TenantId, Arc<Account>>>,
    /// When this process began to count.
    since_ms: i64,
    slots: Semaphore,
}

#[derive(Default)]
struct Account {
    pending: Mutex<HashMap<Option<Scope>, Pending>>,
    counts: tokio::sync::Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    unsaved: Ledger,
    /// The hashes of the entries that were last saved, and are far from counting as unused.
    saved: HashSet<u64>,
    hasher: RandomState,
    saved_at: Option<Instant>,
}

impl Counts {
    fn is_stale(&self) -> bool {
        self.saved_at.is_none_or(|at| at.elapsed() >= SAVE_INTERVAL)
    }

    fn is_empty(&self) -> bool {
        self.unsaved.entries().next().is_none()
    }

    fn has_first_reads(&self) -> bool {
        self.unsaved.entries().any(|entry| !self.saved.contains(&self.hasher.hash_one(entry)))
    }
}

impl ReadCounter {
    /// Counts the reads of `querier`, and adds the task that saves them to `process`.
    pub fn start(process: &mut Process, querier: &Querier, manifests: Arc<Manifests>) -> Arc<Self> {
        let counter = Arc::new(Self {
            querier: querier.clone(),
            manifests,
            accounts: Mutex::default(),
            since_ms: now_ms(),
            slots: Semaphore::new(CONCURRENT_TENANTS),
        });
        let weak = Arc::downgrade(&counter);
        querier.observe_reads(Arc::new(move |reader, matchers, range_ms| {
            let Some(account) = weak.upgrade().map(|counter| counter.account(reader)) else { return };
            if selects_everything(matchers) {
                return;
            }
            let (target, mut all) = (Target::of(matchers), account.pending.lock());
            all.entry(reader.scope().cloned()).or_insert_with(|| Pending::new(reader)).add(
                target,
                range_ms,
                now_ms(),
            );
        }));
        let (this, shutdown) = (counter.clone(), process.until_shutdown());
        process.add_task(async move {
            tokio::select! {
                () = shutdown => {}
                () = this.run() => {}
            }
            let all = this.accounts.lock().clone();
            let saves =
                Vec::from_iter(all.iter().map(|(tenant, account)| this.settle(tenant, account, true)));
            if tokio::time::timeout(SHUTDOWN_WAIT, join_all(saves)).await.is_err() {
                tracing::warn!("the latest read counts were not saved in time");
            }
        });
        counter
    }

    fn account(&self, tenant: &TenantId) -> Arc<Account> {
        self.accounts.lock().entry(tenant.clone()).or_default().clone()
    }

    async fn run(self: &Arc<Self>) {
        let mut tasks = JoinSet::new();
        loop {
            tokio::time::sleep(TICK).await;
            while tasks.try_join_next().is_some() {}
            self.accounts.lock().retain(|tenant, account| {
                // An account that a task holds waits for the next tick.
                let Some(Account { pending, counts }) = Arc::get_mut(account) else { return true };
                let (is_idle, counts) = (pending.get_mut().is_empty(), counts.get_mut());
                if is_idle && counts.is_empty() && counts.saved_at.is_some() {
                    return !counts.is_stale() && !counts.saved.is_empty();
                }
                let (this, tenant, account) = (self.clone(), tenant.clone(), account.clone());
                tasks.spawn(async move {
                    let slot = this.slots.acquire().await;
                    if !this.settle(&tenant, &account, false).await {
                        drop(slot);
                        tokio::time::sleep(FAILURE_BACKOFF).await;
                    }
                });
                true
            });
        }
    }

    /// Resolves the pending reads, and saves the counts if that is due. Returns whether both succeeded.
    async fn settle(&self, tenant: &TenantId, account: &Account, is_last: bool) -> bool {
        let mut counts = account.counts.lock().await;
        let mut result = self.resolve(account, &mut counts.unsaved).await;
        if counts.is_stale() || counts.has_first_reads() || (is_last && !counts.is_empty()) {
            result = result.and(Box::pin(self.save(tenant, &mut counts)).await);
        }
        result.inspect_err(|error| tracing::warn!(%tenant, %error, "cannot save the read counts")).is_ok()
    }

    /// After a failed lookup, that scope's other patterns stay pending too.
    async fn resolve(&self, account: &Account, unsaved: &mut Ledger) -> Result<(), QueryError> {
        let (snapshot, mut result) = (account.pending.lock().clone(), Ok(()));
        if !snapshot.is_empty() && unsaved.bytes() > BYTES_MAX {
            return Err(ShardError::Unavailable("too many read counts are not saved yet".to_owned()).into());
        }
        for (scope, Pending { reader, targets, .. }) in snapshot {
            let (key, mut targets) = (Ledger::key(scope.as_ref()), Vec::from_iter(targets));
            targets.sort_by_key(|(target, _)| matches!(target, Target::Pattern(_)));
            for (target, Reads { count, last_ms, range_ms }) in targets {
                let names = match &target {
                    Target::Name(name) => Ok(vec![name.clone()]),
                    Target::Pattern(text) => self.names(&reader, matchers_of(text), range_ms).await,
                };
                let Ok(names) = names.map_err(|error| result = Err(error)) else { break };
                unsaved.add(&key, names.into_iter().map(|name| (name, Record { count, last_ms })));
                if let Some(pending) = account.pending.lock().get_mut(&scope) {
                    pending.remove(&target, count);
                }
            }
        }
        account.pending.lock().retain(|_, pending| !pending.targets.is_empty());
        result
    }

    async fn save(&self, tenant: &TenantId, counts: &mut Counts) -> Result<(), QueryError> {
        // The ledger holds the reads of all scopes.
        let whole = tenant.unrestricted();
        let dataset = self.querier.dataset(std::slice::from_ref(&whole)).await?;
        let mut next = Counts { saved_at: Some(Instant::now()), ..Counts::default() };
        // A query must leave nothing behind for a mistyped or deleted tenant.
        if dataset.block_count() == 0 && dataset.head_samples().await? == 0 {
            *counts = next;
            return Ok(());
        }
        self.manifests.verify_store().await?;
        for _ in 0..ATTEMPTS {
            let mut ledger = self.with_stored(tenant, &counts.unsaved).await?;
            if ledger.bytes() > BYTES_MAX {
                ledger.trim(&self.names(&whole, Vec::new(), ALL_TIME).await?);
            }
            let is_unchanged = counts.is_empty() && ledger.version > 0;
            if is_unchanged || ledger.store(&**self.manifests.store(), tenant).await? {
                next.saved = ledger
                    .entries_since(now_ms() - UNUSED_AFTER_MS / 2)
                    .map(|entry| next.hasher.hash_one(entry))
                    .collect();
                *counts = next;
                return Ok(());
            }
        }
        Err(StorageError::Contended { tenant: tenant.to_string(), attempts: ATTEMPTS }.into())
    }

    async fn with_stored(&self, tenant: &TenantId, unsaved: &Ledger) -> Result<Ledger, StorageError> {
        let mut ledger = Ledger::load(&**self.manifests.store(), tenant, self.since_ms).await?;
        ledger.merge(unsaved);
        Ok(ledger)
    }

    /// What all processes have saved, and all that this one has read.
    pub(crate) async fn ledger(&self, tenant: &TenantId) -> Result<Ledger, QueryError> {
        let account = self.account(tenant);
        let mut counts = account.counts.lock().await;
        self.resolve(&account, &mut counts.unsaved).await?;
        // If this process may not write to the bucket, the reads of the others are missing too.
        if counts.is_stale() || counts.has_first_reads() {
            Box::pin(self.save(tenant, &mut counts)).await?;
        }
        Ok(self.with_stored(tenant, &counts.unsaved).await?)
    }

    /// The sorted names of the matching series. It takes no query slot, which a busy reader might never get.
    pub(crate) async fn names(
        &self,
        reader: &ScopedTenant,
        matchers: Vec<Matcher>,
        (start, end): (i64, i64),
    ) -> Result<Vec<String>, QueryError> {
        let selection = Selection { matchers, start, end, limits: SelectLimits::default() };
        self.querier.metric_names(reader, selection).await
    }
}

/// A text that does not parse selects everything.
pub(crate) fn matchers_of(pattern: &str) -> Vec<Matcher> {
    sextant_promql::parse_metric_selector(pattern).unwrap_or_default()
}

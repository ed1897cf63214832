//! The grace period: a row is deleted only if every policy that was in force during it has expired the row (ADR 45).
//!
//! One object in the bucket records those policies. Each compactor adds its own, so while their limits differ, the longer period wins.
//! The object is overwritten without a condition: both of two racing writers keep what they have read, and the loser adds its policy again.

mod record;
pub(crate) mod released;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use object_store::{Error, ObjectStore, ObjectStoreExt, path::Path};
use serde::de::DeserializeOwned;
use sextant_compatibility::{Behaviour, Compatibility, Level};
use sextant_limits::Limits;
use sextant_model::{TenantId, clock};
use sextant_storage::{Result, StorageError, paths};
use sextant_tables::Signal;

use self::record::Moment;
pub(crate) use self::record::{History, Record};
use crate::{
    Compactor,
    policy::{Periods, Policy},
};

const DEFAULT_PERIOD: Duration = Duration::from_secs(7 * 86_400);
/// How old a copy of the record may be, since other processes change it too.
const COPY_AGE_MAX: Duration = Duration::from_secs(30);
/// How often a process checks its own state for a change.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Grace {
    pub period: Duration,
    /// `None` outside a server.
    pub compatibility: Option<Compatibility>,
    /// The limits at the start.
    first: Arc<Limits>,
    /// The record and when it was read. The `Arc` is replaced only if the record changes.
    copy: parking_lot::Mutex<Option<(Arc<Record>, Instant)>>,
    /// Held from reading the record until it is written.
    updating: tokio::sync::Mutex<()>,
}

impl Grace {
    pub fn new(first: Arc<Limits>) -> Self {
        Self {
            period: DEFAULT_PERIOD,
            compatibility: None,
            first,
            copy: Default::default(),
            updating: Default::default(),
        }
    }

    pub fn moment(&self) -> Moment {
        let now_ms = clock::earliest_ms();
        let until_ms = match i64::try_from(self.period.as_millis()).unwrap_or(i64::MAX) {
            0 => now_ms,
            period_ms => clock::latest_ms().saturating_add(period_ms),
        };
        Moment { now_ms, until_ms }
    }

    /// Whether the installation has the defaults of a release with this record. `None` while that is unknown.
    pub fn has_current_defaults(&self) -> Option<bool> {
        match &self.compatibility {
            Some(compatibility) => Some(compatibility.record()?.has(Behaviour::RetentionBySize)),
            None => Some(true),
        }
    }

    /// The last copy of the record, however old.
    pub fn known(&self) -> Option<Arc<Record>> {
        Some(self.copy.lock().as_ref()?.0.clone())
    }

    fn fresh(&self) -> Option<Arc<Record>> {
        Some(self.copy.lock().as_ref().filter(|(_, at)| at.elapsed() < COPY_AGE_MAX)?.0.clone())
    }

    fn remember(&self, record: Record) -> Arc<Record> {
        let record = self.known().filter(|known| **known == record).unwrap_or_else(|| Arc::new(record));
        *self.copy.lock() = Some((record.clone(), Instant::now()));
        record
    }
}

/// `None` if there is no such object.
async fn read<T: DeserializeOwned>(
    store: &dyn ObjectStore,
    path: &Path,
) -> Result<Option<serde_json::Result<T>>> {
    match async { store.get(path).await?.bytes().await }.await {
        Ok(json) => Ok(Some(serde_json::from_slice(&json))),
        Err(Error::NotFound { .. }) => Ok(None),
        Err(error) => Err(StorageError::store("get", path.as_ref(), error)),
    }
}

impl Compactor {
    /// What may be deleted now. It needs no write, so a change that cannot be recorded has its grace period too.
    pub(crate) async fn policy(&self, tenant: &TenantId, signal: Signal) -> Result<Policy> {
        let current = Periods::of(&self.limits.current(), Some(tenant), signal);
        if current == Periods::default() {
            return Ok(Policy::new(signal, &current));
        }
        let mut history = self.record().await?.history(tenant, signal);
        history.advance(current, self.grace.moment());
        Ok(history.policy(signal))
    }

    pub(crate) async fn record(&self) -> Result<Arc<Record>> {
        let _one = self.grace.updating.lock().await;
        match self.grace.fresh() {
            Some(record) => Ok(record),
            None => Ok(self.grace.remember(self.load_record().await?.0)),
        }
    }

    /// Also returns whether the bucket has it.
    async fn load_record(&self) -> Result<(Record, bool)> {
        let (store, path) = (&**self.manifests().store(), paths::retention_policies());
        match read(store, &path).await? {
            Some(Ok(record)) => Ok((record, true)),
            Some(Err(error)) => {
                tracing::warn!(%path, %error, "the record of retention policies is corrupt; keeping all rows for a grace period");
                Ok((Record::default(), false))
            }
            None if self.is_new_installation().await? => {
                // The level may have been unknown at the start.
                let first = self.grace.first.at(self.limits.current().level());
                let mut record = Record::first(&first, self.grace.moment());
                record.size = History::only(self.size_limit().unwrap_or_default());
                Ok((record, false))
            }
            None => {
                let mut record = released::import(store).await?;
                let level = self.grace.compatibility.as_ref().and_then(Compatibility::record);
                let is_before_0_4 = level.is_some_and(|record| record.level() < Level::V0_4);
                if is_before_0_4 && record == Record::default() {
                    record = released::infer(&self.all_stored().await?, &self.grace.first);
                }
                Ok((record, false))
            }
        }
    }

    /// An upgraded one may have rows in its WAL, however empty the bucket is.
    async fn is_new_installation(&self) -> Result<bool> {
        if !self.tenants().await?.is_empty() {
            return Ok(false);
        }
        self.grace.has_current_defaults().ok_or_else(|| StorageError::Unavailable {
            action: "create",
            object: paths::retention_policies().to_string(),
            reason: "the compatibility level is not known yet".to_owned(),
        })
    }

    pub(crate) async fn update_record(&self, change: impl FnOnce(&mut Record)) -> Result<Arc<Record>> {
        let _one = self.grace.updating.lock().await;
        let (old, is_stored) = self.load_record().await?;
        let mut record = old.clone();
        change(&mut record);
        if !is_stored || record != old {
            let path = paths::retention_policies();
            let json =
                serde_json::to_vec(&record).map_err(|error| StorageError::Invalid(error.to_string()))?;
            let stored = self.manifests().store().put(&path, json.into()).await;
            stored.map_err(|error| StorageError::store("put", path.as_ref(), error))?;
        }
        Ok(self.grace.remember(record))
    }

    /// Records that this process's policies are in force.
    pub(crate) async fn record_policies(&self) -> Result<Arc<Record>> {
        let change = |record: &mut Record| {
            let at = self.grace.moment();
            *record = record.advanced(&self.limits.current(), at);
            record.size.advance(self.size_limit().unwrap_or(record.size.current), at);
        };
        self.update_record(change).await
    }

    /// Forgets the tenants' policies other than those of `file`. A failure must not stop the compaction that frees a full volume.
    pub(crate) async fn end_grace(&self, tenants: &[TenantId], file: &Limits) {
        let change = |record: &mut Record| {
            for tenant in tenants {
                for signal in Signal::of(tenant) {
                    record.set(tenant, signal, History::only(Periods::of(file, Some(tenant), signal)));
                }
            }
        };
        if let Err(error) = self.update_record(change).await {
            tracing::warn!(%error, "cannot record the end of the grace period");
        }
    }

    /// Runs until dropped. It makes no requests while nothing changes and no grace period is running.
    pub(crate) async fn keep_record(&self) {
        let mut has_failed = false;
        loop {
            // No deadline can be set before the time is known, and the rules have no meaning before the level is.
            let level = self.grace.compatibility.as_ref().filter(|level| level.is_followed());
            while clock::earliest_ms() == 0 || level.is_some_and(|level| level.record().is_none()) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            let (file, size) = (self.limits.current(), self.size_limit());
            let record = match self.record_policies().await {
                Ok(record) => record,
                Err(error) => {
                    // Holds and the volume are reported once there is a copy.
                    let _ = self.record().await;
                    // One failure is usual while a cluster starts.
                    if has_failed {
                        tracing::warn!(%error, "cannot record the retention policies; will retry");
                    }
                    tokio::time::sleep(if has_failed { RETRY_INTERVAL } else { POLL_INTERVAL }).await;
                    has_failed = true;
                    continue;
                }
            };
            has_failed = false;
            let end_ms = record.next_end_ms();
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                let has_changed = !Arc::ptr_eq(&file, &self.limits.current())
                    || size != self.size_limit()
                    || self.grace.known().is_none_or(|known| !Arc::ptr_eq(&known, &record));
                if has_changed
                    || end_ms.is_some_and(|ms| ms <= clock::earliest_ms() || self.grace.fresh().is_none())
                {
                    break;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;

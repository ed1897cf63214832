//! Keeps applying a retention setting for a week after it has vanished from the limits file (ADR 45).
//!
//! A truncated or outdated file is valid, and what it lacks falls back on a shorter period. So the compactor that owns a tenant records
//! its settings in the bucket, and every compactor reads that record before it deletes. A period that the file still sets applies at once.

use object_store::{Error, ObjectStoreExt};
use serde::{Deserialize, Serialize};
use sextant_model::{TenantId, clock::now_ms};
use sextant_storage::{Result, StorageError, paths};

use crate::{
    Compactor,
    policy::{Policy, Setting, settings},
    service::SignalStore,
};

const HOLD_MS: i64 = 7 * 86_400_000;
/// How often a hold is checked, since a request to another process may have ended it.
pub(crate) const RECHECK_MS: i64 = 300_000;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    current: Vec<Setting>,
    /// Each with the time at which it was first missed.
    missing: Vec<(Setting, i64)>,
}

impl Record {
    fn updated(&self, current: Vec<Setting>, now_ms: i64) -> Self {
        let is_set = |old: &Setting| current.iter().any(|new| new.replaces(old));
        let earlier =
            self.current.iter().map(|setting| (setting.clone(), now_ms)).chain(self.missing.clone());
        let missing =
            earlier.filter(|(old, since_ms)| !is_set(old) && now_ms.saturating_sub(*since_ms) < HOLD_MS);
        Self { missing: missing.collect(), current }
    }

    async fn read(store: &SignalStore, tenant: &TenantId) -> Result<Self> {
        let path = paths::retention(tenant, store.signal.name());
        match async { store.objects.get(&path).await?.bytes().await }.await {
            Ok(json) => serde_json::from_slice(&json).map_err(|error| {
                StorageError::Invalid(format!(
                    "{path} is damaged ({error}); check the limits file, and delete that object"
                ))
            }),
            Err(Error::NotFound { .. }) => Ok(Self::default()),
            Err(error) => Err(StorageError::store("get", path.as_ref(), error)),
        }
    }

    /// Returns whether it is stored. A failure must not stop retention, which may be what frees a full disk.
    async fn write(&self, store: &SignalStore, tenant: &TenantId) -> bool {
        let path = paths::retention(tenant, store.signal.name());
        let Ok(json) = serde_json::to_vec(self) else { return false };
        let stored = store.objects.put(&path, json.into()).await;
        stored
            .inspect_err(|error| tracing::warn!(%path, %error, "cannot record the retention settings"))
            .is_ok()
    }
}

/// Who asks for a policy.
pub(crate) enum Caller<'a> {
    /// The tenant's owner, with the record that it last stored or read.
    Owner(&'a mut Option<Record>),
    /// It leaves the record as it is, because its file may differ from the owner's.
    Helper,
    /// An admin who has asked to apply the file at once, which ends every hold.
    Admin,
}

impl Compactor {
    /// Also returns whether a missing setting makes the policy differ from the file.
    pub(crate) async fn policy(
        &self,
        store: &SignalStore,
        tenant: &TenantId,
        caller: Caller<'_>,
    ) -> Result<(Policy, bool)> {
        let (file, signal) = (self.limits.current(), store.signal);
        let configured = Policy::new(&file, tenant, signal, &[]);
        let plain = Record { current: settings(&file, tenant, signal), missing: Vec::new() };
        let deletes_nothing = plain.current.is_empty() && configured.default_ms().is_none();
        if deletes_nothing || matches!(&caller, Caller::Owner(Some(known)) if *known == plain) {
            return Ok((configured, false));
        }
        let stored = Record::read(store, tenant).await?;
        let record =
            if matches!(caller, Caller::Admin) { plain } else { stored.updated(plain.current, now_ms()) };
        let is_stored =
            record == stored || !matches!(caller, Caller::Helper) && record.write(store, tenant).await;
        let held = Vec::from_iter(record.missing.iter().map(|(setting, _)| setting.clone()));
        let policy = Policy::new(&file, tenant, signal, &held);
        let is_held = policy != configured;
        if let Caller::Owner(known) = caller {
            if is_held && known.as_ref() != Some(&record) {
                let missing = serde_json::json!(held);
                tracing::warn!(%tenant, signal = signal.name(), %missing, "the limits file has lost retention settings; keeping their data for a week");
            }
            *known = is_stored.then_some(record);
        }
        Ok((policy, is_held))
    }
}

#[cfg(test)]
mod tests;

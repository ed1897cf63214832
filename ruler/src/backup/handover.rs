//! Transfers the alerts and the notification log during a move, so that nothing pages again, and what ends meanwhile is resolved.
//!
//! Each tenant's backup has its rules, receivers and silences. This object has the runtime state, which rulers would otherwise rebuild.

use object_store::{Error, ObjectStoreExt, path::Path};
use sextant_kv::{COMMIT_BYTES_MAX, KvError, Table};
use sextant_model::{TenantId, clock::now_ms};
use sextant_storage::StorageError;

use super::{Backup, BackupError, Entries, entry, prefixes};

const OBJECT: &str = "handover";
/// A state that has this key has loaded the object, or has written it.
const DONE: &str = "/handover";
/// Older alerts say nothing about the present.
const AGE_MAX_MS: i64 = 3_600_000;

fn entries(table: &Table) -> Entries {
    let shared = [sextant_rule_scheduler::TEXTS, crate::SILENCES_PREFIX];
    let mut kept = Vec::from_iter(shared.into_iter().flat_map(|prefix| table.scan(prefix)).map(entry));
    for tenant in table.scopes().filter_map(|(scope, _)| TenantId::new(scope).ok()) {
        let (copied, prefix) = (prefixes(&tenant), format!("{tenant}/"));
        let own = table.scan(&prefix).filter(|(key, _)| !copied.iter().any(|copied| key.starts_with(copied)));
        kept.extend(own.map(entry));
    }
    kept
}

impl Backup {
    /// Writes the object.
    pub async fn hand_over(&self) -> Result<(), BackupError> {
        let mark = self.store.update(|_, transaction| {
            transaction.put(DONE, "");
            Ok::<_, KvError>(())
        });
        mark.await?;
        let entries = entries(&self.store.view());
        let bytes = self.keys.encode(&TenantId::anonymous(), entries)?;
        let put = self.bucket.put(&OBJECT.into(), bytes.into()).await;
        Ok(put.map(drop).map_err(|e| StorageError::store("put", OBJECT, e))?)
    }

    /// Adds the object's entries that the state lacks, and removes it.
    pub(super) async fn take_over(&self) -> Result<(), BackupError> {
        let (path, failed) = (Path::from(OBJECT), |e| StorageError::store("get", OBJECT, e));
        let found = match self.bucket.get(&path).await {
            Err(Error::NotFound { .. }) => return Ok(()),
            found => found.map_err(failed)?,
        };
        let is_recent = now_ms() - found.meta.last_modified.timestamp_millis() <= AGE_MAX_MS;
        let decoded = self.keys.decode(&TenantId::anonymous(), &found.bytes().await.map_err(failed)?);
        let (_, entries) = decoded.ok_or_else(|| BackupError::Unreadable(OBJECT.to_owned()))?;
        self.claim().await?;
        let add_some = || {
            self.store.update(|table, transaction| {
                if table.get(DONE).is_some() {
                    return Ok::<_, KvError>(true);
                }
                transaction.depend_on(DONE);
                for entry in &entries {
                    let key = String::from_utf8_lossy(&entry.key);
                    if transaction.bytes() > COMMIT_BYTES_MAX / 8 {
                        return Ok(false);
                    }
                    if table.get(&key).is_none() {
                        transaction.put(key, entry.value.clone().unwrap_or_default());
                    }
                }
                transaction.put(DONE, "");
                Ok(true)
            })
        };
        while is_recent && !add_some().await? {}
        // Another ruler may be first.
        let _ = self.bucket.delete(&path).await;
        Ok(())
    }
}

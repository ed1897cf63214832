//! Notifies while the alerting state is unavailable, through a second manager whose store is in memory.
//!
//! It never writes to the alerting state. Nothing coordinates the rulers then, so each of them notifies.

use std::{collections::BTreeMap, sync::Arc};

use sextant_alert::{Alert, AlertSink, fingerprint};
use sextant_kv::{KvError, Store};
use sextant_model::{ScopedTenant, TenantId};
use sextant_proto::WriteError;

use crate::{
    manager::{Manager, store_error},
    records::{AlertRecord, Key, read, uploaded_prefixes},
};

#[derive(Clone)]
pub struct Standby {
    /// The caller runs it.
    pub manager: Arc<Manager>,
    /// The last known alerting state.
    known: Store,
}

impl Standby {
    pub fn new(main: &Manager) -> Self {
        Self { manager: Arc::new(main.in_memory()), known: main.store.clone() }
    }

    pub async fn send(&self, tenant: &ScopedTenant, alert: Alert) -> Result<(), WriteError> {
        let store = &self.manager.store;
        let stored: Option<AlertRecord> =
            read(&store.view(), &Key::Alert(fingerprint(&alert.labels)).of(tenant));
        // The end must reach those who were told, also if the state returns empty.
        if alert.ends_at.is_none() && stored.is_none_or(|stored| stored.is_resolved) {
            self.copy_uploads(tenant).await.map_err(store_error)?;
        }
        let incarnation = store.view().incarnation(tenant.as_str());
        self.manager.send(tenant, &[alert], &incarnation).await
    }

    async fn copy_uploads(&self, tenant: &TenantId) -> Result<(), KvError> {
        let (store, mut writes) = (&self.manager.store, BTreeMap::new());
        for prefix in uploaded_prefixes(tenant) {
            writes.extend(store.view().scan(&prefix).map(|(key, _)| (key.to_owned(), None)));
            writes.extend(
                self.known.view().scan(&prefix).map(|(key, value)| (key.to_owned(), Some(value.clone()))),
            );
        }
        // Together they may exceed the size of a commit.
        for (key, value) in writes {
            let write = store.update(|_, transaction| {
                match &value {
                    Some(value) => transaction.put(&key, value.clone()),
                    None => transaction.delete(&key),
                }
                Ok::<_, KvError>(())
            });
            write.await?;
        }
        Ok(())
    }
}

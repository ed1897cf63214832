//! Records of log deletion requests, kept so that their status can be queried.

use futures::{StreamExt, TryStreamExt, stream};
use object_store::{ObjectStore, ObjectStoreExt, PutPayload, path::Path};
use serde::{Deserialize, Serialize};
use sextant_model::TenantId;
use sextant_storage::{LOGS, Result, StorageError, TombstoneId};

/// Number of records read concurrently.
const READS: usize = 16;

/// An applied deletion. Queries do not return its lines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogDeletion {
    /// The tombstone's ID. While the manifest lists it, blocks still contain the lines.
    pub id: TombstoneId,
    /// The query as submitted.
    pub query: String,
    /// Start time in milliseconds, inclusive.
    pub start: i64,
    /// End time in milliseconds, inclusive.
    pub end: i64,
}

impl LogDeletion {
    /// Stores the record.
    pub async fn record(&self, store: &dyn ObjectStore, tenant: &TenantId) -> Result<()> {
        let path = Self::folder(tenant).join(format!("{}.json", self.id));
        let text = serde_json::to_vec(self).map_err(|e| StorageError::Invalid(e.to_string()))?;
        let put = store.put(&path, PutPayload::from(text)).await;
        put.map(drop).map_err(|e| StorageError::store("put", path.as_ref(), e))
    }

    /// The directory of a tenant's records.
    pub(crate) fn folder(tenant: &TenantId) -> Path {
        Path::from_iter(["tenants", tenant.as_str(), LOGS, "deletions"])
    }

    /// All records of a tenant, oldest first.
    pub async fn all(store: &dyn ObjectStore, tenant: &TenantId) -> Result<Vec<Self>> {
        let folder = Self::folder(tenant);
        let listed = store.list(Some(&folder)).map_ok(|object| object.location).try_collect::<Vec<_>>().await;
        let listed = listed.map_err(|e| StorageError::store("list", folder.as_ref(), e))?;
        let read = |path: Path| async move {
            let failed = |e| StorageError::store("get", path.as_ref(), e);
            let bytes = store.get(&path).await.map_err(failed)?.bytes().await.map_err(failed)?;
            serde_json::from_slice::<Self>(&bytes)
                .map_err(|e| StorageError::corrupt(path.as_ref(), e.to_string()))
        };
        let mut all: Vec<Self> = stream::iter(listed).map(read).buffered(READS).try_collect().await?;
        all.sort_by_key(|d| d.id);
        Ok(all)
    }
}

//! Reads a small object of the bucket.

use bytes::Bytes;
use object_store::{Error, ObjectStore, ObjectStoreExt, path::Path};
use sextant_storage::{Result, StorageError};

/// `None` if there is no such object.
pub(crate) async fn read(store: &dyn ObjectStore, path: &Path) -> Result<Option<Bytes>> {
    match async { store.get(path).await?.bytes().await }.await {
        Ok(content) => Ok(Some(content)),
        Err(Error::NotFound { .. }) => Ok(None),
        Err(error) => Err(StorageError::store("get", path.as_ref(), error)),
    }
}

//! Checks that a store provides what manifests rely on: create-if-absent, read and list after write, and delete.

use futures::TryStreamExt;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, path::Path};
use ulid::Ulid;

use super::errors::{describe_store_error, is_rejection};
use crate::{Result, StorageError};

const DIRECTORY: &str = "probe";
const CONTENT: &str = "first";
/// Probe objects older than this were left by a crashed process.
const ABANDONED_MS: i64 = 24 * 3_600_000;
/// The markers that `sextant backup` and `sextant restore` leave where a process would find too little data.
const REFUSALS: [(&str, &str); 2] = [
    ("probe/backups", "it holds backups; copy one to an empty bucket or prefix with `sextant restore`"),
    (
        "probe/restoring",
        "a restore or a move into it is incomplete; repeat `sextant restore` or `sextant move`",
    ),
];

/// [`StorageError::Invalid`] if the store is unsuitable, [`StorageError::Unavailable`] if that is not known yet.
pub(crate) async fn probe(store: &dyn ObjectStore) -> Result<()> {
    let path = Path::from(DIRECTORY).join(Ulid::generate().to_string());
    // The name is unique, so it can only exist if the request was retried.
    create(store, &path, CONTENT).await?;
    let checked = check(store, &path).await;
    let deleted = delete(store, &path).await;
    let listed = checked?;
    deleted?;
    for (marker, reason) in REFUSALS {
        if listed.iter().any(|object| object.location.as_ref() == marker) {
            return Err(unusable(reason));
        }
    }
    for object in abandoned(&listed, &path) {
        delete(store, object).await?;
    }
    Ok(())
}

/// The time of our own probe stands for now. A clock that is ahead of the store's would delete the probes of other starting processes.
fn abandoned<'a>(listed: &'a [ObjectMeta], own: &Path) -> Vec<&'a Path> {
    let Some(own) = listed.iter().find(|object| object.location == *own) else { return Vec::new() };
    listed
        .iter()
        .filter(|object| (own.last_modified - object.last_modified).num_milliseconds() > ABANDONED_MS)
        .map(|object| &object.location)
        .filter(|path| path.filename().is_some_and(|name| Ulid::from_string(name).is_ok()))
        .collect()
}

/// Returns all probe objects.
async fn check(store: &dyn ObjectStore, path: &Path) -> Result<Vec<ObjectMeta>> {
    let overwritten = create(store, path, "second").await?;
    let stored = async { store.get(path).await?.bytes().await }.await;
    if overwritten || stored.map_err(|e| failed("get", path, &e))? != CONTENT {
        return Err(unusable(
            "it ignores conditional put (If-None-Match: *) and overwrote an existing object, which would lose \
             acknowledged writes; upgrade the store or use another one",
        ));
    }
    let listed = store.list_with_offset(Some(&DIRECTORY.into()), &Path::from(DIRECTORY).join("0"));
    let listed: Vec<ObjectMeta> = listed.try_collect().await.map_err(|e| failed("list", path, &e))?;
    if !listed.iter().any(|o| o.location == *path) {
        return Err(unusable(
            "a new object is missing from the listing; listings must be strongly consistent",
        ));
    }
    Ok(listed)
}

/// Whether the store accepted the object as new.
async fn create(store: &dyn ObjectStore, path: &Path, content: &'static str) -> Result<bool> {
    match store.put_opts(path, content.into(), PutMode::Create.into()).await {
        Ok(_) => Ok(true),
        Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(false),
        Err(e) => Err(failed("conditional put", path, &e)),
    }
}

async fn delete(store: &dyn ObjectStore, path: &Path) -> Result<()> {
    match store.delete(path).await {
        Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
        Err(e) => Err(failed("delete", path, &e)),
    }
}

fn failed(action: &'static str, path: &Path, error: &Error) -> StorageError {
    let reason = describe_store_error(error);
    let remedy = match error {
        _ if !is_rejection(error) => {
            return StorageError::Unavailable { action, object: path.to_string(), reason };
        }
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => {
            "check the credentials and their permissions"
        }
        Error::NotFound { .. } => "check that the bucket exists",
        _ => "check that the store supports and permits it, and the endpoint and region",
    };
    unusable(&format!("it rejects a {action}; {remedy}: {reason}"))
}

fn unusable(reason: &str) -> StorageError {
    StorageError::Invalid(format!(
        "the object store cannot be used: {reason} (see docs/operate/object-storage.md)"
    ))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn probes_age_by_the_clock_of_the_store() {
        let object = |name: String, hours: u64| ObjectMeta {
            location: Path::from(DIRECTORY).join(name),
            last_modified: (UNIX_EPOCH + Duration::from_secs(hours * 3600)).into(),
            size: 0,
            e_tag: None,
            version: None,
        };
        let [own, concurrent, old] = [30, 29, 1].map(|hours| object(Ulid::generate().to_string(), hours));
        let listed = [own.clone(), concurrent, old.clone(), object("ruler".to_owned(), 1)];
        assert_eq!(abandoned(&listed, &own.location), [&old.location]);
    }
}

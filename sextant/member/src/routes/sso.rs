//! Serves single sign-on, with its sessions in the object store.

use std::{io, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::TryStreamExt;
use object_store::{Error, ObjectStore, ObjectStoreExt, prefix::PrefixStore};
use sextant_process::Process;
use sextant_security::sso::{self, SessionStore};

use crate::{overview::Overview, role::Role};

const CLEANUP_INTERVAL: Duration = Duration::from_secs(3600);
/// The store's own retries take longer than someone waits for a page.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// Adds the routes to `process`, and to a querier the task that deletes expired sessions.
pub fn mount(process: &mut Process, overview: &Overview, role: Role) {
    let store = Arc::new(Bucket(PrefixStore::new(overview.manifests.store().clone(), "sessions")));
    let authenticator = process.authenticator.clone();
    authenticator.keep_sessions_in(store.clone());
    let external_url = process.config.optional("ruler.external_url");
    process.routes.root.push(sso::routes(authenticator.clone(), external_url, process.tls.is_some()));
    if !role.queries() && !role.rules() {
        return;
    }
    let clean = async move {
        loop {
            tokio::time::sleep(CLEANUP_INTERVAL).await;
            if authenticator.has_provider()
                && let Err(error) = sso::delete_expired(&*store).await
            {
                tracing::warn!(%error, "cannot delete expired sessions");
            }
        }
    };
    let shutdown = process.until_shutdown();
    process.add_task(async move {
        tokio::select! {
            () = shutdown => {}
            () = clean => {}
        }
    });
}

struct Bucket(PrefixStore<Arc<dyn ObjectStore>>);

async fn bounded<T>(call: impl Future<Output = Result<T, Error>>) -> io::Result<T> {
    Ok(tokio::time::timeout(CALL_TIMEOUT, call).await??)
}

#[async_trait]
impl SessionStore for Bucket {
    async fn get(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        match self.0.get(&key.into()).await {
            Err(Error::NotFound { .. }) => Ok(None),
            found => Ok(Some(found?.bytes().await?.into())),
        }
    }

    async fn put(&self, key: &str, value: Vec<u8>) -> io::Result<()> {
        bounded(self.0.put(&key.into(), value.into())).await.map(drop)
    }

    async fn delete(&self, key: &str) -> io::Result<()> {
        match bounded(self.0.delete(&key.into())).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            deleted => deleted,
        }
    }

    async fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        bounded(
            self.0.list(Some(&directory.into())).map_ok(|object| object.location.to_string()).try_collect(),
        )
        .await
    }
}

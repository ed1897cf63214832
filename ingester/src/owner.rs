//! Keeps a second single-process Sextant on a bucket from accepting writes. It can still serve reads.
//!
//! The object `owner` names a data directory. Before its first write a process stores its own name there, and a running owner puts its
//! name back. This is an early warning that depends on timing; safety rests on `fencing`.

use std::{io, os::unix::fs::MetadataExt, path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use object_store::{ObjectStore, ObjectStoreExt};
use sextant_compile_once::compile_once;
use tokio::{
    sync::{Notify, SetOnce},
    time::{sleep, timeout},
};

use crate::flush::Flusher;

const OBJECT: &str = "owner";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long a running owner has to respond, and how long each request may take.
const RESPONSE_TIME: Duration = Duration::from_secs(5);

/// A data directory's claim to a bucket.
pub(crate) struct Owner {
    store: Arc<dyn ObjectStore>,
    name: Bytes,
    wanted: Notify,
    outcome: SetOnce<Result<(), String>>,
    pub(crate) stop: Notify,
}

impl crate::Ingester {
    /// Whether this is a single process that has not claimed its bucket, which another one may then be writing.
    pub fn is_guest(&self) -> bool {
        !self.flusher.owns_bucket()
    }

    /// Claims the bucket as a write does, and fails if another single process owns it.
    #[compile_once]
    pub async fn claim_bucket(&self) -> Result<(), String> {
        self.flusher.own_bucket().await
    }
}

impl Flusher {
    /// Waits until the claim is decided, and fails if another process owns the bucket.
    pub(crate) async fn own_bucket(&self) -> Result<(), String> {
        let Some(owner) = self.owner.get() else { return Ok(()) };
        owner.wanted.notify_one();
        owner.outcome.wait().await.clone()
    }

    pub(crate) fn owns_bucket(&self) -> bool {
        self.owner.get().is_none_or(|owner| owner.outcome.get() == Some(&Ok(())))
    }

    /// Claims the bucket when that is needed and defends the claim until told to stop.
    pub(crate) async fn run_owner(self: Arc<Self>) {
        let Some(owner) = self.owner.get() else { return };
        tokio::select! {
            () = self.hold(owner) => return,
            () = owner.stop.notified() => {}
        }
        let _ = owner.outcome.set(Err("the ingester is stopping".to_owned()));
        if self.owns_bucket() {
            // On failure the next data directory waits a few seconds longer.
            let _ = timeout(Duration::from_secs(1), owner.store.delete(&OBJECT.into())).await;
        }
    }

    /// Returns when the claim is lost.
    async fn hold(&self, owner: &Owner) {
        let shards = self.shards.all();
        if shards.iter().all(|shard| shard.head().is_unused()) {
            owner.wanted.notified().await;
        }
        let outcome = self.claim(owner).await.inspect_err(|reason| tracing::error!("{reason}"));
        let _ = owner.outcome.set(outcome);
        while self.owns_bucket() && shards.iter().all(|shard| shard.check_fence().is_ok()) {
            sleep(POLL_INTERVAL).await;
            if owner.read_other().await.is_some() && owner.write().await {
                self.verify_all().await;
            }
        }
    }

    /// An unreachable store is no reason to reject writes.
    async fn claim(&self, owner: &Owner) -> Result<(), String> {
        let Some(previous) = owner.read_other().await else { return Ok(()) };
        if owner.write().await && !previous.is_empty() {
            sleep(RESPONSE_TIME).await;
            if let Some(other) = owner.read_other().await.filter(|other| !other.is_empty()) {
                return Err(format!(
                    "this data directory is fenced: another Sextant ({}) is writing to the same bucket; stop it and \
                     restart this one, or give this one its own bucket or prefix with --object-store",
                    String::from_utf8_lossy(&other)
                ));
            }
        }
        self.verify_all().await;
        Ok(())
    }

    /// Another process may have flushed while this one did not own the bucket. What is missed here is found at the next flush.
    async fn verify_all(&self) {
        let verify = async {
            for shard in self.shards.all() {
                if let Err(error) = self.verify(&shard).await {
                    tracing::error!(%error, "comparing the WAL with the bucket failed");
                }
            }
        };
        let _ = timeout(RESPONSE_TIME, verify).await;
    }
}

impl Owner {
    pub(crate) fn new(store: Arc<dyn ObjectStore>, data_dir: &Path) -> io::Result<Self> {
        // Not kept in a file, because a copy of the directory must get another name.
        let (dir, system) = (data_dir.metadata()?, rustix::system::uname());
        let name = format!("host {:?}, device {}, inode {}", system.nodename(), dir.dev(), dir.ino()).into();
        Ok(Self { store, name, wanted: Notify::new(), outcome: SetOnce::new(), stop: Notify::new() })
    }

    /// The stored name, empty if there is none; `None` if it is ours or cannot be read.
    async fn read_other(&self) -> Option<Bytes> {
        let read = async { self.store.get(&OBJECT.into()).await?.bytes().await };
        match timeout(RESPONSE_TIME, read).await.ok()? {
            Err(object_store::Error::NotFound { .. }) => Some(Bytes::new()),
            read => read.ok().filter(|name| *name != self.name),
        }
    }

    async fn write(&self) -> bool {
        matches!(
            timeout(RESPONSE_TIME, self.store.put(&OBJECT.into(), self.name.clone().into())).await,
            Ok(Ok(_))
        )
    }
}

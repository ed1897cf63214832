//! What a cluster needs of its ingesters to judge their health, to batch their commits, and to continue after lost history.

use std::sync::{Arc, atomic::Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use object_store::ObjectStore;
use serde::{Deserialize, Serialize};
use sextant_compile_once::compile_once;
use sextant_model::TenantId;
use sextant_shard::ShardId;
use sextant_storage::Flush;

use crate::{
    Ingester, OpenError,
    head::{Control, split_key},
};

pub(crate) type CommitGuard = Box<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;
pub(crate) type Forward = Box<dyn Fn(FlushRequest) -> BoxFuture<'static, Option<bool>> + Send + Sync>;

/// A flush for another ingester to commit.
#[derive(Debug, Serialize, Deserialize)]
pub struct FlushRequest {
    pub(crate) partition: Box<str>,
    pub(crate) flush: Flush,
}

impl FlushRequest {
    /// Names its tenant and signal.
    pub fn manifest(&self) -> &str {
        &self.partition
    }
}

impl Ingester {
    /// The object store that it flushes to.
    pub fn bucket(&self) -> Arc<dyn ObjectStore> {
        self.flusher.manifests.store().clone()
    }

    /// Whether a shard that this node leads has work that needs the object store.
    pub fn needs_bucket(&self) -> bool {
        let mut led = self.flusher.shards.all().into_iter().filter(|shard| shard.group.is_leader());
        led.any(|shard| !shard.is_verified() || !shard.head().unreleased().is_empty())
    }

    /// Has every flush ask `guard` before it changes a manifest. Only the first call counts.
    pub fn guard_commits(&self, guard: CommitGuard) {
        let _ = self.flusher.commit_guard.set(guard);
    }

    /// Has flushes committed in batches. `forward` returns whether another ingester did so, or `None` to leave it to this one. Only
    /// the first call counts.
    pub fn forward_commits(&self, forward: Forward) {
        let _ = self.flusher.forward.set(forward);
    }

    /// Commits another ingester's flush, as [`sextant_storage::Manifests::commit_flush`] does.
    #[compile_once]
    pub async fn commit_flush(&self, request: FlushRequest) -> Result<bool, String> {
        let (tenant, signal) = split_key(&request.partition).ok_or("unknown signal")?;
        let tenant = TenantId::new(tenant).map_err(|e| e.to_string())?;
        self.flusher
            .manifests
            .of(signal)
            .commit_flush(&tenant, request.flush)
            .await
            .map_err(|e| e.to_string())
    }

    /// Starts new WALs after a position and epoch that no lost WAL has reached.
    pub fn set_position_floor(&self, floor: u64) {
        self.flusher.position_floor.store(floor, Ordering::Release);
    }

    /// The payload with which a replica that may lack entries continues after `floor`, and after all that the bucket covers.
    #[compile_once]
    pub async fn recovery_payload(&self, shard: ShardId, floor: u64) -> Result<Bytes, OpenError> {
        let (known, covered) = self.flusher.positions_in_bucket(shard).await?;
        Ok(Control::recover(known.max(floor), rand::random(), &covered))
    }
}

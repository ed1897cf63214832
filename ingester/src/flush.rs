//! Moves a shard's rows from memory into blocks.
//!
//! Constraints
//! - `covered[shard]` in a tenant's manifest is the end of the last flushed generation **that had rows of the tenant**.
//!   Each partition is flushed in order, so a generation that ends at or before that position is in the tenant's
//!   blocks. A generation's flush skips tenants that have no rows in it.
//! - The block and `covered` enter the manifest in one commit, so a reader of any version sees each row once.
//! - The WAL is purged only past generations that every tenant's manifest covers, up to the seal that began the oldest
//!   uncovered one.
//!
//! The fault point of each step, and the state after a crash there:
//! ```text
//! before_seal       nothing has changed
//! after_seal        the seal is in the WAL: replay ends the generation at the same entry, and the flush restarts
//! after_upload      orphaned objects: the compactor removes them, and the flush writes new ones
//! after_manifest    this tenant is covered: the retried flush skips it and continues with the next tenant
//! after_flushed     every replica releases the generation; replay releases it again
//! after_checkpoint  the WAL is purged up to the seal
//! ```
//! An error leaves the partition unchanged and affects no other partition. Writes continue up to the memory limit.
//!
//! Leadership may change at any step, and the old leader may continue without noticing. All members have the same
//! generations, so the new leader resumes with the unflushed one. Both may then write its block. The first commit
//! covers the rows; the second is rejected, and its block becomes an orphan.

mod backpressure;
mod block;
mod policy;
mod task;

use std::{
    cmp::Reverse,
    collections::HashSet,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
    time::Instant,
};

use bytes::Bytes;
use futures::{StreamExt, stream};
use sextant_proto::FormatVersion;
use sextant_replication::{CheckpointError, Wal};
use sextant_storage::Manifests;
use tokio::sync::{Notify, Semaphore};

use crate::{
    FlushError, IngesterConfig, IngesterMetrics,
    head::{Command, Control, Partition},
    member::{CommitGuard, Forward},
    metrics::add,
    owner::Owner,
    shard::{Shard, Shards},
};

/// Partitions of a shard that are flushed at a time. Small ones mostly wait for the object store.
const CONCURRENT_MAX: usize = 16;

/// Flushes shards; shared by the shards' tasks.
pub(crate) struct Flusher {
    pub(crate) config: IngesterConfig,
    pub(crate) log: Wal,
    pub(crate) manifests: Arc<Manifests>,
    pub(crate) metrics: Arc<IngesterMetrics>,
    /// All shards of the node.
    pub(crate) shards: Shards,
    /// Blocks encoded at a time: each takes a core.
    pub(crate) writers: Semaphore,
    /// Tells waiting writers to check for room again.
    pub(crate) progress: Notify,
    /// The format version that all members support.
    pub(crate) format: AtomicU32,
    /// The number of shards on all nodes.
    pub(crate) shard_count: AtomicU32,
    pub(crate) adopt_bucket: AtomicBool,
    /// Set if this process must be the only writer of the bucket.
    pub(crate) owner: OnceLock<Owner>,
    /// A new WAL starts after this position.
    pub(crate) position_floor: AtomicU64,
    pub(crate) commit_guard: OnceLock<CommitGuard>,
    pub(crate) forward: OnceLock<Forward>,
}

/// A sealed partition, and the end of its generation.
type Pending = (Arc<Partition>, u64);

/// The oldest unflushed partition of each tenant and signal, largest first.
fn pending(shard: &Shard) -> Vec<Pending> {
    let (mut keys, mut pending) = (HashSet::new(), Vec::new());
    for generation in shard.head().unreleased() {
        let first =
            generation.partitions().into_iter().filter(|p| !p.is_flushed() && keys.insert(p.key.clone()));
        pending.extend(first.filter_map(|p| Some((p, generation.end()?))));
    }
    pending.sort_by_cached_key(|(p, _)| Reverse(p.memory()));
    pending
}

/// Each shard's own task measures its read caches.
fn memory_of(shards: &[Arc<Shard>]) -> usize {
    shards.iter().map(|s| s.head().memory_estimate()).sum()
}

impl Flusher {
    pub(crate) fn format(&self) -> FormatVersion {
        FormatVersion(self.format.load(Ordering::Acquire))
    }

    /// Runs a fault point on a blocking thread, because it may sleep.
    async fn hit(&self, point: &'static str) -> Result<(), FlushError> {
        let hook = self.config.fault_hook.clone();
        tokio::task::spawn_blocking(move || hook(point)).await?.map_err(FlushError::Fault)
    }

    /// The shards whose heads share a memory limit with this one, and that limit.
    ///
    /// A follower cannot refuse entries. If nodes hold different shards, a leader's own free memory says nothing about its
    /// followers', so each shard gets an equal share.
    fn memory_scope(&self, shard: &Shard) -> (Vec<Arc<Shard>>, usize) {
        let (mut shards, mut max) = (self.shards.all(), self.config.head_memory_max);
        if shards.len() < self.shard_count.load(Ordering::Acquire) as usize {
            max /= shards.len().max(1);
            shards.retain(|s| s.id == shard.id);
        }
        (shards, max)
    }

    /// Seals and flushes everything in a shard.
    pub(crate) async fn flush(&self, shard: &Shard) -> Result<(), FlushError> {
        // A new leader may not have applied its predecessor's flushes yet.
        shard.confirm().await?;
        if shard.head().is_unused() {
            return Ok(());
        }
        self.own_bucket().await.map_err(|reason| FlushError::Fault(std::io::Error::other(reason)))?;
        self.verify_once(shard).await?;
        let _exclusive = shard.flushing.write().await;
        shard.check_fence()?;
        if !shard.head().active().is_empty() {
            self.seal(shard, Command::Seal.encode()).await?;
        }
        let (mut failed, mut outcome) = (HashSet::new(), Ok(()));
        loop {
            let mut flushes = Vec::new();
            for next in pending(shard).into_iter().filter(|(p, _)| !failed.contains(&p.key)) {
                flushes.push(async move { (self.flush_partition(shard, &next).await, next.0) });
            }
            if flushes.is_empty() {
                return outcome.and(self.release_flushed(shard).await);
            }
            let mut flushes = stream::iter(flushes).buffer_unordered(CONCURRENT_MAX);
            while let Some((done, partition)) = flushes.next().await {
                failed.extend(done.is_err().then(|| partition.key.clone()));
                outcome = outcome.and(done);
            }
        }
    }

    async fn seal(&self, shard: &Shard, entry: Bytes) -> Result<(), FlushError> {
        self.start_run(shard).await.map_err(|source| FlushError::Log { shard: shard.id.0, source })?;
        self.hit("flush.before_seal").await?;
        shard.propose(entry).await?;
        add(&self.metrics.seals, 1);
        self.hit("flush.after_seal").await
    }

    /// The caller holds `shard.flushing`, and nobody else flushes this tenant and signal.
    async fn flush_partition(&self, shard: &Shard, (partition, end): &Pending) -> Result<(), FlushError> {
        let begin = Instant::now();
        let done = self.store_block(shard, *end, partition).await;
        add(&self.metrics.flush_ms, begin.elapsed().as_millis() as u64);
        add(&self.metrics.flush_failures, done.is_err().into());
        partition.failed.store(done.is_err(), Ordering::Release);
        partition.flushed.fetch_or(done.is_ok(), Ordering::AcqRel);
        self.progress.notify_waiters();
        done
    }

    /// Tells all members which generations are in blocks, and writes a checkpoint.
    async fn release_flushed(&self, shard: &Shard) -> Result<(), FlushError> {
        for generation in shard.head().unreleased() {
            let is_flushed = generation.partitions().iter().all(|p| p.is_flushed());
            let Some(end) = generation.end().filter(|_| is_flushed) else { continue };
            self.start_run(shard).await.map_err(|source| FlushError::Log { shard: shard.id.0, source })?;
            shard.propose(Control::Release(end).encode()).await?;
            self.hit("flush.after_flushed").await?;
            add(&self.metrics.flushes, 1);
        }
        self.checkpoint_released(shard).await
    }

    /// Checkpoints at the newest generation that is in blocks along with all earlier ones. Every member does this,
    /// regardless of which one flushed.
    async fn checkpoint_released(&self, shard: &Shard) -> Result<(), FlushError> {
        let released = shard.head().checkpoint_candidate();
        let Some((end, (index, bytes))) = released.and_then(|g| Some((g.end()?, g.checkpoint()?))) else {
            return Ok(());
        };
        if end <= shard.checkpointed() {
            return Ok(());
        }
        self.checkpoint(shard, index, bytes).await?;
        shard.set_checkpointed(end);
        self.hit("flush.after_checkpoint").await
    }

    /// Checkpoints a shard that has no recent rows, to release the WAL that it pins. Such a shard is never sealed, and
    /// even one entry, such as the end of its last flush, pins all later segments of every shard.
    pub(crate) async fn checkpoint_idle(&self, shard: &Shard) -> Result<(), FlushError> {
        if self.pinned_wal_bytes(shard).is_none() {
            return Ok(());
        }
        let applied = shard.group.last_applied();
        match shard.head().idle_checkpoint(applied) {
            Some(bytes) if shard.group.metrics().checkpoint < Some(applied) => {
                self.checkpoint(shard, applied, bytes).await
            }
            _ => Ok(()),
        }
    }

    async fn checkpoint(&self, shard: &Shard, index: u64, bytes: Bytes) -> Result<(), FlushError> {
        let made = match shard.group.checkpoint(index, bytes).await {
            // This member has installed the leader's checkpoint, which is newer.
            Err(CheckpointError::Backwards { .. }) => Ok(()),
            made => made,
        };
        made.map_err(|source| FlushError::Checkpoint { shard: shard.id.0, source })
    }
}

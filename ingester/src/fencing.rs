//! Keeps a WAL from writing to a bucket that has moved on without it.
//!
//! Rows up to a manifest's covered position count as flushed. That is true only of the WAL history that the manifest was written
//! from, so a leader compares all manifests with its history once, and each manifest again at every flush. A mismatch fences the
//! shard: it rejects requests and flushes nothing, and its rows stay in the WAL.
//!
//! The reverse, a bucket that lacks what this WAL has already flushed, stops flushes too. It is not remembered, because a stale listing
//! looks the same.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use futures::{StreamExt, stream};
use sextant_model::TenantId;
use sextant_replication::ProposeError;
use sextant_shard::ShardId;
use sextant_storage::{Manifest, StorageError};
use sextant_tables::Signal;
use tokio::sync::Mutex;

use crate::{
    FlushError, OpenError,
    flush::Flusher,
    head::{Command, Control, partition_key, split_key, start_run},
    shard::Shard,
};

/// Manifests read at a time.
const READS_MAX: usize = 32;

/// What this process knows about a shard's WAL and the bucket.
#[derive(Default)]
pub(crate) struct Fence {
    /// The last position before this process's run.
    run_after: OnceLock<u64>,
    starting_run: Mutex<()>,
    verified: AtomicBool,
    /// The tenant and covered position of a manifest that belongs to another history.
    conflict: OnceLock<(String, u64)>,
    /// Why this member last failed to start a new WAL.
    pub(crate) begin_error: parking_lot::Mutex<Option<String>>,
}

impl Shard {
    /// Whether all manifests were compared with the WAL. A stale WAL that flushed before that would fence the current one.
    pub(crate) fn is_verified(&self) -> bool {
        self.fence.verified.load(Ordering::Acquire)
    }

    /// Fails until a new WAL has been started, which needs the object store.
    pub(crate) fn check_begun(&self) -> Result<(), String> {
        if self.is_begun() {
            return Ok(());
        }
        let error = self.fence.begin_error.lock();
        let reason = error.as_deref().unwrap_or("its leader has not read the object store yet");
        Err(format!("the shard is being created: {reason}"))
    }

    /// Fails if the shard is fenced.
    pub(crate) fn check_fence(&self) -> Result<(), FlushError> {
        let Some((tenant, covered)) = self.fence.conflict.get().cloned() else { return Ok(()) };
        Err(FlushError::LogSetBack { shard: self.id.0, tenant, covered, position: self.head().position() })
    }

    /// Whether the manifest covers only entries that this member has applied.
    pub(crate) fn has_history_of(&self, manifest: &Manifest) -> bool {
        let covered = manifest.covered(self.id);
        manifest.known_position(self.id) <= self.head().position()
            && match manifest.covered_run(self.id) {
                Some(run) => self.head().descends_from(covered, run),
                // Format 1 has only positions to compare, and a stale WAL passes them by taking new writes.
                None => {
                    self.is_verified() || self.fence.run_after.get().is_none_or(|&after| covered <= after)
                }
            }
    }

    /// Fences the shard if the manifest belongs to another history.
    pub(crate) async fn check_history(&self, manifest: &Manifest) -> Result<(), FlushError> {
        if !self.has_history_of(manifest) {
            // A deposed leader also sees flushes that are not in its history.
            self.confirm().await?;
            if !self.has_history_of(manifest) {
                let _ = self.fence.conflict.set((manifest.tenant.clone(), manifest.known_position(self.id)));
            }
        }
        self.check_fence()
    }
}

impl Flusher {
    /// Starts this process's run, and switches the WAL to the cluster's format. Must precede every write, seal and release, so that
    /// none of them is applied by the rules of an old format.
    pub(crate) async fn start_run(&self, shard: &Shard) -> Result<(), ProposeError> {
        let format = self.format().max(shard.head().format());
        let is_started = || shard.fence.run_after.get().is_some() && shard.head().format() >= format;
        if is_started() {
            return Ok(());
        }
        let _one = shard.fence.starting_run.lock().await;
        if !is_started() {
            shard.group.propose_alone(start_run(format, rand::random())).await?;
            let _ = shard.fence.run_after.set(shard.head().position() - 1);
        }
        Ok(())
    }

    /// The newest manifest of every tenant and signal.
    async fn all_manifests(&self) -> Result<Vec<Result<Arc<Manifest>, StorageError>>, StorageError> {
        let tenants = self.manifests.tenants().await?;
        let mut reads = Vec::new();
        for tenant in &tenants {
            for signal in Signal::of(tenant) {
                reads.push(async move { self.manifests.of(signal).refresh(tenant).await });
            }
        }
        Ok(stream::iter(reads).buffer_unordered(READS_MAX).collect().await)
    }

    /// Starts a new WAL after everything that the manifests cover, as its predecessor's disk may be gone.
    pub(crate) async fn begin_positions(&self, shard: &Shard) -> Result<(), OpenError> {
        if shard.is_begun() || !shard.group.is_leader() {
            return Ok(());
        }
        let floor = self.position_floor.load(Ordering::Acquire);
        let (known, covered) = self.positions_in_bucket(shard.id).await?;
        let after = known.max(floor);
        let entry = match floor {
            0 => Command::Begin(after).encode(),
            // Unlike `Begin`, this would take effect again after another leader's.
            _ if shard.confirm().await.is_err() || shard.is_begun() => return Ok(()),
            _ => Control::recover(after, rand::random(), &covered),
        };
        shard.group.propose_alone(entry).await?;
        shard.fence.verified.store(shard.head().base() == after, Ordering::Release);
        Ok(())
    }

    /// The highest position of a shard that any manifest names, and the position that each covers.
    pub(crate) async fn positions_in_bucket(
        &self,
        shard: ShardId,
    ) -> Result<(u64, BTreeMap<Box<str>, u64>), StorageError> {
        let manifests: Vec<_> = self.all_manifests().await?.into_iter().collect::<Result<_, _>>()?;
        let highest = manifests.iter().map(|manifest| manifest.known_position(shard)).max();
        Ok((highest.unwrap_or(0), covered_by_partition(&manifests, shard)))
    }

    /// Compares the shard with every manifest, unless this process has done so.
    pub(crate) async fn verify_once(&self, shard: &Shard) -> Result<(), FlushError> {
        if shard.is_verified() { Ok(()) } else { self.verify(shard).await }
    }

    /// Compares the shard with every manifest, and fences it or, if the operator asked for that, adopts the bucket.
    pub(crate) async fn verify(&self, shard: &Shard) -> Result<(), FlushError> {
        let failed = |source| FlushError::Storage { shard: shard.id.0, tenant: "*".to_owned(), source };
        // Before the manifests are read, so that a concurrent flush cannot overtake them.
        let released = shard.head().released_ends();
        let (read, unread): (Vec<_>, Vec<_>) =
            self.all_manifests().await.map_err(failed)?.into_iter().partition(Result::is_ok);
        // A few unreadable manifests must not hold up other tenants. Each is checked at its own flush.
        if unread.len() > read.len()
            && let Some(error) = unread.into_iter().find_map(Result::err)
        {
            return Err(failed(error));
        }
        let manifests: Vec<_> = read.into_iter().flatten().collect();
        // A WAL that has never held a row is equivalent to a new one.
        let may_adopt =
            shard.head().is_unused() || (self.adopt_bucket.load(Ordering::Acquire) && !shard.is_verified());
        let mut missing = self.find_missing(shard, released, &manifests).await;
        let lacks_rows = missing.is_some();
        let has_diverged = || lacks_rows || !manifests.iter().all(|m| shard.has_history_of(m));
        if may_adopt && has_diverged() {
            let _no_flush = shard.flushing.write().await;
            shard.confirm().await?;
            if has_diverged() {
                let after = manifests.iter().map(|m| m.known_position(shard.id)).max().unwrap_or(0);
                let after = if lacks_rows { after.max(shard.head().position()) } else { after };
                missing = None;
                shard.propose(Control::Rebase { after, run: rand::random() }.encode()).await?;
                shard.fence.verified.store(true, Ordering::Release);
                tracing::info!(shard = shard.id.0, after, "the WAL continues after what the bucket covers");
            }
        }
        for manifest in &manifests {
            shard.check_history(manifest).await?;
        }
        if let Some(reason) = missing {
            return Err(FlushError::Fault(std::io::Error::other(reason)));
        }
        shard.fence.verified.store(true, Ordering::Release);
        shard.wake.notify_one();
        Ok(())
    }

    /// Describes a manifest that covers less than the shard has released, if there is one.
    async fn find_missing(
        &self,
        shard: &Shard,
        mut released: BTreeMap<Box<str>, u64>,
        manifests: &[Arc<Manifest>],
    ) -> Option<String> {
        let covered = covered_by_partition(manifests, shard.id);
        released.retain(|key, end| covered.get(key).is_none_or(|covered| covered < end));
        for (key, end) in released {
            let Some((tenant, signal)) = split_key(&key) else { continue };
            // An unreadable manifest is reported by its own flushes and reads.
            let Ok(manifest) = self.manifests.of(signal).refresh(&TenantId::new(tenant).ok()?).await else {
                continue;
            };
            let covered = manifest.covered(shard.id);
            if covered < end {
                return Some(format!(
                    "shard {} is fenced: it has flushed {key} up to position {end}, but the bucket covers only {covered}. \
                     The bucket is the wrong one or an older copy. Correct --object-store or start with an empty data \
                     directory. To take the data to a new bucket, go back to the old store and run `sextant move`. \
                     To continue on this bucket without the missing blocks, start once with \
                     --ingester.adopt-bucket",
                    shard.id.0
                ));
            }
        }
        None
    }
}

fn covered_by_partition(manifests: &[Arc<Manifest>], shard: ShardId) -> BTreeMap<Box<str>, u64> {
    let key = |m: &Manifest| Some(partition_key(&m.tenant, Signal::named(&m.signal)?));
    manifests.iter().filter_map(|m| Some((key(m)?, m.covered(shard)))).collect()
}

//! Commits the flushes of many shards in one version (ADR 35).
//!
//! A flush names the state of its shard that it follows, so any process can commit it, any number of times.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant as WallInstant},
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sextant_compile_once::compile_once;
use sextant_model::TenantId;
use sextant_shard::ShardId;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep_until, timeout},
};

use super::{
    BlockMeta, Manifest, Manifests,
    cache::{QUEUE_WAIT, Slot},
    commit::Scope,
};
use crate::{METRICS, Result, StorageError};

/// A merge may have to take all blocks of a version, so these stay well within the limits of a job.
const FLUSHES_MAX: usize = 24;
const SAMPLES_MAX: u64 = 100_000_000;
/// Another writer needs several requests without a new version. So this many batches are followed by a gap as long as some more.
const BATCHES_PER_GAP: u32 = 32;
const GAP_BATCHES: u32 = 8;
const GAP_MAX: Duration = Duration::from_secs(2);
/// A batch builds on a version this recent without listing newer ones. If there is one, its put fails.
const TRUSTED_AGE: Duration = Duration::from_secs(1);

/// How much of one shard's WAL a manifest covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    shard: u32,
    covered: u64,
    run: Option<u64>,
}

impl Coverage {
    pub fn of(manifest: &Manifest, shard: ShardId) -> Self {
        Self { shard: shard.0, covered: manifest.covered(shard), run: manifest.covered_run(shard) }
    }

    /// Whether the rows up to a position are in blocks.
    pub fn covers(&self, position: u64) -> bool {
        self.covered >= position
    }

    /// The flush that continues this up to `end`, an entry that `run` wrote. The WAL has reached `applied`.
    pub fn flush(self, end: u64, run: Option<u64>, applied: u64, block: Option<BlockMeta>) -> Flush {
        Flush { before: self, after: Self { covered: end, run, ..self }, applied, block }
    }
}

/// A flush whose block is uploaded.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Flush {
    before: Coverage,
    after: Coverage,
    /// A tombstone beyond this position belongs to another history of the WAL.
    applied: u64,
    block: Option<BlockMeta>,
}

impl Flush {
    /// The coverage once it is committed.
    pub fn coverage(&self) -> Coverage {
        self.after
    }

    /// Returns whether it follows `base` and was added. So a version has one flush of a shard, and `seq` orders a shard's blocks.
    fn add_to(&self, next: &mut Manifest, base: &Manifest) -> bool {
        let shard = ShardId(self.before.shard);
        if base.known_position(shard) > self.applied
            || [base, next].iter().any(|manifest| Coverage::of(manifest, shard) != self.before)
        {
            return false;
        }
        let added = next.with_flush(shard, self.after.covered, self.block.as_slice());
        added.map(|added| *next = added.with_covered_run(shard, self.after.run)).is_ok()
    }
}

type Waiter = (Flush, oneshot::Sender<Result<bool>>);

/// The flushes that wait for one manifest.
#[derive(Default)]
pub(super) struct Batches {
    waiting: Mutex<VecDeque<Waiter>>,
    /// Held during a commit: the batches since the last gap, and when a gap after them ends.
    streak: tokio::sync::Mutex<Option<(u32, Instant)>>,
}

impl Batches {
    fn take(&self, samples_max: u64) -> Vec<Waiter> {
        let (mut waiting, mut samples) = (self.waiting.lock(), 0u64);
        waiting.retain(|(_, caller)| !caller.is_closed());
        let fitting = waiting.iter().take(FLUSHES_MAX).take_while(|(flush, _)| {
            let has_room = samples < samples_max;
            samples = samples.saturating_add(flush.block.as_ref().map_or(0, |block| block.samples));
            has_room
        });
        let count = fitting.count();
        waiting.drain(..count).collect()
    }
}

impl Manifests {
    /// Commits a flush together with those that wait for the same manifest. Returns `false` if its shard's coverage is another,
    /// or the outcome is unknown for long. Needs format version 4, whose merges expect the blocks of several shards to share a `seq`.
    #[compile_once]
    pub async fn commit_flush(self: Arc<Self>, tenant: &TenantId, flush: Flush) -> Result<bool> {
        let (slot, (caller, outcome)) = (self.slot(tenant), oneshot::channel());
        slot.batches.waiting.lock().push_back((flush, caller));
        // Spawned, so that a caller who gives up does not cancel the commit of the others.
        tokio::spawn(async move { self.commit_batch(&slot).await });
        timeout(QUEUE_WAIT, outcome).await.ok().and_then(Result::ok).unwrap_or(Ok(false))
    }

    async fn commit_batch(&self, slot: &Slot) {
        let mut streak = slot.batches.streak.lock().await;
        if let Some((BATCHES_PER_GAP.., gap_end)) = *streak {
            sleep_until(gap_end).await;
        }
        let batch = slot.batches.take(if self.signal == METRICS { SAMPLES_MAX } else { u64::MAX });
        if batch.is_empty() {
            return;
        }
        let mut ids = Vec::from_iter(batch.iter().filter_map(|(flush, _)| Some(flush.block.as_ref()?.id)));
        ids.sort_unstable();
        ids.dedup();
        let (start, mut added) = (Instant::now(), Vec::new());
        let mut change = |base: &Manifest| {
            let mut next = base.clone();
            added = batch
                .iter()
                .map(|(flush, caller)| !caller.is_closed() && flush.add_to(&mut next, base))
                .collect();
            Ok(next)
        };
        let since = WallInstant::now().checked_sub(TRUSTED_AGE).unwrap_or_else(WallInstant::now);
        let committed = self.commit_in(slot, Scope::Blocks(&ids), 0, since, &mut change).await;
        let count = streak.filter(|(_, gap_end)| start < *gap_end).map_or(0, |(count, _)| count);
        *streak = Some((count + 1, Instant::now() + GAP_MAX.min(start.elapsed() * GAP_BATCHES)));
        for (i, (_, caller)) in batch.into_iter().enumerate() {
            let _ = caller.send(match &committed {
                Ok(()) => Ok(added[i]),
                // One block is too old, which is no error of the others.
                Err(StorageError::Stale { .. }) => Ok(false),
                Err(error) => Err(error.clone()),
            });
        }
    }
}

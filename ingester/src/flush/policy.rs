//! Decides what to seal, and when flushed rows leave memory.
//!
//! Size and memory pressure seal only the partition that causes them. Age and WAL size seal the whole shard, because only that
//! allows a checkpoint.

use std::{
    collections::HashSet,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;

use super::{Flusher, memory_of, pending};
use crate::{
    head::{Command, Control, Generation, Partition},
    shard::Shard,
};

/// How long flushed rows stay readable when memory is short, and when it is nearly full.
const PRESSED_GRACE: Duration = Duration::from_secs(10);
const FULL_GRACE: Duration = Duration::from_secs(1);
/// The same for lines once half of their next flush has arrived. A second of them can be larger than a flush.
const OVERTAKEN_GRACE: Duration = Duration::from_millis(250);

/// Dropping fewer lines that early frees little, and would make queries read blocks.
const OVERTAKEN_BYTES_MIN: usize = 4 << 20;

/// Flushed lines below this fraction of the flush size stay for as long as samples.
const LINES_SHARE_MIN: usize = 8;

/// If no partition has this fraction of a shard's memory, sealing one would free too little.
const PARTITION_SHARE_MIN: usize = 32;

/// A check visits every partition, so each this many add an interval to the pause, up to a limit.
const PARTITIONS_PER_INTERVAL: usize = 256;
const INTERVALS_MAX: usize = 8;

fn largest(shard: &Shard) -> Option<Arc<Partition>> {
    shard.head().active().partitions().into_iter().max_by_key(|p| p.memory())
}

impl Flusher {
    /// The time until the next check, unless a full partition or a rejected write causes one.
    pub(super) fn check_pause(&self, shard: &Shard) -> Duration {
        let (shards, max) = self.memory_scope(shard);
        let is_calm = shard.head().sealed().is_empty() && memory_of(&shards) < max / 4;
        let partitions = if is_calm { shard.head().active().partition_count() } else { 0 };
        self.config.flush_check_interval * INTERVALS_MAX.min(1 + partitions / PARTITIONS_PER_INTERVAL) as u32
    }

    /// The seal entry that is due, if any.
    pub(super) fn due_seal(&self, shard: &Shard) -> Option<Bytes> {
        let active = shard.head().active();
        let all = Command::Seal.encode();
        // Sealing before the last whole seal is flushed would grow a backlog of small generations. But a tenant whose flushes fail
        // must not keep the others from being flushed by age.
        let whole: Vec<u64> =
            shard.head().unreleased().iter().filter_map(|g| g.checkpoint().and(g.end())).collect();
        let is_busy =
            || pending(shard).iter().any(|(p, end)| whole.contains(end) && !p.failed.load(Ordering::Acquire));
        if (active.age()? >= self.config.flush_age && !is_busy())
            || (whole.is_empty() && (self.is_wal_large(shard) || self.is_replay_long(shard)))
        {
            return Some(all);
        }
        let partition = match active.partitions().into_iter().find(|p| self.is_full(p)) {
            Some(full) => full,
            None => match self.memory_victim(shard)? {
                small if small.memory() < active.memory() / PARTITION_SHARE_MIN => return Some(all),
                large => large,
            },
        };
        Some(Control::SealPartition(&partition.key).encode())
    }

    pub(super) fn is_full(&self, partition: &Partition) -> bool {
        partition.rows() >= self.config.flush_samples
            || partition.buffered() >= self.config.flush_log_bytes.max(1)
    }

    /// The partition to seal for memory: the largest that this node leads, once unsealed rows take half of the limit.
    fn memory_victim(&self, shard: &Shard) -> Option<Arc<Partition>> {
        let (shards, max) = self.memory_scope(shard);
        let sealed: usize = shards.iter().flat_map(|s| s.head().sealed()).map(|g| g.memory_estimate()).sum();
        if memory_of(&shards).saturating_sub(sealed) <= max / 2 {
            return None;
        }
        // Pressure from shards that others lead is no reason to write tiny blocks.
        let least = max / (4 * shards.len()).max(64);
        let led = shards.iter().filter(|s| s.group.is_leader() && s.head().active().memory() > least);
        let (id, victim) = led.filter_map(|s| Some((s.id, largest(s)?))).max_by_key(|(_, p)| p.memory())?;
        (id == shard.id).then_some(victim)
    }

    /// The size of the WAL, if a checkpoint of this shard would let it shrink.
    pub(super) fn pinned_wal_bytes(&self, shard: &Shard) -> Option<u64> {
        let stats = self.log.stats();
        let is_due = stats.checkpoint_due().is_some() || stats.log_bytes > self.config.log_bytes_max / 2;
        (is_due && stats.pinned_by == Some(shard.group.id())).then_some(stats.log_bytes)
    }

    /// Whether the shard pins half of the WAL's limit, or half of the disk space that the WAL could have.
    fn is_wal_large(&self, shard: &Shard) -> bool {
        self.pinned_wal_bytes(shard).is_some_and(|bytes| {
            let free = rustix::fs::statvfs(self.log.dir())
                .map_or(u64::MAX, |fs| fs.f_bavail.saturating_mul(fs.f_frsize));
            bytes > free.min(self.config.log_bytes_max / 2)
        })
    }

    /// Whether a restart would decompress half of the WAL's limit, and this shard has at least an average part of that.
    fn is_replay_long(&self, shard: &Shard) -> bool {
        let shards = self.shards.all();
        let all: u64 = shards.iter().map(|s| s.head().replay_bytes()).sum();
        all > self.config.log_bytes_max / 2 && shard.head().replay_bytes() * shards.len() as u64 >= all
    }

    /// Drops what was flushed long enough ago. Returns whether memory is so short that it should be called again soon.
    pub(super) fn reap(&self, shard: &Shard) -> bool {
        let lines: usize = shard.head().sealed().iter().map(|g| g.log_memory()).sum();
        let (shards, max) = self.memory_scope(shard);
        shard.head().memory();
        let memory = memory_of(&shards);
        let filling = largest(shard).map_or(0, |p| p.buffered());
        let is_overtaken = (lines + filling) / 3 * 2 > self.config.flush_log_bytes.max(OVERTAKEN_BYTES_MIN);
        let most = if memory > max / 4 * 3 {
            FULL_GRACE
        } else if memory > max / 2 || lines > self.config.flush_log_bytes / LINES_SHARE_MIN {
            PRESSED_GRACE
        } else {
            Duration::MAX
        };
        let candidate = shard.head().checkpoint_candidate().and_then(|g| g.end());
        let may_drop = |g: &Generation| g.end() != candidate || candidate <= Some(shard.checkpointed());
        let mut dropped = shard.head().drop_released(self.config.drop_grace.min(most), may_drop);
        let superseded = superseded(shard);
        if !superseded.is_empty() {
            dropped +=
                shard.head().drop_released(FULL_GRACE, |g| may_drop(g) && superseded.contains(&g.end()));
        }
        if is_overtaken {
            dropped += shard.head().drop_released(OVERTAKEN_GRACE, |g| may_drop(g) && g.log_memory() > 0);
        }
        if dropped > 0 {
            self.progress.notify_waiters();
        }
        is_overtaken || most <= FULL_GRACE
    }
}

/// The ends of the released generations whose partitions were all flushed again. A backfill has many within the grace period.
fn superseded(shard: &Shard) -> HashSet<Option<u64>> {
    let (mut flushed_later, mut ends) = (HashSet::new(), HashSet::new());
    for generation in shard.head().sealed().iter().rev().filter(|g| g.released().is_some()) {
        let (partitions, before) = (generation.partitions(), flushed_later.len());
        flushed_later.extend(partitions.iter().map(|partition| partition.key.clone()));
        if !partitions.is_empty() && flushed_later.len() == before {
            ends.insert(generation.end());
        }
    }
    ends
}

//! The life of a generation: sealed, released once its rows are in blocks, then dropped.
//!
//! Replay starts from an empty head, so only a seal that leaves no partition active can become a checkpoint, and only when every
//! generation up to it is released.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use sextant_proto::FormatVersion;
use sextant_shard::DeleteRequest;
use sextant_tables::Signal;

use super::{Applied, Generation, Head, Partition, carry::Carry};

/// The hashes of recent rows can be larger than the compressed WAL of a flush. So a full partition makes a checkpoint only after
/// batches of this many times their size.
const REPLAY_PER_HASH_BYTE: u64 = 48;

impl Head {
    /// Seals the active partitions, or `only` one of them.
    pub(super) fn seal(
        &self,
        position: u64,
        index: u64,
        only: Option<&str>,
        deletion: Option<&DeleteRequest>,
    ) -> Applied {
        let mut writer = self.writer.lock();
        let active = self.active();
        let sealed = match only {
            Some(only) => Arc::new(active.subset(active.epoch(), |key| key == only)),
            None => active.clone(),
        };
        let tenants = sealed.tenants();
        for tenant in &tenants {
            writer.carry.tenant(&tenant.key()).end = position;
            writer.carry.volume.seal(tenant.id().as_str(), tenant.signal);
        }
        writer.carry.keep_lines(&tenants);
        let now_ms = writer.carry.recent.newest_ms();
        writer.carry.volume.keep_samples(&tenants, position, now_ms);
        if let Some(request) = deletion.filter(|d| d.lines) {
            writer.carry.lines.delete(request);
        }
        let (next, checkpoint) = if tenants.len() == active.partitions().len() {
            writer.carry.expire();
            let epoch = active.epoch() + 1;
            let is_due = only.is_none()
                || deletion.is_some()
                || self.replay_bytes() >= REPLAY_PER_HASH_BYTE * writer.carry.rows.hash_bytes() as u64;
            let checkpoint = is_due.then(|| {
                self.replay_bytes.store(0, Ordering::Relaxed);
                (index, self.encode_checkpoint(&writer.carry, epoch))
            });
            (Generation::new(epoch, position), checkpoint)
        } else {
            let ends_refs = tenants.iter().any(|t| t.signal == Signal::Metrics);
            (active.subset(active.epoch() + u64::from(ends_refs), |key| Some(key) != only), None)
        };
        self.carry_memory.store(writer.carry.memory(), Ordering::Relaxed);
        let epoch = next.epoch();
        let mut generations = self.generations.write();
        sealed.seal(position, checkpoint);
        generations.sealed.push(sealed);
        generations.active = Arc::new(next);
        self.epoch.store(epoch, Ordering::Release);
        Applied::Sealed { position, epoch }
    }

    fn encode_checkpoint(&self, carry: &Carry, epoch: u64) -> Bytes {
        let mut checkpoint = carry.encode(epoch, self.base());
        checkpoint.splice(..0, self.history.read().encode());
        checkpoint.into()
    }

    /// Renumbers the unreleased generations and all later entries to follow `base`.
    pub(super) fn rebase(&self, base: u64, index: u64, run: u64) -> Applied {
        let mut writer = self.writer.lock();
        let mut generations = self.generations.write();
        // An unfinished deletion must not reach the blocks of another WAL.
        generations.sealed.retain(|g| g.released().is_none() && g.deletion().is_none());
        self.dropped.write().clear();
        self.journal.lock().restart(base.saturating_add(index));
        writer.carry.tenants.values_mut().for_each(|t| t.end = 0);
        // Each seal took an entry, so these positions are below that of `index`.
        for (generation, n) in generations.sealed.iter_mut().zip(1..) {
            let end = base.saturating_add(n);
            *generation = Arc::new(generation.subset(generation.epoch(), |_| true));
            generation.seal(end, None);
            for partition in generation.partitions() {
                partition.flushed.store(false, Ordering::Release);
                writer.carry.tenant(&partition.key).end = end;
            }
        }
        self.history.write().start_run(FormatVersion::V2, base, run);
        self.base.store(base, Ordering::Release);
        self.position.store(base.saturating_add(index), Ordering::Release);
        Applied::Begun
    }

    /// Continues after lost history. It drops the rows that the lost members have flushed, rebases the others, and skips the lost
    /// epochs: a sender's refs from one of them would name other series.
    pub(super) fn recover(&self, base: u64, index: u64, run: u64, covered: &BTreeMap<&str, u64>) -> Applied {
        let covered_of = |key: &str| covered.get(key).copied().unwrap_or(0);
        let mut unflushed = Vec::new();
        let mut last_ends = self.released_ends();
        for generation in self.unreleased().iter().filter(|g| g.deletion().is_none()) {
            let end = generation.end().unwrap_or(0);
            last_ends.extend(generation.partitions().iter().map(|p| (p.key.clone(), end)));
            unflushed.push(generation.subset(generation.epoch(), |key| covered_of(key) < end));
        }
        // A partition is flushed whole, so any flush after its last known seal had all of its active rows.
        let active = self.active();
        let is_flushed = |p: &Arc<Partition>| {
            let before = last_ends.get(&p.key).copied().unwrap_or(0).max(self.base());
            covered_of(&p.key) > before && covered_of(&p.key) >= p.head.first()
        };
        let flushed: BTreeSet<_> =
            active.partitions().into_iter().filter(is_flushed).map(|p| p.key.clone()).collect();
        unflushed.push(active.subset(active.epoch(), |key| !flushed.contains(key)));
        // This remembers their lines, so that retries still count once.
        self.seal(self.position(), index, None, None);

        let epoch = base.max(self.epoch()).saturating_add(1);
        {
            let mut generations = self.generations.write();
            generations.sealed =
                unflushed.into_iter().filter(|g| !g.partitions().is_empty()).map(Arc::new).collect();
            generations.active = Arc::new(Generation::new(epoch, base.saturating_add(index)));
        }
        self.epoch.store(epoch, Ordering::Release);
        self.rebase(base, index, run);
        // A reader with an older manifest must learn that the head lacks these rows.
        self.dropped.write().extend(covered.iter().map(|(key, position)| ((*key).into(), *position)));
        Applied::Begun
    }

    /// Marks generations up to a position as being in blocks; [`Head::reap`] drops them.
    pub fn release(&self, covered: u64) {
        self.sealed().iter().filter(|g| !g.is_after(covered)).for_each(|g| g.release());
    }

    pub(super) fn release_one(&self, end: u64) -> Applied {
        if self.memory() > self.retain_bytes {
            let candidate = self.checkpoint_candidate().and_then(|g| g.end());
            self.drop_released(Duration::ZERO, |g| g.end() != candidate);
        }
        for generation in self.sealed().iter().filter(|g| g.end() == Some(end)) {
            self.finish_deletion(generation, end);
            generation.release();
        }
        Applied::Flushed
    }

    /// Sealed generations that are not in blocks yet, oldest first.
    pub(crate) fn unreleased(&self) -> Vec<Arc<Generation>> {
        self.generations.read().sealed.iter().filter(|g| g.released().is_none()).cloned().collect()
    }

    /// For each partition key, the position up to which its rows were released, and so must be in the bucket.
    pub(crate) fn released_ends(&self) -> BTreeMap<Box<str>, u64> {
        let generations = self.generations.read();
        let mut ends: BTreeMap<_, _> =
            self.dropped.read().iter().map(|(key, end)| (key.clone(), *end)).collect();
        for generation in generations.sealed.iter().filter(|g| g.released().is_some()) {
            for partition in generation.partitions() {
                let end = ends.entry(partition.key.clone()).or_default();
                *end = generation.end().unwrap_or(0).max(*end);
            }
        }
        ends
    }

    /// The newest generation whose seal can become a checkpoint now.
    pub(crate) fn checkpoint_candidate(&self) -> Option<Arc<Generation>> {
        let generations = self.generations.read();
        let released = generations.sealed.iter().take_while(|g| g.released().is_some());
        released.filter(|g| g.checkpoint().is_some()).last().cloned()
    }

    /// Drops generations up to a position that were released at least `grace` ago; returns how many.
    pub fn reap(&self, upto: u64, grace: Duration) -> usize {
        self.drop_released(grace, |g| !g.is_after(upto))
    }

    /// Drops the generations that `may_drop` accepts and that were released at least `grace` ago; returns how many.
    pub(crate) fn drop_released(&self, grace: Duration, may_drop: impl Fn(&Generation) -> bool) -> usize {
        // Declared before the locks, so that the memory is freed after they are released.
        let mut gone = Vec::new();
        let mut generations = self.generations.write();
        let is_expired = |g: &Generation| g.released().is_some_and(|at| at.elapsed() >= grace);
        gone.extend(generations.sealed.extract_if(.., |g| is_expired(g) && may_drop(g)));
        let mut dropped = self.dropped.write();
        for generation in &gone {
            for partition in generation.partitions() {
                let end = dropped.entry(partition.key.clone()).or_default();
                *end = generation.end().unwrap_or(0).max(*end);
            }
        }
        gone.len()
    }

    /// The checkpoint at Raft log index `applied`, up to which all payloads are applied. Returns `None` if some rows
    /// are not in blocks yet, or if the WAL has advanced past that index.
    pub(crate) fn idle_checkpoint(&self, applied: u64) -> Option<Bytes> {
        // Holding this lock blocks writes.
        let writer = self.writer.lock();
        let generations = self.generations.read();
        let (position, base) = (self.position(), self.base.load(Ordering::Acquire));
        let is_idle = generations.active.is_empty()
            && generations.sealed.iter().all(|g| g.released().is_some())
            && (1..=base.saturating_add(applied)).contains(&position);
        is_idle.then(|| self.encode_checkpoint(&writer.carry, generations.active.epoch()))
    }
}

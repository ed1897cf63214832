//! A node's WAL store, which holds all of its Raft groups in one WAL.
//!
//! # Constraints
//!
//! * All groups share one WAL, so that one sync covers the pending writes of all of them.
//! * An acknowledged record survives a crash at any point and is never silently skipped. Missing or corrupt data is an
//!   error that names the file and offset.
//! * Files are preallocated and recycled, because overwriting existing blocks costs half as much as growing a file.
//! * A recycled file is full of old records, which must never be mistaken for new ones ([`crate::record`]).
//! * Memory holds the index, a bounded cache of unapplied entries, and one segment while opening.
//! * Sector writes (512 bytes) are assumed to be atomic. A new record may share a sector with an acknowledged one.
//!
//! # Format
//!
//! A directory of segments ([`files`]), each with a header and records ([`crate::segment`], [`crate::record`]). A
//! segment starts with every group's vote, purge position and commit position, so older segments are needed only for
//! their entries. A segment is released once no group has entries in it or in an older one.
//!
//! # Recovery
//!
//! See [`recovery`].

mod direct;
mod dormant;
mod entry;
pub(crate) mod files;
mod index;
mod queue;
mod recovery;
mod space;
mod writer;

use std::{
    ops::Range,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
        mpsc,
    },
    thread,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::Instant};

use crate::{
    GroupId, ProposeError, StoreError, StoreOptions, record,
    types::{Entry, LogId, Vote},
};
pub(crate) use entry::EntryRecord;
use index::{CacheBudget, Slot};
pub(crate) use index::{GroupLog, entry_bytes};
pub(crate) use queue::Done;
use queue::{Op, Shared, count};

/// A handle to the node's WAL store. Clones share the store, which is closed when the last one is dropped or by
/// [`Wal::close`].
#[derive(Clone)]
pub struct Wal {
    owner: Arc<Owner>,
}

struct Owner {
    shared: Arc<Shared>,
    writer: Mutex<Option<WriterHandle>>,
    opened: Instant,
}

enum WriterHandle {
    Thread(thread::JoinHandle<()>),
    /// Used on a simulated disk.
    Task(Arc<Mutex<writer::Writer>>),
}

/// Store statistics. Counters start when the store is opened.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoreStats {
    /// Segments in use, including the current one.
    pub segments: u64,
    /// Total size of their files.
    pub log_bytes: u64,
    /// Files kept for reuse.
    pub spare_segments: u64,
    /// Records written.
    pub records: u64,
    /// Total size of the records written.
    pub record_bytes: u64,
    /// Vectored writes.
    pub writes: u64,
    /// `fdatasync` calls for records.
    pub syncs: u64,
    /// Segments recycled.
    pub recycled: u64,
    /// Segments newly allocated.
    pub allocated: u64,
    /// Payload bytes of entries kept in memory because they are not applied yet.
    pub cached_bytes: u64,
    /// Entries read back from disk.
    pub disk_reads: u64,
    /// The group that pins the oldest segment. Checkpointing it lets the WAL shrink.
    pub pinned_by: Option<GroupId>,
    /// The slowest `fdatasync` of the last 10 seconds, including one in progress, in microseconds.
    pub sync_us_max: u64,
    /// Why the store rejects appends.
    pub poisoned: Option<String>,
    /// Why no further segment can be reserved.
    pub no_space: Option<String>,
}

impl StoreStats {
    /// The group that should checkpoint now. Two segments are normal, unless the disk has no room for a third.
    pub fn checkpoint_due(&self) -> Option<GroupId> {
        let segments_max = if self.no_space.is_some() { 1 } else { 2 };
        self.pinned_by.filter(|_| self.segments > segments_max)
    }
}

/// Where an entry is read from.
enum Source {
    Memory(Entry),
    Disk(Slot),
}

/// Space reserved for an entry while it passes through Raft. Released on drop.
pub(crate) struct Reservation {
    shared: Arc<Shared>,
    bytes: u64,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shared.reserved.fetch_sub(self.bytes, Ordering::Release);
    }
}

/// What space is reserved for. On a full disk, they are rejected in this order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Proposal,
    /// Entries that a leader has already accepted.
    Replication,
    /// It may use nearly all free space, because it lets the WAL shrink.
    Seal,
}

/// Why there is no space for an entry.
pub(crate) enum NoRoom {
    Disk(String),
    Log { bytes: u64, max: u64, pinned_by: Option<GroupId> },
}

impl Wal {
    /// Opens or creates the WAL in `options.dir` and locks the directory. Blocks while it reads the WAL, one segment at
    /// a time.
    pub fn open(options: StoreOptions) -> Result<Self, StoreError> {
        const SEGMENT_BYTES_MIN: u32 = 32 << 10;
        if options.segment_bytes < SEGMENT_BYTES_MIN {
            let e = std::io::Error::other(format!("segments must have at least {SEGMENT_BYTES_MIN} bytes"));
            return Err(StoreError::io("opening the WAL", e));
        }
        let lock = options.disk.lock(&options.dir)?;
        let budget = CacheBudget { used: AtomicUsize::new(0), max: options.cache_bytes_max };
        let found = recovery::recover(&options, &budget)?;
        let shared = Arc::new(Shared::new(options, lock));
        *shared.groups.write() = found.groups;
        let space = space::Space::new(found.spares);
        let writer = writer::Writer::new(Arc::clone(&shared), found.segments, found.position, space);
        let writer = if shared.wake_task.is_some() {
            let writer = Arc::new(Mutex::new(writer));
            tokio::spawn(writer::Writer::run_as_task(Arc::clone(&writer)));
            WriterHandle::Task(writer)
        } else {
            let thread = thread::Builder::new().name("log-writer".to_owned()).spawn(move || writer.run());
            WriterHandle::Thread(thread.map_err(|e| StoreError::io("starting the WAL writer thread", e))?)
        };
        Ok(Self {
            owner: Arc::new(Owner { shared, writer: Mutex::new(Some(writer)), opened: Instant::now() }),
        })
    }

    /// Syncs the WAL and unlocks the directory, blocking until done. Shut down the groups first, because later appends
    /// fail.
    pub fn close(&self) -> Result<(), StoreError> {
        self.owner.close()
    }

    /// Waits until everything written so far is on disk, even in relaxed mode.
    pub async fn sync(&self) -> Result<(), StoreError> {
        self.wait(|done| Op::Sync { done }).await
    }

    /// Exempts one group from the WAL's size limit, and keeps a part of the last segment for it when the disk is full. Only the first
    /// call counts.
    pub fn keep_room_for(&self, group: GroupId) {
        let _ = self.shared().essential.set(group);
    }

    /// The WAL directory.
    pub fn dir(&self) -> &Path {
        &self.shared().options.dir
    }

    /// Ids of the groups in the WAL.
    pub fn groups(&self) -> Vec<GroupId> {
        let mut ids: Vec<_> = self.shared().groups.read().keys().copied().collect();
        ids.sort_unstable();
        ids
    }

    /// The current statistics.
    pub fn stats(&self) -> StoreStats {
        let shared = self.shared();
        let c = &shared.counters;
        let get = |n: &AtomicU64| n.load(Ordering::Relaxed);
        let (poisoned, no_space) = {
            let health = shared.health.lock();
            (health.poisoned.clone(), health.no_space.as_ref().map(ToString::to_string))
        };
        StoreStats {
            segments: get(&shared.segments),
            log_bytes: self.log_bytes(),
            spare_segments: get(&shared.spares),
            records: get(&c.records),
            record_bytes: get(&c.bytes),
            writes: get(&c.writes),
            syncs: get(&c.syncs),
            recycled: get(&c.recycled),
            allocated: get(&c.allocated),
            cached_bytes: shared.budget.used.load(Ordering::Relaxed) as u64,
            disk_reads: get(&c.disk_reads),
            pinned_by: self.pinned_by(),
            sync_us_max: shared.sync_times.lock().max_us(),
            poisoned,
            no_space,
        }
    }

    /// Why entries are rejected, if they are: the WAL failed, or an entry was rejected for lack of disk space and there
    /// is still none. In the latter case this also retries the allocation, so that an idle WAL notices freed space.
    pub fn refuses(&self) -> Option<String> {
        let health = self.shared().health.lock();
        if health.poisoned.is_some() {
            return health.poisoned.clone();
        }
        let no_space = health.no_space.as_ref().filter(|_| health.refused)?;
        let reason = ProposeError::DiskFull(no_space.to_string()).to_string();
        drop(health);
        self.shared().submit(Op::Retry);
        Some(reason)
    }

    fn shared(&self) -> &Arc<Shared> {
        &self.owner.shared
    }

    fn log_bytes(&self) -> u64 {
        self.shared().segments.load(Ordering::Relaxed) * u64::from(self.shared().options.segment_bytes)
    }

    fn pinned_by(&self) -> Option<GroupId> {
        let groups = self.shared().groups.read();
        let oldest = groups.values().filter_map(|g| Some((g.state.lock().oldest_segment()?, g.id)));
        oldest.min().map(|(_, id)| id)
    }

    // --- for the groups

    /// The origin of the groups' timers.
    pub(crate) fn opened(&self) -> Instant {
        self.owner.opened
    }

    pub(crate) fn options(&self) -> &StoreOptions {
        &self.shared().options
    }

    /// The group's part of the WAL, empty for a new group.
    pub(crate) fn group(&self, id: GroupId) -> Arc<GroupLog> {
        let mut groups = self.shared().groups.write();
        Arc::clone(groups.entry(id).or_insert_with(|| Arc::new(GroupLog::new(id))))
    }

    pub(crate) fn poisoned(&self) -> Option<String> {
        self.shared().health.lock().poisoned.clone()
    }

    /// Reserves space for an entry of `bytes`, or reports which limit was hit. It waits only if all reserved entries together need
    /// more segments than are allocated.
    pub(crate) async fn reserve(
        &self,
        group: GroupId,
        bytes: usize,
        purpose: Purpose,
    ) -> Result<Reservation, NoRoom> {
        let shared = self.shared();
        let options = &shared.options;
        let essential = shared.essential.get().copied();
        if purpose == Purpose::Proposal
            && essential != Some(group)
            && self.log_bytes() > options.log_bytes_max
        {
            let (bytes, max) = (self.log_bytes(), options.log_bytes_max);
            return Err(NoRoom::Log { bytes, max, pinned_by: self.pinned_by() });
        }
        let bytes = record::record_bytes(bytes) as u64;
        shared.reserved.fetch_add(bytes, Ordering::Relaxed);
        let reservation = Reservation { shared: Arc::clone(shared), bytes };
        let eighth = u64::from(options.segment_bytes / 8);
        // Votes, purges and the other records of Raft itself cannot be rejected: one that does not fit stops its group.
        let for_raft = eighth / 8;
        let for_essential = essential.map_or(0, |_| eighth);
        let kept = match purpose {
            _ if essential == Some(group) => eighth / 4,
            Purpose::Proposal => for_essential + eighth,
            Purpose::Replication => for_essential.max(2 * for_raft),
            Purpose::Seal => for_raft,
        };
        loop {
            // The writer publishes what an entry has taken before its reservation ends, so the room is read last.
            let needed = shared.reserved.load(Ordering::Acquire) + kept;
            if needed <= shared.room.load(Ordering::Relaxed) {
                return Ok(reservation);
            }
            let no_space = shared.health.lock().no_space.clone();
            let cause = match no_space {
                Some(cause) => cause,
                None => match self.wait(|done| Op::Allocate { room: needed, done }).await {
                    Ok(()) => continue,
                    Err(StoreError::DiskFull { source, .. }) => source,
                    // The append will report it.
                    Err(_) => return Ok(reservation),
                },
            };
            shared.health.lock().refused = true;
            shared.submit(Op::Retry);
            return Err(NoRoom::Disk(cause.to_string()));
        }
    }

    /// Appends entries; `done` is called when they are durable.
    pub(crate) async fn append(&self, group: &Arc<GroupLog>, entries: Vec<Entry>, done: Done) {
        let shared = self.shared();
        let bytes: usize = entries.iter().map(index::entry_bytes).sum();
        // An append larger than the queue takes all of its permits, and so runs alone.
        let all = (shared.options.queue_bytes_max / 1024).clamp(1, u32::MAX as usize);
        let permits = (bytes / 1024 + 1).min(all) as u32;
        match Arc::clone(&shared.queue_room).acquire_many_owned(permits).await {
            Ok(_room) => shared.submit(Op::Append { group: Arc::clone(group), entries, done, _room }),
            Err(_) => done.complete(Err(StoreError::Closed)),
        }
    }

    pub(crate) async fn save_vote(&self, group: &Arc<GroupLog>, vote: Vote) -> Result<(), StoreError> {
        self.wait(|done| Op::Vote { group: Arc::clone(group), vote, done }).await
    }

    pub(crate) async fn truncate(&self, group: &Arc<GroupLog>, since: LogId) -> Result<(), StoreError> {
        self.wait(|done| Op::Truncate { group: Arc::clone(group), since, done }).await
    }

    pub(crate) async fn purge(&self, group: &Arc<GroupLog>, upto: LogId) -> Result<(), StoreError> {
        self.wait(|done| Op::Purge { group: Arc::clone(group), upto, done }).await
    }

    /// Runs disk I/O on a blocking thread, or inline if the disk is simulated.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        f: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, String> {
        match self.options().disk.simulated_pause() {
            None => tokio::task::spawn_blocking(f).await.map_err(|e| e.to_string()),
            Some(pause) => {
                tokio::time::sleep(pause).await;
                Ok(f())
            }
        }
    }

    async fn wait(&self, op: impl FnOnce(Done) -> Op) -> Result<(), StoreError> {
        let (tx, rx) = oneshot::channel();
        self.shared().submit(op(Done::Task(tx)));
        rx.await.unwrap_or(Err(StoreError::Closed))
    }

    /// Evicts applied entries from the cache. A group with followers keeps the latest ones, which may still need to be
    /// sent.
    pub(crate) fn applied(&self, group: &GroupLog, index: u64, has_followers: bool) {
        group.state.lock().drop_applied(index, has_followers, &self.shared().budget);
    }

    /// Reads the existing entries of a range in order, up to about `bytes_max` but at least one. Entries that are not
    /// cached are read from disk on a blocking thread.
    pub(crate) async fn read(
        &self,
        group: &Arc<GroupLog>,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let sources = sources(group, range, bytes_max);
        if sources.iter().all(|s| matches!(s, Source::Memory(_))) {
            return self.load(group, sources);
        }
        let (store, group) = (self.clone(), Arc::clone(group));
        self.blocking(move || store.load(&group, sources)).await.unwrap_or(Err(StoreError::Closed))
    }

    /// Like [`Wal::read`], for a thread that may block.
    pub(crate) fn read_blocking(
        &self,
        group: &GroupLog,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        self.load(group, sources(group, range, bytes_max))
    }

    fn load(&self, group: &GroupLog, sources: Vec<Source>) -> Result<Vec<Entry>, StoreError> {
        let mut entries = Vec::with_capacity(sources.len());
        for source in sources {
            let slot = match source {
                Source::Memory(entry) => {
                    entries.push(entry);
                    continue;
                }
                Source::Disk(slot) => slot,
            };
            count(&self.shared().counters.disk_reads, 1);
            match read_slot(group.id, &slot) {
                Ok(entry) => entries.push(entry),
                // The entry was purged, and its file was recycled during the read.
                Err(_) if group.state.lock().slot(slot.log_id.index).is_none() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(entries)
    }
}

fn sources(group: &GroupLog, range: Range<u64>, bytes_max: usize) -> Vec<Source> {
    let state = group.state.lock();
    let (Some(first), Some(last)) = (state.first_index(), state.last_log_id()) else { return Vec::new() };
    let mut bytes = 0;
    let mut found = Vec::new();
    for index in range.start.max(first)..range.end.min(last.index + 1) {
        let Some(slot) = state.slot(index) else { break };
        bytes += slot.bytes as usize;
        if bytes > bytes_max && !found.is_empty() {
            break;
        }
        let cached = state.cached(index).cloned();
        found.push(cached.map_or_else(|| Source::Disk(slot.clone()), Source::Memory));
    }
    found
}

fn read_slot(group: GroupId, slot: &Slot) -> Result<Entry, StoreError> {
    let segment = &slot.segment;
    let mut buffer = vec![0u8; slot.bytes as usize];
    let read = segment.file.read_exact_at(&mut buffer, u64::from(slot.offset));
    read.map_err(|e| StoreError::io(format!("reading {}", segment.path.display()), e))?;
    let buffer = Bytes::from(buffer);
    let damaged = |reason: String| StoreError::Corrupt {
        file: segment.path.clone(),
        offset: u64::from(slot.offset),
        reason,
    };
    let found = record::decode(&buffer, segment.head.seal()).map_err(|bad| damaged(bad.to_string()))?;
    let body = buffer.slice(record::HEAD_BYTES..record::HEAD_BYTES + found.body.len());
    let entry =
        entry::decode(&found, &body).filter(|e| found.head.group == group.0 && e.log_id == slot.log_id);
    entry.ok_or_else(|| damaged(format!("not entry {} of group {group}", slot.log_id)))
}

impl Owner {
    fn close(&self) -> Result<(), StoreError> {
        let Some(writer) = self.writer.lock().take() else { return Ok(()) };
        let (tx, rx) = mpsc::sync_channel(1);
        self.shared.submit(Op::Close { done: Done::Thread(tx) });
        if let WriterHandle::Task(writer) = &writer {
            writer.lock().turn_now(&mut Vec::new());
        }
        let result = rx.recv().unwrap_or(Err(StoreError::Closed));
        self.shared.queue_room.close();
        if let WriterHandle::Thread(thread) = writer {
            // If the writer panicked, its thread has already reported that.
            let _ = thread.join();
        }
        result
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        if let Err(error) = self.close() {
            tracing::warn!(%error, "WAL did not shut down cleanly; it will be checked on the next open");
        }
    }
}

/// Fuzzing entry point: decodes arbitrary bytes as a segment, as recovery would, and also as a segment's first record
/// with a valid seal. Never panics.
#[doc(hidden)]
pub fn fuzz_decode_segment(bytes: &[u8]) {
    use crate::{
        record::fuzz_sealed,
        segment::{SEGMENT_HEAD_BYTES, SegmentHead, scan_bytes},
    };
    let unknown = SegmentHead { sequence: 1, nonce: 0, bytes: 0 };
    let walk = |bytes: &[u8]| {
        let head = SegmentHead::decode(bytes).unwrap_or(unknown);
        scan_bytes(bytes, head.seal(), |offset, found| {
            assert!(offset >= SEGMENT_HEAD_BYTES && offset + found.bytes() <= bytes.len());
            let _ = entry::decode(&found, &Bytes::copy_from_slice(found.body));
        });
    };
    walk(bytes);
    if let Some(record) = fuzz_sealed(bytes, unknown.seal()) {
        walk(&[&[0; SEGMENT_HEAD_BYTES][..], &record].concat());
    }
}

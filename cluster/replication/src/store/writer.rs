//! The writer thread, which performs all writes to the WAL.
//!
//! It takes the queued operations of all groups, writes their records with one vectored write, and syncs once. Only
//! then does it update the index and complete the waiters. No lock is held across a write or a sync.
//!
//! A *chunk* is the data of one write, and never spans segments. A segment gets its `End` record and a sync before any
//! chunk is written to the next one. After a failed write or sync, every later operation fails: the kernel may have
//! dropped the dirty pages, so a later successful sync would prove nothing.

use std::{
    collections::VecDeque,
    io::{self, IoSlice},
    ops::Range,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    StoreError, SyncMode,
    record::{self, HEAD_BYTES, Head, Kind, Seal},
    segment::SEGMENT_HEAD_BYTES,
    store::{
        direct::DirectAppender,
        entry::{self, EntryRecord},
        files::SegmentFile,
        index::{GroupLog, Slot},
        queue::{Done, Op, Shared, count},
        space::Space,
    },
    types::{Entry, LogId, Vote},
};

/// Kept free in every segment for its `End` and a `Close` record.
const TAIL_RESERVE: usize = 2 * HEAD_BYTES;
/// Cached writes are zero-padded to a multiple of this, without advancing the position. The kernel then need not read the rest
/// of the page from disk if the recycled file is not in the page cache.
const PAGE_BYTES: usize = 4096;

static ZEROS: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

enum Piece {
    Arena(Range<usize>),
    Payload(Bytes),
}

/// An index update to apply once the chunk is durable.
enum Effect {
    Entry(Arc<GroupLog>, Slot, Entry),
    Vote(Arc<GroupLog>, Vote),
    Truncate(Arc<GroupLog>, u64),
    Purge(Arc<GroupLog>, LogId),
}

#[derive(Default)]
struct Chunk {
    /// Headers, payload lengths and padding, concatenated.
    arena: Vec<u8>,
    pieces: Vec<Piece>,
    bytes: usize,
    records: u64,
    effects: Vec<Effect>,
    waiting: Vec<Done>,
    must_sync: bool,
}

pub(crate) struct Writer {
    shared: Arc<Shared>,
    /// Oldest first; the last is written to.
    segments: VecDeque<Arc<SegmentFile>>,
    space: Space,
    /// Offset of the next chunk in the last segment.
    position: usize,
    /// Bytes of the last segment known to be durable.
    synced: usize,
    unsynced_since: Option<Instant>,
    chunk: Chunk,
    direct: Option<DirectAppender>,
}

impl Writer {
    pub(crate) fn new(
        shared: Arc<Shared>,
        segments: VecDeque<Arc<SegmentFile>>,
        position: usize,
        space: Space,
    ) -> Self {
        let mut writer = Self {
            shared,
            segments,
            space,
            position,
            synced: position,
            unsynced_since: None,
            chunk: Chunk::default(),
            direct: None,
        };
        writer.open_direct();
        writer
    }

    /// In relaxed mode, a write must not wait for the disk.
    fn open_direct(&mut self) {
        if self.shared.options.sync == SyncMode::Always {
            self.direct = DirectAppender::open(&*self.shared.options.disk, self.current(), self.position);
        }
    }

    /// Runs until the store is closed.
    pub(crate) fn run(mut self) {
        let mut ops = Vec::new();
        self.housekeeping();
        loop {
            self.shared.take(self.sync_deadline(), &mut ops);
            if self.turn(&mut ops) {
                return;
            }
        }
    }

    /// Runs these operations. Returns whether the store is closed afterwards.
    fn turn(&mut self, ops: &mut Vec<Op>) -> bool {
        let mut close = None;
        for op in ops.drain(..) {
            match op {
                Op::Close { done } => close = Some(done),
                other => self.add(other),
            }
        }
        let due = self.sync_deadline().is_some_and(|at| at <= Instant::now());
        // The waiters got the error; later operations get it from `poisoned`.
        let _ = self.commit(due || close.is_some());
        if let Some(done) = close {
            let result = self.close();
            *self.shared.lock.lock() = None;
            done.complete(result);
            return true;
        }
        self.housekeeping();
        false
    }

    /// Like [`Writer::run`], as a task on a simulated disk. The writer is shared with the code that closes the store,
    /// which cannot wait for the task.
    pub(crate) async fn run_as_task(writer: Arc<Mutex<Self>>) {
        let shared = Arc::clone(&writer.lock().shared);
        let (Some(wake), mut ops) = (&shared.wake_task, Vec::new()) else { return };
        writer.lock().housekeeping();
        loop {
            let deadline = writer.lock().sync_deadline();
            match deadline {
                None => wake.notified().await,
                Some(at) => drop(tokio::time::timeout_at(at, wake.notified()).await),
            }
            if let Some(pause) = shared.options.disk.simulated_pause() {
                tokio::time::sleep(pause).await;
            }
            if writer.lock().turn_now(&mut ops) {
                return;
            }
        }
    }

    /// Runs the queued operations without waiting. Returns whether the store is closed.
    pub(crate) fn turn_now(&mut self, ops: &mut Vec<Op>) -> bool {
        self.shared.take_now(ops);
        self.turn(ops) || self.shared.lock.lock().is_none()
    }

    fn sync_deadline(&self) -> Option<Instant> {
        match self.shared.options.sync {
            SyncMode::Always => None,
            SyncMode::Relaxed { interval_ms } => {
                self.unsynced_since.map(|t| t + Duration::from_millis(interval_ms))
            }
        }
    }

    fn current(&self) -> &Arc<SegmentFile> {
        // `Recovered::segments` is never empty, and only segments before the last are released.
        self.segments.back().expect("a WAL has at least one segment")
    }

    fn capacity(&self) -> usize {
        self.current().head.bytes as usize - TAIL_RESERVE
    }

    fn poisoned(&self) -> Option<StoreError> {
        self.shared.health.lock().poisoned.clone().map(StoreError::Poisoned)
    }

    // --- collecting a chunk

    fn add(&mut self, op: Op) {
        if let Some(error) = self.poisoned() {
            return op.fail(error);
        }
        let (result, done) = match op {
            // Queue permits are released once the entries are in the chunk, which the segment size bounds.
            Op::Append { group, entries, done, _room } => (self.add_entries(&group, entries), done),
            Op::Vote { group, vote, done } => (self.add_vote(&group, vote), done),
            Op::Truncate { group, since, done } => {
                let head = entry::head(Kind::Truncate, group.id, since);
                (self.add_small(head, |_| Effect::Truncate(group, since.index)), done)
            }
            Op::Purge { group, upto, done } => {
                let head = entry::head(Kind::Purge, group.id, upto);
                (self.add_small(head, |_| Effect::Purge(group, upto)), done)
            }
            Op::Sync { done } => {
                self.chunk.must_sync = true;
                (Ok(()), done)
            }
            Op::Allocate { room, done } => (self.space.provide(&self.shared, room), done),
            Op::Retry | Op::Close { .. } => return,
        };
        match result {
            Ok(()) => self.chunk.waiting.push(done),
            Err(e) => done.complete(Err(e)),
        }
    }

    fn add_vote(&mut self, group: &Arc<GroupLog>, vote: Vote) -> Result<(), StoreError> {
        // Always synced, even in relaxed mode, because a node that loses a vote could vote twice.
        self.chunk.must_sync = true;
        self.add_small(entry::vote_head(group.id, &vote), |_| Effect::Vote(Arc::clone(group), vote))
    }

    fn add_small(&mut self, head: Head, effect: impl FnOnce(u32) -> Effect) -> Result<(), StoreError> {
        self.make_room(record::record_bytes(0))?;
        let offset = self.put(head, &[], &[]);
        self.chunk.effects.push(effect(offset));
        Ok(())
    }

    fn add_entries(&mut self, group: &Arc<GroupLog>, entries: Vec<Entry>) -> Result<(), StoreError> {
        let unwritten = {
            let mut state = group.state.lock();
            std::mem::take(&mut state.committed_unwritten).then_some(state.committed).flatten()
        };
        if let Some(committed) = unwritten {
            self.make_room(record::record_bytes(0))?;
            self.put(entry::head(Kind::Committed, group.id, committed), &[], &[]);
        }
        let max = self.shared.options.record_bytes_max();
        for item in entries {
            let (slot, item) = {
                let r = EntryRecord::new(group.id, &item);
                let bytes = record::record_bytes(r.body_bytes());
                if bytes > max {
                    return Err(StoreError::TooLarge { bytes, max });
                }
                self.make_room(bytes)?;
                let offset = self.put(r.head, &r.inline, r.payloads);
                let slot = Slot {
                    log_id: item.log_id,
                    segment: Arc::clone(self.current()),
                    offset,
                    // Below the segment's size, which is a u32.
                    bytes: bytes as u32,
                    is_membership: r.head.kind == Kind::Membership,
                };
                (slot, item)
            };
            self.chunk.effects.push(Effect::Entry(Arc::clone(group), slot, item));
        }
        Ok(())
    }

    /// Ensures that a record of `bytes` fits, rotating to a new segment if necessary.
    fn make_room(&mut self, bytes: usize) -> Result<(), StoreError> {
        if self.position + self.chunk.bytes + bytes > self.capacity() {
            self.rotate()?;
        }
        if self.position + self.chunk.bytes == SEGMENT_HEAD_BYTES {
            self.put_state(bytes)?;
        }
        Ok(())
    }

    /// Appends a record to the chunk and returns its offset in the segment. There must be room.
    fn put(&mut self, head: Head, inline: &[u8], payloads: &[Bytes]) -> u32 {
        let offset = self.position + self.chunk.bytes;
        let body = inline.len() + payloads.iter().map(Bytes::len).sum::<usize>();
        let seal: Seal = self.current().head.seal();
        let parts = std::iter::once(inline).chain(payloads.iter().map(AsRef::as_ref));
        // Sizes within a segment fit a u32, because the segment's own size does.
        let encoded = record::encode_head(head, seal, self.synced as u32, body as u32, parts);
        self.chunk.put_arena(&[&encoded, inline]);
        for payload in payloads.iter().filter(|p| !p.is_empty()) {
            self.chunk.pieces.push(Piece::Payload(payload.clone()));
        }
        let bytes = record::record_bytes(body);
        self.chunk.put_arena(&[&ZEROS[..bytes - HEAD_BYTES - body]]);
        self.chunk.bytes += bytes;
        self.chunk.records += 1;
        offset as u32
    }

    /// Starts a segment with every group's vote, purge position and commit position, so that older segments are not
    /// needed for them.
    fn put_state(&mut self, bytes: usize) -> Result<(), StoreError> {
        let groups: Vec<_> = self.shared.groups.read().values().cloned().collect();
        let state_bytes = groups.len() * 3 * HEAD_BYTES;
        if SEGMENT_HEAD_BYTES + state_bytes + bytes > self.capacity() {
            return Err(StoreError::TooLarge { bytes: state_bytes, max: self.capacity() - bytes });
        }
        for group in groups {
            let (vote, purged, committed) = {
                let mut state = group.state.lock();
                state.committed_unwritten = false;
                (state.vote, state.purged, state.committed)
            };
            let vote = vote.map(|v| entry::vote_head(group.id, &v));
            let purged = purged.map(|p| entry::head(Kind::Purge, group.id, p));
            let committed = committed.map(|c| entry::head(Kind::Committed, group.id, c));
            for head in [vote, purged, committed].into_iter().flatten() {
                self.put(head, &[], &[]);
            }
        }
        Ok(())
    }

    // --- making it durable

    /// Ends the segment and starts the next. Fails without side effects if there is no space for one.
    fn rotate(&mut self) -> Result<(), StoreError> {
        let spare = self.space.take(&self.shared)?;
        self.put(Head::of_store(Kind::End), &[], &[]);
        self.commit(true)?;
        let mut head = self.current().head;
        head.sequence += 1;
        head.bytes = spare.bytes;
        let promoted = self.space.promote(&self.shared, spare, head);
        let segment = promoted.inspect_err(|e| self.poison(e))?;
        self.segments.push_back(Arc::new(segment));
        self.position = SEGMENT_HEAD_BYTES;
        self.synced = SEGMENT_HEAD_BYTES;
        self.open_direct();
        Ok(())
    }

    fn poison(&self, error: &StoreError) {
        tracing::error!(%error, "the WAL rejects writes until it is reopened");
        self.shared.health.lock().poisoned.get_or_insert_with(|| error.to_string());
    }

    /// Writes the chunk, syncs if the mode or `sync` requires it, updates the index, and completes the waiters.
    fn commit(&mut self, sync: bool) -> Result<(), StoreError> {
        let result = self.poisoned().map_or_else(|| self.write_chunk(sync), Err);
        if let Err(error) = &result {
            self.poison(error);
            self.chunk.effects.clear();
            // There will be no further sync, so clear its deadline.
            self.unsynced_since = None;
        }
        for effect in std::mem::take(&mut self.chunk.effects) {
            self.take_effect(effect);
        }
        // A waiter releases its reservation, so the space that it took must be counted by then.
        self.publish_space();
        for done in self.chunk.waiting.drain(..) {
            done.complete(result.clone());
        }
        self.chunk.reset();
        result
    }

    fn write_chunk(&mut self, sync: bool) -> Result<(), StoreError> {
        let segment = Arc::clone(self.current());
        let failed = |what: &str| {
            let what = format!("{what} {}", segment.path.display());
            move |e| StoreError::io(what, e)
        };
        if self.chunk.bytes > 0 {
            self.shared.hook("log.write").map_err(failed("writing"))?;
            self.write().map_err(failed("writing"))?;
            self.position += self.chunk.bytes;
            self.unsynced_since.get_or_insert_with(Instant::now);
            count(&self.shared.counters.writes, 1);
            count(&self.shared.counters.records, self.chunk.records);
            count(&self.shared.counters.bytes, self.chunk.bytes as u64);
        }
        let relaxed = self.shared.options.sync != SyncMode::Always;
        if self.synced < self.position && (sync || self.chunk.must_sync || !relaxed) {
            self.shared.sync_times.lock().begin();
            let synced = self.shared.hook("log.sync").and_then(|()| segment.file.sync_data());
            self.shared.sync_times.lock().end();
            synced.map_err(failed("syncing"))?;
            count(&self.shared.counters.syncs, 1);
            self.synced = self.position;
            self.unsynced_since = None;
            self.shared.hook("log.after_sync").map_err(failed("after syncing"))?;
        }
        Ok(())
    }

    fn write(&mut self) -> io::Result<()> {
        if let Some(direct) = &mut self.direct {
            match direct.append(self.position, self.chunk.parts()) {
                // Writes may need a larger alignment than reads.
                Err(e) if e.kind() == io::ErrorKind::InvalidInput => self.direct = None,
                written => return written,
            }
        }
        let (segment, end) = (self.current(), self.position + self.chunk.bytes);
        let padding = end.next_multiple_of(PAGE_BYTES).min(segment.head.bytes as usize).saturating_sub(end);
        let mut slices: Vec<_> = self.chunk.parts().chain([&ZEROS[..padding]]).map(IoSlice::new).collect();
        segment.file.write_all_at(&mut slices, self.position as u64)
    }

    fn take_effect(&self, effect: Effect) {
        let budget = &self.shared.budget;
        match effect {
            Effect::Entry(group, slot, entry) => {
                if let Err(error) = group.state.lock().push(slot, Some(entry), budget) {
                    // Raft never leaves gaps. One would make the WAL unreadable, so stop before more is written.
                    self.poison(&StoreError::io("appending", io::Error::other(error)));
                }
            }
            Effect::Vote(group, vote) => group.state.lock().vote = Some(vote),
            Effect::Truncate(group, index) => group.state.lock().truncate(index, budget),
            Effect::Purge(group, upto) => group.state.lock().purge(upto, budget),
        }
    }

    /// Releases unneeded segments and keeps a spare ready. Runs after the waiters are completed.
    fn housekeeping(&mut self) {
        if self.poisoned().is_none() {
            self.release();
            self.space.replenish(&self.shared);
        }
        self.publish_space();
    }

    fn publish_space(&self) {
        let room = self.capacity().saturating_sub(self.position) as u64;
        self.space.publish(&self.shared, room, self.segments.len() as u64);
    }

    fn release(&mut self) {
        let unneeded = |s: &Arc<SegmentFile>| s.live.load(Ordering::Relaxed) == 0;
        while self.segments.len() > 1 && self.segments.front().is_some_and(unneeded) {
            // The purge, and the state at the start of the current segment, must be durable before the file is
            // released.
            if self.position == SEGMENT_HEAD_BYTES || self.commit(true).is_err() {
                return;
            }
            let Some(segment) = self.segments.pop_front() else { return };
            self.space.release(&self.shared, &segment);
        }
    }

    fn close(&mut self) -> Result<(), StoreError> {
        if let Some(error) = self.poisoned() {
            return Err(error);
        }
        let groups: Vec<_> = self.shared.groups.read().values().cloned().collect();
        for group in groups {
            self.add_entries(&group, Vec::new())?;
        }
        self.commit(true)?;
        if self.position == SEGMENT_HEAD_BYTES {
            self.put_state(HEAD_BYTES)?;
        }
        // Space for this record is always reserved.
        self.put(Head::of_store(Kind::Close), &[], &[]);
        self.commit(true)
    }
}

impl Chunk {
    fn put_arena(&mut self, parts: &[&[u8]]) {
        let start = self.arena.len();
        parts.iter().for_each(|p| self.arena.extend_from_slice(p));
        let end = self.arena.len();
        match self.pieces.last_mut() {
            Some(Piece::Arena(range)) => range.end = end,
            _ if end > start => self.pieces.push(Piece::Arena(start..end)),
            _ => {}
        }
    }

    fn parts(&self) -> impl Iterator<Item = &[u8]> {
        self.pieces.iter().map(|piece| match piece {
            Piece::Arena(range) => &self.arena[range.clone()],
            Piece::Payload(bytes) => &bytes[..],
        })
    }

    fn reset(&mut self) {
        self.arena.clear();
        // Do not retain the memory of one huge batch.
        self.arena.shrink_to(1 << 20);
        self.pieces.clear();
        self.effects.clear();
        self.bytes = 0;
        self.records = 0;
        self.must_sync = false;
    }
}

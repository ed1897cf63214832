//! One queue on disk: its segments, and how far they are delivered.
//!
//! Only the last segment takes records, and only if this process created it. All others are synced. Memory is needed per segment, not
//! per record.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom},
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::{Buf, Bytes};
use sextant_agent_source::{Checkpoint, Request, Route};
use sextant_runtime::fault;

use crate::{
    merge,
    record::{HEADER_BYTES, Header, ROUTES, Record, scan},
    stats::{Count, Fate, Stats, index},
    store::{create_dir, open_file},
};

/// How much is read at once, unless one record is larger. It also bounds a merged request.
const READ_BYTES: u64 = 256 << 10;

pub struct QueueSpec {
    pub name: &'static str,
    /// The part of the limit that no other queue can take from this one.
    percent: u64,
    routes: &'static [Route],
}

pub const QUEUES: [QueueSpec; 5] = [
    QueueSpec { name: "metrics", percent: 30, routes: &[Route::Samples, Route::OtlpMetrics] },
    QueueSpec { name: "logs", percent: 40, routes: &[Route::Lines, Route::OtlpLogs] },
    QueueSpec { name: "objects", percent: 15, routes: &[Route::Objects] },
    QueueSpec { name: "traces", percent: 10, routes: &[Route::OtlpTraces] },
    QueueSpec { name: "profiles", percent: 5, routes: &[Route::Profiles, Route::OtlpProfiles] },
];

impl QueueSpec {
    pub fn share(&self, limit: u64) -> u64 {
        limit / 100 * self.percent
    }
}

/// The index in [`QUEUES`] of a route's queue.
pub fn queue_of(route: Route) -> usize {
    QUEUES.iter().position(|queue| queue.routes.contains(&route)).unwrap_or_default()
}

#[derive(Default)]
pub struct Segment {
    /// The sequence number in its name.
    id: u64,
    len: u64,
    synced: u64,
    /// Where the first record that is not delivered starts.
    cursor: u64,
    /// By route, without the batch in flight.
    unsent: [Count; ROUTES.len()],
    /// The sequence number of its last record with checkpoints.
    pub last_checkpoint: u64,
}

impl Segment {
    fn unsent_requests(&self) -> u64 {
        self.unsent.iter().map(|count| count.requests).sum()
    }

    fn note(&mut self, record: &Record, is_unsent: bool) {
        if !record.checkpoints.is_empty() {
            self.last_checkpoint = record.sequence;
        }
        if let Some(request) = record.request.as_ref().filter(|_| is_unsent) {
            self.unsent[index(request.route)].add(Count::one(request.items));
        }
    }
}

/// Consecutive requests of one route.
pub struct Batch {
    pub route: Route,
    pub bodies: Vec<Bytes>,
    pub count: Count,
    pub last_sequence: u64,
    /// If its only request is being sent in parts, the rows of the next.
    pub part: Option<Range<u64>>,
    segment: u64,
    end: u64,
}

pub enum Next {
    Batch(Batch),
    /// The next request must be synced first.
    Unsynced,
    Empty,
}

/// The part of the last segment that is not synced.
pub struct Unsynced {
    pub file: Arc<File>,
    segment: u64,
    len: u64,
}

pub struct Queue {
    pub spec: &'static QueueSpec,
    dir: PathBuf,
    segments: VecDeque<Segment>,
    /// The last segment, while it takes records.
    active: Option<Arc<File>>,
    position: File,
    /// The sequence number and [`Batch::part`] of the last request that was split.
    split: Option<(u64, Range<u64>)>,
    in_flight: u64,
    stats: Arc<Stats>,
}

impl Queue {
    /// Reads the segments, and passes each record's checkpoints to `found`. Also returns the highest sequence number in use.
    pub fn open(
        root: &Path,
        spec: &'static QueueSpec,
        stats: Arc<Stats>,
        mut found: impl FnMut(u64, Vec<Checkpoint>),
    ) -> io::Result<(Self, u64)> {
        let dir = root.join(spec.name);
        create_dir(&dir)?;
        let (mut position, mut bytes) = (open_file(&dir.join("position"))?, Vec::new());
        position.read_to_end(&mut bytes)?;
        let saved = Record::decode(&bytes.into(), 0);
        let delivered = saved.as_ref().map(|record| record.sequence);
        let split = saved.and_then(|mut record| {
            let mut part = record.checkpoints.pop()?.value?;
            Some((record.sequence + 1, part.try_get_u64_le().ok()?..part.try_get_u64_le().ok()?))
        });
        let mut ids: Vec<u64> = Vec::new();
        for entry in fs::read_dir(&dir)? {
            let name = entry?.file_name();
            ids.extend(name.to_str().and_then(|name| name.strip_suffix(".segment")?.parse::<u64>().ok()));
        }
        ids.sort_unstable();
        let mut queue =
            Self { spec, dir, segments: VecDeque::new(), active: None, position, split, in_flight: 0, stats };
        if delivered.is_none() {
            queue.save_position(0, None)?;
        }
        let delivered = delivered.unwrap_or_default();
        // The split request may be gone, and no other must get its number.
        let mut highest = delivered + u64::from(queue.split.is_some());
        for id in ids {
            let (mut file, mut bytes) = (open_file(&queue.path(id))?, Vec::new());
            if let Err(error) = file.read_to_end(&mut bytes) {
                tracing::warn!(%error, file = %queue.path(id).display(), "cannot read all of a segment");
            }
            let mut segment = Segment { id, ..Segment::default() };
            let mut damaged = 0;
            highest = highest.max(id);
            for (record, place) in scan(bytes.into(), 0) {
                let is_unsent = record.sequence > delivered;
                damaged += u64::from(is_unsent && place.start > segment.len);
                segment.note(&record, is_unsent);
                segment.len = place.end;
                if !is_unsent {
                    segment.cursor = place.end;
                }
                highest = highest.max(record.sequence);
                found(record.sequence, record.checkpoints);
            }
            if file.metadata()?.len() > segment.len {
                damaged += 1;
                file.set_len(segment.len)?;
            }
            file.sync_data()?;
            segment.synced = segment.len;
            if damaged > 0 {
                tracing::warn!(damaged, file = %queue.path(id).display(), "skipping torn or corrupt records");
                queue.stats.count(spec.routes[0], Fate::Corrupt, Count { requests: damaged, items: 0 });
            }
            queue.segments.push_back(segment);
        }
        Ok((queue, highest))
    }

    fn path(&self, id: u64) -> PathBuf {
        self.dir.join(format!("{id:020}.segment"))
    }

    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.len).sum()
    }

    pub fn pending(&self) -> u64 {
        self.in_flight + self.segments.iter().map(Segment::unsent_requests).sum::<u64>()
    }

    pub fn oldest(&self) -> Option<&Segment> {
        self.segments.front()
    }

    /// The oldest segment, if nothing more will be written to it or sent from it.
    pub fn finished(&self) -> Option<&Segment> {
        let is_closed = self.active.is_none() || self.segments.len() > 1;
        self.oldest().filter(|segment| is_closed && self.in_flight == 0 && segment.unsent_requests() == 0)
    }

    /// Writes a record, in a new segment if the last would exceed `segment_bytes`. After an error, the record is not in the queue.
    pub fn append(&mut self, record: &Record, segment_bytes: u64) -> io::Result<()> {
        let len = record.encoded_len() as u64;
        if self.active.is_some()
            && self.segments.back().is_some_and(|s| s.len > 0 && s.len + len > segment_bytes)
        {
            self.sync()?;
            self.active = None;
        }
        if self.active.is_none() {
            create_dir(&self.dir)?;
            let file = open_file(&self.path(record.sequence))?;
            File::open(&self.dir)?.sync_all()?;
            self.segments.push_back(Segment { id: record.sequence, ..Segment::default() });
            self.active = Some(Arc::new(file));
        }
        let (Some(file), Some(segment)) = (&self.active, self.segments.back_mut()) else {
            return Err(io::Error::other("the queue has no segment"));
        };
        let bytes = record.encode(segment.len)?;
        if fault::hit("buffer.torn_append").is_err() {
            file.write_all_at(&bytes[..bytes.len() / 2], segment.len)?;
            std::process::abort();
        }
        if let Err(error) = file.write_all_at(&bytes, segment.len) {
            // If this fails too, the next record overwrites the remains.
            let _ = file.set_len(segment.len);
            return Err(error);
        }
        segment.len += len;
        segment.note(record, true);
        Ok(())
    }

    pub fn unsynced(&self) -> Option<Unsynced> {
        let segment = self.segments.back().filter(|segment| segment.synced < segment.len)?;
        Some(Unsynced { file: self.active.clone()?, segment: segment.id, len: segment.len })
    }

    /// Records an attempt to sync. Even if it failed, the records may be sent, which is then their best chance.
    pub fn note_sync(&mut self, part: &Unsynced) {
        if let Some(segment) = self.segments.back_mut().filter(|segment| segment.id == part.segment) {
            segment.synced = segment.synced.max(part.len);
        }
    }

    pub fn sync(&mut self) -> io::Result<()> {
        let Some(part) = self.unsynced() else { return Ok(()) };
        self.note_sync(&part);
        part.file.sync_data()
    }

    /// Removes the oldest segment, and counts its undelivered requests.
    pub fn remove_oldest(&mut self) -> io::Result<u64> {
        let Some(oldest) = self.segments.front() else { return Ok(0) };
        match fs::remove_file(self.path(oldest.id)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let dropped = oldest.unsent_requests();
        for (route, count) in ROUTES.into_iter().zip(oldest.unsent) {
            self.stats.count(route, Fate::Full, count);
        }
        self.segments.pop_front();
        if self.segments.is_empty() {
            self.active = None;
        }
        Ok(dropped)
    }

    /// Reads the next requests. The caller passes a batch to [`Self::finish`] before it takes another. Requests up to `alone_through`
    /// are not merged.
    pub fn take(&mut self, alone_through: u64) -> io::Result<Next> {
        let may_merge = self.pending() >= merge::BACKLOG_MIN;
        while let Some(at) = self.segments.iter().position(|segment| segment.unsent_requests() > 0) {
            let (path, segment) = (self.path(self.segments[at].id), &mut self.segments[at]);
            if segment.cursor >= segment.synced && segment.synced < segment.len {
                return Ok(Next::Unsynced);
            }
            let bytes = match read(&path, segment.cursor, segment.synced) {
                Ok(bytes) => bytes,
                Err(error) if is_lasting(&error) => Bytes::new(),
                Err(error) => return Err(error),
            };
            let (mut batch, mut end) = (None::<Batch>, None);
            for (Record { sequence, request, .. }, place) in scan(bytes, segment.cursor) {
                end = Some(place.end);
                let Some(Request { route, body, items }) = request else { continue };
                if batch.as_ref().is_some_and(|batch| batch.route != route) {
                    break;
                }
                let (count, segment) = (Count::default(), segment.id);
                let part = self.split.clone().filter(|(split, _)| *split == sequence).map(|(_, part)| part);
                let empty =
                    Batch { route, bodies: Vec::new(), count, last_sequence: 0, part, segment, end: 0 };
                let batch = batch.get_or_insert(empty);
                batch.bodies.push(body);
                batch.count.add(Count::one(items));
                (batch.last_sequence, batch.end) = (sequence, place.end);
                if !(may_merge
                    && merge::is_possible(route)
                    && sequence > alone_through
                    && batch.part.is_none())
                {
                    break;
                }
            }
            if let Some(batch) = batch {
                segment.unsent[index(batch.route)].subtract(batch.count);
                self.in_flight = batch.count.requests;
                return Ok(Next::Batch(batch));
            }
            segment.cursor = end.unwrap_or(segment.synced);
            if segment.cursor == segment.len {
                let damaged = segment.unsent_requests();
                tracing::warn!(damaged, file = %path.display(), "skipping missing or corrupt records");
                for (route, count) in ROUTES.into_iter().zip(std::mem::take(&mut segment.unsent)) {
                    self.stats.count(route, Fate::Corrupt, count);
                }
                // The file may be gone, so later records go to a new one.
                if at + 1 == self.segments.len() {
                    self.active = None;
                }
            }
        }
        Ok(Next::Empty)
    }

    /// Moves the position past a batch that is done, and puts any other back.
    pub fn finish(&mut self, batch: &Batch, is_done: bool) -> io::Result<()> {
        self.in_flight = 0;
        match (self.segments.iter_mut().find(|segment| segment.id == batch.segment), is_done) {
            (Some(segment), true) => segment.cursor = batch.end,
            (Some(segment), false) => segment.unsent[index(batch.route)].add(batch.count),
            (None, false) => self.stats.count(batch.route, Fate::Full, batch.count),
            (None, true) => {}
        }
        if is_done { self.save_position(batch.last_sequence, None) } else { Ok(()) }
    }

    /// Records which rows of the request in flight are sent next. Those before them are done.
    pub fn begin_part(&mut self, sequence: u64, part: Range<u64>) -> io::Result<()> {
        let value = Some([part.start, part.end].map(u64::to_le_bytes).concat().into());
        self.split = Some((sequence, part));
        fault::hit("buffer.before_part").map_err(io::Error::other)?;
        self.save_position(sequence - 1, Some(Checkpoint { key: "part".to_owned(), value }))?;
        self.sync_position()
    }

    fn save_position(&self, sequence: u64, part: Option<Checkpoint>) -> io::Result<()> {
        self.position.write_all_at(
            &Record { sequence, request: None, checkpoints: Vec::from_iter(part) }.encode(0)?,
            0,
        )
    }

    pub fn sync_position(&self) -> io::Result<()> {
        self.position.sync_data()
    }
}

/// Reads from `start` at least the next intact record before `end`.
fn read(path: &Path, start: u64, end: u64) -> io::Result<Bytes> {
    let mut file = File::open(path)?;
    let mut up_to = |len: u64| {
        let len = len.min(end.saturating_sub(start));
        let mut bytes = Vec::with_capacity(len as usize);
        file.seek(SeekFrom::Start(start))?;
        (&file).take(len).read_to_end(&mut bytes)?;
        io::Result::Ok(Bytes::from(bytes))
    };
    if let Some(header) = Header::decode(&up_to(HEADER_BYTES as u64)?, start) {
        let bytes = up_to(READ_BYTES.max(header.record_len() as u64))?;
        if Record::decode(&bytes, start).is_some() {
            return Ok(bytes);
        }
    }
    up_to(u64::MAX)
}

/// Whether reading again is pointless, as it is not for a lack of file descriptors.
fn is_lasting(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
        || error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}

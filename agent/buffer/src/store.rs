//! All queues and the checkpoints, within one limit. Every call may wait for the disk.
//!
//! A queue may use any free space. When the buffer or the disk is full, the queue that is largest for its share loses its oldest segment.

use std::{
    collections::BTreeMap,
    fs::{self, File, TryLockError},
    io::{self, ErrorKind, Read},
    ops::Range,
    os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt},
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use rustix::fs::Access;
use scopeguard::ScopeGuard;
use sextant_agent_source::{Checkpoint, Request, Route};
use sextant_runtime::fault;

use crate::{
    checkpoints::Checkpoints,
    queue::{Batch, Next, QUEUES, Queue, queue_of},
    record::Record,
    stats::{Count, Fate, Stats, Throttle, signal},
};

const FORMAT: &str = "1\n";
/// A segment is dropped whole, so it is a small part of the limit.
const SEGMENTS_MIN: u64 = 64;
const SEGMENT_BYTES_MAX: u64 = 4 << 20;

pub struct Store {
    pub queues: Vec<Queue>,
    pub checkpoints: Checkpoints,
    /// The last sequence number in use.
    sequence: u64,
    /// Whether a segment was dropped although its checkpoints could not be saved.
    must_save: bool,
    limit: u64,
    stats: Arc<Stats>,
    full_log: Throttle,
    error_log: Throttle,
    _lock: Lock,
}

impl Store {
    pub fn open(dir: &Path, limit: u64, stats: Arc<Stats>) -> io::Result<Self> {
        let lock = lock(dir)?;
        let mut checkpoints = Checkpoints::open(dir)?;
        let (mut queues, mut sequence) = (Vec::new(), checkpoints.saved);
        let mut newest = BTreeMap::new();
        for spec in &QUEUES {
            let (queue, highest) = Queue::open(dir, spec, stats.clone(), |sequence, found| {
                for Checkpoint { key, value } in found {
                    if sequence > checkpoints.saved && newest.get(&key).is_none_or(|(at, _)| *at <= sequence)
                    {
                        newest.insert(key, (sequence, value));
                    }
                }
            })?;
            queues.push(queue);
            sequence = sequence.max(highest);
        }
        checkpoints.apply(newest.into_iter().map(|(key, (_, value))| Checkpoint { key, value }));
        File::open(dir)?.sync_all()?;
        let (full_log, error_log) = Default::default();
        let store = Self {
            queues,
            checkpoints,
            sequence,
            must_save: false,
            limit,
            stats,
            full_log,
            error_log,
            _lock: lock,
        };
        store.publish();
        Ok(store)
    }

    pub fn push(&mut self, request: Option<Request>, checkpoints: Vec<Checkpoint>) -> io::Result<()> {
        let queue = queue_for(request.as_ref());
        let mut record = Record { sequence: self.sequence + 1, request, checkpoints };
        let others = self.queues.iter().enumerate().filter(|(other, _)| *other != queue);
        let room = self.limit - others.map(|(_, q)| q.bytes().min(q.spec.share(self.limit))).sum::<u64>();
        let len = record.encoded_len() as u64;
        let too_large = record.request.take_if(|_| len > room);
        let result = self.append(queue, &record);
        if result.is_ok() {
            self.checkpoints.apply(record.checkpoints);
            self.sequence = record.sequence;
            if let Some(Request { route, items, .. }) = too_large {
                self.stats.count(route, Fate::Full, Count::one(items));
                if self.full_log.allows() {
                    tracing::warn!(
                        signal = signal(route),
                        len,
                        "dropping a request too large for agent.buffer_bytes"
                    );
                }
            }
        }
        self.publish();
        result.inspect_err(|error| self.failed(error))
    }

    fn append(&mut self, queue: usize, record: &Record) -> io::Result<()> {
        let len = record.encoded_len() as u64;
        while self.queues.iter().map(Queue::bytes).sum::<u64>() + len > self.limit
            && self.drop_oldest(queue, len, "agent.buffer_bytes is reached")?
        {}
        loop {
            match self.queues[queue].append(record, (self.limit / SEGMENTS_MIN).min(SEGMENT_BYTES_MAX)) {
                Err(error)
                    if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
                        && self.drop_oldest(queue, len, "the disk is full")? => {}
                result => return result,
            }
        }
    }

    /// Makes room for `len` more bytes in `queue`. Returns false if there is nothing to drop.
    fn drop_oldest(&mut self, queue: usize, len: u64, why: &str) -> io::Result<bool> {
        let fullness = |(i, q): &(usize, &Queue)| {
            let bytes = q.bytes() + if *i == queue { len } else { 0 };
            u128::from(bytes) * 1_000_000 / u128::from(q.spec.share(self.limit).max(1))
        };
        let fullest = self.queues.iter().enumerate().filter(|(_, q)| q.bytes() > 0).max_by_key(fullness);
        let Some((victim, Some(oldest))) = fullest.map(|(i, q)| (i, q.oldest())) else { return Ok(false) };
        self.must_save |= oldest.last_checkpoint > self.checkpoints.saved;
        if self.must_save {
            // On a full disk it may succeed only after the removal.
            let _ = self.save_checkpoints();
        }
        let dropped = self.queues[victim].remove_oldest()?;
        if self.must_save
            && let Err(error) = self.save_checkpoints()
        {
            self.failed(&error);
        }
        if dropped > 0 && self.full_log.allows() {
            tracing::warn!(queue = QUEUES[victim].name, "dropping the oldest data: {why}");
        }
        Ok(true)
    }

    fn save_checkpoints(&mut self) -> io::Result<()> {
        self.queues.iter_mut().try_for_each(Queue::sync)?;
        fault::hit("buffer.before_checkpoints").map_err(io::Error::other)?;
        self.checkpoints.save(self.sequence)?;
        self.must_save = false;
        fault::hit("buffer.after_checkpoints").map_err(io::Error::other)
    }

    /// Removes delivered segments, and reads the next requests.
    pub fn take(&mut self, queue: usize, alone_through: u64) -> io::Result<Next> {
        if let Err(error) = self.remove_finished(queue) {
            self.failed(&error);
        }
        let next = self.queues[queue].take(alone_through);
        self.publish();
        next.inspect_err(|error| self.failed(error))
    }

    fn remove_finished(&mut self, queue: usize) -> io::Result<()> {
        if self.must_save {
            self.save_checkpoints()?;
        }
        while let Some(segment) = self.queues[queue].finished() {
            if segment.last_checkpoint > self.checkpoints.saved {
                self.save_checkpoints()?;
            }
            self.queues[queue].remove_oldest()?;
        }
        Ok(())
    }

    pub fn finish(&mut self, batch: &Batch, is_done: bool) {
        let result = fault::hit("buffer.before_position").map_err(io::Error::other);
        if let Err(error) = result.and(self.queues[queue_of(batch.route)].finish(batch, is_done)) {
            self.failed(&error);
        }
        self.publish();
    }

    /// A disk error does not stop the delivery.
    pub fn begin_part(&mut self, queue: usize, sequence: u64, part: Range<u64>) {
        if let Err(error) = self.queues[queue].begin_part(sequence, part) {
            self.failed(&error);
        }
    }

    pub fn failed(&mut self, error: &io::Error) {
        self.stats.disk_errors.fetch_add(1, Relaxed);
        if self.error_log.allows() {
            tracing::error!(%error, "cannot use the disk buffer in data_dir");
        }
    }

    fn publish(&self) {
        for (queue, stats) in self.queues.iter().zip(&self.stats.queues) {
            stats.bytes.store(queue.bytes(), Relaxed);
            stats.pending.store(queue.pending(), Relaxed);
        }
    }
}

/// The queue of a record. Checkpoints alone go with the logs, whose order they mostly belong to.
pub fn queue_for(request: Option<&Request>) -> usize {
    queue_of(request.map_or(Route::Lines, |request| request.route))
}

/// A locked file. Closing is not enough to unlock it: a child process shares the file between fork and exec.
type Lock = ScopeGuard<File, fn(File)>;

/// Creates or opens the directory for this process alone.
fn lock(dir: &Path) -> io::Result<Lock> {
    create_dir(dir)?;
    let (file, mut format) = (open_file(&dir.join("format"))?, Vec::new());
    file.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => io::Error::other("another agent uses it; give each its own data_dir"),
        TryLockError::Error(error) => error,
    })?;
    let mut file: Lock = scopeguard::guard(file, |file| _ = file.unlock());
    if file.read_to_end(&mut format)? == 0 {
        file.write_all_at(FORMAT.as_bytes(), 0)?;
        file.sync_data()?;
    }
    check_format(&format).map(|()| file)
}

fn check_format(found: &[u8]) -> io::Result<()> {
    if found.is_empty() || found == FORMAT.as_bytes() {
        return Ok(());
    }
    let found = String::from_utf8_lossy(found.get(..20).unwrap_or(found));
    let advice = "run the version of the agent that wrote it, or remove the directory";
    Err(io::Error::other(format!("its format {:?} is unknown; {advice}", found.trim())))
}

/// Whether a buffer could be opened in `dir`, or is open there. It changes nothing.
pub fn check(dir: &Path) -> io::Result<()> {
    let dir = std::path::absolute(dir)?;
    let nearest = dir.ancestors().find(|path| path.exists()).unwrap_or(&dir);
    let named = |error: io::Error| io::Error::other(format!("{}: {error}", nearest.display()));
    if !nearest.is_dir() {
        return Err(named(ErrorKind::NotADirectory.into()));
    }
    rustix::fs::access(nearest, Access::WRITE_OK | Access::EXEC_OK).map_err(|error| named(error.into()))?;
    match fs::read(dir.join("format")) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        found => check_format(&found?),
    }
}

/// Logs and objects are for the agent's user alone.
pub fn create_dir(dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

pub fn open_file(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)
}

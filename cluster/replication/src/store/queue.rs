//! The writer thread's operation queue, and the state that it shares with the handles.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, AtomicUsize, Ordering},
        mpsc,
    },
};

use openraft::storage::LogFlushed;
use parking_lot::{Condvar, Mutex, RwLock};
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot},
    time::Instant,
};

use crate::{
    DiskLock, GroupId, StoreError, StoreOptions,
    store::index::{CacheBudget, GroupLog},
    types::{Entry, LogId, TypeConfig, Vote},
};

/// The waiter for an operation.
pub(crate) enum Done {
    Raft(LogFlushed<TypeConfig>),
    Task(oneshot::Sender<Result<(), StoreError>>),
    Thread(mpsc::SyncSender<Result<(), StoreError>>),
}

impl Done {
    /// Reports the result, unless the waiter is gone.
    pub(crate) fn complete(self, result: Result<(), StoreError>) {
        match self {
            Self::Raft(flushed) => flushed.log_io_completed(result.map_err(io::Error::other)),
            Self::Task(tx) => drop(tx.send(result)),
            Self::Thread(tx) => drop(tx.send(result)),
        }
    }
}

/// An operation for the writer thread. A group's operations run in order.
pub(crate) enum Op {
    Append {
        group: Arc<GroupLog>,
        entries: Vec<Entry>,
        done: Done,
        _room: OwnedSemaphorePermit,
    },
    Vote {
        group: Arc<GroupLog>,
        vote: Vote,
        done: Done,
    },
    Truncate {
        group: Arc<GroupLog>,
        since: LogId,
        done: Done,
    },
    Purge {
        group: Arc<GroupLog>,
        upto: LogId,
        done: Done,
    },
    /// Syncs everything written, regardless of the sync mode.
    Sync {
        done: Done,
    },
    /// Allocates spare segments until records of `room` bytes fit into them.
    Allocate {
        room: u64,
        done: Done,
    },
    /// Retries allocating disk space.
    Retry,
    /// Syncs, writes a `Close` record, and stops the thread.
    Close {
        done: Done,
    },
}

impl Op {
    pub(crate) fn fail(self, error: StoreError) {
        match self {
            Self::Append { done, .. }
            | Self::Vote { done, .. }
            | Self::Truncate { done, .. }
            | Self::Purge { done, .. }
            | Self::Sync { done }
            | Self::Allocate { done, .. }
            | Self::Close { done } => done.complete(Err(error)),
            Self::Retry => {}
        }
    }
}

#[derive(Default)]
struct Queue {
    ops: Vec<Op>,
    closed: bool,
}

/// Counters since the store was opened. Written by the writer thread and the readers, read by
/// [`crate::Wal::stats`].
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) records: AtomicU64,
    pub(crate) bytes: AtomicU64,
    pub(crate) writes: AtomicU64,
    pub(crate) syncs: AtomicU64,
    pub(crate) recycled: AtomicU64,
    pub(crate) allocated: AtomicU64,
    pub(crate) disk_reads: AtomicU64,
}

pub(crate) fn count(counter: &AtomicU64, n: u64) {
    counter.fetch_add(n, Ordering::Relaxed);
}

/// Sync durations, in one-second buckets.
#[derive(Debug, Default)]
pub(crate) struct SyncTimes {
    /// The second (counted from the first sync), and its slowest sync in microseconds.
    buckets: [(u64, u64); 10],
    first: Option<Instant>,
    under_way: Option<Instant>,
}

fn micros(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX)
}

impl SyncTimes {
    pub(crate) fn begin(&mut self) {
        let now = Instant::now();
        self.first.get_or_insert(now);
        self.under_way = Some(now);
    }

    pub(crate) fn end(&mut self) {
        let (Some(began), second) = (self.under_way.take(), self.second()) else { return };
        let bucket = &mut self.buckets[(second % 10) as usize];
        if bucket.0 != second {
            *bucket = (second, 0);
        }
        bucket.1 = bucket.1.max(micros(began));
    }

    fn second(&self) -> u64 {
        self.first.map_or(0, |first| first.elapsed().as_secs())
    }

    /// The slowest sync of the last 10 seconds.
    pub(crate) fn max_us(&self) -> u64 {
        let now = self.second();
        let recent = self.buckets.iter().filter(|b| b.0 + 10 > now).map(|b| b.1);
        recent.chain(self.under_way.map(micros)).max().unwrap_or(0)
    }
}

/// Conditions that prevent the store from accepting appends.
#[derive(Debug, Default)]
pub(crate) struct Health {
    pub(crate) poisoned: Option<String>,
    /// Why the last attempt to reserve a segment failed.
    pub(crate) no_space: Option<Arc<io::Error>>,
    /// Whether an entry has been rejected since.
    pub(crate) refused: bool,
}

impl Health {
    /// Clears the out-of-space state, and returns whether it was set.
    pub(crate) fn found_space(&mut self) -> bool {
        self.refused = false;
        self.no_space.take().is_some()
    }
}

pub(crate) struct Shared {
    pub(crate) options: StoreOptions,
    queue: Mutex<Queue>,
    /// Wakes the writer thread.
    wake: Condvar,
    /// Wakes the task that replaces the thread on a simulated disk.
    pub(crate) wake_task: Option<Notify>,
    /// One permit per KiB of `queue_bytes_max`.
    pub(crate) queue_room: Arc<Semaphore>,
    pub(crate) groups: RwLock<BTreeMap<GroupId, Arc<GroupLog>>>,
    pub(crate) budget: CacheBudget,
    pub(crate) counters: Counters,
    pub(crate) health: Mutex<Health>,
    pub(crate) sync_times: Mutex<SyncTimes>,
    /// The bytes of records that surely fit into the current segment or the spares.
    pub(crate) room: AtomicU64,
    /// Bytes of `room` reserved for entries that are passing through Raft.
    pub(crate) reserved: AtomicU64,
    /// The group of [`crate::Wal::keep_room_for`].
    pub(crate) essential: OnceLock<GroupId>,
    pub(crate) segments: AtomicU64,
    pub(crate) spares: AtomicU64,
    /// The locked file; dropped when the store is closed.
    pub(crate) lock: Mutex<Option<DiskLock>>,
}

impl Shared {
    pub(crate) fn new(options: StoreOptions, lock: DiskLock) -> Self {
        let permits = (options.queue_bytes_max / 1024).clamp(1, Semaphore::MAX_PERMITS);
        Self {
            queue: Mutex::default(),
            wake: Condvar::new(),
            wake_task: options.disk.simulated_pause().map(|_| Notify::new()),
            queue_room: Arc::new(Semaphore::new(permits)),
            groups: RwLock::default(),
            budget: CacheBudget { used: AtomicUsize::new(0), max: options.cache_bytes_max },
            counters: Counters::default(),
            health: Mutex::default(),
            sync_times: Mutex::default(),
            room: AtomicU64::new(0),
            reserved: AtomicU64::new(0),
            essential: OnceLock::new(),
            segments: AtomicU64::new(0),
            spares: AtomicU64::new(0),
            lock: Mutex::new(Some(lock)),
            options,
        }
    }

    /// Queues an operation, or fails it if the store is closed.
    pub(crate) fn submit(&self, op: Op) {
        let mut queue = self.queue.lock();
        if queue.closed {
            drop(queue);
            return op.fail(StoreError::Closed);
        }
        queue.closed = matches!(op, Op::Close { .. });
        queue.ops.push(op);
        drop(queue);
        match &self.wake_task {
            None => drop(self.wake.notify_one()),
            Some(task) => task.notify_one(),
        }
    }

    /// Waits for operations and takes all of them. Takes none if the deadline passes first.
    pub(crate) fn take(&self, deadline: Option<Instant>, into: &mut Vec<Op>) {
        let mut queue = self.queue.lock();
        while queue.ops.is_empty() {
            match deadline {
                None => self.wake.wait(&mut queue),
                Some(at) if self.wake.wait_until(&mut queue, at.into_std()).timed_out() => break,
                Some(_) => {}
            }
        }
        std::mem::swap(&mut queue.ops, into);
    }

    /// Takes the queued operations without waiting.
    pub(crate) fn take_now(&self, into: &mut Vec<Op>) {
        std::mem::swap(&mut self.queue.lock().ops, into);
    }

    /// Runs a fault point.
    pub(crate) fn hook(&self, point: &'static str) -> io::Result<()> {
        (self.options.fault_hook)(point)
    }
}

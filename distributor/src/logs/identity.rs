//! Row ids and arrival times, which keep identical events distinct and make a retry produce the same rows.
//!
//! Storage keeps one row per stream, timestamp, text and metadata. The rules of each protocol are in `docs/reference/writes.md`.

use std::{
    collections::VecDeque,
    fmt::Write,
    hash::{BuildHasher, RandomState},
    sync::Arc,
};

use foldhash::fast::RandomState as FastState;
use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// How long failed requests are remembered for a retry, and how many of them.
const RETRY_WINDOW_NS: i64 = 300_000_000_000;
const FAILED_MAX: usize = 4096;

/// How far arrival times may run ahead of a clock that was set back.
const AHEAD_MAX_NS: i64 = 1_000_000_000;

/// Hashes a list of strings. The result is the same in all processes.
pub(crate) fn hash_all(seed: u64, parts: impl IntoIterator<Item: AsRef<[u8]>>) -> u64 {
    parts.into_iter().fold(seed, |hash, part| xxh3_64_with_seed(part.as_ref(), hash))
}

pub(crate) fn random_id() -> u64 {
    RandomState::new().hash_one(0)
}

/// The clock has millisecond resolution. Continuing from the next unused nanosecond keeps lines in order.
pub(crate) fn arrival_time(next_ns: i64, now_ns: i64) -> i64 {
    if (0..AHEAD_MAX_NS).contains(&next_ns.saturating_sub(now_ns)) { next_ns } else { now_ns }
}

/// What identifies a row besides its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RowKey {
    /// Nothing: identical rows are deduplicated.
    Content,
    /// The hash of its request, and the number of identical rows before it in that request.
    Request(u64),
    /// The client's id, or a random one.
    Id(u64),
    /// The client's id for a row without a timestamp.
    UntimedId(u64),
}

/// The arrival of a request that has rows without a timestamp.
#[derive(Clone, Copy, Debug)]
struct Arrival {
    request: u64,
    time_ns: i64,
    id: u64,
    /// An identical request before this time is treated as a retry.
    retry_until_ns: i64,
}

/// The distributor's state for requests without timestamps.
#[derive(Debug, Default)]
pub(crate) struct Arrivals(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    next_ns: i64,
    /// Requests that failed and may be partly stored.
    failed: VecDeque<Arrival>,
}

impl Arrivals {
    /// Reuses the arrival of an identical failed request, or creates a new one.
    fn take(&self, request: u64, now_ns: i64) -> Arrival {
        let mut state = self.0.lock();
        state.failed.retain(|failed| failed.retry_until_ns > now_ns);
        let failed = state.failed.iter().position(|failed| failed.request == request);
        failed.and_then(|i| state.failed.remove(i)).unwrap_or_else(|| {
            let time_ns = arrival_time(state.next_ns, now_ns);
            state.next_ns = time_ns.saturating_add(1);
            Arrival { request, time_ns, id: random_id(), retry_until_ns: i64::MIN }
        })
    }
}

/// Assigns ids and missing timestamps to the rows of one request.
#[derive(Debug, Default)]
pub(crate) struct Identity {
    arrivals: Arc<Arrivals>,
    now_ns: i64,
    pub request: u64,
    arrival: Option<Arrival>,
    untimed_rows: i64,
    seen: HashSet<u64, FastState>,
    repeats: HashMap<u64, u32, FastState>,
    row_id: String,
}

impl Identity {
    pub(crate) fn new(arrivals: Arc<Arrivals>, now_ns: i64) -> Self {
        let mut identity = Self::default();
        identity.arrivals = arrivals;
        identity.now_ns = now_ns;
        identity
    }

    fn arrival(&mut self) -> Arrival {
        *self.arrival.get_or_insert_with(|| self.arrivals.take(self.request, self.now_ns))
    }

    /// A random id that is reused when a failed request is retried.
    pub(crate) fn arrival_id(&mut self) -> u64 {
        self.arrival().id
    }

    /// The timestamp and key of the next row, given the client's timestamp and id, if any.
    pub(crate) fn next(&mut self, timestamp_ns: Option<i64>, id: Option<u64>) -> (i64, RowKey) {
        if let Some(timestamp_ns) = timestamp_ns {
            return (timestamp_ns, id.map_or(RowKey::Request(self.request), RowKey::Id));
        }
        let arrival = self.arrival();
        let timestamp_ns = arrival.time_ns.saturating_add(self.untimed_rows);
        self.untimed_rows += 1;
        (timestamp_ns, id.map_or(RowKey::Id(arrival.id), RowKey::UntimedId))
    }

    /// Like [`Self::next`] without a timestamp and an id, where `request` must not identify the other rows.
    pub(crate) fn next_untimed(&mut self, request: u64) -> (i64, RowKey) {
        self.arrival.get_or_insert_with(|| self.arrivals.take(request, self.now_ns));
        self.next(None, None)
    }

    /// Whether every row had a timestamp.
    pub(crate) fn has_times(&self) -> bool {
        self.untimed_rows == 0
    }

    /// The row id to store. `content` hashes the row.
    pub(crate) fn stored(&mut self, key: RowKey, content: impl FnOnce() -> u64) -> Option<&str> {
        let (prefix, id, repeat) = match key {
            RowKey::Content => return None,
            RowKey::Request(id) => ("", id, self.repeat(content())),
            RowKey::Id(id) => ("", id, 0),
            RowKey::UntimedId(id) => ("@", id, 0),
        };
        self.row_id.clear();
        let _ = write!(self.row_id, "{prefix}{id:016x}");
        if repeat > 0 {
            let _ = write!(self.row_id, "-{repeat}");
        }
        Some(&self.row_id)
    }

    /// Counts the identical rows before this one.
    fn repeat(&mut self, content: u64) -> u32 {
        if self.seen.insert(content) {
            return 0;
        }
        let count = self.repeats.entry(content).or_default();
        *count += 1;
        *count
    }

    pub(crate) fn memory(&self) -> usize {
        self.seen.allocation_size() + self.repeats.allocation_size()
    }

    /// Frees the state that only decoding needs.
    pub(crate) fn decoded(&mut self) {
        (self.seen, self.repeats) = Default::default();
    }

    /// Marks that rows may be stored from this point on. If the request fails or is cancelled, the next identical one
    /// is its retry.
    pub(crate) fn sending(&mut self) {
        if let Some(arrival) = &mut self.arrival {
            arrival.retry_until_ns = self.now_ns.saturating_add(RETRY_WINDOW_NS);
        }
    }

    /// Marks success: the next identical request is not a retry.
    pub(crate) fn acknowledged(&mut self) {
        if let Some(arrival) = &mut self.arrival {
            arrival.retry_until_ns = i64::MIN;
        }
    }

    /// Marks that the client gets an error for some rows. Retries do not extend the window, because the error may be
    /// permanent.
    pub(crate) fn partly_rejected(&mut self) {
        if let Some(arrival) = &mut self.arrival {
            arrival.retry_until_ns = arrival.time_ns.saturating_add(RETRY_WINDOW_NS);
        }
    }
}

impl Drop for Identity {
    fn drop(&mut self) {
        let Some(arrival) = self.arrival else { return };
        let mut state = self.arrivals.0.lock();
        state.next_ns = state.next_ns.max(arrival.time_ns.saturating_add(self.untimed_rows));
        if arrival.retry_until_ns > self.now_ns {
            if state.failed.len() == FAILED_MAX {
                state.failed.pop_front();
            }
            state.failed.push_back(arrival);
        }
    }
}

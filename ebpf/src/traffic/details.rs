//! Decodes the marks and the arrival time of a transfer, and the records of `asyncio.h`.

use std::collections::HashMap;

use super::event::{ARRIVED, HEADER_BYTES, ID, KIND, MARKS, THREAD, TIME, word};

const KIND_READ: u8 = 0;
const KIND_WRITE: u8 = 1;
const KIND_TASK: u8 = 6;
const MARK_OPAQUE: u8 = 1;
const MARK_TASK: u8 = 4;
/// Decrypting alone takes a moment.
const WAIT_NS_MIN: u64 = 1_000_000;
const THREADS_MAX: usize = 4096;

/// What else is known about a transfer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Details {
    /// When the newest bytes of a server's read reached its socket, if they have waited. It may be two ticks of the kernel too late.
    /// The first request of a TLS connection has also waited for the server's part of the handshake, and a client's write of it for all.
    pub arrived_ns: Option<u64>,
    /// The connection is ignored, or no probe sees its plaintext. At most the header of a TLS record is captured, and calls that continue
    /// a turn are reported at most once in a millisecond, except for the start of a burst of requests.
    /// The first turn of TLS may be opaque although plaintext follows.
    pub is_opaque: bool,
    /// The task in which CPython writes or connects.
    pub task: Option<Task>,
}

/// A task of asyncio, or other work with a `contextvars.Context` of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Task {
    /// Its own id, then those of its ancestors, then zeros. An id is the time of birth. It is odd if that was not seen.
    pub ids: [u64; 8],
    /// The id and time of the server's read directly after which it or an ancestor was born.
    pub born_after: Option<(u64, u64)>,
}

/// The task of each thread's latest write.
#[derive(Default)]
pub(super) struct Tasks(HashMap<u64, Task>);

impl Tasks {
    /// `None` if the record is too short.
    pub fn decode(&mut self, record: &[u8]) -> Option<Details> {
        let header = record.get(..ARRIVED + 8)?;
        if header[KIND] == KIND_TASK {
            let words = record.get(HEADER_BYTES..HEADER_BYTES + 80)?;
            let [ids @ .., id, time_ns]: [u64; 10] = std::array::from_fn(|index| word(words, 8 * index));
            if self.0.len() >= THREADS_MAX {
                self.0.clear();
            }
            self.0.insert(word(header, ID), Task { ids, born_after: (id != 0).then_some((id, time_ns)) });
        }
        let (arrived_ns, marks) = (word(header, ARRIVED), header[MARKS]);
        let has_waited = (1..=word(header, TIME).saturating_sub(WAIT_NS_MIN)).contains(&arrived_ns);
        Some(Details {
            arrived_ns: (matches!(header[KIND], KIND_READ | KIND_WRITE) && has_waited).then_some(arrived_ns),
            is_opaque: marks & MARK_OPAQUE != 0,
            task: if marks & MARK_TASK != 0 { self.0.get(&word(header, THREAD)).copied() } else { None },
        })
    }
}

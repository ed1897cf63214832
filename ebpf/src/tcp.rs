//! The records of `tcp.c`: the TCP connections of observed processes, whatever they carry.

use std::{
    io::{BufRead, BufReader, ErrorKind, Read},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use aya::{
    maps::{MapData, RingBuf},
    programs::Iter,
};

use crate::{
    Error, Probes,
    probes::kernel_types,
    traffic::{Endpoints, at},
};

/// The reasons of [`Probes::drops`], in the order of `enum drop`.
pub const DROP_REASONS: [&str; 3] = ["tcp_filter_full", "tcp_ring_full", "tcp_map_full"];

const RECORD_BYTES: usize = 104;

/// A socket at one time. Times are on `CLOCK_MONOTONIC`, and totals count from the start of the connection.
#[derive(Clone, Copy, Debug)]
pub struct Record {
    /// Identifies the connection together with `since_ns`.
    pub socket: u64,
    /// When it began to connect, or else was first seen.
    pub since_ns: u64,
    pub time_ns: u64,
    /// The id of its [transfers](crate::traffic::Transfer), or 0 unless it was seen to connect.
    pub id: u64,
    pub pid: u32,
    pub endpoints: Endpoints,
    pub is_server: bool,
    pub state: State,
    /// Payload, without retransmissions.
    pub sent_bytes: u64,
    pub received_bytes: u64,
    /// Segments that this end has sent again.
    pub retransmissions: u64,
    /// The smoothed round-trip time, or 0 if it is unknown.
    pub rtt_ns: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Connecting,
    Open,
    /// It never opened. Without a failure, the client gave up.
    Failed(Option<Failure>),
    Closed(Option<Failure>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    Refused,
    TimedOut,
    Unreachable,
    /// By either end.
    Reset,
}

/// The probes of [`Sockets`], for the thread that maintains their filter.
#[derive(Clone)]
pub struct SharedProbes(Arc<Mutex<Probes>>);

impl SharedProbes {
    pub fn lock(&self) -> MutexGuard<'_, Probes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The reading end of the probes.
pub struct Sockets {
    pub probes: SharedProbes,
    ring: RingBuf<MapData>,
    /// Taken from the ring before it was due.
    next: Option<Record>,
}

impl Sockets {
    /// Attaches the programs of [`crate::tcp_object`]. They know older sockets from the first [`Self::scan`] on.
    pub fn attach(mut probes: Probes) -> Result<Self, Error> {
        let btf = kernel_types()?;
        let scan: &mut Iter = probes.program("tcp_scan")?;
        scan.load("task_file", &btf).map_err(Error::during("load the program tcp_scan"))?;
        probes.attach_raw_tracepoint("tcp_destroy", "tcp_destroy_sock")?;
        probes.attach_raw_tracepoint("tcp_state", "inet_sock_set_state")?;
        probes.attach_typed_tracepoints(&btf, &[("tcp_connect_exit", "sys_exit")])?;
        let ring = probes.take_map("records")?;
        Ok(Self { probes: SharedProbes(Arc::new(Mutex::new(probes))), ring, next: None })
    }

    /// The next socket that has opened, failed or closed by `now_ns`.
    pub fn next_change(&mut self, now_ns: u64) -> Option<Record> {
        if self.next.is_none() {
            self.next = self.ring.next()?.first_chunk().map(Record::decode);
        }
        self.next.take_if(|record| record.time_ns <= now_ns)
    }

    /// Visits the open and connecting sockets, once for each of their descriptors.
    pub fn scan(&self, mut visit: impl FnMut(Record)) -> Result<(), Error> {
        const ACTION: &str = "scan the TCP sockets";
        let link = {
            let mut probes = self.probes.lock();
            let scan: &mut Iter = probes.program("tcp_scan")?;
            scan.attach().and_then(|link| scan.take_link(link)).map_err(Error::during(ACTION))?
        };
        let mut output = BufReader::new(link.into_file().map_err(Error::during(ACTION))?);
        let mut record = [0; RECORD_BYTES];
        loop {
            match output.fill_buf() {
                Ok([]) => return Ok(()),
                // The kernel pauses after many files without output.
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                Err(error) => return Err(Error::during(ACTION)(error)),
                Ok(_) => output.read_exact(&mut record).map_err(Error::during(ACTION))?,
            }
            visit(Record::decode(&record));
        }
    }
}

impl Record {
    fn decode(bytes: &[u8; RECORD_BYTES]) -> Self {
        let [socket, time_ns, since_ns, inode, sent_bytes, received_bytes] =
            [0, 8, 16, 24, 40, 48].map(|offset| u64::from_ne_bytes(at(bytes, offset)));
        let [pid, retransmissions, rtt] = [32, 56, 60].map(|offset| u32::from_ne_bytes(at(bytes, offset)));
        let failure = match u16::from_ne_bytes(at(bytes, 36)).into() {
            0 => None,
            libc::ECONNREFUSED => Some(Failure::Refused),
            libc::ETIMEDOUT => Some(Failure::TimedOut),
            libc::ECONNRESET | libc::EPIPE | libc::ECONNABORTED => Some(Failure::Reset),
            _ => Some(Failure::Unreachable),
        };
        let [phase, is_server] = at(bytes, 38);
        Self {
            socket,
            since_ns,
            time_ns,
            id: inode * 2,
            pid,
            endpoints: Endpoints::decode(&bytes[64..], false),
            is_server: is_server != 0,
            state: match phase {
                0 => State::Connecting,
                1 => State::Open,
                2 => State::Failed(failure),
                _ => State::Closed(failure),
            },
            sent_bytes,
            received_bytes,
            retransmissions: retransmissions.into(),
            rtt_ns: u64::from(rtt) * 125,
        }
    }
}

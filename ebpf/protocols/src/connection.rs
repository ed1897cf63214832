//! One socket: detects its protocol, and feeds the parser.

use crate::{Request, Role};

/// What the observed process did with the bytes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Direction {
    Read,
    Write,
}

/// Whether a socket keeps message boundaries.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Transport {
    #[default]
    Stream,
    /// Each call of [`Connection::data`] is one datagram. An unconnected socket needs a `Connection` for each peer.
    Datagram,
}

/// What is known about a socket before its first bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Socket {
    pub transport: Transport,
    /// Who connected. If unknown, it follows from who sends requests.
    pub role: Option<Role>,
    /// Whether the first bytes fed are the first of the connection, or of its TLS session.
    pub is_from_start: bool,
    /// The server's port, or 0. Only a hint: protocols are detected by content.
    pub server_port: u16,
}

/// Collects the results of any number of connections. The caller drains it.
#[derive(Debug, Default)]
pub struct Output {
    pub requests: Vec<Request>,
    pub drops: Drops,
}

/// Counts what could not be traced.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Drops {
    /// Requests dropped because too many on their connection awaited a response.
    pub overflows: u64,
    /// Requests reported without a status, because their response was not captured.
    pub unknown_outcomes: u64,
    /// Times that a parser lost the message boundaries. Requests before the next boundary are missed.
    pub resyncs: u64,
}

/// The state of one socket. The plaintext of a TLS session is a connection of its own.
pub struct Connection {
    socket: Socket,
}

impl Connection {
    pub fn new(socket: Socket) -> Self {
        Self { socket }
    }

    /// Feeds `length` bytes, of which `captured` are the first. Call it once for each buffer of a vectored call, and with
    /// nothing captured for `sendfile`, `splice`, or lost events of a known length. Peeked bytes must not be fed.
    pub fn data(
        &mut self,
        _direction: Direction,
        _time_ns: u64,
        _captured: &[u8],
        _length: usize,
        _out: &mut Output,
    ) {
    }

    /// Reports that an unknown number of bytes was lost, in either direction.
    pub fn gap(&mut self, _out: &mut Output) {}

    /// Ends DNS queries that have had no response for five seconds. Call it every second or so.
    pub fn expire(&mut self, _now_ns: u64, _out: &mut Output) {}

    /// Ends the connection, and with it all open requests.
    pub fn close(self, _time_ns: u64, _out: &mut Output) {}

    /// Whether further bytes are of no use: they are encrypted, or of an unknown protocol.
    pub fn is_ignored(&self) -> bool {
        false
    }

    /// Whether no request is open.
    pub fn is_idle(&self) -> bool {
        true
    }

    /// The role, once it is known.
    pub fn role(&self) -> Option<Role> {
        self.socket.role
    }

    /// An estimate of the heap memory held, for a budget over all connections. Takes constant time.
    pub fn memory_bytes(&self) -> usize {
        0
    }
}

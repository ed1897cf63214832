//! Parses the bytes of a connection into requests. No I/O.
//!
//! A [`Connection`] is fed what one process reads from and writes to one socket, and yields a [`Request`] for each exchange.
//! A request never holds SQL literals, Redis keys or values, credentials, query strings, error messages or bodies.

mod connection;
mod limiter;
mod request;

pub use connection::{Connection, Direction, Drops, Output, Socket, Transport};
pub use limiter::Limiter;
pub use request::{Protocol, Request, Role, TraceParent, Value};

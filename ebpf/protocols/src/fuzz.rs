//! The entry point for fuzzing. It must return without a panic for any input.

use crate::{Connection, Direction, Limiter, Output, Socket, Transport, Value};

/// Separates the events in an input.
pub const SEPARATOR: u8 = 0xf5;

/// Feeds a connection. The first byte describes the socket. The first byte of each event is its kind: a read, a write, either
/// with bytes missing, a gap, or a long pause.
pub fn fuzz_connection(input: &[u8]) {
    let Some((socket, events)) = input.split_first() else { return };
    let transport = if socket & 1 == 0 { Transport::Stream } else { Transport::Datagram };
    let mut connection =
        Connection::new(Socket { transport, is_from_start: socket & 2 != 0, ..Socket::default() });
    let (mut out, mut limiter, mut now_ns) = (Output::default(), Limiter::default(), 0);
    for (kind, bytes) in events.split(|&byte| byte == SEPARATOR).filter_map(<[u8]>::split_first) {
        now_ns += if kind & 7 == 7 { 10_000_000_000 } else { 1 };
        let direction = if kind & 1 == 0 { Direction::Read } else { Direction::Write };
        match kind & 7 {
            6 => connection.gap(&mut out),
            7 => connection.expire(now_ns, &mut out),
            _ => connection.data(direction, now_ns, bytes, bytes.len() + usize::from(kind >> 3), &mut out),
        }
        assert!(connection.memory_bytes() < 32 << 20);
    }
    let ended = [None, None, Some(Direction::Read), Some(Direction::Write)][usize::from(socket >> 2 & 3)];
    connection.close(now_ns, ended, &mut out);
    for mut request in out.requests {
        limiter.apply(&mut request);
        assert!(request.start_ns <= request.end_ns && request.end_ns <= now_ns);
        assert!((1..1024).contains(&request.name().len()));
        request.attributes(|_, value| assert!(!matches!(value, Value::Text(text) if text.len() > 8192)));
    }
}

//! The entry point for fuzzing. It must return without a panic for any input.

use crate::{Connection, Direction, Limiter, Output, Patterns, Role, Socket, Transport, Turns, Value};

/// Separates the events in an input.
pub const SEPARATOR: u8 = 0xf5;

/// Feeds a connection. The first byte describes the socket. The first byte of each event is its kind: a read, a write, either
/// with bytes missing, a gap, a restart, or a long pause. It reaches every parser.
pub fn fuzz_connection(input: &[u8]) {
    let Some((socket, events)) = input.split_first() else { return };
    let transport = if socket & 1 == 0 { Transport::Stream } else { Transport::Datagram };
    let mut connection =
        Connection::new(Socket { transport, is_from_start: socket & 2 != 0, ..Socket::default() });
    let (mut out, mut limiter, mut now_ns) = (Output::default(), Limiter::default(), 0);
    let mut turns = Turns::default();
    for (kind, bytes) in events.split(|&byte| byte == SEPARATOR).filter_map(<[u8]>::split_first) {
        now_ns += if kind & 7 == 7 { 10_000_000_000 } else { 1 };
        let direction = if kind & 1 == 0 { Direction::Read } else { Direction::Write };
        match kind & 7 {
            6 if kind >> 3 > 0 => {
                let earlier = std::mem::replace(&mut connection, Connection::new(Socket::default()));
                earlier.save().into_iter().for_each(|saved| connection.restore(saved));
            }
            6 => {
                connection.gap(&mut out);
                turns.gap();
            }
            7 => connection.expire(now_ns, &mut out),
            _ => connection.data(direction, now_ns, bytes, bytes.len() + usize::from(kind >> 3), &mut out),
        }
        let sender = if direction == Direction::Read { Role::Client } else { Role::Server };
        let estimate = turns.data(sender, now_ns, now_ns, bytes.get(..5).unwrap_or_default(), bytes.len());
        assert!(estimate.is_none_or(|estimate| estimate.latency_ns <= Some(now_ns)));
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

/// The first line is a path, and the others are route patterns.
pub fn fuzz_patterns(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let mut lines = text.lines();
    let mut request = crate::Request::new(crate::Protocol::Http, Role::Server, 0);
    request.set_target(lines.next().unwrap_or("").as_bytes());
    if Patterns::new(lines).is_ok_and(|patterns| patterns.apply(&mut request)) {
        assert!(request.target.starts_with('/') && request.text == request.target);
    }
}

//! Frame headers (RFC 9113, section 4.1), and how to recognize them in the middle of a connection.

use super::hpack::Table;
use crate::parser::starts_with;

pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub(super) const HEADER_BYTES: usize = 9;
const LENGTH_BYTES: usize = 3;
/// The lower it is, the fewer bytes of a message can pass for trailers.
const FOUND_TRAILERS_BYTES_MAX: usize = 4 << 10;

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const PUSH_PROMISE: u8 = 5;
pub(super) const CONTINUATION: u8 = 9;

pub(super) const END_STREAM: u8 = 1;
pub(super) const END_HEADERS: u8 = 4;
pub(super) const PADDED: u8 = 8;
const PRIORITY: u8 = 0x20;

#[derive(Clone, Copy)]
pub(super) struct Frame {
    pub length: usize,
    pub kind: u8,
    pub flags: u8,
    pub stream: u32,
}

impl Frame {
    /// Returns the frame and the bytes after its header.
    pub fn parse(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (&[a, b, c, kind, flags, stream @ ..], rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        Some((Self { length, kind, flags, stream: u32::from_be_bytes(stream) }, rest))
    }

    pub fn has(self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// The part of a header block in the payload, which may be incomplete.
    pub fn fragment(self, payload: &[u8]) -> &[u8] {
        let is_padded = self.kind != CONTINUATION && self.has(PADDED);
        let padding = payload.first().filter(|_| is_padded).map_or(0, |&length| length.into());
        let fields = match self.kind {
            HEADERS if self.has(PRIORITY) => 5,
            PUSH_PROMISE => 4,
            _ => 0,
        };
        let end = self.length.saturating_sub(padding).min(payload.len());
        payload.get(usize::from(is_padded) + fields..end).unwrap_or_default()
    }

    /// Stricter than the protocol, which allows unknown types and flags. A continuation cannot be decoded by itself.
    fn is_plausible(self) -> bool {
        let (flags, is_valid) = match (self.kind, self.stream) {
            (_, 0x8000_0000..) => return false,
            (DATA, 1..) => (END_STREAM | PADDED, self.stream % 2 == 1 && self.length <= 1 << 20),
            (HEADERS, 1..) => {
                (END_STREAM | END_HEADERS | PADDED | PRIORITY, (1..=1 << 16).contains(&self.length))
            }
            (2, 1..) => (0, self.length == 5),
            (RST_STREAM, 1..) | (8, _) => (0, self.length == 4),
            (4, 0) => (1, self.length.is_multiple_of(6) && self.length < 256),
            (6, 0) => (1, self.length == 8),
            (7, 0) => (0, (8..4096).contains(&self.length)),
            _ => return false,
        };
        is_valid && self.flags & !flags == 0
    }
}

/// Whether the bytes are a sequence of frames.
pub(super) fn starts(mut bytes: &[u8]) -> Option<bool> {
    if starts_with(bytes, PREFACE)? {
        return Some(true);
    }
    Frame::parse(bytes)?;
    while let Some((frame, rest)) = Frame::parse(bytes) {
        if !frame.is_plausible() {
            return Some(false);
        }
        if frame.kind == HEADERS && !frame.has(END_HEADERS) {
            break;
        }
        bytes = rest.get(frame.length..).unwrap_or_default();
    }
    Some(true)
}

/// Where frames start with the trailers of an awaited stream.
pub(super) fn find_trailers(bytes: &[u8], is_awaited: impl Fn(u32) -> bool) -> Option<usize> {
    let fits = |(frame, _): (Frame, _)| frame.length <= FOUND_TRAILERS_BYTES_MAX && is_awaited(frame.stream);
    memchr::memmem::find_iter(bytes.get(LENGTH_BYTES..)?, &[HEADERS, END_STREAM | END_HEADERS])
        .find(|&start| Frame::parse(&bytes[start..]).is_some_and(fits))
        .filter(|&start| starts(&bytes[start..]) == Some(true))
}

/// Whether the bytes are frames that start with a ping, a window update or a whole gRPC message.
pub(crate) fn is_upkeep(bytes: &[u8]) -> bool {
    Frame::parse(bytes).is_some_and(|(frame, rest)| match (frame.kind, rest) {
        (DATA, &[0 | 1, a, b, c, d, ..]) => u32::from_be_bytes([a, b, c, d]) as usize + 5 == frame.length,
        (kind, _) => matches!(kind, 6 | 8),
    }) && starts(bytes) == Some(true)
}

/// Recognizes the preface, or frames that include the headers of a request.
pub(crate) fn detect(mut bytes: &[u8]) -> Option<bool> {
    if starts_with(bytes, PREFACE)? {
        return Some(true);
    }
    loop {
        let (frame, rest) = Frame::parse(bytes)?;
        if !frame.is_plausible() {
            return Some(false);
        }
        if frame.kind == HEADERS {
            let headers = Table::default().decode(frame.fragment(rest), None);
            let is_request = frame.stream % 2 == 1 && (headers.method.is_some() || headers.path.is_some());
            return (is_request || rest.len() >= frame.length).then_some(is_request);
        }
        match rest.get(frame.length..) {
            Some(next @ [_, ..]) => bytes = next,
            _ => return Some(false),
        }
    }
}

//! FastCGI, as between nginx and PHP-FPM. A request is described as the HTTP request that it carries.

use std::{collections::VecDeque, mem};

use crate::{
    Protocol, Request, TraceParent, http1,
    parser::{Context, Ending, Parser, REQUEST_BYTES, Requests, Side, Step, decimal, prefix},
    reader::Reader,
    request::{Evidence, OTHER, UserAgent, hash_of},
    streaming::{Pacing, is_stream_type},
};

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 8;
const BEGIN_REQUEST: u8 = 1;
const END_REQUEST: u8 = 3;
const PARAMS: u8 = 4;
const STDOUT: u8 = 6;
const KIND_MAX: u8 = 11;
/// Of a record, and of a parameter or a header line that spans records.
const READ_BYTES: usize = 16 << 10;
/// Of the requests on one connection. Hardly any server takes more than one.
const OPEN_MAX: usize = 64;

/// Recognizes the record that begins a request.
pub(crate) fn detect(bytes: &[u8]) -> Option<bool> {
    if !matches!(bytes, [VERSION] | [VERSION, BEGIN_REQUEST, ..]) {
        return Some(false);
    }
    // The length is 8, and there are three roles.
    Some(matches!(bytes.get(4..10)?, [0, 8, _, 0, 0, 1..=3]))
}

struct Call {
    id: u16,
    request: Request,
    /// The incomplete parameter, and header line. `None` once no more of them are read.
    heads: [Option<Vec<u8>>; 2],
    has_location: bool,
    pacing: Pacing,
}

impl Call {
    /// `content` is the start of a record's `length` bytes.
    fn head(&mut self, side: Side, content: &[u8], length: usize) {
        let Some(mut head) = self.heads[side].take() else { return };
        head.extend_from_slice(content);
        let rest = if side == Side::Request { Some(self.parameters(&head)) } else { self.headers(&head) };
        self.heads[side] =
            rest.filter(|rest| content.len() == length && rest.len() < READ_BYTES).map(Vec::from);
    }

    /// Returns what is incomplete.
    fn parameters<'a>(&mut self, mut bytes: &'a [u8]) -> &'a [u8] {
        let request = &mut self.request;
        while let Some((name, value, rest)) = parameter(bytes) {
            match name {
                b"REQUEST_METHOD" => request.operation = http1::method(value).into(),
                b"REQUEST_URI" => request.set_target(value),
                b"SCRIPT_NAME" if request.target.is_empty() => request.set_target(value),
                b"HTTP_TRACEPARENT" => request.parent = TraceParent::parse(value),
                b"HTTP_USER_AGENT" => request.agent = UserAgent::of(value),
                b"HTTP_X_REQUEST_ID" => request.id = hash_of(value),
                _ => {}
            }
            bytes = rest;
        }
        bytes
    }

    /// Reads the headers of a CGI response (RFC 3875). Returns what is incomplete, or `None` at their end.
    fn headers<'a>(&mut self, mut bytes: &'a [u8]) -> Option<&'a [u8]> {
        while let Some(end) = memchr::memchr(b'\n', bytes) {
            let line = bytes[..end].trim_ascii_end();
            if line.is_empty() {
                if self.request.status.is_empty() {
                    self.request.set_http_status(if self.has_location { 302 } else { 200 });
                }
                return None;
            }
            if let Some(status) = http1::header_value(line, b"status:") {
                let code = decimal(status.get(..3)?).filter(|code| (100..600).contains(code))?;
                self.request.set_http_status(code as u16);
            } else if http1::header_value(line, b"content-type:").is_some_and(is_stream_type) {
                self.pacing.mark_stream(&mut self.request);
            }
            self.has_location |= http1::header_value(line, b"location:").is_some();
            bytes = &bytes[end + 1..];
        }
        Some(bytes)
    }

    fn end(mut self, content: &[u8]) -> Request {
        // The protocol's status follows the application's exit code.
        if content.get(4).is_some_and(|&status| status != 0) {
            self.request.error = "request_rejected".into();
        } else if self.request.status.is_empty() {
            match self.heads[Side::Response] {
                Some(_) => self.request.error = "invalid_response".into(),
                None => self.request.evidence = Evidence::Unknown,
            }
        }
        self.request
    }
}

/// A name, its value, and the bytes after them.
fn parameter(bytes: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let mut reader = Reader(bytes);
    let mut length = || match reader.0.first()? {
        ..0x80 => reader.u8().map(usize::from),
        _ => reader.u32().map(|length| (length & 0x7fff_ffff) as usize),
    };
    let (name, value) = (length()?, length()?);
    Some((reader.take(name)?, reader.take(value)?, reader.0))
}

#[derive(Default)]
pub(crate) struct FastCgi {
    open: VecDeque<Call>,
}

impl Parser for FastCgi {
    fn starts(&self, side: Side, bytes: &[u8]) -> Option<bool> {
        match side {
            Side::Request => detect(bytes),
            Side::Response => {
                Some(matches!(bytes.get(..HEADER_BYTES)?, [VERSION, END_REQUEST..=KIND_MAX, .., 0]))
            }
        }
    }

    fn step(&mut self, side: Side, bytes: &[u8], is_cut: bool, cx: &mut Context<'_>) -> Step {
        let Some((header, rest)) = bytes.split_first_chunk::<HEADER_BYTES>() else { return Step::More };
        let &[VERSION, kind @ 1..=KIND_MAX, id_high, id_low, high, low, padding, _] = header else {
            return Step::Invalid;
        };
        let (id, length) =
            (u16::from_be_bytes([id_high, id_low]), usize::from(u16::from_be_bytes([high, low])));
        let index = self.open.iter().position(|call| call.id == id);
        let is_head =
            matches!(kind, PARAMS | STDOUT) && index.is_some_and(|at| self.open[at].heads[side].is_some());
        // A client may close once it has the headers, so they cannot wait for the rest of their record.
        let has_headers = is_head && kind == STDOUT && memchr::memmem::find(rest, b"\r\n\r\n").is_some();
        let needed = if is_head || kind == END_REQUEST { length.min(READ_BYTES) } else { 0 };
        let Some(content) = prefix(rest, needed, is_cut || has_headers) else { return Step::More };
        match (side, kind, index) {
            (Side::Request, BEGIN_REQUEST, _) => {
                let replaced = index.or((self.open.len() >= OPEN_MAX).then_some(0));
                if let Some(call) = replaced.and_then(|index| self.open.remove(index)) {
                    cx.abandon(call.request, Ending::Lost);
                }
                self.open.push_back(Call {
                    id,
                    request: cx.begin(Protocol::FastCgi, OTHER),
                    heads: [Some(Vec::new()), Some(Vec::new())],
                    has_location: false,
                    pacing: Pacing::default(),
                });
            }
            (Side::Request, PARAMS, Some(index)) => self.open[index].head(side, content, length),
            (Side::Response, STDOUT, Some(index)) => {
                let call = &mut self.open[index];
                call.pacing.started_ns.get_or_insert(cx.start_ns);
                call.pacing.piece(&mut call.request, length as u64, cx.start_ns);
                call.head(side, content, length);
            }
            (Side::Response, END_REQUEST, Some(index)) => {
                if let Some(call) = self.open.remove(index) {
                    cx.finish(call.end(content));
                }
            }
            _ => {}
        }
        Step::Consumed((HEADER_BYTES + length + usize::from(padding)) as u64)
    }

    fn lose(&mut self, side: Side, _: u64) {
        self.open.iter_mut().for_each(|call| call.heads[side] = None);
    }

    fn abandon(&mut self, ending: Ending, cx: &mut Context<'_>) {
        mem::take(&mut self.open).into_iter().for_each(|call| cx.abandon(call.request, ending));
    }

    /// Clients use the same id for each request.
    fn is_ordered(&self) -> bool {
        true
    }

    fn requests(&self) -> Requests<'_> {
        Box::new(self.open.iter().rev().map(|call| &call.request))
    }

    fn open(&self) -> usize {
        self.open.len()
    }

    fn memory_bytes(&self) -> usize {
        let heads: usize = self.open.iter().flat_map(|call| &call.heads).flatten().map(Vec::capacity).sum();
        self.open.capacity() * REQUEST_BYTES + heads
    }
}

//! HTTP/2 (RFC 9113) and gRPC. A stream is one request, and ends with the server's last frame or a reset.

mod exchange;
mod frame;
mod hpack;
mod huffman;
mod inference;

use std::{collections::BTreeMap, mem};

use exchange::{Exchange, GRPC_PREFIX_BYTES};
use frame::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, Frame, HEADER_BYTES, HEADERS, PREFACE, PUSH_PROMISE,
    RST_STREAM,
};
pub(crate) use frame::{detect, is_upkeep};
use hpack::{Headers, Table};
use smol_str::SmolStr;

use crate::{
    Protocol, Request,
    connection::SILENCE_NS,
    parser::{Context, Ending, Parser, REQUEST_BYTES, Requests, Side, Step, prefix, starts_with},
    reader::Reader,
    request::OTHER,
    saved::Knowledge,
};

const BLOCK_BYTES_MAX: usize = 64 << 10;

/// A header block that continues in the next frame.
struct Block {
    first: Frame,
    start_ns: u64,
    bytes: Vec<u8>,
    is_whole: bool,
}

#[derive(Default)]
pub(crate) struct Http2 {
    tables: [Table; 2],
    blocks: [Option<Block>; 2],
    exchanges: BTreeMap<u32, Exchange>,
    /// Ids only grow, so a lower one that is not open has ended, or began before the connection was joined.
    last_stream: u32,
    has_lost_requests: bool,
    /// The last stream when one was reset. Headers for that one may come until a later stream has its own.
    unsettled: Option<u32>,
    /// No stream can be open that is not among `exchanges`.
    knows_all_streams: bool,
    /// The stream that must come first for restored tables to be valid.
    resumes_at: Option<u32>,
    /// The only open call when a part of its messages was lost. If its trailers come next, no headers were lost.
    lone_call: Option<u32>,
}

impl Http2 {
    /// The response to a request that upgraded the connection arrives on stream 1.
    pub fn upgraded(request: Option<Request>) -> Self {
        let first =
            request.map(|request| (1, Exchange::new(Request { status: SmolStr::default(), ..request })));
        Self { exchanges: first.into_iter().collect(), last_stream: 1, ..Self::default() }
    }

    fn header_frame(&mut self, side: Side, frame: Frame, payload: &[u8], cx: &mut Context<'_>) -> Option<()> {
        let (fragment, is_whole) = (frame.fragment(payload), payload.len() == frame.length);
        if frame.kind != CONTINUATION && frame.has(END_HEADERS) {
            self.block(side, frame, fragment, is_whole, cx);
            return Some(());
        }
        let mut block = match frame.kind {
            CONTINUATION => self.blocks[side].take()?,
            _ => Block { first: frame, start_ns: cx.start_ns, bytes: Vec::new(), is_whole: true },
        };
        if block.is_whole {
            block.bytes.extend_from_slice(fragment);
        }
        block.is_whole &= is_whole && block.bytes.len() < BLOCK_BYTES_MAX;
        if frame.has(END_HEADERS) {
            cx.start_ns = block.start_ns;
            self.block(side, block.first, &block.bytes, block.is_whole, cx);
        } else {
            self.blocks[side] = Some(block);
        }
        Some(())
    }

    fn block(&mut self, side: Side, frame: Frame, block: &[u8], is_whole: bool, cx: &mut Context<'_>) {
        if self.resumes_at.take().is_some_and(|stream| (side, frame.stream) != (Side::Request, stream)) {
            self.tables.iter_mut().for_each(Table::doubt);
            self.knows_all_streams = false;
        }
        if let Some(stream) = self.lone_call.take()
            && !(self.knows_all_streams && (side, frame.stream) == (Side::Response, stream))
        {
            self.tables[Side::Response].doubt();
            self.knows_all_streams = false;
        }
        let is_first = match side {
            Side::Request => frame.stream > self.last_stream,
            Side::Response => {
                self.exchanges.get(&frame.stream).is_some_and(|call| !call.has_response() && !call.has_loss)
            }
        };
        if is_first && is_whole {
            self.tables[side].recover(block);
        }
        let call = self.exchanges.get(&frame.stream).filter(|exchange| exchange.is_grpc != Some(false));
        // Without a message, `grpc-status` follows `:status` and `content-type`.
        let status_position = call.map(|exchange| if exchange.has_response() { 0 } else { 2 });
        let is_last = side == Side::Response && frame.kind == HEADERS && frame.has(END_STREAM);
        let headers = self.tables[side].decode(block, status_position.filter(|_| is_last));
        if !is_whole {
            self.tables[side].doubt();
        }
        if frame.kind != HEADERS || frame.stream.is_multiple_of(2) {
            return;
        }
        if frame.stream > self.last_stream && (side == Side::Request || self.has_lost_requests) {
            let mut exchange = Exchange::new(cx.begin(Protocol::Http, headers.method.unwrap_or(OTHER)));
            match side {
                Side::Request => exchange.request_headers(frame.stream, &headers),
                Side::Response => exchange.has_loss = true,
            }
            self.last_stream = frame.stream;
            self.exchanges.insert(frame.stream, exchange);
        }
        if side == Side::Response {
            self.response_headers(frame, &headers, cx);
        }
    }

    fn response_headers(&mut self, frame: Frame, headers: &Headers, cx: &mut Context<'_>) {
        let Some(exchange) = self.exchanges.get_mut(&frame.stream) else { return };
        if headers.status.is_some_and(|status| status < 200) {
            return;
        }
        self.unsettled.take_if(|stream| *stream < frame.stream);
        exchange.response_headers(frame, headers, &mut self.tables[Side::Response].inference, cx.start_ns);
        self.response_frame(frame, cx);
    }

    fn response_frame(&mut self, frame: Frame, cx: &mut Context<'_>) {
        if !frame.has(END_STREAM) {
            self.exchanges.entry(frame.stream).and_modify(|exchange| exchange.lost_ns = None);
        } else if let Some(exchange) = self.exchanges.remove(&frame.stream) {
            cx.finish(exchange.into_request(cx.now_ns));
        }
    }

    fn data(&mut self, side: Side, frame: Frame, start: &[u8], cx: &mut Context<'_>) {
        let Some(exchange) = self.exchanges.get_mut(&frame.stream) else { return };
        exchange.data(side, frame, start, cx.now_ns);
        if side == Side::Response {
            self.response_frame(frame, cx);
        }
    }

    fn reset(&mut self, side: Side, frame: Frame, code: Option<u32>, cx: &mut Context<'_>) {
        let Some(exchange) = self.exchanges.remove(&frame.stream) else { return };
        self.unsettled = Some(self.last_stream);
        cx.finish(exchange.reset(side, code, cx.now_ns));
    }
}

impl Parser for Http2 {
    fn starts(&self, _: Side, bytes: &[u8]) -> Option<bool> {
        frame::starts(bytes)
    }

    fn find(&self, side: Side, bytes: &[u8]) -> Option<usize> {
        let is_awaited = |stream| self.exchanges.get(&stream).is_some_and(|call| call.is_grpc == Some(true));
        (side == Side::Response).then(|| frame::find_trailers(bytes, is_awaited))?
    }

    fn step(&mut self, side: Side, bytes: &[u8], is_cut: bool, cx: &mut Context<'_>) -> Step {
        match starts_with(bytes, PREFACE) {
            Some(true) => {
                self.knows_all_streams = true;
                return Step::Consumed(PREFACE.len() as u64);
            }
            Some(false) => {}
            None => return Step::More,
        }
        let Some((frame, rest)) = Frame::parse(bytes) else { return Step::More };
        let needed = match frame.kind {
            HEADERS | PUSH_PROMISE | CONTINUATION => frame.length,
            DATA | RST_STREAM => frame.length.min(GRPC_PREFIX_BYTES),
            _ => 0,
        };
        let Some(payload) = prefix(rest, needed, is_cut) else { return Step::More };
        match (frame.kind, side) {
            (HEADERS | PUSH_PROMISE | CONTINUATION, _) => {
                if self.header_frame(side, frame, payload, cx).is_none() {
                    return Step::Invalid;
                }
            }
            (DATA, _) => self.data(side, frame, payload, cx),
            (RST_STREAM, _) => self.reset(side, frame, Reader(payload).u32(), cx),
            (..=0x10, _) => {}
            // Extensions are small. Anything else is not a frame.
            _ if frame.length < 1024 => {}
            _ => return Step::Invalid,
        }
        Step::Consumed((HEADER_BYTES + frame.length) as u64)
    }

    fn lose(&mut self, side: Side, now_ns: u64) {
        let is_between_blocks = self.blocks[side].take().is_none();
        let is_alone = self.knows_all_streams && self.exchanges.len() == 1 && self.unsettled.is_none();
        if let Some((&stream, call)) = self.exchanges.first_key_value()
            && (side == Side::Response && is_between_blocks && is_alone)
            && (call.is_grpc == Some(true) && call.has_response())
        {
            self.lone_call = Some(stream);
        } else {
            self.tables[side].doubt();
            self.knows_all_streams = false;
        }
        match side {
            Side::Request => self.has_lost_requests = true,
            Side::Response => {
                for exchange in self.exchanges.values_mut() {
                    exchange.lost_ns = Some(now_ns);
                    exchange.has_loss = true;
                }
            }
        }
    }

    fn abandon(&mut self, ending: Ending, cx: &mut Context<'_>) {
        self.knows_all_streams = false;
        for exchange in mem::take(&mut self.exchanges).into_values() {
            let ending = if exchange.lost_ns.is_some() { Ending::Lost } else { ending };
            cx.abandon(exchange.into_request(cx.now_ns), ending);
        }
    }

    fn expire(&mut self, cx: &mut Context<'_>) {
        let now_ns = cx.now_ns;
        let is_over = |_: &u32, exchange: &mut Exchange| {
            exchange.lost_ns.is_some_and(|lost_ns| now_ns.saturating_sub(lost_ns) >= SILENCE_NS)
        };
        for (_, exchange) in self.exchanges.extract_if(.., is_over) {
            cx.response_ns = exchange.lost_ns.unwrap_or(now_ns);
            cx.abandon(exchange.into_request(cx.response_ns), Ending::Lost);
        }
    }

    fn save(&self) -> Option<Knowledge> {
        // An open stream may add to the server's table unseen. Clients send no trailers in gRPC, and hardly any in HTTP.
        let is_settled = self.knows_all_streams
            && self.exchanges.is_empty()
            && self.unsettled.or(self.lone_call).is_none();
        let is_current = self.resumes_at.is_none() && self.blocks.iter().all(Option::is_none);
        Some(Knowledge::Http2 {
            next_stream: self.last_stream.checked_add(2).filter(|_| is_current),
            is_settled,
            tables: self.tables.each_ref().map(Table::save),
        })
    }

    fn restore(&mut self, knowledge: Knowledge) {
        let Knowledge::Http2 { next_stream, is_settled, tables } = knowledge else { return };
        self.resumes_at = next_stream;
        self.knows_all_streams = is_settled && next_stream.is_some();
        self.tables = tables.map(Table::restore);
        if next_stream.is_none() {
            self.tables[Side::Request].doubt();
        }
        if !self.knows_all_streams {
            self.tables[Side::Response].doubt();
        }
    }

    fn is_ordered(&self) -> bool {
        false
    }

    fn requests(&self) -> Requests<'_> {
        Box::new(self.exchanges.values().rev().map(|exchange| &exchange.request))
    }

    fn open(&self) -> usize {
        self.exchanges.len()
    }

    fn memory_bytes(&self) -> usize {
        let tables: usize = self.tables.iter().map(Table::memory_bytes).sum();
        let blocks: usize = self.blocks.iter().flatten().map(|block| block.bytes.capacity()).sum();
        tables + blocks + (self.exchanges.len() + 8) * REQUEST_BYTES.max(size_of::<Exchange>())
    }
}

//! One side of a connection: joins split units, skips bodies, and finds the next message after a loss.

use std::mem;

use crate::{
    Request,
    parser::{Context, Ending, MARK_BYTES, Next, Parser, Side, Step},
    request::OTHER,
};

/// A parser sees this much of one unit at most. An HTTP/2 frame of the default size fits.
const UNIT_BYTES_MAX: usize = 32 << 10;
/// This much must suffice to recognize the start of a message.
const SEEK_BYTES_MAX: usize = 8 << 10;

/// Captured bytes, and how many that were not captured follow them.
#[derive(Clone, Copy)]
pub(crate) struct Chunk<'a> {
    pub bytes: &'a [u8],
    pub missing: u64,
    /// The offset after the captured bytes.
    pub end: u64,
    pub time_ns: u64,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum Position {
    /// The next chunk may start a message.
    #[default]
    Seeking,
    Known,
    Lost,
}

#[derive(Default)]
pub(crate) struct Stream {
    pub position: Position,
    /// The start of an incomplete unit, first seen at `start_ns`.
    buffer: Vec<u8>,
    start_ns: u64,
    /// The last bytes in which the parser found no message.
    searched: Vec<u8>,
    /// The rest of a parsed unit, and the request that ends with it.
    skip: u64,
    held: Option<Box<Request>>,
}

impl Stream {
    pub fn is_idle(&self) -> bool {
        self.held.is_none()
    }

    /// Whether the parser has seen all that was fed.
    pub fn is_between_units(&self) -> bool {
        self.position == Position::Known && self.buffer.is_empty()
    }

    pub fn memory_bytes(&self) -> usize {
        self.buffer.capacity()
    }

    /// Tests whether a message starts with the chunk, or with earlier ones that were too short to tell. Then the position
    /// is known, and the chunk is still to be fed.
    pub fn seek(&mut self, chunk: Chunk<'_>, mut starts: impl FnMut(&[u8]) -> Option<bool>) -> Option<bool> {
        let mut test = |bytes: &[u8]| {
            let verdict = if bytes.is_empty() { None } else { starts(bytes) };
            verdict.or((chunk.missing > 0 || bytes.len() >= SEEK_BYTES_MAX).then_some(false))
        };
        let (earlier, mut verdict) = (self.buffer.len(), Some(false));
        if earlier > 0 {
            self.buffer.extend_from_slice(chunk.bytes);
            verdict = test(&self.buffer);
        }
        match verdict {
            Some(true) => self.buffer.truncate(earlier),
            Some(false) => {
                verdict = test(chunk.bytes);
                self.buffer = if verdict.is_none() { chunk.bytes.to_vec() } else { Vec::new() };
                self.start_ns = chunk.time_ns;
            }
            None => {}
        }
        if verdict == Some(true) {
            self.position = Position::Known;
        }
        verdict
    }

    pub fn feed(
        &mut self,
        parser: &mut Box<dyn Parser>,
        side: Side,
        mut chunk: Chunk<'_>,
        cx: &mut Context<'_>,
    ) {
        if self.position == Position::Seeking {
            chunk.bytes = &chunk.bytes[self.search(&mut **parser, side, chunk, cx.now_ns)..];
        }
        if self.position != Position::Known {
            return;
        }
        let bytes = &chunk.bytes[self.pass(chunk.bytes.len() as u64, cx) as usize..];
        let is_valid = if self.buffer.is_empty() {
            self.start_ns = chunk.time_ns;
            self.parse(parser, side, bytes, chunk, cx).map(|used| self.buffer = bytes[used..].to_vec())
        } else {
            let mut buffer = mem::take(&mut self.buffer);
            buffer.extend_from_slice(bytes);
            self.parse(parser, side, &buffer, chunk, cx)
                .map(|used| self.buffer = if used == 0 { buffer } else { buffer[used..].to_vec() })
        };
        if is_valid.is_none() || self.pass(chunk.missing, cx) < chunk.missing {
            self.lose(&mut **parser, side, cx);
        }
    }

    /// Looks for a message that starts just before the chunk, with it, or inside it. Returns how much of the chunk precedes that.
    fn search(&mut self, parser: &mut dyn Parser, side: Side, chunk: Chunk<'_>, now_ns: u64) -> usize {
        let (earlier, edge) = (self.searched.len(), chunk.bytes.len().min(MARK_BYTES - 1));
        let known =
            |buffer| Self { position: Position::Known, buffer, start_ns: chunk.time_ns, ..Self::default() };
        // This comes first, because the rest of a split header may look like another.
        if earlier > 0
            && let Some(start) = parser.find(side, &[&self.searched, &chunk.bytes[..edge]].concat())
        {
            *self = known(self.searched.split_off(start));
            return 0;
        }
        match self.seek(chunk, |bytes| parser.starts(side, bytes)) {
            Some(true) => return 0,
            Some(false) => {
                self.position = Position::Lost;
                parser.lose(side, now_ns);
            }
            None => {}
        }
        if let Some(start) = parser.find(side, chunk.bytes) {
            *self = known(Vec::new());
            return start;
        }
        self.searched.extend_from_slice(&chunk.bytes[chunk.bytes.len() - edge..]);
        let kept = if chunk.missing == 0 { MARK_BYTES - 1 } else { 0 };
        self.searched.drain(..self.searched.len().saturating_sub(kept));
        0
    }

    /// Parses whole units of bytes that end with the chunk. Returns the number of bytes used, or `None` if the position is lost.
    fn parse(
        &mut self,
        parser: &mut Box<dyn Parser>,
        side: Side,
        bytes: &[u8],
        chunk: Chunk<'_>,
        cx: &mut Context<'_>,
    ) -> Option<usize> {
        let mut rest = bytes;
        while !rest.is_empty() {
            let is_cut = chunk.missing > 0 || rest.len() >= UNIT_BYTES_MAX;
            let finished = cx.out.requests.len();
            cx.start_ns = self.start_ns;
            cx.offset = (side == Side::Request).then(|| chunk.end - rest.len() as u64);
            let length = match parser.step(side, &rest[..rest.len().min(UNIT_BYTES_MAX)], is_cut, cx) {
                Step::Consumed(length) => length,
                Step::More if !is_cut => break,
                Step::More | Step::Invalid => return None,
            };
            self.start_ns = cx.now_ns;
            match cx.next.take() {
                Some(Next::Parser(next)) => *parser = next,
                Some(Next::Ignore) => {
                    cx.ignore();
                    return Some(bytes.len());
                }
                None => {}
            }
            self.skip = length.saturating_sub(rest.len() as u64);
            rest = &rest[(length - self.skip) as usize..];
            if self.skip > 0 && cx.out.requests.len() > finished {
                self.held = cx.out.requests.pop().map(Box::new);
            }
        }
        Some(bytes.len() - rest.len())
    }

    /// Skips up to `length` bytes of the current unit, and returns how many.
    fn pass(&mut self, length: u64, cx: &mut Context<'_>) -> u64 {
        let passed = self.skip.min(length);
        self.skip -= passed;
        if let Some(request) = &mut self.held {
            request.end_ns = request.end_ns.max(cx.now_ns);
        }
        if self.skip == 0 {
            self.release(cx);
        }
        passed
    }

    /// Reports the request that waits for the end of its last unit.
    pub fn release(&mut self, cx: &mut Context<'_>) {
        cx.out.requests.extend(self.held.take().map(|request| *request));
    }

    /// Fails the request whose last unit was cut off.
    pub fn cut(&mut self, cx: &mut Context<'_>) {
        // A unit without a length ends with the connection. An unknown method may be `HEAD`, which gets a length but no body.
        let has_length = self.skip < u64::MAX / 2;
        if let Some(request) = self.held.take_if(|request| has_length && request.operation != OTHER) {
            cx.abandon(*request, Ending::Cut);
        }
    }

    pub fn lose(&mut self, parser: &mut dyn Parser, side: Side, cx: &mut Context<'_>) {
        self.release(cx);
        cx.out.drops.resyncs += u64::from(self.position == Position::Known);
        *self = Self { position: Position::Lost, ..Self::default() };
        parser.lose(side, cx.now_ns);
    }
}

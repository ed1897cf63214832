//! What a protocol implements, and how it reports requests.

use std::ops::{Index, IndexMut};

use smol_str::SmolStr;

use crate::{
    Output, Protocol, Request, Role,
    request::{Evidence, Exemption},
    saved::Knowledge,
};

/// The memory of an open request, with room for its strings.
pub(crate) const REQUEST_BYTES: usize = 512;
/// The header of an HTTP/2 frame fits.
pub(crate) const MARK_BYTES: usize = 9;

/// One of a connection's two byte streams.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Side {
    Request,
    Response,
}

impl<T> Index<Side> for [T; 2] {
    type Output = T;

    fn index(&self, side: Side) -> &T {
        &self[side as usize]
    }
}

impl<T> IndexMut<Side> for [T; 2] {
    fn index_mut(&mut self, side: Side) -> &mut T {
        &mut self[side as usize]
    }
}

/// The outcome of parsing the start of some bytes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Step {
    /// The unit has this length, at least 1. What has not arrived yet is skipped.
    Consumed(u64),
    /// Call again with more bytes. The parser's state is unchanged.
    More,
    Invalid,
}

/// Why open requests will get no response.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Ending {
    Lost,
    Closed,
    /// The server closed first, and nothing that it sent was missed.
    Cut,
}

/// A change of protocol.
pub(crate) enum Next {
    Ignore,
    Parser(Box<dyn Parser>),
}

pub(crate) type Requests<'a> = Box<dyn Iterator<Item = &'a Request> + 'a>;

/// The state of one protocol on one connection.
pub(crate) trait Parser: Send {
    /// Whether a message starts at the first byte, or `None` if more bytes are needed to tell.
    fn starts(&self, side: Side, bytes: &[u8]) -> Option<bool>;

    /// Where an awaited message starts among bytes that follow a loss. It must be known by its first [`MARK_BYTES`].
    fn find(&self, _side: Side, _bytes: &[u8]) -> Option<usize> {
        None
    }

    /// Parses one unit, such as a line or a frame. `bytes` is not empty. If `is_cut`, no more of it will be seen.
    /// A request that this step finishes ends when the whole unit has passed.
    fn step(&mut self, side: Side, bytes: &[u8], is_cut: bool, cx: &mut Context<'_>) -> Step;

    /// Bytes of this side were lost. The next step is at the start of a message.
    fn lose(&mut self, _side: Side, _now_ns: u64) {}

    /// Reports all open requests.
    fn abandon(&mut self, ending: Ending, cx: &mut Context<'_>);

    fn expire(&mut self, _cx: &mut Context<'_>) {}

    /// Whether responses are matched by their order, not by an id.
    fn is_ordered(&self) -> bool;

    /// Whether it has given up because the requests are compressed.
    fn is_compressed(&self) -> bool {
        false
    }

    fn save(&self) -> Option<Knowledge> {
        None
    }

    /// Called before the first step.
    fn restore(&mut self, _knowledge: Knowledge) {}

    /// The number of open requests.
    fn open(&self) -> usize;

    /// What is open and will be reported even if it succeeds, newest first.
    fn requests(&self) -> Requests<'_>;

    fn memory_bytes(&self) -> usize;
}

/// The times of a step, and its output.
pub(crate) struct Context<'a> {
    pub role: Role,
    /// When the unit's first byte was seen.
    pub start_ns: u64,
    pub now_ns: u64,
    /// How long the bytes waited until the server read them, or the client could write them.
    pub queue_ns: u64,
    /// When bytes of a response were last seen.
    pub response_ns: u64,
    /// Where the unit starts, if it is on the side of the requests.
    pub offset: Option<u64>,
    pub next: Option<Next>,
    pub out: &'a mut Output,
}

impl Context<'_> {
    pub fn begin(&self, protocol: Protocol, operation: &'static str) -> Request {
        Request {
            operation: SmolStr::new_static(operation),
            offset: self.offset,
            queue_ns: self.queue_ns,
            ..Request::new(protocol, self.role, self.start_ns)
        }
    }

    pub fn finish(&mut self, request: Request) {
        self.finish_at(request, self.now_ns);
    }

    pub fn finish_at(&mut self, mut request: Request, end_ns: u64) {
        request.end_ns = end_ns.max(request.start_ns);
        self.out.drops.unknown_outcomes += u64::from(request.is_outcome_unknown() && !request.is_exempt());
        self.out.requests.push(request);
    }

    /// Reports a request whose response is incomplete. It keeps a status that it has.
    pub fn abandon(&mut self, mut request: Request, ending: Ending) {
        // A client may leave a wait or a stream at any time.
        if ending == Ending::Closed
            && (request.exemption == Some(Exemption::Wait) || request.first_byte_ns.is_some())
        {
            return self.finish(request);
        }
        if (request.status.is_empty() || ending == Ending::Cut) && !request.is_error() {
            if ending != Ending::Lost {
                request.error = SmolStr::new_static("connection_closed");
                return self.finish(request);
            }
            request.evidence = Evidence::Unknown;
        }
        self.finish_at(request, self.response_ns);
    }

    /// Gives up on the connection.
    pub fn ignore(&mut self) -> Step {
        self.next = Some(Next::Ignore);
        Step::Consumed(1)
    }
}

/// The first `length` bytes, or as many as were captured. `None` if more are to come.
pub(crate) fn prefix(bytes: &[u8], length: usize, is_cut: bool) -> Option<&[u8]> {
    bytes.get(..length).or(is_cut.then_some(bytes))
}

/// Whether `bytes` starts with `start`, or `None` if it is too short to tell.
pub(crate) fn starts_with(bytes: &[u8], start: &[u8]) -> Option<bool> {
    (bytes.len() >= start.len() || !start.starts_with(bytes)).then(|| bytes.starts_with(start))
}

/// The entry of a sorted list of upper-case words that equals `word` in any case.
pub(crate) fn keyword(words: &[&'static str], word: &[u8]) -> Option<&'static str> {
    let found = words.binary_search_by(|known| known.bytes().cmp(word.iter().map(u8::to_ascii_uppercase)));
    found.ok().map(|index| words[index])
}

/// The name of a database, topic or client. Empty if it is not plausible as one.
pub(crate) fn name(bytes: &[u8]) -> SmolStr {
    let text = str::from_utf8(bytes).ok().filter(|text| text.len() < 256 && !text.contains(char::is_control));
    text.map(SmolStr::new).unwrap_or_default()
}

/// Parses ASCII digits.
pub(crate) fn decimal(digits: &[u8]) -> Option<u64> {
    let push = |number: u64, digit: &u8| {
        number.checked_mul(10)?.checked_add(char::from(*digit).to_digit(10)?.into())
    };
    digits.iter().try_fold(0, push).filter(|_| !digits.is_empty())
}

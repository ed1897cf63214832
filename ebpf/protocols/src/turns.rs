//! Estimates the requests on a connection that cannot be read: bytes from the client, and then from the server, are one exchange.
//!
//! TLS has turns of its own. Version 1.3 disguises most of them as data, so they are told by their sizes (RFC 8446, section 5.2).
//! So are the control frames of HTTP/2.

use crate::{Role, overlap::Overlap};

const SECOND_NS: u64 = 1_000_000_000;
/// What the client sent this long before its next bytes needed no response.
const REQUEST_PAUSE_NS: u64 = SECOND_NS / 50;
/// A response that goes on for longer is a stream, which counts until its first byte.
const RESPONSE_NS_MAX: u64 = SECOND_NS;
/// How long session tickets may precede the first response.
const FIRST_RESPONSE_NS_MAX: u64 = 10 * SECOND_NS;
/// Later bytes from the server are taken for a push or a heartbeat.
const LATENCY_NS_MAX: u64 = 25 * SECOND_NS;

const CHANGE_CIPHER_SPEC: u8 = 20;
const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const DATA: u8 = 23;
/// The length of an encrypted alert, and with Java's padding. Short data may have the latter too.
const ALERT_LENGTH: u8 = 19;
const PADDED_ALERT_LENGTH: u8 = 35;
/// A client's `Finished` with either hash, with and without Java's padding and a `ChangeCipherSpec`.
const FINISHED_BYTES: [usize; 6] = [58, 64, 74, 80, 90, 96];
const HEADER_BYTES: usize = 5;
/// What TLS 1.3 adds to the content of a record: its type and a tag.
const OVERHEAD_BYTES: usize = 17;
/// The sizes of HTTP/2's frames.
const SETTINGS_ACK: usize = 9;
const WINDOW_UPDATE: usize = 13;
const PING: usize = 17;
/// Records of control frames, without the sizes that a short gRPC call or response may have too.
const CLIENT_CONTROLS: &[usize] =
    &[SETTINGS_ACK, WINDOW_UPDATE, PING, SETTINGS_ACK + WINDOW_UPDATE, 2 * WINDOW_UPDATE];
const SERVER_CONTROLS: &[usize] =
    &[SETTINGS_ACK, PING, SETTINGS_ACK + WINDOW_UPDATE, PING + WINDOW_UPDATE, 2 * PING];

/// One exchange. Whether it failed is unknown.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Estimate {
    /// Unknown if requests overlap.
    pub latency_ns: Option<u64>,
}

#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Idle,
    Asked {
        start_ns: u64,
        last_ns: u64,
        bytes: usize,
        may_be_alert: bool,
    },
    Answered {
        start_ns: u64,
        first_ns: u64,
        last_ns: u64,
        /// From `first_ns`.
        window_ns: u64,
    },
}

/// How many bytes follow the header, if it is that of a data record.
fn data_bytes(header: &[u8]) -> Option<usize> {
    let &[DATA, _, _, high, low] = header else { return None };
    Some(u16::from_be_bytes([high, low]).into())
}

/// The state of one connection.
#[derive(Default)]
pub struct Turns {
    state: State,
    /// The server has sent its hello, and nothing since the client's next turn.
    is_in_handshake: bool,
    /// Who sent the last record, if it is skipped. Programs read a record's header and its content separately.
    skipped: Option<Role>,
    /// No exchange has ended since the handshake.
    is_new: bool,
    /// Who sent what may be a ping, and nothing since.
    pinged: Option<Role>,
    is_http2: bool,
    overlap: Overlap,
}

impl Turns {
    /// Feeds a call at `time_ns`, whose bytes had been there since `arrived_ns`. `header` is that of the TLS record that they start
    /// with, or else empty. Returns the exchange that they show to be over.
    pub fn data(
        &mut self,
        sender: Role,
        arrived_ns: u64,
        time_ns: u64,
        header: &[u8],
        length: usize,
    ) -> Option<Estimate> {
        let may_be_alert = matches!(header, [DATA, _, _, 0, PADDED_ALERT_LENGTH]);
        let is_control = self.is_control(sender, header, length);
        let is_skipped = match (sender, header) {
            _ if is_control => true,
            // After its own alert, Java reads a single byte of the server's, which hides the header.
            (Role::Server, [])
                if length < HEADER_BYTES && matches!(self.state, State::Asked { may_be_alert: true, .. }) =>
            {
                true
            }
            (_, []) => self.skipped == Some(sender),
            (_, [ALERT, ..] | [DATA, _, _, 0, ALERT_LENGTH]) => true,
            (Role::Server, [HANDSHAKE | CHANGE_CIPHER_SPEC, ..]) => {
                self.is_in_handshake = true;
                self.is_new = true;
                return self.finish(time_ns);
            }
            (Role::Server, _) => {
                may_be_alert && !matches!(self.state, State::Asked { may_be_alert: false, .. })
            }
            (Role::Client, _) => false,
        };
        self.skipped = is_skipped.then_some(sender);
        match sender {
            _ if is_skipped => None,
            Role::Client => {
                self.overlap.request(
                    arrived_ns,
                    length,
                    data_bytes(header).map(|bytes| HEADER_BYTES + bytes),
                );
                self.request(arrived_ns, time_ns, length, may_be_alert)
            }
            Role::Server => self.response(time_ns),
        }
    }

    /// Recognizes HTTP/2 by the acknowledgement of its settings or of a ping. From then on, tells whether a call has only control frames.
    fn is_control(&mut self, sender: Role, header: &[u8], length: usize) -> bool {
        let Some(record) = data_bytes(header) else { return false };
        let content = record.saturating_sub(OVERHEAD_BYTES);
        // A server sends other frames with its ping. Allowing that for clients too would match short requests of other protocols.
        let is_ping = match (sender, content.checked_sub(PING)) {
            (_, Some(0)) | (Role::Server, Some(WINDOW_UPDATE)) => true,
            (Role::Server, Some(rest)) => {
                self.is_new && [SETTINGS_ACK, SETTINGS_ACK + WINDOW_UPDATE].contains(&rest)
            }
            _ => false,
        };
        let is_echo = is_ping && self.pinged.is_some_and(|first| first != sender);
        // A busy peer sends other records before its echo.
        self.pinged = if is_ping { Some(sender) } else { self.pinged.filter(|&first| first != sender) };
        let follows_first_response = self.is_new && matches!(self.state, State::Answered { .. });
        let is_ack =
            content == SETTINGS_ACK && (follows_first_response || (self.is_new && sender == Role::Client));
        // Both ends of a new connection ping at once. That size is too common to be skipped twice, or to prove anything.
        if follows_first_response && (sender, content) == (Role::Client, 2 * PING) {
            self.is_new = false;
            return true;
        }
        if !self.is_http2 && (is_echo || is_ack) {
            self.is_http2 = true;
            // What is acknowledged was no response.
            if let State::Answered { start_ns, .. } = self.state {
                self.state = State::Asked { start_ns, last_ns: start_ns, bytes: 0, may_be_alert: false };
            }
        }
        let sizes = if sender == Role::Client { CLIENT_CONTROLS } else { SERVER_CONTROLS };
        let next = length.checked_sub(2 * HEADER_BYTES + record + OVERHEAD_BYTES);
        self.is_http2 && sizes.contains(&content) && next.is_none_or(|next| sizes.contains(&next))
    }

    fn request(&mut self, arrived_ns: u64, time_ns: u64, length: usize, is_short: bool) -> Option<Estimate> {
        let State::Asked { start_ns, last_ns, bytes, may_be_alert } = &mut self.state else {
            let finished = self.finish(arrived_ns);
            self.state = State::Asked {
                start_ns: arrived_ns,
                last_ns: time_ns,
                bytes: length,
                may_be_alert: is_short,
            };
            return finished;
        };
        if arrived_ns.saturating_sub(*last_ns) >= REQUEST_PAUSE_NS {
            *start_ns = arrived_ns;
        }
        *last_ns = time_ns;
        *bytes = bytes.saturating_add(length);
        *may_be_alert |= is_short;
        None
    }

    fn response(&mut self, time_ns: u64) -> Option<Estimate> {
        self.overlap.response();
        match &mut self.state {
            State::Idle => {}
            &mut State::Asked { start_ns, bytes, .. } => {
                let is_first = std::mem::take(&mut self.is_in_handshake);
                let is_ticket = is_first && FINISHED_BYTES.contains(&bytes);
                let window_ns = if is_first { FIRST_RESPONSE_NS_MAX } else { RESPONSE_NS_MAX };
                self.state = if is_ticket || time_ns.saturating_sub(start_ns) > LATENCY_NS_MAX {
                    State::Idle
                } else {
                    State::Answered { start_ns, first_ns: time_ns, last_ns: time_ns, window_ns }
                };
            }
            State::Answered { first_ns, last_ns, window_ns, .. } => {
                if time_ns.saturating_sub(*first_ns) > *window_ns {
                    *last_ns = *first_ns;
                    return self.finish(time_ns);
                }
                // The first bytes were tickets, so the response starts here.
                if *window_ns > RESPONSE_NS_MAX && time_ns.saturating_sub(*first_ns) >= REQUEST_PAUSE_NS {
                    (*first_ns, *window_ns) = (time_ns, RESPONSE_NS_MAX);
                }
                *last_ns = time_ns;
            }
        }
        None
    }

    /// Ends an exchange whose response has paused. Call it every second or so, and with `u64::MAX` at the end.
    pub fn expire(&mut self, now_ns: u64) -> Option<Estimate> {
        match self.state {
            State::Answered { last_ns, window_ns, .. } if now_ns.saturating_sub(last_ns) > window_ns => {
                self.finish(now_ns)
            }
            _ => None,
        }
    }

    /// Ends the exchange because calls were missed. What is known about the connection still holds.
    pub fn gap(&mut self) -> Option<Estimate> {
        // The silence may have had calls, so it is no rest.
        let finished = self.finish(0);
        let mut overlap = std::mem::take(&mut self.overlap);
        overlap.response();
        *self = Self { is_http2: self.is_http2, overlap, ..Self::default() };
        finished
    }

    fn finish(&mut self, now_ns: u64) -> Option<Estimate> {
        match std::mem::take(&mut self.state) {
            State::Answered { start_ns, last_ns, .. } => {
                self.is_new = false;
                Some(Estimate {
                    latency_ns: (!self.overlap.finish(self.is_http2, now_ns.saturating_sub(last_ns)))
                        .then(|| last_ns.saturating_sub(start_ns)),
                })
            }
            _ => None,
        }
    }
}

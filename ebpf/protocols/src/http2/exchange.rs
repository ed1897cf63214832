//! One stream, and the HTTP request or gRPC call that it turns out to be.

use smol_str::SmolStr;

use super::{
    frame::{END_STREAM, Frame, PADDED},
    hpack::{Content, Headers},
    inference::{Inference, Messages},
};
use crate::{
    Protocol, Request, Role,
    parser::Side,
    request::{Evidence, Exemption, OTHER},
    streaming::Pacing,
};

/// A flag for compression, and the length.
pub(super) const GRPC_PREFIX_BYTES: usize = 5;
const OK: u64 = 0;
const CANCELLED: u64 = 1;
const DEADLINE_EXCEEDED: u64 = 4;
const UNIMPLEMENTED: u64 = 12;
/// A deadline runs from before its header is written, and clients round it up. So it may pass this much early, or by a tenth.
const DEADLINE_SLACK_NS: u64 = 20_000_000;
/// The status of a unary call follows its message sooner.
const LINGER_NS: u64 = 1_000_000_000;
/// Prefixes of the methods that wait for events.
const WAITING_METHODS: [&str; 2] =
    ["grpc.health.v1.Health/Watch", "temporal.api.workflowservice.v1.WorkflowService/Poll"];

/// The `DATA` frames of one side.
#[derive(Default)]
struct Body {
    bytes: u64,
    /// With its prefix.
    first_message_bytes: Option<u64>,
    last_ns: u64,
}

impl Body {
    fn messages(&self) -> Messages {
        match self.first_message_bytes {
            _ if self.bytes == 0 => Messages::None,
            Some(first) if self.bytes > first => Messages::Several,
            _ => Messages::One,
        }
    }
}

/// An open stream. Its request is described as HTTP until it ends.
pub(super) struct Exchange {
    pub request: Request,
    /// When its last frame may have been lost.
    pub lost_ns: Option<u64>,
    /// Whether any part of its response may have been lost.
    pub has_loss: bool,
    /// Unknown if `content-type` refers to a header from before the connection was joined.
    pub is_grpc: Option<bool>,
    rpc: SmolStr,
    http_status: Option<u16>,
    grpc_status: Option<u64>,
    timeout_ns: Option<u64>,
    has_unknown_headers: bool,
    bodies: [Body; 2],
    pacing: Pacing,
    /// Its start, or the last message of a client's stream before the response.
    asked_ns: u64,
}

impl Exchange {
    pub fn new(request: Request) -> Self {
        Self {
            asked_ns: request.start_ns,
            request: Request { detail: SmolStr::new_static("2"), ..request },
            lost_ns: None,
            has_loss: false,
            is_grpc: None,
            rpc: SmolStr::default(),
            http_status: None,
            grpc_status: None,
            timeout_ns: None,
            has_unknown_headers: true,
            bodies: Default::default(),
            pacing: Pacing::default(),
        }
    }

    pub fn has_response(&self) -> bool {
        self.pacing.started_ns.is_some()
    }

    pub fn request_headers(&mut self, stream: u32, headers: &Headers) {
        let path = headers.path.clone().unwrap_or_default();
        let is_wait = (path.is_long_poll && headers.method == Some("GET"))
            || WAITING_METHODS.iter().any(|method| path.rpc.starts_with(method));
        self.request.exemption = is_wait.then_some(Exemption::Wait);
        self.request.set_path(path.route);
        self.request.parent = headers.parent;
        self.request.agent = headers.agent;
        self.request.id = headers.request_id;
        self.request.stream = Some(stream);
        self.rpc = path.rpc;
        self.is_grpc = headers.is_grpc();
        self.timeout_ns = headers.timeout_ns;
        self.has_unknown_headers = !headers.old_entries.is_empty();
    }

    pub fn response_headers(
        &mut self,
        frame: Frame,
        headers: &Headers,
        inference: &mut Inference,
        now_ns: u64,
    ) {
        self.pacing.started_ns.get_or_insert(now_ns);
        self.http_status = self.http_status.or(headers.status);
        self.grpc_status = headers.grpc_status;
        self.request.set_returned_id(headers.request_id);
        self.is_grpc = self.is_grpc.or(headers.is_grpc()).or(headers.grpc_status.map(|_| true));
        self.request.may_stay_open |= self.is_grpc != Some(true);
        if headers.content == Some(Content::Stream) {
            self.pacing.mark_stream(&mut self.request);
        }
        // A recovered table is not certain, so the shape of the response must agree with it.
        let has_message = self.bodies[Side::Response].bytes > 0;
        if headers.is_status_recovered && (self.grpc_status == Some(OK)) != has_message {
            self.grpc_status = None;
            return;
        }
        inference.has_seen_ok |= headers.grpc_status == Some(OK);
        let has_status = self.grpc_status.is_some() || self.http_status.is_some_and(|status| status != 200);
        if has_status || !frame.has(END_STREAM) {
            return;
        }
        match self.is_grpc {
            Some(true) => self.infer(headers, inference),
            None if !headers.old_entries.is_empty() && self.may_be_grpc() => {
                self.request.evidence = Evidence::Unknown;
            }
            _ => {}
        }
    }

    fn may_be_grpc(&self) -> bool {
        let body = &self.bodies[Side::Request];
        matches!(&*self.request.operation, "POST" | OTHER)
            && (body.bytes == 0 || body.first_message_bytes.is_some())
    }

    fn infer(&mut self, headers: &Headers, inference: &mut Inference) {
        let has_failed = if headers.has_error_message {
            Some(true)
        } else if self.has_loss {
            None
        } else {
            inference.has_failed(&headers.old_entries, self.bodies[Side::Response].messages())
        };
        match (has_failed, self.request.role) {
            (None, _) => {}
            (Some(false), _) => self.request.evidence = Evidence::Inferred,
            (Some(true), Role::Server) => self.request.evidence = Evidence::InferredWithoutBlame,
            (Some(true), Role::Client) => {
                self.request.evidence = Evidence::Inferred;
                self.request.error = SmolStr::new_static(OTHER);
            }
        }
    }

    /// `start` is the start of the frame's payload.
    pub fn data(&mut self, side: Side, frame: Frame, start: &[u8], now_ns: u64) {
        let (body, frame_bytes) = (&mut self.bodies[side], frame.length as u64);
        if let (0, &[0 | 1, a, b, c, d], false) = (body.bytes, start, frame.has(PADDED)) {
            let length = u64::from(u32::from_be_bytes([a, b, c, d])) + GRPC_PREFIX_BYTES as u64;
            body.first_message_bytes = Some(length);
            // The framing tells gRPC if the content type is unknown.
            let is_first_part = frame_bytes >= 16_000 && (frame_bytes..1 << 28).contains(&length);
            if side == Side::Request && (length == frame_bytes || is_first_part) {
                self.is_grpc.get_or_insert(true);
            }
        }
        body.bytes += frame_bytes;
        body.last_ns = now_ns;
        let is_streaming = self.is_grpc == Some(true) && body.messages() == Messages::Several;
        self.request.may_stay_open |= is_streaming || side == Side::Response;
        match side {
            Side::Request if is_streaming && !self.has_response() => self.asked_ns = now_ns,
            Side::Response if self.is_grpc != Some(true) => {
                self.pacing.piece(&mut self.request, frame_bytes, now_ns)
            }
            _ => {}
        }
    }

    /// `side` has reset the stream with an HTTP/2 error code.
    pub fn reset(mut self, side: Side, code: Option<u32>, now_ns: u64) -> Request {
        self.grpc_status = Some(match (side, code) {
            (Side::Request, _) | (_, Some(8)) => CANCELLED,
            (_, Some(7)) => 14,
            (_, Some(11)) => 8,
            _ => 13,
        });
        let has_response = self.has_response();
        let mut request = self.into_request(now_ns);
        // A client may cancel a request. That is its failure only if it had no response yet.
        let has_given_up = request.role == Role::Client && !has_response && !request.is_exempt();
        if request.protocol == Protocol::Http
            && (side == Side::Response || has_given_up)
            && !request.is_error()
        {
            request.error = SmolStr::new_static("stream_reset");
        }
        request
    }

    /// `None` if the deadline is unknown, or if a server has read the call together with its reset.
    fn is_past_deadline(&self, now_ns: u64) -> Option<bool> {
        let elapsed_ns = now_ns.saturating_sub(self.request.start_ns);
        let Some(timeout_ns) = self.timeout_ns else { return (!self.has_unknown_headers).then_some(false) };
        let slack_ns = DEADLINE_SLACK_NS.clamp(timeout_ns / 10, timeout_ns / 2);
        (elapsed_ns > 0).then_some(elapsed_ns >= timeout_ns - slack_ns)
    }

    fn is_grpc_stream(&self, now_ns: u64) -> bool {
        let response = &self.bodies[Side::Response];
        let lingers = response.first_message_bytes == Some(response.bytes)
            && now_ns.saturating_sub(response.last_ns) >= LINGER_NS;
        lingers || self.bodies.iter().any(|body| body.messages() == Messages::Several)
    }

    pub fn into_request(mut self, now_ns: u64) -> Request {
        if self.is_grpc == Some(true) {
            self.describe_call(now_ns);
        } else if let Some(status) = self.http_status {
            self.request.set_http_status(status);
        }
        if self.request.status.is_empty() && self.request.evidence == Evidence::Seen {
            self.request.evidence = Evidence::Unknown;
        }
        self.request
    }

    fn describe_call(&mut self, now_ns: u64) {
        let (is_stream, is_past_deadline) = (self.is_grpc_stream(now_ns), self.is_past_deadline(now_ns));
        let request = &mut self.request;
        request.set_path(SmolStr::default());
        (request.protocol, request.operation) = (Protocol::Grpc, self.rpc.clone());
        request.first_byte_ns =
            self.pacing.started_ns.filter(|_| is_stream).map(|ns| ns.saturating_sub(self.asked_ns));
        // gRPC defines this mapping for the responses of proxies.
        let from_http = self.http_status.filter(|&status| status != 200).map(|status| match status {
            400 => 13,
            401 => 16,
            403 => 7,
            404 => 12,
            429 | 502..=504 => 14,
            _ => 2,
        });
        let code = match self.grpc_status.or(from_http) {
            Some(CANCELLED) if is_past_deadline == Some(true) => DEADLINE_EXCEEDED,
            Some(code) => code,
            None => return,
        };
        request.set_grpc_status(code as usize);
        let is_optional =
            ["grpc.reflection.", WAITING_METHODS[0]].iter().any(|name| self.rpc.starts_with(name));
        match code {
            // That is how a client ends a subscription.
            CANCELLED if request.first_byte_ns.is_some() => request.error = SmolStr::default(),
            CANCELLED | DEADLINE_EXCEEDED if request.exemption.is_some() => {
                request.error = SmolStr::default()
            }
            CANCELLED if is_past_deadline.is_none() => request.evidence = Evidence::Unknown,
            OK | UNIMPLEMENTED if is_optional => request.decline(request.status.clone()),
            _ => {}
        }
    }
}

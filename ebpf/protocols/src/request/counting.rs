//! How a request counts in rate, errors and latency.

use smol_str::SmolStr;

use super::OTHER;
use crate::{Protocol, Request, Role, Value};

/// How it is known whether a request has failed.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) enum Evidence {
    #[default]
    Seen,
    /// From the shape of the response.
    Inferred,
    /// A served call has failed by its shape. Without its code, the server's fault looks like the client's mistake.
    InferredWithoutBlame,
    Unknown,
}

/// Why a request says nothing about a service's health, unless it fails.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Exemption {
    /// The client has asked the server to respond when something happens.
    Wait,
    Negotiation,
}

impl Request {
    /// Whether it is known neither to have succeeded nor to have failed.
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self.evidence, Evidence::Unknown | Evidence::InferredWithoutBlame) && !self.is_error()
    }

    /// The `error` that the client of a served request sees, which includes its own mistakes.
    pub fn client_error(&self) -> &str {
        if self.evidence == Evidence::InferredWithoutBlame && !self.is_error() {
            return OTHER;
        }
        let is_mistake = match (self.protocol, &*self.status) {
            (Protocol::Http | Protocol::FastCgi, status) => status.starts_with('4'),
            (Protocol::Grpc, "CANCELLED") => self.first_byte_ns.is_none(),
            (Protocol::Grpc, status) => status != "OK",
            _ => false,
        };
        if is_mistake && !self.is_error() && !self.is_exempt() { &self.status } else { &self.error }
    }

    /// Whether it is a deliberate wait or a negotiation that has not failed. Those count in no metric.
    pub fn is_exempt(&self) -> bool {
        self.exemption.is_some() && !self.is_error()
    }

    /// Its duration, or a stream's time to the first byte. A deliberate wait has none.
    pub fn latency_ns(&self) -> Option<u64> {
        (self.exemption != Some(Exemption::Wait))
            .then(|| self.first_byte_ns.unwrap_or(self.end_ns - self.start_ns))
    }

    /// Starts a client's request with the TLS handshake that it waited for. Call it once, after linking, which needs the time of the write.
    pub fn include_handshake(&mut self) {
        if self.role == Role::Client {
            self.start_ns = self.start_ns.saturating_sub(self.queue_ns);
            self.first_byte_ns = self.first_byte_ns.map(|ns| ns + self.queue_ns);
        }
    }

    /// Whether an open request should have a response soon, and has none.
    pub fn awaits_response(&self) -> bool {
        self.status.is_empty() && !self.may_stay_open && self.exemption != Some(Exemption::Wait)
    }

    /// Sets a status to which clients react by trying another way.
    pub(crate) fn decline(&mut self, status: SmolStr) {
        self.status = status;
        self.error = SmolStr::default();
        self.exemption = Some(Exemption::Negotiation);
    }

    pub(super) fn counting_attributes(&self, visit: &mut impl FnMut(&'static str, Value<'_>)) {
        if self.is_outcome_unknown() {
            visit("sextant.outcome", Value::Text("unknown"));
        } else if self.evidence == Evidence::Inferred {
            visit("sextant.outcome", Value::Text("inferred"));
        }
        match self.exemption.filter(|_| self.is_exempt()) {
            Some(Exemption::Wait) => visit("sextant.exempt", Value::Text("wait")),
            Some(Exemption::Negotiation) => visit("sextant.exempt", Value::Text("negotiation")),
            None => {}
        }
        if self.queue_ns > 0 {
            let queue_ns = self.queue_ns.min(self.end_ns - self.start_ns);
            visit("sextant.queue.duration_ns", Value::Integer(queue_ns as i64));
        }
        if let Some(first_byte_ns) = self.first_byte_ns {
            visit("sextant.first_byte.duration_ns", Value::Integer(first_byte_ns as i64));
        }
    }
}

//! Tells whether a process exports spans of its own.

use std::cell::Cell;

use sextant_ebpf_protocols::{Protocol, Request, Role};

use super::reader::SECOND_NS;

/// By default, an SDK exports a span within 5 s.
const EXPORT_DELAY_NS: u64 = 12 * SECOND_NS;
/// After this many requests without an export, none is expected. An SDK's own first requests have no spans.
const UNEXPORTED_MAX: u8 = 50;

#[derive(Default)]
pub(super) struct Exports {
    sends: Cell<bool>,
    receives: Cell<bool>,
    /// How many more requests may wait in vain.
    patience: Cell<u8>,
}

impl Exports {
    pub fn new(are_expected: bool) -> Self {
        Self { patience: Cell::new(if are_expected { UNEXPORTED_MAX } else { 0 }), ..Self::default() }
    }

    pub fn note(&self, request: &Request) {
        let is_export = match request.protocol {
            Protocol::Http | Protocol::FastCgi => {
                request.target.ends_with("/v1/traces") && request.operation == "POST"
            }
            Protocol::Grpc => {
                request.operation == "opentelemetry.proto.collector.trace.v1.TraceService/Export"
            }
            _ => false,
        };
        if is_export {
            (if request.role == Role::Client { &self.sends } else { &self.receives }).set(true);
        }
    }

    /// A process that also receives spans is a proxy or a collector.
    pub fn are_seen(&self) -> bool {
        self.sends.get() && !self.receives.get()
    }

    pub fn are_expected(&self) -> bool {
        self.patience.get() > 0 && !self.receives.get()
    }

    /// Whether a request should wait, because the first export may yet have its span. Call it until it is false.
    pub fn may_follow(&self, request: &Request, now_ns: u64) -> bool {
        let is_late = now_ns >= request.end_ns + EXPORT_DELAY_NS;
        self.patience.update(|left| left.saturating_sub(is_late.into()));
        self.are_expected() && !is_late
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instrumentation_that_never_exports_only_delays_the_first_requests() {
        let (exports, request) = (Exports::new(true), Request::new(Protocol::Http, Role::Server, 0));
        for _ in 0..UNEXPORTED_MAX {
            assert!(exports.may_follow(&request, 0) && !exports.may_follow(&request, EXPORT_DELAY_NS));
        }
        assert!(!exports.may_follow(&request, 0) && !exports.are_expected());
    }
}

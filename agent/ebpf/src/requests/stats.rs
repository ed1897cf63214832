//! The tracer's own metrics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use sextant_ebpf::{tcp, traffic::DROP_REASONS};
use sextant_runtime::metrics::Metrics;

/// What user space can lose, in the order of [`LOSSES`].
#[derive(Clone, Copy)]
pub(super) enum Loss {
    TooManyConnections,
    ParserMemory,
    TooManyOpenRequests,
    UnknownOutcome,
    Resync,
    UnknownProtocol,
    NotAttached,
    SpanRate,
    Buffer,
    Links,
}

const LOSSES: [&str; 10] = [
    "too_many_connections",
    "parser_memory",
    "too_many_open_requests",
    "unknown_outcome",
    "resync",
    "unknown_protocol",
    "tls_not_attached",
    "span_rate",
    "buffer",
    "links",
];

#[derive(Default)]
pub(super) struct Stats {
    pub up: AtomicU64,
    pub events: AtomicU64,
    pub requests: AtomicU64,
    pub spans: AtomicU64,
    pub instrumented: AtomicU64,
    pub connections: AtomicU64,
    pub tls_files: AtomicU64,
    pub kernel_drops: [AtomicU64; DROP_REASONS.len()],
    pub tcp_drops: [AtomicU64; tcp::DROP_REASONS.len()],
    losses: [AtomicU64; LOSSES.len()],
}

impl Stats {
    pub fn lose(&self, loss: Loss, count: u64) {
        self.losses[loss as usize].fetch_add(count, Relaxed);
    }

    pub fn collect(&self, metrics: &mut Metrics) {
        let mut group = metrics.group("sextant_agent_ebpf_tracing");
        group.add("up", "1 while the probes are attached. Otherwise the log says why.", &self.up);
        group.add("events_total", "Events read from the kernel.", &self.events);
        group.add("requests_total", "Requests counted in span metrics.", &self.requests);
        group.add("spans_total", "Requests that became spans.", &self.spans);
        let help = "Requests skipped because their process exports spans itself.";
        group.add("instrumented_requests_total", help, &self.instrumented);
        group.add("connections", "Connections being parsed.", &self.connections);
        group.add("tls_files", "Libraries and executables with probes on OpenSSL or Go.", &self.tls_files);
        let drops = DROP_REASONS.iter().zip(&self.kernel_drops).chain(LOSSES.iter().zip(&self.losses));
        group.add_by(
            "drops_total",
            "Events, connections, requests or spans that were dropped.",
            "reason",
            drops.chain(tcp::DROP_REASONS.iter().zip(&self.tcp_drops)),
        );
    }
}

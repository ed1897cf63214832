//! A feature whose probes cannot load is turned off alone, and says so.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use sextant_ebpf::Error;
use sextant_runtime::metrics::Metrics;

/// A feature that the configuration enables.
pub(crate) struct Feature {
    name: &'static str,
    has_failed: AtomicBool,
}

impl Feature {
    pub fn new(name: &'static str) -> Self {
        Self { name, has_failed: AtomicBool::new(false) }
    }

    pub fn fail(&self, error: &Error) {
        tracing::error!(%error, "eBPF {} is off", self.name);
        self.has_failed.store(true, Relaxed);
    }

    pub fn collect(&self, metrics: &mut Metrics) {
        metrics.group("sextant_agent_ebpf").add_by(
            "failed",
            "1 if `tracing`, `tls`, `tcp` or `profiling` is enabled, but its probes could not be loaded. The log says why.",
            "feature",
            [(self.name, self.has_failed.load(Relaxed))],
        );
    }
}

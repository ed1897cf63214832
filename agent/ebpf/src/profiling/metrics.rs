//! The profiler's own metrics.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use sextant_runtime::metrics::Metrics;

#[derive(Default)]
pub(super) struct Counters {
    pub is_running: AtomicBool,
    pub samples: AtomicU64,
    pub ring_buffer_full: AtomicU64,
    pub unbuffered: AtomicU64,
    pub stacks_shortened: AtomicU64,
    pub stacks_unknown: AtomicU64,
    pub filter_full: AtomicU64,
}

impl Counters {
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut group = metrics.group("sextant_agent_profiling");
        let is_running = u64::from(self.is_running.load(Relaxed));
        group.add("up", "1 if the CPU profiler is running. If not, the log says why.", is_running);
        group.add("samples_total", "Stack samples read from the kernel.", self.samples.load(Relaxed));
        group.add_by(
            "dropped_samples_total",
            "Samples lost because the kernel's ring buffer was full, or the disk buffer failed.",
            "reason",
            [("ring_buffer", &self.ring_buffer_full), ("disk_buffer", &self.unbuffered)]
                .map(|(reason, count)| (reason, count.load(Relaxed))),
        );
        group.add_by(
            "incomplete_stacks_total",
            "Samples with less of the stack copied because the agent was behind, or whose process could not be read.",
            "reason",
            [("shortened", &self.stacks_shortened), ("unknown", &self.stacks_unknown)]
                .map(|(reason, count)| (reason, count.load(Relaxed))),
        );
        group.add(
            "dropped_processes_total",
            "Descendants of `agent.ebpf.pids` that did not fit in the filter.",
            self.filter_full.load(Relaxed),
        );
    }
}

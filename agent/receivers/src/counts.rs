//! Counts and logs what a receiver takes and rejects.

use std::{
    fmt::Display,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use sextant_runtime::metrics::Metrics;

/// A sender must not be able to flood the log.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// How a receiver appears in metrics and logs.
#[derive(Clone, Copy)]
pub(crate) struct Names {
    pub prefix: &'static str,
    /// Such as `audit events`.
    pub items: &'static str,
    /// `None` without a listener.
    pub requests: Option<&'static str>,
}

pub(crate) struct Counts {
    names: Names,
    accepted: AtomicU64,
    rejected: AtomicU64,
    failed: AtomicU64,
    warned_at: Mutex<Option<Instant>>,
}

impl Counts {
    pub fn new(names: Names) -> Self {
        let (accepted, rejected, failed, warned_at) = Default::default();
        Self { names, accepted, rejected, failed, warned_at }
    }

    pub fn accept(&self, items: u64) {
        self.accepted.fetch_add(items, Relaxed);
    }

    /// Counts items that are left out of a request.
    pub fn reject(&self, items: u64, reason: impl Display) {
        self.rejected.fetch_add(items, Relaxed);
        self.warn(format_args!("skipping {}: {reason}", self.names.items));
    }

    /// Counts a request that is not acknowledged.
    pub fn fail(&self, sender: impl Display, reason: impl Display) {
        self.failed.fetch_add(1, Relaxed);
        self.warn(format_args!("cannot accept {} from {sender}: {reason}", self.names.items));
    }

    fn warn(&self, message: impl Display) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!("{message}");
        } else {
            tracing::debug!("{message}");
        }
    }

    pub fn collect(&self, metrics: &mut Metrics) {
        let (Names { items, requests, .. }, mut group) = (self.names, metrics.group(self.names.prefix));
        group.add("accepted_total", &format!("Accepted {items}."), &self.accepted);
        group.add("rejected_total", &format!("Invalid {items} that were skipped."), &self.rejected);
        if let Some(requests) = requests {
            group.add("failed_requests_total", &format!("{requests} that were not accepted."), &self.failed);
        }
    }
}

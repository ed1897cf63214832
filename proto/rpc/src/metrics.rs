//! RPC client and server counters.

use std::sync::atomic::{AtomicU64, Ordering};

use super::Method;
use sextant_runtime::metrics::Metrics;

/// Counters of [`super::RemoteShards`] or [`super::ShardServer`], by method.
#[derive(Debug, Default)]
pub struct RpcMetrics {
    counters: [Counters; Method::ALL.len()],
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Calls, each counted once regardless of retries.
    pub(crate) requests: AtomicU64,
    /// Retries, excluding redirects.
    pub(crate) retries: AtomicU64,
    /// Attempts that followed a redirect.
    pub(crate) redirects: AtomicU64,
    /// Calls that ended with an error.
    pub(crate) errors: AtomicU64,
}

/// Increments a counter.
pub(crate) fn add(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

impl RpcMetrics {
    pub(crate) fn of(&self, method: Method) -> &Counters {
        &self.counters[method as usize]
    }

    fn sum(&self, counter: impl Fn(&Counters) -> &AtomicU64) -> u64 {
        self.counters.iter().map(|c| counter(c).load(Ordering::Relaxed)).sum()
    }

    /// Calls, across all methods.
    pub fn requests(&self) -> u64 {
        self.sum(|c| &c.requests)
    }

    /// Retries excluding redirects, across all methods. Always 0 for a server.
    pub fn retries(&self) -> u64 {
        self.sum(|c| &c.retries)
    }

    /// Attempts that followed a redirect, across all methods. Always 0 for a server.
    pub fn redirects(&self) -> u64 {
        self.sum(|c| &c.redirects)
    }

    /// Failed calls, across all methods. For a server, this includes redirects to the leader.
    pub fn errors(&self) -> u64 {
        self.sum(|c| &c.errors)
    }

    /// Adds a client's counters to `metrics`.
    pub fn collect_client(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_shard_client");
        m.add_by("requests_total", "Shard RPCs sent, excluding retries.", "method", self.by(|c| &c.requests));
        m.add_by("retries_total", "Retries of shard RPCs.", "method", self.by(|c| &c.retries));
        m.add_by("redirects_total", "Redirects to a shard's leader.", "method", self.by(|c| &c.redirects));
        m.add_by(
            "errors_total",
            "Shard RPCs that failed after all retries.",
            "method",
            self.by(|c| &c.errors),
        );
    }

    /// Adds a server's counters to `metrics`.
    pub fn collect_server(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_shard_server");
        m.add_by("requests_total", "Shard RPCs received.", "method", self.by(|c| &c.requests));
        m.add_by(
            "errors_total",
            "Shard RPCs rejected, redirected or failed.",
            "method",
            self.by(|c| &c.errors),
        );
    }

    fn by(&self, counter: fn(&Counters) -> &AtomicU64) -> impl Iterator<Item = (&str, &AtomicU64)> {
        Method::ALL.into_iter().map(move |method| (method.label(), counter(self.of(method))))
    }
}

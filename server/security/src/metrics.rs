//! Metrics of TLS handshakes, authentication and reloads.

use std::{
    iter::zip,
    sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed},
};

use sextant_model::ErrorClass;
use sextant_runtime::metrics::{Metrics, append_text};

/// A set of files that is reloaded at run time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    /// Certificate and key of the listeners that clients use.
    ListenerTls,
    /// Certificate, key and CA of the listeners that other roles use.
    ClusterServerTls,
    /// Certificate, key and CA of connections to other roles.
    ClusterClientTls,
    /// The credentials file.
    Credentials,
}

impl Part {
    const ALL: [Self; 4] =
        [Self::ListenerTls, Self::ClusterServerTls, Self::ClusterClientTls, Self::Credentials];

    /// Its name in metrics and logs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ListenerTls => "listener_tls",
            Self::ClusterServerTls => "cluster_server_tls",
            Self::ClusterClientTls => "cluster_client_tls",
            Self::Credentials => "credentials",
        }
    }
}

/// How a handshake ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Handshake {
    Ok,
    Failed,
    TimedOut,
}

#[derive(Debug, Default)]
struct PartMetrics {
    has_failed: AtomicBool,
    loaded_at_s: AtomicU64,
    expires_at_s: AtomicI64,
}

/// Counters and gauges of one process.
#[derive(Debug, Default)]
pub struct SecurityMetrics {
    handshakes: [AtomicU64; 3],
    pub(crate) handshakes_running: AtomicU64,
    requests: [AtomicU64; 4],
    pub(crate) password_hashes: AtomicU64,
    pub(crate) audit_stored: AtomicU64,
    pub(crate) audit_pending: AtomicU64,
    pub(crate) audit_lost: AtomicU64,
    parts: [PartMetrics; 4],
}

impl SecurityMetrics {
    pub(crate) fn handshake(&self, ended: Handshake) {
        self.handshakes[ended as usize].fetch_add(1, Relaxed);
    }

    /// Counts a decision: `None` if the request was admitted.
    pub(crate) fn request(&self, refused: Option<ErrorClass>) {
        let at = match refused {
            None => 0,
            Some(ErrorClass::Forbidden) => 2,
            Some(ErrorClass::Unavailable) => 3,
            Some(_) => 1,
        };
        self.requests[at].fetch_add(1, Relaxed);
    }

    pub(crate) fn loaded(&self, part: Part, now_s: u64) {
        self.parts[part as usize].has_failed.store(false, Relaxed);
        self.parts[part as usize].loaded_at_s.store(now_s, Relaxed);
    }

    pub(crate) fn refused(&self, part: Part) {
        self.parts[part as usize].has_failed.store(true, Relaxed);
    }

    pub(crate) fn expires(&self, part: Part, at_s: i64) {
        self.parts[part as usize].expires_at_s.store(at_s, Relaxed);
    }

    /// Whether the last reload of a part succeeded.
    pub fn is_current(&self, part: Part) -> bool {
        !self.parts[part as usize].has_failed.load(Relaxed)
    }

    /// Appends the metrics in the Prometheus text format.
    pub fn render(&self, out: &mut String) {
        append_text(out, |metrics| self.collect(metrics));
    }

    /// Adds the current values to `metrics`.
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_security");
        let handshakes = zip(["ok", "failed", "timed_out"], &self.handshakes);
        m.add_by("handshakes_total", "TLS handshakes of listeners, by result.", "result", handshakes);
        m.add("handshakes_running", "TLS handshakes in progress on listeners.", &self.handshakes_running);
        let requests = zip(["ok", "unauthenticated", "forbidden", "busy"], &self.requests);
        m.add_by("requests_total", "Checks of a request's credentials, by result.", "result", requests);
        m.add("password_hashes_total", "Passwords hashed after a cache miss.", &self.password_hashes);
        let successful = Part::ALL.map(|part| (part.as_str(), self.is_current(part)));
        m.add_by("reload_successful", "Whether the last reload of the files succeeded.", "part", successful);
        // Parts that are not configured have no timestamps.
        let times = |time: fn(&PartMetrics) -> u64| {
            zip(Part::ALL.map(Part::as_str), self.parts.iter().map(time)).filter(|(_, time)| *time > 0)
        };
        let (help, loaded) =
            ("Unix time of the last successful reload.", times(|p| p.loaded_at_s.load(Relaxed)));
        m.add_by("reload_success_timestamp_seconds", help, "part", loaded);
        let help = "Unix time at which the certificate in use expires.";
        let expires = times(|p| p.expires_at_s.load(Relaxed).max(0) as u64);
        m.add_by("certificate_expiry_timestamp_seconds", help, "part", expires);
        let mut m = metrics.group("sextant_audit");
        m.add("stored_events_total", "Events stored in the audit trail.", &self.audit_stored);
        m.add("pending_events", "Events of the audit trail that wait to be stored.", &self.audit_pending);
        m.add("lost_events_total", "Events that are missing from the audit trail.", &self.audit_lost);
    }
}

//! Adds what callers saw to a server's own counts. The rules of `ruler/pack/templates/counts.yaml` are tested against this.

/// The requests of a server, as it or its callers have counted them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outcomes {
    pub requests: f64,
    /// It includes `mistakes` and `unreachable`.
    pub failures: f64,
    pub unknown: f64,
    /// The failures that are the caller's own fault.
    pub mistakes: f64,
    /// The calls that never reached the server.
    pub unreachable: f64,
}

impl Outcomes {
    /// Whether the server answers `calls`, but reports no request. Its callers are then its source.
    pub fn is_unreported(&self, calls: &Self) -> bool {
        self.requests == 0.0 && calls.successes() > 0.0
    }

    /// Whether the outcome of most requests is not known.
    pub fn is_blind(&self) -> bool {
        self.unknown > crate::Standing::UNKNOWN_SHARE_MAX * self.requests
    }

    /// The `calls` that failed because the server was down, and that its own counts therefore lack.
    pub fn unanswered(&self, calls: &Self) -> f64 {
        // Its own metrics may be sampled or incomplete. The failures then shrink like the successes.
        let is_incomplete = calls.successes() - self.successes() > calls.failures;
        let seen = if is_incomplete { self.successes() / calls.successes() } else { 1.0 };
        let unseen = seen * (calls.failures - calls.mistakes) - self.failures;
        let missing = (calls.requests - (self.requests - self.unknown)).max(calls.unreachable);
        // A request with an unknown outcome was served, and what its caller calls a failure may be harmless.
        (unseen.min(missing) - self.unknown).max(0.0)
    }

    fn successes(&self) -> f64 {
        self.requests - self.failures
    }
}

//! The time that the metadata leader writes into claims, instead of their callers' own.
//!
//! The metadata's time never decreases. If a wrong clock has once put it ahead, it must keep running from there, or no lease would
//! expire. Replicas only see the result, so those of any release apply it alike.

use tokio::time::Instant;

#[derive(Default)]
pub(super) struct LeaseClock {
    /// A time of the metadata that was in the future, and when it was first seen.
    ahead: Option<(u64, Instant)>,
}

impl LeaseClock {
    pub(super) fn read(&mut self, metadata_ms: u64, now_ms: u64) -> u64 {
        if metadata_ms <= now_ms {
            self.ahead = None;
            return now_ms;
        }
        let continued_ms =
            self.ahead.map_or(0, |(ms, at)| ms.saturating_add(at.elapsed().as_millis() as u64));
        if metadata_ms > continued_ms {
            self.ahead = Some((metadata_ms, Instant::now()));
        }
        continued_ms.max(metadata_ms)
    }
}

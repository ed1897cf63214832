//! Decides whether small requests wait for each other, and for how long.
//!
//! A fleet sends on its own schedule, so its requests keep arriving while others wait. Senders that are limited by their responses fall
//! silent instead, however many connections they have, and waiting would only lower their throughput. So each window tests which is
//! the case. After a silent one, requests do not wait, except in an occasional new test.

use std::time::Duration;

use tokio::time::Instant;

/// The longest wait, which is small beside the second or more for which senders collect a request.
pub(super) const LINGER_MAX: Duration = Duration::from_millis(50);
/// A window ends after this long without an arrival. At 150 random arrivals a second, most windows have no such gap.
pub(super) const SILENCE: Duration = Duration::from_millis(20);
/// The time between two tests, so that they cost senders at most a hundredth of their time.
pub(super) const TEST_INTERVAL: Duration = Duration::from_secs(2);
/// This many silent windows in a row always end the waiting. Fewer may be chance.
pub(super) const CREDIT_MAX: u32 = 4;

/// The time in which the requests of one group arrive.
#[derive(Clone, Copy)]
pub(super) struct Window {
    first: Instant,
    last: Instant,
}

impl Window {
    pub(super) fn new(now: Instant) -> Self {
        Self { first: now, last: now }
    }

    pub(super) fn record_arrival(&mut self, now: Instant) {
        self.last = now;
    }

    /// When it ends, unless another request arrives.
    pub(super) fn end(self) -> Instant {
        (self.last + SILENCE).min(self.first + LINGER_MAX)
    }

    /// Whether it ends by its age, and not by silence.
    pub(super) fn is_busy(self) -> bool {
        self.last + SILENCE >= self.first + LINGER_MAX
    }
}

/// What the latest windows have shown.
#[derive(Default)]
pub(super) struct Linger {
    /// Rises with each busy window, and falls with each silent one.
    credit: u32,
    next_test: Option<Instant>,
}

impl Linger {
    /// Whether a request opens a window. Only one that overlaps with another starts a test, so a sequential sender never does.
    pub(super) fn should_open(&self, has_company: bool, now: Instant) -> bool {
        self.credit > 0 || has_company && self.next_test.is_none_or(|at| at <= now)
    }

    /// Records how a window ended.
    pub(super) fn record(&mut self, is_busy: bool, now: Instant) {
        if is_busy {
            self.credit = CREDIT_MAX.min(self.credit + 1);
        } else {
            self.credit = self.credit.saturating_sub(1);
            self.next_test = Some(now + TEST_INTERVAL);
        }
    }
}

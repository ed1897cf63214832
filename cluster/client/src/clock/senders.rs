//! What the timestamps of recent samples say about the time. They may be late, replayed or made up, so they only break ties.

use std::collections::VecDeque;

use super::vote::Reading;

/// How late a sample may be.
pub(super) const LAG_MS: i64 = 60_000;
/// One sample is kept per interval.
const INTERVAL_MS: i64 = 1_000;
/// Holds two samples of a sender with the usual interval of a minute.
const MEMORY_MS: i64 = 150_000;
/// A live sender's offset changes by at most the drift over the span. That of a backlog or an import races ahead.
const LIVE_SPAN_MS: i64 = 45_000;
const LIVE_DRIFT_MS: i64 = 10_000;

#[derive(Default)]
pub(super) struct Senders(VecDeque<Reading>);

fn is_near(sample: &Reading, offset: i64) -> bool {
    (sample.offset - offset).abs() <= LAG_MS
}

impl Senders {
    pub(super) fn add(&mut self, sample: Reading) {
        if self.0.back().is_none_or(|last| sample.at_ms - last.at_ms >= INTERVAL_MS) {
            self.0.push_back(sample);
        }
    }

    pub(super) fn expire(&mut self, now_ms: i64) {
        self.0.retain(|sample| now_ms - sample.at_ms < MEMORY_MS);
    }

    /// Earlier samples cannot judge a step. One stays for long enough that the senders of `offset` can send again.
    pub(super) fn begin_again(&mut self, offset: i64, now_ms: i64) {
        let had_sender = self.count(offset) > 0;
        self.0.clear();
        if had_sender {
            self.0.push_back(Reading { offset, at_ms: now_ms - MEMORY_MS / 2 });
        }
    }

    pub(super) fn count(&self, offset: i64) -> usize {
        self.0.iter().filter(|sample| is_near(sample, offset)).count()
    }

    /// An offset that is wanted, and that has stayed the same for a while.
    pub(super) fn find_live(&self, is_wanted: impl Fn(i64) -> bool) -> Option<i64> {
        let is_live = |sample: &&Reading| {
            let mut earlier = self.0.iter().take_while(|other| sample.at_ms - other.at_ms >= LIVE_SPAN_MS);
            earlier.any(|other| (sample.offset - other.offset).abs() <= LIVE_DRIFT_MS)
        };
        Some(self.0.iter().filter(|sample| is_wanted(sample.offset)).find(is_live)?.offset)
    }
}

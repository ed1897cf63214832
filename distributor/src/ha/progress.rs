//! How far one replica has come with one target, and how often it scrapes it.

use prost::Message;

use super::keys::SeriesKey;

/// A series without a sample for this long has ended.
pub(super) const INTERVAL_MS_MAX: i64 = 15 * 60_000;
/// The notes about a replica's first scrape are committed by then.
const SETTLED_MS: i64 = 5000;

/// Times are Unix milliseconds.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Progress {
    /// When its first request arrived.
    #[prost(int64, tag = "1")]
    first_seen_ms: i64,
    /// When its last request arrived.
    #[prost(int64, tag = "2")]
    pub seen_ms: i64,
    /// The time of its newest sample.
    #[prost(int64, tag = "3")]
    pub newest_ms: i64,
    /// The series with the lowest number. One series measures the interval, since a target's endpoints and rules have their own times.
    #[prost(uint32, tag = "4")]
    witness: u32,
    #[prost(int64, tag = "5")]
    pub witness_first_ms: i64,
    #[prost(int64, tag = "6")]
    witness_last_ms: i64,
    /// The time between the witness' last two samples.
    #[prost(int64, optional, tag = "7")]
    pub interval_ms: Option<i64>,
}

impl Progress {
    /// The progress of one sample.
    pub fn new(series: u32, time_ms: i64, now_ms: i64) -> Self {
        Self {
            first_seen_ms: now_ms,
            seen_ms: now_ms,
            newest_ms: time_ms,
            witness: series,
            witness_first_ms: time_ms,
            witness_last_ms: time_ms,
            interval_ms: None,
        }
    }

    /// Adds later samples of the replica. Adding them again changes nothing.
    pub fn merge(&mut self, later: &Self) {
        self.seen_ms = self.seen_ms.max(later.seen_ms);
        self.newest_ms = self.newest_ms.max(later.newest_ms);
        let gap_ms = later.witness_last_ms.saturating_sub(self.witness_last_ms);
        if later.witness == self.witness {
            if gap_ms > 0 {
                self.interval_ms = later.interval_ms.or(Some(gap_ms.min(INTERVAL_MS_MAX)));
                self.witness_last_ms = later.witness_last_ms;
            }
        } else if gap_ms > if later.witness < self.witness { -INTERVAL_MS_MAX } else { INTERVAL_MS_MAX } {
            self.witness = later.witness;
            self.witness_first_ms = later.witness_first_ms;
            self.witness_last_ms = later.witness_last_ms;
            self.interval_ms = later.interval_ms.or(self.interval_ms);
        }
    }

    /// Lets the next series be the witness, unless this one was noted since a time. Its next gap would be no interval.
    pub fn forget_old_witness(&mut self, since_ms: i64) {
        if self.witness_last_ms < since_ms {
            self.witness = u32::MAX;
        }
    }

    /// The time to a later sample of the witness.
    pub fn gap_ms(&self, later: &Self) -> Option<i64> {
        let gap_ms = later.witness_first_ms.saturating_sub(self.witness_last_ms);
        (later.witness == self.witness && gap_ms > 0).then_some(gap_ms)
    }

    /// The time at which `later` resumes, if the replica has left out a scrape before it.
    pub fn resumed_ms(&self, later: &Self) -> Option<i64> {
        (self.gap_ms(later)? > self.interval_ms.or(later.interval_ms)? * 3 / 2)
            .then_some(later.witness_first_ms)
    }

    /// The usual time between its requests. A backlog arrives faster than it was scraped.
    pub fn pause_ms(&self) -> Option<i64> {
        Some(self.interval_ms?.min(self.seen_ms.saturating_sub(self.first_seen_ms)))
    }

    /// Whether both have been sending for long enough to have noted their lowest series, and those differ.
    pub fn has_other_witness(&self, other: &Self) -> bool {
        let is_settled = |one: &Self| {
            one.witness != u32::MAX
                && one.pause_ms().is_some()
                && one.seen_ms.saturating_sub(one.first_seen_ms) >= SETTLED_MS
        };
        self.witness != other.witness && is_settled(self) && is_settled(other)
    }

    /// Its witness, if that is an `up`.
    pub fn up(&self) -> Option<u32> {
        SeriesKey(self.witness.into()).is_up().then_some(self.witness)
    }

    /// Whether the two have sent different `up` series during the same time. A target whose labels change has one after the other.
    pub fn has_other_up(&self, other: &Self) -> bool {
        self.up().zip(other.up()).is_some_and(|(own, others)| own != others)
            && self.witness_last_ms.min(other.witness_last_ms)
                > self.witness_first_ms.max(other.witness_first_ms)
    }

    /// Whether the two may run side by side. Otherwise one is the other under a new name.
    pub fn overlaps(&self, other: &Self) -> bool {
        let are_new = self.interval_ms.is_none() && other.interval_ms.is_none();
        are_new || (self.seen_ms >= other.first_seen_ms && other.seen_ms >= self.first_seen_ms)
    }
}

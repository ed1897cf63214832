//! How far one replica has come with one target, and how often it scrapes it.

use prost::Message;

/// The median of three gaps is not disturbed by one restart.
const TIMES: usize = 4;
/// A witness without a sample for this long has ended.
const WITNESS_TIMEOUT_MS: i64 = 15 * 60_000;

/// Times are Unix milliseconds.
#[derive(Clone, PartialEq, Message)]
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
    /// The times of the witness' newest samples, in order.
    #[prost(int64, repeated, tag = "5")]
    times: Vec<i64>,
    #[prost(int64, optional, tag = "6")]
    pub interval_ms: Option<i64>,
    /// How far apart the times of one scrape have been, because the exporter dates its samples.
    #[prost(int64, tag = "7")]
    pub spread_ms: i64,
    /// When the witness was chosen.
    #[prost(int64, tag = "8")]
    witnessed_ms: i64,
}

impl Progress {
    pub fn new(series: u32, time_ms: i64, now_ms: i64) -> Self {
        Self {
            first_seen_ms: now_ms,
            seen_ms: now_ms,
            newest_ms: time_ms,
            witness: series,
            times: vec![time_ms],
            interval_ms: None,
            spread_ms: 0,
            witnessed_ms: now_ms,
        }
    }

    /// Adds a sample.
    pub fn observe(&mut self, series: u32, time_ms: i64) {
        self.newest_ms = self.newest_ms.max(time_ms);
        if series != self.witness {
            let is_current = self.newest_ms.saturating_sub(time_ms) < WITNESS_TIMEOUT_MS;
            if !is_current || (series > self.witness && self.witness_lag_ms() < WITNESS_TIMEOUT_MS) {
                return;
            }
            self.witness = series;
            self.witnessed_ms = self.seen_ms;
            self.times.clear();
        }
        let Err(at) = self.times.binary_search(&time_ms) else { return };
        self.times.insert(at, time_ms);
        if self.times.len() > TIMES {
            self.times.remove(0);
        }
        let mut gaps = Vec::from_iter(self.times.windows(2).map(|two| two[1].saturating_sub(two[0])));
        gaps.sort_unstable();
        if !gaps.is_empty() {
            self.interval_ms = Some(gaps[(gaps.len() - 1) / 2].min(WITNESS_TIMEOUT_MS));
        }
    }

    /// Ends a request, whose oldest sample has this time. A backlog shows no spread.
    pub fn finish(&mut self, oldest_ms: i64) {
        if self.interval_ms.is_none() {
            self.spread_ms = self.newest_ms.saturating_sub(oldest_ms);
        }
    }

    /// Adds other requests of the replica. Adding them again changes nothing.
    pub fn merge(&mut self, other: &Self) {
        self.seen_ms = self.seen_ms.max(other.seen_ms);
        self.spread_ms = self.spread_ms.max(other.spread_ms);
        for time_ms in &other.times {
            self.observe(other.witness, *time_ms);
        }
        self.newest_ms = self.newest_ms.max(other.newest_ms);
    }

    /// The usual time between its requests. A backlog arrives faster than it was scraped.
    pub fn pause_ms(&self) -> Option<i64> {
        Some(self.interval_ms?.min(self.seen_ms.saturating_sub(self.first_seen_ms)))
    }

    /// Whether the two replicas keep sending different series. Copies arrive at the same witness.
    pub fn differs_from(&self, other: &Self) -> bool {
        let is_settled = |one: &Self| {
            let age_ms = one.seen_ms.saturating_sub(one.witnessed_ms);
            one.interval_ms
                .is_some_and(|interval_ms| age_ms >= 2 * interval_ms && one.witness_lag_ms() <= interval_ms)
        };
        self.witness != other.witness && is_settled(self) && is_settled(other)
    }

    /// Whether the two may run side by side. Otherwise one is the other under a new name.
    pub fn overlaps(&self, other: &Self) -> bool {
        let are_new = self.interval_ms.is_none() && other.interval_ms.is_none();
        are_new || (self.seen_ms >= other.first_seen_ms && other.seen_ms >= self.first_seen_ms)
    }

    fn witness_lag_ms(&self) -> i64 {
        self.newest_ms.saturating_sub(self.times.last().copied().unwrap_or(i64::MIN))
    }
}

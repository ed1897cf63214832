//! A token bucket that knows who has emptied it.
//!
//! What a place takes is its debt, and the rate repays the debts of all clusters equally. While they add up to less than the burst,
//! this is a plain token bucket. Beyond that, only a place whose own debt is small may take more.

mod floods;
mod requests;

use self::floods::Windows;
pub use self::requests::{Request, Verdict};
use crate::{Place, debts::Debts};

/// Requests above the burst must be repaid within this time, by the whole rate or by their place's share of it.
const OVERDRAFT_S: f64 = 30.0;
/// A place may owe this many times its share of the burst. A share dips whenever many others send at once, and a rejected sender
/// then pauses for a second or more, so it would stay far below its rate.
const SHARES_OWED_MAX: f64 = 8.0;
/// How long unused tokens remain to pay for what is reported late.
const LATE_S: f64 = 3.0;

/// It starts full.
pub struct Bucket {
    clusters: Debts<Debts<()>>,
    rate: f64,
    burst: f64,
    /// Recent tokens that did not fit.
    unused: f64,
    /// What remains of the excess of a request that was larger than the burst.
    excess: f64,
    windows: Windows,
    at_ms: i64,
}

impl Bucket {
    /// `rate` is in tokens per second, and above 0.
    pub fn new(rate: f64, now_ms: i64) -> Self {
        Self {
            clusters: Debts::default(),
            rate,
            burst: 0.0,
            unused: LATE_S * rate,
            excess: 0.0,
            windows: Windows::default(),
            at_ms: now_ms,
        }
    }

    pub fn rate(&self) -> f64 {
        self.rate
    }

    /// Adds the tokens up to now. Call it before the other methods.
    pub fn refill(&mut self, rate: f64, now_ms: i64) {
        let tokens = now_ms.saturating_sub(self.at_ms).max(0) as f64 * rate / 1000.0;
        self.unused = (self.unused + self.clusters.repay(tokens)).min(LATE_S * rate);
        (self.rate, self.excess, self.at_ms) = (rate, (self.excess - tokens).max(0.0), now_ms);
    }

    /// Whether it is as good as new.
    pub fn is_idle(&self) -> bool {
        self.clusters.total <= 0.0 && self.unused >= LATE_S * self.rate
    }

    /// How many tokens the rate must add before a place may take `amount`, if the bucket as a whole is `missing` some.
    fn missing_in_share(&mut self, place: Place, amount: f64, missing: f64) -> f64 {
        let (debt, share) = self.standing(place);
        let owed_max = (self.burst * (SHARES_OWED_MAX * share).min(1.0) - amount).max(0.0);
        let own = ((debt - owed_max) / share).max(self.overdraft(place, amount) - OVERDRAFT_S * self.rate);
        match place == Place::default() {
            // For data without any name, requests above the burst work as in a plain token bucket.
            true if amount > self.burst => missing,
            true => own.max(self.excess).min(missing),
            false => own.min(missing),
        }
    }

    /// How many tokens the rate must add to repay a place's request, or else all debts beyond the burst.
    fn overdraft(&mut self, place: Place, amount: f64) -> f64 {
        let (debt, share) = self.standing(place);
        (self.clusters.total + amount - self.burst).min((debt + amount) / share)
    }

    fn owe(&mut self, place: Place, amount: f64) {
        self.add_debt(place, amount);
        if self.clusters.total > self.burst {
            self.excess = (self.standing(place).0 - self.burst).max(self.excess);
        }
    }

    /// Takes tokens for what was accepted elsewhere in the last few seconds.
    pub fn owe_late(&mut self, place: Place, amount: f64) {
        let parts = &[(place, amount)];
        self.windows.record(Request { parts, time_ms: self.at_ms, ..Request::default() }, self.at_ms);
        let paid = self.unused.min(amount);
        self.unused -= paid;
        self.add_debt(place, amount - paid);
    }

    fn add_debt(&mut self, place: Place, amount: f64) {
        if amount > 0.0 {
            self.namespaces(place.cluster);
            self.clusters.add(place.cluster, amount).add(place.namespace, amount);
        }
    }

    /// The debt of a place, and its fraction of the rate.
    fn standing(&mut self, Place { cluster, namespace, .. }: Place) -> (f64, f64) {
        let (debt, namespaces) = self.namespaces(cluster).map_or((0.0, 1), |debts| {
            (debts.of(namespace).map_or(0.0, |(debt, ())| debt), debts.debtors_with(namespace))
        });
        (debt, 1.0 / (self.clusters.debtors_with(cluster) * namespaces) as f64)
    }

    /// Passes a cluster's repayments on to its namespaces.
    fn namespaces(&mut self, cluster: u64) -> Option<&mut Debts<()>> {
        let (debt, namespaces) = self.clusters.of(cluster)?;
        namespaces.repay(namespaces.total - debt);
        Some(namespaces)
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    impl Bucket {
        fn take(&mut self, place: Place, amount: f64, burst: f64) -> Result<(), f64> {
            match self.admit(Request { parts: &[(place, amount)], ..Request::default() }, burst) {
                Verdict::Wait(seconds) => Err(seconds),
                _ => Ok(()),
            }
        }
    }

    #[test]
    fn one_place_sees_a_plain_token_bucket() {
        let (mut rng, mut bucket) = (StdRng::seed_from_u64(1), Bucket::new(1000.0, 0));
        let (mut tokens, mut now_ms) = (200, 0);
        for _ in 0..20_000 {
            let (pause_ms, amount) = (rng.random_range(0..150), rng.random_range(0..300_i64));
            (tokens, now_ms) = (200.min(tokens + pause_ms), now_ms + pause_ms);
            let missing = amount.min(200) - tokens;
            let expected = if missing > 0 { Err(missing as f64 / 1000.0) } else { Ok(()) };
            bucket.refill(1000.0, now_ms);
            assert_eq!(bucket.take(Place::default(), amount as f64, 200.0), expected);
            tokens -= expected.map_or(0, |()| amount);
        }
    }

    #[test]
    fn a_request_above_the_burst_delays_only_its_own_place_and_data_without_one() {
        let (mut bucket, unnamed) = (Bucket::new(10.0, 0), Place::default());
        let [large, small] = [1, 2].map(|id| Place::from_hashes(id, 0));
        let mut take = |now_ms, place, amount| {
            bucket.refill(10.0, now_ms);
            bucket.take(place, amount, 20.0)
        };
        assert_eq!([take(0, small, 10.0), take(0, unnamed, 60.0)], [Ok(()), Err(1.0)]);
        assert_eq!([take(1000, large, 60.0), take(1000, unnamed, 1.0)], [Ok(()), Err(4.0)]);
        assert_eq!([take(1000, large, 1.0), take(1000, small, 30.0)], [Err(4.1), Ok(())]);
    }

    #[test]
    fn neither_many_clusters_nor_a_lowered_burst_cause_a_long_debt() {
        let mut bucket = Bucket::new(10.0, 0);
        bucket.take(Place::default(), 1e6, 1e6).unwrap();
        let taken = (0..1000).filter(|id| bucket.take(Place::from_hashes(*id, 0), 10.0, 10.0).is_ok());
        assert_eq!(taken.count(), OVERDRAFT_S as usize);
    }
}

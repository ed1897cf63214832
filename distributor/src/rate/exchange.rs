//! Makes the rate limits hold for all distributors together: each reports what it has accepted, and the others charge that too.
//!
//! No request waits for the store. While it fails, each distributor allows the whole limit.
//!
//! `/ha//rates/DISTRIBUTOR/SLOT` holds a [`Report`]. Distributors may write only below [`HA_PREFIX`], and no tenant has an empty name.

use std::time::Duration;

use hashbrown::HashMap;
use prost::Message;
use sextant_kv::{KvError, Store};
use sextant_shares::Place;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::Rates;
use crate::HA_PREFIX;

const INTERVAL: Duration = Duration::from_secs(1);
/// A distributor writes this many keys in turn, so that a late reader misses no report.
const SLOTS: u32 = 4;
/// After this long, any distributor deletes a report.
const FORGET_MS: i64 = 60_000;
/// A use waits until it is worth this much of its limit, so a tenant far below its limit causes few writes.
const REPORTED_S_MIN: f64 = 0.1;
/// A report ends with the use that reaches this size. The others go into later ones.
const REPORT_BYTES: usize = 64 << 10;
/// Of one use. Further places count as one.
const PLACES_MAX: usize = 2048;

#[derive(Message)]
struct Report {
    #[prost(fixed64, tag = "5")]
    distributor: u64,
    #[prost(message, repeated, tag = "6")]
    uses: Vec<Use>,
    /// It has the tag of an election's field, and the others do not, so the sweep of elections keeps a report until then.
    #[prost(int64, tag = "4")]
    forget_ms: i64,
}

/// What was taken from one bucket.
#[derive(Message)]
struct Use {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(double, tag = "2")]
    rate: f64,
    #[prost(message, repeated, tag = "3")]
    amounts: Vec<Amount>,
}

#[derive(Message)]
struct Amount {
    #[prost(fixed64, tag = "1")]
    cluster: u64,
    #[prost(fixed64, tag = "2")]
    namespace: u64,
    #[prost(uint64, tag = "3")]
    tokens: u64,
}

/// By the key of the bucket.
#[derive(Default)]
pub(super) struct Unreported(HashMap<String, Taken>);

#[derive(Default)]
struct Taken {
    rate: f64,
    /// How long the rate takes to repay it.
    seconds: f64,
    by_place: HashMap<Place, u64>,
}

impl Unreported {
    pub(super) fn add(&mut self, key: String, rate: f64, place: Place, tokens: u64) {
        let taken = self.0.entry(key).or_default();
        (taken.rate, taken.seconds) = (rate, taken.seconds + tokens as f64 / rate);
        let has_room = taken.by_place.len() < PLACES_MAX || taken.by_place.contains_key(&place);
        *taken.by_place.entry(if has_room { place } else { Place::default() }).or_default() += tokens;
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.0.retain(|key, _| keep(key));
    }

    /// Removes the uses for one report, the largest first.
    fn take_due(&mut self) -> Vec<Use> {
        let mut due = Vec::from_iter(self.0.extract_if(|_, taken| taken.seconds >= REPORTED_S_MIN));
        due.sort_by(|(_, a), (_, b)| a.seconds.total_cmp(&b.seconds));
        let (mut uses, mut bytes) = (Vec::new(), 0);
        while let Some((key, Taken { rate, by_place, .. })) = due.pop_if(|_| bytes < REPORT_BYTES) {
            let amount = |(Place { cluster, namespace, .. }, tokens)| Amount { cluster, namespace, tokens };
            let used = Use { key, rate, amounts: by_place.into_iter().map(amount).collect() };
            bytes += used.encoded_len();
            uses.push(used);
        }
        self.0.extend(due);
        uses
    }
}

/// One distributor's side of the exchange.
struct Exchange<'a> {
    rates: &'a Rates,
    store: Store,
    id: u64,
    prefix: String,
    slot: u32,
    /// The revision up to which reports are charged.
    seen: u64,
    expired: Vec<String>,
}

impl Rates {
    /// Exchanges reports until dropped. `store` must cover [`HA_PREFIX`], and `id` must differ between processes.
    pub(crate) async fn share(&self, store: Store, id: u64, now_ms: impl Fn() -> i64) {
        self.0.lock().unreported = Some(Unreported::default());
        let prefix = format!("{HA_PREFIX}/rates/");
        let mut exchange = Exchange { rates: self, store, id, prefix, slot: 0, seen: 0, expired: Vec::new() };
        let (mut ticks, mut was_failing) = (interval(INTERVAL), false);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let result = timeout(SLOTS * INTERVAL, exchange.report(now_ms())).await;
            let result = result.unwrap_or_else(|e| Err(KvError::Unavailable(e.to_string())));
            match &result {
                Ok(()) => exchange.charge(now_ms()),
                Err(_) if was_failing => {}
                Err(error) => tracing::warn!(%error, "for now, the rate limits apply to each distributor"),
            }
            was_failing = result.is_err();
        }
    }
}

impl Exchange<'_> {
    /// Also updates the store's copy. A failed report is dropped, so that an outage leaves no debt.
    async fn report(&mut self, now_ms: i64) -> Result<(), KvError> {
        let uses = self.rates.0.lock().unreported.as_mut().map(Unreported::take_due).unwrap_or_default();
        if !self.expired.is_empty() {
            let mut transaction = self.store.view().transaction();
            self.expired.drain(..).for_each(|key| transaction.delete(key));
            // Another distributor may be first.
            let _ = self.store.commit(transaction).await;
        }
        if uses.is_empty() {
            return self.store.sync().await;
        }
        self.slot = (self.slot + 1) % SLOTS;
        let key = format!("{}{:016x}/{}", self.prefix, self.id, self.slot);
        let report = Report { distributor: self.id, uses, forget_ms: now_ms + FORGET_MS };
        let put = self.store.update(|_, transaction| {
            transaction.put(&key, report.encode_to_vec());
            Ok(())
        });
        put.await
    }

    /// Charges the others' new reports.
    fn charge(&mut self, now_ms: i64) {
        let table = self.store.view();
        let seen = std::mem::replace(&mut self.seen, table.revision());
        for (key, value) in table.scan(&self.prefix) {
            let report = Report::decode(&value[..]).unwrap_or_default();
            let is_expired = report.forget_ms <= now_ms;
            if table.revision_of(key) <= Some(seen)
                || report.distributor == self.id
                || is_expired && seen == 0
            {
                self.expired.extend(is_expired.then(|| key.to_owned()));
                continue;
            }
            for Use { key, rate, amounts } in report.uses {
                let mut state = self.rates.0.lock();
                let bucket = state.bucket(&key, rate, now_ms);
                for Amount { cluster, namespace, tokens } in amounts {
                    // With a share of its own, a namespace's load at one distributor cannot starve its senders at another.
                    let place = Place::from_hashes(cluster, namespace).part(report.distributor);
                    bucket.owe_late(place, tokens as f64);
                }
            }
        }
    }
}

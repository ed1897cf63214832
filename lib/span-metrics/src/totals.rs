//! Running totals by label set, with a bound on the number of sets.

use hashbrown::HashMap;
use serde::{Deserialize, Serialize};

use crate::{
    Counter, Family, NativeHistogram, Weight,
    shares::{Admission, Room, Shares},
};

pub(crate) type TraceId = [u8; 16];

/// A label set ends after this long without a span.
pub const IDLE_MS: u64 = 15 * 60_000;
/// How long before its first sample a new series is zero.
const LEAD_MS: i64 = 5_000;
/// A checkpoint that is further ahead of the clock was written with a wrong one.
const SKEW_MS_MAX: i64 = 10 * 60_000;
/// The most buckets of a histogram, including `+Inf`.
pub(crate) const BUCKETS_MAX: usize = 15;

/// The timestamps of a round. Both are after those of the previous round, even if its clock was a little ahead.
#[derive(Clone, Copy)]
pub struct RoundTime {
    /// When new series are zero.
    pub start_ms: i64,
    pub end_ms: i64,
}

impl RoundTime {
    pub fn after(previous_ms: i64, now_ms: i64) -> Self {
        let earliest = if previous_ms > now_ms + SKEW_MS_MAX { i64::MIN } else { previous_ms + 1 };
        let start_ms = earliest.max(now_ms - LEAD_MS);
        Self { start_ms, end_ms: now_ms.max(start_ms + 1) }
    }
}

/// Bucket bounds that double from one to the next.
#[derive(Clone, Copy)]
pub struct Buckets {
    first_ns: u64,
    /// The number of finite bounds from `first_ns` up.
    pub count: usize,
    /// The number of bounds below `first_ns`.
    finer: usize,
}

impl Buckets {
    /// 2 ms to 16.384 s.
    pub const SPANS: Self = Self { first_ns: 2_000_000, count: BUCKETS_MAX - 1, finer: 0 };
    /// 1.5625 ms to 12.8 s.
    pub const EDGES: Self = Self { first_ns: 100_000_000, count: 8, finer: 6 };
    /// 50 µs to 409.6 ms.
    pub const RTT: Self = Self { first_ns: 50_000, count: BUCKETS_MAX - 1, finer: 0 };

    /// The bounds that divide the first bucket, lowest first, each with its index in [`Histogram::counts`].
    fn finer_bounds(self) -> impl Iterator<Item = (u64, usize)> {
        (1..=self.finer).rev().map(move |halvings| (self.first_ns >> halvings, self.count + halvings))
    }

    fn bound_ns(self, bucket: usize) -> u64 {
        self.first_ns << bucket
    }

    /// The indexes in [`Histogram::counts`] that an observation adds to.
    #[inline]
    pub(crate) fn indexes_of(self, ns: u64) -> impl Iterator<Item = usize> {
        let bucket = (0..self.count).find(|&bucket| ns <= self.bound_ns(bucket)).unwrap_or(self.count);
        let finer = self.finer_bounds().find(|(bound_ns, _)| ns <= *bound_ns);
        finer.map(|(_, index)| index).into_iter().chain([bucket])
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Histogram {
    /// Not cumulative. The parts of the first bucket follow `+Inf`, where old checkpoints have zeros.
    pub counts: [u64; BUCKETS_MAX],
    pub sum_ns: u128,
    /// The longest observation since the last write.
    #[serde(skip)]
    pub exemplar: Option<(u64, TraceId)>,
}

impl Histogram {
    #[inline]
    pub fn observe(&mut self, buckets: Buckets, ns: Option<u64>, trace: Option<&TraceId>) {
        let Some(ns) = ns else { return };
        buckets.indexes_of(ns).for_each(|index| self.counts[index] += 1);
        self.sum_ns += u128::from(ns);
        self.offer_exemplar(ns, trace);
    }

    #[inline]
    pub(crate) fn offer_exemplar(&mut self, ns: u64, trace: Option<&TraceId>) {
        if let Some(trace) = trace
            && self.exemplar.is_none_or(|(longest, _)| ns > longest)
        {
            self.exemplar = Some((ns, *trace));
        }
    }
}

/// The totals of one label set.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Totals {
    /// The label values. Empty for the overflow set.
    pub labels: Vec<String>,
    pub start_ms: i64,
    /// The time of the last round that added to it.
    pub updated_ms: i64,
    pub count: u64,
    pub failed: u64,
    /// Spans that counted here and then failed. A counter cannot fall, so this many of the next spans count as failed instead.
    #[serde(default)]
    pub late_errors: u64,
    /// Spans that counted here and then proved to be no requests. This many of the next spans do not count.
    #[serde(default)]
    pub excess: u64,
    /// The part of `count` that samplers have dropped.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) unsampled: u64,
    pub histograms: Vec<Histogram>,
    /// The same observations in finer buckets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) native: Vec<NativeHistogram>,
    /// By how much each [`Counter`] is rounded up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) surplus: Vec<u32>,
    #[serde(skip)]
    pub(crate) values: Vec<f64>,
    /// The timestamp of the last samples that this process wrote.
    #[serde(skip)]
    pub written_ms: Option<i64>,
    /// Another set has its room. It counts no more, and ends once its totals are written.
    #[serde(skip)]
    is_displaced: bool,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Totals {
    /// Each bound of a histogram in ascending order, with the observations up to it. `None` is `+Inf`.
    pub(crate) fn cumulative(
        &self,
        histogram: usize,
        buckets: Buckets,
    ) -> impl Iterator<Item = (Option<u64>, f64)> {
        let add = move |sum: &mut u128, (bound_ns, index): (Option<u64>, usize)| {
            *sum += self.get(Counter::Bucket(histogram, index)).0;
            Some((bound_ns, Weight(*sum).to_f64()))
        };
        let finer = buckets.finer_bounds().map(|(bound_ns, index)| (Some(bound_ns), index));
        let rest = (0..=buckets.count)
            .map(move |index| ((index < buckets.count).then(|| buckets.bound_ns(index)), index));
        finer.scan(0, add).chain(rest.scan(0, add))
    }

    /// A metric of [`Family::with_values`](crate::Family::with_values). Checkpoints do not store it.
    pub fn value(&mut self, index: usize) -> &mut f64 {
        self.values.resize(self.values.len().max(index + 1), 0.0);
        &mut self.values[index]
    }

    #[inline]
    pub fn histogram(&mut self, index: usize) -> &mut Histogram {
        if self.histograms.len() <= index {
            self.histograms.reserve_exact(index + 1 - self.histograms.len());
            self.histograms.resize_with(index + 1, Histogram::default);
        }
        &mut self.histograms[index]
    }

    #[inline]
    pub(crate) fn native(&mut self, index: usize) -> &mut NativeHistogram {
        if self.native.len() <= index {
            self.native.reserve_exact(index + 1 - self.native.len());
            self.native.resize_with(index + 1, NativeHistogram::default);
        }
        &mut self.native[index]
    }

    /// Appends a copy of each histogram, for a family whose later histograms equal its first.
    pub fn repeat_histograms(&mut self) {
        self.histograms.extend_from_within(..);
        self.native.extend_from_within(..);
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LabelSets {
    /// Only `add` and `expire` may change which sets it has.
    pub live: Vec<Totals>,
    /// Those that the last round ended, until they are marked as stale.
    #[serde(skip)]
    pub ended: Vec<Totals>,
    /// Positions in `live` by joined labels. Each `add` first indexes the sets that are missing.
    #[serde(skip)]
    index: HashMap<Vec<u8>, usize>,
    #[serde(skip)]
    overflow: Option<usize>,
    #[serde(skip)]
    key: Vec<u8>,
    /// Built by [`Tally::fair`].
    #[serde(skip)]
    shares: Option<Shares>,
    /// The positions of the sets that were displaced since the last `expire`.
    #[serde(skip)]
    displaced: Vec<usize>,
}

impl LabelSets {
    pub fn is_empty(&self) -> bool {
        self.live.is_empty()
    }

    /// Moves the sets that have been idle for [`IDLE_MS`] to `ended`, and the displaced ones that are written.
    pub fn expire(&mut self, time: RoundTime) {
        // A set that is displaced in its first round needs no series.
        let is_unborn = |set: &Totals| set.is_displaced && set.start_ms == time.start_ms;
        while let Some(set) = self.displaced.pop() {
            if is_unborn(&self.live[set]) {
                let totals = self.live[set].clone();
                let labels = Vec::from_iter(totals.labels.iter().map(String::as_str));
                self.choose_fairly(&labels, time).absorb(&totals);
            }
        }
        let before = self.live.len();
        self.live.retain(|set| !is_unborn(set));
        let has_ended = |set: &mut Totals| {
            set.updated_ms.abs_diff(time.end_ms) >= IDLE_MS
                || set.is_displaced && set.written_ms >= Some(set.updated_ms)
        };
        self.ended = self.live.extract_if(.., has_ended).collect();
        if self.live.len() < before {
            self.index.clear();
            (self.overflow, self.shares) = (None, None);
        }
    }

    /// Counts a span or an edge, and returns the totals that it went to. It takes the first label set that exists or may be created.
    /// Each choice has its own limit on the number of sets. The overflow set takes the rest, and does not count.
    #[inline]
    pub fn add(&mut self, choices: &[(&[&str], usize)], time: RoundTime) -> &mut Totals {
        let totals = self.choose(choices, time);
        totals.count += 1;
        totals
    }

    #[inline]
    fn update_index(&mut self) {
        for set in self.index.len()..self.live.len() {
            join(&self.live[set].labels, &mut self.key);
            self.index.insert(self.key.clone(), set);
            self.overflow = self.overflow.or(self.key.is_empty().then_some(set));
        }
    }

    #[inline]
    fn choose(&mut self, choices: &[(&[&str], usize)], time: RoundTime) -> &mut Totals {
        self.update_index();
        let chosen = choices.iter().find_map(|&(labels, sets_max)| {
            join(labels, &mut self.key);
            let has_room = self.live.len() - usize::from(self.overflow.is_some()) < sets_max;
            self.index.get(&self.key).copied().or_else(|| has_room.then(|| self.create(labels, time)))
        });
        self.touch(chosen, time)
    }

    /// The most detailed set for `labels` that has room.
    fn choose_fairly(&mut self, labels: &[&str], time: RoundTime) -> &mut Totals {
        self.update_index();
        if labels.is_empty() {
            return self.touch(None, time);
        }
        let chosen = self.find_or_admit(labels, time).or_else(|| {
            let mut labels = labels.to_vec();
            loop {
                labels = self.shares.as_ref()?.reduced(labels)?;
                if let Some(set) = self.find_or_admit(&labels, time) {
                    return Some(set);
                }
            }
        });
        self.touch(chosen, time)
    }

    fn find_or_admit(&mut self, labels: &[&str], time: RoundTime) -> Option<usize> {
        join(labels, &mut self.key);
        if let Some(&set) = self.index.get(&self.key) {
            return (!self.live[set].is_displaced).then_some(set);
        }
        match self.shares.as_mut()?.admit(labels, self.live.len()) {
            Admission::Granted => {}
            Admission::Displaces(other) => self.displace(other),
            Admission::Denied => return None,
        }
        Some(self.create(labels, time))
    }

    /// Admits the existing sets to new shares.
    fn divide(&mut self, mut shares: Shares) {
        for set in 0..self.live.len() {
            let Totals { labels, is_displaced, .. } = &self.live[set];
            if !labels.is_empty() && !is_displaced {
                match shares.admit(labels, set) {
                    Admission::Granted => {}
                    Admission::Displaces(other) => self.displace(other),
                    Admission::Denied => self.displace(set),
                }
            }
        }
        self.shares = Some(shares);
    }

    fn displace(&mut self, set: usize) {
        self.live[set].is_displaced = true;
        self.displaced.push(set);
    }

    /// Marks a set as updated, or else the overflow set.
    #[inline]
    fn touch(&mut self, chosen: Option<usize>, time: RoundTime) -> &mut Totals {
        let set = chosen.or(self.overflow).unwrap_or_else(|| self.create(&[], time));
        let totals = &mut self.live[set];
        totals.updated_ms = time.end_ms;
        totals
    }

    fn create(&mut self, labels: &[&str], time: RoundTime) -> usize {
        let labels = labels.iter().map(|&value| value.to_owned()).collect();
        self.live.push(Totals { labels, start_ms: time.start_ms, ..Totals::default() });
        self.live.len() - 1
    }
}

/// Ends each value with a byte that UTF-8 never has. Empty values at the end are skipped, so a stored set continues when its family gains labels.
fn join(labels: &[impl AsRef<str>], key: &mut Vec<u8>) {
    key.clear();
    for value in labels {
        key.extend_from_slice(value.as_ref().as_bytes());
        key.push(0xff);
    }
    while key.ends_with(&[0xff, 0xff]) {
        key.pop();
    }
}

/// Adds to label sets with one limit and one time.
pub struct Tally<'a> {
    sets: &'a mut LabelSets,
    sets_max: usize,
    time: RoundTime,
    is_fair: bool,
}

impl<'a> Tally<'a> {
    /// A `sets_max` of 0 is no limit.
    pub fn new(sets: &'a mut LabelSets, sets_max: usize, time: RoundTime) -> Self {
        Self { sets, sets_max: if sets_max == 0 { usize::MAX } else { sets_max }, time, is_fair: false }
    }

    /// Divides the room between teams, clusters and namespaces. Beyond it, sets lose detail before they overflow.
    /// End each round with [`LabelSets::expire`], and then set [`Totals::written_ms`] of what is written.
    pub fn fair(family: &Family, sets: &'a mut LabelSets, room: &Room, time: RoundTime) -> Self {
        let tally = Self { is_fair: true, ..Self::new(sets, room.sets_max, time) };
        if tally.sets.shares.as_ref().is_none_or(|shares| !shares.room.is_same(room)) {
            tally.sets.divide(Shares::new(family.detail, room.clone()));
        }
        tally
    }

    pub fn add(&mut self, labels: &[&str]) -> &mut Totals {
        let totals = self.of(labels);
        totals.count += 1;
        totals
    }

    /// The totals that [`Self::add`] would count in.
    pub fn of(&mut self, labels: &[&str]) -> &mut Totals {
        match self.is_fair {
            true => self.sets.choose_fairly(labels, self.time),
            false => self.sets.choose(&[(labels, self.sets_max)], self.time),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_team_gains_no_room_from_many_clusters_or_namespaces() {
        let team_of = |[_, namespace]: [&str; 2]| u32::from(namespace.starts_with("bank"));
        let room = Room { sets_max: 100, team_of: Some(std::sync::Arc::new(team_of)), ..Room::default() };
        let mut sets = LabelSets::default();
        let mut tally = Tally::fair(&crate::SPANS, &mut sets, &room, RoundTime::after(0, 1));
        for round in 1..3 {
            for name in (0..500).map(|n| format!("bank-{round}-{n}")) {
                tally.add(&["ledger", "get", "server", "ok", &name, &name]);
            }
            for name in (0..45).map(|n| n.to_string()) {
                let totals = tally.add(&["web", &name, "server", "ok", "eu", "shop"]);
                assert_eq!((totals.labels.get(1), totals.count), (Some(&name), round));
            }
        }
    }

    #[test]
    fn stored_totals_continue_and_expiry_makes_room() {
        let stored = r#"[{"labels":[],"start_ms":1,"updated_ms":2,"count":3,"failed":0,"histograms":[]},
            {"labels":["a","b"],"start_ms":1,"updated_ms":2,"count":7,"failed":1,
             "histograms":[{"counts":[7,0,0,0,0,0,0,0,0,0,0,0,0,0,0],"sum_ns":9}]}]"#;
        let mut sets: LabelSets = serde_json::from_str(stored).unwrap();
        for expected in [[8, 1, 4], [1, 1, 1]] {
            let mut tally = Tally::new(&mut sets, 2, RoundTime::after(2, 10));
            assert_eq!([["a", "b"], ["ab", ""], ["c", "d"]].map(|labels| tally.add(&labels).count), expected);
            sets.expire(RoundTime::after(10, 10 + IDLE_MS as i64));
        }
    }
}

//! Compares the requests of a release's new pods with those of its old ones, before it and while both ran.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{BASELINE_MIN, Difference, PROMINENCE, limit};
use crate::{
    shift::{CERTAIN, CLEAR, Scale, Sum},
    view::Groups,
};

/// Collects the requests around a release.
#[derive(Default)]
pub struct Cohorts {
    /// Those of the old pods and of the new ones.
    sides: [Vec<Served>; 2],
}

struct Served {
    route: String,
    start: i64,
    seconds: f64,
    has_failed: Option<bool>,
    weight: f64,
}

/// One endpoint, or all of them.
#[derive(Serialize)]
pub struct EndpointComparison {
    name: Option<String>,
    /// Old pods before the first request of a new one, old pods since, and new pods.
    before: Figures,
    old: Figures,
    new: Figures,
    /// New pods until the last request of an old one.
    new_beside_old: Figures,
    failures: Trend,
    latency: Trend,
}

#[derive(Serialize)]
struct Figures {
    requests: usize,
    failed: usize,
    /// Those whose outcome is unknown.
    unknown: usize,
    p50: Option<f64>,
    p95: Option<f64>,
}

/// How the share of bad requests differs, beyond chance.
#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Trend {
    TooFewRequests,
    Similar,
    Lower,
    /// Old pods were better at the same time.
    HigherInNewPods,
    HigherInBoth,
    /// No old pod shows whether the release is the reason.
    HigherThanBefore,
}

impl Cohorts {
    /// `start` is in nanoseconds. An outcome may be unknown, and a sampled request stands for `weight` requests.
    pub fn add(
        &mut self,
        is_new: bool,
        route: String,
        start: i64,
        seconds: f64,
        has_failed: Option<bool>,
        weight: f64,
    ) {
        self.sides[usize::from(is_new)].push(Served { route, start, seconds, has_failed, weight });
    }

    /// The first request of a new pod and the last of an old one, if they came in that order.
    pub fn overlap(&self) -> Option<(i64, i64)> {
        let [old, new] = self.sides.each_ref().map(|side| side.iter().map(|one| one.start));
        new.min().zip(old.max()).filter(|(first, last)| first <= last)
    }

    /// All endpoints together, and then each, the busiest first.
    pub fn compare(&self) -> Vec<EndpointComparison> {
        let ([old, new], (first, last)) = (&self.sides, self.overlap().unwrap_or((i64::MAX, i64::MIN)));
        let earlier = || old.iter().filter(|one| one.start < first);
        let usual: Groups<_, _> = earlier().map(|one| (&one.route, one)).collect();
        let limits = BTreeMap::from_iter(
            usual.0.into_iter().filter_map(|(route, all)| Some((route, limit(durations(&all))?))),
        );
        let parts = (earlier().map(|one| (0, one)))
            .chain(old.iter().filter(|one| one.start >= first).map(|one| (1, one)))
            .chain(new.iter().map(|one| (2, one)))
            .chain(new.iter().filter(|one| one.start <= last).map(|one| (3, one)));
        let mut routes = BTreeMap::<_, [Vec<&Served>; 4]>::new();
        for (part, one) in parts {
            for route in [None, Some(&one.route)] {
                routes.entry(route).or_default()[part].push(one);
            }
        }
        let compared = routes.into_iter().map(|(name, parts)| {
            let failures = trend(sums(&parts, |one| one.has_failed));
            let mut latency = trend(sums(&parts, |one| Some(one.seconds > *limits.get(&one.route)?)));
            let [before, old, new, new_beside_old] = parts.each_ref().map(|part| Figures::of(part));
            // Few requests were slow by their own standard, so that share cannot show an improvement.
            if latency == Trend::Similar && new.p95.map(|seconds| PROMINENCE * seconds) < before.p50 {
                latency = Trend::Lower;
            }
            EndpointComparison { name: name.cloned(), before, old, new, new_beside_old, failures, latency }
        });
        let mut compared = Vec::from_iter(compared);
        compared
            .sort_by_key(|one| std::cmp::Reverse(one.before.requests + one.old.requests + one.new.requests));
        compared
    }
}

impl Figures {
    fn of(requests: &[&Served]) -> Self {
        let seconds = durations(requests);
        let percentile =
            |percent: usize| Some(seconds[(seconds.len() * percent).div_ceil(100).checked_sub(1)?]);
        let count = |counts: fn(Option<bool>) -> bool| {
            requests.iter().filter(|one| counts(one.has_failed)).map(|one| one.weight).sum::<f64>().round()
                as usize
        };
        Self {
            requests: count(|_| true),
            failed: count(|has_failed| has_failed == Some(true)),
            unknown: count(|has_failed| has_failed.is_none()),
            p50: percentile(50),
            p95: percentile(95),
        }
    }
}

/// As many sorted durations as there are requests, each repeated or skipped according to its weight.
fn durations(requests: &[&Served]) -> Vec<f64> {
    let mut sorted = requests.to_vec();
    sorted.sort_by(|a, b| a.seconds.total_cmp(&b.seconds));
    let mean_weight = sorted.iter().map(|one| one.weight).sum::<f64>() / sorted.len() as f64;
    let (mut durations, mut rank) = (Vec::new(), 0.0);
    for one in sorted {
        rank += one.weight / mean_weight;
        durations.resize(rank.round() as usize, one.seconds);
    }
    durations
}

/// The weighted share of bad requests in each part. Its count is the effective sample size, so weights add no certainty.
fn sums(parts: &[Vec<&Served>; 4], is_bad: impl Fn(&Served) -> Option<bool>) -> [Sum; 4] {
    let weighted = parts.each_ref().map(|part| {
        Vec::from_iter(part.iter().filter_map(|one| Some((one.weight, f64::from(is_bad(one)?)))))
    });
    let add = |sum: Sum, (weight, value): (f64, f64)| sum + Sum { count: weight, total: weight * value };
    let all = || weighted.iter().flatten().copied();
    let share = all().fold(Sum::default(), add).level().clamp(f64::EPSILON, 1.0 - f64::EPSILON);
    // Sampling multiplies the variance of the share by this mean of the weights.
    let deviations =
        all().map(|(weight, bad)| (weight * (bad - share).powi(2), weight)).fold(Sum::default(), add);
    let inflation = deviations.total / deviations.count;
    weighted
        .map(|part| part.into_iter().map(|(weight, bad)| (weight / inflation, bad)).fold(Sum::default(), add))
}

fn trend([before, old, new, new_beside_old]: [Sum; 4]) -> Trend {
    // Each endpoint is a search of its own, so the bar is high.
    let exceeds = |high: Sum, low: Sum| {
        Scale::Share.score(low, high, 1.0) >= CERTAIN && high.level() >= PROMINENCE * low.level()
    };
    let is_few = |sum: Sum| sum.count < BASELINE_MIN as f64;
    let baseline = if is_few(before) { before + old } else { before };
    let usual = if is_few(before) { old } else { before };
    let together = Difference::of(Scale::Share, 1.0, [usual, new_beside_old], [usual, old]);
    match exceeds(new, baseline) {
        _ if is_few(baseline) || is_few(new) => Trend::TooFewRequests,
        true if together.is_confined(CLEAR) => Trend::HigherInNewPods,
        true if together.stands_out() && together.lead >= Some(CERTAIN) => Trend::HigherInNewPods,
        true if together.rise_elsewhere >= CLEAR => Trend::HigherInBoth,
        true => Trend::HigherThanBefore,
        false if exceeds(baseline, new) => Trend::Lower,
        false => Trend::Similar,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// New pods serve from 1,000 on, and old ones until 1,500. A fault makes every third request fail slowly.
    fn check(has_fault: fn(bool, i64) -> bool) -> [Trend; 2] {
        let mut cohorts = Cohorts::default();
        for (is_new, times) in [(false, 0..1500), (true, 1000..3000)] {
            for time in times {
                let is_bad = has_fault(is_new, time) && time % 3 == 0 || time % 101 == 0;
                cohorts.add(
                    is_new,
                    "GET /".to_owned(),
                    time,
                    if is_bad { 2.0 } else { 0.1 },
                    Some(is_bad),
                    1.0,
                );
            }
        }
        let all = cohorts.compare().remove(0);
        let parts = [all.before, all.old, all.new, all.new_beside_old];
        assert_eq!((all.name, parts.map(|part| part.requests)), (None, [1000, 500, 2000, 500]));
        [all.failures, all.latency]
    }

    #[test]
    fn weights_change_shares_but_add_no_certainty() {
        // Each side has 100 successes that stand for 100,000.
        let compare = |failures: [i64; 2], failure_weight: f64| {
            let mut cohorts = Cohorts::default();
            for (is_new, failures) in [false, true].into_iter().zip(failures) {
                for index in -failures..100 {
                    let (seconds, weight) = if index < 0 { (9.0, failure_weight) } else { (0.1, 1000.0) };
                    cohorts.add(is_new, String::new(), is_new.into(), seconds, Some(index < 0), weight);
                }
            }
            let EndpointComparison { new, failures, .. } = cohorts.compare().remove(0);
            (new.requests, new.failed, new.p95, failures)
        };
        assert_eq!(compare([500, 3000], 1.0), (103_000, 3000, Some(0.1), Trend::HigherThanBefore));
        assert_eq!(compare([1, 3], 1000.0), (103_000, 3000, Some(0.1), Trend::Similar));
    }

    #[test]
    fn a_rise_belongs_to_new_pods_only_if_old_ones_were_better_at_the_same_time() {
        assert_eq!(check(|_, _| false), [Trend::Similar, Trend::Similar]);
        assert_eq!(check(|is_new, _| is_new), [Trend::HigherInNewPods, Trend::HigherInNewPods]);
        assert_eq!(check(|_, time| time > 1100), [Trend::HigherInBoth, Trend::HigherInBoth]);
        assert_eq!(check(|_, time| time > 2000), [Trend::HigherThanBefore, Trend::HigherThanBefore]);
        assert_eq!(check(|is_new, _| !is_new)[0], Trend::Lower);
        assert_eq!(trend([Sum::of(true); 4]), Trend::TooFewRequests);
    }
}

//! Adds up the series of one flow in intervals that are at least as long as the time between their samples.

use std::collections::{BTreeMap, BTreeSet};

use sextant_checks::{Flow, Interval, Queried, Query};
use sextant_model::{Labels, quote::quote};

use super::{CALLER_POD, CALLER_WORKLOAD, HISTORY_STEP, POD, WORKLOAD};
use crate::{
    MINUTE, Points, SECOND,
    load::{
        ends::any_of,
        scope::{Scope, queried},
    },
    sources::{End, Quantity, Selection, Source, label_name, listed},
};

/// Micrometer has about 70, and neighbours tell much the same.
const BOUNDS_MAX: usize = 24;
/// A quoted query matches more values of a label by their common prefix.
const LISTED_MAX: usize = 4;
/// The range of a quoted rate, in intervals.
const RATE_INTERVALS: i64 = 4;
/// First samples count if they are at most this many times the largest increase of their target, plus a few.
const FIRST_SAMPLES_FACTOR: f64 = 4.0;
const FIRST_SAMPLES_SLACK: f64 = 10.0;
/// If samples are this far apart, each of them looks like a first one.
const ABSENCE: i64 = 10 * MINUTE;
/// The memory of a flow's names and queries.
const FLOW_BYTES: usize = 4096;

/// The steps after `start` and until `end`. Finer windows sort first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Window {
    pub step: i64,
    pub start: i64,
    pub end: i64,
}

/// The increases of one target's counters, in the source's units.
pub struct Member {
    pub labels: Labels,
    requests: Points,
    failures: Points,
    unknown: Points,
    duration: Points,
    /// By their upper bound.
    buckets: Vec<(f64, Points)>,
}

#[derive(Default)]
pub struct Tally {
    /// By window, and by the index of the source.
    sums: BTreeMap<Window, BTreeMap<usize, Sums>>,
    /// For each source, the values that each label has.
    labels: BTreeMap<usize, BTreeMap<String, BTreeSet<String>>>,
}

/// One source's counts in one window.
struct Sums {
    spacing: i64,
    /// For each step, the newest first. `None` if it has no sample.
    steps: Vec<Option<Counts>>,
    /// By the bits of a bound in seconds, which sort like it: the requests of each step that took longer.
    slower: BTreeMap<u64, Vec<f32>>,
}

/// Single precision halves the memory, and these are increases rather than totals.
#[derive(Clone, Copy, Default)]
struct Counts {
    requests: f32,
    failures: f32,
    unknown: f32,
    seconds: f32,
    /// Whether any series has a duration.
    is_timed: bool,
}

impl Member {
    pub fn new(labels: Labels) -> Self {
        let (requests, failures, unknown, duration, buckets) = Default::default();
        Self { labels, requests, failures, unknown, duration, buckets }
    }

    pub fn set(&mut self, quantity: Quantity, bound: Option<&str>, mut points: Points) {
        points.retain(|(_, value)| (0.0..f64::from(f32::MAX)).contains(value));
        match quantity {
            Quantity::Requests => self.requests = points,
            Quantity::Failures => self.failures = points,
            Quantity::Unknown => self.unknown = points,
            Quantity::Duration => self.duration = points,
            Quantity::Bucket => {
                let bound = bound.and_then(|text| text.parse().ok()).filter(|bound| *bound > 0.0);
                self.buckets.extend(bound.map(|bound| (bound, points)));
            }
        }
    }

    /// Adds the first samples of counters that began at zero. Those of a process that had run before it was scraped are far larger
    /// than its increases. A target that has none yet is measured against the `busiest` one.
    pub fn add_first(&mut self, first: &Self, busiest: f64) {
        if self.spacing() >= Some(ABSENCE) {
            return;
        }
        let usual = if self.requests.len() > 1 { self.peak() } else { busiest };
        let limit = FIRST_SAMPLES_FACTOR * usual + FIRST_SAMPLES_SLACK;
        let is_old = |time: &i64| first.requests.iter().any(|(own, count)| own == time && *count > limit);
        for (all, added) in [
            (&mut self.requests, &first.requests),
            (&mut self.failures, &first.failures),
            (&mut self.unknown, &first.unknown),
            (&mut self.duration, &first.duration),
        ] {
            for &(time, value) in added.iter().filter(|(time, _)| !is_old(time)) {
                match all.binary_search_by_key(&time, |(own, _)| *own) {
                    Ok(index) => all[index].1 += value,
                    Err(index) => all.insert(index, (time, value)),
                }
            }
        }
    }

    /// The most requests of a step.
    pub fn peak(&self) -> f64 {
        self.requests.iter().map(|(_, count)| *count).fold(0.0, f64::max)
    }

    /// Drops the last scrape if only its count has arrived. `None` if it counts no requests.
    pub fn completed(mut self) -> Option<Self> {
        if let ([.., (previous, _), _], Some((timed, _))) = (&self.requests[..], self.duration.last())
            && previous == timed
        {
            self.requests.pop();
        }
        (!self.requests.is_empty()).then_some(self)
    }

    pub fn total(&self) -> f64 {
        self.requests.iter().map(|(_, count)| count).sum()
    }

    /// The usual time between samples, rounded up to steps. A few missed scrapes do not change it.
    pub fn spacing(&self) -> Option<i64> {
        let mut gaps: Vec<_> = self.requests.windows(2).map(|pair| pair[1].0 - pair[0].0).collect();
        gaps.sort_unstable();
        gaps.get(gaps.len() * 3 / 4).copied()
    }
}

impl Window {
    fn len(self) -> usize {
        ((self.end - self.start) / self.step) as usize
    }

    /// The value of each step, the newest first.
    fn spread(self, points: &Points) -> Vec<Option<f64>> {
        let mut values = vec![None; self.len()];
        for (time, value) in points {
            if let Some(slot) = values.get_mut(((self.end - time) / self.step) as usize) {
                *slot = Some(*value);
            }
        }
        values
    }
}

impl Sums {
    fn new(window: Window, source: &Source, members: &[&Member]) -> Self {
        let spacing = members.iter().filter_map(|member| member.spacing()).max().unwrap_or(window.step);
        let mut this = Self { spacing, steps: vec![None; window.len()], slower: BTreeMap::new() };
        let (units, mut common) = (source.units_per_second(), None::<BTreeSet<u64>>);
        for member in members {
            let [requests, failures, unknown, duration] =
                [&member.requests, &member.failures, &member.unknown, &member.duration]
                    .map(|points| window.spread(points));
            let counted = || requests.iter().enumerate().filter_map(|(step, count)| Some((step, (*count)?)));
            for (step, count) in counted() {
                let sum = this.steps[step].get_or_insert_default();
                sum.requests += count as f32;
                sum.failures += failures[step].unwrap_or(0.0) as f32;
                sum.unknown +=
                    if source.knows_outcome() { unknown[step].unwrap_or(0.0) } else { count } as f32;
                sum.seconds += (duration[step].unwrap_or(0.0) / units) as f32;
                sum.is_timed |= duration[step].is_some();
            }
            let Some((_, all)) = member.buckets.iter().find(|(bound, _)| bound.is_infinite()) else {
                continue;
            };
            let (all, mut own) = (window.spread(all), BTreeSet::new());
            for (bound, faster) in member.buckets.iter().filter(|(bound, _)| bound.is_finite()) {
                let (bound, faster) = ((bound / units).to_bits(), window.spread(faster));
                own.insert(bound);
                let slower = this.slower.entry(bound).or_insert_with(|| vec![0.0; window.len()]);
                for (step, count) in counted() {
                    let excess = all[step].zip(faster[step]).map_or(0.0, |(all, faster)| all - faster);
                    slower[step] += excess.clamp(0.0, count) as f32;
                }
            }
            // Two versions of a service may have different buckets.
            common = Some(common.map_or_else(|| own.clone(), |common| &common & &own));
        }
        this.slower.retain(|bound, _| common.as_ref().is_some_and(|common| common.contains(bound)));
        this
    }

    fn total(&self) -> f32 {
        self.steps.iter().flatten().map(|counts| counts.requests).sum()
    }
}

impl Tally {
    /// Sets what a source counts in a window. Returns the memory that this adds, including that of the flow.
    pub fn set(&mut self, window: Window, index: usize, source: &Source, members: &[&Member]) -> usize {
        let mut bytes = if self.sums.is_empty() { FLOW_BYTES } else { 0 };
        let known = self.labels.entry(index).or_default();
        let names = members.iter().flat_map(|member| member.labels.iter()).map(|(name, _)| name);
        let ends = source.ends().filter(|end| !end.is_target).flat_map(|end| end.namespace.last());
        for name in
            BTreeSet::from_iter(names.filter(|name| !name.starts_with("__")).chain(ends.map(String::as_str)))
        {
            let values = members.iter().map(|member| member.labels.get(name).unwrap_or("").to_owned());
            known.entry(name.to_owned()).or_default().extend(values);
        }
        let sums = Sums::new(window, source, members);
        bytes += window.len() * sums.slower.len() * (size_of::<f32>() + size_of::<f64>());
        let intervals = sums.steps.iter().flatten().count();
        if self.sums.entry(window).or_default().insert(index, sums).is_none() {
            bytes += window.len() * size_of::<Counts>() + intervals * size_of::<Interval>();
        }
        bytes
    }

    pub fn sources(&self) -> impl Iterator<Item = usize> {
        self.labels.keys().copied()
    }

    /// The time since the last sample, if several are overdue.
    pub fn silence(&self) -> Option<i64> {
        let (window, sources) = self.sums.first_key_value()?;
        let silences = sources.values().map(|sums| {
            let silence = sums.steps.iter().position(Option::is_some)? as i64 * window.step;
            let has_spacing = sums.steps.iter().flatten().nth(1).is_some();
            (has_spacing && silence > RATE_INTERVALS * sums.spacing).then_some(silence)
        });
        silences.min().flatten()
    }

    /// The flow in coarse intervals, without buckets or queries.
    pub fn summary(&self, at: i64) -> Queried<Flow> {
        let mut flow = Flow::default();
        for (window, sources) in self.sums.iter().filter(|(window, _)| window.end == at) {
            flow.intervals.extend(intervals(*window, sources, HISTORY_STEP, &[]));
        }
        Queried { query: Query::default(), rows: vec![flow] }
    }

    /// The flow without its names. The queries of a part show the `whole` by its dimension, as claims compare it with the rest.
    pub fn flow(&self, scope: &Scope<'_>, whole: Option<(&Self, &str)>) -> Queried<Flow> {
        let (mut flow, bounds) = (Flow::default(), self.bounds());
        for (index, (window, sources)) in self.sums.iter().enumerate() {
            let is_refined = |one: &Interval| {
                self.sums.keys().take(index).any(|finer| one.start < finer.end && finer.start < one.end)
            };
            let all = intervals(*window, sources, window.step, &bounds);
            flow.intervals.extend(all.into_iter().filter(|one| !is_refined(one)));
        }
        flow.intervals.sort_by_key(|interval| interval.start);
        flow.bounds = bounds.into_iter().map(f64::from_bits).collect();

        let present =
            self.sums.iter().filter(|(window, _)| window.end == scope.at).flat_map(|(_, sources)| sources);
        let Some((busiest, sums)) = present.max_by_key(|(_, sums)| sums.total() as u64) else {
            return Queried { query: Query::default(), rows: vec![flow] };
        };
        let source = &scope.sources[*busiest];
        let compared = whole.and_then(|(whole, dimension)| {
            let pods = |end: &End| {
                let labels = BTreeSet::from_iter(end.pod.iter().map(String::as_str).chain([POD, "instance"]));
                listed(labels)
            };
            let by = match (dimension, source.client()) {
                _ if source.dimensions.contains_key(dimension) => listed([&source.dimensions[dimension]]),
                (WORKLOAD, _) => listed(&source.server().name),
                (CALLER_WORKLOAD, Some(client)) => listed(&client.name),
                (CALLER_POD, Some(client)) => pods(client),
                _ => pods(source.server()),
            };
            Some((whole.labels.get(busiest)?, by))
        });
        let (labels, by) = compared.unwrap_or((&self.labels[busiest], String::new()));
        let selection = Selection { by, alternatives: vec![matchers(scope, labels)] };
        let range = format!("[{}s]", (RATE_INTERVALS * sums.spacing).max(MINUTE) / SECOND);
        let shown = |quantity| source.shown(quantity, &selection, &range);
        let query = |quantity| {
            shown(quantity).map(|text| Query { language: "promql".to_owned(), text }).unwrap_or_default()
        };
        (flow.failures_query, flow.latency_query) = (query(Quantity::Failures), query(Quantity::Duration));
        if !flow.bounds.is_empty() {
            flow.tail_query = query(Quantity::Bucket);
        }
        queried("promql", shown(Quantity::Requests).unwrap_or_default(), vec![flow])
    }

    /// Those that all reads with buckets have.
    fn bounds(&self) -> Vec<u64> {
        let mut all = self.sums.values().flat_map(BTreeMap::values).filter(|sums| !sums.slower.is_empty());
        let mut bounds = Vec::from_iter(all.next().into_iter().flat_map(|sums| sums.slower.keys().copied()));
        all.for_each(|sums| bounds.retain(|bound| sums.slower.contains_key(bound)));
        let stride = bounds.len().div_ceil(BOUNDS_MAX).max(1);
        bounds.into_iter().step_by(stride).collect()
    }
}

/// Oldest first.
fn intervals(
    window: Window,
    sources: &BTreeMap<usize, Sums>,
    length_min: i64,
    bounds: &[u64],
) -> Vec<Interval> {
    let length = sources.values().map(|sums| sums.spacing).fold(length_min, i64::max);
    let width = (length / window.step) as usize;
    let has_buckets = sources.values().all(|sums| !sums.slower.is_empty() || sums.total() == 0.0)
        && sources.values().any(|sums| !sums.slower.is_empty());
    let (mut found, mut has_begun) = (Vec::<Interval>::with_capacity(window.len() / width), false);
    // A remainder at the start would have the samples of only some targets.
    for (position, index) in (0..window.len() / width).rev().enumerate() {
        let (steps, end) = (index * width..(index + 1) * width, window.end - index as i64 * length);
        let mut counted = sources.values().flat_map(|sums| &sums.steps[steps.clone()]).flatten().peekable();
        if counted.peek().is_none() {
            continue;
        }
        let mut interval = Interval::new(end - length, end, 0.0, 0.0, None);
        for counts in counted {
            interval.requests += f64::from(counts.requests);
            interval.failures += f64::from(counts.failures);
            interval.unknown += f64::from(counts.unknown);
            if counts.is_timed {
                *interval.seconds.get_or_insert(0.0) += f64::from(counts.seconds);
            }
        }
        interval.failures = interval.failures.min(interval.requests);
        for bound in bounds.iter().filter(|_| has_buckets) {
            let slower = sources
                .values()
                .filter_map(|sums| sums.slower.get(bound))
                .flat_map(|all| &all[steps.clone()]);
            interval.slower.push(f64::from(slower.sum::<f32>()));
        }
        // A first sample that does not count has no increase, and it may have come at any time within a coarse step.
        let is_first = !std::mem::replace(&mut has_begun, true);
        if is_first && (interval.requests == 0.0 || position > 0 && window.step >= HISTORY_STEP) {
            continue;
        }
        // The sample after a missed scrape has the increase since the one before.
        if let Some(last) = found.last().filter(|last| interval.start - last.end <= super::DENSE_LOOKBACK) {
            interval.start = last.end;
        }
        found.push(interval);
    }
    found
}

/// Label matchers for the series that have these values.
pub fn matchers(scope: &Scope<'_>, labels: &BTreeMap<String, BTreeSet<String>>) -> String {
    let mut text = Source::collected_in(&scope.cluster_pattern());
    for (name, values) in labels {
        let name = label_name(name);
        let (Some(first), Some(last)) = (values.first(), values.last()) else { continue };
        let prefix: String =
            first.chars().zip(last.chars()).take_while(|(a, b)| a == b).map(|(a, _)| a).collect();
        text += &match values.len() {
            1 => format!(", {name}={}", quote(first)),
            _ if name == "instance" => continue,
            count if count <= LISTED_MAX || prefix.is_empty() => format!(", {name}=~{}", any_of(values)),
            _ => format!(", {name}=~{}", quote(&(regex::escape(&prefix) + ".*"))),
        };
    }
    text
}

//! Chooses the samples that a rollup keeps.
//!
//! Each bucket is cut into runs, and a run keeps its first, last, smallest and largest sample. A cut keeps the samples on both
//! sides, so cutting at every counter reset preserves the increase. Noisy gauges decrease too often for that.

use std::ops::Range;

use sextant_model::{Histogram, Labels, NO_START, ResetHint, SeriesBuf, is_stale_nan};
use sextant_storage::Resolution;

use super::{SampleRun, stretches};

/// A longer gap ends a run, because PromQL's default lookback does not bridge it.
const GAP_MS_MAX: i64 = 300_000;
/// A bucket is cut at every change if it has at most this many, and likewise at every decrease.
const FEW: usize = 2;
/// It is also cut at every decrease if at most one in this many samples is one.
const DECREASE_SHARE: usize = 16;

/// Whether the name says that a series is a counter.
pub fn is_counter(labels: &Labels) -> bool {
    ["_total", "_sum", "_count", "_bucket"].iter().any(|suffix| labels.metric_name().ends_with(suffix))
}

/// One series of a rollup.
#[derive(Default)]
pub(super) struct Thinned {
    pub kept: SeriesBuf,
    /// The runs that omit samples, in time order.
    pub runs: Vec<SampleRun>,
    /// Whether the value decreases within a run, so that functions of counters would miss a reset.
    pub misses_resets: bool,
}

/// What an earlier rollup omitted before a sample.
#[derive(Clone, Copy, Default)]
struct Link {
    /// The sample is in one run with the previous one.
    is_joined: bool,
    count: u32,
    sum: f64,
}

/// The floats or the histograms of a series.
struct Timeline<'a> {
    t: &'a [i64],
    /// The timestamps of the other kind.
    other: &'a [i64],
    /// Empty for raw samples.
    links: Vec<Link>,
}

impl<'a> Timeline<'a> {
    fn new(t: &'a [i64], v: &[f64], other: &'a [i64], runs: &[SampleRun]) -> Self {
        let mut links = vec![Link::default(); if runs.is_empty() { 0 } else { t.len() }];
        for s in stretches(t, runs) {
            links[s.first + 1..=s.last].iter_mut().for_each(|link| link.is_joined = true);
            let present: f64 = v.get(s.first..=s.last).unwrap_or_default().iter().sum();
            links[s.last].count = s.omitted;
            links[s.last].sum = if s.omitted > 0 { s.sum - present } else { 0.0 };
        }
        Self { t, other, links }
    }

    fn is_joined(&self, i: usize) -> bool {
        self.links.get(i).is_some_and(|link| link.is_joined)
    }

    fn buckets(&self, resolution: Resolution) -> impl Iterator<Item = Range<usize>> {
        let mut at = 0;
        std::iter::from_fn(move || {
            let end = resolution.bucket_end(*self.t.get(at)?);
            let count = self.t[at..].iter().take_while(|t| **t <= end).count();
            at += count;
            Some(at - count..at)
        })
    }

    /// Cuts a bucket into runs. `differs` says whether a sample's value must begin a new one.
    fn runs(
        &self,
        Range { start: mut at, end }: Range<usize>,
        start: impl Fn(usize) -> i64,
        differs: impl Fn(usize) -> bool,
    ) -> impl Iterator<Item = Range<usize>> {
        let is_cut = move |i: &usize| {
            let (i, before, t) = (*i, self.t[*i - 1], self.t[*i]);
            let restarts = start(i) != start(i - 1) || (start(i) != NO_START && start(i) >= before);
            let next_other = self.other.get(self.other.partition_point(|other| *other <= before));
            let is_interrupted = t - before > GAP_MS_MAX || next_other.is_some_and(|other| *other < t);
            !self.is_joined(i) && (restarts || is_interrupted || differs(i))
        };
        std::iter::from_fn(move || {
            let from = Some(at).filter(|at| *at < end)?;
            at = (from + 1..end).find(&is_cut).unwrap_or(end);
            Some(from..at)
        })
    }

    /// Describes a run whose samples add up to `sum`, unless it omits none.
    fn describe(&self, run: Range<usize>, kept: usize, sum: f64) -> Option<SampleRun> {
        let links = self.links.get(run.clone()).unwrap_or_default();
        let (first, span) = (self.t[run.start], (self.t[run.end - 1] - self.t[run.start]) as u32);
        let count = links.iter().fold(run.len() as u32, |n, link| n.saturating_add(link.count)).min(span + 1);
        let sum = links.iter().fold(sum, |sum, link| sum + link.sum);
        (count as usize > kept).then_some(SampleRun { first, span, count, sum })
    }
}

impl Thinned {
    /// Replaces the contents with the rollup of `series`. `runs` are those of `series` if it comes from rollups, which must not be
    /// coarser.
    pub fn set(&mut self, series: &SeriesBuf, runs: &[SampleRun], is_counter: bool, resolution: Resolution) {
        self.kept.clear();
        self.runs.clear();
        self.misses_resets = false;
        let histogram_times: Vec<i64> = series.h.iter().map(|h| h.t).collect();
        let floats = Timeline::new(&series.t, &series.v, &histogram_times, runs);
        for bucket in floats.buckets(resolution) {
            self.add_floats(series, &floats, bucket, is_counter);
        }
        let (h, histograms) = (&series.h, Timeline::new(&histogram_times, &[], &series.t, runs));
        for bucket in histograms.buckets(resolution) {
            for run in histograms.runs(bucket, |i| h[i].start, |i| !continues(&h[i - 1].h, &h[i].h)) {
                self.kept.h.push(h[run.start].clone());
                self.kept.h.extend((run.len() > 1).then(|| h[run.end - 1].clone()));
                self.runs.extend(histograms.describe(run, 2, f64::NAN));
            }
        }
        self.runs.sort_by_key(SampleRun::first);
    }

    fn add_floats(
        &mut self,
        series: &SeriesBuf,
        line: &Timeline<'_>,
        bucket: Range<usize>,
        is_counter: bool,
    ) {
        let v = &series.v;
        let (changes, decreases) =
            (|i: &usize| v[*i].to_bits() != v[*i - 1].to_bits(), |i: &usize| v[*i] < v[*i - 1]);
        let pairs = bucket.start + 1..bucket.end;
        let keeps_changes = pairs.clone().filter(changes).nth(FEW).is_none();
        let keeps_resets = is_counter
            || (pairs.clone().filter(decreases).nth(FEW.max(bucket.len() / DECREASE_SHARE)).is_none()
                && !pairs.filter(decreases).any(|i| line.is_joined(i)));
        let differs = |i: usize| {
            let is_odd = !v[i].is_finite() || !v[i - 1].is_finite();
            is_stale_nan(v[i])
                || (changes(&i) && (keeps_changes || is_odd))
                || (keeps_resets && decreases(&i))
        };
        for run in line.runs(bucket, |i| series.start.get(i).copied().unwrap_or(NO_START), differs) {
            self.misses_resets |= (run.start + 1..run.end).any(|i| decreases(&i));
            // Of equal extremes, PromQL returns the last. It may differ from the first in the sign of zero.
            let extreme = |beats: fn(&f64, &f64) -> bool| {
                let best =
                    run.clone().fold(run.start, |best, i| if beats(&v[i], &v[best]) { i } else { best });
                if v[best].to_bits() == v[run.start].to_bits() { run.start } else { best }
            };
            let mut kept = [run.start, extreme(f64::le), extreme(f64::ge), run.end - 1];
            kept.sort_unstable();
            let before = self.kept.t.len();
            for i in kept.chunk_by(|a, b| a == b).map(|same| same[0]) {
                self.kept.t.push(series.t[i]);
                self.kept.v.push(v[i]);
                self.kept.start.extend(series.start.get(i));
            }
            let sum = v[run.clone()].iter().sum();
            self.runs.extend(line.describe(run, self.kept.t.len() - before, sum));
        }
    }
}

/// Whether histograms between these two can be interpolated.
pub(super) fn continues(a: &Histogram, b: &Histogram) -> bool {
    let is_alike =
        a.schema == b.schema && a.custom_values == b.custom_values && !a.is_stale() && !b.is_stale();
    is_alike
        && match b.hint_after(Some(a)) {
            ResetHint::NoReset => true,
            ResetHint::Gauge => a.reset_hint == ResetHint::Gauge,
            ResetHint::Reset | ResetHint::Unknown => false,
        }
}

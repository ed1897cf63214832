//! Estimates the samples that a rollup omitted.
//!
//! Estimates are evenly spaced. They preserve a run's count, sum and extremes, and add no counter reset.

use sextant_model::{HistogramSample, Labels, SeriesBuf};

use super::{SampleRun, Stretch, is_counter, stretches, thin::continues};

/// An upper bound for the samples that [`fill_omitted`] adds.
pub fn filled_samples_max(runs: &[SampleRun]) -> usize {
    runs.iter().map(|run| run.count as usize).sum()
}

/// Adds an estimate for each sample that the sorted `runs` omit from a series.
pub fn fill_omitted(labels: &Labels, series: &mut SeriesBuf, runs: &[SampleRun]) {
    let SeriesBuf { t, v, start, h } = std::mem::take(series);
    let mut copied = 0;
    let mut copy = |series: &mut SeriesBuf, end: usize| {
        series.t.extend_from_slice(&t[copied..end]);
        series.v.extend_from_slice(&v[copied..end]);
        series.start.extend_from_slice(start.get(copied..end).unwrap_or_default());
        copied = end;
    };
    let is_counter = is_counter(labels);
    for stretch in stretches(&t, runs) {
        let shape = Shape::of(&v[stretch.first..=stretch.last], stretch, is_counter);
        for (i, count) in gaps(&t, stretch) {
            copy(series, i + 1);
            for (at, x) in places(t[i], t[i + 1], count) {
                series.t.push(at);
                series.v.push(shape.value(v[i], v[i + 1], x));
                series.start.extend(start.get(i));
            }
        }
    }
    copy(series, t.len());
    series.h = fill_histograms(h, runs);
}

fn fill_histograms(kept: Vec<HistogramSample>, runs: &[SampleRun]) -> Vec<HistogramSample> {
    let t: Vec<i64> = kept.iter().map(|h| h.t).collect();
    let mut estimates = Vec::new();
    for (i, count) in stretches(&t, runs).flat_map(|stretch| gaps(&t, stretch)) {
        let (a, b) = (&kept[i], &kept[i + 1]);
        let mut growth = b.h.clone();
        let growth = (continues(&a.h, &b.h) && growth.sub(&a.h).is_ok()).then_some(growth);
        estimates.extend(places(a.t, b.t, count).map(|(t, x)| {
            let between = growth.clone().and_then(|mut h| {
                h.mul(x);
                h.add(&a.h).ok()?;
                h.reset_hint = b.h.reset_hint;
                Some(h)
            });
            HistogramSample { t, start: a.start, h: between.unwrap_or_else(|| a.h.clone()) }
        }));
    }
    estimates.extend(kept);
    estimates.sort_by_key(|h| h.t);
    estimates
}

/// Divides a stretch's omitted samples by time. Yields the position of each sample but the last, and how many follow it.
fn gaps(t: &[i64], stretch: Stretch) -> impl Iterator<Item = (usize, i64)> {
    let (origin, span) = (t[stretch.first], t[stretch.last] - t[stretch.first]);
    let omitted = i64::from(stretch.omitted).min(span);
    let intervals = omitted + (stretch.last - stretch.first) as i64;
    let mut placed = 0;
    (stretch.first..stretch.last).map(move |i| {
        let slot = ((t[i + 1] - origin) * intervals + span / 2) / span;
        let due = (slot - (i + 1 - stretch.first) as i64).min(omitted);
        let count = (due - placed).clamp(0, t[i + 1] - t[i] - 1);
        placed += count;
        (i, count)
    })
}

/// `count` timestamps strictly between two others, each with its fraction of the way.
fn places(from: i64, to: i64, count: i64) -> impl Iterator<Item = (i64, f64)> {
    (1..=count).map(move |k| (from + (to - from) * k / (count + 1), k as f64 / (count + 1) as f64))
}

/// How the omitted values of a run lie between its samples.
#[derive(Clone, Copy)]
enum Shape {
    /// A straight line from each sample to the next.
    Line,
    /// The steepest line with this mean that stays between the run's only two samples.
    Ramp(f64),
    /// The mean, for values that rise and fall.
    Level(f64),
}

impl Shape {
    fn of(present: &[f64], stretch: Stretch, is_counter: bool) -> Self {
        let mean = (stretch.sum - present.iter().sum::<f64>()) / f64::from(stretch.omitted);
        let extreme = |pick: fn(f64, f64) -> f64| present.iter().copied().fold(f64::NAN, pick);
        let bounded = mean.max(extreme(f64::min)).min(extreme(f64::max));
        match present {
            _ if !mean.is_finite() => Self::Line,
            [_, _] => Self::Ramp(bounded),
            _ if is_counter || present.is_sorted() => Self::Line,
            _ => Self::Level(bounded),
        }
    }

    /// The value at the fraction `x` of the way from `a` to `b`.
    fn value(self, a: f64, b: f64, x: f64) -> f64 {
        let value = match self {
            Self::Level(mean) => return mean,
            _ if !(b - a).is_finite() => return a,
            // A counter was reset once, not at every step.
            Self::Line if b < a => return a,
            Self::Line => a + (b - a) * x,
            Self::Ramp(mean) => {
                let room = (mean - a).abs().min((b - mean).abs());
                mean + room.copysign(b - a) * (2.0 * x - 1.0)
            }
        };
        value.max(a.min(b)).min(a.max(b))
    }
}

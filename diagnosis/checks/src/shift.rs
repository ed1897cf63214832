//! Compares a measure before and after a moment, against the chance in its counts and its own earlier variation.

mod search;

use std::ops::{Add, Sub};

pub use search::{BLIP, Floor, Shift};

use crate::{
    MINUTE, Query, SECOND,
    curve::{Curve, FRESH, Rise, STEP, median},
};

/// Standard deviations: for a difference that was searched for, and for one in a given place and time.
pub const CERTAIN: f64 = 4.5;
pub const CLEAR: f64 = 2.5;
/// Older cells are from the same time on earlier days, and are no baseline.
const HISTORY: i64 = 22 * 60 * MINUTE;
/// A baseline is extended into the past until it has this count.
const BASELINE_COUNT: f64 = 30.0;
/// The variation is estimated from this many of the latest cells or blocks.
const VARIATION_STEPS: std::ops::Range<usize> = 6..48;

/// What a total is, which decides how it varies by chance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scale {
    /// Some of the counted requests.
    Share,
    /// The sum of a positive quantity.
    Mean,
    /// Events in the counted seconds.
    Rate,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Sum {
    pub count: f64,
    pub total: f64,
}

#[derive(Clone, Copy, Debug)]
pub struct Cell {
    pub start: i64,
    pub end: i64,
    pub sum: Sum,
}

/// One measure over time. Its cells are oldest first, and have positive counts.
pub struct Track<'a> {
    pub scale: Scale,
    pub cells: Vec<Cell>,
    pub query: &'a Query,
}

/// The baseline lasts from `from` to `onset`. It is compared with the time from `present` on, which is later for a drift.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    pub from: i64,
    pub onset: i64,
    pub present: i64,
    /// The onset as it is reported, and how far the true one may be from that.
    pub since: i64,
    pub slack: i64,
}

#[derive(Clone, Copy, Debug)]
pub struct Contrast {
    pub before: Sum,
    pub now: Sum,
    /// The difference in standard deviations.
    pub score: f64,
}

impl<'a> Track<'a> {
    /// `None` without a count in the present. Without one in the baseline, that is zero.
    pub fn contrast(&self, window: Window) -> Option<Contrast> {
        let (past, present) =
            (self.between(window.onset - HISTORY, window.onset), self.since(window.present));
        let length = present.last()?.end - present.first()?.start;
        let mut before = Sum::default();
        for cell in past.iter().rev() {
            if cell.middle() < window.from && before.count >= BASELINE_COUNT {
                break;
            }
            before = before + cell.sum;
        }
        let (now, unit) = (sum(present), self.scale.unit_variance_for(past, present));
        if past.is_empty() {
            return Some(Contrast {
                before,
                now,
                score: self.scale.score(Sum { total: 0.0, ..now }, now, unit),
            });
        }
        let block = length.min((window.onset - past[0].start) / (VARIATION_STEPS.start as i64 + 2));
        let wander = self.scale.wander(past, block, self.scale.unit_variance(past));
        let variance = wander + unit * (1.0 / before.count + 1.0 / now.count);
        Some(Contrast { before, now, score: self.scale.distance(before, now) / variance.sqrt() })
    }

    /// The level shortly before an onset, and soon after it. What changed at another time has no part in that.
    pub fn around(&self, window: Window) -> Option<Rise<'a>> {
        let margin = MINUTE + window.slack;
        let level =
            |start, end| Some(sum(self.between(start, end))).filter(|sum| sum.count > 0.0).map(Sum::level);
        let before =
            level(window.onset - 3 * margin, window.onset - margin / 2).or(level(window.from, window.onset));
        let now = level(window.present, window.present + 2 * margin)?;
        Some(Rise { since: window.since, before: before.unwrap_or(0.0), now, query: self.query })
    }

    pub fn between(&self, start: i64, end: i64) -> &[Cell] {
        let later = self.since(start);
        &later[..later.partition_point(|cell| cell.middle() < end)]
    }

    pub fn since(&self, start: i64) -> &[Cell] {
        &self.cells[self.cells.partition_point(|cell| cell.middle() < start)..]
    }

    /// The cells of today.
    pub fn history(&self, at: i64) -> &[Cell] {
        self.since(at - HISTORY)
    }

    /// The highest level at this time on earlier days.
    pub fn on_earlier_days(&self, at: i64) -> Option<f64> {
        let days = self.between(i64::MIN, at - HISTORY).chunk_by(|a, b| b.start - a.end < HISTORY / 2);
        days.map(|day| sum(day).level()).reduce(f64::max)
    }

    /// Whether it says anything about the present, given how far apart its latest cells are.
    pub fn is_fresh(&self, at: i64) -> bool {
        let latest = self.history(at).rchunks(VARIATION_STEPS.start).next().unwrap_or_default();
        let pace = median(latest.windows(2).map(|pair| (pair[1].end - pair[0].end) as f64));
        latest.last().is_some_and(|last| at - last.end <= FRESH.max((4.0 * pace.unwrap_or(0.0)) as i64))
    }

    pub fn curve(&self, at: i64) -> Curve<'a> {
        Curve {
            points: self.history(at).iter().map(|cell| (cell.end, cell.sum.level())).collect(),
            query: self.query,
        }
    }

    pub fn rise(&self, window: Window, Contrast { before, now, .. }: Contrast) -> Rise<'a> {
        Rise { since: window.since, before: before.level(), now: now.level(), query: self.query }
    }
}

impl Scale {
    /// How far `high` exceeds `low`, in standard deviations of chance alone.
    pub fn score(self, low: Sum, high: Sum, unit_variance: f64) -> f64 {
        if low.count <= 0.0 || high.count <= 0.0 {
            return 0.0;
        }
        self.distance(low, high) / (unit_variance * (1.0 / low.count + 1.0 / high.count)).sqrt()
    }

    /// The difference after the transformation that makes the variance independent of the level.
    fn distance(self, low: Sum, high: Sum) -> f64 {
        let stabilized = |sum: Sum| match self {
            Self::Share => 2.0 * sum.level().clamp(0.0, 1.0).sqrt().asin(),
            Self::Mean => sum.level().max(1e-6).ln(),
            Self::Rate => 2.0 * sum.level().max(0.0).sqrt(),
        };
        // Few trials without an event do not show that there are none. The constant is Anscombe's.
        let least = if self == Self::Mean { 0.0 } else { (high.level() * low.count).min(3.0 / 8.0) };
        stabilized(high) - stabilized(Sum { total: low.total.max(least), ..low })
    }

    /// The variance of a count of one. It exceeds that of independent requests if they fail together, or if a sampler has scaled them.
    pub fn unit_variance(self, cells: &[Cell]) -> f64 {
        /// Durations vary by at least a third.
        const OF_STEADY_DURATIONS: f64 = 0.1;
        let steps = cells.windows(2).rev().take(VARIATION_STEPS.end);
        let least = match (self, weight(cells)) {
            (Self::Mean | Self::Share, Some(weight)) => weight,
            // A few requests do not show that all are alike.
            (Self::Mean, None) => (BASELINE_COUNT / 3.0 / sum(cells).count).clamp(OF_STEADY_DURATIONS, 1.0),
            _ => 1.0,
        };
        variance(steps.map(|pair| self.score(pair[0].sum, pair[1].sum, 1.0))).unwrap_or(1.0).max(least)
    }

    /// The same for later cells. What requests share with their moment does not grow if a fault makes them fewer.
    fn unit_variance_for(self, past: &[Cell], present: &[Cell]) -> f64 {
        // A short past may be calm by chance, which a long present reveals.
        if past.len() < VARIATION_STEPS.end / 2 && present.len() >= VARIATION_STEPS.end {
            return self.unit_variance(past).max(self.unit_variance(present));
        }
        let (unit, pace) = (self.unit_variance(past), |cells| sum(cells).count / length(cells).max(1) as f64);
        (unit * (pace(present) / pace(past)).min(1.0)).max(unit.min(1.0))
    }

    /// The variance between adjacent periods of a length, beyond what chance explains.
    fn wander(self, cells: &[Cell], length: i64, unit_variance: f64) -> f64 {
        let block = |cell: &Cell| (cells[cells.len() - 1].end - cell.end) / length.max(SECOND);
        let blocks = cells.chunk_by(|a, b| block(a) == block(b)).rev().take(VARIATION_STEPS.end);
        let blocks: Vec<_> = blocks.map(sum).collect();
        let count = blocks.len() as f64;
        let by_chance = blocks.iter().map(|block| 2.0 * unit_variance / block.count).sum::<f64>() / count;
        let seen = variance(blocks.windows(2).map(|pair| self.distance(pair[1], pair[0])));
        // Both are estimates, which differ by chance too.
        seen.map_or(0.0, |seen| (seen - by_chance * (1.0 + 2.0 / count.sqrt())).max(0.0))
    }
}

/// The factor by which a sampler has scaled the counts, if they are all multiples of one. Rare events show no variance that would reveal it.
fn weight(cells: &[Cell]) -> Option<f64> {
    const ROUNDING: f64 = 0.1;
    let steps = cells
        .windows(2)
        .map(|pair| (pair[1].sum.count - pair[0].sum.count).abs())
        .filter(|step| *step > ROUNDING);
    let step = steps.clone().reduce(f64::min).filter(|step| *step > 1.0 + ROUNDING)?;
    let mut multiples = cells.iter().map(|cell| cell.sum.count / step);
    (steps.count() >= VARIATION_STEPS.start.max(cells.len() / 8)
        && multiples.all(|count| (count - count.round()).abs() < ROUNDING))
    .then_some(step)
}

/// The variance of steps around zero. The largest sixth is left out, as it may come from earlier incidents.
fn variance(steps: impl Iterator<Item = f64>) -> Option<f64> {
    /// What that leaves of a normal distribution's variance.
    const KEPT: f64 = 0.49;
    let mut squares: Vec<_> = steps.map(|step| step * step).collect();
    if squares.len() < VARIATION_STEPS.start {
        return None;
    }
    squares.sort_unstable_by(f64::total_cmp);
    squares.truncate(squares.len() - squares.len().div_ceil(6));
    Some(squares.iter().sum::<f64>() / squares.len() as f64 / KEPT)
}

fn length(cells: &[Cell]) -> i64 {
    cells.first().zip(cells.last()).map_or(0, |(first, last)| last.end - first.start)
}

pub fn sum(cells: &[Cell]) -> Sum {
    cells.iter().fold(Sum::default(), |sum, cell| sum + cell.sum)
}

impl Window {
    /// For an onset that is given.
    pub fn at(since: i64) -> Self {
        let onset = since - STEP;
        Self { from: onset - 15 * MINUTE, onset, present: onset, since, slack: 0 }
    }

    /// Whether it clearly began before the other. A fault reaches its callers within minutes.
    pub fn precedes(self, other: Self) -> bool {
        self.present + self.slack + other.slack + 3 * MINUTE < other.onset
    }

    /// Whether both began so close together that they are hardly independent.
    pub fn is_with(self, other: Self) -> bool {
        (self.since - other.since).abs() <= MINUTE + self.slack + other.slack
    }

    pub fn coincides(self, other: Self) -> bool {
        !self.precedes(other) && !other.precedes(self)
    }
}

impl Contrast {
    pub fn added(&self) -> f64 {
        self.now.level() - self.before.level()
    }

    /// The present level as a multiple of the earlier one.
    pub fn growth(&self) -> f64 {
        self.now.level() / self.before.level().max(f64::EPSILON)
    }
}

impl Cell {
    pub fn middle(&self) -> i64 {
        self.start.midpoint(self.end)
    }
}

impl Sum {
    /// One request.
    pub fn of(is_bad: bool) -> Self {
        Self { count: 1.0, total: is_bad.into() }
    }

    pub fn level(self) -> f64 {
        if self.count > 0.0 { self.total / self.count } else { 0.0 }
    }

    /// The same count at another level.
    pub fn at(self, level: f64) -> Self {
        Self { total: self.count * level, ..self }
    }
}

impl Add for Sum {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { count: self.count + other.count, total: self.total + other.total }
    }
}

impl Sub for Sum {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self { count: (self.count - other.count).max(0.0), total: (self.total - other.total).max(0.0) }
    }
}

//! Detects that a gauge, such as CPU usage, has risen and is still high. The history may be one minute long, and may hold earlier incidents.

use std::{collections::BTreeMap, ops::Range};

use crate::{Evidence, Query, SECOND};

/// A shorter rise is a blip, such as a rollout causes.
const POINTS_MIN: usize = 3;
/// A series that ended before this says nothing about the present.
pub const FRESH: i64 = 90 * SECOND;

/// Series are read at this step, and no onset is reported more precisely.
pub const STEP: i64 = 15 * SECOND;

pub type Points = BTreeMap<i64, f64>;

/// A value is high from `factor` times the usual one plus `margin`.
#[derive(Clone, Copy)]
pub struct Threshold {
    pub factor: f64,
    pub margin: f64,
}

/// A series and its source.
#[derive(Clone)]
pub struct Curve<'a> {
    pub points: Points,
    pub query: &'a Query,
}

#[derive(Clone, Copy, Debug)]
pub struct Rise<'a> {
    pub since: i64,
    pub before: f64,
    pub now: f64,
    pub query: &'a Query,
}

impl<'a> Curve<'a> {
    pub fn new(query: &'a Query) -> Self {
        Self { points: Points::new(), query }
    }

    /// The current level.
    pub fn now(&self, at: i64) -> Option<f64> {
        self.points.range(at - FRESH..).next()?;
        median(self.points.values().rev().take(POINTS_MIN).copied())
    }

    pub fn rise(&self, at: i64, Threshold { factor, margin }: Threshold) -> Option<Rise<'a>> {
        let now = self.now(at).filter(|now| *now >= margin)?;
        let exceeds = |high: f64, low: f64| high >= factor * low + margin;
        let values: Vec<f64> = self.points.values().copied().collect();
        let earlier = &values[..onset(&values, |value| !exceeds(now, value))];
        let before =
            median(earlier.iter().copied()).filter(|_| earlier.len() >= (values.len() / 4).clamp(2, 3))?;
        let deviation = median(earlier.iter().map(|value| (value - before).abs()))?;
        let is_high = |value: f64| exceeds(value, before) && value > before + 4.0 * deviation;
        let start = onset(&values, is_high);
        let lasts = values[start..].iter().filter(|value| is_high(**value)).count() >= POINTS_MIN;
        let since = *self.points.keys().nth(start)?;
        (lasts && is_high(now)).then_some(Rise { since, before, now, query: self.query })
    }

    /// A level of at least `floor`, whatever came before.
    pub fn plateau(&self, at: i64, floor: f64) -> Option<Rise<'a>> {
        let high = self.points.values().rev().take(POINTS_MIN + 1).filter(|value| **value >= floor).count();
        let now = self.now(at).filter(|_| high >= POINTS_MIN)?;
        Some(Rise { since: self.start()?, before: now, now, query: self.query })
    }

    /// Steady growth until `at`, and its rate per second.
    pub fn growth(&self, at: i64) -> Option<(Rise<'a>, f64)> {
        [30, 60, 180].into_iter().find_map(|step| growth(self, at, step))
    }

    /// The shortest time between two points.
    pub fn step(&self) -> i64 {
        let steps = self.points.keys().zip(self.points.keys().skip(1));
        steps.map(|(earlier, later)| later.saturating_sub(*earlier)).min().unwrap_or(STEP)
    }

    /// Zero without a point.
    pub fn mean(&self, times: Range<i64>) -> f64 {
        let values = self.points.range(times).map(|(_, value)| value);
        values.clone().sum::<f64>() / values.count().max(1) as f64
    }

    /// Adds zeros at the given times, as a counter does not exist before its first event.
    pub fn padded<'t>(&self, times: impl IntoIterator<Item = &'t i64>) -> Self {
        let zeros = times.into_iter().map(|time| (*time, 0.0));
        Self { points: zeros.chain(self.points.clone()).collect(), query: self.query }
    }

    pub fn at(&self, time: i64) -> f64 {
        self.points.get(&time).copied().unwrap_or(0.0)
    }

    pub fn start(&self) -> Option<i64> {
        self.points.keys().next().copied()
    }
}

impl Rise<'_> {
    pub fn added(&self) -> f64 {
        self.now - self.before
    }

    pub fn shows(&self, what: &str, unit: fn(f64) -> String) -> Evidence {
        self.query.shows(match self.added() > 0.0 {
            true => format!("{what} rose from {} to {}", unit(self.before), unit(self.now)),
            false => format!("{what} is {}", unit(self.now)),
        })
    }
}

/// Growth by a quarter or more that has not slowed in the last three steps of `step` seconds, and its bytes per second.
fn growth<'a>(curve: &Curve<'a>, at: i64, step: i64) -> Option<(Rise<'a>, f64)> {
    let marks = (0..).map_while(|back| {
        curve.points.range(at - (back + 1) * step * SECOND..=at - back * step * SECOND).next_back()
    });
    let marks: Vec<_> = marks.collect();
    let (now, rate) = (*marks.first()?.1, (marks.first()?.1 - marks.get(3)?.1) / 3.0);
    let steps = marks.windows(2).take_while(|pair| pair[0].1 - pair[1].1 > 0.4 * rate).count();
    let (since, before) = (marks[steps].0 + 15 * SECOND, *marks[steps].1);
    (steps >= 3 && now >= 1.25 * before)
        .then_some((Rise { since, before, now, query: curve.query }, rate / step as f64))
}

/// The start of the final run of high values. The run may have short gaps, but does not reach into an earlier incident.
fn onset(values: &[f64], is_high: impl Fn(f64) -> bool) -> usize {
    let (mut score, mut best) = (0, (0, values.len()));
    for (index, value) in values.iter().enumerate().rev() {
        score += if is_high(*value) { 2 } else { -3 };
        if score > best.0 {
            best = (score, index);
        } else if score <= best.0 - 12 {
            break;
        }
    }
    best.1
}

/// The lower median.
pub fn median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<_> = values.into_iter().collect();
    let middle = values.len().checked_sub(1)? / 2;
    Some(*values.select_nth_unstable_by(middle, f64::total_cmp).1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_and_current_rise_counts() {
        for (digits, onset) in [
            ("11999", Some(2)),
            ("1111111199", None),
            ("1119999911", None),
            ("1119999999999919999", Some(3)),
            ("11111999991111999", Some(14)),
            ("111113579999", Some(5)),
            ("191919191919", None),
            ("99999", None),
            ("", None),
        ] {
            let points = (0..).zip(digits.bytes().map(|digit| f64::from(digit - b'0'))).collect();
            let curve = Curve { points, query: &Query::default() };
            let rise = curve.rise(20, Threshold { factor: 2.0, margin: 1.0 });
            assert_eq!(rise.map(|rise| rise.since), onset, "{digits}");
        }
    }
}

//! A series of single values, such as a container's CPU usage, and the claim that something has risen.

use std::{collections::BTreeMap, ops::Range};

use crate::{
    Evidence, Query, SECOND,
    shift::{CLEAR, Cell, Floor, Scale, Sum, Track},
};

/// The current level is the median of this many points.
const LATEST: usize = 3;
/// A point is an average, so it varies as little as the mean of this many requests.
const POINT_COUNT: f64 = 15.0;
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
        median(self.points.values().rev().take(LATEST).copied())
    }

    /// The latest rise that still lasts, if it has reached the threshold.
    pub fn rise(&self, at: i64, Threshold { factor, margin }: Threshold) -> Option<Rise<'a>> {
        let now = self.now(at)?;
        let exceeds = |low: &f64| now >= factor * low + margin;
        self.points.values().find(|low| exceeds(low))?;
        // The threshold is high, so less certainty is needed than for a symptom.
        let floor = Floor { relative: (factor - 1.0) / 2.0, absolute: margin / 2.0, score: CLEAR };
        let window = self.track(POINT_COUNT, margin / 4.0).shift(at, floor)?.window;
        let before = median(self.points.range(window.from..=window.onset).map(|(_, value)| *value))?;
        exceeds(&before).then_some(Rise { since: window.since, before, now, query: self.query })
    }

    /// Each point stands for `count` measurements. Zero has no logarithm, so all are raised by `offset`.
    pub fn track(&self, count: f64, offset: f64) -> Track<'a> {
        let (length, mut previous) = (self.step().max(STEP), i64::MIN);
        let cells = self.points.range(0..).map(|(&end, value)| Cell {
            start: (end - length).max(std::mem::replace(&mut previous, end)),
            end,
            sum: Sum { count, total: count * (value.max(0.0) + offset) },
        });
        Track { scale: Scale::Mean, cells: cells.collect(), query: self.query }
    }

    /// Growth by a quarter or more that has not slowed in the last three steps before `at`, and its rate per second.
    pub fn growth(&self, at: i64) -> Option<(Rise<'a>, f64)> {
        [30, 60, 180].into_iter().find_map(|step| {
            let marks = (0..).map_while(|back| {
                self.points.range(at - (back + 1) * step * SECOND..=at - back * step * SECOND).next_back()
            });
            let marks: Vec<_> = marks.collect();
            let (now, rate) = (*marks.first()?.1, (marks.first()?.1 - marks.get(3)?.1) / 3.0);
            let steps = marks.windows(2).take_while(|pair| pair[0].1 - pair[1].1 > 0.4 * rate).count();
            let (since, before) = (marks[steps].0 + STEP, *marks[steps].1);
            (steps >= 3 && now >= 1.25 * before)
                .then_some((Rise { since, before, now, query: self.query }, rate / step as f64))
        })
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
            ("1111111111119999911111111111111111999", Some(34)),
            ("111113579999", Some(5)),
            ("191919191919", None),
            ("99999", None),
            ("", None),
        ] {
            let values = digits.bytes().map(|digit| f64::from(digit - b'0'));
            let curve = Curve {
                points: (1..).map(|step| step * STEP).zip(values).collect(),
                query: &Query::default(),
            };
            let rise = curve.rise(digits.len() as i64 * STEP, Threshold { factor: 2.0, margin: 1.0 });
            assert_eq!(rise.map(|rise| rise.since / STEP - 1), onset, "{digits}");
        }
    }
}

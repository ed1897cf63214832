//! The windows of a range aggregation, cut into elementary intervals.
//!
//! The window of each evaluation time is left-open and right-closed. The starts and ends of all windows divide time
//! into intervals. Each line is in one interval, and each window is a range of adjacent intervals. A line is therefore
//! added once, however many windows contain it.

use std::ops::Range;

/// Intervals are numbered with 32 bits.
const BUCKETS_MAX: u64 = 4_000_000_000;

/// Adjacent periods of equal length. Each includes its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Buckets {
    /// The length.
    pub stride_ns: i64,
    /// The start of any one of them.
    pub origin_ns: i64,
}

impl Buckets {
    /// Whether the buckets of an inclusive range are few enough to be counted.
    pub fn fit(self, range: (i64, i64)) -> bool {
        Windows::of_buckets(range, Some(self)).is_some()
    }
}

/// The windows of all evaluation times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Windows {
    /// Start of the first window, exclusive.
    pub from_ns: i64,
    /// End of the last window, inclusive.
    pub to_ns: i64,
    /// Window length. Greater than 0.
    pub range: u64,
    /// Time between window starts. Greater than 0.
    pub step: u64,
    /// Number of windows. At least 1.
    pub count: u64,
    /// A window's length is `lag` full steps plus `rest`.
    lag: u64,
    rest: u64,
    /// The number of window starts that do not coincide with the end of a window.
    beginnings: u64,
}

impl Windows {
    /// Creates `count` windows of length `range`. The first ends at `first_end_ns`, and each following one `step`
    /// later. Returns `None` if they overflow nanosecond timestamps.
    pub fn new(first_end_ns: i64, step: i64, count: usize, range: i64) -> Option<Self> {
        let last = i64::try_from(count).ok()?.checked_sub(1).filter(|last| *last >= 0)?;
        let to_ns = first_end_ns.checked_add(step.checked_mul(last)?)?;
        let from_ns = first_end_ns.checked_sub(range)?;
        to_ns.checked_sub(from_ns)?;
        let range = u64::try_from(range).ok().filter(|range| *range > 0)?;
        // The step is irrelevant for a single window.
        let step = if last == 0 { range } else { u64::try_from(step).ok().filter(|step| *step > 0)? };
        let (lag, rest, count) = (range / step, range % step, count as u64);
        let beginnings = match (lag, rest) {
            (0, _) => 1,
            (lag, 0) => lag.min(count),
            _ => count,
        };
        Some(Self { from_ns, to_ns, range, step, count, lag, rest, beginnings })
    }

    /// Creates a window for each bucket in an inclusive range, or else one for all of it. A bucket that starts before
    /// the least timestamp is left out. Returns `None` if there are too many.
    pub fn of_buckets((first, last): (i64, i64), buckets: Option<Buckets>) -> Option<Self> {
        let (from_ns, step) = match buckets {
            None => (first.saturating_sub(1), u64::MAX),
            Some(Buckets { stride_ns, origin_ns }) => {
                let step = u64::try_from(stride_ns).ok().filter(|step| *step > 0)?;
                let (first, stride) = (i128::from(first), i128::from(step));
                let from = first - (first - i128::from(origin_ns)).rem_euclid(stride) - 1;
                (i64::try_from(from).or_else(|_| i64::try_from(from + stride)).ok()?, step)
            }
        };
        let to_ns = last.max(from_ns);
        let count = to_ns.abs_diff(from_ns).div_ceil(step).max(1);
        let windows = Self { from_ns, to_ns, range: step, step, count, lag: 1, rest: 0, beginnings: 1 };
        (count <= BUCKETS_MAX).then_some(windows)
    }

    /// The first timestamp in an interval of [`Self::of_buckets`].
    pub fn bucket_start(&self, interval: u32) -> i64 {
        self.from_ns.saturating_add_unsigned(self.step * u64::from(interval) + 1)
    }

    /// The number of intervals: fewer than two per window.
    pub fn intervals(&self) -> usize {
        (self.beginnings + self.count - 1) as usize
    }

    /// Returns the interval that contains a timestamp, or `None` if no window contains it.
    #[inline]
    pub fn interval(&self, t: i64) -> Option<u32> {
        if t <= self.from_ns || t > self.to_ns {
            return None;
        }
        let after = t.abs_diff(self.from_ns) - 1;
        let (steps, rest) = (after / self.step, after % self.step);
        let begun = (steps + 1).min(self.count);
        let ended = (steps + u64::from(rest >= self.rest)).saturating_sub(self.lag);
        (ended < begun).then(|| (begun.min(self.beginnings) + ended - 1) as u32)
    }

    /// The start and end of a step's window.
    pub fn bounds(&self, step: usize) -> (i64, i64) {
        let from = self.from_ns + (self.step * step as u64) as i64;
        (from, from + self.range as i64)
    }

    /// The intervals of a step's window.
    pub fn run(&self, step: usize) -> Range<usize> {
        let (from, to) = self.bounds(step);
        match (self.interval(from + 1), self.interval(to)) {
            (Some(first), Some(last)) => first as usize..last as usize + 1,
            _ => 0..0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_in_the_runs_of_the_windows_that_hold_it() {
        for (step, count, range) in [
            (10, 5, 3),
            (10, 5, 10),
            (10, 5, 20),
            (10, 5, 25),
            (10, 3, 90),
            (10, 3, 95),
            (7, 1, 30),
            (1, 6, 1),
            (1, 4, 9),
        ] {
            let first_end = 4;
            let windows = Windows::new(first_end, step, count, range).unwrap();
            let runs: Vec<_> = (0..count).map(|i| windows.run(i)).collect();
            let mut seen = vec![false; windows.intervals()];
            for t in -120..120 {
                let interval = windows.interval(t);
                interval.iter().for_each(|i| seen[*i as usize] = true);
                for (i, run) in runs.iter().enumerate() {
                    let end = first_end + step * i as i64;
                    let held = end - range < t && t <= end;
                    let in_run = interval.is_some_and(|i| run.contains(&(i as usize)));
                    assert_eq!(held, in_run, "{t} in window {i} of {step} {count} {range}");
                }
            }
            assert!(seen.iter().all(|seen| *seen), "an interval that no time is in: {step} {count} {range}");
        }
    }

    #[test]
    fn buckets_cover_all_time() {
        let (all, minutes) = ((i64::MIN, i64::MAX), Buckets { stride_ns: 60_000_000_000, origin_ns: 7 });
        let windows = Windows::of_buckets(all, Some(minutes)).unwrap();
        let start = |t| windows.bucket_start(windows.interval(t).unwrap());
        assert_eq!(
            [6, 7, 60_000_000_006, 60_000_000_007].map(start),
            [-59_999_999_993, 7, 7, 60_000_000_007]
        );
        assert!(i64::MAX - start(i64::MAX) < minutes.stride_ns);
        assert!(!Buckets { stride_ns: 1_000_000_000, ..minutes }.fit(all));
        let whole = Windows::of_buckets(all, None).unwrap();
        assert_eq!([i64::MIN + 1, i64::MAX].map(|t| whole.interval(t)), [Some(0); 2]);
    }

    #[test]
    fn windows_outside_of_time_are_none() {
        for (first_end, step, count, range) in [
            (i64::MIN + 5, 1, 1, 10),
            (i64::MAX - 5, 10, 2, 10),
            (0, 0, 2, 10),
            (0, 1, 0, 10),
            (0, 1, 1, 0),
            (i64::MAX, 0, 1, i64::MAX),
            (0, -1, 2, 10),
        ] {
            let windows = Windows::new(first_end, step, count, range);
            let fine = count == 1 && range > 0 && first_end.checked_sub(range).is_some();
            assert_eq!(windows.is_some(), fine, "{first_end} {step} {count} {range}");
        }
        assert_eq!(Windows::new(i64::MAX, 0, 1, 5).unwrap().interval(i64::MAX), Some(0));
    }
}

//! Runs: what a rollup records about the samples that it omits.

/// Consecutive samples of a series within one bucket, of which a rollup keeps the first, the last and the extremes. They are of
/// one kind, have one start timestamp, and include no staleness marker and no long gap.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SampleRun {
    pub(crate) first: i64,
    /// Milliseconds from the first sample to the last.
    pub(crate) span: u32,
    /// Samples, kept or omitted; at least 3.
    pub(crate) count: u32,
    /// Their sum. NaN for histograms, and while the raw samples exist.
    pub(crate) sum: f64,
}

impl SampleRun {
    /// The timestamp of the last sample.
    #[inline]
    pub fn last(&self) -> i64 {
        self.first.saturating_add(self.span.into())
    }

    /// The timestamp of the first sample, by which [`stretches`] needs runs to be sorted.
    #[inline]
    pub fn first(&self) -> i64 {
        self.first
    }
}

/// The samples of a series that lie in one run.
#[derive(Clone, Copy, Debug)]
pub struct Stretch {
    /// The position of the first sample.
    pub first: usize,
    /// The position of the last sample, which is a later one.
    pub last: usize,
    /// The number of samples that are missing between them.
    pub omitted: u32,
    /// The sum of all samples, present or missing.
    pub(crate) sum: f64,
}

/// Locates sorted runs among the timestamps `t` of a series. Stretches share at most an end.
///
/// Late or repeated writes put further samples, or overlapping runs, into a run. These are taken to be among the omitted
/// samples, so nothing counts twice.
#[inline]
pub fn stretches<'a>(t: &'a [i64], runs: &'a [SampleRun]) -> impl Iterator<Item = Stretch> + 'a {
    let mut at = 0;
    runs.iter().filter_map(move |run| {
        // A counter's run usually keeps its ends alone, and follows the previous run.
        if matches!(t.get(at + 1..at + 3), Some(&[first, last]) if first == run.first && last == run.last()) {
            at += 2;
            return Some(Stretch {
                first: at - 1,
                last: at,
                omitted: run.count.saturating_sub(2),
                sum: run.sum,
            });
        }
        at += t[at..].iter().take_while(|t| **t < run.first).count();
        let present = t[at..].iter().take_while(|t| **t <= run.last()).count();
        if present < 2 {
            return None;
        }
        let (first, last) = (at, at + present - 1);
        at = last;
        let (mut count, mut sum) = (run.count, run.sum);
        if t[last] - t[first] != i64::from(run.span) {
            let share = (t[last] - t[first]) as f64 / f64::from(run.span);
            count = (f64::from(run.count - 1) * share).round() as u32 + 1;
            sum *= f64::from(count) / f64::from(run.count);
        }
        Some(Stretch { first, last, omitted: count.saturating_sub(present as u32), sum })
    })
}

//! Run-length encoded start timestamps of one series' float samples.
//!
//! Constraint: once a series has a known start timestamp, [`Starts::set`] is called for each later sample, even if its
//! start is unknown. A run may therefore span times without samples, but never a sample with a different start.

use std::sync::Arc;

use sextant_model::{NO_START, varint};

/// The runs of a new page. One with twice as many is split.
const PAGE_RUNS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    first: i64,
    last: i64,
    start: i64,
}

/// Runs as varints. A series that starts over with each sample would otherwise need far more for them than for its values.
#[derive(Clone, Debug)]
struct Page {
    last: i64,
    bytes: Arc<[u8]>,
}

impl Page {
    fn of(runs: &[Run]) -> Self {
        let (mut bytes, mut last) = (Vec::with_capacity(runs.len() * 8), 0_i64);
        for run in runs {
            for (to, from) in [(run.first, last), (run.last, run.first), (run.start, run.first)] {
                varint::put_zigzag(&mut bytes, to.wrapping_sub(from));
            }
            last = run.last;
        }
        Self { last, bytes: bytes.into() }
    }

    fn runs(&self) -> impl Iterator<Item = Run> {
        let (mut rest, mut last) = (&self.bytes[..], 0_i64);
        std::iter::from_fn(move || {
            let mut after = |from: i64| Some(from.wrapping_add(varint::get_zigzag(&mut rest)?));
            let first = after(last)?;
            last = after(first)?;
            Some(Run { first, last, start: after(first)? })
        })
    }

    fn memory(&self) -> usize {
        2 * size_of::<Self>() + self.bytes.len()
    }
}

/// Ascending, disjoint runs: those of the pages, and then the plain ones.
#[derive(Clone, Debug, Default)]
struct Older {
    pages: Vec<Page>,
    page_bytes: usize,
    plain: Vec<Run>,
}

impl Older {
    fn push(&mut self, run: Run) {
        self.plain.push(run);
        if self.plain.len() >= PAGE_RUNS {
            let page = Page::of(&self.plain);
            self.plain.clear();
            self.page_bytes += page.memory();
            self.pages.push(page);
        }
    }
}

/// Gives a time a start. It must not be after the last of the runs.
fn insert(runs: &mut Vec<Run>, t: i64, start: i64) {
    let i = runs.partition_point(|r| r.last < t);
    let new = Run { first: t, last: t, start };
    match runs[i] {
        r if r.start == start => runs[i].first = r.first.min(t),
        r if r.first > t && i > 0 && runs[i - 1].start == start => runs[i - 1].last = t,
        r if r.first > t => runs.insert(i, new),
        r => {
            let before = (r.first < t).then(|| Run { last: t - 1, ..r });
            let after = (r.last > t).then(|| Run { first: t + 1, ..r });
            runs.splice(i..=i, before.into_iter().chain([new]).chain(after));
        }
    }
}

/// The start timestamps of one series, as runs over time.
#[derive(Clone, Debug)]
pub(crate) struct Starts {
    /// The latest run. Stored inline, because nearly every series has only one.
    newest: Run,
    older: Option<Box<Older>>,
}

impl Starts {
    /// Creates the runs from a first sample. Samples up to `unknown_until`, if given, have no start timestamp.
    pub(crate) fn new(unknown_until: Option<i64>, t: i64, start: i64) -> Self {
        let Some(last) = unknown_until else {
            return Self { newest: Run { first: t, last: t, start }, older: None };
        };
        let mut starts = Self { newest: Run { first: i64::MIN, last, start: NO_START }, older: None };
        starts.set(t, start);
        starts
    }

    /// Records a sample's start.
    #[inline]
    pub(crate) fn set(&mut self, t: i64, start: i64) {
        if t > self.newest.last {
            if start == self.newest.start {
                self.newest.last = t;
            } else {
                let run = std::mem::replace(&mut self.newest, Run { first: t, last: t, start });
                self.older.get_or_insert_default().push(run);
            }
        } else if t < self.newest.first || start != self.newest.start {
            self.set_within(t, start);
        }
    }

    fn set_within(&mut self, t: i64, start: i64) {
        let older = self.older.get_or_insert_default();
        let index = older.pages.partition_point(|page| page.last < t);
        let mut runs = Vec::with_capacity(2 * PAGE_RUNS + 2);
        if let Some(page) = older.pages.get(index) {
            runs.extend(page.runs());
            insert(&mut runs, t, start);
            older.page_bytes -= page.memory();
            let size = if runs.len() < 2 * PAGE_RUNS { runs.len() } else { runs.len().div_ceil(2) };
            let pages = runs.chunks(size).map(Page::of).inspect(|page| older.page_bytes += page.memory());
            older.pages.splice(index..=index, pages);
        } else {
            runs.append(&mut older.plain);
            runs.push(self.newest);
            insert(&mut runs, t, start);
            self.newest = runs.pop().unwrap_or(self.newest);
            runs.into_iter().for_each(|run| older.push(run));
        }
    }

    /// The runs that follow some of the pages.
    fn runs_after(&self, pages: impl Fn(&[Page]) -> usize) -> impl Iterator<Item = Run> {
        let (all, plain) = self.older.as_ref().map(|o| (&o.pages[..], &o.plain[..])).unwrap_or_default();
        all[pages(all)..].iter().flat_map(Page::runs).chain(plain.iter().copied()).chain([self.newest])
    }

    /// The runs that do not end before a time.
    fn runs_from(&self, t: i64) -> impl Iterator<Item = Run> {
        self.runs_after(move |pages| pages.partition_point(|page| page.last < t))
            .skip_while(move |r| r.last < t)
    }

    /// Appends the start timestamp for each of `times`, which must be ascending.
    pub(crate) fn read(&self, times: &[i64], out: &mut Vec<i64>) {
        let mut runs = self.runs_from(times.first().copied().unwrap_or(i64::MAX)).peekable();
        for &t in times {
            while runs.next_if(|r| r.last < t).is_some() {}
            out.push(runs.peek().filter(|r| r.first <= t).map_or(NO_START, |r| r.start));
        }
    }

    /// The start timestamp of all samples within `range.0..=range.1`, if one run covers them.
    pub(crate) fn common(&self, range: (i64, i64)) -> Option<i64> {
        let mut runs = self.runs_from(range.0).take_while(|r| r.first <= range.1);
        let start = runs.next().map_or(NO_START, |r| r.start);
        runs.next().is_none().then_some(start)
    }

    /// Whether one of the last `count` runs has an earlier start than the run before it.
    pub(crate) fn went_back(&self, count: usize) -> bool {
        if self.older.is_none() {
            return false;
        }
        let runs = self.runs_after(|pages| pages.len().saturating_sub(count.div_ceil(PAGE_RUNS)));
        let starts = Vec::from_iter(runs.map(|run| run.start));
        !starts[starts.len().saturating_sub(count + 1)..].is_sorted()
    }

    /// Memory use in bytes.
    pub(crate) fn memory(&self) -> usize {
        let older = |o: &Older| size_of::<Older>() + o.page_bytes + o.plain.capacity() * size_of::<Run>();
        size_of::<Self>() + self.older.as_deref().map_or(0, older)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_start_for_each_pair_of_samples_takes_little_in_any_order() {
        let mut starts = Starts::new(None, 0, 0);
        for t in (0..1000).map(|step| step * 377 % 1000 * 15_000) {
            starts.set(t, t);
            starts.set(t + 1, t);
        }
        assert!(starts.memory() < 10_000 && !starts.went_back(100), "{}", starts.memory());
    }

    proptest! {
        #[test]
        fn starts_are_those_of_the_last_write(writes in proptest::collection::vec((-100i64..100, 0i64..4), 1..400), plain in 0usize..10) {
            let mut naive = BTreeMap::new();
            let mut starts: Option<Starts> = None;
            let mut newest = None;
            for (i, &(t, s)) in writes.iter().enumerate() {
                let s = if i < plain { 0 } else { s };
                match &mut starts {
                    Some(x) => x.set(t, s),
                    None if s != 0 => starts = Some(Starts::new(newest, t, s)),
                    None => newest = newest.max(Some(t)),
                }
                naive.insert(t, s);
            }
            if let Some(x) = starts {
                let times: Vec<i64> = naive.keys().copied().collect();
                let mut out = Vec::new();
                x.read(&times, &mut out);
                for range in (-100..100).flat_map(|first| [(first, first), (first, first + 5)]) {
                    let mut inside = naive.range(range.0..=range.1);
                    prop_assert!(x.common(range).is_none_or(|common| inside.all(|(_, s)| *s == common)));
                }
                prop_assert_eq!(out, naive.into_values().collect::<Vec<_>>());
            }
        }
    }
}

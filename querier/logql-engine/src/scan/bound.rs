//! Finds a time beyond which the first lines of a scan cannot lie, without a read.
//!
//! The row groups of different places cover the same time. Without a bound, each would add lines that the next ones displace.

use std::{cmp::Reverse, collections::BinaryHeap, rc::Rc};

use sextant_storage_logs::Deleted;

use super::{Stored, StoredUnit};
use crate::Direction;

/// Ascending timestamps of one run.
type Times = Box<dyn DoubleEndedIterator<Item = i64>>;

/// A time up to which the units have at least `limit` lines. They are sorted by their first time in the direction, which comes with each.
pub(crate) fn known_bound<'a>(
    units: impl Iterator<Item = (i64, &'a StoredUnit)>,
    limit: usize,
    direction: Direction,
) -> Option<i64> {
    let next_of = |times: &mut Times| match direction {
        Direction::Forward => times.next(),
        Direction::Backward => times.next_back(),
    };
    let (mut units, mut runs) = (units.peekable(), Vec::new());
    // The rank and the value of each run's next time, with its position in `runs`.
    let mut heap = BinaryHeap::<Reverse<(i64, i64, usize)>>::new();
    let entry = |time: i64, run: usize| Reverse((direction.rank(time), time, run));
    let (mut last, mut count) = (None, 0);
    while count < limit {
        while let Some((_, unit)) = units.next_if(|(first, _)| {
            heap.peek().is_none_or(|Reverse((next, ..))| direction.rank(*first) <= *next)
        }) {
            for mut times in unit.peek().iter().flat_map(known_times) {
                heap.extend(next_of(&mut times).map(|time| entry(time, runs.len())));
                runs.push(times);
            }
        }
        let Reverse((_, time, run)) = heap.pop()?;
        heap.extend(next_of(&mut runs[run]).map(|time| entry(time, run)));
        // Rows with equal times may be duplicates, which count once.
        count += usize::from(last.replace(time) != Some(time));
    }
    last
}

/// For each run, its times in the scan's range if they are cached. Otherwise the index still has the first and the last.
fn known_times(stored: &Stored) -> Vec<Times> {
    let (cached, range) = (Rc::new(stored.block.cached_times(stored.group)), stored.of.scan.range);
    let complete = stored.runs.iter().filter(|run| stored.block.deleted(run) == Deleted::Nothing);
    let times = complete.map(|run| -> Times {
        match cached.between(run, range) {
            Some(rows) => {
                let cached = cached.clone();
                Box::new(rows.map(move |row| cached.timestamp(row as usize)))
            }
            None => Box::new(
                [run.min_ns, run.max_ns].into_iter().filter(move |t| (range.0..=range.1).contains(t)),
            ),
        }
    });
    times.collect()
}

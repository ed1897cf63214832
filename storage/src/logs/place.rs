//! Divides rows among row groups by place (ADR 53).

use sextant_model::Labels;

use super::{LogRow, pages::GROUP_ROWS};
use crate::places::{PlaceKey, name_hash};

/// A row group with fewer rows is not full, so a place needs this many to have row groups of its own.
pub(super) const FULL_ROWS: usize = GROUP_ROWS / 2;
/// The first of these labels that a stream has divides its namespace.
const WORKLOAD_LABELS: [&str; 2] = ["workload", "service_name"];

/// The streams that are stored together: those of one workload in one namespace and cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StreamPlace {
    namespace: PlaceKey,
    workload: u32,
}

impl StreamPlace {
    pub fn of(labels: &Labels) -> Self {
        let workload = WORKLOAD_LABELS.into_iter().find_map(|name| labels.get(name));
        Self { namespace: PlaceKey::of(labels), workload: name_hash(workload.unwrap_or("")) }
    }
}

/// Divides rows that are sorted by (stream, time) into sets of whole streams, in the order of places. A busy place is a set of its
/// own, and quiet neighbours share one of about a row group.
pub(super) fn by_place(rows: &[LogRow], place_of: impl Fn(u32) -> StreamPlace) -> Vec<Vec<&[LogRow]>> {
    let streams = rows.chunk_by(|a, b| a.stream == b.stream).map(|rows| (place_of(rows[0].stream), rows));
    let mut streams = Vec::from_iter(streams);
    streams.sort_by_key(|(place, _)| *place);
    let mut sets: Vec<Vec<&[LogRow]>> = Vec::new();
    // The positions of the shared sets, and the rows in the last one.
    let (mut shared, mut shared_rows) = (Vec::new(), 0);
    for place in streams.chunk_by(|a, b| a.0 == b.0) {
        let own = place.iter().map(|(_, rows)| *rows);
        let count: usize = own.clone().map(<[_]>::len).sum();
        if count >= FULL_ROWS {
            sets.push(own.collect());
            continue;
        }
        if shared.is_empty() || shared_rows + count > GROUP_ROWS {
            shared.push(sets.len());
            sets.push(Vec::new());
            shared_rows = 0;
        }
        sets[shared[shared.len() - 1]].extend(own);
        shared_rows += count;
    }
    // A merge would have to rewrite a small last row group.
    if let [.., previous, last] = shared[..]
        && shared_rows < FULL_ROWS
    {
        let rest = sets.remove(last);
        sets[previous].extend(rest);
    }
    for set in &mut sets {
        set.sort_unstable_by_key(|rows| rows[0].stream);
    }
    sets
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn a_place_is_in_one_set_and_a_busy_one_is_alone() {
        let mut rng = StdRng::seed_from_u64(3);
        for _ in 0..20 {
            let (mut rows, mut places) = (Vec::new(), Vec::new());
            for stream in 0..rng.random_range(1..30) {
                let namespace = PlaceKey::new("eu", ["a", "b", "c"][rng.random_range(0..3)]);
                places.push(StreamPlace { namespace, workload: rng.random_range(0..6) });
                let count = rng.random_range(1..[100, 8000, 20_000][stream as usize % 3]);
                rows.extend((0..count).map(|row| LogRow { timestamp_ns: 0, stream, batch: 0, row }));
            }
            let place_of = |stream: u32| places[stream as usize];
            let (sets, mut seen) = (by_place(&rows, place_of), BTreeSet::new());
            for set in &sets {
                assert!(set.is_sorted_by_key(|rows| rows[0].stream));
                let own = BTreeSet::from_iter(set.iter().map(|rows| place_of(rows[0].stream)));
                for place in &own {
                    let count = rows.iter().filter(|row| place_of(row.stream) == *place).count();
                    assert!(seen.insert(*place) && (count < FULL_ROWS || own.len() == 1));
                }
            }
            assert!(sets.iter().filter(|set| set.concat().len() < FULL_ROWS).count() <= 1);
            let mut all = sets.concat().concat();
            all.sort();
            assert!(all == rows);
        }
    }
}

//! Divides rows among row groups by place and by time (ADR 53).

use sextant_model::Labels;
use sextant_storage::{PlaceKey, name_hash};

use super::{LogRow, pages::GROUP_ROWS};

/// A row group with fewer rows is not full, so a place needs this many to have row groups of its own.
pub(super) const FULL_ROWS: usize = GROUP_ROWS / 2;
/// A row group that is laid out covers about this long, unless it would have fewer rows than this. Shorter ones would serve a short
/// range better, but each repeats its dictionaries and adds its runs to what every query opens.
const SLICE_NS: u64 = 15 * 60 * SECOND_NS;
pub(super) const SLICE_ROWS_MIN: usize = 6 << 10;
/// Up to these limits, lines are only cut by time. One pod's lines then cost little even so, and the workloads of a request share
/// its ids in one dictionary.
const SMALL_STREAMS_MAX: u64 = 256;
const SMALL_LINES_PER_SECOND_MAX: u64 = 1000;
const SECOND_NS: u64 = 1_000_000_000;
/// The number of rows from which a duration is estimated.
const SAMPLE_ROWS: usize = 1024;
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

/// Whether this many streams and lines in a duration gain too little from a layout by place.
pub fn is_small(streams: u64, lines: u64, duration_ns: u64) -> bool {
    streams <= SMALL_STREAMS_MAX && lines <= SMALL_LINES_PER_SECOND_MAX * (duration_ns / SECOND_NS)
}

/// [`is_small`] for rows that are sorted by stream.
pub(super) fn are_few(rows: &[LogRow]) -> bool {
    is_small(rows.chunk_by(|a, b| a.stream == b.stream).count() as u64, rows.len() as u64, duration_ns(rows))
}

/// The number of row groups for a set of places that is laid out.
pub(super) fn slices(rows: &[LogRow]) -> usize {
    let wanted = duration_ns(rows).div_ceil(SLICE_NS) as usize;
    wanted.min(rows.len() / SLICE_ROWS_MIN).max(rows.len().div_ceil(GROUP_ROWS))
}

/// Twice the time that the middle half of the rows cover, since some senders have wrong clocks.
fn duration_ns(rows: &[LogRow]) -> u64 {
    let mut times =
        Vec::from_iter(rows.iter().step_by(rows.len() / SAMPLE_ROWS + 1).map(|row| row.timestamp_ns));
    times.sort_unstable();
    let quartiles = times.get(times.len() / 4).zip(times.get(times.len() * 3 / 4));
    quartiles.map_or(0, |(first, third)| first.abs_diff(*third).saturating_mul(2))
}

/// Divides rows that are sorted by (stream, time) into sets of whole streams, in the order of places. A busy place is a set of its
/// own, and quiet neighbours share one of about a row group.
pub(super) fn by_place(rows: &[LogRow], place_of: impl Fn(u32) -> StreamPlace) -> Vec<Vec<&[LogRow]>> {
    let streams = rows.chunk_by(|a, b| a.stream == b.stream).map(|rows| (place_of(rows[0].stream), rows));
    let mut streams = Vec::from_iter(streams);
    streams.sort_by_key(|(place, _)| *place);
    let rows_of =
        |place: &[(StreamPlace, &[LogRow])]| place.iter().map(|(_, rows)| rows.len()).sum::<usize>();
    let mut sets: Vec<Vec<&[LogRow]>> = Vec::new();
    // The positions of the shared sets, and the rows in the last one.
    let (mut shared, mut shared_rows) = (Vec::new(), 0);
    for namespace in streams.chunk_by(|a, b| a.0.namespace == b.0.namespace) {
        let places = namespace.chunk_by(|a, b| a.0 == b.0);
        let quiet_rows: usize = places.clone().map(rows_of).filter(|count| *count < FULL_ROWS).sum();
        // A full set ends early rather than divide a namespace.
        let mut has_ended =
            shared.is_empty() || (shared_rows >= FULL_ROWS && shared_rows + quiet_rows > GROUP_ROWS);
        for place in places {
            let (own, count) = (place.iter().map(|(_, rows)| *rows), rows_of(place));
            if count >= FULL_ROWS {
                sets.push(own.collect());
                continue;
            }
            if has_ended || shared_rows + count > GROUP_ROWS {
                shared.push(sets.len());
                sets.push(Vec::new());
                shared_rows = 0;
                has_ended = false;
            }
            sets[shared[shared.len() - 1]].extend(own);
            shared_rows += count;
        }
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

    use rand::{RngExt, SeedableRng, rngs::StdRng};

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

//! The rows and bytes of each run by minute, or by a longer period if its streams are quiet. They answer counts over whole periods
//! without the line table.
//!
//! A row group has this, with the last part for each run that spans several slots (`v` is a varint):
//! ```text
//! v period in nanoseconds, unless it is a minute
//! v slots with rows, except the last { v rows, v bytes, v distance to the next }
//! ```
//! The first nanosecond of a period has a slot of its own, so that a window may include either of its ends.
//!
//! Release 0.4.0 knows only minutes. It takes a period for an impossible number of slots, and reads the row group instead.

use std::ops::Range;

use sextant_model::varint;

use super::{LogBlockReader, LogRow, Run};

const MINUTE: Period = Period::minutes(1);
/// A row group has the first of these that it can afford.
const PERIODS: [Period; 4] = [MINUTE, Period::minutes(5), Period::minutes(15), Period::minutes(60)];
/// With fewer rows per entry, the entries would add more than a percent to a row group's size.
const ROWS_PER_ENTRY_MIN: usize = 16;

/// In nanoseconds.
#[derive(Clone, Copy, PartialEq)]
struct Period(i64);

impl Period {
    const fn minutes(count: i64) -> Self {
        Self(count * 60_000_000_000)
    }

    #[inline]
    fn slot_of(self, timestamp_ns: i64) -> i64 {
        2 * timestamp_ns.div_euclid(self.0) + i64::from(timestamp_ns % self.0 != 0)
    }

    fn divides(self, run: &Run) -> bool {
        self.slot_of(run.min_ns) != self.slot_of(run.max_ns)
    }

    /// The first and last time of a slot, within those of a run.
    fn span_of(self, slot: i64, run: &Run) -> (i64, i64) {
        let start = |slot: i128| (slot >> 1) * i128::from(self.0) + (slot & 1);
        let within = |t: i128| t.max(run.min_ns.into()).min(run.max_ns.into()) as i64;
        (within(start(slot.into())), within(start(i128::from(slot) + 1) - 1))
    }
}

/// Counts the rows of a row group, which are sorted by stream and time.
#[derive(Default)]
pub(super) struct MinuteCounter(Vec<Count>);

#[derive(Clone, Copy)]
struct Count {
    stream: u32,
    slot: i64,
    /// The time of the first row.
    timestamp_ns: i64,
    rows: u64,
    bytes: u64,
}

impl MinuteCounter {
    #[inline]
    pub fn add(&mut self, &LogRow { stream, timestamp_ns, .. }: &LogRow, bytes: u64) {
        self.push(Count { stream, slot: MINUTE.slot_of(timestamp_ns), timestamp_ns, rows: 1, bytes });
    }

    #[inline]
    fn push(&mut self, count: Count) {
        match self.0.last_mut().filter(|last| (last.stream, last.slot) == (count.stream, count.slot)) {
            Some(last) => {
                last.rows += count.rows;
                last.bytes += count.bytes;
            }
            None => self.0.push(count),
        }
    }

    pub fn encode(&self, rows: usize) -> Vec<u8> {
        PERIODS.into_iter().find_map(|period| self.encode_by(period, rows)).unwrap_or_default()
    }

    /// Returns `None` if there would be too many entries.
    fn encode_by(&self, period: Period, rows: usize) -> Option<Vec<u8>> {
        let mut joined = Self::default();
        for count in &self.0 {
            joined.push(Count { slot: period.slot_of(count.timestamp_ns), ..*count });
        }
        let runs = joined.0.chunk_by(|a, b| a.stream == b.stream).filter(|run| run.len() > 1);
        let (mut out, entries) = (Vec::new(), runs.clone().map(|run| run.len() - 1).sum::<usize>());
        if entries * ROWS_PER_ENTRY_MIN > rows {
            return None;
        }
        if entries > 0 && period != MINUTE {
            varint::put(&mut out, period.0 as u64);
        }
        for run in runs {
            varint::put(&mut out, run.len() as u64 - 1);
            for (count, next) in run.iter().zip(&run[1..]) {
                for number in [count.rows, count.bytes, next.slot.abs_diff(count.slot)] {
                    varint::put(&mut out, number);
                }
            }
        }
        Some(out)
    }
}

/// The period of a row group's counts, and the number of bytes that state it.
fn period_of(encoded: &[u8]) -> (Period, usize) {
    let mut behind = encoded;
    let first = varint::get(&mut behind);
    let stated = PERIODS[1..].iter().find(|period| Some(period.0 as u64) == first);
    stated.map_or((MINUTE, 0), |period| (*period, encoded.len() - behind.len()))
}

/// The part of a row group's counts that belongs to a run. `after` is the end of the previous run's part, or else 0.
#[inline]
pub(super) fn counts_of(encoded: &[u8], after: usize, run: &Run) -> Range<usize> {
    if encoded.is_empty() {
        return 0..0;
    }
    let (period, header) = period_of(encoded);
    let start = after.max(header);
    let end = || {
        let mut rest = encoded.get(start..).filter(|rest| !rest.is_empty() && period.divides(run))?;
        for _ in 0..3 * varint::count(&mut rest, 3)? {
            varint::get(&mut rest)?;
        }
        Some(encoded.len() - rest.len())
    };
    start..end().unwrap_or(start)
}

/// The start of a row group's counts, which the results of [`counts_of`] for any of its runs may follow.
pub(super) fn header(encoded: &[u8]) -> &[u8] {
    &encoded[..period_of(encoded).1]
}

pub(super) fn decode(encoded: &[u8], runs: &[Run]) -> Option<Vec<Run>> {
    let (period, header) = period_of(encoded);
    let mut rest = &encoded[header..];
    let mut pieces = Vec::with_capacity(rest.len() / 3);
    for run in runs.iter().filter(|run| period.divides(run)) {
        let (mut left, mut slot) = (*run, period.slot_of(run.min_ns));
        for _ in 0..varint::count(&mut rest, 3)? {
            let (rows, bytes) = (u32::try_from(varint::get(&mut rest)?).ok()?, varint::get(&mut rest)?);
            let (min_ns, max_ns) = period.span_of(slot, run);
            pieces.push(Run { rows, bytes, min_ns, max_ns, ..left });
            (left.rows, left.bytes) = (left.rows.checked_sub(rows)?, left.bytes.checked_sub(bytes)?);
            left.start += rows;
            slot = slot.checked_add_unsigned(varint::get(&mut rest)?)?;
        }
        pieces.push(Run { min_ns: period.span_of(slot, run).0, ..left });
    }
    rest.is_empty().then_some(pieces)
}

impl LogBlockReader {
    /// The runs of a row group that span several of its periods, cut at each. A period is a minute, or up to an hour if the streams are
    /// quiet. The times of a piece are bounds, and deleted rows count too. Empty if the block does not have these counts.
    pub fn minutes(&self, group: usize) -> Vec<Run> {
        let encoded =
            self.streams.minutes.get(group).filter(|counts| !counts.is_empty()).zip(self.groups().get(group));
        encoded.and_then(|(encoded, group)| decode(encoded, &group.runs)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn quiet_streams_are_counted_by_longer_periods_which_the_last_release_ignores() {
        let mut rng = StdRng::seed_from_u64(1);
        for (count, period) in [9000, 2000, 600, 150].into_iter().zip(PERIODS) {
            // Some lines lie on a boundary or next to it, before and after 1970.
            let mut time = |line| match line {
                0..4 => 2 * period.0 - period.0 * 4 * (line / 3) + line % 3 - 1,
                _ => rng.random_range(-130 * MINUTE.0..130 * MINUTE.0),
            };
            let mut times = Vec::from_iter((0..count).map(&mut time));
            times.sort_unstable();
            let mut counter = MinuteCounter::default();
            for &timestamp_ns in &times {
                counter.add(&LogRow { timestamp_ns, stream: 0, batch: 0, row: 0 }, 7);
            }
            let (rows, min_ns, max_ns) = (count as u32, times[0], times[times.len() - 1]);
            let run = Run { stream: 0, start: 0, rows, bytes: 7 * count as u64, min_ns, max_ns };
            let encoded = counter.encode(times.len());
            let pieces = decode(&encoded, &[run]).unwrap();
            let expected = Vec::from_iter(times.chunk_by(|a, b| period.slot_of(*a) == period.slot_of(*b)));
            assert_eq!(pieces.len(), expected.len(), "{count} lines");
            for (piece, own) in pieces.iter().zip(expected) {
                assert_eq!(&times[piece.start as usize..][..piece.rows as usize], own);
                assert!(piece.min_ns <= own[0] && own[own.len() - 1] <= piece.max_ns);
                assert_eq!(period.slot_of(piece.min_ns), period.slot_of(piece.max_ns));
                assert_eq!(piece.bytes, 7 * own.len() as u64);
            }
            assert_eq!([header(&encoded), &encoded[counts_of(&encoded, 0, &run)]].concat(), encoded);
            // This is the first step of its decoder.
            assert_eq!(varint::count(&mut &encoded[..], 3).is_some(), period == MINUTE);
        }
    }
}

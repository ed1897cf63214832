//! The rows and bytes of each run by minute. They answer counts over whole minutes without the line table.
//!
//! A row group has this for each run that spans several slots (`v` is a varint):
//! ```text
//! v slots with rows, except the last { v rows, v bytes, v distance to the next }
//! ```
//! The first nanosecond of a minute has a slot of its own, so that a window may include either of its ends.

use sextant_model::varint;

use super::{LogBlockReader, LogRow, Run};

const MINUTE_NS: i64 = 60_000_000_000;
/// A row group with fewer rows per entry has none, because they would add more than a percent to its size.
const ROWS_PER_ENTRY_MIN: usize = 16;

fn slot_of(timestamp_ns: i64) -> i64 {
    2 * timestamp_ns.div_euclid(MINUTE_NS) + i64::from(timestamp_ns % MINUTE_NS != 0)
}

/// The first and last time of a slot, within those of a run.
fn span_of(slot: i64, run: &Run) -> (i64, i64) {
    let start = |slot: i128| (slot >> 1) * i128::from(MINUTE_NS) + (slot & 1);
    let within = |t: i128| t.max(run.min_ns.into()).min(run.max_ns.into()) as i64;
    (within(start(slot.into())), within(start(i128::from(slot) + 1) - 1))
}

/// Counts the rows of a row group, which are sorted by stream and time.
#[derive(Default)]
pub(super) struct MinuteCounter(Vec<Count>);

struct Count {
    stream: u32,
    slot: i64,
    rows: u64,
    bytes: u64,
}

impl MinuteCounter {
    #[inline]
    pub fn add(&mut self, row: &LogRow, bytes: u64) {
        let (stream, slot) = (row.stream, slot_of(row.timestamp_ns));
        match self.0.last_mut().filter(|last| (last.stream, last.slot) == (stream, slot)) {
            Some(last) => (last.rows, last.bytes) = (last.rows + 1, last.bytes + bytes),
            None => self.0.push(Count { stream, slot, rows: 1, bytes }),
        }
    }

    pub fn encode(&self, rows: usize) -> Vec<u8> {
        let (mut out, mut entries) = (Vec::new(), 0);
        for run in self.0.chunk_by(|a, b| a.stream == b.stream).filter(|run| run.len() > 1) {
            entries += run.len() - 1;
            varint::put(&mut out, run.len() as u64 - 1);
            for (count, next) in run.iter().zip(&run[1..]) {
                for number in [count.rows, count.bytes, next.slot.abs_diff(count.slot)] {
                    varint::put(&mut out, number);
                }
            }
        }
        if entries * ROWS_PER_ENTRY_MIN <= rows { out } else { Vec::new() }
    }
}

pub(super) fn decode(mut rest: &[u8], runs: &[Run]) -> Option<Vec<Run>> {
    let mut pieces = Vec::with_capacity(rest.len() / 3);
    for run in runs.iter().filter(|run| slot_of(run.min_ns) != slot_of(run.max_ns)) {
        let (mut left, mut slot) = (*run, slot_of(run.min_ns));
        for _ in 0..varint::count(&mut rest, 3)? {
            let (rows, bytes) = (u32::try_from(varint::get(&mut rest)?).ok()?, varint::get(&mut rest)?);
            let (min_ns, max_ns) = span_of(slot, run);
            pieces.push(Run { rows, bytes, min_ns, max_ns, ..left });
            (left.rows, left.bytes) = (left.rows.checked_sub(rows)?, left.bytes.checked_sub(bytes)?);
            left.start += rows;
            slot = slot.checked_add_unsigned(varint::get(&mut rest)?)?;
        }
        pieces.push(Run { min_ns: span_of(slot, run).0, ..left });
    }
    rest.is_empty().then_some(pieces)
}

impl LogBlockReader {
    /// The runs of a row group that span several minutes, cut at each minute. The times of a piece are bounds, and deleted rows
    /// count too. Empty if the block does not have these counts.
    pub fn minutes(&self, group: usize) -> Vec<Run> {
        let encoded = self.opened.outline.minutes.get(group).zip(self.groups().get(group));
        encoded.and_then(|(encoded, group)| decode(encoded, &group.runs)).unwrap_or_default()
    }
}

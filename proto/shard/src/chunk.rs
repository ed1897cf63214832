//! Compressed rows of a group of series: one timestamp column, and one value column per member. A head keeps its floats in
//! chunks, and sends them to queriers without decoding them ([`ChunkSet`]). They are never stored on disk.
//!
//! Format: `bytes` holds the packed timestamps (deltas minus the minimum delta), then each member's [`Column`], then
//! padding. `ends[i]` is the end offset of member i's column. An empty column means that the member has no value in
//! these rows. Other processes decode timestamps and columns, so a change to either needs a new [`sextant_proto::FormatVersion`].

mod bits;
mod column;
mod set;

use std::ops::Range;

use self::{
    bits::{PADDING, WIDTH_MAX, pack, packed_len, unpack, width_of},
    column::full_mask,
};
pub use self::{
    column::{Column, HINT_UNKNOWN, ROWS_MAX},
    set::{ChunkSet, Chunks},
};

/// The step width of timestamps that are too far apart to be packed, and take 8 bytes each.
const UNPACKED: u8 = 64;

/// An immutable, compressed block of a group's rows.
#[derive(Debug)]
pub struct Chunk {
    times: Times,
    t_last: i64,
    ends: Box<[u32]>,
    bytes: Box<[u8]>,
}

/// What is needed to decode packed timestamps.
#[derive(Clone, Copy, Debug)]
struct Times {
    first: i64,
    step_base: u64,
    step_width: u8,
    rows: u8,
}

/// Decoding buffers, reused across chunks.
#[derive(Default)]
pub struct ChunkBuf {
    times: Vec<i64>,
    column: Column,
}

/// Builds a chunk from the members' columns, in order.
pub struct ChunkBuilder {
    times: Times,
    t_last: i64,
    ends: Vec<u32>,
    bytes: Vec<u8>,
}

impl Chunk {
    /// Starts a chunk from its rows' timestamps: 1 to [`ROWS_MAX`] of them, strictly ascending.
    pub fn builder(times: &[i64], members: usize) -> ChunkBuilder {
        debug_assert!(!times.is_empty() && times.len() <= ROWS_MAX);
        let steps = || times.windows(2).map(|w| w[1].wrapping_sub(w[0]) as u64);
        let low = steps().min().unwrap_or(0);
        let width = width_of(steps().max().unwrap_or(0) - low);
        let mut bytes = Vec::with_capacity(64 + members * 32);
        let (step_base, step_width) = if width <= WIDTH_MAX {
            pack(&mut bytes, steps().map(|s| s - low), width);
            (low, width as u8)
        } else {
            times.iter().for_each(|t| bytes.extend_from_slice(&t.to_le_bytes()));
            (0, UNPACKED)
        };
        ChunkBuilder {
            times: Times { first: times[0], step_base, step_width, rows: times.len() as u8 },
            t_last: times[times.len() - 1],
            ends: Vec::with_capacity(members),
            bytes,
        }
    }

    /// First and last timestamp of the rows.
    #[inline]
    pub fn range(&self) -> (i64, i64) {
        (self.times.first, self.t_last)
    }

    /// The timestamps of the rows.
    pub fn times(&self) -> Vec<i64> {
        let mut times = Vec::with_capacity(self.times.rows());
        self.times.decode(&self.bytes, &mut times);
        times
    }

    /// Memory use in bytes.
    pub fn memory(&self) -> usize {
        size_of::<Self>() + 48 + self.ends.len() * 4 + self.bytes.len()
    }

    /// The position of a member's column in `bytes`.
    fn column(&self, member: usize) -> Option<Range<usize>> {
        let end = *self.ends.get(member)? as usize;
        let start = if member == 0 { self.times.byte_len() } else { self.ends[member - 1] as usize };
        (start < end).then_some(start..end)
    }

    /// A member's column and all bytes after it, which serve as padding.
    fn column_bytes(&self, member: usize) -> Option<&[u8]> {
        self.column(member).map(|column| &self.bytes[column.start..])
    }

    /// Decodes the timestamps and a member's column. Returns `false` if it has none.
    fn decode(&self, member: usize, buf: &mut ChunkBuf) -> bool {
        let Some(bytes) = self.column_bytes(member) else { return false };
        self.times.decode(&self.bytes, &mut buf.times);
        buf.column.decode(bytes, self.times.rows());
        true
    }

    /// Bit i is set if the member has a value in row i.
    pub fn mask(&self, member: usize) -> u64 {
        self.column_bytes(member).map_or(0, |bytes| Column::mask_of(bytes, self.times.rows()))
    }

    /// Calls `f` with each row's timestamp and value bits, if any. Does nothing if the member has no values.
    pub fn rows(&self, member: usize, buf: &mut ChunkBuf, mut f: impl FnMut(i64, Option<u64>)) {
        if !self.decode(member, buf) {
            return;
        }
        let (mask, mut values) = (buf.column.mask(), buf.column.values().iter());
        for (i, &t) in buf.times.iter().enumerate() {
            f(t, if mask >> i & 1 == 1 { values.next().copied() } else { None });
        }
    }

    /// The member's cell in the row at a time, if there is such a row.
    pub fn at(&self, member: usize, t: i64) -> Option<Option<u64>> {
        let mut found = None;
        if (self.times.first..=self.t_last).contains(&t) {
            self.rows(member, &mut ChunkBuf::default(), |at, bits| {
                found = found.or((at == t).then_some(bits))
            });
        }
        found
    }

    /// Adds the member's cell of every row to a column, which must then have at most [`ROWS_MAX`] rows.
    pub fn append_cells(&self, member: usize, buf: &mut ChunkBuf, out: &mut Column) {
        match self.column_bytes(member) {
            Some(bytes) => {
                buf.column.decode(bytes, self.times.rows());
                out.append(&buf.column);
            }
            None => (0..self.times.rows).for_each(|_| out.push(None)),
        }
    }

    /// Appends the member's samples within `start..=end`.
    pub fn read(
        &self,
        member: usize,
        range: (i64, i64),
        buf: &mut ChunkBuf,
        t: &mut Vec<i64>,
        v: &mut Vec<f64>,
    ) {
        if range.0 <= self.t_last && self.times.first <= range.1 && self.decode(member, buf) {
            buf.append_samples(buf.rows_within(range), t, v);
        }
    }
}

impl Times {
    fn rows(self) -> usize {
        self.rows.into()
    }

    /// The size of the encoded timestamps.
    fn byte_len(self) -> usize {
        match self.step_width {
            UNPACKED => self.rows() * 8,
            width => packed_len(self.rows() - 1, width.into()),
        }
    }

    /// Replaces the contents of `out`. `bytes` must extend [`PADDING`] bytes past the timestamps.
    fn decode(self, bytes: &[u8], out: &mut Vec<i64>) {
        out.clear();
        if self.step_width == UNPACKED {
            out.extend(bytes.as_chunks().0.iter().take(self.rows()).map(|raw| i64::from_le_bytes(*raw)));
            return;
        }
        let (mut t, base) = (self.first, self.step_base);
        out.push(t);
        out.extend(unpack(bytes, self.rows() - 1, self.step_width.into()).map(move |s| {
            t = t.wrapping_add(base.wrapping_add(s) as i64);
            t
        }));
    }
}

impl ChunkBuf {
    /// The decoded rows whose timestamps are within `start..=end`.
    fn rows_within(&self, range: (i64, i64)) -> Range<usize> {
        let from = self.times.iter().take_while(|t| **t < range.0).count();
        from..self.times.len() - self.times[from..].iter().rev().take_while(|t| **t > range.1).count()
    }

    /// Appends the samples of some of the decoded rows.
    fn append_samples(&self, rows: Range<usize>, t: &mut Vec<i64>, v: &mut Vec<f64>) {
        let (mask, values) = (self.column.mask(), self.column.values());
        let values = if values.len() == self.times.len() {
            t.extend_from_slice(&self.times[rows.clone()]);
            &values[rows]
        } else {
            t.extend(rows.clone().filter(|row| mask >> row & 1 == 1).map(|row| self.times[row]));
            &values[values_within(mask, &rows)]
        };
        v.extend(values.iter().map(|&bits| f64::from_bits(bits)));
    }
}

/// The indexes of the values that a column with this mask has in some rows.
fn values_within(mask: u64, rows: &Range<usize>) -> Range<usize> {
    let before = |row| (mask & full_mask(row)).count_ones() as usize;
    before(rows.start)..before(rows.end)
}

impl ChunkBuilder {
    /// Adds the next member's column. `keep_empty` stores a column that has no values, for rows that mark deletions.
    pub fn push(&mut self, column: &Column, hint: &mut u8, keep_empty: bool) {
        if keep_empty || !column.values().is_empty() {
            column.encode(hint, &mut self.bytes);
        }
        self.ends.push(self.bytes.len() as u32);
    }

    /// Returns the chunk.
    pub fn finish(self) -> Chunk {
        // Copied, because the allocator keeps a block in place when it shrinks by less than half.
        let bytes = [&self.bytes[..], &[0; PADDING]].concat().into();
        Chunk { times: self.times, t_last: self.t_last, ends: self.ends.into(), bytes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_and_odd_timestamps_come_back() {
        for times in [
            vec![5],
            (0..60).map(|i| 1_700_000_000_000 + i * 15_000 + i % 4).collect::<Vec<i64>>(),
            vec![i64::MIN, -1, 0, i64::MAX],
        ] {
            let mut b = Chunk::builder(&times, 3);
            for member in 0..3u64 {
                let mut c = Column::default();
                for i in 0..times.len() as u64 {
                    c.push((member != 1 && (member == 0 || i % 2 == 0)).then(|| (i as f64 * 1.5).to_bits()));
                }
                b.push(&c, &mut { HINT_UNKNOWN }, false);
            }
            let chunk = b.finish();
            let (mut buf, mut t, mut v) = (ChunkBuf::default(), Vec::new(), Vec::new());
            chunk.read(0, (i64::MIN, i64::MAX), &mut buf, &mut t, &mut v);
            assert_eq!(t, times);
            assert_eq!(v, (0..times.len()).map(|i| i as f64 * 1.5).collect::<Vec<_>>());
            t.clear();
            chunk.read(1, (i64::MIN, i64::MAX), &mut buf, &mut t, &mut v);
            chunk.read(3, (i64::MIN, i64::MAX), &mut buf, &mut t, &mut v);
            assert!(t.is_empty());
            chunk.read(2, (times[0] + 1, i64::MAX), &mut buf, &mut t, &mut v);
            assert_eq!(t, times.iter().copied().step_by(2).skip(1).collect::<Vec<_>>());
        }
    }
}

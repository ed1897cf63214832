//! Series whose floats stay compressed on their way from a head to a querier.
//!
//! Format of the chunks of one series, if it has any:
//! ```text
//! chunks   { chunk } | padding
//! chunk    u8 rows | u8 first row | u8 end row | u8 step width | z start timestamp | z time of row 0 | v step base
//!          | packed timestamps | v bytes of the column | column
//! ```
//! Only the samples from the first row until before the end row belong to the set. They share the start timestamp.

use sextant_model::{
    Labels, NO_START, SeriesBuf, SeriesSet,
    varint::{put as put_varint, put_zigzag},
};

use super::{
    Chunk, ChunkBuf, ROWS_MAX, Times, UNPACKED,
    bits::{PADDING, WIDTH_MAX},
    values_within,
};
use crate::{
    MalformedBatch,
    encoding::{Reader, put_bytes},
};

/// The fields of a chunk before its column.
const CHUNK_BYTES_MIN: usize = 8;

/// Series sorted by labels. Each has floats in chunks, which are followed by its decoded samples.
#[derive(Debug, Default)]
pub struct ChunkSet {
    /// All series, also those that have only chunks.
    decoded: SeriesSet,
    bytes: Vec<u8>,
    /// The number of floats in `bytes`.
    floats: usize,
    /// For each series, the length of `bytes` and the value of `floats` after it.
    ends: Vec<(usize, usize)>,
}

/// The encoded chunks of one series.
#[derive(Clone, Copy, Debug, Default)]
pub struct Chunks<'a> {
    pub bytes: &'a [u8],
    pub floats: usize,
}

impl From<SeriesSet> for ChunkSet {
    fn from(decoded: SeriesSet) -> Self {
        Self { ends: vec![(0, 0); decoded.len()], decoded, ..Self::default() }
    }
}

impl ChunkSet {
    /// The most chunks of one series. They are sent in one message, and this many take about 1 MiB at most.
    pub const CHUNKS_MAX: usize = 1024;

    /// Adds a member's samples within `range.0..=range.1` to the next series. They all have the start timestamp `start`,
    /// and are later than the series' other chunks.
    pub fn push_chunk(
        &mut self,
        chunk: &Chunk,
        member: usize,
        range: (i64, i64),
        start: i64,
        buf: &mut ChunkBuf,
    ) {
        let (times, Some(column)) = (chunk.times, chunk.column(member)) else { return };
        let mut rows = 0..times.rows();
        if times.first < range.0 || range.1 < chunk.t_last {
            times.decode(&chunk.bytes, &mut buf.times);
            rows = buf.rows_within(range);
        }
        let floats = values_within(chunk.mask(member), &rows).len();
        if floats == 0 {
            return;
        }
        self.floats += floats;
        let out = &mut self.bytes;
        out.extend_from_slice(&[times.rows, rows.start as u8, rows.end as u8, times.step_width]);
        put_zigzag(out, start);
        put_zigzag(out, times.first);
        put_varint(out, times.step_base);
        out.extend_from_slice(&chunk.bytes[..times.byte_len()]);
        put_bytes(out, &chunk.bytes[column]);
    }

    /// Completes the next series with its histograms, which are moved, and the floats after its chunks. A series without any
    /// sample is left out.
    pub fn end_series(&mut self, labels: Labels, rest: &mut SeriesBuf) {
        if self.floats > self.ends.last().map_or(0, |(_, floats)| *floats) {
            self.bytes.extend_from_slice(&[0; PADDING]);
        } else if rest.is_empty() {
            return;
        }
        self.decoded.append(labels, rest);
        self.ends.push((self.bytes.len(), self.floats));
    }

    /// The number of floats and histograms.
    pub fn sample_count(&self) -> usize {
        self.floats + self.decoded.sample_count()
    }

    /// The number of floats that are in chunks. Only the tests of heads call it.
    pub fn compressed_count(&self) -> usize {
        self.floats
    }

    /// Decodes all samples. Only the tests of heads call it.
    pub fn decode(&self) -> Result<SeriesSet, MalformedBatch> {
        let (mut set, mut series, mut buf) = (SeriesSet::new(), SeriesBuf::default(), ChunkBuf::default());
        for (i, labels) in self.decoded.labels.iter().enumerate() {
            series.clear();
            self.chunks(i).read(&mut buf, &mut series)?;
            let ((t, v), starts) = (self.decoded.floats(i), self.decoded.starts(i));
            if !series.start.is_empty() || !starts.is_empty() {
                series.start.resize(series.t.len(), NO_START);
                series.start.extend_from_slice(starts);
                series.start.resize(series.t.len() + t.len(), NO_START);
            }
            series.t.extend_from_slice(t);
            series.v.extend_from_slice(v);
            series.h.extend_from_slice(self.decoded.histograms(i));
            set.append(labels.clone(), &mut series);
        }
        Ok(set)
    }

    /// All series, with their samples that are not in chunks.
    pub fn decoded(&self) -> &SeriesSet {
        &self.decoded
    }

    /// The chunks of the series at this index of [`Self::decoded`].
    pub fn chunks(&self, series: usize) -> Chunks<'_> {
        let (from, floats_before) = series.checked_sub(1).map_or((0, 0), |before| self.ends[before]);
        let (to, floats) = self.ends[series];
        Chunks { bytes: &self.bytes[from..to], floats: floats - floats_before }
    }
}

impl Chunks<'_> {
    /// The most floats that chunks of this size can hold.
    pub const fn floats_max(bytes: usize) -> usize {
        (bytes / CHUNK_BYTES_MIN).saturating_mul(ROWS_MAX)
    }

    /// Appends the samples. The bytes may be malformed.
    pub fn read(self, buf: &mut ChunkBuf, out: &mut SeriesBuf) -> Result<(), MalformedBatch> {
        let (mut r, end) = (Reader(self.bytes), out.t.len() + self.floats);
        while r.0.len() > PADDING && out.t.len() <= end {
            let [rows, from, to, step_width] = r.array()?;
            if from >= to || to > rows || usize::from(rows) > ROWS_MAX {
                return Err(MalformedBatch("invalid rows of a chunk"));
            }
            if u32::from(step_width) > WIDTH_MAX && step_width != UNPACKED {
                return Err(MalformedBatch("invalid timestamps of a chunk"));
            }
            let start = r.zigzag()?;
            let times = Times { first: r.zigzag()?, step_base: r.varint()?, step_width, rows };
            times.decode(r.0, &mut buf.times);
            r.take(times.byte_len())?;
            let column_len = r.count(1)?;
            let column = r.0;
            r.take(column_len)?;
            if r.0.len() < PADDING || buf.column.decode_checked(column, times.rows()).is_none() {
                return Err(MalformedBatch("invalid column of a chunk"));
            }
            let before = out.t.len();
            buf.append_samples(from.into()..to.into(), &mut out.t, &mut out.v);
            if start != NO_START || !out.start.is_empty() {
                out.start.resize(before, NO_START);
                out.start.resize(out.t.len(), start);
            }
        }
        if out.t.len() == end { Ok(()) } else { Err(MalformedBatch("chunks do not match the index")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_chunks_are_rejected() {
        let read = |chunk: &[u8], padding: usize, floats: usize| {
            let (bytes, mut out) = ([chunk, &vec![0; padding]].concat(), SeriesBuf::default());
            let done = Chunks { bytes: &bytes, floats }.read(&mut ChunkBuf::default(), &mut out);
            done.map(|()| (out.t, out.v, out.start)).map_err(|e| e.0)
        };
        // Rows at 5, 8 and 11 that started at 1, without the first.
        let with = |column: &[u8]| [&[3, 1, 3, 0, 2, 10, 3, column.len() as u8], column].concat();
        let sevens = with(&[0, 0, 14]);
        assert_eq!(read(&sevens, PADDING, 2), Ok((vec![8, 11], vec![7.0; 2], vec![1; 2])));
        for floats in [0, 1, 3] {
            assert_eq!(read(&sevens, PADDING, floats), Err("chunks do not match the index"));
        }
        assert_eq!(read(&sevens, PADDING - 1, 2), Err("invalid column of a chunk"));
        for (at, byte, reason) in [
            (0, 0, "invalid rows of a chunk"),
            (0, 61, "invalid rows of a chunk"),
            (1, 3, "invalid rows of a chunk"),
            (2, 4, "invalid rows of a chunk"),
            (3, 58, "invalid timestamps of a chunk"),
            (3, 64, "truncated"),
            (7, 99, "count larger than the input"),
        ] {
            let mut chunk = sevens.clone();
            chunk[at] = byte;
            assert_eq!(read(&chunk, PADDING, 2), Err(reason), "byte {at} is {byte}");
        }
        let columns: [(&str, &[u8]); 7] = [
            ("an unknown exponent", &[18, 0, 14]),
            ("too wide", &[0, 58, 14]),
            ("no packed values", &[0, 8, 14]),
            ("no raw values", &[31]),
            ("a value after the last row", &[0x80, 8, 0, 0, 0, 0, 0, 0, 0, 0, 14]),
            ("increments without a value", &[0xa0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 14, 0]),
            ("an exception outside the column", &[0x40, 1, 64, 0, 0, 0, 0, 0, 0, 0, 0, 0, 14]),
        ];
        for (fault, column) in columns {
            assert_eq!(read(&with(column), PADDING, 2), Err("invalid column of a chunk"), "{fault}");
        }
    }
}

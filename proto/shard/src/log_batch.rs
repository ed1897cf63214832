//! The encoding of log lines for the ingester and its WAL. The distributor decodes a request once, and the batch is
//! kept as is until it is flushed.
//!
//! Constraints: a batch is one tenant's part of one request, for one shard. It includes the labels of its streams, so
//! it needs no registry. Rows are randomly accessible by number, so the head can store batches instead of rows.
//!
//! Format (little-endian; `v` is a LEB128 varint, `z` a zigzag varint):
//! ```text
//! u8 version=2 | v tenant length, tenant | u128 write id | z now ms | v max streams
//! v streams    { v length, label bytes; v rows }       each stream's rows are consecutive
//! v rows       { i64 timestamp, ns }  { u32 end offset of the row's text }
//! v sets       { u32 end offset of set }  v length, sets     a set: { v length, name; v length, value }, names in order
//!              { u32 number of the row's set + 1, or 0 }       only if there are sets
//! v length, text
//! ```
//! The version byte distinguishes a batch of lines from one of samples; see [`crate::WriteBatchView`]. The WAL's
//! checksum covers the batch. A batch that fails to parse is rejected as a whole.

mod grams;

use std::ops::Range;

use bytes::Bytes;
use bytestring::ByteString;
use sextant_model::varint::{put as put_varint, put_zigzag};
use simdutf8::basic::from_utf8;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

use self::grams::LazyGrams;
use crate::{
    MalformedBatch,
    encoding::{Reader, put_bytes},
};

/// The reserved metadata key that tells rows of equal stream, time, text and metadata apart. It is stored, and hidden from queries.
pub const ROW_ID: &str = "__row_id__";

/// [`ROW_ID`] in an encoded set, followed by the length and first byte of the id of an [untimed](LogBatch::is_untimed) row.
const UNTIMED_ROW_ID: &[u8] = b"__row_id__\x11@";

const VERSION: u8 = 2;

/// Fields that apply to a whole batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogBatchHeader<'a> {
    /// Tenant id.
    pub tenant: &'a str,
    /// Identifies the tenant and content. A batch whose id was already applied is skipped.
    pub write_id: u128,
    /// When the distributor accepted the request, in milliseconds.
    pub now_ms: i64,
    /// The tenant's stream limit in this shard's head. 0 means no limit.
    pub max_streams: u64,
}

/// Builds a batch; its buffers are reused after [`LogBatchBuilder::finish`].
#[derive(Default, Debug)]
pub struct LogBatchBuilder {
    streams: Vec<u8>,
    stream_count: u32,
    stream_rows: u32,
    times: Vec<u8>,
    ends: Vec<u8>,
    rows: u32,
    sets: Vec<u8>,
    set_ends: Vec<u8>,
    set_count: u32,
    set_of_row: Vec<u8>,
    text: Vec<u8>,
}

impl LogBatchBuilder {
    /// Starts a stream from its canonical label bytes. The following rows belong to it.
    pub fn stream(&mut self, labels: &[u8]) {
        self.end_stream();
        put_bytes(&mut self.streams, labels);
        self.stream_count += 1;
    }

    fn end_stream(&mut self) {
        if self.stream_count > 0 {
            put_varint(&mut self.streams, u64::from(self.stream_rows));
        }
        self.stream_rows = 0;
    }

    /// Adds a metadata set that rows can refer to. Pairs must be sorted by name, without duplicate names. A value may
    /// be empty.
    #[inline]
    pub fn set<'p>(&mut self, pairs: impl IntoIterator<Item = (&'p str, &'p str)>) -> u32 {
        for (name, value) in pairs {
            put_bytes(&mut self.sets, name.as_bytes());
            put_bytes(&mut self.sets, value.as_bytes());
        }
        self.set_ends.extend_from_slice(&(self.sets.len() as u32).to_le_bytes());
        self.set_count += 1;
        self.set_count - 1
    }

    /// Adds a line to the current stream. `set` is a result of [`LogBatchBuilder::set`].
    #[inline]
    pub fn row(&mut self, timestamp_ns: i64, line: &str, set: Option<u32>) {
        self.times.extend_from_slice(&timestamp_ns.to_le_bytes());
        self.text.extend_from_slice(line.as_bytes());
        self.ends.extend_from_slice(&(self.text.len() as u32).to_le_bytes());
        self.set_of_row.extend_from_slice(&set.map_or(0, |s| s + 1).to_le_bytes());
        self.rows += 1;
        self.stream_rows += 1;
    }

    /// The number of lines added.
    pub fn rows(&self) -> u32 {
        self.rows
    }

    /// The approximate size of the batch in bytes. It must stay below 4 GiB.
    pub fn bytes(&self) -> usize {
        self.text.len() + self.rows as usize * 16 + self.sets.len() + self.set_ends.len() + self.streams.len()
    }

    /// A hash of the tenant and of everything added, with or without the timestamps.
    pub fn digest(&self, tenant: &str, with_times: bool) -> u128 {
        let times = if with_times { &self.times[..] } else { &[] };
        let Self { streams, ends, sets, set_ends, set_of_row, text, .. } = self;
        let mut hash = Xxh3Default::new();
        for column in [tenant.as_bytes(), streams, times, ends, sets, set_ends, set_of_row, text] {
            hash.update(&xxh3_128(column).to_le_bytes());
        }
        hash.digest128()
    }

    /// Returns the encoded batch, and empties the builder.
    pub fn finish(&mut self, header: &LogBatchHeader<'_>) -> Bytes {
        self.end_stream();
        let mut out = Vec::with_capacity(self.bytes() + header.tenant.len() + 80);
        out.push(VERSION);
        put_bytes(&mut out, header.tenant.as_bytes());
        out.extend_from_slice(&header.write_id.to_le_bytes());
        put_zigzag(&mut out, header.now_ms);
        put_varint(&mut out, header.max_streams);
        put_varint(&mut out, u64::from(self.stream_count));
        out.extend_from_slice(&self.streams);
        put_varint(&mut out, u64::from(self.rows));
        out.extend_from_slice(&self.times);
        out.extend_from_slice(&self.ends);
        put_varint(&mut out, u64::from(self.set_count));
        out.extend_from_slice(&self.set_ends);
        put_bytes(&mut out, &self.sets);
        if self.set_count > 0 {
            out.extend_from_slice(&self.set_of_row);
        }
        put_bytes(&mut out, &self.text);
        self.clear();
        out.into()
    }

    /// Empties the builder and keeps its memory.
    pub fn clear(&mut self) {
        for buffer in [
            &mut self.streams,
            &mut self.times,
            &mut self.ends,
            &mut self.sets,
            &mut self.set_ends,
            &mut self.set_of_row,
            &mut self.text,
        ] {
            buffer.clear();
        }
        (self.stream_count, self.stream_rows, self.rows, self.set_count) = (0, 0, 0, 0);
    }
}

/// A parsed batch that retains its encoded bytes.
#[derive(Clone, Debug)]
pub struct LogBatch {
    bytes: Bytes,
    tenant: Range<usize>,
    write_id: u128,
    now_ms: i64,
    max_streams: u64,
    streams: Vec<BatchStream>,
    rows: u32,
    /// Start offsets of the columns.
    times: usize,
    ends: usize,
    sets: Sets,
    text: ByteString,
    grams: LazyGrams,
}

#[derive(Clone, Debug)]
struct BatchStream {
    labels: Range<usize>,
    rows: Range<u32>,
}

#[derive(Clone, Debug)]
struct Sets {
    count: u32,
    ends: usize,
    pairs: Range<usize>,
    of_row: usize,
    has_untimed: bool,
}

impl LogBatch {
    /// Whether bytes are a batch of lines rather than one of samples.
    pub fn is_one(bytes: &[u8]) -> bool {
        bytes.first() == Some(&VERSION)
    }

    /// Parses and fully validates a batch, so that reading a row cannot fail. Every length is checked against the input
    /// before allocating.
    pub fn parse(bytes: Bytes) -> Result<Self, MalformedBatch> {
        let all = bytes.as_ref();
        let mut r = Reader(all);
        let at = |r: &Reader<'_>| all.len() - r.0.len();
        let last = |r: &Reader<'_>, part: &[u8]| at(r) - part.len()..at(r);
        if r.u8()? != VERSION {
            return Err(MalformedBatch("unknown batch version"));
        }
        let tenant = r.text()?;
        let tenant = last(&r, tenant.as_bytes());
        let write_id = u128::from_le_bytes(r.array()?);
        let (now_ms, max_streams) = (r.zigzag()?, r.varint()?);
        let n = r.count(2)?;
        let mut streams = Vec::with_capacity(n);
        let mut named = 0u32;
        for _ in 0..n {
            let labels = r.bytes()?;
            let labels = last(&r, labels);
            let rows = u32::try_from(r.varint()?).map_err(|_| MalformedBatch("too many rows"))?;
            let end = named.checked_add(rows).ok_or(MalformedBatch("too many rows"))?;
            streams.push(BatchStream { labels, rows: named..end });
            named = end;
        }
        let rows = r.count(12)?;
        if rows != named as usize {
            return Err(MalformedBatch("row count does not match the streams"));
        }
        let times = at(&r);
        r.take(rows * 8)?;
        let ends = at(&r);
        let row_ends = r.take(rows * 4)?;
        let sets = Self::parse_sets(&mut r, all.len(), rows)?;
        let text = r.bytes()?;
        if !r.0.is_empty() {
            return Err(MalformedBatch("trailing bytes"));
        }
        let text = ByteString::try_from(bytes.slice(last(&r, text)));
        let text = text.map_err(|_| MalformedBatch("text is not UTF-8"))?;
        check_ends(row_ends, text.len(), |end| text.is_char_boundary(end))?;
        Ok(Self {
            tenant,
            write_id,
            now_ms,
            max_streams,
            streams,
            rows: named,
            times,
            ends,
            sets,
            text,
            grams: LazyGrams::default(),
            bytes,
        })
    }

    fn parse_sets(r: &mut Reader<'_>, len: usize, rows: usize) -> Result<Sets, MalformedBatch> {
        let count = r.count(4)?;
        let ends = len - r.0.len();
        let set_ends = r.take(count * 4)?;
        let pairs = r.bytes()?;
        let pairs_end = len - r.0.len();
        check_ends(set_ends, pairs.len(), |_| true)?;
        let mut from = 0;
        // Any slice of ASCII is valid UTF-8.
        let is_text = pairs.is_ascii();
        for end in numbers(set_ends) {
            let mut set = Reader(&pairs[from..end as usize]);
            while !set.0.is_empty() {
                for _ in 0..2 {
                    let _ = if is_text { set.bytes()? } else { set.text()?.as_bytes() };
                }
            }
            from = end as usize;
        }
        let of_row = len - r.0.len();
        if count > 0 && numbers(r.take(rows * 4)?).any(|set| set as usize > count) {
            return Err(MalformedBatch("a row refers to a metadata set that is not in the batch"));
        }
        let has_untimed = memchr::memmem::find(pairs, UNTIMED_ROW_ID).is_some();
        Ok(Sets { count: count as u32, ends, pairs: pairs_end - pairs.len()..pairs_end, of_row, has_untimed })
    }

    /// The header.
    pub fn header(&self) -> LogBatchHeader<'_> {
        let tenant = std::str::from_utf8(&self.bytes[self.tenant.clone()]).unwrap_or_default();
        let (write_id, now_ms, max_streams) = (self.write_id, self.now_ms, self.max_streams);
        LogBatchHeader { tenant, write_id, now_ms, max_streams }
    }

    /// The number of streams. The same labels may occur more than once.
    pub fn stream_count(&self) -> usize {
        self.streams.len()
    }

    /// A stream's canonical label bytes, as encoded by the distributor. Does not copy.
    pub fn labels(&self, stream: usize) -> Bytes {
        self.bytes.slice(self.streams[stream].labels.clone())
    }

    /// The rows of a stream.
    pub fn rows_of(&self, stream: usize) -> Range<u32> {
        self.streams[stream].rows.clone()
    }

    /// The number of rows.
    pub fn rows(&self) -> u32 {
        self.rows
    }

    /// The total size of all lines, in bytes.
    pub fn text_bytes(&self) -> usize {
        self.text.len()
    }

    /// Memory retained by the batch, in bytes.
    pub fn memory(&self) -> usize {
        self.bytes.len() + self.streams.len() * size_of::<BatchStream>() + size_of::<Self>()
    }

    /// A row's timestamp in nanoseconds.
    #[inline]
    pub fn timestamp(&self, row: u32) -> i64 {
        let at = self.times + row as usize * 8;
        self.bytes[at..].first_chunk().map_or(0, |b| i64::from_le_bytes(*b))
    }

    /// Whether a row was sent with an id but no timestamp. Its arrival time differs in a retry, so it does not identify the row.
    /// The [`ROW_ID`] of such a row is `@` and 16 hexadecimal digits.
    #[inline]
    pub fn is_untimed(&self, row: u32) -> bool {
        self.sets.has_untimed && self.metadata(row).any(|(name, id)| name == ROW_ID && id.starts_with('@'))
    }

    #[inline]
    fn number(&self, column: usize, i: u32) -> u32 {
        let at = column + i as usize * 4;
        self.bytes[at..].first_chunk().map_or(0, |b| u32::from_le_bytes(*b))
    }

    /// An accessor for the lines, by row.
    pub fn lines(&self) -> Lines<'_> {
        Lines { batch: self, text: &self.text, pairs: from_utf8(&self.bytes[self.sets.pairs.clone()]).ok() }
    }

    /// Returns `false` if no line, metadata or label contains `text`. The filter applies only to repeatedly searched
    /// batches and to strings of at least nine bytes, and takes an eighth more memory.
    pub fn may_contain(&self, text: &[u8]) -> bool {
        self.grams.may_contain(&self.bytes, text)
    }

    /// Returns `false` if no row has metadata with this name.
    pub fn may_have_metadata(&self, name: &str) -> bool {
        memchr::memmem::find(&self.bytes[self.sets.pairs.clone()], name.as_bytes()).is_some()
    }

    /// Whether `text` occurs in the bytes of the lines, metadata or labels.
    pub fn contains(&self, text: &str) -> bool {
        self.may_contain(text.as_bytes()) && memchr::memmem::find(&self.bytes, text.as_bytes()).is_some()
    }

    /// The concatenated text of consecutive rows.
    pub fn text_of(&self, rows: &Range<u32>) -> &[u8] {
        let end = |row: u32| if row == 0 { 0 } else { self.number(self.ends, row - 1) as usize };
        self.text.as_bytes().get(end(rows.start)..end(rows.end)).unwrap_or_default()
    }

    /// A row's text.
    #[inline]
    pub fn line(&self, row: u32) -> &str {
        self.text.get(self.text_range(row)).unwrap_or_default()
    }

    /// The bytes of a row's text.
    #[inline]
    pub fn line_bytes(&self, row: u32) -> &[u8] {
        &self.text.as_bytes()[self.text_range(row)]
    }

    /// The range of a row's text within the text column.
    #[inline]
    fn text_range(&self, row: u32) -> Range<usize> {
        let from = if row == 0 { 0 } else { self.number(self.ends, row - 1) as usize };
        from..self.number(self.ends, row) as usize
    }

    /// A row's metadata, sorted by name.
    pub fn metadata(&self, row: u32) -> impl Iterator<Item = (&str, &str)> {
        let set = if self.sets.count == 0 { 0 } else { self.number(self.sets.of_row, row) };
        self.set(set)
    }

    /// The number of a row's metadata set, or 0 for none. Rows with the same number have equal metadata.
    #[inline]
    pub fn set_of(&self, row: u32) -> u32 {
        if self.sets.count == 0 { 0 } else { self.number(self.sets.of_row, row) }
    }

    /// The number of metadata sets. They are numbered from 1.
    pub fn set_count(&self) -> u32 {
        self.sets.count
    }

    /// A metadata set by its number. Empty for 0.
    pub fn set(&self, number: u32) -> impl Iterator<Item = (&str, &str)> + Clone {
        let mut pairs = Reader(&self.bytes[self.sets.pairs.clone()][self.set_range(number)]);
        std::iter::from_fn(move || Some((pairs.text().ok()?, pairs.text().ok()?)))
    }

    /// The bytes of a set's names and values, without the row id and the level that a distributor adds.
    pub fn sent_bytes_of_set(&self, number: u32) -> usize {
        let mut pairs = Reader(&self.bytes[self.sets.pairs.clone()][self.set_range(number)]);
        std::iter::from_fn(|| Some((pairs.bytes().ok()?, pairs.bytes().ok()?)))
            .filter(|(name, _)| *name != ROW_ID.as_bytes() && *name != b"detected_level")
            .map(|(name, value)| name.len() + value.len())
            .sum()
    }

    /// The range of a set within the encoded sets.
    #[inline]
    fn set_range(&self, number: u32) -> Range<usize> {
        match number {
            0 => 0..0,
            1 => 0..self.number(self.sets.ends, 0) as usize,
            n => self.number(self.sets.ends, n - 2) as usize..self.number(self.sets.ends, n - 1) as usize,
        }
    }
}

/// The lines of a batch.
#[derive(Clone, Copy, Debug)]
pub struct Lines<'a> {
    batch: &'a LogBatch,
    text: &'a str,
    /// The encoded metadata sets as a string, if they are valid UTF-8 including their length prefixes. That requires
    /// names and values shorter than 128 bytes.
    pairs: Option<&'a str>,
}

impl<'a> Lines<'a> {
    /// The text of a row.
    #[inline]
    pub fn get(&self, row: u32) -> &'a str {
        self.text.get(self.batch.text_range(row)).unwrap_or_default()
    }

    /// The length of a row's text in bytes.
    #[inline]
    pub fn len_of(&self, row: u32) -> usize {
        self.batch.text_range(row).len()
    }

    /// A row's metadata, sorted by name.
    #[inline]
    pub fn metadata(&self, row: u32) -> impl Iterator<Item = (&'a str, &'a str)> {
        let range = self.batch.set_range(self.batch.set_of(row));
        let (text, end) = (self.pairs, range.end);
        let mut pairs = Reader(&self.batch.bytes[self.batch.sets.pairs.clone()][range]);
        let mut next = move || {
            let Some(text) = text else { return pairs.text().ok() };
            let len = pairs.bytes().ok()?.len();
            let to = end - pairs.0.len();
            text.get(to - len..to)
        };
        std::iter::from_fn(move || Some((next()?, next()?)))
    }
}

fn numbers(column: &[u8]) -> impl Iterator<Item = u32> {
    column.as_chunks().0.iter().copied().map(u32::from_le_bytes)
}

/// Checks that the end offsets never decrease, are within `len` and accepted by `may_end`, and that the last one equals
/// `len`.
fn check_ends(ends: &[u8], len: usize, may_end: impl Fn(usize) -> bool) -> Result<(), MalformedBatch> {
    let mut from = 0;
    for end in numbers(ends) {
        let is_end = end as usize <= len && may_end(end as usize);
        if end < from || !is_end {
            return Err(MalformedBatch("an end offset is out of order or out of range"));
        }
        from = end;
    }
    if from as usize == len { Ok(()) } else { Err(MalformedBatch("text that belongs to no row")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch() -> Bytes {
        let mut b = LogBatchBuilder::default();
        let set = b.set([("a", "1"), ("b", "ü")]);
        let other = b.set([("trace_id", "0af7")]);
        b.stream(b"\x01a\x01b");
        b.row(5, "first ü", Some(set));
        b.row(-7, "", None);
        b.stream(b"\x01a\x01c");
        b.row(i64::MAX, "third", Some(other));
        b.stream(b"\x01a\x01d");
        b.finish(&LogBatchHeader { tenant: "t", write_id: 42, now_ms: -1, max_streams: 9 })
    }

    #[test]
    fn a_batch_comes_back() {
        let b = LogBatch::parse(batch()).unwrap();
        assert_eq!(b.header(), LogBatchHeader { tenant: "t", write_id: 42, now_ms: -1, max_streams: 9 });
        assert_eq!(
            (b.stream_count(), b.rows(), b.rows_of(0), b.rows_of(1), b.rows_of(2)),
            (3, 3, 0..2, 2..3, 3..3)
        );
        assert_eq!(b.labels(1).as_ref(), b"\x01a\x01c");
        let lines = b.lines();
        assert_eq!(
            [0, 1, 2].map(|i| (b.timestamp(i), lines.get(i))),
            [(5, "first ü"), (-7, ""), (i64::MAX, "third")]
        );
        let metadata = |i| {
            let own: Vec<_> = b.metadata(i).collect();
            assert_eq!(lines.metadata(i).collect::<Vec<_>>(), own);
            own
        };
        assert_eq!(metadata(0), [("a", "1"), ("b", "ü")]);
        assert_eq!(metadata(1), []);
        assert_eq!(metadata(2), [("trace_id", "0af7")]);
        assert!(LogBatch::is_one(&batch()) && !LogBatch::is_one(&[1]));
    }

    #[test]
    fn metadata_of_any_length_comes_back() {
        for len in [1, 127, 128, 300] {
            let mut b = LogBatchBuilder::default();
            let value = "ü".repeat(len);
            let set = b.set([("a", "1"), ("b", &value)]);
            b.stream(b"\x01a\x01b");
            b.row(5, "x", Some(set));
            let header = LogBatchHeader { tenant: "t", write_id: 42, now_ms: -1, max_streams: 9 };
            let b = LogBatch::parse(b.finish(&header)).unwrap();
            assert_eq!(b.lines().metadata(0).collect::<Vec<_>>(), [("a", "1"), ("b", &value)]);
        }
    }

    #[test]
    fn every_cut_and_every_flipped_bit_is_an_error_or_a_batch_never_a_panic() {
        let bytes = batch();
        for n in 0..bytes.len() {
            assert!(LogBatch::parse(bytes.slice(..n)).is_err(), "cut at {n}");
        }
        for i in 0..bytes.len() {
            for bit in 0..8 {
                let mut b = bytes.to_vec();
                b[i] ^= 1 << bit;
                crate::fuzz::fuzz_log_batch(&b);
            }
        }
    }
}

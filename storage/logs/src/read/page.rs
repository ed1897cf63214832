//! Value column pages in their Parquet encoding: which rows are non-null, and each value's dictionary code.
//!
//! Most queries compare and count values and need few of them as text, so pages are cached decompressed but not
//! decoded. Looking up one row takes about 100 ns, and decoding all codes takes 1–2 ns per row.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use parquet::{
    basic::{Encoding, Repetition, Type},
    column::{
        page::{Page as ParquetPage, PageMetadata, PageReader},
        reader::ColumnReaderImpl,
    },
    data_type::Int64Type,
    errors::{ParquetError, Result},
    schema::types::{ColumnDescPtr, ColumnDescriptor, Type as SchemaType},
};
use sextant_storage::decompress;

use crate::search::SoughtValue;

/// Parquet states the size of a page in 31 bits.
const PAGE_BYTES_MAX: usize = i32::MAX as usize;

/// The code of a null value.
pub(crate) const NO_CODE: u32 = u32::MAX;

/// Values of one type, by position.
#[derive(Debug)]
pub(crate) enum Typed {
    /// Integers, including fixed-scale decimals.
    Ints(Vec<i64>),
    /// Integers that all fit in 32 bits.
    Shorts(Vec<u32>),
    /// 16 bytes each.
    Ids(Vec<[u8; 16]>),
    /// End offsets and concatenated strings.
    Texts(Vec<u32>, String),
}

impl Typed {
    /// Memory usage in bytes.
    pub fn memory(&self) -> usize {
        match self {
            Self::Ints(v) => v.len() * 8,
            Self::Shorts(v) => v.len() * 4,
            Self::Ids(v) => v.len() * 16,
            Self::Texts(ends, text) => ends.len() * 4 + text.capacity(),
        }
    }

    /// Returns the number of values.
    pub fn len(&self) -> usize {
        match self {
            Self::Ints(v) => v.len(),
            Self::Shorts(v) | Self::Texts(v, _) => v.len(),
            Self::Ids(v) => v.len(),
        }
    }

    /// Stores integers in the narrowest representation that fits.
    fn ints(ints: Vec<i64>) -> Self {
        match ints.iter().all(|n| u32::try_from(*n).is_ok()) {
            true => Self::Shorts(ints.into_iter().map(|n| n as u32).collect()),
            false => Self::Ints(ints),
        }
    }

    /// Returns the integer at position `i`.
    #[inline]
    pub fn int(&self, i: usize) -> Option<i64> {
        match self {
            Self::Ints(v) => v.get(i).copied(),
            Self::Shorts(v) => v.get(i).map(|&n| i64::from(n)),
            _ => None,
        }
    }

    /// Returns the string at position `i`.
    #[inline]
    pub fn text(&self, i: usize) -> &str {
        let Self::Texts(ends, text) = self else { return "" };
        let from = i.checked_sub(1).map_or(0, |before| ends.get(before).copied().unwrap_or(0));
        text.get(from as usize..ends.get(i).copied().unwrap_or(from) as usize).unwrap_or_default()
    }

    /// Whether any value may contain the search string.
    pub fn may_have(&self, sought: &SoughtValue) -> bool {
        match (self, &sought.id, &sought.numbers) {
            (Self::Texts(_, all), ..) => sought.may_be_in(all),
            (Self::Ids(all), Some(id), _) => all.contains(id),
            (Self::Ids(all), None, _) => sought.may_be_in_ids(all),
            (Self::Ints(all), _, Some(numbers)) => numbers.iter().any(|n| all.contains(n)),
            (Self::Shorts(all), _, Some(numbers)) => {
                numbers.iter().any(|n| u32::try_from(*n).is_ok_and(|n| all.contains(&n)))
            }
            (Self::Ints(all), _, None) => all.iter().any(|n| sought.may_be_in_number(*n)),
            (Self::Shorts(all), _, None) => all.iter().any(|n| sought.may_be_in_number(i64::from(*n))),
        }
    }

    /// Decodes `PLAIN` values. Strings stay in their buffer, since fresh memory costs more than decoding.
    fn plain(column: &ColumnDescPtr, bytes: Bytes, count: usize) -> Result<Self> {
        Ok(match column.physical_type() {
            Type::INT32 => Self::Ints(
                bytes.as_chunks().0.iter().take(count).map(|c| i64::from(i32::from_le_bytes(*c))).collect(),
            ),
            Type::INT64 => {
                Self::Ints(bytes.as_chunks().0.iter().take(count).map(|c| i64::from_le_bytes(*c)).collect())
            }
            Type::FIXED_LEN_BYTE_ARRAY => {
                Self::Ids(bytes.as_chunks().0.iter().take(count).copied().collect())
            }
            _ => {
                let (mut ends, mut text) = (Vec::with_capacity(count.min(bytes.len())), Vec::from(bytes));
                let (mut read, mut written) = (0, 0);
                for _ in 0..count {
                    let length =
                        u32::from_le_bytes(*text[read..].first_chunk().ok_or_else(truncated)?) as usize;
                    read += size_of::<u32>();
                    text.get(read..read + length).ok_or_else(truncated)?;
                    text.copy_within(read..read + length, written);
                    (read, written) = (read + length, written + length);
                    ends.push(written as u32);
                }
                text.truncate(written);
                Self::texts(ends, text)?
            }
        })
    }

    /// Decodes `DELTA_LENGTH_BYTE_ARRAY` strings, which follow their lengths.
    fn after_lengths(bytes: Bytes, count: usize) -> Result<Self> {
        let (mut ends, mut end) = (Vec::with_capacity(count), 0_u32);
        for length in deltas(bytes.clone(), count)? {
            end = u32::try_from(length)
                .ok()
                .and_then(|length| end.checked_add(length))
                .ok_or_else(truncated)?;
            ends.push(end);
        }
        let start = bytes.len().checked_sub(end as usize).ok_or_else(truncated)?;
        let mut text = Vec::from(bytes);
        text.drain(..start);
        Self::texts(ends, text)
    }

    fn texts(ends: Vec<u32>, text: Vec<u8>) -> Result<Self> {
        let text = String::from_utf8(text);
        Ok(Self::Texts(ends, text.map_err(|_| ParquetError::General("text is not UTF-8".to_owned()))?))
    }

    /// Decodes `count` `BYTE_STREAM_SPLIT` integers.
    fn split(bytes: &[u8], count: usize) -> Option<Self> {
        let words = |planes: &[u8]| -> Vec<u32> {
            let [a, b, c, d] = [0, 1, 2, 3].map(|i| &planes[i * count..][..count]);
            (0..count).map(|i| u32::from_le_bytes([a[i], b[i], c[i], d[i]])).collect()
        };
        let (low, high) = bytes.split_at_checked(count * 4)?;
        if high.iter().fold(0, |all, b| all | b) == 0 {
            return Some(Self::Shorts(words(low)));
        }
        let halves = words(low).into_iter().zip(words(high.get(..count * 4)?));
        Some(Self::Ints(halves.map(|(low, high)| i64::from(high) << 32 | i64::from(low)).collect()))
    }
}

fn truncated() -> ParquetError {
    ParquetError::General("truncated page".to_owned())
}

/// Decodes the `DELTA_BINARY_PACKED` numbers that some bytes begin with.
fn deltas(buf: Bytes, count: usize) -> Result<Vec<i64>> {
    let number =
        SchemaType::primitive_type_builder("", Type::INT64).with_repetition(Repetition::REQUIRED).build()?;
    let column = Arc::new(ColumnDescriptor::new(Arc::new(number), 0, 0, "".into()));
    let page = ParquetPage::DataPageV2 {
        buf,
        num_values: count as u32,
        encoding: Encoding::DELTA_BINARY_PACKED,
        num_nulls: 0,
        num_rows: count as u32,
        def_levels_byte_len: 0,
        rep_levels_byte_len: 0,
        is_compressed: false,
        statistics: None,
    };
    let mut values = Vec::with_capacity(count);
    ColumnReaderImpl::<Int64Type>::new(column, Box::new(One(Some(page)))).read_records(
        count,
        None,
        None,
        &mut values,
    )?;
    Ok(values)
}

/// Feeds a single page to the `parquet` crate's decoders.
struct One(Option<ParquetPage>);

impl Iterator for One {
    type Item = Result<ParquetPage>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.take().map(Ok)
    }
}

impl PageReader for One {
    fn get_next_page(&mut self) -> Result<Option<ParquetPage>> {
        Ok(self.0.take())
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        Ok(self.0.as_ref().map(|p| PageMetadata {
            num_rows: Some(p.num_values() as usize),
            num_levels: Some(p.num_values() as usize),
            is_dict: false,
        }))
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.0 = None;
        Ok(())
    }
}

/// A decompressed data page with random access to its rows.
#[derive(Debug)]
pub(crate) struct Page {
    rows: usize,
    /// Validity bitmap. `None` if there are no nulls.
    present: Option<Vec<u64>>,
    values: PageValues,
}

#[derive(Debug)]
enum PageValues {
    /// Dictionary codes in Parquet's RLE/bit-packed hybrid encoding.
    Codes { width: u32, runs: Bytes },
    /// The values themselves.
    Own(Typed),
}

/// A parsed dictionary or data page.
pub(crate) enum Decoded {
    Dictionary(Typed),
    Page(Page),
}

impl Decoded {
    /// Decompresses and parses a page.
    pub fn new(column: &ColumnDescPtr, page: ParquetPage) -> Result<Self> {
        let decompressed = |body: &[u8]| decompress(body, PAGE_BYTES_MAX).map_err(ParquetError::General);
        match page {
            ParquetPage::DictionaryPage { buf, num_values, .. } => {
                Typed::plain(column, decompressed(&buf)?, num_values as usize).map(Self::Dictionary)
            }
            ParquetPage::DataPageV2 {
                buf,
                num_values,
                encoding,
                num_nulls,
                def_levels_byte_len,
                is_compressed,
                ..
            } => {
                let (rows, count) = (num_values as usize, num_values.saturating_sub(num_nulls) as usize);
                let (levels, body) =
                    buf.split_at_checked(def_levels_byte_len as usize).ok_or_else(truncated)?;
                // A slice would pin the whole fetched buffer in memory.
                let body = if is_compressed && !body.is_empty() {
                    decompressed(body)?
                } else {
                    Bytes::copy_from_slice(body)
                };
                let values = match encoding {
                    Encoding::RLE_DICTIONARY | Encoding::PLAIN_DICTIONARY => {
                        let width = u32::from(body.first().copied().unwrap_or(0)).min(32);
                        PageValues::Codes { width, runs: body.slice(body.len().min(1)..) }
                    }
                    Encoding::BYTE_STREAM_SPLIT => {
                        PageValues::Own(Typed::split(&body, count).ok_or_else(truncated)?)
                    }
                    Encoding::PLAIN => PageValues::Own(Typed::plain(column, body, count)?),
                    Encoding::DELTA_BINARY_PACKED => PageValues::Own(Typed::ints(deltas(body, count)?)),
                    Encoding::DELTA_LENGTH_BYTE_ARRAY => PageValues::Own(Typed::after_lengths(body, count)?),
                    other => {
                        return Err(ParquetError::General(format!(
                            "unexpected encoding {other} in a log block"
                        )));
                    }
                };
                Ok(Self::Page(Page { rows, present: (num_nulls > 0).then(|| bits(levels, rows)), values }))
            }
            ParquetPage::DataPage { .. } => {
                Err(ParquetError::General("unexpected version 1 data page in a log block".to_owned()))
            }
        }
    }
}

/// A run of Parquet's hybrid encoding.
enum Run<'a> {
    Repeated(usize, u32),
    /// At least 8 bit-packed values. The last ones may be padding.
    Packed(usize, &'a [u8]),
}

/// An iterator over runs. Stops at truncated input.
struct Runs<'a> {
    bytes: &'a [u8],
    width: u32,
}

impl<'a> Iterator for Runs<'a> {
    type Item = Run<'a>;

    #[inline]
    fn next(&mut self) -> Option<Run<'a>> {
        let header = sextant_model::varint::get(&mut self.bytes)?;
        let count = (header >> 1) as usize;
        if header & 1 == 1 {
            let length = count.checked_mul(self.width as usize)?.min(self.bytes.len());
            let (packed, rest) = self.bytes.split_at(length);
            self.bytes = rest;
            return Some(Run::Packed(count.saturating_mul(8), packed));
        }
        let (value, rest) = self.bytes.split_at_checked(self.width.div_ceil(8) as usize)?;
        self.bytes = rest;
        Some(Run::Repeated(count, value.iter().rev().fold(0, |n, &b| n << 8 | u32::from(b))))
    }
}

/// Returns the bit-packed value at index `i`.
#[inline]
fn unpack(packed: &[u8], width: u32, i: usize) -> u32 {
    let bit = i * width as usize;
    let word = match packed.get(bit / 8..bit / 8 + 8) {
        Some(&[a, b, c, d, e, f, g, h]) => u64::from_le_bytes([a, b, c, d, e, f, g, h]),
        _ => {
            packed.get(bit / 8..).unwrap_or_default().iter().rev().fold(0, |n: u64, &b| n << 8 | u64::from(b))
        }
    };
    (word >> (bit % 8) & ((1 << width) - 1)) as u32
}

/// Appends a range of bit-packed values. Eight narrow ones are taken from one word.
fn unpack_range(packed: &[u8], width: u32, range: Range<usize>, out: &mut Vec<u32>) {
    if width >= 8 {
        return out.extend(range.map(|i| unpack(packed, width, i)));
    }
    // With a constant width, the shifts are constants too.
    match width {
        1 => unpack_narrow(packed, 1, range, out),
        2 => unpack_narrow(packed, 2, range, out),
        3 => unpack_narrow(packed, 3, range, out),
        4 => unpack_narrow(packed, 4, range, out),
        _ => unpack_narrow(packed, width, range, out),
    }
}

#[inline(always)]
fn unpack_narrow(packed: &[u8], width: u32, mut range: Range<usize>, out: &mut Vec<u32>) {
    while !range.is_empty() {
        let word = packed.get(range.start / 8 * width as usize..).and_then(<[u8]>::first_chunk);
        match word.filter(|_| range.start.is_multiple_of(8) && range.len() >= 8) {
            Some(word) => {
                let value =
                    |i: usize| (u64::from_le_bytes(*word) >> (i as u32 * width)) as u32 & ((1 << width) - 1);
                out.extend(std::array::from_fn::<_, 8, _>(value));
                range.start += 8;
            }
            None => out.extend(range.next().map(|i| unpack(packed, width, i))),
        }
    }
}

/// Decodes definition levels into a bitmap.
fn bits(levels: &[u8], rows: usize) -> Vec<u64> {
    let mut out = vec![0u64; rows.div_ceil(64) + 1];
    let mut at = 0usize;
    for run in (Runs { bytes: levels, width: 1 }) {
        match run {
            Run::Repeated(count, level) => {
                let end = at.saturating_add(count).min(rows);
                while level != 0 && at < end {
                    let n = (64 - at % 64).min(end - at);
                    out[at / 64] |= (u64::MAX >> (64 - n)) << (at % 64);
                    at += n;
                }
                at = end;
            }
            Run::Packed(count, packed) => {
                for (i, &byte) in packed.iter().enumerate() {
                    let bit = at + i * 8;
                    if bit >= rows {
                        break;
                    }
                    out[bit / 64] |= u64::from(byte) << (bit % 64);
                    if bit % 64 > 56 {
                        out[bit / 64 + 1] |= u64::from(byte) >> (64 - bit % 64);
                    }
                }
                at = at.saturating_add(count).min(rows);
            }
        }
    }
    // Clear the padding of the last run.
    if !rows.is_multiple_of(64) {
        out[rows / 64] &= (1 << (rows % 64)) - 1;
    }
    out.truncate(rows.div_ceil(64));
    out
}

impl Page {
    /// Memory usage in bytes.
    pub fn memory(&self) -> usize {
        let values = match &self.values {
            PageValues::Codes { runs, .. } => runs.len(),
            PageValues::Own(typed) => typed.memory(),
        };
        values + self.present.as_ref().map_or(0, |p| p.len() * 8)
    }

    /// Returns the page's own values if it is not dictionary-encoded. Its codes then index into these.
    pub fn own(&self) -> Option<&Typed> {
        match &self.values {
            PageValues::Own(typed) => Some(typed),
            PageValues::Codes { .. } => None,
        }
    }

    /// Returns a row's integer if the page has no nulls and is not dictionary-encoded.
    #[inline]
    pub fn plain_int(&self, row: usize) -> Option<i64> {
        match (&self.present, &self.values) {
            (None, PageValues::Own(typed)) => typed.int(row),
            _ => None,
        }
    }

    /// A row's code.
    pub fn code(&self, row: usize) -> u32 {
        let mut nth = row;
        if let Some(present) = &self.present {
            let word = present.get(row / 64).copied().unwrap_or(0);
            if word >> (row % 64) & 1 == 0 {
                return NO_CODE;
            }
            let before: u32 = present[..row / 64].iter().map(|w| w.count_ones()).sum();
            nth = (before + (word & ((1 << (row % 64)) - 1)).count_ones()) as usize;
        }
        let PageValues::Codes { width, runs } = &self.values else { return nth as u32 };
        for run in (Runs { bytes: runs, width: *width }) {
            match run {
                Run::Repeated(count, value) if nth < count => return value,
                Run::Packed(count, packed) if nth < count => return unpack(packed, *width, nth),
                Run::Repeated(count, _) | Run::Packed(count, _) => nth -= count,
            }
        }
        NO_CODE
    }

    /// Returns all values if the page has no nulls, is not dictionary-encoded and holds 32-bit integers.
    pub fn plain_shorts(&self) -> Option<&[u32]> {
        match (&self.present, &self.values) {
            (None, PageValues::Own(Typed::Shorts(all))) => Some(all),
            _ => None,
        }
    }

    /// Returns the number of non-null rows before `row`.
    fn rank(&self, row: usize) -> usize {
        let Some(present) = &self.present else { return row };
        let whole: u32 = present.iter().take(row / 64).map(|w| w.count_ones()).sum();
        let part = present.get(row / 64).map_or(0, |w| (w & ((1 << (row % 64)) - 1)).count_ones());
        (whole + part) as usize
    }

    /// Returns the codes of the non-null rows in a range.
    pub fn present_codes(&self, rows: &Range<usize>) -> Vec<u32> {
        let (from, to) = (self.rank(rows.start.min(self.rows)), self.rank(rows.end.min(self.rows)));
        let mut codes: Vec<u32> = Vec::with_capacity(to - from);
        match &self.values {
            PageValues::Own(_) => codes.extend(from as u32..to as u32),
            PageValues::Codes { width, runs } => {
                let mut at = 0usize;
                for run in (Runs { bytes: runs, width: *width }) {
                    let (Run::Repeated(n, _) | Run::Packed(n, _)) = run;
                    let end = at.saturating_add(n);
                    let (first, last) = (from.max(at) - at, to.min(end).max(at) - at);
                    match run {
                        _ if first >= last => {}
                        Run::Repeated(_, value) => codes.extend(std::iter::repeat_n(value, last - first)),
                        Run::Packed(_, packed) if *width == 8 && last <= packed.len() => {
                            codes.extend(packed[first..last].iter().map(|&code| u32::from(code)));
                        }
                        Run::Packed(_, packed) => unpack_range(packed, *width, first..last, &mut codes),
                    }
                    at = end;
                    if at >= to {
                        break;
                    }
                }
                codes.resize(to - from, NO_CODE);
            }
        }
        codes
    }

    /// Returns the codes of a range of rows.
    pub fn codes(&self, rows: Range<usize>) -> Vec<u32> {
        let rows = rows.start.min(self.rows)..rows.end.min(self.rows);
        let codes = self.present_codes(&rows);
        let Some(present) = &self.present else { return codes };
        let mut out = vec![NO_CODE; rows.len()];
        let mut next = codes.into_iter();
        for i in rows.start / 64..rows.end.div_ceil(64) {
            let mut word = present.get(i).copied().unwrap_or(0);
            while word != 0 {
                let row = i * 64 + word.trailing_zeros() as usize;
                if row >= rows.start && row < rows.end {
                    out[row - rows.start] = next.next().unwrap_or(NO_CODE);
                }
                word &= word - 1;
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_the_same_code_alone_and_among_all() {
        // Levels: 5 rows without a value, 16 packed, 3 with one; codes of 3 bits: 4 times 6, then packed.
        let levels = [5 << 1, 0, 2 << 1 | 1, 0b1010_0101, 0b1111_0000, 3 << 1, 1];
        let rows = 24;
        let present = bits(&levels, rows);
        let count = present.iter().map(|w| w.count_ones() as usize).sum::<usize>();
        assert_eq!(count, 4 + 4 + 3);
        let runs = Bytes::from_static(&[4 << 1, 6, 1 << 1 | 1, 0b1000_1000, 0b1100_0110, 0b1111_1010]);
        let page = Page { rows, present: Some(present), values: PageValues::Codes { width: 3, runs } };
        let all = page.codes(0..rows);
        assert_eq!((all.len(), &page.codes(5..20)[..]), (rows, &all[5..20]));
        let present: Vec<u32> = all[5..20].iter().copied().filter(|c| *c != NO_CODE).collect();
        assert_eq!(page.present_codes(&(5..20)), present);
        assert_eq!(all.iter().filter(|c| **c != NO_CODE).count(), count);
        assert_eq!(&all[..8], [NO_CODE, NO_CODE, NO_CODE, NO_CODE, NO_CODE, 6, NO_CODE, 6]);
        assert_eq!((0..rows).map(|row| page.code(row)).collect::<Vec<_>>(), all);
    }

    #[test]
    fn any_bytes_give_codes() {
        for seed in 0..2000u64 {
            let mut n = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
            let mut next = || {
                n ^= n << 13;
                n ^= n >> 7;
                n ^= n << 17;
                n as u8
            };
            let bytes: Vec<u8> = (0..next() % 40).map(|_| next()).collect();
            let width = u32::from(next() % 33);
            let present = (seed % 2 == 0).then(|| bits(&bytes, 100));
            let page = Page { rows: 100, present, values: PageValues::Codes { width, runs: bytes.into() } };
            let all = page.codes(0..100);
            assert_eq!(page.codes(13..77), all[13..77], "{seed}");
            assert_eq!((0..100).map(|row| page.code(row)).collect::<Vec<_>>(), all, "{seed}");
        }
    }
}

//! Encodes the columns of a row group from sparse input: the non-null values, each with its row number.
//!
//! This module fills the pages; the `parquet` crate writes page headers and the file. The crate's column writers need a
//! level for every row of every column and a reference-counted buffer for every string, which costs a ninth of the
//! total time per line.

use std::{hash::Hash, ops::Range};

use arrow_schema::{FieldRef, Schema};
use hashbrown::HashMap;
use parquet::{
    arrow::ArrowSchemaConverter,
    basic::{Compression, Encoding, PageType, ZstdLevel},
    column::{
        page::{CompressedPage, Page, PageWriter},
        writer::ColumnCloseResult,
    },
    errors::Result as ParquetResult,
    file::{
        metadata::{ColumnChunkMetaData, OffsetIndexBuilder, PageEncodingStats},
        writer::{SerializedPageWriter, TrackedWrite},
    },
};
use sextant_storage::{Result, StorageError, bits};
use zstd::bulk::Compressor;

use super::{
    format::LogFormat,
    pages::{HALVINGS_MAX, PAGE_ROWS},
    table::{Chunk, write_error},
    write::LogBlockOptions,
};

/// Maximum distinct integers in a dictionary. Above this, byte stream split is smaller.
const DICTIONARY_INTS_MAX: usize = 256;

/// Pages of strings are halved until they have about this much. Smaller ones compress worse.
pub(crate) const PAGE_BYTES: usize = 256 << 10;
/// A column has *long text* if its distinct strings take this much, and this much each.
const LONG_TEXT_BYTES: usize = 1 << 20;
const LONG_STRING_BYTES: usize = 64;
/// A dictionary is read whole, so long text has one only if that shrinks it this many times.
const LONG_TEXT_REPEATS: usize = 4;

/// The non-null values of a column.
#[derive(Clone, Copy)]
pub(crate) enum Values<'a> {
    Shorts(&'a [i32]),
    Numbers(&'a [i64]),
    Ids(&'a [[u8; 16]]),
    /// Concatenated strings and their end offsets.
    Texts(&'a [u8], &'a [i32]),
}

/// Encodes one column at a time, reusing its buffers.
pub(crate) struct ColumnEncoder {
    compression: Compression,
    /// Shared by all columns. Creating a compressor queries CPU features, which on a VM takes longer than encoding a
    /// small column.
    zstd: Compressor<'static>,
    /// The dictionary code of each value.
    codes: Vec<u32>,
    /// The first position of each distinct value.
    firsts: Vec<u32>,
    page: Vec<u8>,
    format: LogFormat,
    has_long_text: bool,
}

impl ColumnEncoder {
    pub fn new(&LogBlockOptions { zstd_level, format, .. }: &LogBlockOptions) -> Result<Self> {
        let compression = Compression::ZSTD(ZstdLevel::try_new(zstd_level).map_err(write_error)?);
        let zstd = Compressor::new(zstd_level).map_err(|e| StorageError::Invalid(format!("zstd: {e}")))?;
        let (codes, firsts, page) = Default::default();
        Ok(Self { compression, zstd, codes, firsts, page, format, has_long_text: false })
    }

    /// Returns a zstd frame.
    pub fn compress(&mut self, bytes: &[u8]) -> Result<Vec<u8>> {
        self.zstd.compress(bytes).map_err(|e| StorageError::Invalid(format!("zstd: {e}")))
    }

    /// Encodes a non-nullable column. Considers a dictionary only if `may_repeat` is set.
    pub fn whole(&mut self, field: &FieldRef, values: Values<'_>, may_repeat: bool) -> Result<Chunk> {
        let encoding = if may_repeat { self.choose(values) } else { values.encoding() };
        self.chunk(field, values, encoding, None, values.len()).map_err(write_error)
    }

    /// Encodes timestamps. Deltas are smaller if lines come at regular times, or their clock has few digits.
    pub fn times(&mut self, field: &FieldRef, times: &[i64]) -> Result<Chunk> {
        let split = self.whole(field, Values::Numbers(times), false)?;
        if self.format < LogFormat::V4 {
            return Ok(split);
        }
        let deltas =
            self.chunk(field, Values::Numbers(times), Encoding::DELTA_BINARY_PACKED, None, times.len());
        Ok(std::cmp::min_by_key(split, deltas.map_err(write_error)?, |chunk| chunk.close.bytes_written))
    }

    /// Encodes a nullable column of `total` rows. `rows` lists the non-null rows in ascending order.
    pub fn some(
        &mut self,
        field: &FieldRef,
        values: Values<'_>,
        rows: &[u32],
        total: usize,
    ) -> Result<Chunk> {
        let encoding = self.choose(values);
        self.chunk(field, values, encoding, Some(rows), total).map_err(write_error)
    }

    /// Encodes an all-null column.
    pub fn none(&mut self, field: &FieldRef, total: usize) -> Result<Chunk> {
        self.chunk(field, Values::Ids(&[]), Encoding::PLAIN, Some(&[]), total).map_err(write_error)
    }

    /// Returns one position for each distinct string or ID in the last call to [`Self::some`].
    pub fn distinct(&self) -> &[u32] {
        &self.firsts
    }

    /// Whether the last call to [`Self::some`] stored long text without a dictionary, which only a word index can search cheaply.
    pub fn has_long_text(&self) -> bool {
        self.has_long_text
    }

    /// Chooses the most compact encoding, assigning dictionary codes along the way.
    fn choose(&mut self, values: Values<'_>) -> Encoding {
        let count = values.len();
        self.has_long_text = false;
        let repeats = match values {
            Values::Shorts(all) => self.number(all.iter().copied(), 64, DICTIONARY_INTS_MAX),
            Values::Numbers(all) => self.number(all.iter().copied(), 64, DICTIONARY_INTS_MAX),
            Values::Ids(all) => {
                self.number(all.iter().map(|id| u128::from_ne_bytes(*id)), count / 3, usize::MAX);
                self.firsts.len() * 8 <= count * 7
            }
            Values::Texts(all, _) => {
                self.number((0..count).map(|i| values.bytes(i..i + 1)), count / 8, usize::MAX);
                let distinct =
                    self.firsts.iter().map(|&i| values.bytes(i as usize..i as usize + 1).len()).sum();
                self.has_long_text = self.format >= LogFormat::V4
                    && LONG_TEXT_BYTES.max(self.firsts.len() * LONG_STRING_BYTES) <= distinct
                    && all.len() < distinct * LONG_TEXT_REPEATS;
                !self.has_long_text && (self.firsts.len() < 32 || self.firsts.len() * 4 <= count * 3)
            }
        };
        if repeats { Encoding::RLE_DICTIONARY } else { values.encoding() }
    }

    /// Assigns dictionary codes. `expected` is a capacity hint. Returns `false` if there are more than `most` distinct
    /// values.
    fn number<V: Hash + Eq>(
        &mut self,
        values: impl Iterator<Item = V>,
        expected: usize,
        most: usize,
    ) -> bool {
        self.codes.clear();
        self.firsts.clear();
        let mut codes: HashMap<V, u32> = HashMap::with_capacity(expected);
        for (i, value) in (0..).zip(values) {
            let next = self.firsts.len() as u32;
            let code = *codes.entry(value).or_insert(next);
            if code == next {
                if self.firsts.len() == most {
                    return false;
                }
                self.firsts.push(i);
            }
            self.codes.push(code);
        }
        true
    }

    fn chunk(
        &mut self,
        field: &FieldRef,
        values: Values<'_>,
        encoding: Encoding,
        rows: Option<&[u32]>,
        total: usize,
    ) -> ParquetResult<Chunk> {
        let schema = Schema::new(vec![field.clone()]);
        let column = ArrowSchemaConverter::new().with_coerce_types(false).convert(&schema)?.column(0);
        let mut metadata = ColumnChunkMetaData::builder(column);
        let (mut out, mut index) = (TrackedWrite::new(Vec::new()), OffsetIndexBuilder::new());
        let mut writer = SerializedPageWriter::new(&mut out);
        let (mut encodings, mut uncompressed) = (vec![Encoding::RLE, encoding], 0);
        if encoding == Encoding::RLE_DICTIONARY {
            let written = writer.write_page(self.dictionary_page(values)?)?;
            metadata = metadata
                .set_dictionary_page_offset(Some(0))
                .set_data_page_offset(written.bytes_written as i64);
            uncompressed += written.uncompressed_size;
            encodings.push(Encoding::PLAIN);
        }
        let page_rows = self.page_rows(values, encoding, total);
        for first in (0..total).step_by(page_rows) {
            let here = first..total.min(first + page_rows);
            index.append_row_count(here.len() as i64);
            let written = writer.write_page(self.data_page(values, encoding, rows, here)?)?;
            index.append_offset_and_size(written.offset as i64, written.compressed_size as i32);
            uncompressed += written.uncompressed_size;
        }
        writer.close()?;
        let mut bytes = out.into_inner()?;
        bytes.shrink_to_fit();
        let metadata = metadata
            .set_compression(self.compression)
            .set_encodings(encodings)
            .set_page_encoding_stats(page_stats(encoding, total.div_ceil(page_rows)))
            .set_num_values(total as i64)
            .set_total_compressed_size(bytes.len() as i64)
            .set_total_uncompressed_size(uncompressed as i64);
        let close = ColumnCloseResult {
            metadata: metadata.build()?,
            offset_index: Some(index.build()),
            bytes_written: bytes.len() as u64,
            rows_written: total as u64,
            bloom_filter: None,
            column_index: None,
        };
        Ok(Chunk { bytes: Some(bytes.into()), close: Box::new(close) })
    }

    fn page_rows(&self, values: Values<'_>, encoding: Encoding, total: usize) -> usize {
        let bytes = match values {
            _ if self.format < LogFormat::V4 => 0,
            // Most chunks of a block with many fields are empty, and readers take an absent page for nulls.
            _ if values.len() == 0 => return total.max(1),
            Values::Texts(all, _) if encoding != Encoding::RLE_DICTIONARY => all.len(),
            _ => 0,
        };
        let fitting = (total * PAGE_BYTES).checked_div(bytes).unwrap_or(PAGE_ROWS);
        1 << fitting.clamp(PAGE_ROWS >> HALVINGS_MAX, PAGE_ROWS).ilog2()
    }

    fn dictionary_page(&mut self, values: Values<'_>) -> ParquetResult<CompressedPage> {
        self.page.clear();
        self.firsts.iter().for_each(|&i| values.put_plain(i as usize, &mut self.page));
        let (buf, num_values) = (self.zstd.compress(&self.page)?.into(), self.firsts.len() as u32);
        let page = Page::DictionaryPage { buf, num_values, encoding: Encoding::PLAIN, is_sorted: false };
        Ok(CompressedPage::new(page, self.page.len()))
    }

    fn data_page(
        &mut self,
        values: Values<'_>,
        encoding: Encoding,
        rows: Option<&[u32]>,
        here: Range<usize>,
    ) -> ParquetResult<CompressedPage> {
        let (mut buf, mut present) = (Vec::new(), here.clone());
        if let Some(rows) = rows {
            let before = |row: usize| rows.partition_point(|&r| (r as usize) < row);
            present = before(here.start)..before(here.end);
            bits::put_levels(&rows[present.clone()], here.start, here.len(), &mut buf);
        }
        self.page.clear();
        match (encoding, values) {
            (Encoding::RLE_DICTIONARY, _) => {
                bits::put_codes(&self.codes[present.clone()], self.firsts.len(), &mut self.page)
            }
            (Encoding::DELTA_BINARY_PACKED, Values::Numbers(all)) => {
                bits::put_times(&all[present.clone()], &mut self.page)
            }
            _ => values.put(present.clone(), &mut self.page),
        }
        let (levels, compressed) = (buf.len(), self.zstd.compress(&self.page)?);
        let is_compressed = compressed.len() < self.page.len();
        buf.extend_from_slice(if is_compressed { &compressed } else { &self.page });
        let page = Page::DataPageV2 {
            buf: buf.into(),
            encoding,
            num_values: here.len() as u32,
            num_rows: here.len() as u32,
            num_nulls: (here.len() - present.len()) as u32,
            def_levels_byte_len: levels as u32,
            rep_levels_byte_len: 0,
            is_compressed,
            statistics: None,
        };
        Ok(CompressedPage::new(page, levels + self.page.len()))
    }
}

/// Returns the footer's page encoding statistics for a column of `pages` data pages with a single encoding.
pub(super) fn page_stats(encoding: Encoding, pages: usize) -> Vec<PageEncodingStats> {
    let dictionary =
        PageEncodingStats { page_type: PageType::DICTIONARY_PAGE, encoding: Encoding::PLAIN, count: 1 };
    let data = PageEncodingStats { page_type: PageType::DATA_PAGE_V2, encoding, count: pages as i32 };
    if encoding == Encoding::RLE_DICTIONARY { vec![dictionary, data] } else { vec![data] }
}

impl<'a> Values<'a> {
    fn len(self) -> usize {
        match self {
            Self::Shorts(all) | Self::Texts(_, all) => all.len(),
            Self::Numbers(all) => all.len(),
            Self::Ids(all) => all.len(),
        }
    }

    /// Returns the concatenated bytes of a range of strings or IDs.
    #[inline]
    pub fn bytes(self, some: Range<usize>) -> &'a [u8] {
        match self {
            Self::Texts(text, ends) => {
                let start = |i: usize| i.checked_sub(1).map_or(0, |before| ends[before] as usize);
                &text[start(some.start)..start(some.end)]
            }
            Self::Ids(all) => all[some].as_flattened(),
            Self::Shorts(_) | Self::Numbers(_) => &[],
        }
    }

    /// The encoding to use without a dictionary.
    fn encoding(self) -> Encoding {
        match self {
            Self::Shorts(_) | Self::Numbers(_) => Encoding::BYTE_STREAM_SPLIT,
            Self::Ids(_) => Encoding::PLAIN,
            Self::Texts(..) => Encoding::DELTA_LENGTH_BYTE_ARRAY,
        }
    }

    /// Appends a range of values in that encoding.
    fn put(self, some: Range<usize>, out: &mut Vec<u8>) {
        match self {
            Self::Shorts(all) => return bits::put_split(&all[some], out),
            Self::Numbers(all) => return bits::put_split(&all[some], out),
            Self::Ids(_) => {}
            Self::Texts(..) => {
                let lengths: Vec<i32> = some.clone().map(|i| self.bytes(i..i + 1).len() as i32).collect();
                bits::put_lengths(&lengths, out);
            }
        }
        out.extend_from_slice(self.bytes(some));
    }

    /// Appends one value as `PLAIN`.
    fn put_plain(self, i: usize, out: &mut Vec<u8>) {
        match self {
            Self::Shorts(all) => out.extend_from_slice(&all[i].to_le_bytes()),
            Self::Numbers(all) => out.extend_from_slice(&all[i].to_le_bytes()),
            Self::Ids(all) => out.extend_from_slice(&all[i]),
            Self::Texts(..) => {
                let text = self.bytes(i..i + 1);
                out.extend_from_slice(&(text.len() as u32).to_le_bytes());
                out.extend_from_slice(text);
            }
        }
    }
}

#[cfg(test)]
mod tests;

//! Encodes a column chunk from dictionary codes.
//!
//! Parquet's own writer would hash every value again, and spend time on every null of every promoted column.

use std::ops::Range;

use bytes::Bytes;
use parquet::{
    basic::{Compression, Encoding, Type, ZstdLevel},
    column::{
        page::{CompressedPage, Page, PageWriter},
        writer::ColumnCloseResult,
    },
    errors::Result,
    file::{
        metadata::{ColumnChunkMetaData, OffsetIndexBuilder},
        statistics::Statistics,
        writer::{SerializedPageWriter, TrackedWrite},
    },
    schema::types::ColumnDescPtr,
};
use sextant_storage::{bits, frames};
use sextant_tables::attributes::Value;
use zstd::bulk::Compressor;

use crate::write::PAGE_ROWS;

/// An encoded column chunk: its bytes, and its description with offsets in the file that it was part of.
pub(super) type Chunk = (Bytes, ColumnCloseResult);

/// The values of one column of a row group. By default, all are null.
#[derive(Default)]
pub(super) struct DictionaryColumn {
    /// The distinct values in the encoding `PLAIN`, and the length of each string.
    plain: Vec<u8>,
    lengths: Vec<u32>,
    /// The rows that have a value, and its code.
    rows: Vec<u32>,
    codes: Vec<u32>,
}

impl DictionaryColumn {
    pub fn with_capacity(rows: usize) -> Self {
        Self { rows: Vec::with_capacity(rows), codes: Vec::with_capacity(rows), ..Self::default() }
    }

    /// Adds a value of the column's type to the dictionary, and returns its code.
    pub fn define(&mut self, value: Value<'_>) -> u32 {
        let (head, bytes): (&[u8], &[u8]) = match value {
            Value::Bool(value) => return value.into(),
            Value::Int(number) => (&number.to_le_bytes(), &[]),
            Value::Double(number) => (&number.to_le_bytes(), &[]),
            Value::String(text) => (&(text.len() as u32).to_le_bytes(), text.as_bytes()),
            Value::Other(bytes) => (&(bytes.len() as u32).to_le_bytes(), bytes),
        };
        self.plain.extend_from_slice(head);
        self.plain.extend_from_slice(bytes);
        self.lengths.push(bytes.len() as u32);
        self.lengths.len() as u32 - 1
    }

    /// Sets the value of a row. Rows ascend. Returns `false` if it already has one.
    #[inline]
    pub fn set(&mut self, row: usize, code: u32) -> bool {
        let is_new = self.rows.last() != Some(&(row as u32));
        if is_new {
            self.rows.push(row as u32);
            self.codes.push(code);
        }
        is_new
    }

    /// The code of each row that has a value.
    pub fn codes(&self) -> &[u32] {
        &self.codes
    }

    /// Sorts a large dictionary of strings by a key of each value's first row, so that the rows of one key need few of its frames.
    pub fn ordered_by(self, keys: &[u32]) -> Self {
        // Numbers have no lengths.
        if self.plain.len() < frames::FRAMED_BYTES_MIN || self.lengths.iter().all(|length| *length == 0) {
            return self;
        }
        let mut order = Vec::from_iter((0..self.lengths.len()).map(|code| (u32::MAX, code)));
        for (&row, &code) in self.rows.iter().zip(&self.codes).rev() {
            order[code as usize].0 = keys[row as usize];
        }
        order.sort_unstable();
        let mut rest = &self.plain[..];
        let entries =
            self.lengths.iter().filter_map(|&length| rest.split_off(..size_of::<u32>() + length as usize));
        let (entries, mut new_codes) = (Vec::from_iter(entries), vec![0; order.len()]);
        let (mut plain, mut lengths) =
            (Vec::with_capacity(self.plain.len()), Vec::with_capacity(order.len()));
        for (new_code, (_, code)) in (0..).zip(order) {
            plain.extend_from_slice(entries[code]);
            lengths.push(self.lengths[code]);
            new_codes[code] = new_code;
        }
        Self {
            plain,
            lengths,
            codes: self.codes.iter().map(|&code| new_codes[code as usize]).collect(),
            rows: self.rows,
        }
    }

    pub fn encode(&self, column: ColumnDescPtr, rows: usize, zstd: &mut Compressor<'_>) -> Result<Chunk> {
        let kind = column.physical_type();
        let mut metadata = ColumnChunkMetaData::builder(column.clone());
        let (mut out, mut index) = (TrackedWrite::new(Vec::new()), OffsetIndexBuilder::new());
        let (mut pages, mut uncompressed) = (SerializedPageWriter::new(&mut out), 0);
        // Booleans cannot have a dictionary.
        let encoding = if kind == Type::BOOLEAN { Encoding::PLAIN } else { Encoding::RLE_DICTIONARY };
        if encoding == Encoding::RLE_DICTIONARY {
            let buf = match kind {
                Type::BYTE_ARRAY => frames::compress(&self.plain, &self.lengths, zstd)?,
                _ => zstd.compress(&self.plain)?,
            };
            let (buf, num_values) = (buf.into(), self.lengths.len() as u32);
            let page = Page::DictionaryPage { buf, num_values, encoding: Encoding::PLAIN, is_sorted: false };
            let written = pages.write_page(CompressedPage::new(page, self.plain.len()))?;
            uncompressed += written.uncompressed_size;
            metadata = metadata
                .set_dictionary_page_offset(Some(0))
                .set_data_page_offset(written.bytes_written as i64);
        }
        for first in (0..rows).step_by(PAGE_ROWS) {
            let own = first..rows.min(first + PAGE_ROWS);
            let (body, codes) = self.page(&own, column.max_def_level() > 0, encoding);
            let page = Page::DataPage {
                buf: zstd.compress(&body)?.into(),
                num_values: own.len() as u32,
                encoding,
                def_level_encoding: Encoding::RLE,
                rep_level_encoding: Encoding::RLE,
                statistics: None,
            };
            let written = pages.write_page(CompressedPage::new(page, body.len()))?;
            uncompressed += written.uncompressed_size;
            index.append_row_count(own.len() as i64);
            index.append_offset_and_size(written.offset as i64, written.compressed_size as i32);
            let decoded = || codes.iter().map(|&code| i64::from(self.lengths[code as usize])).sum();
            index.append_unencoded_byte_array_data_bytes((kind == Type::BYTE_ARRAY).then(decoded));
        }
        let bytes = Bytes::from(out.into_inner()?);
        let metadata = metadata
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_encodings(vec![Encoding::PLAIN, Encoding::RLE, encoding])
            .set_num_values(rows as i64)
            .set_statistics(self.statistics(kind, rows))
            .set_total_compressed_size(bytes.len() as i64)
            .set_total_uncompressed_size(uncompressed as i64);
        let close = ColumnCloseResult {
            bytes_written: bytes.len() as u64,
            rows_written: rows as u64,
            metadata: metadata.build()?,
            bloom_filter: None,
            column_index: None,
            offset_index: Some(index.build()),
        };
        Ok((bytes, close))
    }

    /// The body of a data page, and the codes in it.
    fn page(&self, rows: &Range<usize>, is_nullable: bool, encoding: Encoding) -> (Vec<u8>, &[u32]) {
        let [first, end] =
            [rows.start, rows.end].map(|row| self.rows.partition_point(|&at| (at as usize) < row));
        let (mut body, codes) = (Vec::with_capacity(3 * rows.len()), &self.codes[first..end]);
        if is_nullable {
            bits::put_levels(&self.rows[first..end], rows.start, rows.len(), &mut body);
            body.splice(..0, (body.len() as u32).to_le_bytes());
        }
        match encoding {
            Encoding::PLAIN => bits::pack(codes, codes.len().next_multiple_of(8), 1, &mut body),
            _ => bits::put_codes(codes, self.lengths.len(), &mut body),
        }
        (body, codes)
    }

    fn statistics(&self, kind: Type, rows: usize) -> Statistics {
        let (nulls, (words, _)) = (Some((rows - self.rows.len()) as u64), self.plain.as_chunks());
        let ints = || words.iter().copied().map(i64::from_le_bytes);
        let doubles = || words.iter().copied().map(f64::from_le_bytes);
        match kind {
            Type::INT64 => Statistics::int64(ints().min(), ints().max(), None, nulls, false),
            Type::DOUBLE if doubles().any(f64::is_nan) => Statistics::double(None, None, None, nulls, false),
            Type::DOUBLE => Statistics::double(
                doubles().min_by(f64::total_cmp),
                doubles().max_by(f64::total_cmp),
                None,
                nulls,
                false,
            ),
            Type::BOOLEAN => Statistics::boolean(None, None, None, nulls, false),
            _ => Statistics::byte_array(None, None, None, nulls, false),
        }
    }
}

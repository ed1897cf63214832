//! Encodes the columns of row groups, from their values as lines bring them: those that are there, each with its row. That is how Parquet
//! keeps them; arrays of all rows would be made for nothing.
//!
//! Parquet's writer hands pages out as they are, and [`Pages`] compresses them. The writer's own compression begins anew for each column,
//! which asks the processor what it can do: on a virtual machine that takes longer than to compress a small column, and there are
//! thousands.

use arrow_schema::{FieldRef, Schema};
use bytes::Bytes;
use hashbrown::HashSet;
use parquet::{
    arrow::ArrowSchemaConverter,
    basic::{Compression, Encoding, ZstdLevel},
    column::{
        page::{CompressedPage, Page, PageWriteSpec, PageWriter},
        writer::{ColumnWriter, get_column_writer},
    },
    data_type::{ByteArray, FixedLenByteArray},
    errors::{ParquetError, Result as ParquetResult},
    file::{
        properties::WriterPropertiesPtr,
        writer::{SerializedPageWriter, TrackedWrite},
    },
};
use zstd::bulk::Compressor;

use super::table::{Chunk, properties_with, write_error};
use crate::{Result, StorageError};

/// More different numbers than this, and their bytes side by side take less room than a dictionary and its codes.
const DICTIONARY_INTS_MAX: usize = 256;
/// So many texts tell whether most of a column's are different.
const TEXTS_LOOKED_AT: usize = 4096;

/// The values of a column, without those that are missing.
pub(crate) enum Values<'a> {
    Shorts(&'a [i32]),
    Numbers(&'a [i64]),
    /// 16 bytes each.
    Ids(Bytes),
    /// One behind the other, and where each ends.
    Texts(Bytes, &'a [i32]),
}

/// Encodes one column after the other: each writer of Parquet's has megabytes of buffers.
pub(crate) struct ColumnEncoder {
    compression: Compression,
    zstd: Compressor<'static>,
    /// With a dictionary, and for each of [`PLAIN`] without.
    properties: [WriterPropertiesPtr; 3],
    /// For each row whether it has a value.
    levels: Vec<i16>,
}

/// Encodings that take less room than a dictionary for some values.
const PLAIN: [Encoding; 2] = [Encoding::BYTE_STREAM_SPLIT, Encoding::DELTA_LENGTH_BYTE_ARRAY];

impl ColumnEncoder {
    pub fn new(zstd_level: i32) -> Result<Self> {
        let level = ZstdLevel::try_new(zstd_level).map_err(write_error)?;
        let zstd = Compressor::new(zstd_level).map_err(|e| StorageError::Invalid(format!("zstd: {e}")))?;
        let properties = |plain| properties_with(Compression::UNCOMPRESSED, plain);
        Ok(Self {
            compression: Compression::ZSTD(level),
            zstd,
            properties: [properties(None), properties(Some(PLAIN[0])), properties(Some(PLAIN[1]))],
            levels: Vec::new(),
        })
    }

    /// Encodes a column that every row has a value of.
    pub fn whole(&mut self, field: &FieldRef, values: &Values<'_>, plain: Option<Encoding>) -> Result<Chunk> {
        self.chunk(field, values, plain, false)
    }

    /// Encodes a column of `total` rows of which some have values, given by their numbers in order.
    pub fn some(
        &mut self,
        field: &FieldRef,
        values: &Values<'_>,
        rows: &[u32],
        total: usize,
    ) -> Result<Chunk> {
        self.levels.clear();
        self.levels.resize(total, i16::from(rows.len() == total));
        if rows.len() < total {
            rows.iter().for_each(|&row| self.levels[row as usize] = 1);
        }
        self.chunk(field, values, values.plain_encoding(), true)
    }

    fn chunk(
        &mut self,
        field: &FieldRef,
        values: &Values<'_>,
        plain: Option<Encoding>,
        has_levels: bool,
    ) -> Result<Chunk> {
        let schema = Schema::new(vec![field.clone()]);
        let parquet = ArrowSchemaConverter::new().with_coerce_types(false).convert(&schema);
        let column = parquet.map_err(write_error)?.column(0);
        let kind = plain.and_then(|plain| PLAIN.iter().position(|p| *p == plain)).map_or(0, |i| i + 1);
        let levels = has_levels.then_some(&self.levels[..]);
        let mut out = TrackedWrite::new(Vec::new());
        let pages = Pages { inner: SerializedPageWriter::new(&mut out), zstd: &mut self.zstd };
        let writer = get_column_writer(column, self.properties[kind].clone(), Box::new(pages));
        let mut close = match (writer, values) {
            (ColumnWriter::Int32ColumnWriter(mut w), Values::Shorts(all)) => {
                w.write_batch(all, levels, None).and_then(|_| w.close())
            }
            (ColumnWriter::Int64ColumnWriter(mut w), Values::Numbers(all)) => {
                w.write_batch(all, levels, None).and_then(|_| w.close())
            }
            (ColumnWriter::FixedLenByteArrayColumnWriter(mut w), Values::Ids(bytes)) => {
                let id = |i: usize| FixedLenByteArray::from(ByteArray::from(bytes.slice(i * 16..i * 16 + 16)));
                let all: Vec<_> = (0..bytes.len() / 16).map(id).collect();
                w.write_batch(&all, levels, None).and_then(|_| w.close())
            }
            (ColumnWriter::ByteArrayColumnWriter(mut w), Values::Texts(bytes, ends)) => {
                let mut from = 0;
                let text = |&end: &i32| {
                    let start = std::mem::replace(&mut from, end as usize);
                    ByteArray::from(bytes.slice(start..end as usize))
                };
                let all: Vec<_> = ends.iter().map(text).collect();
                w.write_batch(&all, levels, None).and_then(|_| w.close())
            }
            _ => {
                let reason = format!("column {:?} of lines has values of another type", field.name());
                return Err(StorageError::Invalid(reason));
            }
        }
        .map_err(write_error)?;
        close.metadata =
            close.metadata.into_builder().set_compression(self.compression).build().map_err(write_error)?;
        let bytes = out.into_inner().map_err(write_error)?;
        Ok(Chunk { bytes: bytes.into(), close: Box::new(close) })
    }
}

impl Values<'_> {
    /// The encoding that takes the least room where it is no dictionary.
    fn plain_encoding(&self) -> Option<Encoding> {
        match self {
            Self::Numbers(numbers) => has_many(numbers).then_some(Encoding::BYTE_STREAM_SPLIT),
            Self::Texts(text, ends) => {
                let (mut seen, mut from) = (HashSet::<&[u8]>::new(), 0);
                for &end in ends.iter().take(TEXTS_LOOKED_AT) {
                    seen.insert(&text[from..end as usize]);
                    from = end as usize;
                }
                let count = ends.len().min(TEXTS_LOOKED_AT);
                let is_distinct = seen.len() >= 32 && seen.len() * 4 > count * 3;
                is_distinct.then_some(Encoding::DELTA_LENGTH_BYTE_ARRAY)
            }
            Self::Shorts(_) | Self::Ids(_) => None,
        }
    }
}

/// Whether there are too many different numbers for a dictionary.
fn has_many(numbers: &[i64]) -> bool {
    let mut seen: HashSet<i64> = HashSet::new();
    // Few different ones come again and again: most are found here.
    let mut recent = [None; 64];
    numbers.iter().any(|&n| {
        let place = &mut recent[(n as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) as usize >> 58];
        let is_known = *place == Some(n);
        *place = Some(n);
        !is_known && seen.insert(n) && seen.len() > DICTIONARY_INTS_MAX
    })
}

/// Compresses pages on their way. See the module's documentation.
struct Pages<'a> {
    inner: SerializedPageWriter<'a, Vec<u8>>,
    zstd: &'a mut Compressor<'static>,
}

impl Pages<'_> {
    fn compress(&mut self, bytes: &[u8]) -> ParquetResult<Vec<u8>> {
        self.zstd.compress(bytes).map_err(|e| ParquetError::External(Box::new(e)))
    }
}

impl PageWriter for Pages<'_> {
    fn write_page(&mut self, page: CompressedPage) -> ParquetResult<PageWriteSpec> {
        let size = page.uncompressed_size();
        let mut page = page.compressed_page().clone();
        match &mut page {
            Page::DictionaryPage { buf, .. } | Page::DataPage { buf, .. } => *buf = self.compress(buf)?.into(),
            Page::DataPageV2 { buf, def_levels_byte_len, rep_levels_byte_len, is_compressed, .. } => {
                let (levels, values) = buf.split_at((*def_levels_byte_len + *rep_levels_byte_len) as usize);
                let compressed = self.compress(values)?;
                if compressed.len() < values.len() {
                    *buf = [levels, &compressed].concat().into();
                    *is_compressed = true;
                }
            }
        }
        self.inner.write_page(CompressedPage::new(page, size))
    }

    fn close(&mut self) -> ParquetResult<()> {
        self.inner.close()
    }
}

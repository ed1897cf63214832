//! Decodes values from the sample table page by page, bypassing Arrow arrays.
//!
//! A page stores one column's values as byte planes. Only the requested values are reconstructed from the planes, so
//! reading a 240-sample series from a 32,000-value page costs only those samples plus decompressing the page.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use parquet::{
    basic::{Compression, Encoding},
    column::page::{Page, PageReader},
    file::{
        metadata::{ColumnChunkMetaData, ParquetMetaData},
        page_index::offset_index::PageLocation,
        serialized_reader::SerializedPageReader,
    },
};
use sextant_model::varint;
use sextant_storage::{SparseObject, decompress};

/// A value column. The discriminant is its index in the table's schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Column {
    /// `r`
    Narrow = 1,
    /// `w`
    Wide = 2,
    /// `v`
    Double = 3,
}

impl Column {
    /// Returns the column for an `enc` value.
    pub fn of(enc: i32) -> Option<Self> {
        match enc {
            1 => Some(Self::Narrow),
            2 => Some(Self::Wide),
            3 => Some(Self::Double),
            _ => None,
        }
    }
}

/// The pages of the three value columns.
pub struct SamplePages {
    /// In order of [`Column`].
    columns: [ColumnPages; 3],
}

#[derive(Default)]
struct ColumnPages {
    /// One for each row group.
    chunks: Vec<ColumnChunkMetaData>,
    /// In row order.
    pages: Vec<SamplePage>,
}

/// Where a page is.
pub struct SamplePage {
    /// Its rows in the table.
    pub rows: Range<u64>,
    offset: i64,
    size: i32,
    group: u32,
}

impl SamplePage {
    /// Its bytes in the file.
    pub fn bytes(&self) -> Range<u64> {
        let at = u64::try_from(self.offset).unwrap_or(0);
        at..at.saturating_add(u64::try_from(self.size).unwrap_or(0))
    }
}

/// The rows of one series in one column. Within a read, ranges are ascending and disjoint.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// Row range in the table.
    pub rows: Range<u64>,
    /// The caller's identifier for the series.
    pub tag: usize,
}

/// Values in their stored representation.
pub enum Numbers<'a> {
    /// `r`
    Narrow(&'a [i32]),
    /// `w`
    Wide(&'a [i64]),
    /// `v`
    Double(&'a [f64]),
}

impl SamplePages {
    /// Collects the page locations from a footer. Returns `None` if it has no valid page index.
    pub fn new(metadata: &ParquetMetaData) -> Option<Self> {
        let mut columns: [ColumnPages; 3] = Default::default();
        let mut at = 0u64;
        for (i, group) in metadata.row_groups().iter().enumerate() {
            let end = at.checked_add(u64::try_from(group.num_rows()).ok()?)?;
            for (index, column) in (1..).zip(&mut columns) {
                column.chunks.push(group.columns().get(index)?.clone());
                let pages = metadata.offset_index()?.get(i)?.get(index)?.page_locations();
                let first_row = |p: &PageLocation| at.checked_add(u64::try_from(p.first_row_index).ok()?);
                for (k, page) in pages.iter().enumerate() {
                    let rows = first_row(page)?..pages.get(k + 1).map_or(Some(end), first_row)?;
                    if rows.start > rows.end {
                        return None;
                    }
                    let (offset, size) = (page.offset, page.compressed_page_size);
                    column.pages.push(SamplePage { rows, offset, size, group: i as u32 });
                }
            }
            at = end;
        }
        Some(Self { columns })
    }

    /// Approximate memory usage in bytes.
    pub fn memory_size(&self) -> usize {
        self.columns.iter().map(|c| 340 * c.chunks.len() + size_of::<SamplePage>() * c.pages.capacity()).sum()
    }

    /// The pages that hold some rows of a column.
    pub fn holding(&self, column: Column, rows: &Range<u64>) -> &[SamplePage] {
        let pages = &self.columns[column as usize - 1].pages;
        let pages = &pages[pages.partition_point(|p| p.rows.end <= rows.start)..];
        &pages[..pages.iter().take_while(|p| p.rows.start < rows.end && !rows.is_empty()).count()]
    }

    /// Decompresses a page. An error means the file is corrupt.
    pub fn unpack(
        &self,
        column: Column,
        page: &SamplePage,
        object: SparseObject,
    ) -> Result<PageBody, String> {
        let chunk = &self.columns[column as usize - 1].chunks[page.group as usize];
        let is_zstd = matches!(chunk.compression(), Compression::ZSTD(_));
        let codec = if is_zstd { Compression::UNCOMPRESSED } else { chunk.compression() };
        let chunk = chunk.clone().into_builder().set_compression(codec);
        // The reader treats anything before the first listed page as a dictionary page, but these columns have none.
        let chunk = chunk.set_data_page_offset(page.offset).set_dictionary_page_offset(None).build();
        let location =
            PageLocation { offset: page.offset, compressed_page_size: page.size, first_row_index: 0 };
        let rows = (page.rows.end - page.rows.start) as usize;
        let reader =
            chunk.and_then(|c| SerializedPageReader::new(Arc::new(object), &c, rows, Some(vec![location])));
        let read = reader.and_then(|mut reader| reader.get_next_page()).map_err(|e| e.to_string())?;
        let mut body = PageBody::of(read.ok_or("a page is missing")?)?;
        if is_zstd {
            body.bytes =
                decompress(&body.bytes, rows.saturating_mul(ROW_BYTES_MAX).saturating_add(LEVELS_BYTES_MAX))?;
        }
        Ok(body)
    }

    /// Decodes the rows and passes each series' values to `f`. `body` is called once for each page. An error means the file is
    /// corrupt.
    pub fn decode(
        &self,
        column: Column,
        wanted: &[Wanted],
        mut body: impl FnMut(&SamplePage) -> Result<Arc<PageBody>, String>,
        mut f: impl FnMut(usize, Numbers<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut buffer = Buffer::default();
        let mut current: Option<(i64, Arc<PageBody>)> = None;
        for Wanted { rows, tag } in wanted {
            let mut next = rows.start;
            for page in self.holding(column, rows) {
                let (_, unpacked) = match current.take().filter(|(offset, _)| *offset == page.offset) {
                    Some(same) => current.insert(same),
                    None => current.insert((page.offset, body(page)?)),
                };
                let from = next.checked_sub(page.rows.start).ok_or("pages are not contiguous")? as usize;
                next = rows.end.min(page.rows.end);
                let planes = Planes::of_body(&unpacked.bytes, unpacked.rows, column)?;
                planes.append(column, from..(next - page.rows.start) as usize, &mut buffer)?;
            }
            if next != rows.end {
                return Err(format!("rows {rows:?} are not in any page"));
            }
            f(*tag, buffer.numbers(column))?;
            buffer.clear();
        }
        Ok(())
    }
}

/// Limits of a decompressed page: a value with its definition level, and the levels' framing.
const ROW_BYTES_MAX: usize = 9;
const LEVELS_BYTES_MAX: usize = 64;

/// A decompressed page.
pub struct PageBody {
    bytes: Bytes,
    rows: usize,
}

impl PageBody {
    /// Its size in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    fn of(page: Page) -> Result<Self, String> {
        let Page::DataPage { buf, num_values, encoding, .. } = page else {
            return Err("not a version 1 data page".into());
        };
        if encoding != Encoding::BYTE_STREAM_SPLIT {
            return Err(format!("unsupported encoding {encoding:?}"));
        }
        Ok(Self { bytes: buf, rows: num_values as usize })
    }
}

/// The series being decoded. It may span pages and row groups.
#[derive(Default)]
struct Buffer {
    narrow: Vec<i32>,
    wide: Vec<i64>,
    double: Vec<f64>,
}

impl Buffer {
    fn numbers(&self, column: Column) -> Numbers<'_> {
        match column {
            Column::Narrow => Numbers::Narrow(&self.narrow),
            Column::Wide => Numbers::Wide(&self.wide),
            Column::Double => Numbers::Double(&self.double),
        }
    }

    fn clear(&mut self) {
        self.narrow.clear();
        self.wide.clear();
        self.double.clear();
    }
}

/// The byte planes of a page.
struct Planes<'a> {
    bytes: &'a [u8],
    rows: usize,
}

impl<'a> Planes<'a> {
    fn of_body(buf: &'a [u8], rows: usize, column: Column) -> Result<Self, String> {
        let bytes = after_levels(buf, rows)?;
        let width = if column == Column::Narrow { 4 } else { 8 };
        if bytes.len() != rows * width {
            return Err(format!("page has {} bytes for {rows} values of width {width}", bytes.len()));
        }
        Ok(Self { bytes, rows })
    }

    fn append(&self, column: Column, rows: Range<usize>, out: &mut Buffer) -> Result<(), String> {
        if rows.start > rows.end || rows.end > self.rows {
            return Err("rows outside of their page".into());
        }
        let plane = |i: usize| &self.bytes[i * self.rows..(i + 1) * self.rows][rows.clone()];
        match column {
            // Most differences between samples fit in a byte.
            Column::Narrow if (1..4).all(|i| plane(i).iter().fold(0, |all, byte| all | byte) == 0) => {
                out.narrow.extend(plane(0).iter().map(|&byte| i32::from(byte)));
            }
            Column::Narrow => {
                let (a, b, c, d) = (plane(0), plane(1), plane(2), plane(3));
                let low = a.iter().zip(b).zip(c.iter().zip(d));
                out.narrow.extend(low.map(|((&a, &b), (&c, &d))| i32::from_le_bytes([a, b, c, d])));
            }
            Column::Wide => self.eight(plane, |x| out.wide.push(x as i64), rows.len()),
            Column::Double => self.eight(plane, |x| out.double.push(f64::from_bits(x)), rows.len()),
        }
        Ok(())
    }

    fn eight<'b>(&self, plane: impl Fn(usize) -> &'b [u8], mut f: impl FnMut(u64), n: usize) {
        const BLOCK: usize = 64;
        let planes: [&[u8]; 8] = std::array::from_fn(plane);
        let mut at = 0;
        while at < n {
            let len = BLOCK.min(n - at);
            let mut x = [0u64; BLOCK];
            for (i, plane) in planes.iter().enumerate() {
                for (x, &b) in x.iter_mut().zip(&plane[at..at + len]) {
                    *x |= u64::from(b) << (8 * i);
                }
            }
            x[..len].iter().for_each(|&x| f(x));
            at += len;
        }
    }
}

/// Returns the bytes after the definition levels, which must mark every value as non-NULL.
fn after_levels(buf: &[u8], rows: usize) -> Result<&[u8], String> {
    let (len, rest) = buf.split_first_chunk::<4>().ok_or("page has no definition levels")?;
    let (mut levels, values) =
        rest.split_at_checked(u32::from_le_bytes(*len) as usize).ok_or("levels longer than the page")?;
    let mut seen = 0usize;
    while !levels.is_empty() {
        let header = varint::get(&mut levels).and_then(|header| u32::try_from(header).ok());
        let header = header.ok_or("truncated definition levels")? as usize;
        let (&level, tail) = levels.split_first().ok_or("truncated definition levels")?;
        levels = tail;
        if header & 1 == 1 || level != 1 {
            return Err("unexpected NULL value".into());
        }
        seen = seen.saturating_add(header >> 1);
    }
    if seen == rows { Ok(values) } else { Err(format!("{seen} levels for {rows} rows")) }
}

/// Tries to decode a whole page body as each column type. Returns whether any succeeds.
pub fn read_page(body: &[u8], rows: usize) -> bool {
    let columns = [Column::Narrow, Column::Wide, Column::Double];
    columns.into_iter().any(|column| {
        let mut out = Buffer::default();
        Planes::of_body(body, rows, column).is_ok_and(|p| p.append(column, 0..rows, &mut out).is_ok())
    })
}

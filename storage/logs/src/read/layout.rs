//! Page locations of the line table.
//!
//! Every search needs these for all blocks in its range, so they stay in memory. The parsed Parquet footer would take
//! ten times as much.

use std::sync::Arc;

use parquet::{
    basic::{Encoding, PageType},
    file::{
        FOOTER_SIZE,
        metadata::{ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataReader, ParquetMetaDataWriter},
        page_index::offset_index::PageLocation,
    },
    schema::types::SchemaDescPtr,
};
use sextant_model::varint;
use smallvec::SmallVec;

use crate::pages::{GROUP_PAGES, HALVINGS_MAX, PAGE_ROWS};

/// A compact page index for the line table.
pub(crate) struct Layout {
    pub schema: SchemaDescPtr,
    /// By row group and column.
    chunks: Vec<ChunkPages>,
}

/// The page locations of one column chunk.
#[derive(Debug, PartialEq)]
pub(crate) struct ChunkPages {
    start: i64,
    /// Each page's offset from `start` and its size. The dictionary, if any, precedes the first page.
    pages: SmallVec<(i32, i32), { GROUP_PAGES as usize }>,
    /// How often its pages are halved; see [`HALVINGS_MAX`].
    pub halvings: u8,
    /// Whether all pages are dictionary-encoded.
    pub is_coded: bool,
}

impl Layout {
    /// Returns `None` if the table has no page index or an unexpected page layout.
    pub fn new(footer: &ParquetMetaData) -> Option<Self> {
        let schema = footer.file_metadata().schema_descr_ptr();
        let mut chunks = Vec::with_capacity(footer.num_row_groups() * schema.num_columns());
        for (group, index) in footer.row_groups().iter().zip(footer.offset_index()?) {
            for (leaf, chunk) in group.columns().iter().enumerate() {
                chunks.push(ChunkPages::new(chunk, index.get(leaf)?.page_locations())?);
            }
        }
        Some(Self { schema, chunks })
    }

    /// Returns a column chunk by row group and column index.
    pub fn chunk(&self, group: usize, leaf: usize) -> Option<&ChunkPages> {
        self.chunks.chunks(self.schema.num_columns()).nth(group)?.get(leaf)
    }

    /// Approximate memory usage in bytes.
    pub fn memory(&self) -> usize {
        let halved = self.chunks.iter().filter(|chunk| chunk.halvings > 0);
        halved.map(|chunk| size_of_val(&chunk.pages[..])).sum::<usize>()
            + size_of_val(&self.chunks[..])
            + self.schema.num_columns() * 400
    }
}

/// Encodes what readers need of a footer and its page index, which is a fraction of them if the table has many columns.
/// ```text
/// v length | a Parquet footer with only the first `groups` row groups |
/// for each chunk: z start − end of the chunk before, u8 halvings * 2 + whether it is coded,
///                 for each page { z start − end of the page before, z bytes }
/// ```
/// `v` is a varint and `z` a zigzag varint. The page before the first ends at the start of the chunk.
pub(crate) fn pack_footer(footer: &ParquetMetaData, groups: usize) -> Option<Vec<u8>> {
    let first =
        ParquetMetaData::new(footer.file_metadata().clone(), footer.row_groups().get(..groups)?.to_vec());
    let (mut thrift, mut out) = (Vec::new(), Vec::new());
    ParquetMetaDataWriter::new(&mut thrift, &first).finish().ok()?;
    thrift.truncate(thrift.len().checked_sub(FOOTER_SIZE)?);
    varint::put(&mut out, thrift.len() as u64);
    out.extend_from_slice(&thrift);
    let mut end = 0;
    for chunk in Layout::new(footer)?.chunks {
        varint::put_zigzag(&mut out, chunk.start - end);
        out.push(chunk.halvings << 1 | u8::from(chunk.is_coded));
        end = chunk.start;
        for &(distance, bytes) in &chunk.pages {
            // An absent page has no position.
            let start = if bytes == 0 { end } else { chunk.start + i64::from(distance) };
            varint::put_zigzag(&mut out, start - end);
            varint::put_zigzag(&mut out, bytes.into());
            end = start + i64::from(bytes);
        }
    }
    Some(out)
}

/// Decodes the result of [`pack_footer`]. Returns `None` if it is invalid.
pub(crate) fn unpack_footer(mut rest: &[u8]) -> Option<(Arc<ParquetMetaData>, Layout)> {
    let length = varint::count(&mut rest, 1)?;
    let footer = ParquetMetaDataReader::decode_metadata(rest.split_off(..length)?).ok()?;
    let (mut chunks, mut end) = (Vec::new(), 0i64);
    while !rest.is_empty() {
        let start = end.checked_add(varint::get_zigzag(&mut rest)?).filter(|start| *start >= 0)?;
        let flags = varint::byte(&mut rest)?;
        let mut chunk = ChunkPages::empty(start, flags >> 1, flags & 1 != 0)?;
        end = start;
        for page in &mut chunk.pages {
            let page_start = end.checked_add(varint::get_zigzag(&mut rest)?).filter(|at| *at >= start)?;
            let bytes = i32::try_from(varint::get_zigzag(&mut rest)?).ok().filter(|bytes| *bytes >= 0)?;
            if bytes > 0 {
                *page = (i32::try_from(page_start - start).ok()?, bytes);
            }
            end = page_start.checked_add(bytes.into())?;
        }
        chunks.push(chunk);
    }
    let schema = footer.file_metadata().schema_descr_ptr();
    chunks.shrink_to_fit();
    let is_whole = !chunks.is_empty() && chunks.len().is_multiple_of(schema.num_columns());
    is_whole.then(|| (Arc::new(footer), Layout { schema, chunks }))
}

impl ChunkPages {
    fn new(chunk: &ColumnChunkMetaData, locations: &[PageLocation]) -> Option<Self> {
        let start = chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset());
        // The writer has these statistics in full, and a parsed footer as a mask.
        let is_coded = match chunk.page_encoding_stats().filter(|all| !all.is_empty()) {
            Some(all) => all.iter().all(|of| {
                of.page_type == PageType::DICTIONARY_PAGE || of.encoding == Encoding::RLE_DICTIONARY
            }),
            None => chunk.page_encoding_stats_mask().is_some_and(|all| all.is_only(Encoding::RLE_DICTIONARY)),
        };
        let rows = locations.get(1).map_or(PAGE_ROWS, |second| second.first_row_index as usize);
        let mut out = Self::empty(start, PAGE_ROWS.checked_div(rows)?.checked_ilog2()? as u8, is_coded)?;
        for page in locations {
            let distance = page.offset.checked_sub(start)?.try_into().ok()?;
            *out.pages.get_mut(page.first_row_index as usize / rows)? = (distance, page.compressed_page_size);
        }
        Some(out)
    }

    fn empty(start: i64, halvings: u8, is_coded: bool) -> Option<Self> {
        let pages = || std::iter::repeat_n((0, 0), (GROUP_PAGES as usize) << halvings).collect();
        (halvings <= HALVINGS_MAX).then(|| Self { start, pages: pages(), halvings, is_coded })
    }

    /// The numbers of the pages that make up a bitmask of pages of [`PAGE_ROWS`].
    pub fn numbers(&self, pages: u8) -> impl Iterator<Item = usize> {
        (0..self.pages.len()).filter(move |page| pages & 1 << (page >> self.halvings) != 0)
    }

    /// Returns the location of the dictionary page, if any.
    pub fn dictionary(&self) -> Option<PageLocation> {
        self.location((0, self.pages[0].0), 0)
    }

    /// Returns the location of a data page, if it exists.
    pub fn page(&self, page: usize) -> Option<PageLocation> {
        self.location(*self.pages.get(page)?, page * (PAGE_ROWS >> self.halvings))
    }

    fn location(&self, (distance, bytes): (i32, i32), row: usize) -> Option<PageLocation> {
        let offset = self.start + i64::from(distance);
        (bytes > 0).then_some(PageLocation {
            offset,
            compressed_page_size: bytes,
            first_row_index: row as i64,
        })
    }
}

#[cfg(test)]
mod tests {
    use sextant_model::Labels;
    use sextant_storage::footer_in;

    use super::*;
    use crate::{LogBlockOptions, LogRow, LogSource, write::Writer};

    /// A full row group and a short one, which have different columns.
    struct Lines([Labels; 2]);

    impl LogSource for Lines {
        fn streams(&self) -> &[Labels] {
            &self.0
        }

        fn rows(&self) -> Vec<LogRow> {
            (0..33_000)
                .map(|row| LogRow { timestamp_ns: row.into(), stream: row / 30_000, batch: 0, row })
                .collect()
        }

        fn line(&self, row: &LogRow) -> &str {
            ["user=ann took=5", "user=bob took=7", "GET /cart 200"]
                [(row.row % 2).max(2 * row.stream) as usize]
        }

        fn metadata(&self, _: &LogRow) -> impl Iterator<Item = (&str, &str)> {
            std::iter::empty()
        }
    }

    #[test]
    fn a_packed_footer_has_the_same_pages_and_damage_is_no_panic() {
        let lines = Lines(["a", "b"].map(|name| Labels::from_pairs([("namespace", name)]).unwrap()));
        let options = LogBlockOptions::default();
        let mut writer = Writer::new(lines.0.to_vec(), &options).unwrap();
        writer.groups_by_place(&lines, &lines.rows()).unwrap();
        let mut table = writer.assembly(&options).unwrap();
        for group in std::mem::take(&mut writer.groups) {
            table.push(group, &bytes::Bytes::new(), &mut writer.encoder).unwrap();
        }
        let table = table.finish().unwrap();
        let footer = footer_in(table.rest.clone(), table.rest.len() as u64).unwrap();
        let packed = pack_footer(&table.footer, 1).unwrap();
        let (first, layout) = unpack_footer(&packed).unwrap();
        assert_eq!((footer.num_row_groups(), first.num_row_groups()), (2, 1));
        assert_eq!(layout.chunks, Layout::new(&footer).unwrap().chunks);
        assert!(layout.chunks.iter().any(|chunk| chunk.is_coded));
        assert_eq!(first.file_metadata().key_value_metadata(), footer.file_metadata().key_value_metadata());
        assert_eq!(layout.schema, footer.file_metadata().schema_descr_ptr());
        for at in 0..packed.len() {
            let mut damaged = packed.clone();
            damaged[at] ^= 0x81;
            drop((unpack_footer(&damaged), unpack_footer(&packed[..at])));
        }
    }
}

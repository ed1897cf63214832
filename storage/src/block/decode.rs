//! Decodes rows of a row group with Parquet's reader, but decompresses their pages itself. The reader would create two zstd
//! contexts for each column, which costs more than decoding a few rows, and would decompress all [frames](super::frames).

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use parquet::{
    arrow::{
        FieldLevels,
        arrow_reader::{ParquetRecordBatchReader, RowGroups, RowSelection, RowSelector},
    },
    basic::{Compression, Encoding, Type},
    column::{
        page::{Page, PageIterator, PageMetadata, PageReader},
        reader::ColumnReaderImpl,
    },
    data_type::{BoolType, Int32Type},
    errors::{ParquetError, Result},
    file::{
        metadata::{ParquetMetaData, RowGroupMetaData},
        serialized_reader::SerializedPageReader,
    },
    schema::types::{ColumnDescriptor, Type as SchemaType},
};

use super::{
    BlockCache, CacheKey, ReadStats, SparseObject, decompress,
    frames::{FRAMED_BYTES_MIN, Frames},
};
use crate::BlockId;

/// A smaller dictionary is not worth an entry in the cache.
const CACHED_DICTIONARY_BYTES: usize = 512;
/// A read of one row in this many would need nearly all frames.
const FRAMED_ROWS_SHARE: usize = 4;
/// A search for a value looks at this many rows at a time.
const TESTED_ROWS: usize = 4096;

/// The fetched pages of some rows of a row group.
pub struct GroupPages<'a> {
    pub footer: &'a ParquetMetaData,
    pub index: usize,
    /// `None` is all rows.
    pub rows: Option<&'a RowSelection>,
    pub object: Arc<SparseObject>,
    /// Where the block's decompressed dictionaries are kept, if anywhere.
    pub dictionaries: Option<(&'a Arc<BlockCache>, BlockId)>,
    /// Counts the pages.
    pub stats: Option<&'a Arc<ReadStats>>,
}

impl GroupPages<'_> {
    /// Returns batches of some columns.
    pub fn read(&self, columns: &FieldLevels, batch_rows: usize) -> Result<ParquetRecordBatchReader> {
        // If its runs are short on average, the reader decodes the rows between them, whose pages were not fetched. It ignores a
        // skip at the end, except in that average.
        let sparse = |rows: &RowSelection| rows.iter().copied().chain([RowSelector::skip(1 << 30)]).collect();
        // Buffers are allocated for a whole batch.
        let batch_rows = batch_rows.min(self.selected()).max(1);
        ParquetRecordBatchReader::try_new_with_row_groups(columns, self, batch_rows, self.rows.map(sparse))
    }

    /// Whether a nullable column has a value in a selected row that `is_wanted`. It decodes neither values nor the dictionary.
    pub fn has_value(&self, leaf: usize, is_wanted: impl Fn(usize) -> bool) -> Result<bool> {
        let mut pages = Pages { is_blanked: true, ..self.pages(leaf)? };
        if pages.peek_next_page()?.is_some_and(|page| page.is_dict) {
            pages.skip_next_page()?;
        }
        let flags = Arc::new(SchemaType::primitive_type_builder("flag", Type::BOOLEAN).build()?);
        let column = Arc::new(ColumnDescriptor::new(flags, 1, 0, "flag".into()));
        let mut reader = ColumnReaderImpl::<BoolType>::new(column, Box::new(pages));
        let all = RowSelection::from(vec![RowSelector::select(self.num_rows())]);
        let (mut first, mut read) = (0, 0);
        for run in self.rows.unwrap_or(&all).iter() {
            let rows = first..first + run.row_count;
            first = rows.end;
            for start in rows.clone().step_by(TESTED_ROWS).filter(|_| !run.skip) {
                let (count, mut levels) = (TESTED_ROWS.min(rows.end - start), Vec::new());
                reader.skip_records(start - std::mem::replace(&mut read, start + count))?;
                let (_, values, _) = reader.read_records(count, Some(&mut levels), None, &mut Vec::new())?;
                if values > 0 && (start..).zip(levels).any(|(row, level)| level > 0 && is_wanted(row)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn selected(&self) -> usize {
        self.rows.map_or_else(|| self.num_rows(), RowSelection::row_count)
    }

    /// The pages of a column. They stay compressed if `is_raw`.
    fn open(&self, leaf: usize, is_raw: bool) -> Result<SerializedPageReader<SparseObject>> {
        let chunk = self.footer.row_group(self.index).column(leaf);
        let pages = self.footer.offset_index().and_then(|groups| groups.get(self.index)?.get(leaf));
        let codec = if is_raw { Compression::UNCOMPRESSED } else { chunk.compression() };
        let chunk = chunk.clone().into_builder().set_compression(codec).build()?;
        let pages = pages.map(|pages| pages.page_locations().clone());
        SerializedPageReader::new(self.object.clone(), &chunk, self.num_rows(), pages)
    }

    fn pages(&self, leaf: usize) -> Result<Pages> {
        let chunk = self.footer.row_group(self.index).column(leaf);
        let key = |block| CacheKey::Page(block, chunk.byte_range().0 as i64);
        Ok(Pages {
            compressed: self.open(leaf, true)?,
            bytes_max: chunk.uncompressed_size().clamp(0, i32::MAX.into()) as usize,
            dictionary: None,
            is_blanked: false,
            cache: self.dictionaries.map(|(cache, block)| (cache.clone(), key(block))),
            stats: self.stats.cloned(),
        })
    }

    /// The dictionary of a column with only the frames of the selected rows. `None` if it is to be decompressed whole.
    fn partial_dictionary(&self, leaf: usize) -> Result<Option<Bytes>> {
        let chunk = self.footer.row_group(self.index).column(leaf);
        let may_have_frames = chunk.column_type() == Type::BYTE_ARRAY
            && chunk.column_descr().max_rep_level() == 0
            && chunk.dictionary_page_offset().is_some()
            && chunk.uncompressed_size() >= FRAMED_BYTES_MIN as i64;
        let rows =
            self.rows.filter(|_| may_have_frames && self.selected() * FRAMED_ROWS_SHARE <= self.num_rows());
        let Some(rows) = rows else { return Ok(None) };
        let Some(Page::DictionaryPage { buf, num_values, .. }) = self.open(leaf, true)?.get_next_page()?
        else {
            return Ok(None);
        };
        let Some(frames) = Frames::of(&buf, num_values as usize) else { return Ok(None) };

        // With the numbers of the frames as its dictionary, the column yields the frame of each row.
        let mut pages = self.pages(leaf)?;
        let bytes_max = pages.bytes_max;
        pages.dictionary = Some(frames.numbers().flat_map(|frame| (frame as i32).to_le_bytes()).collect());
        let numbers = Arc::new(SchemaType::primitive_type_builder("frame", Type::INT32).build()?);
        let column = ColumnDescriptor::new(numbers, chunk.column_descr().max_def_level(), 0, "frame".into());
        let mut reader = ColumnReaderImpl::<Int32Type>::new(Arc::new(column), Box::new(pages));
        let (mut levels, mut needed, mut skipped) = (Vec::new(), Vec::new(), 0);
        for selector in rows.iter() {
            if selector.skip {
                skipped += selector.row_count;
            } else {
                reader.skip_records(std::mem::take(&mut skipped))?;
                reader.read_records(selector.row_count, Some(&mut levels), None, &mut needed)?;
            }
        }
        let mut is_needed = vec![false; frames.count()];
        for frame in needed {
            *is_needed
                .get_mut(frame as usize)
                .ok_or_else(|| ParquetError::General("unknown frame".into()))? = true;
        }
        frames.decompress(&is_needed, bytes_max).map(Some).map_err(ParquetError::General)
    }
}

impl RowGroups for GroupPages<'_> {
    fn num_rows(&self) -> usize {
        self.footer.row_group(self.index).num_rows() as usize
    }

    fn column_chunks(&self, leaf: usize) -> Result<Box<dyn PageIterator>> {
        let pages: Box<dyn PageReader> = match self.footer.row_group(self.index).column(leaf).compression() {
            Compression::ZSTD(_) => {
                Box::new(Pages { dictionary: self.partial_dictionary(leaf)?, ..self.pages(leaf)? })
            }
            _ => Box::new(self.open(leaf, false)?),
        };
        Ok(Box::new(OneChunk(Some(pages))))
    }

    fn row_groups(&self) -> Box<dyn Iterator<Item = &RowGroupMetaData> + '_> {
        Box::new(std::iter::once(self.footer.row_group(self.index)))
    }

    fn metadata(&self) -> &ParquetMetaData {
        self.footer
    }
}

struct OneChunk(Option<Box<dyn PageReader>>);

impl Iterator for OneChunk {
    type Item = Result<Box<dyn PageReader>>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.take().map(Ok)
    }
}

impl PageIterator for OneChunk {}

struct Pages {
    compressed: SerializedPageReader<SparseObject>,
    bytes_max: usize,
    /// Replaces the stored one.
    dictionary: Option<Bytes>,
    /// Makes the values of each page read as some booleans, so that only its nulls are real.
    is_blanked: bool,
    /// Where the stored dictionary is cached.
    cache: Option<(Arc<BlockCache>, CacheKey)>,
    stats: Option<Arc<ReadStats>>,
}

impl Pages {
    fn decompress(&self, body: &[u8]) -> Result<Bytes> {
        self.stats.iter().for_each(|stats| ReadStats::add(&stats.pages_decoded, 1));
        decompress(body, self.bytes_max).map_err(ParquetError::General)
    }

    fn dictionary(&mut self, body: &[u8]) -> Result<Bytes> {
        if let Some(own) = self.dictionary.take() {
            return Ok(own);
        }
        let Some((cache, key)) = self.cache.as_ref().filter(|_| body.len() > CACHED_DICTIONARY_BYTES) else {
            return self.decompress(body);
        };
        if let Some(known) = cache.parsed::<Bytes>(key) {
            return Ok(Bytes::clone(&known));
        }
        let body = self.decompress(body)?;
        cache.put_parsed(*key, Arc::new(body.clone()), body.len());
        Ok(body)
    }
}

impl Iterator for Pages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}

impl PageReader for Pages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        let mut page = self.compressed.get_next_page()?;
        match &mut page {
            Some(Page::DataPage { buf, encoding, num_values, .. }) if self.is_blanked => {
                let padding = vec![0; *num_values as usize / 8 + 1];
                (*buf, *encoding) = ([&self.decompress(buf)?[..], &padding].concat().into(), Encoding::PLAIN);
            }
            Some(Page::DataPage { buf, .. }) => *buf = self.decompress(buf)?,
            Some(Page::DictionaryPage { buf, .. }) => *buf = self.dictionary(buf)?,
            Some(Page::DataPageV2 { .. }) => {
                return Err(ParquetError::General("not a version 1 data page".into()));
            }
            None => {}
        }
        Ok(page)
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        self.compressed.peek_next_page()
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.compressed.skip_next_page()
    }

    fn at_record_boundary(&mut self) -> Result<bool> {
        self.compressed.at_record_boundary()
    }
}

/// Returns the byte range of a row group's columns.
pub fn row_group_range(metadata: &ParquetMetaData, group: usize) -> Range<u64> {
    let columns = metadata.row_group(group).columns().iter().map(|c| c.byte_range());
    let (start, end) =
        columns.fold((u64::MAX, 0), |(s, e), (at, len)| (s.min(at), e.max(at.saturating_add(len))));
    start.min(end)..end
}

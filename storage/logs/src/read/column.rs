//! Loads selected pages of a row group's columns from the cache or storage.

use std::{ops::Range, sync::Arc};

use parquet::{
    column::page::PageReader,
    file::{
        metadata::ColumnChunkMetaData, page_index::offset_index::PageLocation,
        serialized_reader::SerializedPageReader,
    },
};
use sextant_storage::{CacheKey, Keep, ReadCharge, ReadStats, Result, names};
use smallvec::SmallVec;

use super::{
    LogBlockReader,
    page::{Decoded, NO_CODE, Page, Typed},
};
use crate::{
    clock::digits,
    columns::Kind,
    pages::{GROUP_PAGES, GROUP_ROWS, PAGE_ROWS},
    search::SoughtValue,
    value::{HEXADECIMAL, write_address, write_decimal, write_hex, write_short_hex, write_uuid},
};

const PAGES: usize = GROUP_PAGES as usize;

/// The loaded pages of one column in a row group.
#[derive(Debug, Default)]
pub(crate) struct Column {
    dictionary: Option<Arc<Typed>>,
    /// How often its pages are halved.
    halvings: u8,
    pages: SmallVec<Option<Arc<Page>>, PAGES>,
    /// For each page, the first decoded row and the codes from that row on.
    codes: SmallVec<(usize, Vec<u32>), PAGES>,
    /// Covers the dictionaries and pages of all columns that were loaded together.
    _charge: Option<Arc<ReadCharge>>,
}

/// The integer values of a page's rows, shared with the cache if possible.
#[derive(Debug, Default)]
pub(crate) struct Numbers {
    page: Option<Arc<Page>>,
    own: Vec<u32>,
}

impl Numbers {
    #[inline]
    pub fn all(&self) -> &[u32] {
        self.page.as_ref().and_then(|p| p.plain_shorts()).unwrap_or(&self.own)
    }
}

impl Column {
    /// Returns a row's page and its offset in that page.
    #[inline]
    fn place(&self, row: usize) -> (usize, usize) {
        let shift = PAGE_ROWS.ilog2() - u32::from(self.halvings);
        (row >> shift, row & ((1 << shift) - 1))
    }

    /// Converts rows of a page of [`PAGE_ROWS`] to rows of one of the pages that it is divided into.
    fn within(&self, page: usize, rows: &Range<usize>) -> Range<usize> {
        let size = PAGE_ROWS >> self.halvings;
        let own = |row: usize| row.saturating_sub(page * size % PAGE_ROWS).min(size);
        own(rows.start)..own(rows.end)
    }

    /// Whether each page has any of some rows.
    fn pages_with(&self, rows: &[Range<u32>]) -> Vec<bool> {
        let mut pages = vec![false; self.pages.len()];
        for span in rows.iter().filter(|span| !span.is_empty()) {
            let (first, last) = (self.place(span.start as usize).0, self.place(span.end as usize - 1).0);
            pages.iter_mut().take(last + 1).skip(first).for_each(|has| *has = true);
        }
        pages
    }

    /// Memory used by the dictionary and the pages, in bytes.
    fn page_bytes(&self) -> usize {
        let pages = self.pages.iter().flatten().map(|page| page.memory());
        pages.chain(self.dictionary.as_deref().map(Typed::memory)).sum()
    }

    /// Memory used by the result of [`Self::decode`], in bytes.
    pub fn code_bytes(&self) -> usize {
        self.codes.iter().map(|(_, codes)| size_of_val(&codes[..])).sum()
    }

    /// A bitmask of the loaded pages.
    pub fn loaded(&self) -> u8 {
        self.pages.iter().rev().fold(0, |pages, page| pages << 1 | u8::from(page.is_some()))
    }

    /// Decodes the codes of a row range in each page. Worthwhile if more than a few rows are needed.
    pub fn decode(&mut self, rows: &[Range<usize>; PAGES]) {
        let codes = self.pages.iter().enumerate().map(|(number, page)| {
            let rows = self.within(number, &rows[number >> self.halvings]);
            (rows.start, page.as_ref().map_or_else(Vec::new, |p| p.codes(rows)))
        });
        self.codes = codes.collect();
    }

    /// Returns the code of a row's value, unique within its page, or [`NO_CODE`] if it is null.
    #[inline]
    pub fn code(&self, row: usize) -> u32 {
        let (page, at) = self.place(row);
        if let Some((first, codes)) = self.codes.get(page)
            && let Some(code) = codes.get(at.wrapping_sub(*first))
        {
            return *code;
        }
        match self.pages.get(page) {
            Some(Some(page)) => page.code(at),
            _ => NO_CODE,
        }
    }

    /// Returns a key for a row's value that is unique within its row group.
    #[inline]
    pub fn key(&self, row: usize) -> u32 {
        let (code, page) = (self.code(row), self.place(row).0);
        match self.pages.get(page) {
            Some(Some(p)) if code != NO_CODE && p.own().is_some() => 1 << 31 | (page as u32) << 16 | code,
            _ => code,
        }
    }

    /// Returns the values that the codes of a row's page index into.
    #[inline]
    pub fn values(&self, row: usize) -> Option<&Typed> {
        let page = self.pages.get(self.place(row).0)?.as_ref()?;
        page.own().or(self.dictionary.as_deref())
    }

    /// Returns a row's string, or `None` if it is null.
    #[inline]
    pub fn text(&self, row: usize) -> Option<&str> {
        let code = Some(self.code(row)).filter(|code| *code != NO_CODE)?;
        Some(self.values(row)?.text(code as usize))
    }

    /// Whether any value may contain the search string.
    pub fn may_have(&self, text: &SoughtValue) -> bool {
        let own = self.pages.iter().flatten().filter_map(|page| page.own());
        own.chain(self.dictionary.as_deref()).any(|values| values.may_have(text))
    }

    /// Appends the rows that have a matching value. `find` returns the sorted positions of the matches in a set of
    /// values.
    pub fn rows_with(&self, find: impl Fn(&Typed) -> Vec<u32>, out: &mut Vec<u32>) {
        let in_dictionary = self.dictionary.as_deref().map(&find).unwrap_or_default();
        for (number, page) in self.pages.iter().enumerate() {
            let Some(page) = page else { continue };
            let own = page.own().map(&find);
            let wanted = own.as_ref().unwrap_or(&in_dictionary);
            if !wanted.is_empty() {
                let rows = ((number * (PAGE_ROWS >> self.halvings)) as u32..).zip(page.codes(0..PAGE_ROWS));
                out.extend(rows.filter(|(_, code)| wanted.binary_search(code).is_ok()).map(|(row, _)| row));
            }
        }
    }

    /// Returns an upper bound on the number of distinct values.
    pub fn distinct_max(&self) -> usize {
        let own = self.pages.iter().flatten().filter_map(|page| page.own());
        own.chain(self.dictionary.as_deref()).map(Typed::len).sum()
    }

    /// Returns the keys (see [`Self::key`]) of the non-null rows in a range of a page of [`PAGE_ROWS`].
    pub fn keys_of(&self, page: usize, rows: &Range<usize>) -> Vec<u32> {
        let keys = (page << self.halvings..(page + 1) << self.halvings).filter_map(|page| {
            let found = self.pages.get(page)?.as_ref()?;
            let mut codes = found.present_codes(&self.within(page, rows));
            if found.own().is_some() {
                codes.iter_mut().for_each(|code| *code |= 1 << 31 | (page as u32) << 16);
            }
            Some(codes)
        });
        let all = keys.reduce(|mut all, more| {
            all.extend(more);
            all
        });
        all.unwrap_or_default()
    }

    /// Appends the text of the value with the given key; see [`Self::key`].
    pub fn write_key(&self, key: u32, kind: Kind, width: u8, out: &mut String) {
        let (values, code) = match key >> 31 {
            0 => (self.dictionary.as_deref(), key),
            _ => {
                let page = self.pages.get((key >> 16 & 0x7fff) as usize);
                (page.and_then(|p| p.as_ref()?.own()), key & 0xffff)
            }
        };
        if let Some(values) = values {
            write_value(values, code as usize, kind, width, out);
        }
    }

    /// Returns a row's integer value.
    #[inline]
    pub fn int(&self, row: usize) -> Option<i64> {
        let (page, at) = self.place(row);
        if let Some(n) = self.pages.get(page)?.as_ref()?.plain_int(at) {
            return Some(n);
        }
        self.values(row)?.int(self.code(row) as usize)
    }

    /// Returns the integer values of a page's rows, with 0 for nulls.
    pub fn numbers(&self, page: usize) -> Numbers {
        let Some(Some(p)) = self.pages.get(page) else { return Numbers::default() };
        if p.plain_shorts().is_some() {
            return Numbers { page: Some(p.clone()), own: Vec::new() };
        }
        let values = self.values(page * PAGE_ROWS);
        let number = |code: &u32| values.and_then(|v| v.int(*code as usize)).unwrap_or(0) as u32;
        Numbers { page: None, own: p.codes(0..PAGE_ROWS).iter().map(number).collect() }
    }

    /// Appends the text of a row's value, or nothing if it is null.
    #[inline]
    pub fn write(&self, row: usize, kind: Kind, width: u8, out: &mut String) {
        if let Some(values) = self.values(row) {
            write_value(values, self.code(row) as usize, kind, width, out);
        }
    }
}

/// Appends the text of the value at position `code`, or nothing if there is none.
#[inline]
pub(crate) fn write_value(values: &Typed, code: usize, kind: Kind, width: u8, out: &mut String) {
    match values {
        Typed::Ints(_) | Typed::Shorts(_) => {
            let Some(n) = values.int(code) else { return };
            match kind {
                Kind::Decimal => write_decimal(n, width, out),
                Kind::Address => write_address(n, out),
                _ if width & HEXADECIMAL != 0 => write_short_hex(n, width, out),
                _ => digits(out, n, usize::from(width).max(1)),
            }
        }
        Typed::Ids(ids) => match (ids.get(code), kind) {
            (Some(id), Kind::Uuid) => write_uuid(id, out),
            (Some(id), _) => write_hex(id, out),
            (None, _) => {}
        },
        Typed::Texts(..) if code != NO_CODE as usize => out.push_str(values.text(code)),
        Typed::Texts(..) => {}
    }
}

/// A page that is not in the cache.
struct Missing {
    /// Index among the requested columns.
    at: usize,
    /// `None` for the dictionary page.
    page: Option<usize>,
    location: PageLocation,
}

/// Makes columns hold the charge for their pages.
fn holding(mut columns: Vec<Column>, charge: ReadCharge) -> Vec<Column> {
    let charge = Arc::new(charge);
    for column in &mut columns {
        column._charge = Some(charge.clone());
    }
    columns
}

impl LogBlockReader {
    /// Like [`Self::load_rows`], but drops columns that cannot contain any of the search strings. For most of them only the
    /// dictionary is read. Also returns the indexes of the remaining columns.
    pub(crate) async fn load_having(
        &self,
        group: usize,
        pages: u8,
        rows: &[Range<u32>],
        mut leaves: Vec<usize>,
        sought: &[&SoughtValue],
        stats: &ReadStats,
    ) -> Result<(Vec<usize>, Vec<Column>)> {
        let is_told =
            |leaf: &usize| self.opened.layout.chunk(group, *leaf).is_some_and(|chunk| chunk.is_coded);
        let told: Vec<usize> = leaves.iter().copied().filter(is_told).collect();
        let dictionaries = self.load(group, 0, &told, stats).await?;
        let is_without = |column: &Column| !sought.iter().any(|text| column.may_have(text));
        let mut without =
            told.into_iter().zip(dictionaries).filter(|(_, column)| is_without(column)).peekable();
        // Both are in the same order.
        leaves.retain(|leaf| without.next_if(|(other, _)| other == leaf).is_none());
        let columns = self.load_rows(group, pages, rows, &leaves, stats).await?;
        Ok(leaves.into_iter().zip(columns).filter(|(_, column)| !is_without(column)).unzip())
    }

    /// The cached pages of a column. It has none if they need a dictionary.
    pub(super) fn cached(&self, group: usize, leaf: usize) -> Column {
        let chunk = self.opened.layout.chunk(group, leaf).filter(|chunk| chunk.dictionary().is_none());
        let cached =
            |page| self.objects.cache().parsed(&CacheKey::Page(self.meta().id, chunk?.page(page)?.offset));
        Column { pages: (0..PAGES).map(cached).collect(), ..Column::default() }
    }

    /// Loads the given pages of the columns with indexes `leaves`.
    pub(crate) async fn load(
        &self,
        group: usize,
        pages: u8,
        leaves: &[usize],
        stats: &ReadStats,
    ) -> Result<Vec<Column>> {
        self.load_rows(group, pages, std::slice::from_ref(&(0..GROUP_ROWS as u32)), leaves, stats).await
    }

    /// Like [`Self::load`], but of pages that are halved, it loads only those with any of `rows`.
    pub(crate) async fn load_rows(
        &self,
        group: usize,
        pages: u8,
        rows: &[Range<u32>],
        leaves: &[usize],
        stats: &ReadStats,
    ) -> Result<Vec<Column>> {
        self.load_each(group, rows, &Vec::from_iter(leaves.iter().map(|&leaf| (leaf, pages))), stats).await
    }

    /// Like [`Self::load_rows`], with the pages of each column beside its index.
    pub(super) async fn load_each(
        &self,
        group: usize,
        rows: &[Range<u32>],
        leaves: &[(usize, u8)],
        stats: &ReadStats,
    ) -> Result<Vec<Column>> {
        let bad = |e: String| self.objects.nonsense(names::LINES, e);
        let layout = &self.opened.layout;
        let (id, cache) = (self.meta().id, self.objects.cache());
        let (mut columns, mut missing) = (Vec::with_capacity(leaves.len()), Vec::new());
        for (at, &(leaf, pages)) in leaves.iter().enumerate() {
            let chunk = layout.chunk(group, leaf).ok_or_else(|| bad(format!("column {leaf} is missing")))?;
            let mut column = Column { halvings: chunk.halvings, ..Column::default() };
            column.pages.resize(PAGES << chunk.halvings, None);
            let is_wanted = (chunk.halvings > 0).then(|| column.pages_with(rows));
            if let Some(location) = chunk.dictionary() {
                column.dictionary = cache.parsed(&CacheKey::Page(id, location.offset));
                if column.dictionary.is_none() {
                    missing.push(Missing { at, page: None, location });
                }
            }
            for page in chunk.numbers(pages).filter(|page| is_wanted.as_ref().is_none_or(|all| all[*page])) {
                let Some(location) = chunk.page(page) else { continue };
                column.pages[page] = cache.parsed(&CacheKey::Page(id, location.offset));
                if column.pages[page].is_none() {
                    missing.push(Missing { at, page: Some(page), location });
                }
            }
            columns.push(column);
        }
        // The cache may evict what a read still holds.
        let mut charge = self.objects.reserve(columns.iter().map(Column::page_bytes).sum())?;
        if missing.is_empty() {
            return Ok(holding(columns, charge));
        }
        let range = |m: &Missing| {
            let start = m.location.offset as u64;
            start..start + m.location.compressed_page_size as u64
        };
        let ranges: Vec<_> = missing.iter().map(range).collect();
        let object =
            self.objects.ranges(names::LINES, &self.opened.sums, &ranges, Keep::OnDisk, stats).await?;
        ReadStats::add(&stats.pages_decoded, missing.len());
        // The reader only parses the headers. Its decompression would set up a context and clear a buffer for each page.
        let chunk = ColumnChunkMetaData::builder(layout.schema.column(0))
            .set_data_page_offset(missing[0].location.offset);
        let locations = missing.iter().map(|m| m.location.clone()).collect();
        let rows = self.groups()[group].rows as usize;
        let reader = chunk
            .build()
            .and_then(|chunk| SerializedPageReader::new(Arc::new(object), &chunk, rows, Some(locations)));
        let mut reader = reader.map_err(|e| bad(e.to_string()))?;
        for m in &missing {
            let page = reader.get_next_page().map_err(|e| bad(e.to_string()))?;
            let page = page.ok_or_else(|| bad("a page is missing".to_owned()))?;
            let descriptor = layout.schema.column(leaves[m.at].0);
            let key = CacheKey::Page(id, m.location.offset);
            match (m.page, Decoded::new(&descriptor, page).map_err(|e| bad(e.to_string()))?) {
                (None, Decoded::Dictionary(typed)) => {
                    let (memory, typed) = (typed.memory(), Arc::new(typed));
                    charge.grow(memory)?;
                    cache.put_parsed(key, typed.clone(), memory);
                    columns[m.at].dictionary = Some(typed);
                }
                (Some(number), Decoded::Page(page)) => {
                    let (memory, page) = (page.memory(), Arc::new(page));
                    charge.grow(memory)?;
                    cache.put_parsed(key, page.clone(), memory);
                    columns[m.at].pages[number] = Some(page);
                }
                _ => return Err(bad("page type does not match the page index".to_owned())),
            }
        }
        Ok(holding(columns, charge))
    }
}

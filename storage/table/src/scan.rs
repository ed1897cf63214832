//! Reads some pages of a span block. Narrow columns are decoded a page at a time and cached. Conditions run on those first, and
//! wide columns are then decoded only for the rows that remain. A page that an index has singled out caches those too, if a condition
//! needs much of them. An attribute with large values is decoded only for the rows that remain, if those are few.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use futures::{
    FutureExt, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use parquet::arrow::arrow_reader::RowSelection;
use sextant_storage::{CHUNK_BYTES, CacheKey, ReadRanges, ReadStats, Result, frames::FRAMED_BYTES_MIN};
use sextant_tables::{
    Column, Detail, Filter, Selection, batch_bytes, new_batch,
    size::CELL_BYTES,
    spans::column::ATTRIBUTES,
    summary::{has_keys, keys_row},
};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::{
    BatchSize, RowGroupRead, SpanPage, TableBlock,
    mask::Mask,
    packed::{Packed, Verdicts},
    read::assemble,
    write::PAGE_ROWS,
};

/// Pages with up to this many selected rows share a batch, whose arrays cost more than so few rows.
const JOINED_ROWS: usize = 256;
/// Attribute sets take a hundred times the memory of a narrow column, so only a read of this many pages of a block caches them.
const WIDE_PAGES_MAX: usize = 2;
/// A condition must then need one of this many rows, since whole pages are decoded.
const WIDE_ROWS_SHARE: usize = 4;
/// Large values are decoded for single rows if at most one in this many remains.
const FEW_ROWS_SHARE: usize = 8;

/// What to read from pages.
pub struct PageScan {
    columns: Vec<Column>,
    schema: SchemaRef,
    filters: Vec<Filter>,
    selection: Selection,
    batch_bytes: usize,
    needs_only_keys: bool,
}

impl PageScan {
    pub fn new(columns: Vec<Column>, filters: Vec<Filter>, selection: Selection, batch_bytes: usize) -> Self {
        let schema = Column::schema(sextant_tables::spans::table(), &columns);
        Self { columns, schema, filters, selection, batch_bytes, needs_only_keys: false }
    }

    pub fn with_detail(self, detail: Detail) -> Self {
        Self { needs_only_keys: detail == Detail::Keys && self.columns.iter().all(has_keys), ..self }
    }
}

/// Pages of one row group, in order.
#[derive(Clone)]
pub struct PageRead {
    block: Arc<TableBlock>,
    group: usize,
    pages: Vec<SpanPage>,
    may_cache_wide: bool,
}

/// A page with the rows that have passed the filters so far.
type Live<'a> = (&'a SpanPage, Mask);

/// Batches, each with the memory that it and its reader hold.
type Batches = BoxStream<'static, Result<(RecordBatch, usize)>>;

impl TableBlock {
    /// Groups sorted pages of the block's index by row group.
    pub fn page_reads(self: &Arc<Self>, pages: &[SpanPage]) -> Result<Vec<PageRead>> {
        let may_cache_wide = pages.len() <= WIDE_PAGES_MAX;
        let read = |pages: &[SpanPage]| {
            let group = pages[0].group;
            let rows = self.footer().row_groups().get(group).map_or(0, |group| group.num_rows() as usize);
            if pages.iter().any(|page| page.rows.end != rows.min(page.rows.start + PAGE_ROWS)) {
                return Err(self.corrupt("the index has other pages"));
            }
            Ok(PageRead { block: self.clone(), group, pages: pages.to_vec(), may_cache_wide })
        };
        pages.chunk_by(|a, b| a.group == b.group).map(read).collect()
    }
}

impl PageRead {
    pub fn group(&self) -> usize {
        self.group
    }

    /// Adds the bytes that a read of these columns may need.
    pub fn ranges(&self, columns: &[Column], out: &mut ReadRanges) {
        let is_wide = columns.iter().any(|column| column.is_attributes(self.block.table));
        for column in columns {
            let key = self.key(column);
            let missing = self
                .pages
                .iter()
                .filter(|page| is_wide || !out.has_decoded(&self.block.objects, &key(page, None)));
            let read = self.rows(missing.map(|page| page.rows.clone()));
            if read.rows.as_ref().is_some_and(RowSelection::selects_any) {
                self.block.ranges(&read, std::slice::from_ref(column), out);
            }
        }
    }

    /// The selected rows in the scope that pass the filters and are not deleted.
    pub fn read(self, scan: Arc<PageScan>) -> Batches {
        let at_once = (scan.batch_bytes / (PAGE_ROWS * CELL_BYTES * scan.columns.len().max(1))).max(1);
        let part = |pages: &[SpanPage]| Self { block: self.block.clone(), pages: pages.to_vec(), ..self };
        let parts = Vec::from_iter(self.pages.chunks(at_once).map(part));
        stream::iter(parts).then(move |part| part.start(scan.clone()).boxed()).try_flatten().boxed()
    }

    async fn start(self, scan: Arc<PageScan>) -> Result<Batches> {
        let (block, mut wide) = (&self.block, Vec::new());
        let mut live = Vec::from_iter(self.pages.iter().map(|page| (page, Mask::all(page.rows.len()))));
        // Keys are the most selective. Few pages need the filter on time.
        let keys = scan.selection.filters(block.table, &scan.selection.time);
        let mut own = scan.filters.clone();
        own.sort_by_cached_key(|filter| filter.columns.iter().any(|column| self.has_large_values(column)));
        for filters in [&keys, &block.scope, &own, &block.deletions] {
            for filter in filters {
                self.apply(filter, &mut live, &mut wide, false, &scan).await?;
            }
        }
        let mut edges = Vec::from_iter(live.extract_if(.., |(page, _)| !scan.selection.covers(&page.start)));
        self.apply(
            &Filter::time(block.table, scan.selection.time.clone()),
            &mut edges,
            &mut wide,
            false,
            &scan,
        )
        .await?;
        live.extend(edges);
        live.sort_unstable_by_key(|(page, _)| page.rows.start);
        let has_many_rows = |(page, mask): &Live<'_>| mask.count * WIDE_ROWS_SHARE >= page.rows.len();
        if self.may_cache_wide && live.iter().any(has_many_rows) {
            for filter in std::mem::take(&mut wide) {
                self.apply(&filter, &mut live, &mut wide, true, &scan).await?;
            }
        }
        if live.is_empty() {
            return Ok(stream::empty().boxed());
        }
        if wide.is_empty()
            && let Some(columns) = self.load_all(&scan.columns, &live, false, &scan).await?
        {
            let (block, memory) = (block.clone(), columns.iter().flatten().map(|page| page.memory).sum());
            let (masks, mut end) = (Vec::from_iter(live.into_iter().map(|(_, mask)| mask)), 0);
            let batches = std::iter::from_fn(move || {
                let own = masks[end..].chunk_by(|a, b| a.count.max(b.count) <= JOINED_ROWS).next()?;
                let arrays: Result<_, _> =
                    columns.iter().map(|pages| Packed::join(&pages[end..][..own.len()], own)).collect();
                end += own.len();
                let rows = own.iter().map(|mask| mask.count).sum();
                let batch = arrays.and_then(|arrays| new_batch(&scan.schema, arrays, rows));
                Some(batch.map(|batch| (batch, memory)).map_err(|e| block.corrupt(e)))
            });
            return Ok(stream::iter(batches).boxed());
        }
        let rows = self.live_rows(live.iter());
        let (mut layout, mut keys) = (block.layout.clone(), None);
        if scan.needs_only_keys && wide.is_empty() {
            (layout, keys) =
                (Arc::new(layout.without_promoted()), Some(self.promoted_keys(&live, &scan).await?));
        }
        let block = TableBlock {
            layout,
            deletions: Vec::new(),
            scope: Vec::new(),
            first_filters: wide,
            ..TableBlock::clone(block)
        };
        let batches = block.read_measured(vec![rows], &scan.columns, &Selection::default(), scan.batch_bytes);
        let with_batch = |(batch, pages): (RecordBatch, usize)| {
            let memory = pages + batch_bytes(&batch);
            (batch, memory)
        };
        Ok(stream::iter(keys.map(|keys| Ok((keys, 0)))).chain(batches).map_ok(with_batch).boxed())
    }

    /// Drops the rows that fail a filter, or adds the filter to `wide` if its columns cannot be cached.
    async fn apply(
        &self,
        filter: &Filter,
        live: &mut Vec<Live<'_>>,
        wide: &mut Vec<Filter>,
        decodes_wide: bool,
        scan: &PageScan,
    ) -> Result<()> {
        let Some(columns) = self.load_all(&filter.columns, live, decodes_wide, scan).await? else {
            wide.push(filter.clone());
            return Ok(());
        };
        narrow(live, filter, &columns).map_err(|e| self.block.corrupt(e))?;
        live.retain(|(_, mask)| mask.count > 0);
        Ok(())
    }

    /// For each column, its pages. `None` if one is too wide. Attribute sets are, unless they are cached or `decodes_wide` is set.
    async fn load_all(
        &self,
        columns: &[Column],
        live: &[Live<'_>],
        decodes_wide: bool,
        scan: &PageScan,
    ) -> Result<Option<Vec<Vec<Arc<Packed>>>>> {
        let (cache, mut all, mut cached) = (self.block.objects.cache(), Vec::with_capacity(columns.len()), 0);
        let is_cached =
            |column: &Column| live.iter().all(|(page, _)| cache.has(&self.key(column)(page, None)));
        let mut wide = columns.iter().filter(|column| column.is_attributes(self.block.table));
        if !decodes_wide && !wide.all(is_cached) {
            return Ok(None);
        }
        let are_few = live.iter().map(|(_, mask)| mask.count).sum::<usize>() * FEW_ROWS_SHARE
            <= live.iter().map(|(page, _)| page.rows.len()).sum();
        for column in columns {
            let is_part = are_few && !is_cached(column) && self.has_large_values(column);
            let key = self.key(column);
            let mut pages = Vec::from_iter(
                live.iter().map(|(page, mask)| cache.parsed::<Packed>(&key(page, is_part.then_some(mask)))),
            );
            cached += pages.iter().flatten().map(|page| page.memory).sum::<usize>();
            if pages.iter().any(Option::is_none)
                && !self.decode(column, (live, is_part), &mut pages, scan).boxed().await?
            {
                return Ok(None);
            }
            all.push(pages.into_iter().flatten().collect());
        }
        ReadStats::add(&self.block.stats.chunks_cached, cached.div_ceil(CHUNK_BYTES));
        Ok(Some(all))
    }

    /// Whether an attribute's dictionary has [frames](sextant_storage::frames).
    fn has_large_values(&self, column: &Column) -> bool {
        let Column::Attribute(ATTRIBUTES, _) = column else { return false };
        let (group, promoted) =
            (self.block.footer().row_group(self.group), self.block.layout().promoted_inputs(column));
        let bytes = |index| group.column(self.block.promoted_leaf(index)).uncompressed_size();
        promoted.into_iter().any(|index| bytes(index) >= FRAMED_BYTES_MIN as i64)
    }

    /// A row with the promoted keys that the live rows have.
    async fn promoted_keys(&self, live: &[Live<'_>], scan: &PageScan) -> Result<RecordBatch> {
        let (block, mut is_live) =
            (&self.block, vec![false; live.last().map_or(0, |(page, _)| page.rows.end)]);
        live.iter()
            .for_each(|(page, mask)| mask.rows().for_each(|row| is_live[page.rows.start + row] = true));
        let (pages, mut keys) = (self.rows(live.iter().map(|(page, _)| page.rows.clone())), BTreeMap::new());
        for column in &scan.columns {
            keys.insert(column.index(), block.promoted_keys(&pages, column, |row| is_live[row]).await?);
        }
        keys_row(&scan.columns, |index| keys[&index].clone()).map_err(|e| block.corrupt(e))
    }

    /// Fills in the missing pages, unless the column is too wide. With `is_part`, they have only their live rows.
    async fn decode(
        &self,
        column: &Column,
        (live, is_part): (&[Live<'_>], bool),
        pages: &mut [Option<Arc<Packed>>],
        scan: &PageScan,
    ) -> Result<bool> {
        let (block, key) = (&self.block, self.key(column));
        let missing = Vec::from_iter((0..pages.len()).filter(|&page| pages[page].is_none()));
        let mut read = self.rows(missing.iter().map(|&page| live[page].0.rows.clone()));
        let size = BatchSize { rows: PAGE_ROWS, bytes: scan.batch_bytes, is_filtered: false };
        if block.runs(&read, std::slice::from_ref(column), size).iter().any(|(_, rows)| *rows < PAGE_ROWS) {
            return Ok(false);
        }
        if is_part {
            read = self.live_rows(missing.iter().map(|&page| &live[page]));
        }
        let (inputs, mut memory) = (block.inputs([column]), 0);
        let (mut batches, _) =
            block.decode(&read, &inputs, if is_part { usize::MAX } else { PAGE_ROWS }).await?;
        let mut rest: Option<RecordBatch> = None;
        for index in missing {
            let (page, mask) = &live[index];
            let rows = if is_part { mask.count } else { page.rows.len() };
            let file =
                rest.take().map(Ok).or_else(|| batches.next()).transpose().map_err(|e| block.corrupt(e))?;
            let file = file
                .filter(|file| file.num_rows() >= rows)
                .ok_or_else(|| block.corrupt("a page lacks rows"))?;
            rest = (file.num_rows() > rows).then(|| file.slice(rows, file.num_rows() - rows));
            let file = if rest.is_some() { file.slice(0, rows) } else { file };
            let packed = assemble(block.layout(), &inputs, &file, column)
                .and_then(Packed::new)
                .map_err(|e| block.corrupt(e))?;
            let packed = Arc::new(if is_part { packed.spread(mask, page.rows.len()) } else { packed });
            memory += packed.memory;
            if memory > 2 * scan.batch_bytes {
                return Ok(false);
            }
            block.objects.cache().put_parsed(
                key(page, is_part.then_some(mask)),
                packed.clone(),
                packed.memory,
            );
            pages[index] = Some(packed);
        }
        Ok(true)
    }

    /// The cache key of a page, or of only some of its rows.
    fn key(&self, column: &Column) -> impl Fn(&SpanPage, Option<&Mask>) -> CacheKey + use<> {
        let (block, column) = (self.block.meta().id, column_number(column));
        move |page, rows| {
            CacheKey::Decoded(
                block,
                column ^ rows.map_or(0, Mask::number),
                page.group as u32,
                page.rows.start as u32,
            )
        }
    }

    fn live_rows<'a>(&self, live: impl Iterator<Item = &'a Live<'a>>) -> RowGroupRead {
        self.rows(
            live.flat_map(|(page, mask)| {
                mask.rows().map(|row| page.rows.start + row..page.rows.start + row + 1)
            }),
        )
    }

    fn rows(&self, ranges: impl Iterator<Item = Range<usize>>) -> RowGroupRead {
        let all = self.block.footer().row_group(self.group).num_rows() as usize;
        RowGroupRead { index: self.group, rows: Some(RowSelection::from_consecutive_ranges(ranges, all)) }
    }
}

fn column_number(column: &Column) -> u128 {
    match column {
        Column::Stored(index) => *index as u128,
        Column::Attribute(index, key) => xxh3_128_with_seed(key.as_bytes(), *index as u64),
        Column::Frame(index, frame) => xxh3_128_with_seed(frame.to_string().as_bytes(), *index as u64),
    }
}

/// Drops the rows that fail a filter, given the pages of each of its columns.
fn narrow(
    live: &mut [Live<'_>],
    filter: &Filter,
    columns: &[Vec<Arc<Packed>>],
) -> sextant_tables::Result<()> {
    let mut known = Verdicts::new();
    for (page, (_, mask)) in live.iter_mut().enumerate() {
        if let [only] = columns
            && only[page].narrow(mask, filter, &mut known)?
        {
            continue;
        }
        let rows = mask.indexes();
        let arrays: Result<Vec<_>, _> = columns.iter().map(|pages| pages[page].take(rows.as_ref())).collect();
        mask.retain(rows.as_ref(), &filter.test(&arrays?)?);
    }
    Ok(())
}

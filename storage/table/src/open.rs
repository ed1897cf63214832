//! Opens a block, and finds the pages that a scan needs.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use parquet::{
    arrow::{
        arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions, RowSelection},
        parquet_to_arrow_schema,
    },
    bloom_filter::Sbbf,
    file::{
        metadata::{PageIndexPolicy, ParquetMetaData, RowGroupMetaData},
        page_index::column_index::ColumnIndexMetaData,
    },
};
use sextant_compile_once::compile_once;
use sextant_storage::{
    BlockMeta, CacheKey, Checksums, Keep, Objects, ReadCharge, ReadScheduler, ReadStats, Result,
    SparseObject, StorageError, Tombstone, footer_with, names::OPENING,
};
use sextant_tables::{Column, Filter, Keys, Layout, Selection, Stacks, Table};

use super::{
    RESIDUAL_KEYS_KEY, ROW_BYTES_KEY, STACK_DEPTH_KEY, STACK_SUMS_KEY, SUMMARIES_KEY, TREES_VERSION, VERSION,
    VERSION_KEY, invalid, opening, snapshot::parquet_object, summary::Summaries, write::filtered_places,
};

/// What is cached about a block.
pub(super) struct Opened {
    /// The object that is decoded.
    pub(super) name: &'static str,
    pub(super) sums: Checksums,
    pub(super) reader: ArrowReaderMetadata,
    layout: Arc<Layout>,
    /// The lookup key's index among the Parquet leaves, and its filter for each row group.
    blooms: Option<(usize, Vec<Sbbf>)>,
    /// The same for each of the [`filtered_places`].
    pub(super) place_blooms: Vec<(usize, Vec<Sbbf>)>,
    /// The average size of a decoded row.
    row_bytes: usize,
    pub(super) summaries: Summaries,
    pub(super) stack_sums: Summaries,
    /// The frames of the longest stack in its trees.
    pub(super) stack_depth: usize,
}

/// An open block of a table.
#[derive(Clone)]
pub struct TableBlock {
    pub(super) table: Table,
    pub(super) objects: Objects,
    pub(super) opened: Arc<Opened>,
    pub(super) layout: Arc<Layout>,
    /// Whether [`Self::for_columns`] has loaded the symbols, or the footer of the `stacks`.
    pub(super) has_loaded_lists: bool,
    pub(super) stacks: Option<Arc<ParquetMetaData>>,
    /// Those of the last [`Self::for_group`], by their numbers.
    pub(super) trees: Vec<(usize, Stacks)>,
    /// Text columns, each with the only values that the reader wants.
    pub(super) wanted: Vec<(Column, Vec<String>)>,
    pub(super) deletions: Vec<Filter>,
    /// Keeps the rows in the reader's scope.
    pub(super) scope: Vec<Filter>,
    /// Selective filters, which are applied before other columns are decoded.
    pub(super) first_filters: Vec<Filter>,
    pub(super) keep: Keep,
    pub(super) stats: Arc<ReadStats>,
    /// The memory of the footer and the symbols, as far as the cache did not have them, and so may not keep them either.
    pub(super) loaded_bytes: usize,
    pub(super) _charge: Option<Arc<ReadCharge>>,
}

/// The rows of a row group that a scan has to decode.
#[derive(Clone, Debug)]
pub struct RowGroupRead {
    pub index: usize,
    /// `None` is all rows.
    pub rows: Option<RowSelection>,
}

async fn load(objects: &Objects, table: Table, stats: &ReadStats) -> Result<Opened> {
    let name = parquet_object(table, objects.meta());
    let corrupt = |reason: &dyn std::fmt::Display| objects.nonsense(name, reason.to_string());
    let _held = (!objects.has(OPENING)).then(|| objects.start_footer(name, stats));
    let (sums, footer) = if objects.has(OPENING) {
        futures::try_join!(objects.checksums(stats), opening::read(objects, stats))?
    } else {
        let sums = objects.checksums(stats).await?;
        let footer = footer_with(objects, &sums, name, PageIndexPolicy::Optional, stats).await?;
        (sums, footer)
    };
    let file = footer.file_metadata();
    let entry = |key| {
        let found = file.key_value_metadata().and_then(|all| all.iter().find(|entry| entry.key == key));
        found.and_then(|entry| entry.value.as_deref()).unwrap_or_default()
    };
    if ![VERSION, TREES_VERSION].contains(&entry(VERSION_KEY)) {
        let (object, version) = (objects.path(name), entry(VERSION_KEY));
        return Err(invalid(format!(
            "{object} has version {version:?}, this release reads versions {VERSION} and {TREES_VERSION}"
        )));
    }
    let schema = parquet_to_arrow_schema(file.schema_descr(), None).map_err(|e| corrupt(&e))?;
    let residual_keys = serde_json::from_str(entry(RESIDUAL_KEYS_KEY)).map_err(|e| corrupt(&e))?;
    let layout = Arc::new(Layout::of_file(table, &schema, residual_keys));
    let row_bytes = entry(ROW_BYTES_KEY).parse().map_err(|e| corrupt(&e))?;
    let optional = |key| Some(entry(key)).filter(|value| !value.is_empty());
    let ranges = |key| optional(key).map_or(Ok(Vec::new()), serde_json::from_str).map_err(|e| corrupt(&e));
    let (summaries, stack_sums) = (ranges(SUMMARIES_KEY)?, ranges(STACK_SUMS_KEY)?);
    let stack_depth = optional(STACK_DEPTH_KEY).map_or(Ok(0), str::parse).map_err(|e| corrupt(&e))?;

    let blooms = match table.spec.lookup_key {
        Some(key) => load_blooms(objects, name, &sums, &footer, key, stats).await?,
        None => None,
    };
    let mut place_blooms = Vec::new();
    for &index in filtered_places(table) {
        let column = table.stored.field(index).name();
        place_blooms.extend(load_blooms(objects, name, &sums, &footer, column, stats).await?);
    }
    let options = ArrowReaderOptions::new().with_schema(layout.schema().clone());
    let reader = ArrowReaderMetadata::try_new(footer.clone(), options).map_err(|e| corrupt(&e))?;
    Ok(Opened {
        name,
        sums,
        reader,
        layout,
        blooms,
        place_blooms,
        row_bytes,
        summaries,
        stack_sums,
        stack_depth,
    })
}

/// A column's index among the Parquet leaves, and its Bloom filter for each row group. `None` if a group lacks one.
async fn load_blooms(
    objects: &Objects,
    name: &'static str,
    sums: &Checksums,
    footer: &ParquetMetaData,
    column: &str,
    stats: &ReadStats,
) -> Result<Option<(usize, Vec<Sbbf>)>> {
    let leaves = footer.file_metadata().schema_descr().columns();
    let Some(leaf) = leaves.iter().position(|leaf| leaf.path().parts() == [column]) else { return Ok(None) };
    let range = |group: &RowGroupMetaData| {
        let start = u64::try_from(group.column(leaf).bloom_filter_offset()?).ok()?;
        Some(start..start + u64::try_from(group.column(leaf).bloom_filter_length()?).ok()?)
    };
    let Some(ranges) = footer.row_groups().iter().map(range).collect::<Option<Vec<_>>>() else {
        return Ok(None);
    };
    let read = objects.ranges(name, sums, &ranges, Keep::OnDisk, stats).await?;
    let parse = |range| {
        Sbbf::from_bytes(&read.get(range).unwrap_or_default())
            .map_err(|e| objects.nonsense(name, e.to_string()))
    };
    Ok(Some((leaf, ranges.into_iter().map(parse).collect::<Result<_>>()?)))
}

impl TableBlock {
    pub async fn open(
        objects: Objects,
        table: Table,
        tombstones: &[Arc<Tombstone>],
        keep: Keep,
        stats: Arc<ReadStats>,
    ) -> Result<Self> {
        let key = CacheKey::Opened(objects.meta().id);
        let mut loaded_bytes = 0;
        let opened: Arc<Opened> = match objects.cache().parsed(&key) {
            Some(opened) => opened,
            None => {
                let opened = Arc::new(Box::pin(load(&objects, table, &stats)).await?);
                let blooms = opened.blooms.iter().chain(&opened.place_blooms).flat_map(|(_, blooms)| blooms);
                let blooms = blooms.map(|bloom| 32 * bloom.num_blocks());
                let fields = 512 * opened.layout.schema().fields().len();
                loaded_bytes = opened.reader.metadata().memory_size() + blooms.sum::<usize>() + fields;
                objects.cache().put_parsed(key, opened.clone(), loaded_bytes);
                opened
            }
        };
        let mut deletions = Vec::new();
        for t in tombstones {
            if !t.selectors.is_empty() {
                deletions.push(Filter::deletion(table, &t.selectors, t.start..=t.end).map_err(invalid)?);
            }
            if let Some(rules) = &t.rules {
                deletions
                    .push(super::RowRules::new(table, rules, t.start..=t.end).map_err(invalid)?.sparing());
            }
        }
        Ok(Self {
            table,
            objects,
            layout: opened.layout.clone(),
            opened,
            has_loaded_lists: false,
            stacks: None,
            trees: Vec::new(),
            wanted: Vec::new(),
            deletions,
            scope: Vec::new(),
            first_filters: Vec::new(),
            keep,
            stats,
            loaded_bytes,
            _charge: None,
        })
    }

    /// Makes [`Self::read`] return only rows that pass these filters, and skip pages without any.
    pub fn filtered(self, first_filters: Vec<Filter>) -> Self {
        Self { first_filters, ..self }
    }

    /// Charges what opening the block has loaded to the query of a scheduler, for as long as the block is open.
    pub fn held_by(self, reads: &ReadScheduler) -> Result<Self> {
        let mut charge = reads.charge();
        charge.grow(self.loaded_bytes)?;
        Ok(Self { _charge: Some(Arc::new(charge)), ..self })
    }

    /// Charges the pages that reads fetch to the query of a scheduler.
    pub fn charged_to(mut self, reads: &ReadScheduler) -> Self {
        self.objects.charge_to(reads);
        self
    }

    /// Keeps the rows that are read out of the memory cache.
    pub fn uncached(self) -> Self {
        Self { keep: Keep::OnDisk, ..self }
    }

    /// Like [`Self::filtered`], but after decoding, so that the filter cannot make a batch larger.
    pub fn retaining(mut self, filter: Filter) -> Self {
        self.deletions.push(filter);
        self
    }

    pub fn meta(&self) -> &Arc<BlockMeta> {
        self.objects.meta()
    }

    /// The counters of all reads of this block.
    pub fn stats(&self) -> &ReadStats {
        &self.stats
    }

    pub fn layout(&self) -> &Arc<Layout> {
        &self.layout
    }

    /// The Parquet metadata, with the page index.
    pub fn footer(&self) -> &Arc<ParquetMetaData> {
        self.opened.reader.metadata()
    }

    /// How many average rows take about `bytes` when all their columns are decoded.
    pub fn rows_in(&self, bytes: usize) -> usize {
        (bytes / self.opened.row_bytes.max(1)).max(1)
    }

    /// The filters that every row read from the block must pass: the selection, the scope and the deletions.
    pub fn filters(&self, selection: &Selection) -> Vec<Filter> {
        let mut filters = selection.filters(self.table, &self.meta().time_ns());
        filters.extend_from_slice(&self.scope);
        filters.extend_from_slice(&self.deletions);
        filters
    }

    /// Reads ranges of the Parquet file through the cache, and verifies them.
    #[compile_once]
    pub async fn fetch(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let read = self.fetch_sparse(ranges).await?;
        ranges
            .iter()
            .map(|range| read.get(range.clone()).ok_or_else(|| self.corrupt("range was not read")))
            .collect()
    }

    pub(super) async fn fetch_sparse(&self, ranges: &[Range<u64>]) -> Result<SparseObject> {
        self.objects.ranges(self.opened.name, &self.opened.sums, ranges, self.keep, &self.stats).await
    }

    pub(super) fn corrupt(&self, reason: impl ToString) -> StorageError {
        self.objects.nonsense(self.opened.name, reason.to_string())
    }

    /// The row groups and pages that may have rows with these lookup keys, or with any for `None`, and the
    /// [wanted](Self::wanting) values.
    pub fn row_groups(&self, keys: Option<&Keys>) -> Vec<RowGroupRead> {
        let groups = 0..self.footer().num_row_groups();
        let reads: Vec<_> = match (keys, &self.opened.blooms) {
            (Some(keys), Some((leaf, blooms))) => {
                groups.filter_map(|index| self.pages(index, *leaf, keys.sorted(), &blooms[index])).collect()
            }
            _ => groups.map(|index| RowGroupRead { index, rows: None }).collect(),
        };
        reads.into_iter().filter_map(|read| self.wanted_rows(read)).collect()
    }

    fn pages(&self, index: usize, leaf: usize, keys: &[Box<[u8]>], bloom: &Sbbf) -> Option<RowGroupRead> {
        let footer = self.footer();
        let has_key = |keys: &[Box<[u8]>]| keys.iter().any(|key| bloom.check(&key[..]));
        let bounds = footer.column_index().and_then(|groups| groups.get(index)?.get(leaf));
        let pages = footer.offset_index().and_then(|groups| groups.get(index)?.get(leaf));
        let (
            Some(ColumnIndexMetaData::FIXED_LEN_BYTE_ARRAY(bounds) | ColumnIndexMetaData::BYTE_ARRAY(bounds)),
            Some(pages),
        ) = (bounds, pages)
        else {
            return has_key(keys).then_some(RowGroupRead { index, rows: None });
        };
        // Most lookups of a few keys end here.
        if keys.len() < pages.page_locations().len() && !has_key(keys) {
            return None;
        }
        let (pages, rows) = (pages.page_locations(), footer.row_group(index).num_rows());
        let wanted = (0..pages.len()).filter_map(|page| {
            let (min, max) = (bounds.min_value(page)?, bounds.max_value(page)?);
            let from_min = &keys[keys.partition_point(|key| **key < *min)..];
            let end = pages.get(page + 1).map_or(rows, |next| next.first_row_index);
            has_key(&from_min[..from_min.partition_point(|key| **key <= *max)])
                .then_some(pages[page].first_row_index as usize..end as usize)
        });
        let rows = RowSelection::from_consecutive_ranges(wanted, rows as usize);
        rows.selects_any().then_some(RowGroupRead { index, rows: Some(rows) })
    }
}

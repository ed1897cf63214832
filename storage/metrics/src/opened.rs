//! Metadata that every read of a block needs: checksums, table footers and the sidecar footer.

use std::sync::Arc;

use arrow_array::{RecordBatch, RecordBatchReader};
use arrow_schema::SchemaRef;
use parquet::{
    arrow::{ProjectionMask, arrow_reader::RowSelection, parquet_to_arrow_field_levels},
    file::{
        metadata::{ColumnChunkMetaData, ParquetMetaData, RowGroupMetaData},
        statistics::Statistics,
    },
};
use sextant_storage::{
    CacheKey, Checksums, GroupPages, Keep, Objects, ReadStats, Result, SparseObject, StorageError, footer,
    footer_guess, names,
};

use super::{
    grid::GridGroup,
    index::{IndexFooter, TRAILER_BYTES},
    pages::SamplePages,
};

/// The objects that queries read in parts.
pub const WITH_FOOTER: [&str; 7] = [
    names::INDEX,
    names::SERIES,
    names::GRID,
    names::SAMPLES,
    names::HISTOGRAMS,
    names::EXEMPLARS,
    names::RUNS,
];

/// The checksums and footers of an opened block.
pub struct Opened {
    /// Checksums of all objects.
    pub sums: Checksums,
    /// `series.parquet`.
    pub series: Arc<ParquetMetaData>,
    /// `grid.parquet`.
    pub grid: Arc<ParquetMetaData>,
    /// The first target of each row group of `grid.parquet`.
    pub grid_targets: Vec<u32>,
    /// `histograms.parquet`, if present.
    pub histograms: Option<Arc<ParquetMetaData>>,
    /// `exemplars.parquet`, if present.
    pub exemplars: Option<Arc<ParquetMetaData>>,
    /// `runs.parquet`, if the block is a rollup.
    pub runs: Option<Arc<ParquetMetaData>>,
    /// Pages of `samples.parquet`.
    pub pages: SamplePages,
    /// The sidecar's footer; `None` without a sidecar.
    pub index: Option<IndexFooter>,
    /// Its size in memory.
    pub bytes: usize,
}

impl Opened {
    /// Returns the metadata from the cache, or reads it.
    pub async fn load(objects: &Objects, stats: &ReadStats) -> Result<Arc<Self>> {
        let key = CacheKey::Opened(objects.meta().id);
        // A damaged sidecar may have been dropped since.
        if let Some(opened) = objects.cache().parsed::<Self>(&key)
            && (opened.index.is_none() || objects.has(names::INDEX))
        {
            return Ok(opened);
        }
        let _held = WITH_FOOTER.map(|name| objects.start_footer(name, stats));
        let sums = objects.checksums(stats).await?;
        let optional = async |name| {
            if objects.has(name) { footer(objects, &sums, name, stats).await.map(Some) } else { Ok(None) }
        };
        let (series, grid, samples, histograms, exemplars, runs, index) = futures::try_join!(
            footer(objects, &sums, names::SERIES, stats),
            footer(objects, &sums, names::GRID, stats),
            footer(objects, &sums, names::SAMPLES, stats),
            optional(names::HISTOGRAMS),
            optional(names::EXEMPLARS),
            optional(names::RUNS),
            index_footer(objects, &sums, stats),
        )?;
        let grid_targets = GridGroup::first_targets(&grid)
            .filter(|t| t.is_sorted())
            .ok_or_else(|| objects.nonsense(names::GRID, "missing statistics for the target column"))?;
        let pages =
            SamplePages::new(&samples).ok_or_else(|| objects.nonsense(names::SAMPLES, "no page index"))?;
        let bytes = [Some(&series), Some(&grid), histograms.as_ref(), exemplars.as_ref(), runs.as_ref()]
            .into_iter()
            .flatten()
            .map(|m| m.memory_size())
            .sum::<usize>()
            + pages.memory_size()
            + index.iter().flat_map(|i| &i.labels).map(|l| size_of_val(l) + l.name.len()).sum::<usize>()
            + sums.objects.values().map(|o| o.chunks.len() * 4).sum::<usize>();
        let opened = Arc::new(Self {
            sums,
            series,
            grid,
            grid_targets,
            histograms,
            exemplars,
            runs,
            pages,
            index,
            bytes,
        });
        objects.cache().put_parsed(key, opened.clone(), bytes);
        Ok(opened)
    }
}

async fn index_footer(objects: &Objects, sums: &Checksums, stats: &ReadStats) -> Result<Option<IndexFooter>> {
    if !objects.has(names::INDEX) {
        return Ok(None);
    }
    let bad = || objects.nonsense(names::INDEX, "malformed footer");
    let size = objects.size(names::INDEX)?;
    let tail = size.checked_sub(TRAILER_BYTES as u64).ok_or_else(bad)?;
    let trailer = match objects
        .range(names::INDEX, sums, footer_guess(names::INDEX, size), Keep::Everywhere, stats)
        .await
    {
        Ok(end) => end.slice(end.len() - TRAILER_BYTES..),
        Err(StorageError::Missing { object }) => {
            // The sidecar is redundant: the tables hold the same data.
            tracing::error!(
                object,
                "block sidecar is missing; reads of the block will be slow until it is compacted"
            );
            return Ok(None);
        }
        Err(e) => return Err(e),
    };
    let (at, len, crc) = IndexFooter::locate(&trailer).ok_or_else(bad)?;
    if at.checked_add(u64::from(len)) != Some(tail) {
        return Err(bad());
    }
    let footer = objects.range(names::INDEX, sums, at..tail, Keep::Everywhere, stats).await?;
    if crc32c::crc32c(&footer) != crc {
        return Err(bad());
    }
    IndexFooter::parse(&footer, at).map(Some).ok_or_else(bad)
}

/// Returns the minimum and maximum of an `int32` column in a row group, if it has statistics.
pub fn int_bounds(metadata: &ParquetMetaData, group: usize, column: usize) -> Option<(i32, i32)> {
    match metadata.row_group(group).columns().get(column)?.statistics()? {
        Statistics::Int32(s) => Some((*s.min_opt()?, *s.max_opt()?)),
        _ => None,
    }
}

/// Returns the first row of each row group, followed by the total row count.
pub fn group_starts(metadata: &ParquetMetaData) -> Vec<u64> {
    let mut at = 0u64;
    let mut starts = vec![0];
    for group in metadata.row_groups() {
        at += u64::try_from(group.num_rows()).unwrap_or(0);
        starts.push(at);
    }
    starts
}

/// Estimates the size of a decoded row group from its footer.
pub fn decoded_bytes(group: &RowGroupMetaData) -> usize {
    let column_bytes = |c: &ColumnChunkMetaData| {
        // Strings in maps may be expanded; the others stay in their dictionaries.
        let strings = c.unencoded_byte_array_data_bytes().filter(|_| c.column_descr().max_rep_level() > 0);
        let bytes = c.num_values().saturating_mul(8).saturating_add(strings.unwrap_or(0));
        usize::try_from(bytes.max(c.uncompressed_size())).unwrap_or(0)
    };
    group.columns().iter().map(column_bytes).sum()
}

/// Decodes a row group as one batch. `schema` may request dictionaries instead of strings.
pub fn decode_group(
    object: SparseObject,
    metadata: &Arc<ParquetMetaData>,
    schema: Option<SchemaRef>,
    group: usize,
    columns: Option<&[&str]>,
    rows: Option<RowSelection>,
) -> Result<RecordBatch, String> {
    let all = metadata.file_metadata().schema_descr();
    let is_wanted = |root: &usize| {
        columns.is_none_or(|names| names.contains(&all.root_schema().get_fields()[*root].name()))
    };
    let mask = ProjectionMask::roots(all, (0..all.root_schema().get_fields().len()).filter(is_wanted));
    let (object, rows) = (Arc::new(object), rows.as_ref());
    let pages = GroupPages { footer: metadata, index: group, rows, object, dictionaries: None, stats: None };
    let reader = parquet_to_arrow_field_levels(all, mask, schema.as_ref().map(|schema| schema.fields()))
        .and_then(|columns| pages.read(&columns, usize::MAX));
    let mut reader = reader.map_err(|e| e.to_string())?;
    match reader.next() {
        Some(batch) => batch.map_err(|e| e.to_string()),
        None => Ok(RecordBatch::new_empty(reader.schema())),
    }
}

/// Selects some ascending rows of a row group.
pub fn select_rows(
    metadata: &ParquetMetaData,
    group: usize,
    rows: impl Iterator<Item = usize>,
) -> RowSelection {
    RowSelection::from_consecutive_ranges(
        rows.map(|row| row..row + 1),
        metadata.row_group(group).num_rows() as usize,
    )
}

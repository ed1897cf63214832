//! Scans all series of a block in order, within a memory limit. Used by merges.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use parquet::{
    arrow::arrow_reader::RowSelection,
    file::metadata::{ParquetMetaData, RowGroupMetaData},
};
use sextant_compile_once::compile_once;
use sextant_model::{Exemplar, HistogramSample, MetricMetadata, SeriesSet};
use sextant_storage::{Keep, ReadStats, Result, StorageError, names, row_group_range};

use super::{BlockReader, Row, extras::read_exemplars};
use crate::{
    BlockSelect,
    grid::GridGroup,
    opened::{decode_group, decoded_bytes, group_starts},
    series_group::{SeriesGroup, dictionary_schema},
};

/// Bytes per sample: a timestamp, a value and a start timestamp.
pub const SAMPLE_BYTES: usize = 24;
/// Bytes per series in a batch, excluding strings and samples.
const SERIES_BYTES: usize = 192;
/// Larger batches are no faster.
const BATCH_BYTES_MAX: usize = 24 << 20;

/// Consecutive series of a block in block order, which differs from the order of a [`SeriesSet`] returned to queries.
#[derive(Default)]
pub struct SeriesBatch {
    /// The id of the first series.
    pub first: u32,
    /// Series with all their samples.
    pub set: SeriesSet,
    /// The target of each series. Series with the same target share timestamps.
    pub targets: Vec<Option<u32>>,
    /// Whether a deletion affects each series. Such a series may be empty, and its timestamps may differ from the rest
    /// of its target.
    pub cut: Vec<bool>,
    /// The metric family metadata of each series.
    pub metadata: Vec<Option<MetricMetadata>>,
}

/// Memory limits of a [`Scan`], in bytes.
#[derive(Clone, Copy, Debug)]
pub struct ScanMemory {
    /// Limit for the scan and its last batch, unless that batch is a single series.
    pub held: usize,
    /// Limit for timestamp tables, which are needed only while a batch is decoded.
    pub grids: usize,
    /// Limit for one series, which can only be decoded whole.
    pub series: usize,
}

/// A cursor over the series of a block.
pub struct Scan {
    reader: BlockReader,
    memory: ScanMemory,
    select: BlockSelect,
    stats: ReadStats,
    next_series: u32,
    /// Decoded rows of the series table, and the position of `next_series` in them.
    table: Option<(Arc<SeriesGroup>, usize)>,
    /// First row and mean row size in bytes for each row group of the histogram table.
    histogram_sizes: Vec<(u64, usize)>,
    next_exemplar: u64,
    exemplars: BTreeMap<u32, Vec<Exemplar>>,
}

impl Scan {
    /// Creates a scan positioned at the first series.
    pub fn new(reader: BlockReader, memory: ScanMemory) -> Self {
        let mut select = BlockSelect::new(Vec::new(), i64::MIN, i64::MAX);
        select.hints.fill_cache = false;
        let histogram_sizes = reader.opened.histograms.iter().flat_map(|footer| {
            let sizes = footer.row_groups().iter().map(|g| size_of::<HistogramSample>() + row_bytes(g));
            group_starts(footer).into_iter().zip(sizes)
        });
        Self {
            histogram_sizes: histogram_sizes.collect(),
            reader,
            memory,
            select,
            stats: ReadStats::default(),
            next_series: 0,
            table: None,
            next_exemplar: 0,
            exemplars: BTreeMap::new(),
        }
    }

    /// Returns the next batch of at least one series, or `None` at the end of the block.
    #[compile_once]
    pub async fn next_batch(&mut self) -> Result<Option<SeriesBatch>> {
        let reader = &self.reader;
        let bad = |e: String| reader.objects.nonsense(names::SERIES, e);
        let (table, first_row, keep_table) = match self.table.take() {
            Some((table, row)) => (table, row, true),
            None => {
                let footer = &reader.opened.series;
                let schema = Some(dictionary_schema(footer).map_err(bad)?);
                let rows = self.read_rows(
                    names::SERIES,
                    footer,
                    schema,
                    self.next_series.into(),
                    self.memory.held / 4,
                );
                let Some(rows) = rows.await? else { return Ok(None) };
                let table = SeriesGroup::of(&rows, true).ok_or_else(|| bad("unexpected columns".into()))?;
                let fits = table.bytes <= self.memory.held / 2;
                (Arc::new(table), 0, fits)
            }
        };
        let (mut batch, rows) = self.choose_rows(&table, first_row)?;
        let set =
            reader.stored_samples(&[Some(table.clone())], &rows, &self.select, None, &self.stats).await?;
        if set.len() != rows.len() {
            return Err(bad("series has no samples".into()));
        }
        batch.set = reader.deleted.take_out(set, &rows, true);
        self.next_series += rows.len() as u32;
        let next_row = first_row + rows.len();
        self.table = (keep_table && next_row < table.len()).then_some((table, next_row));
        Ok(Some(batch))
    }

    /// Picks the rows that fit in a batch. Returns the batch, without samples, and the rows.
    fn choose_rows(&self, table: &SeriesGroup, first_row: usize) -> Result<(SeriesBatch, Vec<Row>)> {
        let opened = &self.reader.opened;
        let mut batch = SeriesBatch { first: self.next_series, ..SeriesBatch::default() };
        let (mut rows, mut scratch, mut grids) = (Vec::new(), Vec::new(), BTreeSet::new());
        let (mut bytes, mut grid_bytes) = (0, 0);
        for (row, id) in (first_row..table.len()).zip(self.next_series..) {
            let (labels, metadata) = (table.labels(row, &mut scratch), table.metadata(row));
            let sample_bytes = self.sample_bytes(table, row);
            if sample_bytes > self.memory.series {
                return Err(StorageError::Invalid(format!(
                    "cannot compact block {}: series {labels} needs {sample_bytes} bytes of merge memory and may use {}; \
                     raise --memory-limit",
                    self.reader.meta().id,
                    self.memory.series
                )));
            }
            let strings =
                labels.as_bytes().len() + metadata.as_ref().map_or(0, |m| m.help.len() + m.unit.len());
            bytes += SERIES_BYTES + strings + sample_bytes;
            let grid =
                table.target(row).and_then(|target| GridGroup::find(&opened.grid_targets, |t| *t, target));
            if let Some(grid) = grid.filter(|grid| grids.insert(*grid)) {
                grid_bytes += decoded_bytes(opened.grid.row_group(grid));
            }
            let is_full = bytes > BATCH_BYTES_MAX.min(self.memory.held / 2)
                || (grids.len() > 1 && grid_bytes > self.memory.grids);
            if is_full && !rows.is_empty() {
                break;
            }
            batch.targets.push(table.target(row));
            batch.cut.push(self.reader.deleted.has(id));
            batch.metadata.push(metadata);
            rows.push(Row { id, group: 0, row, labels });
        }
        Ok((batch, rows))
    }

    fn sample_bytes(&self, table: &SeriesGroup, row: usize) -> usize {
        let (first, count) = table.histograms(row);
        let before = self.histogram_sizes.partition_point(|(start, _)| *start <= first + count / 2);
        let histogram_bytes = self.histogram_sizes[..before].last().map_or(0, |(_, bytes)| *bytes);
        table.samples(row) * SAMPLE_BYTES + count as usize * histogram_bytes
    }

    /// Returns the exemplars of a series. Must be called for every series, in order.
    pub async fn exemplars(&mut self, id: u32) -> Result<Vec<Exemplar>> {
        let Some(footer) = &self.reader.opened.exemplars else { return Ok(Vec::new()) };
        while self.exemplars.last_key_value().is_none_or(|(last, _)| *last <= id) {
            let rows =
                self.read_rows(names::EXEMPLARS, footer, None, self.next_exemplar, self.memory.held / 8);
            let Some(rows) = rows.await? else { break };
            self.next_exemplar += rows.num_rows() as u64;
            read_exemplars(&rows, None, &self.select, &mut self.exemplars)
                .ok_or_else(|| self.reader.objects.nonsense(names::EXEMPLARS, "unexpected columns"))?;
        }
        let mut exemplars = self.exemplars.remove(&id).unwrap_or_default();
        let deleted = self.reader.deleted.of(id);
        exemplars.retain(|e| !deleted.iter().any(|d| d.0 <= e.t && e.t <= d.1));
        Ok(exemplars)
    }

    /// Decodes about `bytes` of a table, starting at row `first`. Returns `None` at the end of the table.
    async fn read_rows(
        &self,
        name: &'static str,
        footer: &Arc<ParquetMetaData>,
        schema: Option<SchemaRef>,
        first: u64,
        bytes: usize,
    ) -> Result<Option<RecordBatch>> {
        let starts = group_starts(footer);
        let group = starts.partition_point(|start| *start <= first) - 1;
        let Some(end) = starts.get(group + 1) else { return Ok(None) };
        let (skip, total) = ((first - starts[group]) as usize, (end - starts[group]) as usize);
        let count = (bytes / row_bytes(footer.row_group(group))).clamp(1, total - skip);
        let rows = (count < total)
            .then(|| RowSelection::from_consecutive_ranges(std::iter::once(skip..skip + count), total));
        let ranges = rows.as_ref().and_then(|rows| page_ranges(footer, group, rows));
        let ranges = ranges.unwrap_or_else(|| vec![row_group_range(footer, group)]);
        let BlockReader { objects, opened, .. } = &self.reader;
        let object = objects.ranges(name, &opened.sums, &ranges, Keep::Nowhere, &self.stats).await?;
        match decode_group(object, footer, schema, group, None, rows) {
            Ok(batch) if batch.num_rows() == count => Ok(Some(batch)),
            Ok(_) => Err(objects.nonsense(name, "fewer rows than the footer says")),
            Err(e) => Err(objects.nonsense(name, e)),
        }
    }
}

/// Returns the byte ranges of the dictionaries and pages that hold `rows`, or `None` without a page index.
fn page_ranges(footer: &ParquetMetaData, group: usize, rows: &RowSelection) -> Option<Vec<Range<u64>>> {
    let mut ranges = Vec::new();
    for (column, index) in footer.row_group(group).columns().iter().zip(footer.offset_index()?.get(group)?) {
        ranges.push(column.byte_range().0..u64::try_from(index.page_locations().first()?.offset).ok()?);
        ranges.extend(rows.scan_ranges(index.page_locations()));
    }
    Some(ranges)
}

fn row_bytes(group: &RowGroupMetaData) -> usize {
    (decoded_bytes(group) / group.num_rows().max(1) as usize).max(1)
}

//! Decodes rows of a row group.

use std::sync::Arc;

use arrow_array::{BooleanArray, RecordBatch};
use arrow_buffer::BooleanBufferBuilder;
use arrow_schema::{ArrowError, DataType};
use arrow_select::filter::filter_record_batch;
use parquet::arrow::{
    ProjectionMask,
    arrow_reader::{ParquetRecordBatchReader, RowSelection},
    parquet_to_arrow_field_levels,
};
use sextant_storage::{GroupPages, Keep, Result};
use sextant_tables::Column;

use super::{RowGroupRead, TableBlock, write::SHARED_DICTIONARY_BYTES};

/// A read of fewer rows spends most of its time on dictionaries, so it caches them decompressed.
const FEW_ROWS: usize = 1024;
/// A smaller column chunk may consist mostly of keys.
const LARGE_DICTIONARY_BYTES: usize = 1 << 20;
/// Skipping in a column costs about as much as decoding this many of its rows.
const SKIP_ROWS: usize = 32;
/// Rows between selected ones are only decoded if one in this many is selected, since their values may be large.
const DENSE_SHARE: usize = 8;

/// The selected rows in batches, of which some may be empty.
pub(super) struct Decoder {
    batches: ParquetRecordBatchReader,
    /// Which of the remaining rows are selected, unless all are.
    kept: Option<BooleanArray>,
}

impl Iterator for Decoder {
    type Item = Result<RecordBatch, ArrowError>;

    fn next(&mut self) -> Option<Self::Item> {
        let batch = self.batches.next()?;
        let Some(kept) = &mut self.kept else { return Some(batch) };
        Some(batch.and_then(|batch| {
            let rows = batch.num_rows().min(kept.len());
            let own = kept.slice(0, rows);
            *kept = kept.slice(rows, kept.len() - rows);
            filter_record_batch(&batch, &own)
        }))
    }
}

/// If a selection has many short runs: the rows from its first to its last, and which of those it has.
fn without_gaps(rows: &RowSelection, all: usize) -> Option<(RowSelection, BooleanArray)> {
    let selectors = Vec::from_iter(rows.iter());
    let (first, last) =
        (selectors.iter().position(|run| !run.skip)?, selectors.iter().rposition(|run| !run.skip)?);
    let [start, length] = [&selectors[..first], &selectors[first..=last]]
        .map(|runs| runs.iter().map(|run| run.row_count).sum::<usize>());
    if (last - first) * SKIP_ROWS < length || rows.row_count() * DENSE_SHARE < length {
        return None;
    }
    let mut kept = BooleanBufferBuilder::new(length);
    selectors[first..=last].iter().for_each(|run| kept.append_n(run.row_count, !run.skip));
    let whole = RowSelection::from_consecutive_ranges(std::iter::once(start..start + length), all);
    Some((whole, kept.finish().into()))
}

impl TableBlock {
    /// Returns batches of the file's columns `inputs`, which are sorted, and the compressed bytes that their reader holds
    /// without a charge of its own.
    pub(super) async fn decode(
        &self,
        read: &RowGroupRead,
        inputs: &[usize],
        batch_rows: usize,
    ) -> Result<(Decoder, usize)> {
        let all = self.footer().row_group(read.index).num_rows() as usize;
        let (whole, kept) = read.rows.as_ref().and_then(|rows| without_gaps(rows, all)).unzip();
        let whole = whole.map(|rows| RowGroupRead { index: read.index, rows: Some(rows) });
        let read = whole.as_ref().unwrap_or(read);
        let ranges = self.page_ranges(read, inputs);
        let is_lookup = read.rows.as_ref().is_some_and(|rows| rows.row_count() < FEW_ROWS);
        let group = GroupPages {
            footer: self.footer(),
            index: read.index,
            rows: read.rows.as_ref(),
            object: Arc::new(self.fetch_sparse(&ranges).await?),
            dictionaries: (is_lookup && self.keep == Keep::Everywhere)
                .then(|| (self.objects.cache(), self.meta().id)),
            stats: Some(&self.stats),
        };
        let schema = self.footer().file_metadata().schema_descr();
        let mask = ProjectionMask::roots(schema, inputs.iter().copied());
        let reader = parquet_to_arrow_field_levels(schema, mask, Some(self.layout.schema().fields()))
            .and_then(|columns| group.read(&columns, batch_rows));
        let bytes: usize = ranges.iter().map(|range| range.end.saturating_sub(range.start) as usize).sum();
        let batches = reader.map_err(|e| self.corrupt(e))?;
        Ok((Decoder { batches, kept }, bytes.saturating_sub(group.object.charged_bytes())))
    }

    /// The keys of an attribute column's promoted columns that have a value in a row that `is_wanted`, which `read` must select.
    pub(super) async fn promoted_keys(
        &self,
        read: &RowGroupRead,
        column: &Column,
        is_wanted: impl Fn(usize) -> bool,
    ) -> Result<Vec<&str>> {
        let ranges = self.page_ranges(read, &self.layout.promoted_inputs(column));
        let group = GroupPages {
            footer: self.footer(),
            index: read.index,
            rows: read.rows.as_ref(),
            object: Arc::new(self.fetch_sparse(&ranges).await?),
            dictionaries: None,
            stats: Some(&self.stats),
        };
        let mut keys = Vec::new();
        for (key, index) in self.layout.promoted_keys(column) {
            let has_value =
                group.has_value(self.promoted_leaf(index), &is_wanted).map_err(|e| self.corrupt(e))?;
            keys.extend(has_value.then_some(key));
        }
        // A key has a column for each type.
        keys.dedup();
        Ok(keys)
    }

    /// Promoted columns come last, and have one leaf each.
    pub(super) fn promoted_leaf(&self, index: usize) -> usize {
        index + self.footer().file_metadata().schema_descr().num_columns()
            - self.layout.schema().fields().len()
    }

    /// About the size of the large dictionaries, which a reader of a row group keeps decoded.
    pub(super) fn dictionary_bytes(&self, index: usize, inputs: &[usize]) -> usize {
        let group = self.footer().row_group(index);
        let sizes = group.columns().iter().enumerate().filter_map(|(leaf, chunk)| {
            let root = group.schema_descr().get_column_root_idx(leaf);
            let is_shared = matches!(self.layout.schema().field(root).data_type(), DataType::Dictionary(..));
            let bytes = usize::try_from(chunk.uncompressed_size()).ok()?.min(SHARED_DICTIONARY_BYTES);
            (is_shared && inputs.contains(&root) && bytes >= LARGE_DICTIONARY_BYTES).then_some(bytes)
        });
        sizes.sum()
    }
}

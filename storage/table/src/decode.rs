//! Decodes rows of a row group.

use std::sync::Arc;

use arrow_schema::DataType;
use parquet::arrow::{ProjectionMask, arrow_reader::ParquetRecordBatchReader, parquet_to_arrow_field_levels};
use sextant_storage::{GroupPages, Keep, Result};

use super::{RowGroupRead, TableBlock, write::SHARED_DICTIONARY_BYTES};

/// A read of fewer rows spends most of its time on dictionaries, so it caches them decompressed.
const FEW_ROWS: usize = 1024;
/// A smaller column chunk may consist mostly of keys.
const LARGE_DICTIONARY_BYTES: usize = 1 << 20;

impl TableBlock {
    /// Returns batches of the file's columns `inputs`, which are sorted, and the compressed bytes that their reader holds
    /// without a charge of its own.
    pub(super) async fn decode(
        &self,
        read: &RowGroupRead,
        inputs: &[usize],
        batch_rows: usize,
    ) -> Result<(ParquetRecordBatchReader, usize)> {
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
        Ok((reader.map_err(|e| self.corrupt(e))?, bytes.saturating_sub(group.object.charged_bytes())))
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

//! Stores and reads the [summaries](sextant_tables::summary) of row groups. Each follows its group in the Parquet file, as an Arrow
//! stream in one zstd frame. Only a key of the footer refers to them, so other readers skip them.

use std::{ops::Range, sync::Arc};

use arrow_array::RecordBatch;
use bytes::Bytes;
use parquet::file::metadata::KeyValue;
use sextant_storage::{CacheKey, Keep, ReadRanges, Result, decompress};
use sextant_tables::{
    Column, Detail, Filter, Selection, batch_bytes, decode_ipc, encode_ipc, summary::SummaryScan,
};

use super::{TableBlock, invalid, write::ZSTD_LEVEL};

/// A larger summary is not stored.
const BYTES_MAX: usize = 16 << 20;

/// Where each row group has its summary, if it has one.
pub(super) type Summaries = Vec<Option<Range<u64>>>;

pub(super) fn encode(summary: Option<RecordBatch>) -> Result<Option<Bytes>> {
    let stream = summary.as_ref().map(encode_ipc).transpose().map_err(invalid)?;
    let compress =
        |stream: Bytes| zstd::bulk::compress(&stream, ZSTD_LEVEL).map(Bytes::from).map_err(invalid);
    stream.filter(|stream| stream.len() <= BYTES_MAX).map(compress).transpose()
}

pub(super) fn footer_entry(key: &str, summaries: &Summaries) -> Result<Option<KeyValue>> {
    let entry = KeyValue::new(key.to_owned(), serde_json::to_string(summaries).map_err(invalid)?);
    Ok(summaries.iter().any(Option::is_some).then_some(entry))
}

impl TableBlock {
    /// The scan of the block's summaries that replaces one of its rows. `None` if they cannot tell what the reader needs.
    pub fn summary_scan(
        &self,
        detail: Detail,
        columns: &[Column],
        filters: &[Filter],
        selection: &Selection,
    ) -> Option<SummaryScan> {
        if self.summaries(detail).is_empty() || !self.deletions.is_empty() || detail == Detail::Rows {
            return None;
        }
        let (columns, filters) = (columns.to_vec(), [self.filters(selection), filters.to_vec()].concat());
        let all = columns.iter().chain(filters.iter().flat_map(|filter| &filter.columns));
        let is_absent = |column: &&Column| {
            matches!(column, Column::Attribute(..)) && self.layout.inputs(column).is_empty()
        };
        let absent = all.filter(is_absent).cloned().collect();
        let scan =
            SummaryScan { table: self.table, detail, columns, filters, selection: selection.clone(), absent };
        scan.is_covered().then_some(scan)
    }

    fn summaries(&self, detail: Detail) -> &Summaries {
        if detail == Detail::Trees { &self.opened.stack_sums } else { &self.opened.summaries }
    }

    pub(super) fn summary_range(&self, group: usize, detail: Detail) -> Option<Range<u64>> {
        self.summaries(detail).get(group)?.clone()
    }

    pub fn has_summary(&self, group: usize, scan: &SummaryScan) -> bool {
        self.summary_range(group, scan.detail).is_some()
    }

    /// Adds the bytes that [`Self::read_summary`] needs.
    pub fn summary_ranges(&self, group: usize, scan: &SummaryScan, out: &mut ReadRanges) {
        if let Some(range) = self.summary_range(group, scan.detail)
            && !out.has_decoded(&self.objects, &CacheKey::Summary(self.meta().id, range.start))
        {
            out.add(&self.objects, self.opened.name, [range]);
        }
        self.tree_ranges(group, &scan.columns, out);
    }

    /// The result of a scan in one row group, with the memory that it holds. `None` if the group's rows must be read.
    pub async fn read_summary(
        &self,
        group: usize,
        scan: &SummaryScan,
    ) -> Result<Option<(RecordBatch, usize)>> {
        let Some(range) = self.summary_range(group, scan.detail) else { return Ok(None) };
        let key = CacheKey::Summary(self.meta().id, range.start);
        let summary: Arc<RecordBatch> = match self.objects.cache().parsed(&key) {
            Some(known) => known,
            None => {
                let stored = self
                    .objects
                    .range(self.opened.name, &self.opened.sums, range, Keep::OnDisk, &self.stats)
                    .await?;
                let stream = decompress(&stored, BYTES_MAX).map_err(|e| self.corrupt(e))?;
                let bytes = stream.len();
                let summary = Arc::new(decode_ipc(stream).map_err(|e| self.corrupt(e))?);
                self.objects.cache().put_parsed(key, summary.clone(), bytes);
                summary
            }
        };
        let rows = if scan.detail == Detail::Trees {
            let block = self.clone().for_group(group, &scan.columns, scan.detail).await?;
            let (_, tree) = block.trees.first().ok_or_else(|| self.corrupt("sums without a tree"))?;
            scan.read_stacks(&summary, group, tree)
        } else {
            scan.read(&summary)
        };
        Ok(rows.map_err(|e| self.corrupt(e))?.map(|rows| (rows, batch_bytes(&summary))))
    }
}

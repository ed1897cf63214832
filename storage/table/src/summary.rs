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

use super::{SUMMARIES_KEY, TableBlock, invalid, write::ZSTD_LEVEL};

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

pub(super) fn footer_entry(summaries: &Summaries) -> Result<Option<KeyValue>> {
    let entry = KeyValue::new(SUMMARIES_KEY.to_owned(), serde_json::to_string(summaries).map_err(invalid)?);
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
        if self.opened.summaries.is_empty()
            || !self.deletions.is_empty()
            || matches!(detail, Detail::Rows | Detail::Trees)
        {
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

    pub(super) fn summary_range(&self, group: usize) -> Option<Range<u64>> {
        self.opened.summaries.get(group)?.clone()
    }

    pub fn has_summary(&self, group: usize) -> bool {
        self.summary_range(group).is_some()
    }

    /// Adds the bytes that [`Self::read_summary`] needs.
    pub fn summary_ranges(&self, group: usize, out: &mut ReadRanges) {
        if !out.has_decoded(&self.objects, &CacheKey::Summary(self.meta().id, group as u32)) {
            out.add(&self.objects, self.opened.name, self.summary_range(group));
        }
    }

    /// The result of a scan in one row group, with the memory that it holds. `None` if the group's rows must be read.
    pub async fn read_summary(
        &self,
        group: usize,
        scan: &SummaryScan,
    ) -> Result<Option<(RecordBatch, usize)>> {
        let (key, Some(range)) = (CacheKey::Summary(self.meta().id, group as u32), self.summary_range(group))
        else {
            return Ok(None);
        };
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
        Ok(scan.read(&summary).map_err(|e| self.corrupt(e))?.map(|rows| (rows, batch_bytes(&summary))))
    }
}

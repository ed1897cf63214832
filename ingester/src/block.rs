//! Adapts a sealed generation to the block writers' source traits.

use sextant_model::{Exemplar, Labels, MetricMetadata, SeriesBuf};
use sextant_shard::{Lines, LogBatch};
use sextant_storage_logs::{LogRow, LogSource};
use sextant_storage_metrics::SeriesSource;

use crate::head::{LogFlush, LogPlace, TenantFlush};

impl SeriesSource for TenantFlush {
    fn len(&self) -> usize {
        Self::len(self)
    }

    fn labels(&self, i: usize) -> Labels {
        Self::labels(self, i)
    }

    fn time_key(&self, i: usize) -> Option<u64> {
        Self::time_key(self, i)
    }

    fn read(&self, i: usize, buf: &mut SeriesBuf) {
        Self::read(self, i, buf);
    }

    fn exemplars(&self, i: usize) -> Vec<Exemplar> {
        Self::exemplars(self, i)
    }

    fn metadata(&self, i: usize) -> Option<MetricMetadata> {
        Self::metadata(self, i)
    }

    fn families(&self) -> Vec<(String, MetricMetadata)> {
        Self::families(self)
    }
}

/// The log lines of a flush. Each batch's text is validated once.
pub(crate) struct LogLines<'f> {
    flush: &'f LogFlush,
    lines: Vec<Lines<'f>>,
}

impl<'f> LogLines<'f> {
    pub fn new(flush: &'f LogFlush) -> Self {
        Self { flush, lines: flush.batches().map(LogBatch::lines).collect() }
    }
}

impl LogSource for LogLines<'_> {
    fn streams(&self) -> &[Labels] {
        self.flush.streams()
    }

    fn rows(&self) -> Vec<LogRow> {
        let mut rows = Vec::with_capacity(self.flush.lines());
        rows.extend(self.flush.places().map(|LogPlace { timestamp_ns, stream, batch, row }| LogRow {
            timestamp_ns,
            stream,
            batch,
            row,
        }));
        rows
    }

    #[inline]
    fn line(&self, row: &LogRow) -> &str {
        self.lines[row.batch as usize].get(row.row)
    }

    #[inline]
    fn line_len(&self, row: &LogRow) -> usize {
        self.lines[row.batch as usize].len_of(row.row)
    }

    #[inline]
    fn metadata(&self, row: &LogRow) -> impl Iterator<Item = (&str, &str)> {
        self.lines[row.batch as usize].metadata(row.row)
    }
}

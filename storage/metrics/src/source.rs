//! Input and options of the block writer.

use sextant_model::{Exemplar, Labels, MetricMetadata, SeriesBuf};
use sextant_storage::BlockId;

/// Series to be written, in strictly ascending [`series_order`].
///
/// Each method may be called more than once for a series and must return the same result each time.
pub trait SeriesSource: Sync {
    /// Returns the number of series.
    fn len(&self) -> usize;

    /// Whether there are no series.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The labels of a series.
    fn labels(&self, i: usize) -> Labels;

    /// Series with the same `Some(key)` were scraped together, so they share all or some of their timestamps (some if,
    /// for example, a series appeared later). A wrong key costs space but never correctness. Return `None` if unknown;
    /// identical timestamp lists are still stored once.
    fn time_key(&self, i: usize) -> Option<u64>;

    /// Fills `buf`, which the caller has cleared, with a series' samples in strictly ascending time order. Series
    /// without samples are omitted from the block.
    fn read(&self, i: usize, buf: &mut SeriesBuf);

    /// Returns the exemplars of a series in time order.
    fn exemplars(&self, i: usize) -> Vec<Exemplar>;

    /// Returns the metadata of the series' metric family.
    fn metadata(&self, i: usize) -> Option<MetricMetadata>;

    /// Returns metric family metadata, including families with no series here. A family's newest description comes
    /// first.
    fn families(&self) -> Vec<(String, MetricMetadata)> {
        Vec::new()
    }
}

/// Options for writing a block.
#[derive(Clone, Debug)]
pub struct BlockOptions {
    /// The block ID, generated when the options are created.
    pub id: BlockId,
    /// Compaction level; 0 for a flush.
    pub level: u8,
    /// Rows per row group of the sample table.
    pub row_group_rows: usize,
    /// Uncompressed page size of the sample table, in bytes. Smaller pages make selective reads cheaper; larger pages
    /// make the block smaller.
    pub page_bytes: usize,
    /// zstd level of every column.
    pub zstd_level: i32,
    /// A label gets its own column if at least this fraction of series has it.
    pub label_column_share: f64,
    /// Maximum number of label columns.
    pub label_columns_max: usize,
    /// Whether to write the `index` sidecar. Without it, queries return the same results more slowly.
    pub sidecar: bool,
}

impl Default for BlockOptions {
    fn default() -> Self {
        Self {
            id: BlockId::generate(),
            level: 0,
            row_group_rows: 1 << 20,
            page_bytes: 64 << 10,
            zstd_level: 3,
            label_column_share: 0.05,
            label_columns_max: 24,
            sidecar: true,
        }
    }
}

/// The order of series in a block: metric name, then labels.
#[inline]
pub fn series_order(a: &Labels, b: &Labels) -> std::cmp::Ordering {
    super::order::block_order(a.as_bytes(), b.as_bytes())
}

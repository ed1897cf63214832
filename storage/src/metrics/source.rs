//! Input, options and output of the block writer.

use bytes::Bytes;
use sextant_model::{Exemplar, Labels, MetricMetadata, SeriesBuf};

use crate::{BlockId, BlockMeta, Checksums, ObjectMeta, names, upload::Uploaded};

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

/// A written block, not yet uploaded.
#[derive(Clone, Debug)]
pub struct BlockFiles {
    /// The signal, as it appears in paths.
    pub signal: &'static str,
    /// Objects by name.
    pub objects: Vec<(String, Bytes)>,
    /// The block's manifest entry. `log` is empty until the flush sets it, and `seq` is 0 until the commit sets it.
    pub meta: BlockMeta,
}

impl BlockFiles {
    /// Adds the checksums to a block's objects. The caller sets the time range and the counts.
    pub(crate) fn new(signal: &'static str, id: BlockId, level: u8, objects: Vec<(&str, Bytes)>) -> Self {
        Self::with_uploaded(signal, id, level, objects, None)
    }

    /// Like [`Self::new`], for a block that may have one more object, which is already in the store.
    pub(crate) fn with_uploaded(
        signal: &'static str,
        id: BlockId,
        level: u8,
        mut objects: Vec<(&str, Bytes)>,
        uploaded: Option<(&str, Uploaded)>,
    ) -> Self {
        let mut checksums = Checksums::default();
        objects.iter().for_each(|(name, bytes)| checksums.add(name, bytes));
        let uploaded = uploaded.map(|(name, object)| {
            let (meta, sums) = object.into_parts();
            checksums.objects.insert(name.to_owned(), sums);
            (name.to_owned(), meta)
        });
        objects.push((names::CHECKSUMS, checksums.encode().into()));
        let objects: Vec<_> = objects.into_iter().map(|(name, bytes)| (name.to_owned(), bytes)).collect();
        let describe = |bytes: &Bytes| ObjectMeta { size: bytes.len() as u64, crc32c: crc32c::crc32c(bytes) };
        let meta = BlockMeta {
            id,
            level,
            min_t: 0,
            max_t: 0,
            series: 0,
            samples: 0,
            objects: objects
                .iter()
                .map(|(name, bytes)| (name.clone(), describe(bytes)))
                .chain(uploaded)
                .collect(),
            log: Vec::new(),
            seq: 0,
            seq_min: 0,
            applied: Vec::new(),
        };
        Self { signal, objects, meta }
    }
}

/// The order of series in a block: metric name, then labels.
pub fn series_order(a: &Labels, b: &Labels) -> std::cmp::Ordering {
    super::order::block_order(a.as_bytes(), b.as_bytes())
}

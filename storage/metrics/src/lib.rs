//! The metric block format: Parquet tables and a sidecar index. The layout is in `docs/internals/block-format.md`.
//!
//! ```text
//! write    BlockWriter::new(BlockOptions) .push(&labels, time_key, &buf, exemplars, metadata)? .finish() -> Option<BlockFiles>
//!          write_block(&dyn SeriesSource, BlockOptions) -> Result<Option<BlockFiles>>   (None: no sample)
//! read     BlockReader::open(store, &tenant, Arc<BlockMeta>, &[Arc<Tombstone>], Arc<BlockCache>, &ReadStats::default()).await
//!          .select(&BlockSelect, &ReadStats) -> SeriesSet           .series(..) -> Vec<Labels>
//!          .label_names(..) / .label_values(..) -> Vec<String>      .exemplars(..) / .metadata()
//! merge    merge_series_sets(Vec<(priority, SeriesSet)>) -> SeriesSet   (highest priority wins on equal timestamps)
//!          a block's priority is BlockMeta::seq; a head's is u64::MAX
//! rollups  BlockMeta::only_rollup(Resolution) opens like any block      BlockSelection::runs(..) -> Vec<Vec<SampleRun>>
//! ```

pub mod fuzz;
mod grid;
mod index;
mod lists;
mod merge_sets;
mod opened;
mod order;
mod pages;
mod postings;
mod read;
mod rollup;
mod scale;
mod select;
mod series_group;
mod source;
mod tables;
mod times;
mod write;

pub use merge_sets::{Part, merge_parts, merge_series_sets};
pub(crate) use read::SAMPLE_BYTES;
pub use read::{BlockReader, BlockSelection, Scan, ScanMemory, SeriesBatch};
pub use rollup::{RollupWriter, SampleRun, Stretch, fill_omitted, filled_samples_max, is_counter, stretches};
pub use select::{BlockSelect, SelectHints};
pub use source::{BlockOptions, SeriesSource, series_order};
pub(crate) use write::histogram_memory;
pub use write::{BlockWriter, write_block};

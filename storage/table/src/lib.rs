//! Blocks of tables (`docs/internals/table-format.md`): one Parquet file, its checksums, and for spans an index.
//!
//! ```text
//! write    write_table_block(table, batches, format) -> Result<Option<BlockFiles>>      write_span_block(&batches), with a SpanIndex
//! read     TableSource::view(&tenant, table, version) -> TableView      .blocks(..) .open(..) -> TableBlock      .recent(..)
//! merge    TableMerge, merge_spans
//! ```

mod bounds;
mod decode;
mod ended;
pub mod fuzz;
mod index;
mod mask;
mod merge;
mod open;
mod opening;
mod packed;
mod ranges;
mod reach;
mod read;
mod rules;
mod runs;
mod scan;
mod snapshot;
mod spans;
mod stacks;
mod state;
mod summary;
mod symbols;
mod view;
mod write;

use sextant_storage::StorageError;

pub use ended::EndedKeys;
pub use index::{IndexBuilder, Pair, SpanIndex, SpanPage, Term, TraceHashes, trace_hash};
pub use merge::TableMerge;
pub use open::{RowGroupRead, TableBlock};
pub use reach::TraceReach;
pub use rules::RowRules;
pub use runs::BatchSize;
pub use scan::{PageRead, PageScan};
pub use snapshot::part_files;
pub use spans::{SpanWriter, id_index_files, merge_spans, write_span_block};
pub use state::LatestRows;
pub use view::{HeadRows, TableSource, TableView};
pub use write::{TableWriter, write_table_block};

/// Keys of the Parquet footer's metadata.
const VERSION_KEY: &str = "sextant.version";
const RESIDUAL_KEYS_KEY: &str = "sextant.residual_keys";
const ROW_BYTES_KEY: &str = "sextant.row_bytes";
const SUMMARIES_KEY: &str = "sextant.summaries";
const STACK_SUMS_KEY: &str = "sextant.stack_sums";
const STACK_DEPTH_KEY: &str = "sextant.stack_depth";

const VERSION: &str = "1";
/// The version of a block whose stacks are in trees.
const TREES_VERSION: &str = "2";

/// The error for rows that cannot become a block.
pub fn invalid(error: impl std::fmt::Display) -> StorageError {
    StorageError::Invalid(format!("table block: {error}"))
}

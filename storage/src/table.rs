//! Blocks of tables (`docs/internals/table-format.md`): one Parquet file, its checksums, and for spans an index.

mod bounds;
mod decode;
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
mod state;
mod symbols;
mod view;
mod write;

pub(crate) use index::{IndexBuilder, Pair, trace_hash, walk_span_index};
pub use index::{SpanIndex, SpanPage, Term, TraceHashes};
pub(crate) use merge::TableMerge;
pub use open::{RowGroupRead, TableBlock};
pub use reach::TraceReach;
pub use rules::RowRules;
pub use runs::BatchSize;
pub use scan::{PageRead, PageScan};
pub use snapshot::StateSnapshot;
pub(crate) use snapshot::{covered, part_files};
pub use spans::write_span_block;
pub(crate) use spans::{id_index_files, merge_spans};
pub(crate) use state::LatestRows;
pub use view::{HeadRows, TableSource, TableView};
pub(crate) use write::TableWriter;
pub use write::write_table_block;

use crate::StorageError;

/// Keys of the Parquet footer's metadata.
const VERSION_KEY: &str = "sextant.version";
const RESIDUAL_KEYS_KEY: &str = "sextant.residual_keys";
const ROW_BYTES_KEY: &str = "sextant.row_bytes";

const VERSION: &str = "1";

pub(crate) fn invalid(error: impl std::fmt::Display) -> StorageError {
    StorageError::Invalid(format!("table block: {error}"))
}

//! Log blocks: plain Parquet, with each line split into a template and typed columns. The original text is recoverable
//! byte for byte.
//!
//! ```text
//! write    LogSource (rows in any order) -> write_log_block(&source, &LogBlockOptions) -> Option<BlockFiles>
//! merge    merge_log_blocks(..): copies full row groups with new stream and template IDs, and rewrites the others
//! read     LogBlockReader::open(..) .streams() .groups() .candidates(&LogSearch::new(texts))
//!          .read(group, rows, ..) -> LogRows
//! ```
//! The layout is in `docs/internals/log-block-format.md`.

mod clock;
mod columns;
mod deleted;
mod describe;
mod duplicates;
mod encode;
mod expiry;
mod format;
pub mod fuzz;
mod labels;
mod masks;
mod merge;
mod metadata;
mod minutes;
mod opening;
mod pages;
mod partial;
mod patterns;
mod place;
mod read;
mod render;
mod search;
mod sidecar;
mod sightings;
mod split;
mod summary;
mod table;
mod template;
mod tokens;
mod value;
mod values;
mod words;
mod write;

pub use deleted::Deleted;
pub use duplicates::{Duplicate, SameTime, StreamTimes, row_hash};
pub use format::LogFormat;
pub use merge::{Arrangement, LOG_BLOCK_BYTES_MAX, LogMerge, log_merges, merge_log_blocks, merged_bytes_max};
pub use partial::{PartialLines, RowKey, TemplateMetadata, WantedName, WantedParts, WantedValues};
pub use patterns::LinePatterns;
pub use place::is_small;
pub use read::{
    LogBlockReader, LogCandidates, LogColumns, LogNeeds, LogRows, MetadataBuf, RunLines, StreamKinds,
};
pub use search::{AnyText, FieldCandidates, FieldSearch, FieldSource, LogSearch};
pub use sidecar::{GroupRuns, Run};
pub use values::{LogValues, ToldByColumn};
pub use write::{LogBlockOptions, LogRow, LogSource, write_log_block};

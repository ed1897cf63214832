//! Writes and merges span blocks that have an index (ADR 28).
//!
//! Each row group is sorted and indexed on its own, so a merge can copy it. No two rows of a block are equal.

mod clusters;
mod dictionary;
mod duplicates;
mod group;
mod merge;
mod rewrite;
mod words;
mod write;

pub use merge::merge_spans;
pub use write::{SpanWriter, id_index_files, write_span_block};

/// The pages of a row group that have something, as bits.
type PageSet = u16;

const GROUP_ROWS: usize = super::write::PAGE_ROWS * PageSet::BITS as usize;
/// Of decoded rows.
const GROUP_BYTES: usize = 32 << 20;

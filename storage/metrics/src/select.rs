//! What a read selects from a block.

use sextant_model::Matcher;
use sextant_proto::SelectLimits;
use sextant_shard::LabelSlice;

/// A selection from one block.
#[derive(Clone, Debug)]
pub struct BlockSelect {
    /// All must match. An empty list selects every series.
    pub matchers: Vec<Matcher>,
    /// First timestamp, inclusive, milliseconds.
    pub start: i64,
    /// Last timestamp, inclusive, milliseconds.
    pub end: i64,
    /// Exceeding a limit returns [`sextant_storage::StorageError::Limit`]. Results are never truncated.
    pub limits: SelectLimits,
    /// What the read may skip.
    pub hints: SelectHints,
    /// Series outside this slice may be omitted.
    pub slice: LabelSlice,
}

impl BlockSelect {
    /// Creates a selection with samples and no limits.
    pub fn new(matchers: Vec<Matcher>, start: i64, end: i64) -> Self {
        let (limits, hints, slice) = Default::default();
        Self { matchers, start, end, limits, hints, slice }
    }
}

/// Tells a read what it may skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SelectHints {
    /// Whether to read timestamps, values and histograms. If false, only labels are returned, and the result may
    /// include series whose time span overlaps the range but that have no sample in it.
    pub samples: bool,
    /// Whether to read start timestamps.
    pub start_timestamps: bool,
    /// Whether to cache the chunks that are read. Disable for whole-block reads, which would evict everything else.
    /// Footers, series tables and timestamps are always cached.
    pub fill_cache: bool,
}

impl Default for SelectHints {
    fn default() -> Self {
        Self { samples: true, start_timestamps: true, fill_cache: true }
    }
}

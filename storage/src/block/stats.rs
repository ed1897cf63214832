//! Parameters and statistics of block reads.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use sextant_model::Matcher;
use sextant_proto::{LabelSlice, SelectLimits};

/// A selection from one block.
#[derive(Clone, Debug)]
pub struct BlockSelect {
    /// All must match. An empty list selects every series.
    pub matchers: Vec<Matcher>,
    /// First timestamp, inclusive, milliseconds.
    pub start: i64,
    /// Last timestamp, inclusive, milliseconds.
    pub end: i64,
    /// Exceeding a limit returns [`crate::StorageError::Limit`]. Results are never truncated.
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

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        /// Counters for one or more reads, shared between tasks.
        #[derive(Debug, Default)]
        pub struct ReadStats {
            $($(#[$doc])* pub $name: AtomicU64,)*
        }

        /// A snapshot of the counters.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct ReadStatsSnapshot {
            $($(#[$doc])* pub $name: u64,)*
        }

        impl ReadStats {
            /// Reads the counters.
            pub fn snapshot(&self) -> ReadStatsSnapshot {
                ReadStatsSnapshot { $($name: self.$name.load(Relaxed),)* }
            }

            /// Adds the counters of other reads.
            pub fn absorb(&self, other: &ReadStatsSnapshot) {
                $(self.$name.fetch_add(other.$name, Relaxed);)*
            }
        }
    };
}

counters! {
    /// Requests to the object store.
    requests,
    /// Bytes fetched from the object store.
    bytes_fetched,
    /// Chunks found in the memory cache.
    chunks_cached,
    /// Chunks whose checksum was computed.
    chunks_verified,
    /// Pages of the sample table that were decompressed.
    pages_decoded,
    /// Chunks read from the disk cache.
    chunks_from_disk,
    /// Series returned.
    series,
    /// Samples returned, floats and histograms.
    samples,
}

impl ReadStats {
    pub(crate) fn add(counter: &AtomicU64, n: usize) {
        counter.fetch_add(n as u64, Relaxed);
    }
}

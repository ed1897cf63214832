//! Statistics of block reads.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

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
    #[inline]
    pub fn add(counter: &AtomicU64, n: usize) {
        counter.fetch_add(n as u64, Relaxed);
    }
}

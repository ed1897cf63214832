//! What blocks of all signals share: object names, checksums, ranged reads, their scheduler and their cache.

pub(crate) mod cache;
pub(crate) mod checksums;
pub(crate) mod fetch;
mod footer;
pub(crate) mod memory;
pub mod names;
pub(crate) mod pieces;
mod pinned;
mod request;
mod schedule;
pub(crate) mod stats;

pub use cache::{BlockCache, BlockCacheSnapshot, DiskCache};
pub(crate) use cache::{CacheKey, Keep};
pub use checksums::Checksums;
pub(crate) use checksums::ObjectChecksums;
pub(crate) use fetch::Objects;
pub(crate) use footer::{footer, footer_guess, footer_in, footer_with};
pub use memory::ReadMemory;
pub(crate) use request::Request;
pub use schedule::{ReadOrder, ReadPlan, ReadRanges, ReadScheduler, ReadStep};
pub use stats::{BlockSelect, ReadStats, ReadStatsSnapshot, SelectHints};

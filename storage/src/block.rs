//! What blocks of all signals share: object names, checksums, ranged reads, their scheduler and their cache.

pub mod bits;
mod cache;
mod checksums;
mod decode;
mod decompress;
mod fetch;
mod files;
mod footer;
pub mod frames;
mod memory;
pub mod names;
pub mod pieces;
mod pinned;
mod request;
mod row_groups;
mod schedule;
mod stats;

pub use cache::{BlockCache, BlockCacheSnapshot, CacheKey, DiskCache, Keep, matchers_number};
pub use checksums::Checksums;
pub(crate) use checksums::ObjectChecksums;
pub use decode::{GroupPages, row_group_range};
pub use decompress::decompress;
pub use fetch::{Objects, SparseObject};
pub use files::BlockFiles;
pub use footer::{footer, footer_guess, footer_in, footer_with};
pub use memory::{ReadCharge, ReadMemory};
pub(crate) use request::Request;
pub use row_groups::RowGroupCutter;
pub use schedule::{ReadOrder, ReadPlan, ReadRanges, ReadScheduler, ReadStep};
pub use stats::{ReadStats, ReadStatsSnapshot};

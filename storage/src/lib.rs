//! The object store, its manifests, and what the blocks of all signals share: checksums, the cache and ranged reads.
//!
//! This crate knows no block format, role, query or WAL. It never returns unverified bytes and never deletes anything the latest
//! manifest references. The formats (`metrics/`, `logs/`, `table/`) and `compaction/` are crates above it.
//!
//! ```text
//! store       open_store(url, &StoreOptions) -> Arc<dyn ObjectStore>   (file, s3, gs, az, memory)
//!             StoreMetrics (counters)
//! manifest    Manifests::new(store, "metrics", ManifestOptions)
//!             .load(&tenant) / .refresh(&tenant) -> Arc<Manifest>      .tenants() -> Vec<TenantId>
//!             .commit(&tenant, |&Manifest| -> Result<Manifest>) -> Arc<Manifest>
//!             .commit_blocks(&tenant, &[BlockId], change)              (sees only these blocks; cost follows the change)
//!             Manifest { version, blocks, covered: shard -> position, retired }
//!             Manifest::with_flush(&self, shard, position, blocks) -> Result<Manifest>     (idempotent)
//!             Manifest::snapshot_until(time_ns) -> Option<StateSnapshot>
//! write       BlockFiles::new(signal, id, level, objects)              upload_block(&store, &tenant, &BlockFiles).await
//! read        Objects::new(store, &tenant, signal, Arc<BlockMeta>, Arc<BlockCache>)      .whole(..) .ranges(..): verified bytes
//!             ReadScheduler (reads ahead for a query)                  Heads (the rows that follow a manifest)
//! deletions   Manifest::with_tombstone(&Tombstone) -> Result<Manifest>   .tombstones_of(&BlockMeta) -> Vec<Arc<Tombstone>>
//! damage      Manifests::verify_block(&BlockName, &BlockMeta, depth).await -> Option<DamagedBlock>      .drop_damaged(..).await
//! ```

mod block;
mod changes;
mod damage;
mod error;
pub mod fuzz;
mod heads;
mod manifest;
pub mod paths;
mod pins;
mod places;
mod rollup;
mod stall;
mod store;
mod upload;
mod usage;

pub use block::{
    BlockCache, BlockCacheSnapshot, BlockFiles, CacheKey, Checksums, DiskCache, GroupPages, Keep, Objects,
    ReadCharge, ReadMemory, ReadOrder, ReadPlan, ReadRanges, ReadScheduler, ReadStats, ReadStatsSnapshot,
    ReadStep, RowGroupCutter, SparseObject, bits, decompress, footer, footer_guess, footer_in, footer_with,
    frames, matchers_number, names, pieces, row_group_range,
};
pub use changes::{ActivityFeed, ChangeFeed, Changes, FlushFeed, TenantDirectory};
pub use damage::{BlockName, DamagedBlock, VerifyDepth, take_suspects};
pub use error::{Result, StorageError};
pub use heads::{HeadError, Heads, probe_shards, readable_manifest, readable_shards};
pub use manifest::{
    Announcement, BASELINE_LEVEL, BlockId, BlockMeta, Coverage, Flush, LAID_OUT_LEVEL, LogRange, Manifest,
    ManifestOptions, Manifests, ObjectMeta, RetiredBlock, StateSnapshot, Tombstone, TombstoneId,
    TombstonePosition, covered,
};
pub use object_store::ObjectStore;
pub use pins::{BlockPin, PinnedBlocks};
pub use places::{PlaceKey, PlaceRange, WantedPlaces, name_hash};
pub use rollup::{ROLLUP_PREFIX, Resolution};
pub use store::{
    GuardedStore, StoreMetrics, StoreMetricsSnapshot, StoreOptions, Volume, VolumeSpace,
    describe_store_error, open_store,
};
pub use upload::{StreamingUpload, Uploaded, upload_block};
pub use usage::{SignalUsage, UsageError, distinct_series, tenant_usage};

/// Size of a chunk, the unit in which objects are checksummed and cached.
pub const CHUNK_BYTES: usize = 64 << 10;

/// The metrics signal, as it appears in paths.
pub const METRICS: &str = "metrics";
/// The logs signal, as it appears in paths.
pub const LOGS: &str = "logs";

//! Object storage layer: block format, sidecar index, checksums, manifest, caches, merging and crash-ordering rules.
//!
//! This crate has no knowledge of roles, queries or the WAL. It never returns unverified bytes and never deletes
//! anything the latest manifest references.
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
//! block       BlockWriter::new(BlockOptions) .push(&labels, time_key, &buf, exemplars, metadata)? .finish() -> Option<BlockFiles>
//!             write_block(&dyn SeriesSource, BlockOptions) -> Result<Option<BlockFiles>>   (None: no sample)
//!             upload_block(&store, &tenant, &BlockFiles).await
//! read        BlockReader::open(store, &tenant, Arc<BlockMeta>, &[Arc<Tombstone>], Arc<BlockCache>, &ReadStats::default()).await
//!             .select(&BlockSelect, &ReadStats) -> SeriesSet           .series(..) -> Vec<Labels>
//!             .label_names(..) / .label_values(..) -> Vec<String>      .exemplars(..) / .metadata()
//! tables      write_table_block(table, batches) -> Result<Option<BlockFiles>>
//!             write_span_block(&batches), with a SpanIndex      index_trace_ids(&Compaction, &tenant, &Manifest).await
//!             TableSource::view(&tenant, table, version) -> TableView      .blocks(..) .open(..) -> TableBlock      .recent(..)
//!             update_snapshots(&Compaction, &tenant, &Manifest, now_ms, &options).await      Manifest::snapshot_until(time_ns)
//! merge       merge_series_sets(Vec<(priority, SeriesSet)>) -> SeriesSet   (highest priority wins on equal timestamps)
//!             a block's priority is BlockMeta::seq; a head's is u64::MAX
//! deletions   Manifest::with_tombstone(&Tombstone) -> Result<Manifest>   .tombstones_of(&BlockMeta) -> Vec<Arc<Tombstone>>
//! compaction  plan(&Manifest, now_ms, &CompactionOptions) -> Vec<CompactionJob>        plan_deletions(..): the same for tombstones
//!             Compaction::new(store, manifests)
//!             apply_job(&Compaction, &tenant, &job, &options).await -> JobOutcome
//!             clean_tenant(&Compaction, &tenant, now_ms, &options).await -> CleanOutcome
//! damage      Manifests::verify_block(&BlockName, &BlockMeta, depth).await -> Option<DamagedBlock>      .drop_damaged(..).await
//! rollups     plan_rollups(&Manifest, now_ms, &options, RollupRetention) -> Vec<RollupJob>      apply_rollup_job(..).await
//!             BlockMeta::only_rollup(Resolution) opens like any block      BlockSelection::runs(..) -> Vec<Vec<SampleRun>>
//! ```

mod block;
mod changes;
mod compaction;
mod damage;
mod delete;
mod error;
pub mod fuzz;
mod heads;
mod logs;
mod manifest;
mod merge_sets;
mod metrics;
pub mod paths;
mod places;
mod rollup;
mod stall;
mod store;
mod table;
mod upload;
mod usage;

pub use block::{
    BlockCache, BlockCacheSnapshot, BlockSelect, Checksums, DiskCache, ReadMemory, ReadOrder, ReadPlan,
    ReadRanges, ReadScheduler, ReadStats, ReadStatsSnapshot, ReadStep, SelectHints, names,
};
pub use changes::{ActivityFeed, ChangeFeed, Changes, FlushFeed, TenantDirectory};
pub use compaction::BlockPin;
pub use compaction::{
    CleanOutcome, Compaction, CompactionJob, CompactionOptions, JobKind, JobOutcome, MergeOptions, apply_job,
    clean_and_schedule, clean_sparingly, clean_tenant, index_trace_ids, merge_blocks, plan, plan_deletions,
    plan_smaller,
};
pub use compaction::{RollupJob, RollupRetention, apply_rollup_job, next_rollup_work, plan_rollups};
pub use compaction::{drop_invalid_snapshots, update_snapshots};
pub use damage::{BlockName, DamagedBlock, VerifyDepth, take_suspects};
pub use delete::{
    DeleteError, SeriesDeletion, TenantDeletion, TenantDeletionState, delete_lines, delete_rows,
    delete_series,
};
pub use error::{Result, StorageError};
pub use heads::{HeadError, Heads, probe_shards, readable_manifest, readable_shards};
pub use logs::{
    AnyText, Deleted, Duplicate, FieldCandidates, FieldSearch, FieldSource, GroupRuns, LOG_BLOCK_BYTES_MAX,
    LinePatterns, LogBlockOptions, LogBlockReader, LogCandidates, LogColumns, LogDeletion, LogNeeds, LogRow,
    LogRows, LogSearch, LogSource, LogValues, MetadataBuf, PartialLines, RowKey, Run, RunLines, SameTime,
    StreamRows, StreamTimes, TemplateMetadata, ToldByColumn, WantedParts, log_merges, merge_log_blocks,
    row_hash, write_log_block,
};
pub use manifest::{
    Announcement, BlockId, BlockMeta, Coverage, Flush, LogRange, Manifest, ManifestOptions, Manifests,
    ObjectMeta, RetiredBlock, Tombstone, TombstoneId, TombstonePosition,
};
pub use merge_sets::merge_series_sets;
pub use metrics::{
    BlockFiles, BlockOptions, BlockReader, BlockSelection, BlockWriter, SeriesSource, series_order,
    write_block,
};
pub use object_store::ObjectStore;
pub use places::WantedPlaces;
pub use rollup::{Resolution, SampleRun, Stretch, fill_omitted, filled_samples_max, stretches};
pub use store::{GuardedStore, StoreMetrics, StoreMetricsSnapshot, StoreOptions, open_store};
pub use store::{Volume, VolumeSpace};
pub use table::StateSnapshot;
pub use table::{
    BatchSize, HeadRows, RowGroupRead, RowRules, TableBlock, TableSource, TableView, write_table_block,
};
pub use table::{PageRead, PageScan, SpanIndex, SpanPage, Term, TraceHashes, TraceReach, write_span_block};
pub use upload::upload_block;
pub use usage::{SignalUsage, UsageError, distinct_series, tenant_usage};

/// Size of a chunk, the unit in which objects are checksummed and cached.
pub const CHUNK_BYTES: usize = 64 << 10;

/// The metrics signal, as it appears in paths.
pub const METRICS: &str = "metrics";
/// The logs signal, as it appears in paths.
pub const LOGS: &str = "logs";

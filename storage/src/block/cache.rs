//! Block cache: verified chunks and parsed tables in memory, with an optional local disk tier for chunks.

mod disk;

use std::{
    any::Any,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
pub use disk::{ChunkKey, DiskCache};
use quick_cache::{Weighter, sync::Cache};
use sextant_compile_once::compile_once;
use sextant_model::Matcher;

use super::request::Requests;
use crate::{BlockId, TombstoneId};

/// Identifies a cache entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CacheKey {
    /// A verified chunk of an object.
    Chunk(ChunkKey),
    /// Checksums and footers.
    Opened(BlockId),
    /// A row group of the series table.
    Series(BlockId, u32),
    /// A few rows of such a group, keyed by a hash of their numbers.
    SeriesRows(BlockId, u32, u128),
    /// The labels of a selector's streams in a batch, keyed by [`matchers_number`] and the batch.
    Labels(BlockId, u128, u32),
    /// The time spans of the series in a row group.
    Spans(BlockId, u32),
    /// A row group of the grid table, keyed by its file offset and the time range that was decoded.
    Grid(BlockId, u64, Option<(i64, i64)>),
    /// The series or streams that match a set of matchers, keyed by [`matchers_number`].
    Matching(BlockId, u128),
    /// The series in a scope, by its hash.
    InScope(BlockId, u128),
    /// A decompressed page of the sample table or dictionary of a table, keyed by its file offset.
    Page(BlockId, i64),
    /// The lines of a stream in a row group, keyed by row group index and first row.
    Lines(BlockId, u32, u32),
    /// The parts of each template that a pipeline reads, keyed by a hash of the pipeline.
    Partial(BlockId, u128),
    /// The series that a tombstone selects.
    Deleted(BlockId, TombstoneId),
    /// A row group of a rollup's runs, keyed by its file offset.
    Runs(BlockId, u64),
    /// The symbols of a table block, or the footer of its stacks.
    Symbols(BlockId),
    /// A tree of stacks.
    Stacks(BlockId, u32),
    /// The summary of a table's row group.
    Summary(BlockId, u64),
    /// The header of a span block's index.
    SpanIndex(BlockId),
    /// A column of a page of spans, keyed by a hash of the column, the row group and the first row.
    Decoded(BlockId, u128, u32, u32),
    /// The traces of several span blocks, keyed by a hash of their ids.
    Reach(u128),
}

/// Returns a 128-bit hash of the matchers.
pub fn matchers_number(matchers: &[Matcher]) -> u128 {
    let mut text = Vec::with_capacity(64 * matchers.len());
    for m in matchers {
        text.push(m.op as u8);
        for part in [&m.name, &m.value] {
            text.extend((part.len() as u64).to_le_bytes());
            text.extend(part.as_bytes());
        }
    }
    xxhash_rust::xxh3::xxh3_128(&text)
}

/// Where to cache fetched chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// Not cached: the chunks are not needed again.
    Nowhere,
    /// On disk only: their parsed form is cached in memory.
    OnDisk,
    /// In memory and on disk.
    Everywhere,
}

impl Keep {
    /// Returns the policy of a read that may or may not fill the cache.
    #[inline]
    pub fn of(fill_cache: bool) -> Self {
        if fill_cache { Self::Everywhere } else { Self::Nowhere }
    }
}

#[derive(Clone)]
enum Entry {
    Chunk(Bytes),
    Parsed { value: Arc<dyn Any + Send + Sync>, bytes: usize },
}

#[derive(Clone)]
struct Weigh;

impl Weighter<CacheKey, Entry> for Weigh {
    fn weight(&self, _: &CacheKey, entry: &Entry) -> u64 {
        // Per-entry overhead: slots in tables that grow by doubling, and allocation headers.
        const OVERHEAD: u64 = 384;
        OVERHEAD
            + match entry {
                Entry::Chunk(b) => b.len() as u64,
                Entry::Parsed { bytes, .. } => *bytes as u64,
            }
    }
}

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        #[derive(Default)]
        struct Counters { $($name: AtomicU64),* }

        /// Cache statistics since process start.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct BlockCacheSnapshot {
            /// Bytes in memory.
            pub memory_bytes: u64,
            /// Bytes written to the cache directory.
            pub disk_written_bytes: u64,
            /// Bytes read from the cache directory.
            pub disk_read_bytes: u64,
            $($(#[$doc])* pub $name: u64),*
        }

        impl Counters {
            fn snapshot(&self) -> BlockCacheSnapshot {
                BlockCacheSnapshot { $($name: self.$name.load(Relaxed),)* ..Default::default() }
            }
        }
    };
}

counters! {
    /// Chunks found in memory.
    memory_hits,
    /// Chunks found on disk.
    disk_hits,
    /// Chunks found in neither tier.
    misses,
    /// Requests avoided by joining that of another read.
    joined_requests,
}

type Region = Cache<CacheKey, Entry, Weigh>;

/// The block cache, shared by all readers in a process.
pub struct BlockCache {
    memory: Region,
    /// Separate region for footers and outlines. Every query needs them for all blocks in its range, and a scan larger
    /// than the cache would otherwise evict them.
    opened: Region,
    disk: Option<DiskCache>,
    pub(super) requests: Requests,
    counters: Counters,
}

fn region(bytes_max: usize) -> Region {
    // An entry larger than a shard is never cached, so small regions get few shards.
    let items = (bytes_max / (16 << 10)).max(64);
    let options = quick_cache::OptionsBuilder::new()
        .estimated_items_capacity(items)
        .weight_capacity(bytes_max as u64)
        .shards((bytes_max >> 26).clamp(1, 64).next_power_of_two())
        .build();
    match options {
        Ok(o) => Cache::with_options(o, Weigh, Default::default(), Default::default()),
        Err(_) => Cache::with_weighter(items, bytes_max as u64, Weigh),
    }
}

impl BlockCache {
    /// How many block reads wait for a store that has stopped responding.
    pub fn stalled_reads(&self) -> usize {
        self.requests.stall.reads()
    }

    /// Creates a cache that uses at most `bytes_max` bytes of memory.
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Self::with_disk(bytes_max, None)
    }

    /// Opens a cache that uses at most `bytes_max` of memory, including the disk tier's buffers and index. If the
    /// directory is unusable, logs the error and caches in memory only.
    #[compile_once]
    pub async fn open(bytes_max: usize, dir: &Path, disk_bytes: usize) -> Arc<Self> {
        let disk = DiskCache::open_within(dir, disk_bytes, bytes_max / 4).await;
        let disk = disk
            .inspect_err(
                |error| tracing::warn!(%error, "disk cache unavailable; caching blocks in memory only"),
            )
            .ok();
        Self::with_disk(bytes_max.saturating_sub(disk.as_ref().map_or(0, DiskCache::memory)), disk)
    }

    /// Creates a cache that uses at most `bytes_max` of memory, plus what the disk tier needs.
    pub fn with_disk(bytes_max: usize, disk: Option<DiskCache>) -> Arc<Self> {
        Self::with_regions(bytes_max, bytes_max / 8 * 3, disk)
    }

    /// Creates a cache for a merge. The footer region is small because a merge holds the footers of its inputs itself.
    pub fn for_merge(bytes_max: usize) -> Arc<Self> {
        Self::with_regions(bytes_max, bytes_max / 8, None)
    }

    fn with_regions(bytes_max: usize, opened: usize, disk: Option<DiskCache>) -> Arc<Self> {
        let (memory, opened) = (region(bytes_max - opened), region(opened));
        Arc::new(Self { memory, opened, disk, requests: Requests::new(), counters: Counters::default() })
    }

    /// Runs object store requests on `runtime`. On threads that compute, they would be sent a few at a time.
    pub fn request_on(&self, runtime: tokio::runtime::Handle) {
        self.requests.runtime.get_or_init(|| runtime);
    }

    #[inline]
    fn region_of(&self, key: &CacheKey) -> &Region {
        if matches!(key, CacheKey::Opened(_)) { &self.opened } else { &self.memory }
    }

    /// Returns the current statistics.
    pub fn snapshot(&self) -> BlockCacheSnapshot {
        let (disk_written_bytes, disk_read_bytes) = self.disk.as_ref().map_or((0, 0), DiskCache::traffic);
        BlockCacheSnapshot {
            memory_bytes: self.memory.weight() + self.opened.weight(),
            disk_written_bytes,
            disk_read_bytes,
            ..self.counters.snapshot()
        }
    }

    /// Clears the memory tier, so that tests read from disk or the store again.
    pub fn clear(&self) {
        self.memory.clear();
        self.opened.clear();
    }

    /// Flushes pending disk writes. Call at shutdown.
    pub async fn close(&self) {
        if let Some(disk) = &self.disk {
            disk.close().await;
        }
    }

    pub(crate) fn disk(&self) -> Option<&DiskCache> {
        self.disk.as_ref()
    }

    pub(crate) fn chunk(&self, key: ChunkKey) -> Option<Bytes> {
        match self.memory.get(&CacheKey::Chunk(key))? {
            Entry::Chunk(b) => Some(b),
            Entry::Parsed { .. } => None,
        }
    }

    pub(crate) fn put_chunk(&self, key: ChunkKey, bytes: Bytes) {
        self.memory.insert(CacheKey::Chunk(key), Entry::Chunk(bytes));
    }

    /// Records the hits and misses of a read.
    pub(crate) fn count(&self, memory_hits: usize, disk_hits: usize, misses: usize) {
        let counters = [&self.counters.memory_hits, &self.counters.disk_hits, &self.counters.misses];
        for (counter, n) in counters.into_iter().zip([memory_hits, disk_hits, misses]) {
            if n > 0 {
                counter.fetch_add(n as u64, Relaxed);
            }
        }
    }

    pub fn parsed<T: Send + Sync + 'static>(&self, key: &CacheKey) -> Option<Arc<T>> {
        match self.region_of(key).get(key)? {
            Entry::Parsed { value, .. } => value.downcast().ok(),
            Entry::Chunk(_) => None,
        }
    }

    pub fn put_parsed<T: Send + Sync + 'static>(&self, key: CacheKey, value: Arc<T>, bytes: usize) {
        self.region_of(&key).insert(key, Entry::Parsed { value, bytes });
    }

    /// Whether an entry is in memory. This does not count as a use.
    pub fn has(&self, key: &CacheKey) -> bool {
        self.region_of(key).contains_key(key)
    }

    pub(super) fn has_on_disk(&self, key: ChunkKey) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.may_have(key))
    }

    pub(super) fn count_joined(&self) {
        self.counters.joined_requests.fetch_add(1, Relaxed);
    }
}

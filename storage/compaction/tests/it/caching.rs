//! Request counts of block reads, with and without the disk cache.

use std::{path::Path, sync::Arc, time::Duration};

use futures::future::join_all;
use object_store::{
    ObjectStore,
    throttle::{ThrottleConfig, ThrottledStore},
};
use sextant_model::Matcher;
use sextant_storage::{
    BlockCache, BlockMeta, DiskCache, ReadStats, StorageError, StoreMetrics, StoreOptions, open_store,
    upload_block,
};
use sextant_storage_metrics::{BlockOptions, BlockReader, BlockSelect, write_block};

use crate::support::{Plain, Series, hard_set, plain, tenant};

const MEMORY: usize = 64 << 20;

/// A block in a store that counts requests.
struct Stored {
    series: Series,
    store: Arc<dyn ObjectStore>,
    metrics: Arc<StoreMetrics>,
    meta: Arc<BlockMeta>,
}

impl Stored {
    async fn new(series: Series) -> Self {
        let metrics = Arc::new(StoreMetrics::default());
        let options = StoreOptions { metrics: metrics.clone(), ..StoreOptions::default() };
        let store = open_store("memory://", &options).unwrap();
        let files = write_block(&series, BlockOptions::default()).unwrap().unwrap();
        upload_block(&store, &tenant(), &files).await.unwrap();
        Self { series, store, metrics, meta: Arc::new(files.meta) }
    }

    fn gets(&self) -> u64 {
        self.metrics.snapshot().gets
    }

    /// Checks a full and a partial read. Returns the number of requests, which must match the statistics.
    async fn check(&self, cache: &Arc<BlockCache>) -> u64 {
        let (before, stats) = (self.gets(), ReadStats::default());
        for matchers in [vec![], vec![Matcher::equal("job", "job1")]] {
            let want = plain(&self.series.select(&matchers, i64::MIN, i64::MAX));
            assert!(read(&self.store, &self.meta, cache, &matchers, &stats).await == want, "{matchers:?}");
        }
        let requests = self.gets() - before;
        assert_eq!(stats.snapshot().requests, requests);
        requests
    }
}

async fn read(
    store: &Arc<dyn ObjectStore>,
    meta: &Arc<BlockMeta>,
    cache: &Arc<BlockCache>,
    matchers: &[Matcher],
    stats: &ReadStats,
) -> Plain {
    let reader =
        BlockReader::open(store.clone(), &tenant(), meta.clone(), &[], cache.clone(), stats).await.unwrap();
    let select = BlockSelect::new(matchers.to_vec(), i64::MIN, i64::MAX);
    plain(&reader.select(&select, stats).await.unwrap())
}

async fn with_folder(dir: &Path, bytes: usize) -> Arc<BlockCache> {
    BlockCache::with_disk(MEMORY, Some(DiskCache::open(dir, bytes).await.unwrap()))
}

#[tokio::test]
async fn a_cold_read_makes_few_requests() {
    let small = Stored::new(hard_set(1, 50, 20)).await;
    let cache = BlockCache::new(MEMORY);
    let requests = small.check(&cache).await;
    assert!(requests <= 8, "one for each object of a small block: {requests}");
    assert_eq!(small.check(&cache).await, 0, "then it is in memory");

    let large = Stored::new(hard_set(2, 2000, 300)).await;
    assert!(large.meta.bytes() > 1 << 20, "{}", large.meta.bytes());
    let requests = large.check(&BlockCache::new(MEMORY)).await;
    assert!(requests <= 30, "{requests}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_that_starts_again_reads_its_folder() {
    let stored = Stored::new(hard_set(3, 1000, 200)).await;
    let dir = tempfile::tempdir().unwrap();
    let cache = with_folder(dir.path(), 256 << 20).await;
    assert!(stored.check(&cache).await > 0);
    cache.clear();
    assert_eq!(stored.check(&cache).await, 0);
    let e = DiskCache::open(dir.path(), 256 << 20).await.err().expect("the folder is in use");
    assert!(matches!(&e, StorageError::Invalid(s) if s.contains("another process")), "{e}");
    cache.close().await;
    drop(cache);

    let cache = with_folder(dir.path(), 256 << 20).await;
    assert_eq!(stored.check(&cache).await, 0);
    assert!(cache.snapshot().disk_hits > 0 && cache.snapshot().misses == 0, "{:?}", cache.snapshot());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_folder_costs_requests_only() {
    let stored = Stored::new(hard_set(4, 600, 200)).await;
    let dir = tempfile::tempdir().unwrap();
    let cache = with_folder(dir.path(), 32 << 20).await;
    stored.check(&cache).await;
    cache.close().await;
    drop(cache);
    for every in [1 << 20, 50_000, 5000] {
        for file in std::fs::read_dir(dir.path()).unwrap() {
            let path = file.unwrap().path();
            let mut bytes = std::fs::read(&path).unwrap();
            bytes.iter_mut().skip(every / 2).step_by(every).for_each(|b| *b ^= 0x55);
            std::fs::write(&path, bytes).unwrap();
        }
        let cache = with_folder(dir.path(), 32 << 20).await;
        stored.check(&cache).await;
        cache.close().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_smaller_than_the_blocks_is_used_in_turn() {
    let dir = tempfile::tempdir().unwrap();
    let cache = with_folder(dir.path(), DiskCache::BYTES_MIN).await;
    let mut blocks = Vec::new();
    let mut bytes = 0;
    while bytes < 2 * DiskCache::BYTES_MIN as u64 {
        let block = Stored::new(hard_set(5, 1500, 400)).await;
        bytes += block.meta.bytes();
        blocks.push(block);
    }
    for _ in 0..2 {
        for block in &blocks {
            cache.clear();
            block.check(&cache).await;
        }
    }
    let size = |f: std::io::Result<std::fs::DirEntry>| f.unwrap().metadata().unwrap().len();
    let used: u64 = std::fs::read_dir(dir.path()).unwrap().map(size).sum();
    assert!(used <= DiskCache::BYTES_MIN as u64, "{used}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_that_want_the_same_ask_once() {
    let stored = Stored::new(hard_set(6, 500, 100)).await;
    let alone = stored.check(&BlockCache::new(MEMORY)).await;
    let wait = ThrottleConfig { wait_get_per_call: Duration::from_millis(20), ..ThrottleConfig::default() };
    let slow: Arc<dyn ObjectStore> = Arc::new(ThrottledStore::new(stored.store.clone(), wait));
    let cache = BlockCache::new(MEMORY);
    let before = stored.gets();
    let stats = ReadStats::default();
    let all = join_all((0..10).map(|_| read(&slow, &stored.meta, &cache, &[], &stats))).await;
    let want = plain(&stored.series.select(&[], i64::MIN, i64::MAX));
    assert!(all.into_iter().all(|found| found == want));
    let together = stored.gets() - before;
    assert!(together < 2 * alone, "{together} requests of ten readers, {alone} of one");
    assert!(cache.snapshot().joined_requests > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disk_tier_counts_against_the_memory_limit() {
    const LIMIT: usize = 2 << 20;
    let dir = tempfile::tempdir().unwrap();
    let cache = BlockCache::open(LIMIT, dir.path(), 10 << 30).await;
    Stored::new(hard_set(7, 2000, 300)).await.check(&cache).await;
    cache.close().await;
    let used = cache.snapshot();
    assert!(used.disk_written_bytes > 0 && used.memory_bytes as usize + 5 * (256 << 10) <= LIMIT, "{used:?}");
    let on_disk: u64 =
        std::fs::read_dir(dir.path()).unwrap().map(|f| f.unwrap().metadata().unwrap().len()).sum();
    assert!(on_disk <= DiskCache::BYTES_MIN as u64, "the index of {on_disk} bytes would not fit");
}

//! A selection that is read in parts, without a cache.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::future::join_all;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use sextant_model::Matcher;
use sextant_storage::{
    BlockCache, BlockMeta, ObjectStore, ReadMemory, ReadOrder, ReadScheduler, ReadStats, ReadStatsSnapshot,
    upload_block,
};
use sextant_storage_metrics::{BlockOptions, BlockReader, BlockSelect, merge_series_sets, write_block};

use crate::support::{Series, hard_set, memory, plain, tenant};

const FIRST_MS: i64 = 1_700_000_000_000;

pub struct Limited {
    pub limit: usize,
    pub used: AtomicUsize,
}

impl ReadMemory for Limited {
    fn try_grow(&self, bytes: usize) -> bool {
        self.used
            .try_update(Relaxed, Relaxed, |used| Some(used + bytes).filter(|all| *all <= self.limit))
            .is_ok()
    }
    fn shrink(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Relaxed);
    }
    fn read_ahead(&self) -> usize {
        (self.limit / 2).saturating_sub(self.used.load(Relaxed))
    }
}

struct Stored {
    series: Series,
    store: Arc<dyn ObjectStore>,
    meta: Arc<BlockMeta>,
}

impl Stored {
    async fn new(series: Series) -> Self {
        let (store, files) = (memory(), write_block(&series, BlockOptions::default()).unwrap().unwrap());
        upload_block(&store, &tenant(), &files).await.unwrap();
        Self { series, store, meta: Arc::new(files.meta) }
    }

    async fn open(&self, stats: &ReadStats) -> BlockReader {
        let (store, meta) = (self.store.clone(), self.meta.clone());
        BlockReader::open(store, &tenant(), meta, &[], BlockCache::new(0), stats).await.unwrap()
    }

    /// Reads in three concurrent partitions, `size` series at a time, and checks the result.
    async fn read(&self, select: &BlockSelect, size: usize, limit: usize) -> ReadStatsSnapshot {
        let (stats, memory) = (ReadStats::default(), Arc::new(Limited { limit, used: 0.into() }));
        let found =
            self.open(&stats).await.selection(select.clone(), &stats).await.unwrap().within(memory.clone());
        let starts: Vec<usize> = (0..found.len()).step_by(size).collect();
        let found = Arc::new(found);
        let (planned, ahead) = (found.clone(), Arc::new(Limited { limit, used: 0.into() }));
        let plan =
            ReadScheduler::new(ahead.clone()).plan(starts.len(), ReadOrder::Lanes(3), move |step, out| {
                planned.ranges(step * size..((step + 1) * size).min(planned.len()), false, out);
            });
        let partition = async |starts: &[usize]| {
            let mut sets = Vec::new();
            for &start in starts {
                let read = found.read(start..(start + size).min(found.len()), &stats);
                sets.push((0, plan.step(start / size).run(read).await.unwrap()));
                tokio::task::yield_now().await;
            }
            sets
        };
        let sets = join_all(starts.chunks(starts.len().div_ceil(3)).map(partition)).await;
        let want = self.series.select(&select.matchers, select.start, select.end);
        assert!(plain(&merge_series_sets(sets.into_iter().flatten().collect())) == plain(&want));
        assert!(memory.used.load(Relaxed) <= 3 * (256 << 10), "only the ends of the objects are still held");
        assert_eq!(ahead.used.load(Relaxed), 0);
        drop((found, plan));
        assert_eq!(memory.used.load(Relaxed), 0);
        stats.snapshot()
    }
}

#[tokio::test]
async fn each_page_is_fetched_and_decoded_once() {
    for (count, samples) in [(30, 100), (500, 1000)] {
        let block = Stored::new(hard_set(7, count, samples)).await;
        let all = BlockSelect::new(vec![], i64::MIN, i64::MAX);
        let some =
            BlockSelect::new(vec![Matcher::equal("job", "job1")], FIRST_MS + 300_000, FIRST_MS + 900_000);
        for select in [all, some] {
            let whole = block.read(&select, usize::MAX / 2, usize::MAX).await;
            let parts = block.read(&select, 3, usize::MAX).await;
            assert_eq!(parts.pages_decoded, whole.pages_decoded);
            assert!(
                parts.bytes_fetched <= block.meta.bytes() * 11 / 10,
                "{parts:?} of {}",
                block.meta.bytes()
            );
            assert!(parts.requests <= 12 + block.meta.bytes() / (256 << 10), "{parts:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn round_trips_follow_the_budget_and_not_the_size() {
    for (count, samples, limit, expected) in
        [(500, 1000, usize::MAX, 2..=2), (500, 2000, usize::MAX, 2..=2), (500, 2000, 2 << 20, 3..=40)]
    {
        let mut block = Stored::new(hard_set(7, count, samples)).await;
        let wait = ThrottleConfig { wait_get_per_call: Duration::from_secs(1), ..ThrottleConfig::default() };
        block.store = Arc::new(ThrottledStore::new(block.store, wait));
        let started = tokio::time::Instant::now();
        block.read(&BlockSelect::new(vec![], i64::MIN, i64::MAX), 3, limit).await;
        let rounds = started.elapsed().as_secs();
        assert!(expected.contains(&rounds), "{rounds} for {} bytes within {limit}", block.meta.bytes());
    }
}

#[tokio::test]
async fn what_does_not_fit_is_read_again() {
    let block = Stored::new(hard_set(8, 200, 300)).await;
    let select = BlockSelect::new(vec![], FIRST_MS + 100_000, i64::MAX);
    let enough = block.read(&select, 20, usize::MAX).await;
    assert!(block.read(&select, 20, 0).await.pages_decoded > enough.pages_decoded);
    block.read(&select, 20, 300 << 10).await;
}

#[tokio::test]
async fn labels_come_from_the_index_when_the_range_cuts_the_block() {
    let block = Stored::new(hard_set(9, 9000, 8)).await;
    let stats = ReadStats::default();
    let reader = block.open(&stats).await;
    for matchers in [vec![], vec![Matcher::equal("job", "job2")]] {
        let select = BlockSelect::new(matchers, FIRST_MS + 40_000, FIRST_MS + 50_000);
        let series = reader.series(&select, &ReadStats::default()).await.unwrap();
        for label in ["pod", "i", "__name__"] {
            let mut want: Vec<&str> = series.iter().filter_map(|labels| labels.get(label)).collect();
            want.sort_unstable();
            want.dedup();
            assert_eq!(reader.label_values(label, &select, &stats).await.unwrap(), want);
            for limit in [0, 5, 1500] {
                let first = reader.first_label_values(label, &select, limit, &stats).await.unwrap();
                assert_eq!(first, want[..limit.min(want.len())]);
            }
        }
    }
    let read = stats.snapshot();
    assert_eq!((read.series, read.pages_decoded), (0, 0));
}

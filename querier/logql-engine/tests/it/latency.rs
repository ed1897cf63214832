//! Log queries over a slow object store, in virtual time.

use std::{sync::Arc, time::Duration};

use object_store::throttle::{ThrottleConfig, ThrottledStore};
use sextant_logql::parse_log_expr;
use sextant_logql_engine::{Direction, LinesOptions, LogView};
use sextant_logql_eval::QueryMemory;
use sextant_model::{Labels, TenantId};
use sextant_storage::BlockCache;
use tokio::time::Instant;

use crate::{
    answers::Answers,
    memory::{Line, source},
};

const LATENCY: Duration = Duration::from_millis(20);
const LINES: i64 = 6400;

/// Searches 64 uncached blocks, newest first. Returns the timestamps found, the requests, and the time in round trips.
async fn search(limit: usize, memory: QueryMemory) -> (Vec<i64>, u64, u64) {
    let labels = Labels::from_pairs([("app", "a")]).unwrap();
    let line = |i: i64| {
        let text = format!("user=u{}x took {i}ms", i % 10);
        (labels.clone(), i * 1_000_000, text, Vec::new())
    };
    let lines: Vec<Line> = (0..LINES).map(line).collect();
    let mut source = source(&Vec::from_iter(lines.chunks(100)), &[], false).await;
    let wait = ThrottleConfig { wait_get_per_call: LATENCY, ..ThrottleConfig::default() };
    source.store = Arc::new(ThrottledStore::new(source.store, wait));
    // A cache would get such small blocks whole when they are opened.
    source.cache = BlockCache::new(0);
    let view = LogView::open(&source, &[TenantId::anonymous()]).await.unwrap();
    let view = view.with_memory(Arc::new(memory.charge()));
    let direction = Direction::Backward;
    let options =
        LinesOptions { start_ns: 0, end_ns: i64::MAX, limit, direction, interval_ns: 0, categorize: false };
    let started = Instant::now();
    let found = view.lines(&parse_log_expr(r#"{app="a"} |= "user=u3x""#).unwrap(), &options).await.unwrap();
    let times = found.streams.iter().flat_map(|(_, lines)| lines).map(|line| line.timestamp_ns / 1_000_000);
    (
        times.collect(),
        view.stats.storage().requests,
        (started.elapsed().as_millis() / LATENCY.as_millis()) as u64,
    )
}

fn newest(count: usize) -> Vec<i64> {
    (0..LINES).rev().filter(|i| i % 10 == 3).take(count).collect()
}

#[tokio::test(start_paused = true)]
async fn a_search_overlaps_its_requests() {
    let (found, requests, round_trips) = search(1000, QueryMemory::default()).await;
    assert_eq!(found, newest(1000));
    assert!(round_trips * 6 < requests, "{requests} requests in {round_trips} round trips");
}

#[tokio::test(start_paused = true)]
async fn reading_ahead_stops_soon_after_the_limit() {
    let requests = async |limit| {
        let (found, requests, _) = search(limit, QueryMemory::default()).await;
        assert_eq!(found, newest(limit));
        requests
    };
    let (of_one, of_all) = (requests(1).await, requests(1000).await);
    // Each block has ten of the lines.
    for (limit, blocks_max) in [(10, 1), (11, 3), (25, 7), (200, 28)] {
        let more = requests(limit).await - of_one;
        assert!(more * 63 <= (blocks_max - 1) * (of_all - of_one), "{limit}: {more} of {}", of_all - of_one);
    }
}

#[tokio::test(start_paused = true)]
async fn reading_ahead_yields_to_a_small_memory_limit() {
    let memory = QueryMemory::new(2 << 20);
    assert_eq!(search(1000, memory.clone()).await.0, newest(1000));
    assert_eq!(memory.used(), 0);
}

//! A short range of a long block, or a few of many series, are decoded without their neighbours.

use std::sync::Arc;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::{Labels, MatchOp, Matcher, SeriesBuf, stale_nan};
use sextant_storage::{BlockCache, ReadStats, upload_block};
use sextant_storage_metrics::{BlockOptions, BlockSelect, write_block};

use crate::support::{Row, Series, hard_set, memory, open_block, plain, tenant};

const START: i64 = 1_700_000_000_000;
const HOUR: i64 = 3_600_000;
const MINUTES: i64 = 30 * 24 * 60;

/// A month of minutes: five kinds of values, at each of six kinds of times.
fn month(rng: &mut StdRng) -> Series {
    let scrapes = Vec::from_iter((0..MINUTES).map(|n| START + n * 60_000 + rng.random_range(0..9)));
    let mut rows = Vec::new();
    for number in 0..30 {
        let all = scrapes.iter().copied();
        let (key, t): (_, Vec<i64>) = match number / 5 {
            0 => (Some(0), all.collect()),
            1 => (Some(0), all.skip(9_000).take(20_000).collect()),
            2 => (Some(0), all.filter(|_| rng.random_bool(0.7)).collect()),
            // The position of a time is far from where a steady rate would put it.
            3 => (
                Some(1),
                all.enumerate().filter(|(n, _)| *n > 25_000 || n % 900 == 0).map(|(_, t)| t).collect(),
            ),
            4 => (None, all.map(|t| t + rng.random_range(0..59_000)).collect()),
            _ => (None, all.skip(number * 1000).take(3).collect()),
        };
        let mut sum = 0.0;
        let value = |position: usize| {
            sum += f64::from(rng.random_range(0..1000));
            match number % 5 {
                0 => sum,
                1 if position % 5000 == 4096 => stale_nan(),
                1 if position % 7000 == 8 => std::mem::take(&mut sum) / 100.0,
                1 => sum / 100.0,
                2 => sum * 1e6 + f64::from(rng.random::<u32>()),
                3 => f64::from(rng.random_range(0..500)),
                _ => rng.random(),
            }
        };
        let buf = SeriesBuf { v: (0..t.len()).map(value).collect(), t, ..SeriesBuf::default() };
        let labels = Labels::from_pairs([("__name__", "long"), ("i", &number.to_string())]).unwrap();
        rows.push(Row { labels, key, buf, exemplars: Vec::new(), metadata: None });
    }
    Series { rows, families: Vec::new() }.sorted()
}

/// Compares each selection with the naive one, in a new cache and in a used one. Returns the pages and the memory of each in the new.
async fn costs(series: &Series, selects: &[BlockSelect]) -> Vec<(u64, u64)> {
    let (store, options) = (memory(), BlockOptions { page_bytes: 8 << 10, ..BlockOptions::default() });
    let files = write_block(series, options).unwrap().unwrap();
    upload_block(&store, &tenant(), &files).await.unwrap();
    let (meta, used, mut costs) = (Arc::new(files.meta), BlockCache::new(256 << 20), Vec::new());
    for select in selects {
        let expected = plain(&series.select(&select.matchers, select.start, select.end));
        let (new, stats) = (BlockCache::new(256 << 20), ReadStats::default());
        for (cache, stats) in [(&new, &stats), (&used, &ReadStats::default())] {
            let reader = open_block(store.clone(), meta.clone(), cache.clone()).await.unwrap();
            let found = plain(&reader.select(select, stats).await.unwrap());
            assert!(found == expected, "{:?} {}..{}", select.matchers, select.start, select.end);
        }
        costs.push((stats.snapshot().pages_decoded, new.snapshot().memory_bytes));
    }
    costs
}

#[tokio::test]
async fn an_hour_of_a_month_is_exact_and_decodes_little() {
    let rng = &mut StdRng::seed_from_u64(1);
    let series = month(rng);
    let mut ranges = vec![(i64::MIN, i64::MAX), (START + 700 * HOUR, START + 701 * HOUR)];
    for _ in 0..40 {
        // Some begin or end beside a stored sum, a window's end, or the block's.
        let minute = [rng.random_range(0..MINUTES), 4096 * rng.random_range(0..11), 1024 * 7, MINUTES];
        let at = START + (minute[rng.random_range(0..4)] + rng.random_range(-2..3)) * 60_000;
        let length = [0, 60_000, HOUR, 30 * HOUR, 200 * HOUR][rng.random_range(0..5)];
        ranges.push(if rng.random() { (at, at + length) } else { (at - length, at) });
    }
    let selects =
        Vec::from_iter(ranges.into_iter().map(|(start, end)| BlockSelect::new(Vec::new(), start, end)));
    let [(all_pages, all_bytes), (pages, bytes), ..] = costs(&series, &selects).await[..] else { panic!() };
    // The positions of a series with gaps are decoded whole, but the times of the five irregular series are not.
    let irregular = 5 * 8 * MINUTES as u64;
    assert!(
        pages < all_pages / 4 && bytes + irregular < all_bytes,
        "{pages} of {all_pages}, {bytes} of {all_bytes}"
    );
}

#[tokio::test]
async fn a_few_of_many_series_are_exact_and_take_little_memory() {
    let select = |name: &str, pattern: &str| {
        BlockSelect::new(vec![Matcher::new(name, MatchOp::Regex, pattern).unwrap()], i64::MIN, i64::MAX)
    };
    let mut selects =
        vec![select("pod", "pod-7"), select("pod", "pod-1.."), select("i", "0|19999|8191|8192")];
    selects.extend([
        select("rare3", ".+"),
        select("pod", "pod-7"),
        select("i", ".+"),
        select("pod", "pod-8"),
    ]);
    let [(_, few), .., (_, all), _] = costs(&hard_set(5, 20_000, 4), &selects).await[..] else { panic!() };
    assert!(few < all / 2, "{few} of {all}");
}

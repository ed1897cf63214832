//! A querier in another process reads the same samples from a head as one in the ingester's process.

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use sextant_model::{Histogram, Labels, NO_START, STALE_NAN_BITS, SeriesSet, TenantId};
use sextant_proto::SelectLimits;
use sextant_shard::{
    BatchHeader, SERIES_DELTA, SelectRequest, ShardClient, ShardError, ShardId, WriteBatchBuilder,
};

use crate::support::{Outside, Setup, sockets, start_all};

const SHARD: ShardId = ShardId(0);
const SERIES: i64 = 24;
const SCRAPES: i64 = 200;
const STEP: i64 = 1000;

/// Adds a scrape of series with late samples, gaps, stale markers, histograms, changing start timestamps and deltas.
fn add_scrape(builder: &mut WriteBatchBuilder, series: &[u32], scrape: i64, random: &mut StdRng) {
    for (index, &series) in (0..).zip(series) {
        let (mut t, mut value) = (scrape * STEP, (scrape * index + random.random_range(0..5)) as f64 / 10.0);
        let start = [NO_START, 1, 1 + scrape / 130][index as usize % 3];
        let is_rare = random.random_ratio(1, 15);
        match index {
            1 if is_rare => t -= random.random_range(0..100) * STEP,
            2 | 3 if is_rare => continue,
            4 | 5 if is_rare => value = f64::from_bits(STALE_NAN_BITS),
            6 => value = random.random(),
            7 | 8 if is_rare || index == 8 => {
                let mut encoded = Vec::new();
                Histogram { sum: value, ..Histogram::default() }.encode(&mut encoded);
                builder.histogram(series, t, start, &encoded);
                continue;
            }
            _ => {}
        }
        builder.sample(series, t, value, start);
    }
}

fn text(set: &SeriesSet) -> Vec<String> {
    let series = |i: usize| {
        let (t, v) = set.floats(i);
        let start = |k: usize| set.starts(i).get(k).copied().unwrap_or(NO_START);
        let floats = Vec::from_iter((0..t.len()).map(|k| (t[k], v[k].to_bits(), start(k))));
        format!("{} {floats:?} {:?}", set.labels[i], set.histograms(i))
    };
    (0..set.len()).map(series).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_find_equals_a_local_select() {
    let (dir, (sockets, peers)) = (tempfile::tempdir().unwrap(), sockets(1).await);
    let setup = Setup::new(dir.path(), &peers);
    let (mut nodes, outside) = (start_all(&setup, dir.path(), sockets).await, Outside::start(&peers));
    outside.ready().await;
    let (mut random, mut builder) = (StdRng::seed_from_u64(1), WriteBatchBuilder::default());
    for first in (0..SCRAPES).step_by(10) {
        let series = Vec::from_iter((0..SERIES).map(|index| {
            let labels = Labels::from_pairs([("__name__", "m"), ("i", &index.to_string())]).unwrap();
            builder.new_series(labels.as_bytes(), if index >= 20 { SERIES_DELTA } else { 0 })
        }));
        (first..first + 10).for_each(|scrape| add_scrape(&mut builder, &series, scrape, &mut random));
        let (write_id, now_ms) = (first as u128 + 1, sextant_model::clock::now_ms());
        let header =
            BatchHeader { tenant: "t", write_id, epoch: 0, max_series: 0, ooo_window_ms: -1, now_ms };
        outside.shards.append(SHARD, builder.finish(&header)).await.unwrap();
    }
    for round in 0..30 {
        let mut edge = || random.random_range(0..SCRAPES / 2) * STEP + random.random_range(-1..=1);
        let (start, end) = if round == 0 { (i64::MIN, i64::MAX) } else { (edge(), SCRAPES * STEP - edge()) };
        let request = |samples_max| SelectRequest {
            tenant: TenantId::new("t").unwrap().unrestricted(),
            matchers: Vec::new(),
            start,
            end,
            after: 0,
            limits: SelectLimits { samples_max, ..SelectLimits::default() },
        };
        let local = nodes[0].ingester.select(SHARD, request(usize::MAX)).await.unwrap();
        assert!(local.len() >= 20);
        let found = outside.shards.find(SHARD, request(local.sample_count())).await.unwrap();
        assert_eq!(found.len(), 1);
        let remote = found[0].read(0..found[0].labels().len()).await.unwrap();
        assert_eq!(text(&remote), text(&local), "{start}..={end}");
        let limited = outside.shards.find(SHARD, request(local.sample_count() - 1)).await;
        assert!(matches!(limited, Err(ShardError::Limit(_))));
    }
    nodes.remove(0).stop().await;
}

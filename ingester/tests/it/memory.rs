//! The bytes that two hours of a typical target take in the head.

use futures::FutureExt as _;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use sextant_ingester::head::{Applied, Command, Head};
use sextant_model::{Histogram, Labels, NO_START, Span};
use sextant_proto::SelectLimits;
use sextant_shard::{BatchHeader, SelectRequest, WriteBatchBuilder};

use crate::support::{ALL, tenant};

const SERIES: usize = 200;
const SCRAPES: usize = 480;
const BUCKETS: usize = 41;

/// Scrapes a target every 15 s. `sample` adds a sample of the series with an index and a ref. Returns the head, and its
/// growth per series after each scrape.
fn scrape(mut sample: impl FnMut(&mut WriteBatchBuilder, usize, u32, i64)) -> (Head, Vec<usize>) {
    let (head, mut builder, mut memory) = (Head::new(), WriteBatchBuilder::default(), Vec::new());
    for scrape in 0..SCRAPES {
        let t = 1_700_000_000_000 + (scrape * 15_000 + scrape * scrape % 6) as i64;
        for index in 0..SERIES {
            let labels =
                || Labels::from_pairs([("i", &*index.to_string()), ("instance", "a"), ("job", "j")]).unwrap();
            let series = if scrape == 0 { builder.new_series(labels().as_bytes(), 0) } else { index as u32 };
            sample(&mut builder, index, series, t);
        }
        let (write_id, epoch) = (scrape as u128 + 1, head.epoch());
        let header =
            BatchHeader { tenant: "a", write_id, epoch, max_series: 0, ooo_window_ms: -1, now_ms: 0 };
        let applied = head.apply(scrape as u64 + 1, &Command::Write(&builder.finish(&header)).encode());
        assert!(matches!(applied, Applied::Written(Ok(_))), "{applied:?}");
        memory.push(head.active().memory());
    }
    (head, memory.iter().map(|bytes| (bytes - memory[0]) / SERIES).collect())
}

#[test]
fn floats_take_less_than_two_bytes_and_most_are_sent_as_they_are_stored() {
    let (mut random, mut totals) = (StdRng::seed_from_u64(1), [1e7; SERIES]);
    let (head, growth) = scrape(|builder, index, series, t| {
        let rate = 1 << (index % 12);
        totals[index] += f64::from(rate + random.random_range(0..rate / 4 + 2));
        let value = match index % 7 {
            0 => 1.0,
            1 => f64::from(random.random_range(475_000..525_000)) / 10_000.0,
            _ => totals[index],
        };
        builder.sample(series, t, value, if index % 2 == 0 { NO_START } else { 5 });
    });
    // Plain rows alone would take 8 bytes for each of the first 71 samples.
    let (first_peak, last) = (*growth[..72].iter().max().unwrap(), growth[SCRAPES - 1]);
    assert!(first_peak < 360 && last < SCRAPES * 3 / 2, "{first_peak} and {last} bytes per series");

    let (start, end, limits) = (ALL.0, ALL.1, SelectLimits::default());
    let request = SelectRequest { tenant: tenant("a"), matchers: vec![], start, end, after: 0, limits };
    let set = head.find(&request).unwrap()[0].read_chunks(0..SERIES).now_or_never().unwrap().unwrap();
    assert_eq!(set.sample_count(), SERIES * SCRAPES);
    assert!(set.compressed_count() > SERIES * SCRAPES * 9 / 10, "{}", set.compressed_count());
}

#[test]
fn a_histogram_takes_a_fraction_of_its_encoding() {
    let mut random = StdRng::seed_from_u64(1);
    let first = Histogram {
        schema: 3,
        integer: true,
        zero_threshold: 1e-128,
        sum: 500_000.0,
        positive_spans: vec![Span { offset: -30, length: BUCKETS as u32 }],
        positive_buckets: (0..BUCKETS).map(|i| (i * (BUCKETS - i)) as f64).collect(),
        ..Histogram::default()
    };
    let (mut histograms, mut encoded) = (vec![first; SERIES], Vec::new());
    let (_, growth) = scrape(|builder, index, series, t| {
        let histogram = &mut histograms[index];
        for _ in 0..random.random_range(1..=8) {
            let bucket: usize = (0..4).map(|_| random.random_range(0..=BUCKETS / 4)).sum();
            histogram.positive_buckets[bucket] += 1.0;
            histogram.sum += (bucket + 1) as f64 * 0.07;
        }
        histogram.count = histogram.positive_buckets.iter().sum();
        encoded.clear();
        histogram.encode(&mut encoded);
        builder.histogram(series, t, NO_START, &encoded);
    });
    let each = growth[SCRAPES - 1] / SCRAPES;
    assert!(each * 3 < encoded.len(), "{each} bytes of {}", encoded.len());
}

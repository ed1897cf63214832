//! Failovers under hard conditions, and what deduplication costs.

use sextant_kv::{KvError, testing::connect};
use sextant_model::{Labels, Sample, TenantId};
use sextant_proto::{SeriesWrite, WriteRequest, WriteSink};

use super::Pair;
use crate::send::{NOW_MS, Series, v2};

const ROUNDS: i64 = 20;
const INTERVAL: i64 = 15;

fn up(site: &str, replica: &str, port: usize) -> Labels {
    let instance = format!("localhost:{port}");
    let pairs = [
        ("__name__", "up"),
        ("__replica__", replica),
        ("cluster", "c"),
        ("instance", &instance),
        ("site", site),
    ];
    Labels::from_pairs(pairs).unwrap()
}

fn at(labels: &Labels, second: i64) -> Series {
    Series::new(&Vec::from_iter(labels.iter()), NOW_MS + 1000 * second, 1.0)
}

impl Pair {
    fn stored_rounds(&self, interval: i64) -> Vec<i64> {
        let samples = self.fake.lock().of(r#"up{cluster="c", instance="localhost:0", site="eu"}"#).samples;
        samples.iter().map(|sample| (sample.0 - NOW_MS) / 1000 / interval).collect()
    }

    fn is_ambiguous(&self) -> bool {
        (self.metrics(0) + &self.metrics(1)).contains("ha_ambiguous_samples_total{")
    }

    /// Replica `a` stops halfway, and `b` arrives `lag` rounds late.
    async fn fail_over(&self, lag: i64) {
        for round in 0..ROUNDS + lag {
            self.advance(round * INTERVAL).await;
            if round < ROUNDS / 2 {
                self.send(0, &[at(&up("eu", "a", 0), round * INTERVAL)]).await;
            }
            if round >= lag {
                let request = v2(&[at(&up("eu", "b", 0), (round - lag) * INTERVAL + 1)]);
                assert!(self.distributors[1].0.send(&request).await.status < 300);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_holder_of_one_scrape_is_replaced_by_the_next_scrape_after_the_timeout() {
    for interval in [30, 60, 300] {
        let pair = Pair::new("");
        for (second, replica, status) in [(0, "a", 204), (1, "b", 202), (interval + 1, "b", 204)] {
            pair.advance(second).await;
            assert_eq!(pair.send(0, &[at(&up("eu", replica, 0), second)]).await.status, status);
        }
        pair.advance(2 * interval).await;
        assert_eq!(pair.stored_rounds(interval), [0, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_target_for_which_the_store_has_no_room_fails_over_like_others() {
    for lag in [0, 5] {
        let pair = Pair::new("");
        let store = connect(&pair.machine).0;
        for part in 0..10 {
            let filled = store.update(|_, transaction| {
                // It is an election that is never forgotten, with an unknown field of 4 MiB.
                let mut value = Vec::new();
                prost::encoding::int64::encode(4, &i64::MAX, &mut value);
                prost::encoding::bytes::encode(99, &vec![0_u8; 4 << 20], &mut value);
                transaction.put(format!("/ha/other/{part}"), value);
                Ok::<_, KvError>(())
            });
            filled.await.unwrap();
        }
        pair.fail_over(lag).await;
        store.sync().await.unwrap();
        assert_eq!(store.view().scan("/ha//targets/").count(), 0);
        assert_eq!((pair.stored_rounds(INTERVAL), pair.is_ambiguous()), ((0..ROUNDS).collect(), false));
    }
}

#[tokio::test(start_paused = true)]
async fn a_gap_is_filled_once_the_series_can_be_read() {
    let pair = Pair::new("");
    pair.fake.lock().fails_reads = true;
    pair.fail_over(5).await;
    assert_eq!(pair.stored_rounds(INTERVAL).last(), Some(&(ROUNDS - 1)));
    pair.fake.lock().fails_reads = false;
    pair.advance(900).await;
    pair.advance(901).await;
    assert_eq!(pair.stored_rounds(INTERVAL), Vec::from_iter(0..ROUNDS));
}

#[tokio::test(start_paused = true)]
async fn decoded_and_relabelled_series_have_no_gap_either() {
    let pair = Pair::new(
        "metric_relabel_configs: [{source_labels: [site], target_label: site, replacement: '${1}u'}]",
    );
    for round in 0..ROUNDS {
        pair.advance(round * INTERVAL).await;
        for (offset, replica) in [(0, "a"), (1, "b")].into_iter().skip(usize::from(round >= ROUNDS / 2)) {
            let samples = vec![Sample { t: NOW_MS + 1000 * (round * INTERVAL + offset), v: 1.0, start: 0 }];
            let series = vec![SeriesWrite { labels: up("e", replica, 0), samples, ..SeriesWrite::default() }];
            let request = WriteRequest { series, ..WriteRequest::default() };
            pair.distributors[0]
                .0
                .distributor
                .write(&TenantId::anonymous().unrestricted(), request)
                .await
                .unwrap();
        }
    }
    assert_eq!((pair.stored_rounds(INTERVAL), pair.fake.series().len()), ((0..ROUNDS).collect(), 1));
}

#[tokio::test(start_paused = true)]
async fn a_site_that_is_dropped_for_a_replica_of_the_same_name_is_reported() {
    for failing in ["eu", "us", "neither"] {
        let pair = Pair::new("");
        for round in 0..2 * ROUNDS {
            pair.advance(round * INTERVAL).await;
            for (site, replica) in [("eu", "p-0"), ("us", "p-0"), ("eu", "p-1"), ("us", "p-1")] {
                if round < ROUNDS / 2 || (site, replica) != (failing, "p-0") {
                    pair.send(0, &[at(&up(site, replica, 0), round * INTERVAL)]).await;
                }
            }
        }
        assert_eq!(pair.is_ambiguous(), failing != "neither", "{failing}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_brief_series_that_only_the_standby_sees_is_not_reported() {
    let pair = Pair::new("");
    for round in 0..ROUNDS {
        pair.advance(round * INTERVAL).await;
        for replica in ["a", "b"] {
            let of_pod =
                |pod: &str| at(&up("eu", replica, 0).to_builder().set("pod", pod).build(), round * INTERVAL);
            pair.send(0, &["x", "y", &format!("{replica}{round}")].map(of_pod)).await;
        }
    }
    assert!(!pair.is_ambiguous());
}

#[tokio::test(start_paused = true)]
async fn a_standby_that_scrapes_just_in_between_fills_a_missed_scrape() {
    let pair = Pair::new("");
    for second in (0..10 * ROUNDS).step_by(5).filter(|second| *second != 100) {
        pair.advance(second).await;
        pair.send(0, &[at(&up("eu", if second % 10 == 0 { "a" } else { "b" }, 0), second)]).await;
    }
    assert_eq!(pair.stored_rounds(10), Vec::from_iter(0..ROUNDS));
}

#[tokio::test(start_paused = true)]
async fn a_round_of_scrapes_writes_each_lease_once() {
    const TARGETS: usize = 200;
    let (pair, mut before) = (Pair::new(""), 0);
    for round in 0..5 {
        before = pair.machine.revision();
        for (via, replica) in ["a", "b"].into_iter().enumerate() {
            let second = round * INTERVAL + 7 * via as i64;
            pair.advance(second).await;
            pair.send(via, &Vec::from_iter((0..TARGETS).map(|port| at(&up("eu", replica, port), second))))
                .await;
            pair.advance(second).await;
            pair.advance(second).await;
        }
    }
    assert_eq!(pair.machine.revision() - before, TARGETS as u64 + 1);
    let bytes = pair.machine.bytes() / TARGETS as u64;
    assert!(bytes <= 240, "{bytes}");
}

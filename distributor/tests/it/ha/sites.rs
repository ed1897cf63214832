//! Generated sites that share `cluster` values. Whatever a site scrapes must be stored once per scrape.

use std::{collections::BTreeSet, sync::atomic::Ordering::SeqCst};

use prost::Message;
use sextant_kv::{KvError, testing::connect};
use sextant_model::Labels;
use xxhash_rust::xxh3::xxh3_64;

use super::{Pair, sample};
use crate::send::Series;

const SITES: [&str; 3] = ["eu", "us", "ap"];
const INTERVAL: i64 = 15;
/// Each site loses a replica after this many rounds, and the test ends after as many more.
const PHASE: i64 = 20;
/// The rounds of a phase in which samples may be missing.
const SETTLING: i64 = 10;

/// The series of a site: its own, and those of one way to share a `cluster`.
fn scraped(site: &str, way: u8) -> [Vec<Labels>; 2] {
    let series = |name: &str, cluster: &str, host: &str, count: usize| {
        Vec::from_iter((0..count).map(|port| {
            let instance = format!("{host}:{port}");
            Labels::from_pairs([
                ("__name__", name),
                ("cluster", cluster),
                ("instance", &instance),
                ("site", site),
            ])
            .unwrap()
        }))
    };
    let shared = match way {
        0 => series("exported", "search", site, 2),
        1 => series("up", "search", site, 2),
        2 => series("up", "search", site, 20),
        3 => series("same_address", "search", "localhost", 2),
        4 => series("about_a_pair", "eu", site, 2),
        _ => series("ordinary", site, site, 2),
    };
    [series("up", site, site, 20), shared]
}

impl Pair {
    async fn scrape(&self, via: usize, replica: &str, series: &[Labels], second: i64) {
        let request = Vec::from_iter(series.iter().map(|labels| {
            let labels = labels.to_builder().set("__replica__", replica).build();
            Series::new(&Vec::from_iter(labels.iter()), second, 0.0)
        }));
        assert!(self.send(via, &request).await.status < 300);
    }

    /// The round of each stored sample.
    fn rounds(&self, labels: &Labels, interval: i64) -> Vec<i64> {
        let stored = self.fake.lock().stored.get(&("anonymous".to_owned(), labels.clone())).cloned();
        stored.iter().flat_map(|stored| &stored.samples).map(|sample| sample.0 / interval).collect()
    }
}

#[tokio::test]
async fn every_scrape_is_stored_once() {
    for (way, seed) in (0..6).flat_map(|way| (0..8).map(move |seed| (way, seed))) {
        let pair = Pair::new("");
        let scraped = SITES.map(|site| scraped(site, way));
        for round in 0..2 * PHASE {
            let mut steps = Vec::from_iter(0..12_usize);
            steps.sort_by_key(|step| xxh3_64(&[seed, way, *step as u8]));
            for (second, step) in (round * INTERVAL..).zip(steps) {
                let (site, replica, part) = (step / 4, step / 2 % 2, step % 2);
                if round >= PHASE && replica == usize::from(seed >> site & 1) {
                    continue;
                }
                // Ordinary pairs may all have the same replica names.
                let name = format!("{}-{replica}", if way == 5 { "p" } else { SITES[site] });
                pair.clock.store(second, SeqCst);
                pair.scrape((site + replica) % 2, &name, &scraped[site][part], second).await;
            }
        }
        let is_settled = |round: &i64| round % PHASE >= SETTLING;
        for labels in scraped.concat().concat() {
            let rounds = pair.rounds(&labels, INTERVAL);
            assert!(
                rounds.iter().copied().filter(is_settled).eq((0..2 * PHASE).filter(is_settled)),
                "way {way}, seed {seed}, {labels}: {rounds:?}"
            );
            assert!(
                rounds.windows(2).filter(|two| two[0] == two[1]).count() <= 2,
                "way {way}, seed {seed}, {labels}: {rounds:?}"
            );
        }
    }
}

/// Each way to share a `cluster`, with each scrape interval above the default failover timeout.
fn slow_cases() -> impl Iterator<Item = (u8, i64)> {
    (0..4).flat_map(|way| [60, 120].map(|interval| (way, interval)))
}

/// For each shared series, the seconds of its stored samples after the elections have settled.
async fn scrape_slowly(limits: &str, way: u8, interval: i64, seed: u8) -> Vec<Vec<i64>> {
    let pair = Pair::new(limits);
    let mut scraped = SITES.map(|site| scraped(site, way));
    scraped.iter_mut().for_each(|[own, _]| own.truncate(1));
    for second in 0..PHASE * interval {
        pair.clock.store(second, SeqCst);
        for step in 0..6_usize {
            let name = format!("{}-{}", SITES[step / 2], step % 2);
            let offset = i64::from(xxh3_64(&[seed, way, step as u8]) as u16);
            for (series, interval) in scraped[step / 2].iter().zip([INTERVAL, interval]) {
                if (second + offset) % interval == 0 {
                    pair.scrape(step % 2, &name, series, second).await;
                }
            }
        }
    }
    let settled = |labels| {
        Vec::from_iter(pair.rounds(labels, 1).into_iter().filter(|second| *second >= SETTLING * interval))
    };
    scraped.iter().flat_map(|[_, shared]| shared).map(settled).collect()
}

#[tokio::test]
async fn slow_targets_are_stored_once_with_a_longer_failover_timeout() {
    for (way, interval) in slow_cases() {
        let limits = format!("ha_tracker_failover_timeout: {}s", interval + INTERVAL);
        for seconds in scrape_slowly(&limits, way, interval, 4).await {
            let rounds = seconds.iter().map(|second| second / interval);
            assert!(rounds.eq(SETTLING..PHASE), "way {way}, every {interval} s: {seconds:?}");
        }
    }
}

/// Each scrape should be stored once. Today the replicas take turns, and only a gap in a graph is ruled out.
#[tokio::test]
async fn known_fault_slow_scrapes_are_doubled_or_dropped_by_default() {
    const LOOKBACK: i64 = 300;
    let mut copies = BTreeSet::new();
    for (way, interval) in slow_cases() {
        for seed in 0..4 {
            for seconds in scrape_slowly("", way, interval, seed).await {
                for round in SETTLING..PHASE {
                    copies.insert(seconds.iter().filter(|second| *second / interval == round).count());
                }
                let seconds = [vec![SETTLING * interval], seconds, vec![PHASE * interval]].concat();
                let has_gap = seconds.windows(2).any(|two| two[1] - two[0] >= LOOKBACK);
                assert!(!has_gap, "way {way}, seed {seed}, every {interval} s: {seconds:?}");
            }
        }
    }
    assert_eq!(
        Vec::from_iter(copies),
        [0, 1, 2],
        "if it is only 1, the fault is fixed: update docs/reference/writes.md"
    );
}

#[tokio::test]
async fn the_backlog_of_a_site_that_was_cut_off_is_stored() {
    let (outage, mut lossy) = (PHASE..PHASE + 32 * 60 / INTERVAL, Vec::new());
    for (way, cut) in (0..5).flat_map(|way| [&["eu"][..], &["us"], &SITES].map(|cut| (way, cut))) {
        let (pair, scraped) = (Pair::new(""), SITES.map(|site| scraped(site, way).concat()));
        for round in 0..=outage.end {
            pair.clock.store(round * INTERVAL, SeqCst);
            for (site, series) in SITES.iter().zip(&scraped) {
                let first = match cut.contains(site) {
                    true if outage.contains(&round) => continue,
                    true if round == outage.end => outage.start,
                    _ => round,
                };
                for (sent, replica) in (first..=round).flat_map(|sent| [(sent, 0), (sent, 1)]) {
                    let second = sent * INTERVAL + replica as i64;
                    pair.scrape(replica, &format!("{site}-{replica}"), series, second).await;
                }
            }
        }
        let is_complete = |labels: &Labels| {
            pair.rounds(labels, INTERVAL)
                .into_iter()
                .filter(|round| outage.contains(round))
                .eq(outage.clone())
        };
        lossy.extend((!scraped.iter().flatten().all(is_complete)).then_some((way, cut)));
    }
    assert!(lossy.is_empty(), "{lossy:?}");
}

#[tokio::test]
async fn a_second_replica_label_does_not_make_a_standby_another_pair() {
    let pair = Pair::new("");
    for round in 0..PHASE {
        pair.clock.store(round * INTERVAL, SeqCst);
        for (site, replica) in SITES.into_iter().flat_map(|site| [(site, "p-0"), (site, "p-1")]) {
            let labels = [("__name__", "m"), ("cluster", site), ("prometheus_replica", replica)];
            pair.scrape(0, replica, &[Labels::from_pairs(labels).unwrap()], round).await;
        }
    }
    assert_eq!(pair.fake.series().len(), SITES.len());
}

/// What a distributor of 0.3.0 keeps when it renews an election.
#[derive(Message)]
struct OldRecord {
    #[prost(string, tag = "1")]
    replica: String,
    #[prost(int64, tag = "2")]
    elected_ms: i64,
    #[prost(int64, tag = "3")]
    seen_ms: i64,
    #[prost(int64, tag = "4")]
    forget_ms: i64,
}

#[tokio::test]
async fn a_rolling_upgrade_stores_no_standby() {
    let (pair, [series, _]) = (Pair::new(""), scraped("eu", 0));
    let (store, key) = (connect(&pair.machine).0, "/ha/anonymous/eu");
    pair.scrape(0, "p-0", &series, 0).await;
    for round in 1..PHASE {
        store.sync().await.unwrap();
        let renewed = store.update(|table, transaction| {
            transaction.put(key, OldRecord::decode(&table.get(key).unwrap()[..]).unwrap().encode_to_vec());
            Ok::<_, KvError>(())
        });
        renewed.await.unwrap();
        let second = round * INTERVAL;
        pair.clock.store(second, SeqCst);
        pair.send(0, &[sample("us", "p-1", second)]).await;
        pair.scrape(0, "p-0", &series[..1], second).await;
        pair.scrape(0, "p-1", &series, second + 1).await;
        pair.scrape(0, "p-0", &series[1..], second + 2).await;
    }
    assert_eq!(pair.rounds(&series[1], INTERVAL), Vec::from_iter(0..PHASE));
}

#[tokio::test]
async fn one_request_may_hold_thousands_of_pairs() {
    const PAIRS: usize = 2000;
    let pair = Pair::new("");
    let request = (0..2 * PAIRS).map(|replica| sample(&(replica / 2).to_string(), &replica.to_string(), 0));
    assert_eq!(pair.send(0, &Vec::from_iter(request)).await.status, 202);
    assert_eq!(pair.fake.series().len(), PAIRS);
}

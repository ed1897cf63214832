//! A replica label is obeyed without any setting, and servers that are no pair are all kept.

use sextant_model::STALE_NAN_BITS;
use sextant_proto::FormatVersion;

use super::Pair;
use crate::send::{NOW_MS, Series};

const ROUNDS: i64 = 6;

/// Each server, given as `label=value label=value`, scrapes one target. Returns the series with their numbers of values.
async fn scrape(pair: &Pair, servers: &[&str], rounds: std::ops::Range<i64>) -> Vec<(String, usize)> {
    for round in rounds {
        pair.advance(15 * round).await;
        for (at, server) in servers.iter().enumerate() {
            let mut labels = vec![("__name__", "up"), ("instance", "i")];
            labels.extend(server.split(' ').filter_map(|label| label.split_once('=')));
            let series = Series::new(&labels, NOW_MS + 15_000 * round + at as i64, 1.0);
            let answer = pair.send(at % 2, &[series]).await;
            assert!(answer.status < 300, "{server}: {answer:?}");
        }
    }
    for (bench, _) in &pair.distributors {
        bench.distributor.fill_ha_gaps().await;
    }
    let counted = pair.fake.stored().into_iter().map(|((_, series), stored)| {
        (series, stored.samples.iter().filter(|sample| sample.1 != STALE_NAN_BITS).count())
    });
    counted.collect()
}

fn start(format: FormatVersion, limits: &str) -> Pair {
    let pair = Pair::new("");
    pair.set_limits(limits);
    pair.fake.lock().format = format;
    pair
}

#[tokio::test(start_paused = true)]
async fn a_pair_is_stored_once_under_either_label() {
    for (servers, series) in [
        (["cluster=c __replica__=a", "cluster=c __replica__=b"], r#"up{cluster="c", instance="i"}"#),
        (
            ["cluster=c prometheus_replica=a", "cluster=c prometheus_replica=b"],
            r#"up{cluster="c", instance="i"}"#,
        ),
        (["__replica__=a", "__replica__=b"], r#"up{instance="i"}"#),
        (["__replica__=a prometheus_replica=a", "__replica__=b prometheus_replica=b"], r#"up{instance="i"}"#),
        (
            ["prometheus=p prometheus_replica=p-0", "prometheus=p prometheus_replica=p-1"],
            r#"up{instance="i", prometheus="p"}"#,
        ),
        (
            ["prometheus_replica=p-shard-2-0", "prometheus_replica=p-shard-2-1"],
            r#"up{instance="i", prometheus_shard="2"}"#,
        ),
    ] {
        let stored = scrape(&start(FormatVersion::V5, ""), &servers, 0..ROUNDS).await;
        assert_eq!(stored, [(series.to_owned(), ROUNDS as usize)]);
    }
}

#[tokio::test(start_paused = true)]
async fn servers_that_are_no_pair_are_both_kept() {
    for servers in [
        &["cluster=c prometheus=p prometheus_replica=a", "cluster=c prometheus=q prometheus_replica=b"][..],
        &["prometheus=p prometheus_replica=a", "prometheus_replica=b"],
        &["prometheus=p prometheus_replica=p-0", "prometheus=p prometheus_replica=p-shard-1-0"],
        &["cluster=c __replica__=a", "__replica__=b"],
        &["rack=x __replica__=a", "rack=y __replica__=b"],
        &["rack=x __replica__=a", "rack=y __replica__=a"],
        &["rack=x __replica__=a", "__replica__=b"],
        &["region=eu __replica__=a", "region=eu __replica__=b", "region=us __replica__=b"],
        &["rack=x __replica__=a", "rack=y __replica__=b", "rack=x __replica__=b"],
        &["rack=x __replica__=a", "rack=x __replica__=b", "rack=y __replica__=b"],
        &["rack=x __replica__=a", "rack=x __replica__=b", "__replica__=b"],
        &["__replica__=a", "__replica__=b", "rack=x __replica__=b"],
    ] {
        let stored = scrape(&start(FormatVersion::V5, ""), servers, 0..ROUNDS).await;
        let counts = Vec::from_iter(stored.iter().map(|(_, count)| *count));
        assert_eq!(counts, [ROUNDS as usize; 2], "{servers:?}: {stored:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn servers_are_told_apart_by_a_label_that_an_exporter_overrides() {
    for (servers, series) in [
        (["rack=x __replica__=a", "rack=y __replica__=b"], 2),
        (["rack=x __replica__=a", "__replica__=b"], 2),
        (["rack=x __replica__=a", "rack=x __replica__=b"], 1),
    ] {
        let pair = start(FormatVersion::V5, "");
        for (via, replica) in ["a", "b"].into_iter().enumerate() {
            let labels = [("__name__", "m"), ("__replica__", replica), ("rack", "exported")];
            assert!(pair.send(via, &[Series::new(&labels, NOW_MS, 1.0)]).await.status < 300);
        }
        let mut stored = scrape(&pair, &servers, 0..ROUNDS).await;
        stored.retain(|(series, _)| series.starts_with("up{"));
        let counts = Vec::from_iter(stored.iter().map(|(_, count)| *count));
        assert_eq!(counts, vec![ROUNDS as usize; series], "{servers:?}: {stored:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_target_whose_labels_change_does_not_split_its_pair() {
    for (before, after) in [("x", "y"), ("y", "x")] {
        let pair = start(FormatVersion::V5, "");
        let servers = |pod: &str| ["a", "b"].map(|replica| format!("pod={pod} __replica__={replica}"));
        for (via, replica) in ["a", "b"].into_iter().enumerate() {
            let labels = [("__name__", "m"), ("__replica__", replica)];
            assert!(pair.send(via, &[Series::new(&labels, NOW_MS, 1.0)]).await.status < 300);
        }
        let (before, after) = (servers(before), servers(after));
        scrape(&pair, &before.each_ref().map(String::as_str), 0..ROUNDS).await;
        let mut stored = scrape(&pair, &after.each_ref().map(String::as_str), ROUNDS..2 * ROUNDS).await;
        stored.retain(|(series, _)| series.starts_with("up{"));
        let counts = Vec::from_iter(stored.iter().map(|(_, count)| *count));
        assert_eq!(counts, [ROUNDS as usize; 2], "{stored:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_default_begins_with_format_5_and_a_stated_setting_wins() {
    let [plain, operators] = [
        ["cluster=c __replica__=a", "cluster=c __replica__=b"],
        ["prometheus_replica=a", "prometheus_replica=b"],
    ];
    // The numbers of series that are written before and after the upgrade.
    for (limits, servers, before, after) in [
        ("", plain, 2, 1),
        ("", operators, 2, 1),
        ("accept_ha_samples: true", plain, 1, 1),
        ("accept_ha_samples: true", operators, 2, 1),
        ("accept_ha_samples: false", plain, 2, 2),
        ("ha_replica_label: replica", operators, 2, 2),
        ("ha_cluster_label: pair", plain, 2, 2),
    ] {
        let pair = start(FormatVersion::V4, limits);
        assert_eq!(scrape(&pair, &servers, 0..ROUNDS).await.len(), before, "{limits}");
        pair.fake.lock().format = FormatVersion::V5;
        let stored = scrape(&pair, &servers, ROUNDS..2 * ROUNDS).await;
        let samples: usize = stored.iter().map(|(_, count)| count).sum();
        assert_eq!(samples, (before + after) * ROUNDS as usize, "{limits}: {stored:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_replicas_of_a_stated_pair_may_differ_in_a_second_label() {
    for (servers, by_default, if_stated) in [
        (["cluster=c __replica__=a zone=x", "cluster=c __replica__=b zone=y"], 2, 1),
        (["cluster=c __replica__=a dc=x", "cluster=c __replica__=b dc=y"], 2, 1),
        (["cluster=c __replica__=a zone=x", "cluster=c __replica__=b"], 2, 1),
        (["cluster=c __replica__=a prometheus=p", "cluster=c __replica__=b prometheus=q"], 2, 2),
        (["cluster=c prometheus_replica=a zone=x", "cluster=c prometheus_replica=b zone=y"], 2, 2),
        (["__replica__=a zone=x", "__replica__=b zone=y"], 2, 2),
    ] {
        for (limits, series) in [("", by_default), ("accept_ha_samples: true", if_stated)] {
            let stored = scrape(&start(FormatVersion::V5, limits), &servers, 0..ROUNDS).await;
            let counts = Vec::from_iter(stored.iter().map(|(_, count)| *count));
            assert_eq!(counts, vec![ROUNDS as usize; series], "{limits} {servers:?}: {stored:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_series_that_loses_its_replica_label_ends_where_its_successor_begins() {
    let plain = ["cluster=c __replica__=a", "cluster=c __replica__=b"];
    for (limits, servers, ended) in [
        ("", plain, 2),
        ("accept_ha_samples: true", ["prometheus_replica=a", "prometheus_replica=b"], 2),
        ("accept_ha_samples: true", plain, 0),
        ("accept_ha_samples: false", plain, 0),
        ("drop_labels: [__replica__]", plain, 0),
    ] {
        let pair = start(FormatVersion::V4, limits);
        pair.distributors.iter().for_each(|(bench, _)| bench.distributor.follow_upgrade());
        scrape(&pair, &servers, 0..ROUNDS).await;
        pair.fake.lock().format = FormatVersion::V5;
        scrape(&pair, &servers, ROUNDS..2 * ROUNDS).await;
        let mut markers = Vec::new();
        for (_, stored) in pair.fake.stored() {
            markers.extend(stored.samples.iter().filter(|one| one.1 == STALE_NAN_BITS).map(|one| one.0));
        }
        markers.sort_unstable();
        assert_eq!(markers, Vec::from_iter((0..ended).map(|at| NOW_MS + 15_000 * ROUNDS + at)), "{limits}");
    }
}

#[tokio::test(start_paused = true)]
async fn sites_that_differ_in_two_labels_each_fail_over_alone() {
    let pair = start(FormatVersion::V5, "");
    let sites = ["rack=x row=1", "rack=y row=1", "rack=y row=2"];
    let servers = sites.map(|site| ["a", "b"].map(|replica| format!("{site} __replica__={replica}")));
    let servers = Vec::from_iter(servers.iter().flatten().map(String::as_str));
    scrape(&pair, &servers, 0..ROUNDS).await;
    // The last site's first replica has stopped, and the others send again after a minute.
    let left = [&servers[..4], &servers[5..]].concat();
    let stored = scrape(&pair, &left, ROUNDS + 3..2 * ROUNDS + 3).await;
    assert_eq!(
        Vec::from_iter(stored.iter().map(|(_, count)| *count)),
        [2 * ROUNDS as usize; 3],
        "{stored:?}"
    );
}

//! What the clusters of a tenant share, and what they do not.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use prost::Message;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_links::{Exchange, Link, LinkTable, Trace};

#[test]
fn lookups_wait_as_a_scan_of_all_agents_says() {
    for seed in 0..8 {
        let (rng, table, start) = (&mut StdRng::seed_from_u64(seed), LinkTable::new(1 << 20), Instant::now());
        let clusters = &[None, Some("eu"), Some("us"), Some("")][seed as usize % 2..];
        let mut published = HashMap::new();
        for step in 0..1000_u32 {
            // The first agent stays, and the others come and go.
            let agent = if step % 10 == 0 { 0 } else { step / 100 + rng.random_range(1..10) };
            let lag_ms = if agent == 0 {
                Some(0)
            } else {
                rng.random_bool(0.9).then(|| rng.random_range(0..90) * 100)
            };
            let (cluster, now_ms) = (clusters[agent as usize % clusters.len()], 10_000 + step * 100);
            let own_ms = lag_ms.map(|lag_ms| now_ms - lag_ms);
            published.insert(agent, (cluster, own_ms));
            let slowest_ms =
                published.values().filter_map(|(_, ms)| *ms).filter(|ms| now_ms - ms < 8_000).min();
            let wait_ms = 500
                + own_ms.zip(slowest_ms).map_or(0, |(own, slowest): (u32, u32)| own.saturating_sub(slowest));

            let (lookups, waited_ms) = (vec![1, 2], vec![wait_ms - 1, wait_ms + 50]);
            let cluster = cluster.map(str::to_owned);
            let exchange =
                Exchange { lookups, waited_ms, agent: agent.into(), lag_ms, cluster, calls: Vec::new() };
            let now = start + Duration::from_millis(now_ms.into());
            assert_eq!(table.apply("a", &exchange, now).deferred, [1], "seed {seed}, step {step}");
            let lags =
                published.values().filter_map(|(_, ms)| Some(now_ms - (*ms)?)).filter(|ms| *ms < 8_000);
            assert_eq!(table.lag(now).as_millis() as u32 / 100 * 100, lags.max().unwrap_or(0));
        }
    }
}

#[test]
fn a_flood_evicts_only_the_links_of_its_cluster() {
    let (rng, table, now) = (&mut StdRng::seed_from_u64(0), LinkTable::new(256 << 10), Instant::now());
    let mut quiet = Vec::new();
    for _ in 0..20_000 {
        let call = Link { key: rng.random(), trace: Trace { id_low: rng.random(), ..Trace::default() } };
        let (tenant, cluster) = match rng.random_range(0..100) {
            0 => {
                quiet.push(call);
                ("a", rng.random_range(1..10))
            }
            1..50 => ("a", 0),
            // More clusters give a tenant no more room.
            _ => ("b", rng.random_range(0..1000)),
        };
        let exchange =
            Exchange { calls: vec![call], cluster: Some(cluster.to_string()), ..Exchange::default() };
        table.apply(tenant, &exchange, now);
    }
    let lookups = Exchange { lookups: quiet.iter().map(|call| call.key).collect(), ..Exchange::default() };
    assert_eq!(table.apply("a", &lookups, now).links, quiet);
    assert!(table.evicted() > 17_000);
}

#[test]
fn the_cluster_of_an_agent_is_optional() {
    let without = Exchange { lag_ms: Some(2), ..Exchange::default() };
    assert_eq!(Exchange::parse(b"\x28\x02"), Ok(without.clone()));
    for (body, cluster) in [(&b"\x28\x02\x32\x00"[..], ""), (b"\x28\x02\x32\x02eu", "eu")] {
        let exchange = Exchange { cluster: Some(cluster.to_owned()), ..without.clone() };
        assert_eq!(exchange.encode_to_vec(), body);
        assert_eq!(Exchange::parse(body), Ok(exchange));
    }
    assert!(Exchange::parse(b"\x32\x01\xff").unwrap_err().contains("UTF-8"));
}

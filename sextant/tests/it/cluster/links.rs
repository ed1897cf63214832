//! Trace links between agents with and without a cluster name, through two distributors.

use prost::Message;
use sextant_links::{Exchange, Found, Link, PATH, Trace};

use super::Cluster;
use crate::ledger::{eventually, metric};

const INGESTERS: [&str; 3] = ["ingester-0", "ingester-1", "ingester-2"];
const HOPS: u64 = 20;

fn post(cluster: &Cluster, distributor: &str, body: Vec<u8>) -> Result<Found, String> {
    let process = cluster.get(distributor);
    let response = process.client.post(format!("{}{PATH}", process.url)).body(body).send().unwrap();
    match response.status().is_success() {
        true => Ok(Found::decode(response.bytes().unwrap()).unwrap()),
        false => Err(response.text().unwrap()),
    }
}

/// Publishes a chain of calls, runs `between`, and expects that each call leads to `root`.
fn link(cluster: &mut Cluster, root: u64, between: impl FnOnce(&mut Cluster)) -> Result<(), String> {
    let call =
        |key| Link { key, trace: Trace { id_high: key - 1, is_provisional: true, ..Trace::default() } };
    let lookups = Vec::from_iter(root + 1..=root + HOPS);
    let calls = lookups.iter().copied().map(call).collect();
    post(
        cluster,
        "distributor-0",
        Exchange { calls, lag_ms: Some(100), cluster: Some("eu".to_owned()), ..Exchange::default() }
            .encode_to_vec(),
    )?;
    between(cluster);
    let found = post(
        cluster,
        "distributor-1",
        Exchange { lookups, agent: 1, ..Exchange::default() }.encode_to_vec(),
    )?;
    let roots = Vec::from_iter(found.links.iter().map(|link| link.trace.id_high));
    (roots == [root; HOPS as usize]).then_some(()).ok_or(format!("{roots:?}"))
}

#[test]
fn links_outlive_an_ingester() {
    let (mut cluster, mut root) = (Cluster::new(3, &[]), 0);
    cluster.start_all_but(&["compactor", "querier-0", "querier-1"]);
    let holder = eventually("the copies of an agent's progress", || {
        root += 2 * HOPS;
        link(&mut cluster, root, |_| {})?;
        let has_lag = |name: &&str| metric(cluster.get(name), "sextant_links_lag_seconds") > 0.0;
        let holders = Vec::from_iter(INGESTERS.into_iter().filter(has_lag));
        if holders.len() == 2 { Ok(holders[0]) } else { Err(format!("{holders:?}")) }
    });
    // Links are soft state with deadlines, so a stalled machine gets another attempt.
    eventually("a whole trace across a failure", || {
        root += 2 * HOPS;
        let mut is_killed = false;
        let linked = link(&mut cluster, root, |cluster| {
            cluster.kill(holder);
            is_killed = true;
        });
        if linked.is_err() && is_killed {
            cluster.start(holder);
            cluster.wait_ready(holder);
        }
        linked
    });
}

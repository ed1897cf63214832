//! The shards report who writes, and the layout follows that.

use std::{collections::BTreeSet, num::NonZeroU32};

use futures::future::join_all;
use sextant_model::TenantId;
use sextant_shard::{ShardClient, ShardId};
use sextant_storage::ActivityFeed;
use sextant_testkit::{eventually_async, until_async};

use crate::support::{Node, Outside, Setup, batch, sockets, start_all};

const SHARDS: u32 = 6;

#[tokio::test(flavor = "multi_thread")]
async fn the_feed_names_the_writers_through_a_failover_and_a_running_cluster_narrows() {
    let (dir, (sockets, peers)) = (tempfile::tempdir().unwrap(), sockets(3).await);
    let setup = Setup { shards: SHARDS, ..Setup::new(dir.path(), &peers) };
    let (mut nodes, outside) = (start_all(&setup, dir.path(), sockets).await, Outside::start(&peers));
    outside.ready().await;
    nodes.iter().for_each(|node| node.node.set_tenant_shards(NonZeroU32::MIN));

    let (mut feed, mut unreported, mut exact) = (ActivityFeed::default(), BTreeSet::new(), 0);
    assert_eq!(feed.poll(&outside.shards).await, None);
    for round in 1..=30u32 {
        if round == 10 {
            nodes.remove(0).kill().await;
        }
        let mut written = BTreeSet::new();
        for i in (0..5).filter(|i| round >> i & 1 == 1) {
            let (tenant, shards) = (format!("t{i}"), &outside.shards);
            let rows = batch(&tenant, (round * 10 + i).into(), round.into(), 0..1);
            let shard = ShardId((round + i) % SHARDS);
            eventually_async(async move || {
                shards.append(shard, rows.clone()).await.map_err(|e| e.to_string())
            })
            .await;
            written.insert((TenantId::new(&tenant).unwrap(), "metrics".to_owned()));
        }
        unreported.extend(written.clone());
        if let Some(active) = feed.poll(&outside.shards).await.filter(|_| feed.silent().is_empty()) {
            assert!(active.is_superset(&written) && active.is_subset(&unreported), "{round}: {active:?}");
            exact += u32::from(active == written);
            unreported = written;
        }
    }
    assert!(exact >= 20, "{exact}");

    let widths = || {
        let periods = outside.shards.routes_of(&TenantId::anonymous()).to_periods();
        Vec::from_iter(periods.iter().map(|(_, shards)| shards.len()))
    };
    until_async("tenants are narrow", || widths() == [2, 1]).await;
    while feed.poll(&outside.shards).await.is_none() {}
    join_all(nodes.into_iter().map(Node::kill)).await;
    // An outage is no reason to look at every tenant.
    assert_eq!(feed.poll(&outside.shards).await, Some(BTreeSet::new()));
    assert_eq!(feed.silent().len(), SHARDS as usize);
}

//! One ingester commits a manifest's flushes for all, and is not needed for them.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use object_store::{
    memory::InMemory,
    throttle::{ThrottleConfig, ThrottledStore},
};
use sextant_model::TenantId;
use sextant_shard::{ShardClient, ShardId};
use sextant_testkit::eventually_async;

use crate::support::{Node, Outside, Setup, batch, sockets, start_all};

const SHARDS: u32 = 6;
const TENANTS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

/// Writes and flushes a sample of each tenant in each shard. Returns whether the blocks of two leaders share a version.
async fn round(setup: &Setup, outside: &Outside, nodes: &[Node], round: i64) -> bool {
    let write = |shard, (i, tenant): (i64, &str)| {
        let rows = batch(tenant, (round * 100 + i) as u128, round, 0..1);
        eventually_async(async move || {
            outside.shards.append(ShardId(shard), rows.clone()).await.map_err(|e| e.to_string())
        })
    };
    join_all((0..SHARDS).flat_map(|shard| (0i64..).zip(TENANTS).map(move |tenant| write(shard, tenant))))
        .await;
    let flush = |shard| {
        eventually_async(async move || {
            let leads =
                |node: &Node| node.ingester.group(ShardId(shard)).is_some_and(|group| group.is_leader());
            let leader = nodes.iter().position(leads).ok_or("no leader")?;
            nodes[leader]
                .ingester
                .flush_shard(ShardId(shard))
                .await
                .map(|()| leader)
                .map_err(|e| e.to_string())
        })
    };
    let leaders = join_all((0..SHARDS).map(flush)).await;
    let mut is_shared = false;
    for tenant in TENANTS {
        let manifest = setup.manifests().refresh(&TenantId::new(tenant).unwrap()).await.unwrap();
        let mut found = Vec::from_iter(manifest.blocks.iter().map(|b| (b.min_t, b.log[0].shard, b.samples)));
        found.sort_unstable();
        assert_eq!(
            found,
            Vec::from_iter((1..=round).flat_map(|t| (0..SHARDS).map(move |shard| (t, shard, 1))))
        );
        let new = manifest
            .blocks
            .iter()
            .filter(|b| b.min_t == round)
            .map(|b| (b.seq, leaders[b.log[0].shard as usize]));
        is_shared |= new.clone().any(|a| new.clone().any(|b| a.0 == b.0 && a.1 != b.1));
    }
    is_shared
}

#[tokio::test(flavor = "multi_thread")]
async fn flushes_share_versions_and_outlive_their_committer() {
    let (dir, (sockets, peers)) = (tempfile::tempdir().unwrap(), sockets(3).await);
    let slow = ThrottleConfig { wait_put_per_call: Duration::from_millis(200), ..Default::default() };
    let store = Arc::new(ThrottledStore::new(InMemory::new(), slow));
    let setup = Setup { shards: SHARDS, store: Some(store), ..Setup::new(dir.path(), &peers) };
    let (mut nodes, outside) = (start_all(&setup, dir.path(), sockets).await, Outside::start(&peers));
    outside.ready().await;
    let mut rounds = 1..50;
    while !round(&setup, &outside, &nodes, rounds.next().expect("no version has flushes of two leaders"))
        .await
    {}
    nodes.remove(0).kill().await;
    for number in rounds.take(2) {
        round(&setup, &outside, &nodes, number).await;
    }
    join_all(nodes.into_iter().map(Node::kill)).await;
}

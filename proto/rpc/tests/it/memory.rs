//! Requests and responses stay within an ingester's memory pools.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use sextant_rpc::{RemoteOptions, RemoteShards};
use sextant_runtime::memory::{MemoryPool, MemoryUse};
use sextant_shard::{
    LogBatchBuilder, LogBatchHeader, LogPart, LogSelect, ShardClient as _, ShardError, ShardId,
};

use crate::nodes::*;

const SHARD: ShardId = ShardId(0);
const MIB: usize = 1 << 20;

async fn start() -> (Cluster, RemoteShards, Arc<MemoryPool>, Arc<MemoryPool>) {
    let [ingest, query] = [MemoryUse::Ingest, MemoryUse::Query].map(|usage| MemoryPool::new(usage, 4 * MIB));
    let cluster = Cluster::with_pools(&ingest, &query).await;
    let long = Duration::from_secs(120);
    let options = RemoteOptions { attempt_timeout: long, write_timeout: long, ..RemoteOptions::new(CLUSTER) };
    let client = RemoteShards::new(&FixedPlacement::new(cluster.view(Some(1))), options);
    (cluster, client, ingest, query)
}

async fn released(pool: &MemoryPool) {
    sextant_testkit::until_async("all reservations are released", || pool.used() == 0).await;
}

#[tokio::test]
async fn large_appends_beyond_their_share_are_rejected_and_other_requests_continue() {
    let (cluster, client, ingest, _) = start().await;
    let large = Bytes::from(vec![0; 3 * MIB]);
    cluster.mood(1, Mood::Hangs);
    let (sender, body) = (client.clone(), large.clone());
    let stuck = tokio::spawn(async move { sender.append(SHARD, body).await });
    Cluster::until(&cluster.begun, 1).await;
    cluster.mood(1, Mood::Well);
    assert_eq!(ingest.used(), 3 * MIB / 2);
    let error = client.append(SHARD, large.clone()).await.unwrap_err();
    assert!(matches!(&error, ShardError::Overloaded(why) if why.contains("--memory-limit")), "{error:?}");
    assert_eq!(cluster.state.lock().appends, 1);
    client.append(SHARD, batch(1)).await.unwrap();
    assert_eq!(client.tenants(SHARD).await.unwrap().len(), 2);
    stuck.abort();
    released(&ingest).await;
    assert!(
        matches!(client.append(SHARD, large).await, Err(ShardError::Malformed(_))),
        "it reaches the shard"
    );
}

#[tokio::test]
async fn responses_larger_than_the_pool_are_streamed_or_rejected() {
    let (cluster, client, _, query) = start().await;
    let mut builder = LogBatchBuilder::default();
    builder.stream(labels(0).as_bytes());
    (0..100).for_each(|t| builder.row(t, &"x".repeat(5000), None));
    let header = LogBatchHeader { tenant: "t", write_id: 0, now_ms: 0, max_streams: 0 };
    cluster.state.lock().lines = vec![LogPart::of_piece(builder.finish(&header)).unwrap(); 20];
    cluster.state.lock().set = set_of(100, 3000);

    let select = LogSelect { text: true, ..LogSelect::new(tenant(), vec![], (0, 100)) };
    let lines = client.log_lines(SHARD, select).await.unwrap();
    assert_eq!(lines.iter().map(|part| part.batch.rows()).sum::<u32>(), 2000);
    let found = client.find(SHARD, everything()).await.unwrap();
    assert_same(&found.last().unwrap().read(0..100).await.unwrap(), &set_of(100, 3000));
    let error = client.select(SHARD, everything()).await.unwrap_err();
    assert!(matches!(&error, ShardError::Limit(why) if why.contains("--memory-limit")), "{error:?}");
    released(&query).await;
}

#[tokio::test]
async fn a_read_holds_memory_until_its_caller_leaves() {
    let (cluster, client, _, query) = start().await;
    cluster.state.lock().reads_hang = true;
    let read = tokio::spawn(async move { client.series(SHARD, everything()).await });
    Cluster::until(&cluster.begun, 1).await;
    assert!(query.used() > 0);
    read.abort();
    released(&query).await;
}

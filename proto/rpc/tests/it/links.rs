//! Small appends on a link.

use std::time::Duration;

use futures::future::try_join_all;
use sextant_rpc::{RemoteOptions, RemoteShards};
use sextant_shard::{ShardClient as _, ShardError, ShardId};

use crate::{nodes::*, proxy::Proxy};

const SHARD: ShardId = ShardId(0);

#[tokio::test]
async fn appends_share_one_request_and_keep_their_own_errors() {
    let cluster = Cluster::start().await;
    let client = cluster.client(Some(1));
    client.append(SHARD, batch(0)).await.unwrap();
    cluster.mood(1, Mood::Says(ShardError::StaleEpoch { current: 9 }));
    assert!(matches!(client.append(SHARD, batch(1)).await, Err(ShardError::StaleEpoch { current: 9 })));
    cluster.mood(1, Mood::Well);
    try_join_all((1..100).map(|id| client.append(SHARD, batch(id)))).await.unwrap();
    assert_eq!(cluster.state.lock().http_requests, 2);
    cluster.lead(Some(2));
    client.append(SHARD, batch(100)).await.unwrap();
    assert_eq!((client.metrics().redirects(), client.metrics().retries()), (1, 0));
    assert_eq!(cluster.state.lock().applied.len(), 101);
}

#[tokio::test]
async fn a_link_that_hangs_breaks_or_closes_loses_and_doubles_nothing() {
    let cluster = Cluster::start().await;
    let mut view = cluster.view(Some(1));
    let proxy = Proxy::to(view.shards[0].replicas[0].address.clone()).await;
    view.shards[0].replicas[0].address = proxy.address.clone();
    // A redirect must not bypass the proxy.
    cluster.state.lock().addresses[0] = proxy.address.clone();
    let options =
        RemoteOptions { attempt_timeout: Duration::from_millis(300), ..RemoteOptions::new(CLUSTER) };
    let client = RemoteShards::new(&FixedPlacement::new(view), options);
    client.append(SHARD, batch(0)).await.unwrap();
    for (id, breaks) in [(1, false), (2, true)] {
        let proxy = proxy.clone();
        cluster.state.lock().after_apply = Some(Box::new(move || {
            if breaks {
                proxy.cut();
            }
            true
        }));
        assert!(client.append(SHARD, batch(id)).await.unwrap().duplicate);
        Cluster::until(&cluster.dropped, id as u64).await;
    }
    cluster.state.lock().links_closed.send_replace(true);
    client.append(SHARD, batch(3)).await.unwrap();
    assert_eq!(cluster.state.lock().applied, (0..4).map(|id| (id, 1)).collect());
}

#[tokio::test]
async fn an_append_avoids_a_link_with_many_abandoned_ones() {
    let cluster = Cluster::start().await;
    let (mut options, long) = (RemoteOptions::new(CLUSTER), Duration::from_secs(120));
    (options.write_timeout, options.attempt_timeout, options.doubt_after) = (long, long, long);
    let client = RemoteShards::new(&FixedPlacement::new(cluster.view(Some(1))), options);
    client.append(SHARD, batch(0)).await.unwrap();
    cluster.mood(1, Mood::Hangs);
    tokio::select! {
        _ = try_join_all((1..=128).map(|id| client.append(SHARD, batch(id)))) => panic!("the node responded"),
        () = Cluster::until(&cluster.begun, 128) => cluster.mood(1, Mood::Well),
    }
    client.append(SHARD, batch(129)).await.unwrap();
    assert_eq!(cluster.state.lock().http_requests, 3);
}

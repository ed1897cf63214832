//! Reports the tenants that write metrics, so that their built-in rules wake.

use std::{collections::BTreeSet, time::Duration};

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use sextant_model::TenantId;
use sextant_shard::ShardClient;
use sextant_storage::ActivityFeed;
use sextant_tables::Signal;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Each item has the tenants since the one before, or is `None` if they are unknown.
pub(crate) fn metric_writers(shards: &dyn ShardClient) -> BoxStream<'_, Option<BTreeSet<TenantId>>> {
    let poll = move |mut feed: ActivityFeed| async move {
        tokio::time::sleep(POLL_INTERVAL).await;
        let writers = feed.poll(shards).await.map(|all| {
            all.into_iter()
                .filter(|(_, signal)| signal == Signal::Metrics.name())
                .map(|(tenant, _)| tenant)
                .collect()
        });
        Some((writers, feed))
    };
    stream::unfold(ActivityFeed::default(), poll).boxed()
}

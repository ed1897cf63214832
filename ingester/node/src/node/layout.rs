//! Fits the shard layout to the load and completes its changes, on the metadata leader.
//!
//! Every write of the layout is a compare-and-swap, and each attempt starts over with a new announcement. So any leader can take
//! over at any step.

use std::{collections::BTreeMap, error::Error, time::Duration};

use futures::future::try_join_all;
use sextant_cluster_client::layout;
use sextant_model::clock::now_ms;
use sextant_replication::metadata::{Command, MetadataGroup};
use sextant_rpc::{LAYOUT_LEASE, RemoteOptions, RemoteShards};
use sextant_runtime::fault;
use sextant_shard::{Layout, RowsAhead, ShardError, ShardId};
use sextant_storage::ActivityFeed;
use tokio::time::{Instant, sleep, timeout};

use super::{IngesterNode, lasting::LastingLoads};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Long enough that a tenant with any load has written since the last time.
const LOAD_INTERVAL: Duration = Duration::from_secs(10);
/// Short, because an announcement holds up writes once its start has come.
const RECORD_PATIENCE: Duration = Duration::from_secs(3);
/// Allows for clocks that run at different rates.
const LEASE_MARGIN: Duration = Duration::from_millis(250);

impl IngesterNode {
    pub(super) async fn complete_layout_changes(&self) {
        let options = RemoteOptions {
            connect: self.client.connect(),
            write_timeout: RECORD_PATIENCE,
            ..RemoteOptions::new(self.identity.cluster.0)
        };
        let (shards, mut changes) = (RemoteShards::new(&*self.discovery, options), self.discovery.watch());
        let (mut feed, mut fitted) = (ActivityFeed::default(), Instant::now());
        let mut lasting = LastingLoads::default();
        loop {
            if let Some(metadata) = self.metadata().filter(|m| m.group().is_leader()) {
                if fitted.elapsed() >= LOAD_INTERVAL {
                    fitted = Instant::now();
                    let tenant_shards = *self.tenant_shards.lock();
                    if let Err(error) = fit(&metadata, &shards, &mut feed, &mut lasting, tenant_shards).await
                    {
                        tracing::warn!(%error, "cannot fit the shards of tenants to their load");
                    }
                }
                if let Err(error) = complete(&metadata, &shards).await {
                    tracing::info!(%error, "a change of the shard layout is not complete yet");
                }
            } else {
                // An old cursor would report the loads of tenants that have long been silent.
                feed = ActivityFeed::default();
                lasting = LastingLoads::default();
            }
            let _ = timeout(CHECK_INTERVAL, changes.changed()).await;
        }
    }
}

/// Requests the change that the tenants' loads need, if any.
async fn fit(
    metadata: &MetadataGroup,
    shards: &RemoteShards,
    feed: &mut ActivityFeed,
    lasting: &mut LastingLoads,
    tenant_shards: Option<u32>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let state = metadata.state();
    let known = layout::of(&state)?;
    if !known.follows_load(tenant_shards) {
        return Ok(());
    } else if known.is_full() {
        return Err("the layout has too many changes; use `sextant shards widen`".into());
    }
    // Without all shards, loads are too low, and no change can complete.
    let Some(active) = feed.poll_loads(shards).await.filter(|_| feed.silent().is_empty()) else {
        return Ok(());
    };
    let mut loads = BTreeMap::new();
    for signal in active {
        *loads.entry(signal.tenant).or_default() += signal.load;
    }
    lasting.cap(&mut loads, known.load_within_a_third(), Instant::now());
    if let Some(next) = known.fitted(tenant_shards, &loads, now_ms()) {
        metadata.propose(&layout::replace(layout::revision(&state), &next)?).await?;
    }
    Ok(())
}

async fn complete(
    metadata: &MetadataGroup,
    shards: &RemoteShards,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let state = metadata.state();
    let (found, mut revision) = (layout::of(&state)?, layout::revision(&state));
    if !found.is_pending() {
        return Ok(());
    }
    if found != found.withdrawn() {
        revision = metadata.propose(&layout::replace(revision, &found.withdrawn())?).await?;
    }
    if state.shards.len() < found.requested_shards() as usize {
        metadata.propose(&Command::grow(found.requested_shards())).await?;
    }
    // Readers must not be sent to a shard that does not work yet.
    record(shards, &found.withdrawn()).await?;

    let announced = found.announced(now_ms());
    let revision = metadata.propose(&layout::replace(revision, &announced)?).await?;
    fault::hit("layout.announced")?;
    let ahead = record(shards, &announced).await?;
    sleep(LAYOUT_LEASE + LEASE_MARGIN).await;
    let active = announced.activated(now_ms(), &ahead).ok_or("the announcement took too long")?;
    metadata.propose(&layout::replace(revision, &active)?).await?;
    tracing::info!(status = ?active.status(), "changed the shard layout");
    Ok(())
}

/// Has every shard record the layout's version. Returns the rows that are dated after the announced start.
async fn record(shards: &RemoteShards, layout: &Layout) -> Result<Vec<RowsAhead>, ShardError> {
    let ids = (0..layout.requested_shards()).map(ShardId);
    let recorded = ids.map(|id| shards.record_layout(id, layout.version(), layout.announced_from_ms()));
    Ok(try_join_all(recorded).await?.into_iter().flat_map(|(_, ahead)| ahead).collect())
}

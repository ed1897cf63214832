//! Leaves out the shards and blocks that a partial result does without. Nothing is left out for a tenant without [`Gaps`].

use std::{sync::Arc, time::Duration};

use futures::future::{BoxFuture, Either, join_all, select};
use sextant_compile_once::compile_once;
use sextant_model::{Gap, Gaps, ScopedTenant};
use sextant_shard::{ShardClient, ShardError, ShardId};
use tokio::time::{sleep, timeout};

use crate::{BlockMeta, Manifest, Manifests, StorageError};

/// A shard that ignores a trivial request for this long is left out. An election takes less.
const PATIENCE: Duration = Duration::from_secs(5);
/// How often a shard is probed during a read, which may itself take longer than [`PATIENCE`].
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// For a partial result, probes all of a tenant's shards at once, so that the query waits only once. Returns whether any is left out.
#[compile_once]
pub async fn probe_shards(client: &dyn ShardClient, tenant: &ScopedTenant) -> bool {
    let Some(gaps) = tenant.gaps() else { return false };
    let probes =
        Vec::from_iter(client.shards_of(tenant).map(|shard| is_skipped(client, tenant, gaps, shard)));
    probes.is_empty() || join_all(probes).await.contains(&true)
}

/// The manifest version for a new view, without the blocks that a partial result lacks.
#[compile_once]
pub async fn readable_manifest(
    client: &dyn ShardClient,
    manifests: &Manifests,
    tenant: &ScopedTenant,
) -> Result<Arc<Manifest>, StorageError> {
    // A silent shard cannot say that the cached version lacks its last flushes.
    if probe_shards(client, tenant).await
        && let Ok(Err(error)) = timeout(PATIENCE, manifests.refresh(tenant)).await
        && !error.is_transient()
    {
        return Err(error);
    }
    Ok(without_gaps(tenant, manifests.load(tenant).await?))
}

/// The shards that hold a tenant's acknowledged rows. Call it after the manifest is loaded, so that the layout explains all its blocks.
#[compile_once]
pub async fn readable_shards(
    client: &dyn ShardClient,
    tenant: &ScopedTenant,
) -> Result<Vec<ShardId>, ShardError> {
    let confirm = async {
        if client.shard_count() == 0 {
            return Err(ShardError::Unavailable("no ingester has been discovered yet".to_owned()));
        }
        client.confirm_layout().await
    };
    let is_silent =
        |gaps: &Gaps| client.shard_count() > 0 && client.shards_of(tenant).all(|s| gaps.has(Gap::Shard(s.0)));
    match tenant.gaps() {
        None => confirm.await?,
        // It takes a shard to confirm the layout.
        Some(gaps) if gaps.has(Gap::UnknownShards) || is_silent(gaps) => {}
        Some(gaps) => {
            if let Err(error) = patiently(confirm).await {
                skip(gaps, Gap::UnknownShards, error)?;
            }
        }
    }
    Ok(client.shards_of(tenant).collect())
}

pub(super) fn without_gaps(tenant: &ScopedTenant, mut manifest: Arc<Manifest>) -> Arc<Manifest> {
    if let Some(gaps) = tenant.gaps().filter(|gaps| gaps.count() > 0) {
        let is_readable = |block: &BlockMeta| !gaps.has(Gap::Block(block.id.0.0));
        if !manifest.blocks.iter().all(is_readable) {
            Arc::make_mut(&mut manifest).blocks.retain(is_readable);
        }
    }
    manifest
}

/// Awaits a read of a shard. `None` if the result does without it.
pub(super) async fn tolerate<T>(
    client: &dyn ShardClient,
    tenant: &ScopedTenant,
    shard: ShardId,
    read: BoxFuture<'_, Result<T, ShardError>>,
) -> Result<Option<T>, ShardError> {
    let Some(gaps) = tenant.gaps() else { return read.await.map(Some) };
    if gaps.has(Gap::Shard(shard.0)) {
        return Ok(None);
    }
    match select(read, Box::pin(until_skipped(client, tenant, gaps, shard))).await {
        Either::Left((Err(error), _)) => skip(gaps, Gap::Shard(shard.0), error).map(|()| None),
        Either::Left((done, _)) => done.map(Some),
        Either::Right(_) => Ok(None),
    }
}

async fn until_skipped(client: &dyn ShardClient, tenant: &ScopedTenant, gaps: &Gaps, shard: ShardId) {
    sleep(PROBE_INTERVAL).await;
    while !is_skipped(client, tenant, gaps, shard).await {
        sleep(PROBE_INTERVAL).await;
    }
}

/// Probes a shard, unless it is a gap already.
async fn is_skipped(client: &dyn ShardClient, tenant: &ScopedTenant, gaps: &Gaps, shard: ShardId) -> bool {
    let gap = Gap::Shard(shard.0);
    gaps.has(gap)
        || patiently(client.stats(shard, tenant.unrestricted(), u64::MAX))
            .await
            .is_err_and(|error| skip(gaps, gap, error).is_ok())
}

async fn patiently<T>(call: impl Future<Output = Result<T, ShardError>>) -> Result<T, ShardError> {
    let silent = |_| ShardError::Unavailable(format!("no response within {PATIENCE:?}"));
    timeout(PATIENCE, call).await.map_err(silent)?
}

/// Notes a gap, or returns an error that must fail the read.
fn skip(gaps: &Gaps, gap: Gap, error: ShardError) -> Result<(), ShardError> {
    let what = match gap {
        Gap::Shard(shard) => format!("recent data of shard {shard}"),
        _ => "recent data of unknown shards".to_owned(),
    };
    match &error {
        ShardError::Unavailable(why) if gaps.add(gap, what, why.clone()) => Ok(()),
        _ => Err(error),
    }
}

//! What a tenant stores, by signal, from its manifests and its shards' counters. No block is opened.

use std::{collections::HashSet, sync::Arc};

use futures::{TryFutureExt, future::try_join_all};
use sextant_compile_once::compile_once;
use sextant_model::ScopedTenant;
use sextant_proto::SelectLimits;
use sextant_shard::{HeadUsage, LogSelect, SelectRequest, ShardClient, ShardError, ShardId, UsageRequest};
use sextant_tables::Signal;

use crate::{
    BlockMeta, HeadError, Heads, Manifest, Manifests, StorageError, readable_manifest, readable_shards,
};

/// Above this, a series that is in two heads counts twice.
const LISTED_SERIES_MAX: u64 = 1_000_000;

/// The rate of growth is that of the blocks in this time before their newest row, if they cover the shortest.
const GROWTH_WINDOW_MS: i64 = 7 * DAY_MS;
const GROWTH_WINDOW_MS_MIN: i64 = 3_600_000;
const DAY_MS: i64 = 86_400_000;

/// A tenant's rows of one signal. Each is counted either as stored or as unflushed.
#[derive(Clone, Debug)]
pub struct SignalUsage {
    pub signal: Signal,
    pub blocks: u64,
    pub stored_bytes: u64,
    pub stored_rows: u64,
    /// What a day of rows takes in blocks. `None` if there are too few.
    pub bytes_per_day: Option<u64>,
    pub unflushed: HeadUsage,
    /// Of all rows, in Unix milliseconds.
    pub oldest: Option<i64>,
    pub newest: Option<i64>,
}

/// Why a tenant's usage is unknown.
#[derive(Debug, thiserror::Error)]
pub enum UsageError {
    #[error("shard {shard}: {source}")]
    Shard { shard: u32, source: ShardError },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl SignalUsage {
    pub fn new(signal: Signal, manifest: &Manifest, unflushed: HeadUsage) -> Self {
        let blocks = || manifest.blocks.iter();
        // An id index keeps the time range of blocks that have expired or been deleted.
        let with_rows = || blocks().filter(|block| !block.is_id_index());
        Self {
            signal,
            blocks: manifest.blocks.len() as u64,
            stored_bytes: blocks().map(BlockMeta::bytes).sum(),
            stored_rows: blocks().map(|block| block.samples).sum(),
            bytes_per_day: bytes_per_day(
                &Vec::from_iter(with_rows().map(|b| (b.min_t, b.max_t, b.bytes()))),
                sextant_model::clock::now_ms(),
            ),
            oldest: with_rows().map(|block| block.min_t).chain(unflushed.min_t).min(),
            newest: with_rows().map(|block| block.max_t).chain(unflushed.max_t).max(),
            unflushed,
        }
    }

    fn has_data(&self) -> bool {
        self.blocks > 0 || self.unflushed.bytes > 0
    }

    /// The series or log streams with unflushed rows. `None` for a table.
    pub fn active_series(&self) -> Option<u64> {
        matches!(self.signal, Signal::Metrics | Signal::Logs).then_some(self.unflushed.series)
    }
}

/// Each block has its first and last time, and its bytes. One that begins before the window counts in part.
fn bytes_per_day(blocks: &[(i64, i64, u64)], now: i64) -> Option<u64> {
    // The newest rows wait in a head, unless the signal has stopped.
    let end = blocks.iter().map(|block| block.1).max()?.clamp(now - DAY_MS, now);
    let start = blocks.iter().map(|block| block.0).min()?.max(end.saturating_sub(GROWTH_WINDOW_MS));
    let within = |&(first, last, bytes): &(i64, i64, u64)| {
        let overlap = (last.min(end) as f64 - first.max(start) as f64 + 1.0).max(0.0);
        bytes as f64 * overlap / (last as f64 - first as f64 + 1.0)
    };
    let length = end.saturating_sub(start);
    (length >= GROWTH_WINDOW_MS_MIN)
        .then(|| (blocks.iter().map(within).sum::<f64>() * DAY_MS as f64 / length as f64) as u64)
}

/// The usage of each signal that the tenant has data of. `manifests` is the handle for metrics.
#[compile_once]
pub async fn tenant_usage(
    shards: &dyn ShardClient,
    manifests: &Arc<Manifests>,
    tenant: &ScopedTenant,
) -> Result<Vec<SignalUsage>, UsageError> {
    let handles: Vec<_> = Signal::all().into_iter().map(|signal| manifests.of(signal)).collect();
    if tenant.gaps().is_none() {
        let loaded = try_join_all(handles.iter().map(|handle| handle.load(tenant))).await?;
        match usage_at(shards, tenant, &loaded).await {
            Err(UsageError::Shard { source: ShardError::StaleManifest(_), .. }) => {
                try_join_all(handles.iter().map(|handle| handle.refresh(tenant))).await?;
            }
            done => return done,
        }
    }
    let each = Vec::from_iter(
        Signal::all().into_iter().zip(&handles).map(|(signal, of)| signal_usage(shards, of, tenant, signal)),
    );
    Ok(try_join_all(each).await?.into_iter().filter(SignalUsage::has_data).collect())
}

/// Takes a request for each shard and signal, but survives flushes and can be partial.
async fn signal_usage(
    shards: &dyn ShardClient,
    manifests: &Manifests,
    tenant: &ScopedTenant,
    signal: Signal,
) -> Result<SignalUsage, UsageError> {
    let base = readable_manifest(shards, manifests, tenant).await?;
    let ask = |shard, after| {
        shards.usage(shard, UsageRequest { tenant: tenant.id().clone(), covered: vec![(signal, after)] })
    };
    let of_shard = |shard: ShardId| {
        Heads::new(shards, manifests, tenant, &base).read(vec![shard], ask).map_err(
            move |error| match error {
                HeadError::Shard(source) => UsageError::Shard { shard: shard.0, source },
                HeadError::Storage(source) => source.into(),
            },
        )
    };
    let (mut manifest, mut sum) = (base.clone(), HeadUsage::default());
    for (heads, flushed) in try_join_all(shards_of(shards, tenant).await?.into_iter().map(of_shard)).await? {
        heads.iter().flatten().for_each(|head| sum.add(head));
        if let Some(flushed) = flushed {
            Arc::make_mut(&mut manifest).blocks.extend_from_slice(&flushed.blocks);
        }
    }
    // The sum stands if the heads cannot be listed as they were.
    if let Some(range) =
        sum.min_t.zip(sum.max_t).filter(|_| tenant.gaps().is_none_or(|gaps| gaps.count() == 0))
    {
        match distinct_series(shards, tenant, (signal, &base), sum.series, range).await {
            Err(UsageError::Shard { source: ShardError::StaleManifest(_), .. }) => {}
            distinct => sum.series = distinct?,
        }
    }
    Ok(SignalUsage::new(signal, &manifest, sum))
}

async fn shards_of(shards: &dyn ShardClient, tenant: &ScopedTenant) -> Result<Vec<ShardId>, UsageError> {
    readable_shards(shards, tenant).await.map_err(|source| UsageError::Shard { shard: 0, source })
}

/// `manifests` are in the order of [`Signal::all`].
async fn usage_at(
    shards: &dyn ShardClient,
    tenant: &ScopedTenant,
    manifests: &[Arc<Manifest>],
) -> Result<Vec<SignalUsage>, UsageError> {
    let of_shard = |shard: ShardId| async move {
        let covered = Signal::all().into_iter().zip(manifests.iter().map(|m| m.covered(shard))).collect();
        let found = shards.usage(shard, UsageRequest { tenant: tenant.id().clone(), covered }).await;
        found.map_err(|source| UsageError::Shard { shard: shard.0, source })
    };
    let mut unflushed = vec![HeadUsage::default(); manifests.len()];
    for heads in try_join_all(shards_of(shards, tenant).await?.into_iter().map(of_shard)).await? {
        unflushed.iter_mut().zip(&heads).for_each(|(sum, head)| sum.add(head));
    }
    for ((signal, manifest), sum) in Signal::all().into_iter().zip(manifests).zip(&mut unflushed) {
        if let Some(range) = sum.min_t.zip(sum.max_t) {
            sum.series = distinct_series(shards, tenant, (signal, &**manifest), sum.series, range).await?;
        }
    }
    let all = Signal::all().into_iter().zip(manifests).zip(unflushed);
    let all = all.map(|((signal, manifest), unflushed)| SignalUsage::new(signal, manifest, unflushed));
    Ok(all.filter(SignalUsage::has_data).collect())
}

/// The number of a tenant's unflushed series or streams, given the `sum` over its shards and their rows' time range. From a change of
/// the layout until the next flush, a series can be in two heads.
#[compile_once]
pub async fn distinct_series(
    shards: &dyn ShardClient,
    tenant: &ScopedTenant,
    (signal, manifest): (Signal, &Manifest),
    sum: u64,
    (first_ms, last_ms): (i64, i64),
) -> Result<u64, UsageError> {
    let routes = shards.routes_of(tenant);
    if routes.period(first_ms) >= routes.period(last_ms) || !(1..=LISTED_SERIES_MAX).contains(&sum) {
        return Ok(sum);
    }
    let (mut ids, start, end) = (HashSet::new(), i64::MIN, i64::MAX);
    for shard in shards.shards_of(tenant) {
        let (tenant, after) = (tenant.clone(), manifest.covered(shard));
        let failed = |source| UsageError::Shard { shard: shard.0, source };
        if signal == Signal::Logs {
            let select = LogSelect { after, ..LogSelect::new(tenant, Vec::new(), (start, end)) };
            let streams = shards.log_streams(shard, select).await.map_err(failed)?;
            ids.extend(streams.iter().map(|stream| stream.labels.series_id()));
        } else {
            let limits = SelectLimits::default();
            let request = SelectRequest { tenant, matchers: Vec::new(), start, end, after, limits };
            let series = shards.series(shard, request).await.map_err(failed)?;
            ids.extend(series.iter().map(|labels| labels.series_id()));
        }
    }
    Ok(ids.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_is_that_of_the_last_week_of_blocks() {
        let day = |n: i64| n * DAY_MS;
        assert_eq!(bytes_per_day(&[(0, 60_000, 1000)], day(1)), None);
        assert_eq!(bytes_per_day(&[(0, day(1) / 4, 1000)], day(1)), Some(4000));
        assert_eq!(bytes_per_day(&[(0, day(1), 1000)], day(10)), Some(0));
        // The old block has one of its ten days in the week.
        let week = bytes_per_day(&[(0, day(10), 1_000_000), (day(10), day(16), 600_000)], day(16)).unwrap();
        assert!(week.abs_diff(100_000) <= 1, "{week}");
    }
}

//! Retention by selector. A tombstone hides expired rows immediately, and the next rewrite or merge removes them.

use std::sync::Arc;

use arrow_array::{cast::AsArray, types::TimestampNanosecondType};
use futures::{TryStreamExt, future};
use sextant_compile_once::compile_once;
use sextant_model::{Matcher, TenantId};
use sextant_proto::LineDeletion;
use sextant_tables::{Column, Filter, Selection, Table};

use super::Compaction;
use crate::{
    BlockMeta, BlockReader, BlockSelect, Deleted, LogBlockReader, Manifest, ReadStats, Result, StorageError,
    TableBlock, Tombstone, TombstoneId,
    block::{Keep, Objects},
    manifest::TombstonePosition,
};

const BATCH_BYTES: usize = 4 << 20;

impl Manifest {
    /// Returns the manifest with a tombstone for its blocks' rows up to `end_ms` (inclusive) that match any of the selectors.
    pub fn with_expired(&self, id: TombstoneId, selectors: &[Vec<Matcher>], end_ms: i64) -> Result<Self> {
        let position =
            |(&shard, &position): (&u32, &u64)| (shard, TombstonePosition { position, pending: position });
        let (shards, selectors) = (self.covered.iter().map(position).collect(), selectors.to_vec());
        self.with_tombstone(&Tombstone { id, selectors, start: i64::MIN, end: end_ms, shards, version: 0 })
    }
}

impl Compaction {
    /// The first timestamp in a block that matches any of the selectors, or else `i64::MAX`. Tombstones are
    /// ignored, so the result never changes.
    #[compile_once]
    pub async fn oldest_match_ms(
        &self,
        tenant: &TenantId,
        meta: &BlockMeta,
        selectors: &[Vec<Matcher>],
    ) -> Result<i64> {
        let (store, cache, meta) = (self.store.clone(), self.cache.clone(), Arc::new(meta.clone()));
        if self.manifests.signal() == crate::LOGS {
            let stats = ReadStats::default();
            let block = LogBlockReader::open(store, tenant, meta, &[], cache, &stats).await?;
            return block.oldest_match_ms(selectors, &stats).await;
        }
        let Some(table) = Table::named(self.manifests.signal()) else {
            let (stats, mut oldest) = (ReadStats::default(), i64::MAX);
            let block = BlockReader::open(store, tenant, meta, &[], cache, &stats).await?;
            for selector in selectors {
                let select = BlockSelect::new(selector.clone(), i64::MIN, i64::MAX);
                oldest = oldest.min(block.time_bounds(&select, &stats).await?.0);
            }
            return Ok(oldest);
        };
        let spared = Filter::deletion(table, selectors, i64::MIN..=i64::MAX);
        let spared = spared.map_err(|e| StorageError::Invalid(e.to_string()))?;
        let matching = Filter::new(spared.columns.clone(), move |arrays| Ok(!&spared.test(arrays)?));
        let objects = Objects::new(store, tenant, table.name(), meta, cache);
        let block =
            TableBlock::open(objects, table, &[], Keep::Nowhere, Arc::default()).await?.retaining(matching);
        let batches = block.read(&[Column::Stored(table.time)], &Selection::default(), BATCH_BYTES);
        let oldest = batches.try_fold(i64::MAX, |oldest, batch| {
            let times = batch.column(0).as_primitive::<TimestampNanosecondType>().values();
            future::ok(times.iter().map(|ns| ns.div_euclid(1_000_000)).fold(oldest, i64::min))
        });
        oldest.await
    }
}

/// Deletes lines up to `end_ms` (inclusive) from streams that match any of the selectors. Does so only if a line had
/// already expired at the earlier `due_ms`, so that blocks are not rewritten for every expiring line. Returns whether
/// it added a tombstone.
#[compile_once]
pub async fn expire_lines(
    c: &Compaction,
    tenant: &TenantId,
    selectors: &[Vec<Matcher>],
    due_ms: i64,
    end_ms: i64,
) -> Result<bool> {
    let manifest = c.manifests.refresh(tenant).await?;
    if manifest.tombstones.iter().any(|t| t.selectors == selectors && t.end >= due_ms) {
        return Ok(false);
    }
    let mut is_due = false;
    for meta in manifest.blocks.iter().filter(|b| b.min_t <= due_ms) {
        is_due = is_due
            || oldest_line(c, tenant, &manifest, meta, selectors).await?.is_some_and(|ms| ms <= due_ms);
    }
    if !is_due {
        return Ok(false);
    }
    let id = TombstoneId::generate();
    c.manifests.commit(tenant, |m| m.with_expired(id, selectors, end_ms)).await?;
    Ok(true)
}

/// A lower bound for the timestamps of the undeleted lines in streams that match any of the selectors; `None` if there are
/// none. Only blocks that begin by `read_until_ms` are opened.
#[compile_once]
pub async fn oldest_line_ms(
    c: &Compaction,
    tenant: &TenantId,
    selectors: &[Vec<Matcher>],
    read_until_ms: i64,
) -> Result<Option<i64>> {
    let manifest = c.manifests.refresh(tenant).await?;
    let mut blocks: Vec<&BlockMeta> = manifest.blocks.iter().collect();
    blocks.sort_by_key(|b| b.min_t);
    let mut oldest: Option<i64> = None;
    for meta in blocks {
        if oldest.is_some_and(|ms| ms <= meta.min_t) {
            break;
        }
        let found = match meta.min_t <= read_until_ms {
            true => oldest_line(c, tenant, &manifest, meta, selectors).await?,
            false => Some(meta.min_t),
        };
        oldest = oldest.into_iter().chain(found).min();
    }
    let deleted =
        manifest.tombstones.iter().filter(|t| t.selectors == selectors).map(|t| t.end.saturating_add(1));
    Ok(oldest.map(|ms| deleted.fold(ms, i64::max)))
}

/// The start of a block's oldest matching run that is not wholly deleted.
async fn oldest_line(
    c: &Compaction,
    tenant: &TenantId,
    manifest: &Manifest,
    meta: &BlockMeta,
    selectors: &[Vec<Matcher>],
) -> Result<Option<i64>> {
    let (store, cache, tombstones) = (c.store.clone(), c.cache.clone(), manifest.tombstones_of(meta));
    let (meta, stats) = (Arc::new(meta.clone()), ReadStats::default());
    let block = match LogBlockReader::open(store, tenant, meta, &tombstones, cache, &stats).await {
        // The lines of the other blocks must still expire.
        Err(error) if error.damaged_block().is_some() => return Ok(None),
        opened => opened?,
    };
    let is_meant = |labels| !LineDeletion::of(selectors, (i64::MIN, i64::MAX), labels).is_empty();
    let streams: Vec<bool> = block.streams().iter().map(|s| is_meant(&s.labels)).collect();
    let runs = block.groups().iter().flat_map(|g| &g.runs);
    let kept = runs.filter(|r| streams[r.stream as usize] && block.deleted(r) != Deleted::All);
    Ok(kept.map(|r| r.min_ns.div_euclid(1_000_000)).min())
}

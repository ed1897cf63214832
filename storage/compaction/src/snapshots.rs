//! Maintains the [snapshots](StateSnapshot) of a table of states: one after each of the last days with rows, and one for each
//! earlier month. Each is written from the previous one and the rows between them.

use std::{collections::BTreeSet, mem, pin::pin, sync::Arc};

use arrow_array::RecordBatch;
use futures::TryStreamExt;
use sextant_compile_once::compile_once;
use sextant_model::{TenantId, clock};
use sextant_runtime::fault;
use sextant_storage::{
    BlockCache, BlockId, BlockMeta, Keep, Manifest, Objects, Result, StateSnapshot, StorageError, covered,
    upload_block,
};
use sextant_storage_table::{LatestRows, TableBlock, TableWriter, invalid, part_files};
use sextant_tables::{Column, Selection, StateKey, Table, batch_bytes, compacted, sorted_batches};
use tokio::task::spawn_blocking;

use super::{
    Compaction, CompactionOptions,
    apply::discard_if_stale,
    format::{input_cache, table_block_bytes_max},
    samples::reserve_memory,
    small::{DAY_MS, window_end},
};

const DAILY_SNAPSHOTS: usize = 7;
/// The longest window of merges.
const MONTH_MS: i64 = 32 * DAY_MS;
/// By then, heads with the default `flush_age` have flushed the rows of a day. A later flush has its snapshot written again.
const SETTLE_MS: i64 = 3 * 3_600_000;
/// The memory for finding the latest row of a key, while the map grows.
const KEY_BYTES: usize = 128;
const BATCH_BYTES: usize = 2 << 20;
/// Copies are sorted in runs of at most this size, so that one block is read at a time.
const RUN_BYTES_MAX: usize = 16 << 20;

/// Removes the snapshots that no longer match the blocks, and so may hold deleted or expired rows. Returns whether there were any.
#[compile_once]
pub async fn drop_invalid_snapshots(c: &Compaction, tenant: &TenantId, manifest: &Manifest) -> Result<bool> {
    let valid = valid_ends(manifest);
    retire(c, tenant, parts(manifest, |end_ms| !valid.contains(&end_ms))).await
}

/// Writes or removes snapshots if that is due for this manifest. Returns whether it did, in which case more may be due.
#[compile_once]
pub async fn update_snapshots(
    c: &Compaction,
    tenant: &TenantId,
    manifest: &Manifest,
    now_ms: i64,
    options: &CompactionOptions,
) -> Result<bool> {
    let Some(table) = Table::named(&manifest.signal) else { return Ok(false) };
    let Some(key) = table.spec.state_key else {
        return Ok(false);
    };
    if drop_invalid_snapshots(c, tenant, manifest).await? {
        return Ok(true);
    }
    let valid = valid_ends(manifest);
    // Another compactor may have a later time, and its snapshot must stay.
    let settled_ms = window_end(now_ms.saturating_sub(SETTLE_MS + DAY_MS), DAY_MS);
    let days = day_ends(manifest, valid.iter().copied().fold(settled_ms, i64::max));
    let wanted = thinned(&days);
    let Some(&missing_ms) = wanted.difference(&valid).next() else {
        return retire(c, tenant, parts(manifest, |end_ms| !wanted.contains(&end_ms))).await;
    };
    let base = valid.range(..missing_ms).next_back().and_then(|end_ms| manifest.snapshot(*end_ms));
    let start_ms = base.as_ref().map_or(i64::MIN, |base| base.end_ms);
    // If the keys of all these days may not fit the memory, a snapshot in between serves as the next base.
    let rows_max = (c.memory.capacity() / KEY_BYTES) as u64;
    let fits =
        |end_ms: &i64| between(manifest, start_ms, *end_ms).map(|b| b.samples).sum::<u64>() <= rows_max;
    let mut ends = days.iter().copied().filter(|end_ms| start_ms < *end_ms && *end_ms <= missing_ms);
    let first_ms = ends.next().unwrap_or(missing_ms);
    let end_ms = ends.take_while(fits).last().unwrap_or(first_ms);

    let step = Step { c, tenant, manifest, table, key, end_ms, cache: input_cache() };
    let of_base = parts(manifest, |end_ms| end_ms == start_ms);
    match Box::pin(step.write(base.as_ref(), options)).await {
        Ok(written) => step.commit(&written, if wanted.contains(&start_ms) { &[] } else { &of_base }).await,
        Err(error) => {
            let Some(damaged) = error.damaged_block() else { return Err(error) };
            tracing::warn!(%tenant, %error, "cannot write a snapshot of the state");
            if of_base.contains(&damaged.id) { retire(c, tenant, of_base).await } else { Ok(false) }
        }
    }
}

fn valid_ends(manifest: &Manifest) -> BTreeSet<i64> {
    let mut ends = BTreeSet::from_iter(manifest.snapshot_parts().map(BlockMeta::snapshot_end_ms));
    ends.retain(|end_ms| manifest.snapshot(*end_ms).is_some());
    ends
}

fn parts(manifest: &Manifest, has_end: impl Fn(i64) -> bool) -> Vec<BlockId> {
    manifest.snapshot_parts().filter(|part| has_end(part.snapshot_end_ms())).map(|part| part.id).collect()
}

fn between(manifest: &Manifest, start_ms: i64, end_ms: i64) -> impl Iterator<Item = &BlockMeta> {
    covered(&manifest.blocks, end_ms).filter(move |block| block.max_t >= start_ms)
}

/// The ends of the days on which blocks end, up to `last_ms` and sorted. A history of less than a day needs no snapshot.
fn day_ends(manifest: &Manifest, last_ms: i64) -> Vec<i64> {
    let blocks = || covered(&manifest.blocks, last_ms).filter(|block| !block.is_baseline());
    let first_ms = blocks().map(|block| block.min_t).min().unwrap_or(0);
    if blocks().all(|block| block.max_t.saturating_sub(first_ms) < DAY_MS) {
        return Vec::new();
    }
    Vec::from_iter(BTreeSet::from_iter(blocks().map(|block| window_end(block.max_t, DAY_MS).min(last_ms))))
}

/// The days that get a snapshot. They do not depend on the clock, so an idle tenant causes no work.
fn thinned(days: &[i64]) -> BTreeSet<i64> {
    let (earlier, daily) = days.split_at(days.len().saturating_sub(DAILY_SNAPSHOTS));
    let months = earlier.chunk_by(|a, b| window_end(a - 1, MONTH_MS) == window_end(b - 1, MONTH_MS));
    months.filter_map(<[i64]>::last).chain(daily).copied().collect()
}

/// Returns whether there are any.
async fn retire(c: &Compaction, tenant: &TenantId, ids: Vec<BlockId>) -> Result<bool> {
    if ids.is_empty() {
        return Ok(false);
    }
    // Another compactor may have retired some.
    let change = |listed: &Manifest| {
        listed.with_merge(&Vec::from_iter(listed.blocks.iter().map(|part| part.id)), &[], clock::now_ms())
    };
    c.manifests.commit_blocks(tenant, &ids, change).await?;
    Ok(true)
}

/// The writing of one snapshot.
struct Step<'a> {
    c: &'a Compaction,
    tenant: &'a TenantId,
    manifest: &'a Manifest,
    table: Table,
    key: StateKey,
    end_ms: i64,
    cache: Arc<BlockCache>,
}

impl Step<'_> {
    /// Uploads the parts.
    async fn write(
        &self,
        base: Option<&StateSnapshot>,
        options: &CompactionOptions,
    ) -> Result<Vec<BlockMeta>> {
        self.c.manifests.verify_store().await?;
        let _memory = reserve_memory(self.c, self.tenant).await?;
        let sources = self.sources(base);
        let mut latest = LatestRows::new(self.table, self.key);
        for (meta, selection) in &sources {
            latest.add(&self.open(meta).await?, selection).await?;
        }
        let latest = latest.filter(i64::MAX);

        let columns = Vec::from_iter((0..self.table.stored.fields().len()).map(Column::Stored));
        let part_bytes_max = table_block_bytes_max(options, &self.c.memory) as usize;
        let mut writer = TableWriter::new(self.table, 0, self.c.manifests.format());
        let (mut written, mut run, mut run_bytes) = (Vec::new(), Vec::new(), 0);
        for (meta, selection) in &sources {
            let block = self.open(meta).await?.filtered(vec![latest.clone()]);
            let mut batches = pin!(block.read(&columns, selection, BATCH_BYTES));
            while let Some(batch) = batches.try_next().await? {
                if run_bytes >= RUN_BYTES_MAX.min(part_bytes_max) {
                    writer = self.append(writer, mem::take(&mut run)).await?;
                    run_bytes = 0;
                }
                if writer.size() >= part_bytes_max {
                    written.push(self.upload(writer).await?);
                    writer = TableWriter::new(self.table, 0, self.c.manifests.format());
                }
                let batch = compacted(&batch).map_err(invalid)?;
                run_bytes += batch_bytes(&batch);
                run.push(batch);
            }
        }
        written.push(self.upload(self.append(writer, run).await?).await?);
        self.manifest.describe_snapshot(&mut written, self.end_ms);
        fault::hit("compact.after_snapshot")?;
        Ok(written)
    }

    fn sources(&self, base: Option<&StateSnapshot>) -> Vec<(BlockMeta, Selection)> {
        let start_ms = base.map_or(i64::MIN, |base| base.end_ms);
        let time =
            start_ms.saturating_mul(1_000_000)..=self.end_ms.saturating_mul(1_000_000).saturating_sub(1);
        let later = Selection { time, ..Selection::default() };
        let copies =
            base.into_iter().flat_map(|base| &base.parts).map(|part| (part.clone(), Selection::default()));
        let blocks = between(self.manifest, start_ms, self.end_ms);
        copies.chain(blocks.map(|block| (block.clone(), later.clone()))).collect()
    }

    async fn open(&self, meta: &BlockMeta) -> Result<TableBlock> {
        let (store, cache) = (self.c.store.clone(), self.cache.clone());
        let objects = Objects::new(store, self.tenant, self.table.name(), Arc::new(meta.clone()), cache);
        let tombstones = self.manifest.tombstones_of(meta);
        TableBlock::open(objects, self.table, &tombstones, Keep::Nowhere, Arc::default()).await
    }

    async fn append(&self, mut writer: TableWriter, run: Vec<RecordBatch>) -> Result<TableWriter> {
        let table = self.table;
        let write = move || -> Result<TableWriter> {
            for batch in sorted_batches(table, run).map_err(invalid)? {
                writer.push(batch.map_err(invalid)?)?;
            }
            Ok(writer)
        };
        spawn_blocking(write).await.map_err(invalid)?
    }

    async fn upload(&self, writer: TableWriter) -> Result<BlockMeta> {
        let table = self.table;
        let files = spawn_blocking(move || part_files(table, writer)).await.map_err(invalid)??;
        upload_block(&self.c.store, self.tenant, &files).await?;
        Ok(files.meta)
    }

    /// Returns `false` if the blocks have changed meanwhile, or another compactor was first. Either causes another visit.
    async fn commit(&self, written: &[BlockMeta], replaced: &[BlockId]) -> Result<bool> {
        let change = |current: &Manifest| {
            let next = current.with_merge(replaced, written, clock::now_ms())?;
            if next.snapshot(self.end_ms).is_none() {
                let reason = "the blocks have changed while their snapshot was written".to_owned();
                return Err(StorageError::Stale { tenant: self.tenant.to_string(), reason });
            }
            Ok(next)
        };
        let committed = self.c.manifests.commit(self.tenant, change).await.map(drop);
        match discard_if_stale(self.c, self.tenant, written, committed).await {
            Err(StorageError::Stale { .. }) => Ok(false),
            committed => committed.map(|()| true),
        }
    }
}

//! Maintains the id indexes of a tenant's spans, which let a lookup skip the blocks without its trace.
//!
//! An index names the blocks that it covers, and blocks never change, so it cannot become wrong. A new index covers the blocks
//! that have none, and absorbs the indexes that are not much larger than itself. So each id is rewritten only a few times.

use std::{collections::HashSet, pin::pin, sync::Arc};

use arrow_array::cast::AsArray;
use futures::TryStreamExt;
use sextant_compile_once::compile_once;
use sextant_model::{TenantId, clock::now_ms};
use sextant_runtime::fault;
use sextant_storage::{BlockId, BlockMeta, Keep, Manifest, Objects, Result, StorageError, upload_block};
use sextant_storage_table::{IndexBuilder, Pair, SpanIndex, TableBlock, id_index_files, trace_hash};
use sextant_tables::{Column, Selection, spans};

use super::{Compaction, apply::discard_if_stale, samples::reserve_memory};

/// Reading fewer blocks costs a lookup less than an index would save.
const BLOCKS_MIN: usize = 8;
const UNCOVERED_MIN: usize = 4;
/// Bounds the duration of a step.
const UNCOVERED_MAX: usize = 256;
/// An index up to this size is always absorbed.
const SMALL_BYTES: u64 = 1 << 20;
/// About seven million traces.
const INDEX_BYTES_MAX: usize = 32 << 20;
const BATCH_BYTES: usize = 4 << 20;

/// Writes or removes id indexes if that is due for this manifest. Returns whether it did, in which case more may be due.
#[compile_once]
pub async fn index_trace_ids(c: &Compaction, tenant: &TenantId, manifest: &Manifest) -> Result<bool> {
    if manifest.signal != spans::table().name() {
        return Ok(false);
    }
    let step = Step { c, tenant, manifest };
    let (mut indexes, mut blocks): (Vec<_>, Vec<_>) =
        manifest.blocks.iter().partition(|block| block.is_id_index());
    indexes.sort_by_key(|index| std::cmp::Reverse(index.bytes()));
    let (mut useful, mut replaced, mut covered) = (Vec::new(), Vec::new(), HashSet::<BlockId>::new());
    for meta in indexes {
        // Most blocks of an index may be gone, or another compactor may have covered them too.
        let is_useful = |index: &SpanIndex| {
            let own =
                index.blocks().iter().filter(|id| manifest.block(**id).is_some() && !covered.contains(id));
            2 * own.count() > index.blocks().len()
        };
        match readable(step.open(meta).await)?.flatten().filter(is_useful) {
            Some(index) => {
                covered.extend(index.blocks());
                useful.push((meta, index));
            }
            None => replaced.push(meta.id),
        }
    }
    let has_many = blocks.len() >= BLOCKS_MIN;
    blocks.retain(|block| !covered.contains(&block.id));
    let mut output = None;
    if has_many && blocks.len() >= UNCOVERED_MIN {
        blocks.sort_by_key(|block| block.min_t);
        output = Box::pin(step.write(&blocks, useful, &mut replaced)).await?;
    }
    if output.is_none() && replaced.is_empty() {
        return Ok(false);
    }
    let (outputs, sources): (Vec<_>, Vec<_>) = output.into_iter().unzip();
    let ids = Vec::from_iter(outputs.iter().map(|meta| meta.id).chain([&sources[..], &replaced].concat()));
    let change = |current: &Manifest| match sources.iter().find(|id| current.block(**id).is_none()) {
        // The tenant may have been deleted.
        Some(id) => Err(StorageError::Stale {
            tenant: tenant.to_string(),
            reason: format!("block {id} is no longer in the manifest"),
        }),
        None => current.with_merge(&replaced, &outputs, now_ms()),
    };
    let committed = c.manifests.commit_blocks(tenant, &ids, change).await;
    match discard_if_stale(c, tenant, &outputs, committed).await {
        Err(StorageError::Stale { .. }) => Ok(false),
        committed => committed.map(|()| true),
    }
}

/// A corrupt block stays uncovered, and a corrupt index is replaced.
fn readable<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error @ (StorageError::Corrupt { .. } | StorageError::Missing { .. })) => {
            tracing::warn!(%error, "skipping a block while indexing trace ids");
            Ok(None)
        }
        read => read.map(Some),
    }
}

struct Step<'a> {
    c: &'a Compaction,
    tenant: &'a TenantId,
    manifest: &'a Manifest,
}

impl Step<'_> {
    fn objects(&self, block: &BlockMeta) -> Objects {
        let (store, cache) = (self.c.store.clone(), self.c.cache.clone());
        Objects::new(store, self.tenant, spans::table().name(), Arc::new(block.clone()), cache)
    }

    async fn open(&self, block: &BlockMeta) -> Result<Option<SpanIndex>> {
        SpanIndex::open(self.objects(block), Keep::Nowhere, Arc::default()).await
    }

    /// Uploads an index, and returns it with one of its blocks. `indexes` are sorted from the largest to the smallest, and those
    /// that it absorbs are added to `replaced`.
    async fn write(
        &self,
        uncovered: &[&BlockMeta],
        mut indexes: Vec<(&BlockMeta, SpanIndex)>,
        replaced: &mut Vec<BlockId>,
    ) -> Result<Option<(BlockMeta, BlockId)>> {
        self.c.manifests.verify_store().await?;
        let _memory = reserve_memory(self.c, self.tenant).await?;
        let (mut new, bytes_max) =
            (IndexBuilder::default(), INDEX_BYTES_MAX.min(self.c.memory.capacity() / 4));
        for block in uncovered {
            readable(self.add(block, &mut new).await)?;
            if new.blocks.len() >= UNCOVERED_MAX || new.traces.bytes() >= bytes_max {
                break;
            }
        }
        let Some(&first) = new.blocks.first() else { return Ok(None) };
        while let Some((meta, index)) = indexes.pop() {
            let own = new.traces.bytes() as u64;
            if meta.bytes() > SMALL_BYTES.max(2 * own) || meta.bytes() + own > bytes_max as u64 {
                break;
            }
            replaced.push(meta.id);
            let Some(postings) = readable(index.trace_postings().await)? else { continue };
            let known: HashSet<_> = new.blocks.iter().copied().collect();
            let renumber = |id: &BlockId| {
                new.blocks.push(self.manifest.block(*id).filter(|_| !known.contains(id))?.id);
                Some(new.blocks.len() as u32 - 1)
            };
            new.traces.copy(postings, index.blocks().iter().map(renumber).collect());
        }
        let covered = Vec::from_iter(new.blocks.iter().filter_map(|id| self.manifest.block(*id)));
        let encoded = tokio::task::spawn_blocking(|| id_index_files(new)).await;
        let mut files = encoded.map_err(|e| StorageError::Invalid(format!("id index: {e}")))??;
        files.meta.min_t = covered.iter().map(|block| block.min_t).min().unwrap_or(0);
        files.meta.max_t = covered.iter().map(|block| block.max_t).max().unwrap_or(0);
        // Like a merged block, it brings no new rows.
        files.meta.seq = covered.iter().map(|block| block.seq).min().unwrap_or(0);
        files.meta.seq_min = files.meta.seq;
        upload_block(&self.c.store, self.tenant, &files).await?;
        fault::hit("compact.after_id_index")?;
        Ok(Some((files.meta, first)))
    }

    /// Adds the trace ids of a block, from its own index or else from its rows.
    async fn add(&self, meta: &BlockMeta, new: &mut IndexBuilder) -> Result<()> {
        let number = new.blocks.len() as u32;
        if let Some(index) = self.open(meta).await? {
            new.traces.copy(index.trace_postings().await?, vec![Some(number); index.pages().len()]);
        } else {
            let block =
                TableBlock::open(self.objects(meta), spans::table(), &[], Keep::Nowhere, Arc::default())
                    .await?;
            let (columns, mut pairs) = ([Column::Stored(spans::column::TRACE_ID)], Vec::new());
            let mut batches = pin!(block.read(&columns, &Selection::default(), BATCH_BYTES));
            while let Some(batch) = batches.try_next().await? {
                let mut ids = Vec::from_iter(batch.column(0).as_fixed_size_binary().iter().flatten());
                ids.dedup();
                pairs.extend(ids.into_iter().map(|id| Pair::new(trace_hash(id), 0)));
            }
            new.traces.add(pairs, number..number + 1);
        }
        new.blocks.push(meta.id);
        Ok(())
    }
}

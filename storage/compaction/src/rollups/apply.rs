//! Runs a job on rollups. Objects are uploaded first and become visible with one commit, so a crash loses nothing.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::{ObjectStoreExt, path::Path};
use sextant_compile_once::compile_once;
use sextant_model::{MetadataTable, TenantId, clock::now_ms};
use sextant_runtime::fault;
use sextant_storage::{
    BlockCache, BlockFiles, BlockMeta, METRICS, Manifest, ObjectMeta, ROLLUP_PREFIX, ReadStats, Resolution,
    Result, StorageError, describe_store_error, paths, upload_block,
};
use sextant_storage_metrics::{BlockReader, RollupWriter};

use super::{
    CLOSED_WINDOW_MS, MERGED_LEVEL, NEW_LEVEL, RollupJob, TIERS, WINDOW_MS, Work, pass::Pass, tier,
    window_end,
};
use crate::{
    Compaction, CompactionOptions, MergeOptions,
    apply::discard_if_stale,
    budget::Budget,
    merge::{read_families, set_origin},
    samples::{merge_samples, reserve_memory},
};

/// A raw block stores a rollup only if that keeps at most one in this many samples.
const REDUCTION_MIN: u64 = 3;

/// Runs a job produced by [`super::plan_rollups`]. Errors mean the same as for [`crate::apply_job`].
#[compile_once]
pub async fn apply_rollup_job(
    c: &Compaction,
    tenant: &TenantId,
    job: &RollupJob,
    options: &CompactionOptions,
) -> Result<()> {
    c.manifests.verify_store().await?;
    let manifest = c.manifests.refresh(tenant).await?;
    let inputs = job.inputs.iter().map(|id| manifest.block(*id).cloned().map(Arc::new));
    let inputs = inputs.collect::<Option<Vec<_>>>().ok_or_else(|| changed(tenant))?;
    let Some(first) = inputs.first() else { return Ok(()) };
    let run = Run { c, tenant, manifest: &manifest, inputs: &inputs, job, options };
    match &job.work {
        Work::Add(resolutions) => Box::pin(run.add(first, resolutions)).await,
        Work::Delete if !run.open(&c.cache).await?.iter().any(BlockReader::has_deletions) => {
            let applied: Vec<_> = manifest.tombstones_of(first).iter().map(|t| t.id).collect();
            c.manifests.commit_blocks(tenant, &[first.id], |m| Ok(m.with_applied(first.id, &applied))).await
        }
        Work::Delete | Work::Replace => Box::pin(run.replace(first)).await,
    }
}

fn changed(tenant: &TenantId) -> StorageError {
    StorageError::Stale {
        tenant: tenant.to_string(),
        reason: "a block changed during work on its rollups".to_owned(),
    }
}

struct Run<'a> {
    c: &'a Compaction,
    tenant: &'a TenantId,
    manifest: &'a Manifest,
    inputs: &'a [Arc<BlockMeta>],
    job: &'a RollupJob,
    options: &'a CompactionOptions,
}

impl Run<'_> {
    async fn open(&self, cache: &Arc<BlockCache>) -> Result<Vec<BlockReader>> {
        let (mut readers, stats, whole) = (Vec::new(), ReadStats::default(), self.tenant.unrestricted());
        for meta in self.inputs {
            let (store, tombstones) = (self.c.store.clone(), self.manifest.tombstones_of(meta));
            let open = BlockReader::open(store, &whole, meta.clone(), &tombstones, cache.clone(), &stats);
            readers.push(Box::pin(open).await?);
        }
        Ok(readers)
    }

    fn writers(&self, resolutions: &[Resolution], has_sums: bool) -> Result<Vec<RollupWriter>> {
        resolutions.iter().map(|r| RollupWriter::new(*r, has_sums, &self.options.block)).collect()
    }

    /// Adds rollups to a raw block, which keeps its ID and its other objects.
    async fn add(&self, block: &BlockMeta, resolutions: &[Resolution]) -> Result<()> {
        if self.job.retention.missing(block, self.job.now_ms) != resolutions
            || !self.manifest.tombstones_of(block).is_empty()
        {
            return Err(changed(self.tenant));
        }
        let (budget, _reservation) = reserve_memory(self.c, self.tenant).await?;
        let readers = self.open(&BlockCache::for_merge(budget.cache())).await?;
        let (mut pass, mut writers) =
            (Pass::new(&readers, (i64::MIN, i64::MAX), budget), self.writers(resolutions, false)?);
        while !writers.is_empty() && pass.advance().await? {
            pass.write(&mut writers)?;
            if writers.iter().map(RollupWriter::memory).sum::<usize>() > budget.outputs() {
                writers.remove(0);
            }
            writers.retain(|writer| writer.samples().saturating_mul(REDUCTION_MIN) <= block.samples);
        }
        let mut files = BlockFiles { signal: METRICS, objects: Vec::new(), meta: block.clone() };
        for skipped in resolutions.iter().filter(|r| writers.iter().all(|writer| writer.resolution != **r)) {
            files.objects.push((skipped.skipped(), Bytes::new()));
            files.meta.objects.insert(skipped.skipped(), ObjectMeta { size: 0, crc32c: 0 });
        }
        for writer in writers {
            attach(&mut files, writer.finish(MetadataTable::default())?);
        }
        fault::hit("rollup.before_upload")?;
        upload_block(&self.c.store, self.tenant, &files).await?;
        fault::hit("rollup.after_upload")?;
        let leftovers = self.leftovers(&files.meta).await?;
        let change = |m: &Manifest| {
            let mut next = m.clone();
            let same = next.blocks.iter_mut().find(|b| b.id == block.id && b.objects == block.objects);
            same.ok_or_else(|| changed(self.tenant))?.objects.clone_from(&files.meta.objects);
            Ok(next)
        };
        let committed = self.c.manifests.commit_blocks(self.tenant, &[block.id], change).await;
        discard_if_stale(self.c, self.tenant, std::slice::from_ref(block), committed).await?;
        fault::hit("rollup.after_manifest")?;
        for path in leftovers {
            if let Err(error) = self.c.store.delete(&path).await {
                tracing::warn!(%path, error = describe_store_error(&error), "cannot delete an unused rollup");
            }
        }
        Ok(())
    }

    /// The objects of other attempts. Those that are listed before the commit belong to attempts that it makes fail.
    async fn leftovers(&self, block: &BlockMeta) -> Result<Vec<Path>> {
        let dir = paths::block(self.tenant, METRICS, block.id);
        let listed: object_store::Result<Vec<Path>> =
            self.c.store.list(Some(&dir)).map_ok(|o| o.location).try_collect().await;
        let mut found = listed.map_err(|e| StorageError::store("list", dir.as_ref(), e))?;
        found.retain(|path| {
            path.filename()
                .is_some_and(|name| name.starts_with(ROLLUP_PREFIX) && !block.objects.contains_key(name))
        });
        Ok(found)
    }

    /// Replaces the inputs, which are all in the tier of `first`.
    async fn replace(&self, first: &BlockMeta) -> Result<()> {
        let Self { c, tenant, manifest, inputs, job, options } = *self;
        let (mut outputs, mut end) = (Vec::new(), i64::MAX);
        for (tier, resolution) in TIERS.into_iter().enumerate().skip(tier(first.downsampled_to())) {
            let start = job.retention.cutoff(tier, first, job.now_ms);
            if start <= end && inputs.iter().any(|block| block.overlaps(start, end)) {
                let merge = MergeOptions {
                    level: first.level,
                    window_ms: (first.min_t < start).then_some(CLOSED_WINDOW_MS),
                    cutoff_ms: Some(start),
                    series_max: options.block_series_max,
                    samples_max: options.block_samples_max,
                    block: options.block.clone(),
                };
                outputs.extend(match resolution {
                    None => Box::pin(merge_samples(c, tenant, manifest, inputs, &merge, None)).await?,
                    Some(resolution) => Box::pin(self.downsample(resolution, start, end)).await?,
                });
            }
            let Some(before) = start.checked_sub(1) else { break };
            end = before;
        }
        fault::hit("rollup.after_upload")?;
        for meta in &mut outputs {
            meta.applied = manifest.tombstones.iter().map(|t| t.id).collect();
        }
        let change = |m: &Manifest| m.with_merge(&job.inputs, &outputs, now_ms());
        let ids: Vec<_> = job.inputs.iter().copied().chain(outputs.iter().map(|b| b.id)).collect();
        let committed =
            c.manifests.commit_with_block_age(tenant, &ids, options.orphan_grace_ms / 2, change).await;
        discard_if_stale(c, tenant, &outputs, committed).await?;
        Ok(fault::hit("rollup.after_manifest")?)
    }

    /// Uploads downsampled blocks for the samples in `start..=end`, window by window.
    async fn downsample(&self, finest: Resolution, start: i64, end: i64) -> Result<Vec<BlockMeta>> {
        let (budget, _reservation) = reserve_memory(self.c, self.tenant).await?;
        let readers = self.open(&BlockCache::for_merge(budget.cache())).await?;
        let families = read_families(stream::iter(readers.clone()).map(Ok).boxed()).await?;
        let (mut outputs, mut next) = (Vec::new(), self.inputs.iter().map(|b| b.min_t.max(start)).min());
        while let Some(from) = next.filter(|from| *from <= end) {
            let to = window_end(from, WINDOW_MS).min(end);
            let is_wanted = |r: &Resolution| {
                *r == finest || (*r > finest && self.job.retention.keeps(*r, to, self.job.now_ms))
            };
            let resolutions: Vec<Resolution> = Resolution::ALL.into_iter().filter(is_wanted).collect();
            let mut pass = Pass::new(&readers, (from, to), budget);
            while let Some(files) = self.next_block(&mut pass, &resolutions, &families, budget).await? {
                upload_block(&self.c.store, self.tenant, &files).await?;
                outputs.push(files.meta);
            }
            next = pass.later;
        }
        Ok(outputs)
    }

    /// Writes series until the pass ends or the block is full.
    async fn next_block(
        &self,
        pass: &mut Pass,
        resolutions: &[Resolution],
        families: &MetadataTable,
        budget: Budget,
    ) -> Result<Option<BlockFiles>> {
        let mut writers = self.writers(resolutions, true)?;
        while pass.advance().await? {
            pass.write(&mut writers)?;
            let is_full = |w: &RollupWriter| {
                w.series() >= self.options.block_series_max || w.samples() >= self.options.block_samples_max
            };
            if writers.iter().any(is_full)
                || writers.iter().map(RollupWriter::memory).sum::<usize>() > budget.outputs()
            {
                break;
            }
        }
        let mut rollups = writers.into_iter().map(|writer| writer.finish(families.clone()));
        let Some(mut files) = rollups.next().transpose()?.flatten() else { return Ok(None) };
        for coarser in rollups {
            attach(&mut files, coarser?);
        }
        files.meta.level = if self.inputs.len() > 1 { MERGED_LEVEL } else { NEW_LEVEL };
        set_origin(&mut files.meta, self.inputs);
        Ok(Some(files))
    }
}

fn attach(block: &mut BlockFiles, rollup: Option<BlockFiles>) {
    if let Some(rollup) = rollup {
        block.objects.extend(rollup.objects);
        block.meta.objects.extend(rollup.meta.objects);
    }
}

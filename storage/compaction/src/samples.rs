//! Merges any number of metric blocks within the merge pool, like an external merge sort.
//!
//! - If there are too many inputs for one pass, the time range is split at a window that few of them cross. Otherwise
//!   inputs adjacent in arrival order are first merged into temporary blocks.
//! - An output that fills its memory is uploaded, and the next series start a new block.
//! - If a series or the open windows do not fit, the time range is split and each part is merged separately.
//!
//! Manifests never reference temporary blocks, so a crash leaves only orphans.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use sextant_model::{MetadataTable, TenantId};
use sextant_runtime::{fault, memory::Reservation};
use sextant_storage::{
    BlockCache, BlockFiles, BlockId, BlockMeta, Manifest, ReadStats, Result, StorageError, upload_block,
};
use sextant_storage_metrics::{BlockOptions, BlockReader};

use super::{
    Compaction, MergeOptions,
    budget::Budget,
    clean::delete_block,
    merge::{Merge, Pass, Run, Stop, read_families, set_origin, time_range},
    windows,
};

/// How long a merge waits for others to release the pool.
const MEMORY_WAIT: Duration = Duration::from_secs(600);

type Blocks = Vec<Arc<BlockMeta>>;

/// Merges `inputs` and uploads the outputs. They are split at `boundaries` if given, and otherwise according to
/// `options`.
pub(super) async fn merge_samples(
    c: &Compaction,
    tenant: &TenantId,
    manifest: &Manifest,
    inputs: &[Arc<BlockMeta>],
    options: &MergeOptions,
    boundaries: Option<Vec<i64>>,
) -> Result<Vec<BlockMeta>> {
    let (budget, _reservation) = reserve_memory(c, tenant).await?;
    let cache = BlockCache::for_merge(budget.cache());
    let mut job = Job { c, tenant, manifest, cache, budget, uploaded: Vec::new() };
    let result = Box::pin(job.run(inputs.to_vec(), options, boundaries)).await;
    let outputs = result.as_deref().unwrap_or_default();
    job.uploaded.retain(|id| !outputs.iter().any(|output| output.id == *id));
    for block in job.uploaded {
        if let Err(error) = delete_block(c, tenant, block).await {
            tracing::warn!(%tenant, %error, "cannot delete temporary blocks; they will be removed as orphans");
            break;
        }
    }
    result
}

/// The middle boundary of a pass, if at most a quarter of the runs would be read on both sides of it.
fn narrow_boundary(runs: &[Blocks], Pass { range, boundaries, .. }: Pass<'_>) -> Option<i64> {
    let [from, to] = [range.0, range.1].map(|t| boundaries.partition_point(|b| *b <= t));
    let t = *boundaries.get(from..to)?.get(to.saturating_sub(from) / 2)?;
    let crosses = |run: &&Blocks| run.iter().any(|b| b.min_t < t) && run.iter().any(|b| b.max_t >= t);
    (runs.iter().filter(crosses).count() * 4 <= runs.len()).then_some(t)
}

/// Waits for the memory of one merge.
pub(super) async fn reserve_memory(c: &Compaction, tenant: &TenantId) -> Result<(Budget, Reservation)> {
    let (budget, reservation) = (Budget::new(c.memory.capacity()), c.memory.reservation());
    reservation.grow(budget.total().min(c.memory.capacity()), MEMORY_WAIT).await.map_err(|e| {
        StorageError::Unavailable { action: "merge", object: tenant.to_string(), reason: e.to_string() }
    })?;
    Ok((budget, reservation))
}

struct Job<'a> {
    c: &'a Compaction,
    tenant: &'a TenantId,
    manifest: &'a Manifest,
    cache: Arc<BlockCache>,
    budget: Budget,
    uploaded: Vec<BlockId>,
}

impl<'a> Job<'a> {
    async fn run(
        &mut self,
        mut inputs: Blocks,
        options: &MergeOptions,
        boundaries: Option<Vec<i64>>,
    ) -> Result<Vec<BlockMeta>> {
        inputs.sort_by_key(|m| m.arrival());
        let (range, budget) = (time_range(&inputs, options.cutoff_ms), self.budget);
        let boundaries = match boundaries {
            Some(given) => given,
            None => windows::boundaries(self.open(&inputs), range, options.window_ms, budget).await?,
        };
        let families = read_families(self.open(&inputs)).await?;
        let pass = Pass { options, range, boundaries: &boundaries, families: &families, budget };
        let mut outputs = Vec::new();
        let mut pending = vec![(range, inputs.chunks(1).map(<[_]>::to_vec).collect::<Vec<Blocks>>())];
        while let Some((range, mut runs)) = pending.pop() {
            runs.retain_mut(|run| {
                run.retain(|block| block.overlaps(range.0, range.1));
                !run.is_empty()
            });
            match self.merge_range(&mut runs, Pass { range, ..pass }).await {
                Ok(blocks) => outputs.extend(blocks),
                Err(Stop::SplitAt(t)) => {
                    pending.extend([((t, range.1), runs.clone()), ((range.0, t - 1), runs)])
                }
                Err(Stop::Failed(error)) => return Err(error),
            }
        }
        if inputs.iter().all(|m| m.samples == 0)
            && let Some(files) = pass.metadata_block()?
        {
            outputs.push(self.upload(files).await?);
        }
        outputs.iter_mut().for_each(|output| set_origin(output, &inputs));
        Ok(outputs)
    }

    /// Merges runs into temporary ones until one pass can read them all, then runs that pass.
    async fn merge_range(&mut self, runs: &mut Vec<Blocks>, pass: Pass<'_>) -> Result<Vec<BlockMeta>, Stop> {
        let fan_in = self.budget.fan_in(runs.iter().flatten().map(Arc::as_ref));
        if let Some(t) = narrow_boundary(runs, pass).filter(|_| runs.len() > fan_in) {
            return Err(Stop::SplitAt(t));
        }
        let block = BlockOptions { sidecar: false, zstd_level: 1, ..pass.options.block.clone() };
        let (options, families) = (MergeOptions { block, ..pass.options.clone() }, MetadataTable::default());
        let temporary = Pass { options: &options, boundaries: &[], families: &families, ..pass };
        while runs.len() > fan_in {
            let count = fan_in.min(runs.len() - fan_in + 1);
            let samples = |at: &usize| runs[*at..at + count].iter().flatten().map(|b| b.samples).sum::<u64>();
            let at = (0..=runs.len() - count).min_by_key(samples).unwrap_or(0);
            let merged = self.merge(&runs[at..at + count], temporary).await?;
            runs.splice(at..at + count, [merged.into_iter().map(Arc::new).collect()]);
        }
        self.merge(runs, pass).await
    }

    async fn merge(&mut self, runs: &[Blocks], pass: Pass<'_>) -> Result<Vec<BlockMeta>, Stop> {
        // Blocks of one flush or merge have the same `seq`, and may each hold a part of a target's series.
        let blocks = runs.concat();
        let is_batch = |b: &[Arc<BlockMeta>]| matches!((&b[0].log[..], &b[1].log[..]), ([first], [second]) if first.shard != second.shard);
        let is_spread = runs.iter().any(|run| run.len() > 1)
            || blocks
                .windows(2)
                .any(|b| b[0].seq == b[1].seq && !is_batch(b) && b[0].overlaps(b[1].min_t, b[1].max_t));
        let mut merge =
            Merge::new(runs.iter().map(|run| self.open(run) as Run<'_>).collect(), pass, !is_spread);
        let mut outputs = Vec::new();
        while let Some(files) = merge.next_block().await? {
            outputs.push(self.upload(files).await?);
        }
        Ok(outputs)
    }

    async fn upload(&mut self, files: BlockFiles) -> Result<BlockMeta> {
        fault::hit("compact.after_merge")?;
        self.uploaded.push(files.meta.id);
        upload_block(&self.c.store, self.tenant, &files).await?;
        Ok(files.meta)
    }

    fn open(&self, blocks: &[Arc<BlockMeta>]) -> Run<'a> {
        let (c, tenant, manifest, cache) = (self.c, self.tenant, self.manifest, self.cache.clone());
        let open = move |meta: Arc<BlockMeta>| {
            // Deleted samples never reach a temporary block.
            let tombstones = manifest.block(meta.id).map(|b| manifest.tombstones_of(b)).unwrap_or_default();
            let cache = cache.clone();
            async move {
                BlockReader::open(
                    c.store.clone(),
                    &tenant.unrestricted(),
                    meta,
                    &tombstones,
                    cache,
                    &ReadStats::default(),
                )
                .await
                .map(BlockReader::unpinned)
            }
        };
        stream::iter(Vec::from(blocks)).then(open).boxed()
    }
}

//! Runs a compaction job: merge, upload, commit.

use std::sync::Arc;

use sextant_compile_once::compile_once;
use sextant_model::{TenantId, clock::now_ms};
use sextant_runtime::fault;
use sextant_storage::{BlockMeta, LAID_OUT_LEVEL, Result, StorageError};

use super::{
    Compaction, CompactionJob, CompactionOptions, JobKind, MergeOptions,
    clean::delete_block,
    format::Inputs,
    long::{SHORT_WINDOW_MS_MAX, demote_open},
    windows::outlier_boundaries,
};

/// The result of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobOutcome {
    /// Blocks retired.
    pub inputs: usize,
    /// Samples in the retired blocks.
    pub samples_in: u64,
    /// Size of the retired blocks in bytes.
    pub bytes_in: u64,
    /// The blocks that replaced them.
    pub outputs: Vec<BlockMeta>,
}

/// Runs a job produced by [`super::plan`].
///
/// [`StorageError::Stale`] means another compactor committed first: nothing changed, so plan again. After any other
/// error the manifest is unchanged, except that the job may have been committed if the commit returned
/// [`StorageError::Unavailable`]. Uncommitted uploads become orphans. Retrying the job is always safe.
#[compile_once]
pub async fn apply_job(
    c: &Compaction,
    tenant: &TenantId,
    job: &CompactionJob,
    options: &CompactionOptions,
) -> Result<JobOutcome> {
    c.manifests.verify_store().await?;
    let manifest = c.manifests.refresh(tenant).await?;
    let mut inputs: Vec<Arc<BlockMeta>> = Vec::with_capacity(job.inputs.len());
    for id in &job.inputs {
        let meta = manifest.block(*id).ok_or_else(|| StorageError::Stale {
            tenant: tenant.to_string(),
            reason: format!("block {id} is no longer in the manifest"),
        })?;
        inputs.push(Arc::new(meta.clone()));
    }
    let blocks = Inputs { compaction: c, tenant, manifest: &manifest, blocks: &inputs };
    let merging = |level, window_ms, cutoff_ms| MergeOptions {
        level,
        window_ms,
        cutoff_ms,
        series_max: options.block_series_max,
        samples_max: options.block_samples_max,
        block: options.block.clone(),
    };
    let (merge, boundaries) = match (job.kind, &inputs[..]) {
        (JobKind::Expire, _) => (None, None),
        (JobKind::Merge { level: 0, window_ms, cutoff_ms }, [block]) => {
            (Some(merging(0, None, cutoff_ms)), Some(outlier_boundaries(block, window_ms)))
        }
        (JobKind::Merge { level, window_ms, cutoff_ms }, _) => {
            (Some(merging(level, Some(window_ms), cutoff_ms)), None)
        }
        (JobKind::Layout { window_ms, cutoff_ms }, _) => {
            (Some(merging(LAID_OUT_LEVEL, Some(window_ms), cutoff_ms)), None)
        }
        (JobKind::Rewrite { cutoff_ms }, _) => {
            let has_expired = inputs.iter().any(|b| Some(b.min_t) < cutoff_ms);
            if let ([block], false) = (&inputs[..], has_expired)
                && !Box::pin(blocks.has_deletions(block.clone())).await?
            {
                let applied: Vec<_> = manifest.tombstones_of(block).iter().map(|t| t.id).collect();
                c.manifests
                    .commit_blocks(tenant, &[block.id], |m| Ok(m.with_applied(block.id, &applied)))
                    .await?;
                return Ok(JobOutcome::default());
            }
            // Split by window, so that the rest of the block can expire later without another rewrite.
            let window_ms = options.short_windows_ms().last().copied().filter(|_| has_expired);
            (Some(merging(inputs.iter().map(|b| b.level).max().unwrap_or(0), window_ms, cutoff_ms)), None)
        }
    };
    let mut outputs = match merge {
        None => Vec::new(),
        Some(merge) if matches!(job.kind, JobKind::Layout { .. }) => {
            Box::pin(blocks.lay_out(&merge, options)).await?
        }
        Some(merge) => Box::pin(blocks.merge(&merge, boundaries, options)).await?,
    };
    fault::hit("compact.after_upload")?;
    if let JobKind::Merge { window_ms, .. } = job.kind
        && window_ms > SHORT_WINDOW_MS_MAX
    {
        demote_open(&mut outputs, window_ms, now_ms());
    }
    for meta in &mut outputs {
        meta.applied = manifest.tombstones.iter().map(|t| t.id).collect();
    }
    let carried = match job.kind {
        JobKind::Expire => Vec::new(),
        JobKind::Merge { cutoff_ms, .. }
        | JobKind::Layout { cutoff_ms, .. }
        | JobKind::Rewrite { cutoff_ms } => manifest.carried_parts(&job.inputs, &outputs, cutoff_ms),
    };
    let mut ids: Vec<_> = job.inputs.iter().copied().chain(outputs.iter().map(|b| b.id)).collect();
    ids.extend(carried.iter().map(|(id, _)| *id));
    // The first output is as old as the job. Committing it is safe until it could be mistaken for an orphan.
    let committed = c
        .manifests
        .commit_with_block_age(tenant, &ids, options.orphan_grace_ms / 2, |m| {
            Ok(m.with_merge(&job.inputs, &outputs, now_ms())?.with_carried(&carried))
        })
        .await;
    discard_if_stale(c, tenant, &outputs, committed).await?;
    fault::hit("compact.after_manifest")?;
    Ok(JobOutcome {
        inputs: inputs.len(),
        samples_in: inputs.iter().map(|m| m.samples).sum(),
        bytes_in: inputs.iter().map(|m| m.bytes()).sum(),
        outputs,
    })
}

/// Removes rejected outputs at once, because they may hold the rows of a deleted tenant.
pub(super) async fn discard_if_stale(
    c: &Compaction,
    tenant: &TenantId,
    outputs: &[BlockMeta],
    committed: Result<()>,
) -> Result<()> {
    if let Err(StorageError::Stale { .. }) = committed {
        // What remains after an error is removed later, as an orphan.
        let _ = discard(c, tenant, outputs).await;
    }
    committed
}

async fn discard(c: &Compaction, tenant: &TenantId, outputs: &[BlockMeta]) -> Result<()> {
    let manifest = c.manifests.refresh(tenant).await?;
    for BlockMeta { id, .. } in outputs {
        // An earlier attempt at the commit may have succeeded. Only a deleted tenant's blocks are retired at time 0.
        if manifest.block(*id).is_none() && manifest.retired.iter().all(|r| r.id != *id || r.retired_ms == 0)
        {
            delete_block(c, tenant, *id).await?;
        }
    }
    Ok(())
}

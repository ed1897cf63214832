//! Runs the jobs on a tenant's rollups, once its raw blocks need no more merging.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use sextant_model::TenantId;
use sextant_proto::FormatVersion;
use sextant_storage::{
    BlockId, Compaction, CompactionOptions, Manifest, Manifests, Result, RollupRetention, StorageError,
    apply_rollup_job, plan_rollups,
};

use crate::metrics::CompactorMetrics;

/// Maximum replans after conflicts with concurrent changes.
const STALE_MAX: usize = 4;

/// The work on one tenant's metrics at one time.
pub(crate) struct Rollups<'a> {
    pub compaction: &'a Compaction,
    pub manifests: &'a Manifests,
    pub metrics: &'a CompactorMetrics,
    pub tenant: &'a TenantId,
    pub options: &'a CompactionOptions,
    pub retention: RollupRetention,
    pub now_ms: i64,
}

impl Rollups<'_> {
    /// Runs jobs until none is left. One that fails permanently is added to `failed`, and its error is returned at the end.
    pub async fn run(
        &self,
        mut manifest: Arc<Manifest>,
        failed: &mut HashMap<Vec<BlockId>, Instant>,
    ) -> Result<()> {
        if self.manifests.format() < FormatVersion::V2 {
            return Ok(());
        }
        let (mut stale, mut result) = (0, Ok(()));
        loop {
            let mut jobs = plan_rollups(&manifest, self.now_ms, self.options, self.retention);
            jobs.retain(|job| !failed.contains_key(&job.inputs));
            if jobs.is_empty() {
                return result;
            }
            for job in jobs {
                match Box::pin(apply_rollup_job(self.compaction, self.tenant, &job, self.options)).await {
                    Ok(()) => _ = self.metrics.jobs.fetch_add(1, Ordering::Relaxed),
                    Err(StorageError::Stale { .. }) if stale < STALE_MAX => {
                        stale += 1;
                        break;
                    }
                    Err(e) if e.is_transient() || matches!(e, StorageError::Stale { .. }) => return Err(e),
                    Err(e) => {
                        failed.insert(job.inputs, Instant::now());
                        result = result.and(Err(e));
                    }
                }
            }
            manifest = self.manifests.refresh(self.tenant).await?;
        }
    }
}

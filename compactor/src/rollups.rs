//! Runs the jobs on a tenant's rollups, once its raw blocks need no more merging.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use sextant_proto::FormatVersion;
use sextant_storage::{Manifest, Result, RollupRetention, StorageError, apply_rollup_job, plan_rollups};
use sextant_tables::Signal;

use crate::{
    Compactor,
    service::SignalStore,
    team::Permit,
    work::{Failed, Progress, STALE_MAX, TAKEN_INTERVAL, Work},
};

impl Compactor {
    /// Continues [`Compactor::work`], which began at `started` and plans for `now_ms`.
    pub(crate) async fn roll_up(
        &self,
        Work { store: SignalStore { signal, manifests, compaction }, tenant, options, turn, .. }: Work<'_>,
        mut manifest: Arc<Manifest>,
        (now_ms, started): (i64, Instant),
        failed: &mut Failed,
    ) -> Result<Progress> {
        if *signal != Signal::Metrics || manifests.format() < FormatVersion::V2 {
            return Ok(Progress::Done { has_failed: false });
        }
        let retention = RollupRetention::of(&self.limits.of(tenant));
        let (mut stale, mut result) = (0, Ok(()));
        loop {
            let mut jobs = plan_rollups(&manifest, now_ms, options, retention);
            let planned = jobs.len();
            jobs.retain(|job| !failed.contains_key(&job.inputs));
            if jobs.is_empty() {
                return result.map(|()| Progress::Done { has_failed: planned > 0 });
            }
            if turn.is_some_and(|turn| started.elapsed() > turn) {
                return result.map(|()| Progress::Unfinished);
            }
            self.team.shuffle(&mut jobs);
            let mut granted = None;
            for job in &jobs {
                if let Permit::Granted(claim) =
                    self.team.permit(tenant, *signal, &job.inputs, jobs.len() > 1).await
                {
                    granted = Some((job, claim));
                    break;
                }
            }
            match granted {
                None if turn.is_some() => return result.map(|()| Progress::Taken),
                None => tokio::time::sleep(TAKEN_INTERVAL).await,
                Some((job, claim)) => {
                    let applied = Box::pin(apply_rollup_job(compaction, tenant, job, options)).await;
                    if let Some(claim) = claim {
                        claim.release().await;
                    }
                    match applied {
                        Ok(()) => _ = self.metrics().jobs.fetch_add(1, Ordering::Relaxed),
                        Err(StorageError::Stale { .. }) if stale < STALE_MAX => stale += 1,
                        Err(e) if e.is_transient() || matches!(e, StorageError::Stale { .. }) => {
                            return Err(e);
                        }
                        Err(e) => {
                            failed.insert(job.inputs.clone(), Instant::now());
                            result = result.and(Err(e));
                        }
                    }
                }
            }
            manifest = manifests.refresh(tenant).await?;
        }
    }
}

//! The compactor's main loop and on-demand passes.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use sextant_model::TenantId;
use sextant_proto::LimitsHandle;
use sextant_storage::{
    BlockId, Compaction, CompactionJob, CompactionOptions, Manifest, Manifests, ObjectStore, Result,
    RollupRetention, StorageError, apply_job, clean_tenant, expire_lines, plan, plan_deletions,
};
use sextant_tables::Signal;
use tokio::sync::{Mutex, watch};

use crate::{config::CompactorConfig, metrics::CompactorMetrics, retention, rollups::Rollups};

/// Maximum replans per run after conflicts with concurrent changes.
const STALE_MAX: usize = 4;

/// Expired lines are deleted once one is overdue by 1/`EXPIRY_SHARE` of its retention period, so that one rewrite
/// covers all lines expired by then.
const EXPIRY_SHARE: i64 = 20;

/// How long scheduled passes skip a job whose blocks are corrupt or too large.
const FAILURE_BACKOFF: Duration = Duration::from_secs(3600);

/// The inputs of such jobs, and when they failed.
type Failed = HashMap<Vec<BlockId>, Instant>;

struct SignalStore {
    signal: Signal,
    manifests: Arc<Manifests>,
    compaction: Compaction,
}

/// Schedules compaction, retention and cleanup.
pub struct Compactor {
    config: CompactorConfig,
    limits: LimitsHandle,
    /// One for each signal.
    signals: Vec<SignalStore>,
    metrics: CompactorMetrics,
    /// Allows one pass at a time, since a second would plan the same merges.
    pass: Mutex<Failed>,
}

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as i64)
}

impl Compactor {
    /// Creates a compactor for a store and its manifests.
    pub fn new(
        config: CompactorConfig,
        limits: LimitsHandle,
        store: Arc<dyn ObjectStore>,
        manifests: Arc<Manifests>,
    ) -> Self {
        let of = |signal| {
            let manifests = manifests.of(signal);
            SignalStore { signal, compaction: Compaction::new(store.clone(), manifests.clone()), manifests }
        };
        let signals = Signal::all().into_iter().map(of).collect();
        Self { config, limits, signals, metrics: CompactorMetrics::default(), pass: Mutex::default() }
    }

    /// The compactor's own metrics.
    pub fn metrics(&self) -> &CompactorMetrics {
        &self.metrics
    }

    fn options(&self, tenant: &TenantId, signal: Signal) -> CompactionOptions {
        let limits = self.limits.of(tenant);
        let retention_ms = match signal {
            Signal::Metrics => limits.retention.get_ms(),
            Signal::Logs => retention::rules(&limits).ok().and_then(|(longest, _)| longest),
            Signal::Table(table) => limits.table_retention_ms(table.name()),
        };
        let options = CompactionOptions {
            retention_ms,
            delete_delay_ms: self.config.delete_delay.as_millis() as i64,
            ..CompactionOptions::default().with_long_windows()
        };
        if signal == Signal::Metrics { RollupRetention::of(&limits).limit(options) } else { options }
    }

    /// Deletes lines that are past their stream's retention period.
    async fn expire(
        &self,
        SignalStore { signal, compaction, .. }: &SignalStore,
        tenant: &TenantId,
    ) -> Result<()> {
        if *signal != Signal::Logs {
            return Ok(());
        }
        let rules = match retention::rules(&self.limits.of(tenant)) {
            Ok((_, rules)) => rules,
            Err(reason) => {
                tracing::warn!(%tenant, reason, "invalid log retention rules; keeping all log lines");
                return Ok(());
            }
        };
        for rule in rules {
            let end = now_ms().saturating_sub(rule.period_ms);
            let due = end.saturating_sub(rule.period_ms / EXPIRY_SHARE);
            expire_lines(compaction, tenant, &rule.selectors, due, end).await?;
        }
        Ok(())
    }

    /// Lists the tenants that have blocks.
    pub async fn tenants(&self) -> Result<Vec<TenantId>> {
        self.signals[0].manifests.tenants().await
    }

    /// Merges a tenant's blocks until there is nothing left to merge.
    pub async fn compact(&self, tenant: &TenantId) -> Result<()> {
        let _pass = self.pass.lock().await;
        for signal in &self.signals {
            self.expire(signal, tenant).await?;
            let options = CompactionOptions { force: true, ..self.options(tenant, signal.signal) };
            self.work(signal, tenant, &options, plan, &mut Failed::new()).await?;
        }
        Ok(())
    }

    /// Rewrites every block of a tenant that has deleted rows, removing them.
    pub async fn clean_tombstones(&self, tenant: &TenantId) -> Result<()> {
        let _pass = self.pass.lock().await;
        for signal in &self.signals {
            self.work(
                signal,
                tenant,
                &CompactionOptions { tombstone_delay_ms: i64::MIN, ..self.options(tenant, signal.signal) },
                plan_deletions,
                &mut Failed::new(),
            )
            .await?;
            signal.manifests.commit(tenant, |m| Ok(m.without_done_tombstones(now_ms()))).await?;
        }
        Ok(())
    }

    /// Runs jobs until none is left. A job that fails permanently does not block the others; its error is returned at
    /// the end.
    async fn work(
        &self,
        SignalStore { signal, manifests, compaction }: &SignalStore,
        tenant: &TenantId,
        options: &CompactionOptions,
        plan: impl Fn(&Manifest, i64, &CompactionOptions) -> Vec<CompactionJob>,
        failed: &mut Failed,
    ) -> Result<()> {
        // Use the same time for all plans. With a moving cutoff, there would always be another expired row.
        let now = now_ms();
        let (mut stale, mut result) = (0, Ok(()));
        loop {
            let manifest = manifests.refresh(tenant).await?;
            let mut jobs = plan(&manifest, now, options);
            jobs.retain(|job| !failed.contains_key(&job.inputs));
            if jobs.is_empty() {
                if *signal == Signal::Metrics {
                    let (metrics, retention) = (&self.metrics, RollupRetention::of(&self.limits.of(tenant)));
                    let rollups =
                        Rollups { compaction, manifests, metrics, tenant, options, retention, now_ms: now };
                    result = result.and(rollups.run(manifest, failed).await);
                }
                return result;
            }
            for job in &jobs {
                match Box::pin(apply_job(compaction, tenant, job, options)).await {
                    Ok(_) => _ = self.metrics.jobs.fetch_add(1, Ordering::Relaxed),
                    // A concurrent deletion or compactor changed the manifest, so plan again.
                    Err(StorageError::Stale { .. }) if stale < STALE_MAX => {
                        stale += 1;
                        break;
                    }
                    Err(e) if e.is_transient() || matches!(e, StorageError::Stale { .. }) => return Err(e),
                    Err(e) => {
                        failed.insert(job.inputs.clone(), Instant::now());
                        result = result.and(Err(e));
                    }
                }
            }
        }
    }

    async fn pass(&self) -> Result<()> {
        let mut failed = self.pass.lock().await;
        failed.retain(|_, at| at.elapsed() < FAILURE_BACKOFF);
        self.metrics.passes.fetch_add(1, Ordering::Relaxed);
        for tenant in self.tenants().await? {
            for signal in &self.signals {
                let options = self.options(&tenant, signal.signal);
                let expired = self.expire(signal, &tenant).await;
                let merged = self.work(signal, &tenant, &options, plan, &mut failed).await;
                let cleaned = clean_tenant(&signal.compaction, &tenant, now_ms(), &options).await;
                if let Err(e) = expired.and(merged).and(cleaned) {
                    self.metrics.failures.fetch_add(1, Ordering::Relaxed);
                    tracing::warn!(%tenant, signal = signal.signal.name(), error = %e, "compaction failed; will retry");
                }
            }
        }
        Ok(())
    }

    /// Runs until `stop` becomes true. A running merge is abandoned, which loses no data.
    pub async fn run(&self, mut stop: watch::Receiver<bool>) {
        loop {
            tokio::select! {
                _ = stop.wait_for(|s| *s) => return,
                () = tokio::time::sleep(self.config.interval) => {}
            }
            tokio::select! {
                _ = stop.wait_for(|s| *s) => return,
                result = self.pass() => {
                    if let Err(e) = result {
                        self.metrics.failures.fetch_add(1, Ordering::Relaxed);
                        tracing::warn!(error = %e, "cannot list tenants for compaction; will retry");
                    }
                }
            }
        }
    }
}

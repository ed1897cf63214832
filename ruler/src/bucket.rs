//! The ruler's work on the object store: it keeps the backup current, and alerts when the store fails. Nothing else waits for it.

mod probe;

use std::{sync::Arc, time::Duration};

use sextant_alertmanager::has_own_receivers;
use sextant_kv::{KvError, Lease, Store, Table};
use sextant_model::TenantId;
use sextant_rule_scheduler::{Scheduler, Trouble};
use sextant_storage::Manifests;
use sextant_tables::{Signal, kubernetes::resources};
use tokio::time::{Instant, sleep};

use crate::{Backup, BackupError, clocks, kubernetes};

/// Collects more changes per copy.
const SAVE_PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(10);

pub(crate) struct Bucket {
    pub store: Store,
    pub manifests: Arc<Manifests>,
    pub backup: Arc<Backup>,
    pub scheduler: Arc<Scheduler>,
    /// The tenant of the rule files.
    pub operator: TenantId,
    pub failure_delay: Duration,
}

impl Bucket {
    pub(crate) async fn run(&self, lease: &Lease) {
        let restore_markers = async {
            while let Err(error) = self.mark_stored_objects(lease).await
                && !matches!(error, BackupError::Guest(_))
            {
                tracing::debug!(%error, "cannot find the tenants with stored Kubernetes objects");
                sleep(RETRY_PAUSE).await;
            }
        };
        let clocks = clocks::report(&self.store, &self.operator, self.failure_delay, lease);
        tokio::join!(self.keep_backup(lease), self.watch_store(lease), restore_markers, clocks);
    }

    /// Finds the Kubernetes history that the state has not seen arrive, so that its rules load.
    async fn mark_stored_objects(&self, lease: &Lease) -> Result<(), BackupError> {
        let (marked, manifests) =
            (kubernetes::marked_tenants(&self.store.view()), self.manifests.of(Signal::Table(resources())));
        for tenant in self.manifests.tenants().await? {
            if marked.contains(&tenant) {
                continue;
            }
            let lease = lease.during(&self.store.view().incarnation(tenant.as_str()));
            match manifests.refresh(&tenant).await {
                Ok(manifest) if manifest.blocks.is_empty() => {}
                Ok(_) => {
                    self.backup.claim().await?;
                    kubernetes::mark(&self.store, &tenant, &lease).await?;
                }
                Err(error) if error.is_transient() => return Err(error.into()),
                Err(error) => {
                    tracing::error!(%tenant, %error, "cannot load rules from stored Kubernetes objects")
                }
            }
        }
        Ok(())
    }

    async fn keep_backup(&self, lease: &Lease) {
        let (mut revisions, mut failing_since) = (self.store.watch(), None);
        loop {
            let mut seen = *revisions.borrow_and_update();
            let result = match Box::pin(self.backup.sync(None)).await {
                Err(BackupError::Guest(_)) => return,
                // An outage has its own alert.
                Err(BackupError::Storage(_)) if probe::probe(self.manifests.store()).await.is_err() => None,
                result => Some(result.map_err(|error| error.to_string())),
            };
            let is_done = match &result {
                Some(result) => self.observe(Trouble::BackupFailing, &mut failing_since, result, lease).await,
                None => false,
            };
            if !is_done {
                sleep(RETRY_PAUSE).await;
                continue;
            }
            loop {
                // `self` has the sender, so this cannot fail.
                let _ = revisions.changed().await;
                sleep(SAVE_PAUSE).await;
                let since = std::mem::replace(&mut seen, *revisions.borrow_and_update());
                if self.backup.is_outdated(since) {
                    break;
                }
            }
        }
    }

    async fn watch_store(&self, lease: &Lease) {
        let (interval, mut failing_since) = ((self.failure_delay / 4).max(Duration::from_secs(1)), None);
        for number in 0..=u64::MAX {
            let is_wanted = self.audience(&self.store.view()).iter().any(|(_, is_told)| *is_told);
            let result = match failing_since {
                _ if !is_wanted => Ok(()),
                Some(_) => probe::probe(self.manifests.store()).await,
                None => probe::check(self.manifests.store(), number).await,
            };
            self.observe(Trouble::StoreUnavailable, &mut failing_since, &result, lease).await;
            sleep(if result.is_ok() { interval } else { interval.min(RETRY_PAUSE) }).await;
        }
    }

    /// Each tenant, and whether it gets these alerts. Those that share the operator's receivers would only repeat the page.
    fn audience(&self, table: &Table) -> Vec<(TenantId, bool)> {
        let is_told = |tenant: &TenantId| {
            let rules = format!("{tenant}/rules/group/");
            has_own_receivers(table, tenant)
                || (*tenant == self.operator
                    && (self.scheduler.has_receivers(tenant) || table.scan(&rules).next().is_some()))
        };
        let tenants =
            table.scopes().filter_map(|(scope, _)| TenantId::new(scope).ok()).chain([self.operator.clone()]);
        tenants.map(|tenant| (tenant.clone(), !self.failure_delay.is_zero() && is_told(&tenant))).collect()
    }

    /// Raises an alert once failures have lasted, and resolves it after a success. Returns whether it is resolved.
    async fn observe(
        &self,
        trouble: Trouble,
        since: &mut Option<Instant>,
        result: &Result<(), String>,
        lease: &Lease,
    ) -> bool {
        if let (Err(error), None) = (result, &since) {
            tracing::error!(error, alert = trouble.name(), "the ruler cannot use the bucket");
        }
        *since = result.is_err().then(|| since.unwrap_or_else(Instant::now));
        if since.is_some_and(|since| since.elapsed() < self.failure_delay) {
            return false;
        }
        let stored = self.store.update(|table, transaction| {
            transaction.fence(lease);
            for (tenant, is_told) in self.audience(table) {
                // The error may name the bucket or another tenant.
                let description = (is_told && result.is_err()).then_some("The ruler's log has the error.");
                transaction.during(&table.incarnation(tenant.as_str()));
                trouble.report(table, transaction, &tenant, description);
            }
            Ok::<_, KvError>(())
        });
        stored.await.is_ok() && result.is_ok()
    }
}

//! Ends the objects of a cluster that leaves, and restores them if it returns (ADR 61). It also finds clusters that only blocks know of.
//!
//! The record says what is to be done before any row is written, and the rows can be written again. So any ruler can finish the work.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use prost::Message;
use sextant_history::{History, version_rows};
use sextant_kubernetes::Version;
use sextant_kv::{Incarnation, KvError, Lease, Table};
use sextant_model::{ScopedTenant, TenantId, clock};
use sextant_tables::{Signal, kubernetes::resources};
use tokio::time::{sleep, timeout};

use super::{
    Agents,
    record::{self, Cluster, Presence},
};
use crate::kubernetes::marker;

const PAUSE: Duration = Duration::from_millis(250);
/// A tenant's work is started again after this, so that it cannot hold up the others for good.
const WORK_WAIT: Duration = Duration::from_secs(300);
/// Objects that are written at a time.
const OBJECTS_MAX: usize = 500;
/// The memory of one read.
const READ_BYTES_MAX: usize = 512 << 20;
/// How often the whole history is searched for clusters.
const LISTING_PAUSE_MS: i64 = 86_400_000;
const MILLISECOND: i64 = 1_000_000;

pub(super) struct Departures<'a> {
    agents: &'a Agents,
    pending: Mutex<BTreeSet<TenantId>>,
}

/// Holds the time at which a tenant's history was last searched.
fn listing_key(tenant: &TenantId) -> String {
    format!("{tenant}/clusters-listed")
}

fn is_listing_due(table: &Table, tenant: &TenantId, now: i64) -> bool {
    let listed = table.get(&listing_key(tenant)).and_then(|value| i64::decode(value.clone()).ok());
    table.get(&marker(tenant.as_str())).is_some() && listed.is_none_or(|at| now - at > LISTING_PAUSE_MS)
}

fn is_moving(cluster: &Cluster) -> bool {
    matches!(cluster.presence(), Presence::Leaving | Presence::Returning)
}

impl<'a> Departures<'a> {
    pub fn new(agents: &'a Agents) -> Self {
        Self { agents, pending: Mutex::default() }
    }

    /// Queues a tenant if it has work to do, and returns whether it has.
    pub fn consider(&self, tenant: &TenantId, now: i64) -> bool {
        let table = self.agents.store.view();
        let has_work =
            is_listing_due(&table, tenant, now) || record::clusters(&table, tenant).values().any(is_moving);
        if has_work {
            self.pending.lock().insert(tenant.clone());
        }
        has_work
    }

    pub async fn run(&self, lease: &Lease) {
        let mut failing = BTreeSet::new();
        loop {
            sleep(PAUSE).await;
            let pending = std::mem::take(&mut *self.pending.lock());
            for tenant in pending {
                let incarnation = self.agents.store.view().incarnation(tenant.as_str());
                let work = Work {
                    agents: self.agents,
                    tenant: &tenant.unrestricted(),
                    lease: lease.during(&incarnation),
                    incarnation,
                };
                let Err(error) = timeout(WORK_WAIT, work.run()).await.map_err(Into::into).flatten() else {
                    failing.remove(&tenant);
                    continue;
                };
                if failing.insert(tenant.clone()) {
                    tracing::warn!(%tenant, %error, "cannot update the objects of clusters; will retry");
                }
                // A stale manifest may be the cause.
                let manifests = self.agents.tables.manifests.of(Signal::Table(resources()));
                let _ = timeout(WORK_WAIT, manifests.refresh(&tenant)).await;
            }
        }
    }
}

struct Work<'a> {
    agents: &'a Agents,
    tenant: &'a ScopedTenant,
    lease: Lease,
    incarnation: Incarnation,
}

impl Work<'_> {
    async fn run(&self) -> Result<()> {
        let held = AtomicUsize::new(0);
        let reserve = |bytes| held.fetch_add(bytes, Relaxed) + bytes <= READ_BYTES_MAX;
        let history = || {
            held.store(0, Relaxed);
            History { source: &self.agents.tables, tenant: self.tenant, reserve: &reserve }
        };
        let clusters = record::clusters(&self.agents.store.view(), self.tenant);
        for (name, cluster) in &clusters {
            match cluster.presence() {
                Presence::Leaving => self.leave(&history, name, cluster).await?,
                Presence::Returning => self.restore(&history, name, cluster).await?,
                Presence::Present | Presence::Left => {}
            }
        }
        let is_due = is_listing_due(&self.agents.store.view(), self.tenant, clock::now_ms());
        if is_due { self.list(history()).await } else { Ok(()) }
    }

    async fn leave<'h>(
        &self,
        history: &(dyn Fn() -> History<'h> + Sync),
        name: &str,
        cluster: &Cluster,
    ) -> Result<()> {
        let existing = history().existing(name, i64::MAX).await?;
        // Its objects were last known to exist when it was last heard.
        let last = existing.iter().map(|version| version.time).fold(cluster.heard * MILLISECOND, i64::max);
        let ended = cluster.ended_ns.unwrap_or(last.saturating_add(1));
        // These rows must not count as its return.
        let choose = |cluster: &mut Cluster| {
            cluster.ended_ns = Some(ended);
            cluster.left = cluster.left.max(ended / MILLISECOND + 1);
        };
        self.change(name, Presence::Leaving, &choose).await?;
        for uids in Vec::from_iter(existing.into_iter().map(|version| version.id.uid)).chunks(OBJECTS_MAX) {
            self.write(name, history().departures(name, uids, ended).await?).await?;
        }
        self.change(name, Presence::Leaving, &|cluster| cluster.set_presence(Presence::Left)).await?;
        tracing::info!(tenant = %self.tenant.id(), cluster = name, is_retired = cluster.is_retired, "a cluster has left");
        Ok(())
    }

    async fn restore<'h>(
        &self,
        history: &(dyn Fn() -> History<'h> + Sync),
        name: &str,
        cluster: &Cluster,
    ) -> Result<()> {
        if let Some(ended) = cluster.ended_ns {
            for uids in history().restorable(name, ended).await?.chunks(OBJECTS_MAX) {
                self.write(name, history().restorations(name, uids, ended).await?).await?;
            }
        }
        let finish = |cluster: &mut Cluster| {
            *cluster = Cluster { ended_ns: None, is_retired: false, ..*cluster };
            cluster.set_presence(Presence::Present);
        };
        self.change(name, Presence::Returning, &finish).await?;
        tracing::info!(tenant = %self.tenant.id(), cluster = name, "a cluster has returned");
        Ok(())
    }

    /// Reports the clusters that have rows, and forgets those that have left and whose rows have expired.
    async fn list(&self, history: History<'_>) -> Result<()> {
        let (found, now) = (history.clusters().await?, clock::now_ms());
        let update = self.agents.store.update(|table, transaction| {
            transaction.fence(&self.lease);
            transaction.put(listing_key(self.tenant), now.encode_to_vec());
            for (name, cluster) in record::clusters(table, self.tenant) {
                let has_expired = !found.contains_key(&name) && now - cluster.left > LISTING_PAUSE_MS;
                if cluster.presence() == Presence::Left && has_expired {
                    transaction.delete(record::cluster_key(self.tenant, &name));
                }
            }
            Ok::<_, KvError>(())
        });
        update.await?;
        self.agents.uploads.add(self.tenant, found);
        Ok(())
    }

    async fn write(&self, cluster: &str, versions: Vec<Version>) -> Result<()> {
        if !versions.is_empty() {
            let (rows, fence) =
                (version_rows(cluster, &versions)?, self.agents.store.write_fence(self.incarnation.clone()));
            let rejected = self.agents.rows.write_rows(self.tenant, resources(), rows, fence).await?;
            ensure!(rejected == 0, "{rejected} objects of cluster {cluster} were rejected");
        }
        Ok(())
    }

    async fn change(&self, name: &str, from: Presence, change: &(dyn Fn(&mut Cluster) + Sync)) -> Result<()> {
        let update = self.agents.store.update(|table, transaction| {
            let stored =
                record::cluster(table, self.tenant, name).filter(|cluster| cluster.presence() == from);
            let mut cluster = stored.ok_or(KvError::Conflict)?;
            change(&mut cluster);
            transaction.fence(&self.lease);
            transaction.put(record::cluster_key(self.tenant, name), cluster.encode_to_vec());
            Ok::<_, KvError>(())
        });
        Ok(update.await?)
    }
}

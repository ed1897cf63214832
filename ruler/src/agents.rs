//! Keeps the record of when each agent and cluster was last heard (ADRs 60 and 61). One ruler does this for all tenants.
//!
//! A round reads a tenant's heartbeats ([`roster`]), updates the stored [`record`], and writes its [`verdict`] as a series, which rules,
//! views and the diagnosis read. Queriers [`follow`] the record to complete the series of silent targets.

mod api;
mod departure;
mod details;
mod follow;
mod missing;
mod pause;
mod reads;
mod record;
mod roster;
mod round;
#[cfg(test)]
mod tests;
mod verdict;
mod watch;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream};
use parking_lot::Mutex;
use sextant_kv::{Incarnation, Lease, Store, scope};
use sextant_model::{TenantId, clock};
use sextant_proto::{FormatVersion, QueryClient, WriteSink};
use sextant_storage_table::TableSource;
use tokio::time::timeout;

pub use self::follow::{SILENCES_PREFIX, SilentUp, follow_silent_targets};
pub(crate) use self::{
    api::routes,
    pause::pause,
    record::{has_agents, is_cluster_key, paused_clusters},
};
use self::{departure::Departures, round::Round, watch::Watch};
use crate::{RowSink, activity::metric_writers, exporters::ExporterWatch, kubernetes::marked_tenants};

/// Tenants that are read at a time.
const TENANTS_MAX: usize = 8;
const ROUND_WAIT: Duration = Duration::from_secs(20);
/// A tenant that writes metrics is checked for a first agent after this many milliseconds for each tenant, within these bounds.
const PROBE_PAUSE: i64 = 100;
const PROBE_PAUSE_MIN: i64 = 2_000;
const PROBE_PAUSE_MAX: i64 = 60_000;

/// For each cluster, the time of its latest object in Unix milliseconds.
type Uploaded = BTreeMap<String, i64>;

/// The clusters whose objects were seen since a tenant's last round.
#[derive(Clone, Default)]
pub(crate) struct Uploads(Arc<Mutex<BTreeMap<TenantId, Uploaded>>>);

impl Uploads {
    /// The times are in nanoseconds.
    pub(crate) fn add(&self, tenant: &TenantId, clusters: BTreeMap<String, i64>) {
        let mut tenants = self.0.lock();
        for (cluster, time) in clusters {
            let known = tenants.entry(tenant.clone()).or_default().entry(cluster).or_default();
            *known = (time / 1_000_000).max(*known);
        }
    }
}

pub(crate) struct Agents {
    pub store: Store,
    pub queries: Arc<dyn QueryClient>,
    pub samples: Arc<dyn WriteSink>,
    pub rows: Arc<dyn RowSink>,
    pub tables: TableSource,
    pub uploads: Uploads,
    pub stale_after: Duration,
}

#[derive(Default)]
struct Tenant {
    incarnation: Option<Incarnation>,
    watch: Watch,
    /// Looks for the first heartbeat in the heads' index, which costs less than a query.
    probe: ExporterWatch,
    has_written: bool,
    probed_ms: i64,
    due_ms: i64,
    is_failing: bool,
}

impl Agents {
    pub(crate) async fn run(&self, lease: &Lease) {
        let departures = Departures::new(self);
        tokio::join!(self.watch(&departures, lease), departures.run(lease));
    }

    async fn watch(&self, departures: &Departures<'_>, lease: &Lease) {
        let (mut tenants, mut seen) = (BTreeMap::<TenantId, Tenant>::new(), None);
        let mut writers = metric_writers(&*self.tables.shards);
        while let Some(written) = writers.next().await {
            for id in written.into_iter().flatten() {
                tenants.entry(id).or_default().has_written = true;
            }
            let uploaded = Vec::from_iter(self.uploads.0.lock().keys().cloned());
            for id in self.edited(&mut seen).into_iter().chain(uploaded) {
                tenants.entry(id).or_default().due_ms = 0;
            }
            let now = clock::now_ms();
            let pause = (tenants.len() as i64 * PROBE_PAUSE).clamp(PROBE_PAUSE_MIN, PROBE_PAUSE_MAX);
            let mut updates = Vec::new();
            for (id, tenant) in &mut tenants {
                let probes =
                    tenant.has_written && !tenant.watch.has_agents && now - tenant.probed_ms >= pause;
                if probes || now >= tenant.due_ms {
                    updates.push(self.update(id, tenant, probes, departures, lease));
                }
            }
            stream::iter(updates).buffer_unordered(TENANTS_MAX).collect::<()>().await;
            tenants.retain(|_, tenant| tenant.due_ms < i64::MAX || now - tenant.probed_ms < PROBE_PAUSE_MAX);
        }
    }

    /// The tenants whose clusters may have changed since the revision `seen`, which is advanced.
    fn edited(&self, seen: &mut Option<u64>) -> BTreeSet<TenantId> {
        let table = self.store.view();
        let named = |name: &str| TenantId::new(name).ok();
        if let Some(changed) = seen.replace(table.revision()).and_then(|seen| table.changed_since(seen)) {
            return changed
                .filter(|(key, _)| is_cluster_key(key))
                .filter_map(|(key, _)| named(scope(key)))
                .collect();
        }
        let mut all = marked_tenants(&table);
        all.extend(table.scopes().filter_map(|(name, _)| named(name)).filter(|id| has_agents(&table, id)));
        all.extend(table.scan(SILENCES_PREFIX).filter_map(|(key, _)| record::tenant_of_silence(key)));
        all
    }

    async fn update(
        &self,
        id: &TenantId,
        tenant: &mut Tenant,
        probes: bool,
        departures: &Departures<'_>,
        lease: &Lease,
    ) {
        let (incarnation, whole) = (self.store.view().incarnation(id.as_str()), &id.unrestricted());
        if tenant.incarnation.get_or_insert_with(|| incarnation.clone()) != &incarnation {
            *tenant = Tenant { incarnation: Some(incarnation.clone()), ..Tenant::default() };
        }
        if probes {
            let heartbeat = BTreeSet::from([reads::HEARTBEAT.to_owned()]);
            let polled = timeout(ROUND_WAIT, tenant.probe.poll(&self.tables, whole, &heartbeat)).await;
            tenant.has_written = !matches!(polled, Ok(Ok(()))) || !tenant.probe.is_current;
            tenant.probed_ms = clock::now_ms();
            tenant.watch.has_agents = !std::mem::take(&mut tenant.probe.request_metrics).is_empty();
        }
        let uploaded = self.uploads.0.lock().remove(id).unwrap_or_default();
        tenant.watch.uploaded.extend(uploaded);
        let (lease, now) = (lease.during(&incarnation), clock::now_ms());
        let round = Round {
            store: &self.store,
            queries: &*self.queries,
            samples: &*self.samples,
            tenant: whole,
            lease: &lease,
            fence: self.store.write_fence(incarnation),
            stale_after_ms: stale_after_ms(self.stale_after, self.tables.shards.format_version()),
            now,
        };
        let result = timeout(ROUND_WAIT, round.run(&mut tenant.watch)).await.map_err(Into::into).flatten();
        if let Err(error) = result.as_ref().map_err(ToString::to_string)
            && !tenant.is_failing
        {
            tracing::warn!(tenant = %id, error, "cannot check which agents are heard");
        }
        tenant.is_failing = result.is_err();
        let has_work = departures.consider(id, now);
        let is_needed = has_work || tenant.is_failing || !tenant.watch.is_idle;
        tenant.due_ms = if is_needed { now + tenant.watch.pause_ms() } else { i64::MAX };
    }
}

/// 0 for never. While 0.5.0 may run, no cluster goes stale: its compactor could delete the ended objects without a grace period.
fn stale_after_ms(setting: Duration, format: FormatVersion) -> i64 {
    if format >= FormatVersion::V5 { setting.as_millis() as i64 } else { 0 }
}

//! Stores the rules that depend on a tenant's data: PrometheusRule objects, and the built-in ones. One ruler does this for all.
//!
//! A tenant is read only after it has written or its rules have changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Context, Result};
use futures::{StreamExt, future::join_all, stream};
use sextant_kubernetes::{Action, ObjectFilter, RULE_KINDS, Version};
use sextant_kv::{Incarnation, Lease, Store, scope};
use sextant_model::{ScopedTenant, TenantId};
use sextant_proto::QueryLanguage;
use sextant_rule_scheduler::{Catalog, Namespace, OBJECTIVES_SUFFIX, Source};
use sextant_rules::parse_file;
use sextant_shard::ShardId;
use sextant_storage::{ActivityFeed, ChangeFeed};
use sextant_storage_table::TableSource;
use sextant_tables::{Signal, kubernetes::resources};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::{
    HistoryOf,
    agents::{Agents, has_agents, is_cluster_key, pause, paused_clusters},
    builtin::{Overrides, Pack, Wanted},
    exporters::ExporterWatch,
    kubernetes::{News, ResourceWatch, mark, marked_tenants, marker},
};

const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// How long a round waits for a tenant's objects, and for its manifest.
const READ_WAIT: Duration = Duration::from_secs(3);
const POLL_WAIT: Duration = Duration::from_secs(20);
/// How often a tenant that has written only metrics is checked for new exporters. Its rules alone write every few seconds.
const EXPORTERS_PAUSE: Duration = Duration::from_secs(10);
/// Tenants that are updated at a time.
const TENANTS_MAX: usize = 8;

/// Which tenants get the built-in rules.
pub(crate) enum Builtin {
    Nobody,
    /// Those with agents get the rules about their silence.
    OnlyAgents,
    /// Those with Kubernetes history, and this one. Any tenant gets the rules of its exporters and of its requests.
    Kubernetes(Option<TenantId>),
}

pub(crate) struct Sources {
    pub store: Store,
    pub catalog: Catalog,
    pub tables: TableSource,
    pub history_of: HistoryOf,
    pub pack: Pack,
    pub builtin: Builtin,
    pub agents: Agents,
}

#[derive(Default)]
struct Tenant {
    /// What the other fields were derived in.
    incarnation: Option<Incarnation>,
    watch: ResourceWatch,
    /// Whether the stored PrometheusRules are those of the history, or will be after `reading`.
    is_current: bool,
    /// The read of all objects. It needs the bucket, so it may last for many rounds.
    reading: JoinSet<Result<Vec<Version>>>,
    has_objects: bool,
    /// The clusters whose PrometheusRules are left out.
    paused: BTreeSet<String>,
    exporters: Option<ExporterWatch>,
    /// What the built-in rules were last stored with; `Some(None)` if they were removed.
    pack: Option<Option<(Wanted, Overrides)>>,
    is_failing: bool,
    /// Whether the last update has left nothing to do, and nothing has happened since.
    is_settled: bool,
    /// The same for its objects alone. Rules write metrics, which must not cause reads of objects.
    are_objects_settled: bool,
    /// Whether its built-in rules were replaced since unused texts were last removed.
    has_new_pack: bool,
    /// When it was last updated only because of its metrics.
    metrics_checked: Option<Instant>,
}

impl Tenant {
    fn needs_update(&self) -> bool {
        let is_paused = self.metrics_checked.is_some_and(|at| at.elapsed() < EXPORTERS_PAUSE);
        !(self.is_settled || (self.are_objects_settled && is_paused))
    }
}

impl Sources {
    /// The record of clusters shares the lease, because this loop sees their objects arrive.
    pub(crate) async fn run(&self, lease: &Lease) {
        tokio::join!(Box::pin(self.store_rules(lease)), Box::pin(self.agents.run(lease)));
    }

    async fn store_rules(&self, lease: &Lease) {
        let mut tenants = BTreeMap::<TenantId, Tenant>::new();
        // Deletions and retention add no row to a head.
        let mut feed = ChangeFeed::new(self.tables.shards.clone(), &self.tables.manifests);
        let (mut activity, mut seen) = (ActivityFeed::default(), None);
        loop {
            let (written, changed) = (activity.poll(&*self.tables.shards).await, feed.poll().await);
            let mut ids = match (written, &changed, self.edited(&mut seen)) {
                (Some(written), Some(_), Some(edited)) => {
                    let mut ids = BTreeSet::from_iter(edited);
                    for (id, signal) in written {
                        if signal == resources().name() {
                            ids.insert(id);
                        } else if signal == Signal::Metrics.name() {
                            tenants.entry(id).or_default().is_settled = false;
                        }
                    }
                    ids
                }
                _ => {
                    let (ids, is_complete) = self.tenants().await;
                    tenants.retain(|id, _| ids.contains(id));
                    seen = seen.filter(|_| is_complete);
                    ids
                }
            };
            if changed.is_none() {
                tenants.values_mut().for_each(|tenant| tenant.is_current = false);
            }
            for (id, _) in changed.into_iter().flatten().filter(|(_, signal)| signal == resources().name()) {
                if let Some(tenant) = tenants.get_mut(&id) {
                    tenant.is_current = false;
                    ids.insert(id);
                }
            }
            for id in ids {
                let tenant = tenants.entry(id).or_default();
                (tenant.is_settled, tenant.are_objects_settled) = (false, false);
            }
            let unsettled = tenants.iter_mut().filter(|(_, tenant)| tenant.needs_update());
            let updates: Vec<_> = unsettled.map(|(id, tenant)| self.update(id, tenant, lease)).collect();
            stream::iter(updates).buffer_unordered(TENANTS_MAX).collect::<()>().await;
            if tenants.values().any(|tenant| tenant.has_new_pack)
                && self.catalog.remove_unused_texts(lease).await.is_ok()
            {
                tenants.values_mut().for_each(|tenant| tenant.has_new_pack = false);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The tenants whose groups, clusters or marker have changed since the revision `seen`, which is advanced. `None` if that is unknown.
    fn edited(&self, seen: &mut Option<u64>) -> Option<Vec<TenantId>> {
        let table = self.store.view();
        let keys = table.changed_since(seen.replace(table.revision())?)?.map(|(key, _)| key);
        let edited = keys
            .filter(|key| key.contains("/rules/group/") || is_cluster_key(key) || *key == marker(scope(key)));
        Some(edited.filter_map(|key| TenantId::new(scope(key)).ok()).collect())
    }

    async fn update(&self, id: &TenantId, tenant: &mut Tenant, lease: &Lease) {
        let incarnation = self.store.view().incarnation(id.as_str());
        let lease = &lease.during(&incarnation);
        if tenant.incarnation.as_ref() != Some(&incarnation) {
            *tenant = Tenant { incarnation: Some(incarnation), ..Tenant::default() };
        }
        if tenant.are_objects_settled {
            tenant.metrics_checked = Some(Instant::now());
        }
        let whole = &id.unrestricted();
        let objects = match tenant.are_objects_settled {
            true => Ok(()),
            false => self.store_objects(whole, tenant, lease).await,
        };
        tenant.are_objects_settled = objects.is_ok() && !tenant.watch.is_behind;
        let error = objects.and(self.store_pack(whole, tenant, lease).await).err();
        if let Some(error) = error.as_ref().filter(|_| !tenant.is_failing && tenant.has_objects) {
            tracing::warn!(tenant = %id, %error, "cannot read all PrometheusRule objects; the stored rules keep running");
        }
        tenant.is_failing = error.is_some();
        tenant.is_settled = !tenant.is_failing
            && tenant.are_objects_settled
            && tenant.exporters.as_ref().is_none_or(|watch| watch.is_current);
    }

    /// Those with recent data, and those that have or need stored rules. Also returns whether all shards have responded.
    async fn tenants(&self) -> (BTreeSet<TenantId>, bool) {
        let shards = &self.tables.shards;
        let in_heads = join_all((0..shards.shard_count()).map(|shard| shards.tenants(ShardId(shard)))).await;
        let is_complete = in_heads.iter().all(Result::is_ok);
        let mut tenants = marked_tenants(&self.store.view());
        tenants.extend(in_heads.into_iter().flatten().flatten().chain(self.catalog.tenants(Source::Builtin)));
        if let Builtin::Kubernetes(Some(tenant)) = &self.builtin {
            tenants.insert(tenant.clone());
        }
        (tenants, is_complete)
    }

    async fn store_objects(&self, id: &ScopedTenant, tenant: &mut Tenant, lease: &Lease) -> Result<()> {
        let key = marker(id.as_str());
        let is_marked = self.store.view().get(&key).is_some();
        tenant.has_objects |= is_marked;
        let news = timeout(POLL_WAIT, tenant.watch.poll(&self.tables, id, &RULE_KINDS))
            .await
            .context("no response")??;
        self.agents.uploads.add(id, std::mem::take(&mut tenant.watch.clusters));
        let paused = paused_clusters(&self.store.view(), id);
        tenant.is_current &= tenant.paused == paused;
        tenant.paused = paused;
        tenant.has_objects |= news > News::Nothing;
        tenant.is_current &= news < News::Rules;
        if !tenant.has_objects {
            return Ok(());
        }
        if !is_marked {
            mark(&self.store, id, lease).await?;
        }
        let mut wait = Duration::ZERO;
        if !std::mem::replace(&mut tenant.is_current, true) {
            tenant.reading = JoinSet::from_iter([self.read_objects(id.clone())]);
            wait = if tenant.is_failing { wait } else { READ_WAIT };
        }
        let error = match timeout(wait, tenant.reading.join_next()).await {
            Ok(None) => return Ok(()),
            Ok(Some(read)) => {
                tenant.is_current = false;
                match read? {
                    Ok(objects) => {
                        let mut running = namespaces(objects).0;
                        pause(&mut running, &tenant.paused, &self.builtin, &self.pack);
                        self.catalog.replace(id, Source::Kubernetes, &running, Some(lease)).await?;
                        tenant.is_current = true;
                        tenant.watch.changed_uids.clear();
                        return Ok(());
                    }
                    Err(error) => error,
                }
            }
            Err(_) => anyhow::anyhow!("no response within {READ_WAIT:?}"),
        };
        // The heads have the latest edits, so these take effect without the bucket.
        if !tenant.watch.changed_uids.is_empty() {
            let versions = tenant.watch.changed(&self.tables, id, &RULE_KINDS).await?;
            let (mut changed, removed) = namespaces(versions);
            pause(&mut changed, &tenant.paused, &self.builtin, &self.pack);
            self.catalog.amend(id, Source::Kubernetes, &changed, &removed, Some(lease)).await?;
            tenant.watch.changed_uids.clear();
        }
        Err(error)
    }

    fn read_objects(&self, tenant: ScopedTenant) -> impl Future<Output = Result<Vec<Version>>> + use<> {
        let (manifests, history_of) =
            (self.tables.manifests.of(Signal::Table(resources())), self.history_of.clone());
        async move {
            manifests.refresh(&tenant).await?;
            let filter =
                ObjectFilter { kinds: RULE_KINDS.map(str::to_owned).into(), ..ObjectFilter::default() };
            Ok(history_of(vec![tenant]).state(&filter, i64::MAX).await?)
        }
    }

    async fn store_pack(&self, id: &ScopedTenant, tenant: &mut Tenant, lease: &Lease) -> Result<()> {
        let agents = has_agents(&self.store.view(), id);
        let mut wanted = matches!(self.builtin, Builtin::OnlyAgents).then(|| Wanted::only_agents(agents));
        if let Builtin::Kubernetes(also) = &self.builtin {
            let markers = &self.pack.markers;
            let watch = tenant
                .exporters
                .get_or_insert_with(|| ExporterWatch::resume(&self.catalog.groups(id), markers));
            if let Ok(Err(error)) = timeout(READ_WAIT, watch.poll(&self.tables, id, markers)).await {
                tracing::debug!(tenant = %id.id(), %error, "cannot check for new exporters");
            }
            wanted = Some(Wanted {
                kubernetes: tenant.has_objects || also.as_ref() == Some(id.id()),
                agents,
                exporters: watch.groups.clone(),
                request_metrics: watch.request_metrics.clone(),
            });
        }
        // A team's rule must not replace a built-in one for everybody.
        let pack = wanted
            .filter(|wanted| !wanted.is_nothing())
            .map(|wanted| (wanted, self.pack.overrides(&self.catalog.unscoped_groups(id))));
        if tenant.pack.as_ref() != Some(&pack) {
            let namespaces = pack
                .as_ref()
                .map(|(wanted, overrides)| self.pack.namespaces(wanted, overrides))
                .transpose()
                .map_err(anyhow::Error::msg)?
                .unwrap_or_default();
            self.catalog.replace(id, Source::Builtin, &namespaces, Some(lease)).await?;
            let replaced = |pack: Option<&(Wanted, Overrides)>| {
                pack.map(|(_, names)| Vec::from_iter(names.keys().cloned()))
            };
            let mut new = replaced(pack.as_ref()).unwrap_or_default();
            let known = replaced(tenant.pack.iter().flatten().next()).unwrap_or_default();
            new.retain(|name| !known.contains(name));
            if !new.is_empty() {
                tracing::warn!(
                    tenant = %id.id(),
                    rules = new.join(", "),
                    "your rules replace the built-in rules of these names; to change only some alerts, use ruler.tuning"
                );
            }
            (tenant.pack, tenant.has_new_pack) = (Some(pack), true);
        }
        Ok(())
    }
}

/// The latest of these versions: the objects that exist, and the names of the deleted ones.
fn namespaces(mut versions: Vec<Version>) -> (Vec<Namespace>, BTreeSet<String>) {
    let is_sloth = |version: &Version| version.id.api_version.starts_with("sloth.slok.dev/");
    versions
        .retain(|version| is_sloth(version) || version.id.api_version.starts_with("monitoring.coreos.com/"));
    // An object that was deleted and created again may briefly appear twice.
    versions.sort_by_key(|version| version.time);
    let name = |version: &Version| {
        let (id, suffix) = (&version.id, if is_sloth(version) { OBJECTIVES_SUFFIX } else { "" });
        format!("kubernetes/{}/{}/{}{suffix}", id.cluster, id.namespace, id.name)
    };
    let (mut existing, mut deleted) = (BTreeMap::<_, &Version>::new(), BTreeSet::new());
    for version in &versions {
        let name = name(version);
        if version.action != Action::Deleted {
            deleted.remove(&name);
            existing.insert(name, version);
        } else if existing.get(&name).is_none_or(|known| known.id.uid == version.id.uid) {
            existing.remove(&name);
            deleted.insert(name);
        }
    }
    // Sloth's controller writes a PrometheusRule of the same name. Running both would record each series twice.
    let generated = existing.iter().filter(|(_, version)| version.object.contains("\"sloth_slo_info\""));
    for name in Vec::from_iter(generated.map(|(name, _)| format!("{name}{OBJECTIVES_SUFFIX}"))) {
        existing.remove(&name);
        deleted.insert(name);
    }
    let parse = |(name, version): (String, &Version)| {
        let groups =
            parse_file(&name, &version.object, QueryLanguage::PromQl).map_err(|errors| errors.to_string());
        Namespace { name, cluster: Some(version.id.cluster.clone()), groups }
    };
    (existing.into_iter().map(parse).collect(), deleted)
}

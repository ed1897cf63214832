//! Stores the rules that depend on Kubernetes: PrometheusRule objects, and the built-in ones. One ruler does this for all.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::Result;
use futures::future::join_all;
use sextant_kubernetes::{ObjectFilter, Version};
use sextant_kv::{Incarnation, KvError, Lease, Store};
use sextant_model::TenantId;
use sextant_proto::ShardId;
use sextant_rule_scheduler::{Catalog, Namespace, Source};
use sextant_rules::{QueryLanguage, parse_file};
use sextant_storage::TableSource;

use crate::{
    HistoryOf,
    builtin::{Overrides, Pack},
    kubernetes::{News, RULE_KIND, ResourceWatch, marked_tenants, marker},
};

const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Which tenants get the built-in rules.
pub(crate) enum Builtin {
    Nobody,
    /// Those with Kubernetes history, and this one.
    Kubernetes(Option<TenantId>),
}

pub(crate) struct Sources {
    pub store: Store,
    pub catalog: Catalog,
    pub tables: TableSource,
    pub history_of: HistoryOf,
    pub pack: Pack,
    pub builtin: Builtin,
}

#[derive(Default)]
struct Tenant {
    /// What the other fields were derived in.
    incarnation: Option<Incarnation>,
    watch: ResourceWatch,
    /// Whether the stored PrometheusRules are those of the history.
    is_current: bool,
    has_objects: bool,
    /// What the built-in rules were last stored with; `Some(None)` if they were removed.
    pack: Option<Option<Overrides>>,
    is_failing: bool,
}

impl Sources {
    pub(crate) async fn run(&self, lease: &Lease) {
        let mut tenants = BTreeMap::<TenantId, Tenant>::new();
        loop {
            let ids = self.tenants().await;
            tenants.retain(|id, _| ids.contains(id));
            for id in ids {
                let tenant = tenants.entry(id.clone()).or_default();
                let incarnation = self.store.view().incarnation(id.as_str());
                let lease = &lease.during(&incarnation);
                if tenant.incarnation.as_ref() != Some(&incarnation) {
                    *tenant = Tenant { incarnation: Some(incarnation), ..Tenant::default() };
                }
                let objects = self.store_objects(&id, tenant, lease).await;
                let error = objects.and(self.store_pack(&id, tenant, lease).await).err();
                if let Some(error) = error.as_ref().filter(|_| !tenant.is_failing && tenant.has_objects) {
                    tracing::warn!(tenant = %id, %error, "rules from Kubernetes are not updated; the stored ones keep running");
                }
                tenant.is_failing = error.is_some();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Those with recent data, and those that have or need stored rules.
    async fn tenants(&self) -> BTreeSet<TenantId> {
        let shards = &self.tables.shards;
        let in_heads = join_all((0..shards.shard_count()).map(|shard| shards.tenants(ShardId(shard)))).await;
        let mut tenants = marked_tenants(&self.store.view());
        tenants.extend(in_heads.into_iter().flatten().flatten().chain(self.catalog.tenants(Source::Builtin)));
        if let Builtin::Kubernetes(Some(tenant)) = &self.builtin {
            tenants.insert(tenant.clone());
        }
        tenants
    }

    async fn store_objects(&self, id: &TenantId, tenant: &mut Tenant, lease: &Lease) -> Result<()> {
        let key = marker(id.as_str());
        let is_marked = self.store.view().get(&key).is_some();
        tenant.has_objects |= is_marked;
        let news = tenant.watch.poll(&self.tables, id).await?;
        tenant.has_objects |= news > News::Nothing;
        tenant.is_current &= news < News::Rules;
        if tenant.has_objects && !tenant.is_current {
            let filter = ObjectFilter { kinds: vec![RULE_KIND.to_owned()], ..ObjectFilter::default() };
            let mut objects = (self.history_of)(vec![id.clone()]).state(&filter, i64::MAX).await?;
            // An object that was deleted and created again may briefly appear twice.
            objects.sort_by_key(|object| object.time);
            let objects =
                objects.iter().filter(|object| object.id.api_version.starts_with("monitoring.coreos.com/"));
            let by_name: BTreeMap<_, _> = objects.map(namespace).map(|n| (n.name.clone(), n)).collect();
            self.catalog
                .replace(id, Source::Kubernetes, &Vec::from_iter(by_name.into_values()), Some(lease))
                .await?;
            tenant.is_current = true;
        }
        if tenant.has_objects && !is_marked {
            let mark = self.store.update(|_, transaction| {
                transaction.fence(lease);
                transaction.put(&key, "");
                Ok::<_, KvError>(())
            });
            mark.await?;
        }
        Ok(())
    }

    async fn store_pack(&self, id: &TenantId, tenant: &mut Tenant, lease: &Lease) -> Result<()> {
        let is_wanted = matches!(&self.builtin, Builtin::Kubernetes(also) if tenant.has_objects || also.as_ref() == Some(id));
        let pack = is_wanted.then(|| self.pack.overrides(&self.catalog.groups(id)));
        if tenant.pack.as_ref() != Some(&pack) {
            let namespaces =
                pack.as_ref().map(|overrides| self.pack.namespaces(overrides)).unwrap_or_default();
            self.catalog.replace(id, Source::Builtin, &namespaces, Some(lease)).await?;
            tenant.pack = Some(pack);
        }
        Ok(())
    }
}

fn namespace(Version { id, object, .. }: &Version) -> Namespace {
    let name = format!("kubernetes/{}/{}/{}", id.cluster, id.namespace, id.name);
    let groups = parse_file(&name, object, QueryLanguage::PromQl).map_err(|errors| errors.to_string());
    Namespace { name, cluster: Some(id.cluster.clone()), groups }
}

//! Widens a caller's scope to what it may read without owning it. Only the nodes under its pods depend on data, so they are looked up
//! here, and only for the queries that can return them.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    slice,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use serde_json::Value;
use sextant_history::{Bodies, History, HistoryError, Pick};
use sextant_kubernetes::{ObjectFilter, Version};
use sextant_model::{
    CLUSTER_LABELS, METRIC_NAME, MatchOp, Matcher, Scope, ScopeEntry, ScopedTenant, TenantId, clock,
};
use sextant_promql_eval::Select;
use sextant_tables::{Table, kubernetes};

use super::Engine;
use crate::{
    dataset::{Dataset, Selection, read_history},
    error::QueryError,
};

/// The metrics of a node's state and load. Other names with `node_` may be a rule's or an application's.
const NODE_METRICS: [&str; 17] = [
    "kube_node_*",
    "node_boot_time_seconds",
    "node_cpu_*",
    "node_disk_*",
    "node_filefd_*",
    "node_filesystem_*",
    "node_load*",
    "node_memory_*",
    "node_netstat_*",
    "node_network_*",
    "node_nf_conntrack_*",
    "node_pressure_*",
    "node_sockstat_*",
    "node_time*",
    "node_uname_info",
    "node_vmstat_*",
    SILENT_SINCE,
];
/// Says what is unknown of a node, or without the label `node` of its cluster.
const SILENT_SINCE: &str = "sextant_silent_since_seconds";
/// Where node_exporter listens. Some charts leave it in `instance`, and add no label `node`.
const EXPORTER_PORT: u16 = 9100;
/// The fields of a node's status that list what all teams have on it.
const SHARED_FIELDS: [&str; 3] = ["images", "volumesAttached", "volumesInUse"];
/// How long a node stays visible after the last pod has left. A failed node loses its pods within minutes.
const LOOKBACK_MS: i64 = 24 * 3_600_000;
/// A result is used for this many times as long as it took to find, up to [`KEPT_MAX`].
const KEPT_FACTOR: u32 = 50;
const KEPT_MAX: Duration = Duration::from_secs(60);
const PAGE_BYTES: usize = 8 << 20;

/// Whether a team can write in a tenant's cluster and namespace.
type IsTeams = Box<dyn Fn(&TenantId, &str, &str) -> bool + Send + Sync>;
/// A scope with its nodes, and when that is outdated.
type Slot = Arc<tokio::sync::Mutex<Option<(Scope, Instant)>>>;

#[derive(Default)]
pub(crate) struct Sights {
    is_teams: OnceLock<IsTeams>,
    /// By qualified tenant.
    found: Mutex<HashMap<String, Slot>>,
}

impl Sights {
    fn slot(&self, tenant: &ScopedTenant) -> Slot {
        let (key, now, mut found) = (tenant.qualified(), Instant::now(), self.found.lock());
        if !found.contains_key(&key) {
            let is_current =
                |kept: &Option<(Scope, Instant)>| kept.as_ref().is_some_and(|(_, end)| *end > now);
            found.retain(|_, slot| slot.try_lock().ok().is_none_or(|kept| is_current(&kept)));
        }
        found.entry(key).or_default().clone()
    }
}

/// Whether a read needs the caller's nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Nodes {
    With,
    Without,
}

impl Nodes {
    pub(crate) fn for_selects<'a>(selects: impl IntoIterator<Item = &'a Select>) -> Self {
        let is_other = |name: &&str| NODE_METRICS.iter().all(|m| !name.starts_with(m.trim_end_matches('*')));
        let excludes = |m: &Matcher| {
            m.name == METRIC_NAME
                && !m.is_negative()
                && m.literals().is_some_and(|names| names.iter().all(is_other))
        };
        if selects.into_iter().all(|select| select.matchers.iter().any(excludes)) {
            Self::Without
        } else {
            Self::With
        }
    }

    pub(crate) fn for_objects(ObjectFilter { kinds, namespaces, .. }: &ObjectFilter) -> Self {
        let allows = |list: &[String], value| list.is_empty() || list.iter().any(|one| one == value);
        if allows(kinds, "Node") && allows(namespaces, "") { Self::With } else { Self::Without }
    }
}

/// The nodes of some pods, by cluster.
#[derive(Default)]
struct Hosts {
    names: BTreeMap<String, BTreeSet<String>>,
    exporters: BTreeMap<String, BTreeSet<String>>,
}

impl Hosts {
    fn add(&mut self, cluster: &str, node: Option<&str>, address: Option<&str>) {
        // A stored name must not act as a pattern.
        let Some(node) =
            node.filter(|node| !node.is_empty() && !node.contains('*') && !cluster.contains('*'))
        else {
            return;
        };
        self.names.entry(cluster.to_owned()).or_default().insert(node.to_owned());
        let exporter =
            address.and_then(|ip| ip.parse().ok()).map(|ip| std::net::SocketAddr::new(ip, EXPORTER_PORT));
        self.exporters.entry(cluster.to_owned()).or_default().extend(exporter.map(|at| at.to_string()));
    }

    /// Adds the pods whose objects exist or have changed since a time, except the `known` ones.
    async fn add_objects(
        &mut self,
        history: History<'_>,
        since_ns: i64,
        known: &BTreeSet<String>,
    ) -> Result<(), HistoryError> {
        let filter = ObjectFilter { kinds: vec!["Pod".to_owned()], ..ObjectFilter::default() };
        let mut pods =
            history.outlines(&filter, (Pick::Existing, i64::MIN..=i64::MAX), usize::MAX, None).await?;
        pods.retain(|pod| pod.time < since_ns);
        pods.extend(history.outlines(&filter, (Pick::Last, since_ns..=i64::MAX), usize::MAX, None).await?);
        pods.retain(|pod| !known.contains(&pod.id.uid));
        let mut rest = &pods[..];
        while !rest.is_empty() {
            let mut bodies = Bodies::new(rest.len(), PAGE_BYTES);
            history.read_bodies(&rest.iter().enumerate().collect(), &mut bodies).await?;
            // Rows were deleted meanwhile.
            let Some(page) = bodies.finish() else { break };
            for pod in &page {
                let object: Value = serde_json::from_str(&pod.object).unwrap_or_default();
                self.add(
                    &pod.id.cluster,
                    object["spec"]["nodeName"].as_str(),
                    object["status"]["hostIP"].as_str(),
                );
            }
            rest = &rest[page.len()..];
        }
        Ok(())
    }

    /// The entries for the metrics of a cluster's nodes that lie in these namespaces.
    fn entries(&self, cluster: &str, namespaces: &[&str]) -> [ScopeEntry; 3] {
        let any = ScopeEntry::new(None, None).expect("it has no pattern");
        let placed = match ScopeEntry::new(Some(cluster), None) {
            Ok(entry) => entry,
            Err(_) => any.giving(CLUSTER_LABELS[0], [""]).giving(CLUSTER_LABELS[1], [""]),
        };
        let [label, alias] = sextant_model::NAMESPACE_LABELS;
        let placed =
            placed.giving(label, namespaces.iter().copied()).giving(alias, namespaces.iter().copied());
        let of_cluster = placed.clone().giving(METRIC_NAME, [SILENT_SINCE]).giving("node", [""]);
        let (metrics, names) = (placed.giving(METRIC_NAME, NODE_METRICS), &self.names[cluster]);
        let instances = names.union(&self.exporters[cluster]);
        [
            metrics.clone().giving("node", names),
            metrics.giving("node", [""]).giving("instance", instances),
            of_cluster,
        ]
    }
}

impl Engine {
    /// Tells which clusters and namespaces of a tenant are a team's. Metrics of nodes that lie there are shown to no other team. Without
    /// this, only those without a namespace are shown.
    pub fn know_teams(&self, is_teams: impl Fn(&TenantId, &str, &str) -> bool + Send + Sync + 'static) {
        let _ = self.inner.sights.is_teams.set(Box::new(is_teams));
    }

    /// The tenants with their scopes [for reading](Scope::for_reading).
    pub(crate) async fn readers(
        &self,
        tenants: &[ScopedTenant],
        nodes: Nodes,
    ) -> Result<Vec<ScopedTenant>, QueryError> {
        let mut readers = Vec::with_capacity(tenants.len());
        for tenant in tenants {
            readers.push(self.reader(tenant, nodes).await?);
        }
        Ok(readers)
    }

    pub(crate) async fn reader(
        &self,
        tenant: &ScopedTenant,
        nodes: Nodes,
    ) -> Result<ScopedTenant, QueryError> {
        let Some(scope) = tenant.scope().filter(|scope| !scope.is_for_reading()) else {
            return Ok(tenant.clone());
        };
        let scope =
            match nodes == Nodes::With && scope.entries().iter().any(|entry| entry.namespace.is_some()) {
                true => self.with_nodes(tenant, scope).await?,
                false => scope.for_reading(Vec::new(), BTreeMap::new()),
            };
        Ok(tenant.with_scope(scope).with_admin(tenant.admin()).with_gaps(tenant.gaps()))
    }

    /// The table `resources` shows no nodes, because a scan cannot [redact](redact_node) them.
    pub(crate) async fn table_readers(
        &self,
        tenants: &[ScopedTenant],
        table: Table,
    ) -> Result<Vec<ScopedTenant>, QueryError> {
        let nodes = if table == kubernetes::events() { Nodes::With } else { Nodes::Without };
        if table.has_objects() { self.readers(tenants, nodes).await } else { Ok(tenants.to_vec()) }
    }

    fn with_nodes<'a>(
        &'a self,
        tenant: &'a ScopedTenant,
        scope: &'a Scope,
    ) -> BoxFuture<'a, Result<Scope, QueryError>> {
        Box::pin(async move {
            let slot = self.inner.sights.slot(tenant);
            let (mut kept, begun) = (slot.lock().await, Instant::now());
            if let Some((found, _)) = kept.as_ref().filter(|(_, end)| *end > begun) {
                return Ok(found.clone());
            }
            let found = self.find_nodes(tenant, scope).boxed().await?;
            // A partial result is only for the caller who accepts one.
            if sextant_model::Gaps::warnings_of(slice::from_ref(tenant)).is_empty() {
                *kept = Some((found.clone(), Instant::now() + (begun.elapsed() * KEPT_FACTOR).min(KEPT_MAX)));
            }
            Ok(found)
        })
    }

    async fn find_nodes(&self, tenant: &ScopedTenant, scope: &Scope) -> Result<Scope, QueryError> {
        let (memory, start) = (self.query_memory(slice::from_ref(tenant)), clock::now_ms() - LOOKBACK_MS);
        let recent =
            |name| Selection { matchers: vec![name], start, end: i64::MAX, limits: Default::default() };
        let (mut hosts, mut known) = (Hosts::default(), BTreeSet::new());
        let own = Dataset::open(self.source(), slice::from_ref(tenant))
            .await?
            .limited(self.policy(), memory.clone());
        for pod in own.series(&recent(Matcher::equal(METRIC_NAME, "kube_pod_info"))).await? {
            let cluster = CLUSTER_LABELS.iter().find_map(|name| pod.get(name)).unwrap_or("");
            hosts.add(cluster, pod.get("node"), pod.get("host_ip"));
            known.extend(pod.get("node").and(pod.get("uid")).map(str::to_owned));
        }
        let (source, charge) = (self.table_source(), memory.charge());
        read_history(&source, tenant, &charge, async |history| {
            hosts.add_objects(history, start * 1_000_000, &known).await
        })
        .boxed()
        .await?;

        // The metrics of a node have the namespace of their exporter.
        let mut namespaces = Vec::new();
        if !hosts.names.is_empty() {
            let names = Matcher::new(METRIC_NAME, MatchOp::Regex, NODE_METRICS.join("|").replace('*', ".*"));
            let whole =
                Dataset::open(self.source(), &[tenant.unrestricted().with_gaps(tenant.gaps())]).await?;
            let (whole, metrics) =
                (whole.limited(self.policy(), memory), recent(names.expect("a valid constant")));
            for label in sextant_model::NAMESPACE_LABELS {
                namespaces.extend(whole.label_values(&metrics, Some(label)).await?);
            }
        }
        let is_teams = self.inner.sights.is_teams.get();
        let given = hosts.names.keys().flat_map(|cluster| {
            let is_shared =
                |name: &&str| !name.contains('*') && is_teams.is_some_and(|is| !is(tenant, cluster, name));
            hosts.entries(
                cluster,
                &Vec::from_iter(namespaces.iter().map(String::as_str).filter(is_shared).chain([""])),
            )
        });
        let given = given.collect();
        Ok(scope.for_reading(given, hosts.names))
    }
}

/// Removes what other teams have on a node that the caller does not own.
pub(crate) fn redact_node(tenant: &ScopedTenant, version: &mut Version) {
    let id = &version.id;
    if id.kind != "Node" || tenant.scope().is_none_or(|scope| scope.contains(&id.cluster, &id.namespace)) {
        return;
    }
    let redact = |status: &mut Value| {
        if let Some(fields) = status.as_object_mut() {
            fields.retain(|name, _| !SHARED_FIELDS.contains(&name.as_str()));
        }
    };
    let mut object: Value = serde_json::from_str(&version.object).unwrap_or_default();
    object.get_mut("status").into_iter().for_each(redact);
    version.object = object.to_string();
    version.diff.retain_mut(|change| {
        if change.path == "status" {
            [&mut change.old, &mut change.new].into_iter().for_each(redact);
        }
        let field = change.path.strip_prefix("status.").unwrap_or("");
        !SHARED_FIELDS.iter().any(|name| field.starts_with(name))
    });
}

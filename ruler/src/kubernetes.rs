//! Notices which tenants have Kubernetes history, and when their PrometheusRule objects change.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::RwLock;
use sextant_history::versions_of;
use sextant_kubernetes::Version;
use sextant_kv::{KvError, Lease, Store, Table};
use sextant_model::{ScopedTenant, TenantId};
use sextant_shard::{ShardError, ShardId, TableScan};
use sextant_storage_table::TableSource;
use sextant_tables::{Column, Keys, Selection, Signal, kubernetes::resources};

/// Exists in the alerting state if the tenant has Kubernetes history.
pub(crate) fn marker(tenant: &str) -> String {
    format!("{tenant}/kubernetes")
}

pub(crate) async fn mark(store: &Store, tenant: &TenantId, lease: &Lease) -> Result<(), KvError> {
    let marked = store.update(|_, transaction| {
        transaction.fence(lease);
        transaction.put(marker(tenant.as_str()), "");
        Ok(())
    });
    marked.await
}

pub(crate) fn marked_tenants(table: &Table) -> BTreeSet<TenantId> {
    let scopes = table.scopes().filter(|(scope, _)| table.get(&marker(scope)).is_some());
    scopes.filter_map(|(scope, _)| TenantId::new(scope).ok()).collect()
}

/// The tenants with a [`marker`]. It is a copy, so that it can be read while the store's view is held.
#[derive(Clone, Default)]
pub(crate) struct KnownTenants(Arc<RwLock<BTreeSet<TenantId>>>);

impl KnownTenants {
    pub(crate) fn contains(&self, tenant: &TenantId) -> bool {
        self.0.read().contains(tenant)
    }

    pub(crate) fn replace(&self, tenants: BTreeSet<TenantId>) {
        *self.0.write() = tenants;
    }

    pub(crate) async fn follow(&self, store: &Store) {
        let (mut revisions, mut seen) = (store.watch(), 0);
        loop {
            {
                let view = store.view();
                let is_marker = |key: &str| key.split_once('/').is_some_and(|(_, rest)| rest == "kubernetes");
                if view.changed_since(seen).is_none_or(|mut changed| changed.any(|(key, _)| is_marker(key))) {
                    self.replace(marked_tenants(&view));
                }
                seen = view.revision();
            }
            if revisions.changed().await.is_err() {
                return;
            }
        }
    }
}

/// What was added to a tenant's `resources`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum News {
    #[default]
    Nothing,
    Objects,
    /// Or possibly so.
    Rules,
}

/// Reads each new row of `resources` from the heads, which needs no request to the bucket.
#[derive(Default)]
pub(crate) struct ResourceWatch {
    /// By shard: the position up to which blocks have the rows, and the one up to which they were seen.
    positions: BTreeMap<ShardId, (u64, u64)>,
    /// The objects of the watched kinds that new rows were seen of.
    pub changed_uids: BTreeSet<String>,
    /// The clusters that new rows were seen of, each with the time of the latest.
    pub clusters: BTreeMap<String, i64>,
    /// Whether a flush has kept the last poll from reading a head.
    pub is_behind: bool,
}

impl ResourceWatch {
    pub(crate) async fn poll(
        &mut self,
        source: &TableSource,
        tenant: &ScopedTenant,
        watched: &[&str],
    ) -> anyhow::Result<News> {
        let (table, mut news, mut positions) = (resources(), News::Nothing, self.positions.clone());
        let column = |name| table.spec.schema.index_of(name).map(Column::Stored);
        let columns = vec![column("kind")?, column("uid")?, column("cluster")?, column("time")?];
        self.is_behind = false;
        for shard in source.shards.shards_of(tenant) {
            let (covered, seen) = positions.entry(shard).or_default();
            let selection = Selection { after_position: *seen, ..Selection::default() };
            let scan = TableScan {
                tenant: tenant.clone(),
                table,
                after: *covered,
                columns: columns.clone(),
                selection,
            };
            match source.shards.scan_table(shard, scan).await {
                Ok(rows) => {
                    for batch in rows.batches.iter().filter(|batch| batch.num_rows() > 0) {
                        news = news.max(News::Objects);
                        for Version { id, time, .. } in versions_of(batch)? {
                            let latest = self.clusters.entry(id.cluster).or_insert(time);
                            *latest = time.max(*latest);
                            if watched.contains(&&*id.kind) {
                                self.changed_uids.insert(id.uid);
                                news = News::Rules;
                            }
                        }
                    }
                    *seen = rows.position;
                }
                Err(ShardError::StaleManifest(_)) => {
                    self.is_behind = true;
                    let manifests = source.manifests.of(Signal::Table(table));
                    let mut manifest = manifests.load(tenant).await?;
                    if manifest.covered(shard) <= *covered {
                        manifest = manifests.refresh(tenant).await?;
                    }
                    *covered = manifest.covered(shard);
                    // Without blocks, the rows were deleted rather than flushed.
                    if !manifest.blocks.is_empty() {
                        news = News::Rules;
                    }
                }
                Err(error) => return Err(error.into()),
            }
        }
        self.positions = positions;
        Ok(news)
    }

    /// The unflushed versions of the changed objects.
    pub(crate) async fn changed(
        &self,
        source: &TableSource,
        tenant: &ScopedTenant,
        watched: &[&str],
    ) -> anyhow::Result<Vec<Version>> {
        let (table, mut versions) = (resources(), Vec::new());
        for (shard, (after, _)) in &self.positions {
            let selection = Selection { keys: Some(Keys::new(&self.changed_uids)), ..Selection::default() };
            let columns = (0..table.position).map(Column::Stored).collect();
            let scan = TableScan { tenant: tenant.clone(), table, after: *after, columns, selection };
            for batch in &source.shards.scan_table(*shard, scan).await?.batches {
                versions.extend(
                    versions_of(batch)?.into_iter().filter(|version| watched.contains(&&*version.id.kind)),
                );
            }
        }
        Ok(versions)
    }
}

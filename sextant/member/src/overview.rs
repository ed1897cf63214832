//! The state of a process that its routes share, and the data that the overview page shows about it.

mod conflicts;

use std::{collections::HashSet, sync::Arc};

use anyhow::{Context, Result};
use async_trait::async_trait;
use serde_json::{Map, Value, json};
use sextant_cluster_client::clock;
use sextant_compactor::{Compactor, HeldRows};
use sextant_dashboards::Dashboards;
use sextant_model::{ScopedTenant, Tenancy, TenantId};
use sextant_security::{Identity, Right, TenantScope};
use sextant_shard::{ShardId, TableScan};
use sextant_storage::{Heads, Manifests};
use sextant_tables::{Selection, Signal, Table};

use crate::{shards::Shards, statistics::Statistics};

/// The components that the overview reports on.
pub struct Overview {
    /// Listener names and addresses.
    pub listeners: Vec<(String, String)>,
    /// What becomes of the tenant that a request names.
    pub tenancy: Tenancy,
    /// Whether the data is the demo's.
    pub is_demo: bool,
    /// The value of `http.admin_api`.
    pub admin_api: bool,
    /// The metrics signal's manifests.
    pub manifests: Arc<Manifests>,
    /// The same for pages that are polled.
    pub statistics: Statistics,
    /// Why the object store keeps this process from being ready.
    pub store_obstacle: tokio::sync::watch::Receiver<Option<String>>,
    /// The shards, which hold recent data.
    pub shards: Shards,
    /// The compactor.
    pub compactor: Arc<Compactor>,
    /// The roles that this crate does not know.
    pub roles: Arc<dyn OtherRoles>,
}

/// What the routes of a process need of its distributor and its ruler.
#[async_trait]
pub trait OtherRoles: Send + Sync {
    /// What is wrong with the limits file, if there is one.
    fn limits_problems(&self) -> Vec<String>;

    /// Updates the bucket's copy of the alerting state, for one tenant or for all. It does nothing in a process that may not read
    /// that state.
    async fn back_up_alerting(&self, only: Option<&TenantId>) -> Result<()>;

    /// Stores the rest of the alerting state in the bucket, for the installation that starts there next.
    async fn hand_over_alerts(&self) -> Result<()>;
}

impl Overview {
    /// Why the process is not ready.
    pub(crate) fn obstacles(&self) -> Vec<String> {
        self.shards.obstacles().into_iter().chain(self.store_obstacle.borrow().clone()).collect()
    }

    /// The tenants that have objects.
    async fn stored_tenants(&self) -> Result<Vec<TenantId>> {
        let mut names: Vec<TenantId> = self.manifests.tenants().await.context("list tenants")?;
        for deleted in self.manifests.deleted_tenants().await.context("list deleted tenants")? {
            // The manifests of a deleted tenant stay. One that cannot be read is reported with the tenant.
            if names.contains(&deleted) && !self.has_objects(&deleted).await.unwrap_or(true) {
                names.retain(|name| *name != deleted);
            }
        }
        Ok(names)
    }

    /// The tenants that have data.
    async fn tenants(&self) -> Result<Vec<TenantId>> {
        self.statistics.sync().await;
        let mut names = self.statistics.tenants(self.stored_tenants()).await?;
        let shards = self.shards.client();
        for shard in 0..shards.shard_count() {
            names.extend(shards.tenants(ShardId(shard)).await?);
        }
        names.retain(|name| *name != TenantId::audit());
        names.sort();
        names.dedup();
        Ok(names)
    }

    /// Whether a tenant has blocks or dashboards.
    async fn has_objects(&self, tenant: &TenantId) -> Result<bool> {
        for manifests in Signal::all().into_iter().map(|signal| self.manifests.of(signal)) {
            // The cached version may be from before the deletion.
            if !manifests.load(tenant).await?.blocks.is_empty()
                && !manifests.refresh(tenant).await?.blocks.is_empty()
            {
                return Ok(true);
            }
        }
        Ok(Dashboards::new(self.manifests.clone()).count(tenant).await? > 0)
    }

    /// The tenants that a credential is valid for. If that is any tenant, those that it names, and those with data if it may read them.
    pub(crate) async fn tenants_of(&self, identity: &Identity) -> Result<Vec<TenantId>> {
        let single = TenantId::anonymous();
        Ok(match identity.tenants() {
            TenantScope::Only(own) => {
                own.iter().filter(|own| self.tenancy != Tenancy::Off || **own == single).cloned().collect()
            }
            TenantScope::All if self.tenancy == Tenancy::Off => vec![single],
            TenantScope::All => {
                let mut names = std::collections::BTreeSet::from_iter(identity.named_tenants().cloned());
                if identity.restrict(Right::Read, &[TenantScope::any_other()]).is_ok() {
                    names.extend(self.tenants().await?);
                }
                // The UI opens the first one for a link that names none.
                let has_default =
                    self.tenancy == Tenancy::Optional && (names.remove(&single) || names.is_empty());
                has_default.then_some(single).into_iter().chain(names).collect()
            }
        })
    }

    /// The data for the overview page.
    pub(crate) async fn json(&self) -> Result<Value> {
        let mut tenants = Vec::new();
        for tenant in self.tenants().await? {
            // One tenant's corrupt data must not hide the other tenants.
            tenants.push(match self.tenant(&tenant.unrestricted()).await {
                Ok(value) => value,
                Err(e) => json!({"tenant": tenant.as_str(), "error": format!("{e:#}")}),
            });
        }
        let obstacles = self.obstacles();
        let clocks = clock::wrong_clocks();
        let mut problems: Vec<_> = clocks.iter().map(|clock| clock.summary.clone()).collect();
        problems.extend(self.shards.refusals().into_iter().filter(|refusal| !obstacles.contains(refusal)));
        problems.extend(self.roles.limits_problems());
        if let Some(found) = self.compactor.problems() {
            problems.extend([found.held, found.dropped, found.full].concat());
        }
        problems.extend(self.conflicts().await);
        Ok(json!({
            "version": env!("CARGO_PKG_VERSION"),
            "ready": obstacles.is_empty(),
            "not_ready": obstacles,
            "problems": problems,
            "notes": clock::postponement().as_slice(),
            "clocks": clocks,
            "multi_tenancy": self.tenancy != Tenancy::Off,
            "listeners": self.listeners.iter().map(|(n, a)| json!({"name": n, "address": a})).collect::<Vec<_>>(),
            "tenants": tenants,
        }))
    }

    async fn tenant(&self, tenant: &ScopedTenant) -> Result<Value> {
        let manifests = self.statistics.manifests(tenant);
        let manifest = manifests.load(tenant).await?;
        let (series, stats) = self.shards.head_stats(tenant, &manifests, &manifest).await?;
        let samples: u64 = stats.iter().map(|stats| stats.samples).sum();
        let mut tables = Map::new();
        for table in Table::all() {
            tables.insert(table.name().to_owned(), self.table(tenant, table).await?);
        }
        Ok(json!({
            "tenant": tenant.as_str(),
            "head_series": series,
            "head_samples": samples,
            "blocks": manifest.blocks.len(),
            "block_samples": manifest.blocks.iter().map(|b| b.samples).sum::<u64>(),
            "block_bytes": manifest.blocks.iter().map(|b| b.bytes()).sum::<u64>(),
            "logs": self.logs(tenant).await?,
            "tables": tables,
        }))
    }

    /// Statistics of a tenant's rows of a table.
    async fn table(&self, tenant: &ScopedTenant, table: Table) -> Result<Value> {
        let (manifests, shards) =
            (self.statistics.manifests(tenant).of(Signal::Table(table)), self.shards.client());
        let manifest = manifests.load(tenant).await?;
        let ask = |shard, after| {
            let (tenant, columns, selection) = (tenant.clone(), Vec::new(), Selection::default());
            shards.scan_table(shard, TableScan { tenant, table, after, columns, selection })
        };
        let heads = Heads::new(&*shards, &manifests, tenant, &manifest);
        let (found, _) = heads.read(shards.shards_of(tenant).collect(), ask).await?;
        let rows: usize = found.iter().flat_map(|rows| &rows.batches).map(|batch| batch.num_rows()).sum();
        Ok(json!({
            "head_rows": rows,
            "blocks": manifest.blocks.len(),
            "block_rows": manifest.blocks.iter().map(|b| b.samples).sum::<u64>(),
            "block_bytes": manifest.blocks.iter().map(|b| b.bytes()).sum::<u64>(),
        }))
    }

    /// Statistics of a tenant's logs.
    async fn logs(&self, tenant: &ScopedTenant) -> Result<Value> {
        let manifests = self.statistics.manifests(tenant).logs().clone();
        let manifest = manifests.load(tenant).await?;
        let found = self.shards.head_streams(tenant, &manifests, &manifest, (i64::MIN, i64::MAX)).await?;
        let lines: u64 = found.iter().map(|stream| stream.rows).sum();
        let streams: HashSet<_> = found.into_iter().map(|stream| stream.labels).collect();
        Ok(json!({
            "head_streams": streams.len(),
            "head_lines": lines,
            "blocks": manifest.blocks.len(),
            "block_lines": manifest.blocks.iter().map(|b| b.samples).sum::<u64>(),
            "block_bytes": manifest.blocks.iter().map(|b| b.bytes()).sum::<u64>(),
        }))
    }

    /// Fully compacts the blocks of these tenants, or of all tenants if the list is empty.
    pub(crate) async fn compact(&self, tenants: &[TenantId], held: HeldRows) -> Result<()> {
        let all = if tenants.is_empty() { self.compactor.tenants().await? } else { tenants.to_vec() };
        let result = self.compactor.compact_all(&all, held).await;
        result.or_else(|(tenant, error)| Err(error).context(format!("compact tenant {tenant}")))
    }
}

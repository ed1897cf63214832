//! A process's access to shards, either local or in its cluster.

use std::{
    net::SocketAddr,
    sync::{Arc, LazyLock},
};

use anyhow::{Context, Result, anyhow};
use futures::future::BoxFuture;
use sextant_cluster::{AlertingReplica, LocalAlerting};
use sextant_compile_once::compile_once;
use sextant_config::Config;
use sextant_ingester::{Ingester, Move};
use sextant_kv::{
    Backend, Store,
    messages::{reply, request},
};
use sextant_links::{LinkTable, Links};
use sextant_model::ScopedTenant;
use sextant_runtime::metrics::Metrics;
use sextant_server::Bound;
use sextant_shard::{LogSelect, LogStreamStats, ShardClient, ShardId, ShardStats};
use sextant_storage::{Heads, Manifest, Manifests, distinct_series};
use sextant_tables::Signal;

use crate::{cluster::Cluster, role::Role, security::Security};

/// The link table of a process that is in no cluster.
static LINKS: LazyLock<Arc<LinkTable>> = LazyLock::new(|| Arc::new(sextant_cluster::link_table()));

/// Local or remote shards.
#[derive(Clone)]
pub enum Shards {
    /// All of them are in this process, and so is the alerting state.
    Here(Arc<Ingester>, Arc<AlertingReplica>),
    /// They are on the cluster's ingesters, of which this process may be one.
    Cluster(Arc<Cluster>),
}

impl Shards {
    /// Opens the local shards, or joins the cluster. `listener` is for other roles.
    #[compile_once]
    pub async fn open(
        config: &Config,
        role: Role,
        manifests: &Arc<Manifests>,
        http: Option<SocketAddr>,
        listener: Option<&Bound>,
        security: &Security,
    ) -> Result<Self> {
        let (manifests, tls) = (manifests.clone(), &security.cluster);
        Ok(match role {
            Role::All => {
                let ingester = sextant_ingester::start(config, manifests).await?;
                let moving = Move::open(config.text("data_dir").as_ref(), crate::store::url(config, role)?);
                let _ = ingester.moving.set(moving.context("data_dir")?);
                let alerting =
                    AlertingReplica::open_alone(ingester.wal().clone()).await.map_err(anyhow::Error::msg)?;
                Self::Here(ingester, alerting)
            }
            Role::Ingester => {
                let listener =
                    listener.context("cluster.listen is off, but an ingester must be reachable")?;
                Self::Cluster(Cluster::open_ingester(config, manifests, listener, http, tls).await?)
            }
            _ => Self::Cluster(Cluster::open(config, role, http, listener, tls)?),
        })
    }

    /// The client that roles use to read and write.
    pub fn client(&self) -> Arc<dyn ShardClient> {
        match self {
            Self::Here(ingester, _) => ingester.clone(),
            Self::Cluster(cluster) => Arc::new(cluster.shards.clone()),
        }
    }

    /// A new client of the alerting state.
    pub fn alerting(&self) -> Store {
        Store::new(self.kv_backend())
    }

    /// A new client of other keys that are stored with the alerting state.
    pub fn kv(&self, prefix: &'static str) -> Store {
        Store::with_prefix(self.kv_backend(), prefix)
    }

    /// A new client of the progress of span metrics.
    pub fn span_progress(&self) -> Store {
        let backend = match self {
            Self::Here(ingester, _) => Arc::new(OwnerOnly(ingester.clone(), self.kv_backend())),
            Self::Cluster(_) => self.kv_backend(),
        };
        Store::with_prefix(backend, sextant_generator::PROGRESS_PREFIX)
    }

    /// The process's link table, or a client of the cluster's.
    pub fn links(&self) -> Arc<dyn Links> {
        match self {
            Self::Here(..) => LINKS.clone(),
            Self::Cluster(cluster) => Arc::new(cluster.links()),
        }
    }

    fn kv_backend(&self) -> Arc<dyn Backend> {
        match self {
            Self::Here(_, replica) => Arc::new(LocalAlerting(replica.clone())),
            Self::Cluster(cluster) => Arc::new(cluster.alerting()),
        }
    }

    /// The cluster that this process belongs to, if any.
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        match self {
            Self::Here(..) => None,
            Self::Cluster(cluster) => Some(cluster),
        }
    }

    /// Completes once this process may change the installation. In a cluster, no member of a release before 0.5.0 may run then.
    pub fn until_admitted(&self) -> BoxFuture<'static, ()> {
        let discovery = self.cluster().map(|cluster| cluster.connection().0);
        Box::pin(async move {
            if let Some(discovery) = discovery {
                discovery.until_admitted().await;
            }
        })
    }

    /// The shards that this process holds.
    pub fn ingester(&self) -> Option<&Arc<Ingester>> {
        match self {
            Self::Here(ingester, _) => Some(ingester),
            Self::Cluster(cluster) => cluster.ingester.as_ref(),
        }
    }

    /// The number of a tenant's unflushed series, and the statistics of each of its shards.
    pub(crate) async fn head_stats(
        &self,
        tenant: &ScopedTenant,
        manifests: &Manifests,
        manifest: &Manifest,
    ) -> Result<(u64, Vec<ShardStats>)> {
        let client = self.client();
        client.confirm_layout().await?;
        let heads = Heads::new(&*client, manifests, tenant, manifest);
        let ask = |shard, after| client.stats(shard, tenant.clone(), after);
        let (all, _) = heads.read(client.shards_of(tenant).collect(), ask).await?;
        let range = all.iter().fold((i64::MAX, i64::MIN), |(a, b), s| (a.min(s.min_t), b.max(s.max_t)));
        let sum = all.iter().map(|stats| stats.series).sum();
        Ok((distinct_series(&*client, tenant, (Signal::Metrics, manifest), sum, range).await?, all))
    }

    /// The statistics of a tenant's unflushed lines in a range of time, by shard and stream.
    pub(crate) async fn head_streams(
        &self,
        tenant: &ScopedTenant,
        manifests: &Manifests,
        manifest: &Manifest,
        range_ns: (i64, i64),
    ) -> Result<Vec<LogStreamStats>> {
        let client = self.client();
        let heads = Heads::new(&*client, manifests, tenant, manifest);
        let ask = |shard, after| {
            client.log_streams(
                shard,
                LogSelect { after, ..LogSelect::new(tenant.clone(), Vec::new(), range_ns) },
            )
        };
        let (all, _) = heads.read(client.shards_of(tenant).collect(), ask).await?;
        Ok(all.into_iter().flatten().collect())
    }

    /// Flushes everything that was acknowledged before the call to blocks, on all shards.
    pub(crate) async fn flush(&self) -> Result<()> {
        match self {
            Self::Here(ingester, _) => ingester.flush_now().await.map_err(|e| anyhow!("flush: {e}")),
            Self::Cluster(cluster) => cluster.flush().await,
        }
    }

    /// Checkpoints whatever still pins the WAL of a single process after a flush.
    pub(crate) async fn release_wal(&self) -> Result<()> {
        let Self::Here(ingester, alerting) = self else { return Ok(()) };
        ingester.checkpoint_idle_shards().await.map_err(|e| anyhow!("flush: {e}"))?;
        alerting.checkpoint_if_due().await.map_err(|e| anyhow!("checkpoint of the alerting state: {e}"))
    }

    /// Why the process should get no requests. A single one gets them while it can answer queries, since no other would.
    pub(crate) fn obstacles(&self) -> Vec<String> {
        match self {
            Self::Here(ingester, _) => describe_refusals(ingester.unreadable()),
            Self::Cluster(cluster) => [cluster.obstacles(), self.refusals()].concat(),
        }
    }

    /// Why shards of this process reject all writes.
    pub(crate) fn refusals(&self) -> Vec<String> {
        describe_refusals(self.ingester().map(|ingester| ingester.refusing()).unwrap_or_default())
    }

    /// The Raft groups of this process that have stopped, and why. Only a restart reopens them.
    pub(crate) fn failures(&self) -> Vec<String> {
        let stopped = self.ingester().map(|i| i.stopped()).unwrap_or_default();
        let shards = stopped.into_iter().map(|(shard, why)| format!("shard {} has stopped: {why}", shard.0));
        match self {
            Self::Here(_, replica) => shards.chain(replica.failure()).collect(),
            Self::Cluster(cluster) => shards.chain(cluster.failure()).collect(),
        }
    }

    /// Adds the shard and RPC metrics to `metrics`.
    pub fn collect_metrics(&self, metrics: &mut Metrics) {
        if let Some(ingester) = self.ingester() {
            ingester.collect_metrics(metrics);
        }
        match self {
            Self::Here(..) => sextant_cluster::collect_links(&LINKS, metrics),
            Self::Cluster(cluster) => cluster.collect_metrics(metrics),
        }
    }
}

fn describe_refusals(shards: Vec<(ShardId, String)>) -> Vec<String> {
    shards
        .into_iter()
        .map(|(shard, why)| format!("shard {} does not accept writes: {why}", shard.0))
        .collect()
}

/// Commits only if the process owns its bucket. A second process would fork the first one's totals.
struct OwnerOnly(Arc<Ingester>, Arc<dyn Backend>);

#[async_trait::async_trait]
impl Backend for OwnerOnly {
    async fn call(&self, request: request::Kind) -> Result<reply::Kind, String> {
        if matches!(request, request::Kind::Commit(_)) {
            self.0.claim_bucket().await?;
        }
        self.1.call(request).await
    }
}

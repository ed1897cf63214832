//! Connects the ruler to the other roles of its process.

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use anyhow::Result;
use arrow_array::RecordBatch;
use async_trait::async_trait;
use sextant_agent::{AlertmanagerDiscovery, DiscoveredTargets};
use sextant_compactor::Compactor;
use sextant_distributor::Distributor;
use sextant_kv::{KvError, Leases, Store};
use sextant_limits::TenantLimits;
use sextant_member::{
    Shards, cluster,
    routes::usage::{Item, item},
};
use sextant_model::{LabelsBuilder, ScopedTenant, TenantId};
use sextant_process::Process;
use sextant_proto::{WriteError, WriteFence};
use sextant_querier::{diagnosis_sources, signal_readers};
use sextant_querier_engine::{Querier, SilentTarget};
use sextant_ruler::{
    AlertingUsage, Backup, Dependencies, RowSink, Ruler, SILENCES_PREFIX, ServiceDiscovery, SilentUp,
    Targets, Trouble,
};
use sextant_storage::Manifests;
use sextant_storage_table::TableSource;
use sextant_tables::Table;

const PROBLEMS_INTERVAL: Duration = Duration::from_secs(3);

struct Rows(Arc<Distributor>);

#[async_trait]
impl RowSink for Rows {
    async fn write_rows(
        &self,
        tenant: &ScopedTenant,
        table: Table,
        rows: RecordBatch,
        fence: WriteFence,
    ) -> Result<u64, WriteError> {
        Ok(self.0.write_table_fenced(tenant, table, rows, fence).await?.rejected_rows)
    }
}

/// The agent's service discovery, as the ruler calls it.
struct OfAgent<T>(T);

impl ServiceDiscovery for OfAgent<AlertmanagerDiscovery> {
    fn start(&self, text: &str, file: &Path, index: usize) -> Result<Box<dyn Targets>, String> {
        Ok(Box::new(OfAgent(self.0.start(text, file, index).map_err(|error| error.to_string())?)))
    }
}

impl Targets for OfAgent<DiscoveredTargets> {
    fn version(&self) -> u64 {
        self.0.version()
    }

    fn is_pending(&self) -> bool {
        self.0.is_pending()
    }

    fn problems(&self) -> Vec<String> {
        self.0.problems()
    }

    fn for_each(&self, found: &mut dyn FnMut(LabelsBuilder)) {
        self.0.for_each(found);
    }
}

/// The copies of the alerting state in the bucket.
pub fn backup(process: &Process, shards: &Shards, store: Store, manifests: &Manifests) -> Result<Backup> {
    let backup = Backup::new(&process.config, store, manifests.store().clone())?;
    let Shards::Here(ingester, _) = shards.clone() else { return Ok(backup) };
    Ok(backup.with_claim(move || {
        let ingester = ingester.clone();
        async move { ingester.claim_bucket().await }
    }))
}

/// Stores the compactor's problems in the alerting state, from which a ruler of any process raises them as its own alerts.
pub fn report_retention(process: &mut Process, shards: &Shards, compactor: Arc<Compactor>) -> Result<()> {
    let config = &process.config;
    let operator = TenantId::new(config.optional("ruler.tenant").unwrap_or(config.text("agent.tenant")))?;
    let is_on = !config.duration("ruler.failure_delay").is_zero();
    let store = shards.kv(Trouble::key_prefix(&operator).leak());
    let report = async move {
        // Several compactors may report during an upgrade, so each resolves an alert only once.
        let mut resolved = Vec::new();
        loop {
            tokio::time::sleep(PROBLEMS_INTERVAL).await;
            let Some(found) = compactor.problems() else {
                resolved.clear();
                continue;
            };
            let troubles = [
                (Trouble::RetentionHeld, found.held),
                (Trouble::RetentionBySize, found.dropped),
                (Trouble::VolumeFull, found.full),
            ];
            let update = async {
                store.sync().await?;
                let update = store.update(|table, transaction| {
                    for (trouble, lines) in &troubles {
                        let description = (is_on && !lines.is_empty()).then(|| lines.join("\n"));
                        if description.is_some() || !resolved.contains(trouble) {
                            trouble.report(table, transaction, &operator, description.as_deref());
                        }
                    }
                    Ok::<_, KvError>(())
                });
                update.await
            };
            if let Err(error) = update.await {
                tracing::debug!(%error, "cannot store the alerts about retention; will retry");
                continue;
            }
            resolved =
                troubles.iter().filter(|(_, lines)| lines.is_empty()).map(|(trouble, _)| *trouble).collect();
        }
    };
    let shutdown = process.until_shutdown();
    process.add_task(async move {
        tokio::select! {
            () = shutdown => {}
            () = report => {}
        }
    });
    Ok(())
}

/// Tells the querier which targets have a silent agent.
pub fn follow_silent_targets(process: &mut Process, shards: &Shards, querier: Querier) {
    let target = |up: SilentUp| {
        SilentTarget::new(up.labels, up.last_ms, up.interval_ms, up.until_ms)
            .scraped(up.is_scraped)
            .moved(up.has_moved)
    };
    let follow = sextant_ruler::follow_silent_targets(shards.kv(SILENCES_PREFIX), move |tenant, ups| {
        querier.set_silent_targets(tenant, ups.into_iter().map(target).collect());
    });
    let shutdown = process.until_shutdown();
    process.add_task(async move {
        tokio::select! {
            () = shutdown => {}
            () = follow => {}
        }
    });
}

/// The Alertmanager's routes in a process without a ruler.
pub fn alertmanager_api(
    process: &mut Process,
    store: Store,
    querier: Querier,
) -> Result<sextant_ruler::AlertmanagerApi> {
    let reader_of = signal_readers(querier.clone(), diagnosis_sources(&process.config)?);
    let history_of = Arc::new(move |tenants| querier.history_reader(tenants));
    sextant_ruler::alertmanager_api(process, store, history_of, reader_of)
}

/// Starts the ruler. `http` is the address of the process's HTTP listener.
pub async fn start(
    process: &mut Process,
    shards: &Shards,
    (store, backup): (Store, Arc<Backup>),
    querier: Querier,
    distributor: Arc<Distributor>,
    tables: TableSource,
    http: Option<SocketAddr>,
) -> Result<Ruler> {
    let address =
        http.map_or_else(|| "localhost".to_owned(), |http| cluster::http_address(&process.config, http).1);
    let leases = match shards {
        Shards::Here(_, replica) => {
            let (replica, shutdown) = (replica.clone(), process.until_shutdown());
            process.add_task(async move {
                tokio::select! {
                    () = shutdown => {}
                    () = replica.run_checkpoints() => {}
                }
            });
            // The replica is open, so rule files can be compared with their last good versions at once.
            store.sync().await?;
            backup.load_at_start().await;
            Leases::alone()
        }
        Shards::Cluster(_) => Leases::shared(store.clone(), &cluster::name(&process.config, Some(&address))),
    };
    let lazy = querier.for_rules().lazy();
    let reader_of = signal_readers(querier.clone(), diagnosis_sources(&process.config)?);
    let dependencies = Dependencies {
        store,
        backup,
        leases,
        reader_of,
        queries: Arc::new(querier.for_rules()),
        history_of: Arc::new(move |tenants| querier.for_rules().history_reader(tenants)),
        tables,
        samples: distributor.clone(),
        rows: Arc::new(Rows(distributor)),
        own_url: format!("{}://{address}", if process.tls.is_some() { "https" } else { "http" }),
    };
    let mut ruler = sextant_ruler::start(process, dependencies)?;
    ruler.query_builtin_with(Arc::new(lazy));
    ruler.discover_with(Box::new(OfAgent(AlertmanagerDiscovery::new(&process.config).await)));
    if let Some((discovery, client)) = shards.cluster().map(|cluster| cluster.connection()) {
        ruler.watch_cluster(process, discovery, client)?;
    }
    Ok(ruler)
}

/// What a tenant uses of the limits on the alerting state.
pub fn usage(store: &Store, tenant: &TenantId, limits: &TenantLimits) -> Vec<Item> {
    let used = AlertingUsage::of(&store.view(), tenant);
    let count =
        |name, value: usize, limit: usize, key| item(name, value as f64, "count", limit as f64, Some(key));
    let bytes_max = limits.max_alerting_state_bytes as f64;
    vec![
        count("Rule groups", used.rule_groups, limits.max_rule_groups, "max_rule_groups"),
        count("Alerts", used.alerts, limits.max_alerts, "max_alerts"),
        count("Silences", used.silences, limits.max_silences, "max_silences"),
        item("Alerting state", used.bytes as f64, "bytes", bytes_max, Some("max_alerting_state_bytes")),
    ]
}

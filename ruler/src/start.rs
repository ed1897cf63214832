//! The ruler's configuration keys, and its start within a process.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use sextant_changes::HistoryReader;
use sextant_cluster_client::{ClusterClient, Discovery};
use sextant_config::{Config, Key, Kind, Mode};
use sextant_diagnosis::ReaderOf;
use sextant_kubernetes::RedactionRules;
use sextant_kv::{Lease, Leases, Store};
use sextant_model::{ScopedTenant, TenantId};
use sextant_process::Process;
use sextant_proto::{QueryClient, WriteSink};
use sextant_rule_pack::{HOURLY_OBJECTIVES, REQUESTS_GROUP, Tuning};
use sextant_rule_scheduler::{BuiltinRules, Scheduler, ServiceDiscovery};
use sextant_runtime::metrics::Metrics;
use sextant_storage_table::TableSource;
use tokio::sync::mpsc;

use crate::{
    Backup, RowSink,
    activity::metric_writers,
    agents::{self, Agents, Uploads},
    backup,
    bucket::Bucket,
    builtin::Pack,
    cluster::ClusterWatch,
    context::{ChangeContext, record},
    history::HistoryWriter,
    kubernetes::KnownTenants,
    metrics::RulerMetrics,
    owners, pages,
    sources::{Builtin, Sources},
};

const KEYS: &[Key] = &[
    Key::new(
        "ruler.external_url",
        Kind::Text,
        "",
        "URL at which people reach Sextant, for the links in alerts and notifications. Empty: the address of `http.listen`.",
    )
    .checked_by(|text| match url::Url::parse(text) {
        _ if text.is_empty() => Ok(()),
        Ok(url) if ["http", "https"].contains(&url.scheme()) && url.password().or(url.query()).is_none() => Ok(()),
        _ => Err("must be an http:// or https:// URL without a password or a query".to_owned()),
    }),
    Key::new(
        "ruler.builtin_rules",
        Kind::Text,
        "auto",
        "Who gets the built-in rules. `auto`: each tenant to which a Kubernetes cluster agent sends, and for the rules about an exporter or about services, each that has their metrics. `on`: also `ruler.tenant`. `agents`: only the alerts about silent agents, for each tenant that has agents. `off`: nobody.",
    )
    .checked_by(|text| match Mode::of(text) {
        Mode::Auto | Mode::On | Mode::Off | Mode::Other("agents") => Ok(()),
        _ => Err("must be auto, on, agents or off".to_owned()),
    }),
    Key::new(
        "ruler.cluster_stale_after",
        Kind::Duration,
        "6h",
        "How long a Kubernetes cluster may send nothing before it leaves. With 0, it leaves only by `sextant clusters retire`.",
    ),
    Key::new("ruler.disabled_rules", Kind::Text, "", "Built-in rules and groups to leave out, with commas between them. Each is short for an entry of `ruler.tuning` with `enabled: false`.")
        .list_of_phrases()
        .checked_by(|text| Tuning::default().without(text).map(drop)),
    Key::new(
        "ruler.tuning",
        Kind::Text,
        "",
        "A YAML list of changes to the built-in alerts, such as `[{match: 'ServiceErrors{namespace=\"shop\"}', threshold: 0.01}]`. Each entry has `enabled: false`, or some of `threshold`, `for` and `severity`.",
    )
    .yaml()
    .checked_by(|text| Tuning::parse(text).map(drop)),
    Key::new(
        backup::KEY_FILE,
        Kind::Text,
        "",
        "File with secrets, one per line, for the copy of the alerting state in the bucket. The first encrypts, and all decrypt. Give it to every role.",
    ),
];

/// The keys of the ruler and of its Alertmanager.
pub fn keys() -> Vec<Key> {
    [sextant_rule_scheduler::KEYS, KEYS, sextant_alertmanager::KEYS].concat()
}

/// Opens the Kubernetes history of tenants for one request.
pub type HistoryOf = Arc<dyn Fn(Vec<ScopedTenant>) -> Arc<dyn HistoryReader> + Send + Sync>;

/// What the ruler gets from the other roles of its process.
pub struct Dependencies {
    pub store: Store,
    pub leases: Leases,
    pub queries: Arc<dyn QueryClient>,
    pub history_of: HistoryOf,
    pub reader_of: ReaderOf,
    pub tables: TableSource,
    pub samples: Arc<dyn WriteSink>,
    pub rows: Arc<dyn RowSink>,
    /// The backup of `store`.
    pub backup: Arc<Backup>,
    /// The default of `ruler.external_url`.
    pub own_url: String,
}

/// A running ruler.
pub struct Ruler {
    store: Store,
    scheduler: Arc<Scheduler>,
    alertmanager: sextant_alertmanager::Handle,
    metrics: Arc<RulerMetrics>,
    context: Arc<ChangeContext>,
    leases: Leases,
    cluster: Option<Arc<ClusterWatch>>,
}

impl Ruler {
    /// Lets the ruler discover the Alertmanagers of a `prometheus.yml`.
    pub fn discover_with(&self, service: Box<dyn ServiceDiscovery>) {
        self.scheduler.discover_with(service);
    }

    /// Gives the built-in rules a client of their own.
    pub fn query_builtin_with(&self, client: Arc<dyn QueryClient>) {
        self.scheduler.query_builtin_with(client);
    }

    /// Adds the alerts and metrics about the cluster that this ruler belongs to.
    pub fn watch_cluster(
        &mut self,
        process: &mut Process,
        discovery: Arc<Discovery>,
        client: ClusterClient,
    ) -> Result<()> {
        let watch = Arc::new(ClusterWatch {
            store: self.store.clone(),
            scheduler: self.scheduler.clone(),
            alertmanager: self.alertmanager.clone(),
            operator: own_tenant(&process.config)?,
            failure_delay: process.config.duration("ruler.failure_delay"),
            survey: Default::default(),
            verdicts: Default::default(),
        });
        self.cluster = Some(watch.clone());
        let (leases, shutdown) = (self.leases.clone(), process.until_shutdown());
        process.add_task(async move {
            tokio::select! {
                () = shutdown => {}
                () = Box::pin(watch.run(&discovery, &client)) => {}
                () = while_held(&leases, "cluster", |lease| watch.report(lease)) => {}
            }
        });
        Ok(())
    }

    /// Reads the rule files and the Alertmanager's configuration again. Returns the errors.
    pub async fn reload(&self) -> Vec<String> {
        [self.scheduler.reload().await, self.alertmanager.reload().await]
            .into_iter()
            .filter_map(Result::err)
            .collect()
    }

    /// Fails if any rule file is missing or invalid.
    pub async fn check(&self) -> Result<(), String> {
        self.scheduler.check().await
    }

    /// Adds the current values to `metrics`, for the tenants in `only` if it is given.
    pub fn collect_metrics(&self, metrics: &mut Metrics, only: Option<&[TenantId]>) {
        self.scheduler.collect_metrics(metrics, only);
        let state_bytes = self.store.view().bytes();
        self.metrics.collect(metrics, state_bytes, self.context.lag());
        self.alertmanager.collect_metrics(metrics);
        if let Some(cluster) = &self.cluster {
            cluster.collect_metrics(metrics);
        }
    }
}

/// Adds the ruler's routes and tasks to `process`.
pub fn start(process: &mut Process, dependencies: Dependencies) -> Result<Ruler> {
    let Dependencies {
        store,
        leases,
        queries,
        history_of,
        reader_of,
        tables,
        samples,
        rows,
        backup,
        own_url,
    } = dependencies;
    let config = &process.config;
    let external_url =
        config.optional("ruler.external_url").unwrap_or(&own_url).trim_end_matches('/').to_owned();
    let operator = vec![own_tenant(config)?.unrestricted()];
    let table = reader_of(operator).sources();
    let pack = Pack::load(table, tuning(config)?).map_err(anyhow::Error::msg)?;
    let builtin = builtin(config)?;
    let agents = Agents {
        store: store.clone(),
        queries: queries.clone(),
        samples: samples.clone(),
        rows: rows.clone(),
        tables: tables.clone(),
        uploads: Uploads::default(),
        stale_after: config.duration("ruler.cluster_stale_after"),
    };
    let (metrics, known) = (Arc::<RulerMetrics>::default(), KnownTenants::default());
    let redaction = RedactionRules::configured(|key| config.text(key)).map_err(anyhow::Error::msg)?;
    let (given, causes) = record::channel();
    let context = ChangeContext::new(
        history_of.clone(),
        Some(reader_of),
        known.clone(),
        external_url.clone(),
        process.tenancy(),
        redaction.clone(),
        metrics.clone(),
        Some(given),
    );
    let context = Arc::new(context.with_catalog(sextant_rule_scheduler::api_catalog(store.clone(), process)));

    let dependencies = sextant_alertmanager::Dependencies {
        store: store.clone(),
        leases: leases.clone(),
        context: context.clone(),
        external_url: external_url.clone(),
    };
    let alertmanager = sextant_alertmanager::start(process, dependencies)?;
    let dependencies = sextant_rule_scheduler::Dependencies {
        store: store.clone(),
        leases: leases.clone(),
        queries,
        samples,
        alertmanager: alertmanager.sink(),
        context: context.clone(),
        external_url,
        redaction,
        builtin: BuiltinRules {
            outline: pack.outline.clone(),
            recent_objectives: REQUESTS_GROUP,
            hourly_objectives: HOURLY_OBJECTIVES,
        },
    };
    let scheduler = sextant_rule_scheduler::start(process, dependencies)?;
    serve_reads(process, store.clone());
    add_heartbeat(process, leases.clone(), scheduler.clone(), alertmanager.clone())?;

    let bucket = Bucket {
        store: store.clone(),
        manifests: tables.manifests.clone(),
        backup,
        scheduler: scheduler.clone(),
        operator: own_tenant(&process.config)?,
        failure_delay: process.config.duration("ruler.failure_delay"),
    };
    let catalog = scheduler.catalog().clone();
    let sources = Sources { store: store.clone(), catalog, tables, history_of, pack, builtin, agents };
    let history = HistoryWriter {
        authenticator: process.authenticator.clone(),
        store: store.clone(),
        sink: rows,
        metrics: metrics.clone(),
    };
    process.add_task(run(leases.clone(), known, causes, sources, history, bucket, process.until_shutdown()));
    Ok(Ruler { store, scheduler, alertmanager, metrics, context, leases, cluster: None })
}

fn tuning(config: &Config) -> Result<Tuning> {
    let tuning = Tuning::parse(config.text("ruler.tuning"))
        .and_then(|tuning| tuning.without(config.text("ruler.disabled_rules")))
        .map_err(|reason| config.invalid("ruler.tuning", reason))?;
    for name in tuning.unused() {
        tracing::warn!(name, "an entry of ruler.tuning or ruler.disabled_rules matches no built-in rule");
    }
    Ok(tuning)
}

/// The ruler that sends the operator's notifications also sends the heartbeat, because only it knows whether they are delivered.
fn add_heartbeat(
    process: &mut Process,
    leases: Leases,
    scheduler: Arc<Scheduler>,
    alertmanager: sextant_alertmanager::Handle,
) -> Result<()> {
    let (operator, shutdown) = (own_tenant(&process.config)?, process.until_shutdown());
    process.add_task(async move {
        let unit = sextant_alertmanager::Handle::dispatch_unit(&operator);
        let stuck_receiver = |limit| alertmanager.stuck_receiver(&operator, limit);
        tokio::select! {
            () = shutdown => {}
            () = while_held(&leases, &unit, |_| scheduler.send_heartbeats(&stuck_receiver)) => {}
        }
    });
    Ok(())
}

/// Follows the store, and does the work that one ruler does for all.
async fn run(
    leases: Leases,
    known: KnownTenants,
    causes: mpsc::Receiver<record::Given>,
    sources: Sources,
    history: HistoryWriter,
    bucket: Bucket,
    shutdown: impl Future<Output = ()>,
) {
    let (store, sources, history, bucket) = (&bucket.store, &sources, &history, &bucket);
    let restore = || async {
        while store.sync().await.is_err() {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        bucket.backup.load_at_start().await;
    };
    let plan = |lease| async move {
        bucket.scheduler.plan_builtin_rules(&lease, metric_writers(&*sources.tables.shards)).await
    };
    let write_history = |lease| async move {
        tokio::select! {
            () = history.run(&lease) => {}
            () = history.write_checkpoints() => {}
        }
    };
    // Nothing is notified without leases, so the silences and receivers of a backup are there first.
    let run_leases = leases.run_after(restore, shutdown);
    tokio::select! {
        () = Box::pin(run_leases) => {}
        () = Box::pin(store.follow()) => {}
        () = known.follow(store) => {}
        () = Box::pin(record::run(store, causes, &history.metrics)) => {}
        () = while_held(&leases, "kubernetes", |lease| async move { sources.run(&lease).await }) => {}
        () = while_held(&leases, "owners", |lease| owners::follow(store, sources.catalog.teams(), lease)) => {}
        () = while_held(&leases, "plans", plan) => {}
        () = while_held(&leases, "history", write_history) => {}
        () = while_held(&leases, "bucket", |lease| async move { bucket.run(&lease).await }) => {}
    }
}

/// Lists rules, alerts and clusters, and serves the links of notifications. Queriers do this too, since clients know their address.
pub fn serve_reads(process: &mut Process, store: Store) {
    let reads =
        sextant_rule_scheduler::read_routes(store.clone(), process, sextant_rule_pack::replacement_warning);
    process.routes.prometheus.push(reads);
    process.routes.prometheus.push(agents::routes(store));
    process.routes.root.push(pages::routes());
}

/// Does work that can be dropped at any point, whenever this ruler holds its unit.
async fn while_held<F: Future<Output = ()>>(leases: &Leases, unit: &str, work: impl Fn(Lease) -> F) {
    loop {
        let lease = leases.hold(unit).await;
        tokio::select! {
            () = lease.revoked() => {}
            () = Box::pin(work(lease.clone())) => {}
        }
    }
}

fn own_tenant(config: &Config) -> Result<TenantId> {
    Ok(TenantId::new(config.optional("ruler.tenant").unwrap_or(config.text("agent.tenant")))?)
}

fn builtin(config: &Config) -> Result<Builtin> {
    Ok(match config.mode("ruler.builtin_rules") {
        Mode::Auto => Builtin::Kubernetes(None),
        Mode::On => Builtin::Kubernetes(Some(own_tenant(config)?)),
        Mode::Other("agents") => Builtin::OnlyAgents,
        _ => Builtin::Nobody,
    })
}

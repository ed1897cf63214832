//! The ruler's configuration keys, and its start within a process.

use std::sync::Arc;

use anyhow::Result;
use sextant_changes::HistoryReader;
use sextant_config::{Config, Key, Kind};
use sextant_kv::{Lease, Leases, Store};
use sextant_model::TenantId;
use sextant_proto::{QueryClient, WriteSink, metrics::Metrics};
use sextant_rule_scheduler::Scheduler;
use sextant_server::Process;
use sextant_storage::TableSource;

use crate::{
    RowSink,
    builtin::Pack,
    context::ChangeContext,
    history::HistoryWriter,
    kubernetes::KnownTenants,
    metrics::RulerMetrics,
    pages,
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
        "Who gets the built-in rules. `auto`: each tenant to which a Kubernetes cluster agent sends. `on`: also `ruler.tenant`. `off`: nobody.",
    )
    .checked_by(|text| match text {
        "auto" | "on" | "true" | "off" | "false" => Ok(()),
        _ => Err("must be auto, on or off".to_owned()),
    }),
    Key::new("ruler.disabled_rules", Kind::Text, "", "Built-in rules and groups to leave out, as comma-separated names."),
];

/// The keys of the ruler and of its Alertmanager.
pub fn keys() -> Vec<Key> {
    [sextant_rule_scheduler::KEYS, KEYS, sextant_alertmanager::KEYS].concat()
}

/// Opens the Kubernetes history of tenants for one request.
pub type HistoryOf = Arc<dyn Fn(Vec<TenantId>) -> Arc<dyn HistoryReader> + Send + Sync>;

/// What the ruler gets from the other roles of its process.
pub struct Dependencies {
    pub store: Store,
    pub leases: Leases,
    pub queries: Arc<dyn QueryClient>,
    pub history_of: HistoryOf,
    pub tables: TableSource,
    pub samples: Arc<dyn WriteSink>,
    pub rows: Arc<dyn RowSink>,
    /// The default of `ruler.external_url`.
    pub own_url: String,
}

/// A running ruler.
pub struct Ruler {
    store: Store,
    scheduler: Arc<Scheduler>,
    alertmanager: sextant_alertmanager::Handle,
    metrics: Arc<RulerMetrics>,
}

impl Ruler {
    /// Reads the rule files and the Alertmanager's configuration again. Returns the errors.
    pub async fn reload(&self) -> Vec<String> {
        [self.scheduler.reload().await, self.alertmanager.reload().await]
            .into_iter()
            .filter_map(Result::err)
            .collect()
    }

    /// Adds the current values to `metrics`, for the tenants in `only` if it is given.
    pub fn collect_metrics(&self, metrics: &mut Metrics, only: Option<&[TenantId]>) {
        self.scheduler.collect_metrics(metrics, only);
        let state_bytes = self.store.view().bytes();
        self.metrics.collect(metrics, state_bytes);
        self.alertmanager.collect_metrics(metrics);
    }
}

/// Adds the ruler's routes and tasks to `process`.
pub fn start(process: &mut Process, dependencies: Dependencies) -> Result<Ruler> {
    let Dependencies { store, leases, queries, history_of, tables, samples, rows, own_url } = dependencies;
    let config = &process.config;
    let external_url =
        config.optional("ruler.external_url").unwrap_or(&own_url).trim_end_matches('/').to_owned();
    let pack = Pack::load(&config.list("ruler.disabled_rules"))
        .map_err(|e| config.invalid("ruler.disabled_rules", e))?;
    let builtin = builtin(config)?;
    let (metrics, known) = (Arc::<RulerMetrics>::default(), KnownTenants::default());
    let context = Arc::new(ChangeContext::new(
        history_of.clone(),
        known.clone(),
        external_url.clone(),
        metrics.clone(),
    ));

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
        context,
        external_url,
    };
    let scheduler = sextant_rule_scheduler::start(process, dependencies)?;
    serve_reads(process, store.clone());

    let catalog = scheduler.catalog().clone();
    let sources = Sources { store: store.clone(), catalog, tables, history_of, pack, builtin };
    let history = HistoryWriter { store: store.clone(), sink: rows, metrics: metrics.clone() };
    let (ruler, shutdown) =
        (Ruler { store: store.clone(), scheduler, alertmanager, metrics }, process.until_shutdown());
    process.add_task(async move {
        let run_sources = async {
            loop {
                let lease = leases.hold("kubernetes").await;
                until_revoked(&lease, sources.run(&lease)).await;
            }
        };
        let run_history = async {
            loop {
                let lease = leases.hold("history").await;
                until_revoked(&lease, history.run(&lease)).await;
            }
        };
        tokio::select! {
            () = Box::pin(leases.run(shutdown)) => {}
            () = Box::pin(store.follow()) => {}
            () = known.follow(&store) => {}
            () = Box::pin(run_sources) => {}
            () = Box::pin(run_history) => {}
        }
    });
    Ok(ruler)
}

/// Lists rules and alerts, and serves the links of notifications. Queriers do this too, since clients know their address.
pub fn serve_reads(process: &mut Process, store: Store) {
    let reads = sextant_rule_scheduler::read_routes(store, process);
    process.routes.prometheus.push(reads);
    process.routes.root.push(pages::routes());
}

/// For work that can be dropped at any point.
async fn until_revoked(lease: &Lease, work: impl Future<Output = ()>) {
    tokio::select! {
        () = lease.revoked() => {}
        () = work => {}
    }
}

fn builtin(config: &Config) -> Result<Builtin> {
    Ok(match config.text("ruler.builtin_rules") {
        "auto" => Builtin::Kubernetes(None),
        "on" | "true" => {
            let tenant = config.optional("ruler.tenant").unwrap_or(config.text("agent.tenant"));
            Builtin::Kubernetes(Some(TenantId::new(tenant)?))
        }
        _ => Builtin::Nobody,
    })
}

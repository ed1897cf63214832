//! The scheduler's configuration keys, and its start within a process.

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Context, Result, anyhow};
use axum::Router;
use futures::stream::BoxStream;
use sextant_alert::{Alert, AlertContext, AlertSink, Clock, owner::PLATFORM_KEY};
use sextant_client_config::{Authorization, HttpOptions, Secret};
use sextant_config::{Config, Key, Kind, above_zero};
use sextant_kubernetes::RedactionRules;
use sextant_kv::{Lease, Leases, Store};
use sextant_model::TenantId;
use sextant_process::Process;
use sextant_proto::{QueryClient, WriteSink};
use sextant_runtime::metrics::Metrics;
use sextant_teams::Directory;
use tokio::sync::watch;

use crate::{
    BuiltinRules, Catalog, ServiceDiscovery, Trouble, api,
    delivery::Delivery,
    external::{Access, External, TIMEOUT, client},
    files::{Files, Locations},
    heartbeat::{self, Heartbeat},
    metrics::Counters,
    permits::Permits,
    supervisor::Ruler,
};

/// A tenant is silent only after this long, however short the lookback of queries is.
const LOOKBACK_MIN: Duration = Duration::from_secs(300);

/// The scheduler's configuration keys. It also reads `agent.scrape_config`, `agent.tenant`, `querier.lookback_delta` and
/// `alertmanager.config_file`.
pub const KEYS: &[Key] = &[
    Key::new(
        "ruler.rule_files",
        Kind::Text,
        "",
        "Rule files, as comma-separated patterns such as `rules/*.yml`. Reloaded when they change.",
    )
    .list_of_phrases(),
    Key::new(
        "ruler.loki_rule_files",
        Kind::Text,
        "",
        "Like `ruler.rule_files`, for Loki's rule files: an expression that is valid in both languages is LogQL.",
    )
    .list_of_phrases(),
    Key::new("ruler.tenant", Kind::Text, "", "Tenant of the rule files. Empty: `agent.tenant`."),
    Key::new(
        "ruler.evaluation_interval",
        Kind::Duration,
        "1m",
        "How often a group without `interval` is evaluated.",
    )
    .checked_by(above_zero),
    Key::new(
        "ruler.max_concurrent_groups",
        Kind::Integer,
        "16",
        "Groups that a ruler evaluates at the same time.",
    )
    .checked_by(|text| if text.parse() == Ok(0) { Err("must be greater than 0".to_owned()) } else { Ok(()) }),
    Key::new(
        "ruler.failure_delay",
        Kind::Duration,
        "2m",
        "How long rules, the object store or an ingester fail before the ruler raises its own alerts. 0s turns these alerts off.",
    ),
    Key::new(
        heartbeat::URL_KEY,
        Kind::Secret,
        "",
        "URL of an outside service that pages when requests stop. It gets a POST at least once a minute while rules are evaluated and notifications are delivered.",
    ),
    Key::new(heartbeat::URL_FILE_KEY, Kind::Text, "", "File with that URL instead. Read for each request."),
    Key::new(
        "ruler.alertmanager_url",
        Kind::Secret,
        "",
        "External Alertmanagers, as comma-separated URLs. The built-in one then gets alerts only with `alertmanager.config_file`.",
    )
    .list_of_phrases(),
    Key::new(
        "ruler.alertmanager_username",
        Kind::Text,
        "",
        "User name for basic authentication at these Alertmanagers.",
    )
    .needs(&["ruler.alertmanager_url", "ruler.alertmanager_password_file"]),
    Key::new(
        "ruler.alertmanager_password_file",
        Kind::Text,
        "",
        "File with that user's password. Read for each request.",
    )
    .needs(&["ruler.alertmanager_username"]),
    Key::new(
        "ruler.alertmanager_token_file",
        Kind::Text,
        "",
        "File with a bearer token for these Alertmanagers. Read for each request.",
    )
    .needs(&["ruler.alertmanager_url"]),
    Key::new(
        "ruler.alertmanager_all_findings",
        Kind::Bool,
        "false",
        "Send external Alertmanagers the likely cause from all data. Otherwise an alert in a team's namespace has the one from that team's scope.",
    ),
    Key::new(
        PLATFORM_KEY,
        Kind::Text,
        "kube-system,monitoring",
        "Comma-separated namespaces or patterns that belong to no team. Their PrometheusRule objects read their whole cluster, and their alerts have all findings.",
    )
    .list_of_words(),
];

/// What the scheduler gets from other roles.
pub struct Dependencies {
    /// The caller runs [`Store::follow`].
    pub store: Store,
    /// The caller runs [`Leases::run`].
    pub leases: Leases,
    pub queries: Arc<dyn QueryClient>,
    pub samples: Arc<dyn WriteSink>,
    /// The built-in Alertmanager.
    pub alertmanager: Arc<dyn AlertSink>,
    pub context: Arc<dyn AlertContext>,
    /// Without a trailing slash.
    pub external_url: String,
    /// For the text of built-in alerts, and of the ruler's own.
    pub redaction: RedactionRules,
    pub builtin: BuiltinRules,
}

/// A running scheduler.
pub struct Scheduler {
    ruler: Arc<Ruler>,
    files: Files,
    catalog: Catalog,
    heartbeat: Option<Heartbeat>,
}

impl Scheduler {
    /// Without this, a `prometheus.yml` has only its static Alertmanagers. Only the first call counts.
    pub fn discover_with(&self, service: Box<dyn ServiceDiscovery>) {
        _ = self.files.discovery.service.set(service);
    }

    /// Gives the built-in rules a client of their own. Only the first call counts.
    pub fn query_builtin_with(&self, client: Arc<dyn QueryClient>) {
        _ = self.ruler.builtin_queries.set(client);
    }

    /// Reads the files again, and stores the good ones. The error names the others.
    pub async fn reload(&self) -> Result<(), String> {
        self.files.reload().await
    }

    /// Like [`Self::reload`], but a missing file is an error too.
    pub async fn check(&self) -> Result<(), String> {
        self.files.check().await
    }

    /// Series with a `tenant` label are limited to the tenants in `only`, if it is given.
    pub fn collect_metrics(&self, metrics: &mut Metrics, only: Option<&[TenantId]>) {
        let delivery = self.ruler.delivery.borrow().clone();
        self.ruler.counters.collect(&self.catalog, &delivery, self.ruler.clock.now(), metrics, only);
    }

    /// Whether a tenant's alerts go to an Alertmanager that the operator has configured.
    pub fn has_receivers(&self, tenant: &TenantId) -> bool {
        let delivery = self.ruler.delivery.borrow();
        delivery.keeps_builtin || delivery.externals(tenant).next().is_some()
    }

    /// One of the ruler's own alerts as Alertmanagers get it, unless relabelling drops it.
    pub fn own_alert(&self, trouble: Trouble, tenant: &TenantId, description: String) -> Option<Alert> {
        let Dependencies { external_url, redaction, .. } = &self.ruler.dependencies;
        Some(Alert {
            labels: self.ruler.delivery.borrow().sent_labels(tenant, &trouble.labels(tenant)?)?,
            annotations: trouble.annotations(&description, external_url, redaction),
            starts_at: self.ruler.clock.now(),
            ..Alert::default()
        })
    }

    /// Sends an alert that is not in the alerting state to external Alertmanagers, where it expires at `valid_until`. Returns whether
    /// the built-in one should get it too.
    pub fn send_to_externals(&self, tenant: &TenantId, alert: &Alert, valid_until: i64) -> bool {
        let (delivery, alerts) = (self.ruler.delivery.borrow(), [Arc::new(alert.clone())]);
        delivery.externals(tenant).for_each(|external| external.enqueue(tenant, &alerts, valid_until));
        delivery.uses_builtin(tenant)
    }

    /// Divides the built-in groups by cluster, and stops those of silent tenants. One ruler runs this, under `lease`.
    ///
    /// Every few seconds, `writers` yields the tenants that have written metrics since its last item, or `None` if any may have.
    pub async fn plan_builtin_rules(
        &self,
        lease: &Lease,
        writers: BoxStream<'_, Option<BTreeSet<TenantId>>>,
    ) {
        self.ruler.plan(lease, writers).await;
    }

    /// Sends heartbeats, if they have a URL. It never returns, and one ruler runs it.
    ///
    /// `stuck_receiver` names a receiver of `ruler.tenant` for which a notification has waited longer than its argument.
    pub async fn send_heartbeats(&self, stuck_receiver: &(dyn Fn(Duration) -> Option<String> + Sync)) {
        match &self.heartbeat {
            Some(heartbeat) => heartbeat.run(&self.ruler, stuck_receiver).await,
            None => std::future::pending().await,
        }
    }

    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }
}

/// Adds the scheduler's tasks and the ruler APIs to `process`, but not the [`read_routes`]. It does not wait for the store.
pub fn start(process: &mut Process, dependencies: Dependencies) -> Result<Arc<Scheduler>> {
    let config = &process.config;
    let locations = Locations::of(config)?;
    let heartbeat = Heartbeat::new(config, &locations.tenant)?;
    let teams = Directory::new(process.authenticator.clone()).with_platform(&config.list(PLATFORM_KEY));
    let catalog = Catalog::new(dependencies.store.clone(), process.limits.clone()).with_teams(teams);
    let authenticator = process.authenticator.clone();
    let ruler = Arc::new(Ruler {
        dependencies,
        limits: process.limits.clone(),
        clock: Clock::System,
        tenancy: process.tenancy(),
        has_scopes: Box::new(move || authenticator.has_scopes()),
        catalog: catalog.clone(),
        failure_delay: config.duration("ruler.failure_delay"),
        default_interval: default_interval(config),
        query_lookback: config.duration("querier.lookback_delta").as_millis() as i64,
        lookback: config.duration("querier.lookback_delta").max(LOOKBACK_MIN).as_millis() as i64,
        reach: OnceLock::new(),
        builtin_queries: OnceLock::new(),
        parsed: Default::default(),
        delivery: watch::Sender::new(Arc::new(delivery(config)?)),
        origins: Default::default(),
        agent_cluster: config.text("agent.cluster").to_owned(),
        backfills: Default::default(),
        evaluations: Permits::new(config.integer("ruler.max_concurrent_groups") as usize),
        counters: Counters::default(),
    });
    let files = Files::new(locations, ruler.clone(), catalog.clone());
    api::mount_ruler_apis(process, &catalog);
    process.add_task(ruler.clone().run(process.until_shutdown()));
    let scheduler = Arc::new(Scheduler { ruler, files, catalog, heartbeat });
    let (publisher, shutdown) = (scheduler.clone(), process.until_shutdown());
    process.add_service(async move {
        tokio::select! {
            () = shutdown => Ok(()),
            () = publisher.files.discovery.run() => Ok(()),
            failure = publisher.files.run_across_resets() => {
                failure.map_err(|error| anyhow!(error)).context("ruler.rule_files")
            }
        }
    });
    Ok(scheduler)
}

/// `/rules`, `/alerts` and `/alertmanagers`, for [`sextant_process::Routes::prometheus`]. Each request syncs the store.
pub fn read_routes(store: Store, process: &Process, warning: api::ReplacementWarning) -> Router {
    api::read_routes(api_catalog(store, process), default_interval(&process.config), warning)
}

/// Adds the ruler APIs to a process that runs no rules.
pub fn serve_ruler_apis(process: &mut Process, store: Store) {
    let catalog = api_catalog(store, process);
    api::mount_ruler_apis(process, &catalog);
}

/// The stored groups, for a process that only serves requests.
pub fn api_catalog(store: Store, process: &Process) -> Catalog {
    Catalog::new(store, process.limits.clone()).with_teams(Directory::new(process.authenticator.clone()))
}

fn default_interval(config: &Config) -> i64 {
    config.duration("ruler.evaluation_interval").as_millis().min(u32::MAX.into()) as i64
}

fn delivery(config: &Config) -> Result<Delivery> {
    const URL: &str = "ruler.alertmanager_url";
    const TOKEN: &str = "ruler.alertmanager_token_file";
    let file = |key| {
        let secret = Secret::File(config.text(key).into());
        secret.read().map(|_| secret).map_err(|e| config.invalid(key, e))
    };
    let credentials = match (config.optional("ruler.alertmanager_username"), config.optional(TOKEN)) {
        (Some(_), Some(_)) => Err(config.invalid(TOKEN, "set either this or ruler.alertmanager_username"))?,
        (Some(user), None) => {
            let password = Some(file("ruler.alertmanager_password_file")?);
            Some(Authorization::Basic { username: Secret::Text(user.into()), password })
        }
        (None, Some(_)) => Some(Authorization::bearer(file(TOKEN)?)),
        (None, None) => None,
    };
    let mut alertmanagers = Vec::new();
    for url in config.list(URL) {
        let options = HttpOptions::default();
        let client = client(&sextant_client::Tls::default(), &options).context(URL)?;
        let access = Access {
            client,
            credentials: credentials.clone(),
            options,
            timeout: TIMEOUT,
            relabel: Vec::new(),
        };
        alertmanagers.push(Arc::new(External::new(&url, access).map_err(|e| config.invalid(URL, e))?));
    }
    Ok(Delivery {
        alertmanagers,
        has_all_findings: config.flag("ruler.alertmanager_all_findings"),
        keeps_builtin: config.optional("alertmanager.config_file").is_some(),
        ..Delivery::default()
    })
}

//! Starts the roles of a process in the order of the data path.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result};
use futures::FutureExt;
use sextant_agent::Builtin;
use sextant_config::Config;
use sextant_dashboards::Dashboards;
use sextant_distributor::{Distributor, DistributorConfig, HA_PREFIX, LimitsFileMetrics, LimitsWatcher};
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_member::{
    Overview, Role, Security, Shards, Statistics, clock,
    cluster::{self, member_name},
    data_dir,
    memory::{Budget, STACK_BYTES},
    routes::{compatibility, delete_tenant, usage},
    serve_until_signal, store, upgrade,
};
use sextant_process::Process;
use sextant_querier::StartOptions;
use sextant_querier_usage::ReadCounter;
use sextant_runtime::{
    file::create_private_dir,
    memory::{self, MemoryUse},
};
use sextant_storage::{BlockCache, StoreMetrics};
use sextant_storage_table::TableSource;
use sextant_teams::Directory;

use crate::{cli, http, roles::Roles, targets::AgentTargets, workers};

/// The generator opens every span block, so it would fill a querier's cache with blocks that merges have replaced. This holds the
/// trace ids of about 50 million spans.
const GENERATOR_CACHE_BYTES: usize = 24 << 20;

/// What a process is started for.
#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    Serve,
    Demo,
    /// It ends once all roles have loaded their settings.
    Check,
}

/// Runs the process until it is told to stop.
pub fn run_blocking(role: Role, config: Config, purpose: Purpose) -> Result<()> {
    let budget = Budget::install(role, config.bytes("memory_limit"))?;
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if let Some(workers) = budget.workers {
        builder.worker_threads(workers);
    }
    let runtime = builder
        .enable_all()
        .thread_name("sextant")
        .thread_stack_size(STACK_BYTES)
        .max_blocking_threads(budget.blocking_threads)
        .build()?;
    let timeout = config.duration("shutdown_timeout");
    let result = runtime.block_on(run(role, config, budget, purpose));
    runtime.shutdown_timeout(timeout.min(Duration::from_secs(5)));
    result
}

async fn run(role: Role, config: Config, budget: Budget, purpose: Purpose) -> Result<()> {
    let (started, is_demo) = (SystemTime::now(), purpose == Purpose::Demo);
    let dir = PathBuf::from(config.text("data_dir"));
    create_private_dir(&dir).with_context(|| format!("data_dir {}", dir.display()))?;
    // First, so that no port opens if a certificate or the credentials file is invalid.
    let mut security = Security::open(&config)?;
    let mut process = new_process(config, &mut security);
    let limits_file = watch_limits(&mut process)?;
    let http_listener = process.bind("http.listen", "HTTP")?;
    let http = http_listener.as_ref().map(|bound| bound.address);
    process.http_listeners.extend(http_listener);
    let cluster_listener = if role.serves_roles() {
        sextant_server::bind(&process.config, "cluster.listen", "other roles")?
    } else {
        None
    };

    let name = member_name(&process.config, role, http, cluster_listener.as_ref());
    let keeper = clock::install(&process.config, role, &name);

    let store_metrics = Arc::new(StoreMetrics::default());
    let manifests = store::open(&process.config, role, store_metrics.clone())?;
    security.cluster.check_protection(&process.config, role)?;
    // Nothing above may write or join the cluster, so that the previous release still starts if a check fails.
    let rules = sextant_ruler::rule_texts(Config::clone(&process.config), manifests.store().clone());
    let outcome = upgrade::check(
        &process.config,
        &process.limits.current(),
        role,
        &manifests,
        &security.cluster,
        rules,
    )
    .await?;
    data_dir::protect(&dir);
    store::verify(&mut process, role, &manifests).await?;
    upgrade::record(&mut process, role, manifests.clone(), outcome).await;
    let shards =
        Shards::open(&process.config, role, &manifests, http, cluster_listener.as_ref(), &security).await?;
    if let Some(cluster) = shards.cluster() {
        manifests.follow_format(cluster.format());
    }
    compatibility::mount(&mut process);
    clock::start(&mut process, keeper, shards.clone(), manifests.store().clone());
    store::confirm::start(&mut process, role, manifests.clone(), shards.clone());
    let member = cluster::name(&process.config, http.map(|address| address.to_string()).as_deref());
    crate::audit::start(&process, shards.client(), member);

    let (mut distributor, mut agent, mut querier, mut cache) = (None, None, None, None);
    let serves_all = role.serves_all(&process.config);
    if role.distributes() || serves_all {
        let started = sextant_distributor::start(
            &mut process,
            shards.client(),
            manifests.clone(),
            shards.kv(HA_PREFIX),
            role.distributes(),
        );
        let started = distributor.insert(started.await?).clone();
        let follower = started.clone();
        upgrade::if_recent(&mut process, manifests.clone(), Box::new(move || follower.follow_upgrade()))
            .await;
        sextant_distributor::serve_links(&mut process, started, shards.links());
    }
    if role.distributes() || role.queries() {
        sextant_distributor::serve_ha_status(&mut process, shards.kv(HA_PREFIX));
    }
    if let (Role::All, Some(sink)) = (role, distributor.clone()) {
        agent = Some(Arc::new(Builtin::open(&process.config, sink).await?));
    }
    let leases = shards.cluster().map(|cluster| cluster.leases.clone());
    let compactor = process.delaying(shards.until_admitted(), |process| {
        sextant_compactor::start(process, shards.client(), manifests.clone(), leases, role.compacts())
    });
    if role.compacts() {
        crate::ruler::report_retention(&mut process, &shards, compactor.clone())?;
    }
    if role.queries() || role.rules() {
        store::prefetch::start(&mut process, role, manifests.clone(), shards.client());
        let options = StartOptions {
            shards: shards.client(),
            manifests: manifests.clone(),
            workers: shards.cluster().and_then(|cluster| workers::find(cluster, &security.cluster)),
            targets: agent
                .as_deref()
                .and_then(Builtin::scraper)
                .map(|agent| Arc::new(AgentTargets(agent)) as _),
            threads: budget.workers,
            started,
        };
        let opened = match role.queries() {
            true => sextant_querier::start(&mut process, options).await?,
            false => sextant_querier::open(&process, options).await?,
        };
        crate::ruler::follow_silent_targets(&mut process, &shards, opened.0.clone());
        (querier, cache) = Some(opened).unzip();
    }
    let reads = querier.as_ref().map(|querier| {
        process.delaying(shards.until_admitted(), |process| {
            ReadCounter::start(process, querier, manifests.clone())
        })
    });
    let limits = process.limits.clone();
    let sink = || {
        let new =
            || Arc::new(Distributor::new(DistributorConfig::default(), limits.clone(), shards.client()));
        distributor.clone().unwrap_or_else(new)
    };
    let tables = || {
        let cache =
            cache.clone().unwrap_or_else(|| BlockCache::new(memory::pool(MemoryUse::Cache).capacity()));
        TableSource { manifests: manifests.clone(), shards: shards.client(), cache }
    };
    if role != Role::Ingester && !process.authenticator.is_open_to_all() {
        sextant_ruler::follow_namespaces(&mut process, tables()).await;
    }
    let (mut ruler, alerting) = (None, shards.alerting());
    let backup = Arc::new(crate::ruler::backup(&process, &shards, alerting.clone(), &manifests)?);
    let mut for_tools = axum::Router::new();
    if let Some(querier) = querier.clone().filter(|_| role.rules()) {
        ruler = Some(
            crate::ruler::start(
                &mut process,
                &shards,
                (alerting.clone(), backup.clone()),
                querier,
                sink(),
                tables(),
                http,
            )
            .await?,
        );
    } else if let Some(querier) = querier.clone().filter(|_| role.queries()) {
        let alertmanager = crate::ruler::alertmanager_api(&mut process, alerting.clone(), querier)?;
        if serves_all {
            process.routes.root.push(alertmanager.root);
            process.routes.prometheus.push(alertmanager.uploads);
        } else {
            for_tools = alertmanager.root;
        }
        sextant_ruler::serve_reads(&mut process, alerting.clone());
        if serves_all || process.config.flag("http.admin_api") {
            sextant_ruler::serve_ruler_apis(&mut process, alerting.clone());
        }
    }
    // The demo sends its own span metrics, since the generator would count its history as new.
    let generator = (role.compacts() && !is_demo).then(|| {
        let mut source = tables();
        if cache.is_some() {
            source.cache =
                BlockCache::new(GENERATOR_CACHE_BYTES.min(memory::pool(MemoryUse::Cache).capacity() / 8));
        }
        let mut generator = sextant_generator::Generator::new(source, sink(), limits.clone());
        process.delaying(shards.until_admitted(), |process| {
            if let Some(cluster) = shards.cluster() {
                generator = cluster.share_generator(process, generator, &security)?;
            }
            anyhow::Ok(sextant_generator::start_generator(
                process,
                generator.with_store(shards.span_progress()),
            ))
        })
    });
    let generator = generator.transpose()?;
    sextant_process::start_own_traces(&mut process, role.name(), cli::version())?;
    if let Some(cluster) = shards.cluster() {
        if let Some(bound) = cluster_listener {
            process.announce(bound.name, bound.address);
            let tls = security.cluster.clone();
            let workers = querier.as_ref().map(|querier| workers::service(querier, &tls));
            process.add_service(cluster.clone().serve(bound, tls, workers, HA_PREFIX, process.shutdown()));
        }
        process.add_task(cluster.clone().run(process.shutdown()));
    }

    process.addresses.sort_by_key(|(name, _)| banner_position(name));
    let roles = Arc::new(Roles {
        store_metrics,
        shards: shards.clone(),
        distributor,
        querier,
        compactor: compactor.clone(),
        generator,
        ruler,
        backup: (role.queries() || role.rules() || security.cluster.client.is_none()).then_some(backup),
        agent: agent.clone(),
        security: security.metrics.clone(),
        latency: process.latency.clone(),
        limits_file,
        started_s: started.duration_since(UNIX_EPOCH).map_or(0.0, |d| d.as_secs_f64()),
    });
    let overview = Arc::new(Overview {
        listeners: process.addresses.clone(),
        tenancy: process.tenancy(),
        is_demo,
        admin_api: process.config.flag("http.admin_api"),
        statistics: Statistics::new(manifests.clone(), shards.clone()),
        store_obstacle: store::obstacle(&mut process, role, manifests.clone()),
        manifests,
        shards: shards.clone(),
        compactor,
        roles: roles.clone(),
    });
    delete_tenant::mount(&mut process, &overview, alerting.clone());
    if let Some((querier, reads)) = roles.querier.clone().zip(reads).filter(|_| role.queries()) {
        http::rule_preview::mount(&mut process, querier.clone());
        let dashboards = Dashboards::new(overview.manifests.clone())
            .with_teams(Directory::new(process.authenticator.clone()))
            .with_builtin(Arc::new(querier.clone()))
            .with_config_maps(move |tenant| querier.history_reader(vec![tenant]));
        let following = Box::pin(dashboards.clone().follow_teams());
        let (admitted, shutdown) = (shards.until_admitted(), process.until_shutdown());
        process.add_task(async move {
            tokio::select! {
                () = shutdown => {}
                () = admitted.then(|()| following) => {}
            }
        });
        let users = http::metric_users::users(&process, alerting.clone(), dashboards.clone())?;
        sextant_querier_usage::mount(&mut process, reads, users);
        process.routes.root.push(sextant_dashboards::routes(dashboards, overview.tenancy));
        usage::mount(&mut process, &overview, alerting, crate::ruler::usage);
    }
    let routes = http::serve(&mut process, role, &overview, &roles, for_tools)?;
    if let Some(ruler) = roles.ruler.as_ref().filter(|_| purpose == Purpose::Check) {
        return ruler.check().await.map_err(anyhow::Error::msg);
    }
    if let Some(agent) = agent {
        crate::agent::start(&mut process, agent, routes, roles);
    }
    if is_demo {
        crate::demo::start(&mut process, http)?;
    }
    banner(role, &process, http);
    serve_until_signal(process, &shards, cache).await
}

/// A process with the default limits, and the task that reloads certificates and credentials.
fn new_process(config: Config, security: &mut Security) -> Process {
    let limits = LimitsHandle::new(Limits::new(TenantLimits {
        max_request_bytes: config.bytes("distributor.max_request_bytes"),
        span_metrics_max_label_sets: sextant_generator::default_label_sets(&config),
        ..TenantLimits::default()
    }));
    let mut process = Process::new(config, limits, security.tls.clone(), security.authenticator.clone());
    if let Some(watcher) = security.watcher.take() {
        process.add_task(watcher.run(process.shutdown()));
    }
    process
}

/// Loads the limits file, if there is one, and adds the task that reloads it.
fn watch_limits(process: &mut Process) -> Result<Option<Arc<LimitsFileMetrics>>> {
    const POLL: Duration = Duration::from_secs(2);
    let Some(path) = process.config.optional("limits_file") else { return Ok(None) };
    let watcher = LimitsWatcher::open(path.into(), POLL, process.limits.clone())?;
    let metrics = watcher.metrics();
    process.add_task(watcher.run(process.shutdown()));
    Ok(Some(metrics))
}

/// Scripts read addresses from the banner by position, so these listeners keep their order and others follow.
fn banner_position(name: &str) -> usize {
    let first =
        ["HTTP", "gRPC (Flight SQL)", "OTLP over gRPC", "OTLP over HTTP", "PostgreSQL", "other roles"];
    first.iter().position(|known| *known == name).unwrap_or(first.len())
}

fn banner(role: Role, process: &Process, http: Option<SocketAddr>) {
    println!("Sextant {} ({})", cli::version(), role.name());
    for (name, address) in &process.addresses {
        println!("  {name:<20} {address}");
    }
    if let Some(http) = http.filter(|_| role.queries()) {
        let scheme = if process.tls.is_some() { "https" } else { "http" };
        // A browser refuses the address of a listener on all interfaces.
        let host =
            if http.ip().is_unspecified() { format!("localhost:{}", http.port()) } else { http.to_string() };
        let url = format!("{scheme}://{host}");
        println!("Try:");
        println!("  {url}/");
        // Only a single process collects its host's metrics.
        let metrics = if role == Role::All { "query?query=node_load1" } else { "label/__name__/values" };
        println!("  {url}/api/v1/{metrics}");
        println!("  {url}/loki/api/v1/labels");
        println!("  {url}/api/v1/sql?q=select+name,count(*)+from+metrics+group+by+name+order+by+name");
    }
}

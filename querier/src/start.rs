//! The querier's configuration keys, and its start within a process.

use std::{collections::BTreeMap, path::Path, sync::Arc, time::SystemTime};

use anyhow::{Result, anyhow};
use sextant_config::{Config, Key, Kind, text, yaml};
use sextant_diagnosis::Sources;
use sextant_process::Process;
use sextant_querier_api::http::{Surroundings, TargetsSource};
use sextant_querier_engine::{DataSource, Querier, QuerierConfig, Workers};
use sextant_runtime::memory::{MemoryUse, pool};
use sextant_shard::ShardClient;
use sextant_storage::{BlockCache, Manifests};

use crate::{diagnosis, routes};

/// The querier's configuration keys.
pub const KEYS: &[Key] = &[
    Key::new(
        "querier.read_only",
        Kind::Bool,
        "false",
        "Whether the queriers of a cluster leave the write protocols to distributors, and the Alertmanager's API to rulers. They then serve the ruler API only with `http.admin_api`.",
    ),
    Key::new(
        "querier.distribute_samples",
        Kind::Integer,
        "10000000",
        "In a cluster, queries that read at least this many samples are distributed over all queriers. A native histogram counts as 128 samples, a stored log line in a pipeline or in SQL as 8, and a stored row of a table as 4. 0 distributes every query that can be.",
    ),
    Key::new(
        "querier.cache_bytes",
        Kind::Bytes,
        "256MiB",
        "Memory for verified block chunks, footers and indexes. Capped by what the result cache leaves of the cache pool of `memory_limit`.",
    ),
    Key::new(
        "querier.result_cache_bytes",
        Kind::Bytes,
        "128MiB",
        "Memory for the results of PromQL and LogQL range queries, so that a refresh evaluates only new and changed steps. Capped at a quarter of the cache pool of `memory_limit`. 0 disables the result cache.",
    ),
    Key::new(
        "querier.cache_disk_bytes",
        Kind::Bytes,
        "10GiB",
        "Disk space for block chunks read from the object store; reused after a restart. 0 disables the disk cache. A local object store is not cached.",
    ),
    Key::new(
        "querier.spill_dir",
        Kind::Text,
        "",
        "Directory for SQL joins, sorts and aggregates that do not fit in memory, for this process alone; `spill` within `data_dir` by default.",
    ),
    Key::new(
        "querier.spill_max_bytes",
        Kind::Bytes,
        "1GiB",
        "Disk space that all queries together may use for spilling. 0 disables spilling.",
    ),
    Key::new(
        "querier.cache_dir",
        Kind::Text,
        "",
        "Directory of the disk cache, for this process alone; `cache` within `data_dir` by default.",
    ),
    Key::new("querier.timeout", Kind::Duration, "2m", "Time limit for one query."),
    Key::new(
        "querier.slow_query",
        Kind::Duration,
        "10s",
        "PromQL queries that take longer are logged with their tenants, text, statistics and plan. 0s disables this.",
    ),
    Key::new(
        "querier.max_concurrent",
        Kind::Integer,
        "0",
        "Queries that run at once; others wait. A higher value slows light queries beside another tenant's heavy ones. 0: two per core, and at least four.",
    ),
    Key::new(
        "querier.lookback_delta",
        Kind::Duration,
        "5m",
        "How far back PromQL looks for the newest sample of a series.",
    ),
    Key::new(
        "querier.max_samples",
        Kind::Integer,
        "50000000",
        "Samples that one PromQL query may hold in memory.",
    ),
    Key::new(
        "querier.diagnosis_sources",
        Kind::Text,
        "",
        "Further metrics from which the diagnosis learns about requests and queues, as a YAML list. Rulers need it too.",
    )
    .yaml(),
    Key::new("grpc.listen", Kind::Listen, "127.0.0.1:9010", "gRPC listener for Flight SQL."),
    Key::new(
        "postgres.listen",
        Kind::Listen,
        "127.0.0.1:9432",
        "PostgreSQL wire protocol: read-only SQL for psql, drivers and Grafana. The database name is the tenant. With `tls.cert_file` it requires TLS, except for cancel requests; with `auth.file` it requires a password.",
    ),
];

/// What the querier needs from the other parts of its process.
pub struct StartOptions {
    /// Serves recent data.
    pub shards: Arc<dyn ShardClient>,
    /// The metric manifests, which lead to those of other signals and to the object store.
    pub manifests: Arc<Manifests>,
    /// The other queriers, in a cluster.
    pub workers: Option<Workers>,
    /// The scrape targets of the process's agent.
    pub targets: Option<Arc<dyn TargetsSource>>,
    /// Evaluation threads, if memory allows fewer than one per core.
    pub threads: Option<usize>,
    /// When the process started.
    pub started: SystemTime,
}

/// Creates the querier and adds its routes and listeners to `process`. The caller closes the cache at shutdown.
pub async fn start(process: &mut Process, mut options: StartOptions) -> Result<(Querier, Arc<BlockCache>)> {
    let config = &process.config;
    let around = Surroundings {
        config_yaml: config.to_yaml() + &prometheus_globals(config),
        flags: config.flags().collect(),
        started: Some(options.started),
        targets: options.targets.take(),
    };
    let (querier, cache) = open(process, options).await?;
    querier.cache_results(result_cache_bytes(&process.config));
    routes::mount(process, &querier, around)?;
    Ok((querier, cache))
}

/// The section `global` of Prometheus' configuration, from which clients such as Kiali choose their rate intervals.
fn prometheus_globals(config: &Config) -> String {
    let flags = BTreeMap::from_iter(config.flags());
    let of_file = flags.get("agent.scrape-config").and_then(|path| {
        let file: serde_json::Value = yaml::from_str(&text::read(path.as_ref()).ok()?).ok()?;
        // A scrape configuration has Prometheus' default.
        Some(file["global"]["scrape_interval"].as_str().unwrap_or("1m").to_owned())
    });
    let intervals = [
        ("scrape_interval", of_file.as_ref().or(flags.get("agent.scrape.interval"))),
        ("evaluation_interval", flags.get("ruler.evaluation-interval")),
    ];
    let line = |(name, text): (&str, Option<&String>)| {
        let nanos = i64::try_from(sextant_config::parse_duration(text?).ok()?.as_nanos()).ok()?;
        Some(format!("  {name}: {}\n", sextant_model::duration::format_duration(nanos)))
    };
    format!("global:\n{}", String::from_iter(intervals.into_iter().filter_map(line)))
}

/// Like [`start`], for a querier that serves only its own process.
pub async fn open(process: &Process, options: StartOptions) -> Result<(Querier, Arc<BlockCache>)> {
    let StartOptions { shards, manifests, workers, threads, .. } = options;
    let cache = block_cache(process).await;
    let source = DataSource { store: manifests.store().clone(), manifests, shards, cache: cache.clone() };
    let config = &process.config;
    let querier =
        Querier::with_workers(source, process.limits.clone(), querier_config(config, threads), workers)?;
    let querier = diagnosis::with_sql_function(querier, diagnosis_sources(config)?);
    let platform = config.list("ruler.platform_namespaces");
    let teams = sextant_teams::Directory::new(process.authenticator.clone()).with_platform(&platform);
    querier.know_teams(move |tenant, cluster, namespace| {
        teams.of(tenant).of_namespace(Some(cluster), namespace).scope().is_some()
    });
    let spill_dir = process.directory("querier.spill_dir", "spill");
    if let Err(error) = querier.spill_to(&spill_dir, config.bytes("querier.spill_max_bytes")) {
        // A querier needs no writable disk otherwise.
        tracing::warn!(%error, dir = %spill_dir.display(), "cannot use querier.spill_dir; spilling is disabled");
        querier.spill_to(Path::new(""), 0)?;
    }
    Ok((querier, cache))
}

/// Reads `querier.diagnosis_sources`.
pub fn diagnosis_sources(config: &Config) -> Result<Sources> {
    let sources = config.optional("querier.diagnosis_sources").map(Sources::with_yaml).transpose();
    Ok(sources.map_err(|error| anyhow!("invalid querier.diagnosis_sources: {error}"))?.unwrap_or_default())
}

fn querier_config(config: &Config, threads: Option<usize>) -> QuerierConfig {
    QuerierConfig {
        threads: threads.unwrap_or(QuerierConfig::default().threads),
        timeout: config.duration("querier.timeout"),
        max_concurrent: match config.integer("querier.max_concurrent") as usize {
            0 => (2 * std::thread::available_parallelism().map_or(1, usize::from)).max(4),
            n => n,
        },
        lookback: config.duration("querier.lookback_delta"),
        max_samples: config.integer("querier.max_samples") as usize,
        slow_query: config.duration("querier.slow_query"),
        distribute_samples: config.integer("querier.distribute_samples"),
        ..QuerierConfig::default()
    }
}

fn result_cache_bytes(config: &Config) -> usize {
    (pool(MemoryUse::Cache).capacity() / 4).min(config.bytes("querier.result_cache_bytes") as usize)
}

/// An unusable cache directory costs speed, but does not prevent the start.
async fn block_cache(process: &Process) -> Arc<BlockCache> {
    let config = &process.config;
    let left = pool(MemoryUse::Cache).capacity() - result_cache_bytes(config);
    let memory = left.min(config.bytes("querier.cache_bytes") as usize);
    let disk = config.bytes("querier.cache_disk_bytes") as usize;
    let is_local = config
        .optional("object_store")
        .is_none_or(|url| url.starts_with("file:") || url.starts_with("memory:"));
    if is_local {
        return BlockCache::new(memory);
    }
    let cache = match disk {
        0 => BlockCache::new(memory),
        _ => BlockCache::open(memory, &process.directory("querier.cache_dir", "cache"), disk).await,
    };
    cache.request_on(tokio::runtime::Handle::current());
    cache
}

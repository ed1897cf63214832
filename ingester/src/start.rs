//! The ingester's configuration keys, and its start within a process.

use std::sync::Arc;

use anyhow::{Context, Result};
use sextant_compile_once::compile_once;
use sextant_config::{Config, ConfigError, Key, Kind};
use sextant_replication::{NodeId, SyncMode};
use sextant_storage::Manifests;

use crate::{Ingester, IngesterConfig};

const USAGE_INTERVAL: &str = "ingester.usage_interval";

/// The ingester's configuration keys.
pub const KEYS: &[Key] = &[
    Key::new(
        "ingester.shards",
        Kind::Integer,
        "1",
        "Number of shards (Raft groups). Raising it adds shards to a single process. A cluster reads it when it is created, and grows by `sextant shards grow`.",
    ),
    Key::new(
        "ingester.wal_sync",
        Kind::Text,
        "always",
        "`always`: acknowledge a write once the WAL is synced to disk. `relaxed`: once it is written; a machine failure may lose the last `ingester.wal_sync_interval`.",
    ),
    Key::new(
        "ingester.wal_sync_interval",
        Kind::Duration,
        "100ms",
        "How often the WAL is synced in `relaxed` mode.",
    ),
    Key::new("ingester.wal_segment_size", Kind::Bytes, "64MiB", "Size of a WAL segment file."),
    Key::new(
        "ingester.head_memory_max",
        Kind::Bytes,
        "4GiB",
        "Memory for recent data, at most the head pool of `memory_limit`. Beyond it writers get 503 until a flush makes room.",
    ),
    Key::new(
        "ingester.wal_max_size",
        Kind::Bytes,
        "8GiB",
        "Size of the WAL at which writers get 503. All tenants of a shard are flushed at half of it, counted before compression, or when the WAL is larger than the free disk space.",
    ),
    Key::new(
        "ingester.adopt_bucket",
        Kind::Bool,
        "false",
        "Start a fenced data directory and add its unflushed rows to the bucket. Use it once, with all other writers stopped; see `docs/operate/backup.md`.",
    ),
    Key::new(
        "ingester.flush_age",
        Kind::Duration,
        "2h",
        "Recent data older than this is flushed into a block.",
    ),
    Key::new(
        "ingester.flush_samples",
        Kind::Integer,
        "100000000",
        "A tenant's recent samples in a shard are flushed into a block at this number.",
    ),
    Key::new(
        "ingester.flush_log_size",
        Kind::Bytes,
        "64MiB",
        "A tenant's recent log lines in a shard are flushed into a block at this size, or at a quarter of the head's memory. Spans are flushed at half of that.",
    ),
    Key::new(
        "ingester.drop_grace",
        Kind::Duration,
        "5m",
        "How long flushed data stays in memory for queries that started earlier. Large amounts of log lines stay at most ten seconds, and what precedes a later flush one.",
    ),
    Key::new(
        USAGE_INTERVAL,
        Kind::Duration,
        "1m",
        "How often each tenant's rows, bytes and series by namespace are stored as its series `sextant_usage_*`. 0 stores none.",
    ),
];

impl TryFrom<&Config> for IngesterConfig {
    type Error = ConfigError;

    fn try_from(config: &Config) -> Result<Self, ConfigError> {
        let log_sync = match config.text("ingester.wal_sync") {
            "always" => SyncMode::Always,
            "relaxed" => SyncMode::Relaxed {
                interval_ms: config.duration("ingester.wal_sync_interval").as_millis() as u64,
            },
            other => {
                return Err(config
                    .invalid("ingester.wal_sync", format!("{other:?} is neither `always` nor `relaxed`")));
            }
        };
        let shards = config.integer("ingester.shards");
        if !(1..=1024).contains(&shards) {
            return Err(config.invalid("ingester.shards", format!("{shards} is not between 1 and 1024")));
        }
        let segment = config.bytes("ingester.wal_segment_size");
        if !((1 << 20)..=(1 << 30)).contains(&segment) {
            let reason = format!("{segment} bytes is not between 1MiB and 1GiB");
            return Err(config.invalid("ingester.wal_segment_size", reason));
        }
        let wal_max = config.bytes("ingester.wal_max_size");
        if wal_max < 4 * segment {
            let reason = format!("{wal_max} bytes is less than four segments of {segment} bytes");
            return Err(config.invalid("ingester.wal_max_size", reason));
        }
        Ok(Self {
            data_dir: config.text("data_dir").into(),
            shards: shards as u32,
            log_sync,
            log_segment_bytes: segment as u32,
            log_bytes_max: wal_max,
            head_memory_max: config.bytes("ingester.head_memory_max") as usize,
            flush_age: config.duration("ingester.flush_age"),
            flush_samples: config.integer("ingester.flush_samples"),
            flush_log_bytes: config.bytes("ingester.flush_log_size") as usize,
            drop_grace: config.duration("ingester.drop_grace"),
            ..Self::default()
        })
    }
}

/// Opens all shards of a single-process deployment and replays their WAL.
#[compile_once]
pub async fn start(config: &Config, manifests: Arc<Manifests>) -> Result<Arc<Ingester>> {
    let opened =
        Ingester::open_exclusive(config.try_into()?, manifests, config.flag("ingester.adopt_bucket")).await;
    let ingester = opened.with_context(|| format!("open {}", config.text("data_dir")))?;
    ingester.publish_usage_every(config.duration(USAGE_INTERVAL));
    Ok(ingester)
}

/// Opens the WAL of a cluster member. Its shards open when the cluster places them.
#[compile_once]
pub async fn start_node(config: &Config, node: NodeId, manifests: Arc<Manifests>) -> Result<Arc<Ingester>> {
    let opened = Ingester::open_node(config.try_into()?, node, manifests).await;
    let ingester = opened.with_context(|| format!("open {}", config.text("data_dir")))?;
    if config.flag("ingester.adopt_bucket") {
        ingester.adopt_bucket();
    }
    ingester.publish_usage_every(config.duration(USAGE_INTERVAL));
    Ok(ingester)
}

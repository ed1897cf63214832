//! Ingester settings, with their configuration keys and the reasons for their defaults.

use std::{fmt, path::PathBuf, time::Duration};

use sextant_replication::{FaultHook, GroupOptions, StoreOptions, SyncMode};

/// Settings of one ingester process.
#[derive(Clone)]
pub struct IngesterConfig {
    /// The data directory. The WAL is in its `log` subdirectory.
    pub data_dir: PathBuf,
    /// `ingester.shards`: the number of Raft groups that series are spread over. Raising it adds shards to a single
    /// process. Default 1: one shard handles millions of samples per second.
    pub shards: u32,
    /// `ingester.wal_sync` and `ingester.log_sync_interval`: when a write is acknowledged. Default: once it is on disk.
    pub log_sync: SyncMode,
    /// `ingester.wal_segment_size`: size of one WAL segment file, in bytes.
    pub log_segment_bytes: u32,
    /// Total size of all segments above which writes are rejected. Must fit the writes between two flushes, plus those
    /// that arrive during an object store outage. Default 8 GiB: disks of twice that size are common.
    pub log_bytes_max: u64,
    /// `ingester.head_memory_max`: memory limit for recent data across all shards, in bytes. Above it, writers get 503
    /// until a flush frees memory. Flushes start at half of it, so one generation can be written while the next one
    /// fills.
    pub head_memory_max: usize,
    /// `ingester.flush_age`: a generation is flushed this long after its first write. Default 2 hours, which gives
    /// fewer, larger blocks that compress better, at the cost of a few seconds of replay after a crash.
    pub flush_age: Duration,
    /// `ingester.flush_samples`: a tenant's rows are flushed at this many samples. Default 100 million, which bounds
    /// block size and replay time.
    pub flush_samples: u64,
    /// `ingester.flush_log_size`: a tenant's rows are flushed at this many bytes of log lines. Default 64 MiB: lines
    /// are kept as received, and two such generations are in memory at once, one of them being flushed.
    pub flush_log_bytes: usize,
    /// How long a log write waits for a flush when two such generations are full, before it gets 503. Default 10
    /// seconds, which matches client timeouts.
    pub flush_wait_max: Duration,
    /// `ingester.drop_grace`: how long flushed rows stay readable for queries that loaded an older manifest. Under
    /// memory pressure they are dropped after ten seconds or less. Such a query then reads them from their blocks.
    pub drop_grace: Duration,
    /// How often the flush triggers are checked.
    pub flush_check_interval: Duration,
    /// Backoff after a failed flush. Doubles with each further failure, up to `flush_retry_max`.
    pub flush_retry_min: Duration,
    /// Maximum backoff after a failed flush.
    pub flush_retry_max: Duration,
    /// Settings of the shards' Raft groups.
    pub group: GroupOptions,
    /// Called at every fault point of this node, in flushes (`flush.…`) and in the WAL (see [`FaultHook`]). Defaults to
    /// the process-wide points of `sextant_runtime::fault`. Tests that run several nodes in one process can give one node
    /// its own hook.
    pub fault_hook: FaultHook,
}

impl fmt::Debug for IngesterConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IngesterConfig")
            .field("data_dir", &self.data_dir)
            .field("shards", &self.shards)
            .field("log_sync", &self.log_sync)
            .field("head_memory_max", &self.head_memory_max)
            .field("flush_age", &self.flush_age)
            .field("flush_samples", &self.flush_samples)
            .finish_non_exhaustive()
    }
}

impl Default for IngesterConfig {
    fn default() -> Self {
        Self {
            data_dir: PathBuf::from("./sextant-data"),
            shards: 1,
            log_sync: SyncMode::Always,
            log_segment_bytes: 64 << 20,
            log_bytes_max: 8 << 30,
            head_memory_max: 4 << 30,
            flush_age: Duration::from_secs(2 * 3600),
            flush_samples: 100_000_000,
            flush_log_bytes: 64 << 20,
            flush_wait_max: Duration::from_secs(10),
            drop_grace: Duration::from_secs(300),
            flush_check_interval: Duration::from_secs(1),
            flush_retry_min: Duration::from_secs(1),
            flush_retry_max: Duration::from_secs(30),
            group: GroupOptions::default(),
            fault_hook: StoreOptions::new("").fault_hook,
        }
    }
}

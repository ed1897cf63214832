//! Settings of the WAL store and of a Raft group, with the reasons for their defaults.

use std::{collections::BTreeMap, fmt, io, path::PathBuf, sync::Arc};

use crate::{Disk, Member, Network, NodeId, disk::OsDisk, network::NoNetwork, record};

/// When an append counts as durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SyncMode {
    /// After `fdatasync`. An acknowledged payload survives a power loss.
    #[default]
    Always,
    /// After the write, with `fdatasync` following within the interval. An acknowledged payload survives `kill -9`, but
    /// a power loss may lose the last `interval_ms`. Votes are still synced immediately.
    Relaxed {
        /// Maximum time between a write and its sync.
        interval_ms: u64,
    },
}

/// A hook that is called at named points of the write path, and can fail them.
///
/// The points are `log.write`, `log.sync`, `log.after_sync`, `log.recycle`, `log.allocate`, `checkpoint.before_rename`
/// and `checkpoint.after_rename`. A checkpoint received from the leader also passes `checkpoint.before_install` (it is
/// on disk) and `checkpoint.after_restore` (the state machine has restored it). The hook runs on the I/O thread, so it
/// may also sleep or copy the directory.
pub type FaultHook = Arc<dyn Fn(&'static str) -> io::Result<()> + Send + Sync>;

/// Settings of one node's WAL store.
#[derive(Clone)]
pub struct StoreOptions {
    /// The WAL directory. Created if missing, and locked while the store is open.
    pub dir: PathBuf,
    /// Size of each segment file. Default 64 MiB: one rotation (two directory syncs) per 64 MiB is negligible, and
    /// recovery reads one segment at a time into memory.
    pub segment_bytes: u32,
    /// When an append is acknowledged.
    pub sync: SyncMode,
    /// Maximum bytes queued for the writer thread across all groups; further appends wait. Default 64 MiB.
    pub queue_bytes_max: usize,
    /// Size of the cache of entries that are not applied yet. Default 64 MiB. Entries that do not fit are read back
    /// from disk.
    pub cache_bytes_max: usize,
    /// Released segment files kept for reuse; any more are deleted. Default 4. At least one is always preallocated.
    pub spare_segments_max: usize,
    /// Maximum total size of the segments in use. Above it, `Group::propose` fails with `ProposeError::LogFull`.
    /// `Group::propose_alone` still works, because the WAL needs a seal to shrink. Default 8 GiB.
    pub log_bytes_max: u64,
    /// The disk that holds the directory. Default: the operating system's file system.
    pub disk: Arc<dyn Disk>,
    /// Called at the fault points. Defaults to the process-wide points of `sextant_runtime::fault`.
    pub fault_hook: FaultHook,
}

impl StoreOptions {
    /// The default options for a WAL in `dir`.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            segment_bytes: 64 << 20,
            sync: SyncMode::Always,
            queue_bytes_max: 64 << 20,
            cache_bytes_max: 64 << 20,
            spare_segments_max: 4,
            log_bytes_max: 8 << 30,
            disk: Arc::new(OsDisk),
            fault_hook: Arc::new(|point| sextant_runtime::fault::hit(point).map_err(io::Error::other)),
        }
    }

    /// Maximum record size: half a segment, so that a record that does not fit wastes at most half of one.
    pub(crate) fn record_bytes_max(&self) -> usize {
        self.segment_bytes as usize / 2
    }

    /// Maximum size of one entry's payloads, including their length prefixes.
    pub(crate) fn batch_bytes_max(&self) -> usize {
        self.record_bytes_max() - record::HEAD_BYTES - record::ALIGN
    }
}

impl fmt::Debug for StoreOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreOptions")
            .field("dir", &self.dir)
            .field("segment_bytes", &self.segment_bytes)
            .field("sync", &self.sync)
            .field("queue_bytes_max", &self.queue_bytes_max)
            .field("cache_bytes_max", &self.cache_bytes_max)
            .field("spare_segments_max", &self.spare_segments_max)
            .field("log_bytes_max", &self.log_bytes_max)
            .field("disk", &self.disk)
            .finish_non_exhaustive()
    }
}

/// How to initialize a group that has never been opened on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Bootstrap {
    /// This node is the group's only member.
    Alone,
    /// The initial members. At least one of them is opened with exactly this list, and the others with
    /// [`Bootstrap::Join`]. Different lists on different members would create separate groups.
    Members(BTreeMap<NodeId, Member>),
    /// Wait for the leader to replicate its Raft log to this node.
    Join,
}

/// Settings of one group.
#[derive(Clone)]
pub struct GroupOptions {
    /// How a new group is initialized. Ignored once the group has a Raft log. Default: alone.
    pub bootstrap: Bootstrap,
    /// The transport to the other members. Default: none is reachable.
    pub network: Arc<dyn Network>,
    /// Maximum payload bytes per Raft entry. Default 4 MiB. A single payload may be larger, up to the entry limit of
    /// half a segment.
    pub batch_bytes_max: usize,
    /// Maximum payloads per Raft entry. Default 512, because one `pwritev` accepts 1024 buffers.
    pub batch_payloads_max: usize,
    /// Maximum payload bytes queued in the group; further proposals wait. Default 32 MiB.
    pub queue_bytes_max: usize,
    /// While one entry is being synced, another is started only once this many bytes are queued, because each entry
    /// costs a sync. Default 256 KiB.
    pub pipeline_bytes_min: usize,
    /// Maximum entries in flight. Default 4: with several members, an entry takes a round trip and a sync on both
    /// sides, and openraft batches the entries that arrive meanwhile into one request per follower.
    pub pipeline_entries_max: usize,
    /// Payload bytes read at a time during replay. Default 8 MiB.
    pub replay_bytes_max: usize,
    /// The leader's heartbeat interval. An election starts after 6 intervals without a heartbeat, plus another 3 to 6.
    /// Default 150 ms.
    pub heartbeat_interval_ms: u64,
    /// This member's election timeout. Default: a random 3 to 6 heartbeat intervals, chosen when the group is opened.
    /// Equal timeouts cause split votes, so set this only in simulations, which derive it from their seed.
    pub election_timeout_ms: Option<u64>,
}

impl Default for GroupOptions {
    fn default() -> Self {
        Self {
            bootstrap: Bootstrap::Alone,
            network: Arc::new(NoNetwork),
            batch_bytes_max: 4 << 20,
            batch_payloads_max: 512,
            queue_bytes_max: 32 << 20,
            pipeline_bytes_min: 256 << 10,
            pipeline_entries_max: 4,
            replay_bytes_max: 8 << 20,
            heartbeat_interval_ms: 150,
            election_timeout_ms: None,
        }
    }
}

impl fmt::Debug for GroupOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupOptions")
            .field("bootstrap", &self.bootstrap)
            .field("batch_bytes_max", &self.batch_bytes_max)
            .field("batch_payloads_max", &self.batch_payloads_max)
            .field("queue_bytes_max", &self.queue_bytes_max)
            .finish_non_exhaustive()
    }
}

//! One shard on this node: its Raft group, its head, and its flush state.

use std::{
    collections::{BTreeMap, HashMap},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use sextant_replication::{Group, GroupId, GroupOptions, NodeId, Wal};
use sextant_runtime::memory::{MemoryPool, MemoryUse};
use sextant_shard::ShardId;
use sextant_storage::Coverage;
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use crate::{FlushError, OpenError, ShardStateMachine, fencing::Fence, head::Head};

pub(crate) struct Shard {
    pub(crate) id: ShardId,
    pub(crate) group: Group<ShardStateMachine>,
    /// Shared by background flushes; exclusive for a requested flush, and for a deletion (see [`crate::delete_series`]).
    pub(crate) flushing: tokio::sync::RwLock<()>,
    /// Wakes the flush task early.
    pub(crate) wake: Notify,
    /// Counts batches that are admitted but not applied yet.
    pub(crate) in_flight: Arc<MemoryPool>,
    /// When a batch of deltas last passed although their totals were over the limit.
    pub(crate) delta_probe: Mutex<Instant>,
    pub(crate) fence: Fence,
    /// What each partition's last flush left in its manifest, if that was committed in a batch.
    pub(crate) coverage: Mutex<HashMap<Box<str>, Coverage>>,
    /// Position of the last checkpoint that this process made.
    checkpointed: AtomicU64,
    /// Stops the shard's flush task.
    pub(crate) stop: watch::Sender<bool>,
}

impl Shard {
    /// Opens the Raft group and replays its WAL.
    pub(crate) async fn open(
        log: &Wal,
        id: ShardId,
        node: NodeId,
        options: GroupOptions,
        head: Head,
    ) -> Result<Arc<Self>, OpenError> {
        let machine = Arc::new(ShardStateMachine { head });
        let group = Group::open(log, GroupId(u64::from(id.0)), node, machine, options).await?;
        let checkpointed = AtomicU64::new(group.state_machine().head().first_position());
        Ok(Arc::new(Self {
            id,
            group,
            flushing: tokio::sync::RwLock::default(),
            wake: Notify::new(),
            in_flight: MemoryPool::new(MemoryUse::Head, usize::MAX),
            delta_probe: Mutex::new(Instant::now()),
            fence: Fence::default(),
            coverage: Mutex::default(),
            checkpointed,
            stop: watch::Sender::new(false),
        }))
    }

    pub(crate) fn head(&self) -> &Head {
        self.group.state_machine().head()
    }

    /// Whether the WAL's position base is set. Nothing may be written before that.
    pub(crate) fn is_begun(&self) -> bool {
        self.head().position() > 0
    }

    /// Confirms that this member leads the shard and has applied all previously acknowledged entries.
    pub(crate) async fn confirm(&self) -> Result<(), FlushError> {
        let shard = self.id.0;
        if !self.group.is_leader() {
            return Err(FlushError::NotLeader { shard });
        }
        self.group.read_barrier().await.map(drop).map_err(|source| FlushError::Barrier { shard, source })
    }

    /// Writes a payload as a Raft entry of its own.
    pub(crate) async fn propose(&self, payload: Bytes) -> Result<(), FlushError> {
        let applied = self.group.propose_alone(payload).await;
        applied.map(drop).map_err(|source| FlushError::Log { shard: self.id.0, source })
    }

    pub(crate) fn checkpointed(&self) -> u64 {
        self.checkpointed.load(Ordering::Acquire)
    }

    pub(crate) fn set_checkpointed(&self, position: u64) {
        self.checkpointed.fetch_max(position, Ordering::AcqRel);
    }
}

/// The shards that this node currently holds.
#[derive(Default)]
pub(crate) struct Shards {
    by_id: RwLock<BTreeMap<ShardId, Arc<Shard>>>,
}

impl Shards {
    pub(crate) fn get(&self, id: ShardId) -> Option<Arc<Shard>> {
        self.by_id.read().get(&id).cloned()
    }

    /// All shards, sorted by id.
    pub(crate) fn all(&self) -> Vec<Arc<Shard>> {
        self.by_id.read().values().cloned().collect()
    }

    pub(crate) fn insert(&self, shard: Arc<Shard>) {
        self.by_id.write().insert(shard.id, shard);
    }

    pub(crate) fn remove(&self, id: ShardId) -> Option<Arc<Shard>> {
        self.by_id.write().remove(&id)
    }

    /// Memory used by all shards, in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.by_id.read().values().map(|s| s.head().memory()).sum()
    }
}

/// The number of shards that the data directory was created with, which `shards` must not be below. Records `shards` if it is new.
pub(crate) fn initial_shard_count(data_dir: &Path, shards: u32) -> Result<u32, OpenError> {
    const FILE: &str = "ingester.shards";
    let file = data_dir.join(FILE);
    let io = |source| OpenError::Io { file: file.clone(), source };
    let (text, initial) = match std::fs::read_to_string(&file) {
        Ok(text) => {
            let found = text.split_whitespace().next().unwrap_or_default().to_owned();
            match found.parse() {
                Ok(initial) if (1..=shards).contains(&initial) => (text, initial),
                _ => return Err(OpenError::ShardsChanged { file, found, configured: shards }),
            }
        }
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
            std::fs::create_dir_all(data_dir).map_err(io)?;
            (String::new(), shards)
        }
        Err(e) => return Err(io(e)),
    };
    // The first release skips unknown WAL entries. It compares this text with its shard count, so the note makes it refuse to start.
    let content = format!("{initial} (WAL format 2: needs a newer Sextant)\n");
    if text != content {
        sextant_runtime::file::replace(&file, content.as_bytes()).map_err(io)?;
    }
    Ok(initial)
}

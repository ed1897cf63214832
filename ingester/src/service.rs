//! The ingester of one process: the shards it holds, and their flushes.
//!
//! A standalone process holds all shards and opens them at startup ([`Ingester::open`]). In a cluster, shards are
//! opened and closed as the placement changes ([`Ingester::open_node`], [`Ingester::open_shard`],
//! [`Ingester::close_shard`]).

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use parking_lot::{Mutex, RwLock};
use sextant_compile_once::compile_once;
use sextant_proto::FormatVersion;
use sextant_replication::{Group, GroupOptions, NodeId, StoreOptions, Wal};
use sextant_runtime::{
    memory::{self, MemoryUse},
    metrics::Metrics,
};
use sextant_shard::{Layout, ShardId};
use sextant_storage::Manifests;
use tokio::{
    sync::{Notify, Semaphore},
    task::JoinHandle,
    time::timeout_at,
};

use crate::{
    FlushError, IngesterConfig, IngesterMetrics, Move, OpenError, ShardStateMachine,
    flush::Flusher,
    growth,
    head::Head,
    owner::Owner,
    shard::{Shard, Shards, initial_shard_count},
};

/// The node id of a standalone process.
const ALONE: NodeId = NodeId(1);

/// How long startup waits for the object store. After that, the WAL is compared with it in the background.
const VERIFY_WAIT: Duration = Duration::from_secs(10);

/// Maximum bytes of flushed rows that a head retains during replay.
const REPLAY_RETAIN_BYTES: usize = 512 << 20;

/// The shards of one process. Created by [`Ingester::open`] or [`Ingester::open_node`].
pub struct Ingester {
    pub(crate) log: Wal,
    pub(crate) flusher: Arc<Flusher>,
    pub(crate) metrics: Arc<IngesterMetrics>,
    pub(crate) memory_max: usize,
    /// Only a single process uses these; a cluster has its layout in the metadata.
    pub(crate) layout: RwLock<Layout>,
    pub(crate) changing_layout: tokio::sync::Mutex<()>,
    /// Only a single process sets it.
    pub moving: std::sync::OnceLock<Move>,
    node: NodeId,
    /// Flush tasks by shard.
    tasks: Mutex<Vec<(ShardId, JoinHandle<()>)>>,
    owner_task: Mutex<Option<JoinHandle<()>>>,
}

impl Ingester {
    /// Opens the WAL, replays every shard, and starts the flush tasks.
    ///
    /// Fails if the bucket covers another WAL history. Only a new WAL needs the object store to be reachable.
    #[compile_once]
    pub async fn open(config: IngesterConfig, manifests: Arc<Manifests>) -> Result<Arc<Self>, OpenError> {
        Self::open_alone(config, manifests, |_| Ok(())).await
    }

    /// Like [`Ingester::open`], but rejects writes if another process is writing to the bucket. See also [`Ingester::adopt_bucket`].
    #[compile_once]
    pub async fn open_exclusive(
        config: IngesterConfig,
        manifests: Arc<Manifests>,
        adopt_bucket: bool,
    ) -> Result<Arc<Self>, OpenError> {
        let set_up = |flusher: &Flusher| {
            let dir = &flusher.config.data_dir;
            let owner = Owner::new(flusher.manifests.store().clone(), dir);
            let _ = flusher.owner.set(owner.map_err(|source| OpenError::Io { file: dir.clone(), source })?);
            flusher.adopt_bucket.store(adopt_bucket, Ordering::Release);
            Ok(())
        };
        let ingester = Self::open_alone(config, manifests, set_up).await?;
        *ingester.owner_task.lock() = Some(tokio::spawn(ingester.flusher.clone().run_owner()));
        Ok(ingester)
    }

    async fn open_alone(
        config: IngesterConfig,
        manifests: Arc<Manifests>,
        set_up: impl FnOnce(&Flusher) -> Result<(), OpenError>,
    ) -> Result<Arc<Self>, OpenError> {
        let begin = Instant::now();
        if config.shards == 0 {
            return Err(OpenError::NoShards);
        }
        let layout = growth::load(&config.data_dir, initial_shard_count(&config.data_dir, config.shards)?)?;
        let shards = layout.requested_shards().max(config.shards);
        let ingester = Self::open_node(config, ALONE, manifests).await?;
        *ingester.layout.write() = layout;
        ingester.set_shard_count(shards);
        ingester.set_format_version(FormatVersion::CURRENT);
        set_up(&ingester.flusher)?;
        if let Err(error) = ingester.open_all_shards().await {
            ingester.shutdown().await;
            return Err(error);
        }
        let took = begin.elapsed();
        ingester.metrics.open_ms.store(took.as_millis() as u64, Ordering::Relaxed);
        tracing::info!(shards, ?took, "WAL replay complete");
        Ok(ingester)
    }

    async fn open_all_shards(&self) -> Result<(), OpenError> {
        let Flusher { config, shards, .. } = &*self.flusher;
        let count = self.layout.read().requested_shards();
        for id in 0..count {
            let shard = self.opened(ShardId(id), config.group.clone()).await?;
            shards.insert(shard.clone());
            self.flusher.begin_positions(&shard).await?;
        }
        let deadline = tokio::time::Instant::now() + VERIFY_WAIT;
        for shard in shards.all() {
            if let Ok(Err(fenced @ (FlushError::LogSetBack { .. } | FlushError::Fault(_)))) =
                timeout_at(deadline, self.flusher.verify_once(&shard)).await
            {
                let source = std::io::Error::other(fenced.to_string());
                return Err(OpenError::Io { file: config.data_dir.clone(), source });
            }
        }
        shards.all().into_iter().for_each(|shard| self.start(shard));
        self.resume_growth().await
    }

    /// Allows a format that every member of the cluster supports. The version never decreases.
    pub fn set_format_version(&self, version: FormatVersion) {
        self.flusher.format.fetch_max(version.min(FormatVersion::CURRENT).0, Ordering::AcqRel);
    }

    /// Lets shards opened from now on continue after whatever the bucket covers, with their unflushed rows, instead of being fenced.
    pub fn adopt_bucket(&self) {
        self.flusher.adopt_bucket.store(true, Ordering::Release);
    }

    /// Opens the WAL of a cluster node, without opening any shard.
    #[compile_once]
    pub async fn open_node(
        mut config: IngesterConfig,
        node: NodeId,
        manifests: Arc<Manifests>,
    ) -> Result<Arc<Self>, OpenError> {
        let budget = memory::pool(MemoryUse::Head).capacity();
        config.head_memory_max = config.head_memory_max.min(budget);
        // A partition has up to three generations: one filling, one being flushed, and one that queries may still read.
        config.flush_log_bytes = config.flush_log_bytes.min(config.head_memory_max / 4);
        let defaults = StoreOptions::new(config.data_dir.join("log"));
        let options = StoreOptions {
            cache_bytes_max: defaults.cache_bytes_max.min(budget / 8),
            sync: config.log_sync,
            segment_bytes: config.log_segment_bytes,
            log_bytes_max: config.log_bytes_max,
            fault_hook: config.fault_hook.clone(),
            ..defaults
        };
        let log = tokio::task::spawn_blocking(move || Wal::open(options)).await??;
        let metrics = Arc::new(IngesterMetrics::default());
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let (memory_max, shards) = (config.head_memory_max, config.shards);
        let flusher = Arc::new(Flusher {
            config,
            log: log.clone(),
            manifests,
            metrics: metrics.clone(),
            shards: Shards::default(),
            // Half of the cores are left to writers and readers.
            writers: Semaphore::new((cores / 2).max(1)),
            progress: Notify::new(),
            format: FormatVersion::OLDEST_WRITTEN.0.into(),
            shard_count: shards.into(),
            adopt_bucket: false.into(),
            owner: Default::default(),
            position_floor: 0.into(),
            commit_guard: Default::default(),
            forward: Default::default(),
        });
        let layout = RwLock::new(Layout::of_single_process(shards));
        let (changing_layout, moving, tasks, owner_task) = Default::default();
        Ok(Arc::new(Self {
            log,
            flusher,
            metrics,
            memory_max,
            layout,
            changing_layout,
            moving,
            node,
            tasks,
            owner_task,
        }))
    }

    /// Opens a shard's Raft group, replays its WAL, and flushes it whenever this node is the leader. Fails if the shard
    /// is already open. On return, the node holds the shard and its group serves requests.
    #[compile_once]
    pub async fn open_shard(
        &self,
        id: ShardId,
        options: GroupOptions,
    ) -> Result<Group<ShardStateMachine>, OpenError> {
        if self.flusher.shards.get(id).is_some() {
            return Err(OpenError::AlreadyOpen(id.0));
        }
        let shard = self.opened(id, options).await?;
        let group = shard.group.clone();
        self.start(shard);
        Ok(group)
    }

    /// Waits for a shard's running flushes, then stops its Raft group on this node. Its WAL is kept. Returns whether
    /// the shard was open.
    #[compile_once]
    pub async fn close_shard(&self, id: ShardId) -> bool {
        let Some(shard) = self.flusher.shards.remove(id) else { return false };
        shard.stop.send_replace(true);
        let tasks: Vec<_> = self.tasks.lock().extract_if(.., |(of, _)| *of == id).collect();
        join(tasks).await;
        let _flushed = shard.flushing.write().await;
        shard.group.shutdown().await;
        true
    }

    /// The Raft group of a shard that this node holds.
    pub fn group(&self, id: ShardId) -> Option<Group<ShardStateMachine>> {
        self.flusher.shards.get(id).map(|s| s.group.clone())
    }

    /// The shards that this node holds, sorted.
    pub fn held(&self) -> Vec<ShardId> {
        self.flusher.shards.all().iter().map(|s| s.id).collect()
    }

    /// The node's WAL, which other Raft groups may share.
    pub fn wal(&self) -> &Wal {
        &self.log
    }

    /// The node's id.
    pub fn node(&self) -> NodeId {
        self.node
    }

    async fn opened(&self, id: ShardId, options: GroupOptions) -> Result<Arc<Shard>, OpenError> {
        let share = self.memory_max / 2 / self.flusher.shard_count.load(Ordering::Acquire).max(1) as usize;
        let head = Head::retaining(share.min(REPLAY_RETAIN_BYTES));
        Shard::open(&self.log, id, self.node, options, head).await
    }

    fn start(&self, shard: Arc<Shard>) {
        self.flusher.shards.insert(shard.clone());
        shard.wake.notify_one();
        let (id, flusher) = (shard.id, self.flusher.clone());
        self.tasks.lock().push((id, tokio::spawn(flusher.run(shard))));
    }

    /// Flushes one shard, which this node must lead, like [`Ingester::flush_now`].
    #[compile_once]
    pub async fn flush_shard(&self, id: ShardId) -> Result<(), FlushError> {
        match self.flusher.shards.get(id) {
            Some(shard) => self.flusher.flush(&shard).await,
            None => Err(FlushError::NotLeader { shard: id.0 }),
        }
    }

    /// Flushes everything acknowledged before the call into blocks listed in the manifests. On error no rows are lost,
    /// and the flush is retried in the background.
    #[compile_once]
    pub async fn flush_now(&self) -> Result<(), FlushError> {
        let shards = self.flusher.shards.all();
        let flushes = shards.iter().map(|s| self.flusher.flush(s));
        futures::future::join_all(flushes).await.into_iter().collect()
    }

    /// Checkpoints the shards that pin the WAL although all their rows are in blocks, without waiting for their tasks to do so.
    #[compile_once]
    pub async fn checkpoint_idle_shards(&self) -> Result<(), FlushError> {
        for shard in self.flusher.shards.all() {
            let _exclusive = shard.flushing.write().await;
            self.flusher.checkpoint_idle(&shard).await?;
        }
        Ok(())
    }

    /// Stops the flush tasks and closes the WAL. Other Raft groups that share the WAL must be shut down first.
    /// Unflushed rows are replayed at the next start.
    #[compile_once]
    pub async fn shutdown(&self) {
        let shards = self.flusher.shards.all();
        for shard in &shards {
            shard.stop.send_replace(true);
        }
        let tasks = std::mem::take(&mut *self.tasks.lock());
        join(tasks).await;
        let owner_task = self.owner_task.lock().take();
        if let Some((owner, task)) = self.flusher.owner.get().zip(owner_task) {
            owner.stop.notify_one();
            let _ = task.await;
        }
        for shard in &shards {
            let _flushed = shard.flushing.write().await;
            shard.group.shutdown().await;
        }
        let log = self.log.clone();
        match tokio::task::spawn_blocking(move || log.close()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::error!(%error, "the WAL did not shut down cleanly"),
            Err(error) => tracing::error!(%error, "the WAL did not shut down cleanly"),
        }
    }

    /// The shards that reject every write with `Unavailable`, and why: they are new and wait for the object store, they
    /// are fenced, their Raft group has stopped, their data moves, or the WAL's disk is full. Excludes shards that are only over a memory
    /// or WAL limit, which accept writes again after their next flush.
    pub fn refusing(&self) -> Vec<(ShardId, String)> {
        self.hindered(self.log.refuses().or_else(|| self.check_staying().err()))
    }

    /// Fails with the reason if the data moves to another store, or has moved.
    pub fn check_staying(&self) -> Result<(), String> {
        self.moving.get().map_or(Ok(()), Move::check)
    }

    /// The same without those that only a full disk holds up, since they still answer queries.
    pub fn unreadable(&self) -> Vec<(ShardId, String)> {
        self.hindered(self.log.stats().poisoned)
    }

    /// `log` is a reason that applies to all shards.
    fn hindered(&self, log: Option<String>) -> Vec<(ShardId, String)> {
        let why = |shard: &Arc<Shard>| {
            let fenced = || shard.check_fence().err().map(|e| e.to_string());
            let reason = log.clone().or_else(|| stop_reason(shard)).or_else(fenced);
            Some((shard.id, reason.or_else(|| shard.check_begun().err())?))
        };
        self.flusher.shards.all().iter().filter_map(why).collect()
    }

    /// The shards that only a restart can bring back, and why: their Raft group has stopped, or the WAL has failed.
    pub fn stopped(&self) -> Vec<(ShardId, String)> {
        let failed = self.log.stats().poisoned;
        let why = |shard: &Arc<Shard>| Some((shard.id, failed.clone().or_else(|| stop_reason(shard))?));
        self.flusher.shards.all().iter().filter_map(why).collect()
    }

    /// The counters.
    pub fn metrics(&self) -> &IngesterMetrics {
        &self.metrics
    }

    /// Adds the current values of all metrics to `metrics`.
    pub fn collect_metrics(&self, metrics: &mut Metrics) {
        let m = &self.metrics;
        let shards = self.flusher.shards.all();
        let active: u64 = shards.iter().map(|s| s.head().active().samples()).sum();
        let sealed: Vec<_> = shards.iter().flat_map(|s| s.head().sealed()).collect();
        let log = self.log.stats();
        m.head_memory.store(self.flusher.shards.memory() as u64, Ordering::Relaxed);
        m.head_memory_max.store(self.memory_max as u64, Ordering::Relaxed);
        m.head_samples.store(active + sealed.iter().map(|g| g.samples()).sum::<u64>(), Ordering::Relaxed);
        m.sealed_generations.store(sealed.len() as u64, Ordering::Relaxed);
        m.log_bytes.store(log.log_bytes, Ordering::Relaxed);
        m.log_syncs.store(log.syncs, Ordering::Relaxed);
        m.collect(metrics);
        let refusing: Vec<ShardId> = self.refusing().into_iter().map(|(id, _)| id).collect();
        let taking = shards.iter().map(|s| (s.id, !refusing.contains(&s.id)));
        IngesterMetrics::collect_shards(taking, metrics);
    }
}

fn stop_reason(shard: &Shard) -> Option<String> {
    let reason =
        || shard.group.metrics().stopped.unwrap_or_else(|| "the shard's group has stopped".to_owned());
    (!shard.group.is_running()).then(reason)
}

async fn join(tasks: Vec<(ShardId, JoinHandle<()>)>) {
    for (shard, task) in tasks {
        if let Err(error) = task.await {
            tracing::error!(shard = shard.0, %error, "a flush task failed");
        }
    }
}

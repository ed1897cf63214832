//! The other queriers, and whether work is heavy enough to share it with them.

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use datafusion::prelude::SessionConfig;
use datafusion_distributed::Worker;
use futures::FutureExt;
use parking_lot::Mutex;
use sextant_grpc::Connect;
use sextant_model::{Gaps, ScopedTenant, TenantId};
use sextant_shard::LabelSlice;
use tonic::transport::Channel;
use url::Url;

use super::Engine;
use crate::{
    dataset::{Dataset, Selection},
    error::QueryError,
};

/// The queriers of a cluster that share work.
#[derive(Clone)]
pub struct Workers {
    /// This process's own address, `host:port`.
    pub own: String,
    /// Returns the addresses of all current queriers.
    pub addresses: Arc<dyn Fn() -> Vec<String> + Send + Sync>,
    /// Creates a channel to a querier.
    pub connect: Connect,
}

impl fmt::Debug for Workers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Workers({})", self.own)
    }
}

/// How long the size of a tenant's recent data is cached.
const SIZE_AGE_MAX: Duration = Duration::from_secs(5);

/// Running a line through a pipeline costs as much as this many samples.
const LINE_WORK: u64 = 8;

/// Reading a row costs about as much as this many samples.
pub(crate) const ROW_SAMPLES: u64 = 4;

/// Whether a query may be distributed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    /// Run on this querier only.
    Alone,
    /// Distribute the query if it is heavy.
    WithOthers,
}

impl Share {
    /// See [`Engine::others_for`].
    pub(crate) fn unless_partial(self, tenants: &[ScopedTenant]) -> Self {
        if Gaps::of(tenants).is_some() { Self::Alone } else { self }
    }
}

/// Adds what only the highest layer knows to a coordinator's session: the codec of all operators, and the worker at this address.
pub(crate) type WorkerSetup = fn(SessionConfig, &Engine, Url) -> SessionConfig;

/// The queriers that share work, with the channels and data sizes that are kept between queries.
pub(crate) struct Peers {
    pub workers: Workers,
    pub set_up: WorkerSetup,
    /// Queries with fewer samples run locally.
    pub samples_min: u64,
    /// Shared by all queries, because other queriers fetch the output of tasks that this querier assigns to itself.
    pub worker: OnceLock<Worker>,
    channels: Mutex<HashMap<String, Channel>>,
    sizes: Mutex<HashMap<Vec<(TenantId, u64)>, (Instant, u64)>>,
}

impl Engine {
    pub(crate) fn peers(&self) -> Option<Arc<Peers>> {
        self.inner.peers.clone()
    }

    /// Records that a query is retried without other queriers.
    pub(crate) fn works_alone(&self, reason: &str) {
        tracing::warn!(reason, "distributed query failed, retrying locally");
        self.metrics().unshare();
        self.peers().iter().for_each(|d| d.reconnect());
    }

    /// `None` if this is the only querier.
    pub(crate) fn others(&self) -> Option<Arc<Peers>> {
        self.peers().filter(|peers| peers.slices() > 1)
    }

    /// Like [`Self::others`], but `None` for a result that may be partial, because tasks do not report gaps.
    pub(crate) fn others_for<'a>(
        &self,
        tenants: impl IntoIterator<Item = &'a ScopedTenant>,
    ) -> Option<Arc<Peers>> {
        self.others().filter(|_| Gaps::of(tenants).is_none())
    }

    /// The partitions of a plan. Stages end where partitions meet, so a plan with one would never be distributed.
    pub(crate) fn partitions_for(&self, share: Share, threads: usize) -> usize {
        if share == Share::WithOthers && self.others().is_some() { threads.max(2) } else { threads }
    }
}

impl Peers {
    /// Distributes queries of at least `samples_min` samples over the workers.
    pub fn new(workers: Workers, samples_min: u64, set_up: WorkerSetup) -> Self {
        Self {
            workers,
            set_up,
            samples_min,
            worker: OnceLock::new(),
            channels: Mutex::default(),
            sizes: Mutex::default(),
        }
    }

    /// Returns all workers in an order that is the same on every querier, so a slice tends to run where it is already
    /// cached.
    pub fn addresses(&self) -> Vec<String> {
        let mut all = (self.workers.addresses)();
        all.push(self.workers.own.clone());
        all.sort();
        all.dedup();
        all
    }

    /// The number of tasks of a heavy scan.
    pub(crate) fn slices(&self) -> usize {
        self.addresses().len()
    }

    /// Cuts a selection into at most `count` slices. `None` if distributing it is not worthwhile.
    pub(crate) async fn series_slices(
        &self,
        dataset: &Dataset,
        selection: &Selection,
        count: usize,
    ) -> Result<Option<Vec<LabelSlice>>, QueryError> {
        if !self.may_be_heavy(dataset, selection.start, selection.end).boxed().await? {
            return Ok(None);
        }
        let outline = dataset.outline(selection, self.piece_samples()).boxed().await?;
        // Each slice could stay within a limit that the whole exceeds.
        if outline.samples() < self.samples_min || outline.series > selection.limits.series_max as u64 {
            return Ok(None);
        }
        Ok(Some(outline.slices(count)).filter(|slices| slices.len() > 1))
    }

    /// Target samples per outline piece, small enough to split a heavy selection evenly.
    fn piece_samples(&self) -> usize {
        const MOST: u64 = 262_144;
        (self.samples_min / 16).clamp(1, MOST) as usize
    }

    pub fn channel(&self, address: &str) -> Result<Channel, String> {
        if let Some(channel) = self.channels.lock().get(address) {
            return Ok(channel.clone());
        }
        let channel = (self.workers.connect)(address)?;
        Ok(self.channels.lock().entry(address.to_owned()).or_insert(channel).clone())
    }

    /// Drops the channels, so new ones use the current certificates and names.
    pub fn reconnect(&self) {
        self.channels.lock().clear();
    }

    /// Whether a query over this time range may be heavy enough to distribute. Queries the shards at most every few
    /// seconds.
    async fn may_be_heavy(&self, dataset: &Dataset, start: i64, end: i64) -> Result<bool, QueryError> {
        if self.samples_min == 0 {
            return Ok(true);
        }
        let key: Vec<_> =
            dataset.versions().map(|(tenant, version)| (tenant.id().clone(), version)).collect();
        let known = self.sizes.lock().get(&key).filter(|(at, _)| at.elapsed() < SIZE_AGE_MAX).map(|s| s.1);
        let heads = match known {
            Some(samples) => samples,
            None => {
                let samples = dataset.head_samples().await?;
                let mut sizes = self.sizes.lock();
                sizes.retain(|_, (at, _)| at.elapsed() < SIZE_AGE_MAX);
                sizes.insert(key, (Instant::now(), samples));
                samples
            }
        };
        Ok(heads + dataset.block_samples(start, end) >= self.samples_min)
    }
    /// The stored lines from which reading them is heavy.
    pub(crate) fn lines_min(&self) -> u64 {
        self.samples_min.div_ceil(LINE_WORK)
    }

    /// Whether reading this many rows is worth distributing.
    pub(crate) fn is_heavy_scan(&self, rows: u64) -> bool {
        rows * ROW_SAMPLES >= self.samples_min
    }
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Peers({:?}, from {} samples)", self.workers, self.samples_min)
    }
}

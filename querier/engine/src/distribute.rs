//! Distributes heavy queries over several queriers, using `datafusion-distributed`.
//!
//! A plan's *fragments* (a leaf, its per-series operators, and an aggregation on top) are split into slices of the
//! leaf's series. Slices are ranges in label order, chosen from an outline of the matching series. Each slice is a task
//! on some querier, possibly this one, and returns partial aggregates or vectors. These are merged here in slice order,
//! so the result does not depend on timing. A task receives the query text and the number of the fragment's operator,
//! and plans the query itself ([`task`]).
//!
//! Lines are split by row groups and shards instead, for metric queries ([`lines`]), log queries ([`search`]) and SQL
//! ([`rows`]).
//!
//! Scans of tables are split by blocks and shards ([`table`], [`history`]), and whole traces by time ([`traces`]).
//!
//! Constraint: all tasks read the same manifest versions and shards ([`views`]), and each queries the shards itself for
//! newer data.
//!
//! If a querier does not respond or runs a different release, the attempt fails and the query runs locally instead.

mod codec;
pub(crate) mod failure;
mod fragment;
mod gather;
mod history;
mod lines;
mod ordered;
mod plan;
mod report;
mod rows;
mod scan;
mod search;
mod stages;
mod table;
mod task;
mod traces;
mod views;
mod worker;

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use datafusion_distributed::Worker;
use futures::FutureExt;
use parking_lot::Mutex;
use sextant_model::{Gaps, TenantId};
use sextant_proto::{LabelSlice, rpc::Connect};
use tonic::transport::Channel;

pub use self::{
    gather::GatherExec,
    history::RecordKind,
    lines::accumulator_of,
    plan::{DistributedPlan, Gathered, Sharing},
    report::{Part, row as message_row, schema as message_schema},
    search::lines_of,
    stages::merging_on_workers,
    task::Asked,
    views::Views,
    worker::{GrpcService, Runner},
};
use crate::{
    dataset::{Dataset, Selection},
    engine::Querier,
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

/// State kept between queries: channels and data sizes.
pub struct Distribution {
    workers: Workers,
    /// Queries with fewer samples run locally.
    samples_min: u64,
    /// Shared by all queries, because other queriers fetch the output of tasks that this querier assigns to itself.
    worker: OnceLock<Worker>,
    channels: Mutex<HashMap<String, Channel>>,
    sizes: Mutex<HashMap<Vec<(TenantId, u64)>, (Instant, u64)>>,
}

impl Querier {
    /// `None` if this is the only querier.
    pub(crate) fn others(&self) -> Option<Arc<Distribution>> {
        self.distribution().filter(|distribution| distribution.slices() > 1)
    }

    /// Like [`Self::others`], but `None` for a result that may be partial, because tasks do not report gaps.
    pub(crate) fn others_for<'a>(
        &self,
        tenants: impl IntoIterator<Item = &'a TenantId>,
    ) -> Option<Arc<Distribution>> {
        self.others().filter(|_| Gaps::of(tenants).is_none())
    }
}

impl Distribution {
    /// Distributes queries of at least `samples_min` samples over the workers.
    pub fn new(workers: Workers, samples_min: u64) -> Self {
        Self {
            workers,
            samples_min,
            worker: OnceLock::new(),
            channels: Mutex::default(),
            sizes: Mutex::default(),
        }
    }

    /// Returns all workers in an order that is the same on every querier, so a slice tends to run where it is already
    /// cached.
    fn addresses(&self) -> Vec<String> {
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

    fn channel(&self, address: &str) -> Result<Channel, String> {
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
            dataset.versions().map(|(tenant, version)| (tenant.with_scope(None), version)).collect();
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
}

impl fmt::Debug for Distribution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Distribution({:?}, from {} samples)", self.workers, self.samples_min)
    }
}

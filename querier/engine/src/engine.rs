//! What every query needs, whatever its language: admission, threads, memory, limits, and views of the data.

mod lanes;
mod peers;
mod retries;
mod series;
mod sight;
mod sources;
mod spill;
mod threads;
mod turn;

use std::sync::{Arc, OnceLock, Weak};

use datafusion::{
    execution::{DiskManager, TaskContext},
    prelude::SessionContext,
};
use sextant_limits::{LimitsHandle, TenantLimits, TenantNaming};
use sextant_model::{ScopedTenant, TenantId};
use sextant_promql_eval::QueryMemory;
use sextant_proto::SelectLimits;
use sextant_storage::BlockCache;

pub use self::peers::{Share, Workers};
use self::{lanes::Lanes, sight::Sights};
pub(crate) use self::{
    peers::{Peers, ROW_SAMPLES},
    retries::Retries,
    sight::{Nodes, redact_node},
    sources::expiry_time_ns,
    turn::{AbortOnDrop, CancelOnDrop, without_slot},
};
use crate::{
    config::QuerierConfig,
    dataset::{DataSource, ReadPolicy},
    limits::{memory_in_samples, strictest},
    memory::owned_by,
    metrics::QuerierMetrics,
    queue::FairQueue,
    team_pool::TeamId,
};

/// The resources that all queries of a querier share. Clones share everything.
#[derive(Clone)]
pub struct Engine {
    inner: Arc<Inner>,
    pub(crate) purpose: Purpose,
    /// See [`Querier::lazy`](crate::Querier::lazy).
    pub(crate) is_lazy: bool,
}

/// Each has its own slots and queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Requests,
    /// They also have a reserve of threads and memory.
    Rules,
    /// A ruler's range queries. An evaluation waits for them, but they are too heavy for the rules' reserve.
    Backfills,
}

pub(crate) struct Inner {
    source: DataSource,
    policy: ReadPolicy,
    config: QuerierConfig,
    context: Arc<TaskContext>,
    queue: FairQueue,
    rule_queue: FairQueue,
    backfill_queue: FairQueue,
    sights: Sights,
    /// Set if there are other queriers.
    peers: Option<Arc<Peers>>,
    metrics: QuerierMetrics,
    spill: OnceLock<Arc<DiskManager>>,
    lanes: Lanes,
}

impl Engine {
    pub(crate) fn start(
        source: DataSource,
        limits: LimitsHandle,
        config: QuerierConfig,
        peers: Option<Peers>,
    ) -> std::io::Result<Self> {
        let lanes = Lanes::start(config.threads)?;
        let [queue, rule_queue, backfill_queue] =
            [(); 3].map(|()| FairQueue::new(config.max_concurrent).watching(&source));
        Ok(Self::of(Arc::new(Inner {
            source,
            policy: ReadPolicy::new(limits),
            config,
            context: SessionContext::new().task_ctx(),
            queue,
            rule_queue,
            backfill_queue,
            sights: Sights::default(),
            peers: peers.map(Arc::new),
            metrics: QuerierMetrics::default(),
            spill: OnceLock::new(),
            lanes,
        })))
    }

    pub(crate) fn of(inner: Arc<Inner>) -> Self {
        Self { inner, purpose: Purpose::Requests, is_lazy: false }
    }

    pub(crate) fn policy(&self) -> &ReadPolicy {
        &self.inner.policy
    }

    /// The task context of local plans that need no session of their own.
    pub(crate) fn task_context(&self) -> Arc<TaskContext> {
        self.inner.context.clone()
    }

    pub(crate) fn downgrade(&self) -> Weak<Inner> {
        Arc::downgrade(&self.inner)
    }

    pub(crate) fn source(&self) -> &DataSource {
        &self.inner.source
    }

    /// The configuration.
    pub fn config(&self) -> &QuerierConfig {
        &self.inner.config
    }

    /// The block cache.
    pub fn cache(&self) -> &BlockCache {
        &self.inner.source.cache
    }

    /// The querier's own metrics.
    pub fn metrics(&self) -> &QuerierMetrics {
        &self.inner.metrics
    }

    /// The limits for a query's tenants. With several tenants, the strictest query limits and retention periods apply.
    /// Ingestion limits are those of the first tenant.
    pub fn limits(&self, tenants: &[ScopedTenant]) -> TenantLimits {
        strictest(&self.inner.policy.limits, tenants)
    }

    /// A tenant's limits. Every reload replaces the `Arc`.
    pub(crate) fn limits_with_naming(&self, tenant: &TenantId) -> (Arc<TenantLimits>, Arc<TenantNaming>) {
        self.inner.policy.limits.with_naming(tenant)
    }

    pub(crate) fn allows_late_data(&self, tenant: &TenantId) -> bool {
        self.inner.policy.limits.late_data_allowance_ms(tenant) > 0
    }

    /// The read limits that follow from a tenant's limits.
    pub fn select_limits(&self, limits: &TenantLimits) -> SelectLimits {
        let bound = |n: usize| if n == 0 { usize::MAX } else { n };
        SelectLimits {
            series_max: bound(limits.max_query_series),
            samples_max: bound(limits.max_query_samples)
                .min(self.inner.config.max_samples)
                .min(bound(memory_in_samples(limits))),
        }
    }

    /// A new account for one query of these tenants.
    pub fn query_memory(&self, tenants: &[ScopedTenant]) -> QueryMemory {
        owned_by(
            TeamId::of(tenants),
            self.purpose == Purpose::Rules,
            self.limits(tenants).max_query_memory_bytes,
        )
    }
}

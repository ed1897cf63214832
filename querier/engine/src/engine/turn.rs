//! Query admission and execution: fair queuing by tenant and team, timeouts, metrics, and cancellation when the caller goes
//! away.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use sextant_model::{Gaps, ScopedTenant, TenantId};
use sextant_promql_eval::CancelFlag;
use sextant_storage::probe_shards;

use super::{
    Engine, Purpose,
    lanes::{Lane, Occupied},
};
use crate::{
    error::QueryError,
    metrics::{Language, QuerierMetrics},
    queue::{Place, Share},
    team_pool::TeamId,
};

/// A client that takes longer than this for one piece of a result has stalled.
const STALL: Duration = Duration::from_millis(10);

tokio::task_local! {
    static TURN: Arc<Turn>;
}

/// An admitted query.
struct Turn {
    engine: Engine,
    tenant: Option<TenantId>,
    share: Share,
    lane: Lane,
    /// `None` while it waits for its client.
    slot: Mutex<Option<(Place, Option<Occupied>)>>,
}

/// Waits for the client of the current query. If that takes long, the query gives up its slot, and queues again afterwards
/// unless its result `is_complete`.
pub(crate) async fn without_slot<T>(
    client: impl Future<Output = T>,
    is_complete: bool,
) -> Result<T, QueryError> {
    let mut client = std::pin::pin!(client);
    if let Ok(done) = tokio::time::timeout(STALL, &mut client).await {
        return Ok(done);
    }
    let Ok(turn) = TURN.try_with(Arc::clone) else { return Ok(client.await) };
    drop(turn.slot.lock().take());
    let done = client.await;
    if is_complete {
        return Ok(done);
    }
    // A query that has sent rows must not fail for a full queue.
    let place =
        turn.engine.wait_for_slot(turn.tenant.as_ref(), Share { waiting_max: 0, ..turn.share }).await?;
    let (_, occupied) = turn.engine.inner.lanes.occupy(turn.share.team, Some(turn.lane));
    *turn.slot.lock() = Some((place, occupied));
    Ok(done)
}

/// Frees the slot when the caller leaves. The query's task may take longer to stop.
struct EndOnDrop(Arc<Turn>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        drop(self.0.slot.lock().take());
    }
}

/// Sets the flag when the query's future is dropped, because the client disconnected or the query timed out.
pub(crate) struct CancelOnDrop(pub(crate) CancelFlag);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

impl Engine {
    /// Runs part of an already admitted query on the query threads. It is aborted if the caller goes away.
    pub async fn spawned<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, QueryError>> + Send + 'static,
    ) -> Result<T, QueryError> {
        AbortOnDrop(self.spawn(work)).join().await
    }

    /// Spawns work on the query threads.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> tokio::task::JoinHandle<T> {
        self.inner.lanes.current().spawn(work)
    }

    /// Admits a query and runs it on the query threads, with a timeout and metrics. It is aborted if the caller goes
    /// away. The query queues under its first tenant, with the strictest limits of all its tenants.
    pub async fn bounded<T: Send + 'static>(
        &self,
        tenants: &[ScopedTenant],
        language: Language,
        timeout: Duration,
        work: impl Future<Output = Result<T, QueryError>> + Send + 'static,
    ) -> Result<T, QueryError> {
        // Box the future, or it would be inlined into every enclosing future.
        let work = Box::pin(work);
        let work = |turn: Arc<Turn>| {
            AbortOnDrop(self.inner.lanes.handle(turn.lane).spawn(TURN.scope(turn, work))).join()
        };
        self.in_turn(tenants, language, timeout, work).await
    }

    /// Like [`Self::bounded`], but on the caller's thread, for work that is faster than waking another thread. Tasks
    /// that it spawns run on the query threads.
    pub(crate) async fn bounded_here<T>(
        &self,
        tenants: &[ScopedTenant],
        language: Language,
        timeout: Duration,
        work: impl Future<Output = Result<T, QueryError>> + Send,
    ) -> Result<T, QueryError> {
        let mut work = Box::pin(work);
        let entered = |turn: Arc<Turn>| {
            std::future::poll_fn(move |context| {
                let _spawned_there = self.inner.lanes.handle(turn.lane).enter();
                work.as_mut().poll(context)
            })
        };
        self.in_turn(tenants, language, timeout, entered).await
    }

    async fn wait_for_slot(&self, tenant: Option<&TenantId>, share: Share) -> Result<Place, QueryError> {
        let queue = match self.purpose {
            Purpose::Requests => &self.inner.queue,
            Purpose::Rules => &self.inner.rule_queue,
            Purpose::Backfills => &self.inner.backfill_queue,
        };
        queue.wait(tenant.map_or("", TenantId::as_str), share).await
    }

    async fn in_turn<T, F: Future<Output = Result<T, QueryError>>>(
        &self,
        tenants: &[ScopedTenant],
        language: Language,
        timeout: Duration,
        work: impl FnOnce(Arc<Turn>) -> F,
    ) -> Result<T, QueryError> {
        let started = Instant::now();
        let metrics = &self.inner.metrics;
        metrics.begin();
        let mut running = Running { metrics, language, started, has_succeeded: false };
        let limits = self.limits(tenants);
        let timeout = limits.max_query_time.get().map_or(timeout, |most| timeout.min(most));
        let share = Share {
            team: TeamId::of(tenants),
            weight: limits.query_weight,
            running_max: limits.max_concurrent_queries,
            waiting_max: limits.max_queued_queries,
        };
        let run = async {
            let waiting = metrics.wait();
            // Waiting for a silent shard must not take a slot, or the panels of a dashboard would wait one after the other.
            if Gaps::of(tenants).is_some() {
                let probes =
                    Vec::from_iter(tenants.iter().map(|tenant| probe_shards(&*self.source().shards, tenant)));
                futures::future::join_all(probes).await;
            }
            let tenant = tenants.first().map(ScopedTenant::id);
            let place = self.wait_for_slot(tenant, share).await?;
            drop(waiting);
            let (lane, occupied) =
                self.inner.lanes.occupy(share.team, (self.purpose == Purpose::Rules).then_some(Lane::Rules));
            let (tenant, slot) = (tenant.cloned(), Mutex::new(Some((place, occupied))));
            let turn = EndOnDrop(Arc::new(Turn { engine: self.clone(), tenant, share, lane, slot }));
            work(turn.0.clone()).await.map_err(QueryError::with_limit_keys)
        };
        let result = tokio::time::timeout(timeout, run).await.unwrap_or(Err(QueryError::Timeout(timeout)));
        running.has_succeeded = result.is_ok();
        drop(running);
        result
    }
}

/// Counts a query when it ends. One that is dropped, as when its client disconnects, has failed.
struct Running<'a> {
    metrics: &'a QuerierMetrics,
    language: Language,
    started: Instant,
    has_succeeded: bool,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.metrics.end(self.language, self.started.elapsed(), self.has_succeeded);
    }
}

/// A task that is aborted when its handle is dropped.
pub(crate) struct AbortOnDrop<T>(pub(crate) tokio::task::JoinHandle<T>);

impl<T> AbortOnDrop<T> {
    pub(crate) async fn join<U>(mut self) -> Result<U, QueryError>
    where
        T: Into<Result<U, QueryError>>,
    {
        match (&mut self.0).await {
            Ok(result) => result.into(),
            Err(e) if e.is_cancelled() => Err(QueryError::Cancelled),
            Err(e) => Err(QueryError::Internal(format!("the query's task failed: {e}"))),
        }
    }
}

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

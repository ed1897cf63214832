//! The worker side of distributed queries: a gRPC service, and the task that runs a slice on the query threads.

use std::{
    convert::Infallible,
    sync::{Arc, Weak},
};

use arrow_array::RecordBatch;
use datafusion::{
    error::DataFusionError,
    execution::{FunctionRegistry, SessionState},
    prelude::SessionConfig,
};
use datafusion_distributed::{
    DistributedExt, Worker, WorkerPlanRewriteEvent, WorkerPlanRewriteEventResponse, WorkerQueryContext,
};
use futures::{FutureExt, Stream, stream};
use sextant_promql_eval::{CancelFlag, EvalContext, distribute::encode_notes};
use tokio::sync::mpsc;
use tonic::server::NamedService;

use super::{
    codec::OperatorCodec,
    fragment::Task,
    plan::{Addresses, BUDGET_HEADERS, TEAM_HEADER, TIME_ZONE_HEADER},
    report::{Part, Report, row},
    task::FragmentTask,
};
use crate::{
    TeamId,
    engine::{AbortOnDrop, CancelOnDrop, Inner, Querier},
    error::QueryError,
    memory::owned_by,
    promql::QueryState,
    sql::guard::{Budget, batches::guarded_task},
    traces,
};

/// A service of a gRPC server.
pub trait GrpcService:
    tower::Service<
        http::Request<tonic::body::Body>,
        Response = http::Response<tonic::body::Body>,
        Error = Infallible,
        Future: Send,
    > + NamedService
    + Clone
    + Send
    + Sync
    + 'static
{
}

impl<S> GrpcService for S where
    S: tower::Service<
            http::Request<tonic::body::Body>,
            Response = http::Response<tonic::body::Body>,
            Error = Infallible,
            Future: Send,
        > + NamedService
        + Clone
        + Send
        + Sync
        + 'static
{
}

/// Number of results buffered for the coordinator.
const RESULTS_AHEAD: usize = 2;

/// Runs tasks. It is in the session of every plan from another querier, and not in sessions that clients request.
pub struct Runner(Weak<Inner>);

impl Runner {
    /// Creates a runner for this querier's own tasks.
    pub fn new(querier: &Querier) -> Self {
        Self(querier.downgrade())
    }

    fn querier(&self) -> Result<Querier, QueryError> {
        self.0.upgrade().map(Querier::of).ok_or(QueryError::Cancelled)
    }

    /// The querier that runs a session's tasks.
    pub(crate) fn querier_of(config: &SessionConfig) -> Result<Querier, QueryError> {
        let runner = config.get_extension::<Self>();
        runner.ok_or_else(|| QueryError::Internal("task executed outside a worker".to_owned()))?.querier()
    }

    /// Runs a slice and streams its response. Dropping the stream cancels the task.
    pub fn run(
        &self,
        task: Arc<Task>,
        slice: usize,
    ) -> Result<impl Stream<Item = Result<RecordBatch, DataFusionError>> + Send + 'static, QueryError> {
        let querier = self.querier()?;
        let (results, waiting) = mpsc::channel(RESULTS_AHEAD);
        let cancel = CancelFlag::default();
        let guard = CancelOnDrop(cancel.clone());
        let work = {
            let querier = querier.clone();
            async move {
                let answer = match &*task {
                    Task::Series(task) => answer(&querier, task, slice, cancel, &results).boxed().await,
                    Task::Lines(task) => task.answer(&querier, slice, &results).boxed().await,
                    Task::Search(task) => task.answer(&querier, slice, &results).boxed().await,
                    Task::Traces(task) => task.answer(&querier, slice, &results).boxed().await,
                    Task::History(task) => task.answer(&querier, slice, &results).boxed().await,
                };
                let end = match answer {
                    Ok(report) => Part::Report(report),
                    Err(e) => Part::Failure(e.into()),
                };
                // If this fails, the receiver is gone.
                let _ = results.send(end).await;
            }
        };
        let running = AbortOnDrop(querier.spawn(work));
        Ok(stream::unfold((waiting, guard, running), |(mut waiting, guard, running)| async move {
            let part = waiting.recv().await?;
            Some((row(part).map_err(Into::into), (waiting, guard, running)))
        }))
    }
}

async fn answer(
    querier: &Querier,
    task: &FragmentTask,
    slice: usize,
    cancel: CancelFlag,
    results: &mpsc::Sender<Part>,
) -> Result<Report, QueryError> {
    let (plan, fragment) = task.plan()?;
    let dataset = task.views.series(querier, task.views.memory(querier)?).await?.sliced(task.slice(slice)?);
    let limits = task.limits();
    let mut context = EvalContext::new(limits.samples_max).with_cancel(cancel);
    if task.per_step {
        context = context.with_step_counts(plan.steps);
    }
    let state = Arc::new(QueryState::new(Arc::new(dataset), context, limits, &fragment.node));
    querier.session().run_fragment(&fragment.node, &state, results).await?;
    let samples = state.parts(&fragment.select, 1).await?.samples_read();
    Ok(Report::new(encode_notes(&state.context), samples as u64, &state.dataset.stats))
}

impl Querier {
    /// Returns the worker that runs local and remote tasks. It holds only a weak reference, so tasks are rejected after
    /// the querier is dropped.
    pub(super) fn worker(&self) -> Worker {
        let make = || {
            let inner = self.downgrade();
            let build = move |asked: WorkerQueryContext| {
                let runner = Runner(inner.clone());
                async move { session(asked, runner) }
            };
            Worker::from_session_builder(build).with_version(env!("CARGO_PKG_VERSION"))
        };
        match self.distribution() {
            Some(distribution) => distribution.worker.get_or_init(make).clone(),
            None => make(),
        }
    }

    /// The service that accepts tasks from other queriers, for the cluster listener.
    pub fn worker_service(&self) -> impl GrpcService {
        self.worker().into_worker_server()
    }
}

fn session(asked: WorkerQueryContext, runner: Runner) -> Result<SessionState, DataFusionError> {
    let querier = runner.querier()?;
    querier.metrics().take_task();
    // Only SQL statements have these headers. Without them, only the process budget applies.
    let number = |name| asked.headers.get(name)?.to_str().ok()?.parse::<usize>().ok();
    let [limit, calls, batch_rows] = BUDGET_HEADERS.map(number);
    let team = number(TEAM_HEADER).map(|team| TeamId(team as u64));
    let memory = owned_by(team, false, limit.unwrap_or(0) as u64);
    let budget = Arc::new(Budget::of_task(memory, calls.unwrap_or(1)));
    let zone = asked.headers.get(TIME_ZONE_HEADER).and_then(|zone| zone.to_str().ok()).map(str::to_owned);
    let guard = {
        let budget = budget.clone();
        move |event: WorkerPlanRewriteEvent<'_>| {
            guarded_task(event.plan, &budget).map(WorkerPlanRewriteEventResponse::new)
        }
    };
    let mut builder = asked
        .builder
        .with_distributed_user_codec(OperatorCodec)
        .with_distributed_worker_plan_rewrite_handler(guard);
    if let Some(rows @ 1..) = batch_rows {
        *builder.config() = builder.config().take().map(|config| config.with_batch_size(rows));
    }
    builder.config().get_or_insert_default().options_mut().execution.time_zone = zone;
    // A task may read the output of the previous stage's tasks on other queriers.
    if let Some(distribution) = querier.distribution() {
        builder = builder.with_distributed_channel_resolver(Addresses(distribution));
    }
    builder.config().get_or_insert_default().set_extension(Arc::new(runner));
    let aggregates = builder.aggregate_functions().get_or_insert_default();
    aggregates.push(Arc::new(traces::Aggregate::default().into()));
    aggregates.push(Arc::new(crate::profiles::Aggregate::default().into()));
    let mut state = querier.bounded_session(builder, &budget, team)?;
    state.register_udf(Arc::new(traces::Matches::default().into()))?;
    state.register_udf(Arc::new(crate::profiles::Matches::default().into()))?;
    Ok(state)
}

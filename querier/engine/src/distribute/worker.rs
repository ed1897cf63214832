//! The worker side of distributed queries: a gRPC service, and the task that runs a slice on the query threads.

use std::{
    convert::Infallible,
    sync::{Arc, Weak},
};

use arrow_array::RecordBatch;
use datafusion::{
    error::DataFusionError,
    execution::{FunctionRegistry, SessionState},
};
use datafusion_distributed::{
    DistributedExt, Worker, WorkerPlanRewriteEvent, WorkerPlanRewriteEventResponse, WorkerQueryContext,
};
use futures::{Stream, stream};
use sextant_model::TenantId;
use sextant_promql_eval::{CancelFlag, EvalContext, QueryMemory, distribute::encode_notes};
use sextant_proto::LabelSlice;
use tokio::sync::mpsc;
use tonic::server::NamedService;

use super::{
    codec::OperatorCodec,
    fragment::Task,
    plan::{Addresses, BUDGET_HEADERS},
    report::{Part, Report, row},
    task::FragmentTask,
};
use crate::{
    dataset::Dataset,
    engine::{AbortOnDrop, CancelOnDrop, Inner, Querier},
    error::QueryError,
    memory::limited_to,
    promql::QueryState,
    sql::guard::{Budget, batches::guarded},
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

    pub(crate) fn querier(&self) -> Result<Querier, QueryError> {
        self.0.upgrade().map(Querier::of).ok_or(QueryError::Cancelled)
    }

    /// Opens a slice of a query's view, whichever querier coordinates the query.
    pub async fn dataset(
        &self,
        tenant: &TenantId,
        manifest: u64,
        slice: LabelSlice,
        memory: QueryMemory,
    ) -> Result<Dataset, QueryError> {
        let querier = self.querier()?;
        Ok(Dataset::open_at(querier.source(), tenant, manifest, slice).await?.limited(&querier, memory))
    }

    /// Runs a slice and streams its response. Dropping the stream cancels the task.
    pub fn run(
        &self,
        task: Arc<Task>,
        slice: usize,
    ) -> Result<impl Stream<Item = Result<RecordBatch, DataFusionError>> + Send + 'static, QueryError> {
        let querier = self.querier()?;
        querier.metrics().take_task();
        let (results, waiting) = mpsc::channel(RESULTS_AHEAD);
        let cancel = CancelFlag::default();
        let guard = CancelOnDrop(cancel.clone());
        let work = {
            let querier = querier.clone();
            async move {
                let answer = match &*task {
                    Task::Series(task) => answer(&querier, task, slice, cancel, &results).await,
                    Task::Lines(task) => task.answer(&querier, slice, &results).await,
                };
                let end = match answer {
                    Ok(report) => Part::Report(report),
                    Err(e) => Part::Failure(e.into()),
                };
                // If this fails, the receiver is gone.
                let _ = results.send(end).await;
            }
        };
        let running = AbortOnDrop(querier.spawn(work)?);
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
    let dataset =
        Dataset::open_at(querier.source(), &task.tenant()?, task.manifest, task.slice(slice)?).await?;
    let dataset = dataset.limited(querier, querier.query_memory(&[task.tenant()?]));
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
    // Without the headers, as from an older coordinator, only the process budget applies.
    let number = |name| asked.headers.get(name)?.to_str().ok()?.parse::<usize>().ok();
    let [limit, calls, batch_rows] = BUDGET_HEADERS.map(number);
    let memory = limited_to(limit.unwrap_or(0) as u64);
    let budget = Arc::new(Budget::new(memory, CancelFlag::default(), calls.unwrap_or(1)));
    let guard = {
        let budget = budget.clone();
        move |event: WorkerPlanRewriteEvent<'_>| {
            guarded(event.plan, &budget).map(WorkerPlanRewriteEventResponse::new)
        }
    };
    let mut builder = asked
        .builder
        .with_distributed_user_codec(OperatorCodec)
        .with_distributed_worker_plan_rewrite_handler(guard);
    if let Some(rows @ 1..) = batch_rows {
        *builder.config() = builder.config().take().map(|config| config.with_batch_size(rows));
    }
    // A task may read the output of the previous stage's tasks on other queriers.
    if let Some(distribution) = querier.distribution() {
        builder = builder.with_distributed_channel_resolver(Addresses(distribution));
    }
    builder.config().get_or_insert_default().set_extension(Arc::new(runner));
    let aggregates = builder.aggregate_functions().get_or_insert_default();
    aggregates.push(Arc::new(traces::Aggregate::default().into()));
    aggregates.push(Arc::new(crate::profiles::Aggregate::default().into()));
    let mut state = querier.bounded_session(builder, &budget)?;
    state.register_udf(Arc::new(traces::Matches::default().into()))?;
    state.register_udf(Arc::new(crate::profiles::Matches::default().into()))?;
    Ok(state)
}

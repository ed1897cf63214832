//! The worker side of distributed queries. It knows the operators and functions of all languages, so it lies above them.

mod codec;

use std::{convert::Infallible, sync::Arc};

use datafusion::{
    error::DataFusionError,
    execution::{FunctionRegistry, SessionState},
    prelude::SessionConfig,
};
use datafusion_distributed::{
    DistributedExt, Worker, WorkerPlanRewriteEvent, WorkerPlanRewriteEventResponse, WorkerQueryContext,
};
use tonic::server::NamedService;
use url::Url;

use self::codec::OperatorCodec;
use crate::{
    distribute::{Addresses, BUDGET_HEADERS, Runner, TEAM_HEADER, TIME_ZONE_HEADER},
    engine::Engine,
    memory::owned_by,
    session::{Budget, bounded_session},
    sql::guard::batches::guarded_task,
    team_pool::TeamId,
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

/// Returns the worker that runs local and remote tasks. It holds only a weak reference, so tasks are rejected after
/// the querier is dropped.
pub(crate) fn worker(engine: &Engine) -> Worker {
    let make = || {
        let runner = Runner::new(engine);
        let build = move |asked: WorkerQueryContext| {
            let runner = runner.clone();
            async move { session(asked, runner) }
        };
        Worker::from_session_builder(build).with_version(env!("CARGO_PKG_VERSION"))
    };
    match engine.peers() {
        Some(peers) => peers.worker.get_or_init(make).clone(),
        None => make(),
    }
}

/// Gives a coordinator the codec of all operators, and its own worker.
pub(crate) fn set_up_coordinator(config: SessionConfig, engine: &Engine, own: Url) -> SessionConfig {
    let mut config = config.with_distributed_user_codec(OperatorCodec);
    config.set_extension(Arc::new(worker(engine).to_local_worker_context(own)));
    config
}

fn session(asked: WorkerQueryContext, runner: Runner) -> Result<SessionState, DataFusionError> {
    let engine = runner.engine()?;
    engine.metrics().take_task();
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
    if let Some(peers) = engine.peers() {
        builder = builder.with_distributed_channel_resolver(Addresses(peers));
    }
    builder.config().get_or_insert_default().set_extension(Arc::new(runner));
    let aggregates = builder.aggregate_functions().get_or_insert_default();
    aggregates.push(Arc::new(traces::Aggregate::default().into()));
    aggregates.push(Arc::new(crate::profiles::Aggregate::default().into()));
    let mut state = bounded_session(&engine, builder, &budget, team)?;
    state.register_udf(Arc::new(traces::Matches::default().into()))?;
    state.register_udf(Arc::new(crate::profiles::Matches::default().into()))?;
    Ok(state)
}

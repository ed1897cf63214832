//! Runs log queries with admission and tenant limits, on the newest manifests.
//!
//! Like PromQL, LogQL is compiled to DataFusion execution plans: [`lines`] for log queries and [`samples`] for metric
//! queries. Their leaves are the scans of `sextant-logql-engine` (`docs/internals/adr/0009-logql-plans.md`).

mod explain;
mod leaf_task;
mod lines;
mod samples;
mod search_task;

use std::sync::Arc;

use sextant_logql::{LogExpr, SampleExpr};
use sextant_logql_engine::{FoundLines, LinesOptions, LogView, ScanStats};
use sextant_logql_eval::EvalOptions;
use sextant_model::ScopedTenant;
use sextant_promql_eval::{CancelFlag, MemoryCharge, QueryMemory, QueryResult};
use sextant_shard::ShardError;

use self::samples::SamplePlan;
pub(crate) use self::{explain::explain_view, leaf_task::LeafTask, search_task::SearchTask};
use crate::{
    engine::{Engine, Retries, Share},
    error::QueryError,
};

/// A LogQL query.
pub enum LogQuery {
    /// A log query.
    Lines(LogExpr, LinesOptions),
    /// A metric query.
    Samples(Box<SampleExpr>, EvalOptions),
}

/// The result of a LogQL query and its scan statistics.
pub struct LogAnswer<T> {
    /// The result.
    pub value: T,
    /// Scanned lines and bytes.
    pub stats: Arc<ScanStats>,
}

/// A request's tenants and the charge for its results, which lasts as long as any clone of the scope.
#[derive(Clone)]
pub struct LogScope {
    pub tenants: Vec<ScopedTenant>,
    pub results: Arc<MemoryCharge>,
}

impl LogScope {
    pub fn new(tenants: &[ScopedTenant], memory: &QueryMemory) -> Self {
        Self { tenants: tenants.to_vec(), results: Arc::new(memory.charge()) }
    }
}

/// Runs a read of lines with [`Retries`].
pub(crate) async fn logs_inner<T, F>(
    engine: &Engine,
    scope: &LogScope,
    read: impl Fn(Arc<LogView>) -> F + Send + Sync,
) -> Result<LogAnswer<T>, QueryError>
where
    F: Future<Output = Result<T, QueryError>> + Send,
{
    let source = engine.log_source();
    let mut retries = Retries::new(engine, &scope.tenants);
    loop {
        let view = engine.unexpired(LogView::open(&source, &scope.tenants).await?);
        let view = Arc::new(view.with_memory(scope.results.clone()));
        let error = match read(view.clone()).await {
            Ok(value) => return Ok(LogAnswer { value, stats: view.stats.clone() }),
            // It has run on this querier alone, and waited for the shard.
            Err(e @ QueryError::Shard(ShardError::Unavailable(_))) => return Err(e),
            Err(e) => e,
        };
        Box::pin(retries.after(error)).await?;
    }
}

/// The lines that a log query finds, inside a query that is already admitted.
pub(crate) async fn log_lines_inner(
    engine: &Engine,
    scope: &LogScope,
    expr: LogExpr,
    options: LinesOptions,
) -> Result<LogAnswer<FoundLines>, QueryError> {
    let expr = &expr;
    let read = |view: Arc<LogView>| async move { lines::answer(engine, &view, expr, options).await };
    logs_inner(engine, scope, read).await
}

/// The value of a metric query, inside a query that is already admitted.
pub(crate) async fn log_samples_inner(
    engine: &Engine,
    scope: &LogScope,
    expr: SampleExpr,
    mut options: EvalOptions,
    cancel: CancelFlag,
) -> Result<LogAnswer<QueryResult>, QueryError> {
    bound_samples(engine, &scope.tenants, &mut options);
    let (query, cancel) = ((&expr, &options), &cancel);
    let read = |view: Arc<LogView>| async move {
        let plan = Box::pin(SamplePlan::new(engine, &view, query, cancel.clone(), Share::WithOthers)).await?;
        let result = plan.run().await;
        match result {
            // Another querier is down, hangs, runs a different release, or cannot reach a shard. Running locally
            // may succeed.
            Err(e @ (QueryError::Worker(_) | QueryError::Shard(_))) if plan.is_shared => {
                drop(plan);
                engine.works_alone(&e.to_string());
                Box::pin(SamplePlan::new(engine, &view, query, cancel.clone(), Share::Alone))
                    .await?
                    .run()
                    .await
            }
            done => done,
        }
    };
    logs_inner(engine, scope, read).await
}

/// Applies the tenants' limits to a metric query.
pub(crate) fn bound_samples(engine: &Engine, tenants: &[ScopedTenant], options: &mut EvalOptions) {
    let select = engine.select_limits(&engine.limits(tenants));
    (options.max_series, options.max_samples) = (select.series_max, select.samples_max);
    options.max_steps = engine.config().max_steps + 1;
}

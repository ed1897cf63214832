//! Runs log queries with admission and tenant limits, on the newest manifests.
//!
//! Like PromQL, LogQL is compiled to DataFusion execution plans: [`lines`] for log queries and [`samples`] for metric
//! queries. Their leaves are the scans of `sextant-logql-engine` (`docs/internals/adr/0009-logql-plans.md`).

mod exec;
mod explain;
pub(crate) mod lines;
pub(crate) mod samples;

use std::sync::Arc;

use sextant_compile_once::compile_once;
use sextant_logql::{Expr, LogExpr, SampleExpr};
use sextant_logql_engine::{FoundLines, LinesOptions, LogError, LogSource, LogView, ScanStats};
use sextant_logql_eval::{EvalOptions, MemoryCharge, QueryMemory, QueryResult};
use sextant_model::TenantId;
use sextant_promql_eval::CancelFlag;
use sextant_proto::ShardError;
pub(crate) use sextant_server::params::now_ns as now;

pub(crate) use self::exec::{Batches, Inputs, LogExec, LogOperator};
use self::samples::SamplePlan;
use crate::{
    engine::{CancelOnDrop, Querier, Retries},
    error::QueryError,
    metrics::Language,
    sql::Share,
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
    pub tenants: Vec<TenantId>,
    pub results: Arc<MemoryCharge>,
}

impl LogScope {
    pub fn new(tenants: &[TenantId], memory: &QueryMemory) -> Self {
        Self { tenants: tenants.to_vec(), results: Arc::new(memory.charge()) }
    }
}

impl From<LogError> for QueryError {
    fn from(e: LogError) -> Self {
        match e {
            LogError::Parse(e) => Self::BadRequest(e.to_string()),
            LogError::Pipeline(e) => Self::BadRequest(e.to_string()),
            LogError::Eval(e) => e.into(),
            LogError::Shard(e) => Self::Shard(e),
            LogError::Storage(e) => Self::Storage(e),
        }
    }
}

/// The time from which retention counts. A clock that may be ahead must hide no rows.
pub(crate) fn expiry_time_ns() -> i64 {
    sextant_model::clock::earliest_ms().saturating_mul(1_000_000)
}

impl Querier {
    pub(crate) fn log_source(&self) -> LogSource {
        let source = self.source();
        LogSource {
            store: source.store.clone(),
            manifests: source.manifests.logs().clone(),
            shards: source.shards.clone(),
            cache: source.cache.clone(),
            threads: self.config().threads,
        }
    }

    /// The scope of a new request, with a memory account of its own.
    pub fn log_scope(&self, tenants: &[TenantId]) -> LogScope {
        LogScope::new(tenants, &self.query_memory(tenants))
    }

    /// A view without the lines that have expired.
    pub(crate) fn unexpired(&self, view: LogView) -> LogView {
        view.with_retention(|tenant| self.limits(std::slice::from_ref(tenant)), expiry_time_ns())
    }

    /// Runs a read of lines as an admitted query.
    pub async fn logs<T, F>(
        &self,
        scope: &LogScope,
        read: impl Fn(Arc<LogView>) -> F + Send + Sync + 'static,
    ) -> Result<LogAnswer<T>, QueryError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, QueryError>> + Send,
    {
        let (this, asking) = (self.clone(), scope.clone());
        let work = async move { this.logs_inner(&asking, read).await };
        self.bounded(&scope.tenants, Language::LogQl, self.config().timeout, work).await
    }

    /// Runs a read of lines with [`Retries`].
    async fn logs_inner<T, F>(
        &self,
        scope: &LogScope,
        read: impl Fn(Arc<LogView>) -> F + Send + Sync,
    ) -> Result<LogAnswer<T>, QueryError>
    where
        F: Future<Output = Result<T, QueryError>> + Send,
    {
        let source = self.log_source();
        let mut retries = Retries::new(self, &scope.tenants);
        loop {
            let view = self.unexpired(LogView::open(&source, &scope.tenants).await?);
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

    /// One consistent view of the tenants' lines.
    pub(crate) async fn log_view(&self, tenants: &[TenantId]) -> Result<Arc<LogView>, QueryError> {
        Ok(Arc::new(self.unexpired(LogView::open(&self.log_source(), tenants).await?)))
    }

    /// The lines that a log query finds.
    #[compile_once]
    pub async fn log_lines(
        &self,
        scope: &LogScope,
        expr: Expr,
        options: LinesOptions,
    ) -> Result<LogAnswer<FoundLines>, QueryError> {
        let Expr::Log(expr) = expr else {
            return Err(QueryError::Internal("a metric query has no lines".to_owned()));
        };
        let (this, asking) = (self.clone(), scope.clone());
        let work = async move { this.log_lines_inner(&asking, expr, options).await };
        self.bounded(&scope.tenants, Language::LogQl, self.config().timeout, work).await
    }

    /// Like `log_lines`, inside a query that is already admitted.
    pub(crate) async fn log_lines_inner(
        &self,
        scope: &LogScope,
        expr: LogExpr,
        options: LinesOptions,
    ) -> Result<LogAnswer<FoundLines>, QueryError> {
        let expr = &expr;
        let read = |view: Arc<LogView>| async move { lines::answer(self, &view, expr, options).await };
        self.logs_inner(scope, read).await
    }

    /// The value of a metric query, which is charged to `scope`.
    #[compile_once]
    pub async fn log_samples_in(
        &self,
        scope: &LogScope,
        expr: Expr,
        options: EvalOptions,
    ) -> Result<LogAnswer<QueryResult>, QueryError> {
        let Expr::Sample(expr) = expr else {
            return Err(QueryError::Internal("a log query has no value".to_owned()));
        };
        let cancel = CancelFlag::default();
        let _guard = CancelOnDrop(cancel.clone());
        let (this, asking) = (self.clone(), scope.clone());
        let work = async move { this.log_samples_inner(&asking, expr, options, cancel).await };
        self.bounded(&scope.tenants, Language::LogQl, self.config().timeout, work).await
    }

    /// Like `log_samples_in`, inside a query that is already admitted.
    pub(crate) async fn log_samples_inner(
        &self,
        scope: &LogScope,
        expr: SampleExpr,
        mut options: EvalOptions,
        cancel: CancelFlag,
    ) -> Result<LogAnswer<QueryResult>, QueryError> {
        self.bound_samples(&scope.tenants, &mut options);
        let (query, cancel) = ((&expr, &options), &cancel);
        let read = |view: Arc<LogView>| async move {
            let plan =
                Box::pin(SamplePlan::new(self, &view, query, cancel.clone(), Share::WithOthers)).await?;
            let result = plan.run().await;
            match result {
                // Another querier is down, hangs, runs a different release, or cannot reach a shard. Running locally
                // may succeed.
                Err(e @ (QueryError::Worker(_) | QueryError::Shard(_))) if plan.is_shared => {
                    drop(plan);
                    self.works_alone(&e.to_string());
                    Box::pin(SamplePlan::new(self, &view, query, cancel.clone(), Share::Alone))
                        .await?
                        .run()
                        .await
                }
                done => done,
            }
        };
        self.logs_inner(scope, read).await
    }

    /// Applies the tenants' limits to a metric query.
    fn bound_samples(&self, tenants: &[TenantId], options: &mut EvalOptions) {
        let select = self.select_limits(&self.limits(tenants));
        (options.max_series, options.max_samples) = (select.series_max, select.samples_max);
        options.max_steps = self.config().max_steps + 1;
    }
}

//! Admits LogQL queries and other reads of lines.

use std::sync::Arc;

use sextant_compile_once::compile_once;
use sextant_logql::{Expr, SampleExpr};
use sextant_logql_engine::{FoundLines, LinesOptions, LogView};
use sextant_logql_eval::EvalOptions;
use sextant_model::ScopedTenant;
use sextant_promql_eval::{CancelFlag, QueryResult};

use super::Querier;
use crate::{
    engine::CancelOnDrop,
    error::QueryError,
    logs::{
        LogAnswer, LogQuery, LogScope, bound_samples, explain_view, log_lines_inner, log_samples_inner,
        logs_inner,
    },
    metrics::Language,
};

impl Querier {
    /// The scope of a new request, with a memory account of its own.
    pub fn log_scope(&self, tenants: &[ScopedTenant]) -> LogScope {
        LogScope::new(tenants, &self.query_memory(tenants))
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
        let work = async move { logs_inner(&this, &asking, read).await };
        self.bounded(&scope.tenants, Language::LogQl, self.config().timeout, work).await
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
        let work = async move { log_lines_inner(&this, &asking, expr, options).await };
        self.bounded(&scope.tenants, Language::LogQl, self.config().timeout, work).await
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
        let work = async move { log_samples_inner(&this, &asking, expr, options, cancel).await };
        self.bounded(&scope.tenants, Language::LogQl, self.config().timeout, work).await
    }

    /// Returns the plan of a LogQL query as text. With `run`, executes it and adds the rows and time of each operator.
    #[compile_once]
    pub async fn explain_logs(
        &self,
        tenants: &[ScopedTenant],
        mut query: LogQuery,
        run: bool,
    ) -> Result<String, QueryError> {
        if let LogQuery::Samples(_, options) = &mut query {
            bound_samples(self, tenants, options);
        }
        let (this, query) = (self.clone(), Arc::new(query));
        let cancel = CancelFlag::default();
        let _guard = CancelOnDrop(cancel.clone());
        let read = move |view: Arc<LogView>| {
            let (this, query, cancel) = (this.clone(), query.clone(), cancel.clone());
            async move { Box::pin(explain_view(&this, &view, &query, cancel, run)).await }
        };
        Ok(self.logs(&self.log_scope(tenants), read).await?.value)
    }

    /// Like [`Self::log_samples_in`], but uses the result cache. Also returns how many steps came from it.
    #[compile_once]
    pub async fn log_samples_cached(
        &self,
        scope: &LogScope,
        expr: SampleExpr,
        options: EvalOptions,
    ) -> Result<(LogAnswer<QueryResult>, usize), QueryError> {
        if !self.results.is_enabled() {
            return Ok((self.log_samples_in(scope, Expr::Sample(expr), options).await?, 0));
        }
        let (this, owned, cancel) = (self.clone(), scope.clone(), CancelFlag::default());
        let _guard = CancelOnDrop(cancel.clone());
        let work = async move { this.results.logql(&this, &owned, expr, options, cancel).await };
        self.bounded(&scope.tenants, Language::LogQl, self.config().timeout, work).await
    }
}

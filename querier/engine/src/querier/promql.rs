//! Admits PromQL queries.

use std::time::{Duration, Instant};

use sextant_compile_once::compile_once;
use sextant_model::ScopedTenant;
use sextant_promql_eval::{CancelFlag, QueryKind};

use super::{Querier, light::QuestionName};
use crate::{
    engine::CancelOnDrop,
    error::QueryError,
    metrics::Language,
    promql::{PromAnswer, PromQuery, explain_promql, promql_inner},
};

impl Querier {
    /// Runs a PromQL query.
    pub async fn promql(&self, tenants: &[ScopedTenant], query: PromQuery) -> Result<PromAnswer, QueryError> {
        self.promql_counted(tenants, query, false).await
    }

    /// Runs a PromQL query. With `per_step`, samples are also counted per step.
    #[compile_once]
    pub async fn promql_counted(
        &self,
        tenants: &[ScopedTenant],
        query: PromQuery,
        per_step: bool,
    ) -> Result<PromAnswer, QueryError> {
        let asked = Instant::now();
        let timeout = query.timeout.unwrap_or(self.config().timeout).min(self.config().timeout);
        let this = self.clone();
        let asking = tenants;
        let tenants = tenants.to_vec();
        let cancel = CancelFlag::default();
        let guard = CancelOnDrop(cancel.clone());
        let number = self.light.number(QuestionName::of(&tenants, &query));
        let work = Box::pin(async move {
            let queue = asked.elapsed();
            let mut answer = promql_inner(&this, &tenants, &query, cancel, per_step).await?;
            answer.stats.queue = queue;
            Ok(answer)
        });
        let mut answer = if self.light.has(number) {
            self.bounded_here(asking, Language::PromQl, timeout, work).await
        } else {
            self.bounded(asking, Language::PromQl, timeout, work).await
        };
        drop(guard);
        let took = answer.as_ref().map_or(Duration::MAX, |a| a.stats.preparation + a.stats.inner_eval);
        self.light.note(number, took);
        if let Ok(answer) = &mut answer {
            answer.stats.total = asked.elapsed();
        }
        answer
    }

    /// Returns the plan of a PromQL query as text. With `run`, executes it and adds the rows and bytes of each
    /// operator.
    #[compile_once]
    pub async fn explain(
        &self,
        tenants: &[ScopedTenant],
        query: PromQuery,
        run: bool,
    ) -> Result<String, QueryError> {
        let this = self.clone();
        let asking = tenants;
        let tenants = tenants.to_vec();
        let cancel = CancelFlag::default();
        let _guard = CancelOnDrop(cancel.clone());
        let work = async move { explain_promql(&this, &tenants, &query, cancel, run).await };
        self.bounded(asking, Language::PromQl, self.config().timeout, work).await
    }

    /// Like [`Self::promql_counted`], but a range query uses the result cache. The statistics count only the steps that
    /// are evaluated.
    #[compile_once]
    pub async fn promql_cached(
        &self,
        tenants: &[ScopedTenant],
        query: PromQuery,
        per_step: bool,
    ) -> Result<PromAnswer, QueryError> {
        if query.kind != QueryKind::Range || !self.results.is_enabled() {
            return self.promql_counted(tenants, query, per_step).await;
        }
        let (asked, longest) = (Instant::now(), self.config().timeout);
        let timeout = query.timeout.map_or(longest, |timeout| timeout.min(longest));
        let (this, owned, cancel) = (self.clone(), tenants.to_vec(), CancelFlag::default());
        let _guard = CancelOnDrop(cancel.clone());
        let work = async move {
            let queue = asked.elapsed();
            let mut answer = this.results.promql(&this, &owned, &query, cancel, per_step).await?;
            (answer.stats.queue, answer.stats.total) = (queue, asked.elapsed());
            Ok(answer)
        };
        self.bounded(tenants, Language::PromQl, timeout, work).await
    }
}

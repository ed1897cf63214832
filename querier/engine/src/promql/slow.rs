//! Logging of slow queries.

use std::{sync::Arc, time::Instant};

use sextant_model::ScopedTenant;
use sextant_promql_eval::Plan;

use super::{PromQuery, PromSession, QueryState};
use crate::engine::Engine;

/// Logs a slow query with its tenants, text, read statistics and plan, however it ends.
pub struct SlowQuery<'a> {
    engine: &'a Engine,
    tenants: &'a [ScopedTenant],
    query: &'a PromQuery,
    plan: &'a Plan,
    state: &'a Arc<QueryState>,
    begun: Instant,
}

impl<'a> SlowQuery<'a> {
    /// Watches a query until the guard is dropped. Returns `None` if slow query logging is off.
    pub fn watch(
        engine: &'a Engine,
        tenants: &'a [ScopedTenant],
        query: &'a PromQuery,
        plan: &'a Plan,
        state: &'a Arc<QueryState>,
        begun: Instant,
    ) -> Option<Self> {
        let is_on = !engine.config().slow_query.is_zero();
        is_on.then_some(Self { engine, tenants, query, plan, state, begun })
    }
}

impl Drop for SlowQuery<'_> {
    fn drop(&mut self) {
        let took = self.begun.elapsed();
        if took < self.engine.config().slow_query {
            return;
        }
        let tenants: Vec<String> = self.tenants.iter().map(ScopedTenant::qualified).collect();
        let read = self.state.dataset.stats.snapshot();
        let plan = PromSession::of(self.engine).describe(self.plan, self.state);
        let samples = self.state.context.touched_samples();
        let PromQuery { query, start, end, step, .. } = self.query;
        tracing::warn!(
            tenants = tenants.join("|"),
            query,
            start,
            end,
            step,
            ?took,
            samples,
            fetched_bytes = read.bytes_fetched,
            requests = read.requests,
            plan,
            "slow query"
        );
    }
}

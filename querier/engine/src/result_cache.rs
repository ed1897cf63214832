//! The result cache: a range query evaluates only the steps that it has not evaluated before, or whose data has changed.
//!
//! An entry holds one query's result and a [`Stamp`] of the data, taken **before** the evaluation. The next query asks
//! which times have changed since that stamp, maps them to steps by its [`Reach`], evaluates those and the missing steps
//! as ordinary range queries, and joins the parts (`docs/internals/adr/0021-result-cache.md`).
//!
//! Constraint: no step is used without this validation. In any doubt the whole query is evaluated.

mod join;
mod logql;
mod promql;
mod reach;
mod separable;
mod stamp;
mod store;

use std::{ops::Range, sync::Arc};

use sextant_model::ScopedTenant;
use sextant_promql_eval::{QueryMemory, QueryResult, StepBlock, Steps};
use sextant_tables::Signal;

pub(crate) use self::store::ResultCache;
use self::{
    join::{Part, block_bytes, join},
    reach::Reach,
    stamp::Stamp,
    store::{Entry, Key},
};
use crate::{engine::Engine, error::QueryError, metrics::Outcome};

/// A range query whose steps are independent of each other and of the range.
struct Request {
    tenants: Vec<ScopedTenant>,
    key: Key,
    steps: Steps,
    reach: Reach,
}

impl Request {
    fn tenants(&self) -> &[ScopedTenant] {
        &self.tenants
    }

    fn signal(&self) -> Signal {
        if self.key.lines { Signal::Logs } else { Signal::Metrics }
    }
}

impl ResultCache {
    /// Returns a query's result and how many of its steps came from the cache. `evaluate` runs it for some of its steps.
    async fn through_cache<F>(
        &self,
        engine: &Engine,
        request: Request,
        memory: &QueryMemory,
        evaluate: impl Fn(Range<usize>) -> F,
    ) -> Result<(Part, usize), QueryError>
    where
        F: Future<Output = Result<Part, QueryError>>,
    {
        let (count, metrics) = (request.steps.count, &engine.metrics().result_cache);
        let old = self.get(&request.key, request.steps);
        let taken = Stamp::take(engine, &request, old.as_ref().map(|old| &old.stamp)).await;
        let Some((stamp, changed)) = taken else {
            metrics.count(Outcome::Bypass, 0, 0);
            return Ok((evaluate(0..count).await?, 0));
        };
        let refreshed = match old {
            Some(old) => self.refresh(engine, &request, &old.part, &changed, memory, &evaluate).await?,
            None => None,
        };
        let (part, cached) = match refreshed {
            Some(refreshed) => refreshed,
            None => (evaluate(0..count).await?, 0),
        };
        metrics.count(if cached > 0 { Outcome::Hit } else { Outcome::Miss }, cached, count - cached);
        if part.is_reusable()
            && self.admits(block_bytes(&part.block))
            && let Some(stamp) = stamp.finish(engine, &request).await
        {
            self.put(Arc::new(request.key), Entry { part: part.detached(), stamp }, metrics);
        }
        Ok((part, cached))
    }

    /// Completes the valid steps of an old result. Returns `None` if the whole query must be evaluated instead.
    async fn refresh<F>(
        &self,
        engine: &Engine,
        request: &Request,
        old: &Part,
        changed: &[(i64, i64)],
        memory: &QueryMemory,
        evaluate: &impl Fn(Range<usize>) -> F,
    ) -> Result<Option<(Part, usize)>, QueryError>
    where
        F: Future<Output = Result<Part, QueryError>>,
    {
        let spans = request.reach.spans_to_evaluate(request.steps, old.block.steps, changed);
        let cached = request.steps.count - spans.iter().map(Range::len).sum::<usize>();
        if cached == 0 {
            return Ok(None);
        }
        let (mut fresh, charge) = (Vec::with_capacity(spans.len()), memory.charge());
        for span in spans {
            let part = evaluate(span).await?;
            if charge.grow(block_bytes(&part.block)).is_err() {
                return Ok(None);
            }
            fresh.push(part);
        }
        // A result over the limits must fail as it does without the cache.
        let limits = engine.select_limits(&engine.limits(request.tenants()));
        let fits = |b: &StepBlock| b.len() <= limits.series_max && b.held_samples() <= limits.samples_max;
        let joined = join(request.steps, old, &fresh, &charge).filter(|part| fits(&part.block));
        Ok(joined.map(|part| (part, cached)))
    }
}

fn matrix(result: QueryResult) -> Result<StepBlock, QueryError> {
    match result {
        QueryResult::Matrix(block) => Ok(block),
        _ => Err(QueryError::Internal("the result of a range query is not a matrix".to_owned())),
    }
}

/// The indexes of the steps in an inclusive range of milliseconds.
fn steps_within(steps: Steps, (first, last): (i64, i64)) -> Range<usize> {
    let up_to = |t: i128| {
        let index = (t - i128::from(steps.start_ms)).div_euclid(steps.step_ms.into());
        (index + 1).clamp(0, steps.count as i128) as usize
    };
    let from = up_to(i128::from(first) - 1);
    from..up_to(last.into()).max(from)
}

/// The indexes of the steps that `other`, a grid of the same step and phase, has too.
fn shared_steps(steps: Steps, other: Steps) -> Range<usize> {
    steps_within(steps, (other.start_ms, other.end_ms()))
}

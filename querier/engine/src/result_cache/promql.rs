//! Runs PromQL range queries through the result cache.

use std::ops::Range;

use parking_lot::Mutex;
use sextant_model::{Gaps, ScopedTenant};
use sextant_promql_eval::{CancelFlag, EvalParams, QueryResult, Steps, plan};
use sextant_storage::ReadStats;

use super::{Key, Part, Reach, Request, ResultCache, matrix, separable::is_separable};
use crate::{
    engine::{Engine, Nodes},
    error::QueryError,
    memory::parsing,
    metrics::Outcome,
    promql::{PromAnswer, PromQuery, QueryStats, promql_inner, promql_part},
};

/// Times beyond this are not cached, so that no offset from them saturates.
const TIME_MS_MAX: u64 = 1 << 60;

impl ResultCache {
    /// Runs a range query that is already admitted.
    pub(crate) async fn promql(
        &self,
        engine: &Engine,
        tenants: &[ScopedTenant],
        query: &PromQuery,
        cancel: CancelFlag,
        per_step: bool,
    ) -> Result<PromAnswer, QueryError> {
        let Some((mut request, nodes)) = promql_request(engine, tenants, query) else {
            engine.metrics().result_cache.count(Outcome::Bypass, 0, 0);
            return Box::pin(promql_inner(engine, tenants, query, cancel, per_step)).await;
        };
        // Results differ with the caller's nodes.
        let readers = engine.repeated(tenants, || engine.readers(tenants, nodes)).await?;
        request.key.qualified = readers.iter().map(ScopedTenant::qualified).collect();
        request.tenants = readers;
        Box::pin(self.promql_in_parts(engine, request, query, &cancel, per_step)).await
    }

    async fn promql_in_parts(
        &self,
        engine: &Engine,
        request: Request,
        query: &PromQuery,
        cancel: &CancelFlag,
        per_step: bool,
    ) -> Result<PromAnswer, QueryError> {
        let (tenants, steps) = (request.tenants().to_vec(), request.steps);
        let mut stats = QueryStats::default();
        if per_step {
            stats.samples_per_step = (0..steps.count).map(|i| (steps.at(i), 0)).collect();
        }
        let (stats, storage) = (Mutex::new(stats), ReadStats::default());
        let evaluate = |span: Range<usize>| {
            let part =
                PromQuery { start: steps.at(span.start), end: steps.at(span.end - 1), ..query.clone() };
            let (tenants, stats, storage) = (&tenants, &stats, &storage);
            async move {
                let answer =
                    Box::pin(promql_part(engine, tenants, &part, cancel.clone(), per_step, None)).await?;
                storage.absorb(&answer.stats.storage);
                add(&mut stats.lock(), &answer.stats, span.start);
                Ok(Part { block: matrix(answer.result)?, warnings: answer.warnings, infos: answer.infos })
            }
        };
        let memory = engine.query_memory(&tenants);
        let (Part { block, warnings, infos }, cached_steps) =
            self.through_cache(engine, request, &memory, evaluate).await?;
        let stats = QueryStats { cached_steps, storage: storage.snapshot(), ..stats.into_inner() };
        Ok(PromAnswer { result: QueryResult::Matrix(block), warnings, infos, stats })
    }
}

/// Adds the statistics of an evaluation that begins at step `first`.
fn add(total: &mut QueryStats, part: &QueryStats, first: usize) {
    total.preparation += part.preparation;
    total.inner_eval += part.inner_eval;
    total.result_sort += part.result_sort;
    total.total_samples += part.total_samples;
    total.peak_samples = total.peak_samples.max(part.peak_samples);
    total.blocks = part.blocks;
    for ((_, sum), (_, samples)) in total.samples_per_step.iter_mut().skip(first).zip(&part.samples_per_step)
    {
        *sum += samples;
    }
}

/// `None` if the query cannot be cached, or is invalid as a whole although its parts may not be. Otherwise it reports the reads.
fn promql_request(engine: &Engine, tenants: &[ScopedTenant], query: &PromQuery) -> Option<(Request, Nodes)> {
    let (steps, limits) = (Steps::range(query.start, query.end, query.step), engine.limits(tenants));
    let length = query.end.saturating_sub(query.start);
    if query.partial
        || Gaps::of(tenants).is_some()
        || query.step < 1
        || steps.count < 2
        || query.start.unsigned_abs().max(query.end.unsigned_abs()) > TIME_MS_MAX
        || limits.max_query_range.get_ms().is_some_and(|longest| length > longest)
    {
        return None;
    }
    let parsed = engine.query_memory(tenants).charge();
    let expr = parsing(&parsed, query.query.len(), || sextant_promql::parse_expr(&query.query));
    let expr = expr.ok()?.ok().filter(is_separable)?;
    let lookback_ms = query.lookback.unwrap_or(engine.config().lookback.as_millis() as i64);
    let reads = |shift: i64| {
        let params = EvalParams {
            lookback_ms,
            max_samples: engine.select_limits(&limits).samples_max,
            max_steps: engine.config().max_steps + 1,
            ..EvalParams::range(steps.start_ms + shift, steps.end_ms() + shift, steps.step_ms)
        };
        parsing(&parsed, 0, || plan(&expr, &params)).ok()?.ok()
    };
    // The planner knows what each selector reads. Planning again for later times shows which reads move.
    let (mut reach, planned) = (Reach::default(), reads(0)?);
    for (read, later) in planned.selector_ranges.iter().zip(&reads(1)?.selector_ranges) {
        if (read.start_ms, read.end_ms) == (later.start_ms, later.end_ms) {
            reach.fixed.push((read.start_ms, read.end_ms));
        } else {
            let from = read.start_ms.checked_sub(steps.start_ms)?;
            reach.moving.push((from, read.end_ms.checked_sub(steps.end_ms())?));
        }
    }
    reach.moving.sort_unstable();
    reach.moving.dedup();
    let (step, phase) = (query.step, query.start.rem_euclid(query.step));
    let key = Key {
        tenants: ScopedTenant::ids(tenants),
        qualified: tenants.iter().map(ScopedTenant::qualified).collect(),
        lines: false,
        query: query.query.clone(),
        step,
        phase,
        lookback_ms,
    };
    engine.note_selectors(tenants, &planned.selector_ranges);
    Some((Request { tenants: tenants.to_vec(), key, steps, reach }, Nodes::for_selects(&planned.selects)))
}

//! Runs LogQL metric range queries through the result cache.

use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use sextant_logql::{LabelFormatValue, SampleExpr, Stage};
use sextant_logql_engine::ScanStats;
use sextant_logql_eval::{EvalOptions, plan};
use sextant_model::{Gaps, ScopedTenant};
use sextant_promql_eval::{CancelFlag, QueryResult};

use super::{Key, Part, Reach, Request, ResultCache, block_bytes, matrix};
use crate::{
    engine::Engine,
    error::QueryError,
    logs::{LogAnswer, LogScope, log_samples_inner},
    memory::parsing,
    metrics::Outcome,
};

const NANOS_PER_MILLI: i64 = 1_000_000;

impl ResultCache {
    /// Runs a metric query that is already admitted. Also returns how many steps came from the cache.
    pub(crate) async fn logql(
        &self,
        engine: &Engine,
        scope: &LogScope,
        expr: SampleExpr,
        options: EvalOptions,
        cancel: CancelFlag,
    ) -> Result<(LogAnswer<QueryResult>, usize), QueryError> {
        let Some(request) = logql_request(engine, &scope.tenants, &expr, &options) else {
            engine.metrics().result_cache.count(Outcome::Bypass, 0, 0);
            return Ok((Box::pin(log_samples_inner(engine, scope, expr, options, cancel)).await?, 0));
        };
        Box::pin(self.logql_in_parts(engine, request, scope, (&expr, &options), &cancel)).await
    }

    async fn logql_in_parts(
        &self,
        engine: &Engine,
        request: Request,
        scope: &LogScope,
        (expr, options): (&SampleExpr, &EvalOptions),
        cancel: &CancelFlag,
    ) -> Result<(LogAnswer<QueryResult>, usize), QueryError> {
        let (memory, stats) = (scope.results.memory(), Arc::<ScanStats>::default());
        let evaluate = |span: Range<usize>| {
            let at = |step: usize| options.start_ns + options.step_ns * step as i64;
            let options =
                EvalOptions { start_ns: at(span.start), end_ns: at(span.end - 1), ..options.clone() };
            let (scope, stats) = (LogScope::new(&scope.tenants, memory), &stats);
            async move {
                let answer =
                    Box::pin(log_samples_inner(engine, &scope, expr.clone(), options, cancel.clone()))
                        .await?;
                let ScanStats { lines, bytes, kept, read } = &*answer.stats;
                stats.add(lines.load(Relaxed), bytes.load(Relaxed), kept.load(Relaxed));
                stats.read.absorb(&read.snapshot());
                Ok(Part { block: matrix(answer.value)?, warnings: Vec::new(), infos: Vec::new() })
            }
        };
        let (part, cached_steps) = self.through_cache(engine, request, memory, evaluate).await?;
        scope.results.grow(block_bytes(&part.block))?;
        Ok((LogAnswer { value: QueryResult::Matrix(part.block), stats }, cached_steps))
    }
}

/// `None` if the query cannot be cached, or is invalid as a whole although its parts may not be.
fn logql_request(
    engine: &Engine,
    tenants: &[ScopedTenant],
    expr: &SampleExpr,
    options: &EvalOptions,
) -> Option<Request> {
    let options = EvalOptions { max_steps: engine.config().max_steps + 1, ..options.clone() };
    let plan = parsing(&engine.query_memory(tenants).charge(), 0, || plan(expr, &options)).ok()?.ok()?;
    let steps = plan.steps();
    if Gaps::of(tenants).is_some()
        || steps.count < 2
        || plan.leaves().iter().flat_map(|leaf| &leaf.log.stages).any(may_read_clock)
    {
        return None;
    }
    let moving = plan.leaves().iter().map(|leaf| {
        let [from, to] = [leaf.from_ns, leaf.to_ns].map(|ns| ns.div_euclid(NANOS_PER_MILLI));
        (from - steps.start_ms, to - steps.end_ms())
    });
    let (step, phase) = (options.step_ns, options.start_ns.rem_euclid(options.step_ns));
    let key = Key {
        tenants: ScopedTenant::ids(tenants),
        qualified: tenants.iter().map(ScopedTenant::qualified).collect(),
        lines: true,
        query: expr.to_string(),
        step,
        phase,
        lookback_ms: 0,
    };
    Some(Request {
        tenants: tenants.to_vec(),
        key,
        steps,
        reach: Reach { moving: moving.collect(), fixed: Vec::new() },
    })
}

/// `date` formats the current time if its argument is no time.
fn may_read_clock(stage: &Stage) -> bool {
    let reads = |template: &str| {
        template.split(|c: char| !c.is_alphanumeric() && c != '.').any(|word| matches!(word, "now" | "date"))
    };
    match stage {
        Stage::LineFormat(template) => reads(template),
        Stage::LabelFormat(labels) => {
            labels.iter().any(|label| matches!(&label.value, LabelFormatValue::Template(t) if reads(t)))
        }
        _ => false,
    }
}

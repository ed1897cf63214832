//! Plans and runs one PromQL query, on other queriers too if it is heavy.

use std::{
    sync::{Arc, Once},
    time::{Duration, Instant},
};

use sextant_model::{Gaps, ScopedTenant, SeriesBuf, SeriesSet};
use sextant_model::{HistogramSample, NO_START};
use sextant_promql::{Expr, ValueType};
use sextant_promql_eval::{CancelFlag, Cell, EvalContext, EvalParams, QueryKind, QueryResult, plan};
use sextant_storage::ReadStatsSnapshot;

use super::{
    PromSession, QueryState,
    slow::SlowQuery,
    task::{Asked, Gathered, gathered_plans},
};
use crate::{
    dataset::Dataset,
    engine::{Engine, Nodes},
    error::QueryError,
    memory::parsing,
};

/// A PromQL query.
#[derive(Clone, Debug)]
pub struct PromQuery {
    /// The expression.
    pub query: String,
    /// Instant or range.
    pub kind: QueryKind,
    /// First evaluation time, milliseconds.
    pub start: i64,
    /// Last evaluation time, milliseconds.
    pub end: i64,
    /// Milliseconds between evaluation times.
    pub step: i64,
    /// The timeout. The configured one applies if this is absent or longer.
    pub timeout: Option<Duration>,
    /// The lookback delta in milliseconds. The configured one applies if this is absent.
    pub lookback: Option<i64>,
    /// Allows the result to omit damaged blocks and the recent data of unavailable shards. The warnings then say so.
    pub partial: bool,
}

/// The result of a PromQL query.
#[derive(Debug)]
pub struct PromAnswer {
    /// The result in columnar form.
    pub result: QueryResult,
    /// Warnings, with positions.
    pub warnings: Vec<String>,
    /// Infos, with positions.
    pub infos: Vec<String>,
    /// Query statistics.
    pub stats: QueryStats,
}

/// Query statistics: timings, and sample counts as in Prometheus.
#[derive(Clone, Debug, Default)]
pub struct QueryStats {
    /// Time spent waiting for admission.
    pub queue: Duration,
    /// Parsing, planning and loading the manifests.
    pub preparation: Duration,
    /// Reading and evaluating.
    pub inner_eval: Duration,
    /// Sorting the series of a range query's result.
    pub result_sort: Duration,
    /// Total time.
    pub total: Duration,
    /// Samples that the selectors used, counted once per step that used them.
    pub total_samples: u64,
    /// The same count per evaluation time in milliseconds. Empty unless requested.
    pub samples_per_step: Vec<(i64, u64)>,
    /// The peak number of samples in memory.
    pub peak_samples: u64,
    /// The number of blocks in the manifests, whether read or not.
    pub blocks: usize,
    /// Statistics of block reads.
    pub storage: ReadStatsSnapshot,
    /// Steps that came from the result cache.
    pub cached_steps: usize,
}

/// Runs a PromQL query inside a query that is already admitted.
pub(crate) async fn promql_inner(
    engine: &Engine,
    tenants: &[ScopedTenant],
    query: &PromQuery,
    cancel: CancelFlag,
    per_step: bool,
) -> Result<PromAnswer, QueryError> {
    promql_part(engine, tenants, query, cancel, per_step, Some(&Once::new())).await
}

/// Like [`promql_inner`]. Without `noted`, the caller reports the reads.
pub(crate) async fn promql_part(
    engine: &Engine,
    tenants: &[ScopedTenant],
    query: &PromQuery,
    cancel: CancelFlag,
    per_step: bool,
    noted: Option<&Once>,
) -> Result<PromAnswer, QueryError> {
    let allowed = (query.partial && Gaps::of(tenants).is_none()).then(|| Gaps::allow(tenants));
    let tenants = allowed.as_deref().unwrap_or(tenants);
    let read = || async {
        let attempt = Attempt { tenants, query, cancel: &cancel, per_step, noted };
        match Box::pin(run_attempt(engine, &attempt, true)).await {
            // Another querier is down, hangs, or runs a different release. Retry locally.
            Err(QueryError::Worker(reason)) => {
                engine.works_alone(&reason);
                Box::pin(run_attempt(engine, &attempt, false)).await
            }
            done => done,
        }
    };
    engine.repeated(tenants, read).await
}

/// The plan of a query that is already admitted, as text. With `run`, it is executed too.
pub(crate) async fn explain_promql(
    engine: &Engine,
    tenants: &[ScopedTenant],
    query: &PromQuery,
    cancel: CancelFlag,
    run: bool,
) -> Result<String, QueryError> {
    let attempt = Attempt { tenants, query, cancel: &cancel, per_step: false, noted: None };
    engine.repeated(tenants, || Box::pin(explain_attempt(engine, &attempt, run))).await
}

/// Runs one attempt on the current manifests. With `share`, it may be distributed.
async fn run_attempt(engine: &Engine, attempt: &Attempt<'_>, share: bool) -> Result<PromAnswer, QueryError> {
    let begun = Instant::now();
    let query = attempt.query;
    let Prepared { plan, state, params } = prepare(engine, attempt).await?;
    let _log = SlowQuery::watch(engine, attempt.tenants, query, &plan, &state, begun);
    let gathered = if share {
        let asked = Asked { query, params: &params, limits: state.limits, per_step: attempt.per_step };
        gathered_plans(engine, &plan, &state, &asked).await?
    } else {
        Gathered::new()
    };
    let preparation = begun.elapsed();
    let session = PromSession::of(engine);
    let result = if gathered.is_empty() {
        session.run(&plan, &state).await?
    } else {
        session.run_shared(engine, &plan, &state, &gathered).await?
    };
    let context = &state.context;
    let by_step = context.touched_samples_per_step();
    let peak = if gathered.is_empty() { context.peak_of(&plan) } else { context.peak_samples() };
    let (mut blocks, mut storage) = (state.dataset.block_count(), state.dataset.stats.snapshot());
    // The reads of a shared index would tell whether a label value exists outside the scope.
    if state.dataset.tenants().any(|tenant| tenant.scope().is_some()) {
        let read = std::mem::take(&mut storage);
        (blocks, storage.series, storage.samples) = (0, read.series, read.samples);
    }
    let stats = QueryStats {
        preparation,
        inner_eval: begun.elapsed().saturating_sub(preparation + context.sort_time()),
        result_sort: context.sort_time(),
        total_samples: context.touched_samples() as u64,
        samples_per_step: by_step
            .into_iter()
            .enumerate()
            .map(|(i, n)| (query.start.saturating_add(query.step.saturating_mul(i as i64)), n))
            .collect(),
        peak_samples: peak as u64,
        blocks,
        storage,
        ..QueryStats::default()
    };
    let annotations = &context.annotations;
    let mut warnings = annotations.warnings(&query.query);
    warnings.extend(Gaps::warnings_of(attempt.tenants));
    let mut infos = annotations.infos(&query.query);
    infos.extend(state.dataset.downsampling_info(&plan.selects));
    Ok(PromAnswer { result, warnings, infos, stats })
}

async fn prepare(engine: &Engine, attempt: &Attempt<'_>) -> Result<Prepared, QueryError> {
    let &Attempt { tenants, query, cancel, per_step, noted } = attempt;
    let parsed = engine.query_memory(tenants).charge();
    let expr: Expr = parsing(&parsed, query.query.len(), || sextant_promql::parse_expr(&query.query))?
        .map_err(|e| QueryError::BadRequest(format!("invalid parameter \"query\": {e}")))?;
    if query.kind == QueryKind::Range && !matches!(expr.value_type(), ValueType::Scalar | ValueType::Vector) {
        return Err(QueryError::BadRequest(format!(
            "invalid parameter \"query\": invalid expression type \"{}\" for range query, must be Scalar or instant Vector",
            expr.value_type().documented()
        )));
    }
    let limits = engine.limits(tenants);
    if let (Some(longest), QueryKind::Range) = (limits.max_query_range.get_ms(), query.kind)
        && query.end.saturating_sub(query.start) > longest
    {
        return Err(QueryError::Limit(format!(
            "query range of {} s exceeds limit max_query_range ({} s); raise it with the limits key max_query_range",
            query.end.saturating_sub(query.start) / 1000,
            longest / 1000
        )));
    }
    let config = engine.config();
    let select_limits = engine.select_limits(&limits);
    let params = EvalParams {
        kind: query.kind,
        start_ms: query.start,
        end_ms: query.end,
        step_ms: query.step,
        lookback_ms: query.lookback.unwrap_or(config.lookback.as_millis() as i64),
        max_samples: select_limits.samples_max,
        // The limit is on the steps between the first and the last point, as in Prometheus.
        max_steps: config.max_steps + 1,
        ..EvalParams::instant(query.start)
    };
    let plan = parsing(&parsed, 0, || plan(&expr, &params))??;
    noted.inspect(|once| once.call_once(|| engine.note_selectors(tenants, &plan.selector_ranges)));
    // Without a selector, the query needs no manifest and so no object store.
    let read = if plan.selects.is_empty() { &[] } else { tenants };
    let nodes = Nodes::for_selects(&plan.selects);
    let read = &engine.readers(read, nodes).await?;
    let dataset =
        Dataset::open(engine.source(), read).await?.limited(engine.policy(), parsed.memory().clone());
    let dataset = Arc::new(dataset);
    let mut context = EvalContext::new(select_limits.samples_max).with_cancel(cancel.clone());
    if per_step {
        context = context.with_step_counts(params.steps());
    }
    let mut state = QueryState::new(dataset, context, select_limits, &plan.root);
    state.is_lazy = engine.is_lazy;
    let state = Arc::new(state);
    let plan_bytes = parsed.bytes();
    drop(parsed);
    state.held.grow(plan_bytes)?;
    Ok(Prepared { plan, state, params })
}

async fn explain_attempt(engine: &Engine, attempt: &Attempt<'_>, run: bool) -> Result<String, QueryError> {
    let Prepared { plan, state, params } = prepare(engine, attempt).await?;
    let asked = Asked { query: attempt.query, params: &params, limits: state.limits, per_step: false };
    let gathered = Box::pin(gathered_plans(engine, &plan, &state, &asked)).await?;
    let session = PromSession::of(engine);
    match (gathered.is_empty(), run) {
        (false, _) => Box::pin(session.explain_shared(engine, &plan, &state, &gathered, run)).await,
        (true, true) => Ok(session.explain(&plan, &state).await? + &state.dataset.describe_rollups()),
        (true, false) => Ok(session.describe(&plan, &state)),
    }
}

/// The inputs of one attempt to run a query.
struct Attempt<'a> {
    tenants: &'a [ScopedTenant],
    query: &'a PromQuery,
    cancel: &'a CancelFlag,
    per_step: bool,
    /// Keeps a retry from reporting its reads again.
    noted: Option<&'a Once>,
}

/// A query that is ready to run.
struct Prepared {
    plan: sextant_promql_eval::Plan,
    state: Arc<QueryState>,
    params: EvalParams,
}

/// Converts a query result to series with samples.
pub(crate) fn series_set(result: &QueryResult) -> SeriesSet {
    let mut set = SeriesSet::new();
    let mut buf = SeriesBuf::default();
    match result {
        QueryResult::Scalar { t_ms, v } => {
            buf.t.push(*t_ms);
            buf.v.push(*v);
            set.push(sextant_model::Labels::empty(), &buf);
        }
        QueryResult::String { .. } => {}
        QueryResult::Raw(raw) => set = (**raw).clone(),
        QueryResult::Vector(_) | QueryResult::Matrix(_) => {
            for series in result.series() {
                buf.clear();
                for (t, cell) in series.points {
                    match cell {
                        Cell::Float(v) => {
                            buf.t.push(t);
                            buf.v.push(v);
                        }
                        Cell::Histogram(h) => {
                            buf.h.push(HistogramSample { t, start: NO_START, h: (*h).clone() });
                        }
                    }
                }
                set.push(series.labels, &buf);
            }
        }
    }
    set
}

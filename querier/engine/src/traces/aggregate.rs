//! Metrics queries and tag lookups: aggregations of the spans that a pipeline selects.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use arrow_array::{ArrayRef, cast::AsArray, types::UInt32Type};
use datafusion::{arrow::compute::bit_or, functions_aggregate::expr_fn::max};
use futures::{FutureExt, TryStreamExt};
use sextant_promql_eval::MemoryCharge;
use sextant_tables::{
    Column, Detail, IDENTITY_COLUMNS, Selection,
    spans::{PART_FLAGS, TraceId, column},
};
use sextant_traceql::{ComparisonOp, Expr, Field, FieldExpr, Intrinsic, Literal, Pipeline, Scope, Status};
use sextant_traceql_eval::{
    Aggregation, Aggregator, Grid, Inputs, Spans, TracePipeline, aggregations, combine,
    reader::{MetricsRequest, Series, TimeRange},
    span_filter, trace_ids,
};

use super::{
    chunks::{Chunk, Chunks},
    functions,
    session::Session,
    walk::Walk,
};
use crate::{error::QueryError, table::Unit};

/// An aggregator with the charge for its memory.
pub(crate) type Charged = (Aggregator, MemoryCharge);

/// An aggregation that needs whole traces.
pub(crate) struct OfTraces<'a> {
    pub pipeline: &'a Pipeline,
    pub aggregation: &'a Aggregation,
    pub range: TimeRange,
    /// Only the part of a comparison that is about roots.
    pub only_roots: bool,
}

/// Afterwards `result` may expect other inputs, so it can only be merged with and finished.
fn merge(result: &mut Charged, parts: Vec<Charged>) -> Result<(), QueryError> {
    for part in parts {
        if result.0.series() == 0 {
            *result = part;
        } else {
            result.0.merge(&part.0.state())?;
            drop(part);
            result.1.resize(result.0.memory())?;
        }
    }
    Ok(())
}

fn detail(aggregation: &Aggregation) -> Detail {
    match aggregation {
        Aggregation::Names(_) => Detail::Keys,
        Aggregation::Values(_) => Detail::Distinct,
        _ => Detail::Rows,
    }
}

fn counts_spans(aggregation: &Aggregation) -> bool {
    detail(aggregation) == Detail::Rows
}

/// Whether a list has at least `limit` values. One of its series may stand for the spans without any.
fn is_full(list: &Charged, limit: Option<usize>) -> bool {
    limit.is_some_and(|limit| list.0.series() > limit)
}

fn shows_parts(flags: &ArrayRef) -> bool {
    bit_or(flags.as_primitive::<UInt32Type>()) >= Some(PART_FLAGS)
}

/// Whether a span's row may pass a filter that the row of a part with its error does not pass.
fn hides_late_errors(filter: &FieldExpr) -> bool {
    match filter {
        FieldExpr::Logical { operands, .. } => operands.iter().any(hides_late_errors),
        FieldExpr::Comparison { op: ComparisonOp::Equal, rhs, .. }
            if **rhs == FieldExpr::Literal(Literal::Status(Status::Error)) =>
        {
            false
        }
        _ => filter.fields().into_iter().any(|field| *field == Field::Intrinsic(Intrinsic::Status)),
    }
}

impl Session {
    /// Aggregates the spans of a pipeline's result that start in `range`, or that end in it. A list of values may end at `limit`.
    pub(crate) async fn aggregate(
        self: &Arc<Self>,
        pipeline: &Pipeline,
        aggregation: &Aggregation,
        range: TimeRange,
        limit: Option<usize>,
    ) -> Result<Charged, QueryError> {
        self.check_range(&range)?;
        if let Some(filter) = span_filter(pipeline).filter(|_| !aggregation.needs_traces()) {
            let mut result = self.aggregator(aggregation);
            let selection = Selection { time: range.clone(), keys: trace_ids(&filter), after_position: 0 };
            let earlier = if aggregation.is_by_end() {
                self.started_earlier(&range, &filter).boxed().await?
            } else {
                None
            };
            let (counts_spans, mut has_parts) = (counts_spans(aggregation), false);
            for selection in [selection].into_iter().chain(earlier) {
                let units = self.units(&selection).await?;
                has_parts = has_parts
                    || counts_spans && hides_late_errors(&filter) && self.has_parts(&selection).await?
                    || self.add_scan(&mut result, aggregation, (selection, units), &filter, limit).await?;
            }
            // Only in a whole trace do a span and its parts count as one.
            if !has_parts || !counts_spans {
                if matches!(aggregation, Aggregation::Compare { .. }) {
                    self.add_traces(
                        &mut result,
                        &OfTraces { pipeline, aggregation, range, only_roots: true },
                        None,
                    )
                    .await?;
                }
                return Ok(result);
            }
        }
        let mut result = self.aggregator(aggregation);
        self.add_traces(&mut result, &OfTraces { pipeline, aggregation, range, only_roots: false }, limit)
            .await?;
        Ok(result)
    }

    fn aggregator(&self, aggregation: &Aggregation) -> Charged {
        (Aggregator::new(aggregation, &mut Inputs::default()), self.memory.charge())
    }

    async fn add_traces(
        self: &Arc<Self>,
        result: &mut Charged,
        work: &OfTraces<'_>,
        limit: Option<usize>,
    ) -> Result<(), QueryError> {
        let mut walk = Walk::new(self, work.pipeline, work.range.clone()).boxed().await?;
        let mut wanted = limit.unwrap_or(usize::MAX);
        while !is_full(result, limit)
            && let Some(ids) = walk.next(wanted, i64::MIN).await?
        {
            wanted = wanted.saturating_mul(walk.growth());
            if work.aggregation.is_by_end() || !self.aggregate_on_others(result, work, &ids).boxed().await? {
                merge(result, self.aggregate_traces(work, &ids).await?)?;
            }
        }
        Ok(())
    }

    /// Returns the result of each thread.
    pub async fn aggregate_traces(
        self: &Arc<Self>,
        work: &OfTraces<'_>,
        ids: &[TraceId],
    ) -> Result<Vec<Charged>, QueryError> {
        let new = |inputs: &mut Inputs| {
            let roots = work.only_roots.then(|| Aggregator::of_roots(work.aggregation, inputs)).flatten();
            (roots.unwrap_or_else(|| Aggregator::new(work.aggregation, inputs)), self.memory.charge())
        };
        let (mut inputs, range) = (Inputs::of_traces(), work.range.clone());
        new(&mut inputs);
        let compiled = TracePipeline::compile(work.pipeline, &mut inputs);
        let add = move |(aggregator, memory): &mut Charged, chunk: &Chunk| {
            chunk
                .traces()
                .try_for_each(|trace| aggregator.add_spans(&trace, &compiled.spans(&trace)?, &range))?;
            Ok(memory.resize(aggregator.memory())?)
        };
        let chunks = Chunks::new(self, &inputs, work.range.clone(), work.only_roots);
        let chunks = if work.only_roots { chunks.within_window() } else { chunks };
        chunks.fold(ids, || new(&mut inputs.clone()), add).await
    }

    async fn has_parts(&self, selection: &Selection) -> Result<bool, QueryError> {
        let (scan, flags) = ((selection.clone(), self.data.units(selection)?), Column::Stored(column::FLAGS));
        let calls = vec![max(functions::column(&flags))];
        let batches: Vec<_> =
            self.run_plan(scan, vec![flags], None, (Vec::new(), calls)).await?.try_collect().await?;
        Ok(batches.iter().any(|batch| shows_parts(batch.column(0))))
    }

    /// Returns whether some of the rows may be parts of spans.
    async fn add_scan(
        &self,
        result: &mut Charged,
        aggregation: &Aggregation,
        (selection, mut units): (Selection, Vec<Unit>),
        filter: &FieldExpr,
        limit: Option<usize>,
    ) -> Result<bool, QueryError> {
        let (mut inputs, mut parts) = (Inputs::default(), Vec::new());
        Aggregator::new(aggregation, &mut inputs);
        let flags = counts_spans(aggregation).then(|| inputs.slot(Column::Stored(column::FLAGS)));
        let scan = self
            .scan_up_to(selection.clone(), inputs.columns().to_vec(), filter, limit)
            .with_detail(detail(aggregation));
        if limit.is_some() {
            units.sort_by_cached_key(|&unit| Reverse(self.data.block(unit).map(|block| block.max_t)));
        } else if !aggregation.is_by_end()
            && !scan.is_summarized()
            && self.is_heavy(units.iter().map(|&unit| self.data.rows(unit)).sum())
        {
            return self.add_plan(result, aggregation, (selection, units), filter).boxed().await;
        }
        for units in self.data.deal(&units, self.threads()) {
            let (mut batches, mut own, mut has_parts) =
                (scan.clone().read_units(&units), self.aggregator(aggregation), false);
            let part = async move {
                while !is_full(&own, limit)
                    && let Some(batch) = batches.try_next().await?
                {
                    own.0.add_batch(&Spans::new(batch.columns(), batch.num_rows()))?;
                    own.1.resize(own.0.memory())?;
                    has_parts |= flags.is_some_and(|flags| shows_parts(batch.column(flags)));
                }
                Ok((own, has_parts))
            };
            parts.push(part.boxed());
        }
        let (results, have_parts): (Vec<_>, Vec<_>) = self.in_parallel(parts).await?.into_iter().unzip();
        merge(result, results).map(|()| have_parts.contains(&true))
    }

    /// Like [`Self::add_scan`], as a plan that other queriers share.
    async fn add_plan(
        &self,
        result: &mut Charged,
        aggregation: &Aggregation,
        scan: (Selection, Vec<Unit>),
        filter: &FieldExpr,
    ) -> Result<bool, QueryError> {
        let (mut inputs, flags, mut has_parts) = (Inputs::default(), Column::Stored(column::FLAGS), false);
        let calls = vec![self.aggregate.call(aggregation, &mut inputs), max(functions::column(&flags))];
        inputs.slot(flags);
        let mut batches = self.run(scan, filter, (Vec::new(), calls), inputs).await?;
        while let Some(batch) = batches.try_next().await? {
            batch
                .column(0)
                .as_binary::<i64>()
                .iter()
                .flatten()
                .try_for_each(|state| result.0.merge(state))?;
            result.1.resize(result.0.memory())?;
            has_parts |= shows_parts(batch.column(1));
        }
        Ok(has_parts)
    }

    pub(crate) async fn metrics(
        self: &Arc<Self>,
        request: &MetricsRequest,
    ) -> Result<Vec<Series>, QueryError> {
        self.metrics_by(request, false).await
    }

    /// With `is_by_end`, a span counts at its end. Other queriers cannot share that work.
    pub(crate) async fn metrics_by(
        self: &Arc<Self>,
        request: &MetricsRequest,
        is_by_end: bool,
    ) -> Result<Vec<Series>, QueryError> {
        let steps_max = self.engine.config().max_steps + 1;
        let grid = Grid::new(&request.range, request.step, steps_max).ok_or_else(|| {
            QueryError::BadRequest(format!(
                "the query has more than {steps_max} steps; use a longer step or a shorter range"
            ))
        })?;
        let grid = grid.by_end(is_by_end);
        let exemplars = request.query.hints.exemplars.map_or(request.exemplars, |hint| hint as usize);
        match &request.query.expr {
            Expr::Search(_) => Err(QueryError::BadRequest(
                "not a metrics query: add a function, such as `| rate()`".to_owned(),
            )),
            Expr::Compare(query) => self
                .series(&query.input, &Aggregation::Compare { query: (**query).clone(), grid }, grid)
                .await
                .map(|found| found.0),
            Expr::Metrics(expr) => {
                let mut results = Vec::new();
                for query in aggregations(expr) {
                    let aggregation =
                        Aggregation::Metrics { query: query.clone(), grid, exemplars: exemplars > 0 };
                    results.push(self.series(&query.input, &aggregation, grid).await?);
                }
                let (results, _charges): (Vec<_>, Vec<_>) = results.into_iter().unzip();
                Ok(combine(expr, results, exemplars))
            }
        }
    }

    async fn series(
        self: &Arc<Self>,
        pipeline: &Pipeline,
        aggregation: &Aggregation,
        grid: Grid,
    ) -> Result<(Vec<Series>, MemoryCharge), QueryError> {
        /// A sample, and its text in a response.
        const SAMPLE_BYTES: usize = 96;
        let (aggregator, memory) = self.aggregate(pipeline, aggregation, grid.range(), None).await?;
        let (limits, samples) = (self.engine.select_limits(&self.limits), aggregator.samples());
        if aggregator.series() > limits.series_max && matches!(aggregation, Aggregation::Metrics { .. }) {
            return Err(QueryError::limit("series", "max_query_series", limits.series_max));
        }
        if samples > limits.samples_max {
            return Err(QueryError::limit("samples", "max_query_samples", limits.samples_max));
        }
        memory.grow(aggregator.memory().saturating_add(samples.saturating_mul(SAMPLE_BYTES)))?;
        Ok((aggregator.into_series(), memory))
    }

    pub(crate) async fn tag_names(
        self: &Arc<Self>,
        scopes: Vec<Scope>,
        filter: FieldExpr,
        range: TimeRange,
    ) -> Result<BTreeMap<Scope, Vec<String>>, QueryError> {
        let mut names: BTreeMap<_, _> = scopes.iter().map(|&scope| (scope, Vec::new())).collect();
        let of = async |scopes, filter| {
            let (pipeline, names) = (Pipeline::of_filter(filter), Aggregation::Names(scopes));
            Ok::<_, QueryError>(self.aggregate(&pipeline, &names, range.clone(), None).await?.0.into_names())
        };
        let adds_identity = filter != FieldExpr::TRUE && scopes.contains(&Scope::Resource);
        if !scopes.is_empty() {
            names.extend(of(scopes, filter).await?);
        }
        // As in Tempo, a filter does not hide the attributes that identify a workload.
        if let Some(found) =
            names.get_mut(&Scope::Resource).filter(|found| adds_identity && !found.is_empty())
        {
            let all = of(vec![Scope::Resource], FieldExpr::TRUE).await?.into_values().flatten();
            found.extend(
                all.filter(|name| IDENTITY_COLUMNS.iter().any(|(_, keys)| keys.contains(&name.as_str()))),
            );
            found.sort_unstable();
            found.dedup();
        }
        Ok(names)
    }
}

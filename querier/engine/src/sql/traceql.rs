//! `traceql('query', start, end, step)` as a table: the matching spans with the columns of `spans`, or one row per series and
//! step for a metrics query.

use std::{fmt, sync::Arc};

use arrow_array::{ArrayRef, Float64Array, RecordBatch, TimestampNanosecondArray};
use arrow_schema::{DataType, Field, Schema, SchemaRef};
use datafusion::{
    catalog::{self, TableFunctionArgs, TableFunctionImpl, TableProvider},
    common::{Result, plan_err},
    execution::TaskContext,
    logical_expr::{Expr, TableType},
    physical_plan::ExecutionPlan,
};
use futures::{StreamExt, TryStreamExt, stream};
use sextant_model::ScopedTenant;
use sextant_promql_eval::{MemoryCharge, QueryMemory};
use sextant_tables::{as_sql, attributes::text_of, new_batch, spans, time_type};
use sextant_traceql::{Pipeline, parse_query};
use sextant_traceql_eval::{
    Inputs, TracePipeline,
    reader::{MetricsRequest, Series, TimeRange},
    span_filter,
};

use super::function::Arguments;
use crate::{
    engine::{Engine, Share},
    error::QueryError,
    operator::{self, Batches, StreamExec, StreamOperator, map_column, map_type},
    session::Budget,
    table::{schema_of, sql_columns},
    traces::{Chunks, Session, Walk, reads_whole_traces, rows_at},
};

/// The table function.
#[derive(Clone)]
pub struct TraceqlFunction {
    pub engine: Engine,
    pub tenants: Vec<ScopedTenant>,
    pub share: Share,
}

#[derive(Clone)]
enum Query {
    /// An argument is NULL or an unbound parameter, so there are no rows.
    None,
    Spans(Pipeline, TimeRange),
    Metrics(MetricsRequest),
}

/// The function with its arguments, and later with the columns that a plan needs.
#[derive(Clone)]
struct TraceqlTable {
    function: TraceqlFunction,
    query: Query,
    projection: Vec<usize>,
    schema: SchemaRef,
    /// For the parsed query.
    memory: Arc<MemoryCharge>,
}

impl fmt::Debug for TraceqlFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("traceql()")
    }
}

impl fmt::Debug for TraceqlTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.function.fmt(f)
    }
}

fn parse(arguments: &Arguments, memory: &MemoryCharge) -> Result<Query> {
    let query = match crate::memory::parsing(memory, arguments.query.len(), || parse_query(&arguments.query))?
    {
        Ok(query) => query,
        Err(e) => return plan_err!("traceql(): {e}"),
    };
    let nanos = |ms: i64| ms.saturating_mul(1_000_000);
    let range = || arguments.range().map(|(start, end)| nanos(start)..=nanos(end));
    Ok(match query.expr {
        sextant_traceql::Expr::Search(pipeline) if arguments.count() == 0 => {
            Query::Spans(pipeline, 0..=i64::MAX)
        }
        sextant_traceql::Expr::Search(pipeline) => Query::Spans(pipeline, range()?),
        _ if arguments.count() == 0 => {
            return plan_err!(
                "traceql(): a metrics query needs a range: traceql('query', start, end [, step])"
            );
        }
        _ => {
            let step = (arguments.count() == 3)
                .then(|| arguments.times())
                .transpose()?
                .map(|(.., step)| nanos(step));
            Query::Metrics(MetricsRequest { query, range: range()?, step, exemplars: 0 })
        }
    })
}

impl TableFunctionImpl for TraceqlFunction {
    fn call_with_args(&self, call: TableFunctionArgs<'_, '_>) -> Result<Arc<dyn TableProvider>> {
        let memory = crate::memory::of_session(call.session().config()).charge();
        let query = Arguments::of("traceql", call.exprs())?
            .map_or(Ok(Query::None), |arguments| parse(&arguments, &memory))?;
        // While other arguments are unbound, the query still decides the columns.
        let text = call.exprs().first().and_then(|first| first.as_literal()?.try_as_str()?);
        let is_metrics = match query {
            Query::None => {
                let parsed = text
                    .map(|text| crate::memory::parsing(&memory, text.len(), || parse_query(text)))
                    .transpose()?;
                parsed.is_some_and(|query| {
                    query.is_ok_and(|query| !matches!(query.expr, sextant_traceql::Expr::Search(_)))
                })
            }
            Query::Spans(..) => false,
            Query::Metrics(_) => true,
        };
        let schema = if is_metrics {
            let fields = [("time", time_type()), ("value", DataType::Float64), ("labels", map_type())];
            Arc::new(Schema::new(fields.map(|(name, data_type)| Field::new(name, data_type, false)).to_vec()))
        } else {
            schema_of(spans::table(), &sql_columns(spans::table()), true)
        };
        let projection = (0..schema.fields().len()).collect();
        Ok(Arc::new(TraceqlTable {
            function: self.clone(),
            query,
            projection,
            schema,
            memory: Arc::new(memory),
        }))
    }
}

impl TableProvider for TraceqlTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    crate::operator::forward_scan!(TraceqlTable);
}

impl TraceqlTable {
    async fn plan_scan(
        &self,
        state: &dyn catalog::Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        // Warnings are sent before the first row.
        if let Some(budget) = state.config().get_extension::<Budget>()
            && let Some(warning) = Box::pin(self.warning()).await?
        {
            budget.warnings.lock().insert(warning);
        }
        let projection = projection.unwrap_or(&self.projection).clone();
        let schema = Arc::new(self.schema.project(&projection)?);
        Ok(StreamExec::plan(Arc::new(Self { projection, schema, ..self.clone() }), Vec::new()))
    }
}

impl TraceqlTable {
    async fn warning(&self) -> Result<Option<&'static str>, QueryError> {
        let range = match &self.query {
            Query::Spans(pipeline, range) if span_filter(pipeline).is_none() => range,
            Query::Metrics(request) if reads_whole_traces(request) => &request.range,
            _ => return Ok(None),
        };
        let TraceqlFunction { engine, tenants, .. } = &self.function;
        let session = Session::open(engine, tenants, self.memory.memory().clone(), Share::Alone).await?;
        session.unstitched_warning(range).await
    }

    async fn spans(
        self: Arc<Self>,
        session: &Arc<Session>,
        pipeline: &Pipeline,
        range: TimeRange,
    ) -> Result<Batches, QueryError> {
        let mut inputs = Inputs::of_traces();
        let compiled = TracePipeline::compile(pipeline, &mut inputs);
        let columns: Vec<_> =
            self.projection.iter().map(|&index| sextant_tables::Column::Stored(index)).collect();
        let slots: Vec<_> = columns.iter().map(|column| inputs.slot(column.clone())).collect();
        let walk = Box::pin(Walk::new(session, pipeline, range.clone())).await?;
        let reader = Chunks::new(session, &inputs, range.clone(), false);
        let ids = stream::try_unfold(
            Box::new((walk, session.clone(), pipeline.clone(), range)),
            async |mut state| {
                let (walk, session, pipeline, range) = &mut *state;
                let Some(ids) = walk.next(usize::MAX, i64::MIN).await? else { return Ok(None) };
                let matching =
                    Box::pin(session.narrow_on_others(pipeline, range, usize::MAX, ids.clone())).await?;
                // A trace that was cut must fail here.
                let ids = if session.warning.get().is_some() { ids } else { matching };
                Ok::<_, QueryError>(Some((ids, state)))
            },
        );
        let chunks = ids.map_ok(move |ids| reader.clone().of(ids)).try_flatten();
        let data = session.data.clone();
        let rows = chunks.and_then(move |chunk| {
            let read = || {
                let mut places = Vec::new();
                for trace in chunk.traces() {
                    places.extend(compiled.spans(&trace)?.into_iter().map(|span| trace.place(span as usize)));
                }
                let convert = |batch: RecordBatch| {
                    let arrays =
                        columns.iter().zip(&slots).map(|(column, &slot)| as_sql(column, batch.column(slot)));
                    data.for_sql(new_batch(
                        &self.schema,
                        arrays.collect::<Result<_, _>>()?,
                        batch.num_rows(),
                    )?)
                };
                Ok(stream::iter(
                    rows_at(&chunk.batches, places)?.into_iter().map(convert).collect::<Vec<_>>(),
                ))
            };
            std::future::ready(read())
        });
        Ok(rows.try_flatten().boxed())
    }

    fn samples(&self, series: &Series) -> Result<RecordBatch, QueryError> {
        let labels: Vec<_> =
            series.labels.iter().map(|(name, value)| (name.as_str(), text_of(value))).collect();
        let samples = series.samples.iter();
        let columns: [ArrayRef; 3] = [
            Arc::new(
                TimestampNanosecondArray::from_iter_values(samples.clone().map(|sample| sample.0))
                    .with_timezone("UTC"),
            ),
            Arc::new(Float64Array::from_iter_values(samples.clone().map(|sample| sample.1))),
            map_column(samples.map(|_| labels.iter().map(|(name, value)| (*name, value.as_str()))))?,
        ];
        Ok(new_batch(
            &self.schema,
            self.projection.iter().map(|&index| columns[index].clone()).collect(),
            series.samples.len(),
        )?)
    }

    async fn start(self: Arc<Self>, memory: QueryMemory) -> Result<Batches, QueryError> {
        let TraceqlFunction { engine, tenants, share } = &self.function;
        let session = Session::open(engine, tenants, memory, *share).await?;
        match &self.query {
            Query::None => Ok(stream::empty().boxed()),
            Query::Spans(pipeline, range) => self.clone().spans(&session, pipeline, range.clone()).await,
            Query::Metrics(request) => Ok(stream::iter(session.metrics(request).await?)
                .map(move |series| self.samples(&series))
                .boxed()),
        }
    }
}

impl fmt::Display for TraceqlTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.query {
            Query::None => f.write_str("no query"),
            Query::Spans(pipeline, _) => pipeline.fmt(f),
            Query::Metrics(request) => request.query.fmt(f),
        }
    }
}

impl StreamOperator for TraceqlTable {
    fn name(&self) -> &'static str {
        "TraceqlExec"
    }

    /// A search is taken to be selective, so that its traces prune the table that it is joined with.
    fn rows(&self) -> Option<usize> {
        const FOUND_SPANS: usize = 10_000;
        Some(FOUND_SPANS)
    }

    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn run(self: Arc<Self>, _: usize, _: operator::Inputs, _: Arc<TaskContext>) -> Batches {
        let memory = self.memory.memory().clone();
        stream::once(Box::pin(self.start(memory))).try_flatten().boxed()
    }
}

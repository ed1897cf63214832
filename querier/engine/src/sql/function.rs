//! `promql('expr', start, end, step)` as a table: a row per series and step.

use std::{fmt, sync::Arc};

use arrow_cast::parse::parse_interval_month_day_nano;
use arrow_schema::SchemaRef;
use datafusion::{
    catalog::{Session, TableFunctionArgs, TableFunctionImpl, TableProvider},
    common::{Result, ScalarValue, plan_err, tree_node::TreeNode},
    datasource::memory::MemorySourceConfig,
    execution::{SendableRecordBatchStream, TaskContext},
    logical_expr::{Expr, TableType, simplify::SimplifyContext},
    optimizer::simplify_expressions::ExprSimplifier,
    physical_plan::{
        ExecutionPlan,
        stream::RecordBatchStreamAdapter,
        streaming::{PartitionStream, StreamingTableExec},
    },
};
use sextant_model::{ScopedTenant, SeriesSet};
use sextant_promql_eval::{CancelFlag, EvalParams, QueryKind};
use sextant_querier_sql::times;
use sextant_server::{parse_span, parse_time};

use super::{
    BATCH_ROWS,
    rows::{BATCH_BYTES, SampleBatches},
    tables::{Column, TableColumns},
};
use crate::{
    dataset::set_bytes,
    engine::Engine,
    error::QueryError,
    memory::parsing,
    operator::time_type,
    promql::{PromQuery, promql_inner, series_set},
    session::Budget,
};

/// The table function.
pub struct PromqlFunction {
    engine: Engine,
    tenants: Vec<ScopedTenant>,
    columns: TableColumns,
    cancel: CancelFlag,
}

impl PromqlFunction {
    /// Creates the function for some tenants. Its rows have the columns of `samples`.
    pub fn new(
        engine: Engine,
        tenants: Vec<ScopedTenant>,
        columns: TableColumns,
        cancel: CancelFlag,
    ) -> Self {
        Self { engine, tenants, columns, cancel }
    }
}

impl fmt::Debug for PromqlFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("promql()")
    }
}

impl TableFunctionImpl for PromqlFunction {
    fn call_with_args(&self, args: TableFunctionArgs<'_, '_>) -> Result<Arc<dyn TableProvider>> {
        let Some(arguments) = Arguments::of("promql", args.exprs())? else { return Ok(self.table(None)) };
        let (kind, start, end, step) = arguments.times()?;
        let query = arguments.query;
        let query =
            PromQuery { query, kind, start, end, step, timeout: None, lookback: None, partial: false };
        Ok(self.table(Some(query)))
    }
}

impl PromqlFunction {
    /// Returns the table for a query. It is empty if `query` is `None`, because an argument is NULL or an unbound
    /// parameter.
    fn table(&self, query: Option<PromQuery>) -> Arc<dyn TableProvider> {
        Arc::new(PromqlTable {
            engine: self.engine.clone(),
            tenants: self.tenants.clone(),
            columns: self.columns.clone(),
            query,
            cancel: self.cancel.clone(),
        })
    }
}

/// The constant arguments of a table function that runs a query.
pub struct Arguments {
    function: &'static str,
    /// The first argument.
    pub query: String,
    values: Vec<ScalarValue>,
}

impl Arguments {
    /// Returns `None` if an argument is NULL or an unbound parameter.
    pub fn of(function: &'static str, exprs: &[Expr]) -> Result<Option<Self>> {
        let Some(Self { mut values, .. }) = Self::constants(function, exprs)? else { return Ok(None) };
        let Some(query) = values.first().and_then(text) else { return usage(function) };
        values.remove(0);
        Ok(Some(Self { function, query, values }))
    }

    /// Like [`Self::of`], for a function without a query.
    pub fn constants(function: &'static str, exprs: &[Expr]) -> Result<Option<Self>> {
        let is_open = |e: &Expr| e.exists(|e| Ok(matches!(e, Expr::Placeholder(_)))).unwrap_or(false);
        if exprs.iter().any(is_open) {
            return Ok(None);
        }
        let values = exprs.iter().map(|e| literal(function, e)).collect::<Result<Vec<_>>>()?;
        Ok((!values.iter().any(ScalarValue::is_null)).then(|| Self {
            function,
            query: String::new(),
            values,
        }))
    }

    /// In milliseconds.
    pub fn time_at(&self, index: usize) -> Result<i64> {
        self.time(self.values.get(index).unwrap_or(&ScalarValue::Null))
    }

    /// In milliseconds.
    pub fn span_at(&self, index: usize) -> Result<i64> {
        self.span(self.values.get(index).unwrap_or(&ScalarValue::Null))
    }

    /// `None` if the argument is absent or empty.
    pub fn text_at(&self, index: usize) -> Option<String> {
        self.values.get(index).map(ToString::to_string).filter(|text| !text.is_empty())
    }

    /// The number of arguments after the query.
    pub fn count(&self) -> usize {
        self.values.len()
    }

    /// Returns the query kind and its start, end and step in milliseconds.
    pub fn times(&self) -> Result<(QueryKind, i64, i64, i64)> {
        let (start, end, step) = match self.values.as_slice() {
            [at] => {
                let at = self.time(at)?;
                return Ok((QueryKind::Instant, at, at, 0));
            }
            [start, end, step] => (self.time(start)?, self.time(end)?, self.span(step)?),
            _ => return usage(self.function),
        };
        if step <= 0 || end < start {
            let function = self.function;
            return plan_err!("{function}(): the step must be positive and the end not before the start");
        }
        Ok((QueryKind::Range, start, end, step))
    }

    /// Returns the start and end in milliseconds. A trailing step is ignored.
    pub fn range(&self) -> Result<(i64, i64)> {
        match self.values.as_slice() {
            [start, end] | [start, end, _] => Ok((self.time(start)?, self.time(end)?)),
            _ => usage(self.function),
        }
    }

    fn time(&self, value: &ScalarValue) -> Result<i64> {
        let function = self.function;
        if let Some(s) = text(value) {
            let time =
                parse_time(&s).or_else(|e| times::parse(&s).map(|time| time.timestamp_millis()).ok_or(e));
            return time.or_else(|e| plan_err!("{function}(): {e}"));
        }
        if let Some(seconds) = number(value) {
            return Ok((seconds * 1000.0) as i64);
        }
        match value.cast_to(&time_type())? {
            ScalarValue::TimestampMillisecond(Some(ms), _) => Ok(ms),
            other => plan_err!("{function}(): {other} is not a time"),
        }
    }

    fn span(&self, value: &ScalarValue) -> Result<i64> {
        let function = self.function;
        if let Some(s) = text(value) {
            return parse_span(&s).or_else(|e| {
                match parse_interval_month_day_nano(&times::interval_with_units(&s)) {
                    Ok(interval) => self.span(&ScalarValue::IntervalMonthDayNano(Some(interval))),
                    Err(_) => plan_err!("{function}(): {e}"),
                }
            });
        }
        if let Some(seconds) = number(value) {
            return Ok((seconds * 1000.0) as i64);
        }
        match value {
            ScalarValue::IntervalMonthDayNano(Some(i)) if i.months == 0 => {
                Ok(i64::from(i.days) * 86_400_000 + i.nanoseconds / 1_000_000)
            }
            ScalarValue::IntervalDayTime(Some(i)) => {
                Ok(i64::from(i.days) * 86_400_000 + i64::from(i.milliseconds))
            }
            other => plan_err!("{function}(): {other} is not a duration"),
        }
    }
}

fn usage<T>(function: &str) -> Result<T> {
    plan_err!(
        "{function}('expression', start, end, step): start and end are timestamps, date and time strings or Unix seconds; step is a duration string, an interval or seconds"
    )
}

/// Folds an argument to a constant, evaluating arithmetic, casts and `now()`.
fn literal(function: &str, expr: &Expr) -> Result<ScalarValue> {
    let context = SimplifyContext::builder()
        .with_query_execution_start_time(Some(sextant_model::clock::now().into()))
        .build();
    match ExprSimplifier::new(context).simplify(expr.clone())? {
        Expr::Literal(value, _) => Ok(value),
        other => plan_err!("{function}(): {other} is not a constant"),
    }
}

fn text(value: &ScalarValue) -> Option<String> {
    match value {
        ScalarValue::Utf8(Some(s)) | ScalarValue::LargeUtf8(Some(s)) | ScalarValue::Utf8View(Some(s)) => {
            Some(s.clone())
        }
        _ => None,
    }
}

fn number(value: &ScalarValue) -> Option<f64> {
    match value.cast_to(&arrow_schema::DataType::Float64).ok()? {
        ScalarValue::Float64(v) if value.data_type().is_numeric() => v,
        _ => None,
    }
}

/// The function with its arguments.
pub(super) struct PromqlTable {
    engine: Engine,
    tenants: Vec<ScopedTenant>,
    columns: TableColumns,
    query: Option<PromQuery>,
    cancel: CancelFlag,
}

impl PromqlTable {
    /// The time ranges that the selectors read. `None` if there is no valid query.
    pub(super) fn ranges(&self) -> Option<Vec<(i64, i64)>> {
        let (query, config) = (self.query.as_ref()?, self.engine.config());
        let params = EvalParams {
            kind: query.kind,
            start_ms: query.start,
            end_ms: query.end,
            step_ms: query.step,
            lookback_ms: config.lookback.as_millis() as i64,
            max_steps: config.max_steps + 1,
            ..EvalParams::instant(query.start)
        };
        let memory = self.engine.query_memory(&self.tenants).charge();
        let plan =
            || sextant_promql_eval::plan(&sextant_promql::parse_expr(&query.query).ok()?, &params).ok();
        let plan = parsing(&memory, query.query.len(), plan).ok()??;
        let (mut ranges, mut open) = (Vec::new(), vec![&plan.root]);
        while let Some(node) = open.pop() {
            ranges.extend(node.as_select().map(|select| (select.start_ms, select.end_ms)));
            open.extend(&node.children);
        }
        Some(ranges)
    }
}

impl fmt::Debug for PromqlTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "promql({:?})", self.query.as_ref().map(|q| &q.query))
    }
}

impl TableProvider for PromqlTable {
    fn schema(&self) -> SchemaRef {
        self.columns.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    crate::operator::forward_scan!(PromqlTable);
}

impl PromqlTable {
    async fn plan_scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let set = match &self.query {
            Some(query) => {
                let cancel = self.cancel.clone();
                series_set(&promql_inner(&self.engine, &self.tenants, query, cancel, false).await?.result)
            }
            None => SeriesSet::new(),
        };
        series_rows(set, &self.columns, projection, session)
    }
}

/// The samples of a query's result as rows, charged to the statement.
pub(super) fn series_rows(
    set: SeriesSet,
    columns: &TableColumns,
    projection: Option<&Vec<usize>>,
    session: &dyn Session,
) -> Result<Arc<dyn ExecutionPlan>> {
    let all: Vec<usize> = (0..columns.columns.len()).collect();
    let projected = projection.unwrap_or(&all);
    let schema = Arc::new(columns.schema.project(projected)?);
    let columns = projected.iter().map(|&i| columns.columns[i].clone()).collect();
    let rows = SeriesRows { set: Arc::new(set), columns, schema: schema.clone() };
    let first: Vec<_> = rows.batches(BATCH_ROWS).take(2).collect::<Result<_, _>>()?;
    if let Some(budget) = session.config().get_extension::<Budget>() {
        let labels: usize = rows.set.labels.iter().map(|labels| labels.as_bytes().len()).sum();
        let batch = first.first().map_or(0, |batch| batch.get_array_memory_size());
        budget.tables.grow(set_bytes(&rows.set) + labels + batch).map_err(QueryError::from)?;
    }
    // A table in memory has statistics for joins, and can be sent to other queriers.
    if first.len() < 2 {
        return Ok(MemorySourceConfig::try_new_exec(&[first], schema, None)?);
    }
    Ok(Arc::new(StreamingTableExec::try_new(schema, vec![Arc::new(rows)], None, [], false, None)?))
}

#[derive(Debug)]
struct SeriesRows {
    set: Arc<SeriesSet>,
    columns: Vec<Column>,
    schema: SchemaRef,
}

impl SeriesRows {
    fn batches(&self, rows: usize) -> SampleBatches {
        SampleBatches::new(self.set.clone(), &self.columns, &self.schema, rows, BATCH_BYTES)
    }
}

impl PartitionStream for SeriesRows {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let batches = self.batches(context.session_config().batch_size()).map(|batch| Ok(batch?));
        Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), futures::stream::iter(batches)))
    }
}

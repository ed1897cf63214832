//! `logql('query', start, end, step)` as a table: one row per series and step for a metric query, or one row per line
//! for a log query.

use std::{collections::BTreeSet, fmt, sync::Arc};

use arrow_schema::SchemaRef;
use datafusion::{
    catalog::{Session, TableFunctionArgs, TableFunctionImpl, TableProvider},
    common::{Result, plan_err},
    execution::TaskContext,
    logical_expr::{Expr, TableType},
    physical_plan::ExecutionPlan,
};
use futures::{StreamExt, stream};
use sextant_logql::{Expr as LogqlExpr, LogExpr, SampleExpr, parse_expr};
use sextant_logql_engine::{Direction, FoundLine, LinesOptions};
use sextant_logql_eval::EvalOptions;
use sextant_model::{ScopedTenant, SeriesSet};
use sextant_promql_eval::{CancelFlag, MemoryCharge, QueryKind};

use super::{
    function::{Arguments, series_rows},
    logs::{LogColumns, in_batches, to_batch},
    tables::{TableColumns, TableKind},
};
use crate::{
    engine::Engine,
    error::QueryError,
    logs::{LogScope, log_lines_inner, log_samples_inner},
    operator::{Batches, Inputs, StreamExec, StreamOperator},
    promql::series_set,
};

/// Maximum number of lines that the function returns. The `logs` table has no such limit.
const LINES_MAX: usize = 1_000_000;

const MILLI: i64 = 1_000_000;

/// The table function.
pub struct LogqlFunction {
    engine: Engine,
    tenants: Vec<ScopedTenant>,
    labels: BTreeSet<String>,
    cancel: CancelFlag,
}

impl LogqlFunction {
    /// The function for some tenants, whose streams have these labels.
    pub fn new(
        engine: Engine,
        tenants: Vec<ScopedTenant>,
        labels: BTreeSet<String>,
        cancel: CancelFlag,
    ) -> Self {
        Self { engine, tenants, labels, cancel }
    }

    fn table(&self, query: Query, labels: BTreeSet<String>, memory: MemoryCharge) -> Arc<dyn TableProvider> {
        let labels: Vec<String> = labels.into_iter().collect();
        Arc::new(LogqlTable {
            engine: self.engine.clone(),
            tenants: self.tenants.clone(),
            samples: TableColumns::new(TableKind::Samples, &labels),
            lines: LogColumns::new(&self.labels),
            query,
            _memory: memory,
            cancel: self.cancel.clone(),
        })
    }
}

impl fmt::Debug for LogqlFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("logql()")
    }
}

impl TableFunctionImpl for LogqlFunction {
    fn call_with_args(&self, args: TableFunctionArgs<'_, '_>) -> Result<Arc<dyn TableProvider>> {
        let memory = crate::memory::of_session(args.session().config()).charge();
        let Some(arguments) = Arguments::of("logql", args.exprs())? else {
            return Ok(self.table(Query::None, self.labels.clone(), memory));
        };
        let mut labels = self.labels.clone();
        let query =
            match crate::memory::parsing(&memory, arguments.query.len(), || parse_expr(&arguments.query))? {
                Err(e) => return plan_err!("logql(): {e}"),
                Ok(LogqlExpr::Sample(expr)) => {
                    let (kind, start, end, step) = arguments.times()?;
                    made_labels(&expr, &mut labels);
                    let options = match kind {
                        QueryKind::Instant => EvalOptions::instant(end.saturating_mul(MILLI)),
                        QueryKind::Range => EvalOptions::range(
                            start.saturating_mul(MILLI),
                            end.saturating_mul(MILLI),
                            step.saturating_mul(MILLI),
                        ),
                    };
                    Query::Samples(expr, options)
                }
                Ok(LogqlExpr::Log(expr)) => {
                    let (start, end) = arguments.range()?;
                    let options = LinesOptions {
                        start_ns: start.saturating_mul(MILLI),
                        end_ns: end.saturating_mul(MILLI),
                        limit: LINES_MAX + 1,
                        direction: Direction::Forward,
                        interval_ns: 0,
                        categorize: false,
                    };
                    Query::Lines(expr, options)
                }
            };
        Ok(self.table(query, labels, memory))
    }
}

/// Collects the labels that a query creates or groups by. They become columns.
fn made_labels(expr: &SampleExpr, out: &mut BTreeSet<String>) {
    let mut grouping = |by: &Option<sextant_logql::Grouping>| {
        out.extend(by.iter().filter(|g| !g.without).flat_map(|g| g.labels.clone()));
    };
    match expr {
        SampleExpr::Range(range) => grouping(&range.grouping),
        SampleExpr::Vector(vector) => {
            grouping(&vector.grouping);
            made_labels(&vector.expr, out);
        }
        SampleExpr::Binary(binary) => {
            made_labels(&binary.lhs, out);
            made_labels(&binary.rhs, out);
        }
        SampleExpr::LabelReplace(replace) => {
            out.insert(replace.dst.clone());
            made_labels(&replace.expr, out);
        }
        SampleExpr::Literal(_) | SampleExpr::VectorOf(_) => {}
    }
}

/// The parsed query and its options.
enum Query {
    /// An argument is NULL or an unbound parameter, so there are no rows.
    None,
    Samples(SampleExpr, EvalOptions),
    Lines(LogExpr, LinesOptions),
}

/// The function with its arguments.
pub(super) struct LogqlTable {
    engine: Engine,
    tenants: Vec<ScopedTenant>,
    samples: TableColumns,
    lines: LogColumns,
    query: Query,
    /// For the parsed query.
    _memory: MemoryCharge,
    cancel: CancelFlag,
}

impl LogqlTable {
    /// The time ranges that the query reads.
    pub(super) fn ranges(&self) -> Vec<(i64, i64)> {
        match &self.query {
            Query::None => Vec::new(),
            Query::Lines(_, options) => vec![(options.start_ns, options.end_ns.saturating_sub(1))],
            Query::Samples(expr, options) => {
                let options =
                    EvalOptions { max_steps: self.engine.config().max_steps + 1, ..options.clone() };
                let Ok(plan) = sextant_logql_eval::plan(expr, &options) else { return Vec::new() };
                plan.leaves().iter().map(|leaf| (leaf.from_ns.saturating_add(1), leaf.to_ns)).collect()
            }
        }
    }
}

impl fmt::Debug for LogqlTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("logql()")
    }
}

impl TableProvider for LogqlTable {
    fn schema(&self) -> SchemaRef {
        match self.query {
            Query::Lines(..) => self.lines.schema.clone(),
            Query::None | Query::Samples(..) => self.samples.schema.clone(),
        }
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    crate::operator::forward_scan!(LogqlTable);
}

impl LogqlTable {
    async fn plan_scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let scope = LogScope::new(&self.tenants, &crate::memory::of_session(session.config()));
        match &self.query {
            Query::None => series_rows(SeriesSet::new(), &self.samples, projection, session),
            Query::Samples(expr, options) => {
                let (expr, cancel) = (expr.clone(), self.cancel.clone());
                let answer = log_samples_inner(&self.engine, &scope, expr, options.clone(), cancel);
                let value = answer.await?.value;
                // Samples take twice as much as the cells of a result.
                scope.results.grow(2 * scope.results.bytes()).map_err(QueryError::from)?;
                let set = series_set(&value);
                drop((value, scope));
                series_rows(set, &self.samples, projection, session)
            }
            Query::Lines(expr, options) => {
                let options =
                    LinesOptions { limit: options.limit.min(limit.unwrap_or(usize::MAX)), ..*options };
                let found = log_lines_inner(&self.engine, &scope, expr.clone(), options).await?.value;
                if found.count > LINES_MAX {
                    let text =
                        format!("logql() returns at most {LINES_MAX} lines; query the logs table for more");
                    return Err(QueryError::Limit(text).into());
                }
                let columns = self.lines.project(projection)?;
                let lines = found.streams.into_iter().flat_map(|(_, lines)| lines).collect();
                Ok(StreamExec::plan(Arc::new(Found { lines, columns, _scope: scope }), Vec::new()))
            }
        }
    }
}

/// The result of a log query, converted to rows one batch at a time.
struct Found {
    lines: Vec<FoundLine>,
    columns: LogColumns,
    _scope: LogScope,
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lines={}", self.lines.len())
    }
}

impl StreamOperator for Found {
    fn name(&self) -> &'static str {
        "LogqlLinesExec"
    }

    fn schema(&self) -> SchemaRef {
        self.columns.schema.clone()
    }

    fn run(self: Arc<Self>, _: usize, _: Inputs, _: Arc<TaskContext>) -> Batches {
        let columns = self.columns.clone();
        let rows = in_batches(0..self.lines.len(), move |rows, line| rows.push_found(&self.lines[line]));
        stream::iter(rows.map(move |rows| to_batch(&rows, &columns))).boxed()
    }
}

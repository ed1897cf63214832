//! Moves counts and `ORDER BY time LIMIT` into the scans of `logs`, once a plan is optimized.
//!
//! A scan of counts returns one row for many lines that agree in all that the plan reads of them. So the plan's
//! conditions and keys stay as they are, and only `count` becomes a sum.

use std::sync::Arc;

use arrow_schema::{DataType, TimeUnit};
use datafusion::{
    common::{
        Result, ScalarValue,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    datasource::{provider_as_source, source_as_provider},
    functions_aggregate::sum::sum_udaf,
    logical_expr::{
        Aggregate, BinaryExpr, Expr, Filter, LogicalPlan, LogicalPlanBuilder, Operator, Sort, TableScan,
        cast, expr::ScalarFunction, lit, when,
    },
};
use sextant_logql_engine::Direction;
use sextant_logql_eval::Buckets;

use super::{Column, LogColumns, LogsTable, Output, conditions};
use crate::sql::{
    regroup::{call, column, name, named_as},
    texts::text,
};

/// Expressions are copied into each other, so larger ones are left alone.
const NODES_MAX: usize = 256;
/// The first rows are found whole, and cannot be spilled. Each needs this much of the query's memory.
const FIRST_ROW_BYTES: usize = 64 << 10;
/// Every line of a row group may have other metadata, and their counts must fit into the query's memory.
const METADATA_KEYS_BYTES: usize = 64 << 20;

const SECOND_NS: i64 = 1_000_000_000;
const DAY_NS: i64 = 86_400 * SECOND_NS;
/// Since 1973, the offset of every zone is a whole number of minutes.
const WHOLE_MINUTES_NS: i64 = 1096 * DAY_NS;

/// `memory_bytes` is the query's limit.
pub(in crate::sql) fn push_into_scans(plan: &LogicalPlan, memory_bytes: usize) -> Result<LogicalPlan> {
    let push = |node: LogicalPlan| {
        let pushed = match &node {
            LogicalPlan::Aggregate(aggregate) => counts(aggregate, memory_bytes).transpose()?,
            LogicalPlan::Sort(sort) => first_rows(sort, memory_bytes).transpose()?,
            _ => None,
        };
        Ok(pushed.map_or(Transformed::no(node), Transformed::yes))
    };
    Ok(plan.clone().transform_up_with_subqueries(push)?.data)
}

/// A scan of rows below some projections and filters.
struct Input<'a> {
    scan: &'a TableScan,
    table: LogsTable,
    /// The consumer's expressions, then the conditions of the filters from top to bottom. They read the scan's columns.
    exprs: Vec<Expr>,
}

impl<'a> Input<'a> {
    fn of(mut plan: &'a LogicalPlan, mut exprs: Vec<Expr>) -> Option<Self> {
        loop {
            if !exprs.iter().all(is_movable) {
                return None;
            }
            let (sources, input) = match plan {
                LogicalPlan::TableScan(scan) if scan.fetch.is_none() => {
                    let provider = source_as_provider(&scan.source).ok()?;
                    let table =
                        provider.downcast_ref::<LogsTable>().filter(|table| table.output == Output::ROWS)?;
                    let exprs = exprs.into_iter().map(|expr| expr.unalias_nested().data).collect();
                    return Some(Self { scan, table: table.clone(), exprs });
                }
                LogicalPlan::Filter(filter) => {
                    exprs.push(filter.predicate.clone());
                    plan = &filter.input;
                    continue;
                }
                LogicalPlan::Projection(projection) => (projection.expr.clone(), &projection.input),
                LogicalPlan::SubqueryAlias(alias) => {
                    (alias.input.schema().columns().into_iter().map(Expr::Column).collect(), &alias.input)
                }
                _ => return None,
            };
            if !sources.iter().all(is_movable) {
                return None;
            }
            let inline = |expr: Expr| match &expr {
                Expr::Column(own) => {
                    Ok(Transformed::yes(sources[plan.schema().index_of_column(own)?].clone().unalias()))
                }
                _ => Ok(Transformed::no(expr)),
            };
            exprs = exprs
                .into_iter()
                .map(|expr| Some(expr.transform_up(inline).ok()?.data))
                .collect::<Option<_>>()?;
            plan = input;
        }
    }
}

fn is_movable(expr: &Expr) -> bool {
    let mut nodes = 0;
    let is_large = expr.exists(|_| {
        nodes += 1;
        Ok(nodes > NODES_MAX)
    });
    matches!(is_large, Ok(false))
        && !expr.is_volatile()
        && !expr.contains_scalar_subquery()
        && !expr.contains_outer()
}

fn first_rows(sort: &Sort, memory_bytes: usize) -> Option<Result<LogicalPlan>> {
    let ([key], Some(limit)) = (&sort.expr[..], sort.fetch) else { return None };
    let Input { scan, mut table, exprs } = Input::of(&sort.input, vec![key.expr.clone()])?;
    let is_by_time = matches!(&exprs[..], [time] if table.columns.read_by(time) == Some(Column::Time));
    // A search reads and holds whole lines, which a sort of other columns does not.
    let has_lines = scan.projected_schema.has_column_with_unqualified_name("line");
    if !is_by_time || !has_lines || limit > memory_bytes / FIRST_ROW_BYTES {
        return None;
    }
    table.output = Output::First(limit, if key.asc { Direction::Forward } else { Direction::Backward });
    let scan = TableScan { source: provider_as_source(Arc::new(table)), ..scan.clone() };
    let replace = |node| match node {
        LogicalPlan::TableScan(_) => Ok(Transformed::yes(LogicalPlan::TableScan(scan.clone()))),
        other => Ok(Transformed::no(other)),
    };
    Some(LogicalPlan::Sort(sort.clone()).transform_up(replace).map(|plan| plan.data))
}

fn counts(aggregate: &Aggregate, memory_bytes: usize) -> Option<Result<LogicalPlan>> {
    if aggregate.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_))) {
        return None;
    }
    let exprs = aggregate.group_expr.iter().chain(&aggregate.aggr_expr).cloned().collect();
    let Input { scan, table, exprs } = Input::of(&aggregate.input, exprs)?;
    let range = conditions::range(&table.columns, &scan.filters);
    let mut keys = Keys { columns: table.columns.clone(), projection: Vec::new(), range, buckets: None };
    let mut groups = exprs.into_iter().map(|expr| keys.read(expr)).collect::<Option<Vec<_>>>()?;
    let filters = groups.split_off(aggregate.group_expr.len() + aggregate.aggr_expr.len());
    let lines = keys.column(Column::Count);
    let calls = groups.split_off(aggregate.group_expr.len());
    let calls = calls.iter().map(|expr| of_counts(expr, &lines)).collect::<Option<Vec<_>>>()?;
    if keys.columns.has_entries() && memory_bytes < METADATA_KEYS_BYTES {
        return None;
    }
    let table = LogsTable { columns: keys.columns, output: Output::Counts(keys.buckets), ..table };
    let source = provider_as_source(Arc::new(table));
    let scan = LogicalPlanBuilder::scan_with_filters(
        scan.table_name.clone(),
        source,
        Some(keys.projection),
        scan.filters.clone(),
    );
    Some(scan.and_then(|scan| summed(aggregate, scan.build()?, filters, groups, calls)))
}

/// An aggregate function over counts that equals `expr` over their lines.
fn of_counts(expr: &Expr, lines: &Expr) -> Option<Expr> {
    let mut call = call(expr)?.clone();
    match (call.func.name(), call.params.distinct, &call.params.args[..]) {
        ("count", true, _) | ("min" | "max", ..) => {}
        ("count", false, [value]) => {
            call.params.args = vec![match value.as_literal() {
                Some(constant) if !constant.is_null() => lines.clone(),
                _ => when(value.clone().is_not_null(), lines.clone()).end().ok()?,
            }];
            call.func = sum_udaf();
        }
        _ => return None,
    }
    Some(Expr::AggregateFunction(call))
}

/// The plan that replaces `aggregate`.
fn summed(
    aggregate: &Aggregate,
    mut plan: LogicalPlan,
    filters: Vec<Expr>,
    groups: Vec<Expr>,
    calls: Vec<Expr>,
) -> Result<LogicalPlan> {
    for condition in filters.into_iter().rev() {
        plan = LogicalPlan::Filter(Filter::try_new(condition, Arc::new(plan))?);
    }
    let (width, mut inputs, mut outputs) = (groups.len(), Vec::new(), Vec::new());
    for (index, expr) in groups.into_iter().chain(calls).enumerate() {
        let mut output = column(&name(index));
        // The sum of no rows is NULL.
        if call(&expr).is_some_and(|call| call.func.name() == "sum") {
            output = when(output.clone().is_not_null(), output).otherwise(lit(0i64))?;
        }
        inputs.push(expr.alias(name(index)));
        outputs.push(output);
    }
    let calls = inputs.split_off(width);
    let sums = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(plan), inputs, calls)?);
    named_as(sums.into(), outputs, aggregate)
}

/// What a scan counts by.
struct Keys {
    /// The table's columns, and those that only counts have.
    columns: LogColumns,
    projection: Vec<usize>,
    range: (i64, i64),
    buckets: Option<Buckets>,
}

impl Keys {
    fn column(&mut self, key: Column) -> Expr {
        let index = self.columns.add(key);
        if !self.projection.contains(&index) {
            self.projection.push(index);
        }
        column(self.columns.schema.field(index).name())
    }

    /// Makes an expression read the keys instead of the rows. Returns `None` if it needs more of a row.
    fn read(&mut self, expr: Expr) -> Option<Expr> {
        let mut needs_rows = false;
        let replace = |expr: Expr| {
            let key = match (self.columns.read_by(&expr), expr) {
                (Some(label @ Column::Label(_)), Expr::Column(_)) => self.column(label),
                (Some(label @ Column::Label(_)), _) => cast(self.column(label), DataType::Utf8),
                (Some(entry @ Column::Entry(_)), _) => self.column(entry),
                (_, Expr::ScalarFunction(call)) if let Some(buckets) = self.buckets_of(&call) => {
                    needs_rows |= *self.buckets.get_or_insert(buckets) != buckets;
                    self.column(Column::Time);
                    Expr::ScalarFunction(call)
                }
                (_, other) => {
                    needs_rows |= matches!(other, Expr::Column(_));
                    return Ok(Transformed::no(other));
                }
            };
            Ok(Transformed::new(key, true, TreeNodeRecursion::Jump))
        };
        let expr = expr.transform_down(replace).ok()?.data;
        (!needs_rows).then_some(expr)
    }

    /// The buckets of time in each of which a call has one value.
    fn buckets_of(&self, call: &ScalarFunction) -> Option<Buckets> {
        let buckets = match (call.name(), &call.args[..]) {
            ("floor", [quotient]) => self.buckets_of_epoch(quotient),
            _ => self.buckets_of_time(call),
        };
        buckets.filter(|buckets| buckets.fit(self.range))
    }

    /// For `floor(extract(epoch FROM time) / 60)`, as Grafana's `$__timeGroup` writes it. Earlier times than 1970 are rounded up.
    fn buckets_of_epoch(&self, quotient: &Expr) -> Option<Buckets> {
        let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Divide, right }) = quotient else {
            return None;
        };
        let (Expr::ScalarFunction(epoch), &ScalarValue::Float64(Some(seconds))) =
            (&**left, right.as_literal()?)
        else {
            return None;
        };
        let ("date_part", [field, Expr::Cast(time)]) = (epoch.name(), &epoch.args[..]) else { return None };
        let is_epoch = text(field)?.eq_ignore_ascii_case("epoch")
            && matches!(time.field.data_type(), DataType::Timestamp(TimeUnit::Microsecond, Some(_)))
            && self.columns.read_by(&time.expr)? == Column::Time;
        let stride_ns = (seconds as i64).checked_mul(SECOND_NS)?;
        (is_epoch && seconds.fract() == 0.0 && self.range.0 >= 0)
            .then_some(Buckets { stride_ns, origin_ns: 0 })
    }

    fn buckets_of_time(&self, call: &ScalarFunction) -> Option<Buckets> {
        let [size, time, rest @ ..] = &call.args[..] else { return None };
        let rest = rest.iter().map(Expr::as_literal).collect::<Option<Vec<_>>>()?;
        if self.columns.read_by(time)? != Column::Time {
            return None;
        }
        let (stride_ns, origin_ns) = match (call.name(), &rest[..]) {
            ("date_bin", []) => (nanoseconds(size)?, 0),
            ("date_bin", [ScalarValue::TimestampNanosecond(Some(origin), _)]) => {
                (nanoseconds(size)?, *origin)
            }
            ("date_trunc", []) => (unit_ns(size)?, 0),
            ("session_date_trunc" | "date_trunc_in_zone", [_]) if self.range.0 >= WHOLE_MINUTES_NS => {
                (unit_ns(size)?.min(60 * SECOND_NS), 0)
            }
            _ => return None,
        };
        Some(Buckets { stride_ns, origin_ns })
    }
}

fn nanoseconds(interval: &Expr) -> Option<i64> {
    let ScalarValue::IntervalMonthDayNano(Some(interval)) = interval.as_literal()? else { return None };
    let length = i64::from(interval.days).checked_mul(DAY_NS)?.checked_add(interval.nanoseconds)?;
    (interval.months == 0).then_some(length)
}

/// The length of a unit of `date_trunc`, or of a day if it consists of days.
fn unit_ns(unit: &Expr) -> Option<i64> {
    match text(unit)?.to_lowercase().as_str() {
        "second" => Some(SECOND_NS),
        "minute" => Some(60 * SECOND_NS),
        "hour" => Some(3600 * SECOND_NS),
        "day" | "week" | "month" | "quarter" | "year" => Some(DAY_NS),
        _ => None,
    }
}

//! Rewrites the aggregations that DataFusion cannot spill, once a statement has run out of memory (see `joins`).

use std::sync::{Arc, atomic::Ordering::Relaxed};

use arrow_schema::DataType;
use datafusion::{
    common::{Column, Result, ScalarValue, tree_node::Transformed},
    functions_aggregate::expr_fn::{count, first_value},
    logical_expr::{
        Aggregate, Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, cast, expr::AggregateFunction,
        lit, when,
    },
    optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule},
};

use crate::session::Budget;

#[derive(Debug)]
pub(super) struct Regroup {
    pub budget: Arc<Budget>,
    pub is_restart: bool,
}

pub(super) fn call(expr: &Expr) -> Option<&AggregateFunction> {
    match expr {
        Expr::Alias(alias) => call(&alias.expr),
        Expr::AggregateFunction(call) => Some(call),
        _ => None,
    }
}

fn is_distinct_count(call: &AggregateFunction) -> bool {
    call.func.name() == "count" && call.params.distinct && call.params.args.len() == 1
}

pub(super) fn column(name: &str) -> Expr {
    Expr::Column(Column::new_unqualified(name))
}

pub(super) fn name(index: usize) -> String {
    format!("$column{index}")
}

/// Selects expressions as the columns of `aggregate`.
pub(super) fn named_as(
    plan: LogicalPlanBuilder,
    outputs: Vec<Expr>,
    aggregate: &Aggregate,
) -> Result<LogicalPlan> {
    let names = outputs.into_iter().zip(aggregate.schema.columns());
    plan.project(names.map(|(output, name)| output.alias_qualified(name.relation, name.name)))?.build()
}

/// The type of the values of a key that is a dictionary.
fn plain_type(aggregate: &Aggregate, index: usize) -> Option<&DataType> {
    match aggregate.schema.field(index).data_type() {
        DataType::Dictionary(_, values) if index < aggregate.group_expr.len() => Some(values),
        _ => None,
    }
}

/// With a dictionary among its keys, a table of groups keeps its memory when it spills.
fn with_plain_keys(aggregate: &Aggregate) -> Result<LogicalPlan> {
    let (mut inputs, mut outputs) = (Vec::new(), Vec::new());
    for (index, expr) in aggregate.group_expr.iter().chain(&aggregate.aggr_expr).enumerate() {
        let (mut input, mut output) = (expr.clone().unalias(), column(&name(index)));
        if let Some(plain) = plain_type(aggregate, index) {
            input = cast(input, plain.clone());
            output = cast(output, aggregate.schema.field(index).data_type().clone());
        }
        inputs.push(input.alias(name(index)));
        outputs.push(output);
    }
    let functions = inputs.split_off(aggregate.group_expr.len());
    named_as(
        LogicalPlanBuilder::from(aggregate.input.clone()).aggregate(inputs, functions)?,
        outputs,
        aggregate,
    )
}

/// `count(DISTINCT …)` keeps a group's values in one set. Instead, each row is copied once for every such count and once for the
/// other functions. The copies are grouped by the counted value too, and a second aggregation counts those groups.
fn in_two_steps(aggregate: &Aggregate, calls: Vec<&AggregateFunction>) -> Result<LogicalPlan> {
    const COPY: &str = "$copy";
    let is_copy = |copy: usize| column(COPY).eq(lit(copy as u64));
    let width = aggregate.group_expr.len();
    let mut keys =
        Vec::from_iter((0..width).map(|i| aggregate.group_expr[i].clone().unalias().alias(name(i))));
    let mut outputs = Vec::from_iter((0..width).map(|i| column(&name(i))));
    let (groups, mut copies, mut others, mut totals) = (outputs.clone(), 1, Vec::new(), Vec::new());
    for (index, call) in (width..).zip(calls) {
        let (own, total) = (name(index), format!("$total{index}"));
        let copy = is_copy(if is_distinct_count(call) { copies } else { 0 });
        let filter = call.params.filter.iter().fold(copy, |copy, filter| copy.and(*filter.clone()));
        let mut output = column(&total);
        if is_distinct_count(call) {
            copies += 1;
            keys.push(when(filter, call.params.args[0].clone()).end()?.alias(&own));
            totals.push(count(column(&own)).alias(total));
        } else {
            let mut other = call.clone();
            other.params.filter = Some(Box::new(filter));
            others.push(Expr::AggregateFunction(other).alias(&own));
            totals.push(first_value(column(&own), Vec::new()).filter(is_copy(0)).build()?.alias(total));
            // Without keys, even no rows are a group.
            if ["count", "approx_distinct", "regr_count"].contains(&call.func.name()) {
                let zero = ScalarValue::new_zero(aggregate.schema.field(index).data_type())?;
                output = when(output.clone().is_not_null(), output).otherwise(lit(zero))?;
            }
        }
        outputs.push(output);
    }
    keys.push(column(COPY));
    let numbers = (usize::from(others.is_empty())..copies).map(|copy| vec![lit(copy as u64)]);
    let counted = LogicalPlanBuilder::values(numbers.collect())?
        .project([column("column1").alias(COPY)])?
        .cross_join(LogicalPlan::clone(&aggregate.input))?
        .aggregate(keys, others)?
        .aggregate(groups, totals)?;
    named_as(counted, outputs, aggregate)
}

impl OptimizerRule for Regroup {
    fn name(&self) -> &str {
        "regroup"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let LogicalPlan::Aggregate(aggregate) = &plan else { return Ok(Transformed::no(plan)) };
        let (keys, calls) =
            (&aggregate.group_expr, aggregate.aggr_expr.iter().map(call).collect::<Option<Vec<_>>>());
        // The copies of a row must be in the same groups.
        if keys.iter().any(|key| key.is_volatile() || matches!(key, Expr::GroupingSet(_))) {
            return Ok(Transformed::no(plan));
        }
        let counts = calls.filter(|calls| calls.iter().any(|call| is_distinct_count(call)));
        let has_labels = (0..keys.len()).any(|index| plain_type(aggregate, index).is_some());
        match counts {
            Some(calls) if self.is_restart => return in_two_steps(aggregate, calls).map(Transformed::yes),
            None if self.is_restart && has_labels => return with_plain_keys(aggregate).map(Transformed::yes),
            Some(_) => self.budget.has_distinct_sets.store(true, Relaxed),
            None if has_labels => {}
            None => return Ok(Transformed::no(plan)),
        }
        self.budget.hashed_rows.store(usize::MAX, Relaxed);
        Ok(Transformed::no(plan))
    }
}

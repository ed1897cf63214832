//! Orders JSON values as `jsonb` does. They are text in a plan, so a column is traced back to the call that made it.

use datafusion::{
    functions_aggregate::first_last::first_value_udaf,
    logical_expr::{
        Between, BinaryExpr, Expr, LogicalPlan, Operator as Op, SortExpr, expr::AggregateFunction,
    },
};

use super::{text_of, wrap};
use crate::functions::json::{ELEMENTS, sort_key};

pub(super) fn in_keys(keys: &mut [SortExpr], inputs: &[&LogicalPlan]) {
    for key in keys.iter_mut().filter(|key| is_json(&key.expr, inputs)) {
        wrap(&mut key.expr, &sort_key());
    }
}

pub(super) fn in_expression(expr: &mut Expr, inputs: &[&LogicalPlan]) {
    match expr {
        Expr::WindowFunction(call) => in_keys(&mut call.params.order_by, inputs),
        Expr::AggregateFunction(AggregateFunction { func, params }) if !params.distinct => {
            if let ("min" | "max", [value]) = (func.name(), &params.args[..])
                && is_json(value, inputs)
            {
                params.order_by = vec![value.clone().sort(func.name() == "min", false)];
                *func = first_value_udaf();
            }
            in_keys(&mut params.order_by, inputs);
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Op::Lt | Op::LtEq | Op::Gt | Op::GtEq, right }) => {
            compare(&mut [left, right], inputs)
        }
        Expr::Between(Between { expr, low, high, .. }) => compare(&mut [expr, low, high], inputs),
        _ => {}
    }
}

fn compare(operands: &mut [&mut Expr], inputs: &[&LogicalPlan]) {
    let variables = Vec::from_iter(operands.iter().filter(|operand| text_of(operand).is_none()));
    if !variables.is_empty() && variables.iter().all(|operand| is_json(operand, inputs)) {
        operands.iter_mut().for_each(|operand| wrap(operand, &sort_key()));
    }
}

fn is_json(expr: &Expr, inputs: &[&LogicalPlan]) -> bool {
    match expr {
        Expr::Alias(alias) => is_json(&alias.expr, inputs),
        Expr::ScalarFunction(call) => matches!(call.name(), "json_get" | "json_get_json" | ELEMENTS),
        Expr::AggregateFunction(call) if matches!(call.func.name(), "first_value" | "last_value") => {
            call.params.args.first().is_some_and(|value| is_json(value, inputs))
        }
        Expr::Column(column) => inputs.iter().any(|input| {
            input.schema().maybe_index_of_column(column).is_some_and(|index| has_json(input, index))
        }),
        _ => false,
    }
}

fn has_json(plan: &LogicalPlan, index: usize) -> bool {
    let inputs = plan.inputs();
    match plan {
        LogicalPlan::Projection(projection) => is_json(&projection.expr[index], &inputs),
        LogicalPlan::Aggregate(groups) if !matches!(groups.group_expr[..], [Expr::GroupingSet(_)]) => groups
            .group_expr
            .iter()
            .chain(&groups.aggr_expr)
            .nth(index)
            .is_some_and(|expr| is_json(expr, &inputs)),
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => {
            inputs.iter().all(|input| has_json(input, index))
        }
        LogicalPlan::Unnest(unnest) => {
            unnest.dependency_indices.get(index).is_some_and(|index| has_json(&unnest.input, *index))
        }
        _ => is_json(&Expr::from(plan.schema().qualified_field(index)), &inputs),
    }
}

//! Gives correlated scalar subqueries the only form that DataFusion turns into a join: an aggregate, correlated by plain columns.

use std::sync::Arc;

use datafusion::{
    common::{
        Column, Result,
        tree_node::{Transformed, TreeNode},
    },
    functions_aggregate::expr_fn::{count, first_value},
    logical_expr::{
        BinaryExpr, Expr, FetchType, LogicalPlan, LogicalPlanBuilder, Operator, SkipType, lit,
        utils::{conjunction, split_conjunction_owned},
    },
};

use super::exprs;
use crate::functions::scalars::only_row;

/// Rewrites the subqueries of one node. `keys` counts the new columns of the whole plan.
pub(crate) fn prepare(plan: LogicalPlan, keys: &mut usize) -> Result<LogicalPlan> {
    let mut rewrite = |mut expr| {
        if let Expr::ScalarSubquery(query) = &mut expr
            && !query.outer_ref_columns.is_empty()
            && query.subquery.schema().fields().len() == 1
        {
            query.subquery = Arc::new(
                aggregated(&query.subquery)?.transform_up(|node| with_key_columns(node, keys))?.data,
            );
        }
        Ok(Transformed::yes(expr))
    };
    Ok(plan.map_expressions(|root| root.transform_up(&mut rewrite))?.data)
}

fn aggregated(query: &LogicalPlan) -> Result<LogicalPlan> {
    let value = Expr::from(query.schema().qualified_field(0));
    let (rows, aggregates) = match query {
        LogicalPlan::Limit(limit)
            if matches!(
                (limit.get_skip_type()?, limit.get_fetch_type()?),
                (SkipType::Literal(0), FetchType::Literal(Some(1)))
            ) =>
        {
            // This projection only drops the sort keys.
            let rows = match &*limit.input {
                LogicalPlan::Projection(projection) if projection.expr[0] == value => &*projection.input,
                other => other,
            };
            match rows {
                LogicalPlan::Sort(sort) => (&*sort.input, vec![first_value(value, sort.expr.clone())]),
                _ if rows.max_rows().is_some_and(|rows| rows <= 1) => return Ok((*limit.input).clone()),
                _ => (rows, vec![first_value(value, Vec::new())]),
            }
        }
        _ if query.max_rows().is_some_and(|rows| rows <= 1) => return Ok(query.clone()),
        _ => (query, vec![first_value(value, Vec::new()), count(lit(1))]),
    };
    let total = LogicalPlanBuilder::from(rows.clone()).aggregate(Vec::<Expr>::new(), aggregates)?;
    let value = match &exprs(&total.schema().columns())[..] {
        [first] => first.clone(),
        both => only_row().call(both.to_vec()),
    };
    total.project([value.alias(query.schema().field(0).name())])?.build()
}

/// Computes the inner side of each `inner = outer` before the filter.
fn with_key_columns(plan: LogicalPlan, count: &mut usize) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Filter(filter) = &plan else { return Ok(Transformed::no(plan)) };
    let (mut conditions, mut keys) = (split_conjunction_owned(filter.predicate.clone()), Vec::new());
    for condition in &mut conditions {
        let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { continue };
        let (inner, outer) = if left.contains_outer() { (right, left) } else { (left, right) };
        if outer.contains_outer() && !outer.any_column_refs() && !inner.contains_outer() {
            *count += 1;
            let name = format!("__key_{count}");
            keys.push(
                std::mem::replace(&mut **inner, Expr::Column(Column::new_unqualified(&name))).alias(name),
            );
        }
    }
    let Some(condition) = conjunction(conditions).filter(|_| !keys.is_empty()) else {
        return Ok(Transformed::no(plan));
    };
    let columns = exprs(&plan.schema().columns());
    let rows = LogicalPlanBuilder::from(filter.input.clone()).project([columns.clone(), keys].concat())?;
    rows.filter(condition)?.project(columns)?.build().map(Transformed::yes)
}

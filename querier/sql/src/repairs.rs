//! Replaces the operators that DataFusion evaluates wrongly or not at all by ones that it gets right.
//!
//! The engine's test `repairs` also runs a statement for each in plain DataFusion, and fails once that is right.

mod accumulators;
pub(crate) mod correlation;
pub(crate) mod dependencies;
mod interval_keys;
mod membership;
mod overflow;
mod per_row;
mod pushdown;
pub(crate) mod rules;
pub(crate) mod simplifier;
mod sort_keys;
mod subqueries;
pub(crate) mod unions;

use std::sync::Arc;

use datafusion::{
    common::{Column, NullEquality, NullHandling, Result, UnnestOptions, tree_node::Transformed},
    functions_aggregate::expr_fn::first_value,
    functions_window::expr_fn::row_number,
    logical_expr::{
        Distinct, DistinctOn, Expr, ExprFunctionExt, Join, JoinType, LogicalPlan, LogicalPlanBuilder,
        expr_rewriter::strip_outer_reference, lit,
    },
};

use crate::planning::named_as;

/// Repairs a plan that was not yet analyzed. Its schema stays.
pub fn repair(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut names = Names::default();
    let step = |node| {
        let node = match node {
            LogicalPlan::Distinct(Distinct::On(distinct)) => distinct_on(distinct, &mut names)?,
            LogicalPlan::Join(join) if is_multiset_operation(&join) => count_duplicates(&join, &mut names)?,
            LogicalPlan::Join(join) if let Some(rows) = lateral_unnest(&join, &mut names)? => rows,
            LogicalPlan::Join(join) if let Some(rows) = subqueries::lateral(&join, &mut names)? => rows,
            other => subqueries::repair(other, &mut names)?,
        };
        Ok(Transformed::yes(dependencies::forget(node)?.data))
    };
    Ok(plan.transform_up_with_subqueries(step)?.data)
}

/// Makes names for new columns.
#[derive(Default)]
struct Names(usize);

impl Names {
    fn next(&mut self) -> Column {
        self.0 += 1;
        Column::new_unqualified(format!("__column_{}", self.0))
    }

    /// An expression under a new name, and the column of that name.
    fn one(&mut self, expr: Expr) -> (Expr, Column) {
        let column = self.next();
        (expr.unalias().alias(&column.name), column)
    }

    fn assign(&mut self, exprs: impl IntoIterator<Item = Expr>) -> (Vec<Expr>, Vec<Column>) {
        exprs.into_iter().map(|expr| self.one(expr)).unzip()
    }
}

fn exprs(columns: &[Column]) -> Vec<Expr> {
    columns.iter().cloned().map(Expr::Column).collect()
}

/// DataFusion's own form panics on repeated keys, and loses computed ones.
fn distinct_on(distinct: DistinctOn, names: &mut Names) -> Result<LogicalPlan> {
    let DistinctOn { on_expr, select_expr, sort_expr, input, schema } = distinct;
    // The order starts with the keys.
    let order = sort_expr.unwrap_or_default();
    let (of_groups, of_rows) = order.split_at(on_expr.len().min(order.len()));
    let (keys, key_columns) = names.assign(on_expr);
    let (ranks, rank_columns) = names.assign(of_rows.iter().map(|key| key.expr.clone()));
    let (values, value_columns) = names.assign(select_expr);
    let [of_groups, of_rows] =
        [(of_groups, &key_columns), (of_rows, &rank_columns)].map(|(keys, columns)| {
            Vec::from_iter(keys.iter().zip(exprs(columns)).map(|(key, column)| key.with_expr(column)))
        });
    let (firsts, columns) =
        names.assign(exprs(&value_columns).into_iter().map(|value| first_value(value, of_rows.clone())));
    let rows = LogicalPlanBuilder::from(input).project([keys, ranks, values].concat())?;
    // The select list may have subqueries.
    let rows = LogicalPlanBuilder::from(subqueries::repair(rows.build()?, names)?);
    let groups = rows.aggregate(exprs(&key_columns), firsts)?;
    named_as(if of_groups.is_empty() { groups } else { groups.sort(of_groups)? }, columns, &schema)
}

/// Only `INTERSECT` and `EXCEPT` are planned as joins in which NULLs are equal.
fn is_multiset_operation(join: &Join) -> bool {
    matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
        && join.null_equality == NullEquality::NullEqualsNull
        && !matches!(*join.left, LogicalPlan::Distinct(Distinct::All(_)))
}

/// Numbers equal rows, so that each matches at most one of the other side.
fn count_duplicates(join: &Join, names: &mut Names) -> Result<LogicalPlan> {
    let mut numbered = |side: &Arc<LogicalPlan>| -> Result<_> {
        let (values, columns) = names.assign(exprs(&side.schema().columns()));
        let (number, last) = names.assign([row_number().partition_by(exprs(&columns)).build()?]);
        Ok((
            LogicalPlanBuilder::from(side.clone()).project(values)?.window(number)?,
            [columns, last].concat(),
        ))
    };
    let ((left, columns), (right, others)) = (numbered(&join.left)?, numbered(&join.right)?);
    let joined = left.join_detailed(
        right.build()?,
        join.join_type,
        (columns.clone(), others),
        None,
        join.null_equality,
    )?;
    named_as(joined, columns, &join.schema)
}

/// Plans `FROM t, unnest(t.list)` as `unnest` in a select list.
fn lateral_unnest(join: &Join, names: &mut Names) -> Result<Option<LogicalPlan>> {
    let Some(lists) =
        unnested(&join.right).filter(|lists| lists.iter().any(Expr::contains_outer) && join.on.is_empty())
    else {
        return Ok(None);
    };
    let lists = Vec::from_iter(lists.iter().cloned().map(strip_outer_reference));
    let filter = join.filter.clone().filter(|filter| *filter != lit(true));
    let nulls = match (join.join_type, &filter) {
        _ if !lists
            .iter()
            .flat_map(Expr::column_refs)
            .all(|column| join.left.schema().has_column(column)) =>
        {
            return Ok(None);
        }
        (JoinType::Inner, _) => NullHandling::Drop,
        (JoinType::Left, None) => NullHandling::PreserveAndExpandEmpty,
        _ => return Ok(None),
    };
    let (columns, (lists, element)) = (join.left.schema().columns(), names.assign(lists));
    let rows = LogicalPlanBuilder::from(join.left.clone())
        .project([exprs(&columns), lists].concat())?
        .unnest_columns_with_options(element.clone(), UnnestOptions::new().with_null_handling(nulls))?;
    let rows = named_as(rows, [columns, element].concat(), &join.schema)?;
    Ok(Some(match filter {
        Some(filter) => LogicalPlanBuilder::from(rows).filter(filter)?.build()?,
        None => rows,
    }))
}

/// The lists, if a relation consists of nothing but their elements.
fn unnested(plan: &LogicalPlan) -> Option<&[Expr]> {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => unnested(&alias.input),
        LogicalPlan::Subquery(query) => unnested(&query.subquery),
        LogicalPlan::Projection(names)
            if names
                .expr
                .iter()
                .map(|item| item.clone().unalias_nested().data)
                .eq(exprs(&names.input.schema().columns())) =>
        {
            unnested(&names.input)
        }
        LogicalPlan::Unnest(unnest)
            if unnest
                .list_type_columns
                .iter()
                .enumerate()
                .all(|(position, (index, list))| position == *index && list.depth == 1)
                && let LogicalPlan::Projection(lists) = &*unnest.input
                && lists.expr.len() == unnest.list_type_columns.len()
                && matches!(*lists.input, LogicalPlan::EmptyRelation(_)) =>
        {
            Some(&lists.expr)
        }
        _ => None,
    }
}

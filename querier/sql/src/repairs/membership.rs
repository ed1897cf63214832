//! `IN (SELECT …)` with three-valued logic. DataFusion takes an unknown result for false, and has neither `IN` nor `EXISTS` in select lists.

use std::sync::Arc;

use datafusion::{
    common::{
        DFSchema, ExprSchema, Result, ScalarValue, not_impl_err,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    functions_aggregate::expr_fn::{bool_or, count},
    logical_expr::{
        BinaryExpr, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, Operator, Subquery, binary_expr,
        exists, expr::InSubquery, expr_rewriter::NamePreserver, lit, not_exists, scalar_subquery,
    },
};

use super::{Names, exprs};

/// Operators in a subquery that is copied. Nested copies multiply.
const OPERATORS_MAX: usize = 1000;

/// Rewrites a filter or a projection.
pub(super) fn with_nulls(plan: LogicalPlan, names: &mut Names) -> Result<LogicalPlan> {
    let (schema, preserver) = (plan.inputs()[0].schema().clone(), NamePreserver::new(&plan));
    let is_filter = matches!(plan, LogicalPlan::Filter(_));
    let plan = plan.map_expressions(|root| {
        if !tests_rows(&root)? {
            return Ok(Transformed::no(root));
        }
        let name = preserver.save(&root);
        let root = root.transform_up(|expr| Ok(Transformed::yes(of_one_row(expr))))?.data;
        if is_filter {
            return Ok(Transformed::yes(in_condition(root, &schema, names)?.data));
        }
        let counted = everywhere(root, &schema, names)?.data.transform_up(|expr| {
            let Expr::Exists(test) = expr else { return Ok(Transformed::no(expr)) };
            let rows = total(test.subquery.subquery.into(), count(lit(1)), names)?;
            Ok(Transformed::yes(if test.negated { rows.eq(lit(0i64)) } else { rows.gt(lit(0i64)) }))
        });
        Ok(Transformed::yes(name.restore(counted?.data)))
    });
    Ok(plan?.data)
}

/// A correlated aggregate has a row even if nothing matches, which a join would lose.
fn of_one_row(expr: Expr) -> Expr {
    let is_total = |query: &Subquery| {
        !query.outer_ref_columns.is_empty()
            && matches!(&*query.subquery, LogicalPlan::Projection(items)
                if matches!(&*items.input, LogicalPlan::Aggregate(total) if total.group_expr.is_empty()))
    };
    match expr {
        Expr::Exists(test) if is_total(&test.subquery) => lit(!test.negated),
        Expr::InSubquery(test) if is_total(&test.subquery) => binary_expr(
            *test.expr,
            if test.negated { Operator::NotEq } else { Operator::Eq },
            Expr::ScalarSubquery(test.subquery),
        ),
        other => other,
    }
}

fn tests_rows(expr: &Expr) -> Result<bool> {
    expr.exists(|part| Ok(matches!(part, Expr::InSubquery(_) | Expr::Exists(_))))
}

/// Below only `AND` and `OR`, unknown and false have the same effect.
fn in_condition(root: Expr, schema: &DFSchema, names: &mut Names) -> Result<Transformed<Expr>> {
    root.transform_down(|expr| match expr {
        Expr::BinaryExpr(BinaryExpr { op: Operator::And | Operator::Or, .. }) => Ok(Transformed::no(expr)),
        Expr::InSubquery(InSubquery { negated: false, .. }) => {
            Ok(Transformed::new(expr, false, TreeNodeRecursion::Jump))
        }
        _ => Ok(Transformed::new(everywhere(expr, schema, names)?.data, true, TreeNodeRecursion::Jump)),
    })
}

fn everywhere(root: Expr, schema: &DFSchema, names: &mut Names) -> Result<Transformed<Expr>> {
    root.transform_up(|expr| match expr {
        Expr::InSubquery(test) => three_valued(test, schema, names).map(Transformed::yes),
        _ => Ok(Transformed::no(expr)),
    })
}

/// True if a row is equal. Otherwise unknown if there is a row, and it or the value is NULL.
fn three_valued(test: InSubquery, schema: &DFSchema, names: &mut Names) -> Result<Expr> {
    check(&test)?;
    let (value, query) = (*test.expr, test.subquery.subquery);
    let is_nullable = value.nullable(schema)? || query.schema().field(0).is_nullable();
    let (item, column) = names.assign(exprs(&query.schema().columns()));
    let (rows, item) = (LogicalPlanBuilder::from(query).project(item)?, Expr::Column(column[0].clone()));
    let outer = value.clone().transform_up(|expr| {
        let Expr::Column(column) = expr else { return Ok(Transformed::no(expr)) };
        Ok(Transformed::yes(Expr::OuterReferenceColumn(schema.field_from_column(&column)?.clone(), column)))
    });
    let with = |condition: Expr| rows.clone().filter(condition)?.build().map(Arc::new);
    let equal = with(item.clone().eq(outer?.data))?;
    let found = if test.negated { not_exists(equal) } else { exists(equal) };
    if !is_nullable {
        return Ok(found);
    }
    let is_unknown = if test.subquery.outer_ref_columns.is_empty() {
        // The aggregate is NULL without rows, and true is greater than false.
        total(rows, bool_or(item.is_null()), names)?.gt_eq(value.is_not_null()).is_true()
    } else {
        exists(with(item.is_null())?).or(value.is_null().and(exists(Arc::new(rows.build()?))))
    };
    let null = lit(ScalarValue::Boolean(None));
    Ok(if test.negated { found.and((!is_unknown).or(null)) } else { found.or(is_unknown.and(null)) })
}

fn total(rows: LogicalPlanBuilder, aggregate: Expr, names: &mut Names) -> Result<Expr> {
    let total = rows.aggregate(Vec::<Expr>::new(), [aggregate])?;
    let (value, _) = names.assign(exprs(&total.schema().columns()));
    Ok(scalar_subquery(Arc::new(total.project(value)?.build()?)))
}

fn check(test: &InSubquery) -> Result<()> {
    if tests_rows(&test.expr)? || test.subquery.subquery.schema().fields().len() != 1 {
        return not_impl_err!("IN needs a subquery of one column, and no other IN or EXISTS on its left");
    }
    let mut operators = 0;
    let search = test.subquery.subquery.apply_with_subqueries(|_| {
        operators += 1;
        if operators > OPERATORS_MAX {
            return not_impl_err!(
                "the subquery of NOT IN exceeds the limit of {OPERATORS_MAX} operators; use NOT EXISTS"
            );
        }
        Ok(TreeNodeRecursion::Continue)
    });
    // DataFusion drops such a limit from `EXISTS`.
    let is_cut = |node: &LogicalPlan| {
        Ok(matches!(node, LogicalPlan::Limit(_)) && !node.all_out_ref_exprs().is_empty())
    };
    if search.and_then(|_| test.subquery.subquery.exists(is_cut))? {
        return not_impl_err!("LIMIT in a correlated subquery of IN is not supported");
    }
    Ok(())
}

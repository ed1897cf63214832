//! Reduces the subqueries in expressions to the forms that DataFusion gets right, and joins the others itself.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    functions_aggregate::expr_fn::{count, first_value},
    logical_expr::{
        Expr, FetchType, Join, LogicalPlan, LogicalPlanBuilder, Operator, SkipType, Subquery, binary_expr,
        expr::{InSubquery, SetQuantifier},
        expr_rewriter::NamePreserver,
        lit, scalar_subquery,
        utils::{conjunction, split_conjunction, split_conjunction_owned},
        when,
    },
};

use super::{
    Names,
    correlation::{has_subquery, is_joinable, outer_columns, subquery_of, total_of},
    exprs, membership, per_row,
};
use crate::{functions::scalars::only_row, planning::named_as};

/// Repairs one operator, after the operators of its subqueries.
pub(super) fn repair(plan: LogicalPlan, names: &mut Names) -> Result<LogicalPlan> {
    use LogicalPlan as P;
    let search = |root: &Expr| {
        Ok(if has_subquery(root) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    };
    match &plan {
        _ if plan.apply_expressions(search)? != TreeNodeRecursion::Stop => Ok(plan),
        P::Filter(_) | P::Projection(_) => in_place(plan, names),
        P::Aggregate(_) | P::Sort(_) | P::Window(_) => in_inputs(plan, names),
        P::Join(join) if outer_columns(&join.right).is_empty() => in_inputs(plan, names),
        _ => Ok(plan),
    }
}

/// Replaces a `LATERAL` join that DataFusion gets wrong. The engine has cheaper plans for the first or the nearest rows of a key.
pub(super) fn lateral(join: &Join, names: &mut Names) -> Result<Option<LogicalPlan>> {
    use LogicalPlan as P;
    let P::Subquery(query) =
        (if let P::SubqueryAlias(alias) = &*join.right { &*alias.input } else { &*join.right })
    else {
        return Ok(None);
    };
    // DataFusion takes the references of a nested `LATERAL` for this one's, and then plans no join.
    if outer_columns(&query.subquery).is_empty() {
        let rows =
            named_as(query.subquery.clone().into(), query.subquery.schema().columns(), join.right.schema())?;
        return repair(P::Join(Join { right: Arc::new(rows), ..join.clone() }), names).map(Some);
    }
    let is_first_rows = limit_of(&query.subquery).is_some_and(|(rows, mut node)| {
        while matches!(node, P::Projection(_) | P::Sort(_)) {
            node = node.inputs()[0];
        }
        let P::Filter(filter) = node else { return false };
        let is_inequality = |test: &&Expr| {
            test.contains_outer() && !matches!(test, Expr::BinaryExpr(test) if test.op == Operator::Eq)
        };
        let inequalities =
            Vec::from_iter(split_conjunction(&filter.predicate).into_iter().filter(is_inequality));
        filter.predicate.contains_outer()
            && join.filter.as_ref().is_none_or(|on| *on == lit(true))
            && matches!((&inequalities[..], rows), ([], _) | ([Expr::BinaryExpr(_)], 1))
    });
    let outer = join.left.schema();
    let is_lateral = outer_columns(&query.subquery).iter().any(|column| outer.has_column(column));
    if !is_lateral || is_first_rows || is_joinable(&query.subquery, outer, true) {
        return Ok(None);
    }
    per_row::lateral(join, names).map(Some)
}

/// Rewrites a filter or a projection.
fn in_place(plan: LogicalPlan, names: &mut Names) -> Result<LogicalPlan> {
    let (outer, preserver) = (plan.inputs()[0].schema().clone(), NamePreserver::new(&plan));
    let (is_filter, mut values) = (matches!(plan, LogicalPlan::Filter(_)), Vec::new());
    let plan = plan.map_expressions(|root| {
        if !has_subquery(&root) {
            return Ok(Transformed::no(root));
        }
        let name = preserver.save(&root);
        let root = root.transform_up(|expr| simplified(expr).map(Transformed::yes))?.data;
        let root =
            membership::with_nulls(root, is_filter, &outer, names)?.transform_up(|expr| match expr {
                Expr::Exists(test) if !is_filter || !is_joinable(&test.subquery.subquery, &outer, false) => {
                    let rows = membership::total(test.subquery.subquery.into(), count(lit(1)), names)?;
                    Ok(Transformed::yes(if test.negated { rows.eq(lit(0i64)) } else { rows.gt(lit(0i64)) }))
                }
                other => Ok(Transformed::no(other)),
            })?;
        let root = root.data.transform_up(|expr| match expr {
            Expr::ScalarSubquery(query) if is_correlated(&query) => {
                let total = aggregated(&query.subquery)?;
                if is_joinable(&total, &outer, true) {
                    return Ok(Transformed::yes(scalar_subquery(Arc::new(total))));
                }
                let column = names.next();
                values.push((total, column.clone()));
                Ok(Transformed::yes(Expr::Column(column)))
            }
            // DataFusion forgets that no row gives NULL.
            Expr::ScalarSubquery(query) if may_lack_its_row(&query.subquery) => {
                Ok(Transformed::yes(scalar_subquery(Arc::new(only_value(&query.subquery)?))))
            }
            other => Ok(Transformed::no(other)),
        })?;
        Ok(Transformed::yes(name.restore(root.data)))
    })?;
    let mut with_values = |input| {
        values
            .iter()
            .try_fold(input, |input, (query, value)| per_row::scalar(input, query, value.clone(), names))
    };
    match plan.data {
        plan if values.is_empty() => Ok(plan),
        // No condition could later pass the numbering of the rows.
        LogicalPlan::Filter(filter) => {
            let (early, late): (Vec<_>, Vec<_>) = split_conjunction_owned(filter.predicate)
                .into_iter()
                .partition(|test| test.column_refs().iter().all(|column| outer.has_column(column)));
            let filtered = |rows: LogicalPlanBuilder, tests: Vec<Expr>| match conjunction(tests) {
                Some(condition) => rows.filter(condition),
                None => Ok(rows),
            };
            let rows = with_values(filtered(filter.input.into(), early)?.build()?)?;
            filtered(rows.into(), late)?.project(exprs(&outer.columns()))?.build()
        }
        plan => Ok(plan.map_children(|input| with_values(input).map(Transformed::yes))?.data),
    }
}

/// Computes an operator's subqueries in its inputs, because DataFusion joins them only in filters and projections.
fn in_inputs(plan: LogicalPlan, names: &mut Names) -> Result<LogicalPlan> {
    let (columns, preserver) = (plan.schema().columns(), NamePreserver::new(&plan));
    let schemas = Vec::from_iter(plan.inputs().into_iter().map(|input| input.schema().clone()));
    let (is_join, is_sort) = (schemas.len() > 1, matches!(plan, LogicalPlan::Sort(_)));
    let mut added = vec![Vec::new(); schemas.len()];
    let plan = plan.map_expressions(|root| {
        // Such a condition becomes a semi-join, which can prune a scan.
        let is_pushed_down = |test: &&Expr| {
            is_join
                && matches!(test, Expr::InSubquery(test) if !test.negated && !is_correlated(&test.subquery))
        };
        let pushed_down =
            Vec::from_iter(split_conjunction(&root).into_iter().filter(is_pushed_down).cloned());
        let name = preserver.save(&root);
        let root = root.transform_down(|expr| {
            let Some(query) = subquery_of(&expr) else { return Ok(Transformed::no(expr)) };
            let mut reads = outer_columns(&query.subquery);
            let is_value = matches!(expr, Expr::ScalarSubquery(_)) && !may_lack_its_row(&query.subquery);
            let is_supported = pushed_down.contains(&expr) || (reads.is_empty() && is_value);
            reads.extend(expr.column_refs().into_iter().cloned());
            let side = schemas.iter().position(|schema| reads.iter().all(|column| schema.has_column(column)));
            let Some(side) = side.filter(|_| !is_supported) else { return Ok(Transformed::no(expr)) };
            let (value, column) = names.one(expr);
            added[side].push(value);
            Ok(Transformed::yes(Expr::Column(column)))
        })?;
        Ok(if root.transformed && !is_sort { root.update_data(|root| name.restore(root)) } else { root })
    })?;
    if added.iter().all(Vec::is_empty) {
        return Ok(plan.data);
    }
    let mut added = added.into_iter();
    let plan = plan.data.map_children(|input| {
        let items = [exprs(&input.schema().columns()), added.next().unwrap_or_default()].concat();
        in_place(LogicalPlanBuilder::from(input).project(items)?.build()?, names).map(Transformed::yes)
    })?;
    let plan = plan.data.recompute_schema()?;
    if matches!(plan, LogicalPlan::Aggregate(_)) {
        return Ok(plan);
    }
    LogicalPlanBuilder::from(plan).project(exprs(&columns))?.build()
}

fn is_correlated(query: &Subquery) -> bool {
    query.subquery.schema().fields().len() == 1 && !outer_columns(&query.subquery).is_empty()
}

/// Whether a scalar subquery may give NULL although its column is declared without.
fn may_lack_its_row(query: &LogicalPlan) -> bool {
    let is_constant = matches!(query.inputs()[..], [LogicalPlan::EmptyRelation(_)])
        && matches!(query, LogicalPlan::Projection(_));
    matches!(&query.schema().fields()[..], [field] if !field.is_nullable())
        && !is_constant
        && total_of(query).is_none()
}

/// The limit and its input, if no rows are skipped.
fn limit_of(query: &LogicalPlan) -> Option<(usize, &LogicalPlan)> {
    let LogicalPlan::Limit(limit) = query else { return None };
    match (limit.get_skip_type(), limit.get_fetch_type()) {
        (Ok(SkipType::Literal(0)), Ok(FetchType::Literal(Some(rows)))) => Some((rows, &limit.input)),
        _ => None,
    }
}

/// The first item, the condition and the input of an aggregate with `HAVING` but without groups.
fn having_of(query: &LogicalPlan) -> Option<(Expr, Expr, LogicalPlanBuilder)> {
    let LogicalPlan::Projection(items) = query else { return None };
    let LogicalPlan::Filter(having) = &*items.input else { return None };
    let is_total = matches!(&*having.input, LogicalPlan::Aggregate(total) if total.group_expr.is_empty());
    let item = items.expr.first().filter(|_| is_total && !has_subquery(&having.predicate))?;
    Some((item.clone().unalias(), having.predicate.clone(), having.input.clone().into()))
}

/// An equivalent form that is cheaper to join.
fn simplified(expr: Expr) -> Result<Expr> {
    Ok(match expr {
        Expr::SetComparison(test)
            if let (Operator::Eq, SetQuantifier::Any) | (Operator::NotEq, SetQuantifier::All) =
                (test.op, &test.quantifier) =>
        {
            let negated = test.op == Operator::NotEq;
            simplified(Expr::InSubquery(InSubquery::new(test.expr, test.subquery, negated)))?
        }
        Expr::InSubquery(test)
            if is_correlated(&test.subquery) && total_of(&test.subquery.subquery).is_some() =>
        {
            let op = if test.negated { Operator::NotEq } else { Operator::Eq };
            binary_expr(*test.expr, op, Expr::ScalarSubquery(test.subquery))
        }
        Expr::Exists(mut test) if !outer_columns(&test.subquery.subquery).is_empty() => {
            if let Some((1.., rows)) = limit_of(&test.subquery.subquery) {
                test.subquery.subquery = Arc::new(rows.clone());
            }
            if total_of(&test.subquery.subquery).is_some() {
                lit(!test.negated)
            } else if let Some((_, having, total)) = having_of(&test.subquery.subquery) {
                let holds = scalar_subquery(Arc::new(total.project([having.alias("having")])?.build()?));
                if test.negated { holds.is_not_true() } else { holds.is_true() }
            } else {
                Expr::Exists(test)
            }
        }
        other => other,
    })
}

/// A scalar subquery as an aggregate without groups.
fn aggregated(query: &LogicalPlan) -> Result<LogicalPlan> {
    let (value, name) = (Expr::from(query.schema().qualified_field(0)), query.schema().field(0).name());
    match limit_of(query) {
        _ if total_of(query).is_some() => Ok(query.clone()),
        _ if let Some((item, having, total)) = having_of(query) => {
            total.project([when(having, item).end()?.alias(name)])?.build()
        }
        Some((1.., rows)) if total_of(rows).is_some() => Ok(rows.clone()),
        Some((1, rows)) => {
            // This projection only drops the sort keys.
            let rows = match rows {
                LogicalPlan::Projection(projection) if projection.expr[0] == value => &*projection.input,
                other => other,
            };
            let (rows, order) = match rows {
                LogicalPlan::Sort(sort) => (&*sort.input, sort.expr.clone()),
                _ => (rows, Vec::new()),
            };
            let total = LogicalPlanBuilder::from(rows.clone())
                .aggregate(Vec::<Expr>::new(), [first_value(value, order)])?;
            let value = Expr::from(total.schema().qualified_field(0));
            total.project([value.alias(name)])?.build()
        }
        _ => only_value(query),
    }
}

/// An aggregate that gives NULL for no row, and fails on a second one.
fn only_value(query: &LogicalPlan) -> Result<LogicalPlan> {
    let aggregates = [first_value(Expr::from(query.schema().qualified_field(0)), Vec::new()), count(lit(1))];
    let total = LogicalPlanBuilder::from(query.clone()).aggregate(Vec::<Expr>::new(), aggregates)?;
    let value = only_row().call(exprs(&total.schema().columns()));
    total.project([value.alias(query.schema().field(0).name())])?.build()
}

//! Plans `LATERAL (SELECT … WHERE … ORDER BY … LIMIT n)`, which DataFusion cannot.
//!
//! With only equalities to the outer row, it is a join with the first rows of each key. With one inequality, an order by its column
//! and a limit of 1, it is an `ASOF JOIN`.

use arrow_schema::{DataType, TimeUnit};
use datafusion::{
    common::{
        Column, JoinType, Result, not_impl_err,
        tree_node::{Transformed, TreeNode},
    },
    functions_window::expr_fn::row_number,
    logical_expr::{
        BinaryExpr, Cast, Expr, ExprFunctionExt, ExprSchemable, FetchType, Filter, Join, LogicalPlan,
        LogicalPlanBuilder, Operator, SkipType, SortExpr, SubqueryAlias, binary_expr,
        expr_rewriter::strip_outer_reference, lit, utils::split_conjunction,
    },
};

use super::node::{AsofJoin, filtered, reads_only};
use crate::session::time_buckets::unclamped;

const FORMS: &str = "LATERAL with LIMIT needs ON true and equalities with the outer row; \
    with LIMIT 1 it may also have one inequality, if it is ordered by that column alone, nearest first";
const RANK: &str = "$rank";

/// A lateral subquery with a limit. Its expressions refer to the input of its filter.
pub(super) struct Limited<'a> {
    alias: &'a SubqueryAlias,
    outputs: Vec<Expr>,
    filter: &'a Filter,
    order: Vec<SortExpr>,
    limit: usize,
}

pub(super) fn limited(join: &Join) -> Option<Limited<'_>> {
    let LogicalPlan::SubqueryAlias(alias) = &*join.right else { return None };
    let LogicalPlan::Subquery(query) = &*alias.input else { return None };
    let (mut plan, mut order, mut limit) = (&*query.subquery, Vec::<SortExpr>::new(), None);
    let mut outputs = Vec::from_iter(plan.schema().columns().into_iter().map(Expr::Column));
    loop {
        match plan {
            LogicalPlan::Limit(first) if limit.is_none() => {
                match (first.get_skip_type(), first.get_fetch_type()) {
                    (Ok(SkipType::Literal(0)), Ok(FetchType::Literal(rows))) => limit = rows,
                    _ => return None,
                }
            }
            LogicalPlan::Sort(sort) if limit.is_some() && order.is_empty() => order.clone_from(&sort.expr),
            LogicalPlan::Projection(projection) if !projection.expr.iter().any(Expr::is_volatile) => {
                let inline = |expr: Expr| match &expr {
                    Expr::Column(column) => Ok(Transformed::yes(
                        projection.expr[projection.schema.index_of_column(column)?].clone().unalias(),
                    )),
                    _ => Ok(Transformed::no(expr)),
                };
                for expr in outputs.iter_mut().chain(order.iter_mut().map(|key| &mut key.expr)) {
                    *expr = std::mem::take(expr).transform_up(inline).ok()?.data;
                }
            }
            LogicalPlan::Filter(filter) if filter.predicate.contains_outer() => {
                return Some(Limited { alias, outputs, filter, order, limit: limit? });
            }
            _ => return None,
        }
        plan = plan.inputs()[0];
    }
}

/// A comparison with the outer row, as the outer side, the operator and the inner side.
fn correlation(test: Expr, outer: &LogicalPlan, inner: &LogicalPlan) -> Option<(Expr, Operator, Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = test.unalias() else { return None };
    let (left, op, right) =
        if left.contains_outer() { (*left, op, *right) } else { (*right, op.swap()?, *left) };
    let left = (!left.any_column_refs()).then(|| strip_outer_reference(left))?;
    (reads_only(outer, &left) && reads_only(inner, &right)).then_some((left, op, right))
}

/// Whether an expression is a sort key, or what a comparison has made of it: clamped, and cast to a wider type.
/// Any other function could make rows equally near that the order tells apart.
fn follows(expr: &Expr, key: &Expr, input: &LogicalPlan) -> bool {
    use DataType as T;
    match expr {
        _ if expr == key => true,
        Expr::Cast(Cast { expr: inner, field }) => {
            let is_wider = inner.get_type(input.schema()).is_ok_and(|own| match field.data_type() {
                T::Timestamp(TimeUnit::Nanosecond, _) => matches!(own, T::Timestamp(..)),
                T::Float64 => own.is_numeric(),
                T::Int32 | T::Int64 | T::Decimal128(_, 0..) => own.is_integer(),
                _ => false,
            });
            is_wider && follows(inner, key, input)
        }
        _ => unclamped(expr).is_some_and(|inner| follows(inner, key, input)),
    }
}

pub(super) fn decorrelated(join: &Join) -> Result<Option<LogicalPlan>> {
    let Some(Limited { alias, outputs, filter, order, limit }) = limited(join) else { return Ok(None) };
    let conditions = split_conjunction(&filter.predicate).into_iter().cloned();
    let (correlated, own): (Vec<_>, Vec<_>) = conditions.partition(Expr::contains_outer);
    let input = filtered(LogicalPlan::clone(&filter.input), own)?;
    let is_plain = matches!(join.join_type, JoinType::Inner | JoinType::Left)
        && join.on.is_empty()
        && join.filter.as_ref().is_none_or(|on| *on == lit(true))
        && input.all_out_ref_exprs().is_empty()
        && !outputs.iter().chain(order.iter().map(|key| &key.expr)).any(Expr::contains_outer);
    let names = alias.schema.fields().iter().map(|field| field.name());
    let mut outputs = Vec::from_iter(outputs.into_iter().zip(names).map(|(expr, name)| expr.alias(name)));
    let (mut on, mut keys) = (Vec::new(), Vec::new());
    for test in correlated {
        let Some((outer, op, inner)) = correlation(test, &join.left, &input).filter(|_| is_plain) else {
            return not_impl_err!("{FORMS}");
        };
        let is_before = matches!(op, Operator::Gt | Operator::GtEq);
        match &order[..] {
            _ if op == Operator::Eq => keys.push(inner.clone()),
            [key]
                if limit == 1
                    && follows(&inner, &key.expr, &input)
                    && key.asc != is_before
                    && on.len() == keys.len() => {}
            _ => return not_impl_err!("{FORMS}"),
        }
        let column = Column::new(Some(alias.alias.clone()), format!("$key{}", on.len()));
        outputs.push(inner.alias(&column.name));
        on.push(binary_expr(outer, op, Expr::Column(column)));
    }
    let (is_asof, mut right) = (on.len() > keys.len(), LogicalPlanBuilder::from(input));
    if !is_asof {
        let rank = row_number().partition_by(keys).order_by(order).build()?.alias(RANK);
        right = right
            .window([rank])?
            .filter(Expr::Column(Column::new_unqualified(RANK)).lt_eq(lit(limit as u64)))?;
    }
    let right = right.project(outputs)?.alias(alias.alias.clone())?.build()?;
    let joined = match is_asof {
        true => AsofJoin::plan(&join.left, &right, on, join.join_type)?.into(),
        false => LogicalPlanBuilder::from(join.left.clone()).join_on(right, join.join_type, on)?,
    };
    LogicalPlanBuilder::project(joined, join.schema.columns().into_iter().map(Expr::Column))?
        .build()
        .map(Some)
}

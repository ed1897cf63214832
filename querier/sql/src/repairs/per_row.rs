//! Evaluates a correlated subquery for all outer rows at once, where DataFusion would make a wrong join of it, or none.
//!
//! The outer rows are numbered and joined with the subquery's innermost input, and each further operator works within one number.
//! Every outer row always has a row, if only a placeholder. So the outer input is read once, and an aggregate of no rows has a result.

use std::mem::replace;

use datafusion::{
    common::{
        Column, DFSchemaRef, NullEquality, NullHandling, Result, UnnestOptions, not_impl_err,
        tree_node::{Transformed, TreeNode},
    },
    functions_aggregate::expr_fn::first_value,
    functions_nested::expr_fn::array_empty,
    functions_window::expr_fn::row_number,
    logical_expr::{
        Distinct, Expr, ExprFunctionExt, FetchType, Join, JoinType, LogicalPlan, LogicalPlanBuilder,
        Operator, SkipType, SortExpr, WindowFrame, binary_expr, lit,
        utils::{conjunction, split_conjunction_owned},
        when,
    },
};

use super::{
    Names,
    correlation::{as_outer, has_subquery, outer_columns},
    exprs, subqueries,
};
use crate::planning::named;

/// Each becomes several operators, which an enclosing subquery may multiply again.
const OPERATORS_MAX: usize = 100;

/// Appends the value of a subquery that always has one row.
pub(super) fn scalar(
    outer: LogicalPlan,
    query: &LogicalPlan,
    value: Column,
    names: &mut Names,
) -> Result<LogicalPlan> {
    Rows::of(outer, query, names)?.finish(vec![value])
}

/// Plans an inner or left `LATERAL` join.
pub(super) fn lateral(join: &Join, names: &mut Names) -> Result<LogicalPlan> {
    let mut rows = Rows::of(LogicalPlan::clone(&join.left), &join.right, names)?;
    rows.keep(as_outer(condition_of(join), join.left.schema())?)?;
    let mut is_kept = rows.is_real();
    if join.join_type == JoinType::Left {
        let rank = rows.rank(&[rows.number.clone()], vec![rows.is_real().is_true().sort(false, false)])?;
        is_kept = is_kept.or(Expr::Column(rank).eq(lit(1u64)));
    }
    rows.then(|plan| plan.filter(is_kept))?;
    rows.finish(join.right.schema().columns())
}

fn condition_of(join: &Join) -> Expr {
    let keys = join.on.iter().map(|(left, right)| left.clone().eq(right.clone()));
    conjunction(keys.chain(join.filter.clone())).unwrap_or_else(|| lit(true))
}

/// Only `INTERSECT` and `EXCEPT` are planned as joins in which NULLs are equal.
fn is_set_operation(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull && join.filter.is_none())
}

/// The correlated input of an operator, and for a join also the other one.
fn inputs_of(node: &LogicalPlan) -> Result<(&LogicalPlan, Option<&LogicalPlan>)> {
    let is_closed = |side: &LogicalPlan| side.all_out_ref_exprs().is_empty();
    let kind = if let LogicalPlan::Join(join) = node { Some(join.join_type) } else { None };
    match (&node.inputs()[..], kind) {
        (&[input], _) => Ok((input, None)),
        (&[left, right], _) if is_set_operation(node) && is_closed(right) => Ok((left, Some(right))),
        (&[left, right], Some(JoinType::Inner | JoinType::Left)) if is_closed(right) => {
            Ok((left, Some(right)))
        }
        (&[left, right], Some(JoinType::Inner))
            if is_closed(left) && !outer_columns(right).iter().any(|read| left.schema().has_column(read)) =>
        {
            Ok((right, Some(left)))
        }
        _ => not_impl_err!("this join, set operation or VALUES cannot refer to the outer query"),
    }
}

struct Rows<'a> {
    plan: LogicalPlanBuilder,
    outer: DFSchemaRef,
    /// The outer row under new names, which cannot collide with the subquery's.
    carried: Vec<Column>,
    number: Column,
    /// True unless the row is a placeholder.
    real: Column,
    /// The position of a row after `ORDER BY`.
    position: Option<Column>,
    /// The columns of the subquery's last operator.
    columns: Vec<Column>,
    names: &'a mut Names,
}

impl<'a> Rows<'a> {
    fn of(outer: LogicalPlan, query: &LogicalPlan, names: &'a mut Names) -> Result<Self> {
        let (mut operators, mut input) = (Vec::new(), query);
        while !outer_columns(input).is_empty() {
            if operators.len() == OPERATORS_MAX {
                return not_impl_err!("a correlated subquery exceeds the limit of {OPERATORS_MAX} operators");
            }
            operators.push(input);
            input = inputs_of(input)?.0;
        }
        let (mut input, mut on, mut rest) = (LogicalPlanBuilder::from(input.clone()), Vec::new(), Vec::new());
        if let Some(LogicalPlan::Filter(filter)) =
            operators.pop_if(|last| matches!(last, LogicalPlan::Filter(_)))
        {
            let (correlated, own): (Vec<_>, Vec<_>) =
                split_conjunction_owned(filter.predicate.clone()).into_iter().partition(Expr::contains_outer);
            if let Some(own) = conjunction(own) {
                input = input.filter(own)?;
            }
            (rest, on) = correlated.into_iter().partition(has_subquery);
        }

        let schema = outer.schema().clone();
        let (items, carried) = names.assign(exprs(&schema.columns()));
        let (numbered, number) = names.one(position_in(Vec::new(), Vec::new())?);
        let plan = LogicalPlanBuilder::from(outer).project(items)?.window([numbered])?;
        let (real, columns) = (number.clone(), Vec::new());
        let mut rows = Self { plan, outer: schema, carried, number, real, position: None, columns, names };
        rows.real = rows.attach(input, conjunction(on).unwrap_or_else(|| lit(true)))?;
        if let Some(rest) = conjunction(rest) {
            rows.keep(rest)?;
        }
        operators.into_iter().rev().try_for_each(|node| rows.apply(node))?;
        Ok(rows)
    }

    /// The outer rows under their own names, with the subquery's columns under these.
    fn finish(self, names: Vec<Column>) -> Result<LogicalPlan> {
        let items = exprs(&[self.carried, self.columns].concat());
        self.plan.project(named(items, &[self.outer.columns(), names].concat()))?.build()
    }

    fn apply(&mut self, node: &LogicalPlan) -> Result<()> {
        use LogicalPlan as P;
        let mut items = exprs(&self.columns);
        match node {
            P::Subquery(_) | P::SubqueryAlias(_) => {}
            P::Projection(projection) => items.clone_from(&projection.expr),
            P::Filter(filter) => self.keep(filter.predicate.clone())?,
            P::Sort(sort) => self.position = Some(self.rank(&self.scope(), sort.expr.clone())?),
            P::Limit(limit)
                if let (SkipType::Literal(skip), FetchType::Literal(fetch)) =
                    (limit.get_skip_type()?, limit.get_fetch_type()?) =>
            {
                let position =
                    self.position.take().map_or_else(|| self.rank(&self.scope(), Vec::new()), Ok)?;
                let last = fetch.map_or(u64::MAX, |fetch| fetch.saturating_add(skip) as u64);
                self.keep(Expr::Column(position).between(lit(skip as u64 + 1), lit(last)))?;
            }
            P::Distinct(Distinct::All(_)) => items = self.group(items, &[])?,
            P::Aggregate(groups) if !matches!(groups.group_expr[..], [Expr::GroupingSet(_)]) => {
                items = self.group(groups.group_expr.clone(), &groups.aggr_expr)?;
            }
            P::Window(window) => {
                for call in &window.window_expr {
                    let mut call = self.bound(call.clone().unalias())?;
                    if let Expr::WindowFunction(call) = &mut call {
                        call.params.partition_by.splice(..0, exprs(&self.scope()));
                    }
                    items.push(Expr::Column(self.window(call)?));
                }
            }
            P::Join(join) if is_set_operation(node) => {
                let (keys, columns) = self.names.assign(join.on.iter().map(|(_, key)| key.clone()));
                let other = LogicalPlanBuilder::from(join.right.clone()).project(keys)?.distinct()?;
                let same = |((own, _), key): (&(Expr, Expr), Expr)| {
                    binary_expr(own.clone(), Operator::IsNotDistinctFrom, key)
                };
                let on = conjunction(join.on.iter().zip(exprs(&columns)).map(same));
                let is_matched = Expr::Column(self.attach(other, on.unwrap_or_else(|| lit(true)))?);
                self.keep(if join.join_type == JoinType::LeftSemi {
                    is_matched
                } else {
                    is_matched.is_null()
                })?;
            }
            P::Join(join) if let (_, Some(other)) = inputs_of(node)? => {
                let is_matched = self.attach(other.clone().into(), condition_of(join))?;
                if join.join_type == JoinType::Inner {
                    self.keep(Expr::Column(is_matched))?;
                }
                items = exprs(&node.schema().columns());
            }
            P::Unnest(unnest)
                if unnest.struct_type_columns.is_empty()
                    && unnest.list_type_columns.iter().all(|(_, list)| list.depth == 1) =>
            {
                let (mut elements, mut has_elements) = (Vec::new(), lit(false));
                for (index, _) in &unnest.list_type_columns {
                    let element = self.compute(items[*index].clone())?;
                    has_elements = has_elements.or(!array_empty(items[*index].clone()));
                    items[*index] = Expr::Column(element.clone());
                    elements.push(element);
                }
                self.real = self.compute(self.is_real().and(has_elements))?;
                let options = UnnestOptions::new().with_null_handling(NullHandling::PreserveAndExpandEmpty);
                self.then(|plan| plan.unnest_columns_with_options(elements, options))?;
            }
            _ => {
                return not_impl_err!(
                    "ROLLUP, CUBE or this operator cannot have a reference to the outer query below it"
                );
            }
        }
        if !matches!(node, P::Sort(_) | P::Projection(_) | P::Subquery(_) | P::SubqueryAlias(_)) {
            self.position = None;
        }
        self.select(items, node.schema().columns())
    }

    /// Joins an input that does not read the outer row. Returns the column that is true where it has matched.
    fn attach(&mut self, input: LogicalPlanBuilder, on: Expr) -> Result<Column> {
        let (columns, (marker, is_matched)) = (input.schema().columns(), self.names.one(lit(true)));
        let (input, on) =
            (input.project([exprs(&columns), vec![marker]].concat())?.build()?, self.bound(on)?);
        self.then(|plan| plan.join_on(input, JoinType::Left, [on]))?;
        self.columns.extend(columns);
        Ok(is_matched)
    }

    /// Turns the rows that fail a condition into placeholders. Their values become NULL, so that no expression fails on them.
    fn keep(&mut self, condition: Expr) -> Result<()> {
        self.real = self.compute(self.is_real().and(condition))?;
        let values = exprs(&self.columns).into_iter().map(|value| when(self.is_real(), value).end());
        let values = values.collect::<Result<_>>()?;
        self.position = None;
        self.select(values, self.columns.clone())
    }

    /// Returns the keys and the results.
    fn group(&mut self, keys: Vec<Expr>, calls: &[Expr]) -> Result<Vec<Expr>> {
        let (is_total, mut aggregates) = (keys.is_empty(), Vec::new());
        for call in calls {
            let mut call = call.clone().unalias();
            // Such an aggregate belongs to the outer query.
            if call.contains_outer() && !call.any_column_refs() {
                return not_impl_err!("an aggregate of only outer columns in a subquery");
            }
            if let Expr::AggregateFunction(call) = &mut call {
                let filter = call.params.filter.take().map(|filter| *filter);
                call.params.filter = conjunction(filter.into_iter().chain([self.is_real()])).map(Box::new);
            }
            aggregates.push(self.bound(call)?);
        }
        let keys = keys.into_iter().map(|key| self.compute(key)).collect::<Result<Vec<_>>>()?;
        let scope = if is_total { vec![self.number.clone()] } else { self.scope() };
        let (aggregates, results) = self.names.assign(aggregates);
        let firsts = exprs(&self.carried).into_iter().map(|value| first_value(value, Vec::new()));
        let (firsts, carried) = self.names.assign(firsts);
        self.then(|plan| {
            plan.aggregate(exprs(&[scope, keys.clone()].concat()), [firsts, aggregates].concat())
        })?;
        self.carried = carried;
        if is_total {
            self.real = self.compute(lit(true))?;
        }
        Ok(exprs(&[keys, results].concat()))
    }

    fn rank(&mut self, scope: &[Column], order: Vec<SortExpr>) -> Result<Column> {
        self.window(self.bound(position_in(exprs(scope), order)?)?)
    }

    fn window(&mut self, call: Expr) -> Result<Column> {
        let (call, column) = self.names.one(call);
        self.then(|plan| plan.window([call])).map(|()| column)
    }

    /// Adds a column.
    fn compute(&mut self, value: Expr) -> Result<Column> {
        let value = self.bound(value)?;
        let (value, column) = self.names.one(value);
        let plan = self.plan.clone().project([exprs(&self.plan.schema().columns()), vec![value]].concat())?;
        // The value may come from a condition with a subquery.
        self.plan = subqueries::repair(plan.build()?, self.names)?.into();
        Ok(column)
    }

    /// Replaces the subquery's columns.
    fn select(&mut self, items: Vec<Expr>, columns: Vec<Column>) -> Result<()> {
        let items = items.into_iter().map(|item| self.bound(item)).collect::<Result<_>>()?;
        let own = [self.carried.clone(), self.scope(), Vec::from_iter(self.position.clone())].concat();
        self.then(|plan| plan.project([exprs(&own), named(items, &columns)].concat()))?;
        self.columns = columns;
        Ok(())
    }

    /// Reads the outer row from its carried columns. A reference to a query further out stays.
    fn bound(&self, expr: Expr) -> Result<Expr> {
        let bind = |part: Expr| match &part {
            Expr::OuterReferenceColumn(_, column)
                if let Some(index) = self.outer.maybe_index_of_column(column) =>
            {
                Ok(Transformed::yes(Expr::Column(self.carried[index].clone())))
            }
            _ => Ok(Transformed::no(part)),
        };
        Ok(expr.transform_up(bind)?.data)
    }

    /// The columns that separate the real rows of one outer row from all others.
    fn scope(&self) -> Vec<Column> {
        vec![self.number.clone(), self.real.clone()]
    }

    fn is_real(&self) -> Expr {
        Expr::Column(self.real.clone())
    }

    fn then(&mut self, step: impl FnOnce(LogicalPlanBuilder) -> Result<LogicalPlanBuilder>) -> Result<()> {
        self.plan = step(replace(&mut self.plan, LogicalPlanBuilder::empty(false)))?;
        Ok(())
    }
}

/// With this frame, the window streams.
fn position_in(partition: Vec<Expr>, order: Vec<SortExpr>) -> Result<Expr> {
    row_number().partition_by(partition).order_by(order).window_frame(WindowFrame::new(Some(true))).build()
}

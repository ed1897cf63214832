//! Keeps the fraction when a sum of `bigint`s or a field of a time is divided. In PostgreSQL, both are `numeric`.
//!
//! Here they stay integers, which is their documented type. One pass follows them up the plan, makes their quotients floats, and
//! updates the schemas above those. It also makes floats of averages, where DataFusion would cut the fraction of a decimal.

mod numbers;

use std::{cell::RefCell, collections::HashMap, mem::take, sync::Arc};

use arrow_schema::{DataType, Field, FieldRef};
use datafusion::{
    common::{
        Column, DFSchema, DFSchemaRef, Result, ScalarValue,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    functions::math::{round, trunc},
    logical_expr::{
        BinaryExpr, Distinct, Expr, ExprSchemable, LogicalPlan, Operator, Subquery, cast,
        expr_rewriter::NamePreserver, lit, utils::merge_schema,
    },
    optimizer::analyzer::type_coercion::coerce_union_schema,
};

use self::numbers::Number;
use super::{type_of, wrap};
use crate::{error::PgError, functions::scalars, repairs::unions::with_types_of};

/// Nested calls take more stack than the limits assume for operators, so further divisions of one expression are those of floats.
const CHECKED_DIVISIONS_MAX: usize = 32;

/// Call it before the plan is repaired. The names of its columns stay.
pub fn keep_fractions(plan: LogicalPlan) -> Result<LogicalPlan> {
    let find_division = |expr: &Expr| match expr {
        Expr::BinaryExpr(BinaryExpr { op: Operator::Divide, .. }) => Ok(TreeNodeRecursion::Stop),
        _ if is_average(expr) => Ok(TreeNodeRecursion::Stop),
        _ => Ok(TreeNodeRecursion::Continue),
    };
    let search =
        plan.apply_with_subqueries(|node| node.apply_expressions(|root| root.apply(find_division)))?;
    if search != TreeNodeRecursion::Stop {
        return Ok(plan);
    }
    Ok(follow(plan, &[])?.0)
}

fn is_average(expr: &Expr) -> bool {
    let name = match expr {
        Expr::AggregateFunction(call) => call.func.name(),
        Expr::WindowFunction(call) => call.fun.name(),
        _ => return false,
    };
    matches!(name, "avg" | "median")
}

/// The result of a node.
struct Columns {
    schema: DFSchemaRef,
    numbers: Vec<Number>,
}

impl Columns {
    fn differ_from(&self, before: &DFSchema) -> bool {
        self.schema.fields().iter().zip(before.fields()).any(|(a, b)| a.data_type() != b.data_type())
    }

    fn find(&self, column: &Column) -> Option<(&FieldRef, Number)> {
        let index = self.schema.maybe_index_of_column(column)?;
        Some((self.schema.field(index), *self.numbers.get(index)?))
    }
}

/// `outer` has the rows of the enclosing queries, the innermost first.
fn follow(plan: LogicalPlan, outer: &[&Columns]) -> Result<(LogicalPlan, Columns)> {
    let is_join = matches!(plan, LogicalPlan::Join(_));
    let (mut inputs, mut has_new_types) = (Vec::new(), false);
    let plan = plan.map_children(|input| {
        let before = input.schema().clone();
        // The right side may be `LATERAL`.
        let visible = Vec::from_iter(inputs.iter().filter(|_| is_join).chain(outer.iter().copied()));
        let (input, columns) = follow(input, &visible)?;
        has_new_types |= columns.differ_from(&before);
        inputs.push(columns);
        Ok(Transformed::yes(input))
    })?;
    let schema = merge_schema(&plan.data.inputs());
    Node { inputs: &inputs, outer, schema, has_new_types, checked_divisions: 0 }.rewrite(plan.data)
}

struct Node<'a> {
    inputs: &'a [Columns],
    outer: &'a [&'a Columns],
    schema: DFSchema,
    has_new_types: bool,
    /// In the current expression.
    checked_divisions: usize,
}

impl Node<'_> {
    fn rewrite(mut self, mut plan: LogicalPlan) -> Result<(LogicalPlan, Columns)> {
        if let LogicalPlan::Subquery(lateral) = &mut plan {
            update_references(lateral, self.outer);
        }
        let names = (!matches!(plan, LogicalPlan::Sort(_))).then(|| NamePreserver::new(&plan));
        let mut computed = Vec::new();
        let mut rewrite = |root: Expr| {
            let saved = names.as_ref().map(|names| names.save(&root));
            let (table, name) = root.qualified_name();
            let (root, number) = self.expression(root)?;
            computed.push((Column::new(table, name), number));
            Ok(Transformed::yes(match saved {
                Some(name) => name.restore(root),
                None => root,
            }))
        };
        if !matches!(plan, LogicalPlan::Unnest(_)) {
            let rewritten = plan.map_expressions(|root| match root {
                Expr::GroupingSet(_) => root.map_children(&mut rewrite),
                _ => rewrite(root),
            });
            plan = rewritten?.data;
        }
        if self.has_new_types {
            plan = with_new_schema(plan)?;
        }
        let columns = Columns { schema: plan.schema().clone(), numbers: self.results(&plan, &computed) };
        Ok((plan, columns))
    }

    /// The kind of each column, given those of the node's expressions.
    fn results(&self, plan: &LogicalPlan, computed: &[(Column, Number)]) -> Vec<Number> {
        use LogicalPlan as P;
        let width = plan.schema().fields().len();
        let by_name: HashMap<_, _> = computed.iter().cloned().collect();
        let of_inputs =
            |index: usize| self.inputs.iter().filter_map(|input| input.numbers.get(index)).max().copied();
        let number = |index: usize, column: &Column| match plan {
            P::Projection(_) => Some(computed.get(index)?.1),
            P::Distinct(Distinct::On(rows)) => Some(computed.get(rows.on_expr.len() + index)?.1),
            P::Values(_) => computed.iter().skip(index).step_by(width).map(|(_, number)| *number).max(),
            P::Aggregate(_) => by_name.get(column).copied(),
            P::Window(_) => by_name.get(column).copied().or_else(|| of_inputs(index)),
            P::Unnest(unnest) => of_inputs(*unnest.dependency_indices.get(index)?),
            P::SubqueryAlias(_) | P::Union(_) => of_inputs(index),
            P::TableScan(scan) if scan.table_name.table() == "generate_series()" => {
                plan.schema().field(index).data_type().is_integer().then_some(Number::Small)
            }
            _ => self.of_column(column),
        };
        let columns = plan.schema().columns().into_iter().zip(plan.schema().fields()).enumerate();
        columns
            .map(|(index, (column, field))| {
                number(index, &column).unwrap_or_else(|| Number::of_type(field.data_type()))
            })
            .collect()
    }

    fn of_column(&self, column: &Column) -> Option<Number> {
        Some(self.inputs.iter().find_map(|input| input.find(column))?.1)
    }

    fn expression(&mut self, root: Expr) -> Result<(Expr, Number)> {
        // For each open expression, the kinds of its children so far.
        let open = RefCell::new(Vec::<Vec<Number>>::new());
        let mut number = Number::Other;
        self.checked_divisions = 0;
        let enter = |expr| {
            open.borrow_mut().push(Vec::new());
            Ok(Transformed::no(expr))
        };
        let leave = |mut expr| {
            let parts = open.borrow_mut().pop().unwrap_or_default();
            number = self.step(&mut expr, &parts)?;
            if let Some(siblings) = open.borrow_mut().last_mut() {
                siblings.push(number);
            }
            Ok(Transformed::yes(expr))
        };
        let root = root.transform_down_up(enter, leave)?.data;
        Ok((root, number))
    }

    fn step(&mut self, expr: &mut Expr, parts: &[Number]) -> Result<Number> {
        if parts.contains(&Number::Quotient) {
            self.read_quotients(expr, parts)?;
        }
        if is_average(expr) && matches!(parts.first(), Some(Number::Unsigned | Number::Sum)) {
            self.average_floats(expr);
        }
        let number = match expr {
            Expr::Column(column) => self.of_column(column),
            Expr::OuterReferenceColumn(field, column) => {
                let before = field.clone();
                let number = update_reference(field, column, self.outer);
                self.has_new_types |= *field != before;
                number
            }
            Expr::ScalarSubquery(query) => self.subquery(query)?,
            Expr::Exists(test) => self.subquery(&mut test.subquery).map(|_| None)?,
            Expr::InSubquery(test) => self.subquery(&mut test.subquery).map(|_| None)?,
            Expr::SetComparison(test) => self.subquery(&mut test.subquery).map(|_| None)?,
            _ => Number::of(expr, parts),
        };
        let number = number.unwrap_or_else(|| {
            expr.get_type(&self.schema).map_or(Number::Other, |found| Number::of_type(&found))
        });
        let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Divide, right }) = expr else {
            return Ok(number);
        };
        let may_be_zero = !matches!(right.as_literal(), Some(ScalarValue::Int64(Some(1..))));
        if matches!(number, Number::Sum | Number::Quotient)
            && may_be_zero
            && self.checked_divisions < CHECKED_DIVISIONS_MAX
        {
            *expr = scalars::quotient().call(vec![take(&mut **left), take(&mut **right)]);
            self.checked_divisions += 1;
            self.has_new_types = true;
            return Ok(Number::Quotient);
        }
        let has_fraction = || {
            let types = [type_of(left, &self.schema), type_of(right, &self.schema)];
            types.iter().any(DataType::is_decimal)
                || (types.contains(&DataType::UInt64) && types.iter().any(DataType::is_signed_integer))
        };
        let (operands, quotient) = match number {
            Number::Sum => (DataType::Float64, Number::Quotient),
            Number::Field => (DataType::Float64, Number::Other),
            Number::Unsigned if has_fraction() => (DataType::Int64, Number::Big),
            _ => return Ok(number),
        };
        for operand in [left, right] {
            **operand = cast(take(operand), operands.clone());
        }
        self.has_new_types = true;
        Ok(quotient)
    }

    /// An unsigned integer and a signed one combine to a decimal, as in `coalesce(sample_count, 0)`.
    fn average_floats(&mut self, average: &mut Expr) {
        let arguments = match average {
            Expr::AggregateFunction(call) => &mut call.params.args,
            Expr::WindowFunction(call) => &mut call.params.args,
            _ => return,
        };
        if let [value] = &mut arguments[..] {
            *value = cast(take(value), DataType::Float64);
            self.has_new_types = true;
        }
    }

    /// Adapts an expression that was planned for integers. A `numeric` rounds ties away from zero, unlike a float.
    fn read_quotients(&self, expr: &mut Expr, parts: &[Number]) -> Result<()> {
        let needs_integers = matches!(expr, Expr::ScalarFunction(_)) && expr.get_type(&self.schema).is_err();
        match expr {
            Expr::Cast(cast) if cast.field.name() == super::operators::IMPLICIT => {
                *expr = take(&mut cast.expr)
            }
            Expr::Cast(cast) if cast.field.data_type().is_integer() => {
                *cast.expr = round().call(vec![take(&mut cast.expr), lit(0)]);
            }
            Expr::ScalarFunction(call) if call.name() == "round" && parts.len() == 1 => {
                call.args.push(lit(0))
            }
            // PostgreSQL would reject `repeat('#', sum(n) / 10)`, which Sextant accepts.
            Expr::ScalarFunction(call) if needs_integers => {
                for (value, _) in
                    call.args.iter_mut().zip(parts).filter(|(_, part)| **part == Number::Quotient)
                {
                    wrap(value, &trunc());
                    *value = cast(take(value), DataType::Int64);
                }
            }
            Expr::BinaryExpr(_) | Expr::Between(_) => {
                let as_float = |mut part| {
                    if let Expr::Placeholder(parameter) = &mut part {
                        parameter.field = Some(Arc::new(Field::new("", DataType::Float64, true)));
                    }
                    Ok(Transformed::yes(part))
                };
                *expr = take(expr).map_children(as_float)?.data;
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the kind of the first column.
    fn subquery(&mut self, query: &mut Subquery) -> Result<Option<Number>> {
        let visible = Vec::from_iter(self.inputs.iter().chain(self.outer.iter().copied()));
        let (plan, columns) = follow(LogicalPlan::clone(&query.subquery), &visible)?;
        self.has_new_types |= columns.differ_from(query.subquery.schema());
        query.subquery = Arc::new(plan);
        update_references(query, &visible);
        Ok(columns.numbers.first().copied())
    }
}

fn update_references(query: &mut Subquery, outer: &[&Columns]) {
    for reference in &mut query.outer_ref_columns {
        if let Expr::OuterReferenceColumn(field, column) = reference {
            update_reference(field, column, outer);
        }
    }
}

/// A reference to an enclosing query has a copy of the column's type.
fn update_reference(field: &mut FieldRef, column: &Column, outer: &[&Columns]) -> Option<Number> {
    let (current, number) = outer.iter().find_map(|rows| rows.find(column))?;
    if field.data_type().is_numeric() && field.data_type() != current.data_type() {
        *field = current.clone();
    }
    Some(number)
}

fn with_new_schema(mut plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_stale = match &mut plan {
        LogicalPlan::Union(union) => {
            union.schema = Arc::new(with_types_of(&union.schema, &coerce_union_schema(&union.inputs)?)?);
            false
        }
        LogicalPlan::Values(rows) => {
            let is_cut = |(value, field): (&Expr, &FieldRef)| {
                field.data_type().is_integer() && type_of(value, &DFSchema::empty()).is_floating()
            };
            rows.values.iter().any(|row| row.iter().zip(rows.schema.fields()).any(is_cut))
        }
        LogicalPlan::RecursiveQuery(_) => true,
        _ => false,
    };
    if is_stale {
        let refusal =
            PgError::unsupported("a quotient without a cast as a column of VALUES or of a recursive query");
        return Err(refusal.with_hint("Cast it to float8 or bigint.").into());
    }
    plan.recompute_schema()
}

//! The rules for operators that change the type of an expression, and so apply while it is planned.

use std::{mem::take, sync::Arc};

use arrow_schema::{DataType, Field, TimeUnit};
use datafusion::{
    common::{DFSchema, Result},
    logical_expr::{
        Cast, Expr, cast, lit,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr},
        sqlparser::ast::BinaryOperator as Op,
    },
};

use super::{is_span, text_of, type_of};
use crate::{
    functions::{
        json::includes,
        temporal::{INTERVAL, SCALE, scale_interval},
    },
    times,
};

/// Searching each prefix of a long chain of operators would take quadratic time.
const FIELD_DEPTH: usize = 8;

/// Names the target of a cast that the statement does not have, until [`unmark`].
pub(super) const IMPLICIT: &str = "implicit";

#[derive(Debug)]
pub(crate) struct Operators;

impl ExprPlanner for Operators {
    fn plan_binary_op(
        &self,
        mut expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        let is_json = |side: &Expr| matches!(type_of(side, schema), found if found.is_string() || matches!(found, DataType::Map(..)));
        match expr.op {
            Op::Plus | Op::Minus | Op::Multiply | Op::Divide => return Ok(arithmetic(expr, schema)),
            Op::AtArrow if is_json(&expr.left) => {
                return Ok(PlannerResult::Planned(includes().call(vec![expr.left, expr.right])));
            }
            Op::ArrowAt if is_json(&expr.left) => {
                return Ok(PlannerResult::Planned(includes().call(vec![expr.right, expr.left])));
            }
            Op::Eq | Op::NotEq
                if text_of(&expr.right).is_some() && type_of(&expr.left, schema) == DataType::Boolean =>
            {
                expr.right = cast(expr.right, DataType::Boolean);
            }
            Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq
                if let Some(text) = text_of(&expr.right)
                    && is_span(&type_of(&expr.left, schema)) =>
            {
                expr.right = interval(text);
            }
            _ => {}
        }
        Ok(PlannerResult::Original(expr))
    }
}

/// A date plus an interval is a timestamp, a float and a numeric give a float, and a number scales an interval.
fn arithmetic(mut expr: RawBinaryExpr, schema: &DFSchema) -> PlannerResult<RawBinaryExpr> {
    let right = type_of(&expr.right, schema);
    // Finding the type of each prefix of a long sum would take quadratic time.
    let is_chain = (right.is_signed_integer() || right.is_floating())
        && matches!(&expr.left, Expr::BinaryExpr(inner) if !type_of(&inner.right, schema).is_temporal());
    let left = if is_chain { DataType::Null } else { type_of(&expr.left, schema) };
    let float = |number| cast(number, DataType::Float64);
    match expr.op {
        Op::Multiply if is_span(&left) && right.is_numeric() => return scaled(expr.left, float(expr.right)),
        Op::Multiply if left.is_numeric() && is_span(&right) => return scaled(expr.right, float(expr.left)),
        Op::Divide if is_span(&left) && right.is_numeric() => {
            return scaled(expr.left, lit(1.0) / float(expr.right));
        }
        // In PostgreSQL, the fields of a time are no integers. `quotients` comes too late for `VALUES` and table functions.
        Op::Divide
            if right.is_integer()
                && (is_field(&expr.left, FIELD_DEPTH) || is_field(&expr.right, FIELD_DEPTH)) =>
        {
            expr.right = float(expr.right)
        }
        // Ranks and some counts are unsigned, and their difference would wrap around.
        Op::Minus if left.is_unsigned_integer() && right.is_unsigned_integer() => {
            expr.left = signed(expr.left);
            expr.right = signed(expr.right);
        }
        _ => {}
    }
    for (operand, own, other) in [(&mut expr.left, &left, &right), (&mut expr.right, &right, &left)] {
        if matches!(expr.op, Op::Plus | Op::Minus)
            && (is_span(other) || matches!(other, DataType::Timestamp(..)))
            && let Some(text) = text_of(operand).filter(|text| times::parse(text).is_none())
        {
            *operand = interval(text);
        } else if *own == DataType::Date32 && is_span(other) {
            *operand = cast(take(operand), DataType::Timestamp(TimeUnit::Nanosecond, None));
        } else if own.is_decimal() && other.is_floating() {
            *operand = float(take(operand));
        } else if *own == DataType::UInt64 && other.is_signed_integer() && operand.as_literal().is_none() {
            // Both would become decimals, whose quotient has a fraction.
            *operand = signed(take(operand));
        }
    }
    PlannerResult::Original(expr)
}

fn interval(text: &str) -> Expr {
    cast(lit(times::interval_with_units(text)), INTERVAL)
}

fn signed(number: Expr) -> Expr {
    Expr::Cast(Cast::new_from_field(Box::new(number), Arc::new(Field::new(IMPLICIT, DataType::Int64, true))))
}

pub(super) fn unmark(cast: &mut Cast) {
    if cast.field.name() == IMPLICIT {
        *cast = Cast::new(take(&mut cast.expr), DataType::Int64);
    }
}

/// Whether a number is computed from a field of a time.
fn is_field(number: &Expr, depth: usize) -> bool {
    let within = |part: &Expr| depth > 0 && is_field(part, depth - 1);
    match number {
        Expr::ScalarFunction(call) => call.name() == "date_part",
        Expr::BinaryExpr(arithmetic) => within(&arithmetic.left) || within(&arithmetic.right),
        Expr::AggregateFunction(call) => {
            call.func.name() != "count" && call.params.args.first().is_some_and(within)
        }
        _ => false,
    }
}

/// A chain of factors makes one call, because calls take more stack than the limits assume for operators.
fn scaled(mut span: Expr, factor: Expr) -> PlannerResult<RawBinaryExpr> {
    if let Expr::ScalarFunction(call) = &mut span
        && let (SCALE, [_, earlier]) = (call.func.name(), &mut call.args[..])
    {
        *earlier = take(earlier) * factor;
        return PlannerResult::Planned(span);
    }
    PlannerResult::Planned(scale_interval().call(vec![span, factor]))
}

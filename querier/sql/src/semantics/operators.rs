//! The rules for operators that change the type of an expression, and so apply while it is planned.

use std::mem::take;

use arrow_schema::{DataType, TimeUnit};
use datafusion::{
    common::{DFSchema, Result},
    logical_expr::{
        Expr, cast, lit,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr},
        sqlparser::ast::BinaryOperator as Op,
    },
};

use super::{is_span, text_of, type_of};
use crate::functions::{
    json::includes,
    temporal::{SCALE, scale_interval},
};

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
            _ => {}
        }
        Ok(PlannerResult::Original(expr))
    }
}

/// A date plus an interval is a timestamp, a float and a numeric give a float, and a number scales an interval.
fn arithmetic(mut expr: RawBinaryExpr, schema: &DFSchema) -> PlannerResult<RawBinaryExpr> {
    let right = type_of(&expr.right, schema);
    // Finding the type of each prefix of a long sum would take quadratic time.
    let is_chain = (right.is_integer() || right.is_floating())
        && matches!(&expr.left, Expr::BinaryExpr(inner) if !type_of(&inner.right, schema).is_temporal());
    let left = if is_chain { DataType::Null } else { type_of(&expr.left, schema) };
    let float = |number| cast(number, DataType::Float64);
    match expr.op {
        Op::Multiply if is_span(&left) && right.is_numeric() => return scaled(expr.left, float(expr.right)),
        Op::Multiply if left.is_numeric() && is_span(&right) => return scaled(expr.right, float(expr.left)),
        Op::Divide if is_span(&left) && right.is_numeric() => {
            return scaled(expr.left, lit(1.0) / float(expr.right));
        }
        // In PostgreSQL, the fields of a time are no integers.
        Op::Divide if matches!(&expr.left, Expr::ScalarFunction(call) if call.name() == "date_part") => {
            expr.left = float(expr.left)
        }
        _ => {}
    }
    for (operand, own, other) in [(&mut expr.left, &left, &right), (&mut expr.right, &right, &left)] {
        if *own == DataType::Date32 && is_span(other) {
            *operand = cast(take(operand), DataType::Timestamp(TimeUnit::Nanosecond, None));
        } else if own.is_decimal() && other.is_floating() {
            *operand = float(take(operand));
        }
    }
    PlannerResult::Original(expr)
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

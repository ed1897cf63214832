//! The type that PostgreSQL would give a number, as far as it decides a division.

use arrow_schema::DataType;
use datafusion::{
    common::ScalarValue,
    logical_expr::{Expr, Operator as Op},
};

use crate::{functions::scalars::TYPED, semantics::operators::IMPLICIT};

/// An operation on several numbers gives the greatest of their kinds. An array has the kind of its elements.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Number {
    /// An `integer`, whose sum is a `bigint`. Small literals are, although they have 64 bits here.
    Small,
    /// A `bigint`, whose sum is a `numeric`.
    Big,
    /// A `bigint` that is computed from an unsigned one, and so may be a decimal here.
    Unsigned,
    /// A `numeric` that is an integer here.
    Sum,
    /// A `numeric` that is a float here, because a sum was divided.
    Quotient,
    /// A field of a time or a rounded integer, which are integers here.
    Field,
    /// Any other value.
    Other,
}

impl Number {
    pub(super) fn of_type(data_type: &DataType) -> Self {
        match data_type {
            DataType::Int64 | DataType::UInt32 => Self::Big,
            DataType::UInt64 => Self::Unsigned,
            DataType::Dictionary(_, value) => Self::of_type(value),
            DataType::List(item) => Self::of_type(item.data_type()),
            small if small.is_integer() || small.is_null() => Self::Small,
            _ => Self::Other,
        }
    }

    /// The kind of an expression whose children have the kinds `parts`. `None` if its type decides.
    pub(super) fn of(expr: &Expr, parts: &[Self]) -> Option<Self> {
        match expr {
            Expr::Literal(ScalarValue::Int64(Some(number)), _) if i32::try_from(*number).is_ok() => {
                Some(Self::Small)
            }
            Expr::Alias(_) | Expr::Negative(_) => parts.first().copied(),
            Expr::Cast(cast) if cast.field.name() == IMPLICIT => parts.first().copied(),
            Expr::BinaryExpr(binary) => match binary.op {
                Op::Plus | Op::Minus | Op::Multiply | Op::Divide | Op::Modulo => parts.iter().max().copied(),
                Op::BitwiseAnd
                | Op::BitwiseOr
                | Op::BitwiseXor
                | Op::BitwiseShiftLeft
                | Op::BitwiseShiftRight => parts.iter().max().copied(),
                _ => Some(Self::Other),
            },
            Expr::Case(case) => {
                let branches = parts[usize::from(case.expr.is_some())..].chunks(2);
                branches.filter_map(<[_]>::last).max().copied()
            }
            Expr::ScalarFunction(call) => Self::of_call(call.name(), parts),
            Expr::AggregateFunction(call) => Self::of_call(call.func.name(), parts),
            Expr::WindowFunction(call) => Self::of_call(call.fun.name(), parts),
            _ => None,
        }
    }

    fn of_call(function: &str, parts: &[Self]) -> Option<Self> {
        let first = *parts.first()?;
        match function {
            "sum" if first == Self::Small => Some(Self::Big),
            "sum" => Some(first.max(Self::Sum)),
            "round" if first < Self::Sum => Some(Self::Field),
            "date_part" => Some(Self::Field),
            "coalesce" | "nvl" | "greatest" | "least" | "make_array" | "generate_series" => {
                parts.iter().max().copied()
            }
            "abs" | "nullif" | "round" | "array_element" | "percentile_of" | TYPED => Some(first),
            "min" | "max" | "any_value" | "array_agg" | "first_value" | "last_value" | "nth_value"
            | "lag" | "lead" => Some(first),
            "median" | "floor" | "ceil" | "trunc" if first >= Self::Sum => Some(first),
            "array_length" | "cardinality" | "ntile" => Some(Self::Small),
            _ => None,
        }
    }
}

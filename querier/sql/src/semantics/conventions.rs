//! Values as text, and ties in `round`. Where PostgreSQL and DuckDB differ, neither is wrong, and each protocol has its own results.

use std::sync::Arc;

use arrow_schema::DataType;
use datafusion::{
    common::DFSchema,
    logical_expr::{BinaryExpr, Expr, Operator as Op},
};

use super::{is_numeric_constant, type_of, wrap};
use crate::functions::values::{as_text, round_ties_even};

/// A session with this extension spells not only times but all values as PostgreSQL does, and its `round` takes ties to the even number.
#[derive(Debug)]
pub struct PostgresConventions;

pub(super) fn apply(expr: &mut Expr, schema: &DFSchema, is_postgres: bool) {
    let prints_differently = |from: &DataType| from.is_temporal() || (is_postgres && is_disputed(from));
    let stringify = |value: &mut Expr| {
        let from = type_of(value, schema);
        if prints_differently(&from) && !from.is_nested() {
            wrap(value, &as_text());
        }
    };
    match expr {
        Expr::Cast(cast)
            if cast.field.data_type().is_string() && prints_differently(&type_of(&cast.expr, schema)) =>
        {
            wrap(&mut cast.expr, &as_text())
        }
        Expr::ScalarFunction(call) => match (call.func.name(), &mut call.args[..]) {
            ("round", [value])
                if is_postgres
                    && type_of(value, schema) == DataType::Float64
                    && !is_numeric_constant(value) =>
            {
                call.func = Arc::new(round_ties_even());
            }
            ("concat" | "concat_ws", values) => {
                for value in values {
                    if is_postgres && type_of(value, schema) == DataType::Boolean {
                        wrap(value, &as_text());
                    }
                    stringify(value);
                }
            }
            _ => {}
        },
        Expr::BinaryExpr(BinaryExpr { left, op: Op::StringConcat, right }) => {
            // Finding the type of each prefix of a long chain would take quadratic time.
            let is_chain = matches!(&**left, Expr::BinaryExpr(inner) if inner.op == Op::StringConcat);
            let is_scalar = |side: &Expr| !matches!(type_of(side, schema), found if found.is_nested() || found.is_binary());
            if (!is_chain || prints_differently(&type_of(right, schema)))
                && is_scalar(left)
                && is_scalar(right)
            {
                stringify(left);
                stringify(right);
            }
        }
        _ => {}
    }
}

fn is_disputed(from: &DataType) -> bool {
    let is_container = from.is_nested() && !matches!(from, DataType::Union(..));
    from.is_floating() || from.is_decimal() || from.is_binary() || is_container
}

//! Keeps a sample from a wrong clock from failing a statement. Buckets, casts and comparisons with log times compute in nanoseconds,
//! which end in the year 2262, or in calendar dates.

use arrow_schema::{DataType, TimeUnit};
use datafusion::logical_expr::ExprSchemable;
use datafusion::{
    common::{
        DFSchema, Result, ScalarValue,
        config::ConfigOptions,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    functions::core::{greatest, least},
    logical_expr::{
        Between, BinaryExpr, Case, Cast, Expr, LogicalPlan, Operator, cast, expr_rewriter::FunctionRewrite,
        lit, try_cast, utils::merge_schema,
    },
};

use crate::operator::time_type;

/// The type of an expression that is not constant. Comparisons with constants stay as they are, so that scans can apply them.
fn variable_type(expr: &Expr, schema: &DFSchema) -> Option<DataType> {
    (expr.any_column_refs() || expr.contains_outer()).then(|| expr.get_type(schema).ok())?
}

/// For a cast of a sample time that can fail, a type with the range of its target.
fn cast_range(cast: &Cast, schema: &DFSchema) -> Option<DataType> {
    use DataType as T;
    let range = match cast.field.data_type() {
        finer @ T::Timestamp(TimeUnit::Microsecond | TimeUnit::Nanosecond, _) => finer.clone(),
        // Arrow fails on dates even in a TRY_CAST. Microseconds cover about as many years as its calendar.
        T::Date32 | T::Time64(_) | T::Utf8 | T::Utf8View => {
            T::Timestamp(TimeUnit::Microsecond, Some("UTC".into()))
        }
        _ => return None,
    };
    (variable_type(&cast.expr, schema)? == time_type()).then_some(range)
}

/// Whether a cast will yield NULLs that the schema of `plan` does not announce.
pub(crate) fn adds_nulls(plan: &LogicalPlan) -> bool {
    let search = plan.apply_with_subqueries(|node| {
        let schema = std::cell::LazyCell::new(|| merge_schema(&node.inputs()));
        node.apply_expressions(|root| {
            let found = root
                .exists(|expr| Ok(matches!(expr, Expr::Cast(cast) if cast_range(cast, &schema).is_some())))?;
            Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    });
    matches!(search, Ok(TreeNodeRecursion::Stop))
}

fn is_simple(expr: &Expr) -> bool {
    matches!(
        expr.exists(|part| Ok(matches!(
            part,
            Expr::Case(_) | Expr::ScalarSubquery(_) | Expr::InSubquery(_) | Expr::Exists(_)
        ))),
        Ok(false)
    )
}

fn clamped(time: Expr) -> Expr {
    let bound = |nanoseconds: i64| {
        lit(ScalarValue::TimestampMillisecond(Some(nanoseconds / 1_000_000), Some("UTC".into())))
    };
    let clamped = greatest().call(vec![least().call(vec![time.clone(), bound(i64::MAX)]), bound(i64::MIN)]);
    // Both functions skip NULL.
    Expr::Case(Case::new(None, vec![(Box::new(time.is_not_null()), Box::new(clamped))], None))
}

/// The time that an expression has [`clamped`].
pub(crate) fn unclamped(expr: &Expr) -> Option<&Expr> {
    let Expr::Case(case) = expr else { return None };
    let Expr::IsNotNull(time) = &*case.when_then_expr.first()?.0 else { return None };
    (*expr == clamped(*time.clone())).then_some(time)
}

/// Clamps sample times that are compared with nanoseconds to the range of those, which keeps their order.
fn clamp<const N: usize>(operands: [&mut Expr; N], schema: &DFSchema) -> bool {
    let types = operands.each_ref().map(|operand| variable_type(operand, schema));
    let has_nanoseconds =
        types.iter().any(|found| matches!(found, Some(DataType::Timestamp(TimeUnit::Nanosecond, _))));
    let mut changed = false;
    for (operand, found) in operands.into_iter().zip(types) {
        // The operand is copied, so nested comparisons would grow exponentially.
        if has_nanoseconds && found == Some(time_type()) && is_simple(operand) {
            *operand = clamped(std::mem::take(operand));
            changed = true;
        }
    }
    changed
}

#[derive(Debug)]
pub(super) struct NullOutOfRange;

impl FunctionRewrite for NullOutOfRange {
    fn name(&self) -> &str {
        "null_out_of_range"
    }

    fn rewrite(&self, mut expr: Expr, schema: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        if let Expr::ScalarFunction(call) = &mut expr
            && matches!(call.name(), "date_bin" | "date_trunc")
            && let Some(time) = call.args.get_mut(1)
            && time.get_type(schema).is_ok_and(|found| found == time_type())
        {
            let nanoseconds = DataType::Timestamp(TimeUnit::Nanosecond, Some("UTC".into()));
            *time = cast(try_cast(std::mem::take(time), nanoseconds), time_type());
            return Ok(Transformed::yes(expr));
        }
        let changed = match &mut expr {
            Expr::Cast(cast) => match cast_range(cast, schema) {
                Some(range) if range == *cast.field.data_type() => {
                    return Ok(Transformed::yes(try_cast(std::mem::take(&mut *cast.expr), range)));
                }
                Some(range) => {
                    *cast.expr = try_cast(std::mem::take(&mut *cast.expr), range);
                    true
                }
                None => false,
            },
            Expr::BinaryExpr(BinaryExpr {
                left,
                right,
                op:
                    Operator::Eq | Operator::NotEq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq,
            }) => clamp([&mut **left, &mut **right], schema),
            Expr::Between(Between { expr, low, high, .. }) => {
                clamp([&mut **expr, &mut **low, &mut **high], schema)
            }
            _ => false,
        };
        Ok(Transformed::new_transformed(expr, changed))
    }
}

//! Makes integer operators fail on overflow, where DataFusion's wrap around.

use datafusion::{
    common::{
        DFSchema, Result, ScalarValue,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{
        BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator as Op, expr_rewriter::NamePreserver, lit,
        utils::merge_schema,
    },
};

use crate::functions::arithmetic::{self, checked};

/// The plan must be analyzed, so that both operands have one type, and its constants not yet folded.
pub(super) fn check(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let (schema, names) = (merge_schema(&plan.inputs()), NamePreserver::new(&plan));
    let rewrite = |root: Expr| {
        let name = names.save(&root);
        Ok(root.transform_up(|expr| operator(expr, &schema))?.update_data(|root| name.restore(root)))
    };
    plan.map_expressions(|root| match root {
        Expr::GroupingSet(_) => root.map_children(rewrite),
        _ => rewrite(root),
    })
}

/// DataFusion checks divisions itself, but one that continues a chain must not split its call.
fn needs_call(left: &Expr, op: Op) -> bool {
    match op {
        Op::Divide | Op::Modulo => {
            matches!(left, Expr::ScalarFunction(call) if call.name() == arithmetic::NAME)
        }
        _ => matches!(op, Op::Plus | Op::Minus | Op::Multiply),
    }
}

fn operator(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let integer_type = |operand: &Expr| operand.get_type(schema).ok().filter(|found| found.is_integer());
    Ok(match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right })
            if needs_call(&left, op) && integer_type(&right).is_some() && integer_type(&left).is_some() =>
        {
            Transformed::yes(checked(*left, op, *right))
        }
        Expr::Negative(value) if let Some(found) = integer_type(&value) => {
            Transformed::yes(checked(lit(ScalarValue::new_zero(&found)?), Op::Minus, *value))
        }
        other => Transformed::no(other),
    })
}

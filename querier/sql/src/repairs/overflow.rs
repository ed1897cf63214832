//! Makes integer operators fail on overflow, where DataFusion's wrap around.

use std::sync::Arc;

use arrow_schema::{ArrowError, Schema};
use datafusion::{
    arrow::array::{RecordBatch, RecordBatchOptions},
    common::{
        DFSchema, DataFusionError, Result, ScalarValue,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{
        BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator as Op,
        execution_props::ExecutionProps,
        expr_rewriter::NamePreserver,
        lit,
        physical_planning_context::PhysicalPlanningContext,
        planner::RelationPlannerContext,
        simplify::SimplifyContext,
        sqlparser::ast::{FunctionArg, FunctionArgExpr},
        utils::merge_schema,
    },
    optimizer::simplify_expressions::ExprSimplifier,
    physical_expr::create_physical_expr,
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

/// DataFusion folds the argument of a table function while it plans, so [`check`] never sees it. Other errors are left to that function.
pub(super) fn check_argument(argument: FunctionArg, context: &mut dyn RelationPlannerContext) -> Result<()> {
    let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument else { return Ok(()) };
    match context.sql_to_expr(argument, &DFSchema::empty()).and_then(evaluate_checked) {
        Err(error) if is_overflow(&error) => Err(error),
        _ => Ok(()),
    }
}

fn evaluate_checked(constant: Expr) -> Result<()> {
    let schema = DFSchema::empty();
    let simplifier = ExprSimplifier::new(SimplifyContext::builder().with_current_time().build());
    let checked = simplifier.coerce(constant, &schema)?.transform_up(|expr| operator(expr, &schema))?;
    if checked.transformed {
        let one_row = RecordBatchOptions::new().with_row_count(Some(1));
        let row = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &one_row)?;
        let folded = simplifier.simplify(checked.data)?;
        create_physical_expr(&folded, &schema, &ExecutionProps::new(), &PhysicalPlanningContext::default())?
            .evaluate(&row)?;
    }
    Ok(())
}

fn is_overflow(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::ArrowError(cause, _) if matches!(**cause, ArrowError::ArithmeticOverflow(_)))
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

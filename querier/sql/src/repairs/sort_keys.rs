//! DataFusion does not recognise its own order by some expressions, such as `labels['code'] > '3'`, and rejects the plan.

use std::{mem::take, sync::Arc};

use datafusion::{
    common::{Column, Result, tree_node::Transformed},
    logical_expr::{Expr, LogicalPlan, Projection, expr_rewriter::NamePreserver},
};

use super::exprs;

/// Computes the keys of a sort or a window in its input.
pub(super) fn compute_first(mut plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let (columns, names, mut added) = (plan.schema().columns(), NamePreserver::new(&plan), Vec::new());
    let mut extract = |key: &mut Expr| {
        if key.any_column_refs() && key.try_as_col().is_none() {
            let column = Column::new_unqualified(format!("__sort_key_{}", added.len()));
            added.push(take(key).unalias().alias(&column.name));
            *key = Expr::Column(column);
        }
    };
    let input = match &mut plan {
        LogicalPlan::Sort(sort) => {
            sort.expr.iter_mut().for_each(|key| extract(&mut key.expr));
            &mut sort.input
        }
        LogicalPlan::Window(window) => {
            for item in &mut window.window_expr {
                let name = names.save(item);
                let mut call = take(item).unalias_nested().data;
                if let Expr::WindowFunction(call) = &mut call {
                    call.params.partition_by.iter_mut().for_each(&mut extract);
                    call.params.order_by.iter_mut().for_each(|key| extract(&mut key.expr));
                }
                *item = name.restore(call);
            }
            &mut window.input
        }
        _ => return Ok(Transformed::no(plan)),
    };
    if added.is_empty() {
        return Ok(Transformed::no(plan));
    }
    let items = [exprs(&input.schema().columns()), added].concat();
    *input = Arc::new(LogicalPlan::Projection(Projection::try_new(items, input.clone())?));
    let rows = Projection::try_new(exprs(&columns), plan.recompute_schema()?.into())?;
    Ok(Transformed::yes(LogicalPlan::Projection(rows)))
}

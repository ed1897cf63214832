//! DataFusion moves a condition without columns below any aggregate. A total then keeps its row, and `random()` samples the input.

use datafusion::{
    common::{Result, tree_node::Transformed},
    logical_expr::{Expr, LogicalPlan},
    optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule, push_down_filter::PushDownFilter},
};

/// Stands in for DataFusion's rule, under its name.
#[derive(Debug, Default)]
pub(super) struct SoundPushdown(PushDownFilter);

impl OptimizerRule for SoundPushdown {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let (mut input, mut is_volatile) = (&plan, false);
        while let LogicalPlan::Filter(filter) = input {
            is_volatile |= filter.predicate.is_volatile();
            input = &filter.input;
        }
        let must_stay = match input {
            LogicalPlan::Aggregate(groups) => {
                is_volatile || matches!(groups.group_expr[..], [] | [Expr::GroupingSet(_)])
            }
            LogicalPlan::Distinct(_) | LogicalPlan::Window(_) => is_volatile,
            _ => false,
        };
        if must_stay { Ok(Transformed::no(plan)) } else { self.0.rewrite(plan, config) }
    }
}

//! Adjusts the stages that the distributed planner has cut from a SQL plan.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        config::ConfigOptions,
        tree_node::{Transformed, TreeNode},
    },
    datasource::source::DataSourceExec,
    physical_optimizer::{PhysicalOptimizerRule, filter_pushdown::FilterPushdown},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        empty::EmptyExec,
        execution_plan::replace_children_if_necessary,
        placeholder_row::PlaceholderRowExec,
        sorts::{sort::SortExec, sort_preserving_merge::SortPreservingMergeExec},
    },
};
use datafusion_distributed::{
    DistributedLeafExec, NetworkBoundary, NetworkBoundaryExt, NetworkCoalesceExec, Stage,
};

use super::fragment::FragmentExec;
use crate::sql::LogTableScan;

type Plan = Arc<dyn ExecutionPlan>;

/// Whether other queriers can run a stage. Table functions such as `traceql()` are bound to the coordinator.
pub(super) fn is_portable(stage: &Plan) -> bool {
    if stage.is_network_boundary() {
        return true;
    }
    match &stage.children()[..] {
        [] => {
            stage.is::<DistributedLeafExec>()
                || stage.is::<FragmentExec>()
                || stage.is::<DataSourceExec>()
                || stage.is::<EmptyExec>()
                || stage.is::<PlaceholderRowExec>()
        }
        inputs => inputs.iter().copied().all(is_portable),
    }
}

/// Makes each task merge its sorted partitions. They share one connection with a bounded buffer, which a partition whose
/// rows sort late could fill while the coordinator waits for another.
pub fn merging_on_workers(plan: Plan) -> Result<Plan> {
    let merge_below = |node: Plan| -> Result<Transformed<Plan>> {
        let Some(merge) = node.downcast_ref::<SortPreservingMergeExec>() else {
            return Ok(Transformed::no(node));
        };
        let mut stage = merge.input().downcast_ref::<NetworkCoalesceExec>().map(|n| n.input_stage().clone());
        let Some(Stage::Local(local)) = &mut stage else { return Ok(Transformed::no(node)) };
        if local.plan.output_partitioning().partition_count() < 2 {
            return Ok(Transformed::no(node));
        }
        let own = SortPreservingMergeExec::new(merge.expr().clone(), local.plan.clone());
        local.plan = Arc::new(own.with_fetch(merge.fetch()));
        let tasks: Plan = NetworkCoalesceExec::try_new(local.plan.clone(), local.tasks, 1)?
            .with_input_stage(Stage::Local(local.clone()))?;
        replace_children_if_necessary(node, vec![tasks]).map(Transformed::yes)
    };
    Ok(plan.transform_up(merge_below)?.data)
}

/// Connects a task's `ORDER BY … LIMIT` to its scan of lines, which then skips row groups. A task's scan does not get
/// the coordinator's dynamic filters, because those of joins hold only within one task.
pub(super) fn with_top_k_filters(task: Plan, options: &ConfigOptions) -> Result<Plan> {
    fn reads_only_lines(node: &Plan) -> bool {
        match node.children()[..] {
            [input] => reads_only_lines(input),
            _ => LogTableScan::of(&**node).is_some(),
        }
    }
    let connect =
        |node: Plan| match node.is::<SortExec>() && node.fetch().is_some() && reads_only_lines(&node) {
            true => FilterPushdown::new_post_optimization().optimize(node, options).map(Transformed::yes),
            false => Ok(Transformed::no(node)),
        };
    Ok(task.transform_up(connect)?.data)
}

//! Adjusts the stages that the distributed planner has cut from a SQL plan.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNode},
    },
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, execution_plan::replace_children_if_necessary,
        joins::NestedLoopJoinExec, sorts::sort_preserving_merge::SortPreservingMergeExec,
    },
    prelude::SessionConfig,
};
use datafusion_distributed::{
    DesiredTaskCountEvent, DesiredTaskCountEventResponse, DistributedExt, NetworkBoundary,
    NetworkCoalesceExec, Stage,
};

use super::{interrupt::Watched, logs_task, series_task};
use crate::table::distribute_table_scans;

type Plan = Arc<dyn ExecutionPlan>;

/// Lets a session distribute the scans of all tables.
pub(super) fn distribute_scans(config: SessionConfig) -> SessionConfig {
    distribute_table_scans(config)
        .with_distributed_desired_task_count_handler(task_count)
        .with_distributed_desired_task_count_handler(series_task::task_count)
        .with_distributed_scale_up_leaf_node_handler(series_task::scale_up)
        .with_distributed_desired_task_count_handler(logs_task::task_count)
        .with_distributed_scale_up_leaf_node_handler(logs_task::scale_up)
}

/// Keeps a nested-loop join in one task, and so on the coordinator, if it checks the cancel flag, which cannot be serialized.
fn task_count(event: DesiredTaskCountEvent<'_>) -> Option<Result<DesiredTaskCountEventResponse>> {
    let filter = event.plan.downcast_ref::<NestedLoopJoinExec>()?.filter()?;
    filter.expression().is::<Watched>().then(|| Ok(DesiredTaskCountEventResponse::maximum(1)))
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

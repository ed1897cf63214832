//! Adjusts the stages that the distributed planner has cut from a SQL plan.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNode},
    },
    datasource::source::DataSourceExec,
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, empty::EmptyExec,
        execution_plan::replace_children_if_necessary, joins::NestedLoopJoinExec,
        placeholder_row::PlaceholderRowExec, sorts::sort_preserving_merge::SortPreservingMergeExec,
    },
};
use datafusion_distributed::{
    DesiredTaskCountEvent, DesiredTaskCountEventResponse, DistributedLeafExec, NetworkBoundary,
    NetworkBoundaryExt, NetworkCoalesceExec, Stage,
};

use super::fragment::FragmentExec;
use crate::sql::Watched;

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

/// Keeps a nested-loop join in one task, and so on the coordinator, if it checks the cancel flag, which cannot be serialized.
pub(super) fn task_count(event: DesiredTaskCountEvent<'_>) -> Option<Result<DesiredTaskCountEventResponse>> {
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

//! A nested-loop join that runs out of memory executes its first input again, to spill it. DataFusion does not reset that input.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use datafusion::{
    common::{JoinType, Result, resources_err, tree_node::TreeNode},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, execution_plan::reset_plan_states, joins::NestedLoopJoinExec,
    },
};
use datafusion_distributed::NetworkBoundaryExt;

type Plan = Arc<dyn ExecutionPlan>;

#[derive(Clone, Debug)]
pub(super) struct Rerun {
    has_run: Arc<AtomicBool>,
    is_sound: bool,
}

impl Rerun {
    pub fn of(plan: &dyn ExecutionPlan) -> Option<Self> {
        use JoinType::*;
        let join = plan.downcast_ref::<NestedLoopJoinExec>()?;
        // After spilling, each partition would return the left rows by its own matches alone.
        let needs_all_matches = matches!(join.join_type(), Left | LeftSemi | LeftAnti | LeftMark | Full);
        let is_divided = join.right().output_partitioning().partition_count() > 1;
        let is_remote = join.left().exists(|node| Ok(node.is_network_boundary())).unwrap_or(true);
        Some(Self { has_run: Arc::default(), is_sound: !(needs_all_matches && is_divided || is_remote) })
    }

    /// For a copy of the plan, such as the next iteration of a recursive CTE.
    pub fn renewed(&self) -> Self {
        Self { has_run: Arc::default(), is_sound: self.is_sound }
    }

    /// The plan to execute for the join's first input.
    pub fn next(&self, input: &Plan) -> Result<Plan> {
        match (self.has_run.swap(true, Relaxed), self.is_sound) {
            (false, _) => Ok(input.clone()),
            (true, true) => reset_plan_states(input.clone()),
            (true, false) => {
                resources_err!("a join without an equality needs more memory for its first input")
            }
        }
    }
}

//! Sets up a session's joins. Hash joins cannot spill, so a statement that runs out of memory restarts with merge joins (ADR 41).

use std::sync::{Arc, atomic::Ordering::Relaxed};

use arrow_schema::{DataType, SortOptions};
use datafusion::{
    common::{
        Result,
        config::{ConfigOptions, SpillCompression},
        tree_node::{Transformed, TreeNode},
    },
    execution::SessionStateBuilder,
    physical_expr::{PhysicalExprRef, expressions::cast},
    physical_optimizer::{PhysicalOptimizerRule, optimizer::PhysicalOptimizer},
    physical_plan::{
        ExecutionPlan, StatisticsArgs, StatisticsContext,
        aggregates::AggregateExec,
        joins::{HashJoinExec, SortMergeJoinExec},
    },
};

use super::{asof, regroup::Regroup, unordered::HideOrders};
use crate::session::Budget;

/// The first two find a column by its name, which both sides of a join may have. The last mistakes an inner aggregate for one with `FILTER`.
/// Our scans need none of them: they get conditions from the logical plan and from `pruning`, and their statistics are estimates.
const UNSOUND_RULES: [&str; 3] = ["FilterPushdown", "FilterPushdown(Post)", "aggregate_statistics"];

/// The first restart keeps the hash joins with at most this many estimated rows, and the second keeps none.
const SMALL_ROWS: usize = 8192;

/// The next limit for a statement whose largest hash table was estimated at `hashed_rows`, or `None` if it had none.
pub(super) fn fewer_hashed_rows(hashed_rows: usize) -> Option<usize> {
    [SMALL_ROWS, 0].into_iter().find(|&most| most < hashed_rows)
}

pub(super) fn set_up(
    mut builder: SessionStateBuilder,
    budget: &Arc<Budget>,
    hashed_rows_max: Option<usize>,
) -> SessionStateBuilder {
    let options = builder.config().get_or_insert_default().options_mut();
    if hashed_rows_max.is_some() {
        // Both inputs go to disk, and sorted keys compress well.
        options.execution.spill_compression = SpillCompression::Zstd;
    }
    let rules = &mut builder.physical_optimizers().get_or_insert_with(PhysicalOptimizer::new).rules;
    rules.retain(|rule| !UNSOUND_RULES.contains(&rule.name()));
    rules.insert(0, Arc::new(HideOrders));
    let place = rules.iter().position(|rule| rule.name() == "join_selection").map_or(0, |at| at + 1);
    rules.insert(place, Arc::new(MergeLargeJoins { budget: budget.clone(), hashed_rows_max }));
    let regroup = Regroup { budget: budget.clone(), is_restart: hashed_rows_max.is_some() };
    asof::set_up(builder.with_optimizer_rule(Arc::new(regroup)))
}

fn rows_of(plan: &Arc<dyn ExecutionPlan>) -> Result<usize> {
    let statistics = StatisticsContext::new().compute(&**plan, &StatisticsArgs::new())?;
    Ok(statistics.num_rows.get_value().map_or(usize::MAX, |rows| 1.max(*rows)))
}

fn is_grouped(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.is::<AggregateExec>() || matches!(plan.children()[..], [input] if is_grouped(input))
}

/// DataFusion expects as many groups as rows, so it would keep a table in memory to join it with its own averages.
fn with_groups_first(plan: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    const GROUP_ROWS: usize = 5;
    if let Some(join) = plan.downcast_ref::<HashJoinExec>().filter(|join| !join.null_aware)
        && is_grouped(join.right())
        && !is_grouped(join.left())
        && rows_of(join.right())? / GROUP_ROWS < rows_of(join.left())?
    {
        return join.swap_inputs(*join.partition_mode()).map(Transformed::yes);
    }
    Ok(Transformed::no(plan))
}

/// Semi and anti merge joins cannot compare dictionaries.
fn plain(key: &PhysicalExprRef, input: &Arc<dyn ExecutionPlan>) -> Result<PhysicalExprRef> {
    match key.data_type(&input.schema())? {
        DataType::Dictionary(_, values) => cast(key.clone(), &input.schema(), *values),
        _ => Ok(key.clone()),
    }
}

#[derive(Debug)]
struct MergeLargeJoins {
    budget: Arc<Budget>,
    hashed_rows_max: Option<usize>,
}

impl PhysicalOptimizerRule for MergeLargeJoins {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let replace = |plan: Arc<dyn ExecutionPlan>| {
            // A merge join lacks the rules of `NOT IN` for NULL.
            let can_merge = |join: &&HashJoinExec| !join.null_aware && !join.contains_projection();
            let Some(join) = plan.downcast_ref::<HashJoinExec>().filter(can_merge) else {
                return Ok(Transformed::no(plan));
            };
            let rows = rows_of(join.left())?;
            if self.hashed_rows_max.is_none_or(|most| rows <= most) {
                self.budget.hashed_rows.fetch_max(rows, Relaxed);
                return Ok(Transformed::no(plan));
            }
            let on = join
                .on()
                .iter()
                .map(|(left, right)| Ok((plain(left, join.left())?, plain(right, join.right())?)));
            let merge = SortMergeJoinExec::try_new(
                join.left().clone(),
                join.right().clone(),
                on.collect::<Result<_>>()?,
                join.filter().cloned(),
                *join.join_type(),
                vec![SortOptions::default(); join.on().len()],
                join.null_equality(),
            )?;
            Ok(Transformed::yes(Arc::new(merge) as _))
        };
        Ok(plan.transform_up(with_groups_first)?.data.transform_down(replace)?.data)
    }

    fn name(&self) -> &str {
        "MergeLargeJoins"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

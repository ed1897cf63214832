//! Hides what DataFusion wrongly derives about the rows of joins, unions and grouping sets, since it would omit sorts and split groups.
//!
//! It believes that a constant stays one where an outer join or `ROLLUP` adds NULLs, and that a join of two sorted inputs is sorted by
//! the keys of both. It sorts each input of a union without the keys that are constant or repeated there, and then misses the order.

use std::{fmt, sync::Arc};

use datafusion::{
    common::{
        JoinType, Result, Statistics,
        config::ConfigOptions,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
        utils::take_function_args,
    },
    execution::{SendableRecordBatchStream, TaskContext},
    logical_expr::Operator,
    physical_expr::{
        EquivalenceProperties, PhysicalExprRef, expressions::BinaryExpr, split_conjunction,
        utils::collect_columns,
    },
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs,
        aggregates::AggregateExec,
        execution_plan::{CardinalityEffect, EvaluationType, replace_children_if_necessary},
        filter::FilterExec,
        joins::{HashJoinExec, NestedLoopJoinExec},
        projection::ProjectionExec,
        statistics::ChildStats,
        union::UnionExec,
    },
};

type Plan = Arc<dyn ExecutionPlan>;

/// Must be the first rule.
#[derive(Debug)]
pub(super) struct HideOrders;

impl PhysicalOptimizerRule for HideOrders {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        let step = |node: Plan| match is_misjudged(&*node) {
            true => Ok(Transformed::yes(UnorderedExec::above(node))),
            false => Ok(Transformed::no(node)),
        };
        Ok(plan.transform_up(step)?.data)
    }

    fn name(&self) -> &str {
        "HideOrders"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn is_misjudged(node: &dyn ExecutionPlan) -> bool {
    let hashed = node.downcast_ref().map(HashJoinExec::join_type);
    let join = hashed.or(node.downcast_ref().map(NestedLoopJoinExec::join_type));
    join.is_some_and(|kind| kind.is_outer() || *kind == JoinType::Inner)
        || node.is::<UnionExec>()
        || node.downcast_ref::<AggregateExec>().is_some_and(|groups| groups.group_expr().has_grouping_set())
        || node
            .downcast_ref::<FilterExec>()
            .is_some_and(|filter| split_conjunction(filter.predicate()).into_iter().any(is_circular))
}

/// After `f(x) = x`, DataFusion sorts by `f(x)` instead of `x`, and then misses that order.
fn is_circular(condition: &PhysicalExprRef) -> bool {
    condition.downcast_ref::<BinaryExpr>().is_some_and(|test| {
        *test.op() == Operator::Eq
            && !collect_columns(test.left()).is_disjoint(&collect_columns(test.right()))
    })
}

/// Passes its input on, without any known order, constant or equality.
#[derive(Debug)]
pub(crate) struct UnorderedExec {
    input: Plan,
    properties: Arc<PlanProperties>,
}

impl UnorderedExec {
    pub(crate) fn above(input: Plan) -> Plan {
        let properties = PlanProperties::clone(input.properties())
            .with_eq_properties(EquivalenceProperties::new(input.schema()))
            .with_evaluation_type(EvaluationType::Lazy);
        Arc::new(Self { input, properties: properties.into() })
    }

    pub(crate) fn above_only(inputs: Vec<Plan>) -> Result<Plan> {
        take_function_args(Self::static_name(), inputs).map(|[input]| Self::above(input))
    }
}

impl DisplayAs for UnorderedExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for UnorderedExec {
    fn name(&self) -> &str {
        Self::static_name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Self::above_only(children)
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&PhysicalExprRef) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        _: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        Ok(inputs[0].clone())
    }

    fn supports_limit_pushdown(&self) -> bool {
        true
    }

    fn cardinality_effect(&self) -> CardinalityEffect {
        CardinalityEffect::Equal
    }

    /// Lets a join drop columns. The projection's own constants and equalities are true, and the plan may already rely on them.
    fn try_swapping_with_projection(&self, projection: &ProjectionExec) -> Result<Option<Plan>> {
        if !projection.properties().eq_properties.eq_group().is_empty() {
            return Ok(None);
        }
        replace_children_if_necessary(Arc::new(projection.clone()), vec![self.input.clone()])
            .map(|below| Some(Self::above(below)))
    }
}

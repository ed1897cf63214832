//! Follows a column down to its scans, through the operators whose other rows do not depend on the pruned ones.
//!
//! Columns are followed by position. DataFusion's own pushdown goes by name, and confuses the `time` of two joined tables.

use datafusion::{
    common::{JoinSide, JoinType, NullEquality, NullHandling, tree_node::TreeNodeRecursion},
    physical_expr::{ScalarFunctionExpr, expressions::Column},
    physical_expr_common::physical_expr::is_volatile,
    physical_plan::{
        ExecutionPlan,
        aggregates::AggregateExec,
        coalesce_partitions::CoalescePartitionsExec,
        coop::CooperativeExec,
        filter::FilterExec,
        joins::{HashJoinExec, JoinOnRef, SortMergeJoinExec, utils::build_join_schema},
        projection::ProjectionExec,
        repartition::RepartitionExec,
        sorts::{sort::SortExec, sort_preserving_merge::SortPreservingMergeExec},
        union::UnionExec,
        unnest::UnnestExec,
    },
};
use datafusion_distributed::DistributedLeafExec;
use sextant_tables::Detail;

use super::{Plan, origin};
use crate::{
    operator::{Hint, Hints, Target},
    sql::{LogTableScan, SeriesTableExec, asof::AsofJoinExec, unordered::UnorderedExec},
    table::TableScanExec,
};

/// What pruning needs to know of any kind of join.
pub(super) struct Sides<'a> {
    /// A right row has no effect unless a left row has the same values of these.
    pub required_keys: JoinOnRef<'a>,
    join_type: JoinType,
    projection: Option<&'a [usize]>,
}

impl<'a> Sides<'a> {
    pub fn of(plan: &'a dyn ExecutionPlan) -> Option<Self> {
        let (on, join_type, nulls, projection) =
            if let Some(join) = plan.downcast_ref::<HashJoinExec>().filter(|join| !join.null_aware) {
                (join.on(), *join.join_type(), join.null_equality(), join.projection.as_deref())
            } else if let Some(join) = plan.downcast_ref::<SortMergeJoinExec>() {
                (join.on(), join.join_type(), join.null_equality(), None)
            } else {
                // As in a left join, removing a right row changes what the left rows are joined with.
                let join = plan.downcast_ref::<AsofJoinExec>()?;
                (join.keys(), JoinType::Left, NullEquality::NullEqualsNothing, None)
            };
        use JoinType::*;
        let needs_match = matches!(join_type, Inner | Left | LeftSemi | LeftAnti | LeftMark | RightSemi)
            && nulls == NullEquality::NullEqualsNothing;
        Some(Self { required_keys: if needs_match { on } else { &[] }, join_type, projection })
    }

    /// The input and the index of an output column, unless the join may fill it with NULLs.
    fn source(&self, inputs: &[&Plan], column: usize) -> Option<(usize, usize)> {
        let (_, sources) = build_join_schema(&inputs[0].schema(), &inputs[1].schema(), &self.join_type);
        let source = sources.get(self.projection.map_or(column, |kept| kept[column]))?;
        match (source.side, self.join_type) {
            (_, JoinType::Full)
            | (JoinSide::None, _)
            | (JoinSide::Left, JoinType::Right)
            | (JoinSide::Right, JoinType::Left) => None,
            (JoinSide::Left, _) => Some((0, source.index)),
            (JoinSide::Right, _) => Some((1, source.index)),
        }
    }
}

/// Whether an operator only moves the rows of its input.
pub(super) fn keeps_rows(plan: &dyn ExecutionPlan) -> bool {
    let moves = plan.is::<RepartitionExec>()
        || plan.is::<CoalescePartitionsExec>()
        || plan.is::<CooperativeExec>()
        || plan.is::<UnorderedExec>()
        || plan.is::<SortExec>()
        || plan.is::<SortPreservingMergeExec>();
    moves && plan.fetch().is_none()
}

fn hints_of(plan: &dyn ExecutionPlan) -> Option<&Hints> {
    let table = plan.downcast_ref::<TableScanExec>().map(|exec| &exec.hints);
    let series = plan.downcast_ref::<SeriesTableExec>().map(|exec| &exec.hints);
    table.or(series).or_else(|| LogTableScan::of(plan).map(|scan| &scan.hints))
}

/// Returns whether a scan has received the hint.
pub(super) fn send(plan: &Plan, target: Target, hint: &Hint) -> bool {
    if let Some(hints) = hints_of(&**plan) {
        hints.add(target, hint.clone());
        return true;
    }
    let (inputs, target) = match plan.downcast_ref::<DistributedLeafExec>() {
        Some(leaf) => (leaf.variants().iter().chain([leaf.original()]).collect(), target),
        None if plan.is::<UnionExec>() || keeps_rows(&**plan) => (plan.children(), target),
        None => match below(plan, target) {
            Some((input, target)) => (vec![plan.children()[input]], target),
            None => return false,
        },
    };
    inputs.into_iter().filter(|input| send(input, target.clone(), hint)).count() > 0
}

/// Whether an operator's expressions have the same values for equal rows.
pub(super) fn is_deterministic(plan: &Plan) -> bool {
    let search = &mut |expr: &_| {
        Ok(if is_volatile(expr) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    };
    matches!(plan.apply_expressions(search), Ok(TreeNodeRecursion::Continue))
}

/// Tells the scans below operators that treat each row alone that equal rows count once, or that only the keys of their maps do.
pub(super) fn send_detail(plan: &Plan, detail: Detail) {
    let is_per_row = (plan.is::<ProjectionExec>() || plan.is::<FilterExec>() || plan.is::<UnnestExec>())
        && plan.fetch().is_none();
    if let Some(hints) = hints_of(&**plan) {
        hints.set_detail(detail);
    } else if let Some(leaf) = plan.downcast_ref::<DistributedLeafExec>() {
        leaf.variants().iter().chain([leaf.original()]).for_each(|input| send_detail(input, detail));
    } else if plan.is::<UnionExec>() || keeps_rows(&**plan) {
        plan.children().into_iter().for_each(|input| send_detail(input, detail));
    } else if let Some(maps) = maps_of_keys(plan) {
        send_detail(maps, Detail::Keys);
    } else if is_per_row && is_deterministic(plan) {
        send_detail(plan.children()[0], Detail::Distinct);
    }
}

/// The plan with the maps, if an operator's rows are `unnest(map_keys(column))` and nothing else.
fn maps_of_keys(plan: &Plan) -> Option<&Plan> {
    let unnest = plan.downcast_ref::<UnnestExec>()?;
    let projection = origin(unnest.input()).0.downcast_ref::<ProjectionExec>()?;
    let [only] = projection.expr() else { return None };
    let call = only.expr.downcast_ref::<ScalarFunctionExpr>()?;
    let lists_keys = matches!((call.name(), call.args()), ("map_keys", [map]) if map.is::<Column>());
    (lists_keys && unnest.options().null_handling != NullHandling::PreserveAndExpandEmpty)
        .then(|| projection.input())
}

/// The input that a target comes from, and the target there.
fn below(plan: &Plan, target: Target) -> Option<(usize, Target)> {
    let column = target.column;
    if plan.fetch().is_some() {
        None
    } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        Some((0, target.through(&projection.expr()[column].expr)?))
    } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        Some((
            0,
            Target { column: filter.projection().as_ref().map_or(column, |kept| kept[column]), ..target },
        ))
    } else if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let groups = aggregate.group_expr();
        let is_plain = groups.is_single() && aggregate.limit_options().is_none();
        Some((0, target.through(&groups.expr().get(column).filter(|_| is_plain)?.0)?))
    } else {
        let (input, column) = Sides::of(&**plan)?.source(&plan.children(), column)?;
        Some((input, Target { column, ..target }))
    }
}

//! The logical node of an `ASOF JOIN`, and its planning.

use std::{
    cmp::Ordering,
    fmt,
    future::ready,
    sync::{Arc, LazyLock},
};

use datafusion::{
    catalog::Session,
    common::{
        DFSchemaRef, JoinType, Result, internal_err, plan_err,
        tree_node::{Transformed, TreeNode},
    },
    execution::context::QueryPlanner,
    logical_expr::{
        BinaryExpr, Expr, Extension, Filter, LogicalPlan, Operator, UserDefinedLogicalNodeCore,
        build_join_schema,
        physical_planning_context::PhysicalPlanningContext,
        utils::{conjunction, split_conjunction},
    },
    optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule},
    physical_plan::ExecutionPlan,
    physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner},
};
use futures::future::BoxFuture;

use super::{AsofJoinExec, FORM};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct AsofJoin {
    inputs: [LogicalPlan; 2],
    /// The left and the right side of each equality, and then of the inequality.
    on: Vec<[Expr; 2]>,
    op: Operator,
    join_type: JoinType,
    schema: DFSchemaRef,
}

/// Whether an expression reads columns of `plan`, and nothing else.
pub(super) fn reads_only(plan: &LogicalPlan, expr: &Expr) -> bool {
    let is_correlated = |expr: &Expr| {
        Ok(match expr {
            Expr::ScalarSubquery(query) => !query.outer_ref_columns.is_empty(),
            Expr::InSubquery(test) => !test.subquery.outer_ref_columns.is_empty(),
            other => {
                matches!(other, Expr::Exists(_) | Expr::SetComparison(_) | Expr::OuterReferenceColumn(..))
            }
        })
    };
    expr.any_column_refs()
        && expr.column_refs().into_iter().all(|column| plan.schema().has_column(column))
        && !expr.is_volatile()
        && !expr.exists(is_correlated).unwrap_or(true)
}

pub(super) fn filtered(plan: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    match conjunction(conditions) {
        Some(all) => Filter::try_new(all, Arc::new(plan)).map(LogicalPlan::Filter),
        None => Ok(plan),
    }
}

impl AsofJoin {
    /// Conditions on the right input alone choose the rows among which the nearest is sought.
    pub fn plan(
        left: &LogicalPlan,
        right: &LogicalPlan,
        conditions: Vec<Expr>,
        join_type: JoinType,
    ) -> Result<LogicalPlan> {
        let (own, shared): (Vec<_>, Vec<_>) =
            conditions.into_iter().partition(|test| reads_only(right, test));
        let (mut on, mut order) = (Vec::new(), None);
        for condition in shared {
            let Expr::BinaryExpr(BinaryExpr { left: a, op, right: b }) = condition.unalias() else {
                return plan_err!("{FORM}");
            };
            let (sides, op) = if reads_only(left, &a) { ([*a, *b], Some(op)) } else { ([*b, *a], op.swap()) };
            match op.filter(|_| reads_only(left, &sides[0]) && reads_only(right, &sides[1])) {
                Some(Operator::Eq) => on.push(sides),
                Some(op @ (Operator::Gt | Operator::GtEq | Operator::Lt | Operator::LtEq))
                    if order.is_none() =>
                {
                    order = Some((sides, op));
                }
                _ => return plan_err!("{FORM}"),
            }
        }
        let Some((times, op)) = order else { return plan_err!("{FORM}") };
        on.push(times);
        Ok(Self::new([left.clone(), filtered(right.clone(), own)?], on, op, join_type)?.into_plan())
    }

    fn new(inputs: [LogicalPlan; 2], on: Vec<[Expr; 2]>, op: Operator, join_type: JoinType) -> Result<Self> {
        let schema = build_join_schema(inputs[0].schema(), inputs[1].schema(), &join_type)?
            .with_functional_dependencies(datafusion::common::FunctionalDependencies::empty())?;
        Ok(Self { inputs, on, op, join_type, schema: Arc::new(schema) })
    }

    fn into_plan(self) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(self) })
    }
}

impl PartialOrd for AsofJoin {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

impl UserDefinedLogicalNodeCore for AsofJoin {
    fn name(&self) -> &str {
        "AsofJoin"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        self.inputs.iter().collect()
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        self.on.concat()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs = Vec::from_iter(self.on.iter().map(|[left, right]| format!("({left}, {right})")));
        write!(f, "{} AsofJoin: on=[{}], last={}", self.join_type, pairs.join(", "), self.op)
    }

    fn with_exprs_and_inputs(&self, exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        let Ok(mut inputs) = <[LogicalPlan; 2]>::try_from(inputs) else {
            return internal_err!("a join has two inputs");
        };
        // DataFusion pushes a condition without columns, such as `random() < 0.1`, into both inputs.
        if matches!(&inputs[1], LogicalPlan::Filter(added) if !added.predicate.any_column_refs() && *added.input == self.inputs[1])
        {
            inputs[1] = self.inputs[1].clone();
        }
        Self::new(inputs, exprs.as_chunks().0.to_vec(), self.op, self.join_type)
    }

    fn necessary_children_exprs(&self, outputs: &[usize]) -> Option<Vec<Vec<usize>>> {
        let width = self.inputs[0].schema().fields().len();
        let left = outputs.iter().copied().filter(|&index| index < width).collect();
        Some(vec![left, outputs.iter().filter_map(|index| index.checked_sub(width)).collect()])
    }
}

/// Pushes conditions into the left input. In the right one they would change which row is the nearest.
#[derive(Debug)]
pub(super) struct FilterLeftInput;

impl FilterLeftInput {
    pub fn apply(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        let LogicalPlan::Filter(filter) = plan else { return Ok(None) };
        let LogicalPlan::Extension(Extension { node }) = &*filter.input else { return Ok(None) };
        let Some(mut join) = node.as_any().downcast_ref::<AsofJoin>().cloned() else { return Ok(None) };
        let conditions = split_conjunction(&filter.predicate).into_iter().cloned();
        let (pushed, kept): (Vec<_>, Vec<_>) = conditions.partition(|test| reads_only(&join.inputs[0], test));
        if pushed.is_empty() {
            return Ok(None);
        }
        let left = filtered(join.inputs[0].clone(), pushed)?;
        join.inputs[0] = Self::apply(&left)?.unwrap_or(left);
        filtered(join.into_plan(), kept).map(Some)
    }
}

impl OptimizerRule for FilterLeftInput {
    fn name(&self) -> &str {
        "filter_left_input_of_asof_join"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        Ok(Self::apply(&plan)?.map_or(Transformed::no(plan), Transformed::yes))
    }
}

/// DataFusion's planner, which also knows [`AsofJoin`].
#[derive(Debug)]
pub(super) struct Planner;

type Planning<'f, T> = BoxFuture<'f, Result<T>>;

// These two avoid `async_trait`, for the reason in `crate::scan`.
impl QueryPlanner for Planner {
    fn create_physical_plan<'a: 'f, 'b: 'f, 'c: 'f, 'f>(
        &'a self,
        plan: &'b LogicalPlan,
        session: &'c dyn Session,
    ) -> Planning<'f, Arc<dyn ExecutionPlan>> {
        Self::plan(plan, session)
    }
}

impl ExtensionPlanner for Planner {
    fn plan_extension<'a: 'f, 'b: 'f, 'c: 'f, 'd: 'f, 'e: 'f, 'g: 'f, 'h: 'f, 'i: 'f, 'f>(
        &'a self,
        planner: &'b dyn PhysicalPlanner,
        node: &'c dyn datafusion::logical_expr::UserDefinedLogicalNode,
        _: &'d [&'e LogicalPlan],
        inputs: &'g [Arc<dyn ExecutionPlan>],
        session: &'h dyn Session,
        context: &'i PhysicalPlanningContext,
    ) -> Planning<'f, Option<Arc<dyn ExecutionPlan>>> {
        Box::pin(ready(Self::plan_join(planner, node, inputs, session, context)))
    }
}

impl Planner {
    fn plan<'f>(plan: &'f LogicalPlan, session: &'f dyn Session) -> Planning<'f, Arc<dyn ExecutionPlan>> {
        static PLANNER: LazyLock<DefaultPhysicalPlanner> =
            LazyLock::new(|| DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(Planner)]));
        crate::sql::named_metrics::note(plan);
        let plan =
            crate::sql::logs::push_into_scans(plan, crate::memory::of_session(session.config()).limit());
        Box::pin(async move {
            let plan = plan?;
            PLANNER.create_physical_plan(&plan, session).await
        })
    }

    fn plan_join(
        planner: &dyn PhysicalPlanner,
        node: &dyn datafusion::logical_expr::UserDefinedLogicalNode,
        inputs: &[Arc<dyn ExecutionPlan>],
        session: &dyn Session,
        context: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        let Some(join) = node.as_any().downcast_ref::<AsofJoin>() else { return Ok(None) };
        let mut on = Vec::new();
        for sides in &join.on {
            let side =
                |i: usize| planner.create_physical_expr(&sides[i], join.inputs[i].schema(), session, context);
            let (left, right) = (side(0)?, side(1)?);
            // The merge compares their bytes.
            let data_type = left.data_type(&inputs[0].schema())?;
            on.push((
                left,
                datafusion::physical_expr::expressions::cast(right, &inputs[1].schema(), data_type)?,
            ));
        }
        Ok(Some(Arc::new(AsofJoinExec::new(inputs.to_vec(), on, join.op, join.join_type))))
    }
}

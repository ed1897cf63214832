//! Runs some of DataFusion's operators with other code. They are replaced just before a task runs, so plans are exchanged unchanged.

mod aggregate;
mod window;

use std::{fmt, sync::Arc};

use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::PhysicalExpr,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
        aggregates::AggregateExec,
        execution_plan::replace_children_if_necessary,
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput},
        stream::RecordBatchStreamAdapter,
        windows::WindowAggExec,
    },
};
use futures::TryStreamExt;

type Plan = Arc<dyn ExecutionPlan>;

/// The operator, or its stand-in if it has one.
pub(super) fn replace(plan: Plan) -> Plan {
    let original = match (plan.downcast_ref::<AggregateExec>(), plan.downcast_ref::<WindowAggExec>()) {
        (Some(own), _) if aggregate::is_by_labels(own) => Original::Aggregate(Arc::new(own.clone())),
        (_, Some(own)) if window::has_partitions(own) => Original::Window(Arc::new(own.clone())),
        _ => return plan,
    };
    Arc::new(StandIn { plan, original, metrics: ExecutionPlanMetricsSet::new() })
}

#[derive(Debug)]
enum Original {
    Aggregate(Arc<AggregateExec>),
    Window(Arc<WindowAggExec>),
}

#[derive(Debug)]
struct StandIn {
    plan: Plan,
    original: Original,
    metrics: ExecutionPlanMetricsSet,
}

impl DisplayAs for StandIn {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.plan.fmt_as(format, f)?;
        f.write_str(", stand_in")
    }
}

impl ExecutionPlan for StandIn {
    fn name(&self) -> &str {
        self.plan.name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.plan.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.plan.children()
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        replace_children_if_necessary(self.plan.clone(), inputs).map(replace)
    }

    fn apply_expressions(
        &self,
        each: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.plan.apply_expressions(each)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let clock = metrics.elapsed_compute().clone();
        let batches = match &self.original {
            Original::Aggregate(own) => aggregate::run(own.clone(), partition, context, clock)?,
            Original::Window(own) => window::run(own.clone(), partition, context, clock)?,
        };
        let batches = batches.map_ok(move |batch| batch.record_output(&metrics));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}

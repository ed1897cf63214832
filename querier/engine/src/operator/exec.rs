//! The `ExecutionPlan` of any operator that only turns its inputs into streams of batches.

use std::{any::Any, fmt, sync::Arc};

use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use datafusion::physical_plan::metrics::RecordOutput;
use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, Statistics, StatisticsArgs,
        execution_plan::{Boundedness, EmissionType},
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{TryStreamExt, stream::BoxStream};

use super::{clocked_stream, estimate};
use crate::error::QueryError;

/// The inputs of an operator.
pub type Inputs = Vec<Arc<dyn ExecutionPlan>>;

/// The output of a partition.
pub type Batches = BoxStream<'static, Result<RecordBatch, QueryError>>;

/// An operator of a [`StreamExec`]. Its `Display` output follows its name in the plan text.
pub trait StreamOperator: fmt::Display + Any + Send + Sync {
    /// The name in the plan text.
    fn name(&self) -> &'static str;

    /// The output schema.
    fn schema(&self) -> SchemaRef;

    /// The number of output partitions.
    fn partitions(&self) -> usize {
        1
    }

    /// An estimate of the output, by which joins are planned.
    fn rows(&self) -> Option<usize> {
        None
    }

    /// Runs one partition.
    fn run(self: Arc<Self>, partition: usize, inputs: Inputs, context: Arc<TaskContext>) -> Batches;
}

/// The execution plan of an operator and its inputs.
pub struct StreamExec {
    operator: Arc<dyn StreamOperator>,
    inputs: Inputs,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl StreamExec {
    /// The plan of an operator.
    pub fn plan(operator: Arc<dyn StreamOperator>, inputs: Inputs) -> Arc<dyn ExecutionPlan> {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(operator.schema()),
            Partitioning::UnknownPartitioning(operator.partitions()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Arc::new(Self { operator, inputs, properties, metrics: ExecutionPlanMetricsSet::new() })
    }

    /// Downcasts the operator to `O`.
    pub fn operator<O: StreamOperator>(&self) -> Option<&O> {
        (&*self.operator as &dyn Any).downcast_ref()
    }

    /// The time and row metrics of a partition.
    pub fn counters(&self, partition: usize) -> BaselineMetrics {
        BaselineMetrics::new(&self.metrics, partition)
    }
}

impl fmt::Debug for StreamExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as(DisplayFormatType::Default, f)
    }
}

impl DisplayAs for StreamExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}, partitions={}", self.name(), self.operator, self.operator.partitions())
    }
}

impl ExecutionPlan for StreamExec {
    fn name(&self) -> &str {
        self.operator.name()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.inputs.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, inputs: Inputs) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Self::plan(self.operator.clone(), inputs))
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let counters = self.counters(partition);
        let batches = self.operator.clone().run(partition, self.inputs.clone(), context);
        let batches = clocked_stream(counters.elapsed_compute().clone(), batches);
        let batches = batches.map_ok(move |batch| batch.record_output(&counters)).err_into();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }

    fn statistics_from_inputs(
        &self,
        _: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        Ok(estimate::statistics(self, args, self.operator.rows()))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }
}

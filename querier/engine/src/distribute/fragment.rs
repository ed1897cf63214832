//! The leaf of a stage: one fragment, of which each task runs its own slice.

use std::{any::Any, fmt, sync::Arc};

use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
        execution_plan::{Boundedness, EmissionType},
        stream::RecordBatchStreamAdapter,
    },
};
use datafusion_distributed::DistributedTaskContext;
use futures::future::BoxFuture;
use sextant_promql_eval::CancelFlag;
use tokio::sync::mpsc;

use super::{
    Part, Runner,
    report::{Report, schema},
};
use crate::{engine::Engine, error::QueryError};

/// The work of a stage's tasks, of which each does one slice.
pub trait Task: Any + Send + Sync {
    /// The number of slices.
    fn slices(&self) -> usize;

    /// The work in the text of a plan.
    fn describe(&self) -> String;

    /// Does one slice, and sends its results in order.
    fn run<'a>(
        &'a self,
        engine: &'a Engine,
        slice: usize,
        cancel: CancelFlag,
        results: &'a mpsc::Sender<Part>,
    ) -> BoxFuture<'a, Result<Report, QueryError>>;
}

/// A leaf operator that runs one slice of a fragment. It needs a [`Runner`] in the session.
pub struct FragmentExec {
    task: Arc<dyn Task>,
    properties: Arc<PlanProperties>,
}

impl FragmentExec {
    /// Creates the operator for a task.
    pub fn new(task: Arc<dyn Task>) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Self { task, properties: Arc::new(properties) }
    }

    /// The task, if it is a `T`.
    pub fn task<T: Task>(&self) -> Option<&T> {
        (&*self.task as &dyn Any).downcast_ref()
    }
}

impl fmt::Debug for FragmentExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as(DisplayFormatType::Default, f)
    }
}

impl DisplayAs for FragmentExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FragmentExec: {}, slices={}", self.task.describe(), self.task.slices())
    }
}

impl ExecutionPlan for FragmentExec {
    fn name(&self) -> &str {
        "FragmentExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let slice = DistributedTaskContext::from_ctx(&context).task_index;
        let runner = context.session_config().get_extension::<Runner>();
        let runner =
            runner.ok_or_else(|| QueryError::Internal("task executed outside a worker".to_owned()))?;
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema(), runner.run(self.task.clone(), slice)?)))
    }
}

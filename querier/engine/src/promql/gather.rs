//! The operator that replaces a fragment in the coordinator's plan and merges the results of its tasks.

use std::{fmt, sync::Arc};

use arrow_array::RecordBatch;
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
use futures::{StreamExt, stream};
use sextant_promql_eval::{
    Node, Split, StepBlock, Value,
    distribute::{WireError, absorb_notes, decode_block, decode_partial},
};
use tokio::task::JoinSet;

use super::{QueryState, ValueStream, kind_of, to_batch};
use crate::{
    distribute::{Done, Part, charged_answer_of, unexpected},
    error::QueryError,
};

/// Merges the results of a fragment's tasks in slice order.
pub struct GatherExec {
    node: Arc<Node>,
    state: Arc<QueryState>,
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
}

impl GatherExec {
    /// Creates the operator for the fragment whose top node is `node`. `input` has one partition per task.
    pub fn new(node: Arc<Node>, state: Arc<QueryState>, input: Arc<dyn ExecutionPlan>) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(kind_of(&node).schema()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Final,
            Boundedness::Bounded,
        );
        Self { node, state, input, properties: Arc::new(properties) }
    }

    /// The fragment's value.
    pub fn values(&self, context: &Arc<TaskContext>) -> Result<ValueStream> {
        let partitions = self.input.properties().output_partitioning().partition_count();
        let streams =
            (0..partitions).map(|p| self.input.execute(p, context.clone())).collect::<Result<Vec<_>>>()?;
        Ok(stream::once(merge(self.node.clone(), self.state.clone(), streams)).boxed())
    }
}

async fn merge(
    node: Arc<Node>,
    state: Arc<QueryState>,
    streams: Vec<SendableRecordBatchStream>,
) -> Result<Value, QueryError> {
    let received = Arc::new(state.held.memory().charge());
    let mut tasks = JoinSet::new();
    for (slice, stream) in streams.into_iter().enumerate() {
        let received = received.clone();
        tasks.spawn(async move { charged_answer_of(stream, &received).await.map(|done| (slice, done)) });
    }
    let mut all = Vec::new();
    while let Some(done) = tasks.join_next().await {
        all.push(done.map_err(|e| QueryError::Internal(e.to_string()))??);
    }
    all.sort_by_key(|(slice, _)| *slice);
    let mut samples = 0u64;
    for (_, Done { report, .. }) in &all {
        absorb_notes(&state.context, &report.notes).map_err(unreadable)?;
        report.add_to(&state.dataset.stats);
        samples = samples.saturating_add(report.samples);
    }
    state.dataset.count_read(usize::try_from(samples).unwrap_or(usize::MAX))?;
    let results = all.into_iter().flat_map(|(_, done)| done.results);
    let value = if node.split() == Split::Partial {
        let mut merged = node.new_partial()?;
        for part in results {
            let Part::Partial(bytes) = part else { return Err(unexpected()) };
            merged.merge(decode_partial(&node, &bytes).map_err(unreadable)?)?;
        }
        node.finish(merged, &state.context)?
    } else {
        let mut whole = StepBlock::new(node.steps);
        for part in results {
            let Part::Block(bytes) = part else { return Err(unexpected()) };
            whole.append(decode_block(node.steps, &bytes).map_err(unreadable)?);
        }
        Value::Vector(whole)
    };
    state.context.hold(value.sample_count())?;
    state.held.grow(value.memory_bytes())?;
    Ok(value)
}

fn unreadable(e: WireError) -> QueryError {
    QueryError::Worker(e.to_string())
}

impl fmt::Debug for GatherExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GatherExec({})", self.node.describe())
    }
}

impl DisplayAs for GatherExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GatherExec: {}", self.node.describe())
    }
}

impl ExecutionPlan for GatherExec {
    fn name(&self) -> &str {
        "GatherExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        match (children.pop(), children.is_empty()) {
            (Some(input), true) => Ok(Arc::new(Self::new(self.node.clone(), self.state.clone(), input))),
            _ => Err(QueryError::Internal("GatherExec requires exactly one input".to_owned()).into()),
        }
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let state = self.state.clone();
        let batches = self.values(&context)?.map(move |v| Ok::<RecordBatch, _>(to_batch(v?, &state.labels)?));
        Ok(Box::pin(RecordBatchStreamAdapter::new(kind_of(&self.node).schema(), batches)))
    }
}

//! The plan of a metric query.
//!
//! ```text
//! SeriesExec           PromQL's operators on series
//!   WindowsExec        per aggregation over lines: merges partial results into a value for each series and step
//!     SampleScanExec   filters, parses and aggregates, in several partitions or on several queriers
//! ```
//! Within a process, partial results are passed directly. They are serialized only for another querier.

use std::{fmt, sync::Arc};

use arrow_schema::SchemaRef;
use datafusion::{
    execution::TaskContext,
    physical_plan::{ExecutionPlan, ExecutionPlanProperties, collect},
};
use futures::{StreamExt, stream};
use sextant_logql::SampleExpr;
use sextant_logql_engine::{LogView, SampleScan};
use sextant_logql_eval::{Accumulator, EvalOptions, Leaf, LeafResult, Plan};
use sextant_promql_eval::{CancelFlag, EvalContext, MemoryCharge, QueryMemory, QueryResult, Value};
use tokio::task::JoinSet;

use super::leaf_task::{accumulator_of, shared_leaf};
use crate::{
    distribute::{Part, distributed, message_row, message_schema},
    engine::{Engine, Share},
    error::QueryError,
    operator::{Batches, Inputs, StreamExec, StreamOperator, clocked},
    promql::{LabelTable, ValueKind, concat, from_batch, to_batch},
};

/// A metric query that is ready to run.
pub struct SamplePlan {
    /// Its single partition returns the result.
    pub root: Arc<dyn ExecutionPlan>,
    /// Whether the query is distributed.
    pub is_shared: bool,
    context: Arc<TaskContext>,
    series: Arc<Series>,
    results: Arc<MemoryCharge>,
}

impl SamplePlan {
    /// Plans a query, deciding for each leaf whether to distribute its scan.
    pub async fn new(
        engine: &Engine,
        view: &LogView,
        (expr, options): (&SampleExpr, &EvalOptions),
        cancel: CancelFlag,
        share: Share,
    ) -> Result<Self, QueryError> {
        let plan = sextant_logql_eval::plan(expr, options)?;
        let (labels, mut inputs, mut is_shared) = (Arc::<LabelTable>::default(), Vec::new(), false);
        let leaves = Arc::new(view.charge());
        for (number, leaf) in plan.leaves().iter().enumerate() {
            let shared = match share {
                Share::WithOthers => shared_leaf(engine, view, (expr, options), number, leaf).await?,
                Share::Alone => None,
            };
            is_shared |= shared.is_some();
            let scan = match shared {
                Some(tasks) => tasks,
                None => scan(view, leaf)?,
            };
            let windows = Windows {
                leaf: leaf.clone(),
                labels: labels.clone(),
                view: view.clone(),
                leaves: leaves.clone(),
            };
            inputs.push(StreamExec::plan(Arc::new(windows), vec![scan]));
        }
        let budget =
            EvalContext::new(options.max_samples).with_cancel(cancel).with_memory(leaves.memory().clone());
        let series = Arc::new(Series { plan, labels, budget, memory: leaves.memory().clone() });
        let (mut root, mut context) = (StreamExec::plan(series.clone(), inputs), engine.task_context());
        if is_shared {
            let shared = distributed(engine, root).await?;
            (root, context) = (shared.plan, shared.context);
        }
        Ok(Self { root, is_shared, context, series, results: view.results().clone() })
    }

    /// Runs the plan and returns the result.
    pub async fn run(&self) -> Result<QueryResult, QueryError> {
        let value = self.series.value_of(self.root.clone(), self.series.kind(), &self.context).await?;
        self.results.grow(value.memory_bytes())?;
        Ok(self.series.plan.answer(value, &self.series.budget)?)
    }
}

/// The plan that reads a leaf's lines in this process.
pub fn scan(view: &LogView, leaf: &Leaf) -> Result<Arc<dyn ExecutionPlan>, QueryError> {
    Ok(StreamExec::plan(Arc::new(view.scan_samples(leaf)?), Vec::new()))
}

/// The scan of a leaf, unless it is distributed.
fn local(scan: &Arc<dyn ExecutionPlan>) -> Option<&SampleScan> {
    scan.downcast_ref::<StreamExec>()?.operator()
}

/// Merges the partial results of all partitions of a scan. Adds other queriers' scan statistics to the view's.
pub async fn merged(
    scan: &Arc<dyn ExecutionPlan>,
    leaf: &Leaf,
    view: &LogView,
    context: &Arc<TaskContext>,
) -> Result<Accumulator, QueryError> {
    let _open = match local(scan) {
        Some(here) => Some(here.open().await?),
        None => None,
    };
    let mut partitions = JoinSet::new();
    for partition in 0..scan.output_partitioning().partition_count() {
        let (scan, leaf, view, context) = (scan.clone(), leaf.clone(), view.clone(), context.clone());
        partitions.spawn(async move {
            if let Some(exec) = scan.downcast_ref::<StreamExec>()
                && let Some(here) = exec.operator::<SampleScan>()
            {
                let counters = exec.counters(partition);
                counters.record_output(1);
                return Ok(clocked(counters.elapsed_compute().clone(), here.add_up()).await?);
            }
            let answer = scan.execute(partition, context).map_err(QueryError::of_network)?;
            accumulator_of(answer, &leaf, &view).await
        });
    }
    let mut all = leaf.accumulator().with_memory(view.charge())?;
    while let Some(done) = partitions.join_next().await {
        all.merge(done.map_err(|e| QueryError::Internal(e.to_string()))??)?;
    }
    Ok(all)
}

impl StreamOperator for SampleScan {
    fn name(&self) -> &'static str {
        "SampleScanExec"
    }

    fn partitions(&self) -> usize {
        self.partitions()
    }

    fn schema(&self) -> SchemaRef {
        message_schema()
    }

    fn run(self: Arc<Self>, _: usize, _: Inputs, _: Arc<TaskContext>) -> Batches {
        stream::once(async move { message_row(Part::Partial(self.add_up().await?.encode())) }).boxed()
    }
}

struct Windows {
    leaf: Leaf,
    labels: Arc<LabelTable>,
    view: LogView,
    /// For the results of all leaves.
    leaves: Arc<MemoryCharge>,
}

impl StreamOperator for Windows {
    fn name(&self) -> &'static str {
        "WindowsExec"
    }

    fn schema(&self) -> SchemaRef {
        ValueKind::Vector.schema()
    }

    fn run(self: Arc<Self>, _: usize, inputs: Inputs, context: Arc<TaskContext>) -> Batches {
        let values = async move {
            let scan =
                inputs.first().ok_or_else(|| QueryError::Internal("windows without a scan".to_owned()))?;
            let sums = merged(scan, &self.leaf, &self.view, &context).await?;
            self.leaves.grow(sums.result_memory())?;
            let LeafResult(block) = sums.finish()?;
            to_batch(Value::Vector(block), &self.labels)
        };
        stream::once(values).boxed()
    }
}

impl fmt::Display for Windows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.leaf.describe())
    }
}

struct Series {
    plan: Plan,
    labels: Arc<LabelTable>,
    budget: EvalContext,
    memory: QueryMemory,
}

impl Series {
    fn kind(&self) -> ValueKind {
        if self.plan.is_scalar() { ValueKind::Scalar } else { ValueKind::Vector }
    }

    async fn value_of(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        kind: ValueKind,
        context: &Arc<TaskContext>,
    ) -> Result<Value, QueryError> {
        let batches = collect(plan, context.clone()).await.map_err(QueryError::of_network)?;
        let values =
            batches.into_iter().map(|batch| from_batch(batch, kind, self.plan.steps(), &self.labels));
        concat(values.collect::<Result<_, _>>()?, kind, self.plan.steps())
    }
}

impl StreamOperator for Series {
    fn name(&self) -> &'static str {
        "SeriesExec"
    }

    fn schema(&self) -> SchemaRef {
        self.kind().schema()
    }

    fn run(self: Arc<Self>, _: usize, inputs: Inputs, context: Arc<TaskContext>) -> Batches {
        let value = async move {
            let scans =
                Vec::from_iter(inputs.iter().flat_map(|windows| windows.children()).filter_map(local));
            let _held = SampleScan::read_ahead(&scans).await?;
            // Evaluate the leaves sequentially, because each uses all threads.
            let mut leaves = Vec::with_capacity(inputs.len());
            for input in inputs {
                if let Value::Vector(block) = self.value_of(input, ValueKind::Vector, &context).await? {
                    leaves.push(LeafResult(block));
                }
            }
            to_batch(self.plan.value_within(leaves, &self.budget, &self.memory)?, &self.labels)
        };
        stream::once(value).boxed()
    }
}

impl fmt::Display for Series {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.plan.describe())
    }
}

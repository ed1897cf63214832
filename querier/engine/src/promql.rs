//! Runs PromQL on DataFusion: the operators of `sextant-promql-eval` become execution plans whose batches are columns
//! of series.
//!
//! `physical` turns an operator tree into an execution plan, `batch` converts values to and from record batches, and
//! `state` holds what the operators of one query share. There is no logical plan. `sextant-promql-eval` already makes
//! every decision that DataFusion's optimiser could, and building one takes longer than running a query over a few
//! series (`docs/internals/adr/0004-promql-plans.md`).

mod batch;
mod gather;
mod hints;
mod physical;
mod query;
mod slow;
mod state;
mod task;

use std::{collections::HashMap, sync::Arc};

use datafusion::{
    execution::TaskContext,
    physical_plan::{ExecutionPlan, displayable},
};
use futures::{StreamExt, TryStreamExt};
use sextant_promql_eval::{
    Node, Plan, QueryResult, Select, Split, Value,
    distribute::{encode_block, encode_partial},
    finish,
};
use tokio::{sync::mpsc, task::JoinSet};

pub use self::query::{PromAnswer, PromQuery, QueryStats};
pub(crate) use self::{
    batch::{LabelTable, ValueKind, concat, from_batch, kind_of, to_batch},
    physical::ValueStream,
    query::{explain_promql, promql_inner, promql_part, series_set},
    state::QueryState,
    task::FragmentTask,
};
use self::{
    physical::{PromExec, gather, physical_plan, shared_plan, values_of},
    task::Gathered,
};
use crate::{
    distribute::{DistributedPlan, Part, distributed},
    engine::{AbortOnDrop, Engine},
    error::QueryError,
};

/// The session in which PromQL plans are built and run.
struct PromSession {
    context: Arc<TaskContext>,
    /// Maximum number of partitions per plan.
    partitions: usize,
}

impl PromSession {
    fn of(engine: &Engine) -> Self {
        Self { context: engine.task_context(), partitions: engine.config().threads.max(1) }
    }

    /// Builds a plan sized to what the selectors match. A small selection gets one partition, because an extra task
    /// costs more than it saves.
    async fn physical(&self, root: &Arc<Node>, state: &Arc<QueryState>) -> Result<Arc<PromExec>, QueryError> {
        let mut leaves = HashMap::new();
        collect_leaves(root, state, &mut leaves);
        let mut found = HashMap::with_capacity(leaves.len());
        if leaves.len() == 1 {
            for (id, select) in leaves {
                found.insert(id, state.parts(&select, self.partitions).await?.len());
            }
        } else {
            let mut tasks = JoinSet::<Result<(usize, usize), QueryError>>::new();
            for (id, select) in leaves {
                let (state, partitions) = (state.clone(), self.partitions);
                tasks.spawn(async move { Ok((id, state.parts(&select, partitions).await?.len())) });
            }
            while let Some(done) = tasks.join_next().await {
                let (id, parts) = done.map_err(|e| QueryError::Internal(e.to_string()))??;
                found.insert(id, parts);
            }
        }
        let unknown = if state.is_lazy { 1 } else { self.partitions };
        let partitions = |s: &Select| found.get(&s.id).map_or(unknown, |n| (*n).min(self.partitions));
        Ok(physical_plan(root, state, &partitions))
    }

    /// Runs a plan.
    async fn run(&self, plan: &Plan, state: &Arc<QueryState>) -> Result<QueryResult, QueryError> {
        let physical = self.physical(&plan.root, state).await?;
        self.run_physical(plan, state, physical).await
    }

    async fn run_physical(
        &self,
        plan: &Plan,
        state: &Arc<QueryState>,
        physical: Arc<dyn ExecutionPlan>,
    ) -> Result<QueryResult, QueryError> {
        let context = self.context.clone();
        let partitions = physical.properties().output_partitioning().partition_count();
        let streams = (0..partitions)
            .map(|p| values_of(&physical, &plan.root, state, p, &context))
            .collect::<Result<Vec<_>, _>>()?;
        let value = gather(streams, &plan.root, state).await?;
        Ok(finish(plan, value, &state.context)?)
    }

    /// Runs a plan in which other queriers work on the fragments of `gathered`.
    async fn run_shared(
        &self,
        engine: &Engine,
        plan: &Plan,
        state: &Arc<QueryState>,
        gathered: &Gathered,
    ) -> Result<QueryResult, QueryError> {
        let shared = distributed(engine, shared_plan(&plan.root, state, gathered)).await?;
        self.answer(plan, state, &shared).await
    }

    async fn answer(
        &self,
        plan: &Plan,
        state: &Arc<QueryState>,
        shared: &DistributedPlan,
    ) -> Result<QueryResult, QueryError> {
        let (kind, steps) = (kind_of(&plan.root), plan.root.steps);
        let batches = shared.plan.execute(0, shared.context.clone()).map_err(QueryError::of_network)?;
        let values =
            batches.map(|b| from_batch(b.map_err(QueryError::of_network)?, kind, steps, &state.labels));
        let value = concat(values.try_collect().await?, kind, steps)?;
        Ok(finish(plan, value, &state.context)?)
    }

    /// Returns a distributed plan as text, by stage. With `run`, executes it and adds the metrics of each task.
    async fn explain_shared(
        &self,
        engine: &Engine,
        plan: &Plan,
        state: &Arc<QueryState>,
        gathered: &Gathered,
        run: bool,
    ) -> Result<String, QueryError> {
        let shared = distributed(engine, shared_plan(&plan.root, state, gathered)).await?;
        if !run {
            return Ok(datafusion_distributed::display_plan_ascii(shared.plan.as_ref(), false));
        }
        self.answer(plan, state, &shared).await?;
        let format = datafusion_distributed::DistributedMetricsFormat::PerTask;
        Ok(datafusion_distributed::explain_analyze(shared.plan, format).await?)
    }

    /// Runs a fragment on a slice of its series for another querier. Sends an aggregation's partial result, or vectors
    /// in label order.
    async fn run_fragment(
        &self,
        node: &Arc<Node>,
        state: &Arc<QueryState>,
        results: &mpsc::Sender<Part>,
    ) -> Result<(), QueryError> {
        let physical = self.physical(node, state).await?;
        if node.split() == Split::Partial {
            let partial = physical.partial(&self.context).await?;
            return send(results, Part::Partial(encode_partial(&partial))).await;
        }
        let partitions = physical.properties().output_partitioning().partition_count();
        let mut running = Vec::with_capacity(partitions);
        for p in 0..partitions {
            let encoded = physical.values(p, &self.context)?.map(|value| match value? {
                Value::Vector(block) => Ok(encode_block(&block)),
                _ => Err(QueryError::Internal("a fragment's value is not a vector".to_owned())),
            });
            running.push(AbortOnDrop(tokio::spawn(encoded.try_collect::<Vec<_>>())));
        }
        for partition in running {
            for block in partition.join().await? {
                send(results, Part::Block(block)).await?;
            }
        }
        Ok(())
    }

    /// Runs a plan and returns it as text, with the rows and bytes that each operator produced.
    async fn explain(&self, plan: &Plan, state: &Arc<QueryState>) -> Result<String, QueryError> {
        let physical = self.physical(&plan.root, state).await?;
        self.run_physical(plan, state, physical.clone()).await?;
        Ok(datafusion::physical_plan::display::DisplayableExecutionPlan::with_metrics(physical.as_ref())
            .indent(true)
            .to_string())
    }

    /// The execution plan as text, without running it.
    fn describe(&self, plan: &Plan, state: &Arc<QueryState>) -> String {
        let physical = physical_plan(&plan.root, state, &|_| self.partitions);
        displayable(physical.as_ref()).indent(true).to_string()
    }
}

async fn send(results: &mpsc::Sender<Part>, part: Part) -> Result<(), QueryError> {
    results.send(part).await.map_err(|_| QueryError::Cancelled)
}

/// The selectors that are certain to be read in parts.
fn collect_leaves(node: &Node, state: &QueryState, into: &mut HashMap<usize, Select>) {
    if let Some(select) = node.as_select().filter(|s| !state.is_kept(s)) {
        into.insert(select.id, select.clone());
    }
    let needed = if state.defers(node) { &node.children[..1] } else { &node.children };
    needed.iter().for_each(|c| collect_leaves(c, state, into));
}

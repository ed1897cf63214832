//! Distributes aggregations over lines. Each querier aggregates a slice: some row groups of every block, and some
//! shards. Partial results merge in any order, so a stream may span all slices.

use std::sync::Arc;

use datafusion::{execution::SendableRecordBatchStream, physical_plan::ExecutionPlan};
use datafusion_distributed::NetworkCoalesceExec;
use futures::{FutureExt, future::BoxFuture};
use prost::Message;
use sextant_logql::{Expr, SampleExpr, parse_expr};
use sextant_logql_engine::{LogView, Slice};
use sextant_logql_eval::{Accumulator, EvalOptions, Leaf, plan};
use sextant_promql_eval::{CancelFlag, EvalError};
use tokio::sync::mpsc;

use super::samples;
use crate::{
    distribute::{Done, FragmentExec, Part, Report, Task, Views, answer_of, unexpected},
    engine::Engine,
    error::QueryError,
};

/// Increment this if older workers would return wrong results, for example because slices change.
const VERSION: u32 = 3;

/// A leaf of a metric query, identified by the query text and the leaf's number.
#[derive(Clone, PartialEq, Message)]
pub struct LeafTask {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(string, tag = "2")]
    query: String,
    #[prost(uint64, tag = "3")]
    number: u64,
    /// The output of [`Leaf::describe`]. Detects releases that plan differently.
    #[prost(string, tag = "4")]
    leaf: String,
    #[prost(uint32, tag = "7")]
    slices: u32,
    /// Start, end and step, nanoseconds.
    #[prost(sint64, repeated, tag = "8")]
    times: Vec<i64>,
    /// The limits on series, samples and steps.
    #[prost(uint64, repeated, tag = "9")]
    limits: Vec<u64>,
    #[prost(message, required, tag = "10")]
    views: Views,
}

/// Returns a plan that reads a leaf's lines on all queriers, one partition each. `None` if distributing is not
/// worthwhile.
pub(crate) async fn shared_leaf(
    engine: &Engine,
    view: &LogView,
    (expr, options): (&SampleExpr, &EvalOptions),
    number: usize,
    leaf: &Leaf,
) -> Result<Option<Arc<dyn ExecutionPlan>>, QueryError> {
    let Some(peers) = engine.others_for(view.versions().map(|(tenant, _)| tenant)) else {
        return Ok(None);
    };
    let least = if leaf.log.stages.is_empty() { peers.samples_min } else { peers.lines_min() };
    if !view.has_stored_lines(&leaf.log.matchers, (leaf.from_ns, leaf.to_ns), least).boxed().await? {
        return Ok(None);
    }
    let slices = peers.slices();
    let task = LeafTask {
        version: VERSION,
        query: expr.to_string(),
        number: number as u64,
        leaf: leaf.describe(),
        views: Views::new(engine, view.versions()),
        slices: slices as u32,
        times: vec![options.start_ns, options.end_ns, options.step_ns],
        limits: [options.max_series, options.max_samples, options.max_steps].map(|n| n as u64).to_vec(),
    };
    let fragment = Arc::new(FragmentExec::new(Arc::new(task)));
    Ok(Some(Arc::new(NetworkCoalesceExec::try_new(fragment, slices, 1)?)))
}

impl LeafTask {
    /// Plans the leaf, or returns `None` if it differs from the coordinator's.
    fn planned(&self) -> Option<Leaf> {
        let [start, end, step] = self.times[..].try_into().ok()?;
        let limits: [u64; 3] = self.limits[..].try_into().ok()?;
        let [max_series, max_samples, max_steps] = limits.map(|n| usize::try_from(n).unwrap_or(usize::MAX));
        let options =
            EvalOptions { max_series, max_samples, max_steps, ..EvalOptions::range(start, end, step) };
        let Expr::Sample(expr) = parse_expr(&self.query).ok()? else { return None };
        let leaf = plan(&expr, &options).ok()?.leaves().get(self.number as usize)?.clone();
        (self.version == VERSION && leaf.describe() == self.leaf).then_some(leaf)
    }

    /// Aggregates one slice.
    async fn answer(
        &self,
        engine: &Engine,
        index: usize,
        results: &mpsc::Sender<Part>,
    ) -> Result<Report, QueryError> {
        let other =
            || QueryError::Worker("task leaf differs: the queriers run different releases".to_owned());
        let leaf = self.planned().ok_or_else(other)?;
        let slice = Slice { index, count: self.slices as usize };
        let view = self.views.lines(engine, slice, self.views.memory(engine)?).await?;
        let scan = samples::scan(&view, &leaf)?;
        let sums = samples::merged(&scan, &leaf, &view, &engine.task_context()).await?;
        view.results().grow(sums.memory())?;
        results.send(Part::Partial(sums.encode())).await.map_err(|_| QueryError::Cancelled)?;
        Ok(Report::of_lines(&view.stats))
    }
}

/// Decodes the partial result in a task's response, and adds the task's statistics to the view's.
pub async fn accumulator_of(
    answer: SendableRecordBatchStream,
    leaf: &Leaf,
    view: &LogView,
) -> Result<Accumulator, QueryError> {
    let Done { results, report } = answer_of(answer).await?;
    let [Part::Partial(sums)] = &results[..] else { return Err(unexpected()) };
    report.add_lines_to(&view.stats)?;
    let _encoded = view.results().memory().reserve(sums.len())?;
    leaf.accumulator().with_memory(view.charge())?.with_encoded(sums).map_err(|e| match e {
        EvalError::Limit { .. } => e.into(),
        e => QueryError::Worker(e.to_string()),
    })
}

impl Task for LeafTask {
    fn slices(&self) -> usize {
        self.slices as usize
    }

    fn describe(&self) -> String {
        self.leaf.clone()
    }

    fn run<'a>(
        &'a self,
        engine: &'a Engine,
        slice: usize,
        _: CancelFlag,
        results: &'a mpsc::Sender<Part>,
    ) -> BoxFuture<'a, Result<Report, QueryError>> {
        Box::pin(self.answer(engine, slice, results))
    }
}

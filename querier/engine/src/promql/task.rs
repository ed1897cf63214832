//! Distributes a plan's *fragments*: a leaf, its per-series operators, and an aggregation on top. The slices are chosen from an
//! outline of the leaf's series, and each returns partial aggregates or vectors.
//!
//! The worker parses and plans the query again, which takes microseconds and
//! avoids serializing thirty kinds of operators. A fingerprint of the operators detects releases that plan differently.

use std::{collections::HashMap, sync::Arc};

use datafusion::{error::Result, physical_plan::ExecutionPlan};
use datafusion_distributed::NetworkCoalesceExec;
use futures::future::BoxFuture;
use prost::Message;
use sextant_model::Labels;
use sextant_promql_eval::{
    CancelFlag, EvalContext, EvalParams, Plan, QueryKind,
    distribute::{Fragment, encode_notes, fingerprint, fragment, fragments},
    plan,
};
use sextant_proto::SelectLimits;
use sextant_shard::LabelSlice;
use tokio::sync::mpsc;

use super::{PromQuery, PromSession, QueryState, gather::GatherExec};
use crate::{
    distribute::{FragmentExec, Part, Report, Task, Views},
    engine::Engine,
    error::QueryError,
};

/// Increment this if older workers would return wrong results.
const VERSION: u32 = 2;

/// A fragment of a PromQL plan, and the slices that its series are cut into.
#[derive(Clone, PartialEq, Message)]
pub struct FragmentTask {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(string, tag = "4")]
    query: String,
    #[prost(bool, tag = "5")]
    is_range: bool,
    #[prost(sint64, tag = "6")]
    start: i64,
    #[prost(sint64, tag = "7")]
    end: i64,
    #[prost(sint64, tag = "8")]
    step: i64,
    #[prost(sint64, tag = "9")]
    lookback: i64,
    #[prost(uint64, tag = "10")]
    max_steps: u64,
    #[prost(uint64, tag = "11")]
    samples_max: u64,
    #[prost(uint64, tag = "12")]
    series_max: u64,
    #[prost(bool, tag = "13")]
    pub per_step: bool,
    #[prost(uint64, tag = "14")]
    number: u64,
    #[prost(fixed64, tag = "15")]
    fingerprint: u64,
    /// The canonical bytes of the labels where one slice ends and the next begins.
    #[prost(bytes = "vec", repeated, tag = "16")]
    bounds: Vec<Vec<u8>>,
    #[prost(message, required, tag = "17")]
    pub views: Views,
}

/// A query and the parameters it was planned with.
pub struct Asked<'a> {
    pub query: &'a PromQuery,
    pub params: &'a EvalParams,
    pub limits: SelectLimits,
    pub per_step: bool,
}

impl FragmentTask {
    /// The task of a fragment.
    pub fn new(views: Views, asked: &Asked<'_>, fragment: &Fragment, slices: &[LabelSlice]) -> Self {
        let params = asked.params;
        Self {
            version: VERSION,
            views,
            query: asked.query.query.clone(),
            is_range: params.kind == QueryKind::Range,
            start: params.start_ms,
            end: params.end_ms,
            step: params.step_ms,
            lookback: params.lookback_ms,
            max_steps: params.max_steps as u64,
            samples_max: asked.limits.samples_max as u64,
            series_max: asked.limits.series_max as u64,
            per_step: asked.per_step,
            number: fragment.number as u64,
            fingerprint: fingerprint(&fragment.node),
            bounds: slices.iter().filter_map(|s| s.to.as_ref()).map(|l| l.as_bytes().to_vec()).collect(),
        }
    }

    /// Slice `i`.
    pub fn slice(&self, i: usize) -> Result<LabelSlice, QueryError> {
        let bound = |i: Option<usize>| {
            let bytes = i.and_then(|i| self.bounds.get(i));
            let labels = bytes.map(|b| Labels::from_canonical_bytes(b)).transpose();
            labels.map_err(|_| QueryError::Worker("slice bound is not a valid label set".to_owned()))
        };
        Ok(LabelSlice { from: bound(i.checked_sub(1))?, to: bound(Some(i))? })
    }

    /// Limits on what one slice reads.
    pub fn limits(&self) -> SelectLimits {
        let bound = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
        SelectLimits { series_max: bound(self.series_max), samples_max: bound(self.samples_max) }
    }

    /// Rebuilds the coordinator's plan and finds the fragment in it.
    pub fn plan(&self) -> Result<(Plan, Fragment), QueryError> {
        let other = |what: &str| QueryError::Worker(format!("{what}: the queriers run different releases"));
        if self.version != VERSION {
            return Err(other(&format!("unsupported task version {}", self.version)));
        }
        let expr = sextant_promql::parse_expr(&self.query).map_err(|e| other(&e.to_string()))?;
        let params = EvalParams {
            kind: if self.is_range { QueryKind::Range } else { QueryKind::Instant },
            start_ms: self.start,
            end_ms: self.end,
            step_ms: self.step,
            lookback_ms: self.lookback,
            max_samples: self.limits().samples_max,
            max_steps: usize::try_from(self.max_steps).unwrap_or(usize::MAX),
            ..EvalParams::instant(self.start)
        };
        let plan = plan(&expr, &params)?;
        let number = usize::try_from(self.number).unwrap_or(usize::MAX);
        let found = fragment(&plan.root, number).filter(|f| fingerprint(&f.node) == self.fingerprint);
        let fragment = found.ok_or_else(|| other("task operators differ"))?;
        Ok((plan, fragment))
    }
}

/// Plans of fragments, keyed by the address of the node that they replace.
pub type Gathered = HashMap<usize, Arc<dyn ExecutionPlan>>;

/// Returns plans for the fragments that are heavy enough to distribute. May be empty.
pub(crate) async fn gathered_plans(
    engine: &Engine,
    plan: &Plan,
    state: &Arc<QueryState>,
    asked: &Asked<'_>,
) -> Result<Gathered, QueryError> {
    let mut gathered = Gathered::new();
    let Some(peers) = engine.others_for(state.dataset.tenants()) else { return Ok(gathered) };
    for fragment in fragments(&plan.root) {
        let (selection, count) = (state.selection(&fragment.select), peers.slices());
        let Some(slices) = peers.series_slices(&state.dataset, &selection, count).await? else {
            continue;
        };
        let views = Views::new(engine, state.dataset.versions());
        let task = FragmentTask::new(views, asked, &fragment, &slices);
        let tasks =
            NetworkCoalesceExec::try_new(Arc::new(FragmentExec::new(Arc::new(task))), slices.len(), 1)?;
        let gather = GatherExec::new(fragment.node.clone(), state.clone(), Arc::new(tasks));
        gathered.insert(Arc::as_ptr(&fragment.node) as usize, Arc::new(gather));
    }
    Ok(gathered)
}

async fn answer(
    engine: &Engine,
    task: &FragmentTask,
    slice: usize,
    cancel: CancelFlag,
    results: &mpsc::Sender<Part>,
) -> Result<Report, QueryError> {
    let (plan, fragment) = task.plan()?;
    let dataset = task.views.series(engine, task.views.memory(engine)?).await?.sliced(task.slice(slice)?);
    let limits = task.limits();
    let mut context = EvalContext::new(limits.samples_max).with_cancel(cancel);
    if task.per_step {
        context = context.with_step_counts(plan.steps);
    }
    let state = Arc::new(QueryState::new(Arc::new(dataset), context, limits, &fragment.node));
    PromSession::of(engine).run_fragment(&fragment.node, &state, results).await?;
    let samples = state.parts(&fragment.select, 1).await?.samples_read();
    Ok(Report::new(encode_notes(&state.context), samples as u64, &state.dataset.stats))
}

impl Task for FragmentTask {
    fn slices(&self) -> usize {
        self.bounds.len() + 1
    }

    fn describe(&self) -> String {
        self.plan().map_or_else(|e| e.to_string(), |(_, fragment)| fragment.node.describe())
    }

    fn run<'a>(
        &'a self,
        engine: &'a Engine,
        slice: usize,
        cancel: CancelFlag,
        results: &'a mpsc::Sender<Part>,
    ) -> BoxFuture<'a, Result<Report, QueryError>> {
        Box::pin(answer(engine, self, slice, cancel, results))
    }
}

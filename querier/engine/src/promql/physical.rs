//! PromQL operators as execution plans.
//!
//! A leaf splits its series over partitions and cuts each into chunks that fit a core's cache. Per-series operators
//! process chunk by chunk in the partition of their input. Aggregations build one partial result per partition, each on
//! its own task, and merge them in partition order so the result does not depend on timing. Operators that need
//! complete inputs gather them.
//!
//! Within a process, operators pass values directly ([`PromExec::values`]). Arrow batches are built only if another
//! kind of operator or another process reads them ([`ExecutionPlan::execute`]).

use std::{fmt, sync::Arc};

use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
        execution_plan::{Boundedness, EmissionType},
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet, Time},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use sextant_promql_eval::{EvalContext, Node, Partial, RawSeries, Select, Split, Value};
use tokio::sync::OnceCell;

use super::{
    batch::{ValueKind, concat, from_batch, kind_of, to_batch},
    gather::GatherExec,
    state::QueryState,
    task::Gathered,
};
use crate::{
    error::QueryError,
    operator::{clocked, clocked_stream},
};

/// Target number of samples per chunk of raw series. At 16 bytes each, a chunk stays in a core's cache.
const CHUNK_SAMPLES: usize = 32_768;

/// Builds the execution plan of an operator tree. `partitions` gives the partition count of each leaf.
pub fn physical_plan(
    node: &Arc<Node>,
    state: &Arc<QueryState>,
    partitions: &dyn Fn(&Select) -> usize,
) -> Arc<PromExec> {
    let child = |c| -> Arc<dyn ExecutionPlan> { physical_plan(c, state, partitions) };
    let children = node.children.iter().map(child).collect();
    let partitions = node.as_select().map_or(1, partitions);
    Arc::new(PromExec::new(node.clone(), state.clone(), children, partitions))
}

/// Builds the execution plan of a partly distributed operator tree. The local operators have one partition, because the
/// output of a distributed plan does.
pub fn shared_plan(node: &Arc<Node>, state: &Arc<QueryState>, gathered: &Gathered) -> Arc<dyn ExecutionPlan> {
    if let Some(there) = gathered.get(&(Arc::as_ptr(node) as usize)) {
        return there.clone();
    }
    let children = node.children.iter().map(|c| shared_plan(c, state, gathered)).collect();
    Arc::new(PromExec::new(node.clone(), state.clone(), children, 1))
}

/// One PromQL operator.
pub struct PromExec {
    node: Arc<Node>,
    kind: ValueKind,
    state: Arc<QueryState>,
    children: Vec<Arc<dyn ExecutionPlan>>,
    /// The inputs after the first of a per-series operator: scalars that are the same for every chunk.
    others: Arc<OnceCell<Vec<Value>>>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl PromExec {
    /// An operator over its inputs' plans; leaves are split into `partitions`.
    pub fn new(
        node: Arc<Node>,
        state: Arc<QueryState>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        partitions: usize,
    ) -> Self {
        let kind = kind_of(&node);
        let partitions = match node.split() {
            Split::Leaf if kind == ValueKind::Series => partitions.max(1),
            Split::PerSeries => children.first().map_or(1, partition_count),
            _ => 1,
        };
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(kind.schema()),
            Partitioning::UnknownPartitioning(partitions),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Self {
            node,
            kind,
            state,
            children,
            others: Arc::default(),
            properties,
            metrics: ExecutionPlanMetricsSet::new(),
        }
    }

    fn input(&self, i: usize, context: &Arc<TaskContext>) -> Result<Input> {
        Input::of(&self.children[i], &self.node.children[i], &self.state, context)
    }

    fn input_partition(&self, i: usize, p: usize, context: &Arc<TaskContext>) -> Result<ValueStream> {
        values_of(&self.children[i], &self.node.children[i], &self.state, p, context)
    }

    /// Computes the partial result of an aggregation over its input.
    pub async fn partial(&self, context: &Arc<TaskContext>) -> Result<Partial, QueryError> {
        let time = BaselineMetrics::new(&self.metrics, 0).elapsed_compute().clone();
        merged(self.node.clone(), self.state.clone(), self.input(0, context)?, time).await
    }

    /// The values of one partition.
    pub fn values(&self, partition: usize, context: &Arc<TaskContext>) -> Result<ValueStream> {
        let (node, state) = (self.node.clone(), self.state.clone());
        let baseline = BaselineMetrics::new(&self.metrics, partition);
        let time = baseline.elapsed_compute().clone();
        let values: ValueStream = match node.split() {
            Split::Leaf if self.kind == ValueKind::Series => {
                leaf(node, state, partition, self.properties.partitioning.partition_count())?
            }
            Split::Leaf => {
                stream::once(async move { apply(&node, &state, Vec::new(), Held::default()) }).boxed()
            }
            Split::PerSeries => {
                let input = self.input_partition(0, partition, context)?;
                let others =
                    (1..self.children.len()).map(|i| self.input(i, context)).collect::<Result<Vec<_>>>()?;
                per_series(node, state, input, others, self.others.clone()).boxed()
            }
            Split::Partial => {
                let input = self.input(0, context)?;
                stream::once(aggregate(node, state, input, time.clone())).boxed()
            }
            Split::Whole if state.defers(&node) => {
                let (left, right, context) =
                    (self.input(0, context)?, self.children[1].clone(), context.clone());
                stream::once(async move {
                    let left = left.gather().await?;
                    if rows(&left) == 0 {
                        return Ok(left);
                    }
                    let right = Input::of(&right, &node.children[1], &state, &context)?.gather().await?;
                    apply_to_whole(&node, &state, vec![left, right])
                })
                .boxed()
            }
            Split::Whole => {
                let inputs =
                    (0..self.children.len()).map(|i| self.input(i, context)).collect::<Result<Vec<_>>>()?;
                stream::once(async move {
                    let values = futures::future::try_join_all(inputs.into_iter().map(Input::gather)).await?;
                    apply_to_whole(&node, &state, values)
                })
                .boxed()
            }
        };
        let bytes = MetricBuilder::new(&self.metrics).output_bytes(partition);
        let counted = move |v: &Value| {
            baseline.record_output(rows(v));
            bytes.add(v.bytes());
        };
        Ok(clocked_stream(time, values).inspect_ok(counted).boxed())
    }
}

fn partition_count(plan: &Arc<dyn ExecutionPlan>) -> usize {
    plan.properties().output_partitioning().partition_count()
}

/// Values of one partition, in order.
pub type ValueStream = BoxStream<'static, Result<Value, QueryError>>;

/// The values of a plan's partition. They bypass Arrow if the plan is a local operator.
pub fn values_of(
    plan: &Arc<dyn ExecutionPlan>,
    node: &Arc<Node>,
    state: &Arc<QueryState>,
    partition: usize,
    context: &Arc<TaskContext>,
) -> Result<ValueStream> {
    if let Some(operator) = plan.downcast_ref::<PromExec>() {
        return operator.values(partition, context);
    }
    if let Some(gather) = plan.downcast_ref::<GatherExec>() {
        return gather.values(context);
    }
    let (kind, steps, state) = (kind_of(node), node.steps, state.clone());
    let batches = plan.execute(partition, context.clone())?;
    let value = move |batch| from_batch(batch, kind, steps, &state.labels);
    Ok(batches.map_err(QueryError::from).and_then(move |b| std::future::ready(value(b))).boxed())
}

fn rows(value: &Value) -> usize {
    match value {
        Value::Series(s) => s.len(),
        Value::Vector(b) => b.len(),
        Value::Scalar(_) | Value::String(_) => 1,
    }
}

/// The streams of one input.
struct Input {
    streams: Vec<ValueStream>,
    node: Arc<Node>,
    state: Arc<QueryState>,
}

impl Input {
    fn of(
        plan: &Arc<dyn ExecutionPlan>,
        node: &Arc<Node>,
        state: &Arc<QueryState>,
        context: &Arc<TaskContext>,
    ) -> Result<Self> {
        let streams = (0..partition_count(plan)).map(|p| values_of(plan, node, state, p, context));
        Ok(Self { streams: streams.collect::<Result<_>>()?, node: node.clone(), state: state.clone() })
    }

    /// The whole input as one value. Partitions are read concurrently and concatenated in order.
    async fn gather(self) -> Result<Value, QueryError> {
        gather(self.streams, &self.node, &self.state).await
    }
}

/// All partitions of a node's plan as one value.
pub async fn gather(
    mut streams: Vec<ValueStream>,
    node: &Node,
    state: &QueryState,
) -> Result<Value, QueryError> {
    let joined = |values: Vec<Value>| {
        let copied = if values.len() > 1 { values.iter().map(Value::bytes).sum() } else { 0 };
        let _copy = state.held.memory().reserve(copied)?;
        concat(values, kind_of(node), node.steps)
    };
    if let [one] = &mut streams[..] {
        return joined(one.try_collect().await?);
    }
    let mut tasks = tokio::task::JoinSet::new();
    for (p, stream) in streams.into_iter().enumerate() {
        tasks.spawn(async move { Ok::<_, QueryError>((p, stream.try_collect::<Vec<Value>>().await?)) });
    }
    let mut parts: Vec<(usize, Vec<Value>)> = Vec::new();
    while let Some(done) = tasks.join_next().await {
        parts.push(done.map_err(|e| QueryError::Internal(e.to_string()))??);
    }
    parts.sort_by_key(|(p, _)| *p);
    joined(parts.into_iter().flat_map(|(_, v)| v).collect())
}

/// The samples of a node's value that count against the query's budget until the value is consumed. A cached leaf
/// counts until the query ends.
#[derive(Clone, Copy, Default)]
struct Held {
    read: usize,
    evaluated: usize,
    bytes: usize,
}

impl std::iter::Sum for Held {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        let add = |a: Self, b: Self| Self {
            read: a.read + b.read,
            evaluated: a.evaluated + b.evaluated,
            bytes: a.bytes + b.bytes,
        };
        all.fold(Self::default(), add)
    }
}

impl Held {
    fn by(node: &Node, state: &QueryState, value: &Value) -> Self {
        let (read, evaluated) = match (value, node.as_select()) {
            (Value::Series(_), Some(select)) if state.is_kept(select) => return Self::default(),
            (Value::Series(_), _) => (value.sample_count(), 0),
            (other, _) => (0, other.sample_count()),
        };
        Self { read, evaluated, bytes: value.memory_bytes() }
    }

    fn release(self, state: &QueryState) {
        state.context.release_read(self.read);
        state.context.release(self.evaluated);
        state.held.shrink(self.bytes);
    }
}

/// Applies an operator and updates the sample budget.
fn apply(node: &Node, state: &QueryState, inputs: Vec<Value>, released: Held) -> Result<Value, QueryError> {
    let value = node.apply(inputs, &state.context)?;
    emit(state, value, released)
}

fn apply_to_whole(node: &Node, state: &QueryState, inputs: Vec<Value>) -> Result<Value, QueryError> {
    let released = node.children.iter().zip(&inputs).map(|(n, v)| Held::by(n, state, v)).sum();
    apply(node, state, inputs, released)
}

fn emit(state: &QueryState, value: Value, released: Held) -> Result<Value, QueryError> {
    if !matches!(value, Value::Series(_)) {
        state.context.hold(value.sample_count())?;
    }
    released.release(state);
    if matches!(value, Value::Series(_)) {
        state.context.hold_read(value.sample_count())?;
    }
    state.held.grow(value.memory_bytes())?;
    Ok(value)
}

impl fmt::Debug for PromExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PromExec({})", self.node.describe())
    }
}

impl DisplayAs for PromExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "PromExec: {}, partitions={}",
            self.node.describe(),
            self.properties.partitioning.partition_count()
        )
    }
}

impl ExecutionPlan for PromExec {
    fn name(&self) -> &str {
        "PromExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.children.iter().collect()
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false; self.children.len()]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let partitions = self.properties.partitioning.partition_count();
        Ok(Arc::new(Self::new(self.node.clone(), self.state.clone(), children, partitions)))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let state = self.state.clone();
        let batches = self.values(partition, &context)?.map(move |v| Ok(to_batch(v?, &state.labels)?));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.kind.schema(), batches)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}

/// One partition of a leaf: values of about equal size, in order of labels.
fn leaf(node: Arc<Node>, state: Arc<QueryState>, partition: usize, partitions: usize) -> Result<ValueStream> {
    let select =
        node.as_select().cloned().ok_or_else(|| QueryError::Internal("a leaf without a selector".into()))?;
    let share = move |n: usize| n * partition / partitions..n * (partition + 1) / partitions;
    if state.is_kept(&select) {
        let chunks = async move {
            let raw = state.leaf(&select).await?;
            let_others_run(partitions).await;
            let mine = raw.slice(share(raw.len()));
            Ok::<_, QueryError>(stream::iter(kept_chunks(&mine).into_iter().map(|c| Ok(Value::Series(c)))))
        };
        return Ok(stream::once(chunks).try_flatten().boxed());
    }
    let parts = async move {
        let parts = state.parts(&select, partitions).await?;
        let_others_run(partitions).await;
        Ok::<_, QueryError>(stream::iter(share(parts.len())).then(move |i| {
            let (parts, state) = (parts.clone(), state.clone());
            async move { Ok(Value::Series(state.part(&parts, i).await?)) }
        }))
    };
    Ok(stream::once(parts).try_flatten().boxed())
}

/// Yields so that other threads can pick up the waiting partitions. The partition that finds a leaf's series wakes the
/// others on its own thread. Reading from memory never yields, so they would otherwise wait until it finishes its part.
async fn let_others_run(partitions: usize) {
    if partitions > 1 {
        tokio::task::yield_now().await;
    }
}

/// Cuts a partition's share of a cached leaf into chunks, without copying samples.
fn kept_chunks(raw: &RawSeries) -> Vec<RawSeries> {
    let mut chunks = Vec::new();
    let (mut begin, mut samples) = (0, 0);
    for (row, i) in raw.rows.clone().enumerate() {
        let n = raw.set.floats(i).0.len() + raw.set.histograms(i).len() * 16;
        if samples + n > CHUNK_SAMPLES && row > begin {
            chunks.push(raw.slice(begin..row));
            (begin, samples) = (row, 0);
        }
        samples += n;
    }
    if begin < raw.len() {
        chunks.push(raw.slice(begin..raw.len()));
    }
    chunks
}

fn per_series(
    node: Arc<Node>,
    state: Arc<QueryState>,
    input: ValueStream,
    others: Vec<Input>,
    cell: Arc<OnceCell<Vec<Value>>>,
) -> impl futures::Stream<Item = Result<Value, QueryError>> + Send {
    let child = node.children[0].clone();
    let scalars = async move {
        let gather = async { futures::future::try_join_all(others.into_iter().map(Input::gather)).await };
        cell.get_or_try_init(|| gather).await.cloned()
    };
    // Read the input only after the scalars are available.
    let ready = stream::once(scalars).map_ok(Arc::new);
    stream::try_unfold(
        (Some(ready.boxed()), input, None::<Arc<Vec<Value>>>),
        move |(first, mut input, scalars)| {
            let (node, state, child) = (node.clone(), state.clone(), child.clone());
            async move {
                let scalars = match (scalars, first) {
                    (Some(s), _) => s,
                    (None, Some(mut first)) => match first.try_next().await? {
                        Some(s) => s,
                        None => return Ok(None),
                    },
                    (None, None) => return Ok(None),
                };
                let Some(value) = input.try_next().await? else { return Ok(None) };
                let released = Held::by(&child, &state, &value);
                let inputs = std::iter::once(value).chain(scalars.iter().cloned()).collect();
                let out = apply(&node, &state, inputs, released)?;
                Ok(Some((out, (None, input, Some(scalars)))))
            }
        },
    )
}

async fn aggregate(
    node: Arc<Node>,
    state: Arc<QueryState>,
    input: Input,
    time: Time,
) -> Result<Value, QueryError> {
    let merged = merged(node.clone(), state.clone(), input, time).await?;
    let value = node.finish(merged, &state.context)?;
    emit(&state, value, Held::default())
}

/// A partial result per partition, merged in order.
async fn merged(
    node: Arc<Node>,
    state: Arc<QueryState>,
    input: Input,
    time: Time,
) -> Result<Partial, QueryError> {
    let Input { streams, node: child, .. } = input;
    let count = streams.len();
    let _presence_bits = state.held.memory().reserve((count + 1) * (node.steps.count / 8))?;
    // The scopes keep the partial results charged until they are merged.
    let scopes: Vec<EvalContext> = streams.iter().map(|_| state.context.scoped()).collect();
    let mut tasks = tokio::task::JoinSet::new();
    let mut parts: Vec<(usize, Partial)> = Vec::with_capacity(count);
    for (p, stream) in streams.into_iter().enumerate() {
        let part = clocked(
            time.clone(),
            partial(node.clone(), state.clone(), child.clone(), stream, scopes[p].clone()),
        );
        if count == 1 {
            parts.push((p, part.await?));
        } else {
            tasks.spawn(async move { part.await.map(|r| (p, r)) });
        }
    }
    while let Some(done) = tasks.join_next().await {
        parts.push(done.map_err(|e| QueryError::Internal(e.to_string()))??);
    }
    parts.sort_by_key(|(p, _)| *p);
    let mut merged = node.new_partial()?;
    for (_, part) in parts {
        merged.merge(part)?;
    }
    Ok(merged)
}

async fn partial(
    node: Arc<Node>,
    state: Arc<QueryState>,
    child: Arc<Node>,
    mut stream: ValueStream,
    scope: EvalContext,
) -> Result<Partial, QueryError> {
    let mut into = node.new_partial()?;
    while let Some(value) = stream.try_next().await? {
        let released = Held::by(&child, &state, &value);
        let Value::Vector(block) = value else {
            return Err(QueryError::Internal("an aggregation's input is not a vector".into()));
        };
        node.partial(&mut into, block, &scope)?;
        released.release(&state);
    }
    Ok(into)
}

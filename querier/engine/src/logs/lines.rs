//! The plan of a log query. Each scan partition, or each querier, returns its first lines in order, and DataFusion merges
//! them up to the limit.

use std::{
    fmt,
    sync::{Arc, LazyLock},
};

use arrow_array::{
    ArrayRef, Int64Array, MapArray, RecordBatch, UInt64Array,
    builder::{LargeBinaryBuilder, LargeStringBuilder},
    cast::AsArray,
    types::{Int64Type, UInt64Type},
};
use arrow_schema::{DataType, Field, Schema, SchemaRef, SortOptions};
use datafusion::{
    execution::TaskContext,
    physical_expr::{PhysicalSortExpr, expressions::Column},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, collect,
        sorts::sort_preserving_merge::SortPreservingMergeExec,
    },
};
use futures::{FutureExt, StreamExt, stream};
use sextant_logql::LogExpr;
use sextant_logql_engine::{Direction, FoundLine, FoundLines, LinePages, LineScan, LinesOptions, LogView};
use sextant_model::Labels;
use sextant_promql_eval::MemoryCharge;

use super::search_task::{is_heavy_search, lines_of, shared_search};
use crate::{
    distribute::distributed,
    engine::{Engine, Share},
    error::QueryError,
    operator::{Batches, Inputs, StreamExec, StreamOperator, map_column, map_type},
};

/// A heavy query first searches this fraction of the lines that would be worth distributing.
const PROBE_SHARE: u64 = 16;

/// The fields of [`FoundLine`]; labels are in their canonical encoding.
static SCHEMA: LazyLock<SchemaRef> = LazyLock::new(|| {
    let fields = [
        ("time", DataType::Int64),
        ("written", DataType::UInt64),
        ("line", DataType::LargeUtf8),
        ("labels", DataType::LargeBinary),
        ("metadata", map_type()),
        ("parsed", map_type()),
    ];
    Arc::new(Schema::new(fields.map(|(name, of)| Field::new(name, of, false)).to_vec()))
});

/// Runs a log query.
pub async fn answer(
    engine: &Engine,
    view: &LogView,
    expr: &LogExpr,
    options: LinesOptions,
) -> Result<FoundLines, QueryError> {
    let (mut pages, mut share) = (LinePages::new(options), Share::WithOthers);
    while let Some(options) = pages.wanted() {
        let lines = first_lines(engine, view, expr, options, &mut share).boxed().await?;
        let before = pages.memory();
        pages.add(lines);
        view.results().grow(pages.memory() - before)?;
        tokio::task::consume_budget().await;
    }
    let found = pages.finish();
    view.stats.add(0, 0, found.count as u64);
    Ok(found)
}

/// The lines up to the limit. A querier cannot see that others have found enough, so a heavy query searches one period
/// after the other, starting with one that is too light to be distributed.
async fn first_lines(
    engine: &Engine,
    view: &LogView,
    expr: &LogExpr,
    options: LinesOptions,
    share: &mut Share,
) -> Result<Vec<FoundLine>, QueryError> {
    let heavy = match engine.others().filter(|_| *share == Share::WithOthers) {
        Some(others) if is_heavy_search(&others, view, expr, &options).await? => others.lines_min(),
        _ => return LinePlan::local(engine, view, expr, &options).await?.run().await,
    };
    let (mut lines, memory) = (Vec::new(), view.charge());
    let (mut periods, limit) = (view.periods(&options), options.limit as u64);
    let mut least = limit.max(heavy / PROBE_SHARE);
    while let Some((start_ns, end_ns)) = periods.cut(least) {
        let options = LinesOptions { start_ns, end_ns, limit: options.limit - lines.len(), ..options };
        let plan = LinePlan::new(engine, view, expr, &options, *share).await?;
        let found = match plan.run().await {
            // Another querier is down, hangs, runs a different release, or cannot reach a shard.
            Err(e @ (QueryError::Worker(_) | QueryError::Shard(_))) if plan.is_shared => {
                engine.works_alone(&e.to_string());
                *share = Share::Alone;
                LinePlan::local(engine, view, expr, &options).await?.run().await?
            }
            found => found?,
        };
        drop(plan);
        memory.grow(found.iter().map(FoundLine::memory).sum())?;
        let is_complete = found.len() >= options.limit;
        lines.extend(found);
        if is_complete {
            break;
        }
        // At a rate that would not reach the limit within a light period, go on with a heavy one.
        let is_slow = (lines.len() as u64).saturating_mul(PROBE_SHARE / 2) < limit;
        least = if is_slow { heavy.saturating_mul(2) } else { 0 };
    }
    Ok(lines)
}

/// The plan for the first lines of a log query. It holds the charge for its batches and for one copy.
pub struct LinePlan {
    pub root: Arc<dyn ExecutionPlan>,
    /// Whether the query is distributed.
    pub is_shared: bool,
    context: Arc<TaskContext>,
}

impl LinePlan {
    /// Plans a query, and distributes it if it is heavy.
    pub async fn new(
        engine: &Engine,
        view: &LogView,
        expr: &LogExpr,
        options: &LinesOptions,
        share: Share,
    ) -> Result<Self, QueryError> {
        if share == Share::WithOthers
            && let Some(tasks) = shared_search(engine, view, expr, options).boxed().await?
        {
            let slices = tasks.output_partitioning().partition_count();
            let gather = Gather { slices, memory: view.charge(), view: view.clone() };
            let shared =
                distributed(engine, merged(StreamExec::plan(Arc::new(gather), vec![tasks]), options))
                    .boxed()
                    .await?;
            return Ok(Self { root: shared.plan, is_shared: true, context: shared.context });
        }
        Self::local(engine, view, expr, options).await
    }

    /// Plans a query in this process.
    pub async fn local(
        engine: &Engine,
        view: &LogView,
        expr: &LogExpr,
        options: &LinesOptions,
    ) -> Result<Self, QueryError> {
        let scan = StreamExec::plan(Arc::new(view.scan_lines(expr, options).boxed().await?), Vec::new());
        Ok(Self { root: merged(scan, options), is_shared: false, context: engine.task_context() })
    }

    /// Returns the lines in order.
    pub async fn run(&self) -> Result<Vec<FoundLine>, QueryError> {
        let batches = collect(self.root.clone(), self.context.clone()).await;
        let batches =
            batches.map_err(|e| if self.is_shared { QueryError::of_network(e) } else { e.into() })?;
        Ok(batches.iter().flat_map(from_batch).collect())
    }
}

fn merged(lines: Arc<dyn ExecutionPlan>, options: &LinesOptions) -> Arc<dyn ExecutionPlan> {
    let order = SortOptions { descending: options.direction == Direction::Backward, nulls_first: true };
    let by = [0, 1].map(|i| PhysicalSortExpr::new(Arc::new(Column::new(SCHEMA.field(i).name(), i)), order));
    Arc::new(SortPreservingMergeExec::new(by.into(), lines).with_fetch(Some(options.limit)))
}

/// The lines of each task of a distributed query.
struct Gather {
    slices: usize,
    view: LogView,
    memory: MemoryCharge,
}

impl fmt::Display for Gather {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "slices={}", self.slices)
    }
}

impl StreamOperator for Gather {
    fn name(&self) -> &'static str {
        "LineGatherExec"
    }

    fn schema(&self) -> SchemaRef {
        SCHEMA.clone()
    }

    fn partitions(&self) -> usize {
        self.slices
    }

    fn run(self: Arc<Self>, slice: usize, inputs: Inputs, context: Arc<TaskContext>) -> Batches {
        let lines = async move {
            let tasks =
                inputs.first().ok_or_else(|| QueryError::Internal("a gather without tasks".to_owned()))?;
            let answer = tasks.execute(slice, context).map_err(QueryError::of_network)?;
            to_batch(&lines_of(answer, &self.view, &self.memory).await?)
        };
        stream::once(lines).boxed()
    }
}

impl StreamOperator for LineScan {
    fn name(&self) -> &'static str {
        "LineScanExec"
    }

    fn schema(&self) -> SchemaRef {
        SCHEMA.clone()
    }

    fn partitions(&self) -> usize {
        self.partitions()
    }

    fn run(self: Arc<Self>, _: usize, _: Inputs, _: Arc<TaskContext>) -> Batches {
        stream::once(async move { to_batch(&self.search().await?) }).boxed()
    }
}

fn to_batch(lines: &[FoundLine]) -> Result<RecordBatch, QueryError> {
    let map = |of: fn(&FoundLine) -> &[(String, String)]| {
        map_column(lines.iter().map(|line| of(line).iter().map(|(name, value)| (&**name, &**value))))
    };
    let mut text =
        LargeStringBuilder::with_capacity(lines.len(), lines.iter().map(|line| line.text.len()).sum());
    let mut labels = LargeBinaryBuilder::with_capacity(
        lines.len(),
        lines.iter().map(|line| line.labels.as_bytes().len()).sum(),
    );
    for line in lines {
        text.append_value(&line.text);
        labels.append_value(line.labels.as_bytes());
    }
    let columns: Vec<ArrayRef> = vec![
        Arc::new(Int64Array::from_iter_values(lines.iter().map(|line| line.timestamp_ns))),
        Arc::new(UInt64Array::from_iter_values(lines.iter().map(|line| line.written))),
        Arc::new(text.finish()),
        Arc::new(labels.finish()),
        map(|line| &line.metadata)?,
        map(|line| &line.parsed)?,
    ];
    RecordBatch::try_new(SCHEMA.clone(), columns).map_err(|e| QueryError::Internal(e.to_string()))
}

fn from_batch(batch: &RecordBatch) -> impl Iterator<Item = FoundLine> {
    let pairs = |map: &MapArray, row: usize| {
        let text = |all: &ArrayRef, i: i32| all.as_string::<i32>().value(i as usize).to_owned();
        let entries = map.value_offsets()[row]..map.value_offsets()[row + 1];
        entries.map(|i| (text(map.keys(), i), text(map.values(), i))).collect()
    };
    (0..batch.num_rows()).map(move |row| FoundLine {
        timestamp_ns: batch.column(0).as_primitive::<Int64Type>().value(row),
        written: batch.column(1).as_primitive::<UInt64Type>().value(row),
        text: batch.column(2).as_string::<i64>().value(row).to_owned(),
        labels: Labels::from_trusted_bytes(batch.column(3).as_binary::<i64>().value(row)),
        metadata: pairs(batch.column(4).as_map(), row),
        parsed: pairs(batch.column(5).as_map(), row),
    })
}

//! Charges what an operator will build from a batch before it receives the batch.
//!
//! DataFusion sizes batches in rows, so one large value that a join or a constant repeats 8,192 times takes gigabytes. A guard wraps
//! each input of each operator. It is transparent: the plan keeps its shape, its text and its metrics. So it also carries
//! the taps of [`pruning`].

use std::{
    any::Any,
    fmt,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use arrow_array::{RecordBatch, cast::AsArray};
use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    execution::{SendableRecordBatchStream, TaskContext},
    logical_expr::ColumnarValue,
    physical_expr::{
        PhysicalExpr,
        expressions::{Column, InListExpr, Literal},
        scalar_subquery::ScalarSubqueryExpr,
    },
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
        aggregates::AggregateExec,
        coop::CooperativeExec,
        execution_plan::replace_children_if_necessary,
        filter::FilterExec,
        joins::CrossJoinExec,
        metrics::MetricsSet,
        recursive_query::RecursiveQueryExec,
        repartition::RepartitionExec,
        sorts::sort_preserving_merge::SortPreservingMergeExec,
        stream::RecordBatchStreamAdapter,
        unnest::{ListUnnest, UnnestExec},
    },
};
use datafusion_distributed::{DistributedExec, NetworkBoundaryExt};
use futures::{TryStreamExt, stream};
use sextant_promql_eval::MemoryCharge;

use super::{
    join::{Join, JoinInput},
    rerun::Rerun,
    wide::WideRows,
    window::Window,
};
use crate::{
    error::{QueryError, failure},
    session::{Budget, patterns, size::scalar_bytes},
    sql::{
        BATCH_ROWS,
        pruning::{self, OpenTap, Tap},
        stand_in,
    },
};
use sextant_tables::size::{CELL_BYTES, bytes, fitting};

type Plan = Arc<dyn ExecutionPlan>;

/// Metrics that a leaf keeps for each execution. A recursive CTE executes its leaves once per iteration.
const EXECUTION_BYTES: usize = 1024;
/// Memory of a new group, apart from its key.
const GROUP_BYTES: usize = 64;

/// Guards every operator of `plan` that runs in this process.
pub(crate) fn guarded(plan: Plan, budget: &Arc<Budget>) -> Result<Plan> {
    guard_inputs(plan, budget, Place::default(), None)
}

/// Like [`guarded`], for a worker's task. A guard around its root marks the errors of that operator too.
pub(crate) fn guarded_task(plan: Plan, budget: &Arc<Budget>) -> Result<Plan> {
    Ok(Guard::of_output(guarded(plan, budget)?, Consumer::Other, budget))
}

#[derive(Clone, Copy, Default)]
struct Place {
    is_coordinator: bool,
    /// Within a recursive CTE, where the hints of one iteration would not hold for the next.
    is_repeated: bool,
}

fn guard_inputs(
    mut plan: Plan,
    budget: &Arc<Budget>,
    mut place: Place,
    mut tap: Option<Tap>,
) -> Result<Plan> {
    if plan.is_network_boundary() {
        // The coordinator replaces these nodes when it starts, which would drop a guard around them.
        return Ok(if place.is_coordinator { Arc::new(CooperativeExec::new(plan)) } else { plan });
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        // Otherwise it buffers a full batch of matching rows, whatever their size. Batches above this size pass through whole.
        plan = Arc::new(filter.with_batch_size(1)?);
    }
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>()
        && aggregate.limit_options().is_some_and(|options| options.limit() > BATCH_ROWS)
    {
        // A top-k aggregate allocates room for its whole limit up front. The limit above it still applies.
        plan = Arc::new(aggregate.with_new_limit_options(None));
    }
    place.is_coordinator |= plan.is::<DistributedExec>();
    place.is_repeated |= plan.is::<RecursiveQueryExec>();
    if tap.is_none() && !place.is_repeated {
        tap = pruning::connect(&plan, &budget.memory);
    }
    let expressions = Arc::new(Expressions::of(&*plan)?);
    let join = is_join(&*plan).then(|| Join::new(&*plan, budget)).transpose()?.map(Arc::new);
    let column_uses: usize = expressions.columns.iter().map(|(_, uses)| uses).sum();
    let mut inputs = Vec::new();
    for (i, input) in plan.children().into_iter().enumerate() {
        let lower = tap.take_if(|tap| tap.depth > 0).map(Tap::lowered);
        let (inner, tap) = (guard_inputs(input.clone(), budget, place, lower)?, tap.take());
        let is_join_side = i == 1 && plan.is::<CrossJoinExec>();
        inputs.push(if inner.is::<DistributedExec>() {
            inner
        } else {
            Arc::new(Guard {
                consumer: match &join {
                    Some(join) => Consumer::Join(JoinInput::new(join.clone(), i, column_uses)),
                    None => Consumer::of(&*plan, &*inner),
                },
                limits_rows: is_join_side || (expressions.per_row > 0 && !is_join(&*plan)),
                expressions: expressions.clone(),
                kept: Arc::new(budget.memory.charge()),
                budget: budget.clone(),
                rerun: Rerun::of(&*plan).filter(|_| i == 0),
                inner,
                tap,
            })
        });
    }
    let inner = stand_in::replace(replace_children_if_necessary(plan, inputs)?);
    let Some(join) = join else { return Ok(inner) };
    Ok(Guard::of_output(inner, Consumer::JoinOutput(join), budget))
}

fn is_join(plan: &dyn ExecutionPlan) -> bool {
    plan.name().ends_with("JoinExec")
}

/// The leaves of an operator's expressions. Operators such as `||` and `CASE` yield no more than the sum of their leaves; functions
/// that can are guarded separately.
#[derive(Debug, Default)]
struct Expressions {
    /// Input columns, with the number of references to each.
    columns: Vec<(usize, usize)>,
    /// Bytes of constants and fixed-size results.
    per_row: usize,
    subqueries: Vec<Arc<dyn PhysicalExpr>>,
}

impl Expressions {
    fn of(plan: &dyn ExecutionPlan) -> Result<Self> {
        let mut found = Self::default();
        let (mut open, mut columns) = (Vec::new(), Vec::new());
        plan.apply_expressions(&mut |root| {
            if !root.is::<Column>() {
                found.per_row += CELL_BYTES;
                open.push(root.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        while let Some(expr) = open.pop() {
            if let Some(column) = expr.downcast_ref::<Column>() {
                columns.push(column.index());
            } else if let Some(literal) = expr.downcast_ref::<Literal>() {
                found.per_row += scalar_bytes(literal.value());
            } else if expr.is::<ScalarSubqueryExpr>() {
                found.subqueries.push(expr);
            } else {
                found.per_row += patterns::bytes_per_row(&*expr);
                // The constants of an IN list are looked up, not repeated.
                let repeated =
                    |child: &&Arc<dyn PhysicalExpr>| !(expr.is::<InListExpr>() && child.is::<Literal>());
                open.extend(expr.children().into_iter().filter(repeated).cloned());
            }
        }
        columns.sort_unstable();
        found.columns = columns.chunk_by(|a, b| a == b).map(|same| (same[0], same.len())).collect();
        Ok(found)
    }

    /// Bytes per row that do not depend on the row. Subqueries have run by the time that a batch arrives.
    fn constant_bytes(&self, batch: &RecordBatch) -> usize {
        let size = |subquery: &Arc<dyn PhysicalExpr>| match subquery.evaluate(batch) {
            Ok(ColumnarValue::Scalar(value)) => scalar_bytes(&value),
            _ => 0,
        };
        self.per_row + self.subqueries.iter().map(size).sum::<usize>()
    }

    fn column_bytes(&self, batch: &RecordBatch, rows: usize) -> usize {
        let size = |&(i, uses): &(usize, usize)| Some(uses * bytes(batch.columns().get(i)?, 0..rows));
        self.columns.iter().filter_map(size).sum()
    }
}

/// What an operator does with its input, beyond evaluating expressions.
#[derive(Clone, Debug)]
enum Consumer {
    Other,
    /// Repeats a row for each match.
    Join(JoinInput),
    /// Only reports that the join has flushed its buffer.
    JoinOutput(Arc<Join>),
    /// Buffers this many batches' worth of rows per input partition.
    Coalesce(usize),
    /// Adds each row to this many grouping sets.
    GroupingSets(usize),
    /// Repeats the other columns for each element of these.
    Unnest(Vec<ListUnnest>),
    Window(Window),
    /// Keeps rows, and emits them in full batches.
    Rebatch(WideRows),
}

impl Consumer {
    fn of(plan: &dyn ExecutionPlan, input: &dyn ExecutionPlan) -> Self {
        let partitions = |plan: &dyn ExecutionPlan| plan.properties().partitioning.partition_count().max(1);
        if plan.is::<RepartitionExec>() || plan.is::<SortPreservingMergeExec>() {
            Self::Coalesce(partitions(plan).div_ceil(partitions(input)))
        } else if let Some(sets @ 2..) =
            plan.downcast_ref::<AggregateExec>().map(|a| a.group_expr().groups().len())
        {
            Self::GroupingSets(sets)
        } else if let Some(unnest) = plan.downcast_ref::<UnnestExec>() {
            Self::Unnest(unnest.list_column_indices().to_vec())
        } else if let Some(wide) = WideRows::of(plan, input) {
            Self::Rebatch(wide)
        } else {
            Window::of(plan).map_or(Self::Other, Self::Window)
        }
    }
}

#[derive(Clone, Debug)]
struct Guard {
    inner: Plan,
    tap: Option<Tap>,
    rerun: Option<Rerun>,
    consumer: Consumer,
    expressions: Arc<Expressions>,
    /// Whether the consumer must honour a reduced batch size even if its input does not.
    limits_rows: bool,
    /// Memory that stays in use after the input has ended.
    kept: Arc<MemoryCharge>,
    budget: Arc<Budget>,
}

/// One partition of a guarded input.
struct Guarded {
    guard: Guard,
    input: SendableRecordBatchStream,
    tap: Option<OpenTap>,
    partition: usize,
    batch_rows: usize,
    rest: Option<RecordBatch>,
    constant_bytes: Option<usize>,
    /// Rows and bytes since a coalescing consumer last had enough to emit.
    buffered: (usize, usize),
    charge: MemoryCharge,
}

fn row_bytes(batch: &RecordBatch, rows: usize) -> usize {
    batch.columns().iter().map(|column| bytes(column, 0..rows)).sum()
}

/// The bytes that unnesting `lists` produces from one row.
fn unnested_bytes(batch: &RecordBatch, lists: &[ListUnnest], row: usize) -> usize {
    let (mut elements, mut repeated) = (1, 0);
    for (i, column) in batch.columns().iter().enumerate() {
        let depth = lists.iter().filter(|list| list.index_in_input_schema == i).map(|list| list.depth).max();
        let size = || bytes(column, row..row + 1);
        repeated += if depth.is_some() { 2 * CELL_BYTES } else { size() };
        elements = usize::max(
            elements,
            match (depth, column.as_list_opt::<i32>()) {
                (None, _) => 1,
                (Some(1), Some(list)) => list.value_length(row) as usize,
                _ => size() / CELL_BYTES,
            },
        );
    }
    elements.saturating_mul(repeated)
}

impl Guarded {
    async fn next(mut self) -> Result<Option<(RecordBatch, Self)>> {
        self.guard.budget.cancel.check().map_err(QueryError::from)?;
        let batch = match self.rest.take() {
            Some(rest) => Some(rest),
            None => self.pull().await?,
        };
        let Some(batch) = batch else { return Ok(None) };
        Ok(Some((self.admit(batch)?, self)))
    }

    async fn pull(&mut self) -> Result<Option<RecordBatch>> {
        let Some(tap) = &mut self.tap else { return self.input.try_next().await };
        while let Some(batch) = self.input.try_next().await? {
            let batch = tap.pass(batch)?;
            if batch.num_rows() > 0 {
                return Ok(Some(batch));
            }
        }
        tap.end(self.partition);
        Ok(None)
    }

    /// Charges for as many rows of `batch` as the consumer may have at once, and keeps the rest.
    fn admit(&mut self, mut batch: RecordBatch) -> Result<RecordBatch, QueryError> {
        let Guard { inner, consumer, expressions, limits_rows, kept, budget, .. } = &mut self.guard;
        if let Consumer::JoinOutput(join) = consumer {
            if batch.num_rows() > 0 {
                join.record_output(self.partition);
            }
            return Ok(batch);
        }
        let constant = *self.constant_bytes.get_or_insert_with(|| expressions.constant_bytes(&batch));
        let all = batch.num_rows();
        let most = if *limits_rows && self.batch_rows < BATCH_ROWS { all.min(self.batch_rows) } else { all };
        let (rows, mut needed) = fitting(most, budget.batch_bytes(), |rows| {
            // Twice, because operands and results exist at the same time.
            let evaluated = || 2 * (rows * constant + expressions.column_bytes(&batch, rows));
            match &*consumer {
                Consumer::Join(_) => 0,
                Consumer::Unnest(lists) => {
                    (0..rows).map(|row| unnested_bytes(&batch, lists, row)).fold(0, usize::saturating_add)
                }
                Consumer::GroupingSets(sets) => {
                    *sets * (evaluated() + row_bytes(&batch, rows) + rows * GROUP_BYTES)
                }
                _ => evaluated(),
            }
        });
        if is_join(&**inner) {
            needed += row_bytes(&batch, all);
        }
        if rows < all {
            self.rest = Some(batch.slice(rows, all - rows));
            batch = batch.slice(0, rows);
        }
        match consumer {
            Consumer::Join(input) => {
                needed += input.admit(&batch, self.partition, self.batch_rows, constant, budget, kept)?;
            }
            Consumer::Coalesce(batches) => {
                if self.buffered.0 >= *batches * self.batch_rows {
                    self.buffered = (0, 0);
                }
                self.buffered = (self.buffered.0 + rows, self.buffered.1 + row_bytes(&batch, rows));
                needed += self.buffered.1;
            }
            Consumer::Rebatch(wide) => wide.check(&batch, self.batch_rows, budget)?,
            Consumer::Window(window) => {
                let growth = window.growth(&batch)?;
                if growth > budget.batch_bytes() && window.depends_on_batch_size() {
                    budget.has_wide_rows.store(true, Relaxed);
                }
                kept.grow(growth)?;
            }
            Consumer::Other | Consumer::GroupingSets(_) | Consumer::JoinOutput(_) | Consumer::Unnest(_) => {}
        }
        if needed > budget.batch_bytes() || rows < most {
            budget.has_wide_rows.store(true, Relaxed);
        }
        self.charge.resize(needed)?;
        Ok(batch)
    }
}

impl Guard {
    /// A guard that precedes no expressions.
    fn of_output(inner: Plan, consumer: Consumer, budget: &Arc<Budget>) -> Plan {
        let (expressions, kept) = (Arc::default(), Arc::new(budget.memory.charge()));
        Arc::new(Self {
            inner,
            tap: None,
            rerun: None,
            consumer,
            expressions,
            limits_rows: false,
            kept,
            budget: budget.clone(),
        })
    }

    fn around(&self, inner: Plan) -> Plan {
        Arc::new(Self { inner, rerun: self.rerun.as_ref().map(Rerun::renewed), ..self.clone() })
    }
}

impl DisplayAs for Guard {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt_as(format, f)
    }
}

impl ExecutionPlan for Guard {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(&*self.inner)
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.inner.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.inner.children()
    }

    fn dynamic_expressions_produced(&self) -> Vec<Arc<dyn PhysicalExpr>> {
        self.inner.dynamic_expressions_produced()
    }

    fn apply_expressions(
        &self,
        each: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.inner.apply_expressions(each)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(self.around(replace_children_if_necessary(self.inner.clone(), children)?))
    }

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        Ok(self.around(self.inner.clone().reset_state()?))
    }

    fn with_new_state(&self, state: Arc<dyn Any + Send + Sync>) -> Option<Plan> {
        self.inner.with_new_state(state).map(|inner| self.around(inner))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.inner.metrics()
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        if self.inner.children().is_empty() {
            self.kept.grow(EXECUTION_BYTES).map_err(QueryError::from)?;
        }
        let inner =
            self.rerun.as_ref().map_or_else(|| Ok(self.inner.clone()), |rerun| rerun.next(&self.inner))?;
        let guarded = Guarded {
            guard: self.clone(),
            partition,
            batch_rows: context.session_config().batch_size(),
            input: inner.execute(partition, context)?,
            tap: self.tap.as_ref().map(Tap::open).transpose()?,
            rest: None,
            constant_bytes: None,
            buffered: (0, 0),
            charge: self.budget.memory.charge(),
        };
        let (schema, budget) = (guarded.input.schema(), self.budget.clone());
        let batches = stream::try_unfold(guarded, Guarded::next)
            .map_err(move |e| if budget.is_task { failure::exported(e, budget.has_wide_rows()) } else { e });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}

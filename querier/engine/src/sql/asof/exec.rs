//! Merges two inputs that are sorted by their keys and times. It holds three batches, and the sorts below it can spill.

use std::{fmt, sync::Arc};

use arrow_array::{RecordBatch, UInt32Array, new_null_array};
use arrow_buffer::NullBuffer;
use arrow_schema::{SchemaRef, SortOptions};
use datafusion::{
    arrow::{compute::take_arrays, row::Rows},
    common::{JoinType, Result, tree_node::TreeNodeRecursion},
    execution::{SendableRecordBatchStream, TaskContext},
    logical_expr::Operator,
    physical_expr::{
        Distribution, EquivalenceProperties, LexOrdering, OrderingRequirements, Partitioning, PhysicalExpr,
        PhysicalSortExpr,
    },
    physical_plan::{
        ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements,
        PlanProperties, Statistics, StatisticsArgs, apply_expression_roots,
        execution_plan::{Boundedness, EmissionType},
        joins::{JoinOn, JoinOnRef, utils::build_join_schema},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{
    StreamExt, TryStreamExt, future,
    stream::{self, BoxStream},
};
use sextant_tables::new_batch;

use crate::{operator::estimate, sql::sort_keys::SortKeys};

type Plan = Arc<dyn ExecutionPlan>;

#[derive(Debug)]
pub(crate) struct AsofJoinExec {
    inputs: Vec<Plan>,
    /// The keys, and then the times, which `op` compares.
    on: JoinOn,
    op: Operator,
    join_type: JoinType,
    properties: Arc<PlanProperties>,
}

impl AsofJoinExec {
    pub(super) fn new(inputs: Vec<Plan>, on: JoinOn, op: Operator, join_type: JoinType) -> Self {
        let (schema, _) = build_join_schema(&inputs[0].schema(), &inputs[1].schema(), &join_type);
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(Arc::new(schema)),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Self { inputs, on, op, join_type, properties }
    }

    pub fn keys(&self) -> JoinOnRef<'_> {
        &self.on[..self.on.len() - 1]
    }

    /// The order of an input in which a row's match is the last one before it.
    fn order(&self, input: usize) -> Vec<PhysicalSortExpr> {
        let options = SortOptions::new(matches!(self.op, Operator::Lt | Operator::LtEq), true);
        self.on
            .iter()
            .map(|(left, right)| PhysicalSortExpr::new([left, right][input].clone(), options))
            .collect()
    }

    /// An input starts at its first poll, so that the right scan gets the keys of the left one.
    fn cursor(&self, input: usize, context: Arc<TaskContext>) -> Result<Cursor> {
        let (plan, mut keys) = (self.inputs[input].clone(), self.order(input));
        let times = SortKeys::new(keys.split_off(self.keys().len()), &plan.schema())?;
        let keys = SortKeys::new(keys, &plan.schema())?;
        let batches = stream::once(future::lazy(move |_| plan.execute(0, context))).try_flatten();
        let keyed = move |batch: Result<RecordBatch>| {
            let batch = batch?;
            let ((keys, without_key), (times, without_time)) = (keys.rows(&batch)?, times.rows(&batch)?);
            let nulls = NullBuffer::union(without_key.as_ref(), without_time.as_ref());
            Ok(Arc::new(Keyed { batch, keys, times, nulls }))
        };
        Ok(Cursor { batches: batches.map(keyed).fuse().boxed(), current: None, row: 0 })
    }
}

struct Keyed {
    batch: RecordBatch,
    keys: Rows,
    times: Rows,
    nulls: Option<NullBuffer>,
}

impl Keyed {
    fn place(&self, row: usize) -> (&[u8], &[u8]) {
        (self.keys.row(row).data(), self.times.row(row).data())
    }

    fn can_match(&self, row: usize) -> bool {
        self.nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row))
    }
}

struct Cursor {
    batches: BoxStream<'static, Result<Arc<Keyed>>>,
    current: Option<Arc<Keyed>>,
    row: usize,
}

impl Cursor {
    /// The batch of the next row, or `None` at the end.
    async fn batch(&mut self) -> Result<Option<Arc<Keyed>>> {
        while self.current.as_ref().is_none_or(|keyed| self.row == keyed.batch.num_rows()) {
            let Some(next) = self.batches.try_next().await? else { return Ok(None) };
            (self.current, self.row) = (Some(next), 0);
        }
        Ok(self.current.clone())
    }
}

struct Merge {
    left: Cursor,
    right: Cursor,
    /// The last right row that was passed.
    last: Option<(Arc<Keyed>, usize)>,
    matches_equal: bool,
    keeps_unmatched: bool,
    schema: SchemaRef,
}

impl Merge {
    /// Passes the right rows up to a place, and returns the last one if it has the same keys.
    async fn nearest(&mut self, place: (&[u8], &[u8])) -> Result<Option<(Arc<Keyed>, usize)>> {
        while let Some(right) = self.right.batch().await? {
            let (rows, matches_equal) = (right.batch.num_rows(), self.matches_equal);
            let is_before = |&row: &usize| {
                if matches_equal { right.place(row) <= place } else { right.place(row) < place }
            };
            if let Some(row) = (self.right.row..rows).take_while(is_before).last() {
                (self.last, self.right.row) = (Some((right, row)), row + 1);
            }
            if self.right.row < rows {
                break;
            }
        }
        Ok(self.last.clone().filter(|(right, row)| right.can_match(*row) && right.place(*row).0 == place.0))
    }

    /// Joins rows of one left batch for as long as their matches are in one right batch.
    async fn next(mut self) -> Result<Option<(RecordBatch, Self)>> {
        let Some(left) = self.left.batch().await? else { return Ok(None) };
        let (mut source, mut lefts, mut rights) = (None, Vec::new(), Vec::new());
        for row in self.left.row..left.batch.num_rows() {
            let found = if left.can_match(row) { self.nearest(left.place(row)).await? } else { None };
            if found
                .as_ref()
                .is_some_and(|(right, _)| !Arc::ptr_eq(source.get_or_insert_with(|| right.clone()), right))
            {
                break;
            }
            if found.is_some() || self.keeps_unmatched {
                lefts.push(row as u32);
                rights.push(found.map(|(_, row)| row as u32));
            }
            self.left.row += 1;
        }
        let rows = lefts.len();
        let mut columns = take_arrays(left.batch.columns(), &UInt32Array::from(lefts), None)?;
        let fields = self.schema.fields()[columns.len()..].iter();
        columns.extend(match source {
            Some(right) => take_arrays(right.batch.columns(), &UInt32Array::from(rights), None)?,
            None => fields.map(|field| new_null_array(field.data_type(), rows)).collect(),
        });
        Ok(Some((new_batch(&self.schema, columns, rows)?, self)))
    }
}

impl DisplayAs for AsofJoinExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs = Vec::from_iter(self.on.iter().map(|(left, right)| format!("({left}, {right})")));
        write!(f, "AsofJoinExec: join_type={}, on=[{}], last={}", self.join_type, pairs.join(", "), self.op)
    }
}

impl ExecutionPlan for AsofJoinExec {
    fn name(&self) -> &str {
        "AsofJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        self.inputs.iter().collect()
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self::new(inputs, self.on.clone(), self.op, self.join_type)))
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition; 2])
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        [0, 1].map(|input| LexOrdering::new(self.order(input)).map(Into::into)).into()
    }

    fn apply_expressions(
        &self,
        each: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        apply_expression_roots(self.on.iter().flat_map(|(left, right)| [left.clone(), right.clone()]), each)
    }

    fn child_stats_requests(&self, _: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(None), ChildStats::Skip]
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        Ok(estimate::statistics(
            self,
            args,
            inputs.first().and_then(|left| left.num_rows.get_value().copied()),
        ))
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let merge = Merge {
            left: self.cursor(0, context.clone())?,
            right: self.cursor(1, context)?,
            last: None,
            matches_equal: matches!(self.op, Operator::GtEq | Operator::LtEq),
            keeps_unmatched: self.join_type == JoinType::Left,
            schema: self.schema(),
        };
        let batches =
            stream::try_unfold(merge, Merge::next).try_filter(|batch| future::ready(batch.num_rows() > 0));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}

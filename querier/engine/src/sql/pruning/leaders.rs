//! For `row_number() OVER (PARTITION BY …) <= N`, drops rows before the window's sort once their group has N better ones.

use std::{collections::BinaryHeap, sync::Arc};

use arrow_array::{BooleanArray, RecordBatch};
use arrow_buffer::BooleanBuffer;
use arrow_schema::{DataType, Field, Schema, SchemaRef};
use datafusion::{
    arrow::compute::filter_record_batch,
    common::{Result, ScalarValue},
    logical_expr::Operator,
    physical_expr::{
        PhysicalExprRef,
        expressions::{BinaryExpr, CastExpr, Column, Literal, lit},
        split_conjunction,
    },
    physical_plan::{filter::FilterExec, projection::ProjectionExec, windows::BoundedWindowAggExec},
};
use sextant_promql_eval::{MemoryCharge, QueryMemory};

use super::{Tap, origin};
use crate::{
    error::QueryError,
    operator::Target,
    sql::{groups::Groups, guard::builtin, sort_keys::SortKeys},
};

/// With more leaders than this, most rows pass anyway.
const BYTES_MAX: usize = 4 << 20;
/// They also take at most one part in this many of the query's memory.
const MEMORY_SHARE: usize = 32;
/// The memory of a leader besides its sort key.
const LEADER_BYTES: usize = 64;

/// What the partitions of a window's input share.
#[derive(Debug)]
pub(super) struct Ranking {
    count: usize,
    keys: Vec<PhysicalExprRef>,
    key_schema: SchemaRef,
    /// Only the first sort key. Rows that tie in it are kept.
    order: SortKeys,
    memory: MemoryCharge,
}

pub(super) struct Leaders {
    ranking: Arc<Ranking>,
    groups: Groups,
    /// The best sort keys of each group, with the worst of them on top.
    best: Vec<BinaryHeap<Vec<u8>>>,
}

/// The highest rank that a condition on the column `rank` allows.
fn rank_max(test: &BinaryExpr, rank: usize) -> Option<usize> {
    let cast = test.left().downcast_ref::<CastExpr>().filter(|cast| cast.cast_type().is_integer());
    let is_rank = cast.map_or(test.left(), CastExpr::expr).downcast_ref::<Column>()?.index() == rank;
    let most = match test.right().downcast_ref::<Literal>()?.value() {
        ScalarValue::UInt64(most) => usize::try_from((*most)?).ok()?,
        ScalarValue::Int64(most) => usize::try_from((*most)?).ok()?,
        _ => return None,
    };
    (is_rank && matches!(test.op(), Operator::Eq | Operator::Lt | Operator::LtEq)).then_some(most)
}

impl Ranking {
    /// The tap for a filter on the rank of a window.
    pub fn tap(filter: &FilterExec, memory: &QueryMemory) -> Option<Tap> {
        let (mut window, mut above) = origin(filter.input());
        let projection = window.downcast_ref::<ProjectionExec>();
        if let Some(projection) = projection {
            let (lower, between) = origin(projection.input());
            (window, above) = (lower, above + 1 + between);
        }
        let window = window.downcast_ref::<BoundedWindowAggExec>()?;
        let [function] = window.window_expr() else { return None };
        let (source, below) = origin(window.input());
        let (schema, order) = (source.schema(), function.order_by().first()?);
        let is_plain =
            function.partition_by().iter().chain([&order.expr]).all(|key| Target::of(key).is_some());
        // Floats that rank as equal may differ in their bits.
        let is_exact = !order.expr.data_type(&schema).ok()?.is_floating();
        let name = builtin(&**function)?.fun().name();
        if !is_plain || !(name == "row_number" || name == "rank" && is_exact) {
            return None;
        }
        let mut rank = schema.fields().len();
        if let Some(projection) = projection {
            let mut columns = projection.expr().iter().map(|output| output.expr.downcast_ref::<Column>());
            rank = columns.position(|column| column.is_some_and(|column| column.index() == rank))?;
        }
        let tests = split_conjunction(filter.predicate()).into_iter();
        let mut keys = function.partition_by().to_vec();
        keys.extend(keys.is_empty().then(|| lit(true)));
        // Groups take -0 for 0, which a window may not.
        let is_scalar = |kind: &DataType| !kind.is_floating() && !kind.is_nested();
        let field = |key: &PhysicalExprRef| {
            Some(Field::new("", key.data_type(&schema).ok().filter(is_scalar)?, true))
        };
        let ranking = Self {
            count: tests.filter_map(|test| rank_max(test.downcast_ref()?, rank)).min()?,
            key_schema: Arc::new(Schema::new(keys.iter().map(field).collect::<Option<Vec<_>>>()?)),
            keys,
            order: SortKeys::new(vec![order.clone()], &schema).ok()?,
            memory: memory.charge(),
        };
        Some(Tap { depth: above + 1 + below, keys: Vec::new(), ranking: Some(Arc::new(ranking)) })
    }
}

impl Leaders {
    pub fn new(ranking: Arc<Ranking>) -> Result<Self> {
        Ok(Self { groups: Groups::new(ranking.key_schema.clone())?, ranking, best: Vec::new() })
    }

    pub fn filter(&mut self, batch: RecordBatch) -> Result<RecordBatch> {
        let Ranking { count, keys, order, memory, .. } = &*self.ranking;
        let bytes_max = BYTES_MAX.min(memory.memory().limit() / MEMORY_SHARE);
        let Some(room @ 1..) = bytes_max.checked_sub(memory.bytes()) else { return Ok(batch) };
        let keys = keys.iter().map(|key| key.evaluate(&batch)?.into_array(batch.num_rows()));
        let before = self.groups.values.size();
        let (groups, order) = (self.groups.of(&keys.collect::<Result<Vec<_>>>()?)?, order.rows(&batch)?.0);
        let mut added = self.groups.values.size().saturating_sub(before);
        self.best.resize_with(self.groups.values.len(), BinaryHeap::new);
        let kept = BooleanBuffer::collect_bool(batch.num_rows(), |row| {
            if added >= room {
                return true;
            }
            let (leaders, key) = (&mut self.best[groups[row]], order.row(row).data());
            if leaders.len() < 1.max(*count) {
                added += LEADER_BYTES + key.len();
                leaders.push(key.to_vec());
            } else if let Some(mut worst) = leaders.peek_mut() {
                if key >= worst.as_slice() {
                    return key == worst.as_slice();
                }
                added += key.len().saturating_sub(worst.capacity());
                key.clone_into(&mut *worst);
            }
            true
        });
        memory.grow(added).map_err(QueryError::from)?;
        Ok(filter_record_batch(&batch, &BooleanArray::new(kept, None))?)
    }
}

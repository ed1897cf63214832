//! For `row_number() OVER (PARTITION BY …) <= N`, drops rows before the window's sort once their group has N better ones.

use std::{collections::BinaryHeap, sync::Arc};

use arrow_array::{BooleanArray, RecordBatch};
use arrow_buffer::BooleanBuffer;
use datafusion::{
    arrow::compute::filter_record_batch,
    common::{Result, ScalarValue},
    logical_expr::Operator,
    physical_expr::{
        PhysicalSortExpr,
        expressions::{BinaryExpr, CastExpr, Column, Literal},
        split_conjunction,
    },
    physical_plan::{
        ExecutionPlanProperties, filter::FilterExec, projection::ProjectionExec,
        windows::BoundedWindowAggExec,
    },
};
use hashbrown::HashMap;
use parking_lot::Mutex;
use sextant_promql_eval::{MemoryCharge, QueryMemory};

use super::{Tap, origin};
use crate::sql::{guard::builtin, sort_keys::SortKeys};

/// With more leaders than this, most rows pass anyway.
const BYTES_MAX: usize = 4 << 20;
/// They also take at most one part in this many of the query's memory.
const MEMORY_SHARE: usize = 32;
/// The memory of a leader besides its keys.
const LEADER_BYTES: usize = 64;

/// The best sort keys of each group, with the worst of them on top.
type Groups = HashMap<Vec<u8>, BinaryHeap<Vec<u8>>>;

#[derive(Debug)]
pub(super) struct Leaders {
    count: usize,
    groups: SortKeys,
    /// Only the first sort key. Rows that tie in it are kept.
    order: SortKeys,
    partitions: Vec<Mutex<Groups>>,
    memory: MemoryCharge,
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

impl Leaders {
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
            function.partition_by().iter().chain([&order.expr]).all(|key| super::Target::of(key).is_some());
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
        let groups = function.partition_by().iter().cloned().map(PhysicalSortExpr::new_default);
        let leaders = Self {
            count: tests.filter_map(|test| rank_max(test.downcast_ref()?, rank)).min()?,
            groups: SortKeys::new(groups.collect(), &schema).ok()?,
            order: SortKeys::new(vec![order.clone()], &schema).ok()?,
            partitions: (0..source.output_partitioning().partition_count())
                .map(|_| Mutex::default())
                .collect(),
            memory: memory.charge(),
        };
        Some(Tap { depth: above + 1 + below, keys: Vec::new(), leaders: Some(Arc::new(leaders)) })
    }

    pub fn filter(&self, batch: RecordBatch, partition: usize) -> Result<RecordBatch> {
        let bytes_max = BYTES_MAX.min(self.memory.memory().limit() / MEMORY_SHARE);
        let (Some(best), Some(room @ 1..)) =
            (self.partitions.get(partition), bytes_max.checked_sub(self.memory.bytes()))
        else {
            return Ok(batch);
        };
        let (groups, order) = (self.groups.rows(&batch)?.0, self.order.rows(&batch)?.0);
        let (mut best, mut added) = (best.lock(), 0);
        let kept = BooleanBuffer::collect_bool(batch.num_rows(), |row| {
            if added >= room {
                return true;
            }
            let (group, key) = (groups.row(row).data(), order.row(row).data());
            let leaders = best.entry_ref(group).or_default();
            if leaders.len() < self.count.max(1) {
                added += LEADER_BYTES + group.len() + key.len();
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
        self.memory.grow(added).map_err(crate::QueryError::from)?;
        Ok(filter_record_batch(&batch, &BooleanArray::new(kept, None))?)
    }
}

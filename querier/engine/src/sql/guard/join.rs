//! Estimates the memory of the wide rows in a join's output batch.

use std::{
    collections::HashSet,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use arrow_array::RecordBatch;
use datafusion::{
    common::{
        Result,
        hash_utils::{RandomState, create_hashes},
    },
    physical_expr::PhysicalExpr,
    physical_plan::{
        ExecutionPlan,
        joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec},
    },
};
use parking_lot::Mutex;
use sextant_promql_eval::MemoryCharge;

use crate::{
    error::QueryError,
    session::{Budget, size::widest},
};
use sextant_tables::size::bytes;

/// Build rows are counted by the hash of their key. Collisions only raise the estimate.
const BUCKETS: usize = 8192;

/// What the guards around one join share.
#[derive(Debug)]
pub(super) struct Join {
    build_keys: Vec<Arc<dyn PhysicalExpr>>,
    /// Whether the left input is read before the right one.
    builds_first: bool,
    is_cross: bool,
    build_rows: Mutex<Vec<u32>>,
    /// Partitions that produced output since their last probe batch.
    flushed: Mutex<HashSet<usize>>,
    _charge: MemoryCharge,
}

impl Join {
    pub fn new(plan: &dyn ExecutionPlan, budget: &Budget) -> Result<Self, QueryError> {
        let on = plan.downcast_ref::<HashJoinExec>().map_or(&[][..], HashJoinExec::on);
        let buckets = if on.is_empty() { 1 } else { BUCKETS };
        let is_cross = plan.is::<CrossJoinExec>();
        Ok(Self {
            _charge: budget.memory.reserve(buckets * size_of::<u32>())?,
            build_keys: on.iter().map(|(left, _)| left.clone()).collect(),
            builds_first: is_cross || plan.is::<HashJoinExec>() || plan.is::<NestedLoopJoinExec>(),
            is_cross,
            build_rows: Mutex::new(vec![0; buckets]),
            flushed: Mutex::default(),
        })
    }

    pub fn record_output(&self, partition: usize) {
        self.flushed.lock().insert(partition);
    }

    fn count_build_rows(&self, batch: &RecordBatch) -> Result<()> {
        let rows = batch.num_rows();
        let keys = self.build_keys.iter().map(|key| key.evaluate(batch)?.into_array(rows));
        let mut hashes = vec![0; rows];
        create_hashes(keys.collect::<Result<Vec<_>>>()?, &RandomState::default(), &mut hashes)?;
        let mut counts = self.build_rows.lock();
        for hash in hashes {
            let count = &mut counts[hash as usize % BUCKETS];
            *count = count.saturating_add(1);
        }
        Ok(())
    }

    /// The most times that one probe row occurs in an output batch.
    fn repeats(&self) -> usize {
        if self.is_cross { 1 } else { self.build_rows.lock().iter().copied().fold(1, u32::max) as usize }
    }
}

/// Follows one partition of one input of a join.
#[derive(Clone, Debug)]
pub(super) struct JoinInput {
    join: Arc<Join>,
    is_probe: bool,
    /// Copies of a row that the join's expressions make.
    copies: usize,
    widest: usize,
    /// Bytes of the wide rows in the last batch, and in all batches that the join may still buffer.
    last: usize,
    buffered: usize,
}

impl JoinInput {
    pub fn new(join: Arc<Join>, input: usize, column_uses: usize) -> Self {
        let is_probe = input == 1 && join.builds_first;
        Self { join, is_probe, copies: (column_uses / 4).max(1), widest: 0, last: 0, buffered: 0 }
    }

    /// Returns the bytes to charge while the join works on `batch`. What outlasts the input is charged to `kept`.
    pub fn admit(
        &mut self,
        batch: &RecordBatch,
        partition: usize,
        batch_rows: usize,
        constant: usize,
        budget: &Budget,
        kept: &MemoryCharge,
    ) -> Result<usize, QueryError> {
        let share = budget.memory.limit() / 8;
        // Rows up to this size fit the share however often they are repeated.
        let narrow = share / batch_rows;
        let copies = self.copies;
        let joined = |row_bytes: usize| row_bytes * copies + constant;
        let widest = joined(batch.columns().iter().map(|column| widest(column)).sum());
        self.widest = self.widest.max(widest);
        let mut needed = if self.widest > narrow { self.widest.saturating_mul(batch_rows) } else { 0 };
        if self.is_probe && needed > 0 {
            if self.join.flushed.lock().remove(&partition) {
                self.buffered = self.last;
            }
            let rows = if widest > narrow { batch.num_rows() } else { 0 };
            let size =
                |row: usize| joined(batch.columns().iter().map(|column| bytes(column, row..row + 1)).sum());
            self.last = (0..rows).map(size).filter(|&size| size > narrow).sum();
            self.buffered += self.last;
            needed = needed.min(self.buffered.saturating_mul(self.join.repeats()));
        }
        if budget.can_restart.load(Relaxed) {
            budget.check_batch("a join", needed, share)?;
        }
        // The output is built, then copied into the join's buffer.
        needed = needed.saturating_mul(2);
        if self.is_probe {
            return Ok(needed);
        }
        kept.grow_to(needed)?;
        self.join.count_build_rows(batch)?;
        Ok(0)
    }
}

//! The memory of one execution of a plan, and what its guards have found.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
};

use datafusion::error::DataFusionError;
use parking_lot::Mutex;
use sextant_promql_eval::{CancelFlag, MemoryCharge, QueryMemory};

use crate::error::{QueryError, SqlCause, failure};

/// Memory of a node, with the copies that planning makes.
const NODE_BYTES: usize = 768;

/// What the guards of one execution of a statement share.
#[derive(Debug)]
pub(crate) struct Budget {
    pub memory: QueryMemory,
    pub cancel: CancelFlag,
    /// Function calls in the statement. Their results may all be alive at once.
    pub calls: usize,
    /// The matchers of scans and the results of table functions, which the plan holds.
    pub tables: MemoryCharge,
    /// The memory of the plan itself.
    plan: MemoryCharge,
    /// Whether errors go to a coordinator.
    pub is_task: bool,
    pub has_wide_rows: AtomicBool,
    pub can_restart: AtomicBool,
    has_failed_task: AtomicBool,
    /// Whether a sort or a merge was denied memory.
    pub has_starved_sort: AtomicBool,
    /// The same for the table of a hash join.
    pub has_starved_join: AtomicBool,
    /// The highest estimate of the rows in the table of a hash join that could be a merge join. It is the maximum if a restart
    /// would rewrite an aggregation.
    pub hashed_rows: AtomicUsize,
    /// Whether a restart would rewrite a `count(DISTINCT …)`.
    pub has_distinct_sets: AtomicBool,
    /// Why an operator was last denied memory, unless for the statement's own limit. Operators spill only on
    /// `ResourcesExhausted`, which has room for nothing but text.
    pub denial: Mutex<Option<QueryError>>,
    /// Why the results of table functions are incomplete.
    pub warnings: Mutex<BTreeSet<&'static str>>,
}

impl Budget {
    pub fn new(memory: QueryMemory, cancel: CancelFlag, calls: usize) -> Self {
        Self {
            plan: memory.charge(),
            tables: memory.charge(),
            memory,
            cancel,
            calls,
            is_task: false,
            has_wide_rows: AtomicBool::new(false),
            can_restart: AtomicBool::new(true),
            has_failed_task: AtomicBool::new(false),
            has_starved_sort: AtomicBool::new(false),
            has_starved_join: AtomicBool::new(false),
            hashed_rows: AtomicUsize::new(0),
            has_distinct_sets: AtomicBool::new(false),
            denial: Mutex::new(None),
            warnings: Mutex::default(),
        }
    }

    /// The budget of a worker's task, which ends when its stream is dropped.
    pub fn of_task(memory: QueryMemory, calls: usize) -> Self {
        Self { is_task: true, ..Self::new(memory, CancelFlag::default(), calls) }
    }

    /// Classifies an error of a distributed plan, and notes whether a task had wide rows.
    pub fn network_error(&self, error: DataFusionError) -> QueryError {
        if let Some((_, is_wide)) = failure::imported(&error) {
            self.has_failed_task.store(true, Relaxed);
            self.has_wide_rows.fetch_or(is_wide, Relaxed);
        }
        QueryError::of_network(error)
    }

    /// Replaces an operator's lack of memory with its cause.
    pub fn explain(&self, error: DataFusionError) -> DataFusionError {
        match (error.find_root(), self.denial.lock().clone()) {
            (DataFusionError::ResourcesExhausted(_), Some(cause)) => cause.into(),
            _ => error,
        }
    }

    /// Whether a limit error is about memory. A task does not say which limit it exceeded.
    pub fn is_out_of_memory(&self, error: &DataFusionError) -> bool {
        let is_of_operator = QueryError::within(error).is_none() || self.denial.lock().is_some();
        is_of_operator
            || self.memory.was_exceeded()
            || self.has_wide_rows()
            || self.has_failed_task.load(Relaxed)
    }

    /// Whether smaller batches may help a statement that ran out of memory.
    pub fn has_wide_rows(&self) -> bool {
        self.has_wide_rows.load(Relaxed)
    }

    /// Whether an aggregation that lacks memory should fail, so that the statement restarts. Its sets would spill again and again.
    pub fn prefers_restart(&self) -> bool {
        self.has_distinct_sets.load(Relaxed) && self.can_restart.load(Relaxed)
    }

    /// Records that rows were sent, so smaller batches are no longer an option.
    pub fn forbid_restart(&self) {
        self.can_restart.store(false, Relaxed);
    }

    /// Notes why the result is incomplete. Returns `false` if it is too late, since warnings are sent before the first row.
    #[must_use]
    pub fn warn(&self, warning: &'static str) -> bool {
        self.warnings.lock().insert(warning);
        self.can_restart.load(Relaxed)
    }

    /// Raises the charge for the plan to that of `nodes`.
    pub fn charge_plan(&self, nodes: usize) -> Result<(), DataFusionError> {
        self.plan.grow_to(nodes.saturating_mul(NODE_BYTES)).map_err(|e| match QueryError::from(e) {
            limit @ QueryError::Limit(_) => SqlCause::OutOfMemory.error(limit),
            overload => overload.into(),
        })
    }

    /// The size above which work on a batch is split.
    pub fn batch_bytes(&self) -> usize {
        (self.memory.limit() / 16).min(64 << 20)
    }

    /// Fails if `what` needs more than `max` bytes for one batch.
    pub fn check_batch(&self, what: &str, bytes: usize, max: usize) -> Result<(), QueryError> {
        if bytes <= max {
            return Ok(());
        }
        self.has_wide_rows.store(true, Relaxed);
        Err(QueryError::Limit(format!(
            "{what} needs {bytes} bytes at once, more than its share ({max}) of the query's memory; use smaller values, or raise max_query_memory_bytes and --memory-limit"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_keeps_each_of_its_warnings_once() {
        let budget = Budget::new(QueryMemory::default(), CancelFlag::default(), 0);
        assert!(["a", "b", "a"].into_iter().all(|warning| budget.warn(warning)));
        assert_eq!(*budget.warnings.lock(), BTreeSet::from(["a", "b"]));
        budget.forbid_restart();
        assert!(!budget.warn("c"));
    }
}

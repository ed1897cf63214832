//! State shared by the operators of a running query.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use parking_lot::Mutex;
use sextant_model::SeriesSet;
use sextant_promql::BinaryOp;
use sextant_promql_eval::{EvalContext, MemoryCharge, Node, Operator, RawSeries, SampleNeeds, Select, Value};
use sextant_proto::SelectLimits;
use tokio::sync::OnceCell;

use super::{batch::LabelTable, hints::set_reset_hints};
use crate::{
    dataset::{Dataset, PART_SAMPLES, SelectParts, Selection},
    error::QueryError,
};

/// Shared by the operators of one query.
pub struct QueryState {
    /// The data visible to the query.
    pub dataset: Arc<Dataset>,
    /// Annotations, cancellation, sample budget.
    pub context: EvalContext,
    /// The memory of the values between operators.
    pub held: MemoryCharge,
    /// Label sets by id.
    pub labels: LabelTable,
    /// Limits on what is read.
    pub limits: SelectLimits,
    /// See [`Querier::lazy`](crate::Querier::lazy).
    pub is_lazy: bool,
    /// Leaves that several operators use: read once and kept.
    leaves: Mutex<HashMap<usize, Arc<OnceCell<RawSeries>>>>,
    /// Leaves that one operator uses: read part by part.
    parts: Mutex<HashMap<usize, Arc<OnceCell<Arc<SelectParts>>>>>,
    shared: HashSet<usize>,
    needs: HashMap<usize, SampleNeeds>,
}

/// The leaves that occur more than once in a plan.
fn shared_leaves(root: &Node) -> HashSet<usize> {
    let (mut seen, mut shared) = (HashSet::new(), HashSet::new());
    let mut open = vec![root];
    while let Some(node) = open.pop() {
        if let Some(select) = node.as_select()
            && !seen.insert(select.id)
        {
            shared.insert(select.id);
        }
        open.extend(node.children.iter().map(Arc::as_ref));
    }
    shared
}

impl QueryState {
    /// The state of a new query with the plan `root`.
    pub fn new(dataset: Arc<Dataset>, context: EvalContext, limits: SelectLimits, root: &Node) -> Self {
        Self {
            context: context.with_memory(dataset.memory().clone()),
            held: dataset.memory().charge(),
            dataset,
            limits,
            is_lazy: false,
            labels: LabelTable::default(),
            leaves: Mutex::default(),
            parts: Mutex::default(),
            shared: shared_leaves(root),
            needs: SampleNeeds::of_leaves(root),
        }
    }

    /// The view that a leaf reads.
    fn dataset_for(&self, select: &Select) -> Dataset {
        self.dataset.needing(self.needs.get(&select.id).copied().unwrap_or_default())
    }

    /// Whether a leaf's samples are kept until the query ends.
    pub fn is_kept(&self, select: &Select) -> bool {
        self.shared.contains(&select.id)
    }

    /// Whether an operator's second input waits for the first, and is skipped if that is empty.
    pub fn defers(&self, node: &Node) -> bool {
        self.is_lazy
            && match &node.operator {
                Operator::SetOperation(set) => set.op != BinaryOp::Or,
                Operator::VectorBinary(binary) => {
                    binary.matching.fill_lhs.or(binary.matching.fill_rhs).is_none()
                }
                _ => false,
            }
    }

    /// The selection that a leaf reads.
    pub fn selection(&self, select: &Select) -> Selection {
        Selection {
            matchers: select.matchers.to_vec(),
            start: select.start_ms,
            end: select.end_ms,
            limits: self.limits,
        }
    }

    /// The parts of a leaf that is not cached, split for `partitions` partitions.
    pub async fn parts(&self, select: &Select, partitions: usize) -> Result<Arc<SelectParts>, QueryError> {
        let cell = self.parts.lock().entry(select.id).or_default().clone();
        let find = async {
            let parts = self
                .dataset_for(select)
                .select_parts(&self.selection(select), PART_SAMPLES, partitions)
                .await?;
            Ok(Arc::new(parts))
        };
        cell.get_or_try_init(|| find).await.cloned()
    }

    /// Reads one part. Its samples count as held until the consumer releases them.
    pub async fn part(&self, parts: &SelectParts, i: usize) -> Result<RawSeries, QueryError> {
        self.hold(parts.read(i).await?)
    }

    fn hold(&self, mut set: SeriesSet) -> Result<RawSeries, QueryError> {
        set_reset_hints(&mut set);
        let raw = RawSeries::new(set);
        self.context.hold_read(raw.held_samples())?;
        self.held.grow(Value::Series(raw.clone()).memory_bytes())?;
        Ok(raw)
    }

    /// The samples of a leaf, read once however many operators use it.
    pub async fn leaf(&self, select: &Select) -> Result<RawSeries, QueryError> {
        let cell = self.leaves.lock().entry(select.id).or_default().clone();
        let read = async { self.hold(self.dataset_for(select).select(&self.selection(select)).await?) };
        cell.get_or_try_init(|| read).await.cloned()
    }
}

impl std::fmt::Debug for QueryState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("QueryState")
    }
}

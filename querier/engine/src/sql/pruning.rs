//! Tells scans, while a plan runs, which rows the joins and sorts above them will discard (ADR 41).
//!
//! A scan may ignore any hint. Hints are connected within one task, just before it runs, so they are never serialized.

mod keys;
mod leaders;
mod route;

use std::{ops::RangeInclusive, sync::Arc};

use arrow_array::RecordBatch;
use arrow_schema::Schema;
use datafusion::{
    common::{
        Result, ScalarValue,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::{ColumnarValue, Operator},
    physical_expr::{
        PhysicalExpr, PhysicalSortExpr,
        expressions::{BinaryExpr, CastExpr, DynamicFilterPhysicalExpr, Literal},
        scalar_subquery::ScalarSubqueryExpr,
        split_conjunction,
    },
    physical_plan::{ExecutionPlan, ExecutionPlanProperties, filter::FilterExec, sorts::sort::SortExec},
};
use parking_lot::Mutex;
use sextant_promql_eval::QueryMemory;

pub(crate) use self::keys::{KeySet, matcher};
use self::{
    keys::JoinKeys,
    leaders::{Leaders, Ranking},
    route::{Sides, keeps_rows, send},
};

type Plan = Arc<dyn ExecutionPlan>;

/// A column of a plan's output, or an entry of that map.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub column: usize,
    pub entry: Option<String>,
}

#[derive(Clone)]
enum Hint {
    Keys(Arc<JoinKeys>),
    /// A scalar subquery that the target must equal.
    Value(Arc<dyn PhysicalExpr>),
    Bound(SortBound),
}

/// The hints that a scan has received.
#[derive(Clone, Default)]
pub(crate) struct Hints(Arc<Mutex<Vec<(Target, Hint)>>>);

impl Hints {
    /// The only strings that some targets may have, from the joins that have read their other input by now.
    pub fn keys(&self) -> Vec<(Target, Arc<KeySet>)> {
        let complete = |(target, hint): &(Target, Hint)| match hint {
            Hint::Keys(keys) => Some((target.clone(), keys.complete()?)),
            Hint::Value(subquery) => match subquery.evaluate(&RecordBatch::new_empty(Schema::empty().into()))
            {
                Ok(ColumnarValue::Scalar(value)) => Some((
                    target.clone(),
                    Arc::new(value.try_as_str()?.map(str::to_owned).into_iter().collect()),
                )),
                _ => None,
            },
            Hint::Bound(_) => None,
        };
        self.0.lock().iter().filter_map(complete).collect()
    }

    /// The column by which only the first rows are needed.
    pub fn bound(&self) -> Option<(usize, SortBound)> {
        self.0.lock().iter().find_map(|(target, hint)| match hint {
            Hint::Bound(bound) if target.entry.is_none() => Some((target.column, bound.clone())),
            _ => None,
        })
    }
}

/// The dynamic filter of `ORDER BY … LIMIT`, for a first sort key of integers or nanoseconds without NULLs.
#[derive(Clone)]
pub(crate) struct SortBound {
    key: PhysicalSortExpr,
    filter: Arc<dyn PhysicalExpr>,
}

impl SortBound {
    /// The values that can still be among the first rows.
    pub fn range(&self) -> RangeInclusive<i64> {
        let filter = self.filter.downcast_ref::<DynamicFilterPhysicalExpr>();
        let mut range = i64::MIN..=i64::MAX;
        let Some(Ok(current)) = filter.map(DynamicFilterPhysicalExpr::current) else { return range };
        let _ = current.apply(|expr| {
            if let Some(test) =
                expr.downcast_ref::<BinaryExpr>().filter(|test| test.left().eq(&self.key.expr))
                && let Some(
                    &(ScalarValue::Int64(Some(last)) | ScalarValue::TimestampNanosecond(Some(last), _)),
                ) = test.right().downcast_ref::<Literal>().map(Literal::value)
            {
                match (test.op(), self.key.options.descending) {
                    (Operator::Gt, true) => range = last..=i64::MAX,
                    (Operator::Lt, false) => range = i64::MIN..=last,
                    _ => {}
                }
            }
            Ok(TreeNodeRecursion::Continue)
        });
        range
    }

    /// Whether rows between these values can still be among the first.
    pub fn admits(&self, (least, most): (i64, i64)) -> bool {
        let range = self.range();
        least <= *range.end() && *range.start() <= most
    }

    /// Sorts the rows that tighten the bound most to the front.
    pub fn rank(&self, (least, most): (i64, i64)) -> i64 {
        if self.key.options.descending { !most } else { least }
    }
}

/// Sees the batches that flow towards an operator's first input.
#[derive(Clone, Debug)]
pub(crate) struct Tap {
    /// The number of operators between the two.
    pub depth: usize,
    keys: Vec<Arc<JoinKeys>>,
    ranking: Option<Arc<Ranking>>,
}

impl Tap {
    /// The tap as the operator's input sees it.
    pub fn lowered(self) -> Self {
        Self { depth: self.depth - 1, ..self }
    }

    pub fn open(&self) -> Result<OpenTap> {
        Ok(OpenTap { keys: self.keys.clone(), leaders: self.ranking.clone().map(Leaders::new).transpose()? })
    }
}

/// A tap in one execution of one partition.
pub(crate) struct OpenTap {
    keys: Vec<Arc<JoinKeys>>,
    leaders: Option<Leaders>,
}

impl OpenTap {
    pub fn pass(&mut self, batch: RecordBatch) -> Result<RecordBatch> {
        self.keys.iter().try_for_each(|keys| keys.add(&batch))?;
        match &mut self.leaders {
            Some(leaders) => leaders.filter(batch),
            None => Ok(batch),
        }
    }

    pub fn end(&self, partition: usize) {
        self.keys.iter().for_each(|keys| keys.end(partition));
    }
}

/// Sends an operator's hints to the scans below it. The caller must install the tap.
pub(crate) fn connect(plan: &Plan, memory: &QueryMemory) -> Option<Tap> {
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        let (key, filter) = (sort.expr().first().clone(), sort.dynamic_expressions_produced().pop()?);
        send(sort.input(), Target::of(&key.expr)?, &Hint::Bound(SortBound { key, filter }));
        return None;
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        for (target, subquery) in
            split_conjunction(filter.predicate()).into_iter().filter_map(equal_to_subquery)
        {
            send(filter.input(), target, &Hint::Value(subquery));
        }
        return Ranking::tap(filter, memory);
    }
    let sides = Sides::of(&**plan)?;
    // Below a repartition, the keys are complete before any partition of the join reads its second input.
    let (source, depth) = origin(plan.children()[0]);
    let (partitions, mut all) = (source.output_partitioning().partition_count(), Vec::new());
    for (left, right) in sides.required_keys {
        let Some(keys) = JoinKeys::new(left, &source.schema(), partitions, memory) else { continue };
        if Target::of(right).is_some_and(|target| send(plan.children()[1], target, &Hint::Keys(keys.clone())))
        {
            all.push(keys);
        }
    }
    (!all.is_empty()).then_some(Tap { depth, keys: all, ranking: None })
}

fn equal_to_subquery(test: &Arc<dyn PhysicalExpr>) -> Option<(Target, Arc<dyn PhysicalExpr>)> {
    let test = test.downcast_ref::<BinaryExpr>().filter(|test| *test.op() == Operator::Eq)?;
    [(test.left(), test.right()), (test.right(), test.left())].into_iter().find_map(|(target, value)| {
        let is_subquery =
            value.downcast_ref::<CastExpr>().map_or(value, CastExpr::expr).is::<ScalarSubqueryExpr>();
        Some((Target::of(target).filter(|_| is_subquery)?, value.clone()))
    })
}

/// The lowest operator that has the rows of `plan`, and its distance.
fn origin(mut plan: &Plan) -> (&Plan, usize) {
    let mut depth = 0;
    while keeps_rows(&**plan) {
        (plan, depth) = (plan.children()[0], depth + 1);
    }
    (plan, depth)
}

//! Tells scans, while a plan runs, which rows the joins, sorts and aggregations above them will discard (ADR 41).
//!
//! A scan may ignore any hint. Hints are connected within one task, just before it runs, so they are never serialized.

mod leaders;
mod route;

use std::sync::Arc;

use arrow_array::RecordBatch;
use datafusion::{
    common::Result,
    logical_expr::Operator,
    physical_expr::{
        PhysicalExpr,
        expressions::{BinaryExpr, CastExpr},
        scalar_subquery::ScalarSubqueryExpr,
        split_conjunction,
    },
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, aggregates::AggregateExec, filter::FilterExec,
        sorts::sort::SortExec,
    },
};
use sextant_promql_eval::QueryMemory;
use sextant_tables::Detail;

use self::{
    leaders::{Leaders, Ranking},
    route::{Sides, is_deterministic, keeps_rows, send, send_detail},
};
use crate::operator::{Hint, JoinKeys, SortBound, Target};

type Plan = Arc<dyn ExecutionPlan>;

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
    if let Some(aggregate) = plan.downcast_ref::<AggregateExec>() {
        let mut calls = aggregate.aggr_expr().iter();
        if calls
            .all(|call| call.is_distinct() || ["min", "max", "approx_distinct"].contains(&call.fun().name()))
            && is_deterministic(plan)
        {
            send_detail(aggregate.input(), Detail::Distinct);
        }
        return None;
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

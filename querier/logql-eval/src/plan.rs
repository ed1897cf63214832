//! Compiles an expression into leaves and a program.
//!
//! The program runs on a stack machine: leaves and numbers are pushed, and operators pop their inputs. Evaluating a
//! deep expression therefore uses no call stack.

mod binary;
mod labels;

use std::sync::Arc;

use sextant_logql::{Grouping, RangeAggregation, RangeOp, SampleExpr, VectorAggregation, VectorOp};
use sextant_logql_pipeline::LabelUse;
use sextant_model::{Labels, LabelsBuilder, MatchOp, Matcher};
use sextant_promql::{AggregateOp, PosRange};
use sextant_promql_eval::{
    Absent, Aggregate, AggregateKind, EvalError, LabelRewrite, Node, Operator, QueryKind, Rank,
    ScalarFunction, Sort, SortKey, Steps,
};

use crate::{
    accumulator::Work,
    function::Function,
    leaf::Leaf,
    options::{EvalOptions, Times},
    windows::Windows,
};

/// A query, ready to run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub(crate) leaves: Vec<Leaf>,
    pub(crate) program: Vec<Instruction>,
    pub(crate) times: Times,
    /// Whether the last operator sorts the result's series by value.
    pub(crate) ordered: bool,
    shape: Shape,
}

impl Plan {
    /// The aggregations over lines. Empty if the query has only literals. [`Plan::finish`] takes their results in this
    /// order.
    pub fn leaves(&self) -> &[Leaf] {
        &self.leaves
    }

    /// The evaluation times.
    pub fn steps(&self) -> Steps {
        self.times.steps
    }

    /// Whether the result is a scalar per step rather than series.
    pub fn is_scalar(&self) -> bool {
        self.shape == Shape::Scalar
    }

    /// Returns a human-readable list of the operators in execution order.
    pub fn describe(&self) -> String {
        let describe = |instruction: &Instruction| match instruction {
            Instruction::Leaf { leaf, seconds: None } => format!("input {leaf}"),
            Instruction::Leaf { leaf, seconds: Some(seconds) } => format!("input {leaf} / {seconds}"),
            Instruction::Apply(apply) => apply.node.describe(),
        };
        self.program.iter().map(describe).collect::<Vec<_>>().join("; ")
    }
}

/// One step of the program.
#[derive(Clone, Debug)]
pub(crate) enum Instruction {
    /// Pushes a leaf's result, divided by `seconds` if it is a rate.
    Leaf { leaf: usize, seconds: Option<f64> },
    /// Pops the operator's inputs, last first, and pushes its result.
    Apply(Apply),
}

/// An operator over series or numbers.
#[derive(Clone, Debug)]
pub(crate) struct Apply {
    pub node: Arc<Node>,
    pub inputs: usize,
    /// Whether the operator takes its inputs in reverse order.
    pub swapped: bool,
    /// The input that is a divisor. In LogQL, division by zero yields NaN.
    pub divisor: Option<usize>,
    /// The operator is redundant if this leaf ends up grouped by these labels.
    done_by: Option<(usize, LabelUse)>,
}

/// Plans an expression.
pub fn plan(expr: &SampleExpr, options: &EvalOptions) -> Result<Plan, EvalError> {
    let times = options.times()?;
    let mut planner = Planner { options, times, leaves: Vec::new(), program: Vec::new() };
    let shape = planner.expr(expr)?;
    let Planner { leaves, mut program, .. } = planner;
    // Only at this point are all readers of the leaves known.
    program.retain(|instruction| match instruction {
        Instruction::Apply(Apply { done_by: Some((leaf, labels)), .. }) => {
            leaves.get(*leaf).is_none_or(|leaf| leaf.labels != *labels)
        }
        _ => true,
    });
    Ok(Plan { leaves, program, times, ordered: is_ordered(expr), shape })
}

/// Whether an expression sorts its series. An operation with a scalar keeps their order.
fn is_ordered(expr: &SampleExpr) -> bool {
    match expr {
        SampleExpr::Vector(v) => matches!(
            v.op,
            VectorOp::Topk | VectorOp::Bottomk | VectorOp::ApproxTopk | VectorOp::Sort | VectorOp::SortDesc
        ),
        SampleExpr::Binary(b) if is_scalar(&b.rhs) => is_ordered(&b.lhs),
        SampleExpr::Binary(b) => is_scalar(&b.lhs) && is_ordered(&b.rhs),
        _ => false,
    }
}

fn is_scalar(expr: &SampleExpr) -> bool {
    match expr {
        SampleExpr::Binary(b) => is_scalar(&b.lhs) && is_scalar(&b.rhs),
        other => matches!(other, SampleExpr::Literal(_)),
    }
}

/// Whether an expression yields a scalar per step or series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    Scalar,
    Vector,
}

struct Planner<'a> {
    options: &'a EvalOptions,
    times: Times,
    leaves: Vec<Leaf>,
    program: Vec<Instruction>,
}

impl Planner<'_> {
    fn expr(&mut self, expr: &SampleExpr) -> Result<Shape, EvalError> {
        match expr {
            SampleExpr::Range(range) => self.range(range, LabelUse::All)?,
            SampleExpr::Vector(vector) => self.vector(vector)?,
            SampleExpr::Binary(binary) => return self.binary(binary),
            SampleExpr::Literal(v) => {
                self.apply(Operator::Number(*v), 0);
                return Ok(Shape::Scalar);
            }
            SampleExpr::VectorOf(v) => {
                self.apply(Operator::Number(*v), 0);
                self.apply(Operator::ScalarFunction(ScalarFunction::Vector), 1);
            }
            SampleExpr::LabelReplace(replace) => {
                self.expr(&replace.expr)?;
                let rewrite =
                    LabelRewrite::replace(&replace.dst, &replace.replacement, &replace.src, &replace.regex)?;
                self.apply(Operator::LabelRewrite(rewrite), 1);
            }
        }
        Ok(Shape::Vector)
    }

    fn apply(&mut self, operator: Operator, inputs: usize) {
        let node = Node::new(operator, Vec::new(), self.times.steps);
        let apply = Apply { node, inputs, swapped: false, divisor: None, done_by: None };
        self.program.push(Instruction::Apply(apply));
    }

    /// Plans a range aggregation whose reader needs `labels`.
    fn range(&mut self, range: &RangeAggregation, labels: LabelUse) -> Result<(), EvalError> {
        let absent = range.op == RangeOp::Absent;
        let labels = if absent { self.early(LabelUse::Only(Vec::new())) } else { labels };
        let leaf = self.leaf(range, labels)?;
        let rate = matches!(range.op, RangeOp::Rate | RangeOp::BytesRate);
        let seconds = rate.then_some(range.range_ns as f64 / 1e9);
        self.program.push(Instruction::Leaf { leaf, seconds });
        if absent {
            self.apply(Operator::Absent(Absent { labels: fixed_labels(&range.log.matchers) }), 1);
        }
        Ok(())
    }

    /// Returns the leaf for an aggregation. An equal leaf is reused and gets the labels that both readers need.
    fn leaf(&mut self, range: &RangeAggregation, labels: LabelUse) -> Result<usize, EvalError> {
        let grouping = range.grouping.as_ref().map(labels::of_grouping);
        let function = Function::of(range);
        let outside = || EvalError::execution("query windows are outside the supported time range");
        let first_end = self.times.first_ns.checked_sub(range.offset_ns).ok_or_else(outside)?;
        let steps = self.times.steps;
        let windows =
            Windows::new(first_end, self.times.step_ns, steps.count, range.range_ns).ok_or_else(outside)?;
        let same = |leaf: &Leaf| {
            let grouped =
                grouping.as_ref().map_or(!leaf.grouped, |labels| leaf.grouped && leaf.labels == *labels);
            grouped
                && leaf.work.function == function
                && leaf.work.windows == windows
                && leaf.log == range.log
                && leaf.unwrap == range.unwrap
        };
        if let Some((i, leaf)) = self.leaves.iter_mut().enumerate().find(|(_, leaf)| same(leaf)) {
            if grouping.is_none() {
                leaf.labels = labels::both(&leaf.labels, &labels);
            }
            return Ok(i);
        }
        let work = Work {
            function,
            windows,
            steps,
            max_series: self.options.max_series,
            max_samples: self.options.max_samples,
        };
        self.leaves.push(Leaf::new(range, grouping.unwrap_or(labels), work));
        Ok(self.leaves.len() - 1)
    }

    fn early(&self, labels: LabelUse) -> LabelUse {
        if self.options.aggregate_early { labels } else { LabelUse::All }
    }

    fn vector(&mut self, vector: &VectorAggregation) -> Result<(), EvalError> {
        let mut done_by = None;
        match &vector.expr {
            SampleExpr::Range(range) if sums_up(vector.op, range) => {
                let labels = self.early(labels::of_groups(vector.grouping.as_ref()));
                self.range(range, labels.clone())?;
                if let Some(Instruction::Leaf { leaf, .. }) = self.program.last() {
                    done_by = self.options.aggregate_early.then_some((*leaf, labels));
                }
            }
            expr => _ = self.expr(expr)?,
        }
        let (grouping, pos) = (grouping(vector.grouping.as_ref()), PosRange::default());
        let kind = match vector.op {
            VectorOp::Sum => AggregateKind::Sum,
            VectorOp::Avg => AggregateKind::Avg,
            VectorOp::Min => AggregateKind::Min,
            VectorOp::Max => AggregateKind::Max,
            VectorOp::Count | VectorOp::ApproxCountDistinct => AggregateKind::Count,
            VectorOp::Stddev => AggregateKind::Stddev,
            VectorOp::Stdvar => AggregateKind::Stdvar,
            VectorOp::Topk | VectorOp::Bottomk | VectorOp::ApproxTopk => return self.rank(vector),
            VectorOp::Sort | VectorOp::SortDesc => {
                self.sort(vector.op == VectorOp::SortDesc);
                return Ok(());
            }
        };
        self.apply(Operator::Aggregate(Aggregate { kind, grouping, pos }), 1);
        if let Some(Instruction::Apply(apply)) = self.program.last_mut() {
            apply.done_by = done_by;
        }
        Ok(())
    }

    /// Values are exact, so `approx_topk` runs as `topk`.
    fn rank(&mut self, vector: &VectorAggregation) -> Result<(), EvalError> {
        if vector.op == VectorOp::ApproxTopk && self.times.kind == QueryKind::Range {
            return Err(EvalError::execution("approx_topk is only supported on instant queries"));
        }
        // The cap exceeds any series count and is exactly representable as a float.
        let k = vector.param.unwrap_or(0).min(1 << 52) as f64;
        self.apply(Operator::Number(k), 0);
        let op = if vector.op == VectorOp::Bottomk { AggregateOp::Bottomk } else { AggregateOp::Topk };
        let (grouping, pos) = (grouping(vector.grouping.as_ref()), PosRange::default());
        self.apply(Operator::Rank(Rank { op, grouping, pos, param_pos: pos }), 2);
        Ok(())
    }

    /// Sorting applies only to instant queries.
    fn sort(&mut self, descending: bool) {
        if self.times.kind == QueryKind::Instant {
            let pos = PosRange::default();
            self.apply(
                Operator::Sort(Sort { key: SortKey::Value, descending, several_steps: false, pos }),
                1,
            );
        }
    }
}

/// Whether a vector aggregation can be pushed down: grouping the leaf's lines by the same labels gives the same result.
fn sums_up(op: VectorOp, range: &RangeAggregation) -> bool {
    let function = Function::of(range);
    range.grouping.is_none()
        && range.op != RangeOp::Absent
        && match op {
            VectorOp::Sum => matches!(function, Function::Count | Function::Bytes | Function::Sum),
            VectorOp::Max => function == Function::Greatest,
            VectorOp::Min => function == Function::Least,
            _ => false,
        }
}

fn grouping(grouping: Option<&Grouping>) -> sextant_promql_eval::Grouping {
    grouping.map_or_else(
        || sextant_promql_eval::Grouping::new(&[], false),
        |g| sextant_promql_eval::Grouping::new(&g.labels, g.without),
    )
}

/// The labels of an absent result: those that have exactly one matcher, which is `=`.
fn fixed_labels(matchers: &[Matcher]) -> Labels {
    let mut labels = LabelsBuilder::default();
    for matcher in matchers {
        if matcher.op == MatchOp::Equal && matchers.iter().filter(|m| m.name == matcher.name).count() == 1 {
            labels.set(&matcher.name, &matcher.value);
        }
    }
    labels.build()
}

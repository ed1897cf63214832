//! Evaluates a spanset pipeline on one whole trace.

use hashbrown::HashMap;
use sextant_tables::ArrowError;
use sextant_traceql::{
    Aggregate, AggregateOp, ArithmeticOp, ComparisonOp, LogicalOp, Number, Pipeline, Relation, SpansetExpr,
    Stage, StructuralMode,
};

use crate::{
    Condition, Inputs, Trace,
    expr::{At, Expr},
    scalar::Scalar,
};

type Result<T> = std::result::Result<T, ArrowError>;

/// Spans of one trace, with the values that formed or selected the set.
#[derive(Clone)]
pub(crate) struct Set<'a> {
    /// Sorted, and not empty.
    pub(crate) spans: Vec<u32>,
    pub(crate) attributes: Vec<(&'a str, Scalar<'a>)>,
}

enum Step {
    Select(Operator),
    Aggregate { name: String, of: Option<(AggregateOp, Expr)>, op: ComparisonOp, bound: Number },
    By(String, Expr),
    Coalesce,
}

enum Operator {
    Filter(Condition),
    Logical(LogicalOp, Box<[Operator; 2]>),
    Structural(Relation, StructuralMode, Box<[Operator; 2]>),
    Pipeline(TracePipeline),
}

/// A compiled pipeline.
pub struct TracePipeline(Vec<Step>);

fn union(mut spans: Vec<u32>) -> Vec<u32> {
    spans.sort();
    spans.dedup();
    spans
}

fn spans_of(sets: Vec<Set<'_>>) -> Vec<u32> {
    union(sets.into_iter().flat_map(|set| set.spans).collect())
}

impl TracePipeline {
    /// `inputs` must have begun as [`Inputs::of_traces`].
    pub fn compile(pipeline: &Pipeline, inputs: &mut Inputs) -> Self {
        let step = |stage: &Stage| {
            // Further spans cannot undo a least count, but any other aggregate.
            if let Stage::Aggregate(filter) = stage
                && !matches!(
                    (&filter.aggregate, filter.op),
                    (Aggregate::Count, ComparisonOp::Greater | ComparisonOp::GreaterOrEqual)
                )
            {
                inputs.need_all_spans();
            }
            Some(match stage {
                Stage::Spanset(expr) => Step::Select(Operator::compile(expr, inputs)),
                Stage::Aggregate(filter) => Step::Aggregate {
                    name: filter.aggregate.to_string(),
                    of: match &filter.aggregate {
                        Aggregate::Count => None,
                        Aggregate::Values(op, expr) => Some((*op, Expr::compile(expr, inputs))),
                    },
                    op: filter.op,
                    bound: filter.value,
                },
                Stage::By(expr) => Step::By(stage.to_string(), Expr::compile(expr, inputs)),
                Stage::Coalesce => Step::Coalesce,
                Stage::Select(_) => return None,
            })
        };
        Self(pipeline.stages.iter().filter_map(step).collect())
    }

    /// The spans of all resulting spansets, in order.
    pub fn spans<'a>(&'a self, trace: &'a Trace<'a>) -> Result<Vec<u32>> {
        self.spansets(trace).map(spans_of)
    }

    pub(crate) fn spansets<'a>(&'a self, trace: &'a Trace<'a>) -> Result<Vec<Set<'a>>> {
        self.run(trace, (0..trace.len() as u32).collect())
    }

    fn run<'a>(&'a self, trace: &'a Trace<'a>, spans: Vec<u32>) -> Result<Vec<Set<'a>>> {
        let mut sets = vec![Set { spans, attributes: Vec::new() }];
        for step in &self.0 {
            match step {
                Step::Select(operator) => {
                    for set in &mut sets {
                        set.spans = operator.select(trace, &set.spans)?;
                    }
                }
                Step::Aggregate { name, of, op, bound } => sets.retain_mut(|set| {
                    let value = match of {
                        None => Scalar::Int(set.spans.len() as i64),
                        Some((op, expr)) => {
                            aggregate(*op, set.spans.iter().map(|&span| expr.value(trace.at(span as usize))))
                        }
                    };
                    set.attributes.push((name, value));
                    value.compare(*op, (*bound).into())
                }),
                Step::By(name, expr) => {
                    sets = sets.iter().flat_map(|set| group(trace, set, name, expr)).collect()
                }
                Step::Coalesce => sets = vec![Set { spans: spans_of(sets), attributes: Vec::new() }],
            }
            sets.retain(|set| !set.spans.is_empty());
        }
        Ok(sets)
    }

    /// Chooses the event and the link by which a span matched, for the fields that a result shows.
    pub(crate) fn choose_items<'a>(&self, at: At<'a>) -> Result<At<'a>> {
        self.0.iter().try_fold(at, |at, step| match step {
            Step::Select(operator) => operator.choose_items(at),
            _ => Ok(at),
        })
    }
}

fn group<'a>(trace: &'a Trace<'a>, set: &Set<'a>, name: &'a str, expr: &'a Expr) -> Vec<Set<'a>> {
    let (mut groups, mut by_key, mut key) = (Vec::new(), HashMap::<Vec<u8>, usize>::new(), Vec::new());
    for &span in &set.spans {
        let value = expr.value(trace.at(span as usize));
        key.clear();
        value.write_key(&mut key);
        let group = *by_key.entry_ref(&key[..]).or_insert(groups.len());
        if group == groups.len() {
            groups.push(Set {
                spans: Vec::new(),
                attributes: [&set.attributes[..], &[(name, value)]].concat(),
            });
        }
        groups[group].spans.push(span);
    }
    groups
}

/// Skips values that are not numbers. Nil if there are none.
fn aggregate<'a>(op: AggregateOp, values: impl Iterator<Item = Scalar<'a>>) -> Scalar<'a> {
    let mut count = 0;
    let numbers = values.filter(|value| value.number().is_some_and(|n| !n.is_nan())).inspect(|_| count += 1);
    let result = numbers.reduce(|a, b| match op {
        AggregateOp::Min if b.compare(ComparisonOp::Less, a) => b,
        AggregateOp::Max if b.compare(ComparisonOp::Greater, a) => b,
        AggregateOp::Min | AggregateOp::Max => a,
        AggregateOp::Sum | AggregateOp::Avg => a.arithmetic(ArithmeticOp::Add, b),
    });
    match (op, result.unwrap_or(Scalar::Nil)) {
        (AggregateOp::Avg, Scalar::Duration(sum)) => Scalar::Duration(sum / count),
        (AggregateOp::Avg, sum) => sum.arithmetic(ArithmeticOp::Div, Scalar::Float(count as f64)),
        (_, result) => result,
    }
}

impl Operator {
    fn compile(expr: &SpansetExpr, inputs: &mut Inputs) -> Self {
        let mut both = |lhs, rhs| Box::new([Self::compile(lhs, inputs), Self::compile(rhs, inputs)]);
        match expr {
            SpansetExpr::Logical { op, lhs, rhs } => Self::Logical(*op, both(lhs, rhs)),
            SpansetExpr::Structural { relation, mode, lhs, rhs } => {
                let operands = both(lhs, rhs);
                inputs.need_tree();
                if *mode == StructuralMode::Negated {
                    inputs.need_all_spans();
                }
                Self::Structural(*relation, *mode, operands)
            }
            SpansetExpr::Filter(condition) => Self::Filter(Condition::compile(condition, inputs)),
            SpansetExpr::Pipeline(pipeline) => Self::Pipeline(TracePipeline::compile(pipeline, inputs)),
        }
    }

    fn select<'a>(&'a self, trace: &'a Trace<'a>, spans: &[u32]) -> Result<Vec<u32>> {
        let both = |[lhs, rhs]: &'a [Self; 2]| {
            Ok::<_, ArrowError>((lhs.select(trace, spans)?, rhs.select(trace, spans)?))
        };
        Ok(match self {
            Self::Filter(condition) => {
                let found = |&span: &u32| {
                    condition.find(trace.at(span as usize)).map(|at| at.map(|_| span)).transpose()
                };
                spans.iter().filter_map(found).collect::<Result<_>>()?
            }
            Self::Pipeline(pipeline) => spans_of(pipeline.run(trace, spans.to_vec())?),
            Self::Logical(op, operands) => match both(operands)? {
                (lhs, rhs) if *op == LogicalOp::And && (lhs.is_empty() || rhs.is_empty()) => Vec::new(),
                (lhs, rhs) => union([lhs, rhs].concat()),
            },
            Self::Structural(relation, mode, operands) => {
                let (lhs, rhs) = both(operands)?;
                let related = |spans: &[u32], relation, others: &[u32], wanted| {
                    let is_related = trace.tree().related(trace, relation, others);
                    spans.iter().copied().filter(|&span| is_related(span) == wanted).collect::<Vec<_>>()
                };
                let selected = related(&rhs, *relation, &lhs, *mode != StructuralMode::Negated);
                match mode {
                    StructuralMode::Union => {
                        union([related(&lhs, inverse(*relation), &rhs, true), selected].concat())
                    }
                    StructuralMode::Related | StructuralMode::Negated => selected,
                }
            }
        })
    }

    fn choose_items<'a>(&self, at: At<'a>) -> Result<At<'a>> {
        match self {
            Self::Filter(condition) => Ok(condition.find(at)?.unwrap_or(at)),
            Self::Logical(_, operands) | Self::Structural(_, _, operands) => {
                operands[1].choose_items(operands[0].choose_items(at)?)
            }
            Self::Pipeline(pipeline) => pipeline.choose_items(at),
        }
    }
}

fn inverse(relation: Relation) -> Relation {
    match relation {
        Relation::Child => Relation::Parent,
        Relation::Parent => Relation::Child,
        Relation::Descendant => Relation::Ancestor,
        Relation::Ancestor => Relation::Descendant,
        Relation::Sibling => Relation::Sibling,
    }
}

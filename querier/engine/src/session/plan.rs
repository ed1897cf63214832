//! Limits on a logical plan as the optimizer may expand it.
//!
//! Pushing a predicate down replaces each column by the expression that computes it and copies the result into every branch of a
//! union, so a short chain of `x + x AS x` becomes exponentially large.

use std::{collections::HashMap, sync::Arc};

use arrow_schema::DataType;
use datafusion::common::tree_node::TreeNode;
use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    logical_expr::{Expr, LogicalPlan},
    optimizer::{OptimizerConfig, OptimizerRule},
};

use super::{
    Budget, DEPTH_MAX, NODES_MAX, TEXT_BYTES_PER_NODE, TYPE_SIZE_MAX, TooComplex, at_most, size::scalar_bytes,
};
use crate::error::QueryError;

const PLAN_DEPTH_MAX: usize = 640;
const CENTROIDS_MAX: usize = 100_000;
const TYPE_DEPTH_MAX: usize = 16;

/// Runs [`check`] between optimizer rules, when constants have been folded.
#[derive(Debug)]
pub(super) struct CheckSize(pub Arc<Budget>);

impl OptimizerRule for CheckSize {
    fn name(&self) -> &str {
        "check_size"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        check(&plan, &self.0)?;
        Ok(Transformed::no(plan))
    }
}

/// Checks the expanded size of a plan and charges it to the query.
pub(crate) fn check(plan: &LogicalPlan, budget: &Budget) -> Result<()> {
    budget.cancel.check().map_err(QueryError::from)?;
    let mut nodes = 0;
    measure(plan, 0, &mut nodes)?;
    budget.charge_plan(nodes)
}

/// An expression with its columns replaced by their definitions.
#[derive(Clone, Copy, Default)]
struct Inlined {
    nodes: usize,
    depth: usize,
}

impl Inlined {
    fn max(self, other: Self) -> Self {
        Self { nodes: self.nodes.max(other.nodes), depth: self.depth.max(other.depth) }
    }
}

struct Output {
    columns: Vec<Inlined>,
    /// Union branches that a predicate is copied into.
    branches: usize,
    /// Predicates that it may be joined with into one chain of `AND`.
    conjuncts: usize,
}

fn measure(plan: &LogicalPlan, depth: usize, total: &mut usize) -> Result<Output> {
    use LogicalPlan as P;
    at_most(depth, PLAN_DEPTH_MAX, "levels of the plan")?;
    let mut inputs = Vec::new();
    let mut computed = HashMap::<&str, Inlined>::new();
    for input in plan.inputs() {
        let output = measure(input, depth + 1, total)?;
        for (field, size) in input.schema().fields().iter().zip(&output.columns).filter(|(_, s)| s.nodes > 1)
        {
            let known = computed.entry(field.name()).or_default();
            *known = known.max(*size);
        }
        inputs.push(output);
    }
    plan.apply_subqueries(|subquery| {
        measure(subquery, depth + 1, total).map(|_| TreeNodeRecursion::Continue)
    })?;
    let branches = inputs.iter().map(|input| input.branches);
    let branches = if matches!(plan, P::Union(_)) { branches.sum() } else { branches.max().unwrap_or(1) };
    let mut conjuncts = inputs.iter().map(|input| input.conjuncts).max().unwrap_or(0);
    let mut expressions = Vec::new();
    plan.apply_expressions(|expr| {
        let size = inline(expr, &computed, total)?;
        at_most(size.depth, DEPTH_MAX, "levels of expressions")?;
        if matches!(plan, P::Filter(_) | P::Join(_) | P::Sort(_)) {
            *total = total.saturating_add(size.nodes.saturating_mul(branches));
            conjuncts += datafusion::logical_expr::utils::split_conjunction(expr).len();
        }
        expressions.push(size);
        Ok(TreeNodeRecursion::Continue)
    })?;
    at_most(conjuncts, DEPTH_MAX, "conditions")?;
    at_most(*total, NODES_MAX, "plan nodes")?;
    let mut columns = Vec::new();
    for (i, field) in plan.schema().fields().iter().enumerate() {
        check_type(field.data_type())?;
        let size = match plan {
            P::Projection(_) => expressions.get(i).copied(),
            P::Aggregate(aggregate) => expressions.get(i).copied().filter(|_| i < aggregate.group_expr.len()),
            P::Union(_) | P::SubqueryAlias(_) => {
                inputs.iter().filter_map(|input| input.columns.get(i).copied()).reduce(Inlined::max)
            }
            _ => computed.get(field.name().as_str()).copied(),
        };
        columns.push(size.unwrap_or_default());
    }
    Ok(Output { columns, branches, conjuncts })
}

/// Measures `expr`, and adds its size without inlining to `total`.
fn inline(expr: &Expr, computed: &HashMap<&str, Inlined>, total: &mut usize) -> Result<Inlined> {
    let mut size = Inlined { nodes: 1, depth: 1 };
    match expr {
        Expr::Alias(alias) => return inline(&alias.expr, computed, total),
        Expr::Literal(value, _) => size.nodes += scalar_bytes(value) / TEXT_BYTES_PER_NODE,
        Expr::AggregateFunction(call) => {
            check_centroids(call.func.name(), &call.params.args)?;
            let is_deferred = call.params.distinct || !call.params.order_by.is_empty();
            check_delimiter(call.func.name(), &call.params.args, is_deferred)?;
        }
        Expr::WindowFunction(call) => {
            check_centroids(call.fun.name(), &call.params.args)?;
            check_delimiter(call.fun.name(), &call.params.args, call.params.distinct)?;
        }
        _ => {}
    }
    *total = total.saturating_add(size.nodes);
    if let Expr::Column(column) = expr {
        return Ok(computed.get(column.name()).copied().unwrap_or(size));
    }
    let levels = if matches!(expr, Expr::BinaryExpr(_)) { 1 } else { 2 };
    expr.apply_children(|child| {
        let child = inline(child, computed, total)?;
        size = Inlined {
            nodes: size.nodes.saturating_add(child.nodes),
            depth: size.depth.max(child.depth + levels),
        };
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(size)
}

/// A t-digest allocates all its centroids up front.
fn check_centroids(function: &str, arguments: &[Expr]) -> Result<(), TooComplex> {
    let last = arguments.last().filter(|_| function.starts_with("approx_percentile"));
    let last = last.map(|last| last.clone().unalias());
    let count = last.as_ref().and_then(Expr::as_literal).and_then(|value| value.to_string().parse().ok());
    at_most(count.unwrap_or(0), CENTROIDS_MAX, "centroids")
}

/// An ordered or distinct `string_agg` adds its delimiters only at the end, when nothing reserves memory for them. A short one is
/// less than the overhead that is reserved for each value.
fn check_delimiter(function: &str, arguments: &[Expr], is_deferred: bool) -> Result<(), TooComplex> {
    const DELIMITER_MAX: usize = 64;
    let delimiter =
        arguments.get(1).filter(|_| is_deferred && function == "string_agg").map(|d| d.clone().unalias());
    let text = delimiter.as_ref().and_then(Expr::as_literal).and_then(|value| value.try_as_str()?);
    at_most(
        text.map_or(0, str::len),
        DELIMITER_MAX,
        "bytes in the delimiter of an ordered or distinct string_agg",
    )
}

/// Bounds the depth of a type and the size of its smallest value.
pub(super) fn check_type(data_type: &DataType) -> Result<(), TooComplex> {
    fn size(data_type: &DataType, depth: usize) -> Result<usize, TooComplex> {
        use DataType as T;
        at_most(depth, TYPE_DEPTH_MAX, "levels in a type")?;
        let of = |field: &arrow_schema::FieldRef| size(field.data_type(), depth + 1);
        let elements = match data_type {
            T::FixedSizeBinary(n) => n.unsigned_abs() as usize,
            T::FixedSizeList(item, n) => of(item)?.saturating_mul(n.unsigned_abs().max(1) as usize),
            T::List(item) | T::LargeList(item) | T::ListView(item) | T::LargeListView(item) => of(item)?,
            T::Map(item, _) | T::RunEndEncoded(_, item) => of(item)?,
            T::Dictionary(_, value) => size(value, depth + 1)?,
            T::Struct(fields) => fields.iter().map(of).sum::<Result<usize, _>>()?.max(1),
            T::Union(fields, _) => fields.iter().map(|(_, field)| of(field)).sum::<Result<_, _>>()?,
            _ => 1,
        };
        at_most(elements, TYPE_SIZE_MAX, "elements in a type").map(|()| elements)
    }
    size(data_type, 0).map(drop)
}

//! DataFusion believes that a constant or sorted key stays so in `ROLLUP` and `CUBE`, which add NULLs. It then omits sorts.

use std::{collections::HashSet, sync::Arc};

use datafusion::{
    common::{Column, Result},
    functions::math::expr_fn::random,
    logical_expr::{Expr, LogicalPlan, Projection, lit},
};

use crate::{functions::scalars::typed, planning::named};

/// Passes each key's columns through a call that is neither constant, nor sorted, nor equal to another.
pub(crate) fn with_opaque_keys(mut plan: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Aggregate(groups) = &mut plan else { return Ok(plan) };
    let [sets @ Expr::GroupingSet(_)] = &groups.group_expr[..] else { return Ok(plan) };
    let (keys, columns): (HashSet<&Column>, _) = (sets.column_refs(), groups.input.schema().columns());
    let item = |(position, column): (u64, &Column)| {
        let value = Expr::Column(column.clone());
        if keys.contains(column) { typed().call(vec![value, random(), lit(position)]) } else { value }
    };
    let items = named((0..).zip(&columns).map(item).collect(), &columns);
    groups.input = Arc::new(LogicalPlan::Projection(Projection::try_new(items, groups.input.clone())?));
    Ok(plan)
}

//! Runs an aggregate on another type where DataFusion's own would wrap around or misorder, and converts its result back.

use std::mem::take;

use arrow_schema::DataType;
use datafusion::{
    common::{DFSchema, Result, tree_node::Transformed},
    logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection, cast},
};

use super::exprs;
use crate::{
    functions::{
        sliding_distinct_sum,
        temporal::{interval_key, interval_of_key},
    },
    planning::named,
};

/// Holds every 64-bit integer. DataFusion adds ten digits for a sum.
const WIDE: DataType = DataType::Decimal128(28, 0);

pub(super) fn widen(mut plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = plan.schema().clone();
    let (calls, input) = match &mut plan {
        LogicalPlan::Aggregate(node) => (&mut node.aggr_expr, node.input.schema()),
        LogicalPlan::Window(node) => (&mut node.window_expr, node.input.schema()),
        _ => return Ok(Transformed::no(plan)),
    };
    let columns = schema.columns();
    let (mut items, mut has_changed) = (exprs(&columns), false);
    // The calls make the last columns.
    for (call, (item, (table, field))) in calls
        .iter_mut()
        .rev()
        .zip(items.iter_mut().enumerate().map(|(index, item)| (item, schema.qualified_field(index))).rev())
    {
        if convert_argument(call, input) {
            *call = take(call).unalias().alias_qualified(table.cloned(), field.name());
            *item = converted_back(take(item), field.data_type());
            has_changed = true;
        }
    }
    if !has_changed {
        return Ok(Transformed::no(plan));
    }
    let converted = Projection::try_new(named(items, &columns), plan.recompute_schema()?.into())?;
    Ok(Transformed::yes(LogicalPlan::Projection(converted)))
}

/// Returns whether the call needed it.
fn convert_argument(call: &mut Expr, input: &DFSchema) -> bool {
    let (name, arguments) = match call {
        Expr::Alias(alias) => return convert_argument(&mut alias.expr, input),
        Expr::AggregateFunction(call) => (call.func.name(), &mut call.params.args),
        Expr::WindowFunction(call) => {
            // DataFusion has no sliding sum of distinct decimals.
            if call.params.distinct && !call.params.window_frame.is_ever_expanding() {
                let is_sum = call.fun.name() == "sum"
                    && matches!(&call.params.args[..], [value] if matches!(value.get_type(input), Ok(DataType::Int64)));
                if is_sum {
                    call.fun = sliding_distinct_sum().into();
                }
                return is_sum;
            }
            (call.fun.name(), &mut call.params.args)
        }
        _ => return false,
    };
    let [value] = &mut arguments[..] else { return false };
    // A count of matches cannot overflow.
    if matches!(value, Expr::Cast(cast) if matches!(cast.expr.get_type(input), Ok(DataType::Boolean))) {
        return false;
    }
    *value = match (name, value.get_type(input)) {
        ("sum", Ok(DataType::Int64 | DataType::UInt64)) => cast(take(value), WIDE),
        ("sum" | "avg", Ok(DataType::Duration(_))) => cast(cast(take(value), DataType::Int64), WIDE),
        ("min" | "max", Ok(DataType::Interval(_))) => interval_key().call(vec![take(value)]),
        _ => return false,
    };
    true
}

fn converted_back(result: Expr, to: &DataType) -> Expr {
    let result = match to {
        DataType::Duration(_) => cast(result, DataType::Int64),
        DataType::Interval(_) => interval_of_key().call(vec![result]),
        _ => result,
    };
    cast(result, to.clone())
}

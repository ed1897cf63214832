//! The types that a statement's result columns are sent as.

use std::sync::Arc;

use arrow_schema::Field;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult, TreeNode},
    error::Result,
    logical_expr::{Cast, Expr, LogicalPlan, Union},
};
use postgres_types::Type;

use crate::types::{self, TYPE_KEY};

/// A column of the catalog keeps its declared type, such as `oid`, unless it is cast.
pub(crate) fn of(plan: &LogicalPlan) -> Vec<Type> {
    let fields = plan.schema().fields();
    let has_declared = fields.iter().any(|field| field.metadata().contains_key(TYPE_KEY));
    // The repairs give some plans a schema that DataFusion cannot derive again.
    let plain = has_declared.then(|| plan.clone().transform_up_with_subqueries(with_plain_casts).data().ok());
    let plain = plain.flatten();
    let of_column = |(field, plain): (&Arc<Field>, &Arc<Field>)| {
        types::of_field(&field.as_ref().clone().with_metadata(plain.metadata().clone()))
    };
    fields.iter().zip(plain.as_ref().unwrap_or(plan).schema().fields()).map(of_column).collect()
}

/// DataFusion passes a field's metadata through a cast, unless the cast's own field has a name.
fn with_plain_casts(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let name_cast = |expr| {
        let Expr::Cast(Cast { expr, field }) = expr else { return Ok(Transformed::no(expr)) };
        let field = Arc::new(field.as_ref().clone().with_name("cast"));
        Ok(Transformed::yes(Expr::Cast(Cast { expr, field })))
    };
    match plan.map_expressions(|expr| expr.transform_up(name_cast)).data()? {
        // A union would keep its schema.
        LogicalPlan::Union(union) => Union::try_new_with_loose_types(union.inputs).map(LogicalPlan::Union),
        other => other.recompute_schema(),
    }
    .map(Transformed::yes)
}

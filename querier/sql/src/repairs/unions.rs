//! Until it is analyzed, a union has the types of its first branch. What reads it would be planned for those.

use std::sync::Arc;

use arrow_schema::Field;
use datafusion::{
    common::{DFSchema, Result},
    logical_expr::{Distinct, LogicalPlan, Projection},
    optimizer::analyzer::type_coercion::coerce_union_schema,
};

use super::exprs;

/// Announces the common types, if the relation is a union.
pub(super) fn with_common_types(relation: LogicalPlan) -> Result<LogicalPlan> {
    let mut rows = &relation;
    while let LogicalPlan::SubqueryAlias(alias) = rows {
        rows = &alias.input;
    }
    let (branches, own) = (branches_of(rows), relation.schema().clone());
    let Some(Ok(common)) = (branches.len() > 1).then(|| coerce_union_schema(&branches)) else {
        return Ok(relation);
    };
    let schema = with_types_of(&own, &common)?;
    if schema.fields() == own.fields() {
        return Ok(relation);
    }
    Projection::try_new_with_schema(exprs(&own.columns()), relation.into(), schema.into())
        .map(LogicalPlan::Projection)
}

pub(crate) fn with_types_of(own: &DFSchema, common: &DFSchema) -> Result<DFSchema> {
    let fields = own.iter().zip(common.fields()).map(|((table, field), common)| {
        (table.cloned(), Arc::new(Field::clone(field).with_data_type(common.data_type().clone())))
    });
    DFSchema::new_with_metadata(fields.collect(), own.metadata().clone())
}

fn branches_of(rows: &LogicalPlan) -> Vec<Arc<LogicalPlan>> {
    use LogicalPlan as P;
    match rows {
        P::Union(_) | P::Distinct(Distinct::All(_)) | P::Sort(_) | P::Limit(_) => {
            rows.inputs().into_iter().flat_map(branches_of).collect()
        }
        _ => vec![Arc::new(rows.clone())],
    }
}

//! Fills the column `audit_user` of `resources` while a scan runs. The audit log comes from other agents and at other times, so
//! the column cannot be stored.

use std::sync::Arc;

use arrow_array::{RecordBatch, StringArray};
use futures::{StreamExt, TryStreamExt, stream};
use sextant_history::versions_of;
use sextant_promql_eval::QueryMemory;
use sextant_tables::{Column, Table, kubernetes, new_batch, text_type};

use super::{Scan, TableData, Unit};
use crate::{dataset::read_history, error::QueryError, operator::Batches};

const AUDIT_USER: &str = "audit_user";
/// What the lookup reads.
const INPUTS: [&str; 9] =
    ["time", "cluster", "api_version", "kind", "namespace", "name", "action", "manager", "diff"];

/// Whether a scan's filters would not see the column's values.
pub(super) fn is_looked_up(table: Table, column: &Column) -> bool {
    table == kubernetes::resources() && column.name(table) == AUDIT_USER
}

/// Like [`Scan::read`], for a scan whose column at `index` is `audit_user`.
pub(super) fn read(
    scan: &Scan,
    index: usize,
    data: Arc<TableData>,
    units: Vec<Unit>,
    batch_rows: usize,
    memory: QueryMemory,
) -> Batches {
    let (schema, mut wider) = (scan.schema(), scan.clone());
    let inputs = INPUTS.iter().filter_map(|name| Column::parse(scan.table, name));
    wider.columns.extend(inputs.filter(|column| !scan.columns.contains(column)));
    let wider = Arc::new(wider);
    let tenants = 0..data.views.len();
    let of_tenant = move |view: usize| {
        let units = units.iter().copied().filter(|unit| unit.view == view).collect();
        let batches =
            wider.clone().read_stored(data.clone(), units, batch_rows, memory.clone(), &Default::default());
        let (data, memory, schema) = (data.clone(), memory.clone(), schema.clone());
        batches.and_then(move |batch| {
            let (data, memory, schema) = (data.clone(), memory.clone(), schema.clone());
            async move {
                let users = users(&data, view, &batch, &memory).await?;
                let mut arrays = batch.columns()[..schema.fields().len()].to_vec();
                arrays[index] = arrow_cast::cast(&users, &text_type())?;
                Ok(new_batch(&schema, arrays, batch.num_rows())?)
            }
        })
    };
    stream::iter(tenants).flat_map(of_tenant).boxed()
}

async fn users(
    data: &TableData,
    view: usize,
    batch: &RecordBatch,
    memory: &QueryMemory,
) -> Result<StringArray, QueryError> {
    let identity =
        batch.schema_ref().fields().iter().enumerate().filter(|(_, field)| field.name() != "object");
    let mut versions = versions_of(&batch.project(&Vec::from_iter(identity.map(|(index, _)| index)))?)?;
    let (tenant, memory) = (&data.views[view].0.tenant, memory.charge());
    Box::pin(read_history(&data.source, tenant, &memory, async |history| {
        history.add_audit_users(&mut versions).await
    }))
    .await?;
    Ok(versions.iter().map(|version| Some(&version.audit_user).filter(|user| !user.is_empty())).collect())
}

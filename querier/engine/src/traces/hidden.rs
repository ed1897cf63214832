//! Tells a scoped caller that a trace has further spans. This reads outside the scope, and must reveal nothing else about them.

use arrow_array::{cast::AsArray, types::UInt32Type};
use futures::TryStreamExt;
use hashbrown::HashSet;
use sextant_tables::{
    Column, Filter, filter_rows,
    spans::{PART_FLAGS, TraceId, column},
};
use sextant_traceql_eval::reader::Trace;

use super::{session::Session, tally::runs};
use crate::{engine::Share, error::QueryError, table::TableSession};

const NOTICE: &str = "the trace has spans outside your scope; they are not shown";

impl Session {
    /// Marks the traces that have spans outside the scope.
    pub(super) async fn note_hidden_spans(&self, traces: &mut [Trace]) -> Result<(), QueryError> {
        let complete = self.without_hidden_spans(traces.iter().map(|trace| trace.id).collect()).await?;
        for trace in traces.iter_mut().filter(|trace| !complete.contains(&trace.id)) {
            let reasons = Vec::from_iter(trace.truncated.as_deref().into_iter().chain([NOTICE]));
            trace.truncated = Some(reasons.join("; "));
        }
        Ok(())
    }

    async fn without_hidden_spans(&self, mut ids: HashSet<TraceId>) -> Result<HashSet<TraceId>, QueryError> {
        const COLUMNS: [usize; 4] = [column::TRACE_ID, column::FLAGS, column::CLUSTER, column::NAMESPACE];
        for (data, scope) in self.data.unscoped() {
            let (table, tenants) =
                (data.table, Vec::from_iter(data.versions().map(|(tenant, _)| tenant.clone())));
            let whole =
                Self::new(TableSession::new(&self.engine, &tenants, data, self.memory.clone(), Share::Alone));
            // With the request's range, a caller could search for the times of the spans.
            let always = i64::MIN..=i64::MAX;
            let scan = whole.lookup(
                &Vec::from_iter(ids.iter().copied()),
                always,
                COLUMNS.map(Column::Stored).into(),
            );
            let units = whole.units(&scan.scan.selection).await?;
            let (mut batches, inside) = (scan.read_units(&units), Filter::scope(table, &scope));
            while !ids.is_empty()
                && let Some(batch) = batches.try_next().await?
            {
                let read = |column: &Column| {
                    Ok(batch.column(batch.schema_ref().index_of(&column.name(table))?).clone())
                };
                let Some(own) = filter_rows(&inside, read)? else { continue };
                // A part of the caller's own span may lack its namespace.
                let flags = batch.column(1).as_primitive::<UInt32Type>();
                for (id, mut rows) in runs(&batch) {
                    if rows.any(|row| !own.value(row) && flags.value(row) != PART_FLAGS) {
                        ids.remove(&id);
                    }
                }
            }
        }
        Ok(ids)
    }
}

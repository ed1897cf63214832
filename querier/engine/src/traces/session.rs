//! What one attempt at a query about spans keeps, and its scans.

use std::{
    ops::Deref,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use datafusion::logical_expr::Expr;
use sextant_model::TenantId;
use sextant_promql_eval::QueryMemory;
use sextant_tables::{Column, Keys, Selection, spans};
use sextant_traceql::FieldExpr;
use sextant_traceql_eval::{
    Inputs, conjuncts,
    reader::{Answer, TimeRange},
};

use super::functions::{Aggregate, Matches};
use crate::{
    engine::Querier,
    error::QueryError,
    logs::Batches,
    sql::Share,
    table::{Data, Scan, TableSession, Unit},
};

pub(crate) struct Session {
    table: TableSession,
    pub(super) matches: Matches,
    pub(super) aggregate: Aggregate,
    pub(super) traces_read: AtomicU64,
    pub(super) spans_read: AtomicU64,
    /// Why the result may be incomplete.
    pub(super) warning: OnceLock<String>,
}

impl Deref for Session {
    type Target = TableSession;

    fn deref(&self) -> &TableSession {
        &self.table
    }
}

impl Session {
    pub async fn open(
        querier: &Querier,
        tenants: &[TenantId],
        memory: QueryMemory,
        share: Share,
    ) -> Result<Arc<Self>, QueryError> {
        Ok(Self::new(TableSession::open(querier, tenants, spans::table(), memory, share).await?))
    }

    pub(super) fn new(table: TableSession) -> Arc<Self> {
        let (matches, aggregate, traces_read, spans_read, warning) = Default::default();
        Arc::new(Self { table, matches, aggregate, traces_read, spans_read, warning })
    }

    /// The start times of all spans of the traces that overlap a range, unless those are longer than the margin.
    pub(super) fn window(&self, range: &TimeRange) -> TimeRange {
        let margin = self.limits.trace_search_margin.get_ms().unwrap_or(0).saturating_mul(1_000_000);
        range.start().saturating_sub(margin)..=range.end().saturating_add(margin)
    }

    pub(super) fn answer<T>(&self, value: T) -> Answer<T> {
        let (inspected_traces, inspected_spans) =
            (self.traces_read.load(Relaxed), self.spans_read.load(Relaxed));
        let (inspected_bytes, warning) = (self.data.bytes_read(), self.warning.get().cloned());
        Answer { value, inspected_traces, inspected_spans, inspected_bytes, warning }
    }

    /// Reads the spans of some traces.
    pub(super) fn lookup(
        &self,
        keys: Keys,
        time: TimeRange,
        columns: Vec<Column>,
    ) -> Result<Batches, QueryError> {
        let selection = Selection { time, keys: Some(keys), after_position: 0 };
        let (data, units) = (self.data.clone(), self.data.units(&selection)?);
        let scan = Scan {
            data: Data::Here(data.clone()),
            table: data.table,
            units: Vec::new(),
            columns,
            is_sql: false,
            selection,
            predicates: Vec::new(),
            limit: None,
            partitions: 1,
        };
        Ok(Arc::new(scan).read(data, units, self.batch_rows(), self.memory.clone()))
    }

    /// Plans and runs `SELECT groups, aggregates FROM spans WHERE filter GROUP BY groups`. `inputs` are the columns of the
    /// groups and aggregates.
    pub(super) async fn run(
        &self,
        (selection, units): (Selection, Vec<Unit>),
        filter: &FieldExpr,
        (groups, aggregates): (Vec<Expr>, Vec<Expr>),
        mut inputs: Inputs,
    ) -> Result<Batches, QueryError> {
        // Each part decodes its columns only for the spans that passed those before it.
        let filter =
            conjuncts(filter).iter().map(|part| self.matches.call(part, &mut inputs)).reduce(Expr::and);
        self.run_plan((selection, units), inputs.columns().to_vec(), filter, (groups, aggregates)).await
    }
}

//! What one attempt at a query about spans keeps, and its scans.

use std::{
    ops::Deref,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use datafusion::logical_expr::Expr;
use sextant_model::{Gaps, ScopedTenant};
use sextant_promql_eval::QueryMemory;
use sextant_tables::{
    Column, Filter, Keys, Selection,
    spans::{self, TraceId},
};
use sextant_traceql::FieldExpr;
use sextant_traceql_eval::{
    Condition, Inputs, Spans, conjuncts,
    reader::{Answer, TimeRange},
};

use super::{
    functions::{Aggregate, Matches},
    long::LongTraces,
};
use crate::{
    engine::{Engine, Share},
    error::QueryError,
    operator::Batches,
    table::{Running, TableSession, Unit, need_of},
};

pub(crate) struct Session {
    table: TableSession,
    pub(super) matches: Matches,
    pub(super) aggregate: Aggregate,
    pub traces_read: AtomicU64,
    pub spans_read: AtomicU64,
    /// Why the result may be incomplete.
    pub warning: OnceLock<String>,
    pub(super) long: tokio::sync::Mutex<Option<Arc<LongTraces>>>,
}

impl Deref for Session {
    type Target = TableSession;

    fn deref(&self) -> &TableSession {
        &self.table
    }
}

impl Session {
    pub async fn open(
        engine: &Engine,
        tenants: &[ScopedTenant],
        memory: QueryMemory,
        share: Share,
    ) -> Result<Arc<Self>, QueryError> {
        Ok(Self::new(TableSession::open(engine, tenants, spans::table(), memory, share).await?))
    }

    pub fn new(table: TableSession) -> Arc<Self> {
        let (matches, aggregate, traces_read, spans_read, warning, long) = Default::default();
        Arc::new(Self { table, matches, aggregate, traces_read, spans_read, warning, long })
    }

    /// In nanoseconds.
    pub(super) fn margin(&self) -> i64 {
        self.limits.trace_search_margin.get_ms().unwrap_or(0).saturating_mul(1_000_000)
    }

    /// The start times of the spans by which the traces of a range are found. Their other spans are [distant](super::distant).
    pub(super) fn window(&self, range: &TimeRange) -> TimeRange {
        let margin = self.margin();
        range.start().saturating_sub(margin)..=range.end().saturating_add(margin)
    }

    /// Adds what a partial result lacks to another reason why it is incomplete.
    pub(super) fn with_gaps(&self, reason: Option<String>) -> Option<String> {
        let gaps = Gaps::of(self.data.versions().map(|(tenant, _)| tenant));
        gaps.into_iter().flat_map(|gaps| gaps.warnings()).chain(reason).reduce(|all, next| all + "; " + &next)
    }

    pub(crate) fn answer<T>(&self, value: T) -> Answer<T> {
        let (inspected_traces, inspected_spans) =
            (self.traces_read.load(Relaxed), self.spans_read.load(Relaxed));
        let (inspected_bytes, warning) =
            (self.data.bytes_read(), self.with_gaps(self.warning.get().cloned()));
        Answer { value, inspected_traces, inspected_spans, inspected_bytes, warning }
    }

    /// A scan without a plan, which would cost more than a selective search.
    pub(super) fn scan(
        &self,
        selection: Selection,
        columns: Vec<Column>,
        filter: &FieldExpr,
    ) -> Arc<Running> {
        self.scan_up_to(selection, columns, filter, None)
    }

    /// Like [`Self::scan`], for a reader that probably stops after about `limit` rows.
    pub(super) fn scan_up_to(
        &self,
        selection: Selection,
        columns: Vec<Column>,
        filter: &FieldExpr,
        limit: Option<usize>,
    ) -> Arc<Running> {
        let compile = |part: &FieldExpr| {
            let mut inputs = Inputs::default();
            let condition = Condition::compile(part, &mut inputs);
            if inputs.columns().is_empty() {
                inputs.slot(Column::Stored(spans::column::TIME));
            }
            Filter::new(inputs.columns().to_vec(), move |arrays| {
                condition.mask(&Spans::new(arrays, arrays[0].len()))
            })
        };
        self.running(
            selection,
            columns,
            (conjuncts(filter).iter().map(compile).collect(), need_of(filter)),
            limit,
        )
    }

    /// A scan of the spans of some traces.
    pub(super) fn lookup(&self, ids: &[TraceId], time: TimeRange, columns: Vec<Column>) -> Arc<Running> {
        self.scan(
            Selection { time, keys: Some(Keys::new(ids)), after_position: 0 },
            columns,
            &FieldExpr::TRUE,
        )
    }

    /// The heads and blocks that may have selected spans.
    pub(super) async fn units(&self, selection: &Selection) -> Result<Vec<Unit>, QueryError> {
        self.data.with_keys(self.data.units(selection)?, selection, &self.memory).await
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

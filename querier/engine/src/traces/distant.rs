//! Finds the *distant* spans of some traces: those that start outside the window around a query's range, such as a consumer that
//! runs hours after its producer.
//!
//! They are looked up by id, so id indexes rule out most blocks. Only a trace without its root can have begun before the window, and
//! nothing follows a window that reaches the present. So a search for recent traces looks up only those whose root has not arrived.
//!
//! A wrong clock can still put a span long before its root. Queries that would then match wrongly look up the past of all their traces.

use arrow_array::{cast::AsArray, types::Int64Type};
use futures::{FutureExt, TryStreamExt, future::try_join};
use hashbrown::{HashMap, HashSet};
use sextant_server::params::now_ns;
use sextant_tables::{
    Column, Keys, Selection,
    spans::{TraceId, column},
};
use sextant_traceql::FieldExpr;
use sextant_traceql_eval::reader::TimeRange;

use super::{
    session::Session,
    tally::{runs, times},
};
use crate::{
    error::QueryError,
    table::{Unit, parse_condition},
};

/// The first start and the last end of some spans of each trace.
pub(super) type Extents = HashMap<TraceId, (i64, i64)>;

/// A range, extended to the extents of some traces.
pub(super) fn extended(range: &TimeRange, extents: &Extents, ids: &[TraceId]) -> TimeRange {
    let extents = ids.iter().filter_map(|id| extents.get(id));
    extents.fold(range.clone(), |all, (start, end)| *all.start().min(start)..=*all.end().max(end))
}

impl Session {
    /// The distant spans of traces: the earlier ones of `early`, and the later ones of `all`.
    pub(super) async fn distant(
        &self,
        range: &TimeRange,
        early: &[TraceId],
        all: &[TraceId],
    ) -> Result<Extents, QueryError> {
        let (from, to) = self.window(range).into_inner();
        let early = if from > 0 { early } else { &[] };
        let all = if to < now_ns() { all } else { &[] };
        let earlier = self.extents_within(early, i64::MIN..=from.saturating_sub(1)).boxed();
        let later = self.extents_within(all, to.saturating_add(1)..=i64::MAX).boxed();
        let (mut extents, later) = try_join(earlier, later).await?;
        for (id, (start, end)) in later {
            let extent = extents.entry(id).or_insert((start, end));
            extent.1 = extent.1.max(end);
        }
        Ok(extents)
    }

    /// Those of some traces that may have begun before the window. Finding their roots costs less than looking all of them up in
    /// the indexes of the past.
    pub(super) async fn rootless(
        &self,
        range: &TimeRange,
        ids: &[TraceId],
    ) -> Result<Vec<TraceId>, QueryError> {
        let window = self.window(range);
        let before = Selection { time: i64::MIN..=window.start().saturating_sub(1), ..Selection::default() };
        let has_past = self.data.units(&before)?.into_iter().any(|unit| self.data.block(unit).is_some());
        if !has_past || ids.is_empty() {
            return Ok(ids.to_vec());
        }
        let is_root = parse_condition("{ nestedSetParent < 0 }")
            .ok_or_else(|| QueryError::Internal("the condition for root spans is invalid".to_owned()))?;
        let selection = Selection { time: window, keys: Some(Keys::new(ids)), after_position: 0 };
        let units = self.units(&selection).await?;
        let mut batches =
            self.scan(selection, vec![Column::Stored(column::TRACE_ID)], &is_root).read_units(&units);
        let mut rooted = HashSet::<TraceId>::new();
        while let Some(batch) = batches.try_next().await? {
            rooted.extend(runs(&batch).map(|(id, _)| id));
        }
        Ok(ids.iter().copied().filter(|id| !rooted.contains(id)).collect())
    }

    async fn extents_within(&self, ids: &[TraceId], time: TimeRange) -> Result<Extents, QueryError> {
        if ids.is_empty() {
            return Ok(Extents::new());
        }
        let selection = Selection { time, keys: Some(Keys::new(ids)), after_position: 0 };
        let units = self.units(&selection).await?;
        self.extents(selection, &units).await
    }

    /// The extents of the selected spans in some units.
    pub(super) async fn extents(&self, selection: Selection, units: &[Unit]) -> Result<Extents, QueryError> {
        let columns = [column::TRACE_ID, column::TIME, column::DURATION].map(Column::Stored);
        let mut batches = self.scan(selection, columns.into(), &FieldExpr::TRUE).read_units(units);
        let (mut extents, memory) = (Extents::new(), self.memory.charge());
        while let Some(batch) = batches.try_next().await? {
            let (starts, durations) =
                (times(&batch, 1), batch.column(2).as_primitive::<Int64Type>().values());
            for (id, rows) in runs(&batch) {
                let extent = extents.entry(id).or_insert((i64::MAX, i64::MIN));
                for row in rows {
                    *extent = (
                        starts[row].min(extent.0),
                        starts[row].saturating_add(durations[row].max(0)).max(extent.1),
                    );
                }
            }
            memory.resize(extents.allocation_size())?;
        }
        Ok(extents)
    }
}

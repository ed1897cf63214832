//! Finds the other fragments of traces (ADR 25). It uses the query's own scans, so it sees only the caller's tenants and scope.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, TryStreamExt, future::try_join};
use hashbrown::HashSet;
use sextant_promql_eval::MemoryCharge;
use sextant_tables::{
    Column, Keys, Selection,
    spans::{TraceId, column},
};
use sextant_traceql::{Expr, Pipeline};
use sextant_traceql_eval::{
    Aggregation, End, Grid, Side, Stitches, aggregations,
    reader::{MetricsRequest, TimeRange, Trace},
    span_filter,
};

use super::session::Session;
use crate::{error::QueryError, table::Measured};

/// Each round follows one more call in both directions.
const ROUNDS_MAX: usize = 16;
/// What is kept about each trace that was examined.
const TRACE_BYTES: usize = 256;
/// A trace is on one shard, but its fragments may be on any. One that is down must not hide the trace.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
const INCOMPLETE: &str = "spans that are stored under other trace ids may be missing";
const UNSTITCHED: &str = "TraceQL metrics and SQL do not stitch traces that are stored under several ids, so a search may match other spans";

pub(super) struct Stitcher<'a> {
    session: &'a Session,
    window: TimeRange,
    examined: HashSet<TraceId>,
    pub stitches: Arc<Stitches>,
    memory: MemoryCharge,
}

impl<'a> Stitcher<'a> {
    /// For the traces in a range. `None` if eBPF saw no call then.
    pub async fn new(session: &'a Session, range: &TimeRange) -> Result<Option<Self>, QueryError> {
        let window = session.window(&End::reach(range));
        let has_calls = session.has_ends(Side::Call, range).await?;
        let (examined, stitches) = Default::default();
        Ok(has_calls.then(|| Self { session, window, examined, stitches, memory: session.memory.charge() }))
    }

    /// Finds all fragments of these traces. Reaching a limit is a warning of the session.
    pub async fn examine(&mut self, ids: &[TraceId]) -> Result<(), QueryError> {
        match self.follow(ids.to_vec()).boxed().await {
            Err(QueryError::Limit(reason)) => self.warn(&reason),
            done => done?,
        }
        Ok(())
    }

    pub fn warn(&self, reason: &str) {
        self.session.warning.get_or_init(|| format!("{INCOMPLETE}: {reason}"));
    }

    async fn follow(&mut self, mut ids: Vec<TraceId>) -> Result<(), QueryError> {
        for _ in 0..=ROUNDS_MAX {
            self.memory.resize((self.examined.len() + ids.len()) * TRACE_BYTES)?;
            ids.retain(|id| self.examined.insert(*id));
            if ids.is_empty() {
                return Ok(());
            }
            ids = self.stitch(&ids).await?;
        }
        Err(QueryError::Limit(format!("a trace changes its id more than {ROUNDS_MAX} times in a row")))
    }

    /// Returns the traces that it has stitched.
    async fn stitch(&mut self, ids: &[TraceId]) -> Result<Vec<TraceId>, QueryError> {
        let (memory, windows) = (self.session.memory.charge(), [self.window.clone()]);
        let own = |side| self.read(side, Some(Keys::new(ids)), &windows, |_| true, &memory);
        let (mut own, own_requests) = try_join(own(Side::Call), own(Side::Request)).await?;
        own.extend(own_requests);
        let requests = self.near(Side::Request, &own, &memory).await?;
        let served: HashSet<_> = requests.iter().map(End::client).collect();
        own.retain(|end| served.contains(&end.client()));
        let calls = self.near(Side::Call, &own, &memory).await?;
        let too_many = || QueryError::Limit("a connection has too many concurrent requests".to_owned());
        let (ids, mut stitched): (HashSet<_>, _) = (ids.iter().copied().collect(), Vec::new());
        for pair in End::pairs(&calls, &requests).ok_or_else(too_many)? {
            // The rivals of other pairs may not have been read.
            if !pair.iter().any(|end| ids.contains(&end.trace())) {
                continue;
            }
            if Arc::make_mut(&mut self.stitches).add(pair) {
                stitched.extend(pair.map(End::trace));
            } else {
                self.warn(&format!("a trace has more than {} ids", Stitches::FRAGMENTS_MAX));
            }
        }
        Ok(stitched)
    }

    /// The ends on the connections of `others`, at about their times.
    async fn near(&self, side: Side, others: &[End], memory: &MemoryCharge) -> Result<Vec<End>, QueryError> {
        let clients: HashSet<_> = others.iter().map(End::client).collect();
        let mut windows = Vec::from_iter(others.iter().map(|end| End::reach(&(end.start()..=end.start()))));
        windows.sort_unstable_by_key(|window| *window.start());
        self.read(side, None, &windows, |end| clients.contains(&end.client()), memory).await
    }

    /// Sorted and distinct. `windows` are sorted, and equally long.
    async fn read(
        &self,
        side: Side,
        keys: Option<Keys>,
        windows: &[TimeRange],
        is_wanted: impl Fn(&End) -> bool,
        memory: &MemoryCharge,
    ) -> Result<Vec<End>, QueryError> {
        let Some((first, last)) = windows.first().zip(windows.last()) else { return Ok(Vec::new()) };
        let overlaps = |time: TimeRange| {
            let next = windows.get(windows.partition_point(|window| window.end() < time.start()));
            next.is_some_and(|window| window.start() <= time.end())
        };
        let selection = Selection { time: *first.start()..=*last.end(), keys, after_position: 0 };
        let mut units = self.session.units(&selection).await?;
        units.retain(|&unit| self.session.data.block(unit).is_none_or(|block| overlaps(block.time_ns())));
        let scan = self.session.scan(selection, side.columns(), side.filter());
        let mut pieces = scan.locate(&units).await?;
        pieces.retain(|piece| overlaps(scan.size_of(piece).1));
        let (mut batches, mut ends) = (scan.read(&pieces), Vec::new());
        while let Some(batch) = batches.try_next().await? {
            let known = ends.len();
            ends.extend(End::all_in(&batch).filter(|e| is_wanted(e) && overlaps(e.start()..=e.start())));
            memory.grow(2 * ends[known..].iter().map(End::memory_bytes).sum::<usize>())?;
        }
        ends.sort_unstable();
        ends.dedup();
        Ok(ends)
    }
}

/// Whether stitching could change the result.
pub(crate) fn reads_whole_traces(request: &MetricsRequest) -> bool {
    let Some(grid) = Grid::new(&request.range, None, usize::MAX) else { return false };
    let reads = |input: &Pipeline, aggregation: Aggregation| {
        span_filter(input).is_none() || aggregation.needs_traces()
    };
    match &request.query.expr {
        Expr::Search(_) => false,
        Expr::Compare(query) => reads(&query.input, Aggregation::Compare { query: (**query).clone(), grid }),
        Expr::Metrics(expr) => aggregations(expr).into_iter().any(|query| {
            reads(&query.input, Aggregation::Metrics { query: query.clone(), grid, exemplars: false })
        }),
    }
}

impl Session {
    /// The warning for a query that reads whole traces as they are stored, if a search of this range might stitch some.
    pub(crate) async fn unstitched_warning(
        &self,
        range: &TimeRange,
    ) -> Result<Option<&'static str>, QueryError> {
        let has_both = self.has_ends(Side::Call, range).boxed().await?
            && self.has_ends(Side::Request, range).boxed().await?;
        Ok(has_both.then_some(UNSTITCHED))
    }

    async fn has_ends(&self, side: Side, range: &TimeRange) -> Result<bool, QueryError> {
        let selection = Selection { time: End::reach(range), ..Selection::default() };
        let units = self.units(&selection).await?;
        let ends = self.scan(selection, vec![Column::Stored(column::TIME)], side.filter());
        let pieces = ends.locate(&units).await?;
        // For calls, an index that lists a page is evidence enough.
        let is_listed = matches!(side, Side::Call) && pieces.iter().any(|piece| piece.page.is_some());
        Ok(is_listed || ends.read(&pieces).try_next().await?.is_some())
    }

    /// The traces with these ids, each with the spans of its other fragments.
    pub(crate) async fn whole_traces(
        &self,
        ids: &[TraceId],
        range: &TimeRange,
        notes_hidden: bool,
    ) -> Result<Measured<Vec<Trace>>, QueryError> {
        let mut found = self.stored_traces(ids, range, notes_hidden).boxed().await?;
        let adding = self.add_fragments(&mut found, notes_hidden).boxed();
        let warning = match tokio::time::timeout(LOOKUP_TIMEOUT, adding).await {
            Ok(Ok(())) => self.warning.get().cloned(),
            Ok(Err(error)) => Some(format!("{INCOMPLETE}: {error}")),
            Err(_) => Some(format!("{INCOMPLETE}: the search for them took more than {LOOKUP_TIMEOUT:?}")),
        };
        for trace in &mut found.0 {
            trace.truncated = trace.truncated.take().or_else(|| warning.clone());
        }
        Ok(found)
    }

    async fn stored_traces(
        &self,
        ids: &[TraceId],
        range: &TimeRange,
        notes_hidden: bool,
    ) -> Result<Measured<Vec<Trace>>, QueryError> {
        let mut found = self.traces(ids, range).await?;
        if notes_hidden {
            self.note_hidden_spans(&mut found.0).boxed().await?;
        }
        Ok(found)
    }

    async fn add_fragments(
        &self,
        Measured(traces, bytes): &mut Measured<Vec<Trace>>,
        notes_hidden: bool,
    ) -> Result<(), QueryError> {
        let (ids, extents): (Vec<_>, Vec<_>) =
            traces.iter().filter_map(|trace| Some((trace.id, Stitches::extent(trace)?))).unzip();
        let hull = |a: TimeRange, b: TimeRange| *a.start().min(b.start())..=*a.end().max(b.end());
        let Some(range) = extents.into_iter().reduce(hull) else { return Ok(()) };
        let Some(mut stitcher) = Stitcher::new(self, &range).await? else { return Ok(()) };
        let memory = self.memory.reserve(*bytes)?;
        stitcher.examine(&ids).await?;
        let stitches = &stitcher.stitches;
        let others = |id| stitches.fragments_of(&id).iter().copied().filter(|other| *other != id).collect();
        let mut wanted = ids.iter().map(|id| others(*id)).collect::<Vec<Vec<_>>>().concat();
        wanted.sort_unstable();
        // A request may name several fragments of one trace.
        let Some(copies) = wanted.chunk_by(TraceId::eq).map(<[_]>::len).max() else { return Ok(()) };
        wanted.dedup();
        let Measured(fragments, added) =
            self.stored_traces(&wanted, &End::reach(&range), notes_hidden).boxed().await?;
        memory.grow(added * copies)?;
        *bytes += added * copies;
        let fragment = |id| Some(fragments[fragments.binary_search_by_key(&id, |one| one.id).ok()?].clone());
        let whole = |trace: Trace| {
            let others = others(trace.id).into_iter().filter_map(fragment);
            stitches.merge(trace.id, [trace].into_iter().chain(others))
        };
        *traces = traces.drain(..).map(whole).collect();
        Ok(())
    }
}

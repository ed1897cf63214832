//! Finds the latest traces that match a pipeline. The fragments of a trace are evaluated together.

use std::{cmp::Reverse, sync::Arc};

use futures::{FutureExt, future::try_join};
use hashbrown::HashSet;
use sextant_promql_eval::MemoryCharge;
use sextant_tables::spans::TraceId;
use sextant_traceql::{Expr, Field, Intrinsic, Pipeline};
use sextant_traceql_eval::{
    Inputs, Search, Stitches,
    reader::{FoundTrace, SearchRequest},
};

use super::{
    chunks::{Chunk, Chunks},
    session::Session,
    stitcher::Stitcher,
    walk::Walk,
};
use crate::{error::QueryError, table::Footprint};

/// Stitching is not distributed. After this many candidates, only those that match by themselves are stitched.
const STITCHED_MAX: usize = 20_000;

/// The latest traces of a search so far, latest first.
pub(crate) struct Latest {
    pub traces: Vec<FoundTrace>,
    limit: usize,
    memory: MemoryCharge,
}

impl Latest {
    fn new(session: &Session, request: &SearchRequest) -> Self {
        Self { traces: Vec::new(), limit: request.limit.max(1), memory: session.memory.charge() }
    }

    fn add(
        &mut self,
        traces: impl Iterator<Item = Result<FoundTrace, QueryError>>,
    ) -> Result<(), QueryError> {
        for trace in traces {
            let trace = trace?;
            self.memory.grow(trace.footprint())?;
            self.traces.push(trace);
        }
        self.traces.sort_by_key(|trace| (Reverse(trace.start_ns), trace.id));
        self.memory.shrink(
            self.traces.drain(self.limit.min(self.traces.len())..).map(|trace| trace.footprint()).sum(),
        );
        Ok(())
    }

    /// Traces that start earlier cannot be among them.
    fn floor(&self) -> i64 {
        self.traces.get(self.limit - 1).map_or(i64::MIN, |last| last.start_ns)
    }
}

impl Session {
    pub(crate) async fn search(
        self: &Arc<Self>,
        request: &SearchRequest,
    ) -> Result<Vec<FoundTrace>, QueryError> {
        let Expr::Search(pipeline) = &request.query.expr else {
            return Err(QueryError::BadRequest(
                "a metrics query returns no traces; send it to the metrics API".to_owned(),
            ));
        };
        let walk = Walk::new(self, pipeline, request.range.clone()).boxed();
        let (walk, stitcher) = try_join(walk, Stitcher::new(self, &request.range).boxed()).await?;
        let (latest, evaluated) = (Latest::new(self, request), HashSet::new());
        Searching { session: self, request, pipeline, latest, stitcher, evaluated, candidates: 0 }
            .run(walk)
            .boxed()
            .await
    }

    /// Searches some traces that start at `floor` or later. Returns what each thread has found.
    pub async fn find(
        self: &Arc<Self>,
        request: &SearchRequest,
        pipeline: &Pipeline,
        ids: &[TraceId],
        floor: i64,
        stitches: Arc<Stitches>,
    ) -> Result<Vec<Latest>, QueryError> {
        let mut inputs = Inputs::of_traces();
        let search = Search::compile(&request.query, pipeline, request.spans_per_spanset, &mut inputs);
        let add = move |latest: &mut Latest, chunk: &Chunk| {
            let floor = floor.max(latest.floor());
            let traces = chunk.traces().filter(|trace| *trace.time().start() >= floor);
            latest
                .add(traces.filter_map(|trace| search.evaluate(&trace).map_err(QueryError::from).transpose()))
        };
        Chunks::new(self, &inputs, request.range.clone(), true)
            .stitched(stitches)
            .fold(ids, || Latest::new(self, request), add)
            .await
    }
}

struct Searching<'a> {
    session: &'a Arc<Session>,
    request: &'a SearchRequest,
    pipeline: &'a Pipeline,
    latest: Latest,
    stitcher: Option<Stitcher<'a>>,
    /// The fragments of the stitched traces that were evaluated.
    evaluated: HashSet<TraceId>,
    candidates: usize,
}

impl Searching<'_> {
    async fn run(mut self, mut walk: Walk) -> Result<Vec<FoundTrace>, QueryError> {
        // A few more than the limit usually settle which are the newest.
        let first_step = self.latest.limit.saturating_add(self.latest.limit / 2);
        let mut wanted = first_step;
        while let Some(ids) = walk.next(wanted, self.latest.floor()).await? {
            self.add_candidates(&ids).boxed().await?;
            self.add_stored(ids).boxed().await?;
            wanted = wanted.saturating_mul(walk.growth());
        }
        let mut rest = if self.stitcher.is_some() { walk.tally.partly_met() } else { Vec::new() };
        wanted = first_step;
        while rest.last().is_some_and(|(time, _)| *time >= self.latest.floor()) {
            let ids = Vec::from_iter(rest.drain(rest.len().saturating_sub(wanted)..).map(|(_, id)| id));
            self.add_candidates(&ids).boxed().await?;
            wanted = wanted.saturating_mul(walk.growth());
        }
        if let Some(stitcher) = &self.stitcher
            && self.candidates > STITCHED_MAX
            && !stitcher.stitches.is_empty()
        {
            stitcher
                .warn(&format!("the search has more than {STITCHED_MAX} candidates; use a shorter range"));
        }
        Ok(self.latest.traces)
    }

    /// [`Self::add_stitched`] for the last of `ids`, as far as the limit allows.
    async fn add_candidates(&mut self, ids: &[TraceId]) -> Result<(), QueryError> {
        self.candidates += ids.len();
        self.add_stitched(&ids[self.candidates.saturating_sub(STITCHED_MAX).min(ids.len())..]).await
    }

    /// Evaluates those of the traces that have other fragments.
    async fn add_stitched(&mut self, ids: &[TraceId]) -> Result<(), QueryError> {
        let Some(stitcher) = &mut self.stitcher else { return Ok(()) };
        stitcher.examine(ids).await?;
        let tests_id = self
            .request
            .query
            .fields()
            .into_iter()
            .any(|field| *field == Field::Intrinsic(Intrinsic::TraceId));
        let mut stitched = Vec::new();
        for id in ids {
            if stitcher.stitches.id_of(id).is_some() && !self.evaluated.contains(id) {
                self.evaluated.extend(stitcher.stitches.fragments_of(id));
                stitched.push(*id);
                if tests_id {
                    Arc::make_mut(&mut stitcher.stitches).name_after(id);
                }
            }
        }
        let (floor, stitches) = (self.latest.floor(), stitcher.stitches.clone());
        for Latest { traces, memory, .. } in
            self.session.find(self.request, self.pipeline, &stitched, floor, stitches).await?
        {
            drop(memory);
            self.latest.add(traces.into_iter().map(Ok))?;
        }
        Ok(())
    }

    /// Evaluates the other traces.
    async fn add_stored(&mut self, mut ids: Vec<TraceId>) -> Result<(), QueryError> {
        let Self { session, request, pipeline, .. } = *self;
        ids.retain(|id| !self.evaluated.contains(id));
        let ids = session.narrow_on_others(pipeline, &request.range, self.latest.limit, ids).boxed().await?;
        for Latest { traces, memory, .. } in
            session.find(request, pipeline, &ids, self.latest.floor(), Arc::default()).await?
        {
            let matches = Vec::from_iter(traces.iter().map(|trace| trace.id));
            self.add_stitched(&matches).boxed().await?;
            drop(memory);
            self.latest
                .add(traces.into_iter().filter(|trace| !self.evaluated.contains(&trace.id)).map(Ok))?;
        }
        Ok(())
    }
}

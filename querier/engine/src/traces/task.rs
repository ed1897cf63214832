//! Distributes the evaluation of whole traces, as for structural operators. Each querier gets a run of the candidates, which are in
//! order of time and so share their pages. It returns the ids of those that match, or its part of an aggregation.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use futures::{TryStreamExt, future::BoxFuture};
use hashbrown::HashSet;
use prost::Message;
use sextant_promql_eval::CancelFlag;
use sextant_tables::spans::{self, TraceId};
use sextant_traceql::{Expr, Pipeline, parse_query};
use sextant_traceql_eval::{
    Aggregation,
    reader::{SearchRequest, TimeRange},
    span_filter,
};
use tokio::sync::mpsc;

use super::{Charged, OfTraces, Session};
use crate::{
    distribute::{Part, Report, Task, Views, in_slice_order},
    engine::{Engine, Share},
    error::QueryError,
    table::{TableSession, table_data},
};

/// Assembling and evaluating a trace costs about as much as scanning this many rows.
const TRACE_ROWS: u64 = 512;

#[derive(Clone, PartialEq, Message)]
pub struct TracesTask {
    #[prost(string, tag = "1")]
    pipeline: String,
    #[prost(message, required, tag = "2")]
    views: Views,
    #[prost(uint32, tag = "3")]
    slices: u32,
    #[prost(sint64, tag = "4")]
    start_ns: i64,
    #[prost(sint64, tag = "5")]
    end_ns: i64,
    /// The candidates of all slices.
    #[prost(bytes = "vec", tag = "6")]
    ids: Vec<u8>,
    /// Of a search.
    #[prost(uint64, tag = "7")]
    limit: u64,
    /// Absent for a search.
    #[prost(bytes = "vec", optional, tag = "8")]
    aggregation: Option<Vec<u8>>,
    #[prost(bool, tag = "9")]
    only_roots: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Outcome {
    /// For each thread, trace ids or the state of an aggregator.
    #[prost(bytes = "vec", repeated, tag = "1")]
    results: Vec<Vec<u8>>,
    #[prost(string, optional, tag = "2")]
    warning: Option<String>,
    #[prost(uint64, tag = "3")]
    traces: u64,
    #[prost(uint64, tag = "4")]
    spans: u64,
}

impl Session {
    /// Drops the candidates that are not among the latest `limit` matches, if finding those is worth distributing.
    pub(crate) async fn narrow_on_others(
        &self,
        pipeline: &Pipeline,
        range: &TimeRange,
        limit: usize,
        mut ids: Vec<TraceId>,
    ) -> Result<Vec<TraceId>, QueryError> {
        // The candidates of a plain filter all match.
        let Some(task) = self.task(pipeline, range, &ids).filter(|_| span_filter(pipeline).is_none()) else {
            return Ok(ids);
        };
        let mut matching = HashSet::<TraceId>::new();
        let add = |found: &[u8]| {
            matching.extend(found.as_chunks().0);
            Ok(())
        };
        self.gather(TracesTask { limit: limit as u64, ..task }, add).await?;
        ids.retain(|id| matching.contains(id));
        Ok(ids)
    }

    /// Adds some traces to `result`, or returns `false` if that is not worth distributing.
    pub(crate) async fn aggregate_on_others(
        &self,
        result: &mut Charged,
        work: &OfTraces<'_>,
        ids: &[TraceId],
    ) -> Result<bool, QueryError> {
        let Some(task) = self.task(work.pipeline, &work.range, ids) else { return Ok(false) };
        let task =
            TracesTask { aggregation: Some(work.aggregation.encode()), only_roots: work.only_roots, ..task };
        let add = |state: &[u8]| {
            result.0.merge(state)?;
            Ok(result.1.resize(result.0.memory())?)
        };
        self.gather(task, add).await.map(|()| true)
    }

    fn task(&self, pipeline: &Pipeline, range: &TimeRange, ids: &[TraceId]) -> Option<TracesTask> {
        if !self.is_heavy(ids.len() as u64 * TRACE_ROWS) {
            return None;
        }
        Some(TracesTask {
            pipeline: pipeline.to_string(),
            views: Views::new(&self.engine, self.data.versions()),
            slices: self.engine.others()?.slices() as u32,
            start_ns: *range.start(),
            end_ns: *range.end(),
            ids: ids.concat(),
            ..TracesTask::default()
        })
    }

    async fn gather(
        &self,
        task: TracesTask,
        mut add: impl FnMut(&[u8]) -> Result<(), QueryError>,
    ) -> Result<(), QueryError> {
        let mut messages = in_slice_order(&self.engine, Arc::new(task), &self.memory).await?;
        while let Some(message) = messages.try_next().await? {
            let outcome = Outcome::decode(&message[..]).map_err(|e| QueryError::Worker(e.to_string()))?;
            outcome.results.iter().try_for_each(|result| add(result))?;
            outcome.warning.into_iter().for_each(|warning| _ = self.warning.set(warning));
            self.traces_read.fetch_add(outcome.traces, Relaxed);
            self.spans_read.fetch_add(outcome.spans, Relaxed);
        }
        Ok(())
    }
}

impl TracesTask {
    /// Evaluates one slice.
    async fn answer(
        &self,
        engine: &Engine,
        index: usize,
        results: &mpsc::Sender<Part>,
    ) -> Result<Report, QueryError> {
        let (tenants, versions): (Vec<_>, Vec<_>) =
            self.views.decoded()?.into_iter().map(|(tenant, version, _)| (tenant, version)).unzip();
        let data = table_data(engine, &tenants, spans::table(), Some(&versions)).await?;
        let session = Session::new(TableSession::new(
            engine,
            &tenants,
            data,
            engine.query_memory(&tenants),
            Share::Alone,
        ));
        let ids: &[TraceId] = self.ids.as_chunks().0;
        let own =
            ids.chunks(ids.len().div_ceil(self.slices.max(1) as usize).max(1)).nth(index).unwrap_or_default();
        let outcome = Outcome {
            results: self.evaluate(&session, own).await.map_err(|error| match error {
                // The coordinator finds out for itself whether its manifest is stale.
                QueryError::Shard(error) => QueryError::Worker(error.to_string()),
                other => other,
            })?,
            warning: session.warning.get().cloned(),
            traces: session.traces_read.load(Relaxed),
            spans: session.spans_read.load(Relaxed),
        };
        let _memory = session.memory.reserve(2 * outcome.encoded_len())?;
        results.send(Part::Block(outcome.encode_to_vec())).await.map_err(|_| QueryError::Cancelled)?;
        Ok(Report::default())
    }

    async fn evaluate(&self, session: &Arc<Session>, ids: &[TraceId]) -> Result<Vec<Vec<u8>>, QueryError> {
        let invalid = || QueryError::Worker("invalid TraceQL task".to_owned());
        let (query, range) =
            (parse_query(&self.pipeline).map_err(|_| invalid())?, self.start_ns..=self.end_ns);
        let Expr::Search(pipeline) = &query.expr else { return Err(invalid()) };
        if let Some(encoded) = &self.aggregation {
            let aggregation = &Aggregation::decode(encoded).ok_or_else(invalid)?;
            let parts = session
                .aggregate_traces(
                    &OfTraces { pipeline, aggregation, range, only_roots: self.only_roots },
                    ids,
                )
                .await?;
            return Ok(parts.into_iter().map(|(aggregator, _)| aggregator.state()).collect());
        }
        let request =
            SearchRequest { query: query.clone(), range, limit: self.limit as usize, spans_per_spanset: 0 };
        let parts = session.find(&request, pipeline, ids, i64::MIN, Arc::default()).await?;
        Ok(parts.iter().map(|latest| latest.traces.iter().flat_map(|trace| trace.id).collect()).collect())
    }
}

impl Task for TracesTask {
    fn slices(&self) -> usize {
        self.slices as usize
    }

    fn describe(&self) -> String {
        format!("{}, traces={}", self.pipeline, self.ids.len() / size_of::<TraceId>())
    }

    fn run<'a>(
        &'a self,
        engine: &'a Engine,
        slice: usize,
        _: CancelFlag,
        results: &'a mpsc::Sender<Part>,
    ) -> BoxFuture<'a, Result<Report, QueryError>> {
        Box::pin(self.answer(engine, slice, results))
    }
}

//! Reads whole traces by id, in chunks that fit the query's memory.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use arrow_array::RecordBatch;
use futures::{
    FutureExt, StreamExt, TryFutureExt, TryStreamExt,
    stream::{self, BoxStream},
};
use sextant_promql_eval::MemoryCharge;
use sextant_tables::{batch_bytes, spans::TraceId};
use sextant_traceql_eval::{Inputs, Stitches, Trace, Traces, reader::TimeRange};

use super::{
    distant::{Extents, extended},
    gather::Gather,
    session::Session,
};
use crate::{
    error::QueryError,
    table::{Running, Unit, sql_columns},
};

/// The spans that a chunk should have, if memory allows, and the least memory that one takes.
const CHUNK_SPANS: usize = 1 << 16;
const SPAN_BYTES: usize = 512;
/// The size of traces is unknown before the first chunk.
const FIRST_CHUNK_TRACES: usize = 1024;
const CHUNK_TRACES_MAX: usize = 1 << 14;
/// Fewer traces are not worth another thread.
const THREAD_TRACES: usize = 128;

/// Whole traces.
pub(crate) struct Chunk {
    pub batches: Vec<RecordBatch>,
    traces: Traces,
    range: TimeRange,
    window: TimeRange,
    _memory: MemoryCharge,
}

impl Chunk {
    /// Those that overlap the query's range.
    pub fn traces(&self) -> impl Iterator<Item = Trace<'_>> {
        self.traces.iter().filter(|trace| trace.overlaps(&self.range, &self.window))
    }
}

#[derive(Clone)]
pub(crate) struct Chunks {
    session: Arc<Session>,
    inputs: Inputs,
    range: TimeRange,
    /// Whether a trace that does not fit in memory is a warning instead of an error. Its first spans are then visited.
    may_cut: bool,
    chunk_traces: usize,
    /// How many read at once.
    readers: usize,
    stitches: Arc<Stitches>,
    /// Whether each chunk must look for the distant spans of its traces.
    seeks_distant: bool,
    /// Those that were found so far.
    distant: Extents,
}

impl Chunks {
    /// `inputs` must have begun as [`Inputs::of_traces`].
    pub fn new(session: &Arc<Session>, inputs: &Inputs, range: TimeRange, may_cut: bool) -> Self {
        let (session, inputs) = (session.clone(), inputs.clone());
        Self {
            session,
            inputs,
            range,
            may_cut,
            chunk_traces: FIRST_CHUNK_TRACES,
            readers: 1,
            stitches: Arc::default(),
            seeks_distant: true,
            distant: Extents::new(),
        }
    }

    /// Skips distant spans, for a caller that judges no trace as a whole.
    pub(super) fn within_window(self) -> Self {
        Self { seeks_distant: false, ..self }
    }

    /// Reads each trace with its other fragments.
    pub(super) fn stitched(self, stitches: Arc<Stitches>) -> Self {
        Self { stitches, ..self }
    }

    /// Adds each chunk of some traces to the state of one of several threads.
    pub(super) async fn fold<S: Send + 'static>(
        &self,
        ids: &[TraceId],
        new: impl Fn() -> S + Send,
        add: impl Fn(&mut S, &Chunk) -> Result<(), QueryError> + Send + Sync + 'static,
    ) -> Result<Vec<S>, QueryError> {
        let (add, mut readers) =
            (Arc::new(add), (ids.len() / THREAD_TRACES).clamp(1, self.session.threads()));
        loop {
            let mut parts = Vec::new();
            for ids in ids.chunks(ids.len().div_ceil(readers).max(1)) {
                let (mut chunks, mut state, add) =
                    (Self { readers, ..self.clone() }.of(ids.to_vec()), new(), add.clone());
                let part = async move {
                    while let Some(chunk) = chunks.try_next().await? {
                        add(&mut state, &chunk)?;
                    }
                    Ok(state)
                };
                parts.push(part.boxed());
            }
            match self.session.in_parallel(parts).await {
                // Large traces may fit one after the other.
                Err(QueryError::Limit(_)) if readers > 1 => readers = 1,
                done => return done,
            }
        }
    }

    /// Traces that are close in `ids` should be close in time, so that they share their pages.
    pub fn of(mut self, ids: Vec<TraceId>) -> BoxStream<'static, Result<Chunk, QueryError>> {
        let start = async move {
            // Each lookup of many ids reads whole indexes, so several chunks share one.
            if self.seeks_distant && ids.len() > self.chunk_traces {
                let stored = self.stored_ids(&ids);
                let early = if self.inputs.needs_all_spans() {
                    stored.clone()
                } else {
                    self.session.rootless(&self.range, &stored).boxed().await?
                };
                self.distant = self.session.distant(&self.range, &early, &stored).boxed().await?;
                self.seeks_distant = false;
            }
            let all = (ids.len() > self.chunk_traces).then(|| self.lookup(&ids, &self.inputs).boxed());
            let all = futures::future::OptionFuture::from(all).await.transpose()?;
            let chunks = stream::try_unfold((self, ids), |(mut this, mut ids)| async move {
                Ok(this.next(&mut ids).await?.map(|chunk| (chunk, (this, ids))))
            });
            let chunks = chunks.boxed();
            match all {
                Some((scan, units)) => scan.ahead_of(&units, chunks).await,
                None => Ok(chunks),
            }
        };
        start.try_flatten_stream().boxed()
    }

    /// The ids under which the spans of some traces are stored.
    fn stored_ids(&self, ids: &[TraceId]) -> Vec<TraceId> {
        ids.iter().flat_map(|id| self.stitches.fragments_of(id)).copied().collect()
    }

    async fn lookup(
        &self,
        ids: &[TraceId],
        inputs: &Inputs,
    ) -> Result<(Arc<Running>, Vec<Unit>), QueryError> {
        let ids = &self.stored_ids(ids);
        let range = self.session.long_traces(&self.range).await?.range_of(ids);
        let range = extended(&range, &self.distant, ids);
        let scan = self.session.lookup(ids, self.session.window(&range), inputs.columns().to_vec());
        let units = self.session.units(&scan.scan.selection).await?;
        Ok((scan, units))
    }

    async fn next(&mut self, ids: &mut Vec<TraceId>) -> Result<Option<Chunk>, QueryError> {
        while let count @ 1.. = ids.len().min(self.chunk_traces) {
            match self.read(&ids[ids.len() - count..]).await {
                // These traces are larger than those before them.
                Err(QueryError::Limit(_)) if count > 1 => self.chunk_traces = count.div_ceil(8),
                chunk => {
                    ids.truncate(ids.len() - count);
                    return chunk.map(Some);
                }
            }
        }
        Ok(None)
    }

    async fn gather(&self, ids: &[TraceId], inputs: &Inputs) -> Result<Gather, QueryError> {
        let (scan, units) = self.lookup(ids, inputs).await?;
        let cost = |batch: &RecordBatch| batch_bytes(batch) + batch.num_rows() * Traces::SPAN_BYTES;
        let mut gather = Gather::new(
            &self.session.memory,
            usize::MAX,
            |batches| Ok(Traces::with_versions(batches)?.places()),
            cost,
        );
        let stitches = self.stitches.clone();
        gather.read(scan.read_units(&units).map(move |batch| Ok(stitches.rewrite(batch?)?)).boxed()).await?;
        Ok(gather)
    }

    /// Scans count each stored version of a span, so the versions are kept here too, unless the query needs a tree.
    async fn assemble(&self, ids: &[TraceId]) -> Result<(Traces, Gather), QueryError> {
        let gather = self.gather(ids, &self.inputs).await?;
        let traces = Traces::new(&gather.batches)?;
        if self.inputs.needs_tree() || !traces.has_dropped_rows() {
            return Ok((traces, gather));
        }
        // Only all columns tell a version from a retry.
        let mut all = self.inputs.clone();
        sql_columns(self.session.data.table).into_iter().for_each(|column| _ = all.slot(column));
        let gather = match self.gather(ids, &all).await {
            Ok(wide) if wide.truncated.is_empty() => wide,
            // A huge trace keeps the versions that differ in the query's columns.
            Ok(_) => gather,
            Err(QueryError::Limit(_)) if ids.len() == 1 => gather,
            Err(error) => return Err(error),
        };
        Ok((Traces::with_versions(&gather.batches)?, gather))
    }

    /// Assembles traces once more if they turn out to have distant spans.
    async fn assemble_whole(&mut self, ids: &[TraceId]) -> Result<(Traces, Gather), QueryError> {
        let near = self.assemble(ids).boxed().await?;
        if !self.seeks_distant {
            return Ok(near);
        }
        let stored = self.stored_ids(ids);
        let early =
            if self.inputs.needs_all_spans() { stored.clone() } else { self.stored_ids(&near.0.rootless()) };
        let distant = self.session.distant(&self.range, &early, &stored).boxed().await?;
        if distant.is_empty() {
            return Ok(near);
        }
        drop(near);
        self.distant.extend(distant);
        self.assemble(ids).boxed().await
    }

    async fn read(&mut self, ids: &[TraceId]) -> Result<Chunk, QueryError> {
        let (assembled, gather) = self.assemble_whole(ids).boxed().await?;
        let (session, traces) = (&self.session, ids.len());
        let Gather { batches, memory, spans_max, truncated, .. } = gather;
        if let Some(id) = truncated.iter().min() {
            let id = u128::from_be_bytes(*id);
            let reason = format!("trace {id:032x} has more spans than fit max_query_memory_bytes");
            if !self.may_cut {
                return Err(QueryError::Limit(format!("{reason}; exclude it, or raise that limit")));
            }
            session.warning.get_or_init(|| format!("{reason}; only its first {spans_max} were read"));
        }
        let spans: usize = batches.iter().map(RecordBatch::num_rows).sum();
        session.traces_read.fetch_add(traces as u64, Relaxed);
        session.spans_read.fetch_add(spans as u64, Relaxed);
        let span_bytes = SPAN_BYTES.max(memory.bytes() / spans.max(1));
        let chunk_spans = CHUNK_SPANS.min(session.memory.limit() / 4 / self.readers / span_bytes);
        self.chunk_traces = (chunk_spans * traces / spans.max(1)).clamp(1, CHUNK_TRACES_MAX);
        let (range, window) = (self.range.clone(), self.session.window(&self.range));
        Ok(Chunk { traces: assembled, batches, range, window, _memory: memory })
    }
}

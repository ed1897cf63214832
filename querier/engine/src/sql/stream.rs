//! Runs a statement and streams its rows, for HTTP, Flight and PostgreSQL alike.
//!
//! The first rows are held back. Until they are released the statement can restart: with newer manifests, without other queriers, with
//! merge joins, or with smaller batches. A small result therefore either arrives whole or fails before its first row.
//!
//! The gaps of a partial result are reported before its first row too. So a large one is computed twice: the first run only finds them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use arrow_array::RecordBatch;
use datafusion::{common::Result, error::DataFusionError};
use futures::{TryStreamExt, future::BoxFuture};
use sextant_model::{Gaps, ScopedTenant};
use sextant_promql_eval::{CancelFlag, MemoryCharge, QueryMemory};
use tokio::sync::mpsc;

use super::{Attempt, BATCH_ROWS, SqlPlan, SqlRunner, joins::fewer_hashed_rows};
use crate::{
    engine::{AbortOnDrop, CancelOnDrop, Engine, Share, without_slot},
    error::{QueryError, SqlCause},
    metrics::Language,
    session::Budget,
};
use sextant_tables::size::{bytes, fitting};

/// The size of the pieces that a result is encoded in.
const PIECE_BYTES: usize = 256 << 10;
/// How many pieces' worth of rows are held back.
const PIECES_HELD: usize = 4;
/// Memory per byte of a piece: the rows, and their encoding, in which an escape takes six bytes.
const ENCODING_FACTOR: usize = 8;
/// By how much a restart divides the batch size.
const BATCH_DIVISOR: usize = 32;

/// Some rows of a result, with memory reserved for encoding them.
pub struct Rows {
    pub batch: RecordBatch,
    pub charge: MemoryCharge,
}

/// What a statement yields: `Start` once, then any number of `Rows`.
pub enum Event<H> {
    Start {
        header: H,
        /// The statement has succeeded already, and the result is small.
        is_complete: bool,
    },
    Rows(Rows),
}

/// `Ok(None)` is the end. It is explicit, so that a task that died is never taken for a complete result.
type Message<H> = Result<Option<Event<H>>>;

/// Those of the latest plan.
type Warnings = Arc<parking_lot::Mutex<Vec<String>>>;

/// A running statement; dropping it cancels the statement.
pub struct SqlStream<H> {
    messages: mpsc::Receiver<Message<H>>,
    _task: AbortOnDrop<()>,
    has_ended: bool,
    warnings: Warnings,
    _cancel: CancelOnDrop,
}

impl<H> SqlStream<H> {
    /// The next event; `None` only after a complete result. Cancel safe.
    pub async fn next(&mut self) -> Message<H> {
        if self.has_ended {
            return Ok(None);
        }
        let lost = || Err(QueryError::Internal("the statement ended without a result".to_owned()).into());
        let message = self.messages.recv().await.unwrap_or_else(lost);
        self.has_ended = matches!(message, Ok(None));
        message
    }

    /// The warnings, such as that traces are not stitched, once the first event has arrived.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.lock().clone()
    }

    /// The content of the first event.
    pub async fn start(&mut self) -> Result<(H, bool), QueryError> {
        match self.next().await? {
            Some(Event::Start { header, is_complete }) => Ok((header, is_complete)),
            _ => Err(QueryError::Internal("a result has no header".to_owned())),
        }
    }

    /// The next rows, after [`Self::start`].
    pub async fn rows(&mut self) -> Result<Option<Rows>, QueryError> {
        match self.next().await? {
            Some(Event::Rows(rows)) => Ok(Some(rows)),
            Some(Event::Start { .. }) => Err(QueryError::Internal("a result has two headers".to_owned())),
            None => Ok(None),
        }
    }
}

/// Plans a statement for one attempt, and describes its columns.
pub(super) type Planner<H> = Box<dyn Fn(Attempt) -> BoxFuture<'static, Result<(SqlPlan, H)>> + Send + Sync>;

impl SqlRunner {
    /// Starts a statement. It holds no slot while its rows wait for the client, but its timeout runs on.
    pub fn run_sql<H: Send + 'static>(
        &self,
        tenants: &[ScopedTenant],
        timeout: Duration,
        share: Share,
        planner: Planner<H>,
    ) -> SqlStream<H> {
        self.start_sql(tenants, Some(timeout), (share, true), planner)
    }

    /// Without a timeout, the statement is part of an admitted query. Waiting for a second slot could deadlock.
    /// With `is_response`, its rows go straight to the client.
    pub(super) fn start_sql<H: Send + 'static>(
        &self,
        tenants: &[ScopedTenant],
        timeout: Option<Duration>,
        (share, is_response): (Share, bool),
        planner: Planner<H>,
    ) -> SqlStream<H> {
        let (sender, messages) = mpsc::channel(2);
        let cancel = CancelFlag::default();
        let first =
            Attempt { cancel: cancel.clone(), share: share.unless_partial(tenants), ..Attempt::default() };
        let (engine, tenants) = (self.engine.clone(), tenants.to_vec());
        let gaps = Gaps::of(&tenants).filter(|_| is_response).cloned();
        let warnings = Warnings::default();
        let run = Arc::new(Run {
            warnings: warnings.clone(),
            engine,
            tenants,
            planner,
            sender,
            gaps,
            has_sent: false.into(),
            failure: None.into(),
        });
        let task = tokio::spawn(async move {
            let stop = CancelOnDrop(first.cancel.clone());
            let this = run.clone();
            let work =
                async move { this.engine.repeated(&this.tenants, || this.attempts(first.clone())).await };
            let result = match timeout {
                Some(timeout) => run.engine.bounded(&run.tenants, Language::Sql, timeout, work).await,
                None => run.engine.spawned(Box::pin(work)).await,
            };
            drop(stop);
            let end =
                result.map(|()| None).map_err(|e| run.failure.lock().take().unwrap_or_else(|| e.into()));
            // Fails only if nobody waits for the result.
            let _ = run.sender.send(end).await;
        });
        SqlStream {
            messages,
            _task: AbortOnDrop(task),
            has_ended: false,
            warnings,
            _cancel: CancelOnDrop(cancel),
        }
    }
}

/// Gives the aborted tasks of a failed attempt a moment to free their memory, which the next attempt would otherwise find taken.
async fn released(memory: &QueryMemory) {
    for _ in 0..200 {
        if memory.used() <= memory.limit() / 16 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

struct Run<H> {
    engine: Engine,
    tenants: Vec<ScopedTenant>,
    planner: Planner<H>,
    sender: mpsc::Sender<Message<H>>,
    /// Those that must be known before the first row.
    gaps: Option<Arc<Gaps>>,
    warnings: Warnings,
    has_sent: AtomicBool,
    /// The final error in full, from which PostgreSQL takes a code and a position.
    failure: parking_lot::Mutex<Option<DataFusionError>>,
}

impl<H> Run<H> {
    async fn attempts(&self, mut attempt: Attempt) -> Result<(), QueryError> {
        let mut is_trial = self.gaps.is_some();
        loop {
            let (mut has_starved_join, mut hashed_rows_max) = (false, None);
            let (result, [has_wide_rows, has_starved_sort, is_out_of_memory]) =
                match (self.planner)(attempt.clone()).await {
                    Ok((plan, header)) => {
                        let budget = plan.budget.clone();
                        let result = Box::pin(self.deliver(plan, header, is_trial)).await;
                        let is_out_of_memory = result.as_ref().is_err_and(|e| budget.is_out_of_memory(e));
                        let facts =
                            [budget.has_wide_rows(), budget.has_starved_sort.load(Relaxed), is_out_of_memory];
                        has_starved_join = budget.has_starved_join.load(Relaxed);
                        hashed_rows_max = fewer_hashed_rows(budget.hashed_rows.load(Relaxed));
                        let memory = budget.memory.clone();
                        drop(budget);
                        if !self.has_sent.load(Relaxed) {
                            released(&memory).await;
                        }
                        (result, facts)
                    }
                    Err(error) => (Err(error), [false; 3]),
                };
            let has_sent = self.has_sent.load(Relaxed);
            let error = match result {
                Ok(()) if has_sent => return Ok(()),
                Ok(()) => {
                    is_trial = false;
                    continue;
                }
                Err(error) => error,
            };
            let is_of_sort =
                has_starved_sort && matches!(error.find_root(), DataFusionError::ResourcesExhausted(_));
            // A hash table may also have left too little for others, if smaller batches do not help those.
            let may_shrink =
                has_wide_rows && attempt.batch_rows > 1 || is_of_sort && attempt.batch_rows == BATCH_ROWS;
            let is_of_join =
                hashed_rows_max.is_some() && is_out_of_memory && (has_starved_join || !may_shrink);
            match QueryError::of_plan(&error) {
                QueryError::Worker(reason) if !has_sent && attempt.share == Share::WithOthers => {
                    self.engine.works_alone(&reason);
                    attempt.share = Share::Alone;
                }
                QueryError::Limit(_) if !has_sent && is_of_join => {
                    attempt = Attempt { hashed_rows_max, batch_rows: BATCH_ROWS, ..attempt };
                }
                QueryError::Limit(_) if !has_sent && has_wide_rows && attempt.batch_rows > 1 => {
                    attempt.batch_rows = attempt.batch_rows.div_ceil(BATCH_DIVISOR);
                }
                // A merge needs room for a batch from each of its inputs.
                QueryError::Limit(_) if !has_sent && is_of_sort && attempt.batch_rows == BATCH_ROWS => {
                    attempt.batch_rows /= BATCH_DIVISOR;
                }
                // Left to `Querier::repeated`, which may restart with newer manifests.
                ours @ (QueryError::Storage(_) | QueryError::Shard(_)) if !has_sent => return Err(ours),
                ours @ QueryError::Limit(_) if is_out_of_memory || SqlCause::within(&error).is_some() => {
                    *self.failure.lock() = Some(SqlCause::OutOfMemory.error(ours.clone()));
                    return Err(ours);
                }
                ours @ (QueryError::Limit(_) | QueryError::Cancelled) => return Err(ours),
                _ => {
                    *self.failure.lock() = Some(error);
                    return Err(QueryError::Cancelled);
                }
            }
        }
    }

    /// A trial sends nothing of a large result.
    async fn deliver(&self, plan: SqlPlan, header: H, is_trial: bool) -> Result<()> {
        let budget = plan.budget.clone();
        let memory = &budget.memory;
        let piece_bytes = PIECE_BYTES.min(memory.limit() / 256);
        // JSON repeats the column names in every row.
        let names: usize = plan.schema().fields().iter().map(|field| field.name().len()).sum();
        let mut batches = plan.execute().await?;
        let (mut header, mut held, mut held_bytes) = (Some(header), Vec::new(), 0);
        while let Some(batch) = batches.try_next().await? {
            let mut from = 0;
            while from < batch.num_rows() {
                let size = |rows| {
                    let columns = batch.columns().iter().map(|column| bytes(column, from..from + rows));
                    columns.sum::<usize>() + rows * (names + 1)
                };
                let (rows, size) = fitting((batch.num_rows() - from).min(BATCH_ROWS), piece_bytes, size);
                let charge =
                    memory.reserve(size.saturating_mul(ENCODING_FACTOR)).map_err(QueryError::from)?;
                held.push(Rows { batch: batch.slice(from, rows), charge });
                from += rows;
                // A few rows may keep the large buffers alive that they were filtered from.
                held_bytes +=
                    size.max(batch.get_array_memory_size() / ENCODING_FACTOR * rows / batch.num_rows());
                if held_bytes > PIECES_HELD * piece_bytes {
                    if is_trial {
                        held.clear();
                        while batches.try_next().await?.is_some() {}
                        return Ok(());
                    }
                    budget.forbid_restart();
                    if header.is_some() {
                        self.add_warnings(&budget);
                    }
                    self.release(header.take(), false, &mut held).await?;
                }
            }
        }
        if header.is_some() {
            self.add_warnings(&budget);
        }
        drop((batches, budget));
        self.release(header, true, &mut held).await
    }

    /// Scans may find a reason for a warning until the response begins.
    fn add_warnings(&self, budget: &Budget) {
        *self.warnings.lock() = budget.warnings.lock().iter().map(|&warning| warning.to_owned()).collect();
    }

    async fn release(&self, header: Option<H>, is_complete: bool, held: &mut Vec<Rows>) -> Result<()> {
        self.has_sent.store(true, Relaxed);
        self.gaps.iter().for_each(|gaps| gaps.seal());
        let start = header.map(|header| Event::Start { header, is_complete });
        for event in start.into_iter().chain(held.drain(..).map(Event::Rows)) {
            without_slot(self.sender.send(Ok(Some(event))), is_complete)
                .await?
                .map_err(|_| QueryError::Cancelled)?;
        }
        Ok(())
    }
}

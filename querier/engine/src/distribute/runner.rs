//! Runs the slices that this querier is given, on its query threads.

use std::sync::{Arc, Weak};

use arrow_array::RecordBatch;
use datafusion::{error::DataFusionError, prelude::SessionConfig};
use futures::{Stream, stream};
use sextant_promql_eval::CancelFlag;
use tokio::sync::mpsc;

use super::{Part, Task, report::row};
use crate::{
    engine::{AbortOnDrop, CancelOnDrop, Engine, Inner},
    error::QueryError,
};

/// Number of results buffered for the coordinator.
const RESULTS_AHEAD: usize = 2;

/// Runs tasks. It is in the session of every plan from another querier, and not in sessions that clients request.
#[derive(Clone)]
pub struct Runner(Weak<Inner>);

impl Runner {
    /// Creates a runner for this querier's own tasks.
    pub fn new(engine: &Engine) -> Self {
        Self(engine.downgrade())
    }

    pub fn engine(&self) -> Result<Engine, QueryError> {
        self.0.upgrade().map(Engine::of).ok_or(QueryError::Cancelled)
    }

    /// The querier that runs a session's tasks.
    pub(crate) fn engine_of(config: &SessionConfig) -> Result<Engine, QueryError> {
        let runner = config.get_extension::<Self>();
        runner.ok_or_else(|| QueryError::Internal("task executed outside a worker".to_owned()))?.engine()
    }

    /// Runs a slice and streams its response. Dropping the stream cancels the task.
    pub fn run(
        &self,
        task: Arc<dyn Task>,
        slice: usize,
    ) -> Result<impl Stream<Item = Result<RecordBatch, DataFusionError>> + Send + 'static, QueryError> {
        let engine = self.engine()?;
        let (results, waiting) = mpsc::channel(RESULTS_AHEAD);
        let cancel = CancelFlag::default();
        let guard = CancelOnDrop(cancel.clone());
        let work = {
            let engine = engine.clone();
            async move {
                let end = match task.run(&engine, slice, cancel, &results).await {
                    Ok(report) => Part::Report(report),
                    Err(e) => Part::Failure(e.into()),
                };
                // If this fails, the receiver is gone.
                let _ = results.send(end).await;
            }
        };
        let running = AbortOnDrop(engine.spawn(work));
        Ok(stream::unfold((waiting, guard, running), |(mut waiting, guard, running)| async move {
            let part = waiting.recv().await?;
            Some((row(part).map_err(Into::into), (waiting, guard, running)))
        }))
    }
}

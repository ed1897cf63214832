//! Collects a task's response on the coordinator.

use datafusion::{common::Result, execution::SendableRecordBatchStream};
use futures::TryStreamExt;
use sextant_promql_eval::MemoryCharge;

use super::{Part, Report, report::parts};
use crate::error::QueryError;

/// The results and the report of a finished task.
pub(crate) struct Done {
    pub results: Vec<Part>,
    pub report: Report,
}

pub(crate) async fn answer_of(stream: SendableRecordBatchStream) -> Result<Done, QueryError> {
    charged_answer_of(stream, &crate::memory::limited_to(0).charge()).await
}

pub(crate) async fn charged_answer_of(
    stream: SendableRecordBatchStream,
    received: &MemoryCharge,
) -> Result<Done, QueryError> {
    // Any error other than the task's own failure message means that the querier is unreachable or incompatible.
    let failed = |e: datafusion::error::DataFusionError| match QueryError::from(e) {
        QueryError::Cancelled => QueryError::Cancelled,
        other => QueryError::Worker(other.to_string()),
    };
    let mut results = Vec::new();
    let mut batches = stream.map_err(failed);
    while let Some(batch) = batches.try_next().await? {
        for part in parts(&batch)? {
            match part {
                Part::Report(report) => return Ok(Done { results, report }),
                Part::Failure(failure) => return Err(failure.into()),
                result => {
                    received.grow(result.encoded_len())?;
                    results.push(result);
                }
            }
        }
    }
    Err(QueryError::Worker("task response ended before its report".to_owned()))
}

pub(crate) fn unexpected() -> QueryError {
    QueryError::Worker("unexpected message type in task response".to_owned())
}

//! Why a question about lines has no answer.

use sextant_logql::ParseError;
use sextant_logql_eval::EvalError;
use sextant_logql_pipeline::PipelineError;
use sextant_proto::ShardError;
use sextant_storage::StorageError;

/// Errors of the engine.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LogError {
    /// The query's text is wrong.
    #[error("{0}")]
    Parse(#[from] ParseError),
    /// A stage is wrong, or lines had errors that the query does not filter.
    #[error("{0}")]
    Pipeline(#[from] PipelineError),
    /// Windows or series.
    #[error("{0}")]
    Eval(#[from] EvalError),
    /// A shard did not answer.
    #[error("reading recent lines: {0}")]
    Shard(#[from] ShardError),
    /// The object store or a block.
    #[error("reading blocks: {0}")]
    Storage(#[from] StorageError),
}

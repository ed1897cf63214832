//! Table functions that the querier role adds. Their rows are computed on the coordinator, as one batch.

use std::{collections::BTreeMap, fmt::Debug, sync::Arc};

use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use datafusion::common::Result;
use futures::future::BoxFuture;

use super::function::Arguments;
use crate::{error::QueryError, history::RequestReader};

/// The functions by name.
pub(crate) type TableFunctions = Arc<BTreeMap<&'static str, Arc<dyn TableFunction>>>;

/// A function that stands for a table.
pub trait TableFunction: Send + Sync {
    /// Plans a call with `count` arguments. They are `None` while one is NULL or an unbound parameter.
    fn call(&self, count: usize, arguments: Option<Arguments>) -> Result<Arc<dyn TableCall>>;
}

/// A call of a [`TableFunction`]. `EXPLAIN` shows its `Debug` output.
pub trait TableCall: Debug + Send + Sync {
    /// The schema of its rows.
    fn schema(&self) -> Result<SchemaRef>;

    /// Computes the rows. The reader belongs to the statement, which is admitted already.
    fn rows(&self, reader: RequestReader) -> BoxFuture<'_, Result<RecordBatch, QueryError>>;
}

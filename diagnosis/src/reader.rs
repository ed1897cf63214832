//! What a diagnosis needs from the query engine.

use std::sync::Arc;

use arrow_array::RecordBatch;
use async_trait::async_trait;
use futures::stream::BoxStream;
use sextant_changes::{HistoryReader, TimeRange};
use sextant_model::{Labels, ScopedTenant};

use crate::{LogPatterns, Result, Sources};

/// Creates the reader of one diagnosis.
pub type ReaderOf = Arc<dyn Fn(Vec<ScopedTenant>) -> Arc<dyn SignalReader> + Send + Sync>;

/// Values by time, oldest first.
pub type Points = Vec<(i64, f64)>;

/// Reads the signals of one request's tenants, within their query limits. Times are nanoseconds. Dropping a read cancels it.
#[async_trait]
pub trait SignalReader: HistoryReader {
    /// Runs a PromQL range query. The result stays charged to the reader.
    async fn series(&self, query: &str, range: TimeRange, step: i64) -> Result<Vec<(Labels, Points)>>;

    /// The same with another lookback delta, for series whose samples may be far apart.
    async fn series_looking_back(
        &self,
        query: &str,
        range: TimeRange,
        step: i64,
        _lookback: i64,
    ) -> Result<Vec<(Labels, Points)>> {
        self.series(query, range, step).await
    }

    /// The metrics that count requests.
    fn sources(&self) -> Sources {
        Sources::default()
    }

    /// Adds the lines of stream selectors to `patterns`, which the caller must charge afterwards.
    async fn lines(
        &self,
        selectors: &[String],
        range: TimeRange,
        patterns: LogPatterns,
    ) -> Result<LogPatterns>;

    /// The labels of the log streams that have a line in the range and match one of the selectors.
    async fn streams(&self, _selectors: &[String], _range: TimeRange) -> Result<Vec<Labels>> {
        Ok(Vec::new())
    }

    /// Runs a SQL statement. A batch is charged until the next one is read.
    fn rows(&self, statement: &str) -> BoxStream<'static, Result<RecordBatch>>;

    /// Its tenants with their scopes, and a source of readers for other scopes. `None` if it applies no scope.
    fn origin(&self) -> Option<(Vec<ScopedTenant>, ReaderOf)> {
        None
    }
}

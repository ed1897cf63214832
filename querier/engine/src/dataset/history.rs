//! Reads the history of Kubernetes objects within a query's memory.

use parking_lot::Mutex;
use sextant_history::{History, HistoryError};
use sextant_model::ScopedTenant;
use sextant_promql_eval::MemoryCharge;
use sextant_storage_table::TableSource;

use crate::error::QueryError;

/// Reads a tenant's history. What it returns is charged to `memory`.
pub(crate) async fn read_history<T>(
    source: &TableSource,
    tenant: &ScopedTenant,
    memory: &MemoryCharge,
    read: impl AsyncFnOnce(History<'_>) -> Result<T, HistoryError>,
) -> Result<T, QueryError> {
    let denied = Mutex::new(None);
    let reserve = |bytes| memory.grow(bytes).map_err(|error| *denied.lock() = Some(error)).is_ok();
    let read = read(History { source, tenant, reserve: &reserve });
    crate::memory::reads(memory.memory()).scope(read).await.map_err(|error| match error {
        HistoryError::Storage(error) => error.into(),
        HistoryError::Shard(error) => error.into(),
        HistoryError::Arrow(error) => error.into(),
        HistoryError::Memory => denied.lock().take().map_or(QueryError::Cancelled, Into::into),
    })
}

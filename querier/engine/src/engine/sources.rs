//! Opens lines and tables for a query.

use std::sync::Arc;

use sextant_logql_engine::{LogSource, LogView};
use sextant_model::ScopedTenant;
use sextant_storage_table::TableSource;

use super::Engine;
use crate::error::QueryError;

/// The time from which retention counts. A clock that may be ahead must hide no rows.
pub(crate) fn expiry_time_ns() -> i64 {
    sextant_model::clock::earliest_ms().saturating_mul(1_000_000)
}

impl Engine {
    pub(crate) fn log_source(&self) -> LogSource {
        let source = self.source();
        LogSource {
            store: source.store.clone(),
            manifests: source.manifests.logs().clone(),
            shards: source.shards.clone(),
            cache: source.cache.clone(),
            threads: self.config().threads,
        }
    }

    /// A view without the lines that have expired.
    pub(crate) fn unexpired(&self, view: LogView) -> LogView {
        view.with_retention(|tenant| self.limits(std::slice::from_ref(tenant)), expiry_time_ns())
    }

    /// One consistent view of the tenants' lines.
    pub(crate) async fn log_view(&self, tenants: &[ScopedTenant]) -> Result<Arc<LogView>, QueryError> {
        Ok(Arc::new(self.unexpired(LogView::open(&self.log_source(), tenants).await?)))
    }

    pub(crate) fn table_source(&self) -> TableSource {
        let own = self.source();
        TableSource { manifests: own.manifests.clone(), shards: own.shards.clone(), cache: own.cache.clone() }
    }
}

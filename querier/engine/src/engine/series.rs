//! Opens the metrics for a query, and reports what it reads.

use std::sync::Arc;

use sextant_compile_once::compile_once;
use sextant_model::{METRIC_NAME, ScopedTenant, TenantId};
use sextant_promql_eval::SelectorRange;

use super::{Engine, Nodes};
use crate::{
    dataset::{Dataset, ReadObserver, Selection, SilentTarget, note_read},
    error::QueryError,
    metrics::Language,
};

impl Engine {
    /// One consistent view of the tenants' data.
    pub async fn dataset(&self, tenants: &[ScopedTenant]) -> Result<Arc<Dataset>, QueryError> {
        let tenants = &self.readers(tenants, Nodes::With).await?;
        Ok(Arc::new(
            Dataset::open(&self.inner.source, tenants)
                .await?
                .limited(self.policy(), self.query_memory(tenants)),
        ))
    }

    /// Runs a read of metrics as an admitted query, and retries it if its view of the data is stale.
    pub async fn read_metrics<T: Send + 'static, F>(
        &self,
        tenants: &[ScopedTenant],
        read: impl FnOnce(Arc<Dataset>) -> F + Clone + Send + Sync + 'static,
    ) -> Result<T, QueryError>
    where
        F: Future<Output = Result<T, QueryError>> + Send,
    {
        let (this, owned) = (self.clone(), tenants.to_vec());
        let work = async move {
            this.repeated(&owned, || async { read.clone()(this.dataset(&owned).await?).await }).await
        };
        self.bounded(tenants, Language::PromQl, self.config().timeout, work).await
    }

    /// The sorted names of the selected metrics. This runs on the query threads, but takes no slot and counts as no query.
    #[compile_once]
    pub async fn metric_names(
        &self,
        tenant: &ScopedTenant,
        selection: Selection,
    ) -> Result<Vec<String>, QueryError> {
        let (this, tenants) = (self.clone(), [tenant.clone()]);
        let task = self.spawn(async move {
            let read =
                || async { this.dataset(&tenants).await?.label_values(&selection, Some(METRIC_NAME)).await };
            this.repeated(&tenants, read).await
        });
        task.await.map_err(|e| QueryError::Internal(e.to_string()))?
    }

    /// Only the first call has an effect.
    pub fn observe_reads(&self, observer: ReadObserver) {
        self.policy().observer.get_or_init(|| observer);
    }

    /// Reports what a protocol reads from a [`Dataset`]. PromQL and SQL report their own reads.
    pub fn note_reads<'a>(
        &self,
        tenants: &[ScopedTenant],
        selections: impl IntoIterator<Item = &'a Selection>,
    ) {
        for Selection { matchers, start, end, .. } in selections {
            note_read(self.policy().observer.get(), tenants, matchers, (*start, *end));
        }
    }

    pub(crate) fn note_selectors(&self, tenants: &[ScopedTenant], selectors: &[SelectorRange]) {
        for SelectorRange { matchers, start_ms, end_ms, .. } in selectors {
            note_read(self.policy().observer.get(), tenants, matchers, (*start_ms, *end_ms));
        }
    }

    /// Replaces the targets whose series are completed for a tenant.
    pub fn set_silent_targets(&self, tenant: &TenantId, targets: Vec<SilentTarget>) {
        self.policy().silent.replace(tenant, targets);
    }
}

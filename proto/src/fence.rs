//! Keeps what rulers and generators derive from a tenant's data from being stored after the tenant's deletion (ADR 24).
//!
//! A deletion removes the writer's source, and then ends each shard's epoch. A writer reads the epoch, then checks its source, and its
//! batch is valid only in that epoch. So the batch either precedes the deletion in the WAL, or is rejected.

use std::{collections::HashMap, pin::Pin, sync::Arc};

use async_trait::async_trait;
use sextant_model::{ErrorClass, ScopedTenant};
use tokio::sync::Mutex;

use crate::{WriteError, WriteRequest, WriteSink, WriteSummary};

type Check = Arc<dyn Fn() -> Pin<Box<dyn Future<Output = Result<(), String>> + Send>> + Send + Sync>;

/// The condition under which a writer may write to one tenant. It is checked once per epoch.
pub struct WriteFence {
    check: Check,
    checked: Mutex<HashMap<u32, u64>>,
}

impl WriteFence {
    /// `check` must fail if the writer's source was removed before the call.
    pub fn new<F>(check: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        Self { check: Arc::new(move || Box::pin(check())), checked: Mutex::default() }
    }

    /// The epoch in which `shard` may apply a batch. One check covers the current epochs of all the tenant's shards.
    pub async fn epoch(
        &self,
        shard: u32,
        tenant_shards: impl FnOnce() -> Vec<u32>,
        epoch_of: impl Fn(u32) -> u64,
    ) -> Result<u64, String> {
        let mut checked = self.checked.lock().await;
        let epoch = epoch_of(shard);
        if checked.get(&shard) != Some(&epoch) {
            let others = tenant_shards().into_iter().map(|other| (other, epoch_of(other)));
            let epochs: HashMap<_, _> = others.chain([(shard, epoch)]).collect();
            (self.check)().await?;
            *checked = epochs;
        }
        Ok(epoch)
    }

    /// Checks the condition now. This is all that a sink without shards, and so without epochs, can do.
    pub async fn check(&self) -> Result<(), WriteError> {
        (self.check)().await.map_err(|reason| WriteError::new(ErrorClass::Unavailable, reason))
    }

    /// A sink whose writes all pass this fence.
    pub fn around(self, sink: Arc<dyn WriteSink>) -> Arc<dyn WriteSink> {
        Arc::new(Fenced(sink, self))
    }
}

struct Fenced(Arc<dyn WriteSink>, WriteFence);

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl WriteSink for Fenced {
    async fn write(&self, tenant: &ScopedTenant, request: WriteRequest) -> Result<WriteSummary, WriteError> {
        self.0.write_fenced(tenant, request, &self.1).await
    }

    async fn write_fenced(
        &self,
        tenant: &ScopedTenant,
        request: WriteRequest,
        fence: &WriteFence,
    ) -> Result<WriteSummary, WriteError> {
        let checks = [fence.check.clone(), self.1.check.clone()];
        let both = WriteFence::new(move || {
            let [outer, inner] = checks.clone();
            async move {
                outer().await?;
                inner().await
            }
        });
        self.0.write_fenced(tenant, request, &both).await
    }
}

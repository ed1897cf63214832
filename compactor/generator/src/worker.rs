//! Does the tasks of other generators. It commits nothing, so a task may be lost, late or repeated.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use serde::Deserialize;
use sextant_compile_once::compile_once;
use sextant_model::TenantId;
use sextant_proto::WriteFence;
use sextant_storage_table::TableView;
use tokio::sync::{Mutex, Semaphore};

use crate::{
    checkpoint::{Checkpoint, FAMILIES},
    delta::Basis,
    error::Result,
    metrics::add,
    round::Context,
    samples::Writer,
    service::ROUNDS_MAX,
    task::{self, Kind, Set, Task, malformed},
};

/// As long as a version of a checkpoint lasts.
const CACHED_FOR: Duration = Duration::from_secs(600);

/// Saves requests to the bucket while a tenant's checkpoint keeps its version.
struct Cached {
    version: u64,
    since: Instant,
    fence: WriteFence,
    view: Mutex<Option<TableView>>,
}

/// The receiving end of [`Workers`](crate::Workers).
pub struct Worker {
    context: Context,
    tenants: Mutex<BTreeMap<TenantId, Arc<Cached>>>,
    /// A task takes as much memory as a round.
    running: Semaphore,
}

impl Worker {
    pub(crate) fn new(context: Context) -> Self {
        Self { context, tenants: Mutex::default(), running: Semaphore::new(ROUNDS_MAX) }
    }

    /// Does one task, and returns its response.
    #[compile_once]
    pub async fn serve(&self, request: Bytes) -> std::result::Result<Bytes, String> {
        let _running = self.running.acquire().await;
        let response = Box::pin(self.run(&request)).await.map_err(|error| error.to_string())?;
        add(&self.context.metrics.tasks, 1);
        Ok(response.into())
    }

    async fn run(&self, request: &[u8]) -> Result<Vec<u8>> {
        let (context, json) = (&self.context, task::decompress(request)?);
        let json = &mut serde_json::Deserializer::from_slice(&json);
        let Task { tenant, version, kind } = Task::deserialize(&mut *json).map_err(malformed)?;
        let tenant = &TenantId::new(&tenant).map_err(malformed)?.unrestricted();
        let cached = self.cached(tenant, version).await;
        match kind {
            Kind::Count { shards } => {
                let basis = Basis::deserialize(json).map_err(malformed)?;
                let mut view = cached.view.lock().await;
                task::encode(&basis.count(context, tenant, version, shards, &mut view).await)
            }
            Kind::Write { family, time_ms } => {
                FAMILIES.get(family).ok_or_else(|| malformed(format!("unknown family {family}")))?;
                let sets = Vec::<Set<'_>>::deserialize(json).map_err(malformed)?;
                let mut sets = Vec::from_iter(sets.into_iter().map(Set::into_totals));
                let writer = Writer { context, tenant, version, fence: &cached.fence, family, time_ms };
                writer.write_share(None, sets.iter_mut().collect()).await?;
                task::encode(&())
            }
        }
    }

    async fn cached(&self, tenant: &TenantId, version: u64) -> Arc<Cached> {
        let mut tenants = self.tenants.lock().await;
        tenants.retain(|id, cached| {
            cached.since.elapsed() < CACHED_FOR && (id != tenant || cached.version == version)
        });
        let new = || {
            let fence =
                Checkpoint { version, ..Checkpoint::default() }.fence(&self.context.source.manifests, tenant);
            Arc::new(Cached { version, since: Instant::now(), fence, view: Mutex::default() })
        };
        tenants.entry(tenant.clone()).or_insert_with(new).clone()
    }
}

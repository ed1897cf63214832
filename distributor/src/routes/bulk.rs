//! Keeps one team's large writes off the threads that serve all requests.

use std::sync::LazyLock;

use axum::{body::HttpBody, extract::Request, response::Response};
use sextant_model::TenantId;
use sextant_security::audit;
use sextant_server::threads;
use tokio::{
    runtime::{Builder, Runtime},
    task::JoinSet,
};

use crate::Distributor;

/// A smaller body takes about as long to decode as to hand over.
const BULK_BYTES_MIN: u64 = 4 << 10;
/// As on the main runtime. Nested values are decoded recursively.
const STACK_BYTES: usize = 8 << 20;

static THREADS: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    let mut builder = Builder::new_multi_thread();
    builder
        .thread_name("write-heavy")
        .thread_stack_size(STACK_BYTES)
        .on_thread_start(threads::lower_priority);
    let started = threads::may_add().then(|| builder.enable_all().build())?;
    started.inspect_err(|error| tracing::warn!(%error, "large writes run on the main threads")).ok()
});

/// Calls the handler of a write. In a tenant with teams, a large one runs on threads of a lower priority.
pub(super) async fn serve<E: Send + 'static, F>(
    distributor: &Distributor,
    tenant: &TenantId,
    request: Request,
    handler: impl FnOnce(Request) -> F,
) -> Result<Response, E>
where
    F: Future<Output = Result<Response, E>> + Send + 'static,
{
    let is_large = request.body().size_hint().exact().is_none_or(|bytes| bytes >= BULK_BYTES_MIN);
    let work = handler(request);
    if is_large
        && !distributor.teams(tenant).is_empty()
        && let Some(runtime) = &*THREADS
    {
        // The set aborts the task if the client goes away, and passes on its panic.
        let mut task = JoinSet::new();
        task.spawn_on(audit::carry(work), runtime.handle());
        task.join_all().await.swap_remove(0)
    } else {
        work.await
    }
}

//! Mounts the receivers on the process's listeners.

mod bulk;
mod cloud;
mod kubernetes;
mod logs;
mod otlp;
mod profiles;
mod syslog;
mod traces;

use std::sync::Arc;

use anyhow::Result;
use axum::{
    Extension, Router,
    body::{Body, Bytes, HttpBody as _},
    extract::{DefaultBodyLimit, Request, State},
    http::{HeaderMap, Uri},
    middleware::{Next, from_fn_with_state},
    response::Response,
};
use futures::FutureExt as _;
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_process::Process;
use sextant_proto::WriteError;
use sextant_security::{
    audit,
    routes::{self, Mount},
};
use sextant_server::{
    Tenants,
    body::{self, BodyKind},
    error, from_parts, one_tenant, plain_error, tenants,
};
use sextant_storage_table::TableSource;

use self::otlp::Otlp;
pub use self::{
    cloud::{adapt_cloud_requests, is_cloud_request},
    logs::with_probes,
    otlp::{is_otlp_request, status_errors},
};
use crate::{
    Caller, Distributor, RemoteWriteHeaders, coalesce::SenderId, otlp::OtlpOptions, rate::QueueId,
    reject_options,
};

/// Adds the routes of all write protocols, and with `listens` their listeners.
pub async fn mount(
    process: &mut Process,
    distributor: &Arc<Distributor>,
    options: OtlpOptions,
    history: TableSource,
    listens: bool,
) -> Result<()> {
    let otlp = Otlp { distributor: distributor.clone(), options: Arc::new(options) };
    if listens {
        listen(process, &otlp).await?;
    }

    let bounded = from_fn_with_state((distributor.clone(), Start::Coalesced), bounded);
    let write = Router::new().mount(routes::REMOTE_WRITE, remote_write);
    let write = write.route_layer((DefaultBodyLimit::disable(), bounded.clone()));
    process.routes.prometheus.push(write.with_state(distributor.clone()));

    let tenants = from_fn_with_state(process.tenancy(), tenants::identify);
    let at_root =
        |routes: Router| routes.layer((tenants.clone(), DefaultBodyLimit::disable(), bounded.clone()));
    process.routes.root.push(at_root(otlp::routes(otlp)));
    process.routes.root.push(at_root(logs::routes(distributor.clone())));
    process.routes.root.push(at_root(cloud::routes(distributor.clone(), &process.config)?));
    process.routes.root.push(at_root(traces::routes(distributor.clone())));
    process.routes.root.push(at_root(profiles::ingest_routes(distributor.clone())));
    let profile_rpcs = profiles::rpc_routes(distributor, process.tenant_resolver());
    process.routes.root.push(profile_rpcs);
    process.routes.root.push(at_root(kubernetes::routes(distributor.clone(), history)));
    Ok(())
}

async fn listen(process: &mut Process, otlp: &Otlp) -> Result<()> {
    for (key, name) in [("otlp.grpc.listen", "OTLP over gRPC"), ("jaeger.grpc.listen", "Jaeger over gRPC")] {
        if let Some(bound) = process.bind(key, name)? {
            process.serve_grpc(bound, otlp::grpc_services(otlp, process.tenant_resolver()));
        }
    }
    for (key, name) in [
        ("otlp.http.listen", "OTLP over HTTP"),
        ("jaeger.http.listen", "Jaeger over HTTP"),
        ("zipkin.listen", "Zipkin"),
    ] {
        let bound = process.bind(key, name)?;
        process.http_listeners.extend(bound);
    }
    syslog::start(process, otlp.distributor.clone()).await
}

/// Whether a route's small requests may wait for others.
#[derive(Clone, Copy)]
pub(crate) enum Start {
    Coalesced,
    AtOnce,
}

/// Reads a write's body, up to its tenant's limit.
pub(crate) async fn bounded(
    State((distributor, start)): State<(Arc<Distributor>, Start)>,
    Extension(tenants): Extension<Tenants>,
    request: Request,
    next: Next,
) -> Response {
    let tenant = match one_tenant(&tenants) {
        Ok(tenant) => tenant,
        Err(reason) => return error(ErrorClass::BadRequest, &reason),
    };
    let served = serve_write(&distributor, &tenant, start, request, next).await;
    served.unwrap_or_else(|e| plain_error(e.class, &e.reason))
}

/// Buffers the body and calls the handler. Counts the request as rejected if its body is not accepted.
async fn serve_write(
    distributor: &Distributor,
    tenant: &ScopedTenant,
    start: Start,
    request: Request,
    next: Next,
) -> Result<Response, WriteError> {
    let (coalescer, own_tenant) = (distributor.coalescer.clone(), tenant.clone());
    let handle = move |request: Request| async move {
        let body_bytes = request.body().size_hint().lower();
        let sender = SenderId::of(&request);
        let handler = next.run(request);
        match start {
            Start::Coalesced => coalescer.run(&own_tenant, sender, body_bytes, audit::carry(handler)).await,
            Start::AtOnce => Ok(handler.await),
        }
    };
    let limit = distributor.max_request_bytes(tenant);
    let buffer =
        move |request| body::serve_with(BodyKind::Write, limit, request, handle).map(Result::flatten);
    let served = bulk::serve(distributor, tenant, request, buffer).await;
    served.inspect_err(|e| distributor.usage().failed(tenant, e))
}

/// The message of an error response, in plain text or in the format of the Prometheus API.
async fn error_text(body: Body) -> String {
    const ERROR_BYTES_MAX: usize = 64 << 10;
    let body = axum::body::to_bytes(body, ERROR_BYTES_MAX).await.unwrap_or_default();
    let text = String::from_utf8_lossy(&body);
    let json: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
    json["error"].as_str().unwrap_or(text.trim()).to_owned()
}

async fn remote_write(
    State(distributor): State<Arc<Distributor>>,
    Extension(tenants): Extension<Tenants>,
    queue: Option<QueueId>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if let Err(e) = reject_options(uri.query().unwrap_or(""), &headers) {
        tenants.0.iter().for_each(|tenant| distributor.usage().failed(tenant, &e));
        return plain_error(e.class, &e.reason);
    }
    let tenant = match one_tenant(&tenants) {
        Ok(t) => t,
        Err(reason) => return error(ErrorClass::BadRequest, &reason),
    };
    let text = |name: &str| headers.get(name).and_then(|v| v.to_str().ok()).map(str::to_owned);
    let request = RemoteWriteHeaders {
        content_type: text("content-type"),
        content_encoding: text("content-encoding"),
        version: text("x-prometheus-remote-write-version"),
    };
    // The agent within this process uses no connection, and so names no host.
    let has_own_clock = headers.contains_key("host") || uri.authority().is_some();
    let caller = Caller { tenant: &tenant, queue };
    let answer = Box::pin(distributor.remote_write_from(has_own_clock, caller, &request, body)).await;
    from_parts(answer.status, answer.headers, answer.body)
}

//! Routes of the Zipkin and Jaeger receivers.

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::Bytes,
    extract::State,
    http::{HeaderMap, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_proto::WriteError;
use sextant_security::routes::{self, Mount};
use sextant_server::{Tenants, one_tenant, plain_error};

use crate::{Caller, Distributor, rate::QueueId, reject_options};

/// The write routes, at the paths that each protocol's clients expect.
pub fn routes(distributor: Arc<Distributor>) -> Router {
    Router::new()
        .mount(routes::ZIPKIN_PUSH, zipkin)
        .mount(routes::JAEGER_PUSH, jaeger)
        .with_state(distributor)
}

async fn zipkin(
    State(distributor): State<Arc<Distributor>>,
    Extension(tenants): Extension<Tenants>,
    queue: Option<QueueId>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let tenant = tenant(&distributor, &tenants, uri.query().unwrap_or(""), &headers);
    response(
        async { distributor.zipkin_spans(Caller { tenant: &tenant?, queue }, &headers, body).await }.await,
    )
}

async fn jaeger(
    State(distributor): State<Arc<Distributor>>,
    Extension(tenants): Extension<Tenants>,
    queue: Option<QueueId>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let mut parameters = uri.query().unwrap_or("").split('&');
    let unknown = parameters.find(|parameter| *parameter != "format=jaeger.thrift");
    let tenant = tenant(&distributor, &tenants, unknown.unwrap_or(""), &headers);
    response(
        async { distributor.jaeger_thrift(Caller { tenant: &tenant?, queue }, &headers, body).await }.await,
    )
}

/// The tenant of a request without unsupported options.
pub(super) fn tenant(
    distributor: &Distributor,
    tenants: &Tenants,
    query: &str,
    headers: &HeaderMap,
) -> Result<ScopedTenant, WriteError> {
    let tenant = one_tenant(tenants).map_err(|reason| WriteError::new(ErrorClass::BadRequest, reason))?;
    reject_options(query, headers).inspect_err(|e| distributor.usage().failed(&tenant, e))?;
    Ok(tenant)
}

fn response(result: Result<(), WriteError>) -> Response {
    result.map_or_else(|e| failure(&e), |()| StatusCode::ACCEPTED.into_response())
}

pub(super) fn failure(e: &WriteError) -> Response {
    let mut response = plain_error(e.class, &e.reason);
    response.headers_mut().extend(e.retry_after_s.map(|seconds| (header::RETRY_AFTER, seconds.into())));
    response
}

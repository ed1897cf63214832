//! Mounts OTLP on the listeners: the HTTP routes and the gRPC services, backed by the distributor.

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::{Body, Bytes},
    extract::{Request, State},
    http::{HeaderMap, HeaderValue, StatusCode, Uri, header},
    middleware::{Next, from_fn},
    response::{IntoResponse, Response},
    routing::{MethodRouter, any},
};
use sextant_model::ErrorClass;
use sextant_proto::WriteError;
use sextant_security::routes::{self, Mount};
use sextant_server::{TenantResolver, Tenants, error, one_tenant, tenants::TENANT_HEADER};
use tonic::codegen::Service;

use super::{Start, serve_write};
use crate::{
    Caller, Distributor,
    otlp::{
        OtlpAnswer, OtlpHeaders, OtlpOptions, error_answer, export_logs, export_metrics, export_profiles,
        export_traces, jaeger_service, logs_service, metrics_service, profiles_service, traces_service,
    },
    rate::QueueId,
};

/// The state shared by the routes.
#[derive(Clone)]
pub struct Otlp {
    /// Accepts writes.
    pub distributor: Arc<Distributor>,
    /// How names are translated.
    pub options: Arc<OtlpOptions>,
}

/// The routes of OTLP over HTTP.
pub fn routes(otlp: Otlp) -> Router {
    let of = |signal| any(export).with_state((otlp.clone(), signal));
    Router::new()
        .mount(routes::OTLP_METRICS, of(Signal::Metrics))
        .mount(routes::OTLP_LOGS, of(Signal::Logs))
        .mount(routes::OTLP_TRACES, of(Signal::Traces))
        .mount(routes::OTLP_PROFILES, of(Signal::Profiles))
}

#[derive(Clone, Copy)]
enum Signal {
    Metrics,
    Logs,
    Traces,
    Profiles,
}

async fn export(
    State((otlp, signal)): State<(Otlp, Signal)>,
    Extension(tenants): Extension<Tenants>,
    queue: Option<QueueId>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let Otlp { distributor, options } = otlp;
    if let Err(e) = crate::reject_options(uri.query().unwrap_or(""), &headers) {
        tenants.0.iter().for_each(|tenant| distributor.usage().failed(tenant, &e));
        return response(error_answer(&otlp_headers(&headers), &e));
    }
    let (tenant, headers) = match one_tenant(&tenants) {
        Ok(tenant) => (tenant, otlp_headers(&headers)),
        Err(reason) => return error(ErrorClass::BadRequest, &reason),
    };
    let caller = Caller { tenant: &tenant, queue };
    response(match signal {
        Signal::Metrics => export_metrics(&distributor, caller, &headers, body, &options).await,
        Signal::Logs => export_logs(&distributor, caller, &headers, body).await,
        Signal::Traces => export_traces(&distributor, caller, &headers, body).await,
        Signal::Profiles => export_profiles(&distributor, caller, &headers, body).await,
    })
}

fn otlp_headers(headers: &HeaderMap) -> OtlpHeaders {
    let text = |name: header::HeaderName| headers.get(name).and_then(|v| v.to_str().ok()).map(str::to_owned);
    OtlpHeaders { content_type: text(header::CONTENT_TYPE), content_encoding: text(header::CONTENT_ENCODING) }
}

/// SDKs use `Retry-After` instead of their backoff, and drop the data after six attempts or, by default, ten seconds.
const RETRY_AFTER_SECONDS: u32 = 4;

/// Marks a response that is already in OTLP's format.
#[derive(Clone)]
struct Encoded;

/// Whether [`status_errors`] applies.
pub fn is_otlp_request(request: &Request) -> bool {
    let path = request.uri().path();
    let path = ["/otlp", "/api/v1/otlp"].iter().find_map(|mount| path.strip_prefix(mount)).unwrap_or(path);
    path.starts_with("/v1/") || path.starts_with("/v1development/")
}

/// Turns errors from authentication, routing and body limits into the `Status` message that OTLP requires.
pub async fn status_errors(mut request: Request, next: Next) -> Response {
    use ErrorClass::{BadRequest, Forbidden, NotFound, TooLarge, Unauthenticated, Unavailable};

    if !is_otlp_request(&request) {
        return next.run(request).await;
    }
    // Disable compression: responses are tiny, and the code below has to read error bodies.
    request.headers_mut().remove(header::ACCEPT_ENCODING);
    let headers = otlp_headers(request.headers());
    let mut response = next.run(request).await;
    if response.status() == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(header::RETRY_AFTER, RETRY_AFTER_SECONDS.into());
    }
    if response.status().is_success() || response.extensions().get::<Encoded>().is_some() {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let class = [Unauthenticated, Forbidden, NotFound, TooLarge, Unavailable]
        .into_iter()
        .find(|c| parts.status == c.http());
    let error = WriteError::new(class.unwrap_or(BadRequest), super::error_text(body).await);
    let status = error_answer(&headers, &error);
    parts.headers.remove(header::CONTENT_LENGTH);
    parts.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(status.content_type));
    Response::from_parts(parts, status.body.into())
}

fn response(answer: OtlpAnswer) -> Response {
    let mut response = Response::new(Body::from(answer.body));
    *response.status_mut() = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(answer.content_type));
    response.extensions_mut().insert(Encoded);
    if let Some(seconds) = answer.retry_after_s {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    }
    response
}

/// The gRPC services of OTLP, Jaeger, Pyroscope and Parca, within the memory budget.
pub fn grpc_services(otlp: &Otlp, resolver: TenantResolver) -> tonic::service::Routes {
    let profiles = super::profiles::rpc_routes(&otlp.distributor, resolver.clone());
    let tenant = Arc::new(move |header: Option<&str>| one_tenant(&Tenants(resolver(header)?)));
    let distributor = otlp.distributor.clone();
    let metrics = metrics_service(distributor.clone(), (*otlp.options).clone(), tenant.clone());
    let routes = tonic::service::Routes::default()
        .into_axum_router()
        .mount(routes::EXPORT_METRICS, rpc(metrics))
        .mount(routes::EXPORT_LOGS, rpc(logs_service(distributor.clone(), tenant.clone())))
        .mount(routes::EXPORT_TRACES, rpc(traces_service(distributor.clone(), tenant.clone())))
        .mount(routes::EXPORT_PROFILES, rpc(profiles_service(distributor.clone(), tenant.clone())))
        .mount(routes::JAEGER_POST_SPANS, rpc(jaeger_service(distributor.clone(), tenant.clone())));
    let bounded = move |request: Request, next: Next| {
        let header = request.headers().get(TENANT_HEADER).and_then(|value| value.to_str().ok());
        let (tenant, distributor) = (tenant(header), distributor.clone());
        async move {
            let served = match tenant {
                Ok(tenant) => serve_write(&distributor, &tenant, Start::Coalesced, request, next).await,
                Err(reason) => Err(WriteError::new(ErrorClass::Unauthenticated, reason)),
            };
            served.unwrap_or_else(|e| tonic::Status::new(e.class.grpc().into(), e.reason).into_http())
        }
    };
    routes.layer(from_fn(bounded)).merge(profiles).into()
}

/// Adapts a receiver, which is always ready, to axum's request body.
fn rpc<S>(mut receiver: S) -> MethodRouter
where
    S: Service<Request<tonic::body::Body>, Response: IntoResponse, Error: IntoResponse, Future: Send>,
    S: Clone + Send + Sync + 'static,
{
    any(move |request: Request| receiver.call(request.map(tonic::body::Body::new)))
}

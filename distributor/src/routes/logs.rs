//! Routes of the log receivers: Loki push, the Elasticsearch bulk API and JSON lines.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension, Router,
    body::{Body, Bytes},
    extract::{Request, State},
    http::{HeaderMap, Method, StatusCode, Uri, header},
    middleware::{self, Next},
    response::Response,
};
use sextant_model::{ErrorClass, TenantId};
use sextant_security::routes::{self, Mount};
use sextant_server::{Tenants, error, from_parts, not_found, one_tenant, plain};

use crate::{Caller, Distributor, LogAnswer, rate::QueueId, reject_options};

/// Mount points of the Elasticsearch API, in addition to the root.
const ELASTICSEARCH: [&str; 2] = ["/insert/elasticsearch", "/elasticsearch"];

/// First and second path segments of other APIs. At the root, `/{index}/{type}` would store a request to them as a document.
const OTHER_APIS: &[&str] =
    &["-", "api", "gelf", "insert", "loki", "opentelemetry", "otlp", "prometheus", "pyroscope", "select"];
const OTHER_OPERATIONS: &[&str] = &[
    "api",
    "bulk",
    "collector",
    "flush",
    "ingest",
    "jsonline",
    "metrics",
    "profiles",
    "push",
    "query",
    "query_range",
    "reload",
    "search",
    "shutdown",
    "traces",
    "write",
];

/// The write routes, at the paths that each protocol's clients expect.
pub fn routes(distributor: Arc<Distributor>) -> Router {
    Router::new()
        .mount(routes::LOKI_PUSH, loki_push)
        .mount(routes::JSON_LINES, jsonline)
        .mount(routes::ELASTICSEARCH, elasticsearch)
        .mount(routes::ELASTICSEARCH_CALLS, elasticsearch)
        .mount(routes::ELASTICSEARCH_SETUP, elasticsearch)
        .mount(routes::ELASTICSEARCH_DOCUMENTS, elasticsearch)
        .mount(routes::ELASTICSEARCH_INDEX, index)
        .with_state(distributor)
}

/// Handles short paths at the root, which could also belong to other APIs. Clients use them to check for or create an
/// index, and rsyslog, outside bulk mode, to write a document with a mapping type.
async fn index(
    state: State<Arc<Distributor>>,
    tenants: Extension<Tenants>,
    queue: Option<QueueId>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let is_kind = uri.path().matches('/').count() > 1 && !uri.path().contains("/_");
    let methods = if is_kind { [Method::POST, Method::PUT] } else { [Method::HEAD, Method::PUT] };
    if !methods.contains(&method) || is_other_api(uri.path()) {
        return not_found().await;
    }
    elasticsearch(state, tenants, queue, method, uri, headers, body).await
}

fn is_other_api(path: &str) -> bool {
    let mut segments = path.split('/').skip(1);
    let (first, second) = (segments.next().unwrap_or(""), segments.next().unwrap_or(""));
    let is_version = |segment: &str| matches!(segment.as_bytes(), [b'v' | b'V', b'0'..=b'9', ..]);
    // Index names are in lower case, unlike gRPC services.
    let is_service = first.contains('.') && second.starts_with(|c: char| c.is_ascii_uppercase());
    OTHER_APIS.contains(&first)
        || OTHER_OPERATIONS.contains(&second)
        || is_version(first)
        || is_version(second)
        || is_service
}

/// The path below a mount point of the Elasticsearch API, if it is below one.
fn below_mount(path: &str) -> Option<&str> {
    ELASTICSEARCH
        .iter()
        .filter_map(|mount| path.strip_prefix(mount))
        .find(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Whether a write has the headers of rsyslog's `omelasticsearch`, which sends no user agent.
fn is_from_rsyslog(request: &Request) -> bool {
    let (path, headers) = (request.uri().path(), request.headers());
    request.method() == Method::POST
        && headers.get(header::CONTENT_TYPE).is_some_and(|v| v == "application/json; charset=utf-8")
        && headers.get(header::ACCEPT).is_some_and(|v| v == "*/*")
        && !headers.contains_key(header::USER_AGENT)
        && (path.contains("/_") || below_mount(path).is_some() || !is_other_api(path))
}

/// Aborts the connection if a response is retryable. rsyslog 8.2302 drops its messages on any HTTP error, and retries
/// only if the connection fails. It retries immediately, hence the delay.
fn break_off_if_retryable(response: Response) -> Response {
    if !response.status().is_server_error() && response.status() != StatusCode::TOO_MANY_REQUESTS {
        return response;
    }
    let broken = futures::stream::once(async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        Err::<Bytes, _>(std::io::Error::from(std::io::ErrorKind::ConnectionAborted))
    });
    response.map(|_| Body::from_stream(broken))
}

/// Middleware for Elasticsearch clients. At the root they get Elasticsearch's version response, while browsers get the
/// overview page.
async fn probed(
    State(distributor): State<Option<Arc<Distributor>>>,
    request: Request,
    next: Next,
) -> Response {
    let is_probe = request.uri().path() == "/" && is_sender(request.headers());
    match distributor.filter(|_| is_probe) {
        Some(distributor) => {
            let (method, headers) = (request.method().clone(), request.headers().clone());
            let tenant = TenantId::anonymous().unrestricted();
            let probe = distributor.elasticsearch((&tenant).into(), &method, "/", "", &headers, Bytes::new());
            response(probe.await)
        }
        None if is_from_rsyslog(&request) => break_off_if_retryable(next.run(request).await),
        None => next.run(request).await,
    }
}

/// Whether a request for the root comes from a log shipper. Shippers send a JSON `Accept`, a JSON `Content-Type`, or no
/// `Accept` at all.
fn is_sender(headers: &HeaderMap) -> bool {
    let header = |name| headers.get(name).and_then(|v| v.to_str().ok()).unwrap_or("");
    let (accept, content) = (header(header::ACCEPT), header(header::CONTENT_TYPE));
    !accept.contains("html") && (accept.is_empty() || accept.contains("json") || content.contains("json"))
}

/// [`probed`] as a layer.
pub fn with_probes(router: Router, distributor: Option<Arc<Distributor>>) -> Router {
    router.layer(middleware::from_fn_with_state(distributor, probed))
}

fn response(answer: LogAnswer) -> Response {
    from_parts(answer.status, answer.headers, answer.body)
}

async fn loki_push(
    State(distributor): State<Arc<Distributor>>,
    Extension(tenants): Extension<Tenants>,
    queue: Option<QueueId>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    // Cortex receives samples at the path at which Loki first received lines.
    if uri.path() == "/api/prom/push" && headers.contains_key("x-prometheus-remote-write-version") {
        return super::remote_write(State(distributor), Extension(tenants), queue, uri, headers, body).await;
    }
    if let Err(e) = reject_options(uri.query().unwrap_or(""), &headers) {
        tenants.0.iter().for_each(|tenant| distributor.usage().failed(tenant, &e));
        return plain(StatusCode::BAD_REQUEST, &e.reason);
    }
    match one_tenant(&tenants) {
        Ok(tenant) => {
            response(distributor.loki_push(Caller { tenant: &tenant, queue }, &headers, body).await)
        }
        Err(reason) => error(ErrorClass::BadRequest, &reason),
    }
}

async fn jsonline(
    State(distributor): State<Arc<Distributor>>,
    Extension(tenants): Extension<Tenants>,
    queue: Option<QueueId>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    match one_tenant(&tenants) {
        Ok(tenant) => response(
            distributor
                .jsonline(Caller { tenant: &tenant, queue }, uri.query().unwrap_or(""), &headers, body)
                .await,
        ),
        Err(reason) => error(ErrorClass::BadRequest, &reason),
    }
}

async fn elasticsearch(
    State(distributor): State<Arc<Distributor>>,
    Extension(tenants): Extension<Tenants>,
    queue: Option<QueueId>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let tenant = match one_tenant(&tenants) {
        Ok(tenant) => tenant,
        Err(reason) => return error(ErrorClass::BadRequest, &reason),
    };
    let path = below_mount(uri.path()).unwrap_or(uri.path());
    let query = uri.query().unwrap_or("");
    response(
        distributor
            .elasticsearch(Caller { tenant: &tenant, queue }, &method, path, query, &headers, body)
            .await,
    )
}

//! The cross-origin policy (`http.cors_origin`).

use axum::{
    extract::{Request, State},
    http::{Method, Uri, header},
    middleware::Next,
    response::Response,
};
use sextant_proto::ErrorClass;
use sextant_security::{Access, Right, access};
use sextant_server::{CorsOrigin, error, full_path, methods};

/// What Prometheus serves below `/api/v1/`. Other routes there show other data, such as the contents of ConfigMaps.
const METRIC_ROUTES: [&str; 17] = [
    "alertmanagers",
    "alerts",
    "cardinality",
    "features",
    "format_query",
    "label",
    "labels",
    "metadata",
    "notifications",
    "parse_query",
    "query",
    "query_exemplars",
    "query_range",
    "read",
    "rules",
    "series",
    "status",
];

/// The origins that may query metrics, and those that may use all other routes.
#[derive(Clone)]
pub struct Origins {
    metrics: CorsOrigin,
    other: CorsOrigin,
    /// The host and port of `ruler.external_url`.
    external: Option<String>,
    /// The value of `http.admin_api`.
    admin_api: bool,
}

impl Origins {
    /// Parses the value of `http.cors_origin`.
    pub fn new(setting: &str, external_url: Option<&Uri>, admin_api: bool) -> Result<Self, String> {
        let external = external_url.and_then(Uri::authority).map(ToString::to_string);
        if setting == "metrics-only" {
            return Ok(Self {
                metrics: CorsOrigin::new(".*")?,
                other: CorsOrigin::default(),
                external,
                admin_api,
            });
        }
        let all = CorsOrigin::new(setting)?;
        Ok(Self { metrics: all.clone(), other: all, external, admin_api })
    }

    /// The origins that may read the response to a request.
    pub(super) fn allowed(&self, request: &Request) -> CorsOrigin {
        let path = full_path(request);
        let route = path.strip_prefix("/prometheus").unwrap_or(path).strip_prefix("/api/v1/");
        let is_metrics = route
            .and_then(|route| route.split('/').next())
            .is_some_and(|first| METRIC_ROUTES.contains(&first))
            && access(&Method::GET, path) == Access::Tenants(Right::Read);
        if is_metrics { self.metrics.clone() } else { self.other.clone() }
    }

    /// True unless the request is known to change nothing, so a new route is protected by default.
    fn changes_state(&self, request: &Request) -> bool {
        let (method, path) = (request.method(), full_path(request));
        let reads = |method| access(method, path) == Access::Tenants(Right::Read);
        // These two keep their own errors.
        let is_wrong_method = access(method, path) == Access::Denied && reads(&Method::GET);
        let is_disabled = !self.admin_api && path.starts_with("/api/v1/admin/tsdb/");
        !(method.is_safe() || reads(method) || is_wrong_method || is_disabled)
    }

    /// Whether a browser sent the request for a page that is neither ours nor allowed.
    fn is_foreign(&self, request: &Request) -> bool {
        let text = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
        let origin = request.headers().get(header::ORIGIN);
        if origin.is_some_and(|origin| self.other.matches(origin)) {
            return false;
        }
        if let Some(site) = text("sec-fetch-site") {
            return !matches!(site, "same-origin" | "none");
        }
        // Browsers send that header only over HTTPS and to localhost. A page of another origin cannot set
        // `X-Forwarded-Host`, so it comes from a proxy.
        let authority = request.uri().authority().map(|authority| authority.as_str());
        let own = [text("host"), text("x-forwarded-host"), authority, self.external.as_deref()];
        let is_own = |host: &str| own.iter().flatten().any(|own| own.eq_ignore_ascii_case(host));
        origin.is_some()
            && !text("origin").and_then(|o| o.split_once("://")).is_some_and(|(_, host)| is_own(host))
    }
}

/// Adds CORS headers to trace and profile queries, and answers their preflights.
pub async fn share_traces(State(origins): State<Origins>, request: Request, next: Next) -> Response {
    let path = full_path(&request);
    let is_query = [Method::GET, Method::OPTIONS].contains(request.method())
        && ["/tempo/", "/jaeger/", "/zipkin/", "/pyroscope/"].iter().any(|prefix| path.starts_with(prefix))
        && access(&Method::GET, path) == Access::Tenants(Right::Read);
    if is_query { methods(origins.other, request, next).await } else { next.run(request).await }
}

/// Rejects what browsers send regardless of CORS headers: WebSockets, and forms and scripts that change state (CSRF).
pub async fn reject_foreign(State(origins): State<Origins>, request: Request, next: Next) -> Response {
    let is_socket = request.headers().contains_key(header::SEC_WEBSOCKET_VERSION);
    if origins.is_foreign(&request) && (is_socket || origins.changes_state(&request)) {
        return error(ErrorClass::Forbidden, "this origin is not allowed; add it to http.cors_origin");
    }
    next.run(request).await
}

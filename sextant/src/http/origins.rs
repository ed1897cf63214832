//! The cross-origin policy (`http.cors_origin`).

use axum::{
    extract::{Request, State},
    http::{Method, header},
    middleware::Next,
    response::Response,
};
use sextant_proto::ErrorClass;
use sextant_security::{Access, Right, access};
use sextant_server::{CorsOrigin, error, full_path, methods};

/// The origins that may query metrics, and those that may use all other routes.
#[derive(Clone)]
pub struct Origins {
    metrics: CorsOrigin,
    other: CorsOrigin,
}

impl Origins {
    /// Parses the value of `http.cors_origin`.
    pub fn new(setting: &str) -> Result<Self, String> {
        if setting == "metrics-only" {
            return Ok(Self { metrics: CorsOrigin::new(".*")?, other: CorsOrigin::default() });
        }
        let all = CorsOrigin::new(setting)?;
        Ok(Self { metrics: all.clone(), other: all })
    }

    /// The origins that may read the response to a request.
    pub(super) fn allowed(&self, request: &Request) -> CorsOrigin {
        let path = full_path(request);
        let route = path.strip_prefix("/prometheus").unwrap_or(path).strip_prefix("/api/v1/");
        let is_metrics = route.is_some_and(|route| !matches!(route, "sql" | "explain"))
            && access(&Method::GET, path) == Access::Tenants(Right::Read);
        if is_metrics { self.metrics.clone() } else { self.other.clone() }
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

/// Rejects what browsers allow regardless of CORS headers: WebSockets, and forms posted to admin routes and to the Alertmanager.
pub async fn reject_foreign(State(origins): State<Origins>, request: Request, next: Next) -> Response {
    let is_allowed = request.headers().get(header::ORIGIN).is_none_or(|origin| origins.other.matches(origin));
    if !is_allowed && bypasses_cors(&request) {
        return error(ErrorClass::Forbidden, "this origin is not allowed; add it to http.cors_origin");
    }
    next.run(request).await
}

fn bypasses_cors(request: &Request) -> bool {
    let text = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
    if request.headers().contains_key(header::SEC_WEBSOCKET_VERSION) {
        let origin = text("origin").and_then(|origin| origin.split_once("://"));
        // A page cannot set headers on a WebSocket, so `X-Forwarded-Host` comes from a proxy.
        let own = [text("host"), text("x-forwarded-host"), request.uri().authority().map(|a| a.as_str())];
        return !origin
            .is_some_and(|(_, host)| own.iter().flatten().any(|own| own.eq_ignore_ascii_case(host)));
    }
    let path = full_path(request);
    let needs = access(request.method(), path);
    let is_silencing = needs == Access::Tenants(Right::Write) && path.starts_with("/alertmanager/");
    (is_silencing || matches!(needs, Access::Tenants(Right::Admin) | Access::AllTenants(Right::Admin)))
        && matches!(text("sec-fetch-site"), Some("cross-site" | "same-site"))
}

//! The cross-origin policy (`http.cors_origin` and `http.ingest_cors_origin`).

use axum::{
    extract::{Request, State},
    http::{Method, StatusCode, Uri, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use sextant_model::ErrorClass;
use sextant_security::{
    Access, Right, access, pages,
    routes::{self, Cors},
    sso,
};
use sextant_server::{CorsOrigin, error, full_path, methods};

/// The origins that may query metrics, and those that may use all other routes.
#[derive(Clone)]
pub struct Origins {
    metrics: CorsOrigin,
    other: CorsOrigin,
    /// Further origins that may send telemetry.
    senders: CorsOrigin,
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
                senders: CorsOrigin::default(),
                external,
                admin_api,
            });
        }
        let all = CorsOrigin::new(setting)?;
        Ok(Self { metrics: all.clone(), other: all, senders: CorsOrigin::default(), external, admin_api })
    }

    /// Parses the value of `http.ingest_cors_origin`.
    pub fn with_senders(self, setting: &str) -> Result<Self, String> {
        Ok(Self { senders: CorsOrigin::new(setting)?, ..self })
    }

    fn is_allowed(&self, request: &Request) -> bool {
        request.headers().get(header::ORIGIN).is_some_and(|origin| {
            self.other.matches(origin) || self.senders.matches(origin) && is_ingestion(request)
        })
    }

    /// The origins that may read the response to a request.
    pub(super) fn allowed(&self, request: &Request) -> CorsOrigin {
        let path = full_path(request);
        let is_metrics = !path.starts_with(routes::LOKI_API)
            && routes::at(path).iter().any(|route| route.cors == Cors::Metrics);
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

    /// Whether a browser sent the request for a page that is not ours.
    fn is_foreign(&self, request: &Request) -> bool {
        let text = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
        let origin = request.headers().get(header::ORIGIN);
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

/// Whether a request has one of the headers by which [`Origins::is_foreign`] decides.
pub fn is_from_page(request: &Request) -> bool {
    request.headers().contains_key(header::ORIGIN) || request.headers().contains_key("sec-fetch-site")
}

/// Whether a request sends telemetry, or is the preflight for that.
fn is_ingestion(request: &Request) -> bool {
    let path = full_path(request);
    (request.method() == Method::POST || pages::is_preflight(request))
        && match policy(&Method::POST, request) {
            Cors::Bulk => path.ends_with("/_bulk") || path.ends_with("/_doc"),
            other => matches!(other, Cors::Ingest | Cors::IngestJson),
        }
}

fn policy(method: &Method, request: &Request) -> Cors {
    routes::find(method, full_path(request)).map_or(Cors::Default, |route| route.cors)
}

fn refusal(request: &Request) -> Response {
    let keys = if is_ingestion(request) {
        "http.ingest_cors_origin or http.cors_origin"
    } else {
        "http.cors_origin"
    };
    error(ErrorClass::Forbidden, &format!("this origin is not allowed; add it to {keys}"))
}

/// CORS for ingestion. It wraps authentication, because preflights have no credentials and pages must see its errors.
pub async fn serve_senders(State(origins): State<Origins>, mut request: Request, next: Next) -> Response {
    if !request.headers().contains_key(header::ORIGIN) || !is_ingestion(&request) {
        return next.run(request).await;
    }
    let cors = origins.is_allowed(&request).then(|| pages::allow(request.headers()));
    if pages::is_preflight(&request) {
        return cors.map_or_else(|| refusal(&request), |cors| (StatusCode::NO_CONTENT, cors).into_response());
    }
    // `reject_foreign` checks the origin.
    if policy(&Method::POST, &request) == Cors::IngestJson {
        pages::read_text_as_json(request.headers_mut());
    }
    (cors, next.run(request).await).into_response()
}

/// Adds CORS headers to trace and profile queries, and answers their preflights.
pub async fn share_traces(State(origins): State<Origins>, request: Request, next: Next) -> Response {
    let is_query = [Method::GET, Method::OPTIONS].contains(request.method())
        && policy(&Method::GET, &request) == Cors::Query;
    if is_query { methods(origins.other, request, next).await } else { next.run(request).await }
}

/// Rejects what browsers send regardless of CORS headers: WebSockets, and forms and scripts that change state (CSRF).
pub async fn reject_foreign(State(origins): State<Origins>, request: Request, next: Next) -> Response {
    let is_socket = request.headers().contains_key(header::SEC_WEBSOCKET_VERSION);
    if origins.is_foreign(&request) {
        // Allowing an origin does not let it act as whoever is signed in.
        if sso::uses_cookie(request.headers()) && (is_socket || !request.method().is_safe()) {
            return error(ErrorClass::Forbidden, "a page of another origin cannot use the session cookie");
        }
        // MCP requires the check for every request.
        let is_mcp = routes::MCP.matches(full_path(&request));
        if !origins.is_allowed(&request) && (is_socket || is_mcp || origins.changes_state(&request)) {
            return refusal(&request);
        }
    }
    next.run(request).await
}

//! Histograms of request durations, from the arrival of a request's head until its response body is sent or dropped.
//!
//! No label value comes from a request, so clients cannot add series at will. The same measurement ends a request's own span.

use std::{
    sync::{Arc, OnceLock},
    time::Instant,
};

use axum::{
    body::Body,
    extract::{MatchedPath, Request, State},
    http::{HeaderMap, HeaderValue, StatusCode},
    middleware::Next,
    response::Response,
};
use http_body_util::BodyExt;
use sextant_model::ErrorClass;
use sextant_runtime::metrics::{Durations, Metrics};
use tonic::Code;

use crate::{
    own_traces::{OpenSpan, SpanCounts, Tracer},
    tenants::TENANT_HEADER,
};

/// The label value for unknown routes, services and methods.
pub(crate) const OTHER: &str = "other";
const HTTP_METHODS: [&str; 6] = ["GET", "POST", "PUT", "DELETE", "HEAD", "OPTIONS"];

/// The request durations of a process's client listeners.
#[derive(Debug, Default)]
pub struct Latency {
    http: Durations<3>,
    grpc: Durations<3>,
    pub(crate) tracer: OnceLock<Tracer>,
    pub(crate) spans: Arc<SpanCounts>,
}

impl Latency {
    /// Adds the histograms and the counts of own spans to `metrics`.
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant");
        let help = "Duration of HTTP requests.";
        m.add_durations("http_request_duration_seconds", help, ["route", "method", "status"], &self.http);
        let help = "Duration of authenticated gRPC calls.";
        m.add_durations("grpc_request_duration_seconds", help, ["service", "method", "code"], &self.grpc);
        self.spans.collect(metrics);
    }
}

/// What inner layers learn about a request.
#[derive(Default)]
struct Route {
    /// The template, once a router has matched it.
    template: OnceLock<MatchedPath>,
    /// The tenant header after authentication.
    tenant: OnceLock<HeaderValue>,
}

impl Route {
    fn set(&self, request: &Request) {
        if let Some(path) = request.extensions().get::<MatchedPath>() {
            self.template.get_or_init(|| path.clone());
        }
    }

    fn set_tenant(&self, request: &Request) {
        if let Some(tenant) = request.headers().get(TENANT_HEADER) {
            self.tenant.get_or_init(|| tenant.clone());
        }
    }
}

/// Records its request when it is dropped, so that requests which the client abandons count too.
struct Timer {
    latency: Arc<Latency>,
    started: Instant,
    route: Arc<Route>,
    method: &'static str,
    outcome: Outcome,
    span: Option<OpenSpan>,
}

#[derive(Clone, Copy)]
pub(crate) enum Outcome {
    Http(u16),
    Grpc(Code),
}

impl Timer {
    fn start(
        latency: Arc<Latency>,
        request: &Request,
        method: Option<&'static str>,
        outcome: Outcome,
    ) -> Self {
        let route = Arc::new(Route::default());
        route.set(request);
        let span = latency.tracer.get().and_then(|tracer| OpenSpan::start(tracer, request));
        Self { latency, started: Instant::now(), route, method: method.unwrap_or(OTHER), outcome, span }
    }

    fn read_grpc_status(&mut self, headers: Option<&HeaderMap>) {
        if let Some(status) = headers.and_then(|headers| headers.get("grpc-status")) {
            self.outcome = Outcome::Grpc(Code::from_bytes(status.as_bytes()));
        }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        let (route, took) =
            (self.route.template.get().map_or(OTHER, MatchedPath::as_str), self.started.elapsed());
        let route = match self.outcome {
            Outcome::Http(status) => {
                // Elasticsearch's templates, such as `/{index}`, match many unknown paths.
                let route = if status == StatusCode::NOT_FOUND { OTHER } else { route };
                self.latency.http.observe([route, self.method, &status.to_string()], took);
                route
            }
            Outcome::Grpc(code) => {
                let service = route.split('/').nth(1).unwrap_or(OTHER);
                self.latency.grpc.observe([service, self.method, &format!("{code:?}")], took);
                service
            }
        };
        if let (Some(span), Some(tracer)) = (self.span.take(), self.latency.tracer.get()) {
            span.end(tracer, route, self.method, self.route.tenant.get(), self.outcome, took);
        }
    }
}

/// The outermost middleware of the HTTP router.
pub async fn time_http(State(latency): State<Arc<Latency>>, mut request: Request, next: Next) -> Response {
    let method = HTTP_METHODS.into_iter().find(|known| *known == request.method().as_str());
    let mut timer = Timer::start(latency, &request, method, Outcome::Http(ErrorClass::Canceled.http()));
    request.extensions_mut().insert(timer.route.clone());
    let response = next.run(request).await;
    timer.outcome = Outcome::Http(response.status().as_u16());
    // The body owns the timer. Unlike `map_frame`, `map_err` keeps the body's length.
    let keep_timer = move |error: axum::Error| {
        let _owned = &timer;
        error
    };
    response.map(|body| Body::new(body.map_err(keep_timer)))
}

/// Middleware that reports what [`time_http`] cannot see: the routes of a router that is nested as a service, and the tenant.
pub async fn name_route(request: Request, next: Next) -> Response {
    if let Some(route) = request.extensions().get::<Arc<Route>>() {
        route.set(&request);
        route.set_tenant(&request);
    }
    next.run(request).await
}

/// Middleware around the gRPC services of a listener.
pub async fn time_grpc(State(latency): State<Arc<Latency>>, request: Request, next: Next) -> Response {
    let path = request
        .extensions()
        .get::<MatchedPath>()
        .and_then(|path| sextant_security::routes::declared(path.as_str()));
    let method = path.and_then(|path| path.rsplit('/').next());
    let mut timer = Timer::start(latency, &request, method, Outcome::Grpc(Code::Cancelled));
    timer.route.set_tenant(&request);
    let response = next.run(request).await;
    timer.read_grpc_status(Some(response.headers()));
    response.map(|body| {
        Body::new(body.map_frame(move |frame| {
            timer.read_grpc_status(frame.trailers_ref());
            frame
        }))
    })
}

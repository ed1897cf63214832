//! Parameters and headers with which clients of other systems narrow a request (`docs/reference/request-filters.md`).
//!
//! Proxies enforce access with some of them, so one that is ignored returns another team's data. Any other unknown parameter is
//! ignored, as in the peers, because clients send many harmless ones.
//!
//! **Architecture Invariant:** a filter that no handler reads is [refused](refused) or [turned into matchers](matchers) here.

mod fuzz;
mod matchers;
mod refused;

use axum::{
    Router,
    body::{Body, Bytes},
    extract::{FromRequest, Request},
    http::{Method, Uri, header, request::Parts},
    middleware::{Next, from_fn},
    response::{IntoResponse, Response},
};
use sextant_querier_engine::QueryError;
use sextant_security::{
    Access, Right,
    routes::{self, Route},
};
use sextant_server::full_path;

pub use self::fuzz::fuzz_filters;
use crate::http::is_form;

/// Whether a request has anything for [`check_head`] to refuse.
pub fn may_narrow(request: &Request) -> bool {
    request.uri().query().is_some() || refused::has_header(request.headers())
}

/// Middleware for all routes of a listener. It refuses the filters in the URL and the headers that the route cannot apply.
pub async fn check_head(request: Request, next: Next) -> Response {
    let Some(route) = route_of(&request) else { return next.run(request).await };
    let query = request.uri().query().unwrap_or_default().as_bytes();
    match refused::check_headers(route, request.headers())
        .and_then(|()| refused::check_parameters(route, query))
    {
        Ok(()) => next.run(request).await,
        Err(reason) => refusal(route, &request, &QueryError::BadRequest(reason)),
    }
}

/// Lets query routes apply label filters, and checks their forms like their URLs. Their bodies must already be bounded.
pub fn accept(routes: Router) -> Router {
    routes.route_layer(from_fn(serve))
}

async fn serve(request: Request, next: Next) -> Response {
    let Some(route) = route_of(&request) else { return next.run(request).await };
    let (mut parts, mut body) = request.into_parts();
    let mut form = Bytes::new();
    if reads_form(route, &parts) {
        form = match Bytes::from_request(Request::from_parts(parts.clone(), body), &()).await {
            Ok(form) => form,
            Err(rejection) => return rejection.into_response(),
        };
        body = Body::from(form.clone());
    }
    match narrow(route, &mut parts, &form) {
        Ok(narrowed) => next.run(Request::from_parts(parts, narrowed.map_or(body, Body::from))).await,
        Err(error) => refusal(route, &Request::from_parts(parts, body), &error),
    }
}

/// This must agree with the handlers, or filters that move into the body are lost.
fn reads_form(route: &Route, parts: &Parts) -> bool {
    is_form(&parts.headers) && route != routes::FEDERATE
}

/// Applies the filters to the URL. Returns the new body, unless the request stays as it is.
fn narrow(route: &Route, parts: &mut Parts, form: &[u8]) -> Result<Option<String>, QueryError> {
    refused::check_parameters(route, form).map_err(QueryError::BadRequest)?;
    let url = parts.uri.query().unwrap_or_default().as_bytes();
    let Some(parameters) = matchers::apply(route, url, form)? else { return Ok(None) };
    let (query, body) = match reads_form(route, parts) && parts.method == Method::POST {
        true => (String::new(), parameters),
        false => (parameters, String::new()),
    };
    set_query(parts, &query).map(|()| Some(body))
}

fn set_query(parts: &mut Parts, query: &str) -> Result<(), QueryError> {
    let uri = format!("{}?{query}", parts.uri.path()).parse::<Uri>();
    parts.uri =
        uri.map_err(|_| QueryError::BadRequest("with its filters, the URL is too long; send a form".into()))?;
    parts.headers.remove(header::CONTENT_LENGTH);
    Ok(())
}

/// The route of a request that reads or deletes data.
fn route_of(request: &Request) -> Option<&'static Route> {
    let route = routes::find(request.method(), full_path(request)).ok()?;
    let has_data = match route.access {
        Access::Tenants(Right::Write) => request.method() == Method::DELETE,
        Access::Tenants(_) | Access::AllTenants(Right::Read) => !refused::WITHOUT_DATA.contains(&route),
        _ => false,
    };
    has_data.then_some(route)
}

/// The error in the format of the route's API.
fn refusal(route: &Route, request: &Request, error: &QueryError) -> Response {
    let (class, reason, path) = (error.class(), error.to_string(), full_path(request));
    let kind = request.headers().get(header::CONTENT_TYPE);
    if kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
        tonic::Status::new(class.grpc().into(), reason).into_http()
    } else if route != routes::REMOTE_READ && path.trim_start_matches("/prometheus").starts_with("/api/v1/") {
        sextant_server::error(class, &reason)
    } else {
        sextant_server::plain_error(class, &reason)
    }
}

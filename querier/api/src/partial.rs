//! How an HTTP or gRPC request asks for a partial result, and how its response is marked (`docs/query/partial-results.md`).

use std::sync::Arc;

use axum::{
    Router,
    body::{Body, Bytes},
    extract::{FromRequest, Request},
    http::{HeaderMap, HeaderValue, header},
    middleware::{Next, from_fn},
    response::{IntoResponse, Response},
};
use sextant_model::{ErrorClass, Gaps};
use sextant_server::{BadParameter, Tenants};

use crate::http::is_form;

pub(crate) const PARAMETER: &str = "partial_response";
/// For clients that cannot add a parameter.
const REQUEST_HEADER: &str = "x-sextant-partial-response";
const RESULT_HEADER: &str = "x-sextant-partial-result";
/// Proxies reject a response with large headers.
const HEADER_BYTES_MAX: usize = 1024;

/// Lets read routes return partial results. Their handlers must take their tenants from [`Tenants`], or pass those of a resolver
/// through [`sextant_server::tenants::with_gaps`].
pub fn accept(routes: Router) -> Router {
    routes.route_layer(from_fn(|request, next| serve(Bytes::new(), request, next)))
}

/// Like [`accept`], for routes that also take their parameters from a form.
pub(crate) fn accept_with_forms(routes: Router) -> Router {
    routes.route_layer(from_fn(|request: Request, next| async move {
        if !is_form(request.headers()) {
            return serve(Bytes::new(), request, next).await;
        }
        let (parts, body) = request.into_parts();
        match Bytes::from_request(Request::from_parts(parts.clone(), body), &()).await {
            Ok(form) => serve(form.clone(), Request::from_parts(parts, Body::from(form)), next).await,
            Err(rejection) => rejection.into_response(),
        }
    }))
}

async fn serve(form: Bytes, mut request: Request, next: Next) -> Response {
    let query = request.uri().query().unwrap_or("").as_bytes();
    let given = form_urlencoded::parse(&form)
        .chain(form_urlencoded::parse(query))
        .find(|(name, _)| name == PARAMETER);
    match given.map_or_else(|| is_requested(request.headers()), |(_, value)| flag(&value)) {
        Ok(true) => {}
        Ok(false) => return next.run(request).await,
        Err(BadParameter(reason)) => {
            let kind = request.headers().get(header::CONTENT_TYPE);
            return match kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
                true => tonic::Status::invalid_argument(reason).into_http(),
                false => sextant_server::error(ErrorClass::BadRequest, &reason),
            };
        }
    }
    let gaps = Arc::<Gaps>::default();
    if let Some(Tenants(tenants)) = request.extensions_mut().get_mut() {
        *tenants = gaps.attach(tenants);
    }
    request.extensions_mut().insert(gaps.clone());
    let mut response = next.run(request).await;
    response.headers_mut().extend(marks(Some(&gaps)));
    response
}

/// Whether the headers ask for a partial result.
pub(crate) fn is_requested(headers: &HeaderMap) -> Result<bool, BadParameter> {
    headers.get(REQUEST_HEADER).map_or(Ok(false), |value| flag(&String::from_utf8_lossy(value.as_bytes())))
}

pub(crate) fn flag(value: &str) -> Result<bool, BadParameter> {
    match value {
        "" | "0" | "false" => Ok(false),
        "1" | "true" => Ok(true),
        other => Err(BadParameter::invalid(PARAMETER, format!("{other:?} is neither true nor false"))),
    }
}

/// The headers that mark a result, if it is partial. A gap that is found later fails the response.
pub(crate) fn marks(gaps: Option<&Arc<Gaps>>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    if let Some(gaps) = gaps.inspect(|gaps| gaps.seal()).filter(|gaps| gaps.count() > 0) {
        let mut text = gaps.warnings().join("; ").replace(|c: char| !c.is_ascii_graphic(), " ");
        text.truncate(HEADER_BYTES_MAX);
        headers.insert(
            RESULT_HEADER,
            text.trim_end().parse().unwrap_or(HeaderValue::from_static("partial result")),
        );
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    headers
}

//! Header adjustments that clients expect on every response, whichever handler or middleware produced it.

use axum::{
    extract::{Request, State},
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Version, header},
    middleware::Next,
    response::Response,
};

use super::connections::Slots;

/// Middleware around the router and authentication.
pub(super) async fn conform(State(slots): State<Slots>, mut request: Request, next: Next) -> Response {
    // Grafana forwards the browser's `Accept-Encoding` but cannot decode zstd.
    if ["gzip", "x-gzip"].iter().any(|gzip| quality(request.headers(), header::ACCEPT_ENCODING, gzip) > 0.0) {
        request.headers_mut().insert(header::ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
    }
    let is_http1 = request.version() < Version::HTTP_2;
    let uses_cookie = sextant_security::sso::uses_cookie(request.headers());
    let mut response = next.run(request).await;
    // Shared caches skip the responses to requests with `Authorization`, but not to those with a cookie.
    if uses_cookie {
        response.headers_mut().entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    }
    if response.status() == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().entry(header::RETRY_AFTER).or_insert(HeaderValue::from_static("1"));
    }
    if is_http1 && slots.is_crowded() {
        response.headers_mut().entry(header::CONNECTION).or_insert(HeaderValue::from_static("close"));
    }
    response
}

/// The highest weight that an `Accept` or `Accept-Encoding` header gives to `wanted`, or 0 if it is not listed.
pub fn quality(headers: &HeaderMap, header: HeaderName, wanted: &str) -> f32 {
    let lists = headers.get_all(header).iter().filter_map(|value| value.to_str().ok());
    let weights = lists.flat_map(|list| list.split(',')).filter_map(|item| {
        let mut parts = item.split(';').map(str::trim);
        parts.next().filter(|name| name.eq_ignore_ascii_case(wanted))?;
        let weight = parts.find_map(|part| part.strip_prefix(['q', 'Q'])?.strip_prefix('='));
        weight.map_or(Some(1.0), |weight| weight.parse().ok())
    });
    weights.fold(0.0, f32::max)
}

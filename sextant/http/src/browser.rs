//! Adapts authentication to what a page's script can do.

use axum::{
    extract::Request,
    http::{HeaderMap, HeaderValue, StatusCode, header},
    middleware::Next,
    response::Response,
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

const REQUESTED_WITH: &str = "x-requested-with";

/// Whether [`adapt`] applies.
pub fn is_from_script(request: &Request) -> bool {
    request.headers().contains_key(REQUESTED_WITH)
        || request.headers().contains_key(header::SEC_WEBSOCKET_PROTOCOL)
}

/// Middleware around authentication.
pub async fn adapt(mut request: Request, next: Next) -> Response {
    let is_script = request.headers().contains_key(REQUESTED_WITH);
    let has_offers = adopt_subprotocols(request.headers_mut());
    let mut response = next.run(request).await;
    let status = response.status();
    let headers = response.headers_mut();
    if has_offers && status == StatusCode::SWITCHING_PROTOCOLS {
        headers.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("sextant"));
    }
    // A `Basic` challenge would open the browser's password dialog, which takes no token and cannot sign out.
    if is_script && headers.contains_key(header::WWW_AUTHENTICATE) {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"sextant\""));
    }
    response
}

/// A script cannot set headers on a WebSocket, and a URL would put the credential into logs. So it offers the subprotocol `sextant`, and
/// `sextant.authorization.VALUE` and `sextant.tenant.VALUE` in Base64url. They become headers, unless a proxy has set those.
fn adopt_subprotocols(headers: &mut HeaderMap) -> bool {
    let lists =
        headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|value| value.to_str().ok());
    let offers: Vec<_> =
        lists.flat_map(|list| list.split(',')).map(|offer| offer.trim().to_owned()).collect();
    if !offers.iter().any(|offer| offer == "sextant") {
        return false;
    }
    headers.remove(header::SEC_WEBSOCKET_PROTOCOL);
    for (prefix, name) in [("sextant.authorization.", "authorization"), ("sextant.tenant.", "x-scope-orgid")]
    {
        let decoded =
            offers.iter().find_map(|offer| URL_SAFE_NO_PAD.decode(offer.strip_prefix(prefix)?).ok());
        if let Some(value) = decoded.and_then(|bytes| HeaderValue::from_bytes(&bytes).ok()) {
            headers.entry(name).or_insert(value);
        }
    }
    true
}

//! Serves the built files of the web UI. They hold no data and need no credentials; the UI sends those with each API request.
//!
//! Every URL in a response is relative, so the UI works behind any path prefix.

mod files;
mod redirects;

use axum::{
    extract::Request,
    http::{HeaderMap, Method, header},
    middleware::Next,
    response::Response,
};

/// Middleware outside authentication. Some paths respond differently to other clients, so it takes them only from browsers.
pub async fn serve(request: Request, next: Next) -> Response {
    match respond(&request) {
        Some(response) => response,
        None => next.run(request).await,
    }
}

/// The handler of `/` for clients other than browsers.
pub async fn page(headers: HeaderMap) -> Response {
    files::page("/", &headers)
}

fn respond(request: &Request) -> Option<Response> {
    if ![Method::GET, Method::HEAD].contains(request.method()) {
        return None;
    }
    let (path, headers) = (request.uri().path(), request.headers());
    if let Some(name) = path.strip_prefix("/ui/assets/") {
        return Some(files::asset(name, headers));
    }
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let is_browser = accept.is_some_and(|accept| accept.contains("text/html"));
    match path {
        "/" | "/ui/changes" => is_browser.then(|| files::page(path, headers)),
        // `/ui/_doc` and the like belong to an Elasticsearch index named `ui`.
        _ if path.starts_with("/ui/") && !path.starts_with("/ui/_") => Some(files::page(path, headers)),
        _ if is_browser => redirects::redirect(request.uri()),
        _ => None,
    }
}

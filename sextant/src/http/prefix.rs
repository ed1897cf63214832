//! Also serves every route below the path of `ruler.external_url`, for a proxy that does not strip it.

use std::sync::Arc;

use axum::{
    Router,
    extract::{OriginalUri, Request, State},
    http::Uri,
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Redirect, Response},
};
use sextant_security::{Access, access};

pub fn below(external_url: Option<&Uri>, router: Router) -> Router {
    match external_url.map_or("", |url| url.path().trim_end_matches('/')) {
        "" => router,
        prefix => Router::new().fallback_service(router).layer(from_fn_with_state(Arc::from(prefix), strip)),
    }
}

async fn strip(State(prefix): State<Arc<str>>, mut request: Request, next: Next) -> Response {
    let path = request.uri().path();
    // The prefix may be the start of a route, such as `/loki`. The route wins.
    let is_route = path.starts_with("/ui/") || access(request.method(), path) != Access::Denied;
    let Some(rest) = path.strip_prefix(&*prefix).filter(|_| !is_route) else {
        return next.run(request).await;
    };
    let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
    if rest.is_empty() {
        return Redirect::temporary(&format!("{prefix}/{query}")).into_response();
    }
    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = format!("{rest}{query}").parse().ok();
    if let Some(uri) = Uri::from_parts(parts).ok().filter(|_| rest.starts_with('/')) {
        // Access is decided on this path too.
        request.extensions_mut().insert(OriginalUri(uri.clone()));
        *request.uri_mut() = uri;
    }
    next.run(request).await
}

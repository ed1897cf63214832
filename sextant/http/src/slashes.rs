//! Serves paths with doubled slashes, which a base URL with a final slash produces. They are merged before access is decided.

use std::{collections::BTreeSet, sync::LazyLock};

use axum::{extract::Request, middleware::Next, response::Response};
use sextant_security::{Access, Right, access, routes};

/// A request extension: the merged path and the query, before any base path is removed.
#[derive(Clone)]
struct Merged(String);

/// The segments that a parameter follows, such as `rules` in `/rules/{namespace}`.
static BEFORE_PARAMETERS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    // Elasticsearch's paths start with a parameter, and so may follow a base URL.
    let declared = routes::ALL.iter().filter(|route| route.access != Access::Tenants(Right::Write));
    let segment = |path: String| Some(path.split_once("/{")?.0.rsplit('/').next()?.to_owned());
    declared.flat_map(|route| routes::expand(route.path)).filter_map(segment).collect()
});

pub fn merge(request: &mut Request) {
    let path = request.uri().path();
    let Some(mut target) = path.contains("//").then(|| merged(path)).filter(|merged| merged != path) else {
        return;
    };
    if let Some(query) = request.uri().query() {
        target = format!("{target}?{query}");
    }
    super::prefix::rewrite(request, &target);
    request.extensions_mut().insert(Merged(target));
}

/// An empty parameter stays. Otherwise `DELETE /rules//api`, a group without its namespace, would delete the namespace `api`.
fn merged(path: &str) -> String {
    let (mut out, mut rest) = (String::new(), path);
    while let Some((segment, after)) = rest.trim_start_matches('/').split_once('/') {
        let is_first = out.is_empty();
        out.extend(["/", segment]);
        if !is_first && BEFORE_PARAMETERS.contains(segment) {
            return format!("{out}/{after}");
        }
        rest = after;
    }
    format!("{out}/{}", rest.trim_start_matches('/'))
}

/// A proxy may guard the admin routes by their paths, so it must see the real one.
pub fn needs_redirect(request: &Request) -> bool {
    request.extensions().get::<Merged>().is_some()
        && matches!(
            access(request.method(), request.uri().path()),
            Access::Tenants(Right::Admin) | Access::AllTenants(Right::Admin)
        )
}

pub async fn redirect(request: Request, next: Next) -> Response {
    match request.extensions().get::<Merged>() {
        Some(Merged(target)) => sextant_server::redirect(target),
        None => next.run(request).await,
    }
}

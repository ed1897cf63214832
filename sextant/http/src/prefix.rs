//! Also serves routes below a base path, which is removed before access is decided.

use std::sync::Arc;

use axum::{
    extract::{OriginalUri, Request, State},
    http::Uri,
    middleware::{Next, from_fn_with_state},
    response::Response,
};
use sextant_security::{Access, access, routes};

use super::chain::Chain;

const RESOURCE_METADATA: &str = "/.well-known/oauth-protected-resource";

/// A base path for one of Grafana's data sources. It lists only the rules in the source's language, so Grafana shows each rule once.
struct DataSource {
    base: &'static str,
    apis: &'static [&'static str],
    rule_filter: &'static str,
}

const DATA_SOURCES: [DataSource; 2] = [
    DataSource {
        base: "/loki",
        apis: &["/loki/api/v1/", "/api/prom/", "/prometheus/api/v1/"],
        rule_filter: "language%5B%5D=logql",
    },
    // TraceQL and SQL rules have no data source of their own.
    DataSource {
        base: "/promql",
        apis: &["/api/v1/", "/config/v1/"],
        rule_filter: "language%5B%5D=promql&language%5B%5D=traceql&language%5B%5D=sql",
    },
];

impl DataSource {
    /// The path and query that serve a request below this base path.
    fn target(&self, uri: &Uri) -> Option<String> {
        let path = uri
            .path()
            .strip_prefix(self.base)
            .filter(|path| self.apis.iter().any(|api| path.starts_with(api)))?;
        let lists_rules = routes::RULES.matches(path) || routes::ALERTS.matches(path);
        let query: Vec<_> = uri.query().into_iter().chain(lists_rules.then_some(self.rule_filter)).collect();
        Some(format!("{path}?{}", query.join("&")))
    }
}

pub fn strip_data_source(request: &mut Request) {
    if let Some(target) = DATA_SOURCES.iter().find_map(|source| source.target(request.uri())) {
        rewrite(request, &target);
    }
}

/// Serves every route below the path of `ruler.external_url` too, for a proxy that does not strip it.
pub(super) fn below(external_url: Option<&Uri>, router: Chain) -> Chain {
    match external_url.map_or("", |url| url.path().trim_end_matches('/')) {
        "" => router,
        prefix => router.layer(from_fn_with_state(Arc::from(prefix), strip)),
    }
}

async fn strip(State(prefix): State<Arc<str>>, mut request: Request, next: Next) -> Response {
    let path = request.uri().path();
    // RFC 9728 puts the whole path of a resource after the well-known one.
    if let Some(rest) = path.strip_prefix(RESOURCE_METADATA).and_then(|rest| rest.strip_prefix(&*prefix))
        && ["", routes::MCP.path].contains(&rest)
    {
        let target = format!("{RESOURCE_METADATA}{rest}");
        rewrite(&mut request, &target);
        return next.run(request).await;
    }
    // The prefix may be the start of a route, such as `/loki`. The route wins.
    let is_route = path.starts_with("/ui/") || access(request.method(), path) != Access::Denied;
    let Some(rest) = path.strip_prefix(&*prefix).filter(|_| !is_route) else {
        return next.run(request).await;
    };
    let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
    if rest.is_empty() {
        return sextant_server::redirect(&format!("{prefix}/{query}"));
    }
    if rest.starts_with('/') {
        let target = format!("{rest}{query}");
        rewrite(&mut request, &target);
    }
    next.run(request).await
}

pub(super) fn rewrite(request: &mut Request, path_and_query: &str) {
    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = path_and_query.parse().ok();
    if let Ok(uri) = Uri::from_parts(parts) {
        // Access is decided on this path too.
        request.extensions_mut().insert(OriginalUri(uri.clone()));
        *request.uri_mut() = uri;
    }
}

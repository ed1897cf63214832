//! The pages that notifications link to.

use axum::{
    Router,
    extract::{Path, RawQuery},
    http::StatusCode,
    response::{Redirect, Response},
    routing::get,
};
use sextant_server::plain;

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/runbooks/{alert}", get(runbook))
        .route("/ui/changes", get(changes))
        .route("/graph", get(graph))
}

async fn runbook(Path(alert): Path<String>) -> Response {
    match sextant_rule_pack::runbook(&alert) {
        Some(text) => plain(StatusCode::OK, text),
        None => plain(StatusCode::NOT_FOUND, "no built-in alert has this name"),
    }
}

/// Relative, so that it works behind a path prefix.
async fn changes(RawQuery(query): RawQuery) -> Redirect {
    Redirect::temporary(&format!("../api/v1/changes?{}", query.unwrap_or_default()))
}

/// The source of an alert, in Prometheus' form.
async fn graph(RawQuery(query): RawQuery) -> Redirect {
    let query = query.unwrap_or_default();
    let expr = form_urlencoded::parse(query.as_bytes()).filter(|(name, _)| name == "g0.expr").take(1);
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(expr.map(|(_, text)| ("query", text)))
        .finish();
    Redirect::temporary(&format!("api/v1/query?{query}"))
}

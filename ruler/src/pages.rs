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
    Router::new().route("/runbooks/{alert}", get(runbook)).route("/ui/changes", get(changes))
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

//! The pages that notifications link to. Browsers get the web UI instead of the redirects to the API.

use std::collections::HashMap;

use axum::{
    Router,
    extract::{Path, RawQuery},
    http::StatusCode,
    response::{Redirect, Response},
};
use sextant_security::routes::{self, Mount};
use sextant_server::plain;

pub(crate) fn routes() -> Router {
    Router::new()
        .mount(routes::RUNBOOK, runbook)
        .mount(routes::CHANGES_LINK, changes)
        .mount(routes::GRAPH_LINK, graph)
}

async fn runbook(Path(alert): Path<String>) -> Response {
    match sextant_rule_pack::runbook(&alert) {
        Some(text) => plain(StatusCode::OK, text),
        None => plain(StatusCode::NOT_FOUND, "no built-in alert has this name"),
    }
}

/// Relative, so that it works behind a path prefix.
async fn changes(RawQuery(query): RawQuery) -> Redirect {
    // The API takes its tenant from the header, and rejects unknown parameters.
    let pairs = query.iter().flat_map(|query| query.split('&')).filter(|pair| !pair.starts_with("tenant="));
    Redirect::temporary(&format!("../api/v1/changes?{}", Vec::from_iter(pairs).join("&")))
}

/// The source of an alert, in Prometheus' form.
async fn graph(RawQuery(query): RawQuery) -> Redirect {
    let params: HashMap<_, _> =
        form_urlencoded::parse(query.as_deref().unwrap_or_default().as_bytes()).collect();
    let route = match params.get("language").map(AsRef::as_ref) {
        Some("logql") => "loki/api/v1/query?query",
        Some("traceql") => "tempo/api/metrics/query?q",
        Some("sql") => "api/v1/sql?query",
        _ => "api/v1/query?query",
    };
    let expr = params.get("g0.expr").map_or("", AsRef::as_ref);
    Redirect::temporary(&format!(
        "{route}={}",
        String::from_iter(form_urlencoded::byte_serialize(expr.as_bytes()))
    ))
}

#[cfg(test)]
mod tests {
    use axum::{extract::RawQuery, response::IntoResponse};

    #[tokio::test]
    async fn the_api_gets_a_link_without_its_tenant() {
        let response = super::changes(RawQuery(Some("workload=w&tenant=a".into()))).await.into_response();
        assert_eq!(response.headers()["location"], "../api/v1/changes?workload=w");
    }

    #[test]
    fn the_rulers_own_alerts_have_runbooks() {
        for trouble in sextant_rule_scheduler::Trouble::ALL {
            assert!(sextant_rule_pack::runbook(trouble.name()).is_some(), "{trouble:?}");
        }
    }
}

//! The routes that concern all roles of the process: its metrics, and reloads.

use std::sync::Arc;

use axum::{
    Router,
    extract::State,
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
};
use sextant_agent::{AgentError, Builtin};
use sextant_http::quality;
use sextant_process::Process;
use sextant_runtime::metrics::Format;
use sextant_security::{
    Identity, TenantScope,
    routes::{self, Mount},
};
use sextant_server::plain;

use crate::roles::Roles;

/// Adds the routes to `process`.
pub fn mount(process: &mut Process, roles: &Arc<Roles>, admin_api: bool) {
    process.routes.root.push(Router::new().mount(routes::METRICS, metrics).with_state(roles.clone()));
    process
        .routes
        .root
        .push(Router::new().mount(routes::RELOAD, reload).with_state((roles.clone(), admin_api)));
}

/// Reloads the scrape configuration, the rules and the Alertmanager's configuration, as Prometheus does if its lifecycle API is enabled.
async fn reload(State((roles, admin_api)): State<(Arc<Roles>, bool)>) -> Response {
    if !admin_api {
        return plain(StatusCode::FORBIDDEN, "Lifecycle API is not enabled.");
    }
    let mut errors = Vec::new();
    if let Some(agent) = roles.agent.as_deref().and_then(Builtin::scraper) {
        let error = agent.reload().await.err().filter(|e| !matches!(e, AgentError::NoConfigFile));
        errors.extend(error.map(|e| e.to_string()));
    }
    if let Some(ruler) = &roles.ruler {
        errors.extend(ruler.reload().await);
    }
    if errors.is_empty() {
        return StatusCode::OK.into_response();
    }
    plain(StatusCode::INTERNAL_SERVER_ERROR, &format!("failed to reload config: {}", errors.join("\n")))
}

/// Serves OpenMetrics to clients that prefer it. A credential sees the series of its own tenants only.
async fn metrics(
    State(roles): State<Arc<Roles>>,
    axum::Extension(identity): axum::Extension<Identity>,
    headers: HeaderMap,
) -> Response {
    let [open, text] =
        ["application/openmetrics-text", "text/plain"].map(|kind| quality(&headers, header::ACCEPT, kind));
    let format = if open > 0.0 && open >= text { Format::OpenMetrics } else { Format::Text };
    let only = match identity.tenants() {
        TenantScope::All => None,
        TenantScope::Only(own) => Some(own.as_slice()),
    };
    let mut body = String::new();
    crate::metrics::collect(&roles, only).encode(format, &mut body);
    ([(header::CONTENT_TYPE, format.content_type()), (header::VARY, "accept")], body).into_response()
}

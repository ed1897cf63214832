//! Routes about the process: the web UI, metrics, health and flushes.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::State,
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
};
use serde::Deserialize;
use sextant_agent::{AgentError, Builtin};
use sextant_model::ErrorClass;
use sextant_runtime::metrics::Format;
use sextant_security::{
    Identity, TenantScope,
    routes::{self, Mount},
};
use sextant_server::{Process, Tenants, body::bound_queries, error, plain};

use super::conform::quality;
use crate::overview::Overview;

/// Adds the routes to `process`.
pub fn mount(process: &mut Process, overview: &Arc<Overview>) {
    let flush = Router::new().mount(routes::FLUSH, flush).with_state(overview.clone());
    let flush = bound_queries(flush, process.body_max());
    process.routes.prometheus.push(flush);
    let pages = Router::new()
        .mount(routes::HOME, sextant_ui::page)
        .mount(routes::OVERVIEW, summary)
        .merge(super::cluster::routes())
        .merge(super::shards::routes())
        .mount(routes::METRICS, metrics)
        .mount(routes::READY, ready)
        .mount(routes::HEALTHY, healthy)
        .mount(routes::RELOAD, reload)
        .with_state(overview.clone());
    process.routes.root.push(pages);
}

async fn summary(State(s): State<Arc<Overview>>) -> Response {
    match s.json().await {
        Ok(value) => Json(value).into_response(),
        Err(e) => error(ErrorClass::Internal, &sextant_model::with_causes(&e.to_string(), &*e)),
    }
}

/// Reloads the scrape configuration, the rules and the Alertmanager's configuration, as Prometheus does if its lifecycle API is enabled.
async fn reload(State(s): State<Arc<Overview>>) -> Response {
    if !s.admin_api {
        return plain(StatusCode::FORBIDDEN, "Lifecycle API is not enabled.");
    }
    let mut errors = Vec::new();
    if let Some(agent) = s.agent.as_deref().and_then(Builtin::scraper) {
        let error = agent.reload().await.err().filter(|e| !matches!(e, AgentError::NoConfigFile));
        errors.extend(error.map(|e| e.to_string()));
    }
    if let Some(ruler) = &s.ruler {
        errors.extend(ruler.reload().await);
    }
    if errors.is_empty() {
        return StatusCode::OK.into_response();
    }
    plain(StatusCode::INTERNAL_SERVER_ERROR, &format!("failed to reload config: {}", errors.join("\n")))
}

/// Serves OpenMetrics to clients that prefer it. A credential sees the series of its own tenants only.
async fn metrics(
    State(s): State<Arc<Overview>>,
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
    crate::metrics::collect(&s, only).encode(format, &mut body);
    ([(header::CONTENT_TYPE, format.content_type()), (header::VARY, "accept")], body).into_response()
}

/// Fails only for conditions that need a restart.
async fn healthy(State(s): State<Arc<Overview>>) -> Response {
    match s.shards.failures() {
        none if none.is_empty() => "ok\n".into_response(),
        some => plain(StatusCode::SERVICE_UNAVAILABLE, &some.join("\n")),
    }
}

async fn ready(State(s): State<Arc<Overview>>) -> Response {
    match s.obstacles() {
        none if none.is_empty() => "ready\n".into_response(),
        some => (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", some.join("\n"))).into_response(),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FlushParams {
    #[serde(default)]
    compact: bool,
}

/// A flush fails on a full volume, so expired rows go first: those in blocks and, if that is not enough, those in the heads.
async fn flush_making_room(s: &Overview, tenants: &Tenants) -> anyhow::Result<()> {
    const PLAIN_ATTEMPTS: usize = 3;
    if tenants.0.is_empty() || !s.multi_tenancy {
        s.compactor.apply_size_limit().await;
    }
    s.compactor.make_room(&tenants.0).await?;
    let flush = || async {
        s.shards.flush().await?;
        // These checkpoints may fit only while the reserve is lent.
        if s.compactor.is_short_of_room() { s.shards.release_wal().await } else { Ok(()) }
    };
    for _ in 0..PLAIN_ATTEMPTS {
        match flush().await {
            Err(_) if s.compactor.is_short_of_room() => s.compactor.make_room(&tenants.0).await?,
            done => return done,
        }
    }
    s.compactor.squeeze(&tenants.0, flush()).await
}

async fn flush(
    State(s): State<Arc<Overview>>,
    axum::Extension(tenants): axum::Extension<Tenants>,
    axum::extract::RawQuery(query): axum::extract::RawQuery,
) -> Response {
    let params: FlushParams = match serde_urlencoded::from_str(query.as_deref().unwrap_or("")) {
        Ok(p) => p,
        Err(e) => return error(ErrorClass::BadRequest, &e.to_string()),
    };
    let flushed =
        if params.compact { Box::pin(flush_making_room(&s, &tenants)).await } else { s.shards.flush().await };
    if let Err(e) = flushed {
        return error(ErrorClass::Unavailable, &format!("{e:#}"));
    }
    if params.compact
        && let Err(e) = s.compact(&tenants.0).await
    {
        return error(ErrorClass::Unavailable, &format!("compaction: {e:#}"));
    }
    if let Some(backup) = &s.backup
        && let Err(e) = backup.sync(None).await
    {
        return error(
            ErrorClass::Unavailable,
            &format!("the rows are flushed, but not the alerting state: {e}"),
        );
    }
    StatusCode::NO_CONTENT.into_response()
}

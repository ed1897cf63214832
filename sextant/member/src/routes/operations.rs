//! Routes about the process: its overview, its health and flushes.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use serde::Deserialize;
use sextant_cluster_client::clock;
use sextant_compactor::HeldRows;
use sextant_model::{ErrorClass, ScopedTenant, Tenancy, TenantId};
use sextant_process::Process;
use sextant_security::routes::{self, Mount};
use sextant_server::{Tenants, body::bound_queries, error, plain};

use crate::overview::Overview;

/// Adds the routes to `process`.
pub fn mount(process: &mut Process, overview: &Arc<Overview>) {
    let flush = Router::new().mount(routes::FLUSH, flush).with_state(overview.clone());
    let flush = bound_queries(flush, process.body_max());
    process.routes.prometheus.push(flush);
    let pages = Router::new()
        .mount(routes::OVERVIEW, summary)
        .merge(super::cluster::routes())
        .merge(super::shards::routes())
        .merge(super::moving::routes())
        .mount(routes::READY, ready)
        .mount(routes::HEALTHY, healthy)
        .with_state(overview.clone());
    process.routes.root.push(pages);
}

async fn summary(State(s): State<Arc<Overview>>) -> Response {
    match s.json().await {
        Ok(value) => Json(value).into_response(),
        Err(e) => error(ErrorClass::Internal, &sextant_model::with_causes(&e.to_string(), &*e)),
    }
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
        none if none.is_empty() => {
            let lines = [vec!["ready".to_owned()], s.shards.refusals()].concat();
            format!("{}\n", lines.join("\n")).into_response()
        }
        some => (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", some.join("\n"))).into_response(),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FlushParams {
    #[serde(default)]
    compact: bool,
    #[serde(default)]
    end_grace: bool,
}

/// The size of all blocks and the clock concern every tenant.
fn is_for_all(s: &Overview, tenants: &[TenantId]) -> bool {
    tenants.is_empty() || s.tenancy == Tenancy::Off
}

/// A flush fails on a full volume, so expired rows go first: those in blocks and, if that is not enough, those in the heads.
async fn flush_making_room(s: &Overview, tenants: &[TenantId], held: HeldRows) -> anyhow::Result<()> {
    const PLAIN_ATTEMPTS: usize = 3;
    if held == HeldRows::Delete && is_for_all(s, tenants) {
        s.compactor.apply_size_limit().await;
    }
    s.compactor.make_room(tenants).await?;
    let flush = || async {
        s.shards.flush().await?;
        // These checkpoints may fit only while the reserve is lent.
        if s.compactor.is_short_of_room() { s.shards.release_wal().await } else { Ok(()) }
    };
    for _ in 0..PLAIN_ATTEMPTS {
        match flush().await {
            Err(_) if s.compactor.is_short_of_room() => s.compactor.make_room(tenants).await?,
            done => return done,
        }
    }
    s.compactor.squeeze(tenants, flush()).await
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
    if params.end_grace && !params.compact {
        return error(ErrorClass::BadRequest, "end_grace=true needs compact=true");
    }
    let tenants = ScopedTenant::ids(&tenants.0);
    // A lack of room says nothing about whether the clock is right.
    if params.end_grace && is_for_all(&s, &tenants) {
        clock::end_grace();
    }
    let held =
        if params.end_grace || s.compactor.is_short_of_room() { HeldRows::Delete } else { HeldRows::Keep };
    let flushed = if params.compact {
        Box::pin(flush_making_room(&s, &tenants, held)).await
    } else {
        s.shards.flush().await
    };
    if let Err(e) = flushed {
        return error(ErrorClass::Unavailable, &format!("{e:#}"));
    }
    if params.compact
        && let Err(e) = s.compact(&tenants, held).await
    {
        return error(ErrorClass::Unavailable, &format!("compaction: {e:#}"));
    }
    if let Err(e) = s.roles.back_up_alerting(None).await {
        return error(
            ErrorClass::Unavailable,
            &format!("the rows are flushed, but not the alerting state: {e}"),
        );
    }
    StatusCode::NO_CONTENT.into_response()
}

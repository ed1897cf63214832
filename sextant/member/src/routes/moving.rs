//! The steps of `sextant move` within the single process, and its refusal of the changes that bypass the shards.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::{RawQuery, Request, State},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
};
use serde::Deserialize;
use serde_json::json;
use sextant_ingester::{Ingester, Move};
use sextant_model::ErrorClass;
use sextant_security::{
    Right,
    routes::{self, Access, Mount},
};
use sextant_server::{error, plain_error};

use crate::{overview::Overview, shards::Shards};

/// What changes the store without the right to write or to administer a tenant.
const OTHER_CHANGES: [&routes::Route; 5] =
    [routes::CREATE_TOKEN, routes::REVOKE_TOKEN, routes::END_SESSIONS, routes::SIGN_OUT, routes::DROP_BLOCK];

pub(super) fn routes() -> Router<Arc<Overview>> {
    Router::new().mount(routes::MOVE_STATUS, status).mount(routes::MOVE, step)
}

#[derive(Deserialize)]
#[serde(tag = "step", rename_all = "lowercase", deny_unknown_fields)]
enum Step {
    Begin { id: String },
    Flush { id: String },
    Pause { id: String },
    Resume { id: String },
    Finish { id: String, to: String },
    Cancel {},
}

fn moving(s: &Overview) -> Option<&Move> {
    s.shards.ingester()?.moving.get()
}

fn in_cluster() -> Response {
    error(
        ErrorClass::BadRequest,
        "only a single process can move its data, and this one belongs to a cluster",
    )
}

async fn status(State(s): State<Arc<Overview>>) -> Response {
    let Some(moving) = moving(&s) else { return in_cluster() };
    Json(json!({"store": moving.store(), "moved_to": moving.moved_to()})).into_response()
}

async fn step(State(s): State<Arc<Overview>>, RawQuery(query): RawQuery) -> Response {
    let Some(moving) = moving(&s) else { return in_cluster() };
    let step = match serde_urlencoded::from_str(query.as_deref().unwrap_or("")) {
        Ok(step) => step,
        Err(e) => return error(ErrorClass::BadRequest, &e.to_string()),
    };
    let done = async {
        match step {
            Step::Begin { id } => moving.begin(&id),
            Step::Flush { id } => {
                s.shards.flush().await.map_err(|e| format!("{e:#}"))?;
                moving.check_owner(&id)?;
            }
            Step::Pause { id } => {
                moving.pause(&id)?;
                hand_over(&s).await.map_err(|e| format!("{e:#}"))?;
            }
            Step::Resume { id } => moving.resume(&id)?,
            Step::Finish { id, to } => moving.finish(&id, &to)?,
            Step::Cancel {} => moving.cancel()?,
        }
        Ok::<_, String>(())
    };
    match done.await {
        Ok(()) => status(State(s)).await,
        Err(reason) => error(ErrorClass::Unavailable, &reason),
    }
}

/// Puts all that is only in the data directory into the store.
async fn hand_over(s: &Overview) -> anyhow::Result<()> {
    s.shards.flush().await?;
    s.roles.back_up_alerting(None).await?;
    s.roles.hand_over_alerts().await
}

/// Makes the routes that change silences, rules or dashboards fail while the data moves.
pub fn guard(shards: &Shards, routes: Router) -> Router {
    let Shards::Here(ingester, _) = shards else { return routes };
    routes.layer(from_fn_with_state(ingester.clone(), refuse_changes))
}

async fn refuse_changes(State(ingester): State<Arc<Ingester>>, request: Request, next: Next) -> Response {
    let route =
        routes::find(request.method(), request.uri().path()).ok().filter(|_| !request.method().is_safe());
    let is_change = |route: &routes::Route| {
        let changes = matches!(route.access, Access::Tenants(Right::Write | Right::Admin));
        // The shards refuse rows, with the error of each protocol.
        changes && !route.is_ingest() || OTHER_CHANGES.contains(&route)
    };
    if !route.is_some_and(is_change) {
        return next.run(request).await;
    }
    let served = async {
        ingester.check_staying()?;
        let response = next.run(request).await;
        ingester.check_staying().map(|()| response)
    };
    served.await.unwrap_or_else(|reason| plain_error(ErrorClass::Unavailable, &reason))
}

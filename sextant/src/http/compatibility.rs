//! The routes that show and change the compatibility level.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::{RawQuery, State},
    response::{IntoResponse, Response},
};
use serde::Deserialize;
use sextant_model::ErrorClass;
use sextant_security::routes::{self, Mount};
use sextant_server::{Process, error};

use crate::compatibility::{Change, Keeper, Refused};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Params {
    action: Change,
}

pub fn mount(process: &mut Process, keeper: Arc<Keeper>) {
    let router = Router::new().mount(routes::COMPATIBILITY, show).mount(routes::CHANGE_COMPATIBILITY, change);
    process.routes.root.push(router.with_state(keeper));
}

async fn show(State(keeper): State<Arc<Keeper>>) -> Response {
    match keeper.handle.record() {
        Some(record) => Json(record).into_response(),
        None => error(ErrorClass::Unavailable, "no ingester of the cluster responds"),
    }
}

async fn change(State(keeper): State<Arc<Keeper>>, RawQuery(query): RawQuery) -> Response {
    let action = match serde_urlencoded::from_str(query.as_deref().unwrap_or_default()) {
        Ok(Params { action }) => action,
        Err(e) => return error(ErrorClass::BadRequest, &e.to_string()),
    };
    // Spawned, so that a client that disconnects does not cancel it halfway.
    match tokio::spawn(async move { keeper.change(action).await }).await {
        Ok(Ok(record)) => Json(record).into_response(),
        Ok(Err(e)) if e.is::<Refused>() => error(ErrorClass::BadRequest, &e.to_string()),
        Ok(Err(e)) => error(ErrorClass::Unavailable, &format!("{e:#}")),
        Err(e) => error(ErrorClass::Internal, &e.to_string()),
    }
}

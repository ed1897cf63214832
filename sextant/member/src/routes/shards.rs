//! The routes that show and change the shard layout.

use std::{sync::Arc, time::Duration};

use axum::{
    Json, Router,
    extract::{RawQuery, State},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use serde::Deserialize;
use sextant_model::ErrorClass;
use sextant_security::routes::{self, Mount};
use sextant_server::error;
use sextant_shard::{Layout, LayoutChange};

use crate::{overview::Overview, shards::Shards};

pub fn routes() -> Router<Arc<Overview>> {
    Router::new().mount(routes::SHARDS, show).mount(routes::CHANGE_SHARDS, change)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Params {
    count: u32,
    tenant: Option<String>,
    delay: Option<String>,
}

fn parse(query: &str) -> Result<(LayoutChange, Duration), String> {
    let Params { count, tenant, delay } = serde_urlencoded::from_str(query).map_err(|e| e.to_string())?;
    let delay = delay.map_or(Ok(Layout::DELAY), |text| humantime::parse_duration(&text));
    Ok((LayoutChange { tenant, shards: count }, delay.map_err(|e| format!("delay: {e}"))?))
}

/// `if_pending` is the status while a change is not complete.
fn respond(shards: &Shards, if_pending: StatusCode) -> Response {
    let status = match shards {
        Shards::Here(ingester, _) => Some(ingester.layout_status()),
        Shards::Cluster(cluster) => cluster.layout_status(),
    };
    match status {
        Some(status) if status.pending.is_empty() => Json(status).into_response(),
        Some(status) => (if_pending, Json(status)).into_response(),
        None => error(ErrorClass::Unavailable, "no ingester of the cluster responds"),
    }
}

async fn show(State(s): State<Arc<Overview>>) -> Response {
    respond(&s.shards, StatusCode::OK)
}

async fn change(State(s): State<Arc<Overview>>, RawQuery(query): RawQuery) -> Response {
    let (change, delay) = match parse(query.as_deref().unwrap_or("")) {
        Ok(parsed) => parsed,
        Err(reason) => return error(ErrorClass::BadRequest, &reason),
    };
    let shards = s.shards.clone();
    // Spawned, so that a client that disconnects does not cancel it halfway.
    let changed = tokio::spawn(async move {
        match shards {
            Shards::Here(ingester, _) => ingester.change_layout(&change, delay).await,
            Shards::Cluster(cluster) => cluster.change_layout(&change, delay).await,
        }
    });
    match changed.await {
        Ok(Ok(())) => respond(&s.shards, StatusCode::ACCEPTED),
        Ok(Err(e)) => error(e.class, &e.reason),
        Err(e) => error(ErrorClass::Internal, &e.to_string()),
    }
}

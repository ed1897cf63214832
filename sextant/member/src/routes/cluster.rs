//! Routes about the cluster: its status, the changes of members, and a recovery.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::{Path, RawQuery, State},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use serde::Deserialize;
use sextant_cluster_client::{CallError, Refusal, recovery::RecoveryError};
use sextant_model::ErrorClass;
use sextant_replication::metadata::MemberState;
use sextant_security::routes::{self, Mount};
use sextant_server::{error, not_found};

use crate::{cluster::Cluster, overview::Overview};

pub(super) fn routes() -> Router<Arc<Overview>> {
    Router::new().mount(routes::CLUSTER_STATUS, status).mount(routes::CHANGE_MEMBER, change)
}

fn no_cluster() -> Response {
    error(ErrorClass::NotFound, "there is no cluster: all roles run in a single process")
}

fn conflict(reason: &str) -> Response {
    (StatusCode::CONFLICT, error(ErrorClass::Unprocessable, reason)).into_response()
}

async fn status(State(s): State<Arc<Overview>>) -> Response {
    let Some(cluster) = s.shards.cluster() else { return no_cluster() };
    let (mut report, conflicts) = tokio::join!(cluster.status(), s.conflicts());
    report.problems.extend(conflicts);
    Json(report).into_response()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MemberParams {
    member: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RecoverParams {
    #[serde(default)]
    accept_data_loss: bool,
    /// The ids of the only nodes that may be given up, separated by commas.
    barred: Option<String>,
}

async fn change(
    State(s): State<Arc<Overview>>,
    Path(change): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    let (cluster, query) = (s.shards.cluster(), query.unwrap_or_default());
    let state = match change.as_str() {
        "drain" => MemberState::Draining,
        "remove" => MemberState::Left,
        "activate" => MemberState::Active,
        "recover" => return recover(cluster, &query).await,
        _ => return not_found().await,
    };
    let MemberParams { member } = match serde_urlencoded::from_str(&query) {
        Ok(params) => params,
        Err(e) => return error(ErrorClass::BadRequest, &e.to_string()),
    };
    let Some(cluster) = cluster else { return no_cluster() };
    match cluster.set_member(&member, state).await {
        Some(Ok(())) => StatusCode::NO_CONTENT.into_response(),
        Some(Err(CallError::Refused { refusal: Refusal::Refused(reason), .. })) => conflict(&reason),
        Some(Err(e)) => error(
            ErrorClass::Unavailable,
            &format!("the metadata cannot be changed; see `sextant status` ({e})"),
        ),
        None => error(ErrorClass::NotFound, &format!("no ingester named {member:?}")),
    }
}

async fn recover(cluster: Option<&Arc<Cluster>>, query: &str) -> Response {
    let RecoverParams { accept_data_loss, barred } = match serde_urlencoded::from_str(query) {
        Ok(params) => params,
        Err(e) => return error(ErrorClass::BadRequest, &e.to_string()),
    };
    let Some(cluster) = cluster.cloned() else { return no_cluster() };
    // Spawned, so that it is not cancelled halfway if the caller disconnects.
    match tokio::spawn(async move { cluster.recover(accept_data_loss, barred.as_deref()).await }).await {
        Ok(Ok(recovery)) => Json(recovery).into_response(),
        Ok(Err(RecoveryError::Refused(reason))) => conflict(&reason),
        Ok(Err(e)) => error(ErrorClass::Unavailable, &e.to_string()),
        Err(e) => error(ErrorClass::Internal, &e.to_string()),
    }
}

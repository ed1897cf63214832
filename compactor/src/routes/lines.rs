//! Loki's log deletion API, `/loki/api/v1/delete`. Like series deletion, it is rejected unless `http.admin_api` is
//! enabled.
//!
//! A request is a LogQL query, and deletes the lines that this query returns. Its names are thus never resolved.
//!
//! A deletion takes effect before the response is sent: queries stop returning the lines. The compactor later rewrites
//! the blocks without them. A request's status is `received` until then, and `processed` afterwards.

mod query;

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::{RawQuery, State},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use serde_json::{Value, json};
use sextant_limits::ResolvedMatcher;
use sextant_model::{ErrorClass, Matcher};
use sextant_security::routes::{self, Mount};
use sextant_server::{Params, Tenants, one_tenant, plain, plain_error};
use sextant_shard::{LINE_FIELD, LINE_TEXT};
use sextant_storage::StorageError;
use sextant_storage_compaction::{LogDeletion, SeriesDeletion, delete_lines};
use sextant_tables::Signal;

use self::query::LineDeletionQuery;
use super::Admin;

/// The routes, below `/loki/api/v1`.
pub fn routes(admin: Admin) -> Router {
    Router::new()
        .mount(routes::LOKI_DELETE, delete)
        .mount(routes::LOKI_DELETIONS, list)
        .mount(routes::LOKI_CANCEL_DELETION, cancel)
        .with_state(admin)
}

async fn delete(
    State(admin): State<Admin>,
    Extension(tenants): Extension<Tenants>,
    RawQuery(query): RawQuery,
    body: Bytes,
) -> Response {
    if !admin.enabled {
        return plain(StatusCode::FORBIDDEN, "deletion is disabled; enable it with http.admin_api");
    }
    let asked = one_tenant(&tenants)
        .and_then(|tenant| Ok((tenant, LineDeletionQuery::parse(&Params::parse(query.as_deref(), &body))?)));
    let (tenant, asked) = match asked {
        Ok(asked) => asked,
        Err(reason) => return plain_error(ErrorClass::BadRequest, &reason),
    };
    let (start, end) = (asked.start, asked.end);
    if let Err(reason) = check_names(&asked.matchers) {
        return plain_error(ErrorClass::BadRequest, &reason);
    }
    let deletion =
        SeriesDeletion { tenant: tenant.id().clone(), selectors: vec![asked.matchers], start, end };
    let id = match delete_lines(&*admin.shards, &admin.manifests, &deletion).await {
        Ok(id) => id,
        Err(e) => {
            return plain_error(e.class(), &format!("the deletion is incomplete; retry it: {e}"));
        }
    };
    let record = LogDeletion { id, query: asked.query, start, end };
    match record.record(&**admin.manifests.store(), &deletion.tenant).await {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(e) => {
            plain_error(e.class(), &format!("the lines were deleted, but the request was not recorded: {e}"))
        }
    }
}

/// Refuses a slip such as `levle!="error"`, which every stream matches.
fn check_names(matchers: &[Matcher]) -> Result<(), String> {
    for matcher in matchers.iter().filter(|m| m.name != LINE_TEXT && !m.name.starts_with(LINE_FIELD)) {
        ResolvedMatcher::deleted_by(Signal::Logs, std::slice::from_ref(matcher))?;
    }
    Ok(())
}

async fn list(State(admin): State<Admin>, Extension(tenants): Extension<Tenants>) -> Response {
    match requests(&admin, &tenants).await {
        Ok(all) => Json(all).into_response(),
        Err(response) => response,
    }
}

/// All deletion requests, in Loki's format.
async fn requests(admin: &Admin, tenants: &Tenants) -> Result<Vec<Value>, Response> {
    let tenant = one_tenant(tenants).map_err(|reason| plain_error(ErrorClass::BadRequest, &reason))?;
    let failed = |e: StorageError| plain_error(e.class(), &e.to_string());
    let manifest = admin.manifests.logs().refresh(&tenant).await.map_err(failed)?;
    let all = LogDeletion::all(&**admin.manifests.store(), &tenant).await.map_err(failed)?;
    let seconds = |ms: i64| if ms % 1000 == 0 { json!(ms / 1000) } else { json!(ms as f64 / 1000.0) };
    let shown = |d: LogDeletion| {
        let tombstone = manifest.tombstones.iter().find(|t| t.id == d.id);
        let is_open = tombstone.is_some_and(|t| manifest.blocks.iter().any(|b| t.applies_to(b)));
        json!({
            "request_id": d.id.to_string(),
            "start_time": seconds(d.start),
            "end_time": seconds(d.end),
            "query": d.query,
            "status": if is_open { "received" } else { "processed" },
            "created_at": seconds(d.id.created_ms()),
        })
    };
    Ok(all.into_iter().map(shown).collect())
}

/// Deletions cannot be cancelled, so this only returns the appropriate error.
async fn cancel(
    State(admin): State<Admin>,
    Extension(tenants): Extension<Tenants>,
    RawQuery(query): RawQuery,
) -> Response {
    let params = Params::parse(query.as_deref(), b"");
    let Some(id) = params.get("request_id").filter(|id| !id.is_empty()) else {
        return plain_error(ErrorClass::BadRequest, "request_id not set");
    };
    match requests(&admin, &tenants).await {
        Ok(all) if all.iter().any(|r| r["request_id"] == id) => plain_error(
            ErrorClass::BadRequest,
            "deletion of request which is in process or already processed is not allowed",
        ),
        Ok(_) => plain(StatusCode::NOT_FOUND, "could not find delete request with given id"),
        Err(response) => response,
    }
}

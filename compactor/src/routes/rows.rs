//! Deletes rows of a table: `/api/v1/admin/tables/{table}/delete`.

use axum::{
    Extension, Router,
    body::Bytes,
    extract::{Path, RawQuery, State},
    http::{HeaderMap, StatusCode},
    response::{IntoResponse, Response},
};
use sextant_model::ErrorClass;
use sextant_security::routes::{self, Mount};
use sextant_server::{Tenants, error};
use sextant_storage_compaction::delete_rows;
use sextant_tables::{Signal, Table};

use super::{Admin, resolve, series::deletion_of};

/// The routes, below `/api/v1`.
pub fn routes(admin: Admin) -> Router {
    Router::new().mount(routes::DELETE_ROWS, delete).with_state(admin)
}

async fn delete(
    State(admin): State<Admin>,
    Path(name): Path<String>,
    Extension(tenants): Extension<Tenants>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if let Some(refusal) = admin.refusal() {
        return refusal;
    }
    let Some(table) = Table::all().into_iter().find(|table| table.name() == name) else {
        return error(
            ErrorClass::NotFound,
            &format!("unknown table {name:?}, expected one of {:?}", Table::all()),
        );
    };
    let mut deletion = match deletion_of(&tenants, query.as_deref(), &headers, &body) {
        Ok(deletion) => deletion,
        Err(reason) => return error(ErrorClass::BadRequest, &reason),
    };
    deletion.selectors = match resolve(Signal::Table(table), &deletion.selectors) {
        Ok(selectors) => selectors,
        Err(e) => return error(ErrorClass::BadRequest, &format!("invalid parameter \"match[]\": {e}")),
    };
    match delete_rows(&*admin.shards, &admin.manifests, table, &deletion).await {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(e) => error(e.class(), &format!("the deletion is incomplete, retry the request: {e}")),
    }
}

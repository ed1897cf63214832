//! The route for the uploads of Kubernetes agents.

use std::sync::Arc;

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::State,
    http::{HeaderMap, StatusCode, Uri},
    response::{IntoResponse, Response},
};
use sextant_security::routes::{self, Mount};
use sextant_server::Tenants;
use sextant_storage_table::TableSource;

use super::traces::{failure, tenant};
use crate::Distributor;

/// How many reasons a response gives.
const REASONS_MAX: usize = 10;

pub fn routes(distributor: Arc<Distributor>, source: TableSource) -> Router {
    Router::new().mount(routes::KUBERNETES_UPLOAD, upload).with_state((distributor, source))
}

async fn upload(
    State((distributor, source)): State<(Arc<Distributor>, TableSource)>,
    Extension(tenants): Extension<Tenants>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let tenant = tenant(&distributor, &tenants, uri.query().unwrap_or(""), &headers);
    match async { distributor.upload(&source, &tenant?, &headers, body).await }.await {
        Ok(reasons) if reasons.is_empty() => StatusCode::NO_CONTENT.into_response(),
        Ok(mut reasons) => {
            reasons.truncate(REASONS_MAX);
            tracing::warn!(reason = reasons[0], "rejected a part of an agent's upload");
            Json(serde_json::json!({"status": "success", "warnings": reasons})).into_response()
        }
        Err(error) => failure(&error),
    }
}

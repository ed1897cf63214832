//! `GET /api/v1/ha_tracker`: the elected replica of each of a tenant's clusters.

use axum::{
    Extension, Json, Router,
    extract::State,
    response::{IntoResponse, Response},
};
use chrono::{DateTime, SecondsFormat};
use serde_json::json;
use sextant_kv::Store;
use sextant_model::clock;
use sextant_process::Process;
use sextant_security::routes::{self, Mount};
use sextant_server::{Tenants, error};

use super::election::{Record, prefix};

/// Adds the route to `process`. `store` must cover [`super::HA_PREFIX`].
pub fn serve_ha_status(process: &mut Process, store: Store) {
    process.routes.prometheus.push(Router::new().mount(routes::HA_TRACKER, list).with_state(store));
}

async fn list(State(store): State<Store>, Extension(tenants): Extension<Tenants>) -> Response {
    if let Err(e) = store.sync().await {
        return error(e.class(), &e.to_string());
    }
    let time =
        |ms| DateTime::from_timestamp_millis(ms).map(|t| t.to_rfc3339_opts(SecondsFormat::Millis, true));
    let (table, now_ms, mut data) = (store.view(), clock::now_ms(), Vec::new());
    for tenant in tenants.0.iter() {
        let prefix = prefix(tenant);
        for (key, value) in table.scan(&prefix) {
            let Some(record) = Record::read(value, now_ms) else { continue };
            data.push(json!({
                "tenant": tenant.as_str(),
                "cluster": &key[prefix.len()..],
                "replica": record.replica,
                "electedAt": time(record.elected_ms),
                "lastSeenAt": time(record.seen_ms),
            }));
        }
    }
    Json(json!({"status": "success", "data": data})).into_response()
}

//! The route that agents of release 0.5.0 poll. Without this response, a new one falls back to the defaults of release 0.3.0.

use axum::{Json, Router};
use serde_json::json;
use sextant_process::Process;
use sextant_security::routes::{self, Mount};

pub fn mount(process: &mut Process) {
    process
        .routes
        .root
        .push(Router::new().mount(routes::COMPATIBILITY, async || Json(json!({"level": "0.5"}))));
}

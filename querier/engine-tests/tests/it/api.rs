//! A blocking client of a [`Stack`], which sends queries to the HTTP handlers without a socket.

use std::sync::Arc;

use axum::{
    Router,
    body::{Body, to_bytes},
    http::{HeaderMap, HeaderValue, Request, header::CONTENT_TYPE},
};
use serde_json::{Value, json};
use sextant_limits::{Limits, TenantLimits};
use sextant_model::{ScopedTenant, TenantId};
use sextant_proto::{SeriesWrite, WriteRequest, WriteSink};
use sextant_querier_api::http::{loki_routes, query_routes};
use sextant_server::Tenants;
use tokio::runtime::{Builder, Runtime};
use tower::ServiceExt;

use crate::stack::Stack;

pub struct Api {
    pub stack: Stack,
    /// Queries read all of them, and writes go to the first.
    pub tenants: Vec<ScopedTenant>,
    routes: Router,
    pub runtime: Runtime,
    pub dir: tempfile::TempDir,
}

impl Api {
    /// `limits` are entries of a YAML map.
    pub fn start(limits: &str) -> Self {
        Self::with_shards(1, limits)
    }

    pub fn with_shards(shards: u32, limits: &str) -> Self {
        let runtime = Builder::new_multi_thread().thread_stack_size(8 << 20).enable_all().build().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let stack = runtime.block_on(Stack::open(dir.path(), shards, 1));
        let limits = Limits::from_yaml(&format!("defaults: {{{limits}}}"), &TenantLimits::default());
        stack.limits.replace(limits.unwrap());
        stack.querier.cache_results(64 << 20);
        stack.querier.spill_to(&dir.path().join("spill"), 1 << 30).unwrap();
        let routes = query_routes(stack.querier.clone(), Arc::default())
            .nest("/loki", loki_routes(stack.querier.clone()));
        Self { stack, tenants: vec![TenantId::anonymous().unrestricted()], routes, runtime, dir }
    }

    pub fn write_series(&self, series: Vec<SeriesWrite>) {
        let request = WriteRequest { series, ..WriteRequest::default() };
        self.runtime.block_on(self.stack.distributor.write(&self.tenants[0], request)).unwrap();
    }

    pub fn push_lines(&self, labels: &Value, lines: &[(i64, String)]) {
        let values: Value = lines.iter().map(|(t, line)| json!([t.to_string(), line])).collect();
        let body = json!({"streams": [{"stream": labels, "values": values}]}).to_string();
        let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        let answer = self.runtime.block_on(self.stack.distributor.loki_push(
            (&self.tenants[0]).into(),
            &headers,
            body.into(),
        ));
        assert_eq!(answer.status, 204, "{answer:?}");
    }

    pub fn flush(&self) {
        self.runtime.block_on(self.stack.ingester.flush_now()).unwrap();
    }

    fn post(&self, path: &str, content_type: &str, body: String) -> (u16, String) {
        self.send(Request::post(path).header(CONTENT_TYPE, content_type), body)
    }

    pub fn send(&self, request: axum::http::request::Builder, body: String) -> (u16, String) {
        let request = request.extension(Tenants(self.tenants.clone()));
        let response = self.routes.clone().oneshot(request.body(Body::from(body)).unwrap());
        // Handlers need a larger stack than a test's thread has.
        let (head, body) = self.runtime.block_on(self.runtime.spawn(response)).unwrap().unwrap().into_parts();
        let body = self.runtime.block_on(to_bytes(body, usize::MAX)).unwrap();
        (head.status.as_u16(), String::from_utf8(body.into()).unwrap())
    }

    /// Paths lack `/api/v1`.
    pub fn call(&self, path: &str, params: &[(&str, &str)]) -> (u16, String) {
        self.post(path, "application/x-www-form-urlencoded", serde_urlencoded::to_string(params).unwrap())
    }

    pub fn data(&self, path: &str, params: &[(&str, &str)]) -> Value {
        let (status, body) = self.call(path, params);
        assert_eq!(status, 200, "{path} {params:?}: {body}");
        serde_json::from_str::<Value>(&body).unwrap()["data"].take()
    }

    pub fn sql(&self, parameters: &str, sql: &str) -> (u16, String) {
        self.post(&format!("/sql?{parameters}"), "text/plain", sql.to_owned())
    }
}

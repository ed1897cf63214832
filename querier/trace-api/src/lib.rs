//! The Tempo, Jaeger and Zipkin query APIs, on top of a [`TraceReader`]. `docs/reference/trace-api.md` describes them.
//!
//! **Architecture Invariant:** no DataFusion. Filters from parameters become syntax trees, never query text.

#![forbid(unsafe_code)]

mod call;
mod conditions;
#[doc(hidden)]
pub mod fuzz;
mod jaeger;
mod lookup;
mod otlp;
mod params;
mod shared;
mod tempo;
mod zipkin;

use std::sync::Arc;

use axum::Router;
use sextant_model::ScopedTenant;
use sextant_server::TenantResolver;
use sextant_traceql_eval::reader::TraceReader;

/// The trace APIs of a querier.
#[derive(Clone)]
pub struct TraceApi {
    pub reader: Arc<dyn TraceReader>,
    pub tenants: TenantResolver,
    /// The bytes that the regular expressions of one query of these tenants may take.
    pub regex_budget: Arc<dyn Fn(&[ScopedTenant]) -> usize + Send + Sync>,
}

impl TraceApi {
    /// The HTTP routes, at their full paths. Nesting them would hide Elasticsearch indexes that are named like a prefix.
    pub fn http_routes(&self) -> Router {
        tempo::routes().merge(jaeger::routes()).merge(zipkin::routes()).with_state(self.clone())
    }

    /// The gRPC service `tempopb.StreamingQuerier`, for an HTTP or gRPC listener.
    pub fn grpc_routes(&self) -> Router {
        tempo::grpc_routes(self.clone())
    }
}

//! The Pyroscope query API, on top of a [`ProfileReader`]. `docs/reference/profile-api.md` describes it.
//!
//! **Architecture Invariant:** no DataFusion. A response depends on the selected samples alone, not on how they were read.

#![forbid(unsafe_code)]

mod call;
mod export;
mod flame;
#[doc(hidden)]
pub mod fuzz;
mod gauge;
mod http;
mod mean;
mod rpc;
mod selector;
mod series;
mod shares;
mod time;

use std::sync::Arc;

use axum::Router;
use sextant_limits::LimitsHandle;
use sextant_model::ScopedTenant;
use sextant_profile_eval::ProfileReader;
use sextant_server::TenantResolver;

/// The messages of `querier.v1`, without the fields that Pyroscope 2.2 added.
#[allow(clippy::all, reason = "generated code")]
pub mod wire {
    pub use crate::v1::{
        AnalyzeQueryRequest, AnalyzeQueryResponse, DiffResponse, FlameGraph, FlameGraphDiff, Level,
        ProfileTypesRequest, ProfileTypesResponse, QueryImpact, SelectSeriesRequest, SelectSeriesResponse,
        SeriesRequest, SeriesResponse,
    };

    include!(concat!(env!("OUT_DIR"), "/querier.frozen.rs"));
    include!(concat!(env!("OUT_DIR"), "/querier.frozen.serde.rs"));
}

#[allow(clippy::all, dead_code, reason = "generated code")]
mod v1 {
    include!(concat!(env!("OUT_DIR"), "/querier.v1.rs"));
    include!(concat!(env!("OUT_DIR"), "/querier.v1.serde.rs"));
}

/// The profile API of a querier.
#[derive(Clone)]
pub struct ProfileApi {
    pub reader: Arc<dyn ProfileReader>,
    pub tenants: TenantResolver,
    /// The bytes that the regular expressions of one query of these tenants may take.
    pub regex_budget: Arc<dyn Fn(&[ScopedTenant]) -> usize + Send + Sync>,
    pub limits: LimitsHandle,
}

impl ProfileApi {
    /// The routes below `/pyroscope`, at their full paths.
    pub fn http_routes(&self) -> Router {
        http::routes().with_state(self.clone())
    }

    /// The services `querier.v1.QuerierService` and `settings.v1.SettingsService`, for an HTTP or gRPC listener.
    pub fn rpc_routes(&self, body_max: usize) -> Router {
        rpc::routes(self, body_max)
    }
}

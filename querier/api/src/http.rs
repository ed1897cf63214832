//! The HTTP API: Prometheus' endpoints, SQL, and plans as text. Every path is a public contract.
//!
//! Handlers get the tenants from a request extension that the process sets. They do not know how tenants are
//! identified.

mod answers;
mod caching;
mod cardinality;
mod federate;
mod json;
mod loki;
mod prometheus;
mod remote_read;
mod sql;
mod status;

use std::sync::Arc;

use axum::Router;
use sextant_querier_engine::Querier;
use sextant_server::params;
use sextant_server::{BadParameter, Params, Tenants, plain, push_string};

pub use self::federate::routes as federation_routes;
pub use self::loki::routes as loki_routes;
pub(crate) use self::prometheus::is_form;
pub use self::status::{ServesRulerApi, Surroundings, TargetStates, TargetsSource};

/// The Prometheus API, to be mounted at `/api/v1` and `/prometheus/api/v1`.
pub fn prometheus_routes(querier: Querier, around: Arc<Surroundings>) -> Router {
    query_routes(querier.clone(), around).merge(status::without_rules(querier))
}

/// Like [`prometheus_routes`], without those that the ruler serves.
pub fn query_routes(querier: Querier, around: Arc<Surroundings>) -> Router {
    let with_forms = prometheus::routes(querier.clone())
        .merge(status::routes(querier.clone(), around))
        .merge(cardinality::routes(querier.clone()));
    crate::partial::accept_with_forms(with_forms)
        .merge(crate::partial::accept(remote_read::routes(querier.clone())))
        .merge(sql::routes(querier))
}

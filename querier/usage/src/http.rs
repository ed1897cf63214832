//! The routes, below `/api/v1`.

use std::sync::Arc;

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::{RawQuery, State},
    response::{IntoResponse, Response},
};
use sextant_limits::LimitsHandle;
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_process::Process;
use sextant_querier_engine::QueryError;
use sextant_security::routes::{self, Mount};
use sextant_server::{BadParameter, Params, Tenants, body::bound_queries, error, one_tenant};

use crate::{ReadCounter, Users, preview::preview, stats::stats};

/// Adds the routes to `process`.
pub fn mount(process: &mut Process, counter: Arc<ReadCounter>, users: Users) {
    let routes = Router::new()
        .mount(routes::METRIC_NAMES_STATS, serve_stats)
        .mount(routes::RETENTION_PREVIEW, serve_preview);
    let routes =
        bound_queries(routes.with_state((counter, users, process.limits.clone())), process.body_max());
    process.routes.prometheus.push(routes);
}

async fn serve_stats(
    State((counter, users, _)): State<(Arc<ReadCounter>, Users, LimitsHandle)>,
    Extension(tenants): Extension<Tenants>,
    RawQuery(query): RawQuery,
    form: Bytes,
) -> Result<Response, Failure> {
    let tenant = only(&tenants)?;
    Ok(Json(stats(counter, &users, tenant, &Params::parse(query.as_deref(), &form)).await?).into_response())
}

async fn serve_preview(
    State((counter, _, limits)): State<(Arc<ReadCounter>, Users, LimitsHandle)>,
    Extension(tenants): Extension<Tenants>,
    RawQuery(query): RawQuery,
    form: Bytes,
) -> Result<Response, Failure> {
    let tenant = only(&tenants)?;
    Ok(Json(
        preview(&counter.querier, &limits.current(), tenant, &Params::parse(query.as_deref(), &form)).await?,
    )
    .into_response())
}

fn only(tenants: &Tenants) -> Result<ScopedTenant, BadParameter> {
    one_tenant(tenants).map_err(|_| BadParameter("name exactly one tenant in X-Scope-OrgID".to_owned()))
}

pub(crate) struct Failure(ErrorClass, String);

impl Failure {
    pub fn unavailable(reason: String) -> Self {
        Self(ErrorClass::Unavailable, format!("cannot tell which metrics are used: {reason}"))
    }
}

impl From<BadParameter> for Failure {
    fn from(error: BadParameter) -> Self {
        Self(ErrorClass::BadRequest, error.0)
    }
}

impl From<QueryError> for Failure {
    fn from(error: QueryError) -> Self {
        Self(error.class(), error.to_string())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        error(self.0, &self.1)
    }
}

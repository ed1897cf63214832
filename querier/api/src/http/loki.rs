//! Loki's HTTP API over the querier, to be mounted at `/loki/api/v1`.
//!
//! Times are nanoseconds, fractional seconds or RFC 3339. As in Loki, errors are a line of plain text.

mod answers;
mod body;
mod catalog;
mod fields;
mod params;
mod query;
mod tail;
mod volume;

use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::{Path, RawQuery, State},
    http::{HeaderMap, StatusCode},
    response::{IntoResponse, Response},
    routing::{MethodRouter, any},
};
use sextant_logql::ParseError;
use sextant_model::ErrorClass;
use sextant_promql_eval::EvalError;
use sextant_querier_engine::{LogScope, Querier, QueryError};
use sextant_security::routes::{self, Mount};

use super::{BadParameter, Params, Tenants, plain};

/// An error in Loki's format.
#[derive(Debug)]
pub(super) struct LokiError {
    class: ErrorClass,
    text: String,
}

impl LokiError {
    fn bad(text: impl Into<String>) -> Self {
        Self { class: ErrorClass::BadRequest, text: text.into() }
    }
}

impl From<BadParameter> for LokiError {
    fn from(e: BadParameter) -> Self {
        Self::bad(e.0)
    }
}

impl From<ParseError> for LokiError {
    fn from(e: ParseError) -> Self {
        Self::bad(e.to_string())
    }
}

impl From<EvalError> for LokiError {
    fn from(e: EvalError) -> Self {
        QueryError::from(e).into()
    }
}

impl From<QueryError> for LokiError {
    fn from(e: QueryError) -> Self {
        if matches!(e, QueryError::Internal(_) | QueryError::Storage(_)) {
            tracing::warn!(error = %e, "log query failed");
        }
        // Loki returns 400 for errors that Prometheus reports as unprocessable.
        let class = match e.class() {
            ErrorClass::Unprocessable => ErrorClass::BadRequest,
            other => other,
        };
        Self { class, text: e.to_string() }
    }
}

impl IntoResponse for LokiError {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.class.http()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        plain(status, &self.text)
    }
}

type Answer = Result<Response, LokiError>;

/// The scope, parameters and headers of one request.
pub(super) struct Ask {
    pub scope: LogScope,
    pub params: Params,
    pub headers: HeaderMap,
    /// The `{name}` path parameter, if the route has one.
    pub name: String,
}

impl Ask {
    /// Parses LogQL, and charges its tree and regular expressions to the request.
    fn parse<T>(&self, text: &str, parser: fn(&str) -> Result<T, ParseError>) -> Result<T, LokiError> {
        Ok(sextant_querier_engine::memory::parsing(&self.scope.results, text.len(), || parser(text))??)
    }

    /// Whether the client wants metadata and parsed fields separate from stream labels.
    fn categorizes(&self) -> bool {
        let flags = self.headers.get_all("x-loki-response-encoding-flags");
        flags.iter().any(|v| v.to_str().is_ok_and(|v| v.split(',').any(|f| f.trim() == answers::CATEGORIZE)))
    }
}

/// GET and POST of one endpoint.
fn endpoint<F, Fut>(handler: F) -> MethodRouter<Querier>
where
    F: Fn(Querier, Ask) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output = Answer> + Send + 'static,
{
    let form = move |State(querier): State<Querier>,
                     Extension(Tenants(tenants)): Extension<Tenants>,
                     path: Option<Path<String>>,
                     RawQuery(query): RawQuery,
                     headers: HeaderMap,
                     body: Bytes| {
        let params = Params::parse(query.as_deref(), if super::is_form(&headers) { &body } else { &[] });
        let scope = querier.log_scope(&tenants);
        handler(querier, Ask { scope, params, headers, name: path.map_or_else(String::new, |p| p.0) })
    };
    any(form)
}

/// All routes.
pub fn routes(querier: Querier) -> Router {
    let all = Router::new()
        .mount(routes::LOKI_QUERY, endpoint(query::instant))
        .mount(routes::LOKI_QUERY_RANGE, endpoint(query::range))
        .mount(routes::LOKI_EXPLAIN, endpoint(query::explain))
        .mount(routes::LOKI_FORMAT_QUERY, endpoint(query::format))
        .mount(routes::LOKI_TAIL, tail::tail)
        .mount(routes::LOKI_LABELS, endpoint(catalog::labels))
        .mount(routes::LOKI_LABEL_VALUES, endpoint(catalog::label_values))
        .mount(routes::LOKI_SERIES, endpoint(catalog::series))
        .mount(routes::LOKI_STATS, endpoint(volume::stats))
        .mount(routes::LOKI_VOLUME, endpoint(volume::volume))
        .mount(routes::LOKI_VOLUME_RANGE, endpoint(volume::volume_range))
        .mount(routes::LOKI_DETECTED_LABELS, endpoint(catalog::detected_labels))
        .mount(routes::LOKI_FIELDS, endpoint(fields::fields))
        .mount(routes::LOKI_FIELD_VALUES, endpoint(fields::values))
        .mount(routes::LOKI_PATTERNS, endpoint(fields::patterns))
        .mount(routes::LOKI_LIMITS, endpoint(drilldown_limits))
        .mount(routes::LOKI_BUILD_INFO, build_info);
    crate::partial::accept_with_forms(all.with_state(querier))
}

async fn build_info() -> Response {
    let version = env!("CARGO_PKG_VERSION");
    Json(serde_json::json!({
        "version": version, "revision": "", "branch": "", "buildUser": "", "buildDate": "", "goVersion": "",
    }))
    .into_response()
}

/// Returns the tenant limits that Grafana's Logs Drilldown requests.
async fn drilldown_limits(querier: Querier, ask: Ask) -> Answer {
    let limits = querier.limits(&ask.scope.tenants);
    let seconds = |d: sextant_limits::LimitDuration| d.get().map_or(0, |d| d.as_secs());
    Ok(Json(serde_json::json!({
        "limits": {
            "discover_log_levels": limits.discover_log_levels,
            "discover_service_name": if limits.discover_service_name {
                vec!["service", "app", "application", "app_name", "name", "app_kubernetes_io_name", "container",
                    "container_name", "k8s_container_name", "component", "workload", "job", "k8s_job_name"]
            } else {
                Vec::new()
            },
            "log_level_fields": ["level", "LEVEL", "Level", "Severity", "severity", "SEVERITY", "lvl", "LVL", "Lvl"],
            "max_entries_limit_per_query": limits.max_entries_limit_per_query,
            "max_line_size_truncate": limits.truncate_long_lines,
            "max_query_bytes_read": "0B",
            "max_query_length": format!("{}s", seconds(limits.max_query_range)),
            "max_query_lookback": "0s",
            "max_query_range": "0s",
            "max_query_series": limits.max_query_series,
            "metric_aggregation_enabled": false,
            "otlp_config": {},
            "pattern_persistence_enabled": false,
            "query_timeout": format!("{}s", seconds(limits.max_query_time)),
            "retention_period": format!("{}s", seconds(limits.log_retention)),
            "retention_stream": limits.log_retention_streams,
            "volume_enabled": true,
            "volume_max_series": params::VOLUMES_MAX,
        },
        "pattern_ingester_enabled": true,
        "version": env!("CARGO_PKG_VERSION"),
    }))
    .into_response())
}

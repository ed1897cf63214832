//! Refuses an HTTP or Flight request that asks for another SQL dialect.

use axum::http::HeaderMap;
use sextant_querier_engine::QueryError;

/// For clients that cannot add a parameter.
const HEADER: &str = "x-sextant-sql-dialect";

pub(crate) fn check(parameter: Option<&str>, headers: &HeaderMap) -> Result<(), QueryError> {
    let header = headers.get(HEADER).map(|value| String::from_utf8_lossy(value.as_bytes()));
    let Some(name) = parameter.or(header.as_deref()) else { return Ok(()) };
    sextant_querier_sql::check_dialect(name).map_err(|error| QueryError::BadRequest(error.message))
}

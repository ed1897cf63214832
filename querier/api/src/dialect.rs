//! How an HTTP or Flight request chooses its SQL dialect.

use axum::http::HeaderMap;
use sextant_querier_engine::{Querier, QueryError, sql::Dialect};

/// For clients that cannot add a parameter.
const HEADER: &str = "x-sextant-sql-dialect";

pub(crate) fn of_request(
    parameter: Option<&str>,
    headers: &HeaderMap,
    querier: &Querier,
) -> Result<Dialect, QueryError> {
    let header = headers.get(HEADER).map(|value| String::from_utf8_lossy(value.as_bytes()));
    match parameter.or(header.as_deref()) {
        Some(name) => name.parse::<Dialect>().map_err(|error| QueryError::BadRequest(error.message)),
        None => Ok(querier.sql_dialect()),
    }
}

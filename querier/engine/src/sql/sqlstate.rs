//! The SQLSTATE of each error of the engine.

use sextant_querier_sql::error::PgError;

use crate::{error::QueryError, session::TooComplex};

impl From<QueryError> for PgError {
    fn from(error: QueryError) -> Self {
        let code = match &error {
            QueryError::Forbidden(_) => "42501",
            QueryError::BadRequest(_) => "42000",
            QueryError::Execution(_) => "22000",
            QueryError::Limit(_) | QueryError::Overloaded(_) => "53400",
            QueryError::Timeout(after) => {
                return Self::new(
                    "57014",
                    format!("canceling statement due to statement timeout ({after:?})"),
                )
                .with_hint("Narrow the query, or raise querier.timeout (and statement_timeout, if set).");
            }
            QueryError::Cancelled => {
                return Self::new("57014", "canceling statement due to user request");
            }
            QueryError::Shard(_) | QueryError::Storage(_) | QueryError::Worker(_) => "58030",
            QueryError::Internal(_) => "XX000",
        };
        Self::new(code, error.to_string())
    }
}

impl From<TooComplex> for PgError {
    fn from(error: TooComplex) -> Self {
        Self::new("54001", error.to_string()).with_hint("Replace long chains of OR with IN (…) or = ANY (…).")
    }
}

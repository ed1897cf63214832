//! Checks the name of the SQL dialect, which a client may state.

use crate::error::PgError;

/// Accepts only `postgres`. A statement that was written for another dialect could silently have other results.
pub fn check_dialect(name: &str) -> Result<(), PgError> {
    let message = match &*name.to_ascii_lowercase() {
        "postgres" => return Ok(()),
        "datafusion" => "the SQL dialect datafusion was removed: stop choosing a dialect, and check that the statement means the same in PostgreSQL".to_owned(),
        _ => format!("unknown SQL dialect \"{name:.64}\": expected postgres"),
    };
    Err(PgError::new("22023", message))
}

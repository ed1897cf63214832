//! Says whether a sender should retry, for every protocol and signal (ADR 39).
//!
//! Only a request that failed as a whole, with a [`WriteError`], can be told to wait. The rows that a summary lists as rejected are
//! never retried, even if they are all that the request had: the sender's other data would wait behind them. Only the cloud
//! receivers differ, because their senders have no final response that keeps a backup.

use sextant_model::ErrorClass;
use sextant_proto::{LASTING_LIMIT_HEADER, WriteError};

/// How a protocol without a partial success reports rejected rows. Not 413, which vmagent retries.
pub(crate) const REJECTED_ROWS: ErrorClass = ErrorClass::BadRequest;

/// The headers of the response to a request that failed as a whole.
pub(crate) fn retry_headers(error: &WriteError) -> Vec<(&'static str, String)> {
    let mut headers = Vec::new();
    if error.class == ErrorClass::TooManyRequests {
        // Without it, an agent of 0.5.0 searches the message for the name of a limit.
        headers.push((LASTING_LIMIT_HEADER, false.to_string()));
    }
    if let Some(seconds) = error.retry_after_s {
        headers.push(("Retry-After", seconds.to_string()));
    }
    headers
}

//! Errors of delivery.

use std::{fmt::Display, time::Duration};

/// Why an attempt failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryError {
    /// Sending the same notification again would fail again.
    #[error("{reason}")]
    Permanent { reason: String },
    /// Try again, but not before `after` if the service asked for that.
    #[error("{reason}")]
    Retryable { reason: String, after: Option<Duration> },
}

pub(crate) type Result<T, E = DeliveryError> = std::result::Result<T, E>;

pub(crate) fn permanent(reason: impl Display) -> DeliveryError {
    DeliveryError::Permanent { reason: reason.to_string() }
}

pub(crate) fn retryable(reason: impl Display) -> DeliveryError {
    DeliveryError::Retryable { reason: reason.to_string(), after: None }
}

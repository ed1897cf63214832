//! Alerting: receivers.

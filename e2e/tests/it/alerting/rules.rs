//! Alerting: rules.

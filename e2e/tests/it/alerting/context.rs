//! Alerting: context.

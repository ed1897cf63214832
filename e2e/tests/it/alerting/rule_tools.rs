//! Alerting: rule tools.

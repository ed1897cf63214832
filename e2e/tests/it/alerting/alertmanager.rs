//! Alerting: alertmanager.

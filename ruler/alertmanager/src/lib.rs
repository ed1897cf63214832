//! The built-in Alertmanager.

#![forbid(unsafe_code)]

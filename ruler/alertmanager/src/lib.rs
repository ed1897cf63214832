//! The built-in Alertmanager.

#![forbid(unsafe_code)]

mod start;

pub use start::{Dependencies, Handle, KEYS, describe_metrics, start};

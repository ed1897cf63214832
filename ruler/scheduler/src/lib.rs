//! Stores rule groups, runs them, and serves their APIs.
//!
//! Every [`Source`] puts its groups into the alerting state through the [`Catalog`]. The ruler that holds a group's lease evaluates it,
//! commits its alerts, and then sends what is committed. Any process with a copy of the state can serve the [`read_routes`].
//!
//! **Architecture Invariant:** only committed alerts are sent, and a firing alert is deleted only together with the record of its end.

#![forbid(unsafe_code)]

mod api;
mod backoff;
mod builtin;
mod catalog;
mod delivery;
mod discovery;
mod external;
mod files;
mod firing;
mod group;
mod heartbeat;
mod keys;
mod metrics;
mod owners;
mod permits;
mod prometheus_file;
mod start;
mod supervisor;
#[cfg(test)]
mod tests;
mod trouble;

/// The generated messages of `protos/scheduler.proto`.
mod messages {
    include!(concat!(env!("OUT_DIR"), "/sextant.scheduler.v1.rs"));
}

pub use api::load_object;
pub use builtin::BuiltinRules;
pub use catalog::{Catalog, Namespace, StoredGroup};
pub use discovery::{ServiceDiscovery, Targets};
pub use files::rule_file_texts;
pub use firing::firing_alerts;
pub use keys::{Source, TEXTS, count_limited_groups, group_text, uploaded_prefixes};
pub use metrics::describe_metrics;
pub use owners::follow_teams;
pub use prometheus_file::{check_prometheus_file, fuzz_prometheus_file};
pub use start::{Dependencies, KEYS, Scheduler, api_catalog, read_routes, serve_ruler_apis, start};
pub use trouble::{Trouble, is_heartbeat};

/// Ends the [`Namespace::name`] of a PrometheusServiceLevel, since a PrometheusRule may have the same name.
pub const OBJECTIVES_SUFFIX: &str = ":objectives";

//! The built-in Alertmanager: alerts, silences, API v2 and the dispatch of notifications.
//!
//! Everything durable is in the alerting state (`records`). Every ruler indexes it (`state`) and serves the API from it. The holder of a
//! tenant's lease also dispatches (`dispatch`).
//!
//! **Architecture Invariant:** nothing is delivered before its intent is committed, and only a tenant's dispatcher writes its
//! notification log. Only the alert that the state is unavailable is committed to memory instead (`standby`).

#![forbid(unsafe_code)]

mod alerts;
mod api;
mod cause;
mod config_file;
mod dispatch;
pub mod fuzz;
mod kept;
mod long_work;
mod manager;
mod metrics;
mod order;
mod owners;
mod reader;
mod records;
mod setup;
mod silences;
mod standby;
mod start;
mod state;
mod teams;
#[cfg(test)]
mod tests;

pub use kept::{keep_cause, posted_alerts};
pub use metrics::describe_metrics;
pub use owners::follow_teams;
pub use reader::Api;
pub use records::{count_alerts_and_silences, has_own_receivers, uploaded_prefixes};
pub use start::{Dependencies, Handle, KEYS, start};
pub use teams::judge_team_config;

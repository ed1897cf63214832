//! The ruler role: runs rules and the Alertmanager, and connects them to what Sextant knows about Kubernetes (`docs/alert/alerting.md`).

#![forbid(unsafe_code)]

mod activity;
mod agents;
mod alertmanager_api;
mod backup;
mod bucket;
mod builtin;
mod clocks;
mod cluster;
mod context;
mod exporters;
mod history;
mod kubernetes;
mod metrics;
mod namespaces;
mod owners;
mod pages;
mod sources;
mod start;
mod usage;

pub use agents::{SILENCES_PREFIX, SilentUp, follow_silent_targets};
pub use alertmanager_api::alertmanager_api;
pub use backup::{Backup, BackupError, fuzz_backup, rule_texts};
pub use history::RowSink;
pub use metrics::describe_metrics;
pub use namespaces::follow_namespaces;
pub use sextant_alertmanager::{Api as AlertmanagerApi, judge_team_config};
pub use sextant_rule_scheduler::Trouble;
pub use sextant_rule_scheduler::serve_ruler_apis;
pub use sextant_rule_scheduler::{ServiceDiscovery, Targets, api_catalog, check_prometheus_file};
pub use start::{Dependencies, HistoryOf, Ruler, keys, serve_reads, start};
pub use usage::AlertingUsage;

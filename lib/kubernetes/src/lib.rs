//! Kubernetes objects as Sextant records them: what agents send, the backend stores and queries return. Objects stay JSON, so
//! custom resources need no code.
//!
//! **Architecture Invariant:** no I/O, no Arrow and no Kubernetes client.

#![forbid(unsafe_code)]

mod audit;
mod diff;
pub mod fuzz;
mod hash;
mod helm;
mod hosts;
mod noise;
mod object;
mod pod;
pub mod quantity;
mod records;
mod redact;
mod selection;
mod shorten;
mod size;
#[cfg(test)]
mod tests;
mod verdict;
mod workload;

pub use audit::{AUDIT_MARGIN_NS, AuditEvent, audit_events_of, audited_write};
pub use diff::{FieldChange, diff, diff_stored};
pub use hash::HashKey;
pub use helm::{HELM_APP_VERSION, HELM_CHART, HELM_CHART_VERSION, helm_values};
pub use hosts::{Host, hosts};
pub use object::{Workload, api_group, controller, items, parse_time, text, workload};
pub use pod::{DataSource, DataUse, containers, data_sources, expression_holds, pod_template};
pub use records::{
    Action, AuditedWrite, Event, Inventory, ObjectFilter, ObjectRef, UPLOAD_PATH, Upload, Version,
};
pub use redact::{RedactionRules, Redactor, redact, redact_audit_event, redact_message};
pub use selection::{is_object_selector, unselected};
pub use shorten::{clip, shorten};
pub use size::heap_bytes;
pub use verdict::{ObjectStatus, Usage, Verdict};
pub use workload::workload_of_name;

/// The kinds of objects that the ruler evaluates.
pub const RULE_KINDS: [&str; 2] = ["PrometheusRule", "PrometheusServiceLevel"];

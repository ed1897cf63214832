//! The table that says which metrics count requests, failures, durations and queued messages (ADR 57).
//!
//! **Architecture Invariant:** the diagnosis, the built-in rules and the workloads API take their selectors of requests from here.
//! Nothing here evaluates a query, so the crates that do have the tests.

#![forbid(unsafe_code)]
#![deny(unreachable_pub)]

mod callers;
mod end;
mod forms;
mod fuzz;
mod identity;
mod probes;
mod queries;
mod selector;
mod standing;
mod table;
mod text;
mod view;

pub use callers::Outcomes;
pub use end::End;
pub use fuzz::fuzz_sources;
pub use identity::{
    HOST_WORKLOADS, IDENTITY, JOINED_NAMES, MUTED_WORKLOADS, POD_WORKLOADS, SERVICE_WORKLOADS, joined_names,
};
pub use probes::{PROBE_ROUTES, probe_routes};
pub use queries::{FIRST, QUANTITY, Quantity, Selection};
pub use standing::Standing;
pub use table::{COLLECTOR, Kind, SPANS, Source, Table};
pub use text::{label_name, labelled, listed, selected};
pub use view::{Filter, NATIVE_SHARE_MIN, Split, View, Window};

//! The querier role: the query engine behind its client protocols.
//!
//! **Architecture Invariant:** the querier never writes.

#![forbid(unsafe_code)]

mod diagnosis;
#[doc(hidden)]
pub mod fuzz;
mod routes;
mod start;

pub use diagnosis::signal_readers;
pub use start::{KEYS, StartOptions, diagnosis_sources, open, start};

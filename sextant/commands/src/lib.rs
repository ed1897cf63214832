//! The commands that print and exit. They call the HTTP API of a running process, or read its bucket.
//!
//! **Architecture Invariant:** it depends on no role and on no query engine.

#![forbid(unsafe_code)]

mod changes;
mod diagnose;
pub mod operate;
mod password;
mod report;
pub mod views;
mod workloads;

pub use password::password_hash_line;

//! What all roles of a process share: its memory pools, its own metrics, its fault points and its small files.
//!
//! **Architecture Invariant:** no network, no object store and no role's logic.

pub mod fault;
pub mod file;
pub mod memory;
pub mod metrics;

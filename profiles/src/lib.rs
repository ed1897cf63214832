//! Profiles in memory, and their wire formats. `docs/profiles.md` describes what is accepted.
//!
//! **Architecture Invariant:** no I/O and no Arrow, so that the agent can use it.

#![forbid(unsafe_code)]

mod profile;

pub use profile::{Frame, Profile, Sample, ValueType};

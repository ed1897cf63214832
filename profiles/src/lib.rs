//! Profiles in memory, and their wire formats. `docs/profiles.md` describes what is accepted.
//!
//! **Architecture Invariant:** no I/O and no Arrow, so that the agent can use it.

#![forbid(unsafe_code)]

mod builder;
mod error;
mod fields;
mod limits;
mod names;
pub mod pprof;
mod profile;
pub mod push;
pub mod wire;

pub use error::Error;
pub use limits::Limits;
pub use profile::{Frame, Profile, Sample, ValueType};

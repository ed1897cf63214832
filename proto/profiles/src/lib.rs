//! Profiles in memory, and their wire formats. `docs/reference/writes.md` describes what is accepted.
//!
//! **Architecture Invariant:** no I/O and no Arrow, so that the agent can use it.

#![forbid(unsafe_code)]

mod batch;
mod builder;
pub mod delta;
mod error;
mod fields;
mod folded;
#[doc(hidden)]
pub mod fuzz;
mod generated;
pub mod ingest;
mod jfr;
mod json;
mod limits;
mod names;
pub mod otlp;
mod part;
pub mod pprof;
mod profile;
pub mod push;
mod time;
pub mod wire;

/// What `sextant-parca` shares with the decoders of this crate. It is no stable API.
#[doc(hidden)]
pub mod decoding {
    pub use crate::{
        builder::{Builder, address_name, labelled},
        error::malformed,
        limits::at_most,
        names::{SERVICE_NAME, add_time, name_of},
    };
}

pub use batch::Batch;
pub use error::Error;
pub use limits::Limits;
pub use part::Part;
pub use profile::{Frame, Profile, Sample, ValueType};

//! What the distributor and the agent share to read OTLP: the protobuf wire format, the messages' fields, JSON, and the settings for metric names.
//!
//! **Architecture Invariant:** no I/O.

#![forbid(unsafe_code)]

pub mod config;
pub mod json;
pub mod legacy;
pub mod profiles;
pub mod schema;
pub mod text;
pub mod wire;

/// A resource attribute with this prefix becomes a label, without the prefix, of the resource's series and log streams.
pub const LABEL_PREFIX: &str = "sextant.label.";

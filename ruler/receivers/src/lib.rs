//! Delivers notifications: the sections `global` and `receivers` of `alertmanager.yml`, and their integrations.
//!
//! Load [`Global`] and each [`Receiver`] with `sextant_config::yaml`, and [`check`] them. A [`Courier`] turns a receiver into
//! [`Integration`]s, each of which makes single delivery attempts; the caller retries.
//!
//! A file in `services` declares a service's keys and renders its message, without I/O other than reading secrets. `transport` sends it.
//! If a request depends on an earlier response, the message is a `Dialogue`.
//!
//! **Architecture Invariant:** no error, `Debug` output or serialized configuration holds a secret. Every file and address goes
//! through `Access`.

#![forbid(unsafe_code)]

mod access;
mod admit;
mod config;
mod courier;
mod error;
pub mod fuzz;
mod pace;
mod policy;
mod render;
mod services;
mod transport;

pub use access::Trust;
pub use config::{Global, Receiver, check};
pub use courier::{Attempt, Courier, Integration, Memo};
pub use error::DeliveryError;
pub use policy::AddressPolicy;

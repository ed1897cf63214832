//! The compatibility level: the release whose defaults an installation has (ADR 47).
//!
//! A default that changes what is collected, labelled, kept, paged or answered is a [`Behaviour`]. The installation's [`Record`] says which
//! are in force, and each role asks the [`Compatibility`] of its process.

#![deny(unreachable_pub)]

mod behaviour;
mod handle;
mod level;
mod record;

pub use self::{behaviour::Behaviour, handle::Compatibility, level::Level, record::Record};

//! Loads `alertmanager.yml`, and decides where an alert goes: matchers, routes, inhibit rules and time intervals.
//!
//! **Architecture Invariant:** this crate does no I/O, and no error or text that it produces holds a secret.

#![forbid(unsafe_code)]

mod config;
pub mod fuzz;
mod ignored;
mod inhibit;
mod matcher;
mod route;
mod time_interval;
mod written;

pub use config::{Config, Parent};
pub use inhibit::InhibitRule;
pub use matcher::{Matcher, MatcherError, Matchers};
pub use route::{GroupBy, Route};

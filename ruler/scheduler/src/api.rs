//! The HTTP APIs: Prometheus' for the state of rules and alerts, and Mimir's and Loki's to change groups.

mod config;
mod filter;
mod objects;
mod preconditions;
mod queries;
mod read;
mod visibility;

#[cfg(test)]
pub(crate) use self::config::ruler_api;
pub use self::objects::load_object;
pub(crate) use self::{
    config::mount_ruler_apis,
    read::{ReplacementWarning, read_routes},
};

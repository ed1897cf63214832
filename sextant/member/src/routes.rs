//! The routes that belong to no role.

mod cluster;
pub mod compatibility;
pub mod delete_tenant;
pub mod moving;
pub mod operations;
pub mod session;
mod shards;
pub mod sso;
pub mod usage;

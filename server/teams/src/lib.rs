//! The teams of the credentials file, and the owners of rules, silences, dashboards and receivers (ADR 43).
//!
//! A [`Directory`] gives a tenant's current [`Teams`]. They choose the [`Owner`] of what a request stores, and bring a stored one up to date.
//!
//! **Architecture Invariant:** this crate stores nothing, and never gives a scoped owner the whole tenant.

#![forbid(unsafe_code)]

mod choose;
mod directory;
mod follow;
mod owner;
mod places;
pub mod scopes;
pub mod shares;
#[doc(hidden)]
pub mod testing;

pub use choose::{OwnerError, Wish, confirm_access};
pub use directory::{Directory, Teams};
pub use owner::Owner;
pub use sextant_security::Right;

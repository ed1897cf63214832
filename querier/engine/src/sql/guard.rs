//! Bounds on a SQL statement. DataFusion accounts only for the state of sorts, joins and aggregates, and walks trees by recursion.
//!
//! Each stage is checked before the next one can be harmed: [`text`] before parsing, [`statement`] before planning, [`plan`](crate::session::plan) before
//! optimizing, [`batches`] before an operator receives rows, and [`functions`](crate::session::functions) before a function builds values.

pub(crate) mod batches;
mod frame;
mod join;
pub mod metered;
mod rerun;
pub mod statement;
pub mod text;
mod wide;
mod window;

pub(super) use self::frame::builtin;
pub use crate::session::{NODES_MAX, TooComplex, at_most};

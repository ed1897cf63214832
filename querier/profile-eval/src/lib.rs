//! Selects and aggregates the rows of the table `profiles`. The query engine calls this from its plans.
//!
//! **Architecture Invariant:** no I/O and no DataFusion.

#![forbid(unsafe_code)]

mod reader;
mod tree;

pub use reader::{Grouping, Merged, Point, ProfileError, ProfileQuery, ProfileReader, Series, Steps};
pub use tree::{CallTree, Node, NodeId, Place};
